/* The troubles that only the nodes' vitals show. */
#include <stdlib.h>

#include "base/err.h"
#include "observe/health/health_internal.h"
#include "observe/recording/mapped.h"
#include "observe/recording/vitals.h"
#include "observe/topic.h"

#define SYNC_MS		100 /* on average; ten times that of a spinning disk */
#define LOG_STALL_S	2
#define STUCK_S		10
#define MOVE_STALL_S	60 /* a mover gives up after 20 s, if it can */
#define OFTEN		3 /* in a window; less is an incident, not a state */
#define BURST_S		2 /* takeovers that lie so close together have one cause */
#define CLOCK_MS	1000
#define EVICTIONS	1000
#define FILES_PERCENT	90
#define BACKUP_OLD_S	172800 /* two days, as in the alert PaxfsBackupOld */

static json_int_t get(const json_t *vitals, const char *field)
{
	json_int_t value = json_integer_value(json_object_get(vitals, field));

	return value > 0 ? value : 0;
}

static const char *get_text(const json_t *vitals, const char *field)
{
	const char *text = json_string_value(json_object_get(vitals, field));

	return text ? text : "?";
}

static uint32_t node_of(const json_t *vitals)
{
	return (uint32_t)get(vitals, "node");
}

int health_take_vitals(json_t *all, int err, struct slice answer)
{
	json_t *vitals = err ? NULL : topic_parse(answer);

	if (json_is_object(vitals))
		return json_array_append_new(all, vitals) == 0 ? 0 : ERR_NOMEM;
	json_decref(vitals);
	return err ? err : ERR_PROTO;
}

json_t *health_fill_facts(struct health_facts *f, struct reach *r, const struct census *c,
			  const struct kv_answers *vitals, struct health_elections *e)
{
	json_t *all = json_array();

	for (uint32_t i = 0; i < vitals->count; i++) {
		int err = health_take_vitals(all, vitals->of[i].err, vitals->of[i].e.body);

		for (uint32_t k = 0; k < r->count; k++)
			if (r->nodes[k].id == vitals->of[i].node)
				r->nodes[k].vitals_err = err;
	}
	f->reach = r;
	f->census = c;
	f->vitals = all;
	f->asking_ms = (vitals->answered_ns - vitals->asked_ns) / NS_PER_MS;
	f->electing = health_is_electing(e, r, vitals->asked_ns);
	return all;
}

json_int_t health__vital(const struct health_facts *f, uint32_t node, const char *field)
{
	for (size_t i = 0; i < json_array_size(f->vitals); i++)
		if (node_of(json_array_get(f->vitals, i)) == node)
			return get(json_array_get(f->vitals, i), field);
	return 0;
}

/* The vitals with the highest @field; NULL: it is 0 in all. */
static const json_t *highest(const json_t *all, const char *field)
{
	const json_t *best = NULL;

	for (size_t i = 0; i < json_array_size(all); i++)
		if (get(json_array_get(all, i), field) > get(best, field))
			best = json_array_get(all, i);
	return best;
}

/* ---- one node ---- */

static void judge_disk(const json_t *v, uint32_t node, struct health *h)
{
	const char *disk = get(v, "blocks_total") ? "--data disk" : "disk";

	if (get(v, "files_damaged") > 0)
		health__find(h, HEALTH_WARNING, HEALTH_BAD_DISK, node,
			     "node %u has damaged files, and may not start again: keep it running "
			     "until `paxfs scrub --wait` passes",
			     node);
	else if (get(v, "damages") > 0)
		health__find(h, HEALTH_WARNING, HEALTH_BAD_DISK, node,
			     "%s disk of node %u returns damaged data",
			     get(v, "blocks_total") ? "a" : "the", node);
	if (get(v, "log_stall_s") >= LOG_STALL_S)
		health__find(h, HEALTH_WARNING, HEALTH_BAD_DISK, node,
			     "the %s of node %u stalls: a write has waited for %lld s", disk, node,
			     get(v, "log_stall_s"));
	else if (get(v, "syncs") >= OFTEN && get(v, "sync_ms") >= SYNC_MS)
		health__find(h, HEALTH_WARNING, HEALTH_BAD_DISK, node,
			     "the %s of node %u is slow: a write takes %lld ms", disk, node,
			     get(v, "sync_ms"));
}

