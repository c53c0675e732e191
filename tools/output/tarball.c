#include "tools/output/tarball.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <tar.h>
#include <time.h>
#include <unistd.h>
#include <zlib.h>

#include "base/check.h"

#define BLOCK 512u

struct header { /* numbers are octal text */
	char name[TARBALL_NAME_SIZE], mode[8], uid[8], gid[8], size[12], mtime[12], sum[8];
	char type, link[100], magic[TMAGLEN], version[TVERSLEN], rest[247];
};
_Static_assert(sizeof(struct header) == BLOCK, "a header is one block");

static const char zeros[2 * BLOCK];

int tarball_create(struct tarball *t, const char *path)
{
	int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

	if (fd < 0)
		return errno;
	*t = (struct tarball){.path = path, .file = gzdopen(fd, "wb")};
	if (t->file)
		return 0;
	close(fd);
	(void)unlink(path);
	return ENOMEM;
}

static void put(struct tarball *t, const void *p, size_t len)
{
	if (!t->error && gzfwrite(p, 1, len, t->file) != len)
		t->error = errno ? errno : EIO;
}

void tarball_add(struct tarball *t, const char *name, struct slice content)
{
	struct header h = {.mode = "0000600",
			   .uid = "0000000",
			   .gid = "0000000",
			   .type = REGTYPE,
			   .magic = TMAGIC,
			   .version = {'0', '0'}};
	unsigned sum = 0;

	CHECK(strlen(name) < sizeof(h.name) && content.len <= UINT32_MAX);
	snprintf(h.name, sizeof(h.name), "%s", name);
	snprintf(h.size, sizeof(h.size), "%011o", (uint32_t)content.len);
	snprintf(h.mtime, sizeof(h.mtime), "%011o", (uint32_t)time(NULL));
	memset(h.sum, ' ', sizeof(h.sum));
	for (size_t i = 0; i < sizeof(h); i++)
		sum += ((const uint8_t *)&h)[i];
	snprintf(h.sum, sizeof(h.sum), "%06o", sum);
	put(t, &h, sizeof(h));
	put(t, content.p, content.len);
	put(t, zeros, (BLOCK - content.len % BLOCK) % BLOCK);
}

int tarball_finish(struct tarball *t)
{
	put(t, zeros, sizeof(zeros));
	if (gzclose(t->file) != Z_OK && !t->error)
		t->error = errno ? errno : EIO;
	if (t->error)
		(void)unlink(t->path);
	return t->error;
}
