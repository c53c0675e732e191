/* Several keys at once, or one under a condition: mget mput cas swap. */
#include <ctype.h>
#include <jansson.h>
#include <limits.h>
#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "tools/commands/files/cmd_kv.h"
#include "tools/commands/commands.h"
#include "tools/output/json_out.h"
#include "tools/output/screen.h"

#define WORDS_MAX 100 /* more are wrong usage */

static const char help_mget[] =
	"usage: paxfs mget KEY...\n\n"
	"Reads several keys as they were at one moment. Prints one line per key:\n"
	"KEY=VALUE, or KEY (absent). Control characters and backslashes are "
	"escaped.\n\n";
static const char help_mput[] =
	"usage: paxfs mput KEY=VALUE... | KEY=@FILE... | -KEY...\n\n"
	"Changes several keys in one transaction, all or none. KEY=@FILE stores the\n"
	"content of a file, -KEY deletes the key. Options go before the first item. If\n"
	"the first item begins with a dash, put -- before it.\n\n";
static const char help_cas[] =
	"usage: paxfs cas KEY (--absent | --expect OLD) NEW\n\n"
	"Stores NEW under KEY only if the present value is OLD or, with --absent, only if\n"
	"the key does not exist. Otherwise prints the present value and exits with\n"
	"status 1.\n\n";
static const char help_swap[] = "usage: paxfs swap KEY1 KEY2\n\n"
				"Exchanges two keys in one transaction.\n\n";

/* ---- mget, mput ---- */

static void print_escaped(struct slice v)
{
	for (size_t at = 0, n; at < v.len; at += n ? n : 1) {
		n = utf8_printable(slice_of(v.p + at, v.len - at));
		if (v.p[at] >= 0x80 && !screen_is_terminal())
			n = 1;
		if (v.p[at] == '\\')
			fputs("\\\\", stdout);
		else if (v.p[at] == '\n')
			fputs("\\n", stdout);
		else if (n == 0)
			printf("\\x%02x", v.p[at]);
		else
			fwrite(v.p + at, 1, n, stdout);
	}
}

static int show(const struct kv_args *a, const char *key, const struct fs_entry *it)
{
	json_t *o;

	if (!a->o.json) {
		print_escaped(slice_str(key));
		if (it->known)
			putchar('=');
		print_escaped(it->bytes);
		puts(it->known ? "" : " (absent)");
		return CLI_OK;
	}
	o = json_object();
	json_put_text(o, "key", key);
	if (!it->known)
		json_object_set_new(o, "value", json_null());
	else
		json_put_value(o, "value", it->bytes);
	return json_print(o, JSON_COMPACT);
}

/* The call does not say which limit it has hit. @limit is the likely one; the others are named only if
 * this store and this caller can hit them. */
static int too_big(struct cli_session *s, const struct kv_args *a, const char *limit, const char *advice)
{
	struct msg m = {""};

	if (a->word_count > (int)FS_CALL_ITEMS_MAX)
		return cli_error(a->word_count > WORDS_MAX ? CLI_USAGE : CLI_FAILED,
				 "%s: too big: %d keys, and one call takes at most %u", a->name,
				 a->word_count, FS_CALL_ITEMS_MAX);
	if (kv_client_layout(s->client)->group_count > TXN_GROUPS_MAX + 1)
		msg_add(&m, ", or the keys lie in more than %u groups", TXN_GROUPS_MAX);
	if (!s->fs)
		msg_add(&m, ", or the paths pass too many directories");
	return cli_error(CLI_FAILED, "%s: too big: %s%s; %s", a->name, limit, m.text, advice);
}

static int mput_too_big(struct cli_session *s, const struct kv_args *a, const struct fs_kv_item *items)
{
	size_t bytes = 0;

	static_assert(WRITE_SIZE_MAX == 1u << 20, "the text names it");
	for (int i = 0; i < a->word_count; i++)
		bytes += items[i].value.len;
	if (bytes > WRITE_SIZE_MAX)
		return cli_error(CLI_FAILED,
				 "mput: too big: the values have %zu bytes together, and one call takes "
				 "at most 1 MiB; use `paxfs txn` on a mount", bytes);
	return too_big(s, a, "the keys need too many new directories",
		       "give fewer keys, or use `paxfs txn` on a mount");
}

