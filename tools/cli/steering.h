/* What `nodes`, `groups`, `balance`, `upgrade` and `local grow` share: they take a census, ask the
 * steward for a change, and watch it happen. Functions return exit codes, and have told any failure. */
#ifndef PAXFS_TOOLS_CLI_STEERING_H
#define PAXFS_TOOLS_CLI_STEERING_H

#include "kv/access/token.h"
#include "kv/roster/rescue_wire.h"
#include "kv/roster/steer.h"
#include "tools/ask/census.h"
#include "tools/cli/cli.h"
#include "tools/output/json_out.h"

#define STEERING_GO_ON (-1) /* in place of an exit code */

struct steering {
	struct cli_client_options options;
	struct kv_steer request;
	bool changes; /* the command line has a request */
	bool looks;   /* --dry-run, --check */
	bool waits;   /* --wait */
	bool agreed;  /* --yes */
	int (*run)(struct steering *s);
	void *ctx;

	/* while it runs */
	struct cli_session *session;
	struct census *census;
	uint64_t late_ns; /* --timeout after its start */
	uint64_t unfit_ns; /* since then, the awaited groups of a replaced node fit nowhere; or 0 */
	bool unfit;	   /* the wait has failed for that reason */
};

int steering_run(struct steering *s); /* calls s->run in a fiber */

/* Appends the node ids of "1,2,3" to @ids. False: it is no such list, or there are more than @max. */
bool steering_parse_ids(const char *list, uint32_t max, uint32_t *ids, uint32_t *count);
bool steering_parse_set(const char *list, uint64_t min, struct kv_id_set *out);
int steering_take_dead(const char *command, const char *value, void *to); /* a kv_id_set; or "none" */

/* Before copies are deleted: prints @warning, and asks at a terminal. */
int steering_warn(const struct steering *s, const struct msg *warning);
/* Without --yes, asks at a terminal whether to do the @deed, and fails elsewhere. */
int steering_confirm(const struct steering *s, const char *deed);
/* One request to a node of the roster. It tells nothing, and returns an error of base/err.h. */
int steering_call(const struct steering *s, uint32_t node, uint8_t type, struct slice body,
		  uint64_t wait_ns);
int steering_ask(struct steering *s); /* until the roster has s->request */
#define STEERING_NAME_MAX ((int)KV_ACCESS_NAME_SIZE - 10)
/* Grants a new node's token, under @name with a random suffix. The caller wipes @token. */
int steering_offer_node(struct steering *s, const char *name, char token[KV_TOKEN_SIZE]);
int steering_revoke_offers(struct steering *s, const char *name); /* those that nobody has used */
bool steering_is_machine(const char *word); /* it is a name, and no attempt at a list of ids */
/* Appends the nodes of a machine, as `paxfs nodes -o json` names it, to @ids. Fails if there are
 * none. */
int steering_find_machine(const struct census *c, const char *name, uint32_t max, uint32_t *ids,
			  uint32_t *count);
/* Fails if copies of a group would share a machine without that of @node. @otherwise is advice. */
int steering_check_other_machines(const struct census *c, uint32_t node, const char *otherwise);
/* Is the node known to have a kept copy? If so, @why names it. */
bool steering_has_kept_copy(const struct census *c, uint32_t node, struct msg *why);

/* Refreshes the census until @look returns an exit code. Its @text is the progress, or the failure. */
typedef int steering_look_fn(struct steering *s, struct msg *text);
int steering_await(struct steering *s, steering_look_fn *look);
steering_look_fn steering_look_empty;		 /* until no group needs the node of s->request */
steering_look_fn steering_look_fitting;		 /* until each of its groups fits elsewhere */
bool steering_is_late(const struct steering *s); /* the command has run for longer than --timeout */

/* Prints the outcome: the sentence, or @fields (taken over) with the sentence as "message". */
int steering_tell(const struct steering *s, json_t *fields, const char *fmt, ...)
	__attribute__((format(printf, 3, 4)));
/* Ends a listing: @list (taken over) as @name in JSON, and any lack of copies, with CLI_FAILED. */
int steering_end_list(const struct steering *s, const char *name, json_t *list);
json_t *steering_members_json(const struct kv_members *m); /* sorted */

#endif
