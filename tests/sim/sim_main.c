/* paxfs-sim: runs seeds of the simulator, each in a process of its own. */
#include <errno.h>
#include <getopt.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/heap.h"
#include "base/msg.h"
#include "kv/features.h"
#include "tests/sim/sim_coverage.h"
#include "tests/sim/sim_space.h"
#include "tests/sim/sim_swarm.h"
#include "tests/sim/world/sim_internal.h"

#ifndef SIM_COMMIT
#define SIM_COMMIT "unknown"
#endif

#define JOBS_MAX 64u
#define STARVED	 20u /* times the limit, in real time: it is not even running */

struct options {
	uint64_t first, count; /* seeds */
	bool fresh;
	double hours; /* of real time; 0: count decides */
	unsigned jobs;
	unsigned limit_s; /* of processor time for one seed */
	bool quiet, twice, first_only, all_steps, all_kinds, marks;
	struct msg replay; /* the options that shape a run */
	struct sim_swarm_options swarm;
};

struct child {
	pid_t pid;
	int fd;
	uint64_t seed;
};

struct totals {
	struct sim_result sum;
	uint64_t passed, failed;
	uint64_t hash;
};

static volatile sig_atomic_t told_to_stop; /* what is under way ends; the sum is printed */

static void on_signal(int signum)
{
	(void)signum;
	told_to_stop = 1;
}

