/* What workers do in the load of sim_close.h: they change and read shared files, one of them under
 * a lock on another file, and they save private files under public names. */
#include "tests/sim/workloads/sim_close.h"

#include <inttypes.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/mem.h"
#include "tests/sim/workloads/sim_fsync.h"

#define GUARDED	    (CSIM_FILES - 1)
#define WORD	    8u
#define CLOCK_NS    (1000 * (int64_t)NS_PER_S) /* earlier times are values, not of a clock */
#define PARTS	    3u			       /* of a saved file */
#define STRIKE_PPM  15000u
#define FAILURE_PPM 20000u

/* Neighbours merge into one extent. The last words lie in another block, and in another stripe. */
static const uint64_t offsets[CSIM_WORDS] = {
	0, 8, 16, 200, BLOCK_SIZE - 4, BLOCK_SIZE + 4, STRIPE_SIZE + 64};

static fs_ino top = FS_ROOT_INO, inos[CSIM_FILES], lock_ino;
static uint64_t last_value = 1;
static struct buf saved; /* uint64_t: the numbers in public names */

/* Mounts that have just made a promise, which the next worker of another mount checks; 0: none. */
static uint32_t has_saved, has_downgraded;

static struct holder { /* of the lock, or the last one */
	uint32_t mount;
	uint64_t granted, held; /* ticks; until the latter, it knew of no loss */
	uint64_t owner;
	bool kept; /* its release has failed */
} holder;

static int ended(struct fsim_worker *w, int err, const char *what)
{
	fsim__other_end(w, err);
	sim_note("close: mount %u: %s: %s", w->m->incarnation, what, err ? err_text(err) : "ok");
	if (err && !fsim__is_outage(err) && err != ERR_IO && err != ERR_WOULD_BLOCK && !w->m->dropped)
		sim_violation("mount %u: %s: %s", w->m->incarnation, what, err_text(err));
	return err;
}

/* Now and then for longer than data may wait. */
static void think(void)
{
	if (sim_chance(400000))
		(void)fiber_sleep(sim_below(sim_chance(50000) ? 1500 * NS_PER_MS : 5 * NS_PER_MS));
}

/* Gives the other mounts time to look, before a close flushes anyway. */
static void linger(const struct fsim_worker *w, uint32_t *promise)
{
	*promise = w->m->incarnation;
	(void)fiber_sleep(sim_below(sim_chance(500000) ? 2 * fsim_cfg.think_max_ns : NS_PER_MS));
}

static void kill_mount(void *ctx)
{
	fsim__kill(ctx);
}

static void evict_mount(void *ctx)
{
	fsim__evict(ctx);
}

/* Random faults seldom meet pending data. */
static void invite(struct fsim_worker *w, void (*fault)(void *ctx))
{
	if (fsim_cfg.strikes && sim_chance(STRIKE_PPM))
		sim_at(sim_now() + sim_below(2) * sim_below(2 * NS_PER_MS), fault, w->m);
}

/* ---- shared files ---- */

static struct csim_handle open_shared(struct fsim_worker *w, unsigned n, unsigned flags)
{
	struct csim_handle h = {.n = n, .mount = w->m->incarnation, .through = !w->m->cache_close};

	fsim__other_begin(w);
	if (ended(w, fs_file_open(w->m->fs, inos[n], flags, &h.file), "open"))
		h.file = NULL;
	h.opened = csim_tick();
	return h;
}

static void sync_shared(struct fsim_worker *w, const struct csim_handle *h, bool closing)
{
	uint64_t invoked = csim_tick();

	fsim__other_begin(w);
	if (!ended(w, closing ? fs_flush(h->file) : fs_fsync(h->file), closing ? "close" : "fsync"))
		csim_synced(h, invoked);
}

/* The last close of a mapping comes without a flush. */
static void close_shared(struct fsim_worker *w, struct csim_handle *h)
{
	if (!h->file)
		return;
	if (sim_chance(900000))
		sync_shared(w, h, true);
	fs_file_close(h->file);
	invite(w, kill_mount);
}

