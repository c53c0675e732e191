#include "libpaxfs/control_client.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/env.h"
#include "base/err.h"
#include "base/random.h"
#include "base/u64.h"
#include "mount/control_protocol.h"

#define GO_ON		      1 /* no error has this value */
#define RECORDS_SIZE	      ((size_t)4 * CONTROL_READ_MIN)
#define BACKOFF_DOUBLINGS_MAX 6u
#define BACKOFF_NS_MAX	      (10 * NS_PER_S)

/* ---- requests ---- */

const char *channel_field(char **fields)
{
	char *field = *fields, *end = field + strcspn(field, " ");

	*fields = *end ? end + 1 : end;
	*end = '\0';
	return field;
}

static int broken(struct channel *c, int errnum)
{
	char text[64];

	if (errnum == EINTR)
		return msg_set(&c->why, ERR_INTERRUPTED, "interrupted");
	return msg_set(&c->why, ERR_CLOSED, "the mount on %s stopped answering (%s)", c->place,
		       strerror_r(errnum, text, sizeof(text)));
}

/* These three return GO_ON, or the result of the request. */
static int send_request(struct channel *c, struct channel_request *r)
{
	ssize_t n;

	snprintf(c->records, c->by_ioctl ? CONTROL_IOCTL_SIZE : CONTROL_READ_MIN, "%s%s%s", r->verb,
		 *r->argument ? " " : "", r->argument);
	n = c->by_ioctl ? ioctl(c->fd, CONTROL_IOCTL, c->records)
			: write(c->fd, c->records, strlen(c->records) + 1);
	if (n < 0 && errno == ENOTTY)
		return msg_set(&c->why, ERR_READ_ONLY,
			       "the mount on %s is read-only, so it has no transactions", c->place);
	if (n >= 0 || errno == ECONNABORTED) /* the mount may have taken it before it was cut off */
		c->cut_short = r->sent = true;
	return n >= 0 || errno == EINTR ? GO_ON : broken(c, errno);
}

static int take_records(struct channel *c, size_t len, const struct channel_request *r)
{
	char *next;

	if (len == 0 || c->records[len - 1] != '\0')
		return broken(c, EPROTO);
	for (char *fields = c->records; fields < c->records + len; fields = next) {
		const char *kind;
		int err;

		next = fields + strlen(fields) + 1;
		kind = channel_field(&fields);
		if (strcmp(kind, "cause") == 0) {
			c->is_hopeless = strcmp(channel_field(&fields), "expired") == 0;
			msg_set(&c->cause, 0, "%s", fields);
		}
		if (strcmp(kind, "end") != 0) {
			if (r->fn)
				r->fn(r->ctx, kind, fields);
			continue;
		}
		c->cut_short = false;
		err = -abs((int)strtol(channel_field(&fields), NULL, 10));
		return err ? msg_set(&c->why, err, "%s", *fields ? fields : err_text(err)) : 0;
	}
	return GO_ON;
}

static int receive(struct channel *c, const struct channel_request *r)
{
	ssize_t n = read(c->fd, c->records, RECORDS_SIZE);
	char nothing[] = "";

	if (n >= 0)
		return take_records(c, (size_t)n, r);
	if (errno != EINTR)
		return broken(c, errno);
	if (r->fn)
		r->fn(r->ctx, "waiting", nothing);
	return GO_ON;
}

int channel_ask(struct channel *c, const char *verb, const char *argument, channel_record_fn *fn,
		void *ctx)
{
	struct channel_request r = {.verb = verb, .argument = argument, .fn = fn, .ctx = ctx};
	int err = GO_ON;

	while (err == GO_ON) {
		if (c->gives_up && c->gives_up(c, &r))
			err = broken(c, EINTR);
		else
			err = r.sent ? receive(c, &r) : send_request(c, &r);
	}
	if (strcmp(verb, "commit") != 0 || !r.sent || !c->cut_short)
		return err;
	msg_add(&c->why,
		" during the commit, which makes either all changes or none: check the files "
		"before you run the transaction again");
	return ERR_OUTCOME;
}

