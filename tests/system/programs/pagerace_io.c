/* The system calls of pagerace, with the descriptors and mappings that they use. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/random.h"
#include "tests/system/programs/pagerace.h"

#define MAP_BYTES ((RECORDS + RACERS_MAX) * RECORD + READ_MAX)

static sigjmp_buf bus_error;

static void on_bus_error(int number)
{
	siglongjmp(bus_error, number);
}

uint64_t race_now_ns(void)
{
	struct timespec t;

	clock_gettime(CLOCK_MONOTONIC, &t);
	return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

void io_begin(struct racer *r, const char *name, uint32_t offset, uint32_t length)
{
	r->call->name = name;
	r->call->offset = offset;
	r->call->length = length;
	r->call->since_ns = race_now_ns();
}

[[noreturn]] static void give_up(struct racer *r, const char *why)
{
	violation(r, "failed: %s", why);
	r->race->model.over = true;
	r->call->since_ns = 0;
	_exit(1);
}

long io_end(struct racer *r, long result)
{
	if (result < 0)
		give_up(r, strerror(errno));
	if (race_now_ns() - r->call->since_ns >= STALL_NS)
		stall_note(&r->race->model);
	r->call->since_ns = 0;
	return result;
}

bool io_planted(struct racer *r, enum plant plant)
{
	return r->race->plant == plant && !racer_draw(r, 8);
}

void io_stall(struct racer *r)
{
	io_begin(r, "planted stall", 0, 0);
	io_end(r, usleep(STALL_NS / 1000));
}

void racer_init(struct racer *r, struct race *race, uint32_t number, struct role role)
{
	struct sigaction action = {.sa_handler = on_bus_error, .sa_flags = SA_NODEFER};
	uint64_t seed = race->seed;

	*r = (struct racer){.race = race, .role = role, .number = number};
	r->random = splitmix64(&seed) + race->round * (RACERS_MAX + 1) + number;
	r->cache = race->cache_of[role.mount % race->mounts];
	r->call = &race->calls[number];
	*r->call = (struct call){.kind = KINDS, .mode = MODES, .pid = getpid()};
	r->call->mount = role.mount % race->mounts;
	for (uint32_t kind = 0; kind < KINDS; kind++)
		for (uint32_t mode = 0; mode < MODES; mode++)
			r->kept[kind][mode].fd = r->fresh[kind][mode].fd = -1;
	sigaction(SIGBUS, &action, NULL);
}

void racer_path(const struct racer *r, const char *name, char path[PAGE])
{
	snprintf(path, PAGE, "%s/pagerace.%d/%s", r->race->dirs[r->call->mount], r->race->id, name);
}

static uint32_t modes_for(enum op op)
{
	switch (op) {
	case OP_WRITE:
		return BIT(MODE_WRONLY) | BIT(MODE_RDWR);
	case OP_STORE:
	case OP_MSYNC:
		return BIT(MODE_RDWR);
	case OP_APPEND:
		return BIT(MODE_APPEND) | BIT(MODE_RDWR_APPEND);
	case OP_TRUNCATE:
	case OP_FCNTL:
		return BIT(MODES) - 1 - BIT(MODE_RDONLY);
	case OP_STAT:
	case OP_FLOCK:
		return BIT(MODES) - 1;
	default:
		return BIT(MODE_RDONLY) | BIT(MODE_RDWR) | BIT(MODE_RDWR_APPEND);
	}
}

static struct handle *handle_of(struct racer *r, enum kind kind, uint32_t modes)
{
	static const int flags[MODES] = {O_RDONLY, O_WRONLY, O_RDWR, O_WRONLY | O_APPEND,
					 O_RDWR | O_APPEND};
	enum mode mode = racer_pick(r, modes & r->role.modes ? modes & r->role.modes : modes);
	bool fresh = racer_draw(r, 100) < r->role.fresh_percent;
	struct handle *h = fresh ? &r->fresh[kind][mode] : &r->kept[kind][mode];
	char path[PAGE];

	r->call->kind = kind;
	r->call->mode = mode;
	r->call->fresh = fresh;
	if (h->fd < 0) {
		racer_path(r, kind_names[kind], path);
		io_begin(r, "open", 0, 0);
		h->fd = (int)io_end(r, open(path, flags[mode]));
	}
	return h;
}

struct handle *io_handle(struct racer *r, enum kind kind, enum op op)
{
	r->race->counts[op]++;
	return handle_of(r, kind, modes_for(op));
}

static bool map(struct racer *r, struct handle *h)
{
	int access = PROT_READ | (r->call->mode == MODE_RDWR ? PROT_WRITE : 0);
	int sharing = r->race->plant == PLANT_LOST_STORE ? MAP_PRIVATE : MAP_SHARED;
	void *at;

	if (h->map)
		return true;
	io_begin(r, "mmap", 0, MAP_BYTES);
	at = mmap(NULL, MAP_BYTES, access, sharing, h->fd, 0);
	if (at == MAP_FAILED && errno == ENODEV && r->call->mode == MODE_RDWR_APPEND)
		return false; /* without FUSE_DIRECT_IO_ALLOW_MMAP */
	io_end(r, at == MAP_FAILED ? -1 : 0);
	h->map = at;
	return true;
}

