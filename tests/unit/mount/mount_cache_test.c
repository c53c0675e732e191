/* mount/cache against a seeded model of the kernel, on a virtual clock. Callers stall before their
 * requests and after their answers, so the kernel takes answers late and in any order.
 *
 * The root holds a file, and two directories that another mount exchanges.
 * CACHE_SEED=n runs one seed, and CACHE_SEEDS=n that many. */
#include <errno.h>
#include <linux/fuse.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/random.h"
#include "base/u64.h"
#include "mount/cache/mount_pages.h"
#include "mount/handover/handover_state.h"
#include "tests/lib/fiber_case.h"
#include "tests/lib/wrap.h"

#define TICK_NS	    (4 * NS_PER_MS)
#define CPU_TICK_NS (10 * NS_PER_MS)
#define LEASE_NS    (200 * NS_PER_MS)
#define RUN_NS	    (30 * NS_PER_S)

enum { ROOT = 1, DIR_A, DIR_B, PLAIN, INODES };
enum { CALLERS = 5, SEEDS = 400 };

struct caller {
	pid_t thread; /* 0: outside the pid namespace */
	bool hidden;  /* as by hidepid */
	bool runnable, blocked;
	uint64_t late_ns; /* a fixed stall after each answer; or 0 */
	uint64_t cpu_ns, calls;
	uint64_t holds; /* the value of `drops` when it got the last page, or a size; or 0 */
	uint64_t version; /* of the kernel, before the request */
	struct mount_request request;
	struct {
		struct fuse_in_header head;
		char name[2];
	} bytes;
};

struct inode {
	int64_t stored; /* counts the changes, and stands for all attributes */
	uint64_t lease_ns;
	unsigned changing;

	bool exists, valid; /* from here on: in the kernel */
	int64_t cached;
	uint64_t version, end_ns;
	char name; /* of a directory's one entry; or 0 */
	uint64_t name_end_ns;
	unsigned users;
};

static struct mount mt;
static struct model {
	uint64_t seed, random;
	unsigned stall_odds;
	bool one_inode;	    /* all calls and changes meet on one inode, and many stall */
	uint64_t change_ns; /* between two changes, at most */
	struct caller callers[CALLERS];
	struct inode inodes[INODES];
	uint64_t version, exchanges, drops;
	pid_t last_thread;
	struct mount_pages growing;
	struct handover_head head;
	const char *violation;
	bool no_renewals; /* of leases */
	bool done;
} m;
static struct {
	uint64_t requests, looks, notices, kept_attrs, kept_names, ignored, size_waits, size_limits;
} seen;

static uint64_t below(uint64_t limit)
{
	return splitmix64(&m.random) % limit;
}

static void demand(bool holds, const char *violation)
{
	if (!holds && !m.violation)
		m.violation = violation;
}

static void pass_up_to(uint64_t ns)
{
	(void)fiber_sleep(1 + below(ns));
}

/* ---- the kernel ---- */

static uint64_t now_ns(void)
{
	return fe.now_ns / TICK_NS * TICK_NS;
}

static uint64_t tick_ns(void)
{
	return TICK_NS;
}

static uint64_t end_of(uint64_t timeout_ns)
{
	return timeout_ns ? now_ns() + timeout_ns + TICK_NS : 0;
}

static bool is_kept(const struct inode *i)
{
	return i->exists && i->valid && now_ns() < i->end_ns;
}

/* stat takes no lock, so one may run at any moment. */
static void probe(const struct inode *i)
{
	demand(!is_kept(i) || i->cached == i->stored, "stat is stale");
}

/* As fuse_change_attributes. A @version of 0 forces the answer. */
static void take(const struct fs_attr *a, uint64_t timeout_ns, uint64_t version)
{
	struct inode *i = &m.inodes[a->ino];

	if (version && i->version > version) {
		seen.ignored++;
		return;
	}
	i->version = ++m.version;
	i->valid = true;
	probe(i);
	i->end_ns = end_of(timeout_ns);
	probe(i);
	i->cached = a->ctime_ns;
	i->exists = true;
	probe(i);
}

