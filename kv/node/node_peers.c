/* The other nodes: greetings, and what they acknowledged (README.md, identity rules). */
#include <stdio.h>

#include "base/err.h"
#include "base/failpoint.h"
#include "base/logger.h"
#include "base/mem.h"
#include "kv/node/node_internal.h"

#define REFUSAL_LOG_NS (60 * NS_PER_S)

/* ---- what they acknowledged ---- */

static void raise(uint64_t *to, uint64_t v)
{
	if (v > *to)
		*to = v;
}

static struct kv_acks *acks_of(struct kv_node *n, struct node_peer *p, uint32_t group)
{
	return group < n->group_count ? &p->acks[group] : NULL;
}

/* Who stands for election, or leads, has promised that ballot to itself, on disk, before it says so.
 * What a leader has accepted itself may not be on disk yet when others hear of it: it tells apart what
 * is. */
bool kv__acknowledges(const struct paxos_message *m)
{
	return m->type == PAXOS_PROMISE || m->type == PAXOS_ACCEPTED || m->type == PAXOS_PREPARE ||
	       m->type == PAXOS_ACCEPT;
}

/* What was of its present boot is now of an earlier one. */
static void new_boot(struct kv_node *n, struct node_peer *p, uint64_t boot)
{
	for (uint32_t i = 0; i < n->group_count; i++) {
		struct kv_acks *a = &p->acks[i];

		raise(&a->old_ballot, a->ballot);
		raise(&a->old_slot, a->slot);
		a->ballot = a->slot = 0;
	}
	p->boot = boot;
}

/* Its present boot is gone, and has acknowledged nothing. It may have been a start from an old copy,
 * whose number says nothing about the starts of the right directory. */
static bool boot_was_idle(const struct kv_node *n, const struct node_peer *p)
{
	for (const struct node_conn *c = n->conns; c; c = c->hh.next)
		if (c->peer == p->id && c->boot == p->boot)
			return false;
	for (uint32_t i = 0; i < n->group_count; i++)
		if (p->acks[i].ballot)
			return false;
	return true;
}

static bool comes_after(uint64_t boot, uint64_t other)
{
	return kv__boot_is_ordered(boot) && kv__boot_is_ordered(other) && kv__boot_later(boot, other);
}

/* A boot becomes the present one by its first acknowledgement. So a clone that only greets does not
 * turn those of the running original into old ones, which the original's log lacked at its start.
 * What a process sent before it died may arrive after the messages of the next one. */
void kv__note_ack(struct kv_node *n, struct node_peer *p, uint64_t boot,
		  const struct paxos_message *m)
{
	struct kv_acks *a, before;
	bool now;

	if (!kv__acknowledges(m))
		return;
	a = acks_of(n, p, m->group);
	if (!a)
		return;
	if (boot != p->boot && (!p->boot || comes_after(boot, p->boot) || boot_was_idle(n, p)))
		new_boot(n, p, boot);
	now = boot == p->boot;
	before = *a;
	raise(now ? &a->ballot : &a->old_ballot, m->ballot);
	if (m->type == PAXOS_ACCEPTED)
		raise(now ? &a->slot : &a->old_slot, m->last);
	else if (m->type == PAXOS_ACCEPT)
		raise(now ? &a->slot : &a->old_slot, m->synced);
	/* The file `peers` reveals old copies. Only meta's slots also grow by renewals of sessions. */
	if (a->ballot != before.ballot || (m->group != 0 && a->slot != before.slot))
		n->flush.rest_until_ns = 0;
}

/* ---- the file `peers` ---- */

void kv__peers_encode(struct kv_node *n, struct buf *out)
{
	struct kv_hello h = {0};

	enc_u64(out, n->peers.count);
	for (uint32_t i = 0; i < n->peers.count; i++) {
		struct node_peer *p = n->peers.list[i];
		struct buf b = BUF_INIT;

		memcpy(h.cluster, n->layout.cluster, sizeof(h.cluster));
		h.from = n->cfg.id;
		h.to = p->id;
		h.to_boot = p->boot;
		h.to_birth = p->birth;
		h.count = n->group_count;
		h.acks = p->acks;
		kv_hello_encode(&b, &h);
		enc_bytes(out, buf_slice(&b));
		if (!buf_ok(&b))
			out->failed = true;
		buf_release(&b);
	}
}

