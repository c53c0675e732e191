/* A store on this machine: its directory and its description (DATA/local.json). */
#ifndef PAXFS_TOOLS_LOCAL_LOCAL_STORE_H
#define PAXFS_TOOLS_LOCAL_LOCAL_STORE_H

#include "kv/datadir/datadir.h"
#include "tools/cli/cli.h"

#define LOCAL_NODES_MAX 31u

struct local_node {
	uint32_t id;
	char address[ADDRESS_SIZE_MAX]; /* "" until its first start */
	uint16_t metrics_port;		/* on 127.0.0.1; 0: none */
};

struct local_store {
	char *data;	     /* absolute; owned */
	char *mount;	     /* absolute, or NULL; owned */
	char *mount_options; /* never "", or NULL; owned */
	uint32_t groups;
	uint16_t mount_metrics_port;
	uint32_t owner; /* has all rights, as root has */
	bool changed;	/* it has gained or lost nodes */
	bool embedded;	/* then: the first node's process is from before, and still has the mount */
	uint32_t node_count;
	struct local_node nodes[LOCAL_NODES_MAX];
};

/* ERR_NOT_FOUND when there is none at @data. */
int local_store_load(struct local_store *s, const char *data, struct msg *m);
/* Atomic. Writes DATA/endpoints and DATA/targets.json, too. */
int local_store_save(const struct local_store *s, struct msg *m);
void local_store_release(struct local_store *s);

/* Paths, owned by the caller. id 0: the mount's. */
char *local_store_pid_path(const struct local_store *s, uint32_t id);
char *local_store_log_path(const struct local_store *s, uint32_t id);
char *local_store_node_dir(const struct local_store *s, uint32_t id);
char *local_store_token_path(const struct local_store *s, uint32_t id); /* until it has joined */
char *local_store_endpoints(const struct local_store *s);
char *local_store_members(const struct local_store *s); /* those of them that know the cluster */

/* For a client of the store. The result borrows @endpoints. */
struct cli_client_options local_store_options(const struct local_store *s, const char *endpoints);

enum datadir_state local_store_state(const struct local_store *s, uint32_t id);
bool local_store_is_marked(const struct local_store *s);	     /* so `init` is over */
bool local_store_has_lost(const struct local_store *s, uint32_t id); /* that node's directory */
void local_store_change(struct local_store *s);			     /* before nodes come or go */

/* One node and a mount: one process holds both. */
static inline bool local_store_embedded(const struct local_store *s)
{
	return s->mount && (s->changed ? s->embedded : s->node_count == 1);
}

/* The id of the process that has the mount. */
static inline uint32_t local_store_mounter(const struct local_store *s)
{
	return local_store_embedded(s) ? s->nodes[0].id : 0;
}

/* Only one `paxfs local` at a time starts or stops things at @data: waits for another one, and says
 * so. A process that was just started holds the lock too, until it has its pid file. */
int local_store_lock(const char *data);
void local_store_unlock(int lock);

/* With sudo: @path, and with @whole all in it that is root's, goes to who called sudo, provided
 * that it lies in a directory of his. So he can remove it, and start the store without sudo. */
void local_store_give(const char *path, bool whole);

bool local_store_mount_runs(const struct local_store *s); /* the process of the mount, if any */
/* The FUSE connection of the mount, asked for while it is mounted; 0: there is none. */
unsigned local_store_connection(const struct local_store *s);
/* A mount whose process does not end: every call on it fails from now on, and whoever waits in the
 * kernel for an answer of that process goes on. Also when it has been taken off its place already.
 * @abort_fd is from fuse_abort_open() while it was mounted: any mount may get its number later. */
void local_store_abort_mount(const struct local_store *s, unsigned connection, int abort_fd);
/* Takes away what a mount process that died has left at the mount point: until then everything
 * there fails with ENOTCONN. Nothing else is unmounted. */
void local_store_drop_dead_mount(const struct local_store *s);

#endif
