#include "base/utf8.h"

#include <stdio.h>

#define NON_JOINER 0x200cu
#define JOINER	   0x200du
#define AS_TEXT	   0xfe0eu
#define AS_EMOJI   0xfe0fu

size_t utf8_decode(struct slice v, uint32_t *code)
{
	static const uint32_t least[] = {0, 0, 0x80, 0x800, 0x10000};
	size_t n;
	uint32_t c;

	if (v.len == 0 || (v.p[0] & 0xc0) == 0x80 || v.p[0] >= 0xf8)
		return 0;
	n = v.p[0] < 0x80 ? 1 : v.p[0] < 0xe0 ? 2 : v.p[0] < 0xf0 ? 3 : 4;
	if (n > v.len)
		return 0;
	c = n == 1 ? v.p[0] : v.p[0] & (0xffu >> (n + 1));
	for (size_t i = 1; i < n; i++) {
		if ((v.p[i] & 0xc0) != 0x80)
			return 0;
		c = c << 6 | (v.p[i] & 0x3f);
	}
	if (c < least[n] || c > 0x10ffff || (c >= 0xd800 && c < 0xe000))
		return 0;
	*code = c;
	return n;
}

size_t utf8_valid(struct slice v)
{
	uint32_t c;

	return utf8_decode(v, &c);
}

/* In Unicode's terms: controls, separators of lines and paragraphs, default ignorable code points,
 * marks of annotations, and noncharacters. */
static bool is_hidden(uint32_t c)
{
	static const uint32_t ranges[][2] = {
		{0x0000, 0x001f}, {0x007f, 0x009f},   {0x00ad, 0x00ad},	  {0x034f, 0x034f},
		{0x061c, 0x061c}, {0x115f, 0x1160},   {0x17b4, 0x17b5},	  {0x180b, 0x180f},
		{0x200b, 0x200f}, {0x2028, 0x202e},   {0x2060, 0x206f},	  {0x3164, 0x3164},
		{0xfdd0, 0xfdef}, {0xfe00, 0xfe0f},   {0xfeff, 0xfeff},	  {0xffa0, 0xffa0},
		{0xfff0, 0xfffb}, {0x1bca0, 0x1bca3}, {0x1d173, 0x1d17a}, {0xe0000, 0xe0fff}};

	for (size_t i = 0; i < sizeof(ranges) / sizeof(ranges[0]) && c >= ranges[i][0]; i++)
		if (c <= ranges[i][1])
			return true;
	return (c & 0xfffe) == 0xfffe;
}

static bool is_emoji(uint32_t c)
{
	return (c >= 0x2190 && c < 0x2c00) || (c >= 0x1f000 && c < 0x1fb00);
}

static bool joins(uint32_t c)
{
	return is_emoji(c) || (c >= 0x600 && c < 0xe00 && !is_hidden(c));
}

/* 0 if there is none. */
static uint32_t code_at(struct slice v, size_t at)
{
	uint32_t c = 0;

	(void)utf8_decode(slice_of(v.p + at, v.len - at), &c);
	return c;
}

size_t utf8_printable(struct slice v)
{
	const size_t mark = 3; /* bytes of each joiner and selector */
	uint32_t c = 0, next;
	size_t n = utf8_decode(v, &c);

	if (n == 0 || is_hidden(c))
		return 0;
	next = code_at(v, n);
	if (is_emoji(c) && (next == AS_TEXT || next == AS_EMOJI)) {
		n += mark;
		next = code_at(v, n);
	}
	if (joins(c) && (next == JOINER || next == NON_JOINER) && joins(code_at(v, n + mark)))
		n += mark;
	return n;
}

size_t utf8_escape(struct slice v, size_t (*passes)(struct slice v), char *out)
{
	size_t len = 0;

	for (size_t at = 0; at < v.len;) {
		size_t n = passes(slice_of(v.p + at, v.len - at));

		memcpy(out + len, v.p + at, n);
		len += n ? n : (size_t)snprintf(out + len, 5, "\\x%02x", v.p[at]);
		at += n ? n : 1;
	}
	out[len] = '\0';
	return len;
}
