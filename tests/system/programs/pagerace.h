/* Shared by the parts of pagerace: the files, what is known about them, and the processes. */
#ifndef PAXFS_TESTS_SYSTEM_PAGERACE_H
#define PAXFS_TESTS_SYSTEM_PAGERACE_H

#include <stdatomic.h>
#include <stdint.h>
#include <sys/types.h>

#define MOUNTS_MAX 3u
#define RACERS_MAX 6u
#define PAGE	   4096u
#define WORD	   8u	/* the unit that describes itself: see word_make() */
#define CELL	   48u	/* the unit that is written; some cells lie in two pages */
#define CELLS	   288u /* three pages and a part of the fourth */
#define RECORD	   104u /* the unit by which files grow */
#define RECORDS	   40000u
#define STATES	   1024u
#define READ_MAX   (4u * PAGE)
#define STALL_NS   50000000u  /* half the time that a write waits for other mounts */
#define REJOIN_NS  100000000u /* after a stall, until writes wait for the slow mount again */
#define BIT(n)	   (1u << (n))

enum kind {
	KIND_CELLS, /* of fixed size; each cell has one writer, or a lock */
	KIND_LOG,   /* all append at once */
	KIND_TAIL,  /* extended with pwrite, in turns */
	KIND_CUT,   /* truncated, extended and overwritten, in turns */
	KINDS
};

enum op {
	OP_READ,
	OP_SENDFILE,
	OP_SPLICE,
	OP_LOAD,
	OP_STAT,
	OP_WRITE,
	OP_STORE,
	OP_APPEND,
	OP_TRUNCATE,
	OP_MSYNC,
	OP_FLOCK,
	OP_FCNTL,
	OPS
};
#define READS (BIT(OP_READ) | BIT(OP_SENDFILE) | BIT(OP_SPLICE) | BIT(OP_LOAD))
#define PUTS  (BIT(OP_WRITE) | BIT(OP_STORE))
#define LOCKS (BIT(OP_FLOCK) | BIT(OP_FCNTL))

enum mode { MODE_RDONLY, MODE_WRONLY, MODE_RDWR, MODE_APPEND, MODE_RDWR_APPEND, MODES };

/* Faults that pagerace commits itself, to show that the checker sees them. */
enum plant {
	PLANT_NONE,
	PLANT_LOST_WRITE,
	PLANT_LOST_STORE,
	PLANT_ZEROS,
	PLANT_SHORT_READ,
	PLANT_OLD_SIZE,
	PLANT_DOUBLE_APPEND,
	PLANT_OLD_BYTES,
	PLANT_NO_LOCK,
	PLANT_STUCK,
	PLANT_STALE_PAGE, /* long after a stall */
	PLANT_LATE_PAGE,  /* no fault: a stall lies between the write and the look */
	PLANTS
};

struct role {
	uint32_t mount; /* modulo the number of mounts */
	uint32_t ops, modes;
	uint32_t fresh_percent; /* of the descriptors and mappings: they serve one step */
	uint32_t pause_us;	/* at most, between steps */
};

struct mix {
	const char *name, *about;
	uint32_t kinds;
	bool locked;		       /* nothing happens without a lock */
	bool end_only;		       /* only the stored file is judged */
	uint32_t crowd;		       /* other files that are open on each mount */
	struct role roles[RACERS_MAX]; /* none: drawn anew for each round */
};

/* The logical clock of a cell is its version. A read may return any version from the one that was
 * visible to its mount when it began, up to the one that was begun when it ended. */
struct cell {
	_Atomic uint32_t begun, visible[MOUNTS_MAX];
	_Atomic uint32_t certain[MOUNTS_MAX]; /* visible even to pages that lag */
	_Atomic uint32_t holder;	      /* of its lock: a racer's number + 1 */
};

struct state { /* of KIND_CUT after one change */
	uint32_t size;
	bool shrunk;
	uint32_t versions[CELLS]; /* 0: zeros */
};

struct growth { /* the clock of the kinds that change size: it counts their changes */
	_Atomic uint32_t begun, acked;
	_Atomic uint32_t extensions_begun, extensions_acked;
	_Atomic uint32_t visible[MOUNTS_MAX], certain[MOUNTS_MAX];
	_Atomic bool taken; /* somebody has the turn */
	_Atomic uint32_t last;
};

struct stall { /* the last call that took STALL_NS: it excuses all that earlier ones do */
	_Atomic uint64_t ended_ns;
	_Atomic uint32_t cells[CELLS], growth[KINDS]; /* the changes that had begun by then */
};

