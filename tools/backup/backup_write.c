/* Writing a backup: a member and a record for each entry of a walk, and then the records. */
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/u64.h"
#include "tools/backup/backup_internal.h"

#define WHOLE	      UINT32_MAX
#define LAYERED	      UINT32_MAX
#define LAYERED_SIZE  (1024u * 1024u) /* a smaller file is always stored whole */
#define LAYERS_FOLDER ".paxfs-blocks" /* tar must not take a layer for the file */

/* Contents that earlier archives have. With the sequence LAYERED, the file's runs are followed by
 * those of its layers. */
struct known {
	uint64_t data_id, data_version, size;
	union {
		uint64_t offset;
		struct {
			uint32_t first_layer, layer_count;
		};
	};
	uint32_t first_run, crc;
	uint32_t sequence, run_count; /* WHOLE: there is no hole, and the run is not kept */
};

struct writing {
	struct backup_job *job;
	struct known *known; /* by data id */
	size_t known_count;
	struct buf known_runs, known_layers;
	struct buf layers; /* of the present file */
	struct backup_merge merge;
	uint32_t format; /* of the scratch file */
	struct fs_tree_walk *walk;
	struct pax_writer *pax;
	uint32_t crc;	    /* of the job's `size` bytes */
	struct buf records; /* those that are not in the scratch file yet */
	uint64_t spilled;
	uint32_t second_format; /* of the second copy of the manifest */
	uint64_t second_len;	/* of its entries */
};

static int no_memory(struct msg *m)
{
	return msg_set(m, ERR_NOMEM, "%s", err_text(ERR_NOMEM));
}

/* ---- the base ---- */

static int by_data_id(const void *a, const void *b)
{
	uint64_t x = ((const struct known *)a)->data_id, y = ((const struct known *)b)->data_id;

	return x < y ? -1 : x > y;
}

static void remember(struct writing *w, const struct backup_reader *r)
{
	const struct backup_contents *c = &r->contents;
	const struct fs_attr *a = &r->e.attr;
	bool whole = backup__data_bytes(&r->e) == a->size && c->layer_count == 0;
	size_t first_run = w->known_runs.len / sizeof(*r->e.runs);
	struct known *k;

	if (first_run > UINT32_MAX || !c->place.has_crc ||
	    (c->layer_count > 0 && w->format < BACKUP_FORMAT_LAYERS))
		return; /* its data is stored again */
	k = &w->known[w->known_count++];
	*k = (struct known){.data_id = a->data_id,
			    .data_version = a->data_version,
			    .size = a->size,
			    .offset = c->place.offset,
			    .first_run = (uint32_t)first_run,
			    .sequence = c->place.sequence,
			    .crc = c->place.crc,
			    .run_count = whole ? WHOLE : r->e.run_count};
	if (!whole)
		buf_add(&w->known_runs, r->e.runs, r->e.run_count * sizeof(*r->e.runs));
	if (c->layer_count == 0)
		return;
	k->sequence = LAYERED;
	k->first_layer = (uint32_t)(w->known_layers.len / sizeof(*c->layers));
	k->layer_count = c->layer_count;
	for (const struct backup_layer *l = c->layers; l < c->layers + c->layer_count; l++) {
		buf_add(&w->known_layers, l, sizeof(*l));
		buf_add(&w->known_runs, l->runs, l->run_count * sizeof(*l->runs));
	}
}

static int load_base(struct writing *w, struct msg *m)
{
	struct backup_reader r = {.file = w->job->base};
	const struct backup_head *base = &r.file->head;
	struct backup_head *h = &w->job->head;
	bool end = false;
	int err;

	if (memcmp(base->store, h->store, sizeof(h->store)) != 0)
		return msg_set(m, ERR_IDENTITY, "%s is a backup of another store", r.file->name);
	if (base->cluster_number != h->cluster_number) /* versions recur after a rescue */
		return 0;
	h->base = base->id;
	h->sequence = base->sequence + 1;
	w->known = mem_try_alloc(base->entries * sizeof(*w->known));
	if (!w->known)
		return no_memory(m);
	while ((err = backup__next(&r, &end, m)) == 0 && !end) {
		if (!r.omission.why && S_ISREG(r.e.attr.mode) && !r.e.link && r.e.attr.size > 0)
			remember(w, &r);
		if (r.e.depth == 0 && r.e.attr.ino != w->job->top &&
		    strcmp(base->path, h->path) != 0)
			err = msg_set(m, ERR_INVAL,
				      "%s is a backup of /%s, not of /%s: use the same --path",
				      r.file->name, base->path, h->path);
		else
			err = backup__tick(w->job->progress, 0, 0, m);
		if (err)
			break;
	}
	backup__reader_release(&r);
	qsort(w->known, w->known_count, sizeof(*w->known), by_data_id);
	return err || (buf_ok(&w->known_runs) && buf_ok(&w->known_layers)) ? err : no_memory(m);
}

