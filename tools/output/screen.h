/* Text that others wrote, and a whole terminal with its keys. */
#ifndef PAXFS_TOOLS_OUTPUT_SCREEN_H
#define PAXFS_TOOLS_OUTPUT_SCREEN_H

#include <stdarg.h>
#include <stdio.h>
#include <termios.h>

#include "base/slice.h"
#include "net/loop.h"

#define SCREEN_ANY 100000u /* columns or rows: no limit */

/* These print text so that it cannot steer a terminal: what utf8_printable() refuses becomes \xNN. */
void screen_write(FILE *to, struct slice text);
/* If @text takes more than @columns, "..." stands for its beginning. */
void screen_put(FILE *to, const char *text, unsigned columns);
int screen_columns(const char *text); /* that screen_write() needs for it */
/* At most one line: the only newline that stays is one that ends @fmt. */
void screen_printf(FILE *to, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
void screen_vprintf(FILE *to, const char *fmt, va_list ap) __attribute__((format(printf, 2, 0)));

/* For names that scripts read, as in ls(1): only a terminal gets them escaped. */
void screen_write_name(struct slice name);
bool screen_is_terminal(void); /* standard output */

#define SCREEN_REDRAW 0 /* in place of a key: size or contents have changed */

struct screen { /* the caller sets the first, and zeroes the rest */
	void (*on_key)(struct screen *s, int key); /* 'q' also when the terminal is gone */
	unsigned columns, rows;
	int fd;
	struct termios before;
	struct loop_poll *poll;
	struct loop_signal *signals[3];
};

bool screen_open(struct screen *s, struct loop *l); /* false: standard output is no such terminal */
void screen_show(struct screen *s, const char *lines);
void screen_close(struct screen *s);

#endif
