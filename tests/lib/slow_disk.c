#include "tests/lib/slow_disk.h"

#include <errno.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/shm.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/check.h"
#include "base/crc32c.h"

#define VARIABLE "PAXFS_TEST_SLOW_DISK"
#define SEEK_US	 5000

static struct slow_disk *disk;

/* Before the constructor that runs a node. A node inherits no descriptor, and only root could open
 * one in /proc of a parent that holds keys. Linux keeps a removed segment until its last user ends. */
__attribute__((constructor(101))) static void map_disk(void)
{
	const char *parents = getenv(VARIABLE);
	int id = parents ? (int)strtol(parents, NULL, 10) : shmget(IPC_PRIVATE, sizeof(*disk), 0600);
	char text[16];

	disk = shmat(id, NULL, 0);
	CHECK(shmctl(id, IPC_RMID, NULL) == 0 && (intptr_t)disk != -1);
	snprintf(text, sizeof(text), "%d", id);
	CHECK(setenv(VARIABLE, text, 0) == 0);
}

struct slow_disk *slow_disk_open(void)
{
	return memset(disk, 0, sizeof(*disk));
}

/* NULL: the read is not cold. Header and footer of a blob file never are. */
static atomic_bool *cold_mark(int fd, size_t len, off_t at)
{
	char link[32], path[512] = "";
	atomic_bool *mark;

	if (!disk->blobs && !disk->tables)
		return NULL;
	snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
	if (readlink(link, path, sizeof(path) - 1) < 0 ||
	    !(strstr(path, ".blob") ? disk->blobs && len >= 4096
				    : disk->tables && strstr(path, ".sst")))
		return NULL;
	mark = &disk->seen[(crc32c(0, path, strlen(path)) + at) % sizeof(disk->seen)];
	return *mark ? NULL : mark;
}

static ssize_t slow_pread(int fd, void *p, size_t len, off_t at)
{
	atomic_bool *mark = cold_mark(fd, len, at);
	char name[17] = "";

	if (!mark)
		return syscall(SYS_pread64, fd, p, len, at);
	prctl(PR_GET_NAME, name);
	if (strcmp(name, "reader") == 0) {
		disk->by_readers++;
		for (disk->held++; disk->holds;)
			usleep(SEEK_US);
		disk->held--;
	} else if (strcmp(name, "apply") == 0 || gettid() == getpid()) {
		disk->in_line++;
		usleep(SEEK_US);
	}
	*mark = !disk->fails;
	errno = EIO;
	return *mark ? syscall(SYS_pread64, fd, p, len, at) : -1;
}

ssize_t __wrap_preadv2(int fd, const struct iovec *v, int count, off_t at, int flags);
ssize_t __wrap_preadv2(int fd, const struct iovec *v, int count, off_t at, int flags)
{
	CHECK(flags == RWF_NOWAIT && count == 1);
	disk->probes++;
	if (!disk->lacks_nowait && !cold_mark(fd, v->iov_len, at))
		return preadv(fd, v, count, at);
	errno = disk->lacks_nowait ? EOPNOTSUPP : EAGAIN;
	return -1;
}

/* The engine's pread() asks for the next one. */
void *__real_dlsym(void *handle, const char *name);
void *__wrap_dlsym(void *handle, const char *name);
void *__wrap_dlsym(void *handle, const char *name)
{
	union {
		ssize_t (*function)(int, void *, size_t, off_t);
		void *found;
	} slow = {slow_pread};

	return handle && strcmp(name, "pread") == 0 ? slow.found : __real_dlsym(handle, name);
}
