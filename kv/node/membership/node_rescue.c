/* A node's standing during and after a rescue (docs/internals/rescue-protocol.md).
 *
 *   serving --HALT is on disk--> halted --that run's roster is on disk--> serving
 *      '---------------------------'--- a roster of a later run that it missed --> fenced
 */
#include "base/err.h"
#include "base/logger.h"
#include "base/u64.h"
#include "kv/node/node_internal.h"
#include "kv/roster/rescue.h"

/* DATADIR_RESCUE: the last kv_halt, and the salvaged groups */

/* ---- halting ---- */

bool kv__is_halted(const struct kv_node *n)
{
	return n->rescue.halt.number > KV_CLUSTER_NUMBER(n->membership.roster_saved);
}

/* The mark comes first: a store that `init` has not finished needs a membership, too. */
static int store_halt(struct kv_node *n, const struct kv_halt *h)
{
	struct buf b = BUF_INIT;
	struct msg m;
	int err = kv__roster_mark(n, KV_LEVEL_FLOOR, &m);

	kv_halt_encode(&b, h);
	kv_salvaged_encode(&b, &n->rescue.salvaged);
	buf_must(&b);
	if (!err)
		err = kv__dir_write(n, DATADIR_RESCUE, buf_slice(&b), &m);
	if (err)
		log_error("%s", m.text);
	buf_release(&b);
	return err;
}

/* If the write fails, the next start repeats it. */
static void end_salvage(struct kv_node *n)
{
	if (kv__is_halted(n) || kv_id_set_is_empty(&n->rescue.salvaged))
		return;
	n->rescue.salvaged = (struct kv_id_set){0};
	(void)store_halt(n, &n->rescue.halt);
}

/* Replicas that the rescue has not founded anew stay halted until they get a snapshot. */
void kv__rescue_restrain(struct kv_node *n)
{
	uint64_t below = kv__is_halted(n) ? UINT64_MAX : n->roster.rescue.epoch;
	struct kv_time t = kv__now(n);

	if (below == n->rescue.halted_below)
		return;
	if (kv__is_halted(n))
		log_warn("halted until `paxfs rescue` has finished");
	else if (n->rescue.halted_below)
		log_info("rescued: the cluster number is %u", n->rescue.halt.number);
	n->rescue.released_whole =
		n->rescue.halted_below == UINT64_MAX && kv_id_set_is_empty(&n->rescue.salvaged);
	n->rescue.halted_below = below;
	end_salvage(n);
	for (uint32_t i = 0; i < n->group_count; i++) {
		kv_replica_halt(n->list[i]->replica, below, &t);
		kv__touch(n->list[i]);
	}
}

int kv__rescue_load(struct kv_node *n, struct msg *m)
{
	struct buf b = BUF_INIT;
	struct dec d;
	int err = datadir_read(&n->dir, DATADIR_RESCUE, &b, m);

	if (!err) {
		dec_init(&d, buf_slice(&b));
		kv_halt_decode(&d, &n->rescue.halt);
		kv_salvaged_decode(&d, &n->rescue.salvaged);
		if (dec_end(&d) != 0)
			err = datadir_malformed(&n->dir, DATADIR_RESCUE, m);
	}
	buf_release(&b);
	if (!err)
		end_salvage(n);
	return err == ERR_NOT_FOUND ? 0 : err;
}

int kv__rescue_halt(struct kv_node *n, const struct kv_halt *h)
{
	int err;

	if (h->token != n->rescue.halt.token) {
		if (h->number <= n->rescue.halt.number ||
		    h->number <= KV_CLUSTER_NUMBER(n->roster.version))
			return ERR_STALE;
		err = store_halt(n, h);
		if (err)
			return err;
		n->rescue.halt = *h;
		n->rescue.demanded = false;
		kv__rescue_restrain(n);
		kv__fetch_cancel_all(n);
	}
	for (uint32_t i = 0; i < n->group_count; i++)
		if (n->list[i]->transfer.fetch || n->list[i]->membership.deleting ||
		    n->list[i]->founding)
			return ERR_BUSY;
	return 0;
}

