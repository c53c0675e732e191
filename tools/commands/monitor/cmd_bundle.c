/* `paxfs bundle`: one archive for whoever is asked for help. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "base/err.h"
#include "observe/recording/vitals.h"
#include "tools/backup/archive_files.h"
#include "tools/commands/monitor/bundle.h"
#include "tools/commands/commands.h"
#include "tools/output/json_out.h"
#include "tools/output/screen.h"

static const char help[] =
	"usage: paxfs bundle [--names] [FILE]\n\n"
	"Writes one archive for a bug report: versions, settings, status, metrics, slow\n"
	"calls, logs and stacks of the last hour, from all nodes that answer. It holds no\n"
	"file contents and no secrets, and names only as hashes. FILE must not exist\n"
	"(default: paxfs-bundle-TIME.tar.gz).\n\n";

struct bundle_args {
	struct cli_client_options o;
	const char *path;
	bool names;
	struct bundle bundle;
};

static int tell(const struct bundle_args *a, const char *path)
{
	json_t *o;

	if (!a->o.json) {
		screen_printf(stdout, "wrote %s, with %s\n", path,
			      a->names ? "names" : "hashes for names");
		return CLI_OK;
	}
	o = json_pack("{s:b, s:O}", "names", a->names, "missing", a->bundle.missing);
	json_put_text(o, "file", path);
	return json_print(o, JSON_COMPACT);
}

static int put(void *fd, struct slice data, struct msg *m)
{
	int errnum = backup_write_all(*(int *)fd, data.p, data.len);

	return errnum ? msg_set(m, ERR_IO, "%s", strerror(errnum)) : 0;
}

static int write_archive(struct bundle_args *a, const char *path)
{
	int err, fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	struct bundle *b = &a->bundle;
	struct msg m = {""};

	if (fd < 0)
		return cli_error(CLI_FAILED, "cannot create %s: %s", path, strerror(errno));
	err = pax_open(put, &fd, true, &b->tar, &m);
	if (!err)
		err = bundle_fill(b);
	if (!err)
		err = pax_finish(b->tar, &m);
	pax_free(b->tar);
	if (close(fd) != 0 && !err)
		err = msg_set(&m, ERR_IO, "%s", strerror(errno));
	if (!err)
		return tell(a, path);
	(void)unlink(path);
	return cli_error(CLI_FAILED, "cannot write %s: %s", path, *m.text ? m.text : err_text(err));
}

static int run(struct cli_session *s, void *ctx)
{
	struct reach_way way = cli_way(s);
	struct bundle_args *a = ctx;
	struct bundle *b = &a->bundle;
	char usual[sizeof(b->top) + 8];
	time_t now = time(NULL);
	struct msg m = {""};
	struct tm tm;
	int err = checkup_take(&way, VITALS_WINDOW_S_MAX, &b->checkup, &m), rc;

	if (err)
		return cli_reach_error(s, err, &m);
	strftime(b->top, sizeof(b->top), "paxfs-bundle-%Y%m%dT%H%M%SZ", gmtime_r(&now, &tm));
	snprintf(usual, sizeof(usual), "%s.tar.gz", b->top);
	b->session = s;
	b->salt = a->names ? NULL : net_secret_random();
	b->missing = json_array();
	s->role = s->keyring->trust.who.role;
	if (s->role < KV_ROLE_ADMIN)
		rc = cli_lacks_role(s, "admin");
	else
		rc = write_archive(a, a->path ? a->path : usual);
	json_decref(b->missing);
	net_secret_free(b->salt);
	checkup_release(&b->checkup);
	return rc;
}

int cmd_bundle(int argc, char **argv)
{
	static struct bundle_args a; /* large */
	const struct cli_option options[] = {
		{"--names", "include the names of files, directories and mounts", .set = &a.names},
		{0}};
	struct cli_line l = {help, options, .client = &a.o, .words_max = 1};

	if (!cli_parse(&l, argc, argv))
		return l.status;
	a.path = l.words[0];
	a.o.finishes = true; /* it deletes half an archive */
	return cli_run(&a.o, CLI_NO_CLIENT, run, &a);
}
