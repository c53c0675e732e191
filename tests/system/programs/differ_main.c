/* Runs the seeds: calls in turn, or pairs of calls that race. */
#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "tests/system/programs/differ.h"

#define TURNS	      150 /* calls of a seed */
#define ROUNDS	      20  /* races of a seed */
#define MANY_SEEDS    40  /* they reach every kind of call, and both orders */
#define CALLS_MAX     1000
#define STUCK_S	      120
#define SHRINK_S      30
#define HEAD_START_US 400
#define DIRECTORY_KINDS                                                                            \
	(1ull << MKDIR | 1ull << RMDIR | 1ull << RENAME | 1ull << PARENT | 1ull << LIST)
#define USAGE                                                                                      \
	"usage: differ [--seed FIRST] [--seeds COUNT] [--races] [--cache-close] [--go-on]\n"       \
	"              [--without KIND,...] EXT4_DIR DIR SAME_DIR_ON_ANOTHER_MOUNT\n"

struct history {
	struct call calls[CALLS_MAX];
	int count;
};

static struct {
	uint64_t seed, seeds, without;
	bool races, go_on;
	char **dirs;
} options = {.seed = 1, .seeds = 1};

static struct pair pair;
static struct history history;
static struct answer expected[SIDES + 1], seen[SIDES + 1]; /* in a race: each side, then the tree */
static unsigned long calls_made, reversed_races, successes[KIND_COUNT];

static void history_print(const struct history *h)
{
	for (int i = 0; i < h->count; i++)
		call_print(&h->calls[i]);
}

static void history_add(const struct call *c)
{
	MUST(history.count < CALLS_MAX);
	history.calls[history.count++] = *c;
}

void give_up(const char *fact)
{
	int why = errno;

	history_print(&history);
	printf("seed %lu: not true: %s (errno %d)\n", options.seed, fact, why);
	fflush(stdout);
	_exit(1);
}

static void on_signal(int number)
{
	give_up(number == SIGBUS ? "the mapping has that page" : "the call returns");
}

/* A thread reports it, because a caller that waits for a mount runs no handler. */
static void *await_alarm(void *signals)
{
	int number = 0;

	sigwait(signals, &number);
	on_signal(number);
	return NULL;
}

static void world_open(struct world *w, bool is_disk)
{
	static unsigned made;

	*w = (struct world){.asks_for_directories = pair.cache_close && !pair.one_side};
	made++;
	for (int side = 0; side < SIDES; side++) {
		struct slot *slots = w->slots[side];
		char path[PATH_MAX];
		struct stat st;

		snprintf(path, sizeof(path), "%s/%lu.%d.%u", options.dirs[is_disk ? 0 : 1 + side],
			 options.seed, getpid(), made);
		if (side == 0)
			MUST(mkdir(path, 0) == 0 &&
			     chmod(path, options.seed % 3 ? 0777 : 01777) == 0);
		for (int slot = 0; slot < SLOTS; slot++)
			slots[slot].fd = slot == TOP ? open(path, O_RDONLY) : -1;
		MUST(fstat(slots[TOP].fd, &st) == 0);
		slots[TOP].ino = st.st_ino;
	}
}

static void world_close(struct world *w)
{
	for (int side = 0; side < SIDES; side++)
		for (int slot = 0; slot < SLOTS; slot++)
			slot_close(&w->slots[side][slot]);
}

static void pair_open(void)
{
	pair = (struct pair){.cache_close = pair.cache_close, .one_side = pair.one_side};
	history.count = 0;
	world_open(&pair.disk, true);
	world_open(&pair.mounts, false);
}

static void pair_close(void)
{
	world_close(&pair.disk);
	world_close(&pair.mounts);
}

/* ---- calls in turn ---- */

/* Most random calls miss their file. Such a call has changed nothing, so the mounts may skip it. */
static bool is_dull(long value)
{
	return value == -ENOENT || value == -ENOTDIR || value == -EBADF || value == -EEXIST ||
	       value == -EISDIR || value == -ELOOP;
}

