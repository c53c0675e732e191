/* Mounts with cache=fsync save files, mostly in directories of their own. No call hides the effect
 * of another, so a reader can tell which calls the store has, and needs to know nothing of batches.
 */
#include "base/err.h"
#include "tests/sim/workloads/sim_fsync.h"

#define OWN_DIRS  3u /* of a mount */
#define DIRS	  (FSIM_MOUNTS_MAX * OWN_DIRS)
#define SAVES_MAX 1000u

enum step { CREATE, WRITE, WRITE_FAR, SETXATTR, LINK, RENAME, UNLINK, STEPS };

static struct save {
	uint32_t mount;
	fs_ino from, to;		      /* directories */
	char first[16], second[16], last[16]; /* names: RENAME turns the second one into the last */
	unsigned begun;			      /* a bit for each step */
	size_t events[STEPS];
	fs_ino temporary; /* the file that followed it */
	uint32_t temporary_mount;
} saves[SAVES_MAX];

static uint32_t save_count;
static fs_ino dirs[DIRS];

/* The model expects unknown files in any directory with this name. */
int ysim_make_first(struct fsim_worker *w)
{
	fs_ino dir = fsim__make_dir(w, FS_ROOT_INO, NAME_LOG);

	for (unsigned i = 0; dir && i < fsim_cfg.mounts * OWN_DIRS; i++)
		dirs[i] = dir = fsim__make_dir(w, dir, NAME_LOG);
	return dir ? ysim_sync(w, NULL) : ERR_NOT_FOUND;
}

/* ---- writing ---- */

static uint64_t offset_of(enum step step)
{
	return step == WRITE ? 0 : STRIPE_SIZE;
}

static int call(struct fs *fs, const struct save *s, enum step step, struct fs_file **f)
{
	struct slice first = slice_str(s->first), second = slice_str(s->second);
	struct fs_attr a;

	switch (step) {
	case CREATE:
		return fs_create(fs, &fsim_cred, s->from, first, 0644, FS_O_WRITE | FS_O_EXCL, &a,
				 f);
	case SETXATTR:
		return fs_setxattr(fs, fs_file_ino(*f), fsim__xattr_name(0), first, 0);
	case LINK:
		return fs_link(fs, fs_file_ino(*f), s->from, second, &a);
	case RENAME:
		return fs_rename(fs, s->from, second, s->to, slice_str(s->last), 0);
	case UNLINK:
		return fs_unlink(fs, s->from, first);
	default:
		return fs_write(*f, offset_of(step), first, NULL);
	}
}

static int take_step(struct fsim_worker *w, struct save *s, enum step step, struct fs_file **f)
{
	static const char *const texts[] = {"create", "write",	"far write", "setxattr",
					    "link",   "rename", "unlink"};
	struct prefix_event *e;
	int err;

	s->begun |= 1u << step;
	s->events[step] = ysim_record(s->mount, PREFIX_CHANGE, sim_now(), texts[step]);
	ysim_event(s->mount, s->events[step])->outcome = HISTORY_UNKNOWN;
	fsim__other_begin(w);
	err = call(w->m->fs, s, step, f);
	fsim__other_end(w, err);
	sim_note("fsync: mount %u: %s of %s: %s", s->mount, texts[step], s->first, err_name(err));
	e = ysim_event(s->mount, s->events[step]);
	e->return_ns = sim_now();
	if (!fsim__is_outage(err))
		e->outcome = err ? HISTORY_FAILED : HISTORY_OK;
	/* ERR_STALE: another call has changed the permissions of the directory */
	if (e->outcome == HISTORY_FAILED && err != ERR_STALE && !w->m->dropped)
		sim_violation("%s of %s: %s", texts[step], s->first, err_text(err));
	return err;
}

static fs_ino some_dir(const struct fsim_mount *m)
{
	uint64_t owner = sim_chance(900000) ? m->number - 1 : sim_below(fsim_cfg.mounts);

	return dirs[owner * OWN_DIRS + sim_below(OWN_DIRS)];
}

/* The last mount cannot tell which calls on a deleted file were stored. */
static int call_unrecorded(struct fsim_worker *w, const struct save *s, enum step step,
			   struct fs_file **f)
{
	int err;

	fsim__other_begin(w);
	err = call(w->m->fs, s, step, f);
	fsim__other_end(w, err);
	return err;
}

/* No other mount sees it, so its orphan may go at once. The final fsck finds any remains. */
static void use_temporary(struct fsim_worker *w, struct save *of)
{
	struct save s = {.from = of->from};
	struct fs_file *f = NULL;
	int err;

	snprintf(s.first, sizeof(s.first), "x%u", (unsigned)(of - saves));
	err = call_unrecorded(w, &s, CREATE, &f);
	if (!err) {
		of->temporary = fs_file_ino(f);
		of->temporary_mount = w->m->incarnation;
		err = call_unrecorded(w, &s, WRITE, &f);
	}
	if (f)
		fs_file_close(f);
	if (!err)
		(void)call_unrecorded(w, &s, UNLINK, &f);
}

