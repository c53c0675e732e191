/* Checking archives, and restoring from them. */
#include <stdio.h>
#include <sys/stat.h>
#include <uthash.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/u64.h"
#include "tools/backup/backup_internal.h"

int backup_check_order(const struct backup_file *files, uint32_t count, struct msg *m)
{
	if (files->head.sequence > 0)
		return msg_set(m, ERR_INVAL,
			       "%s is incremental backup number %u: name its full backup first",
			       files->name, files->head.sequence);
	for (const struct backup_file *f = files + 1; f < files + count; f++) {
		const struct backup_file *before = f - 1;
		uint32_t expected = (uint32_t)(f - files);

		if (!f->head.id)
			continue;
		if (f->head.sequence == 0)
			return msg_set(m, ERR_INVAL, "%s is a full backup: name no other one before it",
				       f->name);
		if (f->head.sequence != expected)
			return msg_set(m, ERR_INVAL,
				       "%s is incremental backup number %u, but number %u must "
				       "follow %s",
				       f->name, f->head.sequence, expected, before->name);
		if (before->head.id && f->head.base != before->head.id)
			return msg_set(m, ERR_INVAL, "%s is not based on %s, but on backup %016llx",
				       f->name, before->name, (unsigned long long)f->head.base);
	}
	return 0;
}

/* NULL: the layer is older than all of @files. */
static struct backup_file *holder(const struct backup_layer *l, struct backup_file *files)
{
	return l->place.sequence < files->head.sequence
		       ? NULL
		       : &files[l->place.sequence - files->head.sequence];
}

static int check_archive(struct backup_file *f, struct backup_progress *p, struct msg *m)
{
	if (f->state == BACKUP_UNCHECKED && !f->bare) {
		uint32_t crc = 0;
		int err = backup__crc(f, 0, f->manifest_at, p, &crc, m);

		if (err && err != ERR_IO)
			return err;
		f->state = !err && crc == f->crc && !compression__met_damage(f->frames)
				   ? BACKUP_INTACT
				   : BACKUP_DAMAGED;
		if (err) /* a bad sector */
			return ERR_CORRUPT;
	}
	if (f->state == BACKUP_DAMAGED)
		return msg_set(m, ERR_CORRUPT, "%s is damaged: its data has a wrong checksum",
			       f->name);
	return 0;
}

int backup_verify(struct backup_file *files, uint32_t count, struct backup_progress *p,
		  struct msg *m)
{
	struct backup_selection all = {.files = files, .count = count, .path = "", .progress = p};
	bool damaged = false;

	for (struct backup_file *f = files; f < files + count; f++) {
		int err = check_archive(f, p, m);

		if (err && err != ERR_CORRUPT)
			return err;
		damaged = damaged || err;
	}
	return damaged ? ERR_CORRUPT : backup_survey(&all, m);
}

/* ---- selections ---- */

struct damage {
	const struct backup_file *archive; /* NULL: there is none */
	bool certain;
};

struct omitted { /* a file with several names, of which none has been restored so far */
	fs_ino ino;
	struct damage damage;
	bool lacks_xattrs;
	UT_hash_handle hh;
	size_t len;
	uint8_t inode[];
};

enum trust : uint8_t { TRUST_UNKNOWN, TRUST_PROVEN, TRUST_LOST };

struct source {
	struct backup_reader r;
	struct backup_selection *selection;
	backup_entry_fn *take; /* NULL in a survey */
	void *ctx;
	struct omitted *omitted;
	bool found;
	uint32_t depth; /* of the selected path */
	struct backup_layer whole; /* the only layer of a whole file */
	struct backup_merge merge;
	struct buf data;
	enum trust *volumes; /* by id - VOLUME_FIRST; NULL: no entry has needed them yet */
};

static int changed_late(const struct source *s, const struct backup_file *f, struct msg *m)
{
	return msg_set(m, ERR_CORRUPT,
		       "%s changed or became unreadable after its check, in the data of %s", f->name,
		       s->r.e.path);
}

/* The checksum of a layer also covers the bytes that the file no longer needs. */
static int skip_to(struct source *s, uint32_t layer, uint64_t at, struct msg *m)
{
	const struct backup_layer *l = &s->merge.layers[layer];
	struct backup_cursor *c = &s->merge.cursors[layer];
	struct backup_progress *p = s->selection->progress;
	uint64_t counted = p->bytes;
	int err;

	CHECK(c->summed <= at);
	err = backup__crc(holder(l, s->selection->files), l->place.offset + c->summed,
			  l->place.offset + at, p, &c->crc, m);
	p->bytes = counted;
	c->summed = at;
	return err;
}

