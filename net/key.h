/* Ed25519 keys and other secrets, wiped when freed. With its first secret a process becomes undumpable:
 * it leaves no core file, and only root may trace it or read its /proc/PID/{exe,fd,cwd,environ}. */
#ifndef PAXFS_NET_KEY_H
#define PAXFS_NET_KEY_H

#include "base/slice.h"

#define NET_KEY_SIZE	  32u
#define NET_KEY_TEXT_SIZE 52u /* "ed25519:", 43 characters of base64url, NUL */

struct net_public { /* zeros: none */
	uint8_t bytes[NET_KEY_SIZE];
};
bool net_public_is_set(const struct net_public *k);
bool net_public_same(const struct net_public *a, const struct net_public *b); /* false for none */
void net_public_format(const struct net_public *k, char out[NET_KEY_TEXT_SIZE]); /* its fingerprint */
bool net_public_parse(const char *text, struct net_public *out);

struct net_secret { /* a private key, or the secret of a token */
	uint8_t bytes[NET_KEY_SIZE];
};
/* The caller owns each result. Any thread. */
struct net_secret *net_secret_random(void);
struct net_secret *net_secret_of(const uint8_t bytes[NET_KEY_SIZE]);
void net_secret_free(struct net_secret *s); /* takes NULL */
struct net_public net_secret_public(const struct net_secret *s);
uint64_t net_secret_hash(const struct net_secret *s, struct slice text); /* of HMAC-SHA256 */

#endif