static void judge_blocks_disk(const json_t *v, uint32_t node, struct health *h)
{
	if (get(v, "blocks_stall_s") >= KV_BLOCKS_STALL_S)
		health__find(h, HEALTH_WARNING, HEALTH_BAD_DISK, node,
			     "the --blocks disk of node %u stalls: a call has waited for %lld s", node,
			     get(v, "blocks_stall_s"));
	if (get(v, "blocks_stale"))
		health__find(h, HEALTH_WARNING, HEALTH_BAD_DISK, node,
			     "the --blocks disk of node %u may be an old copy: keep all other nodes "
			     "until `paxfs scrub --wait` has checked it",
			     node);
	if (get(v, "blocks_unused"))
		health__find(h, HEALTH_WARNING, HEALTH_BAD_DISK, node,
			     "the --blocks disk of node %u gets no new data: it needs ext4 or XFS "
			     "without reflink copies of its files",
			     node);
}

static void judge_progress(const json_t *v, uint32_t node, struct health *h)
{
	if (get(v, "apply_stall_s") >= STUCK_S)
		health__find(h, HEALTH_WARNING, HEALTH_STUCK, node,
			     "node %u has applied nothing for %lld s", node, get(v, "apply_stall_s"));
	if (get(v, "doubt_s") >= STUCK_S)
		health__find(h, HEALTH_CRITICAL, HEALTH_STUCK, node,
			     "a transaction of group %lld has been in doubt for %lld s",
			     get(v, "doubt_group"), get(v, "doubt_s"));
	if (get(v, "move_stall_s") >= MOVE_STALL_S)
		health__find(h, HEALTH_WARNING, HEALTH_STUCK_MOVE, node,
			     "the move of shard %04llx from group %lld to group %lld has made no "
			     "progress for %lld s: see `paxfs shards`",
			     (unsigned long long)get(v, "move_shard"), get(v, "move_source"),
			     get(v, "move_target"), get(v, "move_stall_s"));
}

static void judge_files(const json_t *v, uint32_t node, struct health *h)
{
	json_int_t files = get(v, "files"), most = get(v, "files_max");
	json_int_t conns = get(v, "conns"), conns_max = get(v, "conns_max");

	if (get(v, "evictions") >= EVICTIONS)
		health__find(h, HEALTH_WARNING, HEALTH_FILES, node,
			     "mounts use more files than node %u may lease out: raise --max-grants",
			     node);
	if (most > 0 && (double)files / (double)most >= FILES_PERCENT / 100.0)
		health__find(h, HEALTH_WARNING, HEALTH_FILES, node,
			     "node %u has %lld files and sockets open, and may have %lld", node, files,
			     most);
	else if (conns_max > 0 && (double)conns / (double)conns_max >= FILES_PERCENT / 100.0)
		health__find(h, HEALTH_WARNING, HEALTH_FILES, node,
			     "node %u has %lld connections, and refuses clients at %lld", node, conns,
			     conns_max);
}

/* Of the groups that the node leads. */
static void judge_scrubs(const json_t *v, struct health *h)
{
	uint32_t damaged = (uint32_t)get(v, "scrub_damaged_node");

	if (damaged)
		health__find(h, HEALTH_WARNING, HEALTH_SCRUB, damaged,
			     "a scrub found the copy of group %lld on node %u damaged, and has not seen "
			     "it repaired: see `paxfs scrub --status`",
			     get(v, "scrub_damaged_group"), damaged);
	if (get(v, "scrub_overdue"))
		health__find(h, HEALTH_WARNING, HEALTH_SCRUB, 0,
			     "no scrub has checked all copies of group %lld for %.1f days: run `paxfs "
			     "scrub --wait`",
			     get(v, "scrub_age_group"), (double)get(v, "scrub_age_s") / 86400);
}

/* ---- all nodes ---- */

static json_t *disk_json(json_int_t total, json_int_t left, json_int_t stall_s)
{
	return json_pack("{s:I, s:I, s:I}", "total_bytes", total, "free_bytes", left, "stall_seconds",
			 stall_s);
}

static json_t *disks_json(const json_t *v)
{
	return json_pack(
		"{s:o, s:o}", "data",
		disk_json(get(v, "data_total"), get(v, "data_free"), get(v, "log_stall_s")), "blocks",
		disk_json(get(v, "blocks_total"), get(v, "blocks_free"), get(v, "blocks_stall_s")));
}

void health_put_disks(json_t *nodes, const json_t *vitals)
{
	for (size_t i = 0; i < json_array_size(vitals); i++) {
		const json_t *v = json_array_get(vitals, i);

		for (size_t j = 0; get(v, "blocks_total") && j < json_array_size(nodes); j++)
			if (get(json_array_get(nodes, j), "id") == node_of(v))
				json_object_set_new(json_array_get(nodes, j), "disks", disks_json(v));
	}
}