static unsigned any_word(void)
{
	return (unsigned)sim_below(sim_chance(900000) ? CSIM_WORDS - 1 : CSIM_WORDS);
}

static int write_words(const struct csim_handle *h, bool through)
{
	static const struct fs_writer users[] = {{.uid = 1}, {.uid = 2}};
	struct fs_write_how how = {.through = through};
	unsigned first = any_word(), n = 0;
	uint8_t bytes[CSIM_WORDS * WORD];

	do {
		le64_put(bytes + n * WORD, ++last_value);
		csim_change(h, first + n++, last_value);
	} while (first + n < CSIM_WORDS && offsets[first + n] == offsets[first] + n * WORD &&
		 sim_chance(500000));
	csim_change(h, CSIM_MTIME, 0);
	how.writer = sim_chance(200000) ? &users[sim_below(2)] : NULL;
	return fs_write_how(h->file, offsets[first], slice_of(bytes, n * WORD), &how, NULL);
}

static int clear_words(struct fs *fs, const struct csim_handle *h)
{
	struct fs_attr in = {0}, out;
	unsigned first = any_word();
	bool punch = sim_chance(500000);
	int err = 0;

	for (unsigned i = first; i < (punch ? first + 1 : CSIM_WORDS); i++)
		csim_change(h, i, 0);
	csim_change(h, CSIM_MTIME, 0);
	if (punch)
		err = fs_fallocate(h->file, FS_FALLOC_PUNCH_HOLE | FS_FALLOC_KEEP_SIZE,
				   offsets[first], WORD, NULL);
	in.size = offsets[first];
	return err ? err
		   : fs_setattr(fs, inos[h->n], (punch ? 0 : FS_SET_SIZE) | FS_SET_MTIME_NOW, &in,
				&out);
}

static int set_attribute(struct fs *fs, const struct csim_handle *h)
{
	static const unsigned sets[] = {FS_SET_UID, FS_SET_MODE, FS_SET_MTIME};
	unsigned which = (unsigned)sim_below(3);
	uint64_t value = ++last_value & (sets[which] == FS_SET_MODE ? 0777 : UINT32_MAX);
	struct fs_attr in = {.uid = (uint32_t)value, .mtime_ns = (int64_t)value}, out;

	in.mode = value & 0777;
	csim_change(h, CSIM_OWNER + which, value);
	return fs_setattr(fs, inos[h->n], sets[which], &in, &out);
}

static void change(struct fsim_worker *w, const struct csim_handle *handle)
{
	uint64_t since = csim_tick(), n = sim_below(20), invoke_ns = sim_now();
	struct csim_handle copy = *handle, *h = &copy;
	int err;

	h->through |= n == 0; /* O_SYNC */
	fsim__other_begin(w);
	if (n < 15)
		err = ended(w, write_words(h, w->m->cache_fsync ? n == 0 : h->through), "write");
	else if (n < 19)
		err = ended(w, set_attribute(w->m->fs, h), "setattr");
	else
		err = ended(w, clear_words(w->m->fs, h), "truncate or punch");
	if (!err)
		csim_accepted(h, since);
	if (!err && n == 0 && w->m->cache_fsync)
		(void)ysim_record(h->mount, PREFIX_SYNC, invoke_ns, "O_SYNC");
}

static void saw_zeros(const struct csim_handle *h, uint64_t from, uint64_t to, uint64_t invoked)
{
	for (unsigned i = 0; i < CSIM_WORDS; i++)
		if (offsets[i] >= from && offsets[i] < to)
			csim_saw(h, i, 0, invoked);
}

