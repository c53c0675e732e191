/* The load for leases. Random calls seldom meet a lease: it lasts 250 ms, and objects that are
 * written often get none. So from time to time all workers gather around one name:
 *
 *     begin ---- all read it, and get leases ---- blow -- cue ---- all read it again ---- end
 *                                                          '-- actors change it
 *
 * The calls are those of sim_fs_calls.c, and the model judges them like any others. */
#include "base/mem.h"
#include "tests/sim/faults/sim_lease_blows.h"
#include "tests/sim/sim_lease.h"
#include "tests/sim/workloads/sim_fs_internal.h"
#include "tests/sim/workloads/sim_fs_locks.h"

#define GATHER_NS (30 * NS_PER_MS) /* the first actor has made the file by then */
#define DAWDLE_NS (60 * NS_PER_MS)

struct fsim_scene {
	const struct plot *plot;
	struct fsim_aim aim; /* without an inode */
	uint64_t begin_ns, cue_ns, end_ns;
	uint64_t spread_ns; /* actors miss the cue by up to so much */
	uint64_t think_ns;
	uint32_t first;	  /* the number of the mount with the first actor */
	uint32_t changes; /* that actors have made */
	uint32_t opened;  /* a bit for each mount that has the file open */
};

struct role { /* of one worker in one scene */
	struct fsim_worker *w;
	struct fsim_scene *scene;
	struct fsim_aim aim;
};

struct plot {
	void (*first)(struct role *r);	/* what the first actor does at the cue */
	void (*others)(struct role *r); /* and all other workers; NULL: they read on */
	bool opens, appends;
	bool abroad; /* the file comes from the other directory, and so perhaps from another group */
	bool stalls; /* its two-phase commit holds its locks for long */
};

static struct fsim_scene *current; /* the old ones stay, for workers that are late */
static uint64_t next_ns = FSIM_NEVER;

static void sleep_until(uint64_t at_ns)
{
	if (at_ns > sim_now())
		(void)fiber_sleep(at_ns - sim_now());
}

static const struct fsim_call *call(struct role *r, enum fsim_kind kind)
{
	return fsim__aimed_call(r->w, kind, &r->aim);
}

/* True: it was committed, and had to recall a lease. */
static bool change(struct role *r, enum fsim_kind kind)
{
	const struct fsim_call *c = call(r, kind);

	r->scene->changes += c && c->stamp;
	return c && c->stamp && c->recalled;
}

/* The same worker, with its two names exchanged. */
static struct role mirrored(const struct role *r)
{
	struct role m = *r;

	m.aim.dir = r->aim.dir2;
	m.aim.name = r->aim.name2;
	m.aim.dir2 = r->aim.dir;
	m.aim.name2 = r->aim.name;
	return m;
}

static struct role at_directory(const struct role *r)
{
	struct role d = *r;

	d.aim.ino = r->aim.dir;
	d.aim.xattr = FSIM_X_ACCESS;
	return d;
}

/* ---- reading ---- */

static void find(struct role *r)
{
	const struct fsim_call *c = call(r, CALL_LOOKUP);

	if (c->err)
		return;
	r->aim.ino = c->attr.ino;
	r->aim.mode = c->attr.mode & 0777;
}

static void glance(struct role *r)
{
	static const enum fsim_kind kinds[] = {CALL_LOOKUP, CALL_LOOKUP,   CALL_READDIR,
					       CALL_STAT,   CALL_STAT,	   CALL_READLINK,
					       CALL_READ,   CALL_GETXATTR, CALL_LISTXATTR};
	struct role other = sim_chance(500000) ? mirrored(r) : at_directory(r);
	enum fsim_kind kind = kinds[sim_below(sizeof(kinds) / sizeof(kinds[0]))];

	call(sim_chance(300000) ? &other : r, kind);
}

static void read_until(struct role *r, uint64_t until_ns)
{
	while (sim_now() < until_ns && !r->w->m->lost) {
		uint64_t at = sim_now() + sim_between(NS_PER_MS, r->scene->think_ns);

		glance(r);
		sleep_until(at < until_ns ? at : until_ns);
	}
}

/* ---- plots ---- */

static bool is_open_elsewhere(const struct role *r)
{
	return r->scene->opened & ~(1u << r->w->m->number);
}

/* Did another mount commit the same kind of change to the same object while @c was under way? */
static bool has_rival(const struct role *r, const struct fsim_call *c)
{
	for (uint32_t i = fsim_call_count; i-- > 0;) {
		const struct fsim_call *o = fsim_calls[i];

		if (o->invoke_ns < r->scene->begin_ns)
			break;
		if (o->mount != c->mount && o->kind == c->kind && o->dir == c->dir &&
		    o->ino == c->ino && o->stamp && o->return_ns > c->invoke_ns &&
		    (o->recalled || c->recalled))
			return true;
	}
	return false;
}

static void race(struct role *r, enum fsim_kind kind, enum sim_sight sight)
{
	const struct fsim_call *c = call(r, kind);

	sim_sights[sight] += c && c->stamp && has_rival(r, c);
}

