/* `paxfs leave`: the opposite of `join`. README.md has its steps. */
#include <errno.h>
#include <fcntl.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <unistd.h>

#include "admin/admin.h"
#include "base/err.h"
#include "base/file.h"
#include "base/mem.h"
#include "kv/datadir/block_dir.h"
#include "kv/node/node.h"
#include "tools/ask/interrupt.h"
#include "tools/cli/cli_admin.h"
#include "tools/cli/steering.h"
#include "tools/commands/commands.h"
#include "tools/commands/deploy/node_data.h"
#include "tools/cli/node_service.h"
#include "tools/commands/deploy/service.h"

static const char help[] =
	"usage: paxfs leave [--data DIR | --all] [--delete-data] [--force]\n\n"
	"Takes a node of `paxfs setup` or `paxfs join` out of its store: moves its\n"
	"replicas to other nodes, makes the store forget it, and removes its service.\n"
	"Run it as root on that machine. A second run completes an interrupted one.\n\n";

struct leave {
	const char *dir; /* as typed */
	bool deletes, forced;
	bool only_begins; /* the drain, with --all */
	json_t *results;  /* with --all: one for each node */
	struct steering steering;
	struct node_service service; /* number 0: only the directory remains */
	struct node_data data;
	bool drains; /* the store has accepted that */
	bool forgotten;
	struct msg harm; /* of leaving without a drain */
	struct keyring *keys; /* root's own; may be NULL */
	bool knows_credential;
	struct kv_pass credential; /* of root's key; number 0: it has none */
};

/* ---- root's key ---- */

static void find_credential(struct leave *l, const struct kv_access *access)
{
	const struct kv_pass *p;
	struct net_public key;

	if (!l->keys || !l->keys->file.key)
		return;
	key = net_secret_public(l->keys->file.key);
	p = kv_access_by_key(access, &key);
	l->knows_credential = access->pass_count > 0;
	if (p && p->state == KV_PASS_VALID)
		l->credential = *p;
}

/* The key may be the only admin's, or serve a mount, so the command never deletes it. */
static void tell_of_key(const struct leave *l)
{
	const struct kv_pass *p = &l->credential;

	if (!l->keys || !l->keys->file.key || (l->knows_credential && !p->number))
		return;
	fprintf(stderr, "kept %s, which %s the role %s\n", l->keys->key_path,
		p->number ? "has" : "may have", p->number ? kv_role_text(p->role, p) : "admin");
	fprintf(stderr, "before you give this machine away, run `paxfs access revoke %s` as an admin "
			"on another one\n", p->number ? p->name : "NAME");
}

/* ---- the store ---- */

/* The change revokes the very key that asks for it, so a refusal may come in place of the answer.
 */
static int forget(struct leave *l)
{
	struct steering *s = &l->steering;
	char *peers = admin_addresses(&s->census->roster, l->data.id);
	struct cli_admin admin;
	struct kv_steer_route route = admin_route(cli_admin_of(&admin, s->session), peers);
	struct buf papers = BUF_INIT;
	struct msg m = {""};
	int err;

	node_data_extend_pin(l->service.address, peers);
	s->request.op = KV_STEER_FORGET;
	err = kv_steer_call(&route, &s->request, &papers, &m);
	buf_release(&papers);
	mem_free(peers);
	if (err && err != ERR_ACCESS)
		return cli_failure(s->session, err, &m);
	fprintf(stderr, "the store has forgotten node %u\n", l->data.id);
	return CLI_OK;
}