static int read_words(const struct csim_handle *h, unsigned first)
{
	uint64_t invoked = csim_tick(), from = offsets[first];
	struct fs_data d = {0};
	struct buf b = BUF_INIT;
	int err = sim_chance(500000) ? fs_read(h->file, from, 2 * BLOCK_SIZE, &b)
				     : fs_read_cached(h->file, from, 2 * BLOCK_SIZE, false, &d);

	for (uint32_t i = 0; !err && i < d.count; i++)
		buf_add(&b, d.pieces[i].p, d.pieces[i].len);
	for (unsigned i = first; !err && i < CSIM_WORDS && offsets[i] < from + 2 * BLOCK_SIZE;
	     i++) {
		size_t at = offsets[i] - from;

		csim_saw(h, i, at + WORD <= b.len ? le64_get(b.data + at) : 0, invoked);
	}
	buf_release(&d.own);
	buf_release(&b);
	return err;
}

static int read_attributes(struct fs *fs, const struct csim_handle *h)
{
	uint64_t invoked = csim_tick(), how = sim_below(3);
	struct fs_attr a;
	int err = how == 0   ? fs_getattr(fs, inos[h->n], &a)
		  : how == 1 ? fs_stat(fs, inos[h->n], &a)
			     : fs_lookup(fs, top, fsim__name(NAME_A + h->n), &a);

	if (err)
		return err;
	saw_zeros(h, a.size, UINT64_MAX, invoked);
	csim_saw(h, CSIM_OWNER, a.uid, invoked);
	csim_saw(h, CSIM_MODE, a.mode & 0777, invoked);
	csim_saw(h, CSIM_MTIME, a.mtime_ns < CLOCK_NS ? (uint64_t)a.mtime_ns : 0, invoked);
	return 0;
}

static int seek_data(struct fs *fs, const struct csim_handle *h)
{
	uint64_t invoked = csim_tick(), from = offsets[any_word()], to = UINT64_MAX;
	int err = fs_seek(fs, inos[h->n], from, false, &to);

	if (err && err != ERR_NO_DATA)
		return err;
	saw_zeros(h, from, to, invoked);
	return 0;
}

static void look(struct fsim_worker *w, const struct csim_handle *h)
{
	uint64_t n = sim_below(10);

	fsim__other_begin(w);
	if (n < 5)
		ended(w, read_words(h, sim_chance(800000) ? 0 : any_word()), "read");
	else if (n < 9)
		ended(w, read_attributes(w->m->fs, h), "stat");
	else
		ended(w, seek_data(w->m->fs, h), "seek");
}

static void play(struct fsim_worker *w)
{
	struct csim_handle handles[2];

	for (unsigned i = 0; i < 2; i++)
		handles[i] = open_shared(w, (unsigned)sim_below(GUARDED), FS_O_READ | FS_O_WRITE);
	for (uint64_t steps = sim_between(1, 12); steps > 0; steps--, think()) {
		const struct csim_handle *h = &handles[sim_below(2)];
		uint64_t n = sim_below(10);

		if (h->file && n < 6)
			change(w, h);
		else if (h->file && n < 9)
			look(w, h);
		else if (h->file)
			sync_shared(w, h, false);
	}
	for (unsigned i = 0; i < 2; i++)
		close_shared(w, &handles[i]);
}

static void watch(struct fsim_worker *w, unsigned n)
{
	struct csim_handle h = open_shared(w, n, FS_O_READ);

	if (!h.file)
		return;
	for (uint64_t steps = sim_between(1, 4); steps > 0; steps--, think())
		look(w, &h);
	fs_file_close(h.file);
}

/* ---- a lock that guards another file ---- */

static bool is_holder(const struct fsim_worker *w)
{
	return holder.mount == w->m->incarnation && holder.owner == w->id;
}

static bool take_lock(struct fsim_worker *w, struct fs_file *f, const struct fs_lock *l)
{
	uint64_t invoked = csim_tick();
	int err;

	fsim__other_begin(w);
	err = fs_file_lock(f, l, NULL);
	if (ended(w, err, "lock") || w->m->lost)
		return false;
	if (holder.granted > invoked) /* this grant may be older, and void */
		return false;
	if (holder.kept && is_holder(w)) /* the lock has not changed hands */
		return true;
	csim_settled(holder.mount, holder.held);
	holder = (struct holder){w->m->incarnation, csim_tick(), .owner = w->id};
	return true;
}

