/* The source of snapshot transfers: readers of the engine, one chunk a call, on the background
 * thread. */
#include "base/check.h"
#include "base/err.h"
#include "base/failpoint.h"
#include "base/logger.h"
#include "base/mem.h"
#include "kv/node/membership/node_estimate.h"
#include "kv/node/node_internal.h"
#include "kv/node/transfer/transfer_internal.h"

static void source_end(struct snapshot_source *s)
{
	struct kv_node *n = s->group->node;

	if (s->busy) {
		s->dropped = true;
		return;
	}
	TAILQ_REMOVE(&n->transfer.sources, s, link);
	n->transfer.source_count--;
	engine_snapshot_free(s->reader);
	buf_release(&s->chunk);
	mem_free(s);
}

/* ---- on the background thread ---- */

static int open_reader(struct snapshot_source *s)
{
	struct engine_group *e = kv_apply_engine(s->group->apply);
	int err = s->patch.least ? engine_patch_new(e, s->patch.base, &s->reader, &s->estimate)
				 : engine_snapshot_new(e, &s->reader);

	if (err)
		return err;
	s->applied = engine_snapshot_applied(s->reader);
	return s->applied < s->patch.least ? ERR_STALE : 0;
}

static void read_chunk(struct work_item *w)
{
	struct snapshot_source *s = container_of(w, struct snapshot_source, work);

	if (!s->reader) {
		s->err = open_reader(s);
		if (s->err)
			return;
	} else {
		s->chunk_number++;
	}
	buf_reset(&s->chunk);
	s->err = engine_snapshot_next(s->reader, PAXOS_SNAPSHOT_CHUNK, &s->chunk);
	FAILPOINT(snapshot_read);
}

/* ---- on the loop ---- */

static void answer_chunk(struct snapshot_source *s, const struct kv_caller *c)
{
	struct kv_node *n = s->group->node;
	/* The estimate lacks what is prepared, and the receiver will write that twice. */
	uint64_t prepared = kv_replica_load(s->group->replica).prepared_bytes;
	double part = n->roster.groups[s->group->id].move == KV_MOVE_COPYING ? kv__stored_part(n) : 1;
	uint64_t bytes = (uint64_t)((double)kv__group_bytes(s->group) * part);
	struct kv_snapshot_reply r = {.transfer = s->transfer,
				      .chunk = s->chunk_number,
				      .applied = s->applied,
				      .bytes_total = bytes + 2 * prepared,
				      .data = buf_slice(&s->chunk)};
	struct buf b = BUF_INIT;

	if (s->patch.least) {
		r.bytes_total = s->estimate;
		n->transfer.patch_bytes_out += r.data.len;
	}
	kv_snapshot_reply_encode(&b, &r);
	n->counts.snapshot_bytes_out += r.data.len;
	kv__answer(n, c, buf_ok(&b) ? 0 : ERR_NOMEM, 0, buf_slice(&b));
	buf_release(&b);
}

static void note_damage(struct node_group *g)
{
	struct kv_time t = kv__now(g->node);

	if (!g->node->closed && g->node->groups[g->id])
		kv_replica_damaged(g->replica, "found by a state transfer", &t);
}

static void chunk_read(struct work_item *w)
{
	struct snapshot_source *s = container_of(w, struct snapshot_source, work);
	struct kv_node *n = s->group->node;

	s->busy = false;
	s->used_ns = env_mono_ns(n->env);
	if (s->err == ERR_NOT_FOUND || s->err == ERR_STALE || s->err == ERR_BUSY) {
		kv__answer(n, &s->caller, s->err, 0, (struct slice){0});
		source_end(s);
		return;
	}
	if (s->err) {
		log_error("group=%u: snapshot for node %u: %s", s->group->id, s->peer,
			  err_text(s->err));
		kv__answer(n, &s->caller, s->err, 0, (struct slice){0});
		if (s->err == ERR_CORRUPT || s->err == ERR_IO)
			note_damage(s->group);
		source_end(s);
		return;
	}
	answer_chunk(s, &s->caller);
	s->sent += s->chunk.len;
	s->slot = s->applied;
	kv__source_judge(s);
	if (s->chunk.len == 0) {
		s->all_sent = true;
		engine_snapshot_free(s->reader); /* it pins all that is deleted meanwhile */
		s->reader = NULL;
		buf_release(&s->chunk);
		if (!s->patch.least)
			s->group->transfer.snapshot_bytes = s->sent;
		s->group->transfer.has_slow_receiver = false;
		log_info("group=%u: %s of slot %llu for node %u: all sent", s->group->id,
			 transfer_name(&s->patch), (unsigned long long)s->applied, s->peer);
	}
	if (s->dropped)
		source_end(s);
}

