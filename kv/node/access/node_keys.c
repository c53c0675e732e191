/* What a data directory knows of the door: the files `key` and `owner`, and the mark of a closed one. */
#include <unistd.h>

#include "base/err.h"
#include "base/logger.h"
#include "kv/datadir/datadir_identity.h"
#include "kv/node/node_internal.h"
#include "net/address.h"

/* ---- the door ---- */

static bool is_closed(const struct kv_node *n)
{
	return n->dir.closed || n->roster.access.door == KV_DOOR_CLOSED ||
	       (n->gate.keys.cluster_secret && !n->has_layout);
}

void kv__keys_take_stance(struct kv_node *n)
{
	static const struct net_public nobody;
	const struct kv_access *listed = &n->roster.access;
	struct node_gate *g = &n->gate;
	struct kv_stance *s = &g->stance;

	s->listed = listed;
	s->self = geteuid();
	s->owner = g->owner == KV_NO_UID && listed->has_owner ? listed->owner : g->owner;
	s->knows_users = g->on_loopback && !g->token.secret;
	s->creator = g->token.secret ? nobody : g->keys.creator;
	s->cluster = g->token.secret ? g->token.cluster : *kv_keyfile_cluster(&g->keys);
	if (listed->door == KV_DOOR_CLOSED)
		s->cluster = listed->cluster;
	if (s->door == KV_DOOR_CLOSED || is_closed(n) || g->token.secret)
		s->door = KV_DOOR_CLOSED;
	else
		s->door = s->owner == KV_NO_UID ? KV_DOOR_OPEN : KV_DOOR_LOCAL;
	g->inward.badge = g->badge;
	g->outward.badge = s->door == KV_DOOR_CLOSED ? g->badge : NULL;
}

bool kv__keys_mark(struct kv_node *n)
{
	static struct logger_limit limit;
	struct msg m;

	if (!is_closed(n) || datadir_identity_close(&n->dir, &m) == 0)
		return true;
	logger_write_limited(&limit, 1, LOG_WARN_, "%s", m.text);
	return false;
}

/* ---- the file `key` ---- */

static int read_keys(const struct datadir *d, struct kv_keyfile *keys, struct msg *m)
{
	char text[KV_KEYFILE_SIZE];
	size_t len = sizeof(text);
	int err = datadir_read_secret(d, DATADIR_KEY, text, &len, m);

	if (!err && (kv_keyfile_parse(slice_of(text, len), keys) != 0 || !keys->key))
		err = msg_set(m, ERR_CORRUPT, "%s/%s is damaged", d->path, DATADIR_KEY);
	explicit_bzero(text, sizeof(text));
	return err;
}

static int write_keys(struct kv_node *n, const struct kv_keyfile *keys, struct msg *m)
{
	char text[KV_KEYFILE_SIZE];
	int err = datadir_write_secret(&n->dir, DATADIR_KEY,
				       slice_of(text, kv_keyfile_format(keys, text)), m);

	explicit_bzero(text, sizeof(text));
	return err;
}

/* The file has no checksum, and no copy in which a retired key could survive. */
void kv__keys_mend(struct kv_node *n, struct datadir_mended *sum)
{
	char is[KV_KEYFILE_SIZE], wanted[KV_KEYFILE_SIZE];
	size_t len = sizeof(is);
	struct msg m;
	bool is_sound;
	int err;

	if (!n->gate.keys.key || n->gate.token.secret) /* only the enrolment stores that key */
		return;
	err = datadir_read_secret(&n->dir, DATADIR_KEY, is, &len, &m);
	is_sound = !err && slice_eq(slice_of(is, len),
				    slice_of(wanted, kv_keyfile_format(&n->gate.keys, wanted)));
	explicit_bzero(is, sizeof(is));
	explicit_bzero(wanted, sizeof(wanted));
	if (is_sound || err == ERR_PERM || err == ERR_ACCESS)
		return;
	err = write_keys(n, &n->gate.keys, &m);
	log_warn("%s/%s is damaged or missing, and %s written anew: check this node's disk",
		 n->dir.path, DATADIR_KEY, err ? "cannot be" : "is");
	metric_note_damage(DAMAGE_LOG);
	sum->rewritten += !err;
	sum->damaged += err != 0;
}

static struct net_badge *badge_of(const struct kv_keyfile *keys)
{
	struct net_badge *badge = net_badge_new(keys->key, keys->cluster_secret);

	net_badge_add_signer(badge, keys->next_secret);
	return badge;
}