/* The call does not say which of them it was. */
static const char *culprit(struct cli_session *s, const struct kv_args *a, int err)
{
	for (int i = 0; i < a->word_count; i++) {
		struct slice key = slice_str(a->paths[i].key);
		bool is_dir;
		int own = kv_stat(s, key, true, &is_dir);

		if (!own && err == ERR_ACCESS)
			own = kv_call_on(s, key, (struct fs_call){.verb = FS_MGET}, NULL);
		if (own == err || (!own && err == ERR_IS_DIR && is_dir))
			return a->paths[i].key;
	}
	return "mget";
}

static int do_mget(struct cli_session *s, void *ctx)
{
	struct kv_args *a = ctx;
	uint32_t n = (uint32_t)a->word_count;
	struct fs_kv_item *items = mem_must_alloc(n * sizeof(*items));
	struct fs_answer got = {.ino = 0};
	struct fs_entry entry;
	struct dec d;
	int rc = CLI_OK, err;

	for (uint32_t i = 0; i < n; i++)
		items[i].path = slice_str(a->paths[i].key);
	err = kv_call(s, &(struct fs_call){.verb = FS_MGET, .items = items, .count = n}, &got);
	dec_init(&d, buf_slice(&got.data));
	for (uint32_t i = 0; i < n && !err && rc == CLI_OK; i++)
		rc = fs_entry_next(&d, &entry) ? show(a, a->paths[i].typed, &entry)
					       : kv_fail(s, "mget", ERR_PROTO);
	fs_answer_release(&got);
	mem_free(items);
	if (err == ERR_TOO_BIG)
		return too_big(s, a, "the values have more than 1 MiB together",
			       "give fewer keys, or use `paxfs get`");
	if (err && cli_exit_code(err) == CLI_FAILED)
		return kv_fail(s, culprit(s, a, err), err);
	return err ? kv_fail(s, "mget", err) : rc;
}

int cmd_mget(int argc, char **argv)
{
	return kv_command(argc, argv, help_mget, 1, INT_MAX, do_mget);
}

/* One word of mput. The value of =@FILE goes to @file. */
static int parse_item(const char *word, const struct kv_path *k, struct fs_kv_item *it,
		      struct buf *file)
{
	const char *eq = word + strlen(k->typed);
	int err;

	it->path = slice_str(k->key);
	it->absent = k->is_name;
	if (it->absent)
		return CLI_OK;
	it->value = slice_str(eq + 1);
	if (eq[1] != '@')
		return CLI_OK;
	err = cli_read_file(eq + 2, KV_ARG_MAX, file);
	it->value = buf_slice(file);
	return err ? kv_fail_file(eq + 2, err) : CLI_OK;
}

static int fail_item(struct cli_session *s, const struct kv_args *a, uint32_t failed, int err)
{
	if (failed >= (uint32_t)a->word_count)
		return kv_fail_change(s, "the keys", err);
	if (err == ERR_INVAL)
		return cli_error(CLI_FAILED, "%s appears twice, or is not a regular file",
				 a->paths[failed].key);
	return kv_fail_change(s, a->paths[failed].key, err);
}

static int do_mput(struct cli_session *s, void *ctx)
{
	struct kv_args *a = ctx;
	uint32_t n = (uint32_t)a->word_count;
	struct fs_answer done = {.ino = 0};
	struct fs_kv_item *items = mem_must_alloc(n * sizeof(*items));
	struct buf *files = mem_must_alloc(n * sizeof(*files));
	int rc = CLI_OK, err;

	for (uint32_t i = 0; i < n && rc == CLI_OK; i++)
		rc = parse_item(a->words[i], &a->paths[i], &items[i], &files[i]);
	if (rc == CLI_OK) {
		err = kv_call(s, &(struct fs_call){.verb = FS_MPUT, .items = items, .count = n}, &done);
		if (err == ERR_TOO_BIG)
			rc = mput_too_big(s, a, items);
		else if (err)
			rc = fail_item(s, a, done.failed ? done.failed - 1 : n, err);
	}
	for (uint32_t i = 0; i < n; i++)
		buf_release(&files[i]);
	fs_answer_release(&done);
	mem_free(files);
	mem_free(items);
	return rc;
}

