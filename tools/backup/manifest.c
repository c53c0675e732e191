/* The manifest: its records and its trailer (README.md has the format). */
#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/codec.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/u64.h"
#include "tools/backup/backup_internal.h"

#define MAGIC	      "paxfs backup"
#define MAGIC_LEN     12u
#define AT_TAR_MAGIC  257u
#define HEAD_SIZE_MAX (256u + BACKUP_PATH_SIZE)
#define FILE_SIZE_MAX (1ull << 53)
#define NOT_ITS_OWN   "it is cut short, and ends with a manifest that is not its own"

enum { /* offsets in the trailer */
       AT_MANIFEST = 0,
       AT_RECORDS_LEN = 8,
       AT_ARCHIVE_CRC = 16,
       AT_FIRST_BLOCKS = 20,
       AT_DATA_CRC = 24,
       AT_MAGIC = 28,
       AT_FORMAT = 40,
       AT_MANIFEST_CRC = 44,
};

/* ---- writing ---- */

uint64_t backup__run_bytes(const struct fs_tree_run *runs, uint32_t count)
{
	uint64_t sum = 0;

	for (uint32_t i = 0; i < count; i++)
		sum += runs[i].len;
	return sum;
}

uint64_t backup__data_bytes(const struct fs_tree_entry *e)
{
	return backup__run_bytes(e->runs, e->run_count);
}

static size_t begin_record(struct buf *b)
{
	buf_add_be32(b, 0);
	return b->len;
}

static void end_record(struct buf *b, size_t from)
{
	b->failed = b->failed || b->len - from > UINT32_MAX;
	if (buf_ok(b))
		be32_put(b->data + from - 4, (uint32_t)(b->len - from));
}

void backup__put_head(struct buf *b, uint32_t format, const struct backup_head *h)
{
	const uint64_t numbers[] = {h->cluster_number, h->time_ns, h->id,    h->base,
				    h->sequence,       h->entries, h->bytes, h->stored_files,
				    h->stored_bytes};
	size_t from = begin_record(b);

	enc_bytes(b, slice_of(h->store, sizeof(h->store)));
	for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
		enc_u64(b, numbers[i]);
	if (format >= 2)
		enc_str(b, h->path);
	if (format >= BACKUP_FORMAT_OMITS)
		enc_u64(b, h->omissions);
	if (format >= BACKUP_FORMAT_LAYERS) {
		enc_u64(b, h->snapshot);
		enc_u64(b, h->stamp);
	}
	end_record(b, from);
}

static void put_layer(struct buf *b, uint32_t format, const struct backup_layer *l)
{
	enc_u64(b, l->place.sequence);
	enc_u64(b, l->place.offset);
	if (format >= 2) {
		enc_bool(b, l->place.has_crc);
		enc_u64(b, l->place.crc);
	}
	enc_u64(b, l->run_count);
	for (uint32_t i = 0; i < l->run_count; i++) {
		enc_u64(b, l->runs[i].offset);
		enc_u64(b, l->runs[i].len);
	}
}

static void put_inode(struct buf *b, uint32_t format, const struct fs_tree_entry *e,
		      const struct backup_contents *c)
{
	const struct fs_attr *a = &e->attr;

	enc_u64(b, a->nlink);
	enc_u64(b, a->uid);
	enc_u64(b, a->gid);
	enc_u64(b, a->rdev);
	enc_u64(b, a->size);
	enc_i64(b, a->atime_ns);
	enc_i64(b, a->mtime_ns);
	enc_bytes(b, e->target);
	enc_u64(b, e->xattr_count);
	for (uint32_t i = 0; i < e->xattr_count; i++) {
		enc_bytes(b, e->xattrs[i].name);
		enc_bytes(b, e->xattrs[i].value);
	}
	if (!S_ISREG(a->mode))
		return;
	enc_u64(b, a->data_id);
	enc_u64(b, a->data_version);
	put_layer(b, format, &(struct backup_layer){c->place, e->runs, e->run_count});
	CHECK(format >= BACKUP_FORMAT_LAYERS || c->layer_count == 0);
	if (format >= BACKUP_FORMAT_LAYERS)
		enc_u64(b, c->layer_count);
	for (uint32_t i = 0; i < c->layer_count; i++)
		put_layer(b, format, &c->layers[i]);
}

