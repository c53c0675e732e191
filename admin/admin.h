/* What the procedures of an admin share: their view of the world, and changes of the credentials.
 * All functions that call nodes block their fiber. After an error, @m says why. */
#ifndef PAXFS_ADMIN_ADMIN_H
#define PAXFS_ADMIN_ADMIN_H

#include "kv/ask.h"
#include "kv/client/trust.h"
#include "kv/roster/access_call.h"

#define ADMIN_ANSWER_NS NS_PER_S /* for one node's answer */

struct admin_self {
	struct net_public key;
	char name[KV_ACCESS_NAME_SIZE];
	bool is_node; /* the key is an enrolled node's */
};

struct admin;

struct admin_host { /* what the program supplies */
	/* Who runs the procedure. Makes a key if there is none. */
	int (*identify)(struct admin *a, struct admin_self *out, struct msg *m);
	/* From now on the transport trusts @cluster alone, and so do later runs. */
	int (*pin)(struct admin *a, const struct net_public *cluster, struct msg *m);
	bool (*make_cluster_id)(struct admin *a, uint8_t out[KV_CLUSTER_ID_SIZE]);

	/* The others may be NULL. */

	/* The newest layout of any node. @out stays as it is if there is none. */
	void (*find_layout)(struct admin *a, const char *endpoints, struct kv_layout *out);
	/* May replace @m by the names of the nodes that do not answer. */
	void (*explain_timeout)(struct admin *a, const char *endpoints, struct msg *m);
	/* These nodes are about to become a cluster: what is remembered of them is wrong. */
	void (*on_new_cluster)(struct admin *a, const char *endpoints);
	/* A wait begins. @why says at any time what for, until a call with NULL ends the wait. */
	void (*on_wait)(struct admin *a, uint64_t timeout_ns, const struct msg *why);
};

struct admin { /* all borrowed */
	const struct admin_host *host;
	struct kv_transport *transport;
	struct kv_trust *trust; /* the transport's; only enrolment needs it */
	struct env *env;
	struct fiber_sched *fibers;
	uint64_t timeout_ns; /* for enrolment, and for each change; 0: none */
};

struct admin_outcome { /* of a change; the caller releases the roster after success */
	struct kv_roster roster;
	bool confirmed[NODES_MAX]; /* by id: it has the roster on disk, or has left */
};

/* Changes the credentials, then confirms. Errors as of kv_access_call(). */
int admin_change(struct admin *a, const char *addresses, const struct kv_access_request *q,
		 struct admin_outcome *out, struct msg *m);
/* Waits a moment for each node to have @r on disk. */
void admin_confirm(struct admin *a, const struct kv_roster *r, bool confirmed[NODES_MAX]);

struct kv_steer_route admin_route(const struct admin *a, const char *addresses);
/* Of all its nodes but the node @except, which may be 0. The caller frees the list. */
char *admin_addresses(const struct kv_roster *r, uint32_t except);
struct kv_pass *admin_add_pass(struct kv_access *to, const struct kv_pass *p);
bool admin_is_unreachable(int err);

void admin__wait(struct admin *a, uint64_t timeout_ns, const struct msg *why);

#endif
