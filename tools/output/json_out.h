/* What `-o json` prints. Names, values and messages are bytes; JSON has only UTF-8. */
#ifndef PAXFS_TOOLS_OUTPUT_JSON_OUT_H
#define PAXFS_TOOLS_OUTPUT_JSON_OUT_H

#include <jansson.h>

#include "base/slice.h"

/* Sets @field of @o to @v, as a string. Where @v is not UTF-8, each byte that does not belong to a
 * character stands as \xNN, and a field more, @field_base16, has all bytes in hexadecimal digits.
 */
void json_put_bytes(json_t *o, const char *field, struct slice v);
void json_put_text(json_t *o, const char *field, const char *text);

/* The same, but @field of what is not UTF-8 is {"base16": DIGITS}: `value`, and `name` of ls, have
 * been so since the first version. */
void json_put_value(json_t *o, const char *field, struct slice v);

/* Prints @o (taken over), and a newline. CLI_OK, or CLI_FAILED when it could not, which is told. */
int json_print(json_t *o, size_t flags);

#endif