json_t *health_scrub_json(const json_t *vitals)
{
	bool partial = highest(vitals, "scrub_incomplete") != NULL;
	const char *field = partial ? "scrub_complete_age_s" : "scrub_age_s";
	bool known = partial ? highest(vitals, "scrub_complete") != NULL
			     : json_object_get(json_array_get(vitals, 0), field) != NULL;
	json_int_t running = 0, unchecked = 0, age = get(highest(vitals, field), field);

	for (size_t i = 0; i < json_array_size(vitals); i++) {
		running += get(json_array_get(vitals, i), "scrub_running") % (GROUPS_MAX + 1);
		unchecked += get(json_array_get(vitals, i), "scrub_incomplete") % (GROUPS_MAX + 1);
	}
	return json_pack("{s:I, s:I, s:o?}", "running", running, "unchecked", unchecked, "age_seconds",
			 known ? json_integer(age) : NULL);
}

static int by_value(const void *a, const void *b)
{
	json_int_t x = *(const json_int_t *)a, y = *(const json_int_t *)b;

	return (x > y) - (x < y);
}

/* The middle one counts as right. */
static void judge_clocks(const struct health_facts *f, struct health *h)
{
	json_int_t clocks[NODES_MAX];
	size_t count = 0;

	for (; count < json_array_size(f->vitals) && count < NODES_MAX; count++)
		clocks[count] = get(json_array_get(f->vitals, count), "clock_ms");
	if (count < 2)
		return;
	qsort(clocks, count, sizeof(clocks[0]), by_value);
	for (size_t i = 0; i < count; i++) {
		const json_t *v = json_array_get(f->vitals, i);
		json_int_t ahead = get(v, "clock_ms") - clocks[count / 2];

		if ((uint64_t)llabs(ahead) > CLOCK_MS + f->asking_ms)
			health__find(h, HEALTH_WARNING, HEALTH_CLOCK, node_of(v),
				     "the clock of node %u is %.0f s %s the other%s", node_of(v),
				     (double)llabs(ahead) / 1e3, ahead > 0 ? "ahead of" : "behind",
				     count > 2 ? "s" : "");
	}
}

static void judge_store_clock(const json_t *all, struct health *h)
{
	json_int_t ahead = get(highest(all, "store_ahead_s"), "store_ahead_s");
	bool days = ahead >= 86400;

	if (ahead > 0)
		health__find(h, HEALTH_WARNING, HEALTH_CLOCK, 0,
			     "file times are %.*f %s ahead of the nodes' clocks, and advance at half "
			     "speed until those catch up",
			     days ? 1 : 0, (double)ahead / (days ? 86400 : 1), days ? "days" : "s");
}

static unsigned count_bursts(const json_t *all)
{
	bool seen[VITALS_WINDOW_S_MAX + 1] = {false};
	unsigned bursts = 0;

	for (size_t i = 0; i < json_array_size(all); i++) {
		const json_t *ages = json_object_get(json_array_get(all, i), "takeovers");

		for (size_t j = 0; j < json_array_size(ages); j++)
			seen[(size_t)json_integer_value(json_array_get(ages, j)) % sizeof(seen)] = true;
	}
	for (size_t ago = 0; ago < sizeof(seen); ago += seen[ago] ? BURST_S + 1 : 1)
		bursts += seen[ago];
	return bursts;
}

static void judge_leaders(const json_t *all, struct health *h)
{
	const json_t *paused = highest(all, "paused_ms");
	unsigned bursts = count_bursts(all);
	struct msg why = {"look for restarts and for a bad network"};

	if (bursts < OFTEN)
		return;
	if (paused)
		msg_set(&why, 0, "node %u stalled for %.1f s", node_of(paused),
			(double)get(paused, "paused_ms") / 1e3);
	health__find(h, HEALTH_WARNING, HEALTH_FLAPPING, node_of(paused),
		     "leaders failed %u times in %lld s: %s", bursts,
		     get(json_array_get(all, 0), "window_s"), why.text);
}

/* By session; the caller's. A mount that is silent towards one node may have turned to another. */
static json_t *shortest_silences(const json_t *all)
{
	json_t *least = json_object();

	for (size_t i = 0; i < json_array_size(all); i++) {
		json_t *own = json_object_get(json_array_get(all, i), "silent_s");

		for (void *at = json_object_iter(own); at; at = json_object_iter_next(own, at)) {
			const char *session = json_object_iter_key(at);

			if (!json_object_get(least, session) || get(own, session) < get(least, session))
				json_object_set(least, session, json_object_iter_value(at));
		}
	}
	return least;
}

