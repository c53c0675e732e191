#include "tools/cli/settings_file.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "tools/cli/cli.h"

#define FILE_MAX 65536u

char *settings_file_read(const char *dir, const char *name)
{
	char *path = mem_must_printf("%s/%s", dir, name), *text;
	struct buf b = BUF_INIT;

	if (cli_read_file(path, FILE_MAX, &b) == 0 && b.len > 0)
		text = mem_must_printf("%.*s", (int)b.len, (const char *)b.data);
	else
		text = mem_must_strdup("");
	buf_release(&b);
	mem_free(path);
	return text;
}

int settings_file_replace(const char *dir, const char *name, const char *text)
{
	char *path = mem_must_printf("%s/%s", dir, name);
	bool is_due = text[0] || access(path, F_OK) == 0;
	int error = is_due ? own_file_replace(dir, name, text) : 0;

	if (!error && text[0] && chmod(path, 0644) != 0)
		error = errno;
	if (error)
		cli_error(0, "cannot change %s: %s", path, strerror(error));
	else if (is_due)
		fprintf(stderr, "%s %s\n", text[0] ? "wrote" : "removed", path);
	mem_free(path);
	return error ? CLI_FAILED : CLI_OK;
}

/* ---- variables ---- */

/* Both take_ functions add to @value, and return the rest of the text. */
static const char *take_quoted(const char *at, struct buf *value)
{
	char quote = *at++;

	for (; *at && *at != quote; at++) {
		bool escapes = quote == '"' && *at == '\\' && at[1] && strchr("\"\\`$\n", at[1]);

		if (!escapes || *++at != '\n')
			buf_add(value, at, 1);
	}
	return *at ? at + 1 : at;
}

/* Quotes count only before the first plain character. */
static const char *take_value(const char *at, struct buf *value)
{
	size_t len;

	for (at += strspn(at, " \t"); *at == '\'' || *at == '"'; at += strspn(at, " \t"))
		at = take_quoted(at, value);
	for (len = value->len; !strchr("\r\n", *at); at++) {
		bool is_blank = *at == ' ' || *at == '\t';

		if (*at != '\\' || (at[1] && !strchr("\r\n", *++at)))
			buf_add(value, at, 1);
		len = is_blank ? len : value->len;
	}
	value->len = len;
	return at;
}

struct assignment {
	const char *begin, *end; /* in the text, without the line's end; NULL: there is none */
	char *value;		 /* owned */
};

static struct assignment find_last(const char *at, const char *key)
{
	struct assignment last = {.value = mem_must_strdup("")};
	size_t len = strlen(key);

	for (at += strspn(at, " \t\r\n"); *at; at += strspn(at, " \t\r\n")) {
		const char *line = at;
		struct buf value = BUF_INIT;

		at += strcspn(at, strchr("#;", *at) ? "\r\n" : "=\r\n");
		if (*at != '=')
			continue;
		at = take_value(at + 1, &value);
		buf_add_u8(&value, 0);
		buf_must(&value);
		if (strncmp(line, key, len) == 0 && line[len + strspn(line + len, " \t")] == '=') {
			mem_free(last.value);
			last = (struct assignment){line, at, mem_must_strdup((char *)value.data)};
		}
		buf_release(&value);
	}
	return last;
}

char *settings_file_value(const char *dir, const char *name, const char *key)
{
	char *text = settings_file_read(dir, name), *value = find_last(text, key).value;

	mem_free(text);
	return value;
}

char *settings_file_line(const char *key, const char *value)
{
	struct buf quoted = BUF_INIT;
	char *line;

	if (!value[0])
		return mem_must_strdup("");
	for (; *value; value++)
		buf_add_slice(&quoted, *value == '\'' ? slice_str("'\"'\"'") : slice_of(value, 1));
	buf_must(&quoted);
	line = mem_must_printf("%s='%.*s'\n", key, (int)quoted.len, (const char *)quoted.data);
	buf_release(&quoted);
	return line;
}

static char *edit(const char *text, const struct assignment *old, const char *line)
{
	size_t len = strlen(text);

	if (!old->begin)
		return mem_must_printf("%s%s%s", text, len && text[len - 1] != '\n' ? "\n" : "", line);
	return mem_must_printf("%.*s%.*s%s", (int)(old->begin - text), text,
			       line[0] ? (int)strlen(line) - 1 : 0, line, old->end);
}

int settings_file_set(const char *dir, const char *name, const char *key, const char *value)
{
	char *text = settings_file_read(dir, name), *line = settings_file_line(key, value);
	bool changed = false, again = true;
	int rc;

	while (again) {
		struct assignment old = find_last(text, key);
		bool differs = strcmp(old.value, value) != 0;

		if (differs) {
			char *next = edit(text, &old, line);

			mem_free(text);
			text = next;
			changed = true;
		}
		mem_free(old.value);
		again = differs && !value[0]; /* an earlier line may count now */
	}
	rc = changed ? settings_file_replace(dir, name, text) : CLI_OK;
	mem_free(line);
	mem_free(text);
	return rc;
}
