#include "tests/lib/spoil.h"

#include <fcntl.h>
#include <glob.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "kv/engine/engine_tally.h"

static bool spoil_file(int fd, char fill)
{
	off_t size = lseek(fd, 0, SEEK_END);
	char run[SPOIL_RUN], *at, *map = mmap(NULL, size, PROT_READ, MAP_SHARED, fd, 0);
	bool done;

	if (map == MAP_FAILED)
		return false;
	at = memmem(map, size, memset(run, fill, sizeof(run)), sizeof(run));
	done = at && pwrite(fd, "?", 1, at - map + SPOIL_RUN / 2) == 1 && fsync(fd) == 0;
	munmap(map, size);
	return done;
}

bool spoil_run(const char *dir, const char *pattern, char fill)
{
	char path[512];
	bool any = false;
	glob_t files;

	snprintf(path, sizeof(path), "%s/%s", dir, pattern);
	if (glob(path, GLOB_BRACE, NULL, &files) != 0)
		return false;
	for (size_t i = 0; i < files.gl_pathc; i++) {
		int fd = open(files.gl_pathv[i], O_RDWR);

		if (fd < 0)
			continue;
		any |= spoil_file(fd, fill);
		close(fd);
	}
	globfree(&files);
	return any;
}

int spoil_group(const char *engine_dir, unsigned group, const char *value)
{
	struct engine_group *g;
	struct engine *e;
	int err = engine_rocks_open(&(struct engine_config){.dir = engine_dir}, &e, NULL);

	if (err)
		return err;
	g = engine_group_open(e, group);
	err = engine_has_tally(g) ? 0 : engine_recount(g);
	if (!err) {
		engine_tally_trust(g, engine_tally_era(g));
		engine_begin(g);
		engine_put(g, TABLE_BLOCK, slice_str("only here"), slice_str(value));
		engine_commit(g, engine_applied(g));
		err = engine_flush(e);
	}
	engine_group_close(g);
	engine_close(e);
	return err;
}
