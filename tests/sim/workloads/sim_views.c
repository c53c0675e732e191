/* What workers do in the load of views: plain calls and views on the tree below "q", and views on
 * names of their own in "p", which must never conflict. */
#include "tests/sim/workloads/sim_views.h"

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "fs/view/fs_view.h"
#include "kv/replica/reservations.h"
#include "net/loop.h"
#include "tests/sim/faults/sim_nemesis.h"

#define STEPS_MAX 128u /* of a view */
#define DEPTH_MAX 3u   /* of a walk */
#define KNOWN	  8u
#define RETRY_NS  (100 * NS_PER_MS)

struct actor { /* a worker, perhaps in a view */
	struct fsim_worker *w;
	struct fs_view *view;
	uint64_t begin_ns;
	bool spoilt;		    /* a step may have changed the view in part */
	bool is_pinned;
	struct fs_view_reserver by; /* of its next try */
	bool reading, stop_reading; /* reader_fiber */
	uint32_t count;
	struct vsim_step steps[STEPS_MAX];
};

struct place {
	struct vsim_object dir, found;
	unsigned name;
};

static struct { /* of this run */
	uint32_t weights[VSIM_KIND_COUNT], sum;
	uint32_t plain_ppm, strike_ppm, reserve_ppm, drop_ppm, pin_ppm, actions_max;
} mix;

static struct vsim_object top, known[KNOWN]; /* seen lately, outside of views */
static fs_ino own_dir;
static uint64_t last_value;

/* ---- steps ---- */

static struct fsim_call *event_begin(struct fsim_worker *w)
{
	struct fsim_call *c = fsim__call_of(w, CALL_EVENT);

	fsim__run(w, c);
	return c;
}

static struct vsim_step plain_step(struct fsim_worker *w, struct vsim_step s)
{
	struct fsim_call *c = event_begin(w);
	struct vsim_step *kept = vsim_record((struct vsim_event){VSIM_PLAIN, c, &s, 1});

	fsim__end(w, c, vsim_step_run(w->m->fs, kept));
	if (s.kind == VSIM_LOOKUP && kept->other.tag)
		known[sim_below(KNOWN)] = kept->other;
	return *kept;
}

static int doomed(const struct actor *a)
{
	struct fs_view_stats stats;

	fs_view_stats_get(a->view, &stats);
	return stats.doomed;
}

/* Returns the object that it has found or made, if any. */
static struct vsim_object step(struct actor *a, struct vsim_step s)
{
	if (!a->view) {
		s = plain_step(a->w, s);
	} else if (a->count == STEPS_MAX || a->spoilt) {
		s.err = ERR_LIMIT;
	} else {
		fsim__other_begin(a->w);
		fsim__other_end(a->w, vsim_step_run(fs_view_fs(a->view), &s));
		if (s.err && s.err == doomed(a))
			a->spoilt = fsim__is_outage(s.err) && s.kind >= VSIM_CREATE;
		else if (!fsim__is_outage(s.err))
			a->steps[a->count++] = s;
		else if (s.kind >= VSIM_CREATE)
			a->spoilt = true;
	}
	if (s.err)
		return (struct vsim_object){0};
	return s.other;
}

/* ---- actions: walks, and a step on what they have found ---- */

static struct place walk(struct actor *a)
{
	struct place p = {.found = sim_chance(150000) ? known[sim_below(KNOWN)] : top};

	if (!p.found.dir)
		p.found = top;
	for (unsigned depth = 0; depth < DEPTH_MAX && p.found.dir; depth++) {
		p.dir = p.found;
		p.name = (unsigned)sim_below(VSIM_NAMES);
		p.found = step(a, (struct vsim_step){VSIM_LOOKUP, p.dir, .name = p.name});
		if (sim_chance(350000))
			break;
	}
	return p;
}

enum want { WANT_NONE = 1, WANT_FILE = 2, WANT_DIR = 4, WANT_SOME = 6, WANT_ANY = 7 };

static bool is_wanted(struct vsim_object o, enum want want)
{
	return want & (!o.tag ? WANT_NONE : o.dir ? WANT_DIR : WANT_FILE);
}

/* Often not what was wanted: refusals are results, too. */
static struct place find_name(struct actor *a, enum want want)
{
	struct place p = walk(a);

	if (!is_wanted(p.found, want))
		p = walk(a);
	if (sim_chance(150000)) /* without a look at it */
		p.name = (unsigned)sim_below(VSIM_NAMES);
	return p;
}

/* A view often returns to an object, as a program does that reads, changes and reads again. */
static struct vsim_object find_object(struct actor *a, enum want want)
{
	struct vsim_object o = {0};

