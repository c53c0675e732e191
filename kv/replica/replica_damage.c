/* A replica whose state is damaged (README.md, "Damage").
 *
 *   sound --stop--> stopped --kv_replica_repaired--> sound
 *                    |   ^
 *    kv_replica_resume   stop
 *                    v   |
 *                   resumed --kv_replica_cleared--> sound
 *
 * Stopped: `damage` and `refused` are set. Resumed: only `damage` is. */
#include <stdio.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/u64.h"
#include "kv/replica/replica_internal.h"

#define OFFER_NS    (3 * NS_PER_S)  /* a node without room asks for a copy every second */
#define PATIENCE_NS (5 * NS_PER_S)  /* for a sound peer to take the lead */
#define RETRY_NS    NS_PER_S	    /* meanwhile, between tries: each costs an election */
#define FORGET_NS   (30 * NS_PER_S) /* without a read of damage: a sound peer may be back */

static void step(struct kv_replica *r, struct paxos_event ev, const struct kv_time *t)
{
	struct paxos_update up;

	(void)kv__step(r, &ev, t, &up); /* these events fail only with a damaged log */
}

/* ---- stopping ---- */

static void stop(struct kv_replica *r, enum kv_damage damage, const char *why, const struct kv_time *t)
{
	if (r->silent)
		return;
	if (damage > r->damage) {
		r->damage = damage;
		snprintf(r->why, sizeof(r->why), "%s", why);
	}
	if (!r->refused) {
		kv__stop_serving(r, ERR_CORRUPT);
		step(r, (struct paxos_event){.kind = PAXOS_EV_DAMAGED}, t);
	}
	r->io->changed(r->io_ctx, r);
}

void kv_replica_damaged(struct kv_replica *r, const char *why, const struct kv_time *t)
{
	stop(r, KV_UNREADABLE, why, t);
}

void kv_replica_diverged(struct kv_replica *r, const char *why, const struct kv_time *t)
{
	stop(r, KV_DIVERGED, why, t);
}

void kv_replica_copy_offered(struct kv_replica *r, uint64_t now_ns)
{
	r->patient_until_ns = u64_max(r->patient_until_ns, now_ns + OFFER_NS);
}

static bool is_bad_read(const struct kv_replica *r, uint32_t crc)
{
	for (uint32_t i = 0; i < r->bad_read_count && i < BAD_READS_MAX; i++)
		if (r->bad_reads[i] == crc)
			return true;
	return false;
}

bool kv__damage_defers(const struct kv_replica *r, struct slice part, uint64_t now_ns)
{
	return r->damage && r->leading && now_ns < r->patient_until_ns &&
	       now_ns < r->bad_read_ns + RETRY_NS && is_bad_read(r, crc32c(0, part.p, part.len));
}

/* A caller asks the other replicas first. If it keeps coming back with a read, none can answer. */
static void end_repeated_read(struct kv_replica *r, const struct kv_job *job, uint64_t now_ns)
{
	uint32_t crc = crc32c(0, job->bytes.data, job->bytes.len);
	struct paxos_status s;

	paxos_status(r->paxos, now_ns, &s);
	if (s.member_count > 1 && (!r->bad_read_count || now_ns >= r->bad_read_ns + FORGET_NS))
		r->patient_until_ns = now_ns + PATIENCE_NS;
	if (!is_bad_read(r, crc))
		r->bad_reads[r->bad_read_count++ % BAD_READS_MAX] = crc;
	else if (r->bad_read_ns >= r->patient_until_ns) /* the peers have had a last turn since */
		kv__read_fail_one(r, job->read.token, ERR_CORRUPT);
	r->bad_read_ns = now_ns;
}

void kv__damage_met(struct kv_replica *r, const struct kv_job *job, const struct kv_time *t)
{
	char why[sizeof(r->why)];

	if (r->stuck && r->refused)
		return; /* every later job says the same */
	r->stuck |= job->stuck;
	if (job->err == ERR_CANCELED) { /* its state is sound, but may not be on disk */
		kv_replica_refuse(r, ERR_NOSPACE, "the node stops, and its disk is full");
		return;
	}
	if (job->kind == KV_JOB_READ)
		end_repeated_read(r, job, t->mono_ns);
	snprintf(why, sizeof(why), "engine: %s", err_text(job->err ? job->err : ERR_CORRUPT));
	stop(r, KV_UNREADABLE, why, t);
}

enum kv_damage kv_replica_damage(const struct kv_replica *r, const char **why)
{
	if (why)
		*why = r->why;
	return r->silent ? KV_SOUND : r->damage;
}

bool kv_replica_is_stuck(const struct kv_replica *r)
{
	return r->stuck;
}

/* ---- starting without a state ---- */

void kv__damage_restore(struct kv_replica *r, const struct wal_record *rec)
{
	uint64_t epoch = rec->type == WAL_ENTRY ? paxos_ballot_epoch(rec->ballot) : 0;

	if (rec->type == WAL_MARK && rec->slot > r->restored_cut + 1)
		r->restored_cut = rec->slot - 1;
	if (epoch > r->restored_epoch || (epoch == r->restored_epoch && rec->slot < r->epoch_first)) {
		r->restored_epoch = epoch;
		r->epoch_first = rec->slot;
	}
}

bool kv_replica_has_bad_cell(const struct kv_replica *r)
{
	return r->unreadable_slot > 0;
}

