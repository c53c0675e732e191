#include "kv/replica/apply.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/err.h"
#include "base/failpoint.h"
#include "base/logger.h"
#include "base/mem.h"
#include "kv/engine/engine_patch.h"
#include "kv/feed_wire.h"
#include "kv/lease_wire.h"
#include "kv/replica/apply_epoch.h"
#include "kv/replica/apply_gaps.h"
#include "kv/replica/apply_mend.h"
#include "kv/replica/apply_rescue.h"
#include "kv/replica/apply_scrub.h"
#include "kv/replica/apply_weigh.h"
#include "kv/replica/apply_survey.h"
#include "kv/replica/apply_watch.h"
#include "kv/replica/store_engine.h"
#include "txn/machine/tsm_ahead.h"
#include "txn/machine/tsm_query.h"
#include "txn/machine/tsm_usage.h"

#define MOVE_BYTES (1u << 20) /* of a patch, in one job */

struct kv_apply {
	uint32_t group;
	struct engine_group *engine;
	struct store_engine store;
	struct tsm_config tsm_cfg;
	struct tsm *tsm;
	struct apply_watch watch;
	struct buf *written; /* takes a wish for each key that the job writes or decides; or NULL */
	struct buf *hints;   /* takes each inode and name that it writes; or NULL */
	bool leading;
	struct paxos_epoch epoch;
	struct buf history; /* as stored */
	bool born;	 /* after `init` */
	bool vacant;	 /* it has no state */
	bool installing; /* between begin and finish */
	int failed;	 /* of an entry or an install: nothing more is executed */
	struct apply_origin rescued;
	struct engine_size size;
	uint64_t open_slot; /* the last entry in the engine's open batch; 0: none is open */
	struct paxos_epoch committed_epoch; /* before that batch */
};

/* ---- jobs ---- */

struct kv_job *kv_job_new(enum kv_job_kind kind, struct kv_apply *a)
{
	struct kv_job *job = mem_must_alloc(sizeof(*job));

	job->kind = kind;
	job->apply = a;
	STAILQ_INIT(&job->results);
	STAILQ_INIT(&job->gaps);
	return job;
}

void kv_job_free(struct kv_job *job)
{
	struct kv_result *r;

	if (!job)
		return;
	while ((r = STAILQ_FIRST(&job->results)) != NULL) {
		STAILQ_REMOVE_HEAD(&job->results, link);
		mem_free(r);
	}
	while (!STAILQ_EMPTY(&job->gaps))
		kv_gaps_free(kv_gaps_take(&job->gaps));
	if (job->kind == KV_JOB_ENTRY) {
		paxos_entry_unref(job->entry);
		engine_check_free(job->check);
	} else if (job->kind == KV_JOB_PROPOSED) {
		counted_slice_release(&job->command);
	}
	buf_release(&job->bytes);
	buf_release(&job->out);
	buf_release(&job->wishes);
	buf_release(&job->facts);
	buf_release(&job->written);
	buf_release(&job->roster);
	buf_release(&job->scrub);
	buf_release(&job->history);
	mem_free(job);
}

bool kv_job_shows_state(const struct kv_job *job)
{
	return job->kind == KV_JOB_INSTALL_FINISH || job->kind == KV_JOB_PATCH_MOVE ||
	       job->kind == KV_JOB_EXAMINE || job->kind == KV_JOB_FOUND;
}

static enum kv_result_kind result_kind(enum tsm_output_kind kind)
{
	switch (kind) {
	case TSM_PROPOSE:
		return KV_RESULT_PROPOSE;
	case TSM_SEND:
		return KV_RESULT_SEND;
	case TSM_REPLY:
		return KV_RESULT_REPLY;
	case TSM_READ_DONE:
		break;
	}
	return KV_RESULT_READ;
}

/* A follower executes the same commands and has the same outputs; only the leader acts upon them.
 * Reads are answered in any case: those who wait were taken under a leadership. */
