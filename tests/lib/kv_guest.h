/* Callers with keys of their own, and an admin's steps, for the nodes of kv_fixture.h. On a fiber. */
#ifndef PAXFS_TESTS_LIB_KV_GUEST_H
#define PAXFS_TESTS_LIB_KV_GUEST_H

#include "kv/access/token.h"
#include "kv/roster/access_call.h"
#include "tests/lib/kv_fixture.h"

struct guest {
	struct kvf *f;
	struct net_public key;
	struct net_guard guard;
	struct kv_transport *transport;
};

void guest_open(struct guest *g, struct kvf *f, const struct net_secret *signer); /* or NULL */
void guest_open_node(struct guest *g, struct kvf *f, uint32_t id); /* with that node's file `key` */
void guest_close(struct guest *g);
struct kv_steer_route guest_route(struct guest *g, uint32_t id); /* by new connections */
int guest_role(struct guest *g, uint32_t id);			 /* enum kv_role, or an error */

struct kv_steer_route kvf_route(struct kvf *f); /* the fixture's own, to node 1 */
int kvf_steer(struct kvf *f, const struct kv_steer *q);
/* Asks for @op on one pass, and waits until all running nodes have stored it. Sets pass->number. */
int kvf_access(struct kvf *f, enum kv_access_op op, struct kv_pass *pass);
int kvf_shut(struct kvf *f); /* writes the closed door into the roster */
int kvf_create(struct kvf *f, uint32_t replicas); /* init, finish and, unless it stays open, shut */
void kvf_offer(struct kvf *f, struct kv_pass *pass, struct kv_token *out);
uint64_t kvf_refused(struct kvf *f, uint32_t id, enum kv_refusal why);
unsigned kvf_logged(struct kvf *f, uint32_t id, const char *text); /* lines that have it */
bool kvf_wait_logged(struct kvf *f, uint32_t id, const char *text);

/* A blocking socket of @uid to node @id, by TCP or by its shortcut. Only root can be another user. */
int kvf_socket(struct kvf *f, uint32_t id, bool tcp, uid_t uid);
int kvf_socket_call(int fd, uint8_t type, struct slice body, struct buf *envelope); /* ERR_CLOSED */

#endif