struct net_badge *kv__keys_stored_badge(const struct datadir *d)
{
	struct kv_keyfile keys = {};
	struct net_badge *badge = read_keys(d, &keys, NULL) == 0 ? badge_of(&keys) : NULL;

	kv_keyfile_release(&keys);
	return badge;
}

static void make_badge(struct kv_node *n)
{
	struct node_gate *g = &n->gate;
	char own[NET_KEY_TEXT_SIZE], cluster[NET_KEY_TEXT_SIZE] = "none";

	net_badge_free(g->badge);
	g->badge = badge_of(&g->keys);
	g->key = net_secret_public(g->keys.key);
	net_public_format(&g->key, own);
	if (g->keys.cluster_secret)
		net_public_format(kv_keyfile_cluster(&g->keys), cluster);
	log_info("this node's key: " LOG_NAME "; the cluster's key: " LOG_NAME, own, cluster);
}

static struct net_secret *copy_of(const struct net_secret *s)
{
	return s ? net_secret_of(s->bytes) : NULL;
}

int kv__keys_replace(struct kv_node *n, const struct kv_keyfile *keys, struct msg *m)
{
	struct node_gate *g = &n->gate;
	struct kv_keyfile before = g->keys;
	bool had_badge = g->outward.badge != NULL;
	int err = write_keys(n, keys, m);

	if (err)
		return err;
	g->keys = *keys;
	g->keys.key = copy_of(keys->key);
	g->keys.cluster_secret = copy_of(keys->cluster_secret);
	g->keys.next_secret = copy_of(keys->next_secret);
	make_badge(n);
	g->inward.badge = g->as_closed.badge = g->badge;
	g->outward.badge = had_badge ? g->badge : NULL;
	if (keys->key != before.key) { /* only a new connection can register the new key */
		g->era++;
		kv__tend_soon(n);
	}
	kv_keyfile_release(&before);
	return 0;
}

int kv__keys_enrol(struct kv_node *n, const uint8_t secret[NET_KEY_SIZE],
		   const struct net_secret *former, const struct net_public *creator, struct msg *m)
{
	struct node_gate *g = &n->gate;
	struct kv_keyfile keys = {
		.key = g->keys.key, .cluster_secret = net_secret_of(secret), .creator = *creator};
	const struct net_public cluster = net_secret_public(keys.cluster_secret);
	bool closes = !n->has_layout || g->token.secret;
	int err = 0;

	if (former) {
		keys.next = cluster;
		keys.next_secret = keys.cluster_secret;
		keys.cluster_secret = copy_of(former);
	}
	keys.cluster = net_secret_public(keys.cluster_secret);
	if (net_public_is_set(&g->stance.cluster) && !net_public_same(&g->stance.cluster, &cluster))
		err = msg_set(m, ERR_EXISTS_CLUSTER, "it has another cluster key already");
	if (!err && !kv_keyfile_secret_of(&g->keys, &cluster) &&
	    (err = kv__keys_replace(n, &keys, m)) == 0) {
		kv_token_release(&g->token);
		g->outward.badge = NULL; /* kv__gate_follow() makes a closed node's links anew */
	}
	net_secret_free(keys.cluster_secret);
	net_secret_free(keys.next_secret);
	return !err && closes ? datadir_identity_close(&n->dir, m) : err;
}

/* ---- the start ---- */

static bool has_cluster_key(const struct kv_node *n)
{
	return n->gate.keys.cluster_secret &&
	       (n->roster.access.door != KV_DOOR_CLOSED ||
		kv_keyfile_secret_of(&n->gate.keys, &n->roster.access.cluster));
}

/* Only a closed store gives tokens, so a node that has that store's key has missed the close. */
static int take_token(struct kv_node *n, const struct kv_token *t, struct msg *m)
{
	if (has_cluster_key(n) && is_closed(n))
		return 0;
	if (has_cluster_key(n) && net_public_same(&t->cluster, &n->gate.keys.cluster))
		return datadir_identity_close(&n->dir, m);
	/* The file may be a backup from before a rotation, and the token would admit each copy.
	 * Only the enrolment stores the fresh key, so a wrong token destroys nothing. */
	if (n->gate.keys.cluster_secret && !has_cluster_key(n)) {
		net_secret_free(n->gate.keys.key);
		n->gate.keys.key = net_secret_random();
	}
	n->gate.token.cluster = t->cluster;
	n->gate.token.secret = net_secret_of(t->secret->bytes);
	return 0;
}

/* Such a node must not get the new key. Its own key may be stolen, and a stale roster lets the
 * holder of the old cluster key give it any other roster, which it would pass on. */
