/* Races processes through the kernel's page cache, and checks each byte and size that they see.
 * tests/README.md has the contract; `pagerace --help` lists options and mixes.
 *
 * This process only watches for calls that are stuck. Its child runs rounds: it makes the files,
 * lets up to six processes race on them, and then reads what each mount and the store hold.
 */
#include <fcntl.h>
#include <getopt.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/system/programs/pagerace.h"

#define NS_PER_MS 1000000ull

static uint64_t round_ms = 1000;

[[noreturn]] static void usage(FILE *to, int status)
{
	fputs("usage: pagerace [OPTION...] DIR [DIR2 [DIR3]]\n"
	      "The DIRs are one directory, seen through one to three mounts.\n"
	      "  --seed N          of all choices (1); timing still differs from run to run\n"
	      "  --seconds N       of racing (10)\n"
	      "  --round-ms N      new files and roles after so long (1000)\n"
	      "  --mix NAME        see below (all)\n"
	      "  --without OP,...  leave these operations out\n"
	      "  --strict          allow none of the exceptions: growing-end and lagged\n"
	      "  --faults          nodes fail meanwhile, so pages may lag at any time\n"
	      "  --cache-close     other mounts need see a write only after fsync, close or "
	      "unlock\n"
	      "  --violations N    stop after so many (3)\n"
	      "  --stuck N         seconds that a call may take (60)\n"
	      "  --plant FAULT     commit a fault, to test the checker\n"
	      "Exit status: 0 right, 1 violation or stuck call, 2 wrong usage.\nOperations:",
	      to);
	for (uint32_t i = 0; i < OPS; i++)
		fprintf(to, " %s", op_names[i]);
	fputs("\nFaults:", to);
	for (uint32_t i = 1; i < PLANTS; i++)
		fprintf(to, " %s", plant_names[i]);
	fputs("\nMixes:\n", to);
	for (const struct mix *mix = mixes; mix->name; mix++)
		fprintf(to, "  %-16s  %s\n", mix->name, mix->about);
	exit(status);
}

[[noreturn]] static void refuse(const char *what, const char *text)
{
	fprintf(stderr, "pagerace: %s: '%s' (see --help)\n", what, text);
	exit(2);
}

static uint64_t number_of(const char *text, uint64_t least)
{
	size_t digits = strspn(text, "0123456789");
	uint64_t n = strtoull(text, NULL, 10);

	if (!digits || digits > 12 || text[digits] || n < least)
		refuse(least ? "not a positive number" : "not a number", text);
	return n;
}

static uint32_t index_of(const char *const *names, uint32_t count, const char *name,
			 const char *what)
{
	for (uint32_t i = 0; i < count; i++)
		if (!strcmp(names[i], name))
			return i;
	refuse(what, name);
}

static void take_option(struct race *race, int option, char *text)
{
	switch (option) {
	case 's':
		race->seed = number_of(text, 0);
		break;
	case 't':
		race->seconds = number_of(text, 1);
		break;
	case 'r':
		round_ms = number_of(text, 1);
		break;
	case 'v':
		race->violations_max = number_of(text, 1);
		break;
	case 'k':
		race->stuck_s = number_of(text, 1);
		break;
	case 'x':
		race->strict = true;
		break;
	case 'f':
		race->faults = true;
		break;
	case 'c':
		race->cache_close = true;
		break;
	case 'p':
		race->plant = index_of(plant_names, PLANTS, text, "no such fault");
		break;
	case 'w':
		while (text)
			race->without |= BIT(
				index_of(op_names, OPS, strsep(&text, ","), "no such operation"));
		break;
	case 'm':
		for (race->mix = mixes; strcmp(race->mix->name, text) != 0; race->mix++)
			if (!race->mix[1].name)
				refuse("no such mix", text);
		break;
	default:
		usage(option == 'h' ? stdout : stderr, option == 'h' ? 0 : 2);
	}
}

