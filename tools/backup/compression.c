/* gzip and zstd around a whole archive, in frames that decompress on their own (README.md). */
#include <sys/stat.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/u64.h"
#include "tools/backup/archive_files.h"
#include "tools/backup/archive_library.h"
#include "tools/backup/backup_internal.h"

#define READ_SIZE   65536u
#define WINDOW_SIZE (4ull * BACKUP_CHUNK) /* holds a whole frame, unless that has a huge header */

#define ZSTD_MAGIC     0xfd2fb528u
#define ZSTD_SKIPPABLE 0x184d2a50u /* the lowest four bits are free */

#define LOCATOR_SIZE 46u
enum { AT_PACKED = 16, AT_PLAIN = 24, AT_CRC = 32, AT_REST = 36 }; /* offsets in a locator */

static const struct method {
	const char *name;
	uint8_t locator[LOCATOR_SIZE]; /* without its numbers */
	/* A frame of one byte. It goes before each frame, whose plain bytes libarchive would
	 * decompress once more if they looked compressed. */
	const char *primer;
	size_t primer_len;
} methods[] = {
	/* RFC 1952: an empty member with an extra field */
	{"gzip",
	 {0x1f, 0x8b, 8, 4, [9] = 255, 24, 0, 'P', 'x', 20, 0, [AT_REST] = 3},
	 "\x1f\x8b\x08\0\0\0\0\0\0\x03\xab\0\0\x83\x16\xdc\x8c\x01\0\0\0",
	 21},
	/* RFC 8878: a skippable frame */
	{"zstd",
	 {0x5b, 0x2a, 0x4d, 0x18, LOCATOR_SIZE - 8, [8] = 'p', 'a', 'x', 'f', 's'},
	 "\x28\xb5\x2f\xfd\x20\x01\x09\0\0x",
	 10},
};
static const struct method *const gzip = &methods[0], *const zstd = &methods[1];

#define POINTER(name) typeof (&archive_##name)(name);
struct compression {
	COMPRESSION_FUNCTIONS(POINTER)
	struct archive *archive;
	struct buf packed;
	const struct method *method;
	uint64_t packed_at, plain_at; /* bytes so far */

	/* reading */
	int fd;
	uint64_t size;
	bool has_locators; /* otherwise, bytes that pass for one belong to a file */
	bool needs_primer, in_frame, damaged;
	const uint8_t *locator; /* in `packed`, once the frame has ended with one */
	struct buf window;	/* plain bytes; those between its end and plain_at are lost */
	uint64_t window_at;
};

static int load(struct compression *c, struct msg *m)
{
	int err = 0;

#define FIND(name) pax__load((void *)&c->name, "archive_" #name, &err, m);
	COMPRESSION_FUNCTIONS(FIND)
	return err;
}

static const char *reason(const struct compression *c)
{
	const char *text = c->archive ? c->error_string(c->archive) : err_text(ERR_NOMEM);

	return text ? text : "no reason given";
}

void compression__free(struct compression *c)
{
	if (!c)
		return;
	if (c->archive)
		c->free(c->archive);
	buf_release(&c->packed);
	buf_release(&c->window);
	mem_free(c);
}

/* A locator names its own offset, so one in a backup that lies in this backup does not count. */
static bool is_locator(const uint8_t *p, uint64_t at)
{
	return be64_get(p + AT_PACKED) == at && be32_get(p + AT_CRC) == crc32c(0, p, AT_CRC);
}

/* ---- writing ---- */

static la_ssize_t on_packed(struct archive *a, void *ctx, const void *data, size_t len)
{
	(void)a;
	buf_add(ctx, data, len);
	return buf_ok(ctx) ? (la_ssize_t)len : -1;
}

static bool start_packing(struct compression *c)
{
	struct archive_entry *e = c->entry_new();
	bool ok;

	if (!e)
		return false;
	c->entry_set_mode(e, S_IFREG);
	c->archive = c->write_new();
	ok = c->archive && c->write_add_filter_by_name(c->archive, c->method->name) == ARCHIVE_OK &&
	     c->write_set_format_raw(c->archive) == ARCHIVE_OK &&
	     c->write_set_bytes_per_block(c->archive, 0) == ARCHIVE_OK &&
	     c->write_open(c->archive, &c->packed, NULL, on_packed, NULL) == ARCHIVE_OK &&
	     c->write_header(c->archive, e) == ARCHIVE_OK;
	c->entry_free(e);
	return ok;
}

