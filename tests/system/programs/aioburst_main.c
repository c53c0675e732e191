/* aioburst FILE: writes the first 64 MiB of FILE with direct AIO, all at once.
 * aioburst FILE small: writes its first bytes 6,400 times, 64 at once, without O_DIRECT. */
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>

#define DEPTH 64L
#define SIZE  (1L << 20)

static int fail(const char *what)
{
	perror(what);
	return 1;
}

static int burst(aio_context_t ctx, int fd, long size)
{
	static alignas(4096) char data[SIZE];
	static struct io_event done[DEPTH];
	static struct iocb writes[DEPTH];
	struct iocb *list[DEPTH];

	for (long i = 0; i < DEPTH; i++) {
		writes[i] = (struct iocb){.aio_lio_opcode = IOCB_CMD_PWRITE,
					  .aio_fildes = (uint32_t)fd,
					  .aio_buf = (uintptr_t)data,
					  .aio_nbytes = (uint64_t)size,
					  .aio_offset = i * size};
		list[i] = &writes[i];
	}
	if (syscall(SYS_io_submit, ctx, DEPTH, list) != DEPTH ||
	    syscall(SYS_io_getevents, ctx, DEPTH, DEPTH, done, NULL) != DEPTH)
		return fail("AIO");
	for (long i = 0; i < DEPTH; i++) {
		if (done[i].res != size) {
			fprintf(stderr, "aioburst: write %ld returned %lld\n", i, done[i].res);
			return 1;
		}
	}
	return 0;
}

int main(int argc, char **argv)
{
	long size = argc == 3 ? 100 : SIZE;
	aio_context_t ctx = 0;
	int fd;

	if (argc != 2 && argc != 3) {
		fprintf(stderr, "usage: aioburst FILE [small]\n");
		return 2;
	}
	fd = open(argv[1], O_WRONLY | O_CREAT | (argc == 3 ? 0 : O_DIRECT), 0644);
	if (fd < 0 || ftruncate(fd, DEPTH * size) != 0) /* FUSE serialises writes that extend */
		return fail(argv[1]);
	if (syscall(SYS_io_setup, DEPTH, &ctx) != 0)
		return fail("AIO");
	for (int round = argc == 3 ? 100 : 1; round > 0; round--)
		if (burst(ctx, fd, size) != 0)
			return 1;
	return close(fd) == 0 ? 0 : fail(argv[1]);
}
