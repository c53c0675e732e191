/* An engine that cannot go on (README.md, "A broken engine"). The node restarts without compaction.
 * When the others can spare it, it copies each group that it can read into a new engine. It gives up a
 * group only if a peer has shown a whole copy. */
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/engine/engine_mend.h"
#include "kv/node/node_internal.h"

/* DATADIR_ENGINE_ASIDE has old engines, until all groups are repaired. They may refer to the block
 * files below the number in DATADIR_ENGINE_BLOCKS. DATADIR_ENGINE_BROKEN has a byte for each group:
 * 1 if a peer has shown a whole copy. Then 1 if it is this node's turn. */
#define RECENT_NS (600 * NS_PER_S) /* for so long, those count */
#define REPORT_NS (500 * NS_PER_MS) /* and so long a peer's report */

/* A peer, for one group. An undisputed one is sound, and knows of no copy that may differ. */
enum stand_in { STAND_IN_NONE, STAND_IN_DAMAGED, STAND_IN_SOUND, STAND_IN_UNDISPUTED };

/* ---- directories ---- */

static int remove_one(const char *path, const struct stat *st, int type, struct FTW *at)
{
	(void)st;
	(void)type;
	(void)at;
	return remove(path);
}

static void remove_tree(const struct kv_node *n, const char *name)
{
	char *path = datadir_path(&n->dir, name);

	if (nftw(path, remove_one, 16, FTW_DEPTH | FTW_PHYS | FTW_MOUNT) != 0 && errno != ENOENT)
		log_warn("cannot remove %s: %s", path, strerror(errno));
	mem_free(path);
}

static int move(const struct kv_node *n, const char *from, const char *to, struct msg *m)
{
	if (renameat(n->dir.fd, from, n->dir.fd, to) != 0 || fsync(n->dir.fd) != 0)
		return msg_set(m, err_from_errno(errno), "cannot rename %s/%s to %s: %s", n->dir.path,
			       from, to, strerror(errno));
	return 0;
}

static int note_protected(struct kv_node *n, struct msg *m)
{
	uint32_t limit = n->cells.store ? cell_file_limit(n->cells.store) : 0;
	uint8_t bytes[4];

	(void)mkdirat(n->dir.fd, DATADIR_ENGINE_ASIDE, 0700); /* else the write says why */
	if (fsync(n->dir.fd) != 0)
		return msg_set(m, err_from_errno(errno), "cannot sync %s: %s", n->dir.path,
			       strerror(errno));
	le32_put(bytes, limit);
	return kv__dir_write(n, DATADIR_ENGINE_BLOCKS, slice_of(bytes, sizeof(bytes)), m);
}

static void protect_cells(struct kv_node *n)
{
	struct buf b = BUF_INIT;
	struct msg m;
	bool is_noted = datadir_read(&n->dir, DATADIR_ENGINE_BLOCKS, &b, &m) == 0 && b.len == 4;

	cell_protect(n->cells.store, is_noted ? le32_get(b.data) : cell_file_limit(n->cells.store));
	buf_release(&b);
}

/* A crash between the two renames leaves only the new engine, and the next start goes on. */
static int swap(struct kv_node *n, struct msg *m)
{
	char name[64];
	int err;

	snprintf(name, sizeof(name), "%s/%llu", DATADIR_ENGINE_ASIDE,
		 (unsigned long long)env_wall_ns(n->env));
	err = note_protected(n, m);
	if (!err)
		err = move(n, DATADIR_ENGINE, name, m);
	if (!err)
		err = move(n, DATADIR_ENGINE_NEW, DATADIR_ENGINE, m);
	if (!err)
		log_warn("rebuilt the engine; the old one stays in %s/%s until all is repaired",
			 n->dir.path, name);
	return err;
}

/* ---- breaking ---- */

static bool was_copied(struct kv_node *n, uint32_t group)
{
	uint64_t at = n->repair.copied_ns[group];

	return at && (n->repair.broken || env_mono_ns(n->env) - at < RECENT_NS);
}