	if (a->count > 0 && sim_chance(600000)) {
		const struct vsim_step *s = &a->steps[a->count - 1];

		o = s->other.ino ? s->other : s->on;
	} else if (sim_chance(150000)) {
		o = known[sim_below(KNOWN)];
	}
	for (unsigned i = 0; i < 3 && !is_wanted(o, want); i++)
		o = walk(a).found;
	return is_wanted(o, want) ? o : (struct vsim_object){0};
}

static void aim_at_name(struct actor *a, struct vsim_step *s)
{
	static const unsigned flags[] = {0, 0, FS_RENAME_NOREPLACE, FS_RENAME_EXCHANGE};
	enum want want = WANT_NONE;
	struct place p;

	if (s->kind == VSIM_LINK) {
		s->other = find_object(a, WANT_FILE);
	} else if (s->kind == VSIM_RENAME) {
		p = find_name(a, WANT_ANY);
		s->other = p.dir;
		s->name2 = p.name;
		s->n = flags[sim_below(4)];
		want = WANT_SOME;
	} else if (s->kind >= VSIM_UNLINK) {
		want = s->kind == VSIM_RMDIR ? WANT_DIR : WANT_FILE;
	} else {
		s->other.tag = vsim_tag_new();
	}
	p = find_name(a, want);
	s->name = p.name;
	if (s->kind != VSIM_LINK || s->other.tag)
		s->on = p.dir;
}

static unsigned any_cell(void)
{
	return (unsigned)sim_below(sim_chance(500000) ? 2 : VSIM_CELLS);
}

static void aim(struct actor *a, struct vsim_step *s)
{
	switch (s->kind) {
	case VSIM_LOOKUP:
		(void)walk(a);
		break;
	case VSIM_LIST:
		s->on = sim_chance(300000) ? top : find_object(a, WANT_DIR);
		s->n = sim_chance(500000);
		break;
	case VSIM_READ:
	case VSIM_WRITE:
	case VSIM_UTIMES:
	case VSIM_TRUNCATE: /* outside of views, only a cut to 0 is always one transaction */
		s->on = find_object(a, WANT_FILE);
		s->n = s->kind == VSIM_TRUNCATE && !a->view ? 0 : any_cell();
		break;
	case VSIM_STAT:
	case VSIM_CHMOD:
	case VSIM_GETX:
	case VSIM_SETX:
	case VSIM_LISTX: /* outside of views, it is not of one moment */
		if (a->view || s->kind != VSIM_LISTX)
			s->on = find_object(a, WANT_SOME);
		s->n = (unsigned)sim_below(VSIM_XATTRS);
		if (s->kind == VSIM_CHMOD || sim_chance(300000))
			s->value = s->kind == VSIM_CHMOD ? s->value & 0777 : 0;
		break;
	default:
		aim_at_name(a, s);
	}
}

/* Writes, cuts and reads meet blocks that wait, are under way, or are staged. */
static void fill_file(struct actor *a, struct vsim_object file)
{
	static const enum vsim_kind kinds[] = {VSIM_WRITE, VSIM_WRITE, VSIM_WRITE,   VSIM_WRITE,
					       VSIM_READ,  VSIM_STAT,  VSIM_TRUNCATE};

	for (uint64_t n = sim_between(1, 8); n > 0; n--) {
		enum vsim_kind kind = kinds[sim_below(sizeof(kinds) / sizeof(*kinds))];

		(void)step(a,
			   (struct vsim_step){kind, file, .n = any_cell(), .value = ++last_value});
		if (sim_chance(300000))
			(void)fiber_sleep(sim_below(3 * NS_PER_MS));
	}
}

static void act_as(struct actor *a, enum vsim_kind kind)
{
	struct vsim_step s = {.kind = kind, .value = ++last_value};
	struct vsim_object made;

	aim(a, &s);
	if (!s.on.tag)
		return;
	made = step(a, s);
	if (!a->view || sim_chance(300000))
		return;
	if (kind == VSIM_TRUNCATE || (kind == VSIM_CREATE && made.tag))
		fill_file(a, kind == VSIM_CREATE ? made : s.on);
	else if (kind >= VSIM_CHMOD) /* the times that stay */
		(void)step(a, (struct vsim_step){VSIM_STAT, .on = s.on});
}

static void act(struct actor *a)
{
	enum vsim_kind kind = VSIM_LOOKUP;

	for (uint64_t n = sim_below(mix.sum); n >= mix.weights[kind]; kind++)
		n -= mix.weights[kind];
	act_as(a, a->is_pinned ? kind % VSIM_CREATE : kind);
}