static void collect(struct kv_apply *a, struct kv_job *job)
{
	struct tsm_output o;

	while (tsm_output_next(a->tsm, &o)) {
		struct kv_result *r;

		if (!a->leading && o.kind != TSM_READ_DONE)
			continue;
		if (o.gaps.len > 0) {
			struct kv_gaps *x = kv_gaps_new(a->engine, &o);

			STAILQ_INSERT_TAIL(&job->gaps, &x->work, link);
			continue;
		}
		r = mem_must_realloc(NULL, sizeof(*r) + o.bytes.len); /* the data needs no zeroing */
		*r = (struct kv_result){.kind = result_kind(o.kind),
					.group = o.group,
					.client = o.client,
					.sequence = o.sequence,
					.token = o.token,
					.space = o.space,
					.can_wait = o.can_wait,
					.len = o.bytes.len};
		if (o.bytes.len)
			memcpy(r->data, o.bytes.p, o.bytes.len);
		STAILQ_INSERT_TAIL(&job->results, r, link);
	}
}

static void collect_written(struct kv_apply *a, struct kv_job *job)
{
	struct slice key;

	while (apply_watch_take(&a->watch, &key)) {
		struct kv_result *r = mem_must_alloc(sizeof(*r) + key.len);

		r->kind = KV_RESULT_WRITTEN;
		r->len = key.len;
		memcpy(r->data, key.p, key.len);
		STAILQ_INSERT_TAIL(&job->results, r, link);
	}
}

/* ---- entries ---- */

static bool is_watched(void *ctx, struct slice key)
{
	return apply_watch_has(&((struct kv_apply *)ctx)->watch, key);
}

static void survey_later(void *ctx, struct slice key)
{
	struct kv_apply *a = ctx;
	uint64_t object;

	if (a->written && kv_lease_key(key, &object) && !tsm_is_claimed(a->tsm, key, (struct slice){0}))
		kv_wish_encode(a->written, &(struct kv_wish){.key = key});
}

static void wrote(void *ctx, struct slice key)
{
	struct kv_apply *a = ctx;

	apply_watch_wrote(&a->watch, key);
	if (a->hints && (key.len == 0 || kv_hint_is_about(key)))
		enc_bytes(a->hints, key);
	survey_later(a, key);
}

static int run_commands(struct kv_apply *a, const struct paxos_entry *e, struct buf *scrub)
{
	struct dec d;
	int err = 0;

	dec_init(&d, slice_of(e->data, e->len));
	tsm_lend(a->tsm, e->memory);
	while (!err && dec_rest(&d).len > 0) {
		struct slice command = dec_bytes(&d, COMMAND_SIZE_MAX);

		if (d.err)
			break; /* malformed: what is left is nothing, on every replica */
		if (!apply_scrub_command(a->engine, e->slot, command, scrub))
			err = tsm_apply(a->tsm, command);
	}
	tsm_lend(a->tsm, NULL);
	return err;
}

void kv_apply_commit(struct kv_apply *a)
{
	if (!a->open_slot)
		return;
	FAILPOINT(engine_before_commit);
	engine_commit(a->engine, a->open_slot);
	FAILPOINT(engine_after_commit);
	a->open_slot = 0;
}

static int run_entry(struct kv_apply *a, struct kv_job *job)
{
	const struct paxos_entry *e = job->entry;
	uint32_t level = a->epoch.level;
	int err = 0;

	if (e->slot <= kv_apply_applied(a))
		return 0; /* a snapshot held it already */
	CHECK(e->slot == kv_apply_applied(a) + 1);
	if (!a->open_slot) {
		a->committed_epoch = a->epoch;
		engine_begin(a->engine);
	}
	tsm_allow_marks(a->tsm, kv_has(level, KV_FEATURE_CHANGE_MARKS));
	tsm_allow_reverts(a->tsm, kv_has(level, KV_FEATURE_REVERTS));
	tsm_begin_entry(a->tsm, e->slot, e->clock_ns);
	if (e->kind == PAXOS_COMMANDS)
		err = run_commands(a, e, &job->scrub);
	else if (e->kind == PAXOS_STOP)
		apply_stop(a->engine, e, &a->epoch);
	else if (e->kind == PAXOS_ROSTER)
		err = apply_roster(a->engine, e);
	else if (paxos_history_add(&a->history, e))
		engine_put(a->engine, TABLE_STATE, slice_str(STORE_KEY_HISTORY), buf_slice(&a->history));
	if (!err)
		err = tsm_end_entry(a->tsm);
	if (err == ERR_NOMEM) /* the others execute it: so must we, from the log, when we can */
		logger_die("group %u: out of memory in slot %" PRIu64, a->group, e->slot);
	if (err) {
		engine_abandon(a->engine);
		a->epoch = a->committed_epoch;
	}
	a->open_slot = err ? 0 : e->slot;
	if (!job->leave_open || job->scrub.len) /* a check sees only what is committed */
		kv_apply_commit(a);
	if (!err && job->scrub.len)
		job->check = apply_scrub_check(a->engine, buf_slice(&job->scrub), &job->out);
	FAILPOINT_IF(a->epoch.level > level, level_logged);
	FAILPOINT_IF(e->kind == PAXOS_STOP, stop_applied);
	a->failed = err;
	return err;
}

