/* Uses file handles as an NFS server does.
 *
 *     byhandle take PATH >HANDLE
 *     byhandle read|write MOUNT COMMAND... <HANDLE    the file is the command's input, or output
 *     byhandle drain MOUNT <HANDLE                    deletes files, opening the directory for each
 * few
 */
#include <dirent.h>
#include <err.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static alignas(struct file_handle) char bytes[sizeof(struct file_handle) + MAX_HANDLE_SZ];

static int must(long result, const char *what)
{
	if (result < 0)
		err(1, "%s", what);
	return (int)result;
}

static int open_handle(int mount, int flags)
{
	return must(open_by_handle_at(mount, (void *)bytes, flags), "open_by_handle_at");
}

static void drain(int mount)
{
	alignas(struct dirent64) char page[512];
	const struct dirent64 *e;
	off_t position = 0;
	long len;

	do {
		int dir = open_handle(mount, O_RDONLY | O_DIRECTORY);

		must(lseek(dir, position, SEEK_SET), "lseek");
		len = must(getdents64(dir, page, sizeof(page)), "getdents");
		for (long at = 0; at < len; at += e->d_reclen) {
			e = (const void *)(page + at);
			position = e->d_off;
			if (e->d_type == DT_REG)
				must(unlinkat(dir, e->d_name, 0), e->d_name);
		}
		close(dir);
	} while (len > 0);
}

int main(int argc, char **argv)
{
	struct file_handle *h = (void *)bytes;
	int mount;

	if (argc == 3 && strcmp(argv[1], "take") == 0) {
		h->handle_bytes = MAX_HANDLE_SZ;
		must(name_to_handle_at(AT_FDCWD, argv[2], h, &mount, 0), argv[2]);
		return write(STDOUT_FILENO, bytes, sizeof(bytes)) < 0;
	}
	if (argc < 3 || (argc == 3) != (strcmp(argv[1], "drain") == 0))
		errx(2, "usage: take PATH | read MOUNT COMMAND... | write ... | drain MOUNT");
	must(read(STDIN_FILENO, bytes, sizeof(bytes)), "the handle");
	mount = must(open(argv[2], O_RDONLY), argv[2]);
	if (argc == 3) {
		drain(mount);
		return 0;
	}
	if (strcmp(argv[1], "write") == 0)
		dup2(open_handle(mount, O_WRONLY | O_TRUNC), STDOUT_FILENO);
	else
		dup2(open_handle(mount, O_RDONLY), STDIN_FILENO);
	return must(execvp(argv[3], argv + 3), argv[3]);
}