static void judge_mounts(const json_t *all, struct health *h)
{
	const json_t *v = highest(all, "lapses");
	json_t *silent = shortest_silences(all);

	if (get(v, "lapses") >= OFTEN)
		health__find(h, HEALTH_WARNING, HEALTH_BAD_MOUNT, 0,
			     "the mount of session %lld answers late, and delays the writes of others",
			     get(v, "lapsed_session"));
	for (void *at = json_object_iter(silent); at; at = json_object_iter_next(silent, at)) {
		const char *session = json_object_iter_key(at);

		if (get(silent, session) > 0)
			health__find(h, HEALTH_WARNING, HEALTH_BAD_MOUNT, 0,
				     "the mount of session %s has been silent for %lld s: resume "
				     "its process, or unmount and mount again; `paxfs clients --evict "
				     "%s` frees its locks now, but drops changes that it has queued",
				     session, get(silent, session), session);
	}
	json_decref(silent);
}

/* A mount may have told several nodes. */
static void judge_losses(const json_t *all, struct health *h)
{
	json_t *lost = json_object();

	for (size_t i = 0; i < json_array_size(all); i++)
		json_object_update(lost, json_object_get(json_array_get(all, i), "lost_changes"));
	for (void *at = json_object_iter(lost); at; at = json_object_iter_next(lost, at)) {
		const char *session = json_object_iter_key(at);

		health__find(h, HEALTH_WARNING, HEALTH_LOST_CHANGES, 0,
			     "the mount of session %s has lost %lld change%s: its log names the "
			     "files. If it is read-only now, unmount it and mount again",
			     session, get(lost, session), get(lost, session) == 1 ? "" : "s");
	}
	json_decref(lost);
}

static void judge_full_trees(const json_t *all, struct health *h)
{
	json_t *full = json_object();

	for (size_t i = 0; i < json_array_size(all); i++)
		json_object_update(full, json_object_get(json_array_get(all, i), "notify_full"));
	for (void *at = json_object_iter(full); at; at = json_object_iter_next(full, at))
		health__find(h, HEALTH_WARNING, HEALTH_NOTIFY_LIMIT, 0,
			     "file watchers on the mount of session %s miss entries of the tree with "
			     "inode %lld: its log has the path. Name smaller trees with -o notify, or "
			     "raise -o notify_max",
			     json_object_iter_key(at), get(full, json_object_iter_key(at)));
	json_decref(full);
}

/* @firsts has, by inode, the first mount that writes it; or null once the file has its finding. */
static void judge_mapped_file(json_t *file, json_t *firsts, struct health *h)
{
	const json_t *first;
	struct msg inode;

	msg_set(&inode, 0, "%lld", get(file, "inode"));
	first = json_object_get(firsts, inode.text);
	if (!first)
		json_object_set(firsts, inode.text, file);
	if (!json_is_object(first) || get(first, "instance") == get(file, "instance"))
		return;
	health__find(h, HEALTH_WARNING, HEALTH_SHARED_MAPPING, 0,
		     "the mounts of sessions %lld and %lld both write inode %s through shared mappings "
		     "(see `paxfs clients` and `find MOUNTPOINT -inum %s`). " MAPPED_ADVICE,
		     get(first, "session"), get(file, "session"), inode.text, inode.text);
	json_object_set_new(firsts, inode.text, json_null());
}

static void judge_mapped(const json_t *all, struct health *h)
{
	json_t *firsts = json_object();

	for (size_t i = 0; i < json_array_size(all); i++) {
		const json_t *files = json_object_get(json_array_get(all, i), "mapped");

		for (size_t j = 0; j < json_array_size(files); j++)
			judge_mapped_file(json_array_get(files, j), firsts, h);
	}
	json_decref(firsts);
}

static void judge_snapshots(const json_t *all, struct health *h)
{
	json_int_t broken = get(highest(all, "snapshots_broken"), "snapshots_broken");

	if (highest(all, "snapshots_failing"))
		health__find(h, HEALTH_WARNING, HEALTH_SCHEDULE, 0,
			     "the store has failed to take a scheduled snapshot: `paxfs snapshot ls` "
			     "says why");
	if (broken)
		health__find(h, HEALTH_WARNING, HEALTH_BROKEN_SNAPSHOT, 0,
			     "a rescue has broken %lld snapshot%s: see `paxfs snapshot ls`, and free "
			     "the space with `paxfs snapshot rm NAME`",
			     broken, broken == 1 ? "" : "s");
}

