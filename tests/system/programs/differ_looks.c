/* Turns what a file system shows into text that is the same on each correct one, and prints
 * reports. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "tests/system/programs/differ.h"

#define NAMES_MAX 16

__attribute__((format(printf, 2, 3))) static void say(struct answer *a, const char *format, ...)
{
	va_list args;

	va_start(args, format);
	a->len += vsnprintf(a->bytes + a->len, BYTES_MAX - a->len, format, args);
	va_end(args);
	MUST(a->len < BYTES_MAX);
	a->is_text = true;
}

/* The slots that hold an inode stand for its number. */
long look_stat(const struct world *w, int fd, const char *path, int flags, struct answer *a)
{
	struct statx st;

	flags |= AT_EMPTY_PATH;
	if (statx(fd, path, flags, STATX_BASIC_STATS, &st) != 0)
		return -1;
	if (S_ISDIR(st.stx_mode) && w->asks_for_directories &&
	    statx(fd, path, flags | AT_STATX_FORCE_SYNC, STATX_BASIC_STATS, &st) != 0)
		return -1;
	say(a, " mode %o owner %u:%u links %u", st.stx_mode, st.stx_uid, st.stx_gid, st.stx_nlink);
	if (!S_ISDIR(st.stx_mode))
		say(a, " size %llu", st.stx_size);
	if (st.stx_mtime.tv_sec < OLD_TIME_S && !(S_ISREG(st.stx_mode) && w->hides_file_times))
		say(a, " mtime %lld.%09u", st.stx_mtime.tv_sec, st.stx_mtime.tv_nsec);
	for (int side = 0; side < SIDES; side++)
		for (int slot = 0; slot < SLOTS; slot++)
			if (w->slots[side][slot].ino == st.stx_ino)
				say(a, " is %c%d", 'A' + side, slot);
	return 0;
}

static int by_name(const void *a, const void *b)
{
	return strcmp(*(const char *const *)a, *(const char *const *)b);
}

long look_xattrs(const char *path, struct answer *a)
{
	char list[512], value[512];
	const char *names[NAMES_MAX];
	long len = listxattr(path, list, sizeof(list));
	size_t count = 0;

	if (len < 0)
		return -1;
	for (const char *at = list; at < list + len && count < NAMES_MAX; at += strlen(at) + 1)
		names[count++] = at;
	qsort(names, count, sizeof(*names), by_name);
	for (size_t i = 0; i < count; i++) {
		len = getxattr(path, names[i], value, sizeof(value));
		if (len < 0)
			say(a, " %s: %s", names[i], strerrorname_np(errno));
		else
			say(a, " %s=%08x", names[i], crc32c(0, value, len));
	}
	return 0;
}

/* A name is one letter, so the table sorts them. */
long look_list(int fd, struct answer *a)
{
	struct dirent64 entries[NAMES_MAX];
	unsigned char types[UCHAR_MAX + 1] = {0}, counts[UCHAR_MAX + 1] = {0};
	long len = lseek(fd, 0, SEEK_SET);

	while (len >= 0 && (len = getdents64(fd, entries, sizeof(entries))) > 0) {
		for (long at = 0; at < len;) {
			const struct dirent64 *e = (const void *)((const char *)entries + at);

			types[(unsigned char)e->d_name[0]] = e->d_type;
			counts[(unsigned char)e->d_name[0]]++;
			at += e->d_reclen;
		}
	}
	for (int letter = 0; letter <= UCHAR_MAX; letter++)
		for (int i = 0; i < counts[letter]; i++)
			say(a, " %c:%d", letter, types[letter]);
	return len < 0 && errno != ENOENT ? -1 : 0; /* as readdir(3) in a removed directory */
}

static long look_contents(int top, const char *path, struct answer *a)
{
	static char bytes[1 << 18];
	int fd = openat(top, path, O_RDONLY);
	uint32_t sum = 0;
	long got;

	if (fd < 0)
		return -1;
	while ((got = read(fd, bytes, sizeof(bytes))) > 0)
		sum = crc32c(sum, bytes, got);
	say(a, " contents %08x", sum);
	return close(fd) == 0 ? got : -1;
}

static long look_entry(const struct world *w, int top, const char *path, int type, struct answer *a)
{
	char text[PATH_SIZE] = "";

	say(a, "\n%s", path);
	if (look_stat(w, top, path, AT_SYMLINK_NOFOLLOW, a) != 0)
		return -1;
	if (type == DT_LNK) {
		say(a, " -> %s", readlinkat(top, path, text, sizeof(text) - 1) < 0 ? "?" : text);
		return 0;
	}
	if (look_xattrs(path_below(top, path, text), a) != 0)
		return -1;
	return type == DT_REG ? look_contents(top, path, a) : 0;
}

long look_tree(const struct world *w, int top, const char *path, struct answer *a)
{
	struct dirent **entries;
	long failed = look_entry(w, top, path, DT_DIR, a);
	int count = scandirat(top, path, &entries, NULL, alphasort);

	if (count < 0)
		return -1;
	for (int i = 0; i < count; i++) {
		char below[PATH_SIZE];
		int type = entries[i]->d_type;

		MUST(snprintf(below, sizeof(below), "%s/%s", path, entries[i]->d_name) < PATH_SIZE);
		if (!failed && entries[i]->d_name[0] != '.')
			failed = type == DT_DIR ? look_tree(w, top, below, a)
						: look_entry(w, top, below, type, a);
		free(entries[i]);
	}
	free(entries);
	return failed;
}

/* ---- reports ---- */

bool answers_equal(const struct answer *disk, const struct answer *mount)
{
	return disk->value == mount->value && disk->len == mount->len &&
	       memcmp(disk->bytes, mount->bytes, disk->len) == 0;
}

static void answer_print(const char *who, const struct answer *a, size_t at)
{
	if (a->value < 0)
		printf("    %s %s", who, strerrorname_np((int)-a->value));
	else
		printf("    %s %ld", who, a->value);
	if (a->is_text) {
		while (at > 0 && a->bytes[at - 1] != '\n')
			at--;
		printf(" %.*s", (int)strcspn(a->bytes + at, "\n"), a->bytes + at);
	} else if (a->len > 0) {
		printf(", %zu bytes; from byte %zu:", a->len, at);
		for (size_t i = at; i < a->len && i < at + 8; i++)
			printf(" %02x", (unsigned char)a->bytes[i]);
	}
	printf("\n");
}

void answers_print(const struct answer *disk, const struct answer *mount)
{
	size_t at = 0;

	while (at < disk->len && at < mount->len && disk->bytes[at] == mount->bytes[at])
		at++;
	answer_print("ext4: ", disk, at);
	answer_print("mount:", mount, at);
}

static void place_print(const struct call *c, const struct place *p)
{
	printf(" %c%d%s%s", 'A' + c->side, p->slot, *p->path ? "/" : "", p->path);
	if (p->offset != 0)
		printf(" at %ld", p->offset);
}

void call_print(const struct call *c)
{
	printf("  user %d: %s", c->user, kinds[c->kind].name);
	place_print(c, &c->from);
	if (call_has(c, TO_NAME | TO_SLOT | OPENS)) {
		printf(" to");
		place_print(c, &c->to);
	}
	if (c->flags)
		printf(" flags %#o", c->flags);
	if (c->mode)
		printf(" mode %o", c->mode);
	if (c->len)
		printf(" len %zu", c->len);
	if (c->pieces > 1)
		printf(" in %d buffers", c->pieces);
	if (c->salt)
		printf(" salt %u", c->salt);
	printf("\n");
}