/* False if the answers differ. */
static bool take_turn(struct call c, bool skips_dull)
{
	if (!rules_allow(&pair, &c))
		return true;
	call_run(&pair.disk, &c, expected);
	if (skips_dull && is_dull(expected->value))
		return true;
	history_add(&c);
	calls_made++;
	alarm(STUCK_S);
	rules_before(&pair, &c);
	call_run(&pair.mounts, &c, seen);
	if (!answers_equal(expected, seen))
		return false;
	successes[c.kind] += seen->value >= 0;
	rules_after(&pair, &c, seen->value);
	return true;
}

static bool report(bool same)
{
	if (!same) {
		history_print(&history);
		answers_print(expected, seen);
	}
	return same;
}

static bool compare_all(int side)
{
	for (int slot = 1; slot < SLOTS; slot++) {
		struct call c = {.kind = STAT, .side = side, .from.slot = slot};

		if (!take_turn(c, false))
			return false;
		c = (struct call){READ, side, .pieces = 1, .from.slot = slot, .len = BYTES_MAX};
		if (!take_turn(c, true))
			return false;
	}
	return take_turn((struct call){.kind = TREE, .side = side}, false);
}

/* Leaves out calls while the last one still gives the same wrong result. */
static void shrink(void)
{
	static struct history best;
	time_t end = time(NULL) + SHRINK_S;

	best = history;
	expected[1] = expected[0];
	seen[1] = seen[0];
	for (int gap = best.count / 2; gap > 0; gap = gap * 2 / 3) {
		for (int from = best.count - 1 - gap; from >= 0 && time(NULL) < end; from -= gap) {
			int i = 0;

			pair_close();
			pair_open();
			while (i < best.count &&
			       ((i >= from && i < from + gap) || take_turn(best.calls[i], false)))
				i++;
			if (i != best.count - 1 ||
			    (seen[1].value < 0 && seen->value != seen[1].value))
				continue;
			best = history;
			expected[1] = expected[0];
			seen[1] = seen[0];
		}
	}
	printf("These calls are enough:\n");
	history_print(&best);
	answers_print(&expected[1], &seen[1]);
}

/* Before a path shows the kernel the new place of a directory. */
static bool compare_parents(int side)
{
	for (int slot = 1; slot < SLOTS && !(options.without >> PARENT & 1); slot++)
		if (!take_turn((struct call){.kind = PARENT, .side = side, .from.slot = slot},
			       false))
			return false;
	return true;
}

static bool run_turns(struct dice *d)
{
	bool only_directories = options.seed % 6 == 0; /* otherwise files take most names */
	unsigned stay = 2u << roll(d, 6);
	int side = (int)roll(d, SIDES);
	bool same = true;

	for (int kind = 0; kind < KIND_COUNT;
	     kind++) /* with fewer kinds, the others meet more often */
		d->without |= (uint64_t)(roll(d, 3) == 0) << kind;
	if (only_directories)
		d->without = options.without | ~DIRECTORY_KINDS;
	while (same && history.count < TURNS) {
		struct call c = draw_call(d, draw_kind(d, 0), side);

		if (only_directories && c.kind == OPEN)
			c.flags = O_DIRECTORY;
		if (only_directories && c.kind == RENAME)
			c.flags &= ~RENAME_WHITEOUT;
		same = take_turn(c, roll(d, 16));
		if (same && only_directories && !pair.one_side && c.kind == RENAME &&
		    expected->value == 0)
			same = compare_parents(!side);
		side ^= !pair.one_side && roll(d, stay) == 0;
	}
	if (report(same && compare_all(side) && (pair.one_side || compare_all(!side))))
		return true;
	shrink();
	return false;
}

/* ---- races ---- */

struct racer {
	struct call call;
	unsigned delay_us;
	pthread_barrier_t *gate;
};

static void *race_one(void *arg)
{
	const struct racer *r = arg;

	pthread_barrier_wait(r->gate);
	if (r->delay_us)
		usleep(r->delay_us);
	call_run(&pair.mounts, &r->call, &seen[r->call.side]);
	return NULL;
}

