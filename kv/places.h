/* A client asks what a place weighs before it adds a file there (fs/names/SPREAD.md). The question
 * takes no lock and disturbs no claim. It is the body of a KV_READ:
 *   KV_WEIGHT_TAG u8 | place be16 -> KV_WEIGHT_TAG u8 | bytes be64
 */
#ifndef PAXFS_KV_PLACES_H
#define PAXFS_KV_PLACES_H

#include <stdint.h>

#define KV_WEIGHT_TAG	       0xc1u /* no value of base/codec.h begins with it */
#define KV_WEIGHT_REQUEST_SIZE 3u
#define KV_WEIGHT_REPLY_SIZE   9u

struct kv_client;

/* The leader's estimate of the bytes in @place. ERR_TIMEOUT after 5 s; else errors as of a read.
 * Blocks the calling fiber. */
int kv_client_weigh(struct kv_client *c, uint16_t place, uint64_t *bytes);

#endif
