#include "observe/recording/vitals.h"

#include <dirent.h>
#include <errno.h>
#include <sys/resource.h>

#include "kv/node/access/node_rotate.h"
#include "kv/node/status/node_mirrors.h"
#include "kv/site.h"

#define RING (VITALS_WINDOW_S_MAX + 1)

void vitals_sample(struct vitals *v)
{
	uint64_t second = env_mono_ns(v->env) / NS_PER_S;
	struct vitals_second now;

	if (second == v->second)
		return;
	now = (struct vitals_second){kv_node_vitals(v->node).tallies, v->paused_ns};
	if (v->second == 0) /* damage that the start has found is news, too */
		now.tallies.damages = 0;
	for (uint64_t ago = 0; ago < RING && ago < second - v->second; ago++)
		v->ring[(second - ago) % RING] = now;
	v->second = second;
}

static const struct vitals_second *back(const struct vitals *v, uint32_t seconds)
{
	return &v->ring[(v->second + RING - seconds) % RING];
}

void vitals_put(json_t *o, const char *field, uint64_t value)
{
	json_object_set_new(o, field, json_integer((json_int_t)value));
}

/* A group's counts start again when its replica is replaced. */
static uint64_t since(uint64_t then, uint64_t now)
{
	return now > then ? now - then : 0;
}

static json_t *takeovers_json(const struct vitals *v, uint64_t later, uint32_t window_s)
{
	json_t *ages = json_array();

	for (uint32_t ago = 0; ago <= window_s; ago++) {
		if (back(v, ago)->tallies.takeovers < later)
			json_array_append_new(ages, json_integer(ago));
		later = back(v, ago)->tallies.takeovers;
	}
	return ages;
}

static void put_snapshots(struct vitals *v, json_t *o)
{
	struct kv_snap_vitals s = kv_node_snap_vitals(v->node);

	vitals_put(o, "snapshots_known", s.known);
	vitals_put(o, "snapshots", s.ready);
	vitals_put(o, "snapshots_broken", s.broken);
	vitals_put(o, "snapshots_failing", s.failing);
	vitals_put(o, "snapshot_bytes", s.bytes);
	vitals_put(o, "snapshot_age_s", s.age_ns / NS_PER_S);
	vitals_put(o, "backup_known", s.backup_known);
	if (s.has_backup)
		vitals_put(o, "backup_age_s", s.backup_age_ns / NS_PER_S);
}

static json_t *standby_json(const struct kv_mirror_lag *l)
{
	json_t *row = json_pack("{s:s, s:b, s:b}", "id", l->standby, "has_step", l->has_step,
				"base_dropped", l->base_dropped);

	vitals_put(row, "lag_seconds", l->lag_ns / NS_PER_S);
	vitals_put(row, "interval_seconds", (l->every_ns + NS_PER_S - 1) / NS_PER_S);
	return row;
}

static void put_site(struct vitals *v, json_t *o)
{
	const struct kv_sites *s = kv_node_sites(v->node);
	struct kv_mirror_lag lag;
	json_t *site, *standbys;

	if (!s)
		return;
	standbys = json_array();
	for (uint32_t i = 0; kv_node_mirror_lag(v->node, i, &lag); i++)
		json_array_append_new(standbys, standby_json(&lag));
	site = json_pack("{s:s, s:o}", "state", kv_site_state_name(s->own.state), "standbys", standbys);
	vitals_put(site, "awaited_session", s->awaited);
	json_object_set_new(o, "site", site);
}

json_t *vitals_volume_json(const struct kv_volume *x)
{
	json_t *row = json_object();

	vitals_put(row, "id", volume_of(x->root));
	vitals_put(row, "percent", kv_volume_percent(x));
	vitals_put(row, "used_bytes", x->used.bytes);
	vitals_put(row, "quota_bytes", x->quota.bytes);
	vitals_put(row, "used_inodes", x->used.inodes);
	vitals_put(row, "quota_inodes", x->quota.inodes);
	return row;
}

/* Only those near a quota, and without names: the role user may see them. */
static void put_volumes(struct vitals *v, json_t *o)
{
	const struct kv_volumes *all = kv_node_volumes(v->node);
	json_t *near;
	uint32_t count = 0;

	if (!all)
		return;
	near = json_array();
	for (const struct kv_volume *x = all->of; x < all->of + VOLUME_IDS; x++) {
		count += x->root != 0;
		if (kv_volume_percent(x) >= KV_VOLUME_NEAR)
			json_array_append_new(near, vitals_volume_json(x));
	}
	vitals_put(o, "volumes", count);
	json_object_set_new(o, "volumes_near", near);
}

static uint64_t count_files(uint64_t limit)
{
	DIR *fds = opendir("/proc/self/fd");
	uint64_t count = 0;

	if (!fds)
		return errno == EMFILE ? limit : 0;
	for (const struct dirent *e = readdir(fds); e; e = readdir(fds))
		count += e->d_name[0] != '.';
	closedir(fds);
	return count;
}

static void put_files(struct vitals *v, json_t *o)
{
	struct rlimit limit;

	if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
		return;
	if (v->files_second != v->second)
		v->files = count_files(limit.rlim_cur);
	v->files_second = v->second;
	vitals_put(o, "files", v->files);
	vitals_put(o, "files_max", limit.rlim_cur);
}