static void read_next(struct snapshot_source *s, const struct kv_caller *c)
{
	s->busy = true;
	s->caller = *c;
	s->work.run = read_chunk;
	s->work.done = chunk_read;
	work_queue_push(s->group->node->back, &s->work);
}

static struct snapshot_source *source_find(struct kv_node *n, uint64_t transfer)
{
	struct snapshot_source *s;

	TAILQ_FOREACH(s, &n->transfer.sources, link)
		if (s->transfer == transfer)
			return s;
	return NULL;
}

/* A node that starts over has given up what it had open of that group. Returns how its earlier
 * transfers went. */
static struct transfer_rounds drop_earlier(struct kv_node *n, struct node_group *g, uint32_t peer)
{
	struct transfer_rounds rounds = {0};
	struct snapshot_source *s, *next;

	TAILQ_FOREACH_SAFE(s, &n->transfer.sources, link, next) {
		if (s->group != g || s->peer != peer || s->dropped)
			continue;
		if (s->all_sent)
			rounds = (struct transfer_rounds){s->sent, s->rounds.setbacks};
		source_end(s);
	}
	return rounds;
}

/* May a transfer begin beside those of other groups and nodes? One that was left alone for a while
 * gives way; of those the one used longest ago. One that is all sent has no reader, and stays. */
static bool make_room(struct kv_node *n, const struct node_group *g, uint32_t peer)
{
	uint64_t now = env_mono_ns(n->env);
	struct snapshot_source *s, *best = NULL;
	uint32_t count = 0;

	TAILQ_FOREACH(s, &n->transfer.sources, link) {
		if (s->all_sent || (s->group == g && s->peer == peer && !s->busy))
			continue;
		count++;
		if (s->busy || now - s->used_ns < KV_SNAPSHOT_ALONE_NS)
			continue;
		if (!best || s->used_ns < best->used_ns)
			best = s;
	}
	if (count < KV_SNAPSHOT_SOURCES_MAX)
		return true;
	if (best)
		source_end(best);
	return best != NULL;
}

/* A learner copies from the leader, which alone can slow the writers. */
static enum kv_source_verdict check_learner(struct node_group *g, uint32_t peer)
{
	const struct kv_roster_group *listed = &g->node->roster.groups[g->id];
	struct paxos_status s;

	kv_replica_status(g->replica, env_mono_ns(g->node->env), &s);
	if (!kv_roster_places(listed, peer))
		return KV_SOURCE_ASK_LATER; /* its roster may be newer */
	if (s.leader && s.leader != g->node->cfg.id && s.leader != peer)
		return KV_SOURCE_ASK_LEADER;
	if (s.epoch < listed->epoch || engine_applied(kv_apply_engine(g->apply)) < s.epoch_slot)
		return KV_SOURCE_ASK_LATER; /* a state of an earlier epoch is of no use to it */
	return KV_SOURCE_OFFERS;
}

/* Members get a state one at a time, so that the group has its second sound replica soon. */
static bool serves_a_member(const struct node_group *g, uint32_t but)
{
	uint64_t now = env_mono_ns(g->node->env);
	const struct snapshot_source *s;

	TAILQ_FOREACH(s, &g->node->transfer.sources, link)
		if (s->group == g && s->peer != but && !learns(g, s->peer) && s->accepted &&
		    !s->all_sent && (s->busy || now - s->used_ns < INSTALL_NS))
			return true;
	return false;
}

static enum copy_purpose purpose_of(const struct node_group *g, uint32_t peer,
				    const struct kv_patch_wish *patch)
{
	if (learns(g, peer))
		return patch->least ? COPY_FOR_LEARNER_PATCH : COPY_FOR_LEARNER_WHOLE;
	return patch->least ? COPY_FOR_PATCH : COPY_FOR_WHOLE;
}

