/* Deletes a live tree depth first, a batch of names at a time. */
#include "fs/tree/fs_tree_empty.h"

#include "fs/tree/tree_internal.h"
#include "fs/volume.h"

#define BATCH_MAX 64u

struct level {
	fs_ino dir;
	uint64_t cookie; /* the entries up to it are gone */
};

struct doomed {
	struct emptying *of;
	struct fs_dirent entry;
	char name[FS_NAME_MAX];
};

struct emptying {
	struct tree_crew crew;
	struct level at;
	struct buf above; /* the levels from the top to the parent of `at` */
	fs_ino emptied;	  /* the directory that it has left last */
	uint64_t deleted;
	uint32_t count;
	struct doomed batch[BATCH_MAX]; /* only the last one may be a directory */
};

static bool collect(void *ctx, const struct fs_dirent *d)
{
	struct emptying *e = ctx;
	struct doomed *next = &e->batch[e->count];

	if (fs__name_is_dot(d->name) || d->name.len > FS_NAME_MAX)
		return true;
	next->of = e;
	next->entry = *d;
	next->entry.name = slice_of(memcpy(next->name, d->name.p, d->name.len), d->name.len);
	return ++e->count < BATCH_MAX && d->type != FS_T_DIR;
}

static void delete_entry(void *arg)
{
	struct doomed *d = arg;
	struct emptying *e = d->of;
	int err = e->crew.err;

	if (!err)
		err = (d->entry.type == FS_T_DIR ? fs_rmdir : fs_unlink)(e->crew.fs, e->at.dir,
									 d->entry.name);
	e->deleted += !err;
	(void)tree__fail(&e->crew, err == ERR_NOT_FOUND ? 0 : err, "");
}

/* Mounts of 0.3.0 may have moved @d out of the tree, or another volume into it. */
static int enter(struct emptying *e, const struct fs_dirent *d)
{
	fs_ino dir = d->ino;
	struct kv_volume other;
	struct fs_attr a;
	struct fs_name n;
	int err = fs__name_init(e->crew.fs, e->at.dir, d->name, &n);

	if (err || n.hash != (d->cookie & ~FS_TIE_MASK))
		return ERR_CORRUPT; /* rmdir would miss it, so further names could enter it again */
	err = fs_getattr(e->crew.fs, dir, &a);
	if (err == ERR_STALE)
		e->emptied = dir;
	if (err)
		return err;
	if (a.parent != e->at.dir)
		return ERR_NOT_EMPTY;
	err = fs_volume_get(e->crew.fs, &a, &other);
	if (err != ERR_NO_DATA)
		return err ? err : ERR_CROSS_VOLUME;
	buf_add(&e->above, &e->at, sizeof(e->at));
	buf_must(&e->above);
	e->at = (struct level){.dir = dir};
	return 0;
}

/* Returns false at the top. */
static bool leave(struct emptying *e)
{
	if (e->above.len == 0)
		return false;
	e->emptied = e->at.dir;
	e->above.len -= sizeof(e->at);
	memcpy(&e->at, e->above.data + e->above.len, sizeof(e->at));
	return true;
}

/* The cookie stays before a directory that is entered, so a later batch meets and removes it. */
static void delete_batch(struct emptying *e)
{
	const struct fs_dirent *last = &e->batch[e->count - 1].entry;
	bool descends = last->type == FS_T_DIR && last->ino != e->emptied;

	for (uint32_t i = 0; i < e->count - descends; i++) {
		tree__start(&e->crew, delete_entry, &e->batch[i]);
		e->at.cookie = e->batch[i].entry.cookie;
	}
	fiber_group_join_forwarding(&e->crew.jobs);
	if (descends && !e->crew.err)
		(void)tree__fail(&e->crew, enter(e, last), "");
}

int fs_tree_empty(struct fs *fs, fs_ino top, void (*progress)(void *ctx, uint64_t deleted),
		  void *ctx)
{
	struct emptying *e = mem_must_alloc(sizeof(*e));
	int err;

	tree__crew_init(&e->crew, fs);
	e->crew.changing = true;
	e->at.dir = top;
	while (!e->crew.err) {
		e->count = 0;
		err = fiber_interrupted() ? ERR_INTERRUPTED
					  : fs_readdir(fs, e->at.dir, e->at.cookie, true, collect, e);
		(void)tree__fail(&e->crew, err, "");
		if (e->count > 0)
			delete_batch(e);
		else if (!leave(e))
			break;
		if (progress)
			progress(ctx, e->deleted);
	}
	err = e->crew.err;
	buf_release(&e->above);
	mem_free(e);
	return err;
}
