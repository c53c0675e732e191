/* Members of a pax archive, written by libarchive. It is loaded at first use: linking it, and the
 * libraries that it needs, would slow the start of every command. */
#include <dlfcn.h>
#include <locale.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>

#include "base/bytes.h"
#include "base/mem.h"
#include "base/u64.h"
#include "tools/backup/archive_library.h"
#include "tools/backup/backup_internal.h"

#define ZEROS_SIZE (1u << 30) /* of address space: libarchive takes a hole as data, and skips it */

#define XATTR_KEY " SCHILY.xattr."
/* Fields of a tar header. */
#define NAME_SIZE   100u
#define AT_UID	    108u
#define AT_SIZE	    124u
#define AT_MTIME    136u
#define AT_CHECKSUM 148u
#define AT_TYPE	    156u
#define AT_PREFIX   345u /* the front of a long path */
#define AT_ID	    500u /* of the backup, in the first header; tar does not use these bytes */

#define POINTER(name) typeof (&archive_##name)(name);
struct pax_writer {
	PAX_FUNCTIONS(POINTER)
	struct archive *archive;
	struct archive_entry *entry;
	int (*write)(void *ctx, struct slice data, struct msg *m);
	void *ctx;
	int err; /* of `write`, with its message */
	struct msg m;
	locale_t utf8, before;
	void *zeros;
	uint64_t at;	  /* in the present file */
	struct buf *held; /* takes the output in place of `write`; or NULL */
};

void pax__load(void *pointer, const char *name, int *err, struct msg *m)
{
	void *library = *err ? NULL : dlopen("libarchive.so.13", RTLD_NOW | RTLD_NODELETE);
	void *symbol = library ? dlsym(library, name) : NULL;

	memcpy(pointer, (void *)&symbol, sizeof(symbol));
	if (!symbol && !*err)
		*err = msg_set(m, ERR_UNSUPPORTED, "%s; install the package libarchive13", dlerror());
	if (library)
		dlclose(library);
}

static int load(struct pax_writer *p, struct msg *m)
{
	int err = 0;

#define FIND(name) pax__load((void *)&p->name, "archive_" #name, &err, m);
	PAX_FUNCTIONS(FIND)
	return err;
}

static la_ssize_t on_write(struct archive *a, void *ctx, const void *data, size_t len)
{
	struct pax_writer *p = ctx;

	(void)a;
	if (p->held)
		buf_add(p->held, data, len);
	else if (!p->err)
		p->err = p->write(p->ctx, slice_of(data, len), &p->m);
	return p->err ? -1 : (la_ssize_t)len;
}

/* A warning says that a name is not UTF-8, and is stored as it is. */
static int result(struct pax_writer *p, bool ok, struct msg *m)
{
	const char *text = ok ? NULL : p->error_string(p->archive);

	if (p->err)
		return msg_set(m, p->err, "%s", p->m.text);
	return ok ? 0 : msg_set(m, ERR_IO, "libarchive: %s", text ? text : "no reason given");
}

static int start(struct pax_writer *p, bool gzip, struct msg *m)
{
	p->zeros = mmap(NULL, ZEROS_SIZE, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (p->zeros == MAP_FAILED)
		p->zeros = NULL;
	/* In the C locale each name beyond ASCII would be marked as binary, which GNU tar warns of. */
	p->utf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0);
	p->before = uselocale(p->utf8);
	p->archive = p->write_new();
	p->entry = p->entry_new();
	if (!p->zeros || !p->archive || !p->entry)
		return msg_set(m, ERR_NOMEM, "%s", err_text(ERR_NOMEM));
	return result(p,
		      p->write_set_format_pax(p->archive) == ARCHIVE_OK &&
			      p->write_set_options(p->archive, "xattrheader=SCHILY") == ARCHIVE_OK &&
			      (!gzip || p->write_add_filter_gzip(p->archive) == ARCHIVE_OK) &&
			      p->write_set_bytes_per_block(p->archive, 0) == ARCHIVE_OK &&
			      p->write_open(p->archive, p, NULL, on_write, NULL) == ARCHIVE_OK,
		      m);
}

