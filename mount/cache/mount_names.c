/* With -o cache=fsync the kernel keeps the names of directories for a moment
 * (docs/internals/leases.md, "Names of directories").
 *
 * The mount cannot take a name back. But before the kernel uses one, it needs the parent's
 * attributes, which mount_attrs.c expires before the parent changes. The request for them is the
 * gate: its answer waits until the wrong names in that directory have timed out.
 *
 *            LOOKUP            its thread has run            the timeout has passed
 *     free ---------> GIVEN ----------------------> TIMED --------------------------> free
 */
#include <linux/fuse.h>

#include "base/check.h"
#include "base/mem.h"
#include "mount/mount_internal.h"

#define MOVED_S	   10u	     /* a directory that has moved gets no timeout for so long */
#define DIR_NOTES  32u	     /* in one directory; bounds the work of its gate */
#define RECENT	   1024u

/* A name that the kernel may keep. */
struct note {
	uint64_t serial; /* `asked` of its answer; 0: the slot is free */
	uint64_t end_ns; /* by the kernel's clock; UINT64_MAX while GIVEN */
	fs_ino ino;
	fs_ino parent; /* 0: this mount has removed the name */
	char *name;    /* owned */
	/* After a rename or rmdir, the kernel keeps the old name until that caller has run. */
	fs_ino old_parent; /* or 0 */
	uint64_t mover;	   /* `asked` of that answer; 0: none, or /proc does not show the caller */
	bool verified;	   /* the name was right while the parent had this version and ctime */
	uint64_t version;
	int64_t ctime_ns;
};

struct mount_notes {
	struct note all[MOUNT_NAMES];
	fs_ino recent[RECENT]; /* the last directory that LOOKUP found, by the hash of its name */
	uint32_t top;	       /* the slots from this one on are free */
	uint64_t moves;
	pid_t shown; /* the last thread that /proc has shown */
	uint64_t moved; /* mount_answers.serial when a directory last moved */
};

/* NOLINTBEGIN(bugprone-macro-parentheses): n is the name of a new variable */
#define FOR_EACH_NOTE(n, notes) \
	for (struct note *n = (notes)->all; n < (notes)->all + (notes)->top; n++)
/* NOLINTEND(bugprone-macro-parentheses) */

/* ---- the life of a note ---- */

static pid_t *thread_of(const struct mount *mt, const struct note *n)
{
	return &mt->names.threads[n - mt->names.notes->all];
}

static void end(struct mount *mt, struct note *n)
{
	struct mount_notes *notes = mt->names.notes;

	mem_free(n->name);
	*n = (struct note){0};
	*thread_of(mt, n) = 0;
	while (notes->top > 0 && !notes->all[notes->top - 1].serial)
		notes->top--;
	fiber_cond_broadcast(&mt->answers.progress);
}

void mount__names_taken(struct mount *mt, uint64_t asked)
{
	FOR_EACH_NOTE(n, mt->names.notes) {
		if (n->serial == asked) {
			CHECK(n->end_ns == UINT64_MAX);
			*thread_of(mt, n) = 0;
			n->end_ns = mount__timeout_end_ns(mt);
		}
		if (n->mover != asked)
			continue;
		n->old_parent = n->mover = 0;
		if (!n->parent)
			end(mt, n);
		fiber_cond_broadcast(&mt->answers.progress);
	}
}

bool mount__names_sweep(struct mount *mt)
{
	if (!mt->names.notes)
		return false;
	FOR_EACH_NOTE(n, mt->names.notes) {
		CHECK(n->end_ns != UINT64_MAX || mount__answer_find(mt, *thread_of(mt, n), n->serial));
		if (n->serial && mt->kernel->now_ns() >= n->end_ns)
			end(mt, n);
	}
	return mt->names.notes->top > 0;
}

/* ---- giving names ---- */

static bool keeps_names(const struct mount *mt)
{
	const struct mount_options *o = mt->cfg->options;

	return mount_options_kernel_leases(o) && o->default_permissions && !o->attr_timeout_ns &&
	       !o->entry_timeout_ns && mt->own_proc && !mount__view();
}

/* The name that the present request looks up; NULL if its answer gives the kernel no name. */
static const char *asked_name(fs_ino *parent)
{
	const struct fuse_in_header *h = mount__request()->buf.mem;
	const char *name = (const char *)(h + 1);

	*parent = h->nodeid;
	if (h->opcode != FUSE_LOOKUP || strcmp(name, ".") == 0 || strcmp(name, "..") == 0)
		return NULL;
	return name;
}

