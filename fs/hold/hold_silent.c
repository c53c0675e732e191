/* Tells meta's leader that a silent mount keeps needed space (README.md, "Silent mounts"). */
#include "base/volume_id.h"
#include "fs/hold/hold.h"
#include "kv/kv.h"

#define NOTICE_NS (2 * NS_PER_S) /* a notice stays at least so long after its last G record */

/* ---- the mount that may fall silent ---- */

static bool keeps_garbage(const struct fs *fs, uint32_t volume)
{
	if (fs->holds->views || fs->holds->listing || fs->reap.running || fs->reap.taking)
		return true;
	for (const struct fs_node *n = fs->nodes; n && fs->stats.orphans_held; n = n->hh.next)
		if (n->orphan && volume_of(n->ino) == volume)
			return true;
	return false;
}

static int put_notice(struct fs *fs, const struct fs_key *k, uint64_t session)
{
	uint8_t since[FS_HOLD_SIZE];
	struct fs_op op;
	int err;

	le64_put(since, env_wall_ns(fs->b.env));
	fs__op_begin(&op, fs);
	op.session = session;
	txn_put_always(&op.m, fs__key_slice(k), slice_of(since, sizeof(since)));
	err = fs__op_exec_for(&op, TXN_FOR_RECORDS);
	fs__op_end(&op);
	return err;
}

/* The notice of an earlier session goes with that session's other H records. */
static void keep_notice(struct fs *fs, struct fs_task *t)
{
	struct fs_holds *h = fs->holds;
	uint8_t *state = &h->notices[t->arg - VOLUME_FIRST];
	uint64_t stored = 0; /* under this session */
	struct fs_key k;

	while (*state == HOLD_NOTICE_FRESH && !t->stop) {
		uint64_t session = h->session;

		*state = HOLD_NOTICE_AGING;
		fs__key_hold(&k, t->arg << VOLUME_SHIFT, session);
		if (stored != session && put_notice(fs, &k, session) == 0)
			stored = session;
		if (!fs__task_sleep(t, NOTICE_NS))
			break;
		if (*state == HOLD_NOTICE_FRESH || keeps_garbage(fs, (uint32_t)t->arg)) {
			*state = HOLD_NOTICE_FRESH;
			continue;
		}
		stored = 0;
		if (fs__delete_record(fs, &k, TXN_FOR_RECORDS) != 0)
			*state = HOLD_NOTICE_FRESH;
	}
	h->unsure |= t->stop; /* the leaving mount deletes the notice */
	*state = HOLD_NOTICE_NONE;
	fiber_interrupt_clear();
}

void hold__notice(struct fs *fs, uint64_t object)
{
	uint32_t volume = volume_of(object);
	uint8_t *state;

	fs = fs->live ? fs->live : fs;
	if (!volume || !fs->holds->session || !fs->b.client)
		return;
	state = &fs->holds->notices[volume - VOLUME_FIRST];
	if (*state >= HOLD_NOTICE_FRESH ||
	    (kv_client_has_deferral(fs->b.client) && fs__background(fs, keep_notice, volume) == 0))
		*state = HOLD_NOTICE_FRESH;
	else
		*state = HOLD_NOTICE_DORMANT;
}

/* The locks of a view are only in memory. */
void hold__note_locks(struct fs *fs, bool any)
{
	struct kv_client *c = fs->b.client;
	bool had_deferral;

	if (!c || fs->live || !fs->b.session || fs->closing)
		return;
	had_deferral = kv_client_has_deferral(c);
	kv_client_note_locks(c, any);
	if (had_deferral || !kv_client_has_deferral(c))
		return;
	for (uint32_t volume = VOLUME_FIRST; volume < VOLUME_FIRST + VOLUME_IDS; volume++) {
		uint8_t *state = &fs->holds->notices[volume - VOLUME_FIRST];

		if (*state != HOLD_NOTICE_DORMANT)
			continue;
		*state = HOLD_NOTICE_NONE;
		if (keeps_garbage(fs, volume))
			hold__notice(fs, (uint64_t)volume << VOLUME_SHIFT);
	}
}

/* ---- the mount that lacks space ---- */

struct holders {
	uint32_t volume;
	struct hold_list sessions;
};

static bool take_holder(void *ctx, const struct txn_item *it)
{
	struct holders *h = ctx;

	if (it->key.len == FS_KEY_HEAD + 16u &&
	    (!h->volume || volume_of(be64_get(it->key.p + FS_KEY_HEAD)) == h->volume))
		hold__add_once(&h->sessions, be64_get(it->key.p + FS_KEY_HEAD + 8));
	return true;
}

void hold__need_space(struct fs *fs, uint32_t volume)
{
	struct holders h = {.volume = volume};
	struct hold_mounts m = {0};
	int err;

	fs = fs->live ? fs->live : fs;
	err = fs->b.client ? hold__mounts_read(fs, &m) : 0;
	if (!err && m.count > 0)
		err = hold__scan(fs, FS_KIND_HOLD, NULL, true, take_holder, &h);
	for (uint32_t i = 0; !err && i < m.count; i++) {
		bool keeps = !volume && m.v[i].rec.cursor < fs->holds->queue.head;

		for (uint32_t k = 0; !keeps && k < h.sessions.count; k++)
			keeps = h.sessions.v[k] == m.v[i].session;
		if (m.v[i].rec.cleaner && m.v[i].rec.cleaner != FS_CLEANER_OF_TENANT)
			err = kv_client_obstructed_by(fs->b.client, m.v[i].rec.cleaner);
		else if (keeps)
			err = kv_client_obstructed_by(fs->b.client, m.v[i].session);
	}
	hold__release(&h.sessions);
	hold__mounts_release(&m);
}
