/* aioburst FILE: writes the first 64 MiB of FILE with direct AIO, all at once. */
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

int main(int argc, char **argv)
{
	static _Alignas(4096) char data[SIZE];
	static struct io_event done[DEPTH];
	static struct iocb writes[DEPTH];
	struct iocb *list[DEPTH];
	aio_context_t ctx = 0;
	int fd;

	if (argc != 2) {
		fprintf(stderr, "usage: aioburst FILE\n");
		return 2;
	}
	fd = open(argv[1], O_WRONLY | O_CREAT | O_DIRECT, 0644);
	if (fd < 0 || ftruncate(fd, DEPTH * SIZE) != 0) /* FUSE serialises writes that extend */
		return fail(argv[1]);
	for (long i = 0; i < DEPTH; i++) {
		writes[i] = (struct iocb){.aio_lio_opcode = IOCB_CMD_PWRITE,
					  .aio_fildes = (uint32_t)fd,
					  .aio_buf = (uintptr_t)data,
					  .aio_nbytes = SIZE,
					  .aio_offset = i * SIZE};
		list[i] = &writes[i];
	}
	if (syscall(SYS_io_setup, DEPTH, &ctx) != 0 ||
	    syscall(SYS_io_submit, ctx, DEPTH, list) != DEPTH ||
	    syscall(SYS_io_getevents, ctx, DEPTH, DEPTH, done, NULL) != DEPTH)
		return fail("AIO");
	for (long i = 0; i < DEPTH; i++) {
		if (done[i].res != SIZE) {
			fprintf(stderr, "aioburst: write %ld returned %lld\n", i, done[i].res);
			return 1;
		}
	}
	return close(fd) == 0 ? 0 : fail(argv[1]);
}