static int drain(struct leave *l)
{
	struct steering *s = &l->steering;
	uint32_t id = l->data.id;
	const struct kv_roster_node *n = kv_roster_node(&s->census->roster, id);
	const struct kv_report *report = s->census->survey.of[id];
	bool serves = report && !report->fenced, leaving[NODES_MAX] = {false};
	struct msg kept;
	int rc;

	if (n && n->state == KV_NODE_GONE)
		return CLI_OK;
	leaving[id] = true;
	if (census_needs_nodes(s->census, leaving, &l->harm) && !serves)
		return cli_error(CLI_FAILED,
				 "node %u does not answer, and the others cannot replace it: run "
				 "`systemctl start %s`",
				 id, l->service.unit);
	if (!serves && steering_has_kept_copy(s->census, id, &kept)) /* a drain would wait for it */
		return cli_error(CLI_FAILED, "%s: run `systemctl start %s`, and see `paxfs health`",
				 kept.text, l->service.unit);
	if (l->only_begins && n && !l->forced &&
	    steering_check_other_machines(s->census, id,
					  "let the nodes leave one by one, with --data") != CLI_OK)
		return CLI_FAILED;
	s->request =
		(struct kv_steer){.op = serves ? KV_STEER_DRAIN : KV_STEER_REPLACE, .node = id};
	rc = steering_ask(s);
	if (rc != CLI_OK)
		return rc;
	l->drains = true;
	if (l->only_begins || !l->results)
		fprintf(stderr,
			"draining node %u; an admin cancels that with `paxfs nodes resume %u`\n",
			id, id);
	if (l->only_begins)
		return CLI_OK;
	rc = steering_await(s, steering_look_empty);
	return rc == CLI_OK ? forget(l) : rc;
}

static int ask_store(struct cli_session *session, void *ctx)
{
	struct reach_way way = cli_way(session);
	struct leave *l = ctx;
	struct msg m = {""};
	int err, rc;

	way.memory =
		NULL; /* it would lead to the node itself, which may not know that it has left */
	err = census_take(&way, &l->steering.census, &m);
	if (err == ERR_ACCESS) {
		session->told_refusal = true;
		return cli_error(l->data.replicas ? CLI_FAILED : CLI_OK,
				 "the store has forgotten node %u, or revoked its key%s",
				 l->data.id,
				 l->data.replicas ? ", but the node still has replicas" : "");
	}
	if (err)
		return cli_reach_error(session, err, &m);
	l->steering.session = session;
	find_credential(l, &l->steering.census->roster.access);
	rc = drain(l);
	census_free(l->steering.census);
	return rc;
}

static int leave_store(struct leave *l)
{
	struct cli_client_options *o = &l->steering.options;
	struct msg m = {""};
	int rc;

	if (node_data_read(l->service.dir, &l->data, &m) == 0) {
		o->key_file = l->data.key_file;
		o->endpoints = l->data.peers[0] ? l->data.peers : l->service.address;
		rc = cli_run(o, CLI_NO_CLIENT, ask_store, l);
	} else {
		rc = cli_error(CLI_FAILED, "%s: is its disk mounted?", m.text);
	}
	l->forgotten = rc == CLI_OK;
	if (interrupt_came())
		return CLI_FAILED;
	if (l->forgotten || l->drains || l->only_begins)
		return rc;
	if (l->harm.text[0])
		cli_error(0, "%s", l->harm.text);
	if (!l->forced)
		return cli_error(rc,
				 "the service stays; --force removes it without a drain, and the store "
				 "loses this node's copies%s",
				 l->deletes ? ". They may be the last ones: first use --force without "
					      "--delete-data" : "");
	fputs("leaving without a drain. If `paxfs nodes` still lists this node, an admin removes "
	      "it\n"
	      "with `paxfs nodes replace ID --wait` and `paxfs nodes forget ID`\n",
	      stderr);
	return CLI_OK;
}

/* ---- this machine ---- */

static int check_nested(const struct node_service *outer)
{
	size_t len = strlen(outer->dir);

	for (struct node_service n = {0}; node_service_next(&n);) {
		bool has_blocks = node_data_is_within(n.blocks, outer->dir);

		if (has_blocks || (strncmp(n.dir, outer->dir, len) == 0 && n.dir[len] == '/'))
			return cli_error(
				CLI_FAILED,
				"another node keeps its data in %s: leave out --delete-data",
				has_blocks ? n.blocks : n.dir);
	}
	return CLI_OK;
}

/* A failure only makes the next run ask for --force. */
static void note_departure(int dir)
{
	int fd = openat(dir, DATADIR_LEFT, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0644);

	if (fd < 0)
		return;
	(void)fsync(dir);
	close(fd);
}

/* Only the links lead to the block files, so those go first. The operator may have removed the files
 * of an earlier node. */
