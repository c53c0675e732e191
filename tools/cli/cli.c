/* Messages, addresses and files of the subcommands; see cli.h. Running them: cli_run.c. */
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/address_list.h"
#include "base/err.h"
#include "base/log_priority.h"
#include "base/mem.h"
#include "net/address.h"
#include "tools/cli/cli.h"
#include "tools/ask/interrupt.h"
#include "tools/output/screen.h"

int cli_error(int code, const char *fmt, ...)
{
	va_list ap;

	fprintf(stderr, "%spaxfs: ",
		log_priority_prefix(STDERR_FILENO, code ? LOG_ERROR_ : LOG_WARN_));
	va_start(ap, fmt);
	screen_vprintf(stderr, fmt, ap);
	va_end(ap);
	fputc('\n', stderr);
	return code;
}

int cli_usage(const char *command, const char *fmt, ...)
{
	va_list ap;

	fprintf(stderr, "%spaxfs %s: ", log_priority_prefix(STDERR_FILENO, LOG_ERROR_), command);
	va_start(ap, fmt);
	screen_vprintf(stderr, fmt, ap);
	va_end(ap);
	fprintf(stderr, "; see paxfs %s --help\n", command);
	return CLI_USAGE;
}

int cli_confirm(const char *question)
{
	char answer[16];

	fputs(question, stderr);
	if (!fgets(answer, sizeof(answer), stdin) || strcmp(answer, "yes\n") != 0)
		return cli_error(CLI_FAILED, "nothing was changed");
	return CLI_OK;
}

int cli_unexpected(const char *command, const char *word)
{
	struct address a;
	char *first = mem_must_printf("%.*s", (int)strcspn(word, ","), word);
	bool address = address_parse(first, &a, NULL) == 0;

	mem_free(first);
	if (address)
		return cli_usage(command,
				 "to give addresses, use --endpoints: paxfs %s --endpoints %s",
				 command, word);
	return cli_usage(command, "unexpected argument \"%s\"", word);
}

int cli_bad_list(const char *command, const char *name, const char *text, const char *what)
{
	return cli_usage(command, "%s must be a list of %s, not \"%s\" (example: 2,3)", name, what,
			 text);
}

int cli_exit_code(int err)
{
	switch (err) {
	case 0:
		return CLI_OK;
	case ERR_USAGE:
		return CLI_USAGE;
	case ERR_UNREACHABLE:
	case ERR_REFUSED:
	case ERR_TIMEOUT:
	case ERR_CLOSED:
	case ERR_UNKNOWN_KEY:
		return CLI_UNREACHABLE;
	default:
		return CLI_FAILED;
	}
}

bool cli_parse_u64(const char *s, uint64_t min, uint64_t max, uint64_t *out)
{
	char *end;
	unsigned long long v;

	if (*s < '0' || *s > '9')
		return false;
	errno = 0;
	v = strtoull(s, &end, 10);
	if (errno || *end || v < min || v > max)
		return false;
	*out = v;
	return true;
}

int cli_resolve(const char *list, char **out, struct msg *m)
{
	char one[ADDRESS_SIZE_MAX], *found = mem_must_strdup("");
	const char *rest = list;
	struct slice item;
	int err = 0;

	while (err != ERR_INVAL && parse_list_next(&rest, &item)) {
		char *all, *address = mem_must_printf("%.*s", (int)item.len, (const char *)item.p);

		err = address_resolve_all(address, &all, m);
		mem_free(address);
		if (err == ERR_NOT_FOUND)
			cli_error(0, "%s; going on without this address", m->text);
		if (err)
			continue;
		for (const char *more = all; address_list_next(&more, one);)
			address_list_add(&found, one);
		mem_free(all);
	}
	if (found[0] && err != ERR_INVAL) {
		*out = found;
		return 0;
	}
	mem_free(found);
	if (err == ERR_INVAL)
		return err;
	return err ? msg_set(m, err, "no usable address in \"%s\"", list)
		   : msg_set(m, ERR_INVAL, "the list of endpoints is empty");
}

char *cli_resolve_list(const char *list, struct msg *m)
{
	char *out = NULL;

	(void)cli_resolve(list, &out, m);
	return out;
}

char *cli_local_endpoints(const char *data)
{
	char *path = mem_must_printf("%s/endpoints", data), *text = NULL;
	struct buf b = BUF_INIT;

	if (cli_read_file(path, 65536, &b) == 0 && b.len > 0) {
		buf_add_u8(&b, 0);
		text = mem_must_strdup((const char *)b.data);
		text[strcspn(text, "\r\n")] = '\0';
	}
	buf_release(&b);
	mem_free(path);
	return text;
}

/* -1 when a signal came; other interruptions do not count. */
static int open_file(const char *path)
{
	int fd;

	if (strcmp(path, "-") == 0)
		return STDIN_FILENO;
	do {
		fd = open(path, O_RDONLY | O_CLOEXEC); /* of a FIFO: waits for its writer */
	} while (fd < 0 && errno == EINTR && !interrupt_came());
	return fd;
}

int cli_read_file(const char *path, size_t max, struct buf *out)
{
	int fd = open_file(path);
	int err = 0;
	ssize_t n;

	if (fd < 0)
		return err_from_errno(errno);
	do {
		err = buf_reserve(out, 65536);
		if (err)
			break;
		n = interrupt_came() ? -1 : read(fd, out->data + out->len, 65536);
		if (n < 0 && interrupt_came())
			err = ERR_INTERRUPTED;
		else if (n < 0 && errno != EINTR)
			err = err_from_errno(errno);
		if (n > 0)
			out->len += (size_t)n;
		if (out->len > max)
			err = ERR_TOO_BIG;
	} while (!err && n != 0);
	if (fd != STDIN_FILENO)
		close(fd);
	return err;
}
