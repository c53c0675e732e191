/* Steps as calls of fs.h, in a view or outside. */
#include <inttypes.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/err.h"
#include "tests/sim/workloads/sim_views.h"

/* Two in one block; beyond what a commit deletes itself; in stripes of other groups. */
const uint64_t vsim_cell_offsets[VSIM_CELLS] = {
	0, VSIM_CELL_BYTES, BLOCK_SIZE, 3ull * BLOCK_SIZE, STRIPE_SIZE, 2 * STRIPE_SIZE};

static struct slice name_of(unsigned n)
{
	return fsim__name(NAME_A + n);
}

static void take_object(struct vsim_step *s, const struct fs_attr *a)
{
	s->other = (struct vsim_object){.ino = a->ino, .tag = a->uid, .dir = S_ISDIR(a->mode)};
	vsim_tag_seen(a->uid, a->ino);
}

static int look_up(struct fs *fs, struct vsim_step *s)
{
	struct fs_attr a;
	int err = fs_lookup(fs, s->on.ino, name_of(s->name), &a);

	if (err)
		return err == ERR_NOT_FOUND ? 0 : err;
	take_object(s, &a);
	s->seen[0] = a.uid;
	return 0;
}

static bool take_entry(void *ctx, const struct fs_dirent *d)
{
	struct vsim_step *s = ctx;

	for (unsigned n = 0; n < VSIM_NAMES; n++)
		if (slice_eq(d->name, name_of(n)))
			s->seen[n] = d->ino;
	return true;
}

static int get_attr(struct fs *fs, struct vsim_step *s)
{
	struct fs_attr a;
	int err = fs_getattr(fs, s->on.ino, &a);

	if (err)
		return err;
	s->seen[0] = a.mode & 07777;
	s->seen[1] = a.nlink;
	s->seen[2] = s->on.dir ? a.parent : a.size;
	s->seen[3] = (uint64_t)a.mtime_ns;
	return 0;
}

static int use_cell(struct fs *fs, struct vsim_step *s, struct buf *b)
{
	uint64_t offset = vsim_cell_offsets[s->n];
	struct fs_file *f;
	int err = fs_file_open(fs, s->on.ino, s->kind == VSIM_READ ? FS_O_READ : FS_O_WRITE, &f);

	if (err)
		return err;
	if (s->kind == VSIM_READ) {
		err = fs_read(f, offset, VSIM_CELL_BYTES, b);
		s->seen[0] = b->len;
		s->seen[1] = b->len == VSIM_CELL_BYTES ? be64_get(b->data) : 0;
	} else {
		buf_add_be64(b, s->value);
		err = fs_write(f, offset, buf_slice(b), NULL);
	}
	fs_file_close(f);
	return err;
}

static int use_xattr(struct fs *fs, struct vsim_step *s, struct buf *b)
{
	struct slice name = fsim__xattr_name(s->n);
	int err;

	if (s->kind == VSIM_SETX) {
		buf_add_be64(b, s->value);
		return s->value ? fs_setxattr(fs, s->on.ino, name, buf_slice(b), 0)
				: fs_removexattr(fs, s->on.ino, name);
	}
	err = fs_getxattr(fs, s->on.ino, name, b);
	if (!err)
		s->seen[0] = b->len == sizeof(uint64_t) ? be64_get(b->data) : UINT64_MAX;
	return err == ERR_NO_DATA ? 0 : err;
}

static int list_xattrs(struct fs *fs, struct vsim_step *s, struct buf *b)
{
	int err = fs_listxattr(fs, s->on.ino, b);

	for (size_t at = 0; !err && at < b->len;) {
		struct slice name = slice_str((const char *)b->data + at);

		for (unsigned x = 0; x < VSIM_XATTRS; x++)
			s->seen[x] |= slice_eq(name, fsim__xattr_name(x));
		at += name.len + 1;
	}
	return err;
}

static int make(struct fs *fs, struct vsim_step *s)
{
	struct fs_cred cred = {.uid = s->other.tag};
	struct slice name = name_of(s->name);
	struct fs_attr a;
	int err = s->kind == VSIM_MKDIR
			  ? fs_mkdir(fs, &cred, s->on.ino, name, VSIM_DIR_MODE, &a)
			  : fs_mknod(fs, &cred, s->on.ino, name, S_IFREG | VSIM_FILE_MODE, 0, &a);

	if (!err)
		take_object(s, &a);
	return err;
}

static int call(struct fs *fs, struct vsim_step *s, struct buf *b)
{
	struct fs_attr a = {.mode = (uint32_t)s->value, .mtime_ns = (int64_t)s->value};
	fs_ino ino = s->on.ino;

	switch (s->kind) {
	case VSIM_LOOKUP:
		return look_up(fs, s);
	case VSIM_LIST:
		return fs_readdir(fs, ino, 0, s->n, take_entry, s);
	case VSIM_STAT:
		return get_attr(fs, s);
	case VSIM_READ:
	case VSIM_WRITE:
		return use_cell(fs, s, b);
	case VSIM_GETX:
	case VSIM_SETX:
		return use_xattr(fs, s, b);
	case VSIM_LISTX:
		return list_xattrs(fs, s, b);
	case VSIM_CREATE:
	case VSIM_MKDIR:
		return make(fs, s);
	case VSIM_LINK:
		return fs_link(fs, s->other.ino, ino, name_of(s->name), &a);
	case VSIM_UNLINK:
		return fs_unlink(fs, ino, name_of(s->name));
	case VSIM_RMDIR:
		return fs_rmdir(fs, ino, name_of(s->name));
	case VSIM_RENAME:
		return fs_rename(fs, ino, name_of(s->name), s->other.ino, name_of(s->name2), s->n);
	case VSIM_CHMOD:
		return fs_setattr(fs, ino, FS_SET_MODE, &a, NULL);
	case VSIM_UTIMES:
		return fs_setattr(fs, ino, FS_SET_MTIME, &a, NULL);
	default:
		CHECK(s->kind == VSIM_TRUNCATE);
		a.size = vsim_cell_offsets[s->n];
		return fs_setattr(fs, ino, FS_SET_SIZE, &a, NULL);
	}
}

int vsim_step_run(struct fs *fs, struct vsim_step *s)
{
	struct buf b = BUF_INIT;

	s->err = call(fs, s, &b);
	buf_release(&b);
	if (sim_trace_on)
		sim_note("step: %s", vsim_step_text(s));
	if (s->err == ERR_CORRUPT)
		sim_violation("%s", vsim_step_text(s));
	return s->err;
}

const char *vsim_step_text(const struct vsim_step *s)
{
	static const char *const kinds[] = {
#define X(name) #name,
		VSIM_STEPS(X)
#undef X
	};
	static char text[256];

	snprintf(text, sizeof(text),
		 "%s on %u (inode %" PRIx64 ") name %c other %u name2 %c n %u value %" PRIx64
		 ": %s; seen %" PRIx64 " %" PRIx64 " %" PRIx64 " %" PRIx64,
		 kinds[s->kind], s->on.tag, s->on.ino, 'a' + s->name, s->other.tag, 'a' + s->name2,
		 s->n, s->value, err_text(s->err), s->seen[0], s->seen[1], s->seen[2], s->seen[3]);
	return text;
}
