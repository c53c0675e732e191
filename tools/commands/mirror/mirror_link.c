/* A token's key has a file of its own, which also pins the source. A pin in the keyring would make
 * all other commands on this machine ask which store the user means. */
#include "tools/commands/mirror/mirror_link.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/address_list.h"
#include "base/err.h"
#include "base/mem.h"
#include "net/net.h"
#include "tools/cli/address_book.h"
#include "tools/cli/cli_admin.h"

#define SOURCE_TIMEOUT_NS (30 * NS_PER_S) /* without --timeout */
#define NEW_TOKEN                                                                                  \
	"run `paxfs access grant mirror NAME` at the source, and `paxfs mirror follow < TOKEN` here"

static_assert(2 * (MIRROR_NOTE_SIZE + 3) + 10 <= KV_SITE_NOTES_MAX, "the notes fit their record");

/* ---- notes ---- */

void mirror_notes_read(const struct kv_site *s, struct mirror_notes *out)
{
	struct dec d;

	dec_init(&d, slice_of(s->notes, s->notes_len));
	dec_text(&d, out->endpoints, sizeof(out->endpoints));
	dec_text(&d, out->key_file, sizeof(out->key_file));
	out->rate = dec_u64(&d);
	out->has_keep = dec_rest(&d).len > 0 && dec_bool(&d);
	if (d.err)
		*out = (struct mirror_notes){0};
}

void mirror_notes_write(const struct mirror_notes *n, struct kv_site *s)
{
	struct buf b = BUF_INIT;

	enc_str(&b, n->endpoints);
	enc_str(&b, n->key_file);
	enc_u64(&b, n->rate);
	enc_bool(&b, n->has_keep);
	buf_must(&b);
	memcpy(s->notes, b.data, b.len);
	s->notes_len = (uint32_t)b.len;
	buf_release(&b);
}

static int set_source(struct mirror_notes *n, const char *endpoints, const char *key_file,
		      struct msg *m)
{
	char path[PATH_MAX] = "";

	if (key_file && !realpath(key_file, path))
		return msg_set(m, ERR_IO, "the key file %s: %s", key_file, strerror(errno));
	if (strlen(endpoints) >= MIRROR_NOTE_SIZE || strlen(path) >= MIRROR_NOTE_SIZE)
		return msg_set(m, ERR_USAGE,
			       "the source's endpoints and key file may have %u characters each",
			       MIRROR_NOTE_SIZE - 1);
	memcpy(n->endpoints, endpoints, strlen(endpoints) + 1);
	memcpy(n->key_file, path, strlen(path) + 1);
	return 0;
}

int mirror_notes_take_options(struct mirror_notes *n, const struct mirror_args *a, struct msg *m)
{
	return a->from || a->key_file ? set_source(n, a->from ? a->from : "", a->key_file, m) : 0;
}

/* ---- connecting ---- */

static int find_source(struct cli_session *s, const struct mirror_notes *n, struct msg *m)
{
	const char *list = n->endpoints[0] ? n->endpoints : s->keyring->file.endpoints;
	char *typed;
	int err;

	if (!list[0])
		return msg_set(m, ERR_USAGE, "%s names no store: add --from", n->key_file);
	typed = address_list_with_ports(list);
	err = cli_resolve(typed, &s->endpoints, m);
	if (!err)
		err = keyring_aim(s->keyring, typed, s->endpoints, m);
	mem_free(typed);
	return err ? msg_wrap(m, err == ERR_INVAL ? ERR_USAGE : err, "the source") : 0;
}

static int open_transport(struct mirror_link *l, const struct cli_session *own,
			  const struct mirror_notes *n, struct msg *m)
{
	struct cli_session *s = &l->session;
	int err;

	l->options = *own->options;
	if (!l->options.timeout_given)
		l->options.timeout_ns = SOURCE_TIMEOUT_NS;
	*s = (struct cli_session){.loop = own->loop, .options = &l->options};
	if (!mirror_notes_have_source(n))
		return msg_set(m, ERR_USAGE, "this standby has no source yet: " NEW_TOKEN);
	err = keyring_open(n->key_file, &s->keyring, m);
	if (err == ERR_IO)
		msg_add(m, "; use the machine that has it, or " NEW_TOKEN);
	if (!err)
		err = find_source(s, n, m);
	if (err)
		return err;
	err = kv_transport_net_new(s->loop, &s->transport);
	if (err)
		return mirror_blame(m, err, "source");
	kv_transport_net_fail_fast(s->transport);
	s->transport->probe = net_probe;
	kv_transport_net_trust(s->transport, &s->keyring->trust);
	s->memory = address_book_open(s->endpoints);
	return 0;
}

