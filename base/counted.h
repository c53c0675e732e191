/* A buffer with a reference count, so that layers and threads share large bytes instead of copying
 * them. Nobody may change a buffer that has more than one reference. */
#ifndef PAXFS_BASE_COUNTED_H
#define PAXFS_BASE_COUNTED_H

#include "base/buf.h"

#define COUNTED_SHARE_MIN (16u * 1024u) /* bytes: fewer are copied */

struct counted {
	uint32_t refs; /* atomic */
	struct buf buf;
	struct counted_hook *hooks;
};

/* An empty buffer for exactly @cap bytes, with one reference. NULL: no memory. */
struct counted *counted_new(size_t cap);
struct counted *counted_adopt(struct buf *b); /* the same with the memory of @b, which is emptied */
struct counted *counted_ref(struct counted *c);
void counted_unref(struct counted *c); /* takes NULL */
/* The last counted_unref calls @fn, on its thread, while the bytes still exist. Only one thread may
 * add hooks to a buffer. */
void counted_on_free(struct counted *c, void (*fn)(void *ctx), void *ctx);

struct counted_slice { /* zeros: empty */
	struct slice bytes;
	struct counted *memory; /* a reference */
};

/* Fills the empty @s with @bytes. It shares @from (may be NULL) if they lie in it, and the rest of
 * @from is at most an eighth, or @slack bytes. Else it copies them. So a holder that counts only its
 * own bytes still bounds its memory. 0, ERR_NOMEM. */
int counted_slice_keep(struct counted_slice *s, struct slice bytes, struct counted *from,
		       size_t slack);
size_t counted_slice_slack(const struct counted_slice *s); /* the other bytes that it keeps alive */
void counted_slice_release(struct counted_slice *s);

#endif
