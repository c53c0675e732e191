/* RocksDB takes a manifest that ends early for the trace of a crash, even if one bit of a length is
 * the cause. It then opens an older state, and deletes all newer tables. */
#include "kv/engine/rocks/engine_rocks_seal.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/metric.h"
#include "base/u64.h"

/* The content of CURRENT, filled up with zeros | length u64 | CRC u32 | CRC of all that u32. */
#define SEAL	   "SEAL"
#define AT_LENGTH  ROCKS_MANIFEST_NAME_SIZE
#define AT_CRC	   (AT_LENGTH + 8)
#define AT_OWN_CRC (AT_CRC + 4)
#define SEAL_SIZE  (AT_OWN_CRC + 4)

void rocks__seal_write(int dir_fd, const char *manifest, uint64_t len, uint32_t crc)
{
	int fd = openat(dir_fd, SEAL, O_WRONLY | O_CREAT | O_CLOEXEC, 0644);
	uint8_t seal[SEAL_SIZE] = {0};

	CHECK(strlen(manifest) < ROCKS_MANIFEST_NAME_SIZE);
	if (fd < 0)
		return;
	(void)snprintf((char *)seal, sizeof(seal), "%s\n", manifest);
	le64_put(seal + AT_LENGTH, len);
	le32_put(seal + AT_CRC, crc);
	le32_put(seal + AT_OWN_CRC, crc32c(0, seal, AT_OWN_CRC));
	(void)!writev(fd, &(struct iovec){seal, sizeof(seal)}, 1); /* write() would wait for space */
	close(fd);
}

static bool read_head(int dir_fd, const char *name, void *out, size_t size)
{
	int fd = openat(dir_fd, name, O_RDONLY | O_CLOEXEC);
	bool has_read = fd >= 0 && read(fd, out, size) > 0;

	if (fd >= 0)
		close(fd);
	return has_read;
}

/* RocksDB itself reports a manifest that cannot be read. */
static bool differs(int dir_fd, const char *manifest, uint64_t left, uint32_t want)
{
	int fd = openat(dir_fd, manifest, O_RDONLY | O_CLOEXEC);
	uint8_t part[4096];
	uint32_t crc = 0;
	ssize_t n;

	if (fd < 0)
		return false;
	while ((n = read(fd, part, u64_min(left, sizeof(part)))) > 0) {
		crc = crc32c(crc, part, (size_t)n);
		left -= (uint64_t)n;
	}
	close(fd);
	return n == 0 && (left > 0 || crc != want);
}

static bool read_seal(int dir_fd, uint8_t seal[SEAL_SIZE])
{
	return read_head(dir_fd, SEAL, seal, SEAL_SIZE) &&
	       crc32c(0, seal, AT_OWN_CRC) == le32_get(seal + AT_OWN_CRC);
}

static uint64_t number_in(const char *line) /* 0: it is no content of CURRENT */
{
	static const char prefix[] = "MANIFEST-";
	uint64_t number;
	char *end;

	if (strncmp(line, prefix, strlen(prefix)) != 0)
		return 0;
	number = strtoull(line + strlen(prefix), &end, 10);
	return strcmp(end, "\n") == 0 ? number : 0;
}

/* The directory needs no sync: the next open can do the same. */
static bool write_current(int dir_fd, const char *manifest)
{
	int fd = openat(dir_fd, "MENDING", O_WRONLY | O_CREAT | O_TRUNC | O_SYNC | O_CLOEXEC, 0644);
	bool is_written = fd >= 0 && dprintf(fd, "%s\n", manifest) > 0;

	if (fd >= 0)
		close(fd);
	return is_written && renameat(dir_fd, "MENDING", dir_fd, "CURRENT") == 0;
}

/* A CURRENT that names a later manifest may be right, and that manifest lost. */
bool rocks__seal_restore(int dir_fd, const char *dir)
{
	char current[ROCKS_MANIFEST_NAME_SIZE + 1] = "", name[ROCKS_MANIFEST_NAME_SIZE + 1] = "";
	uint8_t seal[SEAL_SIZE] = {0};

	if (!read_seal(dir_fd, seal))
		return false;
	memcpy(name, seal, AT_LENGTH);
	(void)read_head(dir_fd, "CURRENT", current, AT_LENGTH);
	if (number_in(current) >= number_in(name))
		return false;
	name[strcspn(name, "\n")] = '\0';
	if (faccessat(dir_fd, name, F_OK, 0) != 0 || !write_current(dir_fd, name))
		return false;
	metric_note_damage(DAMAGE_ENGINE);
	log_warn("%s/CURRENT was damaged, and is written anew; check the disk", dir);
	return true;
}

int rocks__seal_check(int dir_fd, const char *dir, struct msg *m)
{
	char name[ROCKS_MANIFEST_NAME_SIZE + 1] = "";
	uint8_t seal[SEAL_SIZE] = {0};

	if (!read_seal(dir_fd, seal) || !read_head(dir_fd, "CURRENT", name, AT_LENGTH) ||
	    memcmp(name, seal, AT_LENGTH) != 0)
		return 0;
	name[strcspn(name, "\n")] = '\0';
	if (!differs(dir_fd, name, le64_get(seal + AT_LENGTH), le32_get(seal + AT_CRC)))
		return 0;
	metric_note_damage(DAMAGE_ENGINE);
	return msg_set(m, ERR_CORRUPT, "engine %s: %s is damaged or cut short", dir, name);
}
