#include "tools/txn/channel.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "mount/control_protocol.h"
#include "tools/txn/signals.h"

#define GO_ON 1 /* no error has this value */

const char *channel_field(char **fields)
{
	char *field = *fields, *end = field + strcspn(field, " ");

	*fields = *end ? end + 1 : end;
	*end = '\0';
	return field;
}

int channel_open(struct channel *c, const struct mount_table *t)
{
	char *path = mem_must_printf("%s/" CONTROL_FILE, t->control);
	int err = 0;

	*c = (struct channel){.mounts = t, .fd = open(path, O_RDWR | O_CLOEXEC)};
	if (c->fd < 0 && errno == EROFS)
		err = msg_set(&c->why, ERR_READ_ONLY,
			      "the mount on %s is read-only, so it has no transactions",
			      t->whole->place);
	else if (c->fd < 0)
		err = msg_set(&c->why, ERR_IO, "%s: %s", path, strerror(errno));
	mem_free(path);
	return err;
}

void channel_close(struct channel *c)
{
	if (c->fd >= 0)
		close(c->fd);
	c->fd = -1;
}

static int broken(struct channel *c, int errnum)
{
	if (errnum == EINTR)
		return msg_set(&c->why, ERR_INTERRUPTED, "interrupted");
	return msg_set(&c->why, ERR_CLOSED, "the mount on %s stopped answering (%s)",
		       c->mounts->whole->place, strerror(errnum));
}

static int send_request(struct channel *c, const char *verb, const char *argument)
{
	char *request = mem_must_printf("%s%s%s", verb, *argument ? " " : "", argument);
	int err = write(c->fd, request, strlen(request) + 1) < 0 ? broken(c, errno) : 0;

	mem_free(request);
	return err;
}

/* GO_ON, or the result of the request. */
static int take_records(struct channel *c, char *records, size_t len, channel_record_fn *fn,
			void *ctx)
{
	char *next;

	if (len == 0 || records[len - 1] != '\0')
		return broken(c, EPROTO);
	for (char *fields = records; fields < records + len; fields = next) {
		const char *kind;
		int err;

		next = fields + strlen(fields) + 1;
		kind = channel_field(&fields);
		if (strcmp(kind, "end") != 0) {
			if (fn)
				fn(ctx, kind, fields);
			continue;
		}
		c->cut_short = false;
		err = -abs((int)strtol(channel_field(&fields), NULL, 10));
		return err ? msg_set(&c->why, err, "%s", *fields ? fields : err_text(err)) : 0;
	}
	return GO_ON;
}

/* The commit's own channel tells the result. A mount that cannot be asked goes on, and so do we. */
static void stop_commit(const struct channel *c, const char *id, channel_record_fn *fn, void *ctx)
{
	struct channel second = {.mounts = c->mounts};
	char path[32], nothing[] = "";

	/* A walk through the mount's root could wait for the store. */
	snprintf(path, sizeof(path), "/proc/self/fd/%d", c->fd);
	second.fd = open(path, O_RDWR | O_CLOEXEC);
	if (second.fd >= 0)
		channel_ask(&second, "abort", id, NULL, NULL);
	channel_close(&second);
	fn(ctx, "stopping", nothing);
}

int channel_ask(struct channel *c, const char *verb, const char *argument, channel_record_fn *fn,
		void *ctx)
{
	bool commit = strcmp(verb, "commit") == 0;
	unsigned borne =
		strcmp(verb, "abort") == 0 ? signals_count() : 0; /* signals that end nothing */
	char records[4 * CONTROL_READ_MIN], nothing[] = "";
	int err = signals_count() > borne ? broken(c, EINTR) : send_request(c, verb, argument);

	if (err)
		return err;
	c->cut_short = true;
	for (err = GO_ON; err == GO_ON;) {
		ssize_t n;

		if (commit && borne == 0 && signals_count() > 0) {
			borne = 1;
			stop_commit(c, argument, fn, ctx);
		}
		if (signals_count() > borne) {
			err = broken(c, EINTR);
			break;
		}
		n = read(c->fd, records, sizeof(records));
		if (n >= 0)
			err = take_records(c, records, (size_t)n, fn, ctx);
		else if (errno != EINTR)
			err = broken(c, errno);
		else if (fn)
			fn(ctx, "waiting", nothing);
	}
	if (!commit || !c->cut_short)
		return err;
	msg_add(&c->why,
		" during the commit, which makes either all changes or none: check the files "
		"before you run the transaction again");
	return ERR_OUTCOME;
}
