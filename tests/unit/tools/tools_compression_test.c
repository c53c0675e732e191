/* The frames and locators of compressed archives. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "tests/lib/check.h"
#include "tools/backup/archive_files.h"
#include "tools/backup/backup_internal.h"

static struct msg why;

static void append(int fd, const struct buf *b)
{
	CHECK_INT_EQ(write(fd, b->data, b->len), b->len);
}

static bool unpacks_intact(int fd, struct buf *b)
{
	struct backup_file f = {.name = "it", .fd = fd};
	bool intact;

	CHECK_OK(compression__open(&f, &why));
	CHECK_TRUE(compression__can_seek(f.frames));
	CHECK_OK(backup__read(&f, 0, compression__size(f.frames), b, &why));
	intact = !compression__met_damage(f.frames);
	compression__free(f.frames);
	return intact;
}

/* The last frame holds the first one with its locator, as the backup of a backup would. */
static void damage_each_byte(const char *method)
{
	struct buf first = BUF_INIT, b = BUF_INIT;
	int fd = memfd_create("packed", 0);
	struct compression *c;

	CHECK_OK(compression__begin(method, &c, &why));
	buf_add_zeros(&first, 1000);
	CHECK_TRUE(compression__pack(c, &first));
	append(fd, &first);
	for (int i = 0; i < 2; i++) {
		CHECK_OK(buf_set(&b, buf_slice(&first)));
		CHECK_TRUE(compression__pack(c, &b));
		append(fd, &b);
	}
	CHECK_TRUE(unpacks_intact(fd, &b));
	for (size_t at = 0; at < first.len; at++) {
		uint8_t wrong = first.data[at] ^ 0x55;

		CHECK_INT_EQ(pwrite(fd, &wrong, 1, at), 1);
		(void)unpacks_intact(fd, &b);
		CHECK_INT_EQ(b.len, 1000 + 2 * first.len);
		CHECK_SLICE_EQ(slice_of(b.data + b.len - first.len, first.len), buf_slice(&first));
		CHECK_INT_EQ(pwrite(fd, first.data + at, 1, at), 1);
	}
	compression__free(c);
	buf_release(&first);
	buf_release(&b);
	close(fd);
}

static void decompression_goes_on_behind_damage(void)
{
	damage_each_byte("gzip");
	damage_each_byte("zstd");
}

static void pack_alone(const char *method, const struct buf *plain, struct buf *out)
{
	struct compression *c;

	CHECK_OK(compression__begin(method, &c, &why));
	CHECK_OK(buf_set(out, buf_slice(plain)));
	CHECK_TRUE(compression__pack(c, out));
	compression__free(c);
}

/* An archive begins with the name of some file. */
static void the_first_frame_is_decompressed_once(void)
{
	struct buf inner = BUF_INIT, b = BUF_INIT;

	for (int i = 0; i < 2; i++) {
		int fd = memfd_create("packed", 0);

		CHECK_OK(buf_set(&b, slice_str("forged")));
		pack_alone("gzip", &b, &inner);
		pack_alone(i ? "gzip" : "zstd", &inner, &b);
		append(fd, &b);
		CHECK_TRUE(unpacks_intact(fd, &b));
		CHECK_SLICE_EQ(buf_slice(&b), buf_slice(&inner));
		close(fd);
	}
	buf_release(&inner);
	buf_release(&b);
}

static void forge(uint8_t *l, const uint8_t *model, uint64_t at)
{
	memcpy(l, model, 16);
	be64_put(l + 16, at);
	be32_put(l + 32, crc32c(0, l, 32));
}

/* Random bytes stay as they are in a frame. The second locator expects a frame that has been moved. */
static void plant_locators(const char *method, struct buf *plain, struct buf *packed)
{
	unsigned seed = 1;

	buf_reset(plain);
	while (plain->len < 200000)
		buf_add_u8(plain, (uint8_t)rand_r(&seed));
	memcpy(plain->data + 257, "ustar", 6);
	pack_alone(method, plain, packed);
	for (size_t i = 0; i < 2; i++) {
		uint8_t *l = plain->data + 1000 + i * 60000;
		const uint8_t *stored = memmem(packed->data, packed->len, l, 46);

		CHECK_TRUE(stored != NULL);
		forge(l, packed->data + packed->len - 46, (uint64_t)(stored - packed->data) + i * 46);
	}
	pack_alone(method, plain, packed);
	CHECK_TRUE(memmem(packed->data, packed->len, plain->data + 1000, 46) != NULL);
}