int pax_open(int (*write)(void *ctx, struct slice data, struct msg *m), void *ctx, bool gzip,
	     struct pax_writer **out, struct msg *m)
{
	struct pax_writer *p = mem_must_alloc(sizeof(*p));
	int err = load(p, m);

	p->write = write;
	p->ctx = ctx;
	if (!err)
		err = start(p, gzip, m);
	if (err)
		pax_free(p);
	else
		*out = p;
	return err;
}

/* From the form of Linux: version u32, then entries of tag u16, permissions u16, id u32. */
static void add_acl(struct pax_writer *p, int type, struct slice v)
{
	static const int tags[] = {ARCHIVE_ENTRY_ACL_USER_OBJ,	ARCHIVE_ENTRY_ACL_USER,
				   ARCHIVE_ENTRY_ACL_GROUP_OBJ, ARCHIVE_ENTRY_ACL_GROUP,
				   ARCHIVE_ENTRY_ACL_MASK,	ARCHIVE_ENTRY_ACL_OTHER};

	for (size_t at = 4; at + 8 <= v.len; at += 8) {
		for (unsigned bit = 0; bit < sizeof(tags) / sizeof(tags[0]); bit++) {
			char id[16]; /* as the name too: libarchive takes ids for signed */

			if (le16_get(v.p + at) != 1u << bit)
				continue;
			snprintf(id, sizeof(id), "%u", le32_get(v.p + at + 4));
			p->entry_acl_add_entry(p->entry, type, le16_get(v.p + at + 2) & 7, tags[bit],
					       (int)le32_get(v.p + at + 4),
					       bit == 1 || bit == 3 ? id : NULL);
		}
	}
}

static void add_xattr(struct pax_writer *p, const struct fs_tree_xattr *x)
{
	char name[FS_XATTR_NAME_MAX + 1];

	snprintf(name, sizeof(name), "%.*s", (int)x->name.len, (const char *)x->name.p);
	if (strcmp(name, "system.posix_acl_access") == 0)
		add_acl(p, ARCHIVE_ENTRY_ACL_TYPE_ACCESS, x->value);
	else if (strcmp(name, "system.posix_acl_default") == 0)
		add_acl(p, ARCHIVE_ENTRY_ACL_TYPE_DEFAULT, x->value);
	else
		p->entry_xattr_add_entry(p->entry, name, x->value.p, x->value.len);
}

static void add_contents(struct pax_writer *p, const struct fs_tree_entry *e)
{
	char target[FS_SYMLINK_MAX + 1];

	if (S_ISLNK(e->attr.mode)) {
		snprintf(target, sizeof(target), "%.*s", (int)e->target.len, (const char *)e->target.p);
		p->entry_copy_symlink(p->entry, target);
	}
	if (!S_ISREG(e->attr.mode))
		return;
	p->entry_set_size(p->entry, (la_int64_t)e->attr.size);
	if (e->run_count == 0 && e->attr.size > 0)
		p->entry_sparse_add_entry(p->entry, 0, 0);
	for (uint32_t i = 0; i < e->run_count && e->runs[i].len < e->attr.size; i++)
		p->entry_sparse_add_entry(p->entry, (la_int64_t)e->runs[i].offset,
					  (la_int64_t)e->runs[i].len);
}

/* ---- names of attributes ----
 *
 * libarchive writes them as in a URL. But GNU tar decodes only %25 and %3D, and bsdtar nothing. */

static bool gets_escapes(const struct fs_tree_entry *e)
{
	for (const struct fs_tree_xattr *x = e->xattrs; x < e->xattrs + e->xattr_count; x++)
		for (size_t i = 0; i < x->name.len; i++)
			if (x->name.p[i] <= ' ' || x->name.p[i] > '~' || x->name.p[i] == '%')
				return true;
	return false;
}

static bool is_gnu_escape(const char *digits)
{
	return strncmp(digits, "25", 2) == 0 || strncmp(digits, "3D", 2) == 0;
}