static void take_arguments(struct race *race, int argc, char **argv)
{
	static const struct option options[] = {{"seed", 1, NULL, 's'},
						{"seconds", 1, NULL, 't'},
						{"round-ms", 1, NULL, 'r'},
						{"mix", 1, NULL, 'm'},
						{"without", 1, NULL, 'w'},
						{"strict", 0, NULL, 'x'},
						{"faults", 0, NULL, 'f'},
						{"cache-close", 0, NULL, 'c'},
						{"stuck", 1, NULL, 'k'},
						{"violations", 1, NULL, 'v'},
						{"plant", 1, NULL, 'p'},
						{"help", 0, NULL, 'h'},
						{0}};
	struct stat st[MOUNTS_MAX];
	int option;

	while ((option = getopt_long(argc, argv, "", options, NULL)) != -1)
		take_option(race, option, optarg);
	if (optind == argc || argc - optind > (int)MOUNTS_MAX)
		usage(stderr, 2);
	for (uint32_t i = 0; optind < argc; i++) {
		race->dirs[race->mounts++] = argv[optind++];
		if (stat(race->dirs[i], &st[i]) || !S_ISDIR(st[i].st_mode))
			refuse("not a directory", race->dirs[i]);
		while (st[race->cache_of[i]].st_dev != st[i].st_dev)
			race->cache_of[i]++;
		if (race->plant == PLANT_STALE_PAGE || race->plant == PLANT_LATE_PAGE)
			race->cache_of[i] = i; /* only pages of another mount may lag */
	}
}

static int open_named(struct racer *r, const char *name, int flags)
{
	char path[PAGE];

	racer_path(r, name, path);
	io_begin(r, "open", 0, 0);
	return (int)io_end(r, open(path, flags, 0644));
}

static void make_file(struct racer *r, const char *name, const void *bytes, uint32_t length)
{
	int fd = open_named(r, name, O_WRONLY | O_CREAT | O_EXCL);

	io_begin(r, "first write", 0, length);
	io_end(r, write(fd, bytes, length) < 0 ? -1 : close(fd));
}

static void remove_named(struct racer *r, const char *name)
{
	char path[PAGE];

	racer_path(r, name, path);
	io_begin(r, "remove", 0, 0);
	io_end(r, remove(path));
}

static void move_to(struct racer *r, uint32_t mount)
{
	r->call->mount = mount;
	r->cache = r->race->cache_of[mount];
}

/* Mappings keep the files open until this process ends, and each has a page in the cache. */
static void gather_crowd(struct racer *r, const char *name)
{
	move_to(r, 0);
	make_file(r, name, "x", 1);
	for (uint32_t mount = 0; mount < r->race->mounts; mount++) {
		void *at;
		int fd;

		move_to(r, mount);
		fd = open_named(r, name, O_RDONLY);
		io_begin(r, "mmap of one of the crowd", 0, 1);
		at = mmap(NULL, 1, PROT_READ, MAP_SHARED | MAP_POPULATE, fd, 0);
		io_end(r, at == MAP_FAILED || madvise(at, 1, MADV_DONTFORK) ? -1 : close(fd));
	}
}

static void for_crowd(struct racer *r, void (*act)(struct racer *r, const char *name))
{
	char name[32];

	for (uint32_t i = 0; i < r->race->mix->crowd; i++) {
		snprintf(name, sizeof(name), "crowd%u", i);
		act(r, name);
	}
}

static void check_stored(struct racer *r, enum kind kind, bool direct)
{
	static alignas(PAGE) uint8_t bytes[READ_MAX];
	static struct view v;
	int fd = open_named(r, kind_names[kind], O_RDONLY | (direct ? O_DIRECT : 0));
	uint64_t before = r->race->violations;

	v = (struct view){.kind = kind, .op = OP_READ, .length = READ_MAX};
	do {
		view_begin(r, &v);
		io_begin(r, direct ? "final read with O_DIRECT" : "final read", v.offset, v.length);
		v.got = (uint32_t)io_end(r, pread(fd, bytes, v.length, v.offset));
		memcpy(v.words, bytes, v.got);
		view_check(r, &v);
		v.offset += v.got;
	} while (v.got == v.length && r->race->violations == before);
	if (kind == KIND_LOG)
		check_log_order(r);
	close(fd);
}

static void check_end(struct racer *r, enum kind kind)
{
	struct model *m = &r->race->model;

	for (uint32_t i = 0; i < CELLS * MOUNTS_MAX; i++)
		m->cells[i % CELLS].visible[i / CELLS] = m->cells[i % CELLS].begun;
	r->call->kind = kind;
	for (uint32_t mount = 0; mount < r->race->mounts; mount++) {
		move_to(r, mount);
		check_stored(r, kind, true);
		check_stored(r, kind, false);
	}
}

static pid_t start_child(void)
{
	pid_t pid = fork();

	if (pid < 0) {
		perror("pagerace: fork");
		exit(2);
	}
	if (!pid)
		prctl(PR_SET_PDEATHSIG, SIGKILL);
	return pid;
}

