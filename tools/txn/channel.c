#include "tools/txn/channel.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>

#include "base/err.h"
#include "base/mem.h"
#include "mount/control_protocol.h"
#include "tools/txn/signals.h"

/* A walk through the mount's root could wait for the store. */
int channel_open_second(struct channel *second, const struct channel *c)
{
	char path[32];
	int fd;

	snprintf(path, sizeof(path), "/proc/self/fd/%d", c->fd);
	fd = open(path, (c->by_ioctl ? O_RDONLY : O_RDWR) | O_CLOEXEC);
	return fd < 0 ? ERR_IO : channel_start(second, fd, c->place);
}

/* The commit's own channel tells the result. A mount that cannot be asked goes on, and so do we. */
static void stop_commit(const struct channel *c, const struct channel_request *r)
{
	struct channel second = {0};
	char nothing[] = "";

	if (channel_open_second(&second, c) == 0) {
		second.gives_up = c->gives_up;
		channel_discard(&second, r->argument);
	}
	channel_close(&second);
	r->fn(r->ctx, "stopping", nothing);
}

/* r->signals counts the interrupts that do not end the request. */
static bool gives_up(const struct channel *c, struct channel_request *r)
{
	if (strcmp(r->verb, "guard") == 0) /* a command can outlive an interrupt */
		return false;
	if (!r->sent && strcmp(r->verb, "abort") == 0)
		r->signals = signals_count();
	if (r->sent && strcmp(r->verb, "commit") == 0 && r->signals == 0 && signals_count() > 0) {
		r->signals = 1;
		stop_commit(c, r);
	}
	return signals_count() > r->signals;
}

int channel_open(struct channel *c, const struct mount_table *t)
{
	char *path = mem_must_printf("%s/" CONTROL_FILE, t->control);
	int err, fd = channel_open_file(AT_FDCWD, path);

	if (fd < 0)
		err = msg_set(&c->why, ERR_IO, "%s: %s", path, strerror(-fd));
	else
		err = channel_start(c, fd, t->whole->place);
	c->gives_up = gives_up;
	mem_free(path);
	return err;
}