/* Sorting a long change list may outlast the receiver's call. Its next call must not begin anew. */
static struct snapshot_source *opened_before(const struct node_group *g, uint32_t peer,
					     const struct kv_patch_wish *patch)
{
	struct snapshot_source *s;

	TAILQ_FOREACH(s, &g->node->transfer.sources, link)
		if (s->group == g && s->peer == peer && !s->accepted && !s->dropped &&
		    patch->least && s->patch.least == patch->least && s->patch.base == patch->base)
			return s;
	return NULL;
}

static enum kv_source_verdict open_source(struct kv_node *n, const struct kv_snapshot_request *q,
					  uint32_t peer, struct snapshot_source **out)
{
	struct node_group *g = n->groups[q->group];
	struct snapshot_source *s;
	struct paxos_status status;
	enum kv_source_verdict verdict;
	int err;

	if (!g)
		return KV_SOURCE_NO_STATE;
	err = copy_may_give(kv__copy(g), purpose_of(g, peer, &q->patch), peer);
	if (err == ERR_AMNESIA)
		return KV_SOURCE_UNFIT;
	kv_replica_status(g->replica, env_mono_ns(n->env), &status);
	if (q->patch.unless_log && q->patch.base + 1 >= status.log_start) {
		kv__source_relent(g, peer);
		return KV_SOURCE_USE_LOG;
	}
	if (err)
		return KV_SOURCE_DISPUTED; /* the copy would outvote the other state */
	if (!learns(g, peer) && serves_a_member(g, peer))
		return KV_SOURCE_ASK_LATER;
	if (learns(g, peer) && !q->patch.of_anyone &&
	    (verdict = check_learner(g, peer)) != KV_SOURCE_OFFERS)
		return verdict;
	if (q->patch.least && !kv__source_can_patch(g, q->patch.base))
		return kv_replica_damage(g->replica, NULL) ? KV_SOURCE_UNFIT : KV_SOURCE_ONLY_WHOLE;
	if ((*out = opened_before(g, peer, &q->patch)) != NULL)
		return (*out)->busy ? KV_SOURCE_ASK_LATER : KV_SOURCE_OFFERS;
	if (!make_room(n, g, peer))
		return KV_SOURCE_ASK_LATER;
	if (!q->patch.least)
		kv__estimate_size(g);
	if (!q->patch.least && !g->has_estimate)
		return KV_SOURCE_ASK_LATER; /* a full receiver would spend its reserve on 0 bytes */
	s = mem_must_alloc(sizeof(*s));
	s->group = g;
	s->peer = peer;
	s->patch = q->patch;
	s->rounds = drop_earlier(n, g, peer);
	s->slot = engine_applied(kv_apply_engine(g->apply));
	s->transfer = ++n->transfer.last_id;
	TAILQ_INSERT_TAIL(&n->transfer.sources, s, link);
	n->transfer.source_count++;
	s->log_bytes = status.log_bytes;
	log_info("group=%u: node %u fetches a %s", g->id, peer, transfer_name(&q->patch));
	*out = s;
	return KV_SOURCE_OFFERS;
}

static int serve(struct kv_node *n, const struct kv_caller *c, uint32_t peer,
		 const struct kv_snapshot_request *q)
{
	struct node_group *g = n->groups[q->group];
	struct snapshot_source *s = NULL;
	int err = 0;

	if (q->transfer == 0)
		err = kv_source_verdict_encode(open_source(n, q, peer, &s));
	else if (!(s = source_find(n, q->transfer)) || s->dropped || s->group->id != q->group)
		err = ERR_NOT_FOUND;
	else if (s->busy)
		err = ERR_BUSY;
	else if (q->chunk != s->chunk_number && q->chunk != s->chunk_number + 1)
		err = ERR_INVAL;
	if (err == ERR_NOT_FOUND && q->chunk != KV_SNAPSHOT_NO_MORE && g && q->transfer != 0 &&
	    q->transfer == g->transfer.evicted)
		g->transfer.has_slow_receiver = true;
	if (s && err == ERR_INVAL && q->chunk == KV_SNAPSHOT_NO_MORE)
		source_end(s);
	if (err)
		return err;
	CHECK(s != NULL);
	FAILPOINT_IF(q->chunk > 0 && learns(s->group, peer), learner_served);
	s->gap_ns = s->used_ns ? env_mono_ns(n->env) - s->used_ns : 0;
	s->used_ns = env_mono_ns(n->env);
	s->accepted |= q->chunk > 0;
	if (s->all_sent) /* each further chunk is empty, too */
		s->chunk_number = q->chunk;
	if (s->sent > 0 && q->chunk == s->chunk_number)
		answer_chunk(s, c);
	else
		read_next(s, c);
	return 0;
}

