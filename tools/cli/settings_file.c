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
