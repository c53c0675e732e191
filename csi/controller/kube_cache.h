/* A copy of all objects of one kind: listed once in pages, and then watched (README.md). */
#ifndef PAXFS_CSI_CONTROLLER_KUBE_CACHE_H
#define PAXFS_CSI_CONTROLLER_KUBE_CACHE_H

#include "csi/controller/kube_api.h"

struct kube_cache {
	const char *path; /* of the list */
	const char *key;  /* the member that names an object; all else starts as zeros */

	json_t *objects;    /* by their keys */
	struct msg version; /* where the next watch begins; "": it must list */
	bool watches;
	struct kube_stream watch;
	uint64_t forbidden_until_ns; /* the account may only list, so no watch is tried */
};

/* Applies what kube_api_wait() has received, lists if needed, and keeps a watch open. Only this call
 * changes `objects`. After an error they are out of date, or NULL. */
int kube_cache_update(struct kube_cache *c, const struct kube_api *api, struct msg *m);

#endif