/* By an unlock, a downgrade, or as close does it. Returns the mode that it asked for. */
static uint8_t give_lock(struct fsim_worker *w, struct fs_file *f, struct fs_lock l)
{
	uint64_t invoked = csim_tick(), how = sim_below(3), invoke_ns = sim_now();
	int err;

	l.mode = how ? FS_LOCK_NONE : FS_LOCK_SHARED;
	fsim__other_begin(w);
	err = how < 2 ? fs_file_lock(f, &l, NULL)
		      : fs_lock_release(w->m->fs, lock_ino, l.kind, l.owner);
	if (!ended(w, err, "unlock") && !w->m->lost)
		csim_settled(w->m->incarnation, invoked);
	if (!err && !w->m->lost && w->m->cache_fsync)
		(void)ysim_record(w->m->incarnation, PREFIX_SYNC, invoke_ns, "unlock");
	return l.mode;
}

static void work_under_lock(struct fsim_worker *w, struct csim_handle *h)
{
	uint64_t granted = holder.granted;

	*h = open_shared(w, GUARDED, FS_O_READ | FS_O_WRITE);
	if (!h->file)
		return;
	fsim__other_begin(w);
	ended(w, read_words(h, 0), "read");
	for (uint64_t steps = sim_between(1, 3); steps > 0; steps--) {
		change(w, h);
		if (holder.granted == granted && !w->m->lost)
			holder.held = csim_tick();
		invite(w, evict_mount);
		think();
	}
}

static void guard(struct fsim_worker *w)
{
	struct fs_lock l = {.kind = FS_LOCK_POSIX,
			    .mode = FS_LOCK_EXCLUSIVE,
			    .end = UINT64_MAX,
			    .owner = w->id};
	struct csim_handle h = {0};
	struct fs_file *f;
	int err;

	if (fs_file_open(w->m->fs, lock_ino, FS_O_READ | FS_O_WRITE, &f) != 0)
		return;
	if (take_lock(w, f, &l)) {
		work_under_lock(w, &h);
		if (give_lock(w, f, l) == FS_LOCK_SHARED)
			linger(w, &has_downgraded);
	}
	fsim__other_begin(w);
	err = fs_lock_release(w->m->fs, lock_ino, l.kind, l.owner);
	if (is_holder(w))
		holder.kept = err == ERR_WOULD_BLOCK;
	ended(w, err, "release");
	fs_file_close(f);
	think();
	close_shared(w, &h);
}

/* ---- saved files: whole, or without their public name ---- */

struct name {
	char text[24];
};

static struct slice name_of(struct name *n, char kind, uint64_t number)
{
	return slice_of(n->text,
			(size_t)snprintf(n->text, sizeof(n->text), "%c%" PRIu64, kind, number));
}

static int write_parts(struct fs_file *f, uint64_t value)
{
	uint8_t word[WORD];
	int err = 0;

	le64_put(word, value);
	for (unsigned i = 0; i < PARTS && !err; i++, think())
		err = fs_write(f, i * WORD, slice_of(word, WORD), NULL);
	return err;
}

static int read_parts(struct fs_file *f, const char *what)
{
	struct buf b = BUF_INIT;
	int err = fs_read(f, 0, BLOCK_SIZE, &b);

	if (!err && (b.len != PARTS * WORD || !le64_get(b.data) ||
		     memcmp(b.data, b.data + WORD, (PARTS - 1) * WORD) != 0))
		sim_violation("%s of inode %" PRIx64 " is not whole: it has %zu bytes", what,
			      fs_file_ino(f), b.len);
	buf_release(&b);
	return err;
}