static int notify(UNUSED struct mount *mount, uint64_t id)
{
	seen.notices++;
	if (!m.inodes[id].exists)
		return -ENOENT;
	m.inodes[id].version = ++m.version;
	m.inodes[id].valid = false;
	return 0;
}

static struct caller *caller_of(pid_t thread)
{
	for (struct caller *c = m.callers; c < m.callers + CALLERS; c++)
		if (c->thread == thread)
			return c;
	return NULL;
}

static bool shows(pid_t thread)
{
	const struct caller *c = caller_of(thread);

	return thread && c && !c->hidden;
}

static void glance(UNUSED struct mount *mount, struct mount_sight *s, bool times)
{
	const struct caller *c = caller_of(s->thread);

	CHECK(c);
	s->calls = c->hidden ? 0 : c->calls + 1;
	s->ticks = times ? c->cpu_ns / CPU_TICK_NS + 1 : 0;
}

/* The sight may be old when it arrives. */
static size_t look(UNUSED struct mount *mount, struct mount_sight *s, UNUSED size_t count,
		   UNUSED uint64_t exec_ns)
{
	const struct caller *c = caller_of(s->thread);

	seen.looks++;
	if (!c || (s->calls && c->calls + 1 > s->calls)) {
		s->state = SIGHT_LEFT;
	} else if (c->hidden || c->blocked) {
		s->state = c->hidden ? SIGHT_HIDDEN : SIGHT_BLOCKED;
	} else {
		s->state = c->runnable ? SIGHT_RUNNABLE : SIGHT_ASLEEP;
		s->ticks = c->cpu_ns / CPU_TICK_NS + 1;
	}
	pass_up_to(below(4) == 0 ? 20 * NS_PER_MS : NS_PER_MS);
	return 1;
}

static const struct mount_kernel kernel = {now_ns, tick_ns, notify, shows, glance, look};

/* The thread runs for a moment, which may begin a tick of its CPU time, and may then lose its CPU. */
static void stall(struct caller *c)
{
	uint64_t most_ns = below(2) ? 30 * NS_PER_MS : 300 * NS_PER_MS;

	c->runnable = true;
	if (!m.stall_odds || below(m.stall_odds) > 0)
		return;
	if (shows(c->thread) && below(m.one_inode ? 30 : 4) == 0)
		most_ns = 2 * NS_PER_S;
	pass_up_to(most_ns / 2);
	c->cpu_ns += below(CPU_TICK_NS / 4);
	pass_up_to(most_ns / 2);
}

/* ---- the store ---- */

static fs_ino named(char name)
{
	return name == 'f' ? PLAIN : DIR_A + (name - 'a' + m.exchanges) % 2;
}

static struct fs_attr attr_of(fs_ino ino)
{
	struct inode *i = &m.inodes[ino];

	if (!i->changing && !m.no_renewals && (!m.stall_odds || below(4) > 0))
		i->lease_ns = fe.now_ns + LEASE_NS;
	return (struct fs_attr){.ino = ino,
				.mode = ino == PLAIN ? S_IFREG : S_IFDIR,
				.uid = (uint32_t)i->stored / 3,
				.ctime_ns = i->stored};
}

/* Changes the inodes from @first to @last in one step. The recall waits for no caller. */
static void change(fs_ino first, fs_ino last)
{
	for (fs_ino ino = first; ino <= last; ino++) {
		uint64_t began_ns = fe.now_ns;

		if (fe.now_ns < m.inodes[ino].lease_ns)
			mount__attrs_expire(&mt, ino);
		demand(fe.now_ns == began_ns, "a recall waits");
		m.inodes[ino].lease_ns = 0;
		m.inodes[ino].changing++;
	}
	pass_up_to(5 * NS_PER_MS);
	for (fs_ino ino = first; ino <= last; ino++) {
		m.inodes[ino].changing--;
		m.inodes[ino].stored++;
		probe(&m.inodes[ino]);
	}
}

