/* bigfile write|read FILE FROM TO: writes and syncs, or reads and checks, the MiBs from FROM to
 * before TO. The data does not compress, and no two pages are equal. */
#include <err.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#define MIB   (1 << 20)
#define PAGE  4096
#define PAGES (MIB / PAGE)

/* The kernel would split a call with an unaligned buffer in two. */
static alignas(PAGE) int64_t data[PAGES][PAGE / sizeof(int64_t)];

static void write_mib(int fd, int64_t mib)
{
	for (int i = 0; i < PAGES; i++)
		data[i][0] = mib * PAGES + i;
	if (pwrite(fd, data, MIB, mib * MIB) != MIB)
		err(1, "cannot write");
}

static void read_mib(int fd, int64_t mib)
{
	if (pread(fd, data, MIB, mib * MIB) != MIB)
		err(1, "cannot read");
	for (int i = 0; i < PAGES; i++)
		if (data[i][0] != mib * PAGES + i)
			errx(1, "the file does not hold what was written");
}

int main(int argc, char **argv)
{
	bool writes = argc == 5 && strcmp(argv[1], "write") == 0;
	int fd;

	if (argc != 5 || (!writes && strcmp(argv[1], "read") != 0))
		errx(2, "usage: bigfile write|read FILE FROM TO");
	if (writes && getrandom(data, MIB, 0) != MIB)
		err(1, "getrandom");
	fd = open(argv[2], O_CLOEXEC | (writes ? O_CREAT | O_WRONLY : O_RDONLY), 0644);
	if (fd < 0)
		err(1, "%s", argv[2]);
	for (long mib = strtol(argv[3], NULL, 10), to = strtol(argv[4], NULL, 10); mib < to; mib++)
		(writes ? write_mib : read_mib)(fd, mib);
	if ((writes && fsync(fd) != 0) || close(fd) != 0)
		err(1, "cannot sync %s", argv[2]);
	return 0;
}