/* ---- snapshots ---- */

static int reopen(struct kv_apply *a)
{
	int err;

	tsm_close(a->tsm);
	a->tsm = NULL;
	a->leading = false;
	err = apply_epoch_load(a->engine, &a->epoch, &a->vacant);
	if (!err)
		err = apply_history_load(a->engine, &a->history);
	if (!err && !a->vacant)
		err = store_engine_load(&a->store);
	if (err == ERR_NOT_FOUND)
		err = ERR_CORRUPT;
	return err ? err : tsm_open(&a->tsm_cfg, &a->tsm);
}

static int open_installed(struct kv_apply *a, uint64_t slot)
{
	a->failed = reopen(a);
	if (a->failed == ERR_NOMEM) /* the snapshot is fine: a new start can read it */
		logger_die("group %u: out of memory after the snapshot of slot %" PRIu64, a->group,
			   slot);
	return a->failed;
}

/* The group's own log may have overtaken the snapshot meanwhile: then it is dropped. */
static int install_finish(struct kv_apply *a, uint64_t slot, bool repair)
{
	int err;

	if (!a->installing)
		return ERR_INVAL;
	a->installing = false;
	if (engine_applied(a->engine) >= slot && !a->vacant && !repair)
		return engine_install_begin(a->engine); /* frees its space */
	FAILPOINT(install_finish_before);
	err = engine_install_finish(a->engine, slot);
	FAILPOINT(install_finish_after);
	if (err == ERR_CANCELED)
		return a->failed = err;
	if (err)
		return err; /* nothing was replaced: the fetch starts over */
	return open_installed(a, slot);
}

static int patch_begin(struct kv_apply *a, uint64_t slot)
{
	int err;

	FAILPOINT(install_begin);
	err = engine_patch_begin(a->engine, slot);
	a->installing = err == 0;
	return err;
}

static int patch_decide(struct kv_apply *a, uint64_t slot)
{
	int err;

	if (!a->installing || a->vacant) /* a tombstone keeps its slot, but has no data */
		return ERR_UNSUPPORTED;
	a->installing = false;
	FAILPOINT(install_finish_before);
	err = engine_patch_decide(a->engine, slot);
	FAILPOINT_IF(!err, patch_decided);
	if (err == ERR_CANCELED)
		a->failed = err;
	return err;
}

static int patch_move(struct kv_apply *a)
{
	int err = engine_patch_move(a->engine, MOVE_BYTES);

	FAILPOINT(patch_moving);
	if (err == ERR_BUSY || err == ERR_NOSPACE)
		return err;
	if (err)
		return a->failed = err;
	FAILPOINT(install_finish_after);
	return open_installed(a, engine_applied(a->engine));
}

static int retire(struct kv_apply *a)
{
	int err;

	FAILPOINT(retire_before);
	err = apply_retire(a->engine, &a->epoch);
	FAILPOINT(retire_after);
	a->installing = false;
	a->vacant = true;
	if (err == ERR_CANCELED)
		a->failed = err;
	if (!err)
		err = a->failed = reopen(a);
	return err;
}

/* One batch: after a crash the group has all of a rescue, or nothing. */
static int found(struct kv_apply *a, const struct apply_founding *f)
{
	int err = f->birth ? retire(a) : 0;

	if (err)
		return err;
	engine_begin(a->engine);
	if (f->birth) {
		engine_del(a->engine, TABLE_STATE, slice_str(STORE_KEY_RETIRED));
		kv_apply_format(a->engine, f->birth, a->group);
		err = reopen(a);
	}
	a->failed = err ? err : apply_found(a->engine, a->tsm, a->group, f);
	if (a->failed) {
		engine_abandon(a->engine);
		return a->failed;
	}
	/* The other copies of a group that was cut may have another history. */
	a->rescued.epoch = f->epoch.member_count > 1 ? a->epoch.number : 0;
	a->rescued.slot = engine_applied(a->engine);
	engine_changes_bar(a->engine, f->epoch.slot);
	engine_commit(a->engine, f->epoch.slot);
	a->epoch = f->epoch;
	return a->failed = f->has_places ? reopen(a) : 0;
}