/* Reads @input as `restore` does, from a file or a pipe. Returns whether it could seek in the frames. */
static bool check_input(struct slice input, bool piped, const struct buf *plain)
{
	int fds[2] = {-1, -1};
	struct backup_file f;
	struct buf b = BUF_INIT;
	char path[32];
	bool seeks;

	if (piped)
		CHECK_TRUE(pipe(fds) == 0 && fcntl(fds[1], F_SETPIPE_SZ, 1 << 20) > 0);
	else
		fds[1] = dup(fds[0] = memfd_create("input", 0));
	CHECK_INT_EQ(write(fds[1], input.p, input.len), input.len);
	close(fds[1]);
	snprintf(path, sizeof(path), "/dev/fd/%d", fds[0]);
	CHECK_OK(archive_input_open(path, false, &f, &why));
	CHECK_OK(backup__read(&f, 0, plain->len, &b, &why));
	CHECK_SLICE_EQ(buf_slice(&b), buf_slice(plain));
	CHECK_TRUE(f.state != BACKUP_DAMAGED && !compression__met_damage(f.frames));
	seeks = f.frames != NULL;
	archive_input_close(&f);
	buf_release(&b);
	close(fds[0]);
	return seeks;
}

/* Without the blanks before it and the locator behind it, a frame is what gzip or zstd would write. */
static void a_file_does_not_pass_for_a_locator(void)
{
	struct buf plain = BUF_INIT, packed = BUF_INIT;

	for (int i = 0; i < 4; i++) {
		plant_locators(i % 2 ? "gzip" : "zstd", &plain, &packed);
		CHECK_TRUE(check_input(buf_slice(&packed), i >= 2, &plain));
		check_input(slice_of(packed.data, packed.len - 46), i >= 2, &plain);
		CHECK_TRUE(!check_input(slice_of(packed.data + 92, packed.len - 138), i >= 2, &plain));
	}
	buf_release(&plain);
	buf_release(&packed);
}

/* A plain archive may be cut short. The reader also checks the first piece of its temporary copy. */
static void a_file_does_not_pass_for_the_end(void)
{
	struct buf plain = BUF_INIT, packed = BUF_INIT;

	buf_add_zeros(&plain, 2 * (size_t)BACKUP_CHUNK);
	memcpy(plain.data + 257, "ustar", 6);
	pax__put_id(plain.data, 1);
	pack_alone("zstd", &plain, &packed);
	forge(plain.data + BACKUP_CHUNK - 46, packed.data + packed.len - 46, BACKUP_CHUNK - 46);
	pack_alone("zstd", &plain, &packed);
	check_input(slice_of(packed.data, packed.len - 46), false, &plain);
	plain.len = BACKUP_CHUNK;
	CHECK_FALSE(check_input(buf_slice(&plain), false, &plain));
	buf_release(&plain);
	buf_release(&packed);
}

/* An archive is cut short behind a file that imitates frames. They claim to begin the archive. */
static void no_locator_hides_the_start(void)
{
	struct buf plain = BUF_INIT, packed = BUF_INIT, model = BUF_INIT;
	struct backup_file f = {.name = "it", .fd = memfd_create("packed", 0)};
	uint8_t *last;

	plant_locators("zstd", &plain, &packed);
	pack_alone("gzip", &plain, &model);
	last = packed.data + packed.len - 46;
	forge(last, model.data + model.len - 46, packed.len - 46);
	append(f.fd, &packed);
	CHECK_OK(compression__open(&f, &why));
	CHECK_STR_EQ(f.compression, "zstd");
	compression__free(f.frames);

	buf_reset(&model);
	buf_add(&model, packed.data + 92, 180000); /* another program's frame, with true offsets */
	forge(model.data + model.len - 46, packed.data, model.len - 46);
	CHECK_OK(ftruncate(f.fd, 0));
	CHECK_INT_EQ(pwrite(f.fd, model.data, model.len, 0), model.len);
	CHECK_OK(compression__open(&f, &why));
	CHECK_OK(backup__read(&f, 0, BACKUP_TAR_BLOCK, &model, &why));
	CHECK_SLICE_EQ(buf_slice(&model), slice_of(plain.data, BACKUP_TAR_BLOCK));
	compression__free(f.frames);
	buf_release(&plain);
	buf_release(&packed);
	buf_release(&model);
	close(f.fd);
}