WRAP(bool, fs_attr_is_stable, UNUSED struct fs *fs, const struct fs_attr *a)
{
	const struct inode *i = &m.inodes[a->ino];

	return i->lease_ns >= fe.now_ns + FS_STABLE_NS && a->ctime_ns == i->stored;
}

WRAP(int, fs_lookup, UNUSED struct fs *fs, UNUSED fs_ino dir, struct slice name, struct fs_attr *a)
{
	*a = attr_of(named(*(const char *)name.p));
	return 0;
}

WRAP(struct env *, loop_env, UNUSED struct loop *l)
{
	return &fe.env;
}

WRAP(struct fiber_sched *, loop_fibers, UNUSED struct loop *l)
{
	return sched;
}

/* ---- calls: between ask and reply, they do what mount_ops.c does ---- */

static void ask(struct caller *c, uint32_t opcode, fs_ino node)
{
	c->version = m.version;
	stall(c);
	c->runnable = false;
	c->bytes.head = (struct fuse_in_header){.opcode = opcode, .nodeid = node, .pid = c->thread};
	c->request = (struct mount_request){.mount = &mt, .buf = {.mem = &c->bytes}};
	fiber_set_trace(&c->request.trace);
	mount__answer_begin(&c->request);
	seen.requests++;
}

static void reply(struct caller *c)
{
	mount__answer_sent(&c->request);
	fiber_set_trace(NULL);
	stall(c);
	if (c->late_ns)
		(void)fiber_sleep(c->late_ns);
}

/* An @ino of 0 stands for the name in the request. */
static struct fs_attr offer(const struct caller *c, fs_ino ino)
{
	struct fs_attr a;

	do {
		a = attr_of(ino ? ino : named(c->bytes.name[0]));
		if (m.stall_odds && below(100) == 0)
			pass_up_to(300 * NS_PER_MS);
	} while (mount__attrs_before_answer(&mt, &a));
	CHECK(mount__names_gate(&mt, &a) == 0);
	return a;
}

static uint64_t timeout_of(const struct fs_attr *a)
{
	uint64_t timeout_ns = mount__attrs_timeout_ns(&mt, a);

	demand(!timeout_ns || m.inodes[a->ino].cached == a->ctime_ns, "new attributes get a timeout");
	return timeout_ns;
}

static void call_fstat(struct caller *c, fs_ino ino, bool forced)
{
	uint64_t timeout_ns;
	struct fs_attr a;

	if (!forced && is_kept(&m.inodes[ino])) {
		seen.kept_attrs += m.inodes[ino].stored > 0;
		return;
	}
	ask(c, FUSE_GETATTR, ino);
	a = offer(c, ino);
	timeout_ns = timeout_of(&a);
	reply(c);
	take(&a, timeout_ns, c->version);
}

static fs_ino look_up(struct caller *c, char name)
{
	uint64_t name_ns, timeout_ns;
	struct fs_attr a;

	c->bytes.name[0] = name;
	ask(c, FUSE_LOOKUP, ROOT);
	a = offer(c, 0);
	mount__inode_given(mt.inodes, a.ino);
	name_ns = mount__names_timeout_ns(&mt, &a);
	timeout_ns = timeout_of(&a);
	reply(c);
	take(&a, timeout_ns, c->version);
	for (fs_ino ino = DIR_A; ino <= DIR_B; ino++)
		if (m.inodes[ino].name == name)
			m.inodes[ino].name = 0;
	m.inodes[a.ino].name = name;
	stall(c);
	m.inodes[a.ino].name_end_ns = end_of(name_ns);
	return a.ino;
}