/* Returns whether all processes ended well, so that no change is half done. */
static bool race_once(struct racer *r)
{
	uint64_t end = race_now_ns() + round_ms * NS_PER_MS;
	struct role roles[RACERS_MAX];
	bool whole = true;
	int status;

	racer_cast(r, roles);
	for (uint32_t i = 0; i < RACERS_MAX; i++) {
		if (!roles[i].ops || start_child())
			continue;
		racer_init(r, r->race, i, roles[i]);
		racer_run(r);
		_exit(0);
	}
	while (race_now_ns() < end && !r->race->model.over)
		usleep(10000);
	r->race->model.over = true;
	while (wait(&status) > 0) {
		whole &= !status;
		if (WIFSIGNALED(status))
			violation(r, "a process died: %s", strsignal(WTERMSIG(status)));
	}
	return whole;
}

static void run_round(struct racer *r)
{
	static uint64_t words[CELLS * CELL / WORD];
	struct race *race = r->race;
	bool whole;

	racer_init(r, race, RACERS_MAX, (struct role){.mount = race->round});
	memset(&race->model, 0, sizeof(race->model));
	words_make(race, KIND_CELLS, 0, 0, words, sizeof(words));
	for (uint32_t kind = 0; kind < KINDS; kind++)
		if (race->mix->kinds & BIT(kind))
			make_file(r, kind_names[kind], words, model_size(&race->model, kind, 0));
	whole = race_once(r);
	for (uint32_t kind = 0; kind < KINDS && whole; kind++)
		if (race->mix->kinds & BIT(kind))
			check_end(r, kind);
	for (uint32_t kind = 0; kind < KINDS && !race->violations; kind++)
		if (race->mix->kinds & BIT(kind))
			remove_named(r, kind_names[kind]);
}

/* After a violation the files stay. */
static void run_rounds(struct race *race)
{
	static struct racer r;
	char path[PAGE];
	uint64_t end;

	racer_init(&r, race, RACERS_MAX, (struct role){0});
	racer_path(&r, "", path);
	io_begin(&r, "mkdir", 0, 0);
	io_end(&r, mkdir(path, 0755));
	for_crowd(&r, gather_crowd);
	end = race_now_ns() + race->seconds * 1000 * NS_PER_MS;
	while (race_now_ns() < end && !race->violations) {
		race->round++;
		run_round(&r);
	}
	if (race->violations)
		return;
	for_crowd(&r, remove_named);
	remove_named(&r, "");
}

static bool report_stuck(const struct race *race)
{
	bool stuck = false;
	char text[64];

	for (uint32_t i = 0; i <= RACERS_MAX; i++) {
		uint64_t since = race->calls[i].since_ns;

		stuck |= since && race_now_ns() - since > race->stuck_s * 1000 * NS_PER_MS;
	}
	for (uint32_t i = 0; i <= RACERS_MAX && stuck; i++) { /* the others may show why */
		uint64_t since = race->calls[i].since_ns;

		if (!since)
			continue;
		snprintf(text, sizeof(text), "pid %d has waited for %llu ms", race->calls[i].pid,
			 (race_now_ns() - since) / NS_PER_MS);
		call_print(race, i, "STUCK", text);
	}
	return stuck;
}

int main(int argc, char **argv)
{
	struct race *race = mmap(NULL, sizeof(*race), PROT_READ | PROT_WRITE,
				 MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	int status = 1;
	pid_t child;

	if (race == MAP_FAILED) {
		perror("pagerace: mmap");
		return 2;
	}
	race->mix = mixes;
	race->seed = 1;
	race->seconds = 10;
	race->stuck_s = 60;
	race->violations_max = 3;
	race->id = getpid();
	take_arguments(race, argc, argv);
	child = start_child();
	if (!child) {
		run_rounds(race);
		_exit(0);
	}
	while (!waitpid(child, &status, WNOHANG) && !report_stuck(race))
		usleep(20000);
	status = status || race->violations;
	printf("%s: seed %llu mix %s mounts %u rounds %u violations %llu growing-end %llu "
	       "lagged %llu;",
	       status ? "FAILED" : "ok", (unsigned long long)race->seed, race->mix->name,
	       race->mounts, race->round, (unsigned long long)race->violations,
	       (unsigned long long)race->excused, (unsigned long long)race->lagged);
	for (uint32_t i = 0; i < OPS; i++)
		if (race->counts[i])
			printf(" %s %llu", op_names[i], (unsigned long long)race->counts[i]);
	putchar('\n');
	return status;
}