void backup__put_entry(struct buf *b, uint32_t format, const struct fs_tree_entry *e,
		       const struct backup_contents *c)
{
	size_t from = begin_record(b);

	enc_u64(b, e->depth);
	enc_bytes(b, e->name);
	enc_u64(b, e->attr.ino);
	enc_u64(b, e->attr.mode);
	enc_bool(b, e->link != NULL);
	if (!e->link)
		put_inode(b, format, e, c);
	end_record(b, from);
}

void backup__put_omission(struct buf *b, const struct backup_omission *o)
{
	size_t from = begin_record(b);

	enc_u64(b, 0);
	enc_u64(b, o->why);
	enc_u64(b, o->depth);
	enc_bytes(b, o->name);
	end_record(b, from);
}

uint64_t backup__manifest_size(uint64_t records_len)
{
	return (records_len + BACKUP_TRAILER_SIZE + BACKUP_TAR_BLOCK - 1) / BACKUP_TAR_BLOCK *
	       BACKUP_TAR_BLOCK;
}

void backup__put_trailer(struct buf *b, const struct backup_trailer *t)
{
	size_t len = backup__manifest_size(t->records_len) - t->records_len;
	uint8_t *p;

	buf_add_zeros(b, len);
	if (!buf_ok(b))
		return;
	p = b->data + b->len - BACKUP_TRAILER_SIZE;
	be64_put(p + AT_MANIFEST, t->manifest_at);
	be64_put(p + AT_RECORDS_LEN, t->records_len);
	be32_put(p + AT_ARCHIVE_CRC, t->archive_crc);
	be32_put(p + AT_FIRST_BLOCKS, t->first_blocks);
	be32_put(p + AT_DATA_CRC, t->data_crc);
	/* NOLINTNEXTLINE(*not-null-terminated-result): the format has no NUL there */
	memcpy(p + AT_MAGIC, MAGIC, MAGIC_LEN);
	be32_put(p + AT_FORMAT, t->format);
	be32_put(p + AT_MANIFEST_CRC, crc32c(t->manifest_crc, b->data + b->len - len, len - 4));
}

/* ---- finding it ---- */

static int damaged(const struct backup_file *f, const char *what, struct msg *m)
{
	return msg_set(m, ERR_CORRUPT, "%s is damaged: %s", f->name, what);
}

bool backup__is_tar_header(const uint8_t *block)
{
	return memcmp(block + AT_TAR_MAGIC, "ustar", 6) == 0;
}

bool backup__is_manifest(const uint8_t *block)
{
	uint8_t store[KV_CLUSTER_ID_SIZE];
	struct dec d;

	dec_init(&d, slice_of(block + 4, BACKUP_TAR_BLOCK - 4));
	dec_exactly(&d, store, sizeof(store));
	return !d.err && be32_get(block) <= HEAD_SIZE_MAX;
}

static off_t plain_size(const struct backup_file *f)
{
	return f->frames ? (off_t)compression__size(f->frames) : lseek(f->fd, 0, SEEK_END);
}

static ssize_t read_plain(const struct backup_file *f, void *out, size_t len, uint64_t at)
{
	return f->frames ? (ssize_t)compression__read(f->frames, out, len, at)
			 : pread(f->fd, out, len, (off_t)at);
}

int backup__read(const struct backup_file *f, uint64_t at, size_t len, struct buf *out, struct msg *m)
{
	buf_reset(out);
	if (buf_reserve(out, len))
		return msg_set(m, ERR_NOMEM, "%s: %s", f->name, err_text(ERR_NOMEM));
	while (out->len < len) {
		ssize_t n = read_plain(f, out->data + out->len, len - out->len, at + out->len);

		if (n == 0)
			return damaged(f, "it has become shorter", m);
		if (n < 0 && errno != EINTR)
			return msg_set(m, ERR_IO, "cannot read %s: %s", f->name, strerror(errno));
		out->len += n > 0 ? (size_t)n : 0;
	}
	return 0;
}