bool backup_adds_layers(const struct backup_job *j)
{
	const struct backup_head *h = &j->head, *base = &j->base->head;

	return j->base_witnessed && base->snapshot && base->cluster_number == h->cluster_number &&
	       base->snapshot < h->snapshot && base->stamp <= h->stamp;
}

/* It needs no witness: writes of two histories have different times, and no program sets a ctime. */
static uint64_t timed_version(const struct fs_attr *a)
{
	uint64_t state = (uint64_t)a->ctime_ns;

	state = splitmix64(&state) ^ (uint64_t)a->mtime_ns;
	return splitmix64(&state) ^ a->data_version;
}

static bool is_unchanged(const struct writing *w, const struct known *k,
			 const struct fs_tree_entry *e)
{
	return k->size == e->attr.size &&
	       ((w->job->base_witnessed && k->data_version == e->attr.data_version) ||
		k->data_version == timed_version(&e->attr));
}

static bool is_untrusted(const struct writing *w, uint64_t number)
{
	const struct kv_volumes *all = w->job->volumes;
	uint32_t id = volume_of(number);

	return all && id && !kv_volume_is_trusted(&all->of[id - VOLUME_FIRST]);
}

/* A tenant could claim the data that a deleted volume with the same id has in the base. But no
 * tenant writes bit 63, and the id of a volume that has had a writer never returns. */
static uint64_t recorded_id(const struct writing *w, uint64_t data_id)
{
	return is_untrusted(w, data_id) ? data_id | BACKUP_DATA_UNTRUSTED : data_id;
}

/* The contents of @e, or earlier ones that can take a layer; otherwise NULL. */
static const struct known *find_known(const struct writing *w, const struct fs_tree_entry *e)
{
	const struct known *k = NULL;

	if (w->known && S_ISREG(e->attr.mode) && !e->link)
		k = bsearch(&(struct known){.data_id = recorded_id(w, e->attr.data_id)}, w->known,
			    w->known_count, sizeof(*k), by_data_id);
	if (!k || is_unchanged(w, k, e))
		return k;
	if (!backup_adds_layers(w->job))
		return NULL;
	return e->attr.size >= LAYERED_SIZE && k->data_version < e->attr.data_version ? k : NULL;
}

/* The place and runs that the base has for the file. The runs may point to @whole. */
static struct backup_layer recall(const struct writing *w, const struct known *k,
				  struct fs_tree_run *whole)
{
	const struct fs_tree_run *runs = (void *)w->known_runs.data;

	*whole = (struct fs_tree_run){.len = k->size};
	return (struct backup_layer){
		.place = {k->sequence, k->offset, k->crc, true},
		.runs = k->run_count == WHOLE || !runs ? whole : runs + k->first_run,
		.run_count = k->run_count == WHOLE ? 1 : k->run_count};
}

static unsigned wants(void *ctx, const struct fs_tree_entry *e)
{
	const struct known *k = find_known(ctx, e);

	if (!k)
		return FS_TREE_ALL;
	return is_unchanged(ctx, k, e) ? FS_TREE_DETAILS : FS_TREE_ALL | FS_TREE_SELECTED;
}

static int by_containment(const void *a, const void *b)
{
	const struct fs_tree_run *block = a, *run = b;

	return block->offset < run->offset ? -1 : block->offset + block->len > run->offset + run->len;
}

/* When a file grows, its last block gains zeros and keeps its version. */
static bool is_new_block(void *ctx, const struct fs_tree_entry *e, struct fs_tree_run block,
			 uint64_t version)
{
	const struct writing *w = ctx;
	const struct known *k = find_known(w, e);
	struct fs_tree_run whole;
	struct backup_layer had;

	CHECK(k);
	had = recall(w, k, &whole);
	return version > w->job->base->head.stamp ||
	       !bsearch(&block, had.runs, had.run_count, sizeof(block), by_containment);
}

