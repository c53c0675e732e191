#include "base/file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/random.h>
#include <unistd.h>

#include "base/mem.h"

static int write_and_close(int fd, struct slice s)
{
	int error = 0;

	for (size_t done = 0; !error && done < s.len;) {
		ssize_t n = write(fd, s.p + done, s.len - done);

		if (n >= 0)
			done += (size_t)n;
		else if (errno != EINTR)
			error = errno;
	}
	if (!error && fsync(fd) != 0)
		error = errno;
	return close(fd) != 0 && !error ? errno : error;
}

int file_sync(int dir, const char *path)
{
	int fd = openat(dir, path, O_RDONLY | O_CLOEXEC), error = fd < 0 || fsync(fd) != 0 ? errno : 0;

	if (fd >= 0)
		close(fd);
	return error;
}

/* A plain name in an open directory needs no descriptor, which the process may lack. */
static int sync_parent(int dir, const char *path)
{
	const char *slash = strrchr(path, '/');
	char *parent = mem_must_printf("%.*s.", slash ? (int)(slash + 1 - path) : 0, path);
	int error = slash || dir == AT_FDCWD ? file_sync(dir, parent) : fsync(dir) != 0 ? errno : 0;

	mem_free(parent);
	return error;
}

int file_replace(int dir, const char *path, struct slice bytes, struct file_replace_options o)
{
	unsigned tag = (unsigned)getpid(); /* processes of two containers may share it */
	char *draft;
	int fd, error;

	if (!o.draft_suffix)
		(void)!getrandom(&tag, sizeof(tag), GRND_NONBLOCK);
	draft = o.draft_suffix ? mem_must_printf("%s%s", path, o.draft_suffix)
			       : mem_must_printf("%s.paxfs-draft-%u", path, tag);
	fd = openat(dir, draft, O_WRONLY | O_CREAT | O_CLOEXEC | (o.draft_suffix ? O_TRUNC : O_EXCL),
		    o.is_public ? 0644 : 0600);
	error = fd < 0 ? errno : write_and_close(fd, bytes);
	if (!error && o.before_rename)
		o.before_rename(path);
	if (!error && (o.only_new ? linkat(dir, draft, dir, path, 0) : renameat(dir, draft, dir, path)))
		error = errno;
	if (fd >= 0 && (error || o.only_new))
		(void)unlinkat(dir, draft, 0);
	mem_free(draft);
	return error ? error : sync_parent(dir, path);
}

bool file_exists(const char *dir, const char *name)
{
	char *path = mem_must_printf("%s/%s", dir, name);
	bool exists = access(path, F_OK) == 0;

	mem_free(path);
	return exists;
}