int backup__crc(const struct backup_file *f, uint64_t at, uint64_t end, struct backup_progress *p,
		uint32_t *crc, struct msg *m)
{
	struct buf b = BUF_INIT;
	int err = 0;

	for (; !err && at < end; at += b.len) {
		err = backup__read(f, at, u64_min(end - at, BACKUP_CHUNK), &b, m);
		*crc = crc32c(*crc, b.data, b.len);
		if (!err)
			err = backup__tick(p, 0, b.len, m);
	}
	buf_release(&b);
	return err;
}

static int no_trailer(const struct backup_file *f, struct buf *b, struct msg *m)
{
	static const char *const packers[] = {"\x1f\x8b", "\x28\xb5\x2f\xfd", "\3757zXZ", "BZh"};

	if (backup__read(f, 0, u64_min(f->size, 8), b, m))
		buf_reset(b);
	for (size_t i = 0; i < sizeof(packers) / sizeof(packers[0]); i++)
		if (slice_has_prefix(buf_slice(b), slice_str(packers[i])))
			return msg_set(m, ERR_CORRUPT, "%s is compressed: decompress it first", f->name);
	return msg_set(m, ERR_CORRUPT,
		       "%s does not end with a manifest: it is cut short, damaged, or not a backup of "
		       "paxfs", f->name);
}

/* Leaves it at the front of @b, and says where it ends. */
static int find_trailer(struct backup_file *f, struct buf *b, uint64_t *end, struct msg *m)
{
	static const uint8_t zeros[BACKUP_TAR_END];

	for (size_t behind = 0; behind <= BACKUP_TAR_END; behind += BACKUP_TAR_END) {
		size_t len = BACKUP_TRAILER_SIZE + behind;
		int err;

		if (f->size < BACKUP_TAR_BLOCK + behind)
			break;
		err = backup__read(f, f->size - len, len, b, m);
		if (err)
			return err;
		f->bare = behind == 0;
		*end = f->size - behind;
		if (memcmp(b->data + AT_MAGIC, MAGIC, MAGIC_LEN) == 0 &&
		    memcmp(b->data + BACKUP_TRAILER_SIZE, zeros, behind) == 0)
			return 0;
	}
	return no_trailer(f, b, m);
}

static uint64_t first_copy_size(const uint8_t *trailer)
{
	return (uint64_t)be32_get(trailer + AT_FIRST_BLOCKS) * BACKUP_TAR_BLOCK;
}

static int check_trailer(struct backup_file *f, const uint8_t *t, uint64_t end,
			 struct backup_progress *p, struct msg *m)
{
	uint64_t len = be64_get(t + AT_RECORDS_LEN);
	uint32_t crc = 0;
	int err;

	f->format = be32_get(t + AT_FORMAT);
	if (f->format == 0 || f->format > BACKUP_FORMAT_LAYERS)
		return msg_set(m, ERR_UNSUPPORTED,
			       "%s has format %u: it needs a newer paxfs, or is damaged", f->name,
			       f->format);
	if (len > end || backup__manifest_size(len) + first_copy_size(t) > end)
		return damaged(f, "a part is missing", m);
	f->manifest_at = end - backup__manifest_size(len);
	f->records_end = f->manifest_at + len;
	f->crc = be32_get(t + (first_copy_size(t) ? AT_DATA_CRC : AT_ARCHIVE_CRC));
	err = backup__crc(f, f->manifest_at, end - 4, p, &crc, m);
	if (err)
		return err;
	if (crc != be32_get(t + AT_MANIFEST_CRC))
		return damaged(f, "its manifest has a wrong checksum", m);
	if (f->bare && f->manifest_at > first_copy_size(t))
		return msg_set(m, ERR_CORRUPT, "%s is cut short: its last %u bytes are missing", f->name,
			       BACKUP_TAR_END);
	if (!f->bare && f->manifest_at != be64_get(t + AT_MANIFEST))
		return damaged(f, "bytes are missing or have been added", m);
	return 0;
}

/* A decompressor of its own reads the first header, and obeys no locator. Without that header, @f
 * counts as damaged, because nothing proves that the manifest is its own. */
