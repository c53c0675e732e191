/* `paxfs access key`, `use` and `forget`: the caller's own keyring. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/address_list.h"
#include "base/err.h"
#include "base/mem.h"
#include "tools/commands/access/cmd_access.h"

int access_key(struct access_args *a)
{
	char text[NET_KEY_TEXT_SIZE], name[KV_ACCESS_NAME_SIZE];
	struct keyring *k = NULL;
	struct net_public key;
	struct msg m = {""};
	int err = keyring_open(NULL, &k, &m);

	if (!err)
		err = keyring_key(k, &key, &m);
	if (!err) {
		net_public_format(&key, text);
		keyring_own_name(name);
		access_say(a, "%s %s\n", text, name);
		json_put_text(a->result, "key", text);
		json_put_text(a->result, "name", name);
		json_put_text(a->result, "file", k->key_path);
	}
	keyring_close(k);
	return err ? cli_error(CLI_FAILED, "%s", m.text) : CLI_OK;
}

/* ---- use ---- */

struct usage {
	struct access_args *args;
	struct kv_token token;
};

/* An admin cannot revoke his own credential, and may be the only one. */
static void explain_second_credential(struct cli_session *s, struct msg *m)
{
	const struct kv_who *who = &s->keyring->trust.who;
	struct reach_way way = cli_way(s);
	struct kv_layout layout;

	if (reach_layout(&way, &layout, NULL) != 0) /* its greeting fills in @who */
		return;
	kv_layout_release(&layout);
	msg_set(m, 0,
		"your key has the credential \"%s\" (role %s), and can have only one. The token is "
		"still unused: use it as another user or on another machine, or give it a second key "
		"here with `%sPAXFS_KEY_DIR=~/.config/paxfs-2 paxfs access use < TOKEN`",
		who->pass.name, kv_role_text(who->role, &who->pass),
		s->keyring->named ? "PAXFS_KEY_FILE= " : "");
	if (who->role < KV_ROLE_ADMIN)
		msg_add(m,
			". To change your role, ask an admin to run `paxfs access revoke "
			"%s`" KEYRING_NO_ADMIN,
			who->pass.name);
}

static int show_token(struct cli_session *s, const struct kv_token *token, struct msg *m)
{
	static const struct net_secret none;
	struct cli_admin a;
	struct kv_steer_route route = admin_route(cli_admin_of(&a, s), s->endpoints);
	struct net_public own;
	int err = keyring_expect(s->keyring, &token->cluster, m);

	if (!err)
		err = keyring_key(s->keyring, &own, m);
	if (err || memcmp(token->secret, &none, sizeof(none)) == 0)
		return err;
	err = kv_claim_call(&route, token->secret, &(struct kv_claim){.as_node = 0}, m);
	if (err == ERR_EXISTS)
		explain_second_credential(s, m);
	if (err == ERR_UNTRUSTED)
		msg_set(m, err, "the token is for another cluster than the one at %s", s->endpoints);
	return err;
}

static int use(struct cli_session *s, void *ctx)
{
	const struct kv_who *who = &s->keyring->trust.who;
	struct reach_way way = cli_way(s);
	const struct usage *u = ctx;
	char key[NET_KEY_TEXT_SIZE];
	struct msg m = {""};
	struct census *c;
	int err = show_token(s, &u->token, &m);
	int rc = err ? cli_failure(s, err, &m) : cli_connect(s, CLI_ANY_ROLE);

	if (rc != CLI_OK)
		return rc;
	if (keyring_save_pin(s->keyring, &m) != 0)
		return cli_error(CLI_FAILED, "%s", m.text);
	if (census_take(&way, &c, NULL) == 0) {
		passes_confirm(s, &c->roster, u->args->result);
		if (u->args->token_file) {
			passes_endpoints(s, &c->roster, u->args->members);
			keyring_tell_files(s->keyring);
		}
		census_free(c);
	}
	net_public_format(&s->keyring->trust.cluster, key);
	access_say(u->args, "you are %s, with the role %s\n  cluster    %s\n  endpoints  %s\n",
		   who->pass.name, kv_role_text(who->role, &who->pass), key, s->endpoints);
	if (who->pass.tenancy.count)
		access_say(u->args, "  volumes    %s\n",
			   passes_put_volumes(u->args->result, &who->pass).text);
	json_put_text(u->args->result, "name", who->pass.name);
	json_put_text(u->args->result, "role", kv_role_text(who->role, &who->pass));
	json_put_text(u->args->result, "cluster_key", key);
	json_put_text(u->args->result, "endpoints", s->endpoints);
	return CLI_OK;
}

