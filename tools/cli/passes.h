/* Changing who may use a store: what `create`, `access` and `local grow` share (access.md). All
 * from a fiber. They return exit codes, and have told any failure. */
#ifndef PAXFS_TOOLS_CLI_PASSES_H
#define PAXFS_TOOLS_CLI_PASSES_H

#include "admin/enrol.h"
#include "kv/access/token.h"
#include "tools/cli/cli_admin.h"
#include "tools/output/json_out.h"

/* Gives @o, which may be NULL, the list `volumes` of a tenant. Returns them as printable text. */
struct msg passes_put_volumes(json_t *o, const struct kv_pass *p);
json_t *passes_key_json(const struct net_public *k); /* null for none */

/* Waits a moment for each node to have @r on disk. Names those that do not, also as "unconfirmed" in
 * @result, unless that is NULL. */
void passes_confirm(struct cli_session *s, const struct kv_roster *r, json_t *result);
int passes_change(struct cli_session *s, const char *addresses, const struct kv_access_request *q,
		  json_t *result); /* confirms, too */
/* The same, for a request about the one @pass. */
int passes_change_one(struct cli_session *s, const char *addresses, struct kv_access_request q,
		      const struct kv_pass *pass);
void passes_tell_unconfirmed(const struct kv_roster *r, const bool confirmed[NODES_MAX], json_t *result);
/* The same, and the keys of cluster and nodes. */
void passes_tell_closed(const struct cli_session *s, const struct enrolment *e,
			const struct admin_outcome *o, json_t *result);

/* Without @secret, the token only pins: its secret is zeros. The caller wipes @out. */
void passes_token(const struct cli_session *s, const struct kv_roster *r, struct net_secret *secret,
		  char out[KV_TOKEN_SIZE]);
/* As many addresses of nodes as fit, then the host names by which @s has reached the store. */
void passes_endpoints(const struct cli_session *s, const struct kv_roster *r,
		      char out[KV_ENDPOINTS_SIZE]);
int passes_write_secret(const char *path, char *text); /* a new file, mode 0600; wipes @text */

/* Reads lines until they make a token; at a terminal, an empty line gives up. The errors of
 * kv_token_parse(), or ERR_IO with errno. */
int passes_read_token(int fd, struct kv_token *out);

#endif