/* Any thread. */
static void restart(struct kv_node *n, bool has_turn)
{
	uint8_t copied[GROUPS_MAX + 1] = {[GROUPS_MAX] = has_turn};
	struct msg m;

	for (uint32_t i = 0; i < GROUPS_MAX; i++)
		copied[i] = was_copied(n, i);
	if (kv__dir_write(n, DATADIR_ENGINE_BROKEN, slice_of(copied, sizeof(copied)), &m) != 0)
		log_error("%s", m.text);
	else if (n->cfg.restart)
		n->cfg.restart(n->cfg.ctx);
	log_error("restart this node: it rebuilds its engine then");
}

static void on_broken(void *ctx, const char *why)
{
	static pthread_mutex_t first = PTHREAD_MUTEX_INITIALIZER;

	pthread_mutex_lock(&first); /* for good: this process ends */
	log_error("the engine has stopped, and needs a rebuild: " LOG_NAME, why);
	restart(ctx, false);
}

/* In a group of two, that is the other member. */
static bool others_are_enough(const struct kv_members *m, uint32_t others)
{
	return 2 * others > m->count || others + 1 == m->count;
}

static bool others_are_up(struct kv_node *n, const struct kv_members *m)
{
	uint32_t up = 0;

	for (uint32_t i = 0; i < m->count; i++) {
		const struct node_peer *p = kv__peer(n, m->ids[i]);

		up += p && p->up;
	}
	return up > 0 && others_are_enough(m, up);
}

/* The purge may break the engine. So it needs a node that can restart now, and whose rebuild would
 * wait for no group. */
void kv__rebuild_purge(struct kv_node *n)
{
	bool may_break = n->cfg.restart && !n->fenced && !kv__is_halted(n) &&
			 kv__repair_count(n) == 0 && !kv__copies_may_be_kept(n);

	for (uint32_t i = 0; i < n->roster.group_count; i++) {
		const struct kv_members *m = &n->roster.groups[i].members;

		may_break &= !kv_members_have(m, n->cfg.id) || others_are_up(n, m);
	}
	if (may_break)
		engine_purge_damage(n->engine);
}

static void on_reopen(void *ctx)
{
	const struct kv_node *n = ctx;

	log_warn("the disk of %s has free space again", n->dir.path);
	if (n->cfg.restart)
		n->cfg.restart(n->cfg.ctx);
	log_error("restart this node: it then recovers the data of the failed sync from its log");
}

/* ---- rebuilding ---- */

static int open_at(struct kv_node *n, const char *name, struct engine_config ec, struct engine **out,
		   struct msg *m)
{
	char *path = datadir_path(&n->dir, name);
	int err;

	ec.dir = path;
	ec.cells = out == &n->engine ? n->cells.store : NULL; /* a copy gets them later */
	ec.memory_bytes = n->cfg.memory_bytes;
	if (mkdir(path, 0700) != 0 && errno != EEXIST)
		err = msg_set(m, err_from_errno(errno), "cannot create %s: %s", path, strerror(errno));
	else
		err = engine_rocks_open(&ec, out, m);
	mem_free(path);
	return err;
}

/* ERR_CORRUPT: a group that must not be given up is unreadable. */
static int copy_groups(struct kv_node *n, struct engine *fresh, struct msg *m)
{
	bool may_keep = kv__copies_may_be_kept(n); /* only the running node knows which copies */
	int result = 0;

	for (uint32_t i = 0; i < n->roster.group_count; i++) {
		struct engine_group *from = engine_group_open(n->engine, i);
		struct engine_group *to = engine_group_open(fresh, i);
		bool unreadable;
		int err = engine_copy(from, to, &unreadable);

		engine_group_close(to);
		engine_group_close(from);
		if (err && !unreadable)
			return msg_set(m, err, "group %u: %s", i, err_text(err));
		if (!err || n->repair.copied_ns[i] ||
		    (!may_keep && !kv_members_have(&n->roster.groups[i].members, n->cfg.id)))
			continue;
		n->repair.unreadable[i] = true;
		result = msg_set(m, ERR_CORRUPT, "group %u must be repaired first", i);
	}
	return result;
}