/* ---- entries ---- */

static int output(struct writing *w, struct slice data, struct msg *m)
{
	w->crc = crc32c(w->crc, data.p, data.len);
	w->job->size += data.len;
	return w->job->write(w->job->ctx, data, m);
}

static int on_output(void *ctx, struct slice data, struct msg *m)
{
	struct writing *w = ctx;
	uint8_t first[BACKUP_TAR_BLOCK];
	int err;

	if (w->job->size > 0)
		return output(w, data, m);
	if (data.len < sizeof(first))
		return msg_set(m, ERR_UNSUPPORTED, "libarchive has not written a header in one piece");
	memcpy(first, data.p, sizeof(first));
	pax__put_id(first, w->job->head.id);
	err = output(w, slice_of(first, sizeof(first)), m);
	data = slice_of(data.p + sizeof(first), data.len - sizeof(first));
	return err || data.len == 0 ? err : output(w, data, m);
}

static int spill(struct writing *w, struct msg *m)
{
	if (!buf_ok(&w->records))
		return no_memory(m);
	for (size_t at = 0; at < w->records.len;) {
		ssize_t n = write(w->job->scratch, w->records.data + at, w->records.len - at);

		if (n < 0 && errno != EINTR)
			return msg_set(m, ERR_IO, "cannot write a temporary file for the manifest: %s",
				       strerror(errno));
		at += n > 0 ? (size_t)n : 0;
	}
	w->spilled += w->records.len;
	buf_reset(&w->records);
	return 0;
}

static int put_data(struct writing *w, const struct fs_tree_entry *e, struct backup_place *place,
		    struct msg *m)
{
	struct backup_job *j = w->job;
	uint64_t done = 0, offset;
	struct slice data;
	int err;

	while ((err = fs_tree_read(w->walk, &offset, &data, m)) == 0 && data.len > 0) {
		err = pax__data(w->pax, offset, data, m);
		if (!err)
			err = backup__tick(j->progress, 0, data.len, m);
		if (err)
			return err;
		if (done == 0)
			place->offset = j->size - data.len;
		place->crc = crc32c(place->crc, data.p, data.len);
		done += data.len;
		if (j->size != place->offset + done) /* a restore would read other bytes */
			return msg_set(m, ERR_UNSUPPORTED, "libarchive has not written %s in one piece",
				       e->path);
	}
	j->head.stored_files += done > 0;
	j->head.stored_bytes += done;
	return err ? err : pax__data(w->pax, e->attr.size, (struct slice){0}, m);
}

static void put_record(struct writing *w, const struct fs_tree_entry *e,
		       const struct backup_contents *c)
{
	size_t before = w->records.len;

	w->job->head.entries++;
	w->job->head.bytes += backup__data_bytes(e);
	backup__put_entry(&w->records, w->second_format, e, c); /* only to measure it */
	w->second_len += w->records.len - before;
	w->records.len = before;
	backup__put_entry(&w->records, w->format, e, c);
}

/* tar cannot tell whose file it unpacks. */
static int begin_member(struct writing *w, struct fs_tree_entry e, struct msg *m)
{
	struct buf kept = BUF_INIT;
	int err;

	if (e.untrusted && fs_tree_has_privileges(&e))
		e = fs_tree_without_privileges(&e, &kept);
	err = pax__begin(w->pax, &e, m);
	buf_release(&kept);
	return err;
}

static int put_whole(struct writing *w, const struct fs_tree_entry *e, struct msg *m)
{
	const struct backup_head *h = &w->job->head;
	struct backup_contents c = {.place = {.sequence = h->sequence, .has_crc = true}};
	int err = 0;

	if (h->base ? e->run_count > 0 : !S_ISSOCK(e->attr.mode)) { /* tar has no sockets */
		err = begin_member(w, *e, m);
		if (!err && S_ISREG(e->attr.mode) && !e->link)
			err = put_data(w, e, &c.place, m);
	}
	if (!err)
		put_record(w, e, &c);
	return err;
}

/* ---- layers ---- */

