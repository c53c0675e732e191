/* farlink MS: a link with a round trip of MS milliseconds, also on kernels without netem. It makes
 * the TUN device `near` in its network namespace, moves to a new one, and makes `far` there. Then
 * it prints a line, and passes packets until it is killed. */
#include <err.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "bench/bench_clock.h"

#define PACKETS 4096u /* under way; further ones wait in the devices */

static struct packet {
	double due_s;
	int to;
	size_t len;
	char bytes[9000];
} ring[PACKETS];
static unsigned received, sent;

static int make_device(const char *name)
{
	struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI};
	int fd = open("/dev/net/tun", O_RDWR | O_NONBLOCK | O_CLOEXEC);

	snprintf(request.ifr_name, sizeof(request.ifr_name), "%s", name);
	if (fd < 0 || ioctl(fd, TUNSETIFF, &request) != 0)
		err(1, "cannot make the device %s", name);
	return fd;
}

static void receive(int from, int to, double delay_s)
{
	for (; received - sent < PACKETS; received++) {
		struct packet *p = &ring[received % PACKETS];
		ssize_t len = read(from, p->bytes, sizeof(p->bytes));

		if (len <= 0)
			return;
		p->len = (size_t)len;
		p->to = to;
		p->due_s = now_s() + delay_s;
	}
}

/* Returns how long to wait, in seconds below 1. */
static double send_due(void)
{
	for (; sent != received; sent++) {
		const struct packet *p = &ring[sent % PACKETS];
		double left_s = p->due_s - now_s();

		if (left_s > 0)
			return left_s;
		(void)!write(p->to, p->bytes, p->len); /* a device that is down loses it */
	}
	return 0.9;
}

int main(int argc, char **argv)
{
	struct pollfd ends[2] = {{.events = POLLIN}, {.events = POLLIN}};
	double delay_s = argc == 2 ? strtod(argv[1], NULL) / 2000 : 0;

	if (!(delay_s > 0 && delay_s <= 0.5))
		errx(2, "usage: farlink MS, up to 1000");
	ends[0].fd = make_device("near");
	if (unshare(CLONE_NEWNET) != 0)
		err(1, "cannot make a network namespace");
	ends[1].fd = make_device("far");
	puts("ready");
	fflush(stdout);
	for (;;) {
		struct timespec wait = {.tv_nsec = (long)(send_due() * 1e9)};

		(void)ppoll(ends, received - sent < PACKETS ? 2 : 0, &wait, NULL);
		receive(ends[0].fd, ends[1].fd, delay_s);
		receive(ends[1].fd, ends[0].fd, delay_s);
	}
}
