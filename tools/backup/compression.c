/* gzip and zstd around a whole archive, as tar does it. Offsets in a manifest count plain bytes. */
#include <archive.h>
#include <archive_entry.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "tools/backup/archive_files.h"
#include "tools/backup/backup_internal.h"

#define AT_TAR_MAGIC 257u

/* clang-format off */
#define FUNCTIONS(X) \
	X(write_new) X(write_add_filter_by_name) X(write_set_format_raw) X(write_set_bytes_per_block) \
	X(write_open) X(write_header) X(write_data) X(write_close) X(free) X(error_string) \
	X(entry_new) X(entry_free) X(entry_set_mode) X(read_new) X(read_support_filter_gzip) \
	X(read_support_filter_zstd) X(read_support_format_raw) X(read_open_fd) X(read_next_header) \
	X(read_data)
/* clang-format on */

#define POINTER(name) __typeof__(&archive_##name)(name);
struct compression {
	FUNCTIONS(POINTER)
	struct archive *archive;
	struct buf packed;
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

static bool start_packing(struct compression *c, const char *method)
{
	struct archive_entry *e = c->entry_new();
	bool ok;

	if (!e)
		return false;
	c->entry_set_mode(e, S_IFREG);
	c->archive = c->write_new();
	ok = c->archive && c->write_add_filter_by_name(c->archive, method) == ARCHIVE_OK &&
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

	if (!err && !start_packing(c, method))
		err = msg_set(m, ERR_UNSUPPORTED, "libarchive cannot write %s: %s", method, reason(c));
	if (err)
		compression__free(c);
	else
		*out = c;
	return err;
}

bool compression__pack(struct compression *c, struct buf *data, bool last)
{
	struct buf plain = *data;

	if (plain.len > 0 && c->write_data(c->archive, plain.data, plain.len) != (la_ssize_t)plain.len)
		return false;
	if (last && c->write_close(c->archive) != ARCHIVE_OK)
		return false;
	*data = c->packed;
	c->packed = plain;
	buf_reset(&c->packed);
	return buf_ok(data);
}

/* ---- reading ---- */

const char *compression__of_file(int fd)
{
	char head[BACKUP_TAR_BLOCK] = "";

	if (pread(fd, head, sizeof(head), 0) < 4 || memcmp(head + AT_TAR_MAGIC, "ustar", 6) == 0)
		return NULL; /* a plain archive begins with a name, which may look like anything */
	if (memcmp(head, "\x1f\x8b", 2) == 0)
		return "gzip";
	/* pzstd begins with a frame that readers skip. */
	return memcmp(head, "\x28\xb5\x2f\xfd", 4) == 0 || memcmp(head, "\x50\x2a\x4d\x18", 4) == 0
		       ? "zstd"
		       : NULL;
}

static bool start_unpacking(struct compression *c, int fd)
{
	struct archive_entry *e;

	c->archive = c->read_new();
	return c->archive && lseek(fd, 0, SEEK_SET) == 0 &&
	       c->read_support_filter_gzip(c->archive) >= ARCHIVE_WARN &&
	       c->read_support_filter_zstd(c->archive) >= ARCHIVE_WARN &&
	       c->read_support_format_raw(c->archive) == ARCHIVE_OK &&
	       c->read_open_fd(c->archive, fd, BACKUP_CHUNK) == ARCHIVE_OK &&
	       c->read_next_header(c->archive, &e) == ARCHIVE_OK;
}

int compression__unpack(int fd, const char *name, int (*put)(void *, struct slice, struct msg *),
			void *ctx, struct msg *m)
{
	struct compression *c = mem_must_alloc(sizeof(*c));
	uint8_t *chunk = mem_must_alloc(BACKUP_CHUNK);
	int err = load(c, m);
	la_ssize_t n = !err && start_unpacking(c, fd) ? 1 : -1;

	while (!err && n > 0 && (n = c->read_data(c->archive, chunk, BACKUP_CHUNK)) > 0)
		err = put(ctx, slice_of(chunk, (size_t)n), m);
	if (!err && n < 0)
		err = msg_set(m, ERR_CORRUPT, "%s is cut short or damaged: %s", name, reason(c));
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
