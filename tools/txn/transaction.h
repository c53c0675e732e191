/* One transaction, as the command sees it: its requests, and what it prints about them. */
#ifndef PAXFS_TOOLS_TXN_TRANSACTION_H
#define PAXFS_TOOLS_TXN_TRANSACTION_H

#include <jansson.h>
#include <stdio.h>

#include "tools/output/progress_line.h"
#include "tools/txn/channel.h"

#define TXN_EXIT_UNKNOWN  3
#define TXN_EXIT_OUTPUT	  4  /* committed, but the command's output is lost */
#define TXN_EXIT_CONFLICT 75 /* EX_TEMPFAIL */

struct transaction {
	struct mount_table mounts;
	struct channel channel;
	char *id; /* of the view; owned */
	enum channel_mode mode;
	bool json, quiet, touch;
	uint64_t wait_ns;  /* for the command's descendants; UINT64_MAX: no limit */
	unsigned attempts; /* runs of the command; 0: there is none */
	json_t *conflicts; /* of the last validation or commit */
	json_t *changes;   /* with `json`, after transaction_diff() */
	struct progress_line progress;
	uint64_t asked_ns; /* of the request under way */
	unsigned percent;
	bool committing;
	bool only_read; /* before the last conflict */
};

void transaction_release(struct transaction *t);

/* These return 0, or an error with `channel.why`. */
int transaction_begin(struct transaction *t, bool held, const char *label);
int transaction_touch(struct transaction *t); /* if `touch`, tells the mount; begin does this */
int transaction_ask(struct transaction *t, const char *verb); /* validate, commit or abort */
/* Prints the changes to @to, or with NULL keeps them in `changes`. */
int transaction_diff(struct transaction *t, FILE *to, uint64_t *count);

/* Where the mount could not map the user's groups, `sed -i` cannot give its new file one of them,
 * and says nothing. Warns of such files. ERR_PERM with `channel.why`: a file is open to more users
 * now, because it has lost its group or its ACL. */
int transaction_check_groups(struct transaction *t);

void transaction_put_conflict(const struct transaction *t); /* the first path, on standard error */

/* The last words: why it failed if @err, and with `json` one object, whose "outcome" is @outcome
 * unless @err says more. Returns the exit status: that of a conflict or an unknown outcome, else
 * @status, and 1 for an error if @status is 0. */
int transaction_end(struct transaction *t, int err, const char *outcome, int status);
/* The same after a signal. Dies of it, unless the command has failed with another @status. */
int transaction_interrupted(struct transaction *t, int status);

#endif
