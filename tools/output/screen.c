#include "tools/output/screen.h"

#include <errno.h>
#include <fcntl.h>
#include <locale.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>
#include <wchar.h>

#include "base/logger.h"
#include "base/mem.h"
#include "base/utf8.h"

#define ENTER "\033[?1049h\033[?25l\033[?7l" /* second screen, no cursor, no wrapping */
#define LEAVE "\033[?7h\033[?25h\033[?1049l"

/* ---- text ---- */

struct glyph {
	size_t bytes;
	unsigned columns;
};

/* Widths are those of UTF-8, whatever the user's locale is. */
static unsigned columns_of(uint32_t code)
{
	static thread_local locale_t utf8;
	locale_t before;
	int width;

	if (code < 0x80)
		return 1;
	if (!utf8)
		utf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0);
	before = uselocale(utf8);
	width = wcwidth((wchar_t)code);
	uselocale(before);
	return width < 0 ? 1 : (unsigned)width;
}

static struct glyph glyph_at(struct slice text, size_t at)
{
	struct slice rest = slice_of(text.p + at, text.len - at);
	size_t bytes = utf8_printable(rest);
	uint32_t code = 0;

	if (bytes == 0)
		return (struct glyph){1, 4};
	(void)utf8_decode(rest, &code);
	return (struct glyph){bytes, columns_of(code)};
}

static size_t measure_text(struct slice text)
{
	size_t columns = 0;
	struct glyph g;

	for (size_t at = 0; at < text.len; at += g.bytes) {
		g = glyph_at(text, at);
		columns += g.columns;
	}
	return columns;
}

void screen_write(FILE *to, struct slice text)
{
	char *plain = mem_must_alloc(UTF8_ESCAPED_SIZE(text.len));

	fwrite(plain, 1, utf8_escape(text, utf8_printable, plain), to);
	mem_free(plain);
}

bool screen_is_terminal(void)
{
	static int known = -1;

	if (known < 0)
		known = isatty(STDOUT_FILENO);
	return known;
}

void screen_write_name(struct slice name)
{
	if (screen_is_terminal())
		screen_write(stdout, name);
	else
		fwrite(name.p, 1, name.len, stdout);
}

void screen_put(FILE *to, const char *text, unsigned columns)
{
	struct slice all = slice_str(text);
	size_t needed = measure_text(all), at = 0;

	if (needed > columns)
		needed += (unsigned)fprintf(to, "...");
	while (needed > columns && at < all.len) {
		struct glyph g = glyph_at(all, at);

		needed -= g.columns;
		at += g.bytes;
	}
	screen_write(to, slice_str(text + at));
}

int screen_columns(const char *text)
{
	return (int)measure_text(slice_str(text));
}

void screen_vprintf(FILE *to, const char *fmt, va_list ap)
{
	bool ends_line = fmt[0] && fmt[strlen(fmt) - 1] == '\n';
	char *text;
	int len = vasprintf(&text, fmt, ap);

	if (len < 0)
		logger_die("out of memory");
	screen_write(to, slice_of(text, (size_t)len - ends_line));
	if (ends_line)
		fputc('\n', to);
	free(text);
}

void screen_printf(FILE *to, const char *fmt, ...)
{
	va_list ap;

	va_start(ap, fmt);
	screen_vprintf(to, fmt, ap);
	va_end(ap);
}

/* ---- the terminal ---- */

static void measure(struct screen *s)
{
	struct winsize size = {0};

	(void)ioctl(s->fd, TIOCGWINSZ, &size);
	s->columns = size.ws_col ? size.ws_col : 80;
	s->rows = size.ws_row ? size.ws_row : 24;
}

static void enter(struct screen *s)
{
	struct termios keys = s->before;

	keys.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
	keys.c_cc[VMIN] = 1;
	keys.c_cc[VTIME] = 0;
	(void)tcsetattr(s->fd, TCSANOW, &keys);
	fputs(ENTER, stdout);
}

static void leave(struct screen *s)
{
	fputs(LEAVE, stdout);
	fflush(stdout);
	(void)tcsetattr(s->fd, TCSANOW, &s->before);
}

static void on_readable(void *ctx)
{
	struct screen *s = ctx;
	char keys[32];
	ssize_t count = read(s->fd, keys, sizeof(keys));

	if (count == 0 || (count < 0 && errno != EAGAIN && errno != EINTR))
		s->on_key(s, 'q');
	for (ssize_t i = 0; i < count && keys[i] != '\033'; i++)
		s->on_key(s, keys[i]);
}

static void on_signal(void *ctx, int signum)
{
	struct screen *s = ctx;

	if (signum == SIGTSTP) {
		leave(s);
		raise(SIGSTOP);
		enter(s);
	}
	measure(s);
	s->on_key(s, signum == SIGQUIT ? 'q' : SCREEN_REDRAW);
}

/* A descriptor of its own: the loop makes it non-blocking, and the shell shares the standard ones. */
bool screen_open(struct screen *s, struct loop *l)
{
	static const int signals[] = {SIGWINCH, SIGTSTP, SIGQUIT};
	const char *term = getenv("TERM");

	if (!term || strcmp(term, "dumb") == 0 || tcgetpgrp(STDOUT_FILENO) != getpgrp())
		return false;
	s->fd = open("/dev/tty", O_RDONLY | O_CLOEXEC);
	if (s->fd < 0)
		return false;
	if (tcgetattr(s->fd, &s->before) != 0 ||
	    loop_poll_new(l, s->fd, on_readable, s, &s->poll) != 0) {
		close(s->fd);
		return false;
	}
	for (size_t i = 0; i < sizeof(signals) / sizeof(signals[0]); i++)
		(void)loop_signal_new(l, signals[i], on_signal, s, &s->signals[i]);
	setvbuf(stdout, NULL, _IOFBF, 0);
	measure(s);
	enter(s);
	return true;
}

void screen_show(struct screen *s, const char *lines)
{
	for (unsigned row = 1; row <= s->rows; row++) {
		size_t len = strcspn(lines, "\n");

		printf("\033[%uH\033[K%.*s", row, (int)len, lines);
		lines += len + (lines[len] == '\n');
	}
	fflush(stdout);
}

void screen_close(struct screen *s)
{
	leave(s);
	for (size_t i = 0; i < sizeof(s->signals) / sizeof(s->signals[0]); i++)
		loop_signal_free(s->signals[i]);
	loop_poll_free(s->poll);
	close(s->fd);
}