static int compare_checksums(struct source *s, struct msg *m)
{
	int err = 0;

	for (uint32_t i = 0; i < s->merge.count && !err; i++) {
		const struct backup_layer *l = &s->merge.layers[i];

		err = skip_to(s, i, backup__run_bytes(l->runs, l->run_count), m);
		if (!err && l->place.has_crc && s->merge.cursors[i].crc != l->place.crc)
			err = changed_late(s, &s->selection->files[l->place.sequence], m);
	}
	return err;
}

/* The check was an earlier read, and a frame that fails only now gives zeros. */
static int read_piece(void *ctx, uint64_t *offset, struct slice *data, struct msg *m)
{
	struct source *s = ctx;
	const struct backup_layer *l;
	const struct backup_file *f;
	struct backup_cursor *c;
	struct backup_piece p;
	bool was_sound;
	int err;

	*data = (struct slice){0};
	if (!backup__merge_next(&s->merge, WRITE_SIZE_MAX, &p)) {
		CHECK(s->merge.runs_left == 0);
		return 0;
	}
	l = &s->merge.layers[p.layer];
	c = &s->merge.cursors[p.layer];
	f = holder(l, s->selection->files);
	CHECK(f);
	was_sound = !compression__met_damage(f->frames);
	err = skip_to(s, p.layer, p.at, m);
	if (!err)
		err = backup__read(f, l->place.offset + p.at, p.len, &s->data, m);
	if (err)
		return err;
	*offset = p.offset;
	*data = buf_slice(&s->data);
	c->crc = crc32c(c->crc, data->p, data->len);
	c->summed += p.len;
	if (!l->place.has_crc && was_sound && compression__met_damage(f->frames))
		return changed_late(s, f, m);
	if (s->merge.runs_left == 0)
		err = compare_checksums(s, m);
	return err ? err : backup__tick(s->selection->progress, 0, data->len, m);
}

/* Behind an archive without a manifest, nothing shows that @f belongs to the chain of @last. */
static const struct backup_file *gap_after(const struct backup_file *f,
					   const struct backup_file *last)
{
	for (; f < last; f++)
		if (!f->head.id)
			return f;
	return NULL;
}

static int check_layer(struct source *s, const struct backup_layer *l, struct damage *d,
		       struct msg *m)
{
	const struct backup_reader *r = &s->r;
	struct backup_file *f = holder(l, s->selection->files);
	struct backup_progress *p = s->selection->progress;
	uint64_t end = l->place.offset + backup__run_bytes(l->runs, l->run_count);
	uint64_t counted = p->bytes;
	uint32_t crc = 0;
	const struct backup_file *gap;
	struct msg why;
	int err;

	if (f && f->head.id && end > f->manifest_at)
		return msg_set(m, ERR_CORRUPT, "%s is damaged: %s lacks the data of %s",
			       r->file->name, f->name, r->e.path);
	if (!f || !s->selection->damaged)
		return 0;
	gap = gap_after(f, r->file);
	if (gap && !l->place.has_crc)
		d->archive = gap;
	if (d->archive || (!gap && f->state == BACKUP_INTACT))
		return 0;
	err = l->place.has_crc ? backup__crc(f, l->place.offset, end, p, &crc, &why)
			       : check_archive(f, p, &why);
	if (s->take) /* read_piece counts them */
		p->bytes = counted;
	if (err && err != ERR_CORRUPT && err != ERR_IO)
		return msg_set(m, err, "%s", why.text);
	if (err || (l->place.has_crc && crc != l->place.crc))
		*d = (struct damage){f, l->place.has_crc};
	return 0;
}

/* Also prepares the merge for read_piece. */
static int check_data(struct source *s, struct damage *d, struct msg *m)
{
	const struct fs_tree_entry *e = &s->r.e;
	struct backup_contents c = s->r.contents;
	int err = 0;

	if (c.layer_count == 0 && e->run_count > 0) {
		s->whole = (struct backup_layer){c.place, e->runs, e->run_count};
		c.layers = &s->whole;
		c.layer_count = 1;
	}
	if (backup__merge_begin(&s->merge, e, c.layers, c.layer_count))
		return msg_set(m, ERR_NOMEM, "%s", err_text(ERR_NOMEM));
	for (uint32_t i = 0; i < c.layer_count && !err && !d->archive; i++)
		err = check_layer(s, &c.layers[i], d, m);
	return err;
}

