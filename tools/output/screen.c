#include "tools/output/screen.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>
#include <wchar.h>

#define ENTER "\033[?1049h\033[?25l\033[?7l" /* second screen, no cursor, no wrapping */
#define LEAVE "\033[?7h\033[?25h\033[?1049l"

/* ---- text ---- */

struct glyph {
	size_t bytes;
	unsigned columns;
	bool escaped;
};

static bool turns_direction(wchar_t c)
{
	return (c >= 0x202a && c <= 0x202e) || (c >= 0x2066 && c <= 0x2069);
}

static struct glyph glyph_at(const char *text)
{
	wchar_t c = 0;
	size_t bytes = mbrtowc(&c, text, strnlen(text, 4), &(mbstate_t){0});

	if (bytes > 4 || wcwidth(c) < 0 || turns_direction(c))
		return (struct glyph){1, 4, true};
	return (struct glyph){bytes, (unsigned)wcwidth(c), false};
}

void screen_put(FILE *to, const char *text, unsigned columns)
{
	unsigned needed = 0;
	struct glyph g;

	for (const char *p = text; *p; p += g.bytes) {
		g = glyph_at(p);
		needed += g.columns;
	}
	if (needed > columns)
		needed += (unsigned)fprintf(to, "...");
	for (; *text; text += g.bytes) {
		g = glyph_at(text);
		if (needed > columns)
			needed -= g.columns;
		else if (g.escaped)
			fprintf(to, "\\x%02x", (unsigned char)*text);
		else
			fwrite(text, 1, g.bytes, to);
	}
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
