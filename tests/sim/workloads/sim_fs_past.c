/* The file system in a snapshot. fsck finds only garbage there, and the model judges a walk of the whole
 * tree as calls that all began and ended at the snapshot's moment. */
#include "base/err.h"
#include "base/mem.h"
#include "tests/sim/workloads/sim_fs_internal.h"

struct walk {
	struct fs *fs;
	uint64_t at_ns;
	struct buf inodes; /* to be visited: uint64_t */
};

static struct buf calls; /* of all walks: struct fsim_call */

/* Takes @out, which may be NULL. */
static void note(const struct walk *w, struct fsim_call c, struct buf *out)
{
	c.invoke_ns = c.return_ns = w->at_ns;
	c.name = c.name2 = NAME_COUNT;
	if (out) {
		c.out = slice_of(mem_must_dup(out->data, out->len), out->len);
		buf_reset(out);
	}
	buf_add(&calls, &c, sizeof(c));
	buf_must(&calls);
}

static int visit_directory(struct walk *w, uint64_t ino)
{
	struct fsim_call c = {.kind = CALL_READDIR, .dir = ino};
	int err = fs_readdir(w->fs, ino, 0, false, fsim__add_entry, c.listed);

	if (err)
		return err;
	note(w, c, NULL);
	for (unsigned n = 0; n < NAME_COUNT; n++)
		if (c.listed[n])
			buf_add(&w->inodes, &c.listed[n], sizeof(c.listed[n]));
	buf_must(&w->inodes);
	return 0;
}

static int visit_contents(struct walk *w, const struct fs_attr *a, struct buf *b)
{
	bool file = S_ISREG(a->mode);
	int err;

	if (S_ISDIR(a->mode))
		return visit_directory(w, a->ino);
	if (!file && !S_ISLNK(a->mode))
		return 0;
	err = file ? fsim__take_file(w->fs, a->ino, b) : fs_readlink(w->fs, a->ino, b);
	if (!err)
		note(w, (struct fsim_call){.kind = file ? CALL_READ : CALL_READLINK, .ino = a->ino}, b);
	return err;
}

static int visit(struct walk *w, uint64_t ino)
{
	struct fsim_call c = {.kind = CALL_STAT, .ino = ino};
	struct buf b = BUF_INIT;
	int err = fs_getattr(w->fs, ino, &c.attr);

	if (!err) {
		note(w, c, NULL);
		err = visit_contents(w, &c.attr, &b);
	}
	if (!err) {
		c = (struct fsim_call){.kind = CALL_GETXATTR, .ino = ino};
		c.xattr = (unsigned)sim_below(FSIM_X_ACCESS);
		c.err = fs_getxattr(w->fs, ino, fsim__xattr_name(c.xattr), &b);
		err = c.err == ERR_NO_DATA ? 0 : c.err;
	}
	if (!err)
		note(w, c, &b);
	buf_release(&b);
	return err;
}

/* Meta has the list of those who wait for locks, and meta is read as it is now. */
static void report(void *ctx, const char *line)
{
	if (!strstr(line, "is over, but listed"))
		fsim__beside_report(ctx, line);
}

int fsim__read_past(const struct fs_backend *b, uint64_t at_ns)
{
	struct fs_options o = {.read_only = true, .observer = true};
	struct fs_fsck_options check = {.report = report};
	struct walk w = {.at_ns = at_ns};
	struct fs_fsck_result r;
	uint64_t ino = FS_ROOT_INO;
	struct msg m;
	int err = fs_open(b, &o, &w.fs, &m);

	if (err)
		return err;
	err = fs_fsck(w.fs, &check, &r, &m);
	if (!err && !fsim_cfg.views && !fsim_cfg.close)
		err = visit(&w, ino);
	for (size_t at = 0; !err && at < w.inodes.len; at += sizeof(ino)) {
		memcpy(&ino, w.inodes.data + at, sizeof(ino));
		err = visit(&w, ino);
	}
	buf_release(&w.inodes);
	fs_close(w.fs);
	return err;
}

void fsim__judge_past(void)
{
	struct fsim_call c;

	for (size_t at = 0; at < calls.len; at += sizeof(c)) {
		memcpy(&c, calls.data + at, sizeof(c));
		fsim__judge_call(&c);
	}
}
