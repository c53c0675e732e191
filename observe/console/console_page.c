/* What the consoles of nodes and mounts share: the page's files, and the answer that hides names. */
#include <inttypes.h>
#include <stdio.h>

#include "observe/console/console_internal.h"
#include "observe/recording/calls.h"

#define SLOW_MAX   50u /* items in a view */
#define MOUNTS_MAX 500u

/* ---- files ---- */

static const uint8_t index_html[] = {
#embed "page/index.html"
};
static const uint8_t icon_svg[] = {
#embed "page/icon.svg"
};
static const uint8_t console_css[] = {
#embed "page/console.css"
};
static const uint8_t console_js[] = {
#embed "page/console.js"
};
static const uint8_t charts_js[] = {
#embed "page/charts.js"
};
static const uint8_t dom_js[] = {
#embed "page/dom.js"
};
static const uint8_t lists_js[] = {
#embed "page/lists.js"
};
static const uint8_t map_js[] = {
#embed "page/map.js"
};
static const uint8_t mounts_js[] = {
#embed "page/mounts.js"
};
static const uint8_t shards_js[] = {
#embed "page/shards.js"
};
static const uint8_t units_js[] = {
#embed "page/units.js"
};

#define PAGE_FILE(path, type, bytes) {path, type "; charset=utf-8", {bytes, sizeof(bytes)}}

static struct page_file {
	const char *path, *type;
	struct slice text;
} files[] = {
	PAGE_FILE("/", "text/html", index_html),
	PAGE_FILE("/icon.svg", "image/svg+xml", icon_svg),
	PAGE_FILE("/console.css", "text/css", console_css),
	PAGE_FILE("/console.js", "text/javascript", console_js),
	PAGE_FILE("/charts.js", "text/javascript", charts_js),
	PAGE_FILE("/dom.js", "text/javascript", dom_js),
	PAGE_FILE("/lists.js", "text/javascript", lists_js),
	PAGE_FILE("/map.js", "text/javascript", map_js),
	PAGE_FILE("/mounts.js", "text/javascript", mounts_js),
	PAGE_FILE("/shards.js", "text/javascript", shards_js),
	PAGE_FILE("/units.js", "text/javascript", units_js),
};

static void serve_file(void *ctx, struct http_call *call)
{
	const struct page_file *f = ctx;

	call->type = f->type;
	buf_add_slice(&call->body, f->text);
}

void console__route(struct http *h, http_fn *state, http_fn *history, void *ctx)
{
	for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++)
		http_route(h, files[i].path, serve_file, &files[i]);
	http_route(h, "/state.json", state, ctx);
	http_route(h, "/history.json", history, ctx);
}

void console__answer_json(struct http_call *call, json_t *json)
{
	call->type = "application/json";
	call->body.failed = topic_put_json(&call->body, json) != 0;
}

/* ---- views ---- */

/* Only the fields below reach a browser, so a topic's new field cannot leak a name. */
static const char *const name_fields[] = {"mount", "holder_mount", "path", "confined_to", NULL};
static const char *const slow_fields[] = {"id", "call", "text", "seconds", "age_seconds", "running",
					  NULL};
static const char *const mount_fields[] = {
	"session", "uptime_seconds", "age_seconds", "silent", "caches", "transactions",
	"instance", "version", "cache", "read_only", "calls_per_second",
	"mean_seconds", "read_bytes_per_second", "written_bytes_per_second", NULL};
static const char *const volume_fields[] = {
	"id", "near", "percent", "used_bytes", "quota_bytes", "used_inodes", "quota_inodes", NULL};

struct listing {
	const char *const *fields;
	const char *urgent; /* items in which this field is true come first */
	size_t max;
};

static void copy_fields(json_t *to, const json_t *from, const char *const *fields)
{
	for (; *fields; fields++)
		if (json_object_get(from, *fields))
			json_object_set(to, *fields, json_object_get(from, *fields));
}

static json_t *list_json(const struct listing *l, const json_t *items, bool names)
{
	json_t *list = json_array();
	size_t count = json_array_size(items);

	for (size_t i = 0; i < 2 * count && json_array_size(list) < l->max; i++) {
		const json_t *item = json_array_get(items, i < count ? i : i - count);
		bool is_first_pass = i < count;
		json_t *copy;

		if (calls_flag(item, l->urgent) != is_first_pass)
			continue;
		copy = json_object();
		copy_fields(copy, item, l->fields);
		if (names)
			copy_fields(copy, item, name_fields);
		json_array_append_new(list, copy);
	}
	return list;
}

static int count_running(const json_t *slow)
{
	int running = 0;

	for (size_t i = 0; i < json_array_size(slow); i++)
		running += calls_flag(json_array_get(slow, i), "running");
	return running;
}

static json_t *view_json(const struct console_view *v, bool names)
{
	static const struct listing slow = {slow_fields, "running", SLOW_MAX};
	static const struct listing mounts = {mount_fields, "silent", MOUNTS_MAX};
	static const struct listing volumes = {volume_fields, "near", CONSOLE_VOLUMES_MAX};
	json_t *o = json_pack("{s:b, s:o, s:i, s:i, s:o, s:i}", "names", names, "slow",
			      list_json(&slow, v->slow, names), "slow_count",
			      (int)json_array_size(v->slow), "running_count",
			      count_running(v->slow), "mounts",
			      list_json(&mounts, v->mounts, names), "mount_count",
			      (int)json_array_size(v->mounts));

	json_object_set_new(o, "volumes", list_json(&volumes, v->volumes, names));
	json_object_update(o, v->common);
	return o;
}

void console__answer_view(struct http_call *call, struct console_view *v, uint64_t now_ns)
{
	struct buf *text = &v->text[call->is_admin];
	char head[64];

	if (!v->common || (text->len == 0 && topic_put_json(text, view_json(v, call->is_admin)) != 0)) {
		buf_release(text);
		call->body.failed = true;
		return;
	}
	snprintf(head, sizeof(head), "{\"age_ms\":%" PRIu64 ",\"view\":",
		 (uint64_t)((now_ns - v->taken_ns) / NS_PER_MS));
	call->type = "application/json";
	buf_add_slice(&call->body, slice_str(head));
	buf_add_slice(&call->body, buf_slice(text));
	buf_add_u8(&call->body, '}');
}

void console__view_release(struct console_view *v)
{
	json_decref(v->common);
	json_decref(v->slow);
	json_decref(v->mounts);
	json_decref(v->volumes);
	buf_release(&v->text[false]);
	buf_release(&v->text[true]);
	*v = (struct console_view){0};
}
