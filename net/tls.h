/* One end of TLS 1.3, from bytes to bytes. It knows no socket and no loop. */
#ifndef PAXFS_NET_TLS_H
#define PAXFS_NET_TLS_H

#include "net/guard.h"

#define TLS_HEADER_SIZE	    5u	   /* of a record: type, version u16, length u16 */
#define TLS_RECORD_SIZE_MAX 16384u /* plaintext bytes */
#define TLS_RECORD_OVERHEAD 22u	   /* header, inner type, tag */

struct tls;

typedef int tls_send_fn(void *ctx, struct slice bytes); /* copies them all; 0 or a code */

struct tls *tls_new(const struct net_badge *b, bool is_server, tls_send_fn *send, void *ctx);
void tls_free(struct tls *t);

/* Goes on with the handshake, with bytes from the front of @in. 0: done, and @who is set;
 * ERR_WOULD_BLOCK: it has used @in up and needs more; ERR_UNTRUSTED. Not on a fiber. */
int tls_shake(struct tls *t, struct slice *in, struct net_who *who);

/* Decrypts from the front of @in. Returns the bytes put at @out, 0 when @in is used up, or ERR_PROTO,
 * ERR_CLOSED. */
long tls_read(struct tls *t, struct slice *in, uint8_t *out, size_t size);
bool tls_has_more(const struct tls *t); /* of a record that did not fit into @out */

int tls_write(struct tls *t, struct slice plain); /* 0 or ERR_NOMEM */

void tls_rest(struct tls *t); /* frees 33 KiB of buffers for now, unless a record is half read */

#endif