static uint64_t announced_id(struct backup_file *f)
{
	struct backup_file start = {.name = f->name, .fd = f->fd};
	struct buf b = BUF_INIT;
	uint64_t id = 0;
	struct msg why;

	if ((!f->frames || compression__open(&start, &why) == 0) &&
	    backup__read(&start, 0, BACKUP_TAR_BLOCK, &b, NULL) == 0 &&
	    (pax__is_intact_header(b.data) || backup__is_manifest(b.data)))
		id = pax__id_of(b.data);
	else
		f->state = BACKUP_DAMAGED;
	compression__free(start.frames);
	buf_release(&b);
	return id;
}

static int read_head(struct backup_file *f, uint64_t id, struct buf *b, struct msg *m)
{
	struct backup_head *h = &f->head;
	struct dec d;
	int err = backup__read(f, f->manifest_at,
			       u64_min(f->records_end - f->manifest_at, HEAD_SIZE_MAX), b, m);

	if (err)
		return err;
	if (b->len < 4 || be32_get(b->data) > b->len - 4)
		return damaged(f, "its manifest has no head", m);
	dec_init(&d, slice_of(b->data + 4, be32_get(b->data)));
	f->records_at = f->manifest_at + 4 + d.in.len;
	dec_exactly(&d, h->store, sizeof(h->store));
	h->cluster_number = dec_u32(&d);
	h->time_ns = dec_u64(&d);
	h->id = dec_u64(&d);
	h->base = dec_u64(&d);
	h->sequence = (uint32_t)dec_u64_max(&d, UINT32_MAX - 1);
	h->entries = dec_u64_max(&d, f->records_end - f->records_at);
	h->bytes = dec_u64(&d);
	h->stored_files = dec_u64(&d);
	h->stored_bytes = dec_u64(&d);
	if (f->format >= 2)
		dec_text(&d, h->path, sizeof(h->path));
	if (f->format >= BACKUP_FORMAT_OMITS)
		h->omissions = dec_u64(&d);
	if (f->format >= BACKUP_FORMAT_LAYERS) {
		h->snapshot = dec_u64(&d);
		h->stamp = dec_u64(&d);
	}
	if (dec_end(&d) || h->id == 0 || h->entries == 0 || (h->base == 0) != (h->sequence == 0))
		return damaged(f, "the head of its manifest is invalid", m);
	if (id && id != h->id) /* a file's owner can forge a manifest, but does not know the id */
		return damaged(f, NOT_ITS_OWN, m);
	return 0;
}

/* Checks the copy that ends at @end, and leaves its trailer in @b. */
static int check_copy(struct backup_file *f, uint64_t end, struct buf *b, struct backup_progress *p,
		      struct msg *m)
{
	int err = backup__read(f, end - BACKUP_TRAILER_SIZE, BACKUP_TRAILER_SIZE, b, m);

	if (err)
		return err;
	CHECK(b->data);
	if (memcmp(b->data + AT_MAGIC, MAGIC, MAGIC_LEN) != 0)
		return damaged(f, "its manifest has no trailer", m);
	return check_trailer(f, b->data, end, p, m);
}

/* Without an id, only the tar headers tell the manifest that ends at @end from the contents of a
 * file. Behind a damaged header, the walk goes on with the next intact one. */
static int check_member(struct backup_file *f, uint64_t end, struct backup_progress *p,
			struct msg *m)
{
	struct pax_member last = {0};

	for (uint64_t at = 0; at < f->manifest_at;) {
		int err = backup__tick(p, 0, 0, m);

		if (err)
			return err;
		if (pax__read_member(f, at, &last)) {
			at = last.end;
		} else {
			f->state = BACKUP_DAMAGED;
			at += BACKUP_TAR_BLOCK;
		}
	}
	if (last.end < f->manifest_at ||
	    (last.is_manifest && last.at == f->manifest_at && last.end == end))
		return 0;
	return damaged(f, NOT_ITS_OWN, m);
}

