/* A command's second connection: the one to the source. Calls that take a @m block the fiber. */
#ifndef PAXFS_TOOLS_COMMANDS_MIRROR_LINK_H
#define PAXFS_TOOLS_COMMANDS_MIRROR_LINK_H

#include "kv/access/token.h"
#include "tools/commands/mirror/cmd_mirror.h"

#define MIRROR_NOTE_SIZE 496u /* NUL included */

struct mirror_notes { /* kv_site.notes: later commands find the source with them. No secret */
	char endpoints[MIRROR_NOTE_SIZE]; /* as typed; "": those of the key file */
	char key_file[MIRROR_NOTE_SIZE];  /* absolute; "": the user's own key */
	uint64_t rate;
	bool has_keep; /* the user has given --keep; 0.6.0 does not note that */
};

void mirror_notes_read(const struct kv_site *s, struct mirror_notes *out);
void mirror_notes_write(const struct mirror_notes *n, struct kv_site *s);
int mirror_notes_take_options(struct mirror_notes *n, const struct mirror_args *a, struct msg *m);

static inline bool mirror_notes_have_source(const struct mirror_notes *n)
{
	return n->endpoints[0] || n->key_file[0];
}

struct mirror_link { /* zeroed: closed */
	struct cli_session session; /* its client is the source's */
	struct cli_client_options options;
};

/* Binds @token to a new key in the user's keyring, and names that key in @n. It can be repeated. */
int mirror_link_redeem(const struct cli_session *own, const struct kv_token *token,
		       struct mirror_notes *n, struct msg *m);
/* The caller closes @l, also after a failure. */
int mirror_link_open(struct mirror_link *l, const struct cli_session *own,
		     const struct mirror_notes *n, struct msg *m);
void mirror_link_explain(const struct mirror_link *l, int err, struct msg *m); /* a refusal */
void mirror_link_save_pin(struct mirror_link *l); /* if the source has rotated its key */
void mirror_link_close(struct mirror_link *l);

#endif
