/* harddisk IMAGE TIMES: a model of a hard disk, for a loop device. It mounts itself over IMAGE,
 * passes all calls on to that file, and ends with its mount. It never waits: it adds up how long a
 * disk without queue and cache would be busy, and keeps the microseconds of reads and of writes in
 * the file TIMES. */
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <fuse.h>
#include <stdio.h>
#include <unistd.h>

#define BYTES_PER_US 180.0
#define SEEK_US	     8000.0
#define FLUSH_US     4000.0

static int image, times;
static off_t head;
static double read_us, write_us;
static bool is_dirty;

static int publish(int result)
{
	char line[64];
	int len = snprintf(line, sizeof(line), "%.0f %.0f\n", read_us, write_us);

	return pwrite(times, line, len, 0) == len ? result : -EIO;
}

/* A short gap passes under the head sooner than a seek would end. */
static int account(double *busy_us, off_t at, ssize_t len)
{
	double gap_us = (double)(at - head) / BYTES_PER_US;

	if (len < 0)
		return -errno;
	*busy_us += at >= head && gap_us < SEEK_US ? gap_us : SEEK_US;
	*busy_us += (double)len / BYTES_PER_US;
	head = at + len;
	return publish((int)len);
}

static int disk_getattr(const char *path, struct stat *st, struct fuse_file_info *fi)
{
	(void)path, (void)fi;
	return fstat(image, st) == 0 ? 0 : -errno;
}

static int disk_open(const char *path, struct fuse_file_info *fi)
{
	(void)path;
	fi->direct_io = 1;
	return 0;
}

static int disk_read(const char *path, char *data, size_t len, off_t at, struct fuse_file_info *fi)
{
	(void)path, (void)fi;
	return account(&read_us, at, pread(image, data, len, at));
}

static int disk_write(const char *path, const char *data, size_t len, off_t at,
		      struct fuse_file_info *fi)
{
	(void)path, (void)fi;
	is_dirty = true;
	return account(&write_us, at, pwrite(image, data, len, at));
}

static int disk_fsync(const char *path, int data_only, struct fuse_file_info *fi)
{
	(void)path, (void)data_only, (void)fi;
	write_us += is_dirty ? FLUSH_US : 0;
	is_dirty = false;
	return publish(0);
}

int main(int argc, char **argv)
{
	static const struct fuse_operations ops = {.getattr = disk_getattr,
						   .open = disk_open,
						   .read = disk_read,
						   .write = disk_write,
						   .fsync = disk_fsync};
	char one_thread[] = "-s";

	if (argc != 3)
		errx(2, "usage: harddisk IMAGE TIMES");
	image = open(argv[1], O_RDWR | O_CLOEXEC);
	if (image < 0)
		err(1, "%s", argv[1]);
	times = open(argv[2], O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0644);
	if (times < 0)
		err(1, "%s", argv[2]);
	argv[2] = one_thread;
	return fuse_main(argc, argv, &ops, NULL);
}