/* Only the caller knows how often backups should run. Without its limit, an old one is a note. */
static void judge_backup(const struct health_facts *f, struct health *h)
{
	const json_t *v = highest(f->vitals, "backup_known");
	json_int_t age = json_object_get(v, "backup_age_s") ? get(v, "backup_age_s") : -1;
	bool days = age > BACKUP_OLD_S;
	struct msg m;

	h->backup_known = v != NULL;
	h->backup_age_s = age;
	if (!v)
		msg_set(&m, 0,
			"the age of the last backup is unknown: group 0 has no leader, or "
			"the store needs an upgrade (see `paxfs upgrade`)");
	else if (age < 0)
		msg_set(&m, 0, "no backup of the whole store is recorded: run `paxfs backup FILE`");
	else
		msg_set(&m, 0, "the last backup is %.1f %s old: run `paxfs backup FILE`",
			(double)age / (days ? 86400 : 3600), days ? "days" : "hours");
	if (f->backup_age_s_max > 0 && (age < 0 || (uint64_t)age > f->backup_age_s_max))
		health__find(h, HEALTH_WARNING, HEALTH_BACKUP, 0, "%s", m.text);
	else if (f->backup_age_s_max == 0 && days)
		health__note(h, "%s", m.text);
}

json_t *health_snapshots_json(const json_t *vitals)
{
	const json_t *v = highest(vitals, "snapshots_known");

	if (!v)
		return NULL;
	return json_pack("{s:I, s:I, s:I, s:I}", "ready", get(v, "snapshots"), "broken",
			 get(v, "snapshots_broken"), "bytes", get(v, "snapshot_bytes"), "age_seconds",
			 get(v, "snapshot_age_s"));
}

static void judge_volumes(const json_t *all, struct health *h)
{
	const json_t *near = json_object_get(highest(all, "volumes"), "volumes_near");

	for (size_t i = 0; i < json_array_size(near); i++)
		health__find(h, HEALTH_WARNING, HEALTH_QUOTA, 0,
			     "volume %lld has used %lld %% of its quota: see `paxfs volume ls`",
			     get(json_array_get(near, i), "id"),
			     get(json_array_get(near, i), "percent"));
}

static void judge_clones(const json_t *all, struct health *h)
{
	const json_t *v = highest(all, "clone_of");

	if (v)
		health__find(h, HEALTH_WARNING, HEALTH_CLONE, (uint32_t)get(v, "clone_of"),
			     "node %lld runs twice, and its peers refuse the process at %s: stop "
			     "the clone",
			     get(v, "clone_of"), get_text(v, "clone_at"));
}

/* A mount may tell anything, so its calls never make a store critical. */
static void judge_calls(const json_t *all, struct health *h)
{
	const json_t *v = highest(all, "stuck_s");

	if (get(v, "stuck_s") >= STUCK_S)
		health__find(h, HEALTH_WARNING, HEALTH_STUCK, 0, "a call has waited for %lld s: %s",
			     get(v, "stuck_s"), get_text(v, "stuck_where"));
	v = highest(all, "slow");
	if (get(v, "slow") >= OFTEN)
		health__find(h, HEALTH_WARNING, HEALTH_SLOW, 0,
			     "at least %lld calls were slow in %lld s; the longest wait: %s",
			     get(v, "slow"), get(v, "window_s"), get_text(v, "slow_where"));
}

void health__judge_vitals(const struct health_facts *f, struct health *h)
{
	for (size_t i = 0; i < json_array_size(f->vitals); i++) {
		const json_t *v = json_array_get(f->vitals, i);

		judge_disk(v, node_of(v), h);
		judge_blocks_disk(v, node_of(v), h);
		judge_progress(v, node_of(v), h);
		judge_files(v, node_of(v), h);
		judge_scrubs(v, h);
	}
	judge_clones(f->vitals, h);
	judge_clocks(f, h);
	judge_store_clock(f->vitals, h);
	judge_leaders(f->vitals, h);
	judge_mounts(f->vitals, h);
	judge_losses(f->vitals, h);
	judge_full_trees(f->vitals, h);
	judge_mapped(f->vitals, h);
	judge_calls(f->vitals, h);
	judge_snapshots(f->vitals, h);
	judge_backup(f, h);
	judge_volumes(f->vitals, h);
}
