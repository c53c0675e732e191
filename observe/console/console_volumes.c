/* The list of volumes. Each node has their figures in memory, but only the store has their paths. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"
#include "base/utf8.h"
#include "fs/names/by_number.h"
#include "kv/volumes.h"
#include "observe/console/console_internal.h"
#include "observe/recording/calls.h"
#include "observe/recording/vitals.h"

#define READ_NS	 (2 * NS_PER_S)
#define RETRY_NS (5 * NS_PER_S)	 /* while a volume has no path */
#define FRESH_NS (30 * NS_PER_S) /* a renamed volume may show its old path for this long */

/* ---- figures ---- */

static uint64_t urgency(const struct kv_volume *v)
{
	return kv_volume_percent(v) >= KV_VOLUME_NEAR ? kv_volume_percent(v) : 0;
}

static int compare(const void *left, const void *right)
{
	const struct kv_volume *a = left, *b = right;

	if (urgency(a) != urgency(b))
		return urgency(a) > urgency(b) ? -1 : 1;
	if (a->used.bytes != b->used.bytes)
		return a->used.bytes > b->used.bytes ? -1 : 1;
	return (int)volume_of(a->root) - (int)volume_of(b->root);
}

/* Paths go by the root's inode, because a new volume may get the id of a removed one. */
static json_t *volume_json(const struct kv_volume *v, const json_t *paths)
{
	json_t *o = vitals_volume_json(v);
	char root[24];

	snprintf(root, sizeof(root), "%" PRIu64, v->root);
	json_object_set_new(o, "root", json_string(root));
	json_object_set_new(o, "near", json_boolean(urgency(v)));
	json_object_set(o, "path", json_object_get(paths, root));
	return o;
}

void console__volumes(const struct kv_volumes *all, const json_t *paths, struct console_view *out)
{
	struct kv_volume *sorted;
	uint32_t count = 0, near = 0;

	if (!all)
		return;
	sorted = mem_must_alloc(sizeof(all->of));
	for (const struct kv_volume *v = all->of; v < all->of + VOLUME_IDS; v++) {
		if (v->root)
			sorted[count++] = *v;
		near += urgency(v) > 0;
	}
	qsort(sorted, count, sizeof(*sorted), compare);
	out->volumes = json_array();
	for (uint32_t i = 0; i < count && i < CONSOLE_VOLUMES_MAX; i++)
		json_array_append_new(out->volumes, volume_json(&sorted[i], paths));
	vitals_put(out->common, "volume_count", count);
	vitals_put(out->common, "near_count", near);
	mem_free(sorted);
}

/* ---- paths ---- */

static void read_each(struct fs *fs, json_t *paths)
{
	struct buf path = BUF_INIT;

	for (void *at = json_object_iter(paths); at && !fiber_interrupted();
	     at = json_object_iter_next(paths, at)) {
		char *text;

		if (fs_dir_path(fs, strtoull(json_object_iter_key(at), NULL, 10), &path) != 0)
			continue;
		text = mem_must_alloc(UTF8_ESCAPED_SIZE(path.len));
		utf8_escape(buf_slice(&path), utf8_valid, text);
		json_object_iter_set_new(paths, at, json_string(text));
		mem_free(text);
	}
	buf_release(&path);
}

static void reader_main(void *arg)
{
	struct console_way *w = arg;
	struct kv_client_config cfg = {.endpoints = kv_node_address(w->node),
				       .transport = w->transport,
				       .env = w->env,
				       .fibers = fiber_sched_self(),
				       .timeout_ns = READ_NS,
				       .connect_timeout_ns = READ_NS};
	struct kv_client *client;
	struct fs_backend backend;
	struct fs *fs = NULL;
	struct msg m = {""};

	if (kv_client_open(&cfg, &client, &m) != 0)
		return;
	fs_backend_kv(&backend, client, w->env, cfg.fibers);
	if (fs_open(&backend, &(struct fs_options){.observer = true}, &fs, &m) == 0)
		read_each(fs, w->paths);
	fs_close(fs);
	kv_client_close(client);
}

void console__read_paths(struct console_way *w, const json_t *volumes)
{
	uint64_t now = env_mono_ns(w->env);
	bool is_due = now >= w->paths_read_ns + FRESH_NS;
	json_t *paths;

	if (w->reader.count > 0 || json_array_size(volumes) == 0)
		return;
	paths = json_object();
	for (size_t i = 0; i < json_array_size(volumes); i++) {
		const char *root = calls_text(json_array_get(volumes, i), "root");
		json_t *known = json_object_get(w->paths, root);

		is_due |= !known || (json_is_null(known) && now >= w->paths_read_ns + RETRY_NS);
		json_object_set(paths, root, known ? known : json_null());
	}
	json_decref(w->paths);
	w->paths = paths;
	if (is_due && fiber_group_start(&w->reader, fiber_sched_self(), reader_main, w) == 0)
		w->paths_read_ns = now;
}