static int omit(struct source *s, struct damage damage, struct msg *m)
{
	const struct backup_reader *r = &s->r;
	struct omitted *o;

	if (r->e.link || r->e.attr.nlink < 2 || S_ISDIR(r->e.attr.mode))
		return 0;
	o = mem_try_alloc(sizeof(*o) + r->inode.len);
	if (!o)
		return msg_set(m, ERR_NOMEM, "%s", err_text(ERR_NOMEM));
	*o = (struct omitted){.ino = r->e.attr.ino, .damage = damage, .len = r->inode.len};
	memcpy(o->inode, r->inode.p, o->len);
	HASH_ADD(hh, s->omitted, ino, sizeof(o->ino), o);
	return 0;
}

static int leave_out(struct source *s, struct damage d, struct msg *m)
{
	s->selection->left_out++;
	s->selection->damaged(s->selection->ctx, s->r.e.path, d.archive, d.certain);
	return omit(s, d, m);
}

static enum trust evidence_of(const struct fs_tree_entry *e)
{
	const struct fs_attr *a = &e->attr;

	if (!S_ISREG(a->mode) || e->link)
		return a->ino & BACKUP_DEVICE_TRUSTED ? TRUST_PROVEN : TRUST_UNKNOWN;
	if (a->data_id & BACKUP_DATA_UNTRUSTED)
		return TRUST_LOST;
	return volume_of(a->data_id) == volume_of(a->ino) ? TRUST_PROVEN : TRUST_UNKNOWN;
}

/* A volume's root comes before its files, and a selection may lack them all. */
static int survey_volumes(struct source *s, struct msg *m)
{
	struct backup_reader r = {.file = s->r.file};
	bool end = false;
	int err = 0;

	s->volumes = mem_must_alloc(VOLUME_IDS * sizeof(*s->volumes));
	while (!err && (err = backup__next(&r, &end, m)) == 0 && !end) {
		uint32_t id = r.omission.why ? 0 : volume_of(r.e.attr.ino);

		if (id && evidence_of(&r.e) > s->volumes[id - VOLUME_FIRST])
			s->volumes[id - VOLUME_FIRST] = evidence_of(&r.e);
		err = backup__tick(s->selection->progress, 0, 0, m);
	}
	backup__reader_release(&r);
	return err;
}

/* Privileges need a proof. But a volume without files stays an ordinary one. */
static int judge(struct source *s, struct fs_tree_entry *e, struct msg *m)
{
	uint32_t id = volume_of(e->attr.ino);
	enum trust trust;
	int err;

	if (!id || e->link || !fs_tree_needs_trust(e))
		return 0;
	err = s->volumes ? 0 : survey_volumes(s, m);
	trust = s->volumes[id - VOLUME_FIRST];
	e->untrusted = trust == TRUST_LOST || (trust == TRUST_UNKNOWN && !S_ISDIR(e->attr.mode));
	return err;
}

static int take_entry(struct source *s, struct msg *m)
{
	struct fs_tree_entry e = s->r.e;
	struct damage d = {0};
	int err = check_data(s, &d, m);

	if (err || d.archive)
		return err ? err : leave_out(s, d, m);
	s->selection->entries++;
	s->selection->bytes += backup__data_bytes(&e);
	e.depth -= s->depth;
	if (!s->take)
		return 0;
	err = judge(s, &e, m);
	return err ? err : s->take(s->ctx, &e, read_piece, s, m);
}

static void tell_omission(const struct source *s, const char *path, enum fs_tree_flaw why)
{
	struct backup_progress *p = s->selection->progress;

	if (p->omitted)
		p->omitted(p, path, why);
}

static bool lies_in(const char *path, const char *top)
{
	size_t len = strlen(top);

	return strncmp(path, top, len) == 0 && (!path[len] || path[len] == '/');
}

static int take_omission(struct source *s, struct msg *m)
{
	const struct backup_reader *r = &s->r;
	struct omitted *o;

	if (s->found) {
		if (r->omission.depth >= s->depth)
			tell_omission(s, r->omitted_path, r->omission.why);
	} else if (r->omission.why == FS_TREE_XATTRS) {
		HASH_FIND(hh, s->omitted, &r->e.attr.ino, sizeof(fs_ino), o);
		if (o)
			o->lacks_xattrs = true;
	} else if (r->omission.why != FS_TREE_BAD_NAME &&
		   lies_in(s->selection->path, r->omitted_path)) {
		return msg_set(m, ERR_NOT_FOUND, "%s omits %s; an earlier backup may have it",
			       r->file->name, r->omitted_path);
	}
	return 0;
}