static bool has_missed_rotation(const struct kv_node *n)
{
	const struct kv_access *listed = &n->roster.access;
	const struct kv_roster_node *self = kv_roster_node(&n->roster, n->cfg.id);
	struct net_public own;

	if (listed->door != KV_DOOR_CLOSED || has_cluster_key(n))
		return false;
	if (n->cfg.token && !net_public_same(&n->cfg.token->cluster, &listed->cluster))
		return true;
	if (!self || !n->gate.keys.cluster_secret)
		return false;
	own = net_secret_public(n->gate.keys.key);
	return net_public_same(&own, &self->key);
}

/* Nobody knows the key of a node that is not closed, so one that lasts for this run will do. */
static int load_keys(struct kv_node *n, struct msg *m)
{
	struct node_gate *g = &n->gate;
	int err = read_keys(&n->dir, &g->keys, m);
	bool lost = err == ERR_NOT_FOUND || err == ERR_CORRUPT;

	if ((lost || !err) && has_missed_rotation(n))
		return msg_set(m, ERR_IDENTITY,
			       "the cluster has changed its key without this node, or the token names "
			       "another cluster key: check the token, or move the files of %s aside "
			       "and join with a new one", n->dir.path);
	if (n->cfg.token && take_token(n, n->cfg.token, m) != 0)
		return ERR_IO;
	if (n->cfg.never_open && !is_closed(n) && !g->token.secret)
		return msg_set(m, ERR_IDENTITY,
			       "--token-file is missing or empty, and %s has not entered a closed store "
			       "yet: write a token from `paxfs access grant` into it", n->dir.path);
	if (is_closed(n) && !has_cluster_key(n) && !g->token.secret && (lost || !err)) {
		n->failure = KV_FAILED_KEYLESS;
		return msg_set(m, ERR_IDENTITY,
			       "the store is closed, and %s/%s does not hold its key: restore that "
			       "file, or give --token-file with a token from `paxfs access grant`",
			       n->dir.path, DATADIR_KEY);
	}
	if (err)
		g->keys = (struct kv_keyfile){.key = net_secret_random()};
	if (lost)
		err = write_keys(n, &g->keys, m);
	if (err && (is_closed(n) || g->token.secret))
		return err;
	if (err)
		log_warn("%s; the node uses a temporary key", m->text);
	make_badge(n);
	return 0;
}

static int load_owner(struct kv_node *n, uint32_t *owner, struct msg *m)
{
	struct buf b = BUF_INIT;
	struct dec d;
	int err = datadir_read(&n->dir, DATADIR_OWNER, &b, m);

	if (!err) {
		dec_init(&d, buf_slice(&b));
		*owner = dec_u32(&d);
		if (dec_end(&d) != 0)
			err = datadir_malformed(&n->dir, DATADIR_OWNER, m);
	}
	buf_release(&b);
	return err == ERR_NOT_FOUND || n->cfg.has_owner ? 0 : err;
}

static void save_owner(struct kv_node *n)
{
	struct buf b = BUF_INIT;
	struct msg m;

	enc_u64(&b, n->gate.owner);
	buf_must(&b);
	if (kv__dir_write(n, DATADIR_OWNER, buf_slice(&b), &m) != 0)
		log_warn("%s", m.text);
	buf_release(&b);
}

int kv__keys_load(struct kv_node *n, const char *listen, struct msg *m)
{
	struct node_gate *g = &n->gate;
	uint32_t stored = KV_NO_UID;
	int err = load_owner(n, &stored, m);

	if (!err && !n->cfg.no_keys)
		err = load_keys(n, m);
	n->cfg.token = NULL;
	if (err)
		return err;
	g->owner = n->cfg.has_owner ? n->cfg.owner : stored;
	g->on_loopback = address_is_local(listen);
	kv__keys_take_stance(n);
	if (g->stance.door == KV_DOOR_LOCAL && !g->on_loopback)
		return kv__not_on_loopback(m);
	if (g->owner != stored)
		save_owner(n);
	(void)kv__keys_mark(n);
	return 0;
}

int kv__not_on_loopback(struct msg *m)
{
	return msg_set(m, ERR_CONDITION,
		       "nodes of a local store listen on loopback only: use --listen 127.0.0.1:PORT, "
		       "or first run `paxfs access close`");
}

void kv__keys_free(struct kv_node *n)
{
	net_badge_free(n->gate.badge);
	kv_keyfile_release(&n->gate.keys);
	kv_token_release(&n->gate.token);
}