static bool is_named(const struct note *n, fs_ino parent, const char *name)
{
	return n->parent == parent && strcmp(n->name, name) == 0;
}

static uint32_t hash_of(fs_ino parent, const char *name)
{
	uint32_t hash = (uint32_t)parent;

	while (*name)
		hash = (hash * 2654435761u) ^ (uint8_t)*name++;
	return hash ? hash : 1;
}

/* A directory has one entry in the kernel. A caller that is late with an earlier answer moves that
 * entry to its own name, where it must not get the timeout of another name. */
static void mark_moved(struct mount *mt, struct mount_inode *e)
{
	mt->names.notes->moved = mt->answers.serial;
	if (e)
		e->settled_s = (uint32_t)(mt->kernel->now_ns() / NS_PER_S) + MOVED_S + 1;
}

static bool is_settled(struct mount *mt, struct mount_inode *e, uint32_t hash)
{
	if (e->name_hash && e->name_hash != hash)
		mark_moved(mt, e);
	e->name_hash = hash;
	mt->names.notes->recent[hash % RECENT] = e->ino;
	if (e->settled_s && mt->kernel->now_ns() / NS_PER_S >= e->settled_s &&
	    mount__answers_taken(mt, mt->names.notes->moved))
		e->settled_s = 0;
	return e->settled_s == 0;
}

/* The present answer, whose end mount__names_taken will learn; NULL if /proc hides its caller. */
static const struct mount_answer *follow_answer(struct mount *mt)
{
	struct mount_answer *a = mount__request()->answer;
	pid_t *shown = &mt->names.notes->shown;

	CHECK(a && a->stage == ANSWER_ASKED && !a->pages);
	if (!a->first.thread || (a->first.thread != *shown && !mt->kernel->shows(a->first.thread)))
		return NULL;
	*shown = a->first.thread;
	a->use = USE_NAME;
	return a;
}

/* A TIMED note of the same name, or a free slot; NULL at a limit. */
static struct note *slot_for(struct mount *mt, fs_ino parent, const char *name, fs_ino ino)
{
	struct mount_notes *notes = mt->names.notes;
	struct note *slot = NULL;
	uint32_t siblings = 0;

	FOR_EACH_NOTE(n, notes) {
		if (n->ino == ino && !*thread_of(mt, n) && is_named(n, parent, name))
			return n;
		siblings += n->parent == parent;
		if (!slot && !n->serial)
			slot = n;
	}
	if (siblings >= DIR_NOTES)
		return NULL;
	return slot || notes->top == MOUNT_NAMES ? slot : &notes->all[notes->top++];
}

uint64_t mount__names_timeout_ns(struct mount *mt, const struct fs_attr *a)
{
	fs_ino parent;
	const char *name = keeps_names(mt) && S_ISDIR(a->mode) ? asked_name(&parent) : NULL;
	struct mount_inode *e = name ? mount__inode_find(mt->inodes, a->ino) : NULL;
	const struct mount_answer *answer;
	struct note *n;

	if (!e || mt->stopping)
		return mt->cfg->options->entry_timeout_ns;
	if (!mt->names.notes)
		mt->names.notes = mem_must_alloc(sizeof(*mt->names.notes));
	if (!is_settled(mt, e, hash_of(parent, name)) || e->lookups < 2 ||
	    !fs_attr_is_stable(mt->fs, a) || !mount__answers_sweep_soon(mt))
		return 0;
	answer = follow_answer(mt);
	n = answer ? slot_for(mt, parent, name, a->ino) : NULL;
	if (!n)
		return 0;
	if (!n->serial)
		*n = (struct note){.ino = a->ino, .parent = parent, .name = mem_must_strdup(name)};
	else /* a gate may wait for this note, which never ends while the name is in use */
		fiber_cond_broadcast(&mt->answers.progress);
	mt->names.given++;
	n->serial = answer->asked;
	n->end_ns = UINT64_MAX;
	*thread_of(mt, n) = answer->first.thread;
	return MOUNT_KEPT_NS;
}

/* ---- the gate ---- */

struct deadline {
	struct env_timer timer;
	struct fiber *fiber;
	bool reached;
};

static void deadline_fires(struct env_timer *t)
{
	struct deadline *d = container_of(t, struct deadline, timer);

	d->reached = true;
	fiber_interrupt(d->fiber);
}

/* The named directory may lie in a silent group or under a dead mount's claim, which must not hold
 * its parent up. */