static fs_ino walk(struct caller *c, char name)
{
	uint64_t exchanges = m.exchanges;

	call_fstat(c, ROOT, false);
	for (fs_ino ino = DIR_A; ino <= DIR_B; ino++) {
		if (m.inodes[ino].name != name || now_ns() >= m.inodes[ino].name_end_ns)
			continue;
		demand(ino == named(name) || exchanges != m.exchanges, "a name is stale");
		seen.kept_names++;
		return ino;
	}
	return look_up(c, name);
}

static void call_chmod(struct caller *c, fs_ino ino)
{
	uint64_t timeout_ns;
	struct fs_attr a;

	ask(c, FUSE_SETATTR, ino);
	mount__attrs_before_change(&mt, ino);
	change(ino, ino);
	a = attr_of(ino);
	(void)mount__attrs_before_answer(&mt, &a);
	timeout_ns = timeout_of(&a);
	reply(c);
	take(&a, timeout_ns, 0);
}

/* Of another link. The caller lowers the kernel's count of links, whatever it is by then. */
static void call_unlink(struct caller *c)
{
	ask(c, FUSE_UNLINK, ROOT);
	change(PLAIN, PLAIN);
	reply(c);
	m.inodes[PLAIN].cached = -1;
	(void)notify(&mt, PLAIN);
}

/* The rules of the page cache send their own notices for an open file. */
static void call_open(struct caller *c)
{
	ask(c, FUSE_OPEN, PLAIN);
	mount__attrs_expire(&mt, PLAIN);
	(void)notify(&mt, PLAIN);
	reply(c);
}

/* A read may sleep for a page, and then take the last one. */
static void call_on_growing_file(struct caller *c, bool sets)
{
	ask(c, sets ? FUSE_SETATTR : FUSE_GETATTR, INODES);
	mount__threads_note(&m.growing, sets);
	c->holds = m.drops;
	reply(c);
	while (!sets && below(3) > 0) {
		c->holds = 0;
		c->runnable = false;
		pass_up_to(30 * NS_PER_MS);
		c->holds = m.drops;
		stall(c);
	}
	c->holds = 0;
	c->calls += !sets;
}

static void call_any(struct caller *c)
{
	char name = "abff"[below(4)];
	fs_ino ino = named(name);
	uint64_t odds = m.change_ns / (5 * NS_PER_MS);

	m.inodes[PLAIN].users += name == 'f';
	if (!m.inodes[ino].exists || below(2))
		ino = walk(c, name);
	if (below(odds) == 0)
		call_chmod(c, ino);
	else if (ino == PLAIN && below(odds) == 0)
		call_unlink(c);
	else if (ino == PLAIN && below(10) == 0)
		call_open(c);
	else
		call_fstat(c, ino, below(4) == 0);
	m.inodes[PLAIN].users -= name == 'f';
}

static void call_on_one_inode(struct caller *c)
{
	struct inode *i = &m.inodes[PLAIN];

	i->users++;
	if (!i->exists || below(5) > 0)
		(void)look_up(c, 'f');
	else if (below(3) > 0)
		call_open(c);
	else if (below(2))
		call_chmod(c, PLAIN);
	else
		call_unlink(c);
	i->users--;
	c->runnable = false;
	pass_up_to(below(2) ? m.change_ns / 4 : 1);
}

/* ---- the actors ---- */

static void caller_main(void *caller)
{
	struct caller *c = caller;

	while (fe.now_ns < RUN_NS) {
		if (m.one_inode && below(10) > 0)
			call_on_one_inode(c);
		else if (m.one_inode || below(10) == 0)
			call_on_growing_file(c, below(4) == 0);
		else
			call_any(c);
		if (c->thread && below(20) == 0)
			c->thread = ++m.last_thread;
		c->runnable = below(2);
		for (uint64_t n = below(20) == 0 ? below(10) : 0; n > 0; n--) {
			(void)fiber_sleep(CPU_TICK_NS);
			c->cpu_ns += c->runnable ? CPU_TICK_NS : 0;
		}
		pass_up_to(10 * NS_PER_MS);
	}
	c->runnable = false;
}

