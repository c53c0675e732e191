/* A block's key names only its data id, so finding the paths takes a walk of the tree. */
#include "tools/commands/cluster/scrub_paths.h"

#include <stdio.h>
#include <sys/stat.h>

#include "base/err.h"
#include "base/mem.h"
#include "cell/cell_set.h"
#include "fs/tree/fs_tree.h"
#include "kv/bad_blocks_wire.h"
#include "kv/wire.h"
#include "tools/output/progress_line.h"
#include "tools/output/screen.h"

#define PROGRESS_ENTRIES 10000u

struct path_search {
	struct steering *steering;
	json_t *blocks;	     /* by the bytes of a data id: the number of its unreadable blocks */
	json_t *files;	     /* the result */
	json_int_t nameless; /* blocks without a path so far */
	int64_t links;	     /* further names of the files found */
	bool is_partial;
};

static json_int_t count_up(json_t *counts, const void *key, size_t len)
{
	json_int_t count = json_integer_value(json_object_getn(counts, key, len)) + 1;

	json_object_setn_new_nocheck(counts, key, len, json_integer(count));
	return count;
}

/* ---- the blocks ---- */

static void take_keys(struct bad_blocks *b, struct dec d, json_t *seen, uint32_t copies)
{
	b->has_other_damage |= dec_bool(&d);
	while (!d.err && dec_rest(&d).len > 0) {
		struct slice key = dec_bytes(&d, UINT16_MAX);

		if (d.err || count_up(seen, key.p, key.len) != copies)
			continue;
		enc_bytes(&b->keys, key);
		b->count++;
	}
	buf_must(&b->keys);
}

static void find_silent(const struct census *c, const struct kv_members *m,
			const struct kv_id_set *dead, struct bad_blocks *b)
{
	for (const uint32_t *id = m->ids; id < m->ids + m->count; id++) {
		b->has_dead |= dead->has[*id];
		if (!c->survey.of[*id] && !dead->has[*id])
			b->absent = *id;
	}
}

struct member_list { /* an answer to KV_SCRUB_BAD */
	uint32_t id;
	uint64_t last;
	bool halted, salvaged;
	bool is_stuck; /* it cannot serve */
	struct dec rest;
};

static struct member_list list_of(const struct census *c, uint32_t group, uint32_t id,
				  struct slice answer)
{
	struct member_list l = {
		id, .is_stuck = kv_report_group(c->survey.of[id], group)->repair == KV_REPAIR_WAITS};

	dec_init(&l.rest, answer);
	l.last = dec_u64(&l.rest);
	l.halted = dec_bool(&l.rest);
	l.salvaged = dec_bool(&l.rest);
	return l;
}

/* The entries of all logs must count as written before the loss. */
static bool goes_first(const struct member_list *a, const struct member_list *b)
{
	return a->salvaged != b->salvaged ? a->salvaged : a->last > b->last;
}

/* A salvaged copy goes on alone, and gets no mends from halted members. If all are halted and stuck,
 * one of them must become that copy. */
static void take_lists(struct bad_blocks *b, const struct member_list *lists, uint32_t count)
{
	const struct member_list *best = lists, *end = lists + count;
	uint32_t copies = b->err != 0;
	bool counts[GROUP_REPLICAS_MAX], all_stuck = true;
	json_t *seen = json_object();

	for (const struct member_list *l = lists; l < end; l++) {
		best = goes_first(l, best) ? l : best;
		all_stuck &= l->halted && l->is_stuck;
	}
	b->member = best->id;
	b->is_halted = best->halted;
	for (uint32_t i = 0; i < count; i++) {
		counts[i] = &lists[i] == best || !(best->salvaged || all_stuck) || !lists[i].halted;
		if (!counts[i])
			b->bypassed.ids[b->bypassed.count++] = lists[i].id;
		copies += counts[i];
	}
	for (uint32_t i = 0; i < count; i++)
		if (counts[i])
			take_keys(b, lists[i].rest, seen, copies);
	json_decref(seen);
}

void bad_blocks_find(struct steering *s, uint32_t group, const struct kv_id_set *dead,
		     struct bad_blocks *b)
{
	const struct kv_roster_group *g = &s->census->roster.groups[group];
	const struct kv_members *m = &g->members;
	struct kv_answers a = {0};
	uint32_t count = 0;
	struct member_list lists[GROUP_REPLICAS_MAX];
	struct buf body = BUF_INIT;

	buf_add_slice(&body, slice_str(KV_SCRUB_BAD));
	enc_u64(&body, group);
	buf_must(&body);
	for (const uint32_t *id = m->ids; id < m->ids + m->count; id++)
		if (s->census->survey.of[*id] && !dead->has[*id])
			kv_answers_add(&a, *id, kv_roster_node(&s->census->roster, *id)->address);
	find_silent(s->census, m, dead, b);
	find_silent(s->census, &g->target, dead, b); /* a running one has been asked for mends */
	(void)reach_all(&s->census->way, KV_SCRUB, buf_slice(&body), &a); /* each has its error */
	for (uint32_t i = 0; i < a.count; i++) {
		if (!a.of[i].err) {
			lists[count++] = list_of(s->census, group, a.of[i].node, a.of[i].e.body);
		} else if (a.of[i].err != ERR_NO_GROUP) {
			b->absent = a.of[i].node;
			b->err = a.of[i].err;
		}
	}
	if (count > 0)
		take_lists(b, lists, count);
	kv_answers_release(&a);
	buf_release(&body);
}