void mirror_link_explain(const struct mirror_link *l, int err, struct msg *m)
{
	const struct keyring *k = l->session.keyring;

	if (!k || (err != ERR_ACCESS && err != ERR_UNTRUSTED && err != ERR_UNKNOWN_KEY))
		return;
	if (k->trust.trouble == KV_TROUBLE_REFUSED || k->trust.trouble == KV_TROUBLE_ROLE)
		msg_set(m, err, "the source does not accept this key for a mirror: " NEW_TOKEN);
	else if (keyring_explain(k, m))
		msg_wrap(m, err, "the source");
}

int mirror_link_open(struct mirror_link *l, const struct cli_session *own,
		     const struct mirror_notes *n, struct msg *m)
{
	int err = open_transport(l, own, n, m);
	struct kv_client_config cfg;

	if (err)
		return err;
	cfg = cli_client_config(&l->session);
	cfg.name = "paxfs mirror";
	err = kv_client_open(&cfg, &l->session.client, m);
	if (err)
		msg_wrap(m, err, "cannot reach the source");
	mirror_link_explain(l, err, m);
	return err;
}

void mirror_link_close(struct mirror_link *l)
{
	struct cli_session *s = &l->session;

	mirror_link_save_pin(l);
	kv_client_close(s->client);
	address_book_close(s->memory);
	kv_transport_net_free(s->transport);
	keyring_close(s->keyring);
	mem_free(s->endpoints);
	*s = (struct cli_session){0};
}

/* ---- the key file ---- */

/* Returns an errno. */
static int write_key(const char *path, const struct kv_keyfile *file, bool replaces)
{
	const char *name = strrchr(path, '/') + 1;
	char *dir = mem_must_printf("%.*s", (int)(name - path - 1), path), text[KV_KEYFILE_SIZE];
	int error;

	kv_keyfile_format(file, text);
	error = replaces ? own_file_replace(dir, name, text) : own_file_create(dir, name, text);
	explicit_bzero(text, sizeof(text));
	mem_free(dir);
	return error;
}

void mirror_link_save_pin(struct mirror_link *l)
{
	struct keyring *k = l->session.keyring;
	int error;

	if (!k || k->file.cluster_secret || !net_public_is_set(&k->file.cluster) ||
	    net_public_same(&k->file.cluster, &k->trust.cluster))
		return;
	k->file.cluster = k->trust.cluster;
	error = write_key(k->key_path, &k->file, true);
	if (error)
		cli_error(0, "cannot write the source's new key to %s: %s", k->key_path,
			  strerror(error));
}

/* The token names the file, so a repeated command finds the key that may have used the token up. */
static int make_key(const char *dir, const struct kv_token *token, struct mirror_notes *n,
		    struct msg *m)
{
	struct kv_keyfile file = {.key = net_secret_random(), .cluster = token->cluster};
	char *path = mem_must_printf("%s/mirror-%016" PRIx64 ".key", dir,
				     net_secret_hash(token->secret, slice_str("mirror")));
	int error, err;

	memcpy(file.endpoints, token->endpoints, sizeof(file.endpoints));
	error = write_key(path, &file, false);
	err = error && error != EEXIST
		      ? msg_set(m, ERR_IO, "cannot write %s: %s", path, strerror(error))
		      : set_source(n, "", path, m);
	kv_keyfile_release(&file);
	mem_free(path);
	return err;
}

static int claim(struct mirror_link *l, const struct kv_token *token, struct msg *m)
{
	struct cli_admin a;
	struct kv_steer_route route = admin_route(cli_admin_of(&a, &l->session), l->session.endpoints);
	int err = kv_claim_call(&route, token->secret, &(struct kv_claim){.as_node = 0}, m);

	return err ? msg_wrap(m, err, "the source at %s", l->session.endpoints) : 0;
}

int mirror_link_redeem(const struct cli_session *own, const struct kv_token *token,
		       struct mirror_notes *n, struct msg *m)
{
	static const struct net_secret none;
	struct mirror_link l = {0};
	struct keyring *k = NULL;
	int err;

	if (memcmp(token->secret, &none, sizeof(none)) == 0)
		return msg_set(m, ERR_INVAL,
			       "this token is for your own key: run `paxfs access use < TOKEN`, and "
			       "then give --from %s", token->endpoints);
	if (net_public_same(&token->cluster, &own->keyring->trust.cluster))
		return msg_set(m, ERR_INVAL, "this token is of the standby itself: " NEW_TOKEN);
	err = keyring_open("", &k, m);
	if (!err)
		err = k->dir ? make_key(k->dir, token, n, m)
			     : msg_set(m, ERR_IO, "there is no place for a key: set PAXFS_KEY_DIR");
	keyring_close(k);
	if (!err)
		err = open_transport(&l, own, n, m);
	if (!err)
		err = claim(&l, token, m);
	mirror_link_close(&l);
	return err;
}