int cmd_mput(int argc, char **argv)
{
	return kv_command(argc, argv, help_mput, 1, INT_MAX, do_mput);
}

/* ---- cas, swap ---- */

#define SHOWN_MAX 60u

/* A value in a message: as it is if it is a short word, else with quotes, escapes, and only its
 * length if it is long. */
static void value_text(struct slice v, char out[4 * SHOWN_MAX + 16])
{
	size_t len = 0;
	bool plain = v.len > 0;

	if (v.len > SHOWN_MAX) {
		snprintf(out, 4 * SHOWN_MAX + 16, "another value of %zu bytes", v.len);
		return;
	}
	for (size_t i = 0; i < v.len; i++)
		plain &= isgraph(v.p[i]) != 0;
	if (!plain)
		out[len++] = '"';
	for (size_t i = 0; i < v.len; i++) {
		if (v.p[i] == '\n')
			len += (size_t)sprintf(out + len, "\\n");
		else if (v.p[i] >= 0x20 && v.p[i] != 0x7f)
			out[len++] = (char)v.p[i];
		else
			len += (size_t)sprintf(out + len, "\\x%02x", v.p[i]);
	}
	snprintf(out + len, 2, plain ? "" : "\"");
}

/* It has another value than was expected: that one goes to standard output. */
static int other_value(struct cli_session *s, const struct kv_args *a, struct slice now)
{
	char is[4 * SHOWN_MAX + 16], not [4 * SHOWN_MAX + 16];
	const char *key = a->paths[0].key;
	int rc = kv_write_out(a, now);

	if (rc)
		return rc;
	if (a->absent)
		return cli_error(CLI_FAILED, "%s exists already", key);
	if (now.len == 0 && kv_stat(s, slice_str(key), true, NULL) == ERR_NOT_FOUND)
		return cli_error(CLI_FAILED, "%s does not exist", key);
	value_text(now, is);
	value_text(slice_str(a->expect), not );
	if (strlen(a->expect) > SHOWN_MAX)
		return cli_error(CLI_FAILED, "%s is %s, not the expected value", key, is);
	return cli_error(CLI_FAILED, "%s is %s, not %s", key, is, not );
}

static int do_cas(struct cli_session *s, void *ctx)
{
	struct kv_args *a = ctx;
	struct fs_kv_item it = {.path = slice_str(a->paths[0].key),
				.value = slice_str(a->words[1])};
	struct fs_call q = {.verb = FS_CAS,
			    .items = &it,
			    .count = 1,
			    .expect_absent = a->absent,
			    .expected = slice_str(a->expect ? a->expect : "")};
	struct fs_answer current = {.ino = 0};
	int err = kv_call(s, &q, &current), rc;

	if (err == ERR_CONDITION || (err == ERR_EXISTS && a->absent))
		rc = other_value(s, a, buf_slice(&current.data));
	else
		rc = err ? kv_fail_change(s, a->paths[0].key, err) : CLI_OK;
	fs_answer_release(&current);
	return rc;
}

int cmd_cas(int argc, char **argv)
{
	return kv_command(argc, argv, help_cas, 2, 2, do_cas);
}

static bool is_top(const char *key)
{
	return key[strspn(key, "/.")] == '\0';
}

static int do_swap(struct cli_session *s, void *ctx)
{
	struct kv_args *a = ctx;
	struct fs_kv_item two[] = {{.path = slice_str(a->paths[0].key)},
				   {.path = slice_str(a->paths[1].key)}};
	int err = kv_call(s, &(struct fs_call){.verb = FS_SWAP, .items = two, .count = 2}, NULL);

	if (err == ERR_NOT_FOUND) /* which? */
		return kv_fail(s, a->paths[kv_stat(s, two[0].path, false, NULL) == 0].key, err);
	if (err == ERR_INVAL)
		return cli_error(CLI_FAILED, "cannot exchange %s and %s: one contains the other",
				 a->paths[0].key, a->paths[1].key);
	if (err == ERR_BUSY && (is_top(a->paths[0].key) || is_top(a->paths[1].key)))
		return cli_error(CLI_FAILED, "cannot exchange the root directory");
	return err ? kv_fail_change(s, "both keys", err) : CLI_OK;
}

int cmd_swap(int argc, char **argv)
{
	return kv_command(argc, argv, help_swap, 2, 2, do_swap);
}