static void evict(struct inode *i)
{
	if (!i->exists || i->users > 0)
		return;
	CHECK(mount__inode_back(mt.inodes, PLAIN, mount__inode_find(mt.inodes, PLAIN)->lookups));
	*i = (struct inode){.stored = i->stored, .lease_ns = i->lease_ns, .changing = i->changing};
}

static void other_mount_main(UNUSED void *unused)
{
	while (fe.now_ns < RUN_NS) {
		fs_ino ino = m.one_inode ? PLAIN : ROOT + below(INODES - ROOT);

		pass_up_to(m.change_ns);
		if (below(20 * NS_PER_S) < m.change_ns) {
			change(ROOT, DIR_B);
			m.exchanges++;
		} else if (below(5) == 0 && shows(m.callers[0].thread)) {
			evict(&m.inodes[PLAIN]);
		} else {
			change(ino, ino);
		}
	}
}

static void refresher_main(UNUSED void *unused)
{
	for (; fe.now_ns < RUN_NS; pass_up_to(200 * NS_PER_MS)) {
		uint64_t began_ns = now_ns(), drop = ++m.drops, waited_ns;

		mount__threads_wait(&m.growing, 0);
		waited_ns = now_ns() - began_ns;
		demand(waited_ns < 1200 * NS_PER_MS, "a size waits without bound");
		seen.size_waits += waited_ns > 100 * NS_PER_MS;
		seen.size_limits += waited_ns >= NS_PER_S;
		for (const struct caller *c = m.callers; c < m.callers + CALLERS; c++)
			if (c->holds && shows(c->thread) && waited_ns < NS_PER_S)
				demand(c->holds >= drop, "the size rises under a caller");
	}
}

static void race(void)
{
	struct fiber_group actors = {0};

	m.one_inode = m.seed % 9 > 0;
	m.stall_odds = m.one_inode ? 1 + below(4) : 8u << below(5);
	m.change_ns = (200 * NS_PER_MS) << (below(4) + m.one_inode);
	m.callers[0].hidden = m.seed % 8 == 6;
	for (const char *name = "abf"; *name && m.seed % 8 == 7; name++) {
		(void)walk(&m.callers[1], *name);
		m.callers[0].thread = 0;
	}
	for (struct caller *c = m.callers; c < m.callers + CALLERS; c++)
		CHECK(fiber_group_start(&actors, sched, caller_main, c) == 0);
	CHECK(fiber_group_start(&actors, sched, other_mount_main, NULL) == 0);
	if (m.seed % 3 == 0)
		CHECK(fiber_group_start(&actors, sched, refresher_main, NULL) == 0);
	if (m.seed % 6 == 0) /* as a write that extends the file */
		CHECK(fiber_group_start(&actors, sched, refresher_main, NULL) == 0);
	fiber_group_join(&actors);
}

static void story_main(void *story)
{
	(*(void (**)(void))story)();
	mt.stopping = true;
	mount__attrs_expire_all(&mt);
	mount__threads_close(&m.growing);
	mount__answers_stop(&mt);
	mount__answers_release(&mt);
	m.done = true;
}

