#include "tools/cli/own_node.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "admin/admin.h"
#include "base/address_list.h"
#include "base/mem.h"
#include "tools/cli/node_service.h"
#include "tools/cli/settings_file.h"

struct choice {
	const char *wanted; /* numeric addresses of the store; NULL: any store */
	char *key_file;	    /* NULL: no node fits */
	struct kv_roster roster;
	bool ambiguous; /* nodes of several stores fit */
};

int own_node_read_roster(const struct datadir *d, struct kv_roster *out, struct msg *m)
{
	struct buf b = BUF_INIT;
	int err = datadir_read(d, DATADIR_ROSTER, &b, m);

	if (!err && (err = kv_roster_decode(buf_slice(&b), out)) != 0)
		msg_set(m, err, "the membership record in %s is malformed", d->path);
	buf_release(&b);
	return err;
}

static bool is_revoked(const struct kv_roster *r, const struct keyring *k)
{
	struct net_public key = net_secret_public(k->file.key);

	return kv_access_key_is_revoked(&r->access, &key);
}

static bool fits(const struct choice *c, const struct kv_roster *r, const char *dir)
{
	char *addresses = admin_addresses(r, 0);
	struct keyring *k = NULL;
	bool ok = (!c->wanted || address_list_overlaps(c->wanted, addresses)) &&
		  keyring_open_node(dir, &k, NULL) == 0 && k->file.key && !is_revoked(r, k);

	keyring_close(k);
	mem_free(addresses);
	return ok;
}

/* The newest membership wins: a node that the store has shut out may not have heard so. */
static void consider(struct choice *c, char *dir)
{
	struct datadir d = {.path = dir, .fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC)};
	struct kv_roster r = {0};

	if (d.fd < 0)
		return;
	if (own_node_read_roster(&d, &r, NULL) == 0 && fits(c, &r, dir)) {
		c->ambiguous |=
			c->key_file && memcmp(r.cluster, c->roster.cluster, sizeof(r.cluster)) != 0;
		if (r.version > c->roster.version) {
			kv_roster_release(&c->roster);
			kv_roster_copy(&c->roster, &r);
			mem_free(c->key_file);
			c->key_file = datadir_path(&d, DATADIR_KEY);
		}
	}
	kv_roster_release(&r);
	close(d.fd);
}

/* A directory without a service may be left from a former store at the same addresses. Its key must
 * not displace one that root has. */
static void choose(struct choice *c, bool has_key)
{
	char path[64];

	for (struct node_service n = {0}; node_service_next(&n);)
		consider(c, n.dir);
	for (unsigned id = 1; id < NODES_MAX; id++) { /* services made by hand */
		snprintf(path, sizeof(path), SERVICE_SETTINGS "/node-%u.conf", id);
		if (has_key && access(path, F_OK) != 0)
			continue;
		snprintf(path, sizeof(path), NODE_SERVICE_STATE "/%u", id);
		consider(c, path);
	}
}

static bool has_credential(const struct keyring *k, const struct kv_roster *r)
{
	for (uint32_t i = 0; k->file.key && i < k->pins.count; i++)
		if (net_public_same(&k->pins.v[i].of.key, &r->access.cluster))
			return !is_revoked(r, k);
	return false;
}

static int take(struct cli_session *s, const struct choice *c, char **endpoints)
{
	struct keyring *k;
	struct msg m;

	if (!c->wanted) {
		mem_free(*endpoints);
		*endpoints = admin_addresses(&c->roster, 0);
		mem_free(s->endpoints);
		s->endpoints = mem_must_strdup(*endpoints);
		s->local = false;
	}
	if (c->roster.access.door != KV_DOOR_CLOSED ||
	    (!s->options->as_node && has_credential(s->keyring, &c->roster)))
		return CLI_OK;
	if (keyring_open(c->key_file, &k, &m) != 0)
		return cli_error(CLI_FAILED, "%s", m.text);
	keyring_close(s->keyring);
	s->keyring = k;
	return CLI_OK;
}

int own_node_lend(struct cli_session *s, char **endpoints, bool given)
{
	bool must = s->options->as_node;
	struct choice c = {0};
	int rc = CLI_OK;

	if (!must && (!s->options->as_node_if_keyless || s->keyring->named || s->local))
		return CLI_OK;
	if (geteuid() != 0)
		return must ? cli_error(CLI_FAILED, "only root can give --as-node: use sudo")
			    : CLI_OK;
	if (*endpoints && (given || !must) && !(c.wanted = s->endpoints))
		return CLI_OK; /* the caller reports the bad address */
	choose(&c, !must && s->keyring->file.key && s->keyring->pins.count > 0);
	if (c.key_file && !c.ambiguous)
		rc = take(s, &c, endpoints);
	else if (c.ambiguous && !c.wanted)
		rc = cli_error(CLI_USAGE,
			       "this machine has nodes of several stores: give --endpoints");
	else if (must)
		rc = cli_error(
			CLI_FAILED,
			"no service of this machine is a node of the store. For a node started by "
			"hand, set PAXFS_KEY_FILE=DATA/key, and give --endpoints in place of "
			"--as-node");
	kv_roster_release(&c.roster);
	mem_free(c.key_file);
	return rc;
}
