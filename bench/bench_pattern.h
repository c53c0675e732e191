/* File contents that follow from a number, so that a check needs no second copy. */
#ifndef PAXFS_BENCH_BENCH_PATTERN_H
#define PAXFS_BENCH_BENCH_PATTERN_H

#include <err.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define PATTERN_WORDS (128u * 1024u)
#define PATTERN_PIECE (PATTERN_WORDS * sizeof(uint64_t))

static inline uint64_t pattern_mix(uint64_t x)
{
	x *= 0x9e3779b97f4a7c15ull;
	x = (x ^ x >> 32) * 0xd6e8feb86659fd93ull;
	return x ^ x >> 29;
}

/* Up to PATTERN_PIECE bytes that do not compress, valid until the next call. @offset is a multiple
 * of 8. */
static inline const void *pattern(uint64_t seed, size_t offset, size_t len)
{
	static alignas(4096) uint64_t words[PATTERN_WORDS];
	uint64_t first = pattern_mix(seed + 1) + offset / 8;

	for (size_t i = 0; i * 8 < len; i++)
		words[i] = pattern_mix(first + i);
	return words;
}

static inline size_t pattern_piece(size_t left)
{
	return left < PATTERN_PIECE ? left : PATTERN_PIECE;
}

/* Ends the program unless the next @size bytes of @in are the pattern. */
static inline void pattern_expect(FILE *in, const char *name, uint64_t seed, size_t size)
{
	static char data[PATTERN_PIECE];

	for (size_t at = 0; at < size; at += PATTERN_PIECE) {
		size_t len = pattern_piece(size - at);

		if (fread(data, 1, len, in) != len)
			errx(1, "%s %s", name, ferror(in) ? "cannot be read" : "is too short");
		if (memcmp(data, pattern(seed, at, len), len) != 0)
			errx(1, "%s has wrong bytes in its MiB %zu", name, at / PATTERN_PIECE);
	}
}

static inline void pattern_expect_file(const char *path, uint64_t seed, size_t size)
{
	FILE *in = fopen(path, "re");

	if (!in)
		err(1, "%s", path);
	pattern_expect(in, path, seed, size);
	if (fgetc(in) != EOF)
		errx(1, "%s is too long", path);
	fclose(in);
}

static inline unsigned pattern_number(const char *text)
{
	char *end;
	unsigned long n = strtoul(text, &end, 10);

	if (*end || end == text || n > UINT32_MAX)
		errx(2, "not a whole number: %s", text);
	return (unsigned)n;
}

#endif