int access_read_token(const char *path, struct kv_token *out)
{
	int fd = strcmp(path, "-") == 0 ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC), err;

	if (fd < 0)
		return cli_error(CLI_FAILED, "cannot read %s: %s", path, strerror(errno));
	(void)prctl(PR_SET_DUMPABLE, 0, 0, 0, 0);
	if (isatty(fd))
		fputs("Paste the token: ", stderr);
	err = passes_read_token(fd, out);
	close(fd);
	if (err)
		return cli_error(CLI_FAILED, "that is no token, or not all of one: give the line that "
					     "`paxfs access grant` has printed");
	return CLI_OK;
}

int access_use(struct access_args *a)
{
	struct usage u = {.args = a};
	int rc = access_read_token(a->token_file ? a->token_file : "-", &u.token);

	if (rc != CLI_OK)
		return rc;
	if (!a->options.endpoints)
		a->options.endpoints =
			memcpy(a->token_endpoints, u.token.endpoints, sizeof(a->token_endpoints));
	rc = cli_run(&a->options, CLI_NO_CLIENT, use, &u);
	kv_token_release(&u.token);
	return rc;
}

/* ---- forget ---- */

static int forget(struct access_args *a, const struct net_public *cluster, const char *addresses,
		  struct msg *m)
{
	json_t *files = json_array();
	struct keyring *k = NULL;
	int err = keyring_open("", &k, m);

	for (uint32_t i = 0; !err && i < k->pins.count; i++) {
		struct pin *p = &k->pins.v[i];

		if (net_public_same(&p->of.key, cluster))
			p->addresses[0] = '\0';
		else if (!pin_strip(p, addresses))
			continue;
		if (a->lost) /* only the user knows: a silent store may come back */
			p->addresses[0] = '\0';
		err = pin_save(p, k->dir, m);
		if (!err)
			access_say(a, "%s %s/%s\n", p->addresses[0] ? "changed" : "removed", k->dir,
				   p->name);
		if (!err && p->addresses[0] && !a->options.json)
			fprintf(stderr, "the pin keeps other addresses; if its store is lost, run "
					"`paxfs access forget --lost -e %s`\n", p->addresses);
		json_array_append_new(files, json_string(p->name));
	}
	if (!err && json_array_size(files) == 0)
		err = msg_set(m, ERR_NOT_FOUND, "your keyring knows no such store");
	json_object_set_new(a->result, "files", files);
	keyring_close(k);
	return err;
}

int access_forget(struct access_args *a)
{
	const char *typed = a->options.endpoints;
	struct net_public cluster = {{0}};
	char *named, *numeric, *addresses;
	struct msg m = {""};
	int err;

	if (a->word_count ? typed || !net_public_parse(a->words[0], &cluster) : !typed)
		return cli_usage("access", "`forget` takes either a cluster's key or --endpoints");
	named = address_list_with_ports(typed ? typed : "");
	numeric = typed ? cli_resolve_list(named, &m) : NULL;
	addresses = mem_must_printf("%s,%s", named, numeric ? numeric : "");
	err = forget(a, &cluster, addresses, &m);
	mem_free(addresses);
	mem_free(numeric);
	mem_free(named);
	return err ? cli_error(CLI_FAILED, "%s", m.text) : CLI_OK;
}