int backup_open(struct backup_file *f, struct backup_progress *p, struct msg *m)
{
	const struct backup_file unread = *f;
	off_t size = plain_size(f);
	struct buf b = BUF_INIT;
	uint64_t end = 0, id = 0;
	int err;

	f->size = (uint64_t)size;
	err = size < 0 ? msg_set(m, ERR_IO, "cannot read %s: %s", f->name, strerror(errno))
		       : find_trailer(f, &b, &end, m);
	CHECK(err || b.data);
	if (!err)
		err = check_trailer(f, b.data, end, p, m);
	if (!err && first_copy_size(b.data))
		err = check_copy(f, f->manifest_at, &b, p, m);
	if (!err) {
		id = announced_id(f);
		err = read_head(f, id, &b, m);
	}
	if (!err && !id && f->manifest_at > 0)
		err = check_member(f, end, p, m);
	if (err)
		*f = unread;
	if (err || compression__met_damage(f->frames))
		f->state = BACKUP_DAMAGED;
	buf_release(&b);
	return err;
}

/* The last member before the end or the first damage. It is empty unless it is a manifest. */
static struct pax_member find_manifest(const struct backup_file *f, struct backup_progress *p)
{
	struct pax_member last = {0};

	while (backup__tick(p, 0, 0, NULL) == 0 && pax__read_member(f, last.end, &last))
		continue;
	return last.is_manifest ? last : (struct pax_member){0};
}

/* A copy begins or ends with its member. Any other one lies in an attribute of some file. */
static int find_copy(struct backup_file *f, const struct pax_member *member, uint64_t size,
		     struct buf *b, struct backup_progress *p)
{
	for (uint64_t end = u64_min(member->end, size - size % BACKUP_TAR_BLOCK); end > member->at;
	     end -= BACKUP_TAR_BLOCK)
		if (check_copy(f, end, b, p, NULL) == 0 &&
		    (f->manifest_at == member->at || end == member->end))
			return 0;
	return ERR_CORRUPT;
}

int backup_salvage(struct backup_file *f, struct backup_progress *p)
{
	struct pax_member member = find_manifest(f, p);
	off_t size = plain_size(f);
	struct backup_file found = *f, first = *f;
	struct buf b = BUF_INIT;
	uint32_t crc = 0;
	int err = size < 0 ? ERR_CORRUPT : find_copy(&found, &member, (uint64_t)size, &b, p);

	if (!err && found.manifest_at > member.at &&
	    check_copy(&first, found.manifest_at, &b, p, NULL) == 0)
		found = first; /* it has the checksums of the files */
	if (!err)
		err = read_head(&found, announced_id(&found), &b, NULL);
	buf_release(&b);
	if (err || backup__crc(f, 0, member.at, p, &crc, NULL) != 0 || crc != found.crc)
		return ERR_CORRUPT;
	*f = found;
	f->size = (uint64_t)size;
	f->state = BACKUP_INTACT;
	return 0;
}

/* ---- its entries ---- */

static int bad_entry(const struct backup_reader *r, struct msg *m)
{
	return msg_set(m, ERR_CORRUPT, "%s is damaged: entry %llu of its manifest is invalid",
		       r->file->name, (unsigned long long)r->count + 1);
}

static int take(struct backup_reader *r, size_t len, struct slice *out, struct msg *m)
{
	uint64_t at = r->file->records_at + r->done, left = r->file->records_end - at;

	if (len > left || len == 0)
		return bad_entry(r, m);
	if (len > r->window.len - r->used) {
		int err = backup__read(r->file, at, u64_min(left, u64_max(len, BACKUP_CHUNK)),
				       &r->window, m);

		r->used = 0;
		if (err)
			return err;
	}
	*out = slice_of(r->window.data + r->used, len);
	r->used += len;
	r->done += len;
	return 0;
}

static bool is_name(struct slice s)
{
	return s.len > 0 && !memchr(s.p, '/', s.len) && !memchr(s.p, 0, s.len) &&
	       !slice_eq(s, slice_str(".")) && !slice_eq(s, slice_str(".."));
}