/* ---- views ---- */

/* A caching mount first stores its changes, which an outage can prevent. */
static int view_begin(struct actor *a)
{
	static const uint64_t stage_bytes[] = {1, VSIM_CELL_BYTES, VSIM_CELL_BYTES, 0};
	struct fs_view_options o = {.bytes_max = sim_chance(30000) ? 3000 : 1 << 24,
				    .stage_bytes = stage_bytes[sim_below(4)],
				    .locks_max = sim_seed() % 3 == 0 && last_value % 4 > 0,
				    .small_inodes = (uint32_t)sim_below(3)};
	int err;

	if (a->is_pinned)
		o.mode = FS_VIEW_READ_ONLY;
	else if (sim_chance(mix.reserve_ppm))
		o.reserver = &a->by;
	a->begin_ns = sim_now();
	a->count = 0;
	a->spoilt = a->stop_reading = false;
	err = fs_view_begin(a->w->m->fs, &o, &a->view);
	CHECK(!err || fsim__is_outage(err) || a->is_pinned);
	return err;
}

static void strike(void *ctx)
{
	struct fsim_mount *m = ctx;

	if (sim_chance(400000))
		fsim__kill(m);
	else
		sim_nemesis_strike();
}

/* A fault may hit after each step of a commit. So may a signal. */
static void on_progress(void *ctx, uint64_t done, uint64_t total)
{
	struct fsim_worker *w = ctx;

	CHECK(done <= total);
	if (sim_chance(mix.strike_ppm))
		sim_at(sim_now() + sim_below(2) * sim_below(2 * NS_PER_MS), strike, w->m);
}

static void on_conflict(void *ctx, const char *path, bool locked)
{
	(void)ctx;
	sim_note("conflict: %s%s", path, locked ? ", locked" : "");
}

static int commit(struct actor *a)
{
	struct fs_view_report r = {.conflict = on_conflict, .progress = on_progress, .ctx = a->w};
	struct fsim_call *c = event_begin(a->w);
	struct fs_view_stats stats;
	int was_doomed = doomed(a), err;

	(void)vsim_record((struct vsim_event){VSIM_COMMIT, c, a->steps, a->count});
	on_progress(a->w, 0, 1);
	a->w->patience_ns = sim_chance(50000) ? sim_between(1, 20 * NS_PER_MS) : 0;
	err = fs_view_commit(a->view, &r);
	a->w->patience_ns = 0;
	fsim__end(a->w, c, err);
	fs_view_stats_get(a->view, &stats);
	if (!err && was_doomed)
		sim_violation("a doomed view has committed: %s", fsim__text(c));
	if (!err && !c->stamp) /* it has changed nothing, and takes effect at its own moment */
		c->invoke_ns = a->begin_ns;
	sim_fs_stats.views.committed += !err;
	sim_fs_stats.views.staged += !err && stats.staged_bytes > 0;
	sim_fs_stats.views.pieces += !err && c->in_pieces;
	sim_fs_stats.views.conflicts += err == ERR_CONFLICT;
	sim_fs_stats.views.unknown += err == ERR_OUTCOME;
	return err;
}

/* It promises one state, at some moment since the view began. */
static void validate(struct actor *a)
{
	struct fsim_call *c = event_begin(a->w);

	c->invoke_ns = a->begin_ns;
	(void)vsim_record((struct vsim_event){VSIM_VALIDATED, c, a->steps, a->count});
	fsim__end(a->w, c,
		  fs_view_validate(a->view, &(struct fs_view_report){.conflict = on_conflict}));
	sim_fs_stats.views.validated += !c->err;
}

/* However a view ends, it has shown one state. */
static void record_reads(struct actor *a)
{
	struct fsim_call *c = event_begin(a->w);

	c->invoke_ns = a->begin_ns;
	(void)vsim_record((struct vsim_event){VSIM_VALIDATED, c, a->steps, a->count});
	fsim__end(a->w, c, 0);
}

/* The commit takes it in the live file system. */
static void lock_a_file(struct actor *a)
{
	struct fs_lock l = {.kind = FS_LOCK_FLOCK, .mode = FS_LOCK_EXCLUSIVE, .end = UINT64_MAX};
	struct vsim_object o = find_object(a, WANT_FILE);

	if (o.tag)
		(void)fs_lock_set(fs_view_fs(a->view), o.ino, &l, NULL);
}

static void on_change(void *ctx, const struct fs_view_change *c)
{
	(void)ctx;
	sim_note("change: %c %s", c->kind, c->path);
}

