#include "mount/handover/anchor_protocol.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/thread.h"

static_assert(sizeof(struct anchor_packet) >= 1064, "running anchors expect these fields");

union rights {
	struct cmsghdr head;
	char bytes[CMSG_SPACE(ANCHOR_FDS * sizeof(int))];
};

socklen_t anchor_address(uint64_t device, uint64_t started_ns, struct sockaddr_un *out)
{
	*out = (struct sockaddr_un){.sun_family = AF_UNIX};
	snprintf(out->sun_path + 1, sizeof(out->sun_path) - 1, ANCHOR_SOCKET,
		 (unsigned long long)device, (unsigned long long)started_ns);
	return (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + strlen(out->sun_path + 1));
}

bool anchor_send(int socket, struct anchor_packet *p, const char *text, const int *fds)
{
	union rights rights = {.bytes = {0}};
	struct iovec data = {p, sizeof(*p)};
	struct msghdr h = {.msg_iov = &data, .msg_iovlen = 1};
	size_t count = 0;

	p->version = ANCHOR_VERSION;
	if (text)
		snprintf(p->text, sizeof(p->text), "%s", text);
	while (fds && fds[count] >= 0)
		count++;
	CHECK(count <= ANCHOR_FDS);
	if (count > 0) {
		rights.head.cmsg_level = SOL_SOCKET;
		rights.head.cmsg_type = SCM_RIGHTS;
		rights.head.cmsg_len = CMSG_LEN(count * sizeof(int));
		memcpy(rights.bytes + CMSG_LEN(0), fds, count * sizeof(int));
		h.msg_control = &rights;
		h.msg_controllen = rights.head.cmsg_len;
	}
	return sendmsg(socket, &h, MSG_NOSIGNAL | MSG_DONTWAIT) > 0;
}

int anchor_receive(int socket, int timeout_ms, struct anchor_message *out)
{
	union rights rights = {.bytes = {0}};
	struct iovec data = {&out->packet, sizeof(out->packet)};
	struct msghdr h = {.msg_iov = &data,
			   .msg_iovlen = 1,
			   .msg_control = &rights,
			   .msg_controllen = CMSG_LEN(sizeof(out->fds))};
	struct pollfd p = {.fd = socket, .events = POLLIN};
	ssize_t n;

	*out = (struct anchor_message){.fds = {-1, -1, -1}};
	while (poll(&p, 1, timeout_ms) < 0 && errno == EINTR)
		;
	/* A peer that ends with unread packets causes one ECONNRESET, before its own last ones. */
	do
		n = recvmsg(socket, &h, MSG_DONTWAIT | MSG_CMSG_CLOEXEC);
	while (n < 0 && errno == ECONNRESET);
	if (n < 0)
		return errno == EAGAIN ? ERR_TIMEOUT : ERR_CLOSED;
	if (rights.head.cmsg_type == SCM_RIGHTS)
		memcpy(out->fds, rights.bytes + CMSG_LEN(0), rights.head.cmsg_len - CMSG_LEN(0));
	out->packet.text[ANCHOR_TEXT - 1] = '\0';
	if (n == 0)
		anchor_message_release(out);
	return n == 0 ? ERR_CLOSED : 0;
}

int anchor_message_take(struct anchor_message *in, unsigned index)
{
	int fd = in->fds[index];

	in->fds[index] = -1;
	return fd;
}

void anchor_close(int *fd)
{
	if (*fd >= 0)
		close(*fd);
	*fd = -1;
}

void anchor_message_release(struct anchor_message *in)
{
	for (unsigned i = 0; i < ANCHOR_FDS; i++)
		anchor_close(&in->fds[i]);
}

/* ---- lifelines ---- */

struct watch {
	pthread_mutex_t *mutex;
	int socket;
};

static pthread_mutex_t *map_mutex(int fd)
{
	void *p = mmap(NULL, sizeof(pthread_mutex_t), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);

	if (p == MAP_FAILED)
		return NULL;
	return p;
}

int anchor_lifeline_new(void)
{
	int fd = memfd_create("paxfs-lifeline", MFD_CLOEXEC);
	bool sized = fd >= 0 && ftruncate(fd, sizeof(pthread_mutex_t)) == 0;
	pthread_mutex_t *mutex = sized ? map_mutex(fd) : NULL;
	pthread_mutexattr_t kind;

	pthread_mutexattr_init(&kind);
	pthread_mutexattr_setpshared(&kind, PTHREAD_PROCESS_SHARED);
	pthread_mutexattr_setrobust(&kind, PTHREAD_MUTEX_ROBUST);
	if (!mutex || pthread_mutex_init(mutex, &kind) != 0 || pthread_mutex_lock(mutex) != 0)
		anchor_close(&fd);
	pthread_mutexattr_destroy(&kind);
	return fd;
}

static void watch_free(struct watch *w)
{
	if (w->mutex)
		munmap(w->mutex, sizeof(pthread_mutex_t));
	anchor_close(&w->socket);
	mem_free(w);
}

static void *watch_main(void *arg)
{
	struct watch *w = arg;

	(void)pthread_mutex_lock(w->mutex);
	(void)pthread_mutex_unlock(w->mutex);
	(void)shutdown(w->socket, SHUT_RD);
	watch_free(w);
	return NULL;
}

bool anchor_lifeline_watch(int lifeline, int socket)
{
	struct watch *w = mem_must_alloc(sizeof(*w));

	*w = (struct watch){map_mutex(lifeline), fcntl(socket, F_DUPFD_CLOEXEC, 3)};
	if (w->mutex && w->socket >= 0 &&
	    thread_start("lifeline", THREAD_SAME_SIGNALS, watch_main, w, NULL) == 0)
		return true;
	watch_free(w);
	return false;
}
