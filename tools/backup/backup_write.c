/* Writing a backup: a member and a record for each entry of a walk, and then the records. */
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/u64.h"
#include "tools/backup/backup_internal.h"

#define WHOLE UINT32_MAX

struct known { /* contents that an earlier archive has */
	uint64_t data_id, version, size, offset;
	uint32_t first_run, crc;
	uint32_t sequence, run_count; /* WHOLE: there is no hole, and the run is not kept */
};

/* A store that runs from old copies of all its disks gives the same data versions to other writes.
 * Their times tell them apart. One number for both saves memory. */
static uint64_t version_of(const struct fs_attr *a)
{
	uint64_t mtime_ns = (uint64_t)a->mtime_ns;

	return a->data_version ^ splitmix64(&mtime_ns);
}

struct writing {
	struct backup_job *job;
	struct known *known; /* by data id */
	size_t known_count;
	struct buf known_runs;
	uint32_t crcs_from; /* archives with a lower sequence have format 1 */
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
	const struct fs_attr *a = &r->e.attr;
	bool whole = backup__data_bytes(&r->e) == a->size;
	size_t first_run = w->known_runs.len / sizeof(*r->e.runs);

	if (first_run > UINT32_MAX) /* its data is stored again */
		return;
	if (!r->place.has_crc && r->place.sequence >= w->crcs_from)
		w->crcs_from = r->place.sequence + 1;
	w->known[w->known_count++] = (struct known){.data_id = a->data_id,
						    .version = version_of(a),
						    .size = a->size,
						    .offset = r->place.offset,
						    .first_run = (uint32_t)first_run,
						    .sequence = r->place.sequence,
						    .crc = r->place.crc,
						    .run_count = whole ? WHOLE : r->e.run_count};
	if (!whole)
		buf_add(&w->known_runs, r->e.runs, r->e.run_count * sizeof(*r->e.runs));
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
	return err || buf_ok(&w->known_runs) ? err : no_memory(m);
}

static const struct known *find_known(const struct writing *w, const struct fs_tree_entry *e)
{
	const struct known *k = NULL;

	if (w->known && S_ISREG(e->attr.mode) && !e->link)
		k = bsearch(&(struct known){.data_id = e->attr.data_id}, w->known, w->known_count,
			    sizeof(*k), by_data_id);
	return k && k->version == version_of(&e->attr) && k->size == e->attr.size ? k : NULL;
}

static unsigned wants(void *ctx, const struct fs_tree_entry *e)
{
	return find_known(ctx, e) ? FS_TREE_DETAILS : FS_TREE_ALL;
}

/* ---- entries ---- */

static int on_output(void *ctx, struct slice data, struct msg *m)
{
	struct writing *w = ctx;

	w->crc = crc32c(w->crc, data.p, data.len);
	w->job->size += data.len;
	return w->job->write(w->job->ctx, data, m);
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

static int put_entry(struct writing *w, struct fs_tree_entry e, struct msg *m)
{
	struct backup_head *h = &w->job->head;
	struct backup_place place = {.sequence = h->sequence, .has_crc = true};
	struct fs_tree_run whole = {.len = e.attr.size};
	const struct known *k = find_known(w, &e);
	size_t before = w->records.len;
	int err = 0;

	if (k) {
		const struct fs_tree_run *runs = (void *)w->known_runs.data;

		place = (struct backup_place){k->sequence, k->offset, k->crc,
					      k->sequence >= w->crcs_from};
		e.run_count = k->run_count == WHOLE ? 1 : k->run_count;
		e.runs = k->run_count == WHOLE || !runs ? &whole : runs + k->first_run;
	} else if (h->base ? e.run_count > 0 : !S_ISSOCK(e.attr.mode)) { /* tar has no sockets */
		err = pax__begin(w->pax, &e, m);
		if (!err && S_ISREG(e.attr.mode) && !e.link)
			err = put_data(w, &e, &place, m);
	}
	if (err)
		return err;
	h->entries++;
	h->bytes += backup__data_bytes(&e);
	backup__put_entry(&w->records, w->second_format, &e, place); /* only to measure it */
	w->second_len += w->records.len - before;
	w->records.len = before;
	backup__put_entry(&w->records, BACKUP_FORMAT, &e, place);
	return 0;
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
					    .format = BACKUP_FORMAT};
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
			backup__put_entry(&w->records, t->format, &r.e, r.place);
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
	bool omits = w->job->head.omissions > 0;
	struct backup_trailer first =
		plan_copy(w, omits ? BACKUP_FORMAT_OMITS : BACKUP_FORMAT, w->spilled);
	struct backup_trailer second =
		omits ? first : plan_copy(w, w->second_format, w->second_len);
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
	struct writing w = {.job = j, .second_format = j->head.path[0] ? BACKUP_FORMAT : 1};
	int err = j->base ? load_base(&w, m) : 0;

	if (!err)
		err = pax_open(on_output, &w, false, &w.pax, m);
	if (!err) {
		w.walk = fs_tree_walk_new(j->fs, j->top, wants, &w);
		fs_tree_walk_tolerate(w.walk);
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
	buf_release(&w.records);
	return err;
}