struct model { /* of one round's files */
	struct cell cells[CELLS];
	struct growth growth[KINDS];
	struct state states[STATES];			/* a ring, by growth[KIND_CUT] */
	_Atomic uint32_t appends[RACERS_MAX];		/* begun */
	_Atomic uint32_t records[RECORDS + RACERS_MAX]; /* what the first reader saw in the log */
	_Atomic bool written_on[KINDS][MOUNTS_MAX];	/* without turns */
	struct stall stall;
	_Atomic bool over;
};

struct call {			   /* what a process does or did last */
	_Atomic uint64_t since_ns; /* 0: it is not in a call */
	const char *name;
	enum kind kind;
	enum mode mode;
	bool fresh;
	uint32_t mount, offset, length;
	pid_t pid;
};

struct race { /* in memory that all processes share */
	const struct mix *mix;
	const char *dirs[MOUNTS_MAX];
	uint32_t mounts;
	uint32_t cache_of[MOUNTS_MAX]; /* the first of the DIRs that is the same mount */
	uint64_t seed, seconds, stuck_s, violations_max;
	uint32_t without, round;
	enum plant plant;
	bool strict, faults, cache_close;
	pid_t id;
	_Atomic uint64_t counts[OPS], violations, excused, lagged;
	struct call calls[RACERS_MAX + 1]; /* the last: of the process that runs the rounds */
	struct model model;
};

struct handle {
	int fd;
	uint8_t *map;
};

struct racer {
	struct race *race;
	struct role role;
	struct call *call;
	uint32_t number, cache;
	uint64_t random;
	struct handle kept[KINDS][MODES], fresh[KINDS][MODES];
	int pipe[2], sink;
	uint32_t unsynced[CELLS]; /* versions put that other mounts need not see yet */
};

struct view { /* one look at a file */
	enum kind kind;
	enum op op;
	uint64_t begun_ns;
	uint32_t offset, length, got;
	uint32_t clock_min, clock_max, size_min, size_max;
	uint32_t extensions_acked;
	bool shrunk, extended; /* meanwhile */
	uint32_t oldest[CELLS];
	uint32_t clock_certain, certain[CELLS]; /* the same bounds, for pages that lag */
	uint64_t words[READ_MAX / WORD];
};

/* pagerace_mixes.c */
extern const struct mix mixes[]; /* ends with one that has no name */
extern const char *const kind_names[KINDS], *const op_names[OPS], *const mode_names[MODES];
extern const char *const plant_names[PLANTS];
uint32_t racer_draw(struct racer *r, uint32_t below);
uint32_t racer_pick(struct racer *r, uint32_t set); /* the number of one of its bits */
void racer_cast(struct racer *r, struct role roles[RACERS_MAX]);

/* pagerace_io.c. A call that fails is a violation and ends the process. */
uint64_t race_now_ns(void);
void racer_init(struct racer *r, struct race *race, uint32_t number, struct role role);
void racer_path(const struct racer *r, const char *name, char path[PAGE]);
void io_begin(struct racer *r, const char *name, uint32_t offset, uint32_t length);
long io_end(struct racer *r, long result);
bool io_planted(struct racer *r, enum plant plant);
void io_stall(struct racer *r);
struct handle *io_handle(struct racer *r, enum kind kind, enum op op);
void io_close(struct racer *r, struct handle handles[KINDS][MODES]);
void io_read(struct racer *r, struct view *v);
uint32_t io_size(struct racer *r, enum kind kind);
void io_put(struct racer *r, enum kind kind, enum op op, uint32_t offset, const uint64_t *words,
	    uint32_t length);
void io_truncate(struct racer *r, uint32_t size);
void io_msync(struct racer *r, enum kind kind);
void io_flush(struct racer *r, enum kind kind); /* fsync or close, of any writable descriptor */
void io_lock(struct racer *r, int fd, int command, short type, uint32_t cell);

/* pagerace_check.c */
void words_make(const struct race *race, enum kind kind, uint32_t place, uint32_t version,
		uint64_t *words, uint32_t length);
void call_print(const struct race *race, uint32_t number, const char *verdict, const char *text);
void violation(struct racer *r, const char *format, ...) __attribute__((format(printf, 2, 3)));
uint32_t model_size(const struct model *m, enum kind kind, uint32_t clock);
void view_begin(struct racer *r, struct view *v);
void view_check(struct racer *r, struct view *v);
uint32_t view_size(struct racer *r, enum kind kind); /* asks for it, and checks it */
void clock_raise(_Atomic uint32_t *clock, uint32_t version);
void stall_note(struct model *m); /* before the slow call counts as ended */
void check_log_order(struct racer *r);

/* pagerace_work.c */
void racer_run(struct racer *r);

#endif
