/* `paxfs local`: what its subcommands share. */
#ifndef PAXFS_TOOLS_LOCAL_LOCAL_H
#define PAXFS_TOOLS_LOCAL_LOCAL_H

#include "tools/local/local_store.h"

#define LOCAL_REPLACE_IT "; replace it: " /* `paxfs node` says it; `up` gives other steps after it */

struct local_args {
	uint64_t nodes, groups; /* 0: not given */
	const char *data, *mount;
	const char *mount_options; /* NULL: those of the last run; "": none */
	const char *default_mount; /* of a new store without @mount, or NULL */
	bool mount_optional;	   /* a machine that allows no mount gets the store without one */
	bool json, force, standby;
};

/* Each prints and returns an exit code. */
int local_up(const struct local_args *a);
int local_down(const struct local_args *a);
int local_grow(const struct local_args *a);
int local_chown(const struct local_args *a);

/* One `up`. */
struct local_run {
	struct local_store store;
	char *old_mount, *old_options; /* of the last run, or NULL; owned */
	char *refused_mount;	       /* where the machine allowed no mount, or NULL; owned */
	struct msg refusal;	       /* why */
	bool mounted, interrupted, standby;
	bool spared[NODES_MAX];	       /* by id: the last round of starts found it running */
	uint32_t started[LOCAL_NODES_MAX + 1], started_count; /* ids; 0: the mount */
};
void local_run_release(struct local_run *u);
/* ERR_USAGE for a list that a mount would refuse, or with an option that `up` sets itself. */
int local_check_options(const char *list, struct msg *m);
/* Reads or invents the store at @data. Everything that can be refused is refused here, before
 * anything is written or started. @u is zeroed, and to be released whatever the result. */
int local_prepare(struct local_run *u, const char *data, const struct local_args *a, struct msg *m);
int local_start_nodes(struct local_run *u, struct msg *m); /* those that do not run; an error */
int local_start_all(struct local_run *u, struct msg *m);   /* an exit code; @m may say why */
void local_tell_up(const struct local_run *u, const struct local_args *a);
char *local_make_dir(const char *path, struct msg *m); /* its absolute path, owned; NULL */

bool local_denied(const struct local_store *s); /* another user's processes: not to be stopped */

/* Tells a caller who is not root when the store's top directory is root's, as older versions made
 * it: he cannot write there. */
void local_hint_owner(const struct local_store *s);

#endif
