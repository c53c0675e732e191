/* The manifest of a backup, with correct checksums: it gives only trees that stay below the top. */
#include <sys/mman.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "tests/fuzz/fuzz.h"
#include "tools/backup/backup_internal.h"

static void check_entry(const struct backup_reader *r, struct buf *before)
{
	const struct fs_tree_entry *e = &r->e;
	char *path = mem_must_printf("/%s/", e->path);
	uint32_t slashes = 0;

	CHECK(!strstr(path, "/../") && !strstr(path, "/./"));
	CHECK(e->depth == 0 || !strstr(path, "//"));
	for (const char *p = e->path; *p; p++)
		slashes += *p == '/';
	CHECK(e->depth == (*e->path ? slashes + 1 : 0));
	CHECK(before->len == 0 || fs_tree_path_cmp((char *)before->data, e->path) < 0);
	CHECK(backup__data_bytes(e) <= e->attr.size);
	CHECK(e->run_count == 0 || r->contents.place.sequence <= r->file->head.sequence);
	for (uint32_t i = 0; i < r->contents.layer_count; i++)
		CHECK(r->contents.layers[i].place.sequence + i <= r->file->head.sequence);
	CHECK(buf_set(before, slice_of(e->path, strlen(e->path) + 1)) == 0);
	mem_free(path);
}

static void read_all(const struct backup_file *f)
{
	struct backup_reader r = {.file = f};
	struct buf before = BUF_INIT;
	bool end = false;

	while (backup__next(&r, &end, NULL) == 0 && !end)
		if (!r.omission.why)
			check_entry(&r, &before);
	backup__reader_release(&r);
	buf_release(&before);
}

static void on_damage(void *ctx, const char *path, const struct backup_file *archive, bool certain)
{
	(void)certain;
	CHECK(archive == ctx && strncmp(path, "d/g", 3) == 0);
}

static void try_file(struct slice bytes)
{
	struct backup_progress progress = {0};
	int fd = memfd_create("archive", 0);
	struct backup_file f;

	CHECK(fd >= 0 && write(fd, bytes.p, bytes.len) == (ssize_t)bytes.len);
	f = (struct backup_file){.name = "it", .fd = fd};
	if (backup_open(&f, &progress, NULL) == 0) {
		struct backup_selection s = {&f, 1, "d/g", &progress, on_damage, .ctx = &f};

		(void)backup_survey(&s, NULL);
		(void)backup_verify(&f, 1, &progress, NULL);
		read_all(&f);
	}
	close(fd);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static const uint8_t before[BACKUP_TAR_BLOCK];
	struct backup_trailer t = {sizeof(before), size, crc32c(0, before, sizeof(before)),
				   crc32c(0, data, size), .format = BACKUP_FORMAT};
	struct buf b = BUF_INIT;

	try_file(slice_of(data, size));
	for (; t.format <= BACKUP_FORMAT_LAYERS; t.format++) {
		buf_reset(&b);
		buf_add(&b, before, sizeof(before));
		buf_add(&b, data, size);
		backup__put_trailer(&b, &t);
		buf_add_zeros(&b, BACKUP_TAR_END);
		try_file(buf_slice(&b));
	}
	buf_release(&b);
	return 0;
}