static void put_scrubs(struct vitals *v, json_t *o)
{
	struct kv_scrub_vitals s = kv_node_scrub_vitals(v->node);

	vitals_put(o, "scrub_running", s.running);
	vitals_put(o, "scrub_incomplete", s.incomplete);
	vitals_put(o, "scrub_complete", s.complete);
	vitals_put(o, "scrub_complete_age_s", s.complete_age_ns / NS_PER_S);
	vitals_put(o, "scrub_age_s", s.age_ns / NS_PER_S);
	vitals_put(o, "scrub_age_group", s.age_group);
	vitals_put(o, "scrub_overdue", s.overdue);
	vitals_put(o, "scrub_damaged_node", s.damaged_node);
	vitals_put(o, "scrub_damaged_group", s.damaged_group);
}

static void put_moves(struct vitals *v, json_t *o)
{
	struct kv_move_vitals m = kv_node_move_vitals(v->node);

	vitals_put(o, "move_stall_s", m.stall_ns / NS_PER_S);
	vitals_put(o, "move_shard", m.shard);
	vitals_put(o, "move_source", m.source);
	vitals_put(o, "move_target", m.target);
}

static void put_large_places(struct vitals *v, json_t *o)
{
	struct kv_large_place of[GROUPS_MAX];
	json_t *list = json_array();

	kv_node_large_places(v->node, of);
	for (int i = 0; i < (int)GROUPS_MAX; i++)
		if (of[i].bytes > 0)
			json_array_append_new(list, json_pack("{s:i, s:i, s:I}", "group", i, "place",
							      (int)of[i].place, "bytes",
							      (json_int_t)of[i].bytes));
	json_object_set_new(o, "large_places", list);
}

static void put_clone(struct vitals *v, json_t *o)
{
	const char *address;

	vitals_put(o, "clone_of", kv_node_clone(v->node, &address));
	json_object_set_new(o, "clone_at", json_string(address));
}

static void put_disks(struct vitals *v, json_t *o)
{
	struct kv_disks d = kv_node_disks(v->node);

	if (d.blocks_total == 0)
		return;
	vitals_put(o, "data_total", d.data_total);
	vitals_put(o, "data_free", d.data_free);
	vitals_put(o, "data_short", d.data_short);
	vitals_put(o, "data_limits", d.data_limits);
	vitals_put(o, "blocks_total", d.blocks_total);
	vitals_put(o, "blocks_free", d.blocks_free);
	vitals_put(o, "blocks_stall_s", d.blocks_stall_ns / NS_PER_S);
	vitals_put(o, "blocks_unused", d.blocks_unused);
	vitals_put(o, "blocks_stale", d.blocks_stale);
}

json_t *vitals_json(struct vitals *v, uint32_t window_s)
{
	const struct vitals_second *then = back(v, window_s);
	struct kv_stalls stalls = kv_node_stalls(v->node);
	struct kv_vitals now = kv_node_vitals(v->node);
	uint64_t syncs = since(then->tallies.syncs, now.tallies.syncs);
	uint64_t sync_ns = since(then->tallies.sync_ns, now.tallies.sync_ns);
	json_t *o = json_object();

	vitals_put(o, "node", kv_node_id(v->node));
	vitals_put(o, "clock_ms", env_wall_ns(v->env) / NS_PER_MS);
	vitals_put(o, "store_ahead_s", now.ahead_ns / NS_PER_S);
	vitals_put(o, "window_s", window_s);
	vitals_put(o, "syncs", syncs);
	vitals_put(o, "sync_ms", syncs ? sync_ns / syncs / NS_PER_MS : 0);
	vitals_put(o, "no_room", since(then->tallies.no_room, now.tallies.no_room));
	vitals_put(o, "reserve_used", now.reserve_used);
	vitals_put(o, "files_damaged", now.files_damaged);
	vitals_put(o, "damages", since(then->tallies.damages, now.tallies.damages));
	vitals_put(o, "evictions", since(then->tallies.evictions, now.tallies.evictions));
	vitals_put(o, "lapses", since(then->tallies.lapses, now.tallies.lapses));
	vitals_put(o, "lapsed_session", now.lapsed_session);
	vitals_put(o, "paused_ms", since(then->paused_ns, v->paused_ns) / NS_PER_MS);
	json_object_set_new(o, "takeovers", takeovers_json(v, now.tallies.takeovers, window_s));
	put_snapshots(v, o);
	put_site(v, o);
	put_volumes(v, o);
	vitals_put(o, "log_stall_s", stalls.log_ns / NS_PER_S);
	vitals_put(o, "apply_stall_s", stalls.apply_ns / NS_PER_S);
	vitals_put(o, "doubt_s", now.doubt_ns / NS_PER_S);
	vitals_put(o, "doubt_group", now.doubt_group);
	vitals_put(o, "conns", now.conns);
	vitals_put(o, "conns_max", now.conns_max);
	vitals_put(o, "rotation", kv_node_rotation(v->node));
	put_disks(v, o);
	put_files(v, o);
	put_scrubs(v, o);
	put_moves(v, o);
	put_large_places(v, o);
	put_clone(v, o);
	return o;
}
