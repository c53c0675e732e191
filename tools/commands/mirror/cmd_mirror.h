/* What the subcommands of `paxfs mirror` share. Functions return exit codes, and tell any failure. */
#ifndef PAXFS_TOOLS_COMMANDS_CMD_MIRROR_H
#define PAXFS_TOOLS_COMMANDS_CMD_MIRROR_H

#include "admin/mirror/mirror.h"
#include "tools/cli/options.h"

struct mirror_args {
	struct cli_client_options o;
	char **words; /* after the subcommand */
	int word_count;
	const char *from, *key_file, *to, *at;
	uint64_t every_ns, keep_ns, rate;
	bool has_keep, has_rate;
	bool once, foreground, is_service, repair, force, yes;
};

/* For cli_run(); @ctx is the mirror_args. */
int mirror_run_status(struct cli_session *s, void *ctx);
int mirror_run_follow(struct cli_session *s, void *ctx);
int mirror_run_verify(struct cli_session *s, void *ctx);
int mirror_run_demote(struct cli_session *s, void *ctx);
int mirror_run_promote(struct cli_session *s, void *ctx);
int mirror_run_keep(struct cli_session *s, void *ctx);
int mirror_run_forget(struct cli_session *s, void *ctx);

/* mirror_fail_back(), with a line on what became of unsent changes. Returns its error. */
int mirror_turn_around(struct mirror *mi, struct msg *m);

/* Fills in and connects @mi, after CLI_NO_CLIENT. The caller closes it, also after a failure. */
int mirror_open(struct cli_session *s, struct mirror *mi);
/* After ERR_CONDITION in *@err, reads the record again. true: the command must decide anew.
 * Else *@err stays, or tells why the read has failed. *@tries begins at 0. */
bool mirror_starts_over(struct mirror *mi, int *err, uint32_t *tries, struct msg *m);

/* The service that follows for the standby @store on this machine. */
int mirror_service_check(const uint8_t store[KV_CLUSTER_ID_SIZE]);
int mirror_service_install(const struct cli_session *s, const uint8_t store[KV_CLUSTER_ID_SIZE]);
int mirror_service_remove(const uint8_t store[KV_CLUSTER_ID_SIZE]); /* CLI_OK if there is none */

#endif
