/* Checking archives, and restoring from them. */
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

		if (f->head.sequence == 0)
			return msg_set(m, ERR_INVAL, "%s is a full backup: name no other one before it",
				       f->name);
		if (f->head.sequence != before->head.sequence + 1)
			return msg_set(m, ERR_INVAL,
				       "%s is incremental backup number %u, but number %u must "
				       "follow %s", f->name, f->head.sequence,
				       before->head.sequence + 1, before->name);
		if (f->head.base != before->head.id)
			return msg_set(m, ERR_INVAL, "%s is not based on %s, but on backup %016llx",
				       f->name, before->name, (unsigned long long)f->head.base);
	}
	return 0;
}

/* The archive with the entry's data; NULL if it is older than all of @files. */
static const struct backup_file *holder(const struct backup_reader *r, const struct backup_file *files)
{
	return r->place.sequence < files->head.sequence
		       ? NULL
		       : &files[r->place.sequence - files->head.sequence];
}

static int check_entries(const struct backup_file *files, uint32_t count, struct backup_progress *p,
			 struct msg *m)
{
	struct backup_reader r = {.file = &files[count - 1]};
	bool end = false;
	int err;

	while ((err = backup__next(&r, &end, m)) == 0 && !end) {
		const struct backup_file *f = r.e.run_count ? holder(&r, files) : NULL;

		if (f && r.place.offset + backup__data_bytes(&r.e) > f->manifest_at)
			err = msg_set(m, ERR_CORRUPT, "%s is damaged: %s lacks the data of %s",
				      r.file->name, f->name, r.e.path);
		else
			err = backup__tick(p, 1, 0, m);
		if (err)
			break;
	}
	backup__reader_release(&r);
	return err;
}

int backup_verify(const struct backup_file *files, uint32_t count, struct backup_progress *p,
		  struct msg *m)
{
	for (const struct backup_file *f = files; f < files + count; f++) {
		uint32_t crc;
		int err;

		if (f->bare)
			return msg_set(m, ERR_INVAL, "%s is only the manifest of a backup", f->name);
		err = backup__crc(f, 0, f->manifest_at, p, &crc, m);
		if (err)
			return err;
		if (crc != f->crc)
			return msg_set(m, ERR_CORRUPT, "%s is damaged: its data has a wrong checksum",
				       f->name);
	}
	return check_entries(files, count, p, m);
}

struct source {
	struct backup_reader r;
	const struct backup_file *files;
	struct backup_progress *progress;
	uint32_t run;
	uint64_t run_done, done;
	struct buf data;
};

static int read_piece(void *ctx, uint64_t *offset, struct slice *data, struct msg *m)
{
	struct source *s = ctx;
	const struct fs_tree_run *run = &s->r.e.runs[s->run];
	int err;

	*data = (struct slice){0};
	if (s->run == s->r.e.run_count)
		return 0;
	*offset = run->offset + s->run_done;
	err = backup__read(&s->files[s->r.place.sequence], s->r.place.offset + s->done,
			   u64_min(run->len - s->run_done, WRITE_SIZE_MAX - *offset % WRITE_SIZE_MAX),
			   &s->data, m);
	if (err)
		return err;
	*data = buf_slice(&s->data);
	s->done += data->len;
	s->run_done += data->len;
	if (s->run_done == run->len) {
		s->run++;
		s->run_done = 0;
	}
	return backup__tick(s->progress, 0, data->len, m);
}

int backup_restore(struct fs *fs, fs_ino dir, struct slice name, const struct backup_file *files,
		   uint32_t count, struct backup_progress *p, struct msg *m)
{
	struct source s = {.r.file = &files[count - 1], .files = files, .progress = p};
	struct fs_tree_maker *k = fs_tree_maker_new(fs, dir, name);
	bool end = false;
	int err;

	while ((err = backup__next(&s.r, &end, m)) == 0 && !end) {
		s.run = 0;
		s.done = 0;
		err = fs_tree_make(k, &s.r.e, read_piece, &s, m);
		if (!err)
			err = backup__tick(p, 1, 0, m);
		if (err)
			break;
	}
	if (!err)
		err = fs_tree_make_finish(k, m);
	fs_tree_maker_free(k);
	backup__reader_release(&s.r);
	buf_release(&s.data);
	return err;
}
