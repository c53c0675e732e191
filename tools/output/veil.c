#include "tools/output/veil.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "base/logger.h"

static const char *const plain_fields[] = {
	/* calls */
	"id", "call", "where", "text", "slow_where", "stuck_where",
	/* programs */
	"version", "build_id", "kernel", "architecture",
	/* settings of nodes, which their logs show anyway */
	"listen", "advertise", "join", "metrics", "data", "label", "machine",
};

/* The length of what stands before the first @a or @b, from @at on. */
static size_t span(struct slice text, size_t at, uint8_t a, uint8_t b)
{
	size_t end = at;

	while (end < text.len && text.p[end] != a && text.p[end] != b)
		end++;
	return end - at;
}

static void add_name(const struct net_secret *salt, struct slice name, struct buf *out)
{
	for (size_t at = 0, len; at < name.len; at += len + 1) {
		struct slice part;
		char hash[20];

		len = span(name, at, '/', '/');
		part = slice_of(name.p + at, len);
		if (salt && len > 0) {
			snprintf(hash, sizeof(hash), "#%012" PRIx64, net_secret_hash(salt, part) >> 16);
			part = slice_str(hash);
		}
		buf_add_slice(out, part);
		if (at + len < name.len)
			buf_add_u8(out, '/');
	}
}

void veil_log(const struct net_secret *salt, struct slice lines, struct buf *out)
{
	for (size_t at = 0; at < lines.len; at++) {
		if (lines.p[at] == LOG_NAME_BEGIN) {
			size_t len = span(lines, at + 1, LOG_NAME_END, '\n');

			add_name(salt, slice_of(lines.p + at + 1, len), out);
			at += len;
		} else if (lines.p[at] != LOG_NAME_END) {
			buf_add_u8(out, lines.p[at]);
		}
	}
}

static bool is_plain(const char *field)
{
	for (size_t i = 0; i < sizeof(plain_fields) / sizeof(plain_fields[0]); i++)
		if (strcmp(field, plain_fields[i]) == 0)
			return true;
	return false;
}

static void veil_string(const struct net_secret *salt, json_t *string)
{
	struct buf b = BUF_INIT;
	int failed;

	add_name(salt, slice_of(json_string_value(string), json_string_length(string)), &b);
	buf_add_u8(&b, 0);
	buf_must(&b);
	failed = json_string_set(string, (const char *)b.data);
	CHECK(!failed);
	buf_release(&b);
}

void veil_json(const struct net_secret *salt, json_t *json)
{
	if (json_is_string(json))
		veil_string(salt, json);
	for (size_t i = 0; i < json_array_size(json); i++)
		veil_json(salt, json_array_get(json, i));
	for (void *at = json_object_iter(json); at; at = json_object_iter_next(json, at))
		if (!json_is_string(json_object_iter_value(at)) || !is_plain(json_object_iter_key(at)))
			veil_json(salt, json_object_iter_value(at));
}