static bool look_up_briefly(struct mount *mt, const struct note *n)
{
	struct env *env = loop_env(mt->loop);
	struct deadline d = {.timer = {.fire = deadline_fires}, .fiber = fiber_self()};
	char name[FS_NAME_MAX + 1];
	fs_ino ino = n->ino;
	struct fs_attr a;
	int err;

	memcpy(name, n->name, strlen(n->name) + 1);
	env_timer_set(env, &d.timer, env_mono_ns(env) + MOUNT_KEPT_NS);
	err = fs_lookup(mt->fs, n->parent, slice_str(name), &a);
	env_timer_cancel(env, &d.timer);
	if (d.reached)
		fiber_interrupt_clear();
	return !err && a.ino == ino;
}

static bool is_right(struct mount *mt, struct note *n, const struct fs_attr *dir)
{
	uint64_t serial = n->serial, moves = mt->names.notes->moves;

	if (dir->ino == mt->top && mt->root.old)
		return false;
	if (n->verified && n->version == dir->data_version && n->ctime_ns == dir->ctime_ns)
		return true;
	if (!look_up_briefly(mt, n))
		return false;
	if (n->serial == serial && moves == mt->names.notes->moves) {
		n->verified = true;
		n->version = dir->data_version;
		n->ctime_ns = dir->ctime_ns;
	}
	return true;
}

/* A note with a new serial was right after this request began. */
static int pass_note(struct mount *mt, struct note *n, const struct fs_attr *dir)
{
	uint64_t serial = n->serial;
	bool wrong = n->parent == dir->ino && !is_right(mt, n, dir);
	int err = 0;

	mt->names.waits += wrong;
	while (!err && ((wrong && n->serial == serial) || n->old_parent == dir->ino))
		err = mount__answers_await(mt);
	return err;
}

static bool has_other_name(const struct mount *mt, fs_ino ino)
{
	fs_ino parent;
	const char *name = asked_name(&parent);

	if (!name)
		return false;
	FOR_EACH_NOTE(n, mt->names.notes) {
		if (n->ino == ino && !is_named(n, parent, name))
			return true;
	}
	return false;
}

int mount__names_gate(struct mount *mt, const struct fs_attr *a)
{
	struct mount_notes *notes = mt->names.notes;
	uint64_t moves;
	int err = 0;

	if (!notes || !S_ISDIR(a->mode) || mount__view())
		return 0;
	do {
		moves = notes->moves;
		FOR_EACH_NOTE(n, notes) {
			if (!err && (n->parent == a->ino || n->old_parent == a->ino) &&
			    mt->kernel->now_ns() < n->end_ns)
				err = pass_note(mt, n, a);
		}
		while (!err && has_other_name(mt, a->ino)) {
			mark_moved(mt, mount__inode_find(mt->inodes, a->ino));
			err = mount__answers_await(mt);
		}
	} while (!err && moves != notes->moves);
	return err;
}

/* ---- this mount's own changes ---- */

/* The caller holds the parent's lock, so an earlier move of the note is over. */
static void move(struct mount *mt, struct note *n, struct mount_name to)
{
	const struct mount_answer *answer = follow_answer(mt);

	n->old_parent = n->parent;
	n->mover = answer ? answer->asked : 0;
	n->parent = to.parent;
	n->verified = false;
	mt->names.notes->moves++;
	if (!to.parent)
		return;
	mem_free(n->name);
	n->name = mem_must_strdup(to.name);
	mount__attrs_expire(mt, to.parent); /* its gate has not seen the note */
}

static void mark_named(struct mount *mt, struct mount_name at)
{
	uint32_t hash = hash_of(at.parent, at.name);
	struct mount_inode *e = mount__inode_find(mt->inodes, mt->names.notes->recent[hash % RECENT]);

	if (e && e->name_hash == hash)
		mark_moved(mt, e);
}

void mount__names_moved(struct mount *mt, struct mount_name from, struct mount_name to, bool exchange)
{
	if (!mt->names.notes || mount__view())
		return;
	mark_named(mt, from);
	if (exchange)
		mark_named(mt, to);
	FOR_EACH_NOTE(n, mt->names.notes) {
		if (is_named(n, from.parent, from.name))
			move(mt, n, to);
		else if (to.parent && is_named(n, to.parent, to.name))
			move(mt, n, exchange ? from : (struct mount_name){0});
	}
}

void mount__names_free(struct mount *mt)
{
	struct mount_notes *notes = mt->names.notes;

	if (!notes)
		return;
	FOR_EACH_NOTE(n, notes) {
		mem_free(n->name);
	}
	mem_free(notes);
	mt->names.notes = NULL;
}