/* The node must hear of every roster that meta's state has. */
static void tell_roster(struct kv_apply *a, struct kv_job *job)
{
	if (a->group != 0 || job->err ||
	    (job->kind == KV_JOB_ENTRY ? job->entry->kind != PAXOS_ROSTER
				       : job->kind != KV_JOB_INSTALL_FINISH &&
						 job->kind != KV_JOB_PATCH_MOVE))
		return;
	job->err = a->failed = apply_roster_load(a->engine, &job->roster);
}

static int install_begin(struct kv_apply *a)
{
	int err;

	FAILPOINT(install_begin);
	err = engine_install_begin(a->engine);
	a->installing = err == 0;
	return err;
}

static int install_chunk(struct kv_apply *a, struct slice chunk)
{
	int err = FAILPOINT_ERROR(install_chunk, ERR_CORRUPT);

	if (err)
		return err;
	return a->installing ? engine_install_chunk(a->engine, chunk) : ERR_INVAL;
}

/* ---- looking in ---- */

static int checksum(struct kv_apply *a, struct buf *out)
{
	uint32_t crc;
	int err = engine_checksum(a->engine, &crc);

	if (err)
		return err;
	enc_u64(out, engine_applied(a->engine));
	enc_u64(out, crc);
	return buf_ok(out) ? 0 : ERR_NOMEM;
}

static void add_line(void *ctx, const char *line)
{
	struct buf *out = ctx;

	if (out->len + strlen(line) + 1 > REPLY_SIZE_MAX)
		return;
	buf_add(out, line, strlen(line));
	buf_add_u8(out, '\n');
}

static void stats(struct kv_apply *a, struct kv_job *job)
{
	if (job->estimates) {
		a->size = (struct engine_size){0};
		for (uint32_t i = 0; i < a->store.range_count; i++)
			job->unreadable |=
				store_engine_estimate(a->engine, a->store.ranges[i].from,
						      a->store.ranges[i].to, &a->size) != 0;
	}
	job->stats.size = a->size;
}

static int execute_transfer(struct kv_apply *a, struct kv_job *job)
{
	switch (job->kind) {
	case KV_JOB_INSTALL_BEGIN:
		return install_begin(a);
	case KV_JOB_INSTALL_CHUNK:
		return install_chunk(a, buf_slice(&job->bytes));
	case KV_JOB_INSTALL_FINISH:
		return install_finish(a, job->install.slot, job->install.over_damage);
	case KV_JOB_PATCH_BEGIN:
		return patch_begin(a, job->install.slot);
	case KV_JOB_PATCH_DECIDE:
		return patch_decide(a, job->install.slot);
	case KV_JOB_PATCH_MOVE:
		return patch_move(a);
	case KV_JOB_PATCH_LEAVE:
		return a->failed = ERR_CANCELED;
	default:
		return ERR_INVAL;
	}
}