/* A second program in the view: its fetches cross the steps, the staging and the commit. Its
 * results have no place in the order of the steps, so nobody judges them. */
static void reader_fiber(void *arg)
{
	struct actor *a = arg;

	while (!a->stop_reading) {
		struct vsim_step s = {.on = top};

		if (a->count > 0)
			s = a->steps[a->count - 1];
		s = (struct vsim_step){.on = s.other.ino ? s.other : s.on, .n = any_cell()};
		s.kind = !s.on.dir ? VSIM_READ : sim_chance(300000) ? VSIM_LIST : VSIM_LOOKUP;
		s.name = (unsigned)sim_below(VSIM_NAMES);
		(void)vsim_step_run(fs_view_fs(a->view), &s);
		(void)fiber_sleep(sim_between(1, sim_chance(800000) ? NS_PER_MS : RETRY_NS));
	}
	a->reading = false;
}

/* Returns the result of its commit, if it has tried one. */
static int run_view(struct actor *a)
{
	struct fs_view_stats stats;
	int err = ERR_CANCELED;

	if (view_begin(a))
		return err;
	a->reading = sim_chance(150000);
	if (a->reading)
		CHECK(fiber_start(loop_fibers(a->w->m->env.loop), reader_fiber, a) == 0);
	if (sim_chance(150000))
		act_as(a, VSIM_LIST);
	for (uint64_t n = sim_between(1, mix.actions_max); n > 0 && !a->spoilt && !doomed(a); n--) {
		act(a);
		if (sim_chance(10000))
			lock_a_file(a);
		if (sim_chance(200000))
			(void)fiber_sleep(sim_below(fsim_cfg.think_max_ns));
		if (!a->spoilt && sim_chance(80000))
			validate(a);
	}
	if (sim_chance(100000))
		CHECK(fs_view_diff(a->view, on_change, NULL) == 0);
	if (!a->spoilt && sim_chance(850000))
		err = commit(a);
	if (err)
		record_reads(a);
	for (a->stop_reading = true; a->reading;)
		(void)fiber_sleep(RETRY_NS);
	fs_view_stats_get(a->view, &stats);
	a->by = (struct fs_view_reserver){.ticket = stats.ticket, .gave_way = stats.gave_way};
	sim_fs_stats.views.reserving += !err && stats.ticket;
	sim_fs_stats.views.pinned += !err && a->is_pinned;
	fs_view_free(a->view);
	return err;
}

static void run_tries(struct actor *a)
{
	a->is_pinned = sim_chance(mix.pin_ppm);
	if (run_view(a) == ERR_CONFLICT && a->by.ticket)
		(void)run_view(a);
}

/* ---- names that nobody else uses ---- */

static struct slice own_name(char text[24], uint64_t n)
{
	return slice_of(text, (size_t)snprintf(text, 24, "%llx", (unsigned long long)n));
}

/* Replaces the subdirectory that its last commit has made by another. */
static int change_own_names(struct fsim_worker *w, struct fs *fs, uint64_t name)
{
	struct fs_attr attr;
	char text[24];
	int err = fs_lookup(fs, FS_ROOT_INO, fsim__name(NAME_P), &attr);

	if (!err && w->own_name)
		err = fs_rmdir(fs, own_dir, own_name(text, w->own_name));
	return err ? err : fs_mkdir(fs, &fsim_cred, own_dir, own_name(text, name), 0700, &attr);
}

static int run_own_view(struct actor *a)
{
	uint64_t name = ++last_value;
	int err = view_begin(a);

	if (err)
		return err;
	fsim__other_begin(a->w);
	err = change_own_names(a->w, fs_view_fs(a->view), name);
	fsim__other_end(a->w, err);
	if (!err)
		err = commit(a);
	fs_view_free(a->view);
	if (err && !fsim__is_outage(err) && err != ERR_LEVEL && err != ERR_LIMIT)
		sim_violation("a view on names that nobody else uses: %s", err_text(err));
	if (!err || err == ERR_OUTCOME)
		a->w->own_name = err ? 0 : name;
	return err;
}

/* ---- the load ---- */

typeof(reservations_examine) __real_reservations_examine, __wrap_reservations_examine;

/* The leader frees a table that seems empty, and so loses all its reservations. */
bool __wrap_reservations_examine(struct reservations *t, struct reservations_time now)
{
	return __real_reservations_examine(t, now) && !(mix.drop_ppm && sim_chance(mix.drop_ppm));
}

