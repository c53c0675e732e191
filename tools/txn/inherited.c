#include "tools/txn/inherited.h"

#include <fcntl.h>
#include <limits.h>
#include <linux/kcmp.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/proc.h"
#include "mount/mount_tree.h"
#include "tools/cli/cli.h"

#define DELETED " (deleted)"

struct inherited_file {
	int fd, flags;
	mode_t type;
	dev_t device;
	uint64_t ino;
	off_t start, end; /* offsets: before the first run, and after the last one */
	char *path;	  /* as the kernel has it; owned */
};

union rights {
	struct cmsghdr head;
	char bytes[CMSG_SPACE(sizeof(int))];
};

static bool is_paxfs(const struct mount_table *t, dev_t device)
{
	for (const struct mount_row *r = t->rows; r < t->rows + t->count; r++)
		if (r->device == device)
			return r->paxfs;
	return false;
}

void inherited_init(struct inherited *in, const struct mount_table *t)
{
	*in = (struct inherited){0};
	for (struct proc_list l = proc_descriptors(proc_self()); proc_list_next(&l);) {
		struct inherited_file f = {.fd = l.number, .flags = fcntl(l.number, F_GETFL)};
		char path[PATH_MAX] = "";
		struct statx sx;

		if (fcntl(f.fd, F_GETFD) != 0 || statx(f.fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC,
						       STATX_TYPE | STATX_INO, &sx))
			continue;
		f.device = makedev(sx.stx_dev_major, sx.stx_dev_minor);
		f.type = sx.stx_mode & S_IFMT;
		if (!is_paxfs(t, f.device) || (f.type != S_IFREG && f.type != S_IFDIR))
			continue;
		(void)!readlinkat(l.dir, l.name, path, sizeof(path) - 1);
		f.path = mem_must_strdup(path);
		f.ino = sx.stx_ino;
		f.start = f.end = f.flags & O_PATH ? 0 : lseek(f.fd, 0, SEEK_CUR);
		in->all = mem_must_realloc(in->all, (in->count + 1) * sizeof(f));
		in->all[in->count++] = f;
	}
}

/* ---- in the command's process ---- */

static bool is_output(const struct inherited_file *f)
{
	int mode = f->flags & O_ACCMODE;

	return mode == O_WRONLY ||
	       (mode == O_RDWR && (f->fd == STDOUT_FILENO || f->fd == STDERR_FILENO));
}

/* As in `<log >>log`. The view would conflict with the command's own writes. */
static bool is_written(const struct inherited *in, const struct other_mounts *store, uint64_t ino)
{
	for (const struct inherited_file *f = in->all; f < in->all + in->count; f++)
		if (f->ino == ino && is_output(f) && other_mounts_have(store, f->device))
			return true;
	return false;
}

static bool tree_of(int fd, struct mount_tree *tree)
{
	char path[PROC_PATH_SIZE];

	return mount_tree_of(proc_fd_path(path, proc_self(), fd), tree);
}

/* Others may have replaced the file since the shell opened it. The new file is then the input, but
 * an offset into the old one means nothing there. */
static int open_in_view(const struct inherited *in, const struct other_mounts *store,
			const struct inherited_file *f)
{
	size_t len = strlen(f->path), suffix = strlen(DELETED);
	char path[PATH_MAX];
	struct mount_tree tree;
	struct stat st;
	int fd;

	memcpy(path, f->path, len + 1);
	if (len > suffix && strcmp(path + len - suffix, DELETED) == 0 &&
	    (lstat(path, &st) != 0 || st.st_ino != f->ino))
		path[len - suffix] = '\0';
	if (is_written(in, store, f->ino) || lstat(path, &st) != 0 ||
	    (st.st_mode & S_IFMT) != f->type ||
	    (st.st_ino != f->ino && (f->start != 0 || is_written(in, store, st.st_ino))))
		return -1;
	fd = open(path, f->flags | O_CLOEXEC);
	if (fd < 0 || (tree_of(fd, &tree) && tree.txn &&
		       (f->start == 0 || lseek(fd, f->start, SEEK_SET) == f->start)))
		return fd;
	close(fd);
	return -1;
}