static int put_new_layer(struct writing *w, struct fs_tree_entry e, struct msg *m)
{
	struct backup_layer l = {.place = {.sequence = w->job->head.sequence, .has_crc = true},
				 .runs = e.runs,
				 .run_count = e.run_count};
	char *path = mem_must_printf(LAYERS_FOLDER "/%s", e.path);
	int err;

	e.path = path;
	e.attr.mode = S_IFREG | 0600;
	e.xattr_count = 0;
	err = pax__begin(w->pax, &e, m);
	if (!err)
		err = put_data(w, &e, &l.place, m);
	buf_add(&w->layers, &l, sizeof(l));
	mem_free(path);
	return err;
}

static void add_old_layers(struct writing *w, const struct known *k, struct backup_layer l)
{
	const struct backup_layer *all = (void *)w->known_layers.data;

	if (k->sequence != LAYERED) {
		buf_add(&w->layers, &l, sizeof(l));
		return;
	}
	for (size_t i = 0; i < k->layer_count; i++) {
		const struct fs_tree_run *runs = l.runs + l.run_count;

		l = all[k->first_layer + i];
		l.runs = runs;
		buf_add(&w->layers, &l, sizeof(l));
	}
}

/* Leaves out the layers that supply no byte any more. */
static int put_layered_record(struct writing *w, const struct fs_tree_entry *e, struct msg *m)
{
	struct backup_layer *layers = (void *)w->layers.data;
	struct backup_contents c = {.place.has_crc = true, .layers = layers};
	uint32_t count = (uint32_t)(w->layers.len / sizeof(*layers));
	bool complete;

	if (!buf_ok(&w->layers) || backup__merge_begin(&w->merge, e, layers, count))
		return no_memory(m);
	complete = backup__merge_covers(&w->merge);
	CHECK(complete);
	for (uint32_t i = 0; i < count; i++)
		if (w->merge.cursors[i].needed)
			layers[c.layer_count++] = layers[i];
	put_record(w, e, &c);
	return 0;
}

/* ---- the walk ---- */

static int put_entry(struct writing *w, struct fs_tree_entry e, struct msg *m)
{
	const struct known *k = find_known(w, &e);
	bool same = k && is_unchanged(w, k, &e);
	struct fs_tree_run whole;
	struct backup_layer had;
	int err;

	e.attr.data_id = recorded_id(w, e.attr.data_id);
	e.untrusted = is_untrusted(w, e.attr.ino);
	if (!e.untrusted && volume_of(e.attr.ino) && (S_ISCHR(e.attr.mode) || S_ISBLK(e.attr.mode)))
		e.attr.ino |= BACKUP_DEVICE_TRUSTED;
	if (!w->job->witnessed)
		e.attr.data_version = timed_version(&e.attr);
	if (!k || (!same && backup__data_bytes(&e) == backup__run_bytes(e.all_runs, e.all_run_count)))
		return put_whole(w, &e, m);
	buf_reset(&w->layers);
	err = e.run_count > 0 ? put_new_layer(w, e, m) : 0;
	if (err)
		return err;
	had = recall(w, k, &whole);
	e.runs = same ? had.runs : e.all_runs;
	e.run_count = same ? had.run_count : e.all_run_count;
	if (same && k->sequence != LAYERED) {
		put_record(w, &e, &(struct backup_contents){.place = had.place});
		return 0;
	}
	add_old_layers(w, k, had);
	return put_layered_record(w, &e, m);
}

static void put_omission(struct writing *w, const struct fs_tree_entry *e)
{
	struct backup_omission o = {.why = e->flaw, .depth = e->depth};
	struct backup_progress *p = w->job->progress;

	if (e->flaw != FS_TREE_XATTRS) {
		o.depth--;
		o.name = e->name;
	}
	backup__put_omission(&w->records, &o);
	w->job->head.omissions++;
	if (p->omitted)
		p->omitted(p, e->path, e->flaw);
}

static int put_entries(struct writing *w, struct msg *m)
{
	for (;;) {
		const struct fs_tree_entry *e;
		int err = fs_tree_next(w->walk, &e, m);

		if (err || !e)
			return err ? err : spill(w, m);
		if (!e->flaw || e->flaw == FS_TREE_XATTRS)
			err = put_entry(w, *e, m);
		if (!err && e->flaw)
			put_omission(w, e);
		if (!err && w->records.len >= BACKUP_CHUNK)
			err = spill(w, m);
		if (!err)
			err = backup__tick(w->job->progress, 1, 0, m);
		if (err)
			return err;
	}
}

