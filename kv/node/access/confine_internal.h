/* Shared by the files of the judge. A *span* is a key, or a range if its end is not empty. */
#ifndef PAXFS_KV_NODE_ACCESS_CONFINE_INTERNAL_H
#define PAXFS_KV_NODE_ACCESS_CONFINE_INTERNAL_H

#include "kv/node/access/confine.h"
#include "txn/txn.h"

#define NUMBER_END KEY_KIND_AT /* bytes of a key: place and number */

/* What a span belongs to. A writer's request may combine only neighbours in this list, and shared
 * records with nothing. */
enum confine_area {
	AREA_NONE = 0,	/* the tenant may not name it */
	AREA_FILES = 1, /* a writer can keep these locked */
	AREA_HOLDS = 2,
	AREA_MOUNTS = 4,
	AREA_QUEUE = 8,
	AREA_RECORDS = 16, /* renewals and new files everywhere wait for these */
};

struct confine_trial { /* of one frame */
	const struct kv_tenancy *tenancy;
	bool holds;	 /* as for kv_confine_allows */
	uint64_t client; /* of its command; 0: it has none */
	unsigned areas;	 /* that it names */
	struct kv_confine_terms terms;
};

/* ---- confine.c ---- */
bool confine__is_own(const struct kv_tenancy *t, struct slice key, struct slice to);
/* Does the span lie in the root's keys of @kind, or in meta's that begin with @name? */
bool confine__is_shared(uint8_t kind, struct slice key, struct slice to);
bool confine__is_meta(const char *name, struct slice key, struct slice to);

/* ---- confine_writes.c: of a writer; @m is the whole part ---- */
enum confine_area confine__write(struct confine_trial *j, const struct txn_mini *m,
				 const struct txn_mut *u);
bool confine__is_own_exclusive(const struct kv_tenancy *t, struct slice key);

#endif
