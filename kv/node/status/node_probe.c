/* Clocks, versions and accounts of the other nodes, and whether they answer, over the links that exist
 * anyway.
 *
 *   KV_OBSERVE "probe" -> wall clock u64 | version | account, if it has one
 *                         | id of the --data disk u64, if the account is of two disks
 *
 * The offset assumes that both ways take equally long (Cristian, 1989). */
#include "base/cover.h"
#include "base/err.h"
#include "base/version.h"
#include "kv/node/node_internal.h"

#define PROBE		  "probe"
#define ROUND_TRIP_NS_MAX (500 * NS_PER_MS) /* an offset may be wrong by half the round trip */
#define FRESH_NS	  (500 * NS_PER_MS) /* so long, an answer vouches for the link */
#define REPEAT_NS	  (1 * NS_PER_S)    /* a probe or its answer may be lost */
#define OVERDUE_NS	  (250 * NS_PER_MS)

void kv__probe_ask(struct node_peer *p)
{
	struct slice word = slice_str(PROBE);
	struct net_conn *c = p->up ? net_peer_conn(p->net) : NULL;
	uint64_t now = env_mono_ns(p->node->env);

	if (!c || (p->probe.sent_ns && now - p->probe.repeated_ns < REPEAT_NS) ||
	    net_send(c, KV_OBSERVE, 0, NET_ID_NO_CALL, &word, 1) != 0)
		return;
	p->probe.repeated_ns = now;
	COVER_IF(lost_probe_repeated, p->probe.sent_ns);
	if (p->probe.sent_ns)
		return;
	p->probe.sent_ns = now;
	kv__credit_asked(p->node, p->id, &p->credit);
}

void kv_node_probe(struct kv_node *n)
{
	for (uint32_t i = 0; i < n->peers.count; i++)
		kv__probe_ask(n->peers.list[i]);
}

bool kv__probe_fails(struct kv_node *n, uint32_t id)
{
	struct node_peer *p = kv__peer(n, id);
	uint64_t now = env_mono_ns(n->env);

	if (!p)
		return false;
	if (now - p->probe.heard_ns >= FRESH_NS)
		kv__probe_ask(p);
	return !p->up || (p->probe.sent_ns && now >= p->probe.sent_ns + OVERDUE_NS);
}

bool kv__probe_answer(struct kv_node *n, const struct kv_caller *c, struct slice request)
{
	const struct node_conn *conn = kv__conn_of(n, c);
	struct node_peer *p = conn ? kv__peer(n, conn->peer) : NULL;
	const struct kv_account *account;
	struct buf b = BUF_INIT;

	if (!slice_eq(request, slice_str(PROBE)))
		return false;
	if (p)
		p->asks_ns = env_mono_ns(n->env);
	account = kv__space_look(n, 0);
	enc_u64(&b, env_wall_ns(n->env));
	enc_str(&b, PAXFS_VERSION);
	if (account->known)
		kv_account_encode(&b, account);
	if (account->known && n->cells.data_disk)
		enc_u64(&b, n->cells.data_disk);
	kv__answer(n, c, buf_ok(&b) ? 0 : ERR_NOMEM, 0, buf_slice(&b));
	buf_release(&b);
	return true;
}

void kv__probe_hear(struct node_peer *p, struct slice answer)
{
	struct peer_probe *probe = &p->probe;
	struct kv_time t = kv__now(p->node);
	uint64_t round_trip = t.mono_ns - probe->sent_ns, theirs;
	struct kv_account account = {0};
	struct kv_envelope e;
	struct dec d;

	probe->sent_ns = 0;
	probe->heard_ns = t.mono_ns;
	if (kv_envelope_decode(answer, &e) != 0 || e.err)
		return;
	dec_init(&d, e.body);
	theirs = dec_u64(&d);
	dec_text(&d, probe->version, sizeof(probe->version));
	if (!d.err && dec_rest(&d).len > 0)
		kv_account_decode(&d, &account);
	kv__credit_heard(p->node, &p->credit, &account);
	p->credit.untold = !account.known;
	p->disk = account.disk;
	p->data_disk = !d.err && dec_rest(&d).len > 0 ? dec_u64(&d) : 0;
	if (!d.err)
		kv__clock_hear(p, theirs, round_trip);
	if (d.err || round_trip > ROUND_TRIP_NS_MAX)
		return;
	probe->offset_ns = (int64_t)(theirs + round_trip / 2 - t.wall_ns);
	probe->has_offset = true;
}