static void create(struct role *r)
{
	r->aim.name = (r->aim.name + r->w->m->number) % FSIM_TREE_NAMES;
	race(r, sim_chance(900000) ? CALL_MKNOD : CALL_SYMLINK, SIM_SIGHT_CREATES);
	glance(r);
	change(r, CALL_UNLINK);
}

static void write_too(struct role *r)
{
	race(r, CALL_WRITE, r->scene->plot->appends ? SIM_SIGHT_APPENDS : SIM_SIGHT_WRITES);
}

static void cut_short(struct role *r)
{
	if (change(r, CALL_TRUNCATE) && is_open_elsewhere(r))
		sim_sights[SIM_SIGHT_TRUNCATE]++;
}

static void take_away(struct role *r)
{
	if (change(r, CALL_UNLINK) && is_open_elsewhere(r))
		sim_sights[SIM_SIGHT_UNLINK]++;
}

static void read_data(struct role *r)
{
	call(r, CALL_READ);
}

static void change_inode(struct role *r)
{
	static const enum fsim_kind kinds[] = {CALL_CHMOD, CALL_UTIMES, CALL_SETXATTR,
					       CALL_REMOVEXATTR};

	r->aim.mode = (uint32_t)sim_below(01000);
	change(r, kinds[sim_below(4)]);
}

static void link_elsewhere(struct role *r)
{
	struct role there = mirrored(r);

	if (change(&there, CALL_LINK))
		sim_sights[SIM_SIGHT_LINKS]++;
	change(sim_chance(500000) ? r : &there, CALL_UNLINK);
}

static void move(struct role *r)
{
	change(r, CALL_RENAME);
}

/* Queues behind the locks of a two-phase commit. */
static void get_in_the_way(struct role *r)
{
	struct role d = at_directory(r);

	sleep_until(sim_now() + r->scene->spread_ns);
	if (sim_chance(300000))
		read_until(r, sim_now() + 2 * KV_LEASE_NS);
	else if (sim_chance(300000))
		change(r, CALL_UNLINK);
	else
		change_inode(sim_chance(500000) ? r : &d);
}

static void move_and_chmod(struct role *r)
{
	change(r, CALL_RENAME);
	r->aim.mode ^= 0111;
	change(r, CALL_CHMOD);
}

static void move_behind_readers(struct role *r)
{
	sleep_until(sim_now() + r->scene->spread_ns);
	move_and_chmod(r);
}

/* Its fiber stalls between the name and the inode. */
static void look_slowly(struct role *r)
{
	const struct fsim_call *c;
	bool before = r->scene->changes == 0;

	r->w->dawdle_ns = DAWDLE_NS;
	c = call(r, CALL_LOOKUP);
	r->w->dawdle_ns = 0;
	if (before && !c->err && c->from_memory && (c->attr.mode & 0777) == (r->aim.mode ^ 0111))
		sim_sights[SIM_SIGHT_SPLIT] +=
			fsim__group_of(c->dir) != fsim__group_of(c->attr.ino);
}

static void there_and_back(struct role *r)
{
	struct role back;

	sleep_until(sim_now() + KV_LEASE_NS);
	move_and_chmod(r);
	back = mirrored(r);
	move_and_chmod(&back);
}

static bool has_lapsed(uint32_t group)
{
	for (struct sim_holder *h = sim_holder_next(NULL); h; h = sim_holder_next(h))
		if (h->proc == sim_self())
			return !sim_holder_holds(h, group);
	return false;
}

static void let_lapse(struct role *r)
{
	bool knew = call(r, CALL_LOOKUP)->from_memory;

	sleep_until(sim_now() + 2 * KV_LEASE_NS);
	if (knew && r->scene->changes == 4 && has_lapsed(fsim__group_of(r->aim.dir)))
		sim_sights[SIM_SIGHT_LAPSE]++;
	find(r);
	call(r, CALL_STAT);
}

static void set_access(struct role *r)
{
	struct role d = at_directory(r);

	sleep_until(sim_now() + r->scene->spread_ns);
	change(&d, sim_chance(700000) ? CALL_SETXATTR : CALL_REMOVEXATTR);
}

/* As the kernel does it: the directory's permissions, then the name. */
static void walk(struct role *r)
{
	struct role d = at_directory(r);
	bool before = r->scene->changes == 0;

	call(&d, CALL_STAT);
	before &= call(&d, CALL_GETXATTR)->from_memory;
	sleep_until(sim_now() + sim_below(DAWDLE_NS));
	sim_sights[SIM_SIGHT_ACCESS] += before && r->scene->changes > 0;
	find(r);
	call(&d, CALL_GETXATTR);
}

static void lock(struct role *r)
{
	fsim__locks_call(r->w);
}

/* Commands are clients without leases. */
static void run_tools(struct role *r)
{
	bool out = sim_lease_any_out();

	if (r->w->m->lease_bytes || r->w != r->w->m->workers)
		return;
	fsim__files_get(r->w);
	if (fsim__fsck_beside(r->w) == 0)
		sim_sights[SIM_SIGHT_TOOLS] += out;
}

