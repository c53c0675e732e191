#include "tests/lib/scratch.h"

#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"

static void make_in(const char *where, char *path, size_t size, const char *name)
{
	if (!where || access(where, W_OK) != 0 ||
	    (size_t)snprintf(path, size, "%s/paxfs-%s-XXXXXX", where, name) >= size)
		CHECK((size_t)snprintf(path, size, "/tmp/paxfs-%s-XXXXXX", name) < size);
	CHECK(mkdtemp(path) != NULL);
}

void scratch_make(char *path, size_t size, const char *name)
{
	make_in("/dev/shm", path, size, name);
}

void scratch_make_on_disk(char *path, size_t size, const char *name)
{
	make_in(getenv("TMPDIR"), path, size, name);
}

static int remove_one(const char *path, const struct stat *st, int type, struct FTW *ftw)
{
	(void)st;
	(void)type;
	(void)ftw;
	return remove(path);
}

void scratch_remove(const char *path)
{
	(void)nftw(path, remove_one, 16, FTW_DEPTH | FTW_PHYS);
}

void scratch_empty(const char *path)
{
	scratch_remove(path);
	CHECK(mkdir(path, 0700) == 0);
}