static int load_peer(struct kv_node *n, struct slice bytes)
{
	struct kv_hello h;
	struct node_peer *p;
	int err = kv_hello_decode(bytes, &h);

	if (err)
		return err;
	p = kv__peer(n, h.to);
	if (p) {
		p->birth = h.to_birth;
		p->boot = h.to_boot;
	}
	for (uint32_t i = 0; p && i < h.count; i++) {
		struct kv_acks *a = acks_of(n, p, h.acks[i].group);

		if (a)
			*a = h.acks[i];
	}
	kv_hello_release(&h);
	return 0;
}

int kv__peers_load(struct kv_node *n, struct msg *m)
{
	struct buf b = BUF_INIT;
	struct dec d;
	int err = datadir_read(&n->dir, DATADIR_PEERS, &b, m);

	if (err == ERR_NOT_FOUND) {
		buf_release(&b);
		return 0;
	}
	if (!err) {
		dec_init(&d, buf_slice(&b));
		for (uint32_t left = dec_count(&d, NODES_MAX); !err && left > 0; left--)
			err = load_peer(n, dec_bytes(&d, DATADIR_FILE_SIZE_MAX));
		if (!err)
			err = dec_end(&d);
		if (err == ERR_NOMEM)
			(void)msg_set(m, err, "%s/%s: out of memory", n->dir.path, DATADIR_PEERS);
		else if (err)
			err = datadir_malformed(&n->dir, DATADIR_PEERS, m);
	}
	buf_release(&b);
	return err;
}

/* ---- outgoing ---- */

void kv__send_hello(struct node_peer *p, struct net_conn *c)
{
	struct kv_node *n = p->node;
	struct kv_hello h = {.from = n->cfg.id,
			     .to = p->id,
			     .boot = n->boot,
			     .birth = n->dir.birth,
			     .to_boot = p->boot,
			     .to_birth = p->birth,
			     .count = n->group_count,
			     .acks = p->acks,
			     .mark = n->dir.level > KV_LEVEL_ROSTER ? n->dir.level : 0};
	struct buf b = BUF_INIT;
	struct slice part;

	memcpy(h.cluster, n->layout.cluster, sizeof(h.cluster));
	kv_hello_encode(&b, &h);
	FAILPOINT(hello_send);
	part = buf_slice(&b);
	if (!buf_ok(&b) || net_send(c, KV_NODE_HELLO, 0, 0, &part, 1) != 0)
		net_close(c);
	buf_release(&b);
}

/* ---- incoming ---- */

/* For good: after a restart the node that knows better may be away. */
static void remember(struct kv_node *n)
{
	struct msg m;

	if (!datadir_has(&n->dir, DATADIR_FENCED) &&
	    kv__dir_write(n, DATADIR_FENCED, slice_str(n->fence), &m) != 0)
		log_warn("%s", m.text);
}

int kv__fence_load(struct kv_node *n, struct msg *m)
{
	struct buf why = BUF_INIT;
	char text[sizeof(n->fence)];
	int err = datadir_read(&n->dir, DATADIR_FENCED, &why, m);

	if (!err) {
		snprintf(text, sizeof(text), "%.*s", (int)why.len, (const char *)why.data);
		kv__fence(n, text);
	}
	buf_release(&why);
	return err == ERR_NOT_FOUND ? 0 : err;
}

void kv__fence(struct kv_node *n, const char *why)
{
	if (n->fenced)
		return;
	n->fenced = true;
	snprintf(n->fence, sizeof(n->fence), "%s", why);
	log_error("AMNESIA: %s; this node no longer votes", why);
	remember(n);
	for (uint32_t i = 0; i < n->group_count; i++)
		kv_replica_refuse(n->list[i]->replica, ERR_AMNESIA, why);
}

