/* differ makes the same random calls on ext4 and on two mounts, and compares the answers
 * (tests/README.md, "The same calls on ext4"). */
#ifndef PAXFS_TESTS_SYSTEM_PROGRAMS_DIFFER_H
#define PAXFS_TESTS_SYSTEM_PROGRAMS_DIFFER_H

#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

#define SIDES	   2
#define SLOTS	   5 /* descriptors of a side */
#define TOP	   0 /* the slot of the seed's directory */
#define USERS	   4 /* user 0 is root */
#define BYTES_MAX  (4L << 20)
#define PIECES_MAX 1024
#define PATH_SIZE  64
#define OLD_TIME_S 1000000000 /* calls set only earlier times */
#define COUNT(a)   (sizeof(a) / sizeof(*(a)))
#define MUST(fact) ((fact) ? (void)0 : give_up(#fact))

enum trait {
	BY_NAME = 1 << 0, /* `from` may have a path */
	BY_SLOT = 1 << 1, /* `from` may have none */
	TO_NAME = 1 << 2,
	TO_SLOT = 1 << 3,
	OPENS = 1 << 4,	  /* its descriptor replaces the one in the slot of `to` */
	REGULAR = 1 << 5, /* only for regular files */
	ALTERS = 1 << 6,  /* changes the name or the attributes of an inode that exists */
	PAGES = 1 << 7,	  /* uses the kernel's pages without a request */
	RACES = 1 << 8,
	DATA = BY_SLOT | REGULAR,
};

/* constant, name, weight, traits */
#define KINDS(X)                                                                                   \
	X(OPEN, open, 14, BY_NAME | BY_SLOT | OPENS | RACES)                                       \
	X(OPATH, opath, 2, BY_NAME | OPENS)                                                        \
	X(TMPFILE, tmpfile, 1, BY_NAME | BY_SLOT | OPENS)                                          \
	X(BIND, bind, 2, BY_NAME | OPENS)                                                          \
	X(CLOSE, close, 2, BY_SLOT)                                                                \
	X(MKDIR, mkdir, 3, BY_NAME | RACES)                                                        \
	X(MKNOD, mknod, 2, BY_NAME | RACES)                                                        \
	X(SYMLINK, symlink, 2, BY_NAME | TO_NAME | RACES)                                          \
	X(LINK, link, 4, BY_NAME | BY_SLOT | TO_NAME | RACES)                                      \
	X(UNLINK, unlink, 5, BY_NAME | RACES)                                                      \
	X(RMDIR, rmdir, 4, BY_NAME | ALTERS | RACES)                                               \
	X(RENAME, rename, 12, BY_NAME | TO_NAME | ALTERS | RACES)                                  \
	X(STAT, stat, 6, BY_NAME | BY_SLOT)                                                        \
	X(PARENT, parent, 2, BY_SLOT)                                                              \
	X(ACCESS, access, 2, BY_NAME | BY_SLOT)                                                    \
	X(LIST, list, 2, BY_SLOT)                                                                  \
	X(CHMOD, chmod, 4, BY_NAME | BY_SLOT | ALTERS)                                             \
	X(CHOWN, chown, 3, BY_NAME | BY_SLOT | ALTERS)                                             \
	X(UTIMENS, utimens, 4, BY_NAME | BY_SLOT | ALTERS)                                         \
	X(SETACL, setacl, 2, BY_NAME | BY_SLOT | ALTERS)                                           \
	X(SETXATTR, setxattr, 2, BY_NAME | BY_SLOT)                                                \
	X(RMXATTR, rmxattr, 2, BY_NAME | BY_SLOT | ALTERS)                                         \
	X(XATTRS, xattrs, 2, BY_NAME | BY_SLOT)                                                    \
	X(TRUNCATE, truncate, 5, BY_NAME | BY_SLOT)                                                \
	X(READ, read, 10, DATA)                                                                    \
	X(WRITE, write, 12, DATA)                                                                  \
	X(APPEND, append, 4, DATA)                                                                 \
	X(SEEK, seek, 3, DATA)                                                                     \
	X(SPARSE, sparse, 5, DATA)                                                                 \
	X(FALLOCATE, fallocate, 5, DATA)                                                           \
	X(COPY, copy, 10, DATA | TO_SLOT | PAGES)                                                  \
	X(SENDFILE, sendfile, 6, DATA | TO_SLOT | PAGES)                                           \
	X(LOAD, load, 8, DATA | PAGES)                                                             \
	X(STORE, store, 12, DATA | PAGES)                                                          \
	X(UNMAP, unmap, 1, DATA)                                                                   \
	X(SETFL, setfl, 3, DATA)                                                                   \
	X(FSYNC, fsync, 1, BY_SLOT)                                                                \
	X(FLOCK, flock, 4, DATA)                                                                   \
	X(LOCK, lock, 4, DATA)                                                                     \
	X(TREE, tree, 0, BY_SLOT)

