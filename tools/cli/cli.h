/* What the subcommands of `paxfs` share: exit codes, options, a fiber to run in, a client. */
#ifndef PAXFS_TOOLS_CLI_CLI_H
#define PAXFS_TOOLS_CLI_CLI_H

#include "base/parse.h"
#include "fs/fs.h"
#include "kv/access/access.h"
#include "kv/kv.h"
#include "net/loop.h"
#include "serve/serve_client.h"
#include "tools/keys/keyring.h"
#include "tools/ask/reach.h"

enum cli_exit {
	CLI_OK = 0,
	CLI_FAILED = 1,
	CLI_USAGE = 2,
	CLI_UNREACHABLE = 3,
};

struct cli_command {
	const char *name;
	int (*main)(int argc, char **argv);
	const char *summary;
};

/* "paxfs: " + text on stderr. Returns @code. */
int cli_error(int code, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

/* The exit code that goes with an error of base/err.h. */
int cli_exit_code(int err);

/* Prints "paxfs NAME: text; see paxfs NAME --help" and returns CLI_USAGE. */
int cli_usage(const char *command, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

int cli_confirm(const char *question); /* CLI_OK if the user types "yes"; else it says so */

/* The one line for a word that the command does not take. Returns CLI_USAGE. */
int cli_unexpected(const char *command, const char *word);

/* The one line for a value that is no list of @what. Returns CLI_USAGE. */
int cli_bad_list(const char *command, const char *name, const char *text, const char *what);

/* An id, or a field of a file: digits alone, within [min, max]. false if not. */
bool cli_parse_u64(const char *s, uint64_t min, uint64_t max, uint64_t *out);

/* Options that every client command takes. */
struct cli_client_options {
	const char *endpoints; /* borrowed; NULL: $PAXFS_ENDPOINTS, or the local store's */
	uint64_t timeout_ns;
	bool noatime; /* the command would write access times as it ends, even in an outage */
	bool timeout_given;
	bool uses_live_files;  /* so the command is refused in a transaction on that store */
	uint64_t max_stale_ns; /* of kv_client_allow_stale */
	const char *key_file; /* as for keyring_open() */
	bool as_node;	      /* use the key of a node that is a service of this machine */
	bool as_node_if_keyless; /* the same, for root without a credential of that node's store */
	bool has_runner;      /* the store is local, and this user runs it: */
	uint32_t runner;
	bool json;
	bool finishes;	 /* a signal ends its work early, but it has something to put right yet */
	int interrupted; /* its exit status after a signal; 0: the signal's own */
};
#define CLI_TIMEOUT_NS (10 * NS_PER_S) /* the default of --timeout */

/* What a command's fiber has. */
struct cli_session {
	struct loop *loop;
	struct kv_transport *transport;
	struct kv_client *client; /* NULL with CLI_NO_CLIENT */
	struct fs *fs;		  /* with CLI_FS */
	struct fs_backend backend;
	struct serve_client files; /* of kv_call(), without `fs` */
	const char *at;		   /* the snapshot that kv_call() reads; NULL: the live tree */
	char *endpoints; /* numeric; owned */
	bool local;	 /* they are those of the store in CLI_LOCAL_DATA */
	struct kv_memory *memory; /* or NULL */
	struct keyring *keyring;
	bool told_refusal;
	enum kv_role role;	  /* these two: once `client` is open */
	enum kv_door door;
	const struct cli_client_options *options;
};
struct reach_way cli_way(const struct cli_session *s);
struct kv_client_config cli_client_config(const struct cli_session *s);

/* KEYS: FS, but CLIENT for a user. ADMIN: CLIENT, for calls that the store grants to admins.
 * ANY_ROLE: CLIENT, also for a user. */
enum cli_need { CLI_NO_CLIENT, CLI_CLIENT, CLI_FS, CLI_KEYS, CLI_ADMIN, CLI_ANY_ROLE };

#define CLI_SILENCE_NS (2 * NS_PER_S) /* somebody at a terminal is told then what is waited for */

/* Runs fn in a fiber with what it needs connected; returns the exit code. SIGINT and SIGTERM interrupt
 * it (interrupt.h). At a terminal it says what it waits for, when that is the store. */
int cli_run(const struct cli_client_options *o, enum cli_need need,
	    int (*fn)(struct cli_session *s, void *ctx), void *ctx);

int cli_connect(struct cli_session *s, enum cli_need need); /* later, after CLI_NO_CLIENT */
int cli_open_fs(struct cli_session *s);			    /* later, after CLI_CLIENT */
int cli_flush(int code); /* standard output; returns @code, or CLI_FAILED */
void cli_volume_lost(const char *path); /* for fs_options */

/* The one line for @err: @m, or after a refusal what to type. Returns the exit code. */
int cli_failure(struct cli_session *s, int err, const struct msg *m);
int cli_lacks_role(const struct cli_session *s, const char *needed);

/* The one line for an error that the store gave about @what (a key, a path, a command; may be NULL).
 * When it was not reached in time: how many nodes answer, and for which groups, which takes up to a few
 * seconds more. From a fiber. Returns the exit code. */
int cli_store_error(struct cli_session *s, const char *what, int err);

/* CLI_OK: all groups of the store serve. Else it has told why not. From a fiber. */
int cli_store_trouble(struct cli_session *s);

/* The one line for an error of reach_ask(), with its message. Returns the exit code. */
int cli_reach_error(struct cli_session *s, int err, const struct msg *m);

/* Resolves each item of a list to numeric addresses. A name that does not resolve is
 * left out, with a line on stderr. ERR_NOT_FOUND: none is left; ERR_INVAL: one is no address at
 * all. *out is owned. */
int cli_resolve(const char *list, char **out, struct msg *m);
char *cli_resolve_list(const char *list, struct msg *m); /* the same; NULL with a message */

/* The endpoints file of a local store ("DATA/endpoints"), or NULL. Owned. */
char *cli_local_endpoints(const char *data);

/* Reads a whole file or "-" (stdin), at most @max bytes. 0, ERR_TOO_BIG, ERR_INTERRUPTED (a signal came
 * while it waited), ERR_NOT_FOUND, ERR_IO ... */
int cli_read_file(const char *path, size_t max, struct buf *out);

#define CLI_LOCAL_DATA "run/data"

#endif