static int execute(struct kv_apply *a, struct kv_job *job, uint64_t now_ns)
{
	switch (job->kind) {
	case KV_JOB_ENTRY:
		return run_entry(a, job);
	case KV_JOB_READ:
		/* No write comes before collect(). */
		a->store.base.takes_gaps = job->takes_gaps && !job->read.without_gaps;
		tsm_allow_ahead(a->tsm, job->read.is_leased);
		tsm_read(a->tsm, job->read.token, buf_slice(&job->bytes), now_ns);
		a->store.base.takes_gaps = false;
		return 0;
	case KV_JOB_MESSAGE:
		(void)tsm_message(a->tsm, buf_slice(&job->bytes), now_ns); /* a bad one is dropped */
		return 0;
	case KV_JOB_PROPOSED:
		tsm_lend(a->tsm, job->command.memory);
		tsm_request_proposed(a->tsm, job->command.bytes, now_ns);
		tsm_lend(a->tsm, NULL);
		return 0;
	case KV_JOB_TICK:
		tsm_tick(a->tsm, now_ns);
		return 0;
	case KV_JOB_WATCH:
		apply_watch_set(&a->watch, buf_slice(&job->bytes), job->watches);
		return 0;
	case KV_JOB_LEADING:
		if (a->leading != job->leading) {
			a->leading = job->leading;
			tsm_set_leading(a->tsm, job->leading, now_ns);
		}
		if (job->leading)
			apply_scrub_load(a->engine, &job->scrub);
		return 0;
	case KV_JOB_RETIRE:
		return retire(a);
	case KV_JOB_CHECKSUM:
		return checksum(a, &job->out);
	case KV_JOB_DESCRIBE:
		tsm_describe(a->tsm, add_line, &job->out);
		return buf_ok(&job->out) ? 0 : ERR_NOMEM;
	case KV_JOB_WAITS:
		tsm_waits(a->tsm, &job->out);
		return 0;
	case KV_JOB_STATS:
		stats(a, job);
		return 0;
	case KV_JOB_WEIGH:
		job->unreadable |= apply_weigh(a->engine, &job->weight) != 0;
		return 0;
	case KV_JOB_MEND:
		return apply_mend(&a->store, a->vacant ? 0 : a->epoch.number, a->rescued, job->mend);
	case KV_JOB_REOPEN:
		return a->failed == ERR_CANCELED ? a->failed : (a->failed = reopen(a));
	case KV_JOB_EXAMINE:
		if (a->vacant)
			return 0;
		return apply_examine(a->engine, a->tsm, a->group, job->with_inodes, &job->out);
	case KV_JOB_FOUND:
		return found(a, job->founding);
	default:
		return execute_transfer(a, job);
	}
}

/* Damage that a read or a tick met. No memory is a matter of the next entry. */
static int damage(const struct kv_apply *a)
{
	int err = !a->failed && a->tsm ? tsm_failed(a->tsm) : 0;

	return err == ERR_NOMEM ? 0 : err;
}

static bool replaces_state(const struct kv_job *job)
{
	return job->kind == KV_JOB_INSTALL_BEGIN || job->kind == KV_JOB_INSTALL_CHUNK ||
	       job->kind == KV_JOB_PATCH_BEGIN || job->kind == KV_JOB_PATCH_MOVE ||
	       (job->kind == KV_JOB_PATCH_DECIDE && job->install.over_damage) ||
	       (job->kind == KV_JOB_INSTALL_FINISH && job->install.over_damage) ||
	       job->kind == KV_JOB_RETIRE;
}

static bool mends_state(const struct kv_job *job)
{
	return job->kind == KV_JOB_MEND || job->kind == KV_JOB_REOPEN;
}

/* A job that only reads has left the stored state as it was, so a new state machine can go on. */
static void after_damage(struct kv_apply *a, struct kv_job *job)
{
	if (job->kind == KV_JOB_ENTRY)
		return;
	kv_apply_commit(a);
	a->failed = reopen(a);
}

void kv_apply_run(struct kv_job *job, uint64_t now_ns)
{
	struct kv_apply *a = job->apply;
	int err = 0;

	job->deadline_ns = UINT64_MAX;
	job->err = a->failed;
	if (!a->failed || mends_state(job) || replaces_state(job)) {
		if (!a->failed)
			tsm_set_time(a->tsm, now_ns);
		if (!a->failed) /* a new group begins at level 3, and may get a volume's shard at
				   once */
			tsm_count_volumes(a->tsm, a->born || kv_has(a->epoch.level, KV_FEATURE_VOLUMES));
		a->written = job->surveys ? &job->wishes : NULL;
		a->hints = job->kind == KV_JOB_ENTRY && job->hints ? &job->written : NULL;
		job->err = execute(a, job, now_ns);
		a->written = a->hints = NULL;
		tell_roster(a, job);
		err = damage(a);
		if (err)
			job->err = a->failed = err;
	}
	if (err)
		after_damage(a, job);
	job->applied = kv_apply_applied(a);
	job->epoch = a->epoch;
	if (kv_job_shows_state(job)) {
		(void)buf_set(&job->history, buf_slice(&a->history));
		buf_must(&job->history);
	}
	job->unreadable |= job->kind == KV_JOB_CHECKSUM && job->err == ERR_CORRUPT;
	job->stuck = a->failed != 0;
	job->fatal = job->stuck || err;
	if (job->fatal)
		return;
	collect(a, job);
	collect_written(a, job);
	apply_survey(a->tsm, &a->store.base, buf_slice(&job->wishes), job->kind == KV_JOB_READ,
		     &job->facts);
	tsm_stats_get(a->tsm, &job->stats.tsm);
	job->waiters = tsm_has_waiters(a->tsm);
	job->clock_ns = tsm_clock(a->tsm);
	job->deadline_ns = tsm_next_deadline(a->tsm);
}

