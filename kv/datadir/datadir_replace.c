/* Clears a data directory for a successor, and keeps the old files (README.md, "Replacing a node"). */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/err.h"
#include "base/failpoint.h"
#include "kv/datadir/datadir.h"

/* The token comes last: with it on disk, a start goes on without the old files. */
int datadir_replace_begin(const struct datadir *d, const char *join, const char *token, struct msg *m)
{
	int err;

	(void)mkdirat(d->fd, DATADIR_MOVING, 0700); /* else the second write says why */
	FAILPOINT(replace_admitted);
	err = datadir_write_secret(d, DATADIR_REJOIN, slice_str(join), m);
	FAILPOINT(replace_addresses);
	return err ? err : datadir_write_secret(d, DATADIR_MOVING_TOKEN, slice_str(token), m);
}

static int is_of_node(const struct dirent *e)
{
	return !datadir_outlasts_node(e->d_name) && strcmp(e->d_name, DATADIR_MOVING) != 0 &&
	       strcmp(e->d_name, DATADIR_ORDER) != 0;
}

/* The directory itself stays: it may be a mount point. */
int datadir_replace_finish(const struct datadir *d, struct msg *m)
{
	int to = openat(d->fd, DATADIR_MOVING, O_RDONLY | O_DIRECTORY | O_CLOEXEC), err = 0;
	struct dirent **list = NULL;
	int count = to < 0 || fsync(to) != 0 ? -1 : scandirat(d->fd, ".", &list, is_of_node, NULL);
	bool ok = count >= 0;

	FAILPOINT(replace_begun);
	for (int i = 0; i < count; i++) {
		ok = ok && renameat(d->fd, list[i]->d_name, to, list[i]->d_name) == 0;
		FAILPOINT(replace_moved_one);
		free(list[i]);
	}
	ok = ok && (unlinkat(d->fd, DATADIR_ORDER, 0) == 0 || errno == ENOENT) && fsync(to) == 0 &&
	     fsync(d->fd) == 0;
	FAILPOINT(replace_moved_all);
	if (!ok || renameat(d->fd, DATADIR_MOVING, d->fd, DATADIR_REPLACED) != 0 || fsync(d->fd) != 0)
		err = msg_set(m, err_from_errno(errno), "cannot move the files of %s aside: %s", d->path,
			      strerror(errno));
	FAILPOINT(replace_finished);
	free(list);
	if (to >= 0)
		close(to);
	return err;
}
