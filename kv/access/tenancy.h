/* The volumes to which a mount's credential is confined (docs/internals/access.md, "Tenants"). Pure. */
#ifndef PAXFS_KV_ACCESS_TENANCY_H
#define PAXFS_KV_ACCESS_TENANCY_H

#include "base/slice.h"

#define KV_TENANCY_VOLUMES 8u
#define KV_TENANCY_SIZE	   255u /* of all paths, with a byte behind each */

struct kv_tenancy { /* zeros: the whole store */
	uint32_t count;
	bool writes;			    /* else it only reads */
	bool claims;			    /* a writer may mount with cache=fsync */
	uint64_t roots[KV_TENANCY_VOLUMES]; /* inodes; each number names its volume */
	char paths[KV_TENANCY_SIZE];	    /* at the time of the grant, with '\n' between them */
};

/* @path has the form "/a/b". ERR_LIMIT; ERR_INVAL: it has a control character, or @root no volume. */
int kv_tenancy_add(struct kv_tenancy *t, uint64_t root, struct slice path);
struct slice kv_tenancy_path(const struct kv_tenancy *t, uint32_t index);
bool kv_tenancy_has(const struct kv_tenancy *t, uint32_t volume); /* false for 0 */
/* The volume that @path lies in, by its index; or -1. *@rest points behind the volume's names. */
int kv_tenancy_find(const struct kv_tenancy *t, const char *path, const char **rest);
const char *kv_tenancy_text(const struct kv_tenancy *t, char out[KV_TENANCY_SIZE]); /* "/a,/b" */

#endif
