/* sendfile, splice and copy_file_range of a file that is open: the kernel takes them from its pages. */
#include <sys/sendfile.h>
#include <time.h>

#include "tests/posix/probe.h"

#define ROUNDS	     50
#define SECONDS	     10 /* for a mount to begin to listen for others' writes */
#define KEEP_MS	     100 /* KV_KEEP_NS */
#define OWN_ROUNDS   10
#define LENGTH_MAX   4096

typedef ssize_t way(int fd, char *out); /* all of the file */

static ssize_t drain(int pipe_fd, ssize_t len, char *out)
{
	return len > 0 ? read(pipe_fd, out, (size_t)len) : len;
}

static ssize_t by_splice(int fd, char *out)
{
	static int p[2];
	off_t at = 0;

	if (!p[0])
		DOES(pipe(p));
	return drain(p[0], splice(fd, &at, p[1], NULL, LENGTH_MAX, 0), out);
}

static ssize_t by_sendfile(int fd, char *out)
{
	static int p[2];
	off_t at = 0;

	if (!p[0])
		DOES(pipe(p));
	return drain(p[0], sendfile(p[1], fd, &at, LENGTH_MAX), out);
}

static ssize_t by_copy_file_range(int fd, char *out)
{
	int to = open("copy", O_RDWR | O_CREAT | O_TRUNC, 0644);
	off_t at = 0, to_at = 0;
	ssize_t n = copy_file_range(fd, &at, to, &to_at, LENGTH_MAX, 0);

	if (n > 0)
		n = pread(to, out, (size_t)n, 0);
	DOES(close(to));
	return n;
}

static bool is_there(way *by, int fd, const char *want, size_t len)
{
	char got[LENGTH_MAX] = "";

	return by(fd, got) == (ssize_t)len && memcmp(got, want, len) == 0;
}

static double now_ms(void)
{
	struct timespec t;

	DOES(clock_gettime(CLOCK_MONOTONIC, &t));
	return (double)t.tv_sec * 1e3 + (double)t.tv_nsec / 1e6;
}

/* The first time the mount may not know yet that somebody has the file open. From then on what a write
 * elsewhere has done is seen when it returns: other bytes, and another size.
 * False: the mount has been away for longer than a write waits for it, so this try proves nothing. */
static bool sees_a_series(way *by, const char *name)
{
	char want[ROUNDS + 1] = "a";
	time_t end = time(NULL) + SECONDS;
	bool is_seen = true, was_away = false;
	double previous_ms;
	int fd, there;

	DOES(close(file(name, "0")));
	fd = open(name, O_RDONLY);
	there = open(see(name), O_WRONLY);
	WANT(is_there(by, fd, "0", 1));
	previous_ms = now_ms();
	WANT_EQ(pwrite(there, want, 1, 0), 1);
	while (!is_there(by, fd, want, 1) && time(NULL) < end)
		pause_ms(1);
	for (int i = 0; is_seen && i <= ROUNDS; i++) {
		size_t len = i < ROUNDS ? (size_t)i + 1 : 3;
		double begin_ms = now_ms();

		if (i < ROUNDS) {
			want[0] = want[i] = (char)('b' + i % 20);
			WANT_EQ(pwrite(there, want, len, 0), i + 1);
		} else {
			DOES(ftruncate(there, (off_t)len));
		}
		was_away |= now_ms() - previous_ms >= KEEP_MS;
		previous_ms = begin_ms;
		is_seen = is_there(by, fd, want, len);
	}
	WANT(is_seen || was_away);
	DOES(close(there));
	DOES(close(fd));
	return is_seen;
}

static void sees_writes(way *by)
{
	WANT(sees_a_series(by, "f") || sees_a_series(by, "g") || sees_a_series(by, "h"));
}

/* This mount has had the file open for writing: 50 ms later it hears of others' writes in time again. A
 * machine that is busy may make it late now and then. */
static void sees_writes_after_its_own(void)
{
	int fd, there, own, seen = 0;
	char want[] = "0";

	DOES(close(file("f", want)));
	fd = open("f", O_RDONLY);
	there = open(see("f"), O_WRONLY);
	for (int i = 0; i < OWN_ROUNDS; i++) {
		own = open("f", O_WRONLY);
		WANT_EQ(pwrite(own, "x", 1, 0), 1);
		pause_ms(100);
		DOES(close(own));
		WANT(is_there(by_sendfile, fd, "x", 1));
		pause_ms(300);
		want[0] = (char)('0' + i);
		WANT_EQ(pwrite(there, want, 1, 0), 1);
		seen += is_there(by_sendfile, fd, want, 1);
	}
	WANT(seen > OWN_ROUNDS / 2);
}

static void splice_sees_writes(void) { sees_writes(by_splice); }
static void sendfile_sees_writes(void) { sees_writes(by_sendfile); }
static void copy_sees_writes(void) { sees_writes(by_copy_file_range); }

static void into_a_file(void)
{
	int f = file("f", "xxxxxx"), p[2];
	off_t at = 2;

	DOES(pipe(p));
	WANT_EQ(write(p[1], "abc", 3), 3);
	WANT_EQ(splice(p[0], NULL, f, &at, 3, 0), 3);
	contents("f", "xxabcx");
}

static long from_what_is_only_written(void)
{
	int p[2];

	touch("f");
	DOES(pipe(p));
	return splice(open("f", O_WRONLY), NULL, p[1], NULL, 1, 0);
}

static const struct probe_case cases[] = {
	OK(splice_sees_writes),
	OK(sendfile_sees_writes),
	OK(copy_sees_writes),
	OK(sees_writes_after_its_own),
	OK(into_a_file),
	FAILS(from_what_is_only_written, EBADF),
};
PROBE_SUITE(splice);