static void refuse(struct kv_node *n, struct node_conn *c, const struct kv_hello *h,
		   const char *why)
{
	uint64_t now = env_mono_ns(n->env);

	if (h->from != n->peers.refused_node || now - n->peers.refused_ns > REFUSAL_LOG_NS) {
		n->peers.refused_node = h->from;
		n->peers.refused_ns = now;
		log_error("refused the connection of node %u at %s: %s", h->from,
			  net_conn_remote(c->net), why);
	}
	c->shunned = true; /* frames that the gate has held may follow */
	net_close(c->net);
}

/* Did this node acknowledge, in an earlier boot, what its log did not hold at the start? */
static bool has_forgotten(struct kv_node *n, const struct kv_hello *h, uint32_t *group)
{
	/* A start from an old copy can have the id of the boot that it has lost. */
	bool of_this_boot = h->to_boot == n->boot && kv__peer(n, h->from)->was_acked;

	for (uint32_t i = 0; i < h->count; i++) {
		const struct kv_acks *a = &h->acks[i];
		struct node_group *g = a->group < n->group_count ? n->list[a->group] : NULL;
		uint64_t ballot = a->old_ballot, slot = a->old_slot, promised = 0, last = 0;

		if (!of_this_boot) {
			raise(&ballot, a->ballot);
			raise(&slot, a->slot);
		}
		if (g) { /* else the directory is older than the group */
			kv_replica_restored(g->replica, &promised, &last);
			raise(&last, g->installed); /* chosen slots that a lost engine may have had */
		}
		if (ballot > promised || slot > last) {
			*group = a->group;
			return true;
		}
	}
	return false;
}

static void look_at_self(struct kv_node *n, const struct kv_hello *h)
{
	uint32_t group = 0;
	char why[96];

	if (h->to_birth && h->to_birth != n->dir.birth) {
		snprintf(why, sizeof(why),
			 "not the data directory that node %u knows; restore that one",
			 h->from);
		kv__fence(n, why);
	} else if (has_forgotten(n, h, &group)) {
		snprintf(why, sizeof(why),
			 "an old copy: node %u has seen newer data of group %u; restore that",
			 h->from, group);
		kv__fence(n, why);
	}
}

void kv__hello_returned(struct node_peer *p, struct slice body)
{
	struct kv_node *n = p->node;
	struct kv_hello h;

	if (kv_hello_decode(body, &h) != 0)
		return;
	if (memcmp(h.cluster, n->layout.cluster, KV_CLUSTER_ID_SIZE) == 0 && h.from == p->id &&
	    h.to == n->cfg.id)
		look_at_self(n, &h);
	kv_hello_release(&h);
}

/* NULL: welcome. */
static const char *objection(struct kv_node *n, const struct node_conn *c, const struct kv_hello *h)
{
	const struct kv_roster_node *listed = kv_roster_node(&n->roster, h->from);
	struct node_peer *p = kv__peer(n, h->from);

	if (memcmp(h->cluster, n->layout.cluster, KV_CLUSTER_ID_SIZE) != 0)
		return "it belongs to another cluster";
	if (h->from == n->cfg.id)
		return "it has the same id as this node";
	if (!p || !listed || listed->state == KV_NODE_GONE)
		return "it is not in the cluster's layout";
	if (n->roster.level > 1 && !c->address)
		return "it has missed the upgrade: start it with this version of paxfs";
	if (h->mark > KV_LEVEL)
		return "it has a higher level: start this node with a newer paxfs";
	if (h->to != n->cfg.id)
		return "it looked for another node here: an address in the layout is wrong";
	if (p->birth && p->birth != h->birth)
		return "it has lost its former data directory";
	if (!kv__clones_admit(p, c->net, c->address, h->boot)) {
		kv__send_hello(p, c->net); /* no link tells a clone what it lacks */
		return "that node may still run at its recorded address";
	}
	return NULL;
}

