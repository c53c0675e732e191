/* A buffer with a reference count, so that layers and threads share large bytes instead of copying
 * them. Nobody may change a buffer that has more than one reference. */
#ifndef PAXFS_BASE_COUNTED_H
#define PAXFS_BASE_COUNTED_H

#include "base/buf.h"

#define COUNTED_SHARE_MIN (16u * 1024u) /* bytes: fewer are copied */

struct counted {
	uint32_t refs; /* atomic */
	struct buf buf;
};

/* An empty buffer for exactly @cap bytes, with one reference. NULL: no memory. */
struct counted *counted_new(size_t cap);
struct counted *counted_adopt(struct buf *b); /* the same with the memory of @b, which is emptied */
struct counted *counted_ref(struct counted *c);
void counted_unref(struct counted *c); /* takes NULL */

/* A new reference to @c, if @bytes lie in it and fill seven eighths of it. So a holder that counts
 * only its bytes still bounds its memory. Else NULL, also without @c: the caller must copy. */
struct counted *counted_share(struct counted *c, struct slice bytes);

struct counted_slice { /* zeros: empty */
	struct slice bytes;
	struct counted *memory; /* a reference */
};

/* Fills the empty @s with @bytes: shared with @from (may be NULL), or copied. 0, ERR_NOMEM. */
int counted_slice_keep(struct counted_slice *s, struct slice bytes, struct counted *from);
void counted_slice_release(struct counted_slice *s);

#endif