static bool is_only_node(const struct kv_node *n)
{
	for (uint32_t i = 0; i < n->roster.node_count; i++)
		if (n->roster.nodes[i].id != n->cfg.id && n->roster.nodes[i].state != KV_NODE_GONE)
			return false;
	return true;
}

uint64_t kv__rescue_slots_added(const struct kv_node *n, uint32_t group)
{
	return n->rescue.salvaged.has[group] ? KV_RESCUE_SLOT_LEAP / 2 : 0;
}

/* This node's roster may be stale, so any other node may have a copy. */
int kv__rescue_demand(struct kv_node *n, uint32_t group)
{
	struct kv_halt h = kv__is_halted(n) ? n->rescue.halt : (struct kv_halt){0};

	if (is_only_node(n) || n->rescue.salvaged.has[group])
		return 0;
	n->rescue.salvaged.has[group] = true;
	log_error("group=%u: this copy now differs from any other. Start all nodes that are left, "
		  "and run `paxfs rescue --dead ID,ID` with the lost ones, or with `--dead none`",
		  group);
	if (!n->rescue.demanded) {
		/* It stays odd within an unfinished run, which the next run must hear of. */
		h.token = (env_random(n->env) | 1) << (h.token % 2 == 0);
		h.number = 1 + (uint32_t)u64_max(h.number, KV_CLUSTER_NUMBER(n->roster.version));
	}
	n->rescue.demanded = true;
	n->rescue.halt = h;
	return store_halt(n, &h);
}

int kv__rescue_demand_now(struct kv_node *n, uint32_t group)
{
	const struct node_rescue before = n->rescue;
	int err = kv__rescue_demand(n, group);

	if (err) {
		n->rescue = before;
		return err;
	}
	kv__rescue_restrain(n);
	if (kv__is_halted(n))
		kv__fetch_cancel_all(n);
	return 0;
}

/* ---- rosters and greetings of other rescues ---- */

uint64_t kv__rescue_meet(struct kv_node *n, struct slice roster)
{
	uint64_t number = KV_CLUSTER_NUMBER(kv_roster_version_of(roster)), token;
	struct kv_roster r;

	if (number == 0 || kv_roster_decode(roster, &r) != 0)
		return 0;
	token = r.rescue.token;
	if (memcmp(r.cluster, n->roster.cluster, sizeof(r.cluster)) == 0 &&
	    token != n->rescue.halt.token && number > KV_CLUSTER_NUMBER(n->roster.version) &&
	    number >= n->rescue.halt.number)
		kv__fence(n, "a rescue has given this node up; move its files aside, and use --join");
	kv_roster_release(&r);
	return token;
}

bool kv__rescue_admits(struct kv_node *n, struct slice roster)
{
	return kv__rescue_meet(n, roster) ==
	       (kv__is_halted(n) ? n->rescue.halt.token : n->roster.rescue.token);
}

/* The connection stays open, or the other node would come again and again. */
bool kv__rescue_shuns(struct kv_node *n, struct node_conn *c)
{
	struct slice roster = buf_slice(&n->roster_bytes);

	c->shunned = c->rescue != n->roster.rescue.token;
	if (c->shunned)
		(void)net_send(c->net, KV_NODE_RESCUED, 0, 0, &roster, 1);
	return c->shunned;
}

/* Greetings from before the rescue are void. New ones also carry the roster to halted survivors. */
void kv__rescue_greet_anew(struct kv_node *n)
{
	struct node_conn *c, *next;

	HASH_ITER(hh, n->conns, c, next) {
		if (c->peer || c->shunned) {
			c->shunned = true;
			net_close(c->net);
		}
	}
	for (uint32_t i = 0; i < n->peers.count; i++)
		if (n->peers.list[i]->net && net_peer_conn(n->peers.list[i]->net))
			net_close(net_peer_conn(n->peers.list[i]->net));
}
