#include "mount/handover/mount_saved.h"

#include <inttypes.h>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "mount/cache/mount_pages.h"
#include "mount/fence/mount_fence.h"
#include "mount/handover/mount_pause.h"
#include "mount/handover/mount_takeover.h"
#include "mount/mount_calls.h"
#include "mount/views/mount_views.h"

#define CRC_BYTES 4u

static_assert(FS_SAVED_VERSION == 1,
	      "raise MOUNT_SAVED_VERSION, too: a successor checks that first");
static_assert(MOUNT_FILLS == 32 && MOUNT_COPY_SIZE == 4096 && MOUNT_HASH_BLOCK == 32,
	      "the stored format");

/* ---- the mount ---- */

static void carry_root(struct carrier *c, struct mount_root *root)
{
	struct fs_attr *a = &root->last;

	carry_bool(c, &root->old);
	carry_u64(c, &a->ino);
	carry_u32(c, &a->mode);
	carry_u32(c, &a->nlink);
	carry_u32(c, &a->uid);
	carry_u32(c, &a->gid);
	carry_u64(c, &a->size);
	carry_u64(c, &a->blocks);
	carry_i64(c, &a->atime_ns);
	carry_i64(c, &a->mtime_ns);
	carry_i64(c, &a->ctime_ns);
}

/* Nodes would take another instance for a second mount. */
static void carry_mount(struct carrier *c, struct mount *mt)
{
	carry_root(c, &mt->root);
	carry_bool(c, &mt->pages.no_handles);
	carry_u32(c, &mt->views->nonce);
	carry_i64(c, &mt->views->started_s);
	carry_u64(c, &mt->calls->digest.instance);
	carry_u64(c, &mt->calls->started_ns);
}

static bool carry_name(struct carrier *c, struct busy_name *n)
{
	carry_u64(c, &n->ino);
	if (!n->ino)
		return false;
	carry_u64(c, &n->parent);
	carry_bool(c, &n->is_dir);
	carry_text(c, n->name, sizeof(n->name));
	return true;
}

/* A user's mount needs the paths of open files, to write their pages back. */
static void carry_names(struct carrier *c, struct busy *b)
{
	struct busy_name n = {0};

	for (uint32_t i = 0; c->out && i < BUSY_SETS * BUSY_WAYS; i++)
		if (b->names[i / BUSY_WAYS][i % BUSY_WAYS].ino)
			(void)carry_name(c, &b->names[i / BUSY_WAYS][i % BUSY_WAYS]);
	while (carry_name(c, &n))
		busy_learn(b, n.ino, n.parent, n.name, n.is_dir);
}

/* ---- inodes and their pages ---- */

/* A file that is being closed has not noted its stale pages yet. */
void mount__inode_carry(struct carrier *c, struct mount_inode *e)
{
	if (e->pages && e->pages->opens == 0 && e->pages->stale.to != 0)
		e->version = 0;
	carry_u64(c, &e->lookups);
	carry_u64(c, &e->version);
	carry_u64(c, &e->size_min);
	carry_u64(c, &e->size_max);
	carry_i64(c, &e->mtime_ns); /* of a directory: name_hash and settled_s, in its union */
	carry_u32(c, &e->mode);
	carry_u32(c, &e->uid);
	carry_u32(c, &e->gid);
	carry_bool(c, &e->filled);
	carry_bool(c, &e->uncopied);
}

static void carry_range(struct carrier *c, struct mount_range *r)
{
	carry_u64(c, &r->from);
	carry_u64(c, &r->to);
	(void)carry_check(c, r->from <= r->to);
}

static void carry_pages(struct carrier *c, struct mount_pages *p)
{
	carry_bool(c, &p->reads_pages);
	carry_bool(c, &p->atime_due);
	carry_bool(c, &p->lost_privileges);
	carry_u32(c, &p->outsider);
	carry_range(c, &p->stale);
	carry_int(c, &p->cutter);
	carry_int(c, &p->sync_err);
	(void)carry_check(c, p->sync_err <= 0);
	carry_u64(c, &p->fills.count);
	carry_u64(c, &p->fills.at_answer);
	carry_u64(c, &p->fills.at_writer);
	carry_int(c, &p->fills.writer);
	for (uint32_t i = 0; i < MOUNT_FILLS && i < p->fills.count; i++)
		carry_range(c, &p->fills.last[i]);
	mount__threads_carry(c, p);
	if (carry_max(c, p->imposed.armed, 1) && !c->out)
		mount__pages_imposed(p);
}

static void save_block(void *out, uint64_t node, uint64_t index, struct slice bytes)
{
	enc_u64(out, node);
	enc_u64(out, index);
	enc_bytes(out, bytes);
}