static void an_archive_that_is_cut_short_keeps_its_locators(void)
{
	struct backup_file f = {.name = "it", .fd = memfd_create("packed", 0)};
	struct buf b = BUF_INIT;
	struct compression *c;

	CHECK_OK(compression__begin("zstd", &c, &why));
	for (int frame = 0; frame < 3; frame++) {
		CHECK_OK(buf_set(&b, slice_str("frame")));
		CHECK_TRUE(compression__pack(c, &b));
		b.len -= frame == 2;
		append(f.fd, &b);
	}
	for (int damaged = 0; damaged < 2; damaged++) {
		CHECK_OK(compression__open(&f, &why));
		CHECK_TRUE(compression__can_seek(f.frames));
		CHECK_OK(backup__read(&f, 5, 5, &b, &why));
		CHECK_SLICE_EQ(buf_slice(&b), slice_str("frame"));
		compression__free(f.frames);
		CHECK_INT_EQ(pwrite(f.fd, "damage", 6, 4), 6);
	}
	compression__free(c);
	buf_release(&b);
	close(f.fd);
}

/* The first frame is damaged, so a reader that decompresses more than it must is noticed. */
static void read_at_random(const char *method)
{
	struct backup_file f = {.name = "it", .fd = memfd_create("packed", 0)};
	struct buf all = BUF_INIT, b = BUF_INIT;
	struct compression *c;
	unsigned seed = 1;

	CHECK_OK(compression__begin(method, &c, &why));
	for (int frame = 0; frame < 60; frame++) {
		buf_reset(&b);
		buf_add_zeros(&b, frame == 30 ? 5 << 20 : frame ? 1 + rand_r(&seed) % 300000 : 1000);
		for (size_t i = 0; i < b.len; i += frame % 7 == 1 ? 1 : 997)
			b.data[i] = (uint8_t)rand_r(&seed);
		buf_add_slice(&all, buf_slice(&b));
		CHECK_TRUE(compression__pack(c, &b));
		append(f.fd, &b);
	}
	CHECK_INT_EQ(pwrite(f.fd, "bad", 3, 0), 3);
	CHECK_OK(compression__open(&f, &why));
	CHECK_TRUE(compression__can_seek(f.frames));
	CHECK_INT_EQ(compression__size(f.frames), all.len);
	for (int i = 0; i < 100; i++) {
		size_t at = 1000 + (i ? rand_r(&seed) % (all.len - 201000) : 0);

		CHECK_OK(backup__read(&f, at, 200000, &b, &why));
		CHECK_TRUE(memcmp(b.data, all.data + at, b.len) == 0);
	}
	CHECK_INT_EQ(backup__read(&f, all.len - 1, 2, &b, &why), ERR_CORRUPT);
	CHECK_TRUE(!compression__met_damage(f.frames));
	CHECK_OK(backup__read(&f, 999, 1, &b, &why));
	CHECK_TRUE(compression__met_damage(f.frames));
	compression__free(f.frames);
	compression__free(c);
	buf_release(&all);
	buf_release(&b);
	close(f.fd);
}

static void a_reader_seeks_by_the_locators(void)
{
	read_at_random("gzip");
	read_at_random("zstd");
}

static const struct check_test tests[] = {
	CHECK_TEST(decompression_goes_on_behind_damage),
	CHECK_TEST(the_first_frame_is_decompressed_once),
	CHECK_TEST(a_file_does_not_pass_for_a_locator),
	CHECK_TEST(a_file_does_not_pass_for_the_end),
	CHECK_TEST(no_locator_hides_the_start),
	CHECK_TEST(an_archive_that_is_cut_short_keeps_its_locators),
	CHECK_TEST(a_reader_seeks_by_the_locators),
};
CHECK_MAIN(tests)
