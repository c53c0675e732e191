/* Open files that live on while something happens to their mount: obeys lines from standard input, one
 * answer each ("ok", "ok TEXT" or the name of the error).
 *
 *     open KEY PATH            write KEY OFFSET TEXT    read KEY OFFSET LENGTH    size KEY
 *     lock KEY r|w|u|R|W|U     flock KEY s|x|u          links KEY                 end KEY
 *     map KEY TEXT (a shared mapping of the first page; the text is put to its start, and msync)
 *     close KEY                append KEY PATH (as open, with O_APPEND)
 *     peek KEY LENGTH          poke KEY TEXT            unmap KEY
 *     fsync KEY                fill KEY KIB (at the position, in writes of 4 KiB)
 *     sync KEY PATH (as open, with O_SYNC)    flush KEY (closes a duplicate)
 *     aside KEY OFFSET TEXT (as write, by a new thread)    exec KEY (closes all, and ends)
 *     daemon KEY (a child carries on, and the process ends)
 * peek and poke use a shared mapping of the first page, which stays until unmap.
 * Locks: fcntl on the whole file; R, W, U: the same with F_SETLKW. end: lseek to the end.
 * SIGUSR1 interrupts a call.
 */
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#define FILES 26

static int fds[FILES];

static void answer(long rc, const char *text)
{
	if (rc < 0)
		printf("%s\n", strerrorname_np(errno));
	else if (text)
		printf("ok %s\n", text);
	else
		printf("ok\n");
	fflush(stdout);
}

static void answer_number(long rc, long long n)
{
	char text[32];

	snprintf(text, sizeof(text), "%lld", n);
	answer(rc, text);
}

static void do_stat(int fd, const char *verb)
{
	struct stat st = {.st_size = 0};
	int rc = fstat(fd, &st);

	answer_number(rc, strcmp(verb, "size") == 0 ? (long long)st.st_size : (long long)st.st_nlink);
}

static void do_lock(int fd, const char *how)
{
	struct flock l = {.l_whence = SEEK_SET};

	l.l_type = (short)(strchr("rR", *how) ? F_RDLCK : strchr("wW", *how) ? F_WRLCK : F_UNLCK);
	answer(fcntl(fd, strchr("RWU", *how) ? F_SETLKW : F_SETLK, &l), NULL);
}

static void do_flock(int fd, const char *how)
{
	answer(flock(fd, (*how == 's' ? LOCK_SH : *how == 'x' ? LOCK_EX : LOCK_UN) | LOCK_NB), NULL);
}

static void do_read(int fd, const char *rest)
{
	static char data[65536];
	long offset = 0, len = 0;
	ssize_t n = -1;

	if (sscanf(rest, "%ld %ld", &offset, &len) == 2 && len < (long)sizeof(data))
		n = pread(fd, data, (size_t)len, offset);
	data[n > 0 ? n : 0] = '\0';
	answer(n, data);
}

static void do_write(int fd, const char *rest)
{
	char *text;
	long offset = strtol(rest, &text, 10);

	while (*text == ' ')
		text++;
	answer(pwrite(fd, text, strlen(text), offset), NULL);
}

struct aside {
	int fd;
	const char *rest;
};

static void *aside_main(void *arg)
{
	const struct aside *a = arg;

	do_write(a->fd, a->rest);
	return NULL;
}

static void do_aside(struct aside a)
{
	pthread_t thread;

	if (pthread_create(&thread, NULL, aside_main, &a) != 0 || pthread_join(thread, NULL) != 0)
		abort();
}

static void do_fill(int fd, long kib)
{
	char page[4096];
	ssize_t n = 0;

	memset(page, 'x', sizeof(page));
	for (; kib > 0 && n >= 0; kib -= 4)
		n = write(fd, page, sizeof(page));
	answer(n, NULL);
}

static void do_map(int fd, const char *text)
{
	char *p = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	int rc = -1;

	if (p != MAP_FAILED) {
		memcpy(p, text, strlen(text));
		rc = msync(p, 4096, MS_SYNC);
		munmap(p, 4096);
	}
	answer(rc, NULL);
}

static void do_mapped(const char *verb, const int *fd, const char *rest)
{
	static char *maps[FILES];
	char **map = &maps[fd - fds], text[64];

	if (!*map)
		*map = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, *fd, 0);
	if (*map == MAP_FAILED) {
		answer(-1, NULL);
		*map = NULL;
	} else if (strcmp(verb, "peek") == 0) {
		snprintf(text, sizeof(text), "%.*s", (int)strtol(rest, NULL, 10), *map);
		answer(0, text);
	} else if (strcmp(verb, "poke") == 0) {
		memcpy(*map, rest, strnlen(rest, 4096));
		answer(0, NULL);
	} else {
		answer(munmap(*map, 4096), NULL);
		*map = NULL;
	}
}

static void obey(const char *verb, int *fd, const char *rest)
{
	if (strcmp(verb, "open") == 0)
		answer(*fd = open(rest, O_RDWR | O_CREAT | O_CLOEXEC, 0644), NULL);
	else if (strcmp(verb, "append") == 0)
		answer(*fd = open(rest, O_RDWR | O_APPEND | O_CLOEXEC), NULL);
	else if (strcmp(verb, "sync") == 0)
		answer(*fd = open(rest, O_RDWR | O_SYNC | O_CLOEXEC), NULL);
	else if (strcmp(verb, "fsync") == 0)
		answer(fsync(*fd), NULL);
	else if (strcmp(verb, "flush") == 0)
		answer(close(dup(*fd)), NULL);
	else if (strcmp(verb, "fill") == 0)
		do_fill(*fd, strtol(rest, NULL, 10));
	else if (strcmp(verb, "write") == 0)
		do_write(*fd, rest);
	else if (strcmp(verb, "aside") == 0)
		do_aside((struct aside){*fd, rest});
	else if (strcmp(verb, "exec") == 0)
		answer(execlp("echo", "echo", "ok", (char *)NULL), NULL);
	else if (strcmp(verb, "daemon") == 0)
		answer(daemon(1, 1), NULL);
	else if (strcmp(verb, "read") == 0)
		do_read(*fd, rest);
	else if (strcmp(verb, "size") == 0 || strcmp(verb, "links") == 0)
		do_stat(*fd, verb);
	else if (strcmp(verb, "end") == 0)
		answer(lseek(*fd, 0, SEEK_END), NULL);
	else if (strcmp(verb, "lock") == 0)
		do_lock(*fd, rest);
	else if (strcmp(verb, "flock") == 0)
		do_flock(*fd, rest);
	else if (strcmp(verb, "map") == 0)
		do_map(*fd, rest);
	else if (strcmp(verb, "peek") == 0 || strcmp(verb, "poke") == 0 || strcmp(verb, "unmap") == 0)
		do_mapped(verb, fd, rest);
	else if (strcmp(verb, "close") == 0)
		answer(close(*fd), NULL);
	else
		answer(0, "what?");
}

static void on_signal(int signum)
{
	(void)signum;
}

int main(void)
{
	char line[8192], verb[16], key[4];

	sigaction(SIGUSR1, &(struct sigaction){.sa_handler = on_signal}, NULL);
	while (fgets(line, sizeof(line), stdin)) {
		int at = 0;

		line[strcspn(line, "\n")] = '\0';
		if (sscanf(line, "%15s %3s %n", verb, key, &at) < 2 || key[0] < 'a' ||
		    key[0] >= 'a' + FILES)
			return 1;
		obey(verb, &fds[key[0] - 'a'], line + at);
	}
	return 0;
}
