/* Reserves what a view is about to fetch (README.md, "Reservations"). No failure here fails a call. */
#include <dirent.h>

#include "base/u64.h"
#include "fs/pending/pending.h"
#include "fs/rights/rights.h"
#include "fs/view/view_internal.h"
#include "kv/reserve.h"

constexpr uint64_t SILENCE_NS = 1500 * NS_PER_MS; /* it doubles with each try that has given way */
constexpr uint64_t SETTLE_NS = 2 * NS_PER_S; /* a pending write may wait for a younger holder */

/* A waiting move holds the kernel's rename mutex. A program of the view may wait for that mutex, and
 * then the mount hears nothing from it. */
static void give_way(struct env_timer *t)
{
	struct fs_view *v = container_of(t, struct fs_view, reserve.timer);
	uint64_t now_ns = env_mono_ns(v->live->b.env);
	uint64_t silence_ns = SILENCE_NS << u64_min(v->reserve.gave_way, 5);
	uint64_t since_ns = v->live->moves > 0 && v->reserve.calls == 0 && !v->ended
				    ? u64_max(v->live->moves_ns, v->reserve.heard_ns)
				    : now_ns;

	if (now_ns < since_ns + silence_ns) {
		env_timer_set(v->live->b.env, t, since_ns + silence_ns);
		return;
	}
	v->reserve.gave_way++;
	v->reserve.failure = ERR_DEADLOCK;
	view__reserve_end(v);
}

void view__reserve_begin(struct fs_view *v)
{
	const struct fs_view_reserver *by = v->o.reserver;
	struct kv_client *c = v->live->b.client;
	int err = c ? 0 : ERR_LEVEL;

	v->o.reserver = NULL;
	v->reserve.ticket = by->ticket;
	v->reserve.gave_way = by->gave_way;
	if (!err && !by->ticket)
		err = kv_client_ticket(c, &v->reserve.ticket);
	v->reserve.failure = err == ERR_LEVEL ? err : 0;
	if (err)
		return;
	v->reserve.user = (struct fs_user){.cred = by->cred, .group_count = by->group_count};
	if (by->group_count > 0)
		v->reserve.user.groups =
			mem_must_dup(by->groups, by->group_count * sizeof(*by->groups));
	v->reserve.held = kv_reservations_new(c, v->reserve.ticket, by->pid);
	LIST_INSERT_HEAD(&v->live->reservers, v, reserve.link);
	v->reserve.heard_ns = env_mono_ns(v->live->b.env);
	v->reserve.timer.fire = give_way;
	give_way(&v->reserve.timer);
}

void view__reserve_end(struct fs_view *v)
{
	if (!v->reserve.held)
		return;
	LIST_REMOVE(v, reserve.link);
	env_timer_cancel(v->live->b.env, &v->reserve.timer);
	if (kv_reservations_expired(v->reserve.held))
		v->reserve.failure = ERR_TIMEOUT;
	kv_reservations_end(v->reserve.held);
	v->reserve.held = NULL;
}

static bool may_write(struct fs_view *v, fs_ino ino, const struct fs_inode *rec)
{
	struct fs_actor by = {.fs = v->live, .user = &v->reserve.user, .top = FS_ROOT_INO};
	bool may = rec->uid == by.user->cred.uid || fs__may_as_seen(&by, ino, rec, FS_MAY_WRITE) == 0;

	fs__actor_end(&by);
	return may;
}

static struct slice prefix_of(const struct txn_read *read)
{
	bool is_name = key_kind(read->key) == FS_KIND_DENTRY &&
		       (read->kind == TXN_GET || view__is_one_hash(read->key, read->to));

	return slice_of(read->key.p, is_name ? FS_DENTRY_HEAD : FS_KEY_HEAD);
}

/* Zeros: it is absent. */
static struct fs_dentry live_dentry(struct fs_view *v, const struct txn_read *read)
{
	struct fs_dentry d = {0};
	struct fs_op op;

	fs__op_begin(&op, v->live);
	txn_get(&op.m, read->key);
	if (fs__op_read(&op) == 0 && fs__op_value(&op, 0)->status == 0)
		(void)fs__dentry_decode(fs__op_value(&op, 0)->value, &d);
	fs__op_end(&op);
	return d;
}

static bool owns(const struct fs_view *v, const struct fs_inode *rec)
{
	return v->reserve.user.cred.uid == 0 || v->reserve.user.cred.uid == rec->uid;
}