int compression__begin(const char *method, struct compression **out, struct msg *m)
{
	struct compression *c = mem_must_alloc(sizeof(*c));
	int err = load(c, m);

	c->method = strcmp(method, gzip->name) == 0 ? gzip : zstd;
	if (!err && !start_packing(c))
		err = msg_set(m, ERR_UNSUPPORTED, "libarchive cannot write %s: %s", method, reason(c));
	if (err)
		compression__free(c);
	else
		*out = c;
	return err;
}

/* The fewest blank locators that must precede the frame, so that none of its bytes pass for a locator.
 * Each false one rules out one count, and a frame has fewer of them than `counts`. */
static size_t blanks_needed(const struct compression *c, size_t frame_len)
{
	const uint8_t *from = c->packed.data, *end = from + c->packed.len;
	size_t counts = frame_len + 1, count = 0;
	bool *ruled_out = NULL;

	for (const uint8_t *p = from;
	     (p = memmem(p, (size_t)(end - p), c->method->locator, AT_PACKED)) && p < from + frame_len;
	     p++) {
		uint64_t at = c->packed_at + (size_t)(p - from);
		uint64_t blanks = (be64_get(p + AT_PACKED) - at) / LOCATOR_SIZE;

		if (blanks >= counts || !is_locator(p, at + blanks * LOCATOR_SIZE))
			continue;
		if (!ruled_out)
			ruled_out = mem_must_alloc(counts * sizeof(*ruled_out));
		ruled_out[blanks] = true;
	}
	while (ruled_out && ruled_out[count])
		count++;
	mem_free(ruled_out);
	return count;
}

/* A frame holds incompressible bytes as they are, so a file's owner could plant a locator in it. */
static void avoid_false_locators(struct compression *c)
{
	struct buf *b = &c->packed;
	size_t len = b->len, padding;

	buf_add(b, c->method->locator, LOCATOR_SIZE); /* a false one may reach into the true one */
	buf_must(b);
	padding = blanks_needed(c, len) * LOCATOR_SIZE;
	buf_resize(b, len + padding);
	buf_must(b);
	memmove(b->data + padding, b->data, len);
	for (size_t at = 0; at < padding; at += LOCATOR_SIZE)
		memcpy(b->data + at, c->method->locator, LOCATOR_SIZE);
}

static void add_locator(struct compression *c)
{
	uint8_t l[LOCATOR_SIZE];

	memcpy(l, c->method->locator, sizeof(l));
	be64_put(l + AT_PACKED, c->packed_at + c->packed.len);
	be64_put(l + AT_PLAIN, c->plain_at);
	be32_put(l + AT_CRC, crc32c(0, l, AT_CRC));
	buf_add(&c->packed, l, sizeof(l));
	c->packed_at += c->packed.len;
}

bool compression__pack(struct compression *c, struct buf *data)
{
	struct buf plain = *data;

	if (plain.len == 0)
		return true;
	if ((!c->archive && !start_packing(c)) ||
	    c->write_data(c->archive, plain.data, plain.len) != (la_ssize_t)plain.len ||
	    c->write_close(c->archive) != ARCHIVE_OK)
		return false;
	c->free(c->archive);
	c->archive = NULL;
	c->plain_at += plain.len;
	avoid_false_locators(c);
	add_locator(c);
	*data = c->packed;
	c->packed = plain;
	buf_reset(&c->packed);
	return buf_ok(data);
}

/* ---- reading ---- */

static bool ends_with_locator(int fd, const struct method *method)
{
	off_t last = lseek(fd, 0, SEEK_END) - LOCATOR_SIZE;
	uint8_t l[LOCATOR_SIZE];

	return pread(fd, l, sizeof(l), last) == LOCATOR_SIZE &&
	       memcmp(l, method->locator, AT_PACKED) == 0 && is_locator(l, (uint64_t)last);
}

