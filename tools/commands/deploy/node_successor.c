#include "tools/commands/deploy/node_successor.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "admin/admin.h"
#include "base/err.h"
#include "base/file.h"
#include "base/logger.h"
#include "base/mem.h"
#include "kv/datadir/datadir.h"
#include "tools/cli/caller.h"
#include "tools/cli/passes.h"
#include "tools/cli/steering.h"
#include "tools/commands/deploy/node_data.h"
#include "tools/local/local.h"

/* ---- the store ---- */

/* The node may have led a group until a moment ago. */
static int look_for_leaders(struct steering *s, struct msg *text)
{
	const struct census *c = s->census;

	for (uint32_t group = 0; group < c->roster.group_count; group++) {
		if (kv_survey_leader(&c->survey, &c->roster, group))
			continue;
		msg_add(text, "group %u does not work without this node: start the others", group);
		return steering_is_late(s) ? CLI_FAILED : STEERING_GO_ON;
	}
	return CLI_OK;
}

static int ask_store(struct steering *s)
{
	char token[KV_TOKEN_SIZE] = "", join[KV_ENDPOINTS_SIZE];
	struct msg m = {""};
	int rc = steering_await(s, look_for_leaders);

	if (rc == CLI_OK && !census_has(s->census, KV_FEATURE_ROSTER))
		rc = cli_error(CLI_FAILED, "%s", err_text(ERR_LEVEL));
	if (rc == CLI_OK && s->census->roster.access.door == KV_DOOR_CLOSED)
		rc = steering_offer_node(s, "successor", token);
	if (rc == CLI_OK)
		passes_endpoints(s->session, &s->census->roster, join);
	if (rc == CLI_OK && datadir_replace_begin(s->ctx, join, token, &m) != 0)
		rc = cli_error(CLI_FAILED, "%s", m.text);
	explicit_bzero(token, sizeof(token));
	return rc;
}

/* Any of the files may be the damaged one. The caller owns the list. */
static char *known_peers(const struct datadir *d, const char *join)
{
	struct kv_layout birth = {0};
	struct kv_roster r = {0};
	struct buf b = BUF_INIT;
	char *peers;

	if (datadir_read(d, DATADIR_ROSTER, &b, NULL) == 0 ||
	    datadir_read(d, DATADIR_ROSTER_COPY, &b, NULL) == 0)
		(void)kv_roster_decode(buf_slice(&b), &r);
	else if (!join && datadir_read(d, DATADIR_CLUSTER, &b, NULL) == 0 &&
		 kv_layout_decode(buf_slice(&b), &birth) == 0)
		kv_roster_of_birth(&r, &birth);
	peers = r.node_count > 0 ? admin_addresses(&r, d->node) : mem_must_strdup(join ? join : "");
	kv_roster_release(&r);
	kv_layout_release(&birth);
	buf_release(&b);
	return peers;
}

static int get_admission(struct datadir *d, const char *join)
{
	char *peers = known_peers(d, join);
	char *key = file_exists(d->path, DATADIR_KEY) ? datadir_path(d, DATADIR_KEY) : NULL;
	struct steering s = {
		.options = {.endpoints = peers, .key_file = key, .timeout_ns = CLI_TIMEOUT_NS},
		.run = ask_store,
		.ctx = d};
	int rc;

	if (file_exists(d->path, DATADIR_REPLACED))
		rc = cli_error(CLI_FAILED,
			       "%s/%s holds an earlier node: remove it once "
			       "`paxfs scrub --wait` finds the other nodes' copies sound",
			       d->path, DATADIR_REPLACED);
	else if (!peers[0])
		rc = cli_error(CLI_FAILED, "%s knows no other node: give --join", d->path);
	else
		rc = steering_run(&s);
	mem_free(peers);
	mem_free(key);
	if (rc == CLI_OK)
		return rc;
	return cli_error(
		CLI_FAILED,
		"the node is not replaced; while it is damaged, each start tries again until you "
		"remove %s/%s",
		d->path, DATADIR_ORDER);
}

/* ---- the directory ---- */