bool kv_replica_is_lost(const struct kv_replica *r)
{
	struct paxos_epoch e;

	if (!kv_apply_epoch(r->apply, &e) && e.number < paxos_ballot_epoch(r->restored_promise))
		return true; /* the tombstone of a lost state */
	return kv_apply_failed(r->apply) || r->unreadable_slot ||
	       r->restored_cut > kv_apply_applied(r->apply);
}

/* The core needs the members of the epoch that it has promised last, and a chosen slot in that epoch or
 * at its beginning. Whoever has stored an entry of an epoch knew that the STOP before it is chosen. */
static bool find_place(struct kv_replica *r, struct paxos_epoch *e)
{
	if (paxos_ballot_epoch(r->restored_promise) != e->number)
		return false;
	if (e->number > 1 && r->restored_epoch == e->number)
		r->applied = u64_max(r->applied, r->epoch_first - 1);
	else if (e->number > 1 && r->restored_slot > r->applied)
		return false;
	e->slot = e->number > 1 ? r->applied : 0;
	return true;
}

static int start_at(struct kv_replica *r, const struct paxos_epoch *e, const struct kv_time *t)
{
	int err;

	paxos_restore_damaged(r->paxos, e);
	paxos_restore_mark(r->paxos, r->restored_cut + 1);
	r->scheduled = r->applied;
	r->dormant = false;
	err = paxos_start(r->paxos, r->applied, false, t->mono_ns);
	r->started = !err;
	if (err)
		kv_replica_refuse(r, err, "log entries are missing: check this node's disk");
	else if (r->halted_below) /* a core that had not started does not know */
		kv_replica_halt(r, r->halted_below, t);
	return err;
}

bool kv_replica_start_lost(struct kv_replica *r, const struct paxos_epoch *known, uint64_t installed,
			   const struct kv_time *t)
{
	struct paxos_epoch e = *known;
	bool member = false;
	/* An install that the log does not show may have crossed into another epoch. */
	bool known_place = installed <= u64_max(r->restored_cut, kv_apply_applied(r->apply));

	CHECK(!r->started);
	r->restored_cut = u64_max(r->restored_cut, installed);
	/* It has accepted a value that it cannot tell. A vote could let another one be chosen. */
	if (r->unreadable_slot > r->restored_cut) {
		r->restored_cut = r->unreadable_slot;
		known_place = false;
	}
	r->applied = r->scheduled = u64_max(r->restored_cut, kv_apply_applied(r->apply));
	r->restored_slot = u64_max(r->restored_slot, r->applied);
	r->refused = ERR_CORRUPT;
	r->stuck = true;
	stop(r, KV_LOST, r->unreadable_slot ? "a block of its log is damaged" : "its state is lost",
	     t);
	for (uint32_t i = 0; i < e.member_count; i++)
		member |= e.members[i] == r->self;
	return member && known_place && find_place(r, &e) && start_at(r, &e, t) == 0;
}

/* ---- going on ---- */

static void go_on(struct kv_replica *r, const struct kv_time *t)
{
	struct paxos_status s;

	paxos_status(r->paxos, t->mono_ns, &s);
	if (s.member_count == 1) /* it leads at once, while its earlier grants may run */
		r->quiet_until_ns = t->mono_ns + KV_LEASE_NS;
	r->refused = 0;
	step(r, (struct paxos_event){.kind = PAXOS_EV_RESUME, .slot = r->scheduled}, t);
	r->io->changed(r->io_ctx, r);
}

int kv_replica_may_repair(const struct kv_replica *r, uint64_t slot)
{
	struct paxos_status s;

	if (slot < r->repair_floor)
		return ERR_STALE;
	if (slot >= r->applied)
		return 0;
	paxos_status(r->paxos, 0, &s);
	return r->started && slot + 1 >= s.log_start ? ERR_BUSY : ERR_STALE;
}

void kv_replica_cleared(struct kv_replica *r, const struct kv_time *t)
{
	if (r->silent)
		return;
	CHECK(r->damage && r->started);
	r->damage = KV_SOUND;
	r->stuck = false;
	r->bad_read_count = 0;
	r->scheduled = r->refused ? r->applied : r->scheduled;
	if (r->refused)
		go_on(r, t);
}

void kv_replica_repaired(struct kv_replica *r, uint64_t slot, const struct kv_time *t)
{
	struct paxos_event ev = {
		.kind = PAXOS_EV_SNAPSHOT_INSTALLED, .slot = slot, .epoch = &r->state_epoch};

	CHECK(r->refused && slot >= r->applied);
	ev.history = &r->state_history;
	r->applied = slot;
	r->unreadable_slot = 0;
	r->dormant = false;
	if (r->started) {
		step(r, ev, t);
	} else if (!r->silent) { /* the log may have values below that slot that were never chosen */
		r->restored_cut = slot;
		r->io->log_truncate(r->io_ctx, r->group, slot + 1);
		paxos_restore_history(r->paxos, buf_slice(&r->state_history), slot);
		(void)start_at(r, &r->state_epoch, t);
	}
	kv_replica_cleared(r, t);
}

void kv_replica_patched(struct kv_replica *r)
{
	r->stuck = false;
	r->scheduled = r->applied;
}

bool kv_replica_resume(struct kv_replica *r, const struct kv_time *t)
{
	if (kv_replica_damage(r, NULL) != KV_UNREADABLE || r->stuck || !r->refused)
		return false;
	go_on(r, t);
	return true;
}
