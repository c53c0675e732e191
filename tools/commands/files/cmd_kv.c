/* Keys without a mount, one at a time: get put del ls. A key is a path. */
#include <jansson.h>
#include <stdio.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/err.h"
#include "tools/commands/files/cmd_kv.h"
#include "tools/commands/commands.h"
#include "tools/output/json_out.h"
#include "tools/output/screen.h"
#include "tools/output/table.h"

static const char help_get[] = "usage: paxfs get KEY [-f FILE]\n\n"
			       "Prints the value of KEY, or writes it to FILE.\n\n";
static const char help_put[] =
	"usage: paxfs put KEY [VALUE | -f FILE]\n\n"
	"Stores VALUE, the content of FILE, or standard input under KEY, and creates\n"
	"missing directories. Readers see either the old value or the new one, never a\n"
	"mixture. If VALUE begins with a dash, put -- before it.\n\n";
static const char help_del[] = "usage: paxfs del KEY...\n\n"
			       "Deletes keys, one after another.\n\n";
static const char help_ls[] = "usage: paxfs ls [-l] [KEY]\n\n"
			      "Lists the keys in a directory (default: the root).\n\n";

/* ---- get ---- */

/* FS_MGET reads name, inode and contents together, or fails. Followers of two groups may be at different
 * moments, so only leaders may say that a key is missing. */
static int get_value(struct cli_session *s, struct slice key, struct fs_answer *got)
{
	if (s->options->max_stale_ns && s->fs) {
		struct fs_answer one = {.ino = 0};
		struct fs_entry e = {.known = false};
		int err = kv_call_on(s, key, (struct fs_call){.verb = FS_MGET}, &one);
		struct dec d;

		dec_init(&d, buf_slice(&one.data));
		if (!err && fs_entry_next(&d, &e) && e.known)
			err = buf_set(&got->data, e.bytes);
		got->version = one.version;
		fs_answer_release(&one);
		if (e.known || err == ERR_TIMEOUT || err == ERR_INTERRUPTED)
			return err;
		kv_client_allow_stale(s->client, 0);
	}
	return kv_call_on(s, key, (struct fs_call){.verb = FS_GET}, got);
}

static int do_get(struct cli_session *s, void *ctx)
{
	struct kv_args *a = ctx;
	struct fs_answer got = {.ino = 0};
	int err = get_value(s, slice_str(a->paths[0].key), &got), rc;

	if (err == ERR_TOO_BIG) {
		rc = cli_error(CLI_FAILED, "%s is larger than 256 MiB: read it through a mount",
			       a->paths[0].key);
	} else if (err) {
		rc = kv_fail(s, a->paths[0].key, err);
	} else if (s->options->json) {
		json_t *o = json_object();

		json_put_text(o, "key", a->paths[0].typed);
		json_object_set_new(o, "version", json_integer((json_int_t)got.version));
		json_put_value(o, "value", buf_slice(&got.data));
		rc = json_print(o, JSON_COMPACT);
	} else {
		rc = kv_write_out(a, buf_slice(&got.data));
	}
	fs_answer_release(&got);
	return rc;
}

int cmd_get(int argc, char **argv)
{
	return kv_command(argc, argv, help_get, 1, 1, do_get);
}

/* ---- put, del ---- */

/* The value from where it is. CLI_OK, or told why not. */
static int take_value(const struct kv_args *a, struct buf *value)
{
	const char *file = a->file ? a->file : "-",
		   *name = strcmp(file, "-") ? file : "standard input";
	int err;

	if (a->word_count == 2)
		return buf_set(value, slice_str(a->words[1])) ? kv_fail_file("the value", ERR_NOMEM)
							      : CLI_OK;
	if (strcmp(file, "-") == 0 && isatty(STDIN_FILENO) && isatty(STDERR_FILENO))
		fputs("paxfs: type the value; Ctrl-D at the beginning of a line ends it\n", stderr);
	err = cli_read_file(file, KV_ARG_MAX, value);
	if (err == ERR_TOO_BIG)
		return cli_error(CLI_FAILED, "%s is larger than 64 MiB: copy it onto a mount",
				 name);
	return err ? kv_fail_file(name, err) : CLI_OK;
}

