/* The socket, and a process for each connection. */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/child.h"
#include "base/err.h"
#include "base/logger.h"
#include "csi/grpc/grpc.h"

#define CONNECTIONS_MAX 1024 /* further ones wait; kubelet opens one for each call */
#define IDLE_S		150  /* kubelet's registration may pause for two minutes between its calls */

int grpc_listen(const char *path, struct msg *m)
{
	struct sockaddr_un a = {.sun_family = AF_UNIX};
	struct timeval look = {.tv_sec = 1}; /* grpc_serve() has other work, too */
	const char *slash = strrchr(path, '/');
	/* kubelet ignores names that begin with a dot. */
	int len = snprintf(a.sun_path, sizeof(a.sun_path), "%.*s.%d",
			   slash ? (int)(slash + 1 - path) : 0, path, (int)getpid());
	int fd, err;

	if (len >= (int)sizeof(a.sun_path) || strlen(path) >= sizeof(a.sun_path))
		return msg_set(m, ERR_NAME_TOO_LONG, "%s: this path is too long for a socket", path);
	unlink(a.sun_path);
	fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (fd >= 0 && bind(fd, (struct sockaddr *)&a, sizeof(a)) == 0 && chmod(a.sun_path, 0600) == 0 &&
	    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &look, sizeof(look)) == 0 &&
	    listen(fd, SOMAXCONN) == 0 && rename(a.sun_path, path) == 0)
		return fd;
	err = msg_set(m, err_from_errno(errno), "cannot listen at %s: %s", path, strerror(errno));
	unlink(a.sun_path);
	if (fd >= 0)
		close(fd);
	return err;
}

[[noreturn]] static void become_connection(int fd, const struct grpc_service *service)
{
	struct timeval idle = {.tv_sec = IDLE_S};

	if (setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &idle, sizeof(idle)) == 0 &&
	    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &idle, sizeof(idle)) == 0)
		grpc__converse(fd, service);
	shutdown(fd, SHUT_RDWR); /* a thread that hangs in the kernel would keep it open */
	_exit(0);
}

static unsigned reap(unsigned running)
{
	int status;

	for (; waitpid(-1, &status, running < CONNECTIONS_MAX ? WNOHANG : 0) > 0; running--)
		if (WIFSIGNALED(status))
			log_error("the process of a connection died of signal %d", WTERMSIG(status));
	return running;
}

/* A process that has replaced the socket may end first, as when an update is undone. */
static bool is_dead(const char *path)
{
	struct sockaddr_un a = {.sun_family = AF_UNIX};
	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	bool dead;

	if (fd < 0)
		return false;
	snprintf(a.sun_path, sizeof(a.sun_path), "%s", path);
	dead = connect(fd, (struct sockaddr *)&a, sizeof(a)) != 0 &&
	       (errno == ECONNREFUSED || errno == ENOENT);
	close(fd);
	return dead;
}

static int listen_again(int listener, const char *path, const struct grpc_service *service,
			struct stat *own)
{
	struct stat now;
	bool owns = stat(path, &now) == 0 && now.st_ino == own->st_ino;
	int fd = (owns ? service->wants_new_socket() : is_dead(path)) ? grpc_listen(path, NULL) : -1;

	if (fd < 0)
		return listener;
	log_info("listening at %s again", path);
	(void)stat(path, own);
	close(listener);
	return fd;
}

void grpc_serve(int listener, const char *path, const struct grpc_service *service)
{
	struct stat own = {0};

	signal(SIGCHLD, SIG_DFL);
	(void)stat(path, &own);
	for (unsigned running = 0;; running = reap(running)) {
		struct sockaddr peer;
		socklen_t len = sizeof(peer);
		int fd = accept4(listener, &peer, &len, SOCK_CLOEXEC);
		pid_t pid = fd < 0 ? -1 : child_start(&(struct child){.death_signal = SIGKILL});

		if (pid == 0) {
			close(listener);
			become_connection(fd, service);
		}
		if (pid > 0) {
			running++;
		} else if (fd >= 0 || (errno != EAGAIN && errno != EINTR)) {
			log_error("cannot take a connection: %s", strerror(errno));
			sleep(1);
		}
		if (fd >= 0)
			close(fd);
		listener = listen_again(listener, path, service, &own);
	}
}