/* ---- the manifest ---- */

static int put_records(struct writing *w, struct backup_trailer *t, struct msg *m)
{
	struct buf *b = &w->records;
	int err = buf_ok(b) ? pax__data(w->pax, 0, buf_slice(b), m) : no_memory(m);

	t->manifest_crc = crc32c(t->manifest_crc, b->data, b->len);
	buf_reset(b);
	return err;
}

static int put_copy(struct writing *w, struct backup_trailer *t, struct msg *m)
{
	const struct backup_file scratch = {.name = "the temporary manifest",
					    .fd = w->job->scratch,
					    .head = w->job->head,
					    .records_end = w->spilled,
					    .format = w->format};
	struct backup_reader r = {.file = &scratch};
	bool end = false;
	int err = w->job->write(w->job->ctx, (struct slice){0}, m);

	t->manifest_at = w->job->size;
	t->archive_crc = w->crc;
	backup__put_head(&w->records, t->format, &scratch.head);
	while (!err && !end) {
		err = backup__next(&r, &end, m);
		if (!err && r.omission.why)
			backup__put_omission(&w->records, &r.omission);
		else if (!err && !end)
			backup__put_entry(&w->records, t->format, &r.e, &r.contents);
		if (!err && (end || w->records.len >= BACKUP_CHUNK))
			err = put_records(w, t, m);
	}
	backup__reader_release(&r);
	backup__put_trailer(&w->records, t);
	return err ? err : put_records(w, t, m);
}

static struct backup_trailer plan_copy(struct writing *w, uint32_t format, uint64_t entries_len)
{
	struct backup_trailer t = {.format = format};

	backup__put_head(&w->records, format, &w->job->head);
	t.records_len = w->records.len + entries_len;
	w->records.len = 0;
	return t;
}

static int put_manifest(struct writing *w, struct msg *m)
{
	struct fs_tree_entry e = {.path = BACKUP_MANIFEST, .depth = 1, .run_count = 1};
	bool omits = w->job->head.omissions > 0 && w->format < BACKUP_FORMAT_OMITS;
	struct backup_trailer first =
		plan_copy(w, omits ? BACKUP_FORMAT_OMITS : w->format, w->spilled);
	struct backup_trailer second =
		first.format > BACKUP_FORMAT ? first : plan_copy(w, w->second_format, w->second_len);
	uint64_t first_size = backup__manifest_size(first.records_len);
	int err;

	e.attr = (struct fs_attr){.mode = S_IFREG | 0600,
				  .size = first_size + backup__manifest_size(second.records_len),
				  .atime_ns = (int64_t)w->job->head.time_ns,
				  .mtime_ns = (int64_t)w->job->head.time_ns};
	e.runs = &(struct fs_tree_run){.len = e.attr.size};
	err = pax__begin(w->pax, &e, m);
	if (!err)
		err = put_copy(w, &first, m);
	second.first_blocks = (uint32_t)(first_size / BACKUP_TAR_BLOCK);
	second.data_crc = first.archive_crc;
	return err ? err : put_copy(w, &second, m);
}

int backup_write(struct backup_job *j, struct msg *m)
{
	uint32_t format = j->head.snapshot ? BACKUP_FORMAT_LAYERS : BACKUP_FORMAT;
	struct writing w = {.job = j,
			    .format = format,
			    .second_format = j->head.path[0] || j->head.snapshot ? format : 1};
	int err = j->base ? load_base(&w, m) : 0;

	if (!err)
		err = pax_open(on_output, &w, false, &w.pax, m);
	if (!err) {
		w.walk = fs_tree_walk_new(j->fs, j->top, wants, &w);
		fs_tree_walk_tolerate(w.walk);
		fs_tree_walk_select(w.walk, is_new_block);
		err = put_entries(&w, m);
		fs_tree_walk_free(w.walk);
	}
	if (!err)
		err = put_manifest(&w, m);
	if (!err)
		err = pax_finish(w.pax, m);
	pax_free(w.pax);
	mem_free(w.known);
	buf_release(&w.known_runs);
	buf_release(&w.known_layers);
	buf_release(&w.layers);
	buf_release(&w.merge.memory);
	buf_release(&w.records);
	return err;
}