static int do_put(struct cli_session *s, void *ctx)
{
	struct kv_args *a = ctx;
	struct buf value = BUF_INIT;
	int rc, err;

	if (a->word_count == 2 && a->file)
		return cli_usage("put", "give a value or --file, not both");
	rc = take_value(a, &value);
	if (rc == CLI_OK) {
		struct fs_kv_item it = {.path = slice_str(a->paths[0].key),
					.value = buf_slice(&value)};

		err = kv_call(s, &(struct fs_call){.verb = FS_PUT, .items = &it, .count = 1}, NULL);
		rc = err ? kv_fail_change(s, a->paths[0].key, err) : CLI_OK;
	}
	buf_release(&value);
	return rc;
}

int cmd_put(int argc, char **argv)
{
	return kv_command(argc, argv, help_put, 1, 2, do_put);
}

static int do_del(struct cli_session *s, void *ctx)
{
	struct kv_args *a = ctx;
	int rc = CLI_OK;

	/* a store that does not answer for one does not for the rest */
	for (int i = 0; i < a->word_count && rc != CLI_UNREACHABLE; i++) {
		int err = kv_call_on(s, slice_str(a->paths[i].key),
				     (struct fs_call){.verb = FS_DEL}, NULL);

		if (err)
			rc = kv_fail_change(s, a->paths[i].key, err);
	}
	return rc;
}

int cmd_del(int argc, char **argv)
{
	return kv_command(argc, argv, help_del, 1, 1000000, do_del);
}

/* ---- ls ---- */

static const char *type_name(uint8_t dtype)
{
	switch ((mode_t)dtype << 12) {
	case S_IFDIR:
		return "dir";
	case S_IFREG:
		return "file";
	case S_IFLNK:
		return "symlink";
	case S_IFIFO:
		return "fifo";
	case S_IFSOCK:
		return "socket";
	case S_IFCHR:
	case S_IFBLK:
		return "device";
	default:
		return "?";
	}
}

static int print_entry(const struct kv_args *a, const struct fs_entry *d)
{
	if (a->o.json) {
		json_t *o = json_object();

		json_put_value(o, "name", d->bytes);
		json_object_set_new(o, "type", json_string(type_name(d->type)));
		json_object_set_new(o, "ino", json_integer((json_int_t)fs_ino_shown(d->ino)));
		if (d->known) {
			json_object_set_new(o, "size", json_integer((json_int_t)d->size));
			json_object_set_new(o, "mtime_ns",
					    json_integer((json_int_t)d->mtime_ns));
		}
		return json_print(o, JSON_COMPACT);
	}
	if (a->longer) {
		static const struct table table =
			TABLE(1, {"type", -7}, {"size", 12}, {" time", -19}, {" name", 0});
		char when[32] = "-";
		time_t t = d->known ? fs_time_split(d->mtime_ns).tv_sec : 0;
		struct tm tm;

		if (d->known && localtime_r(&t, &tm))
			strftime(when, sizeof(when), "%Y-%m-%d %H:%M:%S", &tm);
		table_start(stdout, &table,
			    CELLS(type_name(d->type), CELL_NUMBER(d->size), when, ""));
	}
	screen_write_name(d->bytes);
	puts(!a->longer && d->type == S_IFDIR >> 12 ? "/" : "");
	return CLI_OK;
}

static int do_ls(struct cli_session *s, void *ctx)
{
	struct kv_args *a = ctx;
	const char *path = a->word_count ? a->paths[0].key : "/";
	struct fs_call q = {.verb = FS_LIST, .with_attr = a->longer || a->o.json};
	struct fs_answer page = {.ino = 0};
	int rc = CLI_OK, err;

	do {
		struct fs_entry entry;
		struct dec d;

		err = kv_call_on(s, slice_str(path), q, &page);
		dec_init(&d, buf_slice(&page.data));
		while (!err && rc == CLI_OK && fs_entry_next(&d, &entry))
			rc = print_entry(a, &entry);
		err = err ? err : d.err;
		q.ino = page.ino;
		q.cursor = page.cursor;
	} while (!err && rc == CLI_OK && q.cursor);
	fs_answer_release(&page);
	return err ? kv_fail(s, path, err) : rc;
}

int cmd_ls(int argc, char **argv)
{
	return kv_command(argc, argv, help_ls, 0, 1, do_ls);
}