static void carry_blocks(struct carrier *c, struct block_cache *blocks, uint32_t size)
{
	uint64_t node;

	if (c->out)
		block_cache_each(blocks, save_block, c->out);
	while ((node = carry_max(c, 0, UINT64_MAX)) != 0) {
		uint64_t index = dec_u64(&c->in);
		struct slice bytes = dec_bytes(&c->in, size);

		if (carry_check(c, bytes.len == size))
			block_cache_put(blocks, node, 0, index, bytes);
	}
}

static void hash_copy(void *hashes, uint64_t node, uint64_t index, struct slice bytes)
{
	mount__hash_set(hashes, node, index, bytes);
}

/* Without its copy or hash, the write-back of a page would fail after other mounts' writes. */
static void carry_copies(struct carrier *c, struct mount *mt, uint64_t version)
{
	struct mount_hashes *h = &mt->hashes;
	struct slice secret = slice_of(h->secret, sizeof(h->secret));

	carry_blocks(c, &mt->copies, MOUNT_COPY_SIZE);
	if (version == 1) {
		if (!c->out)
			block_cache_each(&mt->copies, hash_copy, h);
		return;
	}
	secret = carry_bytes(c, secret);
	if (!c->out && carry_check(c, secret.len == sizeof(h->secret)))
		mount__hashes_init(h, h->blocks.bytes_max, secret.p);
	carry_blocks(c, &h->blocks, MOUNT_HASH_BLOCK * MOUNT_HASH_BYTES);
}

/* ---- handles ---- */

struct fs_file *mount__file_carry(struct carrier *c, struct fs *fs, struct fs_file *f)
{
	struct buf bytes = BUF_INIT;

	if (!c->out) {
		(void)carry_check(c, fs_file_load(fs, dec_bytes(&c->in, UINT32_MAX), &f) == 0);
		return f;
	}
	fs_file_save(f, &bytes);
	c->out->failed |= !buf_ok(&bytes);
	enc_bytes(c->out, buf_slice(&bytes));
	buf_release(&bytes);
	return f;
}

/* NULL: the view of @node has ended, and has closed its files. */
static struct fs *tree_of(struct mount *mt, uint64_t node)
{
	const struct mount_node *n = node < NODE_PRIVATE ? NULL : mount__node_find(mt, node);
	struct mount_snapshot *s = n ? n->view->snapshot : NULL;

	if (node == FUSE_ROOT_ID && mt->cfg->options->snapshot)
		s = mt->views->snapshots.mounted;
	else if (node < NODE_PRIVATE || node == NODE_CHANNEL)
		return mt->fs;
	if (s)
		mount__snapshot_use(s);
	return s ? s->view.fs : NULL;
}

static void carry_handle(struct carrier *c, struct mount_handle *h)
{
	struct mount *mt = c->mount;
	uint64_t node = h->shared->node;
	struct fs *fs = tree_of(mt, node);

	if (!carry_check(c, carry_max(c, h->fh, UINT64_MAX) == h->fh) ||
	    !carry_max(c, h->object && fs, 1) || !carry_check(c, fs != NULL))
		return;
	if (h->shared->kind == HANDOVER_CHANNEL) {
		h->object = mount__channel_carry(c, h->object);
	} else if (h->shared->kind == HANDOVER_DIR) {
		h->object = mount__dir_carry(c, fs, h->object);
	} else {
		h->object = mount__file_carry(c, fs, h->object);
		if (!c->out && fs == mt->fs &&
		    carry_check(c, h->object && fs_file_ino(h->object) == node))
			mount__pages_reopen(mt, node, (int)h->shared->flags);
	}
}

/* The handles tell which files have pages, and for whom. */
static void carry_open_files(struct carrier *c, struct mount *mt)
{
	struct mount_pages *p;
	uint64_t node;

	for (struct mount_handle *h = NULL; (h = mount__handle_next(mt, h)) != NULL;)
		carry_handle(c, h);
	LIST_FOREACH(p, &mt->pages.all, link) {
		if (!c->out || p->opens == 0)
			continue;
		enc_u64(c->out, p->ino);
		carry_pages(c, p);
	}
	while ((node = carry_max(c, 0, NODE_PRIVATE - 1)) != 0) {
		p = mount__pages_of(mt, node);
		if (carry_check(c, p != NULL) && p)
			carry_pages(c, p);
	}
}

/* ---- requests ---- */

static void save_request(struct buf *out, const struct mount_request *r)
{
	enc_u64(out, r->slot + 1);
	enc_bool(out, r->lock_wait || r->waited);
	enc_bytes(out, slice_of(r->buf.mem, r->buf.size));
}