static void play(void (*story)(void), uint64_t seed)
{
	static const struct mount_options options = {.cache_fsync = true, .default_permissions = true};
	static const struct mount_config cfg = {.options = &options};
	static struct handover_state state = {.head = &m.head};

	m = (struct model){.seed = seed, .random = seed, .version = 1, .drops = 1};
	m.inodes[ROOT].exists = true;
	m.growing = (struct mount_pages){.mount = &mt, .readers = 1};
	TAILQ_INIT(&m.growing.answers);
	for (struct caller *c = m.callers; c < m.callers + CALLERS; c++)
		c->thread = ++m.last_thread;
	memset(&mt, 0, sizeof(mt));
	mt.cfg = &cfg;
	mt.state = &state;
	mt.own_proc = true;
	mt.top = ROOT;
	mt.inodes = mount__inodes_new();
	mt.names.threads = m.head.name_threads;
	mount__answers_init(&mt, &kernel);
	fe.now_ns = 0;
	start(story_main, &story);
	for (fiber_sched_run(sched); !m.done && fe.now_ns < 2 * RUN_NS; fiber_sched_run(sched)) {
		uint64_t next_ns = 2 * RUN_NS;

		for (size_t i = 0; i < TIMERS_MAX; i++)
			if (fe.timers[i])
				next_ns = u64_min(next_ns, fe.timers[i]->at_ns);
		fake_advance(&fe, u64_max(next_ns, fe.now_ns));
	}
	mount__inodes_free(mt.inodes);
	demand(m.done, "a call never ends");
	if (m.violation)
		CHECK_FAIL("CACHE_SEED=%llu: %s", (unsigned long long)seed, m.violation);
}

/* ---- tests ---- */

static void stalled_callers_make_nothing_stale(void)
{
	const char *one = getenv("CACHE_SEED"), *count = getenv("CACHE_SEEDS");

	if (one && *one) {
		play(race, strtoull(one, NULL, 10));
		return;
	}
	for (uint64_t seed = 0; seed < (count && *count ? strtoull(count, NULL, 10) : SEEDS); seed++)
		play(race, seed);
	CHECK_TRUE(seen.kept_attrs > 1000 && seen.kept_names > 1000 && seen.ignored > 1000);
	CHECK_TRUE(seen.size_waits > 100 && seen.size_limits > 10);
}

static void stat_each_ms(struct caller *c, unsigned count)
{
	seen.requests = seen.looks = seen.notices = 0;
	for (unsigned i = 0; i < count && fiber_sleep(NS_PER_MS) == 0; i++)
		call_fstat(c, walk(c, 'f'), false);
}

static void stat_after_a_change(void)
{
	struct caller *c = &m.callers[0];

	c->thread = m.seed == 1 ? 0 : c->thread;
	c->hidden = m.seed == 2;
	call_chmod(&m.callers[1], walk(&m.callers[1], 'f'));
	m.callers[1].runnable = false;
	stat_each_ms(c, c->thread ? 110 : 3200);
	stat_each_ms(c, 1000);
	demand(seen.requests <= 1060 && seen.looks == 0, "a warm stat costs more than its LOOKUP");
}

static void a_warm_stat_takes_one_request_and_no_look(void)
{
	for (uint64_t kind = 0; kind < 3; kind++)
		play(stat_after_a_change, kind);
}

static void stat_beside_a_kept_name(void)
{
	uint64_t looks = 0;

	for (unsigned i = 0; i < 20; i++) {
		call_fstat(&m.callers[0], walk(&m.callers[0], 'a'), true);
		stat_each_ms(&m.callers[0], 10);
		looks += seen.looks;
	}
	demand(mt.names.given > 0 && looks == 0, "sweeps look at a busy caller");
}

static void kept_names_cost_a_busy_caller_no_look(void)
{
	play(stat_beside_a_kept_name, 0);
}

static void open_after_a_change(void)
{
	struct caller *c = &m.callers[0];

	call_chmod(c, walk(c, 'f'));
	for (unsigned i = 0; i < 3 && fiber_sleep(NS_PER_S) == 0; i++) {
		seen.requests = 0;
		call_fstat(c, look_up(c, 'f'), false);
		call_open(c);
	}
	demand(seen.requests == 2, "a warm open needs a GETATTR");
}

static void a_warm_open_takes_two_requests(void)
{
	play(open_after_a_change, 0);
}

static void stat_under_a_short_lease(void)
{
	stat_each_ms(&m.callers[0], 500);
	mount__attrs_expire_all(&mt);
	m.inodes[ROOT].lease_ns = m.inodes[PLAIN].lease_ns = fe.now_ns + FS_STABLE_NS + TICK_NS;
	m.no_renewals = true;
	stat_each_ms(&m.callers[0], 80);
	demand(seen.requests > 160 && seen.notices == 0, "each answer has its own notice");
}

