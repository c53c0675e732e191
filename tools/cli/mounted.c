#include "tools/cli/mounted.h"

#include <fcntl.h>
#include <limits.h>
#include <mntent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "mount/mount.h"
#include "tools/cli/cli.h"
#include "tools/cli/mount_row.h"

/* As realpath(), which asks for each prefix of the path anew: that takes minutes at a depth of 500. */
static bool resolve(const char *path, char out[PATH_MAX])
{
	char link[64];
	struct stat st;
	ssize_t n;
	int fd = open(path, O_PATH | O_CLOEXEC);

	if (fd < 0)
		return false;
	snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
	n = readlink(link, out, PATH_MAX);
	if (n > 0 && (n == PATH_MAX || fstat(fd, &st) != 0 || st.st_nlink == 0))
		n = 0; /* cut, or of what is removed */
	close(fd);
	out[n > 0 ? n : 0] = '\0';
	return n > 0;
}

/* The last component is not followed. */
static bool real_name(const char *path, char out[PATH_MAX])
{
	const char *slash = strrchr(path, '/'), *last = slash ? slash + 1 : path;
	char *dir;
	size_t n;
	bool ok;

	if (*last == '\0' || strcmp(last, ".") == 0 || strcmp(last, "..") == 0)
		return resolve(path, out);
	dir = slash ? mem_must_printf("%.*s/", (int)(slash - path), path) : mem_must_strdup(".");
	ok = resolve(dir, out);
	mem_free(dir);
	n = ok ? strlen(out) : 0;
	if (!ok || n + 1 + strlen(last) >= PATH_MAX)
		return false;
	snprintf(out + n, PATH_MAX - n, "%s%s", n > 1 ? "/" : "", last);
	return true;
}

char *mounted_key(const char *path, char **endpoints)
{
	char real[PATH_MAX];
	FILE *mounts;
	struct mntent *e;
	char *key = NULL;
	size_t best = 0;

	mounts = setmntent("/proc/self/mounts", "re");
	if (!mounts)
		return NULL;
	if (!real_name(path, real)) {
		endmntent(mounts);
		return NULL;
	}
	while ((e = getmntent(mounts)) != NULL) {
		size_t n = strlen(e->mnt_dir);

		if (strcmp(e->mnt_type, "fuse.paxfs") != 0 || n < best ||
		    strncmp(real, e->mnt_dir, n) != 0 || (real[n] != '/' && real[n] != '\0'))
			continue;
		best = n;
		mem_free(key);
		mem_free(*endpoints);
		key = mem_must_strdup(real[n] ? real + n : "/");
		*endpoints = mem_must_strdup(e->mnt_fsname);
	}
	endmntent(mounts);
	return key;
}

static char *place_of(const char *real, char **endpoints)
{
	FILE *mounts = fopen("/proc/self/mountinfo", "re");
	char *line = NULL, *key = NULL;
	size_t size = 0, best = 0;
	struct mount_row row;

	while (mounts && getline(&line, &size, mounts) > 0) {
		size_t n = mount_row_parse(line, &row) && row.paxfs ? strlen(row.place) : 0;

		if (n == 0 || n < best || strncmp(real, row.place, n) != 0 ||
		    (real[n] != '/' && real[n] != '\0'))
			continue;
		best = n;
		mem_free(key);
		mem_free(*endpoints);
		key = mem_must_printf("%s%s", row.root, real + n);
		*endpoints = mem_must_strdup(row.source);
	}
	if (mounts)
		(void)fclose(mounts);
	free(line);
	return key;
}

/* The kernel resolves names until they lead into a mount, and then only "." and "..". Any user may have
 * planted a symlink there. */
char *mounted_place(const char *path, char **endpoints)
{
	char real[PATH_MAX], *next, *key;
	bool found = resolve(path[0] == '/' ? "/" : ".", real);

	for (path += strspn(path, "/"); found && *path; path += strspn(path, "/")) {
		size_t n = strcspn(path, "/");
		bool stops;

		key = place_of(real, endpoints);
		stops = key && (n > 2 || strspn(path, ".") != n);
		mem_free(key);
		if (stops)
			break;
		next = mem_must_printf("%s/%.*s", real, (int)n, path);
		found = resolve(next, real);
		mem_free(next);
		path += n;
	}
	next = mem_must_printf("%s/%s", real, path);
	key = found ? place_of(next, endpoints) : NULL;
	mem_free(next);
	if (!key) {
		mem_free(*endpoints);
		*endpoints = NULL;
	}
	return key;
}

char *mounted_store(const char *path)
{
	char *source = NULL, *numeric;
	struct msg m = {""};

	mem_free(mounted_key(path, &source));
	numeric = source ? cli_resolve_list(source, &m) : NULL;
	mem_free(source);
	return numeric;
}

bool mounted_is_dead(const char *path)
{
	struct msg m = {""};

	return mount_check_alive(path, &m) != 0 && cli_error(CLI_FAILED, "%s", m.text) != CLI_OK;
}