/* Tables and blobs need their space twice; cells do not. @coming: bytes that count as free. */
static int check_space(struct kv_node *n, uint64_t coming, struct msg *m)
{
	uint64_t cells = kv__cells_stats(n).owned * CELL_SIZE;
	struct engine_space disk;
	struct engine_stats old;
	uint64_t need;

	engine_stats_get(n->engine, &old);
	engine_space(n->engine, &disk);
	need = old.disk_bytes - u64_min(cells, old.disk_bytes) + disk.merging + n->space.segment;
	if (disk.free + coming >= need || disk.total == 0)
		return 0;
	return msg_set(m, ERR_NOSPACE, "a second engine needs %llu MiB: free space, and restart",
		       (unsigned long long)(need >> 20));
}

/* Fills DATADIR_ENGINE_NEW, from the old engine if that is open. */
static int build(struct kv_node *n, struct msg *m)
{
	struct engine *fresh = NULL;
	int err = n->engine ? check_space(n, 0, m) : 0;

	if (!err)
		err = open_at(n, DATADIR_ENGINE_NEW, (struct engine_config){0}, &fresh, m);
	if (!err && n->engine)
		err = copy_groups(n, fresh, m);
	engine_close(fresh);
	if (err)
		remove_tree(n, DATADIR_ENGINE_NEW);
	return err;
}

/* Returns whether it is this node's turn. The cluster may have changed since an older file. */
static bool load_broken(struct kv_node *n)
{
	struct buf b = BUF_INIT;
	bool has_turn = false;
	struct stat st;
	struct msg m;

	if (fstatat(n->dir.fd, DATADIR_ENGINE_BROKEN, &st, 0) == 0 &&
	    env_wall_ns(n->env) - (uint64_t)st.st_mtime * NS_PER_S < RECENT_NS &&
	    datadir_read(&n->dir, DATADIR_ENGINE_BROKEN, &b, &m) == 0 && b.len == GROUPS_MAX + 1) {
		for (uint32_t i = 0; i < n->roster.group_count; i++)
			n->repair.copied_ns[i] = b.data[i] && !kv__is_only_copy(n, i);
		has_turn = b.data[GROUPS_MAX];
	}
	buf_release(&b);
	return has_turn;
}

/* Leaves n->engine open if the node has to go on with the old one. */
static int rebuild(struct kv_node *n, struct engine_config ec, struct msg *m)
{
	int err;

	ec.no_compaction = true;
	err = open_at(n, DATADIR_ENGINE, ec, &n->engine, m);
	for (uint32_t i = 0; err && i < n->roster.group_count; i++)
		if (err != ERR_CORRUPT || kv__is_only_copy(n, i))
			return err;
	if (err)
		log_error("%s", m->text);
	/* An interrupted rebuild holds the space that the next one needs. */
	remove_tree(n, DATADIR_ENGINE_NEW);
	if (!load_broken(n) && n->engine && n->cfg.restart) {
		log_warn("the engine runs without compaction until the other nodes can spare this one");
		n->repair.broken = n->repair.rebuild_due = true;
		return 0;
	}
	log_warn("rebuilding the engine in %s", n->dir.path);
	err = build(n, m);
	if (err && n->engine) {
		log_warn("cannot rebuild the engine yet, and runs it without compaction: %s", m->text);
		n->repair.broken = true;
		n->repair.rebuild_due = err == ERR_CORRUPT;
		return 0;
	}
	engine_close(n->engine);
	n->engine = NULL;
	for (uint32_t i = 0; i < GROUPS_MAX; i++)
		n->repair.copied_ns[i] = 0;
	return err ? err : swap(n, m);
}

