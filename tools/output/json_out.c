#include "tools/output/json_out.h"

#include <stdio.h>

#include "base/buf.h"
#include "base/mem.h"
#include "tools/cli/cli.h"

/* Bytes of the character at the beginning of @v, or 0: there is none. */
static size_t character(struct slice v)
{
	static const uint32_t least[] = {0, 0, 0x80, 0x800, 0x10000};
	size_t n = v.p[0] < 0x80   ? 1
		   : v.p[0] < 0xc0 ? 0
		   : v.p[0] < 0xe0 ? 2
		   : v.p[0] < 0xf0 ? 3
				   : 4;
	uint32_t c = v.p[0] & (0xffu >> (n + 1));

	if (n <= 1)
		return n;
	if (n > v.len || v.p[0] >= 0xf8)
		return 0;
	for (size_t i = 1; i < n; i++) {
		if ((v.p[i] & 0xc0) != 0x80)
			return 0;
		c = c << 6 | (v.p[i] & 0x3f);
	}
	return c < least[n] || c > 0x10ffff || (c >= 0xd800 && c < 0xe000) ? 0 : n;
}

static json_t *escaped(struct slice v)
{
	struct buf b = BUF_INIT;
	json_t *s;
	char hex[5];

	while (v.len > 0) {
		size_t n = character(v);

		snprintf(hex, sizeof(hex), "\\x%02x", v.p[0]);
		buf_add(&b, n ? (const void *)v.p : hex, n ? n : 4);
		n = n ? n : 1;
		v = slice_of(v.p + n, v.len - n);
	}
	buf_must(&b);
	s = json_stringn((const char *)b.data, b.len);
	buf_release(&b);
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