/* tar and git compare the times from before and after close. */
static int sync_saved(struct fs *fs, struct fs_file *f)
{
	struct fs_attr before, after;
	int err = fs_getattr(fs, fs_file_ino(f), &before);

	err = err ? err : fs_fsync(f);
	err = err ? err : fs_getattr(fs, fs_file_ino(f), &after);
	if (!err && (before.mtime_ns != after.mtime_ns || before.ctime_ns != after.ctime_ns ||
		     before.size != PARTS * WORD || after.size != before.size))
		sim_violation("fsync has changed times or size of inode %" PRIx64, after.ino);
	return err;
}

enum publish { BY_RENAME, BY_REPLACING, BY_LINK, BY_DIRECTORY, BY_NOTHING, PUBLISH_COUNT };

static void note_saved(uint64_t number)
{
	buf_add(&saved, &number, sizeof(number));
	buf_must(&saved);
}

static int publish(struct fs *fs, struct fs_file *f, enum publish how, uint64_t value)
{
	uint64_t number = how == BY_REPLACING ? value % 2 : value;
	struct name a, b;
	struct slice from = name_of(&a, 'n', value), to = name_of(&b, 's', number);
	struct fs_attr attr;
	int err;

	if (how == BY_NOTHING) { /* its data must not outlive it, which fsck would see */
		err = fs_unlink(fs, top, from);
		return err || sim_chance(500000) ? err : fs_fsync(f);
	}
	if (how != BY_DIRECTORY)
		note_saved(number);
	if (how == BY_LINK)
		return fs_link(fs, fs_file_ino(f), top, to, &attr);
	return fs_rename(fs, top, from, top, to, 0);
}

static int save(struct fsim_worker *w)
{
	enum publish how = (enum publish)sim_below(PUBLISH_COUNT);
	struct fs_attr dir = {.ino = top}, a;
	uint64_t value = ++last_value;
	uint32_t failures = w->m->failed_flushes;
	struct fs *fs = w->m->fs;
	struct name n;
	struct slice name = name_of(&n, 'n', value);
	struct fs_file *f;
	int err = how == BY_DIRECTORY ? fs_mkdir(fs, &fsim_cred, top, name, 0755, &dir) : 0;

	err = err ? err : fs_create(fs, &fsim_cred, dir.ino, name, 0644, FS_O_WRITE, &a, &f);
	if (err)
		return err;
	err = write_parts(f, value);
	if (!err && sim_chance(500000))
		err = sync_saved(fs, f);
	err = err ? err : publish(fs, f, how, value);
	if (!err && how == BY_DIRECTORY && w->m->failed_flushes == failures)
		note_saved(value); /* its rename does not report what failed earlier */
	invite(w, kill_mount);
	linger(w, &has_saved);
	fs_file_close(f);
	return err == ERR_STALE && how == BY_NOTHING && w->m->lost ? ERR_SESSION : err;
}

static int check_saved(struct fs *fs, size_t index)
{
	uint64_t number = ((const uint64_t *)(void *)saved.data)[index];
	struct fs_file *f;
	struct fs_attr a;
	struct name n;
	int err = fs_lookup(fs, top, name_of(&n, 's', number), &a);

	if (!err && S_ISDIR(a.mode))
		err = fs_lookup(fs, a.ino, name_of(&n, 'n', number), &a);
	err = err ? err : fs_file_open(fs, a.ino, FS_O_READ, &f);
	if (!err) {
		err = read_parts(f, "a saved file");
		fs_file_close(f);
	}
	return err == ERR_NOT_FOUND || (err == ERR_STALE && number < 2) ? 0 : err;
}

/* ---- the load ---- */

static void on_flush(void *ctx, fs_ino ino, enum fs_flush_event event, int err)
{
	struct fsim_mount *m = ctx;

	sim_fs_stats.close.flushes += event == FS_FLUSH_BEGUN;
	if (event != FS_FLUSH_FAILED)
		return;
	sim_note("close: mount %u has lost changes of %" PRIx64 ": %s", m->incarnation, ino,
		 err_text(err));
	if (err == ERR_CANCELED || err == ERR_INTERRUPTED)
		sim_violation("mount %u has given a flush up", m->incarnation);
	m->failed_flushes++;
	sim_fs_stats.close.failed++;
}