static int take_name(struct source *s, struct msg *m)
{
	struct omitted *o = NULL;
	int err;

	if (s->r.e.link)
		HASH_FIND(hh, s->omitted, &s->r.e.attr.ino, sizeof(fs_ino), o);
	if (!o)
		return take_entry(s, m);
	if (o->damage.archive)
		return leave_out(s, o->damage, m);
	if (o->lacks_xattrs)
		tell_omission(s, s->r.e.path, FS_TREE_XATTRS);
	HASH_DEL(s->omitted, o);
	err = backup__take_inode(&s->r, slice_of(o->inode, o->len), m);
	if (!err)
		err = take_entry(s, m);
	mem_free(o);
	return err;
}

static int take_all(struct source *s, struct msg *m)
{
	struct backup_selection *sel = s->selection;
	const struct fs_tree_entry *e = &s->r.e;
	bool end = false;
	int err = 0;

	while (!err && (err = backup__next(&s->r, &end, m)) == 0 && !end) {
		if (s->r.omission.why) {
			err = take_omission(s, m);
			continue;
		}
		if (s->found && e->depth <= s->depth)
			break;
		if (!s->found && strcmp(e->path, sel->path) == 0) {
			s->found = true;
			s->depth = e->depth;
			sel->is_dir = S_ISDIR(e->attr.mode);
		}
		err = s->found ? take_name(s, m) : omit(s, (struct damage){0}, m);
		if (!err)
			err = backup__tick(sel->progress, s->found, 0, m);
	}
	if (err || s->found)
		return err;
	return msg_set(m, ERR_NOT_FOUND, "%s is not in %s, whose paths start below /%s", sel->path,
		       s->r.file->name, s->r.file->head.path);
}

int backup_each(struct backup_selection *sel, backup_entry_fn *take, void *ctx, struct msg *m)
{
	struct source s = {
		.r.file = &sel->files[sel->count - 1], .selection = sel, .take = take, .ctx = ctx};
	struct omitted *o, *next;
	int err;

	for (const struct backup_file *f = sel->files; f <= s.r.file; f++)
		if (f->bare)
			return msg_set(m, ERR_INVAL, "%s is only the manifest of a backup",
				       f->name);
	sel->entries = sel->bytes = sel->left_out = sel->stripped = 0;
	err = take_all(&s, m);
	HASH_ITER(hh, s.omitted, o, next)
	{
		HASH_DEL(s.omitted, o);
		mem_free(o);
	}
	backup__reader_release(&s.r);
	buf_release(&s.merge.memory);
	buf_release(&s.data);
	mem_free(s.volumes);
	return err;
}

int backup_survey(struct backup_selection *s, struct msg *m)
{
	return backup_each(s, NULL, NULL, m);
}

void backup_name_marker(struct backup_selection *s, struct slice file)
{
	const struct backup_head *h = &s->files[s->count - 1].head;
	uint32_t sum = crc32c(crc32c(0, s->path, strlen(s->path) + 1), file.p, file.len);
	time_t seconds = (time_t)(h->time_ns / NS_PER_S);
	char date[20];
	struct tm tm;

	(void)strftime(date, sizeof(date), "%Y-%m-%dT%H%MZ", gmtime_r(&seconds, &tm));
	snprintf(s->marker, sizeof(s->marker), BACKUP_MARKER "%s-%016llx-%08x", date,
		 (unsigned long long)h->id, sum);
}

void backup_explain_marker(struct slice name, struct msg *m)
{
	if (slice_has_prefix(name, slice_str(BACKUP_MARKER)))
		msg_add(m,
			". %.*s marks another restore: to finish it, name the archive of that "
			"time, and the same --path",
			(int)name.len, name.p);
}

static int make_entry(void *maker, const struct fs_tree_entry *e, fs_tree_read_fn *pull,
		      void *source, struct msg *m)
{
	return fs_tree_make(maker, e, pull, source, m);
}

int backup_restore(struct backup_selection *s, struct fs *fs, fs_ino dir, struct slice name,
		   struct msg *m)
{
	struct fs_tree_maker *k = fs_tree_maker_new(fs, dir, name);
	int err;

	fs_tree_maker_mark(k, *s->marker ? s->marker : NULL);
	err = backup_each(s, make_entry, k, m);
	if (!err)
		err = fs_tree_make_finish(k, m);
	s->stripped = fs_tree_maker_stripped(k);
	fs_tree_maker_free(k);
	return err;
}
