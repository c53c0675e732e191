/* Clocks and versions of the other nodes, over the links that exist anyway.
 *
 *   KV_OBSERVE "probe" -> wall clock u64 | version
 *
 * The offset assumes that both ways take equally long (Cristian, 1989). */
#include <stdio.h>

#include "base/err.h"
#include "base/version.h"
#include "kv/node/node_internal.h"

#define PROBE		  "probe"
#define ROUND_TRIP_NS_MAX (500 * NS_PER_MS) /* an offset may be wrong by half the round trip */

void kv_node_probe(struct kv_node *n)
{
	struct slice word = slice_str(PROBE);

	for (uint32_t i = 0; i < n->peers.count; i++) {
		struct node_peer *p = n->peers.list[i];
		struct net_conn *c = p->up ? net_peer_conn(p->net) : NULL;

		if (c && !p->probe.sent_ns && net_send(c, KV_OBSERVE, 0, NET_ID_NO_CALL, &word, 1) == 0)
			p->probe.sent_ns = env_mono_ns(n->env);
	}
}

bool kv__probe_answer(struct kv_node *n, const struct kv_caller *c, struct slice request)
{
	struct buf b = BUF_INIT;

	if (!slice_eq(request, slice_str(PROBE)))
		return false;
	enc_u64(&b, env_wall_ns(n->env));
	enc_str(&b, PAXFS_VERSION);
	kv__answer(n, c, buf_ok(&b) ? 0 : ERR_NOMEM, 0, buf_slice(&b));
	buf_release(&b);
	return true;
}

void kv__probe_hear(struct node_peer *p, struct slice answer)
{
	struct peer_probe *probe = &p->probe;
	struct kv_time t = kv__now(p->node);
	uint64_t round_trip = t.mono_ns - probe->sent_ns, theirs;
	struct kv_envelope e;
	struct dec d;

	probe->sent_ns = 0;
	if (kv_envelope_decode(answer, &e) != 0)
		return;
	if (e.err == ERR_UNSUPPORTED)
		snprintf(probe->version, sizeof(probe->version), "older");
	if (e.err)
		return;
	dec_init(&d, e.body);
	theirs = dec_u64(&d);
	dec_text(&d, probe->version, sizeof(probe->version));
	if (d.err || round_trip > ROUND_TRIP_NS_MAX)
		return;
	probe->offset_ns = (int64_t)(theirs + round_trip / 2 - t.wall_ns);
	probe->has_offset = true;
}