static void a_late_renewal_costs_no_notices(void)
{
	play(stat_under_a_short_lease, 0);
}

static void fill_a_directory(void)
{
	for (unsigned i = 0; i < 100; i++) {
		change(ROOT, ROOT);
		stat_each_ms(&m.callers[0], 5);
	}
	call_chmod(&m.callers[0], ROOT);
	demand(mt.attrs.backoff[1].waits == 0, "tar waits for the timeout of its directory");
}

static void a_changing_directory_costs_no_wait(void)
{
	play(fill_a_directory, 0);
}

static void stat_beside(fiber_fn *other)
{
	struct fiber_group group = {0};

	(void)walk(&m.callers[0], 'f'); /* without a timeout, whose end would begin a backoff */
	CHECK(fiber_group_start(&group, sched, other, &m.callers[1]) == 0);
	(void)fiber_sleep(50 * NS_PER_MS);
	change(PLAIN, PLAIN);
	while (group.count > 0)
		stat_each_ms(&m.callers[0], 10);
}

static void chmod_late(void *caller)
{
	struct caller *c = caller;

	c->thread = m.seed == 1 ? 0 : c->thread;
	c->hidden = m.seed == 2;
	c->blocked = m.seed == 3;
	c->late_ns = shows(c->thread) ? 5 * NS_PER_S : 900 * NS_PER_MS;
	call_chmod(c, PLAIN);
	(void)fiber_sleep(10 * NS_PER_MS);
}

static void stat_beside_a_late_chmod(void)
{
	stat_beside(chmod_late);
}

static void a_late_chmod_displaces_no_kept_attributes(void)
{
	for (uint64_t kind = 0; kind < 4; kind++)
		play(stat_beside_a_late_chmod, kind);
}

static void change_the_file(UNUSED void *unused)
{
	change(PLAIN, PLAIN);
}

static void stat_late_after_an_open(void)
{
	struct caller *c = &m.callers[0];

	stat_each_ms(c, 10);
	call_open(c);
	mt.attrs.backoff[0].end_ns = UINT64_MAX; /* the next answer has no timeout */
	c->late_ns = 10 * NS_PER_MS;
	start(change_the_file, NULL);
	call_fstat(c, PLAIN, true);
}

static void a_late_answer_revives_no_timeout(void)
{
	play(stat_late_after_an_open, 0);
}

static void open_each_ms(void *caller)
{
	m.callers[0].late_ns = 2 * NS_PER_MS;
	while (fe.now_ns < NS_PER_S && fiber_sleep(NS_PER_MS) == 0)
		call_open(caller);
}

static void stat_beside_opens(void)
{
	stat_beside(open_each_ms);
}

static void ignored_answers_prove_nothing(void)
{
	play(stat_beside_opens, 0);
}

static void read_in_many_threads(void)
{
	for (struct caller *c = m.callers; fe.now_ns < RUN_NS; c->thread = ++m.last_thread) {
		call_on_growing_file(c, false);
		demand(mt.answers.count < 300, "the record grows");
	}
}

static void the_record_forgets_threads_that_are_gone(void)
{
	play(read_in_many_threads, 0);
}

static const struct check_test tests[] = {
	TEST(stalled_callers_make_nothing_stale),
	TEST(a_warm_stat_takes_one_request_and_no_look),
	TEST(kept_names_cost_a_busy_caller_no_look),
	TEST(a_warm_open_takes_two_requests),
	TEST(a_late_renewal_costs_no_notices),
	TEST(a_changing_directory_costs_no_wait),
	TEST(a_late_chmod_displaces_no_kept_attributes),
	TEST(a_late_answer_revives_no_timeout),
	TEST(ignored_answers_prove_nothing),
	TEST(the_record_forgets_threads_that_are_gone),
};
CHECK_MAIN(tests)