/* The output of pzstd, and a moved frame, begin with a frame that readers skip. */
bool compression__has_magic(const uint8_t *head)
{
	return memcmp(head, "\x1f\x8b", 2) == 0 || le32_get(head) == ZSTD_MAGIC ||
	       le32_get(head) >> 4 == ZSTD_SKIPPABLE >> 4;
}

/* The end counts only if the start is damaged: an archive that is cut short ends within some file. */
static const struct method *method_of(int fd)
{
	uint8_t head[BACKUP_TAR_BLOCK] = "";

	if (pread(fd, head, sizeof(head), 0) > 0 && pax__is_intact_header(head))
		return NULL; /* a plain archive begins with a name, which may look like anything */
	if (compression__has_magic(head))
		return head[0] == gzip->locator[0] ? gzip : zstd;
	return ends_with_locator(fd, gzip) ? gzip : ends_with_locator(fd, zstd) ? zstd : NULL;
}

int compression__open(struct backup_file *f, struct msg *m)
{
	const struct method *method = method_of(f->fd);
	struct compression *c;

	if (!method)
		return 0;
	f->compression = method->name;
	f->frames = c = mem_must_alloc(sizeof(*c));
	c->method = method;
	c->fd = f->fd;
	c->size = (uint64_t)lseek(f->fd, 0, SEEK_END);
	buf_add_zeros(&c->packed, READ_SIZE + LOCATOR_SIZE);
	buf_must(&c->packed);
	return load(c, m);
}

/* Gives the bytes up to the next locator. */
static la_ssize_t on_read(struct archive *a, void *ctx, const void **data)
{
	struct compression *c = ctx;
	uint8_t *from = c->packed.data, *p;
	ssize_t n;

	(void)a;
	if (c->needs_primer) {
		c->needs_primer = false;
		*data = c->method->primer;
		return (la_ssize_t)c->method->primer_len;
	}
	*data = from;
	if (c->locator || c->packed_at >= c->size)
		return 0;
	n = pread(c->fd, from, READ_SIZE + LOCATOR_SIZE - 1, (off_t)c->packed_at);
	if (n <= 0) { /* a bad sector */
		c->packed_at += BACKUP_TAR_BLOCK;
		c->damaged = true;
		return -1;
	}
	p = c->has_locators ? from : from + n;
	while ((p = memmem(p, (size_t)(from + n - p), c->method->locator, AT_PACKED)) &&
	       (from + n - p < LOCATOR_SIZE || !is_locator(p, c->packed_at + (size_t)(p - from))))
		p++;
	c->locator = p;
	n = p ? p - from : n >= LOCATOR_SIZE ? n - (LOCATOR_SIZE - 1) : n;
	c->packed_at += (size_t)n;
	return n;
}

static bool start_unpacking(struct compression *c)
{
	struct archive_entry *e;
	char byte;

	if (c->archive)
		c->free(c->archive);
	c->locator = NULL;
	c->needs_primer = true;
	c->archive = c->read_new();
	return c->archive && c->read_support_filter_gzip(c->archive) >= ARCHIVE_WARN &&
	       c->read_support_filter_zstd(c->archive) >= ARCHIVE_WARN &&
	       c->read_support_format_raw(c->archive) == ARCHIVE_OK &&
	       c->read_open(c->archive, c, NULL, on_read, NULL) == ARCHIVE_OK &&
	       c->read_next_header(c->archive, &e) == ARCHIVE_OK &&
	       c->read_data(c->archive, &byte, 1) == 1;
}

/* Moves on to the next locator, and gives up soon behind @limit. */
static bool find_locator(struct compression *c, uint64_t limit)
{
	const void *skipped;

	while (c->packed_at < limit && on_read(NULL, c, &skipped) != 0)
		continue;
	return c->locator != NULL;
}

static void go_to_next_frame(struct compression *c)
{
	if (!find_locator(c, c->size))
		return;
	if (c->plain_at != be64_get(c->locator + AT_PLAIN) ||
	    memcmp(c->locator + AT_REST, c->method->locator + AT_REST, LOCATOR_SIZE - AT_REST) != 0)
		c->damaged = true;
	c->plain_at = be64_get(c->locator + AT_PLAIN);
	c->packed_at += LOCATOR_SIZE;
}

