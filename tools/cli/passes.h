/* Changing who may use a store: what `create`, `access` and `local grow` share (access.md). All
 * from a fiber. They return exit codes, and have told any failure. */
#ifndef PAXFS_TOOLS_CLI_PASSES_H
#define PAXFS_TOOLS_CLI_PASSES_H

#include "kv/access/token.h"
#include "kv/roster/access_call.h"
#include "tools/cli/cli.h"
#include "tools/output/json_out.h"

/* ---- passes.c ---- */

struct kv_steer_route passes_route(const struct cli_session *s, const char *addresses);
char *passes_addresses(const struct kv_roster *r); /* of all its nodes; the caller's */
struct kv_pass *passes_add(struct kv_access *a, const struct kv_pass *p);
json_t *passes_key_json(const struct net_public *k); /* null for none */

/* Waits a moment for each node to have @r on disk. Names those that do not, also as "unconfirmed" in
 * @result, unless that is NULL. */
void passes_confirm(struct cli_session *s, const struct kv_roster *r, json_t *result);
int passes_change(struct cli_session *s, const char *addresses, const struct kv_access_request *q,
		  json_t *result); /* confirms, too */

/* Without @secret, the token only pins: its secret is zeros. The caller wipes @out. */
void passes_token(const struct kv_roster *r, struct net_secret *secret, char out[KV_TOKEN_SIZE]);
void passes_endpoints(const struct kv_roster *r, char out[KV_ENDPOINTS_SIZE]); /* as many as fit */
int passes_write_secret(const char *path, char *text); /* a new file, mode 0600; wipes @text */

/* ---- enrol.c ---- */

struct enrolled {
	uint32_t id;
	char address[ADDRESS_SIZE_MAX];
	struct net_public key, cluster;
};

struct enrolment {
	const char *addresses; /* of all nodes */
	const char *expected;  /* their keys, comma-separated; NULL: whichever they have */
	bool blank;	       /* none of them may serve a store that is not closed */

	struct enrolled *nodes; /* by id; the caller frees them, after failures too */
	uint32_t count;
	struct net_public cluster;
};

/* Gives all nodes one cluster key: a new one, or that of an interrupted run. Then the session trusts
 * that key alone. The secret is gone from this process when it returns. */
int enrol_nodes(struct cli_session *s, struct enrolment *e);
int enrol_own_pass(struct cli_session *s, struct kv_access *to); /* adds the caller as an admin */
/* Closes the door with the passes of @with, which stays the caller's. */
int enrol_close(struct cli_session *s, const struct enrolment *e, const struct kv_access *with,
		json_t *result);
void enrol_tell(const struct cli_session *s, const struct enrolment *e, json_t *result); /* the keys */

#endif
