/* Lists the unreadable blocks of a replica, and gives them up (README.md, "Giving up blocks"). */
#include <inttypes.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "cell/cell_set.h"
#include "kv/bad_blocks_wire.h"
#include "kv/node/node_internal.h"
#include "kv/replica/apply_mend.h"

struct surrender {
	struct node_group *group;
	struct kv_caller caller;
	struct apply_mend mend;
};

/* A lost replica lacks blocks that it has never noted. */
static int find_member(struct kv_node *n, struct dec *d, struct node_group **out)
{
	uint64_t id = dec_u64_max(d, GROUPS_MAX - 1);
	struct node_group *g = n->has_layout ? n->groups[id] : NULL;

	if (d->err || !n->has_layout)
		return d->err ? ERR_PROTO : ERR_NOT_READY;
	if (!g || !kv_members_have(&n->roster.groups[id].members, n->cfg.id) ||
	    kv_replica_damage(g->replica, NULL) == KV_LOST)
		return ERR_NO_GROUP;
	*out = g;
	return 0;
}

static uint64_t last_slot(const struct node_group *g)
{
	struct paxos_status log;

	kv_replica_status(g->replica, env_mono_ns(g->node->env), &log);
	return log.last;
}

static void list(struct kv_node *n, const struct kv_caller *c, struct dec *d)
{
	struct engine_key key = {.table = TABLE_BLOCK};
	struct node_group *g = NULL;
	struct buf out = BUF_INIT;
	int err = find_member(n, d, &g);

	if (!err && dec_end(d) != 0)
		err = ERR_PROTO;
	if (!err) {
		enc_u64(&out, last_slot(g));
		enc_bool(&out, kv__is_halted(n));
		enc_bool(&out, n->rescue.salvaged.has[g->id]);
		enc_bool(&out, engine_damage(engine_of(g)).unnamed);
	}
	while (!err && engine_seek_bad_key(engine_of(g), &key) && key.table == TABLE_BLOCK) {
		enc_bytes(&out, buf_slice(&key.bytes));
		buf_add_u8(&key.bytes, 0);
		buf_must(&key.bytes);
	}
	buf_must(&out);
	kv__answer(n, c, err, 0, buf_slice(&out));
	buf_release(&key.bytes);
	buf_release(&out);
}

/* The next round of mends forgets the note, and lets a stuck replica go on. */
static void given_up(struct kv_job *job)
{
	struct surrender *s = job->ctx;
	struct node_group *g = s->group;
	struct cell_origin origin = cell_origin_of(buf_slice(&s->mend.key.bytes));

	if (!job->err && origin.data_id)
		log_warn("group=%u: gave up block %" PRIu64 " of data %" PRIu64, g->id, origin.block,
			 origin.data_id);
	else if (!job->err)
		log_warn("group=%u: gave up a block of a snapshot", g->id);
	if (!job->err && !g->node->closed) {
		g->repair.mend.mended++;
		g->repair.check_ns = 0;
		kv__flush_note_entry(g->node);
		(void)kv__copy_step(g, (struct copy_event){.kind = COPY_KEY_FOUND});
		kv__repair_soon(g->node);
	}
	kv__answer(g->node, &s->caller, job->err == ERR_NOT_FOUND ? ERR_STALE : job->err, 0,
		   (struct slice){0});
	g->node->job_calls--;
	apply_mend_release(&s->mend);
	mem_free(s);
}

static struct tsm_loss loss_of(const struct node_group *g)
{
	return (struct tsm_loss){g->id, last_slot(g) + kv__rescue_slots_added(g->node, g->id)};
}

static int give_up(struct kv_node *n, const struct kv_caller *c, struct dec *d)
{
	struct node_group *g = NULL;
	int err = find_member(n, d, &g);
	struct slice key = dec_bytes(d, 2 * KEY_SIZE_MAX);
	bool has_dead = dec_bool(d);
	struct surrender *s;
	struct copy planned;
	struct kv_job *job;

	if (err || dec_end(d) != 0)
		return err ? err : ERR_PROTO;
	planned = *kv__copy(g);
	planned.is.halted = planned.is.salvaged = has_dead || planned.is.halted;
	if (!copy_may_mend(&planned) || n->job_calls >= KV_JOB_CALLS_MAX)
		return ERR_BUSY;
	/* A member that returned with the block would apply later entries differently. */
	if (planned.is.halted && kv__rescue_demand_now(n, g->id) != 0)
		return ERR_IO;
	s = mem_must_alloc(sizeof(*s));
	*s = (struct surrender){g, *c, {APPLY_MEND_GIVE_UP, {TABLE_BLOCK, BUF_INIT},
					.loss = loss_of(g)}};
	buf_add_slice(&s->mend.key.bytes, key);
	buf_must(&s->mend.key.bytes);
	n->job_calls++;
	job = kv_job_new(KV_JOB_MEND, g->apply);
	job->owner = g->replica;
	job->mend = &s->mend;
	job->done = given_up;
	job->ctx = s;
	kv__node_schedule(n, job);
	return 0;
}

static bool begins_with(struct slice body, const char *word, struct dec *rest)
{
	if (!slice_has_prefix(body, slice_str(word)))
		return false;
	dec_init(rest, slice_of(body.p + strlen(word), body.len - strlen(word)));
	return true;
}

bool kv__bad_blocks_request(struct kv_node *n, const struct kv_caller *c, struct slice body)
{
	struct dec d;
	int err;

	if (begins_with(body, KV_SCRUB_BAD, &d)) {
		list(n, c, &d);
		return true;
	}
	if (slice_eq(body, slice_str(KV_SCRUB_LOST))) {
		kv__lost_blocks_list(n, c);
		return true;
	}
	if (!begins_with(body, KV_SCRUB_GIVE_UP, &d))
		return false;
	err = give_up(n, c, &d);
	if (err)
		kv__answer(n, c, err, 0, (struct slice){0});
	return true;
}
