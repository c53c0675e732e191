/* The frames and locators of compressed archives. */
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "tests/lib/check.h"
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

/* Random bytes stay as they are in a frame. The second locator expects a frame that has been moved. */
static void plant_locators(const char *method)
{
	struct buf plain = BUF_INIT, packed = BUF_INIT;
	int fd = memfd_create("packed", 0);
	unsigned seed = 1;

	while (plain.len < 100000)
		buf_add_u8(&plain, (uint8_t)rand_r(&seed));
	pack_alone(method, &plain, &packed);
	for (size_t i = 0; i < 2; i++) {
		uint8_t *l = plain.data + 1000 + i * 60000;
		const uint8_t *stored = memmem(packed.data, packed.len, l, 46);

		CHECK_TRUE(stored != NULL);
		memcpy(l, packed.data + packed.len - 46, 16);
		be64_put(l + 16, (uint64_t)(stored - packed.data) + i * 46);
		be32_put(l + 32, crc32c(0, l, 32));
	}
	pack_alone(method, &plain, &packed);
	CHECK_TRUE(memmem(packed.data, packed.len, plain.data + 1000, 46) != NULL);
	append(fd, &packed);
	CHECK_TRUE(unpacks_intact(fd, &packed));
	CHECK_SLICE_EQ(buf_slice(&packed), buf_slice(&plain));
	buf_release(&plain);
	buf_release(&packed);
	close(fd);
}

static void a_file_does_not_pass_for_a_locator(void)
{
	plant_locators("gzip");
	plant_locators("zstd");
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
	CHECK_TEST(a_file_does_not_pass_for_a_locator),
	CHECK_TEST(a_reader_seeks_by_the_locators),
};
CHECK_MAIN(tests)