/* @at: " KEY=VALUE\n". The length before it counts its own digits. */
static void add_record(struct buf *out, const char *at, const char *end)
{
	bool is_xattr = strncmp(at, XATTR_KEY, strlen(XATTR_KEY)) == 0;
	struct buf key = BUF_INIT;
	size_t len, digits = 1;
	char number[24];

	for (; is_xattr && at < end && *at != '='; at++) {
		char c = *at;

		if (c == '%' && (!is_gnu_escape(at + 1) || (at[1] == '2' && !is_gnu_escape(at + 3)))) {
			c = (char)strtoul((char[]){at[1], at[2], '\0'}, NULL, 16);
			at += 2;
		}
		buf_add(&key, &c, 1);
	}
	buf_must(&key);
	len = key.len + (size_t)(end - at);
	while ((size_t)snprintf(number, sizeof(number), "%zu", len + digits) > digits)
		digits++;
	buf_add(out, number, digits);
	buf_add_slice(out, buf_slice(&key));
	buf_add(out, at, (size_t)(end - at));
	buf_release(&key);
}

static size_t in_blocks(size_t len)
{
	return (len + BACKUP_TAR_BLOCK - 1) / BACKUP_TAR_BLOCK * BACKUP_TAR_BLOCK;
}

static void put_checksum(uint8_t *header)
{
	unsigned sum = 0;

	memset(header + AT_CHECKSUM, ' ', 8);
	for (size_t i = 0; i < BACKUP_TAR_BLOCK; i++)
		sum += header[i];
	snprintf((char *)header + AT_CHECKSUM, 7, "%06o", sum & 0777777u);
}

/* @in: an extended header, its records, and the member's own header. */
static bool unescape(struct slice in, struct buf *out)
{
	static const uint8_t zeros[BACKUP_TAR_BLOCK];
	const char *at, *end;
	size_t size = in.len > BACKUP_TAR_BLOCK ? strtoul((const char *)in.p + AT_SIZE, NULL, 8) : 0;
	size_t behind = BACKUP_TAR_BLOCK + in_blocks(size);

	if (size == 0 || in.p[AT_TYPE] != 'x' || behind >= in.len)
		return false;
	buf_add(out, in.p, BACKUP_TAR_BLOCK);
	at = (const char *)in.p + BACKUP_TAR_BLOCK;
	for (end = at + size; at < end;) {
		char *space;
		size_t len = strtoul(at, &space, 10);

		if (len <= (size_t)(space - at) || len > (size_t)(end - at))
			return false;
		add_record(out, space, at += len);
	}
	if (!buf_ok(out))
		return false;
	snprintf((char *)out->data + AT_SIZE, 12, "%011o", (unsigned)out->len - BACKUP_TAR_BLOCK);
	put_checksum(out->data);
	buf_add(out, zeros, in_blocks(out->len) - out->len);
	buf_add(out, in.p + behind, in.len - behind);
	return buf_ok(out);
}

static bool write_unescaped_header(struct pax_writer *p)
{
	struct buf held = BUF_INIT, mended = BUF_INIT;
	bool ok = p->write_finish_entry(p->archive) == ARCHIVE_OK;

	p->held = &held;
	ok = ok && p->write_header(p->archive, p->entry) >= ARCHIVE_WARN && buf_ok(&held) &&
	     unescape(buf_slice(&held), &mended);
	p->held = NULL;
	ok = ok && on_write(p->archive, p, mended.data, mended.len) > 0;
	buf_release(&held);
	buf_release(&mended);
	return ok;
}

/* ---- members ---- */

int pax__begin(struct pax_writer *p, const struct fs_tree_entry *e, struct msg *m)
{
	struct timespec mtime = fs_time_split(e->attr.mtime_ns), atime = fs_time_split(e->attr.atime_ns);
	int err;

	p->at = 0;
	p->entry_clear(p->entry);
	p->entry_copy_pathname(p->entry, e->depth ? e->path : ".");
	p->entry_set_mode(p->entry, e->attr.mode);
	p->entry_set_uid(p->entry, e->attr.uid);
	p->entry_set_gid(p->entry, e->attr.gid);
	p->entry_set_rdev(p->entry, e->attr.rdev);
	p->entry_set_mtime(p->entry, mtime.tv_sec, mtime.tv_nsec);
	p->entry_set_atime(p->entry, atime.tv_sec, atime.tv_nsec);
	if (e->link)
		p->entry_copy_hardlink(p->entry, e->link);
	else
		add_contents(p, e);
	for (uint32_t i = 0; i < e->xattr_count; i++)
		add_xattr(p, &e->xattrs[i]);
	if (gets_escapes(e))
		err = result(p, write_unescaped_header(p), m);
	else
		err = result(p, p->write_header(p->archive, p->entry) >= ARCHIVE_WARN, m);
	return err && !p->err ? msg_wrap(m, err, "%.300s", e->path) : err;
}

