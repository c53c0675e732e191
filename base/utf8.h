/* UTF-8 in names that others chose. Nothing here depends on the locale. */
#ifndef PAXFS_BASE_UTF8_H
#define PAXFS_BASE_UTF8_H

#include <stdint.h>

#include "base/slice.h"

#define UTF8_BOM	       "\xef\xbb\xbf"		 /* some editors begin a file with it */
#define UTF8_ESCAPED_SIZE(len) (4 * (size_t)(len) + 1) /* the most that utf8_escape() writes */

/* The bytes of the character that @v begins with, and its @code. 0: @v is empty or begins with none. */
size_t utf8_decode(struct slice v, uint32_t *code);

/* These measure the first character of @v, and return 0 if its first byte must be escaped.
 *
 * utf8_valid() passes every character. utf8_printable() passes none that steers a terminal, is
 * invisible, or changes the direction of text. A joiner or variation selector counts as a part of the
 * emoji, or of the Arabic or Indic letter, whose shape it changes. */
size_t utf8_valid(struct slice v);
size_t utf8_printable(struct slice v);

/* Copies @v to @out, with a NUL. Each byte that @passes refuses becomes \xNN. Returns the length. */
size_t utf8_escape(struct slice v, size_t (*passes)(struct slice v), char *out);

#endif