/* Answers come late, so that reads cross flushes. Flushes fail more often than faults make them. */
int csim_exec(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r)
{
	bool fails = m->no_deadline && fsim_cfg.strikes && sim_chance(FAILURE_PPM);
	bool refused = fails && sim_chance(500000);
	int err = refused ? ERR_NOSPACE : txn_exec(x, m, r);

	if (fails || sim_chance(100000))
		(void)fiber_sleep(sim_below(fails ? 200 * NS_PER_MS : 10 * NS_PER_MS));
	return fails && !err ? ERR_OUTCOME : err;
}

/* Mount 1 always has the option, and mount 2 never. */
void csim_options(struct fsim_mount *m, struct fs_backend *b, struct fs_options *o)
{
	m->cache_close = m->number == 1 || (m->number > 2 && sim_chance(700000));
	m->failed_flushes = 0;
	if (sim_chance(900000)) /* simulated disks are so small that all would write through */
		b->space = NULL;
	o->cache_close = m->cache_close;
	o->cache_bytes = 4 * BLOCK_SIZE;
	o->flush_wait_ns = fsim_cfg.timeout_ns;
	o->flushing = on_flush;
	o->session_ctx = m;
}

int csim_make_first(struct fsim_worker *w)
{
	if (fsim_cfg.fsync) /* nobody claims the root */
		top = fsim__make_dir(w, FS_ROOT_INO, NAME_Q);
	if (!top)
		return ERR_NOT_FOUND;
	for (unsigned n = 0; n <= CSIM_FILES; n++) {
		struct slice name = fsim__name(NAME_A + n);
		struct fs_attr a;
		int err = fs_mknod(w->m->fs, &fsim_cred, top, name, S_IFREG, 0, &a);

		if (err == ERR_EXISTS)
			err = fs_lookup(w->m->fs, top, name, &a);
		if (err)
			return err;
		*(n < CSIM_FILES ? &inos[n] : &lock_ino) = a.ino;
	}
	return 0;
}

static bool takes_up(const struct fsim_worker *w, uint32_t *promise)
{
	if (!*promise || *promise == w->m->incarnation)
		return false;
	*promise = 0;
	return true;
}

void csim_call(struct fsim_worker *w)
{
	size_t count = saved.len / sizeof(uint64_t);
	uint64_t n = sim_below(10);

	if (count > 0 && takes_up(w, &has_saved)) {
		fsim__other_begin(w);
		ended(w, check_saved(w->m->fs, count - 1), "read saved");
	} else if (takes_up(w, &has_downgraded)) {
		watch(w, GUARDED);
	} else if (n < 3) {
		play(w);
	} else if (n < 5) {
		watch(w, (unsigned)sim_below(CSIM_FILES));
	} else if (n < 8) {
		guard(w);
	} else {
		fsim__other_begin(w);
		ended(w, save(w), "save");
	}
}

void csim_read_all(struct fsim_mount *m, struct fs *fs)
{
	struct fsim_worker w = {.m = m};
	int err = 0;

	m->fs = fs;
	for (size_t i = 0; !err && i < saved.len / sizeof(uint64_t); i++)
		err = check_saved(fs, i);
	for (unsigned n = 0; !err && n < CSIM_FILES; n++) {
		struct csim_handle h = open_shared(&w, n, FS_O_READ);

		err = h.file ? read_words(&h, 0) : ERR_IO;
		err = err ? err : read_words(&h, CSIM_WORDS - 1);
		err = err ? err : read_attributes(fs, &h);
		if (h.file)
			fs_file_close(h.file);
	}
	if (err)
		sim_violation("the last mount cannot read the files: %s", err_text(err));
}
