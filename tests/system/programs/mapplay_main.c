/* `mapplay FILE BYTES` maps a file, which it makes at least so long. It answers each line of its
 * input with "ok", "ok TEXT" or the name of an error.
 *
 *     r|w|u START LENGTH   a shared lock, an exclusive one, an unlock; R and W wait
 *     test START LENGTH    F_GETLK: the type of the lock in the way, or "-"
 *     flock s|x|u          waits
 *     store OFFSET TEXT    pwrite OFFSET TEXT    load OFFSET LENGTH
 *     add OFFSET           raises a counter, and answers with it
 *     sweep                loads from each page
 *     fill STEP TEXT       stores at each multiple of STEP
 *     msync
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <unistd.h>

constexpr size_t PAGE = 4096;

static int fd;
static char *map, answer[64];
static size_t size;

static int lock(char how, off_t start, off_t length)
{
	struct flock l = {
		.l_type = how == 'u' ? F_UNLCK : F_WRLCK, .l_start = start, .l_len = length};

	if (how == 'r' || how == 'R')
		l.l_type = F_RDLCK;
	if (how != 't')
		return fcntl(fd, how == 'R' || how == 'W' ? F_SETLKW : F_SETLK, &l);
	if (fcntl(fd, F_GETLK, &l) != 0)
		return -1;
	snprintf(answer, sizeof(answer), " %s",
		 l.l_type == F_UNLCK   ? "-"
		 : l.l_type == F_RDLCK ? "r"
				       : "w");
	return 0;
}

static int use_mapping(const char *verb, size_t at, const char *text)
{
	if (strcmp(verb, "store") == 0) {
		memcpy(map + at, text, strlen(text));
	} else if (strcmp(verb, "load") == 0) {
		snprintf(answer, sizeof(answer), " %.*s", (int)strtol(text, NULL, 10), map + at);
	} else if (strcmp(verb, "add") == 0) {
		snprintf(answer, sizeof(answer), " %u", ++*(unsigned *)(void *)(map + at));
	} else if (strcmp(verb, "sweep") == 0) {
		for (size_t i = 0; i < size; i += PAGE)
			(void)*(volatile char *)(map + i);
	} else if (strcmp(verb, "fill") == 0) {
		for (size_t i = 0; i < size; i += at)
			memcpy(map + i, text, strlen(text));
	} else {
		errno = EINVAL;
		return -1;
	}
	return 0;
}

static long obey(const char *verb, const char *first, const char *second)
{
	long at = strtol(first, NULL, 10);

	if (strlen(verb) == 1 || strcmp(verb, "test") == 0)
		return lock(*verb, at, strtol(second, NULL, 10));
	if (strcmp(verb, "flock") == 0)
		return flock(fd, *first == 's' ? LOCK_SH : *first == 'x' ? LOCK_EX : LOCK_UN);
	if (strcmp(verb, "pwrite") == 0)
		return pwrite(fd, second, strlen(second), at);
	if (strcmp(verb, "msync") == 0)
		return msync(map, size, MS_SYNC);
	return use_mapping(verb, (size_t)at, second);
}

int main(int argc, char **argv)
{
	char line[256];

	if (argc != 3)
		return 2;
	size = strtoul(argv[2], NULL, 10);
	fd = open(argv[1], O_RDWR | O_CREAT, 0644);
	if (fd < 0 || (lseek(fd, 0, SEEK_END) < (off_t)size && ftruncate(fd, (off_t)size) != 0) ||
	    (map = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0)) == MAP_FAILED) {
		perror(argv[1]);
		return 1;
	}
	while (fgets(line, sizeof(line), stdin)) {
		char verb[16] = "", first[32] = "", second[64] = "";

		(void)sscanf(line, "%15s %31s %63s", verb, first, second);
		answer[0] = '\0';
		if (obey(verb, first, second) < 0)
			dprintf(STDOUT_FILENO, "%s\n", strerrorname_np(errno));
		else
			dprintf(STDOUT_FILENO, "ok%s\n", answer);
	}
	return 0;
}