static uint8_t *mapping(struct racer *r, enum kind kind, enum op op)
{
	struct handle *h = io_handle(r, kind, op);

	while (!map(r, h))
		h = handle_of(r, kind, BIT(MODE_RDONLY));
	return h->map;
}

void io_close(struct racer *r, struct handle handles[KINDS][MODES])
{
	for (uint32_t i = 0; i < KINDS * MODES; i++) {
		struct handle *h = &handles[i / MODES][i % MODES];

		if (h->fd < 0)
			continue;
		r->call->kind = i / MODES;
		r->call->mode = i % MODES;
		r->call->fresh = handles == r->fresh;
		io_begin(r, "munmap and close", 0, 0);
		io_end(r, h->map && munmap(h->map, MAP_BYTES) ? -1 : close(h->fd));
		*h = (struct handle){.fd = -1};
	}
}

/* Returns the bytes copied before a SIGBUS. */
static uint32_t copy_words(volatile void *to, const volatile void *from, volatile uint32_t length)
{
	static volatile uint32_t done;

	done = 0;
	if (sigsetjmp(bus_error, 0))
		return done * WORD;
	for (; done < length / WORD; done++)
		((volatile uint64_t *)to)[done] = ((const volatile uint64_t *)from)[done];
	return length;
}

static long read_by_call(struct racer *r, int fd, struct view *v)
{
	off_t at = v->offset;
	long got;

	if (v->op == OP_READ && racer_draw(r, 4))
		return pread(fd, v->words, v->length, at);
	if (v->op == OP_READ)
		return lseek(fd, at, SEEK_SET) < 0 ? -1 : read(fd, v->words, v->length);
	if (v->op == OP_SPLICE) {
		got = splice(fd, &at, r->pipe[1], NULL, v->length, 0);
		return got > 0 ? read(r->pipe[0], v->words, (size_t)got) : got;
	}
	got = lseek(r->sink, 0, SEEK_SET) < 0 ? -1 : sendfile(r->sink, fd, &at, v->length);
	return got > 0 ? pread(r->sink, v->words, (size_t)got, 0) : got;
}

/* Takes back the last write of each cell, unless that write is certain. */
static void make_stale(struct racer *r, struct view *v)
{
	for (uint32_t i = 0; v->kind == KIND_CELLS && i < v->got / WORD; i++) {
		uint32_t at = v->offset + i * WORD, version = v->oldest[at / CELL];

		if (version > v->certain[at / CELL])
			words_make(r->race, v->kind, at, version - 1, &v->words[i], WORD);
	}
}

/* The view begins after open and mmap, which may take long: its window is as small as can be. */
void io_read(struct racer *r, struct view *v)
{
	uint8_t *at = v->op == OP_LOAD ? mapping(r, v->kind, v->op) : NULL;
	int fd = at ? -1 : io_handle(r, v->kind, v->op)->fd;

	view_begin(r, v);
	if (r->race->plant == PLANT_LATE_PAGE) {
		io_stall(r);
		usleep(racer_draw(r, 2) * 2 * REJOIN_NS / 1000);
		v->begun_ns = race_now_ns();
	}
	io_begin(r, op_names[v->op], v->offset, v->length);
	while (io_planted(r, PLANT_STUCK))
		pause();
	v->got = (uint32_t)io_end(r, at ? copy_words(v->words, at + v->offset, v->length)
					: read_by_call(r, fd, v));
	if (v->got && io_planted(r, PLANT_ZEROS))
		((uint8_t *)v->words)[racer_draw(r, v->got)] = 0;
	if (v->got && io_planted(r, PLANT_SHORT_READ))
		v->got -= WORD;
	if (r->race->plant == PLANT_LATE_PAGE || io_planted(r, PLANT_STALE_PAGE))
		make_stale(r, v);
}