/* The asker needs a state beyond a slot that this group may never reach by itself. */
static int advance(struct node_group *g)
{
	if (g) {
		struct kv_time t = kv__now(g->node);

		kv_replica_propose(g->replica, slice_str(""), &t);
		kv__touch(g);
	}
	return ERR_STALE;
}

void kv__source_request(struct kv_node *n, const struct kv_caller *c, struct slice body)
{
	struct kv_snapshot_request q;
	struct node_conn *conn = NULL;
	int err = kv_snapshot_request_decode(body, &q);

	HASH_FIND(hh, n->conns, &c->conn, sizeof(c->conn), conn);
	if (!err && (!conn || conn->peer == 0))
		err = ERR_ACCESS; /* for nodes of this cluster only */
	if (!err && kv__lacks_mark(n, conn->mark))
		err = ERR_UNSUPPORTED;
	if (!err)
		err = q.transfer == KV_SNAPSHOT_ADVANCE ? advance(n->groups[q.group])
							: serve(n, c, conn->peer, &q);
	if (err)
		kv__answer(n, c, err, err == ERR_NOT_LEADER ? kv__leader_of(n, q.group) : 0,
			   (struct slice){0});
}

bool kv__source_close(struct node_group *g)
{
	struct snapshot_source *s, *next;
	bool busy = false;

	TAILQ_FOREACH_SAFE(s, &g->node->transfer.sources, link, next) {
		if (s->group == g) {
			busy |= s->busy;
			source_end(s);
		}
	}
	return busy;
}

/* Without patches, a learner slows writers while it lacks half of the kept log. That also holds
 * between its requests: a new member may have no space for a second snapshot. */
void kv__source_asked(struct node_group *g, uint32_t peer, uint64_t slot)
{
	const struct kv_members *target = &g->node->roster.groups[g->id].target;
	uint64_t now = env_mono_ns(g->node->env);
	struct paxos_status status;

	kv_replica_status(g->replica, now, &status);
	if (!learns(g, peer) || slot < status.log_start)
		return;
	kv__source_relent(g, peer);
	for (uint32_t i = 0; i < target->count; i++) {
		if (target->ids[i] == peer) {
			g->transfer.asked[i].slot = slot;
			g->transfer.asked[i].until_ns = now + SLOWS_NS;
		}
	}
}

/* A receiver may die, turn to another source, or lose its last message. The reader then pins
 * garbage that `df` counts as free, so it must go before writers need that space. */
static bool is_in_the_way(const struct snapshot_source *s)
{
	const struct kv_account *a = &s->group->node->space.own.account;

	return s->reader && a->garbage > a->writable && !s->group->transfer.has_slow_receiver;
}

void kv__source_expire(struct kv_node *n, uint64_t now_ns)
{
	struct snapshot_source *s, *next;

	TAILQ_FOREACH_SAFE(s, &n->transfer.sources, link, next) {
		if (s->busy || now_ns - s->used_ns < KV_SNAPSHOT_ALONE_NS)
			continue;
		if (is_in_the_way(s)) {
			log_info("group=%u: snapshot for node %u: idle; ended to free space",
				 s->group->id, s->peer);
			s->group->transfer.evicted = s->transfer;
			source_end(s);
		} else if (now_ns - s->used_ns >= KV_SNAPSHOT_IDLE_NS) {
			source_end(s);
		}
	}
}

void kv__source_init(struct kv_node *n)
{
	TAILQ_INIT(&n->transfer.sources);
	n->transfer.last_id = env_random(n->env) >> 16; /* not those of an earlier boot */
}

void kv__source_free(struct kv_node *n)
{
	struct snapshot_source *s;

	while ((s = TAILQ_FIRST(&n->transfer.sources)) != NULL)
		source_end(s);
}
