/* What the files that use OpenSSL share: secret.c, badge.c and tls.c. */
#ifndef PAXFS_NET_CRYPTO_H
#define PAXFS_NET_CRYPTO_H

#include <openssl/types.h>

#include "net/guard.h"

/* Ends the process unless @ok: for steps that only a lack of memory or a broken library can fail. */
void crypto_must(bool ok);

EVP_PKEY *secret_pair(const struct net_secret *s); /* starts OpenSSL; the caller owns the result */

SSL_CTX *badge_context(const struct net_badge *b); /* borrowed; any thread */

/* Fills in key and signer from the other end's certificate. False: it holds no Ed25519 key. */
bool badge_read(X509 *certificate, struct net_who *who);

#endif
