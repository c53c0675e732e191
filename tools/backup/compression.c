/* gzip and zstd around a whole archive, in frames that decompress on their own (README.md). */
#include <archive.h>
#include <archive_entry.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "tools/backup/archive_files.h"
#include "tools/backup/backup_internal.h"

#define AT_TAR_MAGIC 257u
#define READ_SIZE    65536u

#define LOCATOR_SIZE 46u
enum { AT_PACKED = 16, AT_PLAIN = 24, AT_CRC = 32, AT_REST = 36 }; /* offsets in a locator */

static const struct method {
	const char *name;
	uint8_t locator[LOCATOR_SIZE]; /* without its numbers */
	/* A frame of one byte. It goes before a frame from the middle of an archive, whose plain
	 * bytes libarchive would decompress once more if they looked compressed. */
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

/* clang-format off */
#define FUNCTIONS(X) \
	X(write_new) X(write_add_filter_by_name) X(write_set_format_raw) X(write_set_bytes_per_block) \
	X(write_open) X(write_header) X(write_data) X(write_close) X(free) X(error_string) \
	X(entry_new) X(entry_free) X(entry_set_mode) X(read_new) X(read_support_filter_gzip) \
	X(read_support_filter_zstd) X(read_support_format_raw) X(read_open) X(read_next_header) \
	X(read_data)
/* clang-format on */

#define POINTER(name) __typeof__(&archive_##name)(name);
struct compression {
	FUNCTIONS(POINTER)
	struct archive *archive;
	struct buf packed;
	const struct method *method;
	uint64_t packed_at, plain_at; /* bytes so far */

	/* reading */
	int fd;
	uint64_t size;
	bool needs_primer, damaged;
	const uint8_t *locator; /* in `packed`, once the frame has ended with one */
};

static int load(struct compression *c, struct msg *m)
{
	int err = 0;

#define FIND(name) pax__load((void *)&c->name, "archive_" #name, &err, m);
	FUNCTIONS(FIND)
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
	mem_free(c);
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
	add_locator(c);
	*data = c->packed;
	c->packed = plain;
	buf_reset(&c->packed);
	return buf_ok(data);
}

/* ---- reading ---- */

/* A locator names its own offset, so one in a backup that lies in this backup does not count. */
static bool is_locator(const uint8_t *p, uint64_t at)
{
	return be64_get(p + AT_PACKED) == at && be32_get(p + AT_CRC) == crc32c(0, p, AT_CRC);
}

static const struct method *method_of(int fd)
{
	off_t last = lseek(fd, 0, SEEK_END) - LOCATOR_SIZE;
	uint8_t head[BACKUP_TAR_BLOCK] = "";

	if (pread(fd, head, LOCATOR_SIZE, last) == LOCATOR_SIZE && is_locator(head, (uint64_t)last))
		return head[0] == gzip->locator[0] ? gzip
						   : zstd; /* the first bytes may be damaged */
	if (pread(fd, head, sizeof(head), 0) < 4 || memcmp(head + AT_TAR_MAGIC, "ustar", 6) == 0)
		return NULL; /* a plain archive begins with a name, which may look like anything */
	if (memcmp(head, "\x1f\x8b", 2) == 0)
		return gzip;
	/* pzstd begins with a frame that readers skip. */
	return memcmp(head, "\x28\xb5\x2f\xfd", 4) == 0 || memcmp(head, "\x50\x2a\x4d\x18", 4) == 0
		       ? zstd
		       : NULL;
}

const char *compression__of_file(int fd)
{
	const struct method *method = method_of(fd);

	return method ? method->name : NULL;
}

/* Gives the bytes up to the next locator. */
static la_ssize_t on_read(struct archive *a, void *ctx, const void **data)
{
	struct compression *c = ctx;
	uint8_t *from = c->packed.data, *p = from;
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
	bool primed = c->packed_at > 0;
	struct archive_entry *e;
	char byte;

	if (c->archive)
		c->free(c->archive);
	c->locator = NULL;
	c->needs_primer = primed;
	c->archive = c->read_new();
	return c->archive && c->read_support_filter_gzip(c->archive) >= ARCHIVE_WARN &&
	       c->read_support_filter_zstd(c->archive) >= ARCHIVE_WARN &&
	       c->read_support_format_raw(c->archive) == ARCHIVE_OK &&
	       c->read_open(c->archive, c, NULL, on_read, NULL) == ARCHIVE_OK &&
	       c->read_next_header(c->archive, &e) == ARCHIVE_OK &&
	       (!primed || c->read_data(c->archive, &byte, 1) == 1);
}

static void go_to_next_frame(struct compression *c)
{
	const void *skipped;

	while (on_read(NULL, c, &skipped) != 0)
		continue;
	if (!c->locator)
		return;
	if (c->plain_at != be64_get(c->locator + AT_PLAIN) ||
	    memcmp(c->locator + AT_REST, c->method->locator + AT_REST, LOCATOR_SIZE - AT_REST) != 0)
		c->damaged = true;
	c->plain_at = be64_get(c->locator + AT_PLAIN);
	c->packed_at += LOCATOR_SIZE;
}

int compression__unpack(int fd, int (*put)(void *ctx, uint64_t at, struct slice, struct msg *),
			void *ctx, bool *damaged, struct msg *m)
{
	struct compression *c = mem_must_alloc(sizeof(*c));
	uint8_t *chunk = mem_must_alloc(READ_SIZE);
	int err = load(c, m);

	c->fd = fd;
	c->size = (uint64_t)lseek(fd, 0, SEEK_END);
	c->method = method_of(fd);
	buf_add_zeros(&c->packed, READ_SIZE + LOCATOR_SIZE);
	buf_must(&c->packed);
	while (!err && c->method && c->packed_at < c->size) {
		la_ssize_t n = start_unpacking(c) ? 1 : -1;

		while (!err && n > 0 && (n = c->read_data(c->archive, chunk, READ_SIZE)) > 0) {
			err = put(ctx, c->plain_at, slice_of(chunk, (size_t)n), m);
			c->plain_at += (size_t)n;
		}
		c->damaged = c->damaged || n < 0;
		if (!err)
			go_to_next_frame(c);
	}
	if (!err)
		err = put(ctx, c->plain_at, (struct slice){0}, m);
	*damaged = c->damaged;
	mem_free(chunk);
	compression__free(c);
	return err;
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