/* Replaces the window by the bytes that follow it. False at the end of the file. */
static bool advance(struct compression *c)
{
	struct buf *w = &c->window;
	la_ssize_t n;

	if (!c->in_frame && c->packed_at >= c->size)
		return false;
	n = c->in_frame || start_unpacking(c) ? 1 : -1;
	c->window_at = c->plain_at;
	buf_reset(w);
	while (n > 0 && w->len < WINDOW_SIZE) {
		buf_add_zeros(w, READ_SIZE);
		buf_must(w);
		w->len -= READ_SIZE;
		n = c->read_data(c->archive, w->data + w->len, READ_SIZE);
		w->len += n > 0 ? (size_t)n : 0;
	}
	c->plain_at += w->len;
	c->damaged = c->damaged || n < 0;
	c->in_frame = n > 0;
	if (!c->in_frame)
		go_to_next_frame(c);
	return true;
}

/* Goes to the last frame that begins at or before the plain byte @at, by a binary search of the
 * first @high bytes of the file. */
static void seek(struct compression *c, uint64_t at, uint64_t high)
{
	uint64_t low = 0;

	c->plain_at = 0;
	while (low < high) {
		uint64_t middle = low + (high - low) / 2;

		c->locator = NULL;
		c->packed_at = middle;
		if (find_locator(c, high) && be64_get(c->locator + AT_PLAIN) <= at) {
			low = c->packed_at + LOCATOR_SIZE;
			c->plain_at = be64_get(c->locator + AT_PLAIN);
		} else {
			high = middle;
		}
	}
	c->packed_at = low;
	c->window_at = c->plain_at;
	c->in_frame = false;
}

/* Decompresses the file up to its first locator, or else to its end. */
static bool begins_intact(struct compression *c)
{
	bool intact;

	seek(c, 0, 0);
	while (advance(c) && c->in_frame)
		continue;
	intact = !c->damaged;
	c->damaged = false;
	return intact;
}

/* A file without a last locator is cut short, or another program has compressed it. In that case, a
 * locator is a file's: it cuts a frame off, and the whole decompresses well without it. */
bool compression__can_seek(struct compression *c)
{
	c->has_locators = true;
	if (ends_with_locator(c->fd, c->method))
		return true;
	seek(c, UINT64_MAX, u64_min(c->size, 4 * WINDOW_SIZE));
	if (c->packed_at == 0) {
		c->has_locators = false;
	} else if (!begins_intact(c)) {
		c->has_locators = false;
		c->has_locators = !begins_intact(c);
	}
	seek(c, 0, 0);
	return c->has_locators;
}

uint64_t compression__size(struct compression *c)
{
	seek(c, UINT64_MAX, c->size);
	while (advance(c)) /* the file is cut short, or its last locator is damaged */
		continue;
	return c->plain_at;
}

size_t compression__read(struct compression *c, void *out, size_t len, uint64_t at)
{
	if (at < c->window_at || (at > c->plain_at && at - c->plain_at > BACKUP_CHUNK))
		seek(c, at, c->size);
	while (at >= c->plain_at)
		if (!advance(c))
			return 0;
	len = u64_min(len, c->plain_at - at);
	at -= c->window_at;
	if (at >= c->window.len) {
		memset(out, 0, len);
		return len;
	}
	len = u64_min(len, c->window.len - at);
	memcpy(out, c->window.data + at, len);
	return len;
}

bool compression__met_damage(const struct compression *c)
{
	return c && c->damaged;
}

/* ---- names ---- */

const char *archive_name_promises(const char *path)
{
	static const char *const kinds[][2] = {
		{".gz", "gzip"},   {".tgz", "gzip"}, {".zst", "zstd"}, {".tzst", "zstd"},
		{".zstd", "zstd"}, {".xz", "xz"},    {".txz", "xz"},   {".bz2", "bzip2"},
		{".tbz2", "bzip2"}, {".lz4", "lz4"},
	};
	const char *dot = strrchr(path, '.');

	for (size_t i = 0; dot && i < sizeof(kinds) / sizeof(kinds[0]); i++)
		if (strcmp(dot, kinds[i][0]) == 0)
			return kinds[i][1];
	return NULL;
}