static void load_request(struct carrier *c, uint32_t slot, uint8_t *seen)
{
	const struct fuse_in_header *h = mount__slot_request(c->mount, slot);
	bool waited = dec_bool(&c->in);
	struct slice bytes = dec_bytes(&c->in, h->len);
	struct mount_request *r;

	if (!carry_check(c, !seen[slot]++ && bytes.len == h->len && bytes.len >= sizeof(*h) &&
				    h->unique != 0 && memcmp(bytes.p, h, sizeof(*h)) == 0))
		return;
	r = mount__request_new(c->mount, slot, bytes);
	r->waited = waited;
	TAILQ_INSERT_TAIL(&c->mount->pause.parked, r, link);
}

/* Lock waits come first, as they did from the kernel. A missing request would wait for ever. */
static void carry_requests(struct carrier *c, struct mount *mt)
{
	const struct mount_request *r;
	struct buf seen = BUF_INIT;
	uint64_t slot;

	if (c->out) {
		TAILQ_FOREACH(r, &mt->requests, link)
			save_request(c->out, r);
		TAILQ_FOREACH(r, &mt->pause.parked, link)
			save_request(c->out, r);
		enc_u64(c->out, 0);
		return;
	}
	buf_resize(&seen, mt->slots.count);
	buf_must(&seen);
	while ((slot = dec_u64_max(&c->in, mt->slots.count)) != 0)
		load_request(c, (uint32_t)slot - 1, seen.data);
	for (uint32_t i = 0; i < mt->slots.count; i++)
		(void)carry_check(c, seen.data[i] || mount__slot_request(mt, i)->unique == 0);
	buf_release(&seen);
}

/* ---- the whole ---- */

static void carry_all(struct carrier *c, uint64_t version, struct slice *fs)
{
	struct mount *mt = c->mount;

	*fs = carry_bytes(c, *fs);
	carry_mount(c, mt);
	carry_names(c, &mt->calls->busy);
	mount__snapshots_carry(c);
	mount__inodes_carry(c);
	carry_open_files(c, mt);
	carry_copies(c, mt, version);
	mount__locks_carry(c);
	carry_requests(c, mt);
}

void mount__saved_needs_hashes(struct mount *mt)
{
	mt->state->head->saved_version = MOUNT_SAVED_VERSION;
}

/* Only large folios and pages without copies need the hashes. */
uint64_t mount__saved_version(const struct mount *mt)
{
	bool has_hashes = mt->features.large_folios || mt->state->head->saved_version > 1;

	return has_hashes ? MOUNT_SAVED_VERSION : 1;
}

void mount__save(struct mount *mt, struct slice fs, struct buf *out)
{
	struct carrier c = {.mount = mt, .out = out};

	enc_u64(out, mount__saved_version(mt));
	carry_all(&c, mount__saved_version(mt), &fs);
	buf_add_be32(out, crc32c(0, out->data, out->len));
}

int mount__saved_readable(uint64_t version, struct msg *m)
{
	if (version <= MOUNT_SAVED_VERSION)
		return 0;
	return msg_set(m, ERR_UNSUPPORTED,
		       "the mount saves its state in version %" PRIu64 ", and this program reads up to "
		       "%u: going back needs a remount",
		       version, MOUNT_SAVED_VERSION);
}

int mount__load(struct mount *mt, struct slice saved, struct slice *fs)
{
	size_t len = saved.len > CRC_BYTES ? saved.len - CRC_BYTES : 0;
	struct carrier c = {.mount = mt};
	uint64_t version;
	int err;

	dec_init(&c.in, slice_of(saved.p, len));
	version = dec_u64(&c.in);
	err = mount__saved_readable(version, mt->msg);
	if (err)
		return err;
	*fs = (struct slice){0};
	if (carry_check(&c, version > 0 && be32_get(saved.p + len) == crc32c(0, saved.p, len)))
		carry_all(&c, version, fs);
	return dec_end(&c.in) ? msg_set(mt->msg, ERR_CORRUPT, "the saved state is damaged") : 0;
}

/* The first answer to a watch refreshes its file. */
static void watch_open_files(struct mount *mt)
{
	struct mount_pages *p;

	LIST_FOREACH(p, &mt->pages.all, link)
		mount__keep_soon(p);
	mount__keep_hurry(mt);
}

int mount__resume(struct mount *mt)
{
	struct buf saved = BUF_INIT;
	struct slice fs = {0};
	int err = handover_state_load(mt->state, &saved);

	if (err)
		msg_set(mt->msg, err, "cannot read the saved state: %s", err_text(err));
	if (!err)
		err = mount__load(mt, buf_slice(&saved), &fs);
	if (!err)
		err = fs_saved_check(mt->fs, fs, mt->msg);
	if (!err) {
		handover_state_mark_used(mt->state);
		mount__fence_inherit(mt);
		fs_take_over(mt->fs, fs);
		mount__unpause(mt);
		watch_open_files(mt);
		(void)mount__snapshots_watch(mt); /* the next lookup tries again */
		mount__trim_soon(mt);
	}
	buf_release(&saved);
	return err;
}