int kv__engine_open(struct kv_node *n, struct msg *m)
{
	struct engine_config ec = {.reserve_bytes = engine_rocks_reserve(n->cfg.memory_bytes),
				   .reopen = on_reopen,
				   .ctx = n};
	struct engine_config usual = {.reserve_bytes = ec.reserve_bytes,
				      .broken = on_broken,
				      .reopen = on_reopen,
				      .ctx = n};
	bool broken = n->has_layout && datadir_has(&n->dir, DATADIR_ENGINE_BROKEN);
	int err = 0;

	if (datadir_has(&n->dir, DATADIR_ENGINE_NEW) && !datadir_has(&n->dir, DATADIR_ENGINE))
		err = move(n, DATADIR_ENGINE_NEW, DATADIR_ENGINE, m);
	if (!err && !datadir_has(&n->dir, DATADIR_ENGINE) && kv__cells_stats(n).files > 0)
		err = note_protected(n, m); /* the operator may bring that engine back */
	if (!err && !broken)
		err = open_at(n, DATADIR_ENGINE, usual, &n->engine, m);
	if (broken || (err == ERR_CORRUPT && n->has_layout))
		err = rebuild(n, ec, m);
	if (!err && !n->engine)
		err = open_at(n, DATADIR_ENGINE, usual, &n->engine, m);
	n->repair.has_aside = datadir_has(&n->dir, DATADIR_ENGINE_ASIDE);
	if (n->repair.has_aside && n->cells.store)
		protect_cells(n);
	return err;
}

/* ---- taking turns ---- */

static void ask_for_reports(struct kv_node *n)
{
	for (uint32_t i = 0; i < n->peers.count; i++) {
		struct node_peer *p = n->peers.list[i];
		struct net_conn *c = p->up ? net_peer_conn(p->net) : NULL;

		if (c)
			(void)net_send(c, KV_REPORT, 0, NET_ID_NO_CALL, NULL, 0);
	}
}

static enum stand_in stand_in_of(const struct kv_group_report *g)
{
	if (g->holds != KV_HOLDS_STATE)
		return STAND_IN_NONE;
	if (g->repair)
		return STAND_IN_DAMAGED;
	return g->kept || g->unconfirmed ? STAND_IN_SOUND : STAND_IN_UNDISPUTED;
}

void kv__rebuild_hear(struct node_peer *p, const struct kv_report *r)
{
	p->report_ns = env_mono_ns(p->node->env);
	for (uint32_t i = 0; i < p->node->group_count; i++) {
		if (r->rebuilds && p->id < p->node->cfg.id)
			p->stands_in[i] = STAND_IN_NONE;
		else
			p->stands_in[i] = (uint8_t)stand_in_of(kv_report_group(r, i));
	}
}

static uint32_t count_stand_ins(struct kv_node *n, uint32_t group, enum stand_in least)
{
	const struct kv_members *m = &n->roster.groups[group].members;
	uint32_t count = 0;

	for (uint32_t i = 0; i < m->count; i++) {
		const struct node_peer *p = kv__peer(n, m->ids[i]);

		count += p && p->up && env_mono_ns(n->env) < p->report_ns + REPORT_NS &&
			 p->stands_in[group] >= least;
	}
	return count;
}

/* Each group keeps a majority, or all its other members. Of nodes that are ready together, the lowest
 * goes first, once the others' reports of it are new. */
static bool can_be_spared(struct kv_node *n)
{
	bool spared = env_mono_ns(n->env) >= n->repair.ready_ns + 2 * REPORT_NS;

	ask_for_reports(n);
	for (uint32_t i = 0; i < n->group_count; i++) {
		const struct kv_members *m = &n->roster.groups[i].members;
		uint32_t others = count_stand_ins(n, i, STAND_IN_DAMAGED);

		spared &= !kv_members_have(m, n->cfg.id) || others_are_enough(m, others);
	}
	return spared;
}

/* A repair leaves free cells behind. The rebuild comes before the log opens, so it cannot trim them. */
static bool awaits_trim(struct kv_node *n)
{
	struct cell_stats cells = kv__cells_stats(n);
	struct msg m;

	if (n->space.blocks.counts || check_space(n, 0, &m) == 0 ||
	    check_space(n, (cells.free + cells.dropped) * CELL_SIZE, &m) != 0)
		return false;
	n->space.unfit_ns = env_mono_ns(n->env);
	return true;
}