static int delete_blocks(const struct leave *l, int dir, uid_t uid)
{
	struct msg m = {""};
	int err = node_data_delete_blocks(dir, DATADIR_REPLACED_BLOCKS, uid, &m);

	if (!err || err == ERR_NOT_FOUND)
		err = node_data_delete_blocks(dir, DATADIR_BLOCKS, uid, &m);
	if (!err)
		return CLI_OK;
	if (l->forced || err == ERR_STALE)
		return cli_error(CLI_OK, "%s", m.text);
	return cli_error(CLI_FAILED, "%s; %s, and repeat this command; --force leaves them there",
			 m.text, err == ERR_NOT_FOUND ? "mount their disk" : "correct that");
}

static int delete_data(const struct leave *l, int dir)
{
	const struct passwd *user = getpwnam(NODE_SERVICE_USER);
	char path[] = ".";
	const struct datadir data = {.path = path, .fd = dir};
	int lock = openat(dir, DATADIR_LOCK, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
	int rc = CLI_OK;

	if (lock >= 0 && flock(lock, LOCK_EX | LOCK_NB) != 0) {
		rc = cli_error(CLI_FAILED,
			       "a node still runs in %s: stop it, and repeat this command",
			       l->service.dir);
	} else if (!l->forced && kv_node_dir_keeps_copy(&data)) {
		rc = cli_error(CLI_FAILED,
			       "nothing is deleted: a copy in %s differs from the store's, and may be "
			       "the only right one. Check the files with `paxfs fsck` and against a "
			       "backup; only then add --force",
			       l->service.dir);
	} else if (user) {
		note_departure(dir);
		rc = delete_blocks(l, dir, user->pw_uid);
		if (rc == CLI_OK)
			node_data_delete(dir, user->pw_uid);
	}
	if (lock >= 0)
		close(lock);
	return rc;
}

static int finish_deletion(const char *path, int dir)
{
	(void)unlinkat(dir, DATADIR_LEFT, 0);
	if (!node_data_is_blank(path))
		return cli_error(CLI_FAILED, "%s still has files, which the node may not have made",
				 path);
	if (strncmp(path, NODE_SERVICE_STATE "/", strlen(NODE_SERVICE_STATE "/")) == 0)
		(void)rmdir(path);
	fprintf(stderr, "deleted the data in %s\n", path);
	return CLI_OK;
}

static int remove_service(const struct node_service *n)
{
	int rc = settings_file_replace(SERVICE_SETTINGS, n->settings, "");

	if (service_ctl("is-failed", n->unit))
		(void)service_ctl("reset-failed", n->unit);
	if (rc == CLI_OK)
		rc = settings_file_replace(n->drop_ins, NODE_SERVICE_DROP_IN, "");
	(void)rmdir(n->drop_ins); /* if it is empty */
	(void)service_ctl("daemon-reload", NULL);
	return rc;
}

/* @dir is -1 if the directory is lost. */
static int leave_machine(const struct leave *l, int dir)
{
	const struct node_service *n = &l->service;

	if (l->forgotten && dir >= 0)
		note_departure(dir);
	if (node_service_lock() != CLI_OK || (l->deletes && check_nested(n) != CLI_OK))
		return CLI_FAILED;
	if (n->number && !(service_ctl("disable", n->unit) && service_ctl("stop", n->unit)))
		return cli_error(CLI_FAILED, "cannot stop the service: see `systemctl status %s`",
				 n->unit);
	if (l->deletes && dir >= 0 && delete_data(l, dir) != CLI_OK)
		return CLI_FAILED;
	if (n->number && remove_service(n) != CLI_OK)
		return CLI_FAILED;
	if (n->blocks[0] && !node_data_is_blank(n->blocks))
		fprintf(stderr, "kept %s, which may hold block files\n", n->blocks);
	tell_of_key(l);
	if (dir < 0)
		return l->deletes
			       ? cli_error(CLI_FAILED, "no data in %s: nothing is deleted", n->dir)
			       : CLI_OK;
	if (l->deletes)
		return finish_deletion(n->dir, dir);
	fprintf(stderr, "kept %s, which may hold files and the cluster's key\n", n->dir);
	if (file_exists(n->dir, DATADIR_LEFT))
		fprintf(stderr, "`paxfs leave --data %s --delete-data` deletes them\n", n->dir);
	else if (l->data.id)
		fprintf(stderr,
			"if the store needs the node again, run `paxfs node --data %s --listen "
			"%s`\n",
			n->dir, n->address);
	return CLI_OK;
}

/* ---- the command ---- */

static int find_node(struct leave *l)
{
	if (l->dir && !node_service_of_dir(l->dir, &l->service) &&
	    file_exists(l->dir, DATADIR_LEFT) && realpath(l->dir, l->service.dir))
		return CLI_OK;
	return node_service_choose("leave", l->dir, &l->service);
}

static int run(struct leave *l)
{
	int rc = service_check("paxfs-node@.service"), dir = -1;
	json_t *result;

	if (rc == CLI_OK)
		rc = find_node(l);
	if (rc == CLI_OK && l->deletes)
		rc = check_nested(&l->service);
	if (rc != CLI_OK)
		return rc;
	(void)keyring_open("", &l->keys, NULL);
	if (!node_data_is_blank(l->service.dir)) /* else its disk may only be unmounted */
		dir = open(l->service.dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (!file_exists(l->service.dir, DATADIR_LEFT))
		rc = leave_store(l);
	if (rc == CLI_OK)
		rc = leave_machine(l, dir);
	if (dir >= 0)
		close(dir);
	if (rc != CLI_OK || !l->steering.options.json)
		return rc;
	result = json_pack("{s:s, s:b}", "unit", l->service.unit, "deleted", l->deletes);
	json_put_text(result, "data", l->service.dir);
	return l->results ? json_array_append_new(l->results, result)
			  : json_print(result, JSON_COMPACT);
}

static int run_and_release(struct leave *l)
{
	int rc = CLI_OK;

	if (!l->only_begins)
		rc = run(l);
	else if (!file_exists(l->service.dir, DATADIR_LEFT) && leave_store(l) != CLI_OK)
		rc = l->forced && !interrupt_came() ? CLI_OK : CLI_FAILED;
	node_data_release(&l->data);
	keyring_close(l->keys);
	return rc;
}

/* All drains begin before the first wait, because a node's replicas would move to its siblings. */
static int run_all(const struct leave *options)
{
	json_t *results = json_array();
	int rc = service_check("paxfs-node@.service");
	struct node_service n = {0};

	if (rc == CLI_OK && !node_service_next(&n))
		rc = node_service_choose("leave", NULL, &n);
	for (unsigned round = 0; round < 2; round++) {
		for (n.number = 0; rc == CLI_OK && node_service_next(&n);) {
			struct leave l = *options;

			l.dir = n.dir;
			l.service = n;
			l.only_begins = round == 0;
			l.results = results;
			rc = run_and_release(&l);
		}
	}
	if (rc == CLI_OK && options->steering.options.json)
		rc = json_print(json_pack("{s:O}", "nodes", results), JSON_COMPACT);
	json_decref(results);
	return rc;
}

int cmd_leave(int argc, char **argv)
{
	struct leave l = {.steering.options.timeout_ns = 30 * NS_PER_S};
	struct cli_client_options *o = &l.steering.options;
	bool all = false;
	const struct cli_option options[] = {
		{"--all", "take all nodes of this machine out together", .set = &all},
		{"-d, --data DIR", "the node's data directory, if this machine has several",
		 .text = &l.dir, .offers = "@dirs"},
		{"--delete-data", "also delete the node's files there, and in its --blocks",
		 .set = &l.deletes},
		{"--force",
		 "if the store cannot drain the node, leave without a\n"
		 "drain, even if groups lose their majority; with\n"
		 "--delete-data, also delete a copy that differs",
		 .set = &l.forced},
		{CLI_TIMEOUT("give up if the store is silent so long (default 30s)",
			     &o->timeout_ns),
		 .set = &o->timeout_given},
		{CLI_OUTPUT("", &o->json)},
		{0}};
	struct cli_line line = {help, options, .words_max = 0};

	if (!cli_parse(&line, argc, argv))
		return line.status;
	if (all && l.dir)
		return cli_usage("leave", "give either --all or --data");
	return all ? run_all(&l) : run_and_release(&l);
}
