/* The judge excuses no answer. Where the manual names a difference from ext4, these rules leave the
 * call out, or do what the manual tells programs to do. They decide by the disk alone, so a faulty
 * mount cannot excuse itself. Each rule names its page in docs/. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "tests/system/programs/differ.h"

static struct stat on_disk(const struct pair *p, int side, struct place at)
{
	struct stat st;

	if (fstatat(p->disk.slots[side][at.slot].fd, at.path, &st, AT_EMPTY_PATH) != 0)
		return (struct stat){0};
	return st;
}

static int flags_of(const struct pair *p, int side, int slot)
{
	return fcntl(p->disk.slots[side][slot].fd, F_GETFL);
}

/* Bytes of a mapping beyond the end of the file are undefined. */
static bool fit_into(struct call *c, off_t size)
{
	size = size < BYTES_MAX ? size : BYTES_MAX;
	if (size == 0)
		return false;
	c->from.offset %= size;
	if (c->len > (size_t)(size - c->from.offset))
		c->len = size - c->from.offset;
	return true;
}

static bool is_removed_below(const struct pair *p, int side, int slot, ino_t ancestor)
{
	const struct slot *slots = p->disk.slots[side];
	char path[PATH_MAX] = ".", *end = path + 1;
	struct stat st;

	if (fstat(slots[slot].fd, &st) != 0 || st.st_nlink > 0)
		return false;
	while (st.st_ino != ancestor) {
		MUST(end + sizeof("/..") <= path + sizeof(path));
		end = stpcpy(end, "/..");
		if (st.st_ino == slots[TOP].ino || fstatat(slots[slot].fd, path, &st, 0) != 0)
			return false;
	}
	return true;
}

static bool has_direct_mmap(void)
{
	struct utsname u;

	MUST(uname(&u) == 0);
	return strverscmp(u.release, "6.6") >= 0;
}

bool rules_allow(const struct pair *p, struct call *c)
{
	const struct slot *slots = p->disk.slots[c->side];
	struct stat from, to = {0};

	if (slots[c->from.slot].fd < 0 || (!call_has(c, OPENS) && slots[c->to.slot].fd < 0))
		return false;
	from = on_disk(p, c->side, c->from);
	if (call_has(c, TO_NAME | TO_SLOT))
		to = on_disk(p, c->side, c->to);
	if (call_has(c, REGULAR) && !S_ISREG(from.st_mode))
		return false;
	/* cache-rules.md: with cache=close, names and attributes of directories can be 1 s stale. */
	if (p->mounts.asks_for_directories && call_has(c, ALTERS) &&
	    (S_ISDIR(from.st_mode) || S_ISDIR(to.st_mode)))
		return false;
	switch (c->kind) {
	case OPEN: /* Other opens of a FIFO block. A whiteout is a device, and mounts may have
		      nodev. */
		return S_ISFIFO(from.st_mode) ? c->flags & O_RDWR : !S_ISCHR(from.st_mode);
	case LIST:
		return S_ISDIR(from.st_mode);
	case CLOSE:
		return c->from.slot != TOP;
	case PARENT:
		return from.st_ino != slots[TOP].ino;
	case RENAME: /* posix.md: the kernel may not know of the removal. */
		return !is_removed_below(p, c->side, c->to.slot, from.st_ino);
	case FALLOCATE: /* Only a recent ext4 counts a hole behind the end as a change. */
		return !(c->flags & FALLOC_FL_PUNCH_HOLE) || c->from.offset < from.st_size;
	case COPY:
		return S_ISREG(to.st_mode);
	case SENDFILE:
		return S_ISREG(to.st_mode) && from.st_ino != to.st_ino; /* overlap is undefined */
	case LOAD:
	case STORE: /* kernels.md: older kernels cannot map a file that is open with O_APPEND. */
		return (has_direct_mmap() || !p->notes[c->side][c->from.slot].appends) &&
		       fit_into(c, from.st_size);
	default:
		return true;
	}
}

/* page-cache.md: other mounts see a store after msync. cache-rules.md: with cache=close, they see a
 * write after fsync. */
static void publish(struct pair *p, int side)
{
	for (int i = 0; i < SLOTS; i++) {
		const struct slot *s = &p->mounts.slots[side][i];

		if (s->map && p->notes[side][i].dirty)
			MUST(msync(s->map, BYTES_MAX, MS_SYNC) == 0);
		if (p->cache_close && s->fd >= 0 && flags_of(p, side, i) & O_ACCMODE)
			MUST(fsync(s->fd) == 0 || errno == EINVAL); /* a FIFO */
		p->notes[side][i].dirty = false;
		p->notes[side][i].lags = true;
	}
}

static void catch_up(struct pair *p, int side, int slot)
{
	struct stat st;

	if (p->notes[side][slot].lags)
		MUST(fstat(p->mounts.slots[side][slot].fd, &st) == 0);
	p->notes[side][slot].lags = false;
}

void rules_before(struct pair *p, const struct call *c)
{
	if (c->side != p->last_side)
		publish(p, p->last_side);
	p->last_side = c->side;
	/* page-cache.md: pages may show another mount's write late, until a stat.
	 * posix.md: a descriptor may show an older ACL. */
	if (call_has(c, PAGES) || (c->kind == XATTRS && !*c->from.path))
		catch_up(p, c->side, c->from.slot);
	/* page-cache.md: for a descriptor, the kernel knows a new owner only after a stat. */
	if (c->kind == SETFL || (call_has(c, ALTERS | TO_NAME) && !*c->from.path &&
				 on_disk(p, c->side, c->from).st_uid == id_of(c->user)))
		catch_up(p, c->side, c->from.slot);
}

/* posix.md: an inode that another mount has deleted stays only for those who have it open.
 */
static void drop_deleted(struct pair *p, int deleter, int side, int slot)
{
	struct stat st = on_disk(p, side, (struct place){.slot = slot});
	bool is_open =
		(S_ISREG(st.st_mode) || S_ISDIR(st.st_mode)) && !(flags_of(p, side, slot) & O_PATH);
	struct slot_notes *notes = &p->notes[side][slot];

	if (st.st_mode && st.st_nlink == 0 && !notes->nameless && side != deleter && !is_open) {
		slot_close(&p->disk.slots[side][slot]);
		slot_close(&p->mounts.slots[side][slot]);
	}
	notes->nameless = st.st_nlink == 0;
}

void rules_after(struct pair *p, const struct call *c, long value)
{
	int disk = p->disk.slots[c->side][c->from.slot].fd;
	int mount = p->mounts.slots[c->side][c->from.slot].fd;
	struct slot_notes *notes = &p->notes[c->side][c->from.slot];

	/* posix.md: a failed conversion keeps the old lock, which ext4 drops. */
	if (c->kind == FLOCK && value == -EAGAIN)
		MUST(flock(mount, LOCK_UN) == 0);
	if (value < 0)
		return;
	notes->dirty |= c->kind == STORE;
	/* posix.md: the position after an append counts from the end that this mount knew.
	 */
	if (notes->lags &&
	    (c->kind == APPEND || (c->kind == WRITE && fcntl(disk, F_GETFL) & O_APPEND)))
		MUST(lseek(mount, lseek(disk, 0, SEEK_CUR), SEEK_SET) >= 0);
	if (call_has(c, OPENS))
		p->notes[c->side][c->to.slot] = (struct slot_notes){
			.appends = flags_of(p, c->side, c->to.slot) & O_APPEND};
	for (int side = 0; side < SIDES; side++)
		for (int slot = 0; slot < SLOTS; slot++)
			drop_deleted(p, c->side, side, slot);
}