bool ysim_temporary_may_remain(uint64_t ino)
{
	for (uint32_t i = 0; i < save_count; i++)
		if (saves[i].temporary == ino)
			return fsim__left_hastily(saves[i].temporary_mount);
	return false;
}

void ysim_save(struct fsim_worker *w)
{
	struct save *s = &saves[save_count];
	struct fs_file *f = NULL;

	if (save_count == SAVES_MAX)
		return;
	s->mount = w->m->incarnation;
	s->from = some_dir(w->m);
	s->to = some_dir(w->m);
	snprintf(s->first, sizeof(s->first), "f%u", save_count);
	snprintf(s->second, sizeof(s->second), "s%u", save_count);
	snprintf(s->last, sizeof(s->last), "t%u", save_count++);
	for (enum step step = CREATE; step < STEPS; step++) {
		if (step == WRITE_FAR && sim_chance(800000))
			continue;
		if (take_step(w, s, step, &f) != 0)
			break;
		ysim_pause();
		if (sim_chance(30000))
			(void)ysim_sync(w, f);
	}
	if (f)
		fs_file_close(f);
	if (fsim__goes_on(w->m) && sim_chance(500000))
		use_temporary(w, s);
}

/* ---- reading ---- */

/* The file moves through its names in this order, so one of the lookups finds it. */
static int find(struct fs *fs, const struct save *s, bool has[STEPS], fs_ino *ino)
{
	const char *names[] = {s->first, s->second, s->last};
	bool found[3];

	for (unsigned i = 0; i < 3; i++) {
		struct fs_attr a;
		int err = fs_lookup(fs, i < 2 ? s->from : s->to, slice_str(names[i]), &a);

		if (err && err != ERR_NOT_FOUND)
			return err;
		found[i] = !err;
		*ino = err ? *ino : a.ino;
	}
	has[CREATE] = *ino != 0;
	has[LINK] = found[1] || found[2];
	has[RENAME] = found[2];
	has[UNLINK] = has[CREATE] && !found[0];
	return 0;
}

static int inspect(struct fs *fs, const struct save *s, bool has[STEPS])
{
	struct slice text = slice_str(s->first);
	struct buf b = BUF_INIT;
	struct fs_file *f;
	fs_ino ino = 0;
	int err = find(fs, s, has, &ino);

	if (err || !ino || (err = fs_file_open(fs, ino, FS_O_READ, &f)) != 0)
		return err;
	for (enum step step = WRITE; !err && step <= SETXATTR; step++) {
		buf_reset(&b);
		err = step == SETXATTR ? fs_getxattr(fs, ino, fsim__xattr_name(0), &b)
				       : fs_read(f, offset_of(step), text.len, &b);
		has[step] = !err && slice_eq(buf_slice(&b), text);
	}
	buf_release(&b);
	fs_file_close(f);
	return err == ERR_NO_DATA ? 0 : err;
}

/* At one of the last files of another mount, once its create has returned. */
void ysim_look(struct fsim_worker *w)
{
	uint64_t back = sim_between(1, 3), invoke_ns = sim_now();
	const struct save *s = back <= save_count ? &saves[save_count - back] : NULL;
	bool has[STEPS] = {false};
	int err;

	if (!s || s->mount == w->m->incarnation || !(s->begun >> WRITE & 1))
		return;
	fsim__other_begin(w);
	err = inspect(w->m->fs, s, has);
	fsim__other_end(w, err);
	if (err && !fsim__is_outage(err))
		sim_violation("reading %s: %s", s->first, err_text(err));
	for (enum step step = CREATE; !err && step < STEPS; step++) {
		size_t index;

		if (!(s->begun >> step & 1))
			continue;
		index = ysim_record(s->mount, has[step] ? PREFIX_SEEN : PREFIX_MISSED, invoke_ns,
				    s->first);
		ysim_event(s->mount, index)->change = s->events[step];
	}
}

void ysim_read_all(struct fs *fs)
{
	for (const struct save *s = saves; s < saves + save_count; s++) {
		bool has[STEPS] = {false};
		int err = inspect(fs, s, has);

		if (err)
			sim_violation("the last mount cannot read %s: %s", s->first, err_text(err));
		for (enum step step = CREATE; step < STEPS; step++) {
			if (has[step] && !(s->begun >> step & 1))
				sim_violation("%s shows a call that nobody made", s->first);
			if (has[step])
				ysim_event(s->mount, s->events[step])->stored_ns = 0;
		}
	}
}