static bool put(struct pax_writer *p, const void *data, size_t len)
{
	p->at += len;
	return len == 0 || p->write_data(p->archive, data, len) == (la_ssize_t)len;
}

int pax__data(struct pax_writer *p, uint64_t offset, struct slice data, struct msg *m)
{
	bool ok = true;

	while (ok && p->at < offset)
		ok = put(p, p->zeros, u64_min(offset - p->at, ZEROS_SIZE));
	return result(p, ok && put(p, data.p, data.len), m);
}

void pax_add_file(struct pax_writer *p, const char *path, struct slice content)
{
	struct msg m;

	p->entry_clear(p->entry);
	p->entry_copy_pathname(p->entry, path);
	p->entry_set_mode(p->entry, S_IFREG | 0600);
	p->entry_set_size(p->entry, (la_int64_t)content.len);
	p->entry_set_mtime(p->entry, time(NULL), 0);
	if (p->write_header(p->archive, p->entry) == ARCHIVE_OK && put(p, content.p, content.len))
		return;
	p->err = result(p, false, &m);
	p->m = m;
}

int pax_finish(struct pax_writer *p, struct msg *m)
{
	return result(p, p->write_close(p->archive) == ARCHIVE_OK, m);
}

void pax_free(struct pax_writer *p)
{
	if (!p)
		return;
	p->err = ERR_CANCELED;
	if (p->archive)
		p->write_free(p->archive);
	if (p->entry)
		p->entry_free(p->entry);
	if (p->utf8) {
		uselocale(p->before);
		freelocale(p->utf8);
	}
	if (p->zeros)
		munmap(p->zeros, ZEROS_SIZE);
	mem_free(p);
}

/* ---- the id in the first header ---- */

void pax__put_id(uint8_t *header, uint64_t id)
{
	be64_put(header + AT_ID, id);
	put_checksum(header);
}

bool pax__is_intact_header(const uint8_t *block)
{
	uint8_t copy[BACKUP_TAR_BLOCK];

	memcpy(copy, block, sizeof(copy));
	put_checksum(copy);
	return backup__is_tar_header(block) && memcmp(copy, block, sizeof(copy)) == 0;
}

uint64_t pax__id_of(const uint8_t *block)
{
	return pax__is_intact_header(block) ? be64_get(block + AT_ID) : 0;
}

/* ---- following the headers ---- */

/* Octal, or binary from 64 GiB on. */
static uint64_t member_size(const uint8_t *header)
{
	char digits[AT_MTIME - AT_SIZE + 1] = "";

	memcpy(digits, header + AT_SIZE, AT_MTIME - AT_SIZE);
	return header[AT_SIZE] & 0x80 ? be64_get(header + AT_MTIME - 8) : strtoull(digits, NULL, 8);
}

/* Any user can give a file this name. If the path has no place in the header, only its end stands
 * there. */
static bool names_manifest(const uint8_t *header, const struct pax_member *before)
{
	return memcmp(header, BACKUP_MANIFEST, sizeof(BACKUP_MANIFEST)) == 0 &&
	       !header[AT_PREFIX] && !before->may_hide_path &&
	       memcmp(header + AT_UID, "000000 ", 7) == 0;
}

bool pax__read_member(const struct backup_file *f, uint64_t at, struct pax_member *member)
{
	struct buf b = BUF_INIT;
	bool intact = backup__read(f, at, BACKUP_TAR_BLOCK, &b, NULL) == 0 &&
		      pax__is_intact_header(b.data) && member_size(b.data) < INT64_MAX;

	if (intact) {
		uint64_t size = member_size(b.data);

		*member = (struct pax_member){.at = at + BACKUP_TAR_BLOCK,
					      .end = at + BACKUP_TAR_BLOCK + in_blocks(size),
					      .is_manifest = names_manifest(b.data, member),
					      .may_hide_path =
						      b.data[AT_TYPE] == 'x' && size > NAME_SIZE};
	}
	buf_release(&b);
	return intact;
}