uint32_t io_size(struct racer *r, enum kind kind)
{
	static const char *const names[] = {"stat", "fstat", "lseek(SEEK_END)"};
	int fd = io_handle(r, kind, OP_STAT)->fd;
	uint32_t how = racer_draw(r, 3);
	struct stat st = {0};
	char path[PAGE];

	racer_path(r, kind_names[kind], path);
	io_begin(r, names[how], 0, 0);
	if (how == 2)
		st.st_size = io_end(r, lseek(fd, 0, SEEK_END));
	else
		io_end(r, how ? fstat(fd, &st) : stat(path, &st));
	return (uint32_t)st.st_size - (st.st_size && io_planted(r, PLANT_OLD_SIZE) ? WORD : 0);
}

void io_put(struct racer *r, enum kind kind, enum op op, uint32_t offset, const uint64_t *words,
	    uint32_t length)
{
	uint8_t *at = op == OP_STORE ? mapping(r, kind, op) : NULL;
	int fd = at ? -1 : io_handle(r, kind, op)->fd;
	long done;

	io_begin(r, op_names[op], offset, length);
	if (at)
		done = copy_words(at + offset, words, length);
	else if (op == OP_APPEND)
		done = write(fd, words, length);
	else
		done = io_planted(r, PLANT_LOST_WRITE) ? length : pwrite(fd, words, length, offset);
	if (op == OP_APPEND && io_planted(r, PLANT_DOUBLE_APPEND))
		done = write(fd, words, length);
	if (io_end(r, done) != length)
		give_up(r, at ? "SIGBUS within the file" : "short count");
}

void io_truncate(struct racer *r, uint32_t size)
{
	int fd = io_handle(r, KIND_CUT, OP_TRUNCATE)->fd;
	bool by_name = !racer_draw(r, 4);
	uint64_t old[CELL / WORD];
	char path[PAGE];

	racer_path(r, kind_names[KIND_CUT], path);
	io_begin(r, by_name ? "truncate" : "ftruncate", size, 0);
	io_end(r, by_name ? truncate(path, size) : ftruncate(fd, size));
	if (size && io_planted(r, PLANT_OLD_BYTES)) {
		words_make(r->race, KIND_CUT, size - CELL, 1, old, CELL);
		io_put(r, KIND_CUT, OP_WRITE, size - CELL, old, CELL);
	}
}

void io_msync(struct racer *r, enum kind kind)
{
	uint8_t *at = mapping(r, kind, OP_MSYNC);

	io_begin(r, "msync", 0, CELLS * CELL);
	io_end(r, msync(at, CELLS * CELL, MS_SYNC));
}

void io_flush(struct racer *r, enum kind kind)
{
	int fd = handle_of(r, kind, modes_for(OP_WRITE))->fd;
	bool by_close = racer_draw(r, 2);

	io_begin(r, by_close ? "close of a duplicate" : "fsync", 0, 0);
	io_end(r, by_close ? close(dup(fd)) : fsync(fd));
}

/* @command is one of fcntl's for the bytes of @cell, or 0 for flock. */
void io_lock(struct racer *r, int fd, int command, short type, uint32_t cell)
{
	struct flock range = {.l_type = type, .l_start = cell * CELL, .l_len = CELL};

	io_begin(r,
		 type == F_UNLCK ? "unlock"
		 : command	 ? "fcntl lock"
				 : "flock",
		 cell * CELL, CELL);
	if (r->race->plant == PLANT_NO_LOCK)
		io_end(r, 0);
	else if (command)
		io_end(r, fcntl(fd, command, &range));
	else
		io_end(r, flock(fd, type == F_UNLCK ? LOCK_UN : LOCK_EX));
}