/* ---- the channel ---- */

int channel_open_fd(int dir, const char *path, int flags)
{
	int fd = (int)TEMP_FAILURE_RETRY(openat(dir, path, flags | O_CLOEXEC)), high;

	if (fd < 0 || fd > STDERR_FILENO)
		return fd < 0 ? -errno : fd;
	high = fcntl(fd, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
	close(fd);
	return high < 0 ? -EMFILE : high;
}

int channel_open_file(int dir, const char *path)
{
	int fd = channel_open_fd(dir, path, O_RDWR);

	return fd == -EROFS ? channel_open_fd(dir, path, O_RDONLY) : fd;
}

int channel_start(struct channel *c, int fd, const char *place)
{
	/* A waiting read holds the pages of its buffer. If another thread forked and then wrote to
	 * one of them, only the child would get the records. So the buffer shares no page. */
	void *pages = mmap(NULL, RECORDS_SIZE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS,
			   -1, 0);
	char ours[16];

	*c = (struct channel){
		.place = place, .fd = fd, .by_ioctl = (fcntl(fd, F_GETFL) & O_ACCMODE) == O_RDONLY};
	if (pages == MAP_FAILED) {
		close(fd);
		return msg_set(&c->why, ERR_NOMEM, "%s", err_text(ERR_NOMEM));
	}
	c->records = pages;
	snprintf(ours, sizeof(ours), "%u", CONTROL_VERSION);
	return channel_ask(c, "version", ours, NULL, NULL);
}

void channel_close(struct channel *c)
{
	if (!c->records)
		return;
	close(c->fd);
	munmap(c->records, RECORDS_SIZE);
	c->records = NULL;
}

/* ---- views ---- */

static void on_view(void *id, const char *kind, char *fields)
{
	if (strcmp(kind, "view") == 0)
		snprintf(id, CHANNEL_ID_SIZE, "%s", channel_field(&fields));
}

int channel_begin(struct channel *c, enum channel_mode mode, bool held, const char *label,
		  char id[CHANNEL_ID_SIZE])
{
	static const char *const modes[] = {"begin", "reserve", "read-only"};
	char verb[24];
	int err;

	id[0] = c->cause.text[0] = '\0';
	c->is_hopeless = false;
	snprintf(verb, sizeof(verb), "%s %s", modes[mode], held ? "held" : "kept");
	err = channel_ask(c, verb, label, on_view, id);
	if (err)
		id[0] = '\0';
	if (err == ERR_USAGE)
		return msg_set(&c->why, ERR_UNSUPPORTED,
			       "the mount on %s lacks the mode %s: run `paxfs mount --upgrade`",
			       c->place, modes[mode]);
	return err || id[0] ? err : msg_set(&c->why, ERR_PROTO, "the mount named no view");
}

int channel_touch(struct channel *c, const char *id)
{
	return channel_ask(c, "touch", id, NULL, NULL);
}

void channel_discard(struct channel *c, const char *id)
{
	struct msg why = c->why;

	if (id && *id && !c->cut_short)
		(void)channel_ask(c, "abort", id, NULL, NULL);
	c->why = why;
}

/* ---- retries ---- */

/* The first retry has reservations, and needs no pause. Where those fail, a random pause of up to 2,
 * 4, ... 64 times what the run took spreads contenders out until they seldom overlap. */
struct timespec channel_back_off(unsigned tries, uint64_t began_ns)
{
	uint64_t now = mono_clock_ns(), seed = now ^ (uint64_t)gettid() << 32;
	uint64_t ns = tries < 2 ? 0 : (now - began_ns) << u64_min(tries - 1, BACKOFF_DOUBLINGS_MAX);

	ns = splitmix64(&seed) % (u64_min(ns, BACKOFF_NS_MAX) + 1);
	return (struct timespec){(time_t)(ns / NS_PER_S), (long)(ns % NS_PER_S)};
}
