/* crowd PORT N SECONDS: holds N connections to 127.0.0.1:PORT, each from a loopback address of its own,
 * and renews those that the server ends. A third is idle, a third sends a ClientHello byte by byte,
 * and a third sends a whole one and nothing more. Prints "ready" once all have connected. */
#include <errno.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/mem.h"
#include "net/tls.h"

#define CROWD_MAX     60000
#define FIRST_ADDRESS 0x7f010001u /* 127.1.0.1 */
#define TICKS_PER_S   20u	  /* each tick serves its part of the crowd: all once a second */

enum manner { IDLE, SLOW, HALF_OPEN, MANNERS };

struct member {
	int fd; /* or -1 */
	size_t sent;
	bool is_up, was_ever_up;
};

static struct buf hello;
static uint16_t port;
static unsigned connections, arrived;

static int keep_hello(void *ctx, struct slice bytes)
{
	return buf_set(ctx, bytes);
}

static void make_hello(void)
{
	struct net_secret *key = net_secret_random();
	struct net_badge *badge = net_badge_new(key, NULL);
	struct tls *t = tls_new(badge, false, keep_hello, &hello);
	struct slice nothing = {0};
	struct net_who who;

	(void)tls_shake(t, &nothing, &who);
	tls_free(t);
	net_badge_free(badge);
	net_secret_free(key);
}

static void renew(struct member *m, unsigned i)
{
	struct sockaddr_in from = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(FIRST_ADDRESS + i)};
	struct sockaddr_in to = {.sin_family = AF_INET,
				 .sin_port = htons(port),
				 .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};

	if (m->fd >= 0)
		close(m->fd);
	m->fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
	m->sent = 0;
	m->is_up = false;
	if (m->fd < 0 || bind(m->fd, (struct sockaddr *)&from, sizeof(from)) ||
	    (connect(m->fd, (struct sockaddr *)&to, sizeof(to)) && errno != EINPROGRESS)) {
		perror("crowd: connect");
		exit(1);
	}
}

static void act(struct member *m, enum manner manner)
{
	size_t size = manner == IDLE ? 0 : hello.len - m->sent;
	ssize_t n = send(m->fd, hello.data + m->sent, manner == SLOW && size ? 1 : size, MSG_NOSIGNAL);

	if (n < 0)
		return;
	m->sent += n;
	connections += !m->is_up;
	arrived += !m->was_ever_up;
	m->is_up = m->was_ever_up = true;
}

static void hold(unsigned count, unsigned seconds)
{
	struct member *crowd = mem_must_alloc(count * sizeof(*crowd));
	struct pollfd *ends = mem_must_alloc(count * sizeof(*ends));

	for (unsigned i = 0; i < count; i++)
		crowd[i].fd = -1;
	for (unsigned tick = 0; tick < seconds * TICKS_PER_S; tick++) {
		bool was_ready = arrived == count;

		for (unsigned i = 0; i < count; i++) {
			bool is_due = i % TICKS_PER_S == tick % TICKS_PER_S;

			if (ends[i].revents || (is_due && crowd[i].fd < 0))
				renew(&crowd[i], i);
			if (ends[i].revents || is_due)
				act(&crowd[i], i % MANNERS);
			ends[i] = (struct pollfd){.fd = crowd[i].fd, .events = POLLRDHUP};
		}
		if (!was_ready && arrived == count)
			puts("ready");
		usleep(1000000 / TICKS_PER_S);
		(void)poll(ends, count, 0);
	}
	mem_free(ends);
	mem_free(crowd);
}

static unsigned number(const char *text, unsigned max)
{
	char *end;
	unsigned long n = strtoul(text, &end, 10);

	return *end || n > max ? 0 : n;
}

int main(int argc, char **argv)
{
	unsigned count = 0, seconds = 0;
	struct rlimit files;

	if (argc == 4) {
		port = number(argv[1], UINT16_MAX);
		count = number(argv[2], CROWD_MAX);
		seconds = number(argv[3], 24 * 3600);
	}
	if (!port || !count || !seconds) {
		fputs("usage: crowd PORT N SECONDS\n", stderr);
		return 2;
	}
	if (getrlimit(RLIMIT_NOFILE, &files) == 0)
		(void)setrlimit(RLIMIT_NOFILE, &(struct rlimit){files.rlim_max, files.rlim_max});
	setvbuf(stdout, NULL, _IOLBF, 0);
	make_hello();
	hold(count, seconds);
	printf("%u connections from %u addresses\n", connections, arrived);
	return arrived == count ? 0 : 1;
}
