/* The text of a token: one word, with a checksum against slips in copying (README.md). Pure. */
#ifndef PAXFS_KV_TOKEN_H
#define PAXFS_KV_TOKEN_H

#include "kv/access/keyfile.h"

#define KV_TOKEN_SIZE (KV_ENDPOINTS_SIZE + 256u)

struct kv_token {
	struct net_public cluster;
	struct net_secret *secret;	   /* owned */
	char endpoints[KV_ENDPOINTS_SIZE]; /* comma-separated; not empty */
};

/* Returns the length of the text, which gets a NUL and no newline. The caller wipes it after use. */
size_t kv_token_format(const struct kv_token *t, char out[KV_TOKEN_SIZE]);
/* Skips all but visible ASCII, wherever it stands: blanks, line ends, a byte order mark, the zeros of
 * UTF-16. ERR_NOT_FOUND: there is nothing else. ERR_INVAL. */
int kv_token_parse(struct slice text, struct kv_token *out);
void kv_token_release(struct kv_token *t); /* takes a zeroed one */

#endif