static void race_on_mounts(struct dice *d, const struct call calls[SIDES])
{
	pthread_barrier_t gate;
	struct racer racers[SIDES] = {{calls[0], 0, &gate}, {calls[1], 0, &gate}};
	unsigned late = roll(d, 2 * SIDES);
	pthread_t thread;

	if (late < SIDES)
		racers[late].delay_us = roll(d, HEAD_START_US);
	alarm(STUCK_S);
	MUST(pthread_barrier_init(&gate, NULL, SIDES) == 0);
	MUST(pthread_create(&thread, NULL, race_one, &racers[1]) == 0);
	race_one(&racers[0]);
	MUST(pthread_join(thread, NULL) == 0 && pthread_barrier_destroy(&gate) == 0);
	calls_made += SIDES;
}

static void rewind_disk(void)
{
	world_close(&pair.disk);
	world_open(&pair.disk, true);
	for (int i = 0; i < history.count; i++)
		call_run(&pair.disk, &history.calls[i], expected);
}

/* @calls: of each side, then a look at the tree. */
static bool order_matches(const struct call *calls, int first)
{
	const int order[] = {first, !first, SIDES};
	bool same = true;

	for (size_t i = 0; i < COUNT(order); i++) {
		call_run(&pair.disk, &calls[order[i]], &expected[order[i]]);
		same &= answers_equal(&expected[order[i]], &seen[order[i]]);
	}
	return same;
}

static bool race(struct dice *d, struct call calls[SIDES + 1])
{
	calls[SIDES] = (struct call){.kind = TREE, .side = (int)roll(d, SIDES)};
	race_on_mounts(d, calls);
	call_run(&pair.mounts, &calls[SIDES], &seen[SIDES]);
	for (int first = 0; first < SIDES; first++) {
		if (order_matches(calls, first)) {
			history_add(&calls[first]);
			history_add(&calls[!first]);
			reversed_races += first;
			return true;
		}
		rewind_disk();
	}
	history_print(&history);
	for (int first = 0; first < SIDES; first++) {
		printf("The race does not match the order with %c first:\n", 'A' + first);
		order_matches(calls, first);
		for (int i = 0; i <= SIDES; i++) {
			call_print(&calls[i]);
			answers_print(&expected[i], &seen[i]);
		}
		rewind_disk();
	}
	return false;
}

/* Not even ext4 walks a path in one step with the call. So a racing call has only a last name,
 * below a directory that was opened before. Likewise, link gets an open file. */
static bool resolve(int side, struct place *at, int slot, bool whole)
{
	struct call c = {.kind = OPEN, .side = side, .flags = O_DIRECTORY, .to.slot = slot};
	struct place last = {.slot = slot};
	size_t len = strlen(at->path);

	at->slot = TOP;
	if (len % 2 == 0) /* empty, or with a slash at the end */
		at->path[len++] = 'a';
	if (len == 1 && !whole)
		return true;
	c.from = *at;
	if (whole) {
		c.flags = O_RDONLY;
	} else {
		last.path[0] = at->path[len - 1];
		c.from.path[len - 2] = '\0';
	}
	*at = last;
	return take_turn((struct call){.kind = CLOSE, .side = side, .from.slot = slot}, false) &&
	       take_turn(c, true);
}

static bool draw_racer(struct dice *d, int side, struct call *c)
{
	do {
		*c = draw_call(d, draw_kind(d, RACES), side);
		if (c->kind == OPEN) {
			if (c->flags &
			    O_WRONLY) /* a FIFO may appear, with its own readers on each mount */
				c->flags ^= O_WRONLY | O_RDWR;
			c->flags |= O_NOFOLLOW | O_NONBLOCK;
			c->to.slot = 3;
		}
		c->flags &= c->kind == RENAME ? ~RENAME_WHITEOUT : ~0;
		if (!resolve(side, &c->from, 1, c->kind == LINK))
			return false;
		if ((c->kind == LINK || c->kind == RENAME) && !resolve(side, &c->to, 2, false))
			return false;
	} while (!rules_allow(&pair, c));
	return true;
}

static bool race_appends(struct dice *d)
{
	struct call calls[SIDES + 1];

	for (int side = 0; side < SIDES; side++) {
		struct call c = {OPEN, side, .from.path = "z", .to.slot = 4, .mode = 0666};

		c.flags = O_CREAT | O_APPEND | (roll(d, 2) ? O_WRONLY : O_RDWR);
		if (!report(take_turn(c, false)))
			return false;
		calls[side] = draw_call(d, WRITE, side);
		calls[side].from.slot = c.to.slot;
	}
	return race(d, calls);
}

