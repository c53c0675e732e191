/* replayrace files|directories ROUNDS DIR SAME_DIR SERVER: each round exchanges pairs of names
 * through DIR. The mount of SAME_DIR replays that for file watchers, and a call uses a name at about
 * the moment of its replay. SERVER is that mount's process.
 *
 * Exit 1, with a line, if such a call fails or finds the former inode. */
#include <err.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define MUST(call) must((int)(call), #call)

enum { PAIRS = 200, FIRST_NAME = 1000, MOMENTS = 16 };
enum { SLOW_US = 20000, SILENCE_MS = 2000, PATIENCE_MS = 60000 };

static int must(int result, const char *call)
{
	if (result < 0)
		err(2, "%s", call);
	return result;
}

static long now_us(void)
{
	struct timespec t;

	MUST(clock_gettime(CLOCK_MONOTONIC, &t));
	return t.tv_sec * 1000000 + t.tv_nsec / 1000;
}

/* A request for a name that drifts to a longer one lacks its last bytes. */
static const char *name_of(int pair, int side)
{
	static char names[2][32];

	(void)snprintf(names[side], sizeof(names[side]), "%d%c%s", FIRST_NAME + pair, 'a' + side,
		       side && pair % 3 == 0 ? ".old" : "");
	return names[side];
}

static ino_t ino_of(int dir, const char *name)
{
	struct stat st;

	if (fstatat(dir, name, &st, 0) != 0)
		err(1, "stat %s", name);
	return st.st_ino;
}

static bool has_event(int events, int wait_ms)
{
	return MUST(poll(&(struct pollfd){events, POLLIN, 0}, 1, wait_ms)) > 0;
}

/* Returns the pair of the next event whose name ends in "a"; -1 if none comes. */
static int next_pair(int events)
{
	union {
		struct inotify_event e;
		char bytes[sizeof(struct inotify_event) + 16];
	} u = {0};
	char *end = NULL;

	while (has_event(events, SILENCE_MS)) {
		long number;

		MUST(read(events, &u, sizeof(u)));
		number = u.e.len ? strtol(u.e.name, &end, 10) : 0;
		if (number && *end == 'a')
			return (int)number - FIRST_NAME;
	}
	return -1;
}

static void make_pairs(mode_t type, int there, int events)
{
	for (int i = 0; i < 2 * PAIRS; i++) {
		const char *name = name_of(i / 2, i % 2);

		MUST(type == S_IFDIR ? mkdirat(there, name, 0755) : mknodat(there, name, type, 0));
	}
	for (int made = 0; made < PAIRS; made += next_pair(events) >= 0)
		if (!has_event(events, PATIENCE_MS))
			errx(2, "only %d pairs have caused events", made);
}

/* A replay takes about as long as the one before it. The calls spread over that time. */
static int race(int here, int events, const ino_t *truth)
{
	int pair, last = -2, calls = 0;
	long last_us = 0;

	(void)has_event(events, PATIENCE_MS);
	while ((pair = next_pair(events)) >= 0) {
		long took_us = now_us() - last_us;
		bool aims = pair == last + 1 && pair + 1 < PAIRS && took_us < SLOW_US;

		last_us = now_us();
		last = aims ? -2 : pair;
		if (!aims)
			continue;
		usleep((useconds_t)(took_us * (MOMENTS - calls++ % MOMENTS) / MOMENTS));
		if (ino_of(here, name_of(pair + 1, 0)) != truth[pair + 1])
			errx(1, "stale: the name %s leads to its former inode", name_of(pair + 1, 0));
		while (has_event(events, 0)) /* their times are unknown */
			MUST(read(events, (char[4096]){0}, 4096));
	}
	return calls;
}

/* The frozen mount then replays all exchanges in a row. */
static void exchange_all(int there, int here, pid_t server, ino_t *truth)
{
	for (int i = 0; i < PAIRS; i++) {
		(void)ino_of(here, name_of(i, 0)); /* the kernel must have both names */
		truth[i] = ino_of(here, name_of(i, 1));
	}
	MUST(kill(server, SIGSTOP));
	for (int i = 0; i < PAIRS; i++)
		MUST(renameat2(there, name_of(i, 0), there, name_of(i, 1), RENAME_EXCHANGE));
	MUST(kill(server, SIGCONT));
}

int main(int argc, char **argv)
{
	int rounds = argc == 6 ? (int)strtol(argv[2], NULL, 10) : 0, there, here, events, calls = 0;
	ino_t truth[PAIRS];

	if (rounds < 1)
		errx(2, "usage: replayrace files|directories ROUNDS DIR SAME_DIR SERVER");
	there = MUST(open(argv[3], O_PATH));
	here = MUST(open(argv[4], O_PATH));
	events = MUST(inotify_init());
	MUST(inotify_add_watch(events, argv[4], IN_CREATE | IN_MOVED_TO));
	make_pairs(strcmp(argv[1], "files") == 0 ? S_IFREG : S_IFDIR, there, events);
	for (int i = 0; i < rounds; i++) {
		exchange_all(there, here, (pid_t)strtol(argv[5], NULL, 10), truth);
		calls += race(here, events, truth);
	}
	printf("    %d calls beside a replay\n", calls);
	return calls > 0 ? 0 : 2;
}