static void send_copy(int socket, size_t index, int fd)
{
	union rights rights = {.head = {CMSG_LEN(sizeof(fd)), SOL_SOCKET, SCM_RIGHTS}};
	struct iovec data = {&index, sizeof(index)};

	memcpy(rights.bytes + CMSG_LEN(0), &fd, sizeof(fd));
	(void)sendmsg(socket,
		      &(struct msghdr){.msg_iov = &data,
				       .msg_iovlen = 1,
				       .msg_control = &rights,
				       .msg_controllen = sizeof(rights)},
		      MSG_DONTWAIT | MSG_NOSIGNAL);
}

/* Descriptors that shared an offset, as after `3<&0`, go on sharing it. */
static void replace(const struct inherited *in, const struct inherited_file *f, int fd)
{
	pid_t self = getpid();

	for (const struct inherited_file *twin = f + 1; twin < in->all + in->count; twin++)
		if (syscall(SYS_kcmp, self, self, KCMP_FILE, f->fd, twin->fd) == 0)
			dup2(fd, twin->fd);
	dup2(fd, f->fd);
	close(fd);
}

static void add_name(struct msg *names, int fd)
{
	static const char *const standard[] = {"standard input", "standard output",
					       "standard error"};
	const char *comma = names->text[0] ? ", " : "";

	if (fd <= STDERR_FILENO)
		msg_add(names, "%s%s", comma, standard[fd]);
	else
		msg_add(names, "%sdescriptor %d", comma, fd);
}

void inherited_reopen(const struct inherited *in, const struct other_mounts *store, int socket,
		      bool quiet)
{
	struct msg reads = {""}, writes = {""};

	for (const struct inherited_file *f = in->all; f < in->all + in->count; f++) {
		struct mount_tree tree;
		int fd;

		/* Snapshots and other views stay as they are, and so does a twin that is replaced.
		 */
		if (!other_mounts_have(store, f->device) || (tree_of(f->fd, &tree) && !tree.live))
			continue;
		fd = is_output(f) ? -1 : open_in_view(in, store, f);
		if (fd >= 0) {
			send_copy(socket, (size_t)(f - in->all), fd);
			replace(in, f, fd);
		} else {
			add_name(f->type == S_IFDIR || f->flags & O_ACCMODE ? &writes : &reads,
				 f->fd);
		}
	}
	if (writes.text[0] && !quiet)
		cli_error(0, "the transaction does not cover writes through %s", writes.text);
	if (reads.text[0] && !quiet)
		cli_error(0,
			  "the commit does not check what the command reads from %s: paxfs cannot "
			  "open "
			  "that file again in the transaction",
			  reads.text);
}

/* ---- in the supervisor ---- */

bool inherited_take_offsets(struct inherited *in, int socket)
{
	for (size_t i = 0; i < in->count; i++)
		in->all[i].end = in->all[i].start;
	for (;;) {
		union rights rights = {.bytes = {0}};
		size_t index = 0;
		struct iovec data = {&index, sizeof(index)};
		struct msghdr h = {.msg_iov = &data,
				   .msg_iovlen = 1,
				   .msg_control = &rights,
				   .msg_controllen = sizeof(rights)};
		ssize_t n = recvmsg(socket, &h, MSG_DONTWAIT | MSG_CMSG_CLOEXEC);
		int fd;

		if (n != sizeof(index))
			return n != 1;
		if (rights.head.cmsg_type != SCM_RIGHTS)
			continue;
		memcpy(&fd, rights.bytes + CMSG_LEN(0), sizeof(fd));
		if (index < in->count && in->all[index].type == S_IFREG)
			in->all[index].end = lseek(fd, 0, SEEK_CUR);
		close(fd);
	}
}

void inherited_finish(struct inherited *in)
{
	for (struct inherited_file *f = in->all; f < in->all + in->count; f++) {
		if (f->end != f->start && f->end >= 0)
			(void)lseek(f->fd, f->end, SEEK_SET);
		mem_free(f->path);
	}
	mem_free(in->all);
}
