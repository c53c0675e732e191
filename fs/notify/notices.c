/* A writer tells subscribers that a file is still open, or closed (README.md, "Closes"). */
#include "fs/notify/notices.h"

#include "fs/notify/fs_tracker.h"
#include "kv/feed.h"

#define GATHER_NS (10 * NS_PER_MS)
#define REPEAT_NS (10 * NS_PER_S)
#define QUEUE_MAX (4u << 20) /* bytes; without its notice, a file counts as closed later */

static bool has_subscribers(const struct fs *fs)
{
	return fs->b.client && !fs->view && kv_client_has_subscribers(fs->b.client);
}

static void add(struct buf *notices, enum kv_hint_kind kind, fs_ino ino)
{
	struct fs_key k;

	fs__key_inode(&k, ino);
	if (notices->len < QUEUE_MAX)
		kv_hint_encode(notices, kind, fs__key_slice(&k));
}

/* Releases @notices. */
static void send_all(struct fs *fs, struct buf *notices)
{
	enum kv_hint_kind kind;
	struct slice key;
	struct dec d;

	dec_init(&d, buf_slice(notices));
	while (buf_ok(notices) && !fs->abandoned && dec_rest(&d).len > 0) {
		struct slice part = dec_rest(&d);

		for (uint32_t i = 0; i < KV_FEED_NOTICES_MAX && kv_hint_next(&d, &kind, &key); i++)
			continue;
		part.len -= dec_rest(&d).len;
		kv_client_notify(fs->b.client, part);
	}
	buf_release(notices);
}

/* ---- closes ---- */

/* A subscriber reads the stored state, so the notice waits for the batches of earlier calls. */
static void closer_main(struct fs *fs, struct fs_task *t)
{
	bool awake = true;

	while (fs->notify.closes.len > 0) {
		struct buf notices = BUF_INIT;
		struct fs_stats first, now;

		buf_move(&notices, &fs->notify.closes);
		fs_stats_get(fs, &first);
		for (now = first; awake && now.batch_done < first.batch_last; fs_stats_get(fs, &now))
			awake = fs__task_sleep(t, GATHER_NS);
		send_all(fs, &notices);
		awake = awake && fs__task_sleep(t, GATHER_NS);
	}
	fs->notify.has_closer = false;
}

static void queue(struct fs *fs, enum kv_hint_kind kind, fs_ino ino)
{
	if (!has_subscribers(fs))
		return;
	if (!fs->notify.has_closer)
		fs->notify.has_closer = fs__background(fs, closer_main, 0) == 0;
	if (fs->notify.has_closer)
		add(&fs->notify.closes, kind, ino);
}

void fs__notice_closed(struct fs *fs, fs_ino ino)
{
	queue(fs, KV_HINT_CLOSED, ino);
}

void fs__notice_done(struct fs *fs, fs_ino ino)
{
	queue(fs, KV_HINT_DONE, ino);
}

void fs__notice_commit(struct fs *fs, const struct txn_mini *m)
{
	struct fs_key_parts k;
	fs_ino last = 0;

	for (uint32_t i = 0; i < m->mut_count && has_subscribers(fs); i++) {
		if (key_kind(m->muts[i].key) != FS_KIND_INODE || m->muts[i].kind == TXN_DELETE ||
		    !fs__key_parse(m->muts[i].key, &k) || k.number == last)
			continue;
		last = k.number;
		queue(fs, KV_HINT_DONE, last);
	}
}

/* ---- open files ---- */

static void tell_open_files(struct fs *fs)
{
	struct buf notices = BUF_INIT;
	const struct fs_file *f;

	LIST_FOREACH(f, &fs->files, link)
		if (f->flags & FS_O_WRITE)
			add(&notices, KV_HINT_OPEN, f->node->ino);
	send_all(fs, &notices);
}

/* With an argument, it first asks whether there are subscribers. */
static void repeater_main(struct fs *fs, struct fs_task *t)
{
	if (t->arg)
		tell_open_files(fs);
	while (fs__task_sleep(t, REPEAT_NS) && fs->writers > 0 && has_subscribers(fs))
		tell_open_files(fs);
	fs->notify.has_repeater = false;
}

void fs__notice_writers(struct fs *fs)
{
	if (fs->writers > 0 && !fs->notify.has_repeater && has_subscribers(fs))
		fs->notify.has_repeater = fs__background(fs, repeater_main, false) == 0;
}

void fs_notices_resume(struct fs *fs)
{
	if (fs->writers > 0 && !fs->notify.has_repeater)
		fs->notify.has_repeater = fs__background(fs, repeater_main, true) == 0;
}