void bad_blocks_find_lost(struct steering *s, struct bad_blocks *b)
{
	struct kv_answers a = census_ask(s->census, KV_SCRUB, slice_str(KV_SCRUB_LOST));
	json_t *seen = json_object();
	struct dec d;

	for (const struct kv_answer *q = a.of; q < a.of + a.count; q++) {
		dec_init(&d, q->e.body);
		if (q->err)
			b->err = q->err;
		else
			take_keys(b, d, seen, 1);
	}
	kv_answers_release(&a);
	json_decref(seen);
}

/* ---- their files ---- */

static unsigned wants_names(void *ctx, const struct fs_tree_entry *e)
{
	(void)ctx;
	(void)e;
	return FS_TREE_BELOW;
}

static void visit(struct path_search *x, const struct fs_tree_entry *e, struct progress_line *line)
{
	json_int_t blocks = json_integer_value(
		json_object_getn(x->blocks, (const char *)&e->attr.data_id, sizeof(uint64_t)));
	json_t *file;

	x->is_partial |= e->flaw != FS_TREE_SOUND;
	if (e->flaw || !S_ISREG(e->attr.mode) || blocks == 0)
		return;
	x->nameless -= e->link ? 0 : blocks;
	x->links += e->link ? -1 : (int64_t)e->attr.nlink - 1;
	file = json_pack("{s:I}", "blocks", blocks);
	json_put_text(file, "path", e->path);
	json_array_append_new(x->files, file);
	if (x->steering->options.json)
		return;
	progress_line_clear(line);
	printf("no running node can read %lld block%s of ", blocks, blocks == 1 ? "" : "s");
	screen_write_name(slice_str(e->path));
	putchar('\n');
}

static int walk(struct path_search *x, struct fs *fs, struct msg *m)
{
	struct fs_tree_walk *w = fs_tree_walk_new(fs, FS_ROOT_INO, wants_names, NULL);
	struct env *env = loop_env(x->steering->session->loop);
	struct progress_line line = {0};
	unsigned long long entries = 0;
	const struct fs_tree_entry *e;
	struct msg text;
	int err = 0;

	fs_tree_walk_tolerate(w);
	while ((x->nameless > 0 || x->links > 0) && (err = fs_tree_next(w, &e, m)) == 0 && e) {
		visit(x, e, &line);
		if (++entries % PROGRESS_ENTRIES != 0 || x->steering->options.json)
			continue;
		msg_set(&text, 0, "looking for the damaged files: %llu names read", entries);
		progress_line_show(&line, &text, env_mono_ns(env));
	}
	progress_line_clear(&line);
	fs_tree_walk_free(w);
	return err;
}

/* The session closes client and file system. */
static int search(struct path_search *x, struct msg *m)
{
	struct cli_session *s = x->steering->session;
	struct kv_client_config cfg = cli_client_config(s);
	int err = kv_client_open(&cfg, &s->client, m);

	if (err)
		return err;
	fs_backend_kv(&s->backend, s->client, loop_env(s->loop), loop_fibers(s->loop));
	err = fs_open(&s->backend, &(struct fs_options){.observer = true}, &s->fs, m);
	return err ? err : walk(x, s->fs, m);
}

static json_t *report(struct path_search *x)
{
	bool prints = !x->steering->options.json;
	struct msg m = {""};
	int err = search(x, &m);

	if (prints && err)
		printf("cannot name all damaged files: %s\n", m.text[0] ? m.text : err_text(err));
	else if (prints && x->nameless > 0)
		printf("unreadable blocks of snapshots, or of deleted or moved files: %lld\n",
		       x->nameless);
	if (prints && x->is_partial)
		printf("other files may be damaged, too\n");
	return json_pack("{s:O, s:I, s:b}", "files", x->files, "blocks_without_path",
			 x->nameless > 0 ? x->nameless : 0, "partial", err || x->is_partial);
}

json_t *scrub_paths(struct steering *s, const struct bad_blocks *groups, uint32_t count)
{
	struct path_search x = {s, .blocks = json_object(), .files = json_array()};
	json_t *result;

	for (const struct bad_blocks *b = groups; b < groups + count; b++) {
		struct dec d;

		x.is_partial |= b->has_other_damage || b->err;
		x.nameless += b->count;
		for (dec_init(&d, buf_slice(&b->keys)); dec_rest(&d).len > 0;) {
			uint64_t data_id = cell_origin_of(dec_bytes(&d, UINT16_MAX)).data_id;

			(void)count_up(x.blocks, &data_id, sizeof(data_id));
		}
	}
	result = x.nameless > 0 ? report(&x) : NULL;
	json_decref(x.blocks);
	json_decref(x.files);
	return result;
}

void bad_blocks_free(struct bad_blocks *groups, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++)
		buf_release(&groups[i].keys);
	mem_free(groups);
}
