/* The text of a key file: a user's, or the file `key` of a data directory (README.md). Pure. */
#ifndef PAXFS_KV_KEYFILE_H
#define PAXFS_KV_KEYFILE_H

#include "net/key.h"

#define KV_ENDPOINTS_SIZE 2048u /* NUL included */
#define KV_KEYFILE_SIZE	  (KV_ENDPOINTS_SIZE + 512u)

struct kv_keyfile {			   /* each part may be missing */
	struct net_secret *key;		   /* owned */
	struct net_public cluster;	   /* pinned */
	char endpoints[KV_ENDPOINTS_SIZE]; /* of that cluster, comma-separated */
	struct net_secret *cluster_secret; /* owned; of a node: it signs `key` */
	struct net_public creator;	   /* of a node: the key that enrolled it */

	/* of a node, while the cluster's key rotates */
	struct net_secret *next_secret; /* owned; it signs `key`, too */
	struct net_public next;		/* its public half */
	uint32_t next_number;		/* of the run that gave it; 0: it is in force for good */
};

/* The cluster's key as far as the file knows; a roster may know better. */
const struct net_public *kv_keyfile_cluster(const struct kv_keyfile *k);
const struct net_secret *kv_keyfile_secret_of(const struct kv_keyfile *k,
					      const struct net_public *cluster); /* or NULL */

/* Returns the length of the text, which also gets a NUL. The caller wipes it after use. */
size_t kv_keyfile_format(const struct kv_keyfile *k, char out[KV_KEYFILE_SIZE]);
int kv_keyfile_parse(struct slice text, struct kv_keyfile *out); /* ERR_CORRUPT */
void kv_keyfile_release(struct kv_keyfile *k);			 /* takes a zeroed one */

/* Shared with token.c. */
char *kv__hex_put(char *out, const uint8_t *bytes, size_t count); /* returns the end; no NUL */
bool kv__hex_get(struct slice text, uint8_t *out, size_t count);
struct net_secret *kv__secret_get(struct slice hex); /* or NULL */
bool kv__word_get(struct slice text, char *out, size_t size); /* printable, without spaces */

#endif