static void await_turn(struct kv_node *n, bool ready)
{
	ready = ready && !awaits_trim(n);
	if (!ready || !n->repair.ready_ns)
		n->repair.ready_ns = ready ? env_mono_ns(n->env) : 0;
	if (!ready || !can_be_spared(n))
		return;
	for (uint32_t i = 0; i < n->group_count; i++)
		if (n->groups[i] && count_stand_ins(n, i, STAND_IN_SOUND) == 0)
			n->repair.copied_ns[i] = 0; /* that copy is gone */
	log_warn("the other nodes can spare this one: it restarts, and rebuilds its engine");
	restart(n, true);
	n->repair.rebuild_due = false;
	n->repair.ready_ns = 0;
}

/* ---- afterwards ---- */

struct removal {
	struct work_item work;
	struct kv_node *node;
};

static void remove_aside(struct work_item *w)
{
	struct kv_node *n = container_of(w, struct removal, work)->node;

	remove_tree(n, DATADIR_ENGINE_ASIDE);
	if (n->cells.store)
		cell_protect(n->cells.store, 0);
}

static void aside_removed(struct work_item *w)
{
	log_info("removed the old engine");
	mem_free(container_of(w, struct removal, work));
}

/* The operator has removed it, for the sake of its space. */
static bool is_aside_gone(const struct kv_node *n)
{
	return faccessat(n->dir.fd, DATADIR_ENGINE_ASIDE, F_OK, 0) != 0 && errno == ENOENT;
}

/* One other copy is too few: it may have damage that nobody has read yet. */
static bool is_safe_without_aside(struct node_group *g)
{
	const struct copy *c = kv__copy(g);
	uint32_t others = count_stand_ins(g->node, g->id, STAND_IN_UNDISPUTED);

	if (!copy_may_drop(c))
		return false;
	return !c->is.member || c->is.condition == COPY_SOUND ||
	       (others >= 2 && others + 1 == g->node->roster.groups[g->id].members.count);
}

/* A disk that is more than half full cannot hold the old data and the repaired data. */
static bool aside_must_yield(struct kv_node *n)
{
	bool lacks_space = false;

	for (uint32_t i = 0; i < n->group_count; i++)
		lacks_space |= kv__repair_stage(n->list[i]) == KV_REPAIR_NO_ROOM;
	if (!lacks_space || n->fenced || kv__is_halted(n))
		return false;
	ask_for_reports(n);
	for (uint32_t i = 0; i < n->group_count; i++)
		if (!is_safe_without_aside(n->list[i]))
			return false;
	log_warn("the repair needs the space of the old engine, and all other copies are sound");
	return true;
}

/* The last try has failed on this copy, and nothing has replaced it since. */
static bool would_fail_again(const struct node_group *g)
{
	return g->node->repair.unreadable[g->id] && g->node->groups[g->id] &&
	       kv_replica_damage(g->replica, NULL) && !was_copied(g->node, g->id);
}

void kv__rebuild_tend(struct kv_node *n)
{
	bool damaged = n->fenced, needed = false;
	struct removal *r;

	for (uint32_t i = 0; i < n->group_count; i++) {
		struct copy_event broken = {COPY_ENGINE_BROKEN, .was_copied = was_copied(n, i)};
		bool due = kv__repair_stage(n->list[i]) != KV_REPAIR_NONE;
		bool kept = !copy_may_drop(kv__copy(n->list[i]));

		if (n->repair.unreadable[i] && !due && !n->groups[i]) /* there is nothing to lose */
			n->repair.copied_ns[i] = 1;
		if (kept) /* a peer's copy is no substitute */
			n->repair.copied_ns[i] = 0;
		damaged |= due || kept ||
			   (kv_replica_refused(n->list[i]->replica, NULL) &&
			    kv_members_have(&n->roster.groups[i].members, n->cfg.id));
		needed |= (due || kept) && kv__copy_step(n->list[i], broken) != COPY_REBUILD;
		needed |= would_fail_again(n->list[i]);
	}
	await_turn(n, n->repair.rebuild_due && !needed && !n->fenced && !kv__is_halted(n));
	if (!n->repair.has_aside || (damaged && !is_aside_gone(n) && !aside_must_yield(n)))
		return;
	n->repair.has_aside = false;
	r = mem_must_alloc(sizeof(*r));
	*r = (struct removal){.work = {.run = remove_aside, .done = aside_removed}, .node = n};
	work_queue_push(n->back, &r->work);
}