static void draw_mix(void)
{
	uint32_t names =
		sim_chance(500000) ? 1 : 4; /* few changes of names: more of contents commit */

	for (unsigned k = 0; k < VSIM_KIND_COUNT; k++) {
		uint32_t scale = k >= VSIM_CREATE && k <= VSIM_RENAME ? names : 4;

		if (k == VSIM_READ || k == VSIM_WRITE)
			scale *= 3;
		mix.weights[k] = scale * (uint32_t)sim_between(k == VSIM_CREATE, 3);
		mix.sum += mix.weights[k];
	}
	mix.plain_ppm = (uint32_t)sim_below(4) * 250000;
	mix.strike_ppm = sim_chance(600000) ? (uint32_t)sim_below(20000) : 0;
	mix.reserve_ppm = (uint32_t)sim_below(3) * 450000;
	mix.drop_ppm = sim_chance(500000) ? (uint32_t)sim_below(20000) : 0;
	mix.pin_ppm = sim_chance(400000) ? 150000 : 0;
	mix.actions_max = sim_chance(500000) ? 4 : 12;
}

static struct actor *actor_new(struct fsim_worker *w)
{
	struct actor *a = mem_must_alloc(sizeof(*a));

	a->w = w;
	return a;
}

/* Under heavy faults a run makes few calls. They should find something. */
static void plant(struct fsim_worker *w)
{
	struct actor *a = actor_new(w);

	for (unsigned i = 0; i < 12; i++)
		act_as(a, i < 2 ? VSIM_MKDIR : i < 8 ? VSIM_CREATE : VSIM_WRITE);
	mem_free(a);
}

static int make_dir(struct fs *fs, enum fsim_name name, struct fs_attr *a)
{
	int err = fs_mkdir(fs, &(struct fs_cred){.uid = VSIM_TOP}, FS_ROOT_INO, fsim__name(name),
			   VSIM_DIR_MODE, a);

	return err == ERR_EXISTS ? fs_lookup(fs, FS_ROOT_INO, fsim__name(name), a) : err;
}

int vsim_make_first(struct fsim_worker *w)
{
	struct fs_attr p, q;
	int err = make_dir(w->m->fs, NAME_P, &p);

	if (!err)
		err = make_dir(w->m->fs, NAME_Q, &q);
	if (err)
		return err;
	own_dir = p.ino;
	top = (struct vsim_object){.ino = q.ino, .tag = vsim_tag_new(), .dir = true};
	CHECK(top.tag == VSIM_TOP);
	vsim_tag_seen(top.tag, top.ino);
	draw_mix();
	plant(w);
	return 0;
}

void vsim_call(struct fsim_worker *w)
{
	struct actor *a = actor_new(w);

	if (sim_chance(2000))
		(void)fsim__fsck_beside(w);
	else if (sim_chance(mix.plain_ppm))
		act(a);
	else if (sim_chance(150000))
		(void)run_own_view(a);
	else
		run_tries(a);
	mem_free(a);
}

/* With a healthy quorum, a view without conflicts gets through. */
void vsim_last_call(struct fsim_worker *w)
{
	struct actor *a = actor_new(w);

	while (!w->m->lost && fsim__is_outage(run_own_view(a)))
		(void)fiber_sleep(RETRY_NS);
	mem_free(a);
}

static struct vsim_object must_read(struct fsim_worker *w, struct vsim_step s)
{
	s = plain_step(w, s);
	if (s.err)
		sim_violation("the last tree: %s", vsim_step_text(&s));
	return s.other;
}

void vsim_read_all(struct fsim_mount *m, struct fs *fs)
{
	struct fsim_worker w = {.m = m};
	struct buf todo = BUF_INIT;

	m->fs = fs;
	buf_add(&todo, &top, sizeof(top));
	while (todo.len > 0) {
		struct vsim_object o, in;

		todo.len -= sizeof(o);
		memcpy(&o, todo.data + todo.len, sizeof(o));
		(void)must_read(&w, (struct vsim_step){VSIM_STAT, .on = o});
		for (unsigned n = 0; n < VSIM_XATTRS; n++)
			(void)must_read(&w, (struct vsim_step){VSIM_GETX, o, .n = n});
		for (unsigned n = 0; !o.dir && n < VSIM_CELLS; n++)
			(void)must_read(&w, (struct vsim_step){VSIM_READ, o, .n = n});
		for (unsigned n = 0; o.dir && n < VSIM_NAMES; n++) {
			in = must_read(&w, (struct vsim_step){VSIM_LOOKUP, o, .name = n});
			if (in.tag)
				buf_add(&todo, &in, sizeof(in));
		}
		buf_must(&todo);
	}
	buf_release(&todo);
}