/* ---- opening ---- */

static struct paxos_epoch first_epoch(const struct kv_apply_config *cfg)
{
	const struct kv_layout_group *g = kv_layout_group(cfg->layout, cfg->group);
	struct paxos_epoch e = {.number = 1, .level = 1};

	CHECK(g || (cfg->born && cfg->born->founders.count > 0));
	if (!g) {
		e.number = cfg->born->first_epoch;
		e.level = KV_LEVEL_SHARDS;
	}
	e.member_count = g ? g->member_count : cfg->born->founders.count;
	memcpy(e.members, g ? g->members : cfg->born->founders.ids, sizeof(e.members));
	e.founder = e.members[0];
	return e;
}

static int load_state(struct kv_apply *a, const struct kv_apply_config *cfg)
{
	int err;

	a->epoch = first_epoch(cfg);
	a->born = !kv_layout_group(cfg->layout, cfg->group);
	err = apply_epoch_load(a->engine, &a->epoch, &a->vacant);
	if (!err)
		err = apply_history_load(a->engine, &a->history);
	if (err || a->vacant)
		return err;
	err = store_engine_load(&a->store);
	if (err != ERR_NOT_FOUND || engine_applied(a->engine) > 0)
		return err;
	a->vacant = cfg->foreign;
	if (a->vacant)
		return 0;
	engine_begin(a->engine);
	kv_apply_format(a->engine, cfg->layout, a->group);
	engine_commit(a->engine, 0);
	return store_engine_load(&a->store);
}

static int load(struct kv_apply *a, const struct kv_apply_config *cfg, struct msg *m)
{
	int err = load_state(a, cfg);

	if (err)
		return msg_set(m, err == ERR_NOT_FOUND ? ERR_CORRUPT : err,
			       "group %u: cannot read its key ranges from the engine: %s", a->group,
			       err_text(err));
	err = tsm_open(&a->tsm_cfg, &a->tsm);
	if (err)
		return msg_set(m, err, "group %u: cannot open the state machine: %s", a->group,
			       err_text(err));
	return 0;
}

int kv_apply_open(const struct kv_apply_config *cfg, struct kv_apply **out, struct msg *m)
{
	struct kv_apply *a = mem_must_alloc(sizeof(*a));
	int err;

	a->group = cfg->group;
	a->engine = engine_group_open(cfg->engine, cfg->group);
	store_engine_init(&a->store, a->engine);
	store_engine_on_write(&a->store, wrote, a);
	apply_watch_init(&a->watch);
	a->tsm_cfg = cfg->tsm;
	a->tsm_cfg.group = cfg->group;
	a->tsm_cfg.store = &a->store.base;
	a->tsm_cfg.is_watched = is_watched;
	a->tsm_cfg.decided = survey_later;
	a->tsm_cfg.ctx = a;
	err = load(a, cfg, m);
	if (err == ERR_CORRUPT) {
		a->failed = err;
		a->vacant = true;
	} else if (err) {
		kv_apply_close(a);
		return err;
	}
	*out = a;
	return 0;
}

void kv_apply_close(struct kv_apply *a)
{
	if (!a)
		return;
	tsm_close(a->tsm);
	apply_watch_release(&a->watch);
	buf_release(&a->history);
	store_engine_release(&a->store);
	engine_group_close(a->engine);
	mem_free(a);
}

uint64_t kv_apply_applied(const struct kv_apply *a)
{
	return a->open_slot ? a->open_slot : engine_applied(a->engine);
}

int kv_apply_failed(const struct kv_apply *a)
{
	return a->failed;
}

bool kv_apply_epoch(const struct kv_apply *a, struct paxos_epoch *out)
{
	*out = a->epoch;
	return !a->vacant;
}

struct slice kv_apply_history(const struct kv_apply *a)
{
	return buf_slice(&a->history);
}

struct engine_group *kv_apply_engine(struct kv_apply *a)
{
	return a->engine;
}