/* Moves the path from the entry before, r->e, to the next one. False: that cannot follow it. */
static bool follow(struct backup_reader *r, uint32_t depth, struct slice name)
{
	struct buf *path = &r->path;
	struct slice sibling = {0};

	if (r->count == 0)
		return depth == 0 && name.len == 0;
	if (depth == 0 || depth > r->e.depth + (S_ISDIR(r->e.attr.mode) ? 1ull : 0) || !is_name(name))
		return false;
	for (uint32_t d = r->e.depth; d >= depth; d--) {
		const uint8_t *slash = memrchr(path->data, '/', path->len);
		size_t from = slash ? (size_t)(slash - path->data) + 1 : 0;

		sibling = slice_of(path->data + from, path->len - from);
		path->len = from ? from - 1 : 0;
	}
	if (slice_cmp(sibling, name) >= 0)
		return false;
	if (depth > 1)
		buf_add_u8(path, '/');
	buf_add_slice(path, name);
	return true;
}

/* Appends the runs to @runs, and leaves the layer's pointer NULL. */
static struct backup_layer get_layer(const struct backup_file *f, struct dec *d, uint64_t size,
				     struct buf *runs)
{
	struct backup_layer l = {.place.sequence = (uint32_t)dec_u64_max(d, f->head.sequence)};
	uint64_t end = 0;

	l.place.offset = dec_u64_max(d, INT64_MAX);
	if (f->format >= 2) {
		l.place.has_crc = dec_bool(d);
		l.place.crc = dec_u32(d);
	}
	l.run_count = dec_count(d, UINT32_MAX);
	for (uint32_t i = 0; i < l.run_count && !d->err; i++) {
		struct fs_tree_run run = {.offset = dec_u64_max(d, size)};

		run.len = dec_u64_max(d, size - run.offset);
		if (run.offset < end || run.len == 0)
			dec_fail(d);
		end = run.offset + run.len;
		buf_add(runs, &run, sizeof(run));
	}
	return l;
}

static void get_runs(struct backup_reader *r, struct dec *d)
{
	struct fs_tree_entry *e = &r->e;
	uint32_t newer = UINT32_MAX;
	struct backup_layer l;

	e->attr.data_id = dec_u64(d);
	e->attr.data_version = dec_u64(d);
	l = get_layer(r->file, d, e->attr.size, &r->runs);
	r->contents.place = l.place;
	e->runs = (void *)r->runs.data;
	e->run_count = l.run_count;
	if (r->file->format >= BACKUP_FORMAT_LAYERS)
		r->contents.layer_count = dec_count(d, UINT32_MAX);
	for (uint32_t i = 0; i < r->contents.layer_count && !d->err; i++) {
		l = get_layer(r->file, d, FILE_SIZE_MAX, &r->layer_runs);
		if (!l.place.has_crc || l.run_count == 0 || l.place.sequence >= newer)
			dec_fail(d);
		newer = l.place.sequence;
		buf_add(&r->layers, &l, sizeof(l));
	}
}

static void get_inode(struct backup_reader *r, struct dec *d)
{
	struct fs_tree_entry *e = &r->e;

	e->attr.nlink = dec_u32(d);
	e->attr.uid = dec_u32(d);
	e->attr.gid = dec_u32(d);
	e->attr.rdev = dec_u64(d);
	e->attr.size = dec_u64_max(d, FILE_SIZE_MAX);
	e->attr.atime_ns = dec_i64(d);
	e->attr.mtime_ns = dec_i64(d);
	e->target = dec_bytes(d, FS_SYMLINK_MAX);
	e->xattr_count = dec_count(d, UINT32_MAX);
	for (uint32_t i = 0; i < e->xattr_count && !d->err; i++) {
		struct fs_tree_xattr x = {.name = dec_bytes(d, FS_XATTR_NAME_MAX)};

		x.value = dec_bytes(d, FS_XATTR_SIZE_MAX);
		buf_add(&r->xattrs, &x, sizeof(x));
	}
	e->xattrs = (void *)r->xattrs.data;
	if (S_ISREG(e->attr.mode))
		get_runs(r, d);
}

static int no_memory(const struct backup_reader *r, struct msg *m)
{
	return msg_set(m, ERR_NOMEM, "%s: %s", r->file->name, err_text(ERR_NOMEM));
}

