/* Borrowed bytes: a pointer and a length. Owns nothing. */
#ifndef PAXFS_BASE_SLICE_H
#define PAXFS_BASE_SLICE_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* With this, UBSan reports an index that leaves a slice or a buffer, even inside a larger block.
 * Set the count before you use the pointer, and step back only from a pointer to the whole.
 *
 * Other builds go without it, because GCC 16.2 evaluates f() twice in f().p, f()->s.p and s[i++].p,
 * and keeps each slice in memory instead of registers. So give such an expression no side effect.
 * clang 22 accepts only a count that is declared before its pointer. */
#define COUNTED_BY(count)
#if defined(__has_feature) && !defined(__clang__)
#if __has_feature(undefined_behavior_sanitizer)
#undef COUNTED_BY
#define COUNTED_BY(count) __attribute__((counted_by(count)))
#endif
#endif

struct slice {
	const uint8_t *p COUNTED_BY(len); /* may be NULL when len is 0 */
	size_t len;
};

static inline struct slice slice_of(const void *p, size_t len)
{
	return (struct slice){.p = p, .len = len};
}

static inline struct slice slice_str(const char *s)
{
	return (struct slice){.p = (const uint8_t *)s, .len = strlen(s)};
}

/* Byte order: a prefix sorts before what it is a prefix of. */
static inline int slice_cmp(struct slice a, struct slice b)
{
	size_t n = a.len < b.len ? a.len : b.len;
	int c = n ? memcmp(a.p, b.p, n) : 0;

	if (c != 0)
		return c;
	return a.len < b.len ? -1 : a.len > b.len;
}

static inline bool slice_eq(struct slice a, struct slice b)
{
	return a.len == b.len && (a.len == 0 || memcmp(a.p, b.p, a.len) == 0);
}

static inline bool slice_has_prefix(struct slice s, struct slice prefix)
{
	return s.len >= prefix.len && (prefix.len == 0 || memcmp(s.p, prefix.p, prefix.len) == 0);
}

#endif
