/* The part of a scrub that reads the log and the small files (README.md, "Damaged files"). */
#ifndef PAXFS_KV_NODE_FILE_CHECK_H
#define PAXFS_KV_NODE_FILE_CHECK_H

#include <stdint.h>

#include "base/slice.h"

struct kv_caller;
struct kv_node;

void kv__file_check_new(struct kv_node *n);  /* once the node is online */
void kv__file_check_soon(struct kv_node *n); /* the log may have found damage by itself */
/* Answers a KV_SCRUB about files. False: it is about something else. */
bool kv__file_check_request(struct kv_node *n, const struct kv_caller *c, struct slice body);
uint32_t kv__files_damaged(const struct kv_node *n); /* found, and not healed yet */
void kv__file_check_free(struct kv_node *n); /* before the log closes */

#endif