static void give_up(struct role *r)
{
	r->w->patience_ns = sim_between(1, r->scene->spread_ns);
	if (sim_chance(500000))
		move(r);
	else
		change_inode(r);
	r->w->patience_ns = 0;
}

static const struct plot plots[] = {
	{.first = change_inode},
	{.first = create, .others = create},
	{.first = write_too, .others = write_too, .opens = true},
	{.first = write_too, .others = write_too, .opens = true, .appends = true},
	{.first = cut_short, .others = read_data, .opens = true},
	{.first = take_away, .others = read_data, .opens = true},
	{.first = link_elsewhere},
	{.first = move, .others = get_in_the_way},
	{.first = move, .others = get_in_the_way, .stalls = true},
	{.first = move_behind_readers, .others = look_slowly, .abroad = true},
	{.first = there_and_back, .others = let_lapse},
	{.first = set_access, .others = walk},
	{.first = lock, .others = lock},
	{.first = move, .others = run_tools},
	{.first = give_up, .others = glance},
};

/* ---- a worker's part ---- */

static void gather(struct role *r, bool first)
{
	struct fsim_scene *s = r->scene;

	if (!first)
		sleep_until(s->begin_ns + GATHER_NS + sim_below(GATHER_NS));
	find(r);
	if (first && (!r->aim.ino || s->plot->abroad)) {
		struct role there = mirrored(r);
		bool abroad = s->plot->abroad || sim_chance(300000);

		call(abroad ? &there : r, CALL_MKNOD);
		if (abroad)
			call(&there, CALL_RENAME);
		find(r);
	}
	if (r->aim.ino && s->plot->opens)
		r->aim.handle = fsim__open_file(r->w, r->aim.ino, s->plot->appends);
	if (r->aim.handle)
		s->opened |= 1u << r->w->m->number;
}

bool fsim__scene_play(struct fsim_worker *w)
{
	struct fsim_scene *s = current;
	struct role r = {.w = w, .scene = s};
	bool first;

	if (!s || s == w->scene || sim_now() >= s->cue_ns)
		return false;
	w->scene = s;
	first = w->m->number == s->first && w == w->m->workers;
	r.aim = s->aim;
	gather(&r, first);
	if (!r.aim.ino)
		return true;
	read_until(&r, s->cue_ns + sim_below(s->spread_ns));
	if (w->m->lost)
		return true;
	if (first)
		s->plot->first(&r);
	else if (s->plot->others)
		s->plot->others(&r);
	glance(&r);
	read_until(&r, s->end_ns);
	return true;
}

void fsim__scene_await(const struct fsim_worker *w, uint64_t ns)
{
	if (current && current != w->scene && sim_now() < current->cue_ns)
		return;
	/* a mount's clock may run fast */
	for (uint64_t at = sim_now() + ns < next_ns ? sim_now() + ns : next_ns; sim_now() <= at;)
		(void)fiber_sleep(at - sim_now() + NS_PER_US);
}

/* ---- the director ---- */

static void strike(void *ctx)
{
	const struct fsim_scene *s = ctx;

	if (s->plot->stalls)
		sim_blow_stall();
	else
		sim_blow(fsim__group_of(sim_chance(800000) ? s->aim.dir : s->aim.dir2));
}

static void draw_aim(struct fsim_aim *a)
{
	uint64_t dir = sim_below(FSIM_WANDER_DIRS);

	a->dir = fsim__wander_dir(dir);
	a->dir2 = fsim__wander_dir(dir + sim_between(1, FSIM_WANDER_DIRS - 1));
	a->name = (enum fsim_name)sim_below(FSIM_TREE_NAMES);
	a->name2 = (enum fsim_name)sim_below(FSIM_TREE_NAMES);
	a->xattr = (unsigned)sim_below(FSIM_X_ACCESS);
}

static void next_scene(void *ctx)
{
	struct fsim_scene *s = mem_must_alloc(sizeof(*s));

	(void)ctx;
	s->plot = &plots[sim_below(sizeof(plots) / sizeof(plots[0]))];
	draw_aim(&s->aim);
	s->begin_ns = sim_now();
	s->cue_ns = s->begin_ns + sim_between(3 * GATHER_NS, KV_LEASE_NS);
	s->end_ns = s->cue_ns + sim_below(2 * KV_LEASE_NS);
	s->spread_ns = 200 * NS_PER_US << sim_below(6);
	s->think_ns = 40 * NS_PER_MS << sim_below(4);
	s->first = (uint32_t)sim_between(1, fsim_cfg.mounts);
	current = s;
	do
		sim_at(s->cue_ns - sim_below(NS_PER_MS << sim_below(7)), strike, s);
	while (sim_chance(250000));
	next_ns = s->end_ns + sim_below(fsim_cfg.interval_ns);
	sim_at(next_ns, next_scene, NULL);
}

void fsim__scenes_start(void)
{
	if (fsim_cfg.interval_ns)
		next_scene(NULL);
}