static bool run_races(struct dice *d)
{
	struct call calls[SIDES + 1];

	d->names = 2;
	if (roll(d, 2) &&
	    !report(take_turn((struct call){MKDIR, .from.path = "b", .mode = 01777}, false)))
		return false;
	if (pair.cache_close) /* the loser of a race could remove a directory: see rules_allow */
		d->without |= 1ull << MKDIR;
	for (int round = 0; round < ROUNDS; round++)
		if (!report(draw_racer(d, 0, &calls[0]) && draw_racer(d, 1, &calls[1])) ||
		    !race(d, calls))
			return false;
	return d->without >> WRITE & 1 || race_appends(d);
}

/* ---- the command ---- */

static bool run_seed(void)
{
	struct dice d = {.state = options.seed, .without = options.without};
	bool same;

	d.names = 1 + roll(&d, 3);
	d.user = roll(&d, 2) ? (int)roll(&d, USERS) : -1;
	pair.one_side = !options.races && roll(&d, 4) == 0;
	umask(roll(&d, 4) ? 0 : 027);
	pair_open();
	same = options.races ? run_races(&d) : run_turns(&d);
	pair_close();
	if (!same)
		printf("seed %lu: the mounts differ from ext4\n", options.seed);
	fflush(stdout);
	return same;
}

static bool has_reached_all(void)
{
	const char *missing =
		options.races && reversed_races == 0 ? "the order with B first" : NULL;

	for (int kind = 0; kind < KIND_COUNT && !options.races && !options.without; kind++)
		if (successes[kind] == 0)
			missing = kinds[kind].name;
	if (missing)
		printf("too weak: %s has never succeeded\n", missing);
	return !missing;
}

static bool leave_out(char *names)
{
	for (const char *name; (name = strsep(&names, ","));) {
		int kind = 0;

		while (kind < KIND_COUNT && strcmp(kinds[kind].name, name) != 0)
			kind++;
		if (kind == KIND_COUNT)
			return false;
		options.without |= 1ull << kind;
	}
	return true;
}

static bool parse(int argc, char **argv)
{
	static const struct option known[] = {
		{"seed", required_argument, NULL, 's'},
		{"seeds", required_argument, NULL, 'n'},
		{"without", required_argument, NULL, 'w'},
		{"races", no_argument, NULL, 'r'},
		{"cache-close", no_argument, NULL, 'c'},
		{"go-on", no_argument, NULL, 'g'},
		{0},
	};

	for (int letter; (letter = getopt_long(argc, argv, "", known, NULL)) != -1;) {
		char *rest = NULL;

		if (letter == 's' || letter == 'n')
			*(letter == 's' ? &options.seed : &options.seeds) =
				strtoull(optarg, &rest, 10);
		if (letter == '?' || (rest && (*rest || rest == optarg)) ||
		    (letter == 'w' && !leave_out(optarg)))
			return false;
		options.races |= letter == 'r';
		options.go_on |= letter == 'g';
		pair.cache_close |= letter == 'c';
	}
	options.dirs = argv + optind;
	return argc - optind == 1 + SIDES && options.seeds > 0;
}

int main(int argc, char **argv)
{
	static sigset_t alarms;
	pthread_t watchdog;
	unsigned failed = 0;

	if (!parse(argc, argv)) {
		fputs(USAGE, stderr);
		return 2;
	}
	sigaddset(&alarms, SIGALRM);
	MUST(pthread_sigmask(SIG_BLOCK, &alarms, NULL) == 0);
	MUST(pthread_create(&watchdog, NULL, await_alarm, &alarms) == 0);
	MUST(sigaction(SIGBUS, &(struct sigaction){.sa_handler = on_signal}, NULL) == 0);
	for (uint64_t i = 0; i < options.seeds && (!failed || options.go_on); i++, options.seed++)
		failed += !run_seed();
	printf("%lu calls", calls_made);
	if (options.races)
		printf(", %lu races that only B first explains", reversed_races);
	printf(", %u seeds failed\n", failed);
	return failed > 0 || (options.seeds >= MANY_SEEDS && !has_reached_all());
}
