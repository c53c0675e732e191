#include "tools/output/json_out.h"

#include <stdio.h>

#include "base/mem.h"
#include "base/utf8.h"
#include "tools/cli/cli.h"

static json_t *escaped(struct slice v)
{
	char *text = mem_must_alloc(UTF8_ESCAPED_SIZE(v.len));
	json_t *s = json_stringn(text, utf8_escape(v, utf8_valid, text));

	mem_free(text);
	return s;
}

static json_t *base16(struct slice v)
{
	char *hex = mem_must_alloc(2 * v.len + 1);
	json_t *s;

	for (size_t i = 0; i < v.len; i++)
		snprintf(hex + 2 * i, 3, "%02x", v.p[i]);
	s = json_string(hex);
	mem_free(hex);
	return s;
}

/* false: it is no UTF-8, and only the field with its digits is set. */
static bool put(json_t *o, const char *field, struct slice v)
{
	json_t *s = json_stringn(v.len ? (const char *)v.p : "", v.len);
	char *more;

	if (s) {
		json_object_set_new(o, field, s);
		return true;
	}
	more = mem_must_printf("%s_base16", field);
	json_object_set_new(o, more, base16(v));
	mem_free(more);
	return false;
}

void json_put_bytes(json_t *o, const char *field, struct slice v)
{
	if (!put(o, field, v))
		json_object_set_new(o, field, escaped(v));
}

void json_put_text(json_t *o, const char *field, const char *text)
{
	json_put_bytes(o, field, slice_str(text));
}

void json_put_value(json_t *o, const char *field, struct slice v)
{
	if (!put(o, field, v))
		json_object_set_new(o, field, json_pack("{s:o}", "base16", base16(v)));
}

int json_print(json_t *o, size_t flags)
{
	int rc = o && json_dumpf(o, stdout, flags) == 0 && putchar('\n') != EOF ? CLI_OK
										: CLI_FAILED;

	if (!o)
		cli_error(CLI_FAILED, "out of memory");
	json_decref(o);
	return rc;
}