static double now_s(void)
{
	struct timespec t;

	timespec_get(&t, TIME_UTC);
	return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static void usage(FILE *f)
{
	fputs("usage: paxfs-sim [OPTION]...\n"
	      "Runs the whole store in a simulated world under faults, and checks it.\n"
	      "  -s, --seed N       this seed only (with --trace: shows what happens)\n"
	      "  -f, --from N       the first seed (default 1)\n"
	      "  -n, --seeds N      how many (default 20)\n"
	      "      --fresh        seeds that nobody knows; the first one is printed\n"
	      "      --hours H      goes on for H hours\n"
	      "  -j, --jobs N       processes at a time (default 1)\n"
	      "      --first        stops at the first failure\n"
	      "  -t, --trace        prints every event to stderr\n"
	      "      --marks        prints the coverage marks that each seed reaches\n"
	      "      --twice        runs each seed twice, and compares\n"
	      "      --calm         no faults, a light load: for measuring speed\n"
	      "      --load KIND    kv, fs, both, views, close, fsync, volumes, guarded, "
	      "trackers,\n"
	      "                     tenant, writer (default: drawn);\n"
	      "                     leases: their load and faults only\n"
	      "      --members HOW  fixed, or changing by operators (default: every fourth seed)\n"
	      "                     rescued: a disaster follows (default: every tenth seed)\n"
	      "      --door HOW     open, closed, or closing under faults (default: each in turn)\n"
	      "      --disks SIZE   unknown, huge, or small: a client fills them (default: drawn)\n"
	      "      --level N      the store begins at it, and is upgraded (default: drawn)\n"
	      "      --snapshots    admins take them (default: in half of the seeds)\n"
	      "      --shards       operators move them (default: likewise)\n"
	      "      --cells        disks have them, and a client writes whole blocks (likewise)\n"
	      "      --all-kinds    fails if the seeds lack a kind of load or fault (default: "
	      "from\n"
	      "                     100 seeds on, unless an option shapes the runs)\n"
	      "      --patches      logs are short, and nodes often fall behind them\n"
	      "      --all-steps    fails unless the seeds reach every step of a shard's move;\n"
	      "                     with --load fsync: every kind of claim and loss;\n"
	      "                     with --patches: some start finishes a patch;\n"
	      "                     with --cells: most blocks stay in their cells\n"
	      "      --model-only   leaves stale answers to the model of the file system\n"
	      "      --attack NAME  a directed attack instead of random faults; ? lists them\n"
	      "      --seconds N    of simulated time before healing (default: drawn)\n"
	      "      --limit S      seconds of processor time after which a seed counts as hung "
	      "(300)\n"
	      "  -q, --quiet        prints failures and the sum only\n"
	      "SIGINT: ends after the seeds under way, and prints the sum.\n"
	      "Exit: 0 all passed, 1 some failed, 2 usage.\n",
	      f);
}

static uint64_t number(const char *what, const char *text)
{
	char *end;
	uint64_t n;

	errno = 0;
	n = strtoull(text, &end, 0);
	if (errno || *end || end == text || *text == '-') {
		fprintf(stderr, "paxfs-sim: %s: not a number: %s\n", what, text);
		exit(2);
	}
	return n;
}

static enum sim_load load_kind(const char *text)
{
	if (strcmp(text, "kv") == 0)
		return SIM_LOAD_KV;
	if (strcmp(text, "fs") == 0)
		return SIM_LOAD_FS;
	if (strcmp(text, "both") == 0)
		return SIM_LOAD_BOTH;
	if (strcmp(text, "leases") == 0)
		return SIM_LOAD_LEASES;
	if (strcmp(text, "views") == 0)
		return SIM_LOAD_VIEWS;
	if (strcmp(text, "close") == 0)
		return SIM_LOAD_CLOSE;
	if (strcmp(text, "fsync") == 0)
		return SIM_LOAD_FSYNC;
	if (strcmp(text, "volumes") == 0)
		return SIM_LOAD_VOLUMES;
	if (strcmp(text, "guarded") == 0)
		return SIM_LOAD_GUARDED;
	if (strcmp(text, "trackers") == 0)
		return SIM_LOAD_TRACKERS;
	if (strcmp(text, "tenant") == 0)
		return SIM_LOAD_TENANT;
	if (strcmp(text, "writer") == 0)
		return SIM_LOAD_WRITER;
	fprintf(stderr,
		"paxfs-sim: --load: kv, fs, both, views, close, fsync, volumes, guarded, trackers, "
		"tenant, writer or leases, not %s\n",
		text);
	exit(2);
}

static enum sim_door door(const char *text)
{
	static const char *const names[] = {"open", "closed", "closing"};

	for (enum sim_door d = SIM_DOOR_OPEN; d <= SIM_DOOR_CLOSING; d++)
		if (strcmp(text, names[d]) == 0)
			return d;
	fprintf(stderr, "paxfs-sim: --door: open, closed or closing, not %s\n", text);
	exit(2);
}

static enum sim_disks disks(const char *text)
{
	static const char *const names[] = {"unknown", "huge", "small"};

	for (enum sim_disks d = SIM_DISKS_UNKNOWN; d <= SIM_DISKS_SMALL; d++)
		if (strcmp(text, names[d]) == 0)
			return d;
	fprintf(stderr, "paxfs-sim: --disks: unknown, huge or small, not %s\n", text);
	exit(2);
}

static enum sim_membership membership(const char *text)
{
	if (strcmp(text, "fixed") == 0)
		return SIM_MEMBERS_FIXED;
	if (strcmp(text, "changing") == 0)
		return SIM_MEMBERS_CHANGING;
	if (strcmp(text, "rescued") == 0)
		return SIM_MEMBERS_RESCUED;
	fprintf(stderr, "paxfs-sim: --members: fixed, changing or rescued, not %s\n", text);
	exit(2);
}

static enum sim_attack attack(const char *text)
{
	enum sim_attack a = sim_attack_find(text);

	if (a)
		return a;
	for (unsigned i = 1; i < SIM_ATTACK_COUNT; i++)
		fprintf(stderr, "  %-10s %s\n", sim_attack_name((enum sim_attack)i),
			sim_attack_text((enum sim_attack)i));
	exit(2);
}

static uint32_t level(const char *text)
{
	uint64_t n = number("--level", text);

	if (n == 1 || (n >= KV_LEVEL_SHARDS && n <= KV_LEVEL))
		return (uint32_t)n;
	fprintf(stderr, "paxfs-sim: --level: 1, or 3 to %u, not %s\n", KV_LEVEL, text);
	exit(2);
}

enum {
	FRESH = 256,
	HOURS,
	TWICE,
	MARKS,
	CALM,
	SECONDS,
	LIMIT,
	LOAD,
	FIRST,
	ATTACK,
	MODEL,
	MEMBERS,
	DOOR,
	SNAPSHOTS,
	SHARDS,
	ALL_STEPS,
	ALL_KINDS,
	LEVEL,
	DISKS,
	PATCHES,
	CELLS
};
static const struct option longs[] = {{"seed", required_argument, NULL, 's'},
				      {"from", required_argument, NULL, 'f'},
				      {"seeds", required_argument, NULL, 'n'},
				      {"fresh", no_argument, NULL, FRESH},
				      {"hours", required_argument, NULL, HOURS},
				      {"jobs", required_argument, NULL, 'j'},
				      {"trace", no_argument, NULL, 't'},
				      {"twice", no_argument, NULL, TWICE},
				      {"marks", no_argument, NULL, MARKS},
				      {"calm", no_argument, NULL, CALM},
				      {"seconds", required_argument, NULL, SECONDS},
				      {"limit", required_argument, NULL, LIMIT},
				      {"quiet", no_argument, NULL, 'q'},
				      {"load", required_argument, NULL, LOAD},
				      {"attack", required_argument, NULL, ATTACK},
				      {"first", no_argument, NULL, FIRST},
				      {"help", no_argument, NULL, 'h'},
				      {"model-only", no_argument, NULL, MODEL},
				      {"members", required_argument, NULL, MEMBERS},
				      {"door", required_argument, NULL, DOOR},
				      {"snapshots", no_argument, NULL, SNAPSHOTS},
				      {"shards", no_argument, NULL, SHARDS},
				      {"all-steps", no_argument, NULL, ALL_STEPS},
				      {"disks", required_argument, NULL, DISKS},
				      {"level", required_argument, NULL, LEVEL},
				      {"cells", no_argument, NULL, CELLS},
				      {"patches", no_argument, NULL, PATCHES},
				      {"all-kinds", no_argument, NULL, ALL_KINDS},
				      {0}};

static void parse_shape(int c, struct options *o)
{
	switch (c) {
	case CALM:
		o->swarm.profile = SIM_QUIET;
		break;
	case MODEL:
		sim_lease_unchecked = true;
		break;
	case SECONDS:
		o->swarm.safety_ns = number("--seconds", optarg) * NS_PER_S;
		break;
	case LOAD:
		o->swarm.load = load_kind(optarg);
		break;
	case DOOR:
		o->swarm.has_door = true;
		o->swarm.door = door(optarg);
		break;
	case DISKS:
		o->swarm.has_disks = true;
		o->swarm.disks = disks(optarg);
		break;
	case LEVEL:
		o->swarm.level = level(optarg);
		break;
	case SNAPSHOTS:
		o->swarm.snapshots = true;
		break;
	case SHARDS:
		o->swarm.shards = true;
		break;
	case PATCHES:
		o->swarm.patches = true;
		break;
	case CELLS:
		o->swarm.cells = true;
		break;
	case MEMBERS:
		o->swarm.members = membership(optarg);
		break;
	case ATTACK:
		o->swarm.attack = attack(optarg);
		break;
	default:
		usage(stderr);
		exit(2);
	}
}

static void parse(int argc, char **argv, struct options *o)
{
	int c, at = 0;

	*o = (struct options){.first = 1, .count = 20, .jobs = 1, .limit_s = 300};
	while ((c = getopt_long(argc, argv, "s:f:n:j:tqh", longs, &at)) != -1) {
		switch (c) {
		case 's':
			o->first = number("--seed", optarg);
			o->count = 1;
			break;
		case 'f':
			o->first = number("--from", optarg);
			break;
		case 'n':
			o->count = number("--seeds", optarg);
			break;
		case FRESH:
			o->fresh = true;
			break;
		case HOURS:
			o->hours = strtod(optarg, NULL);
			o->fresh = true;
			break;
		case 'j':
			o->jobs = (unsigned)number("--jobs", optarg);
			break;
		case 't':
			sim_trace_on = true;
			break;
		case FIRST:
			o->first_only = true;
			break;
		case ALL_STEPS:
			o->all_steps = true;
			break;
		case MARKS:
			o->marks = true;
			break;
		case TWICE:
			o->twice = true;
			break;
		case ALL_KINDS:
			o->all_kinds = true;
			break;
		case LIMIT:
			o->limit_s = (unsigned)number("--limit", optarg);
			break;
		case 'q':
			o->quiet = true;
			break;
		case 'h':
			usage(stdout);
			exit(0);
		default:
			parse_shape(c, o);
			msg_add(&o->replay, " --%s", longs[at].name);
			if (longs[at].has_arg)
				msg_add(&o->replay, " %s", optarg);
		}
	}
}

/* ---- one seed ---- */

static void run_child(const struct options *o, uint64_t seed, int fd)
{
	struct itimerval limit = {.it_value.tv_sec = o->limit_s};
	struct sim_result r;

	signal(SIGINT, SIG_IGN);
	signal(SIGTERM, SIG_DFL);
	setitimer(ITIMER_PROF, &limit, NULL);
	alarm(o->limit_s * STARVED);
	heap_keep_free();
	if (o->marks)
		sim_coverage_show_marks(seed);
	sim_swarm_run(seed, &o->swarm, &r);
	if (write(fd, &r, sizeof(r)) != (ssize_t)sizeof(r))
		_Exit(1);
	_Exit(0);
}

static void start(const struct options *o, uint64_t seed, struct child *c)
{
	int fds[2];

	fflush(NULL);
	if (pipe(fds) != 0 || (c->pid = fork()) < 0) {
		perror("paxfs-sim");
		exit(1);
	}
	if (c->pid == 0) {
		close(fds[0]);
		run_child(o, seed, fds[1]);
	}
	close(fds[1]);
	c->fd = fds[0];
	c->seed = seed;
}

static void add(struct totals *t, const struct sim_result *r)
{
	struct sim_result *s = &t->sum;

	s->simulated_ns += r->simulated_ns;
	s->calls += r->calls;
	s->ok += r->ok;
	s->failed += r->failed;
	s->unknown += r->unknown;
	s->judged += r->judged;
	s->fs_calls += r->fs_calls;
	s->fs_ok += r->fs_ok;
	s->fs_failed += r->fs_failed;
	s->fs_unknown += r->fs_unknown;
	s->fs_judged += r->fs_judged;
	s->views.committed += r->views.committed;
	s->views.staged += r->views.staged;
	s->views.pieces += r->views.pieces;
	s->views.conflicts += r->views.conflicts;
	s->views.unknown += r->views.unknown;
	s->views.validated += r->views.validated;
	s->views.reserving += r->views.reserving;
	s->views.pinned += r->views.pinned;
	s->close.buffered += r->close.buffered;
	s->close.acked += r->close.acked;
	s->close.flushes += r->close.flushes;
	s->close.failed += r->close.failed;
	s->steps += r->steps;
	s->entries += r->entries;
	s->batches += r->batches;
	s->elections += r->elections;
	s->snapshots += r->snapshots;
	for (unsigned i = 0; i < SIM_FAULT_COUNT; i++)
		s->faults[i] += r->faults[i];
	for (unsigned i = 0; i < SIM_SIGHT_COUNT; i++)
		s->sights[i] += r->sights[i];
	for (unsigned i = 0; i < SIM_FSYNC_COUNT; i++)
		s->fsync[i] += r->fsync[i];
	s->leased_ns += r->leased_ns;
	s->changing_ns += r->changing_ns;
	s->moving_ns += r->moving_ns;
	sim_tally_add(&s->tally, &r->tally);
	sim_coverage_add(r);
	t->hash = r->hash;
}

static void print_failure(const struct options *o, unsigned long long seed, const char *how)
{
	printf("seed %llu: FAILED at commit %s; replay: %s --seed %llu%s %s\n", seed, SIM_COMMIT,
	       program_invocation_name, seed, o->replay.text, how);
}

static bool take(const struct options *o, struct totals *t, struct child *c, int status)
{
	struct sim_result r;
	bool ok = read(c->fd, &r, sizeof(r)) == (ssize_t)sizeof(r);

	close(c->fd);
	c->pid = 0;
	if (ok && WIFEXITED(status) && WEXITSTATUS(status) == 0) {
		add(t, &r);
		t->passed++;
		if (!o->quiet)
			printf("seed %llu: ok, %.0f s, %llu + %llu calls, %llu elections, "
			       "hash %016llx\n",
			       (unsigned long long)c->seed, (double)r.simulated_ns / NS_PER_S,
			       (unsigned long long)r.calls, (unsigned long long)r.fs_calls,
			       (unsigned long long)r.elections,
			       (unsigned long long)r.hash);
		return true;
	}
	t->failed++;
	if (told_to_stop && WIFSIGNALED(status) && WTERMSIG(status) == SIGTERM) {
		printf("seed %llu: has no verdict, because SIGTERM ended the batch\n",
		       (unsigned long long)c->seed);
		return false;
	}
	if (WIFSIGNALED(status) && (WTERMSIG(status) == SIGPROF || WTERMSIG(status) == SIGALRM))
		printf("seed %llu: HANGS (more than %u s)\n", (unsigned long long)c->seed,
		       o->limit_s);
	else if (WIFSIGNALED(status))
		printf("seed %llu: DIED by signal %d (%s)\n", (unsigned long long)c->seed,
		       WTERMSIG(status), strsignal(WTERMSIG(status)));
	print_failure(o, c->seed, "--trace");
	return false;
}

static struct child *child_of(struct child *children, unsigned n, pid_t pid)
{
	for (unsigned i = 0; i < n; i++)
		if (children[i].pid == pid)
			return &children[i];
	return NULL;
}

static void wait_one(const struct options *o, struct totals *t, struct child *children)
{
	int status;
	pid_t pid = wait(&status);
	struct child *c = child_of(children, o->jobs, pid);

	if (c)
		take(o, t, c, status);
}

/* Twice the same: the same hash of all that happened. */
static void run_twice(const struct options *o, struct totals *t, uint64_t seed)
{
	struct child c[1];
	struct options one = *o;
	uint64_t first;

	one.jobs = 1;
	start(o, seed, c);
	wait_one(&one, t, c);
	first = t->hash;
	start(o, seed, c);
	wait_one(&one, t, c);
	if (t->hash != first) {
		printf("seed %llu: two runs differ\n", (unsigned long long)seed);
		print_failure(o, seed, "--twice");
		t->failed++;
	}
}

static bool goes_on(const struct options *o, const struct totals *t, uint64_t i, double begin)
{
	if (told_to_stop || (o->first_only && t->failed))
		return false;
	return o->hours > 0 ? now_s() - begin < o->hours * 3600 : i < o->count;
}

static void run_all(const struct options *o, struct totals *t, double begin)
{
	struct child children[JOBS_MAX] = {{0}};
	unsigned running = 0;

	for (uint64_t i = 0; goes_on(o, t, i, begin); i++) {
		if (o->twice) {
			run_twice(o, t, o->first + i);
			continue;
		}
		if (running == o->jobs) {
			wait_one(o, t, children);
			running--;
		}
		start(o, o->first + i, child_of(children, o->jobs, 0));
		running++;
	}
	for (; running > 0; running--)
		wait_one(o, t, children);
}

static const char *const fsync_texts[] = {
#define X(name, text) text,
	SIM_FSYNC_COUNTS(X)
#undef X
};

/* Returns how many kinds of events the seeds have not reached. */
static unsigned complain_of_claims(const struct sim_result *s)
{
	unsigned missing = 0;

	for (unsigned i = 0; i <= SIM_FSYNC_BLIND; i++) {
		if (s->fsync[i])
			continue;
		printf("FAILED: no %s\n", fsync_texts[i]);
		missing++;
	}
	return missing;
}

static unsigned complain_of_patches(const struct sim_result *s)
{
	if (s->tally.feats[SIM_FEAT_PATCH_RESUMED] > 0)
		return 0;
	printf("FAILED: no start has finished a patch\n");
	return 1;
}

static unsigned complain_of_cells(const struct sim_result *s)
{
	if (s->faults[SIM_FAULT_CELL_KEPT] > s->faults[SIM_FAULT_CELL_WRITTEN] / 2)
		return 0;
	printf("FAILED: the engines kept at most half of the written cells\n");
	return 1;
}

static void print_totals(const struct totals *t, double took)
{
	const struct sim_result *s = &t->sum;
	double simulated = (double)s->simulated_ns / NS_PER_S;

	printf("simulated %.2f hours in %.1f s (%.0f times real time)\n", simulated / 3600, took,
	       took > 0 ? simulated / took : 0);
	printf("calls %llu (ok %llu, failed %llu, unknown %llu), judged %llu; steps %llu, entries %llu, "
	       "batches %llu, elections %llu, snapshots %llu\n",
	       (unsigned long long)s->calls, (unsigned long long)s->ok,
	       (unsigned long long)s->failed, (unsigned long long)s->unknown,
	       (unsigned long long)s->judged, (unsigned long long)s->steps,
	       (unsigned long long)s->entries, (unsigned long long)s->batches,
	       (unsigned long long)s->elections, (unsigned long long)s->snapshots);
	printf("file system calls %llu (ok %llu, refused %llu, unknown %llu), judged %llu\n",
	       (unsigned long long)s->fs_calls, (unsigned long long)s->fs_ok,
	       (unsigned long long)s->fs_failed, (unsigned long long)s->fs_unknown,
	       (unsigned long long)s->fs_judged);
	if (s->views.committed)
		printf("views: committed %llu (with staged data %llu, in pieces %llu, with "
		       "reservations %llu, read-only %llu), conflicts %llu, unknown %llu, "
		       "validated %llu\n",
		       (unsigned long long)s->views.committed, (unsigned long long)s->views.staged,
		       (unsigned long long)s->views.pieces, (unsigned long long)s->views.reserving,
		       (unsigned long long)s->views.pinned, (unsigned long long)s->views.conflicts,
		       (unsigned long long)s->views.unknown,
		       (unsigned long long)s->views.validated);
	if (s->close.buffered)
		printf("cache=close: changes taken %llu, acknowledged %llu; flushes %llu, failed %llu\n",
		       (unsigned long long)s->close.buffered, (unsigned long long)s->close.acked,
		       (unsigned long long)s->close.flushes, (unsigned long long)s->close.failed);
	for (unsigned i = 0; s->fsync[SIM_FSYNC_CLAIM] && i < SIM_FSYNC_COUNT; i++)
		printf("cache=fsync: %-34s %llu\n", fsync_texts[i], (unsigned long long)s->fsync[i]);
	sim_coverage_print();
	for (unsigned i = 0; i < SIM_FAULT_COUNT; i++)
		if (s->faults[i])
			printf("  %-34s %llu (seeds: %llu)\n", sim_fault_text(i),
			       (unsigned long long)s->faults[i],
			       (unsigned long long)sim_coverage_of(i));
	if (s->leased_ns)
		printf("%.2f hours of load with leases; while leases were out:\n",
		       (double)s->leased_ns / NS_PER_S / 3600);
	for (unsigned i = 0; s->leased_ns && i < SIM_SIGHT_COUNT; i++)
		printf("  %-42s %llu\n", sim_sight_text(i), (unsigned long long)s->sights[i]);
	if (s->changing_ns)
		printf("%.2f hours of faults while members changed\n",
		       (double)s->changing_ns / NS_PER_S / 3600);
	sim_tally_print(&s->tally);
	if (s->moving_ns) {
		printf("%.2f hours of faults while shards moved\n",
		       (double)s->moving_ns / NS_PER_S / 3600);
		sim_tally_print_shards(&s->tally);
	}
	printf("%llu passed, %llu failed\n", (unsigned long long)t->passed,
	       (unsigned long long)t->failed);
}

static bool owes_all_kinds(const struct options *o, const struct totals *t)
{
	bool shaped = o->replay.text[0] != 0;

	return o->all_kinds || (!shaped && !o->twice && t->passed >= SIM_LARGE_BATCH);
}

int main(int argc, char **argv)
{
	struct options o;
	struct totals t = {0};
	double begin = now_s();

	parse(argc, argv, &o);
	if (optind < argc || o.jobs == 0 || o.jobs > JOBS_MAX) {
		usage(stderr);
		return 2;
	}
	if (o.fresh && getrandom(&o.first, sizeof(o.first), 0) != (ssize_t)sizeof(o.first)) {
		perror("paxfs-sim: getrandom");
		return 1;
	}
	if (o.fresh) {
		o.first >>= 20; /* short, to read */
		printf("fresh seeds from %llu on\n", (unsigned long long)o.first);
	}
	setvbuf(stdout, NULL, _IOLBF, 0);
	signal(SIGINT, on_signal);
	signal(SIGTERM, on_signal);
	run_all(&o, &t, begin);
	t.failed += sim_space_complain(t.sum.faults);
	if (o.all_steps && o.swarm.load == SIM_LOAD_FSYNC)
		t.failed += complain_of_claims(&t.sum);
	else if (o.all_steps && o.swarm.patches)
		t.failed += complain_of_patches(&t.sum);
	else if (o.all_steps && o.swarm.cells)
		t.failed += complain_of_cells(&t.sum);
	else if (o.all_steps)
		t.failed += sim_tally_complain(&t.sum.tally);
	if (owes_all_kinds(&o, &t))
		t.failed += sim_coverage_complain();
	print_totals(&t, now_s() - begin);
	return t.failed ? 1 : 0;
}
