#include "mount/mount_calls.h"

#include <linux/fuse.h>

#include "base/mem.h"
#include "fs/rights/fs_caller.h"
#include "observe/recording/slow.h"

#define NAME_BEHIND(bytes) .name_at = sizeof(struct fuse_in_header) + (bytes)

static const struct kind {
	const char *name;
	size_t name_at; /* where the request has a name; 0: nowhere */
	bool walks;	/* the kernel asks this of each directory in a path */
	bool nowhere;	/* it is no work of a directory */
} kinds[MOUNT_KINDS] = {
	[0] = {"other", .nowhere = true},
	[FUSE_LOOKUP] = {"lookup", NAME_BEHIND(0), .walks = true},
	[FUSE_FORGET] = {"forget", .nowhere = true},
	[FUSE_GETATTR] = {"getattr", .walks = true},
	[FUSE_SETATTR] = {.name = "setattr"},
	[FUSE_READLINK] = {.name = "readlink"},
	[FUSE_SYMLINK] = {"symlink", NAME_BEHIND(0)},
	[FUSE_MKNOD] = {"mknod", NAME_BEHIND(sizeof(struct fuse_mknod_in))},
	[FUSE_MKDIR] = {"mkdir", NAME_BEHIND(sizeof(struct fuse_mkdir_in))},
	[FUSE_UNLINK] = {"unlink", NAME_BEHIND(0)},
	[FUSE_RMDIR] = {"rmdir", NAME_BEHIND(0)},
	[FUSE_RENAME] = {"rename", NAME_BEHIND(sizeof(struct fuse_rename_in))},
	[FUSE_RENAME2] = {NAME_BEHIND(sizeof(struct fuse_rename2_in))},
	[FUSE_LINK] = {"link", NAME_BEHIND(sizeof(struct fuse_link_in))},
	[FUSE_OPEN] = {.name = "open"},
	[FUSE_READ] = {.name = "read"},
	[FUSE_WRITE] = {.name = "write"},
	[FUSE_STATFS] = {"statfs", .nowhere = true},
	[FUSE_RELEASE] = {.name = "release"},
	[FUSE_FSYNC] = {.name = "fsync"},
	[FUSE_SETXATTR] = {.name = "setxattr"},
	[FUSE_GETXATTR] = {"getxattr", .walks = true},
	[FUSE_LISTXATTR] = {.name = "listxattr"},
	[FUSE_REMOVEXATTR] = {.name = "removexattr"},
	[FUSE_FLUSH] = {.name = "flush"},
	[FUSE_OPENDIR] = {.name = "opendir"},
	[FUSE_READDIR] = {.name = "readdir"},
	[FUSE_RELEASEDIR] = {.name = "releasedir"},
	[FUSE_GETLK] = {.name = "getlk"},
	[FUSE_SETLK] = {.name = "setlk"},
	[FUSE_SETLKW] = {.name = "setlkw"},
	[FUSE_CREATE] = {"create", NAME_BEHIND(sizeof(struct fuse_create_in))},
	[FUSE_FALLOCATE] = {.name = "fallocate"},
	[FUSE_LSEEK] = {.name = "lseek"},
	[FUSE_COPY_FILE_RANGE] = {.name = "copy_file_range"},
};

const char *mount__kind_name(uint32_t kind)
{
	return kinds[kind].name;
}

static const struct fuse_in_header *head_of(const struct mount_request *r)
{
	return r->buf.mem;
}

static uint32_t kind_of(const struct mount_request *r)
{
	uint32_t opcode = head_of(r)->opcode;

	if (opcode == FUSE_RENAME2)
		return FUSE_RENAME;
	if (opcode == FUSE_FSYNCDIR)
		return FUSE_FSYNC;
	if (opcode == FUSE_BATCH_FORGET)
		return FUSE_FORGET;
	return opcode < MOUNT_KINDS && kinds[opcode].name ? opcode : 0;
}

static const char *name_of(const struct mount_request *r)
{
	size_t at = kind_of(r) ? kinds[head_of(r)->opcode].name_at : 0;

	return at ? (const char *)r->buf.mem + at : NULL;
}

static void path_of(struct trace *t, char out[TRACE_PATH_SIZE])
{
	const struct mount_request *r = container_of(t, struct mount_request, trace);

	busy_path(&r->mount->calls->busy, head_of(r)->nodeid, name_of(r), out);
}

void mount__call_begin(struct mount_request *r)
{
	struct tracer *tr = &r->mount->calls->tracer;

	trace_begin(&r->trace, tr, tracer_new_id(tr), kinds[kind_of(r)].name);
	r->trace.path = path_of;
	fiber_set_trace(&r->trace);
}

const char *mount__call_name(void)
{
	return name_of(mount__request());
}

static void note_answer(const struct mount_request *r, uint64_t tag)
{
	struct mount_checked *c = &r->mount->calls->checked;
	const struct fuse_in_header *h = head_of(r);

	if (!r->view && name_of(r))
		mount__checked_note(c, mount__checked_key(c, h->nodeid, name_of(r)), h->pid, tag);
}

void mount__call_missed(void)
{
	note_answer(mount__request(), 0);
}

void mount__call_found(const struct fs_attr *a)
{
	struct mount_request *r = mount__request();

	note_answer(r, fs_caller_tag(a));
	r->found_dir = S_ISDIR(a->mode);
	busy_learn(&r->mount->calls->busy, a->ino, head_of(r)->nodeid, name_of(r), r->found_dir);
}

void mount__call_moved(uint64_t read_bytes, uint64_t written_bytes)
{
	struct mount_request *r = mount__request();

	r->read_bytes = read_bytes;
	r->written_bytes = written_bytes;
}

/* Steps along a path do not count, or the root would always be the busiest. */
static void count_directory(struct busy *b, const struct mount_request *r, const struct digest_load *l)
{
	const struct kind *k = &kinds[kind_of(r)];
	uint64_t dir = head_of(r)->nodeid;
	bool of_dir = k->name_at ? r->found_dir : dir == b->root;

	if (k->nowhere)
		return;
	if (!k->name_at && !of_dir) {
		const struct busy_name *n = busy_find(b, dir);

		of_dir = n && n->is_dir;
		if (!of_dir)
			dir = n ? n->parent : 0;
	}
	if (!k->walks || !of_dir)
		busy_count(b, dir, l);
}

void mount__call_end(struct mount_request *r)
{
	struct mount_calls *c = r->mount->calls;
	struct digest_load l = {1, trace_end(&r->trace), r->read_bytes, r->written_bytes};

	fiber_set_trace(NULL);
	metric_observe(&c->times[kind_of(r)], l.ns);
	c->read_bytes += l.read_bytes;
	c->written_bytes += l.written_bytes;
	digest_load_add(&c->window[kind_of(r)], &l);
	count_directory(&c->busy, r, &l);
}

void mount__calls_new(struct mount *mt)
{
	struct mount_calls *c = mem_must_alloc(sizeof(*c));

	tracer_init(&c->tracer, loop_env(mt->loop), mt->cfg->options->slow_ns);
	c->checked.seed = env_random(c->tracer.env);
	c->tracer.log = slow_log;
	c->started_ns = c->window_ns = env_mono_ns(c->tracer.env);
	mt->calls = c;
}

void mount__calls_free(struct mount *mt)
{
	if (mt->calls)
		tracer_release(&mt->calls->tracer);
	mem_free(mt->calls);
}