static int link_layers(struct backup_reader *r, struct msg *m)
{
	const struct fs_tree_run *runs = (void *)r->layer_runs.data;
	struct backup_layer *layers = (void *)r->layers.data;

	if (r->contents.layer_count == 0)
		return 0;
	if (!buf_ok(&r->layers) || !buf_ok(&r->layer_runs))
		return no_memory(r, m);
	for (uint32_t i = 0; i < r->contents.layer_count; i++) {
		layers[i].runs = runs;
		runs += layers[i].run_count;
	}
	r->contents.layers = layers;
	if (backup__merge_begin(&r->merge, &r->e, layers, r->contents.layer_count))
		return no_memory(r, m);
	return backup__merge_covers(&r->merge) ? 0 : bad_entry(r, m);
}

int backup__take_inode(struct backup_reader *r, struct slice inode, struct msg *m)
{
	struct dec d;

	r->e.link = NULL;
	r->inode = inode;
	buf_reset(&r->xattrs);
	buf_reset(&r->runs);
	buf_reset(&r->layers);
	buf_reset(&r->layer_runs);
	dec_init(&d, inode);
	get_inode(r, &d);
	if (!buf_ok(&r->xattrs) || !buf_ok(&r->runs))
		return no_memory(r, m);
	return dec_end(&d) ? bad_entry(r, m) : link_layers(r, m);
}

static int get_omission(struct backup_reader *r, struct dec *d, struct msg *m)
{
	struct backup_omission *o = &r->omission;
	size_t len = 0;

	o->why = (enum fs_tree_flaw)dec_u64_max(d, FS_TREE_XATTRS);
	o->depth = (uint32_t)dec_u64_max(d, r->e.depth);
	o->name = dec_bytes(d, FS_NAME_MAX);
	if (dec_end(d) || !o->why || ++r->omissions > r->file->head.omissions)
		return bad_entry(r, m);
	for (uint32_t i = 0; i < o->depth; i++)
		len += 1 + strcspn(r->e.path + len + 1, "/");
	mem_free(r->omitted_path);
	r->omitted_path = mem_must_printf("%.*s%s%.*s", (int)len, r->e.path,
					  len && o->why != FS_TREE_XATTRS ? "/" : "",
					  (int)o->name.len, o->name.len ? (const char *)o->name.p : "");
	return 0;
}

static int get_entry(struct backup_reader *r, struct slice record, struct msg *m)
{
	struct fs_tree_entry e = {0};
	struct dec d;

	dec_init(&d, record);
	e.depth = dec_u32(&d);
	if (e.depth == 0 && r->count > 0)
		return get_omission(r, &d, m);
	if (r->count == r->file->head.entries)
		return bad_entry(r, m);
	e.name = dec_bytes(&d, FS_NAME_MAX);
	e.attr.ino = dec_u64(&d);
	e.attr.mode = (uint32_t)dec_u64_max(&d, S_IFMT | 07777);
	e.link = dec_bool(&d) ? "" : NULL;
	if (d.err || !follow(r, e.depth, e.name) || (e.depth == 0 && !S_ISDIR(e.attr.mode)))
		return bad_entry(r, m);
	r->e = e;
	r->contents = (struct backup_contents){0};
	if (buf_reserve(&r->path, 1) || !buf_ok(&r->path))
		return no_memory(r, m);
	r->path.data[r->path.len] = 0;
	r->e.path = (const char *)r->path.data;
	if (!e.link)
		return backup__take_inode(r, dec_rest(&d), m);
	return dec_end(&d) ? bad_entry(r, m) : 0;
}

int backup__next(struct backup_reader *r, bool *end, struct msg *m)
{
	struct slice s = {0};
	int err;

	r->omission.why = FS_TREE_SOUND;
	*end = r->count == r->file->head.entries && r->omissions == r->file->head.omissions;
	if (*end)
		return r->file->records_at + r->done == r->file->records_end ? 0 : bad_entry(r, m);
	err = take(r, 4, &s, m);
	CHECK(err || s.p);
	if (!err)
		err = take(r, be32_get(s.p), &s, m);
	if (!err)
		err = get_entry(r, s, m);
	r->count += !r->omission.why;
	return err;
}

void backup__reader_release(struct backup_reader *r)
{
	mem_free(r->omitted_path);
	buf_release(&r->window);
	buf_release(&r->path);
	buf_release(&r->xattrs);
	buf_release(&r->runs);
	buf_release(&r->layers);
	buf_release(&r->layer_runs);
	buf_release(&r->merge.memory);
}