/* Sets `is_alone`. False: the sticky bit of @dir keeps the user from changing those names. */
static bool judge_names(struct fs_view *v, const struct txn_read *read, const struct fs_inode *dir,
			struct kv_reserve_key *k)
{
	struct fs_dentry d = read->kind == TXN_GET ? live_dentry(v, read) : (struct fs_dentry){0};
	bool is_listing = k->prefix.len == FS_KEY_HEAD;
	struct fs_inode rec;

	k->is_alone = is_listing || (d.ino && d.type != DT_DIR); /* path walks share the others */
	if (!(dir->perm & S_ISVTX) || owns(v, dir))
		return true;
	return !is_listing && (!d.ino || (fs__inode_get(v->live, d.ino, &rec) == 0 && owns(v, &rec)));
}

static int reserve(struct fs_view *v, const struct txn_read *read, struct fs_key_parts p)
{
	const struct txn_entry *owner = view__inode(v, p.number);
	struct kv_reserve_key k = {.prefix = prefix_of(read), .hurries = v->fs->moves > 0};
	struct fs_inode rec;
	int err = owner ? fs__inode_decode(owner->base, &rec)
			: fs__inode_get(v->live, p.number, &rec);
	bool may = !err && may_write(v, p.number, &rec);

	if (may && p.kind == FS_KIND_DENTRY)
		may = judge_names(v, read, &rec, &k);
	if (err || v->ended || fiber_interrupted())
		return 0;
	if (!may) {
		view__object(v, p.number)->unwritable = true;
		return 0;
	}
	if (p.kind == FS_KIND_INODE) {
		k.is_alone = rec.type != FS_T_DIR;
		k.mode = k.is_alone ? KV_RESERVE_FILE : KV_RESERVE_DIRECTORY;
	}
	if (k.mode == KV_RESERVE_FILE && v->live->o.cache_close) {
		view__object(v, p.number)->reserved = true;
		view__settle_file(v, p.number);
	}
	return v->reserve.held ? kv_reserve(v->reserve.held, &k) : 0;
}

void view__reserve(struct fs_view *v, const struct txn_read *read)
{
	struct fs_key_parts p = view__parts(read->key);
	struct slice prefix;
	int err;

	if (!v->reserve.held || v->reserve.failure || fs__view_is_fresh(v, p.number) ||
	    (p.kind != FS_KIND_INODE && p.kind != FS_KIND_DENTRY && p.kind != FS_KIND_XATTR))
		return;
	prefix = prefix_of(read);
	if (slice_eq(prefix, fs__key_slice(&v->reserve.last))) /* a creation follows its lookup */
		return;
	err = reserve(v, read, p);
	v->reserve.last.len = 0;
	if (!err && !fiber_interrupted())
		fs__key_bytes(&v->reserve.last, prefix);
	if (v->reserve.held && (err == ERR_LEVEL || err == ERR_LIMIT || err == ERR_ACCESS))
		v->reserve.failure = err;
}

enum fs_view_cause view__cause(const struct fs_view *v, struct slice key)
{
	const struct view_object *x = key.len > 0 ? view__find(v, view__parts(key).number) : NULL;

	if (v->pin)
		return v->met_claim ? FS_VIEW_CLAIMED : FS_VIEW_NO_CAUSE;
	switch (v->reserve.failure) {
	case 0: return x && x->unwritable ? FS_VIEW_UNWRITABLE : FS_VIEW_NO_CAUSE;
	case ERR_TIMEOUT: return FS_VIEW_EXPIRED;
	case ERR_DEADLOCK: return FS_VIEW_GAVE_WAY;
	case ERR_LEVEL: return FS_VIEW_LEVEL;
	default: return FS_VIEW_UNRESERVED;
	}
}

/* ---- the live file system beside them ---- */

bool fs__view_reserves(const struct fs *live, fs_ino ino)
{
	const struct fs_view *v;

	LIST_FOREACH(v, &live->reservers, reserve.link)
		if (view__find(v, ino) && view__find(v, ino)->reserved)
			return true;
	return false;
}

void view__settle_file(struct fs_view *v, fs_ino ino)
{
	if (fs__settle_within(v->live, ino, SETTLE_NS) != 0)
		v->moment.is_due = true;
}

/* A conflict is certain then, and those changes may be waiting for the view's reservations. */
int view__settle_used(struct fs_view *v)
{
	uint64_t last = v->live->pending.last;
	int err = 0;

	while (!err) {
		const struct fs_batch *b = TAILQ_FIRST(&v->live->pending.batches);

		while (b && b->number <= last && !view__inode(v, b->node->ino))
			b = TAILQ_NEXT(b, link);
		if (!b || b->number > last)
			break;
		view__reserve_end(v);
		err = fs__settle(v->live, b->node->ino);
	}
	return err;
}