#define KIND_CONSTANT(constant, name, weight, traits) constant,
enum kind { KINDS(KIND_CONSTANT) KIND_COUNT };

struct place {
	int slot;
	char path[8]; /* below the slot; never with "..", so no change leaves the seed's directory
		       */
	off_t offset; /* -1: the position of the descriptor */
};

struct call {
	enum kind kind;
	int side, user, flags, pieces;
	struct place from, to;
	mode_t mode;
	size_t len;
	uint32_t salt; /* decides written bytes, owners, times and ACLs */
};

struct slot {
	int fd; /* -1: closed */
	ino_t ino;
	char *map;
};

/* One directory with its descriptors, as two sides see it. */
struct world {
	struct slot slots[SIDES][SLOTS];
	bool hides_file_times, asks_for_directories; /* see differ_rules.c */
};

struct answer {
	long value; /* or -errno */
	bool is_text;
	size_t len;
	char bytes[BYTES_MAX];
};

struct kind_info {
	const char *name;
	unsigned weight, traits;
	long (*run)(struct world *w, const struct call *c, struct answer *a); /* -1 and errno */
};
extern const struct kind_info kinds[KIND_COUNT];

static inline bool call_has(const struct call *c, unsigned traits)
{
	return kinds[c->kind].traits & traits;
}

/* All functions borrow their arguments. */
[[noreturn]] void give_up(const char *fact);

/* differ_calls.c */
unsigned id_of(unsigned user); /* its uid and gid */
void call_run(struct world *w, const struct call *c, struct answer *a);
void slot_close(struct slot *s);
const char *path_below(int fd, const char *path, char out[PATH_SIZE]);

/* differ_looks.c. The looks add text to @a, and return 0, or -1 and errno. */
long look_stat(const struct world *w, int fd, const char *path, int flags, struct answer *a);
long look_xattrs(const char *path, struct answer *a);
long look_list(int fd, struct answer *a);
long look_tree(const struct world *w, int top, const char *path, struct answer *a);
bool answers_equal(const struct answer *disk, const struct answer *mount);
void answers_print(const struct answer *disk, const struct answer *mount);
void call_print(const struct call *c);

/* differ_draw.c */
struct dice {
	uint64_t state;
	uint64_t without; /* a bit for each kind */
	int user;	  /* makes most calls; -1: none does */
	unsigned names;	  /* in a directory */
};
unsigned roll(struct dice *d, unsigned below);
enum kind draw_kind(struct dice *d, unsigned traits);
struct call draw_call(struct dice *d, enum kind kind, int side);

/* differ_rules.c: the manual's exceptions. */
struct slot_notes {
	bool dirty;    /* by a store */
	bool lags;     /* the other side has made calls since the last fstat */
	bool nameless; /* its own side has removed the last name */
	bool appends;  /* it was opened with O_APPEND */
};
struct pair {
	struct world disk, mounts;
	struct slot_notes notes[SIDES][SLOTS];
	bool cache_close, one_side;
	int last_side;
};
bool rules_allow(const struct pair *p, struct call *c); /* may shorten the call */
void rules_before(struct pair *p, const struct call *c);
void rules_after(struct pair *p, const struct call *c, long value);

#endif