static int replace(struct datadir *d, const char *join)
{
	struct msg m = {""};

	if (datadir_lock(d, &m) != 0)
		return cli_error(CLI_FAILED, "%s", m.text);
	if (datadir_state(d->path) != DATADIR_IS_BEING_REPLACED && get_admission(d, join) != CLI_OK)
		return CLI_FAILED;
	if (datadir_replace_finish(d, &m) != 0)
		return cli_error(CLI_FAILED, "%s", m.text);
	log_warn("joining as a new node; remove %s/%s once `paxfs scrub --wait` finds the other nodes' "
		 "copies sound", d->path, DATADIR_REPLACED);
	return CLI_OK;
}

static int read_admission(const struct datadir *d, struct kv_node_config *cfg,
			  struct node_successor *s)
{
	size_t join_len = sizeof(s->join) - 1, len = KV_TOKEN_SIZE;
	char token[KV_TOKEN_SIZE];
	struct msg m = {""};

	if (datadir_read_secret(d, DATADIR_REJOIN, s->join, &join_len, &m) != 0)
		return cli_error(CLI_FAILED, "%s", m.text);
	cfg->join = s->join;
	if (datadir_read_secret(d, DATADIR_REPLACED_TOKEN, token, &len, NULL) == 0 &&
	    kv_token_parse(slice_of(token, len), &s->token) == 0)
		cfg->token = &s->token;
	explicit_bzero(token, sizeof(token));
	return CLI_OK;
}

/* A token for a node that has lost only its key. It serves one start. */
static void take_token(const struct datadir *d, struct kv_node_config *cfg, struct kv_token *token)
{
	int fd = openat(d->fd, DATADIR_TOKEN, O_RDONLY | O_CLOEXEC);

	if (fd < 0)
		return;
	if (passes_read_token(fd, token) == 0) {
		cfg->token = token;
		cfg->join = token->endpoints;
		(void)unlinkat(d->fd, DATADIR_TOKEN, 0);
	}
	close(fd);
}

static int prepare(struct kv_node_config *cfg, bool is_damaged, struct node_successor *out)
{
	enum datadir_state state = datadir_state(cfg->dir);
	struct datadir d;
	int rc = CLI_OK;

	(void)datadir_inspect(cfg->dir, &d, NULL); /* its identity may be lost */
	if (is_damaged || state == DATADIR_IS_BEING_REPLACED ||
	    (state == DATADIR_IS_FENCED && file_exists(d.path, DATADIR_ORDER)))
		rc = replace(&d, cfg->join);
	out->exists = file_exists(d.path, DATADIR_REJOIN);
	if (out->exists)
		cfg->id = 0;
	if (datadir_state(d.path) >= DATADIR_IS_MEMBER)
		take_token(&d, cfg, &out->token);
	else if (rc == CLI_OK && out->exists)
		rc = read_admission(&d, cfg, out);
	datadir_close(&d);
	return rc;
}

int node_successor_prepare(struct kv_node_config *cfg, struct node_successor *out)
{
	return prepare(cfg, false, out);
}

bool node_successor_follows(struct kv_node_config *cfg, int start_err, struct node_successor *out)
{
	char *order = mem_must_printf("%s/%s", cfg->dir, DATADIR_ORDER);
	bool follows = false;

	if (start_err == ERR_CORRUPT || start_err == ERR_AMNESIA)
		follows = access(order, F_OK) == 0 && prepare(cfg, true, out) == CLI_OK;
	else if (start_err != ERR_LOCKED && start_err != ERR_CONDITION && unlink(order) == 0)
		log_warn("removed %s: this start has found no damage that needs a new node", order);
	mem_free(order);
	return follows;
}

int node_successor_advise(const char *dir, enum kv_node_failure failure, const char *why)
{
	char full[PATH_MAX], *quoted = caller_quoted(realpath(dir, full) ? full : dir);

	if (failure == KV_FAILED_REPLACEABLE)
		(void)cli_error(CLI_FAILED,
				"%s" LOCAL_REPLACE_IT "run `touch %s/%s`, and its next start joins as a "
				"new node", why, quoted, DATADIR_ORDER);
	else if (failure == KV_FAILED_KEYLESS)
		(void)cli_error(CLI_FAILED,
				"%s; or run `paxfs access grant node key-%lld >%s/%s` as an admin, and "
				"its next start gets a new key",
				why, (long long)time(NULL), quoted, DATADIR_TOKEN);
	else
		(void)cli_error(CLI_FAILED, "%s", why);
	mem_free(quoted);
	return CLI_FAILED;
}
