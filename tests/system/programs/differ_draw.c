/* Draws calls, without a look at any file. C leaves the order of operands open, so an expression
 * rolls twice only across `?:`, `&&` or `||`. */
#include <fcntl.h>
#include <sys/file.h>
#include <sys/uio.h>
#include <sys/xattr.h>
#include <stdio.h>

#include "base/random.h"
#include "tests/system/programs/differ.h"

#define PICK(d, ...) ((const int[]){__VA_ARGS__}[roll(d, COUNT(((const int[]){__VA_ARGS__})))])

unsigned roll(struct dice *d, unsigned below)
{
	return splitmix64(&d->state) % below;
}

enum kind draw_kind(struct dice *d, unsigned traits)
{
	for (;;) {
		enum kind kind = roll(d, KIND_COUNT);

		if (roll(d, kinds[OPEN].weight) < kinds[kind].weight &&
		    (kinds[kind].traits & traits) == traits &&
		    (kind == OPEN || !(d->without >> kind & 1)))
			return kind;
	}
}

/* Often at the edge of a page, a block or a request. */
static int draw_size(struct dice *d)
{
	int unit = roll(d, 40) ? PICK(d, 0, 100, 4096, 4096, 32768, 32768) : 1 << 18;
	int size = unit * (int)roll(d, 5);

	size += roll(d, 3) ? PICK(d, 0, 0, 0, 1, -1) : (int)roll(d, 5000);
	return size < 0 ? 0 : size;
}

static struct place draw_place(struct dice *d, bool by_name, bool by_slot)
{
	struct place p = {.slot = (int)roll(d, SLOTS)};

	if (!by_name || (by_slot && roll(d, 3) == 0))
		return p;
	if (roll(d, 3))
		p.slot = TOP;
	for (int i = 0, len = PICK(d, 1, 1, 1, 1, 1, 1, 2, 3, 3, 3, 3, 5); i < len; i++)
		p.path[i] = (char)(i % 2 ? '/' : 'a' + roll(d, d->names));
	return p;
}

static int draw_open_flags(struct dice *d)
{
	int flags = PICK(d, O_RDONLY, O_WRONLY, O_RDWR, O_RDWR);

	flags |= PICK(d, 0, 0, O_CREAT, O_CREAT, O_CREAT, O_CREAT | O_EXCL);
	flags |= PICK(d, 0, 0, 0, 0, O_TRUNC, O_APPEND);
	return flags |
	       (roll(d, 4) ? 0 : PICK(d, O_DIRECT, O_SYNC, O_NOFOLLOW, O_NOATIME, O_APPEND));
}

static int draw_flags(struct dice *d, enum kind kind)
{
	switch (kind) {
	case OPEN:
		return roll(d, 8) ? draw_open_flags(d) : O_DIRECTORY;
	case OPATH:
		return O_PATH | PICK(d, 0, O_NOFOLLOW);
	case TMPFILE:
		return O_TMPFILE | PICK(d, O_RDWR, O_WRONLY, O_RDWR | O_EXCL, O_RDWR | O_APPEND);
	case MKNOD:
		return PICK(d, S_IFREG, S_IFIFO, S_IFSOCK);
	case RENAME:
		return PICK(d, 0, 0, 0, 0, RENAME_NOREPLACE, RENAME_EXCHANGE, RENAME_WHITEOUT);
	case STAT:
	case CHOWN:
	case UTIMENS:
		return PICK(d, 0, AT_SYMLINK_NOFOLLOW);
	case ACCESS:
		return (int)roll(d, 8);
	case SETACL:
		return (int)roll(d, 2); /* 1: the default ACL */
	case SETXATTR:
		return PICK(d, 0, XATTR_CREATE, XATTR_REPLACE);
	case WRITE:
		return roll(d, 10) ? 0 : RWF_DSYNC;
	case APPEND:
		return RWF_APPEND;
	case SEEK:
		return PICK(d, SEEK_SET, SEEK_CUR, SEEK_END);
	case FALLOCATE:
		return roll(d, 2) ? PICK(d, 0, FALLOC_FL_ZERO_RANGE)
				  : FALLOC_FL_KEEP_SIZE |
					    PICK(d, 0, FALLOC_FL_PUNCH_HOLE, FALLOC_FL_ZERO_RANGE);
	case SETFL:
		return PICK(d, 0, O_APPEND, O_DIRECT, O_APPEND | O_DIRECT, O_NOATIME | O_NONBLOCK);
	case FLOCK:
		return PICK(d, LOCK_SH, LOCK_EX, LOCK_EX, LOCK_UN);
	case LOCK:
		return PICK(d, F_RDLCK, F_WRLCK, F_UNLCK);
	default:
		return 0;
	}
}

static mode_t draw_mode(struct dice *d)
{
	mode_t mode = roll(d, 6) ? PICK(d, 0777, 0777, 0777, 0770, 0767, 0755, 0600)
				 : (int)roll(d, 01000);

	return mode | PICK(d, 0, 0, 0, 0, S_ISVTX, S_ISGID, S_ISGID, S_ISUID | S_ISGID);
}

#define IS(constant) (1ull << (constant))

struct call draw_call(struct dice *d, enum kind kind, int side)
{
	const uint64_t is = IS(kind), vectors = IS(READ) | IS(WRITE) | IS(APPEND);
	struct call c = {.kind = kind, .side = side, .flags = draw_flags(d, kind)};
	bool ranged = is & (vectors | IS(FALLOCATE) | IS(LOCK)) || call_has(&c, PAGES);

	if (kind != BIND)
		c.user = d->user >= 0 && roll(d, 4) ? d->user : (int)roll(d, USERS);
	c.from = draw_place(d, call_has(&c, BY_NAME), call_has(&c, BY_SLOT));
	if (call_has(&c, TO_NAME))
		c.to = draw_place(d, true, false);
	if (call_has(&c, TO_SLOT | OPENS))
		c.to.slot = 1 + (int)roll(d, SLOTS - 1);
	if (is & (IS(OPEN) | IS(TMPFILE) | IS(MKDIR) | IS(MKNOD) | IS(CHMOD) | IS(SETACL)))
		c.mode = draw_mode(d);
	if (ranged || is & (IS(TRUNCATE) | IS(SEEK)))
		c.from.offset = is & vectors && roll(d, 3) == 0 ? -1 : draw_size(d);
	for (int tries = 0; ranged && c.len == 0 && tries < 3; tries++)
		c.len = draw_size(d);
	if (kind == COPY)
		c.to.offset = draw_size(d);
	if (is & vectors)
		c.pieces = PICK(d, 1, 1, 1, 2, 7, 64, 300, PIECES_MAX);
	if (is & (IS(WRITE) | IS(APPEND) | IS(STORE) | IS(CHOWN) | IS(UTIMENS) | IS(SETACL) |
		  IS(SETXATTR) | IS(RMXATTR)))
		c.salt = roll(d, 1u << 16);
	return c;
}
