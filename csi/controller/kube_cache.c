#include "csi/controller/kube_cache.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/env.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/mono_clock.h"
#include "csi/controller/kube_object.h"

#define PAGE_QUERY   "?limit=500&continue="
#define WATCH_QUERY  "?watch=1&allowWatchBookmarks=true&timeoutSeconds=60&resourceVersion="
#define FORBIDDEN_NS (600 * NS_PER_S)

/* The caller frees it. */
static char *url_with(const struct kube_cache *c, const char *query, const char *value)
{
	char *escaped = mem_must_alloc(3 * strlen(value) + 1), *end = escaped, *url;

	for (const unsigned char *v = (const unsigned char *)value; *v; v++)
		end += snprintf(end, 4, isalnum(*v) ? "%c" : "%%%02X", *v);
	url = mem_must_printf("%s%s%s", c->path, query, escaped);
	mem_free(escaped);
	return url;
}

static int put(struct kube_cache *c, json_t *object, struct msg *m)
{
	(void)json_object_del(kube_member(object, "metadata"), "managedFields"); /* half of its size */
	if (json_object_set(c->objects, kube_text(object, c->key), object) != 0)
		return msg_set(m, ERR_NOMEM, "%s", err_text(ERR_NOMEM));
	return 0;
}

static int list(struct kube_cache *c, const struct kube_api *api, struct msg *m)
{
	json_t *page = NULL;
	int err;

	CHECK(!c->watches);
	json_decref(c->objects);
	c->objects = json_object();
	do {
		char *url = url_with(c, PAGE_QUERY, kube_text(page, "metadata.continue"));
		json_t *items;

		json_decref(page);
		page = NULL;
		err = kube_request(api, "GET", url, NULL, &page, m);
		mem_free(url);
		items = kube_member(page, "items");
		for (size_t i = 0; !err && i < json_array_size(items); i++)
			err = put(c, json_array_get(items, i), m);
	} while (!err && *kube_text(page, "metadata.continue"));
	if (!err)
		msg_set(&c->version, 0, "%s", kube_text(page, "metadata.resourceVersion"));
	json_decref(page);
	return err;
}

/* False: the copy misses a change, as when the API server has dropped the watch's version. */
static bool apply(struct kube_cache *c, json_t *event)
{
	const char *type = kube_text(event, "type");
	json_t *object = kube_member(event, "object");

	msg_set(&c->version, 0, "%s", kube_text(object, "metadata.resourceVersion"));
	if (strcmp(type, "ADDED") == 0 || strcmp(type, "MODIFIED") == 0)
		return put(c, object, NULL) == 0;
	if (strcmp(type, "DELETED") == 0)
		return json_object_del(c->objects, kube_text(object, c->key)) == 0;
	return strcmp(type, "BOOKMARK") == 0;
}

/* Each line is an event. The last one may be incomplete. */
static void apply_received(struct kube_cache *c)
{
	struct buf *text = &c->watch.text;
	size_t done = 0;

	while (c->version.text[0] && done < text->len) {
		char *line = (char *)text->data + done;
		const char *end = memchr(line, '\n', text->len - done);
		json_t *event;

		if (!end)
			break;
		event = kube_parse(line, (size_t)(end - line));
		if (!apply(c, event))
			c->version.text[0] = '\0';
		json_decref(event);
		done += (size_t)(end - line) + 1;
	}
	if (done)
		buf_consume(text, done);
}

static int review_watch(struct kube_cache *c, const struct kube_api *api, struct msg *m)
{
	int err;

	apply_received(c);
	if (!c->watch.ended && c->version.text[0])
		return 0;
	c->watches = false;
	err = kube_stream_close(api, &c->watch, m);
	if (err == ERR_ACCESS) {
		log_warn("the account may not watch %s, so the controller lists it in every round: "
			 "apply the manifest of this version", c->path);
		c->forbidden_until_ns = mono_clock_ns() + FORBIDDEN_NS;
	}
	if (err == ERR_UNREACHABLE)
		return msg_wrap(m, err, "watch %s", c->path);
	if (err) /* a list either works, or says why */
		c->version.text[0] = '\0';
	return 0;
}

int kube_cache_update(struct kube_cache *c, const struct kube_api *api, struct msg *m)
{
	int err = c->watches ? review_watch(c, api, m) : 0;
	char *url;

	if (!c->version.text[0])
		err = list(c, api, m);
	if (c->watches || !c->version.text[0])
		return err;
	url = url_with(c, WATCH_QUERY, c->version.text);
	c->watches = mono_clock_ns() >= c->forbidden_until_ns &&
		     kube_stream_open(api, url, &c->watch, NULL) == 0;
	if (!c->watches)
		c->version.text[0] = '\0';
	mem_free(url);
	return err;
}
