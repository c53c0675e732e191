#include "mount/cache/mount_hashes.h"

#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/siphash.h"

#define WORDS (MOUNT_COPY_SIZE / sizeof(uint64_t))

void mount__hashes_init(struct mount_hashes *h, uint64_t bytes_max, const uint8_t secret[16])
{
	block_cache_init(&h->blocks, bytes_max);
	memmove(h->secret, secret, sizeof(h->secret));
	for (uint64_t i = 0; i < WORDS; i++)
		h->key[i] = siphash(h->secret, &i, sizeof(i));
}

/* NH (Black et al., "UMAC", CRYPTO 1999) shortens the page, ten times as fast as SipHash would. Two
 * pages collide with a probability of about 2^-63. A CRC would miss changes to pages that hold one.
 */
static uint64_t hash_of(const struct mount_hashes *h, struct slice bytes)
{
	__extension__ unsigned __int128 sum = 0, product;
	uint64_t words[WORDS], hash;

	CHECK(bytes.len <= sizeof(words));
	if (bytes.len > 0)
		memcpy(words, bytes.p, bytes.len);
	memset((uint8_t *)words + bytes.len, 0, sizeof(words) - bytes.len);
	for (size_t i = 0; i < WORDS; i += 2) {
		product = words[i] + h->key[i];
		sum += product * (words[i + 1] + h->key[i + 1]);
	}
	hash = siphash(h->secret, &sum, sizeof(sum));
	return hash ? hash : 1;
}

static uint8_t *place_of(struct mount_hashes *h, uint64_t node, uint64_t page)
{
	size_t len;
	uint8_t *block = block_cache_get(&h->blocks, node, 0, page / MOUNT_HASH_BLOCK, &len);

	return block ? block + page % MOUNT_HASH_BLOCK * MOUNT_HASH_BYTES : NULL;
}

void mount__hash_set(struct mount_hashes *h, uint64_t node, uint64_t page, struct slice bytes)
{
	static const uint8_t unknown[MOUNT_HASH_BLOCK * MOUNT_HASH_BYTES];
	uint8_t *place = place_of(h, node, page);

	if (!place) {
		block_cache_put(&h->blocks, node, 0, page / MOUNT_HASH_BLOCK,
				slice_of(unknown, sizeof(unknown)));
		place = place_of(h, node, page);
	}
	if (place)
		be64_put(place, hash_of(h, bytes));
}

void mount__hash_forget(struct mount_hashes *h, uint64_t node, uint64_t page)
{
	uint8_t *place = place_of(h, node, page);

	if (place)
		be64_put(place, 0);
}

bool mount__hash_matches(struct mount_hashes *h, uint64_t node, uint64_t page, struct slice bytes)
{
	const uint8_t *place = place_of(h, node, page);

	return place && be64_get(place) == hash_of(h, bytes);
}