/* To be looked at after init. */
static void keep_hello(struct kv_node *n, struct node_conn *c, struct slice body)
{
	n->peers.hello_bytes -= c->hello.len;
	buf_reset(&c->hello);
	if (body.len > KV_HELLO_SIZE_MAX || n->peers.hello_bytes + body.len > KV_HELLO_BYTES_MAX ||
	    buf_set(&c->hello, body) != 0)
		net_close(c->net);
	n->peers.hello_bytes += c->hello.len;
}

void kv__hello(struct kv_node *n, struct node_conn *c, struct slice body)
{
	struct kv_hello h;
	struct node_peer *p;
	const char *why;
	struct msg m;

	if (!n->has_layout) {
		keep_hello(n, c, body);
		return;
	}
	if (kv_hello_decode(body, &h) != 0) {
		net_close(c->net);
		return;
	}
	if (memcmp(h.cluster, n->layout.cluster, KV_CLUSTER_ID_SIZE) == 0 && kv__rescue_shuns(n, c)) {
		kv_hello_release(&h);
		return;
	}
	why = objection(n, c, &h);
	/* All that follows on this connection may be of the sender's level. */
	if (!why && h.mark > n->dir.level && kv__roster_mark(n, h.mark, &m) != 0)
		why = m.text;
	p = kv__peer(n, h.from);
	if (why || !p) {
		if (p && !c->address && kv__lacks_mark(n, h.mark))
			p->is_older = true;
		refuse(n, c, &h, why);
	} else {
		if (p->birth != h.birth) {
			p->birth = h.birth;
			kv__flush_peers(n);
		}
		/* Only greetings tell the order of the random boots of early versions. */
		if (p->boot && p->boot != h.boot &&
		    !(kv__boot_is_ordered(h.boot) && kv__boot_is_ordered(p->boot)))
			new_boot(n, p, h.boot);
		look_at_self(n, &h);
		if (c->address && !p->net && n->roster.level > 1)
			kv__peer_move(p, c->address);
		if (p->net) /* only this node's greeting can tell an old copy what it has lost */
			net_peer_hurry(p->net);
		kv__gate_welcome(n, c);
		c->peer = h.from;
		c->boot = h.boot;
		c->mark = h.mark;
		p->is_older &= kv__lacks_mark(n, h.mark);
		FAILPOINT(hello_receive);
	}
	kv_hello_release(&h);
}

void kv__hello_pending(struct kv_node *n)
{
	struct node_conn *c, *next;

	HASH_ITER(hh, n->conns, c, next) {
		struct buf hello = BUF_INIT;

		if (c->hello.len == 0)
			continue;
		n->peers.hello_bytes -= c->hello.len;
		buf_move(&hello, &c->hello);
		if (kv__is_marked(n))
			net_close(c->net); /* it has introduced itself too early */
		else
			kv__hello(n, c, buf_slice(&hello));
		buf_release(&hello);
	}
}

int kv__hello_check(struct kv_node *n, const uint8_t cluster[KV_CLUSTER_ID_SIZE], bool *greeted,
		    struct msg *m)
{
	struct node_conn *c, *next;
	int err = 0;

	*greeted = false;
	HASH_ITER(hh, n->conns, c, next) {
		struct kv_hello h;

		if (c->hello.len == 0 || kv_hello_decode(buf_slice(&c->hello), &h) != 0)
			continue;
		if (memcmp(h.cluster, cluster, KV_CLUSTER_ID_SIZE) == 0 && h.to == n->cfg.id) {
			*greeted = true;
			if (h.to_birth && h.to_birth != n->dir.birth)
				err = msg_set(m, ERR_AMNESIA,
					      "%s is empty, but node %u knows another data "
					      "directory of node %u: restore that one, or leave "
					      "this node stopped",
					      n->dir.path, h.from, n->cfg.id);
		}
		kv_hello_release(&h);
	}
	return err;
}
