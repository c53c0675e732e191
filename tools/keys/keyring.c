#include "tools/keys/keyring.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/address_list.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/list.h"
#include "base/logger.h"
#include "base/mem.h"
#include "kv/datadir/datadir_entry.h"
#include "net/address.h"

#define KEY_NAME "key"
#define QUIET_S	 60 /* between a mount's log lines about one kind of trouble */

/* ---- places ---- */

static char *name_dir(void)
{
	const char *own = secure_getenv("PAXFS_KEY_DIR"), *config = secure_getenv("XDG_CONFIG_HOME");
	const char *home = secure_getenv("HOME");
	const struct passwd *user;

	if (own && own[0])
		return mem_must_strdup(own);
	if (geteuid() == 0)
		return mem_must_strdup("/etc/paxfs/keys");
	if (config && config[0] == '/')
		return mem_must_printf("%s/paxfs", config);
	if ((!home || home[0] != '/') && (user = getpwuid(geteuid())) != NULL)
		home = user->pw_dir;
	return home && home[0] == '/' ? mem_must_printf("%s/.config/paxfs", home) : NULL;
}

/* A directory of that name may be older than keyrings, and have any mode. */
static bool is_unused(const char *path)
{
	DIR *dir = opendir(path);
	bool unused = true;

	if (!dir)
		return errno == ENOTDIR;
	for (const struct dirent *e; unused && (e = readdir(dir)) != NULL;)
		unused = strcmp(e->d_name, KEY_NAME) != 0 && !strstr(e->d_name, ".pin");
	closedir(dir);
	return unused;
}

/* After su(1) the environment may name the keyring of another user: that one counts as empty. */
static int open_dir(struct keyring *k, struct msg *m)
{
	struct stat st;
	char *real;

	k->dir = name_dir();
	if (!k->dir)
		return 0;
	if (k->dir[0] != '/')
		return msg_set(m, ERR_INVAL, "PAXFS_KEY_DIR must be an absolute path");
	real = realpath(k->dir, NULL);
	if (!real && (errno == ENOENT || errno == ENOTDIR || errno == EACCES))
		return 0;
	if (real) {
		mem_free(k->dir);
		k->dir = mem_must_strdup(real);
		free(real);
	}
	if (stat(k->dir, &st) == 0 && st.st_uid != geteuid() && eaccess(k->dir, R_OK) != 0)
		return 0;
	return is_unused(k->dir) ? 0 : pins_load(k->dir, &k->pins, m);
}

/* ---- the key ---- */

static bool is_in_data_directory(const char *path)
{
	const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;
	char *lock = mem_must_printf("%.*sLOCK", (int)(name - path), path);
	bool found = strcmp(name, KEY_NAME) == 0 && access(lock, F_OK) == 0;

	mem_free(lock);
	return found;
}

static int check_key_file(const struct keyring *k, int fd, struct msg *m)
{
	struct stat st;

	if (fstat(fd, &st) != 0 || !S_ISREG(st.st_mode))
		return msg_set(m, ERR_INVAL, "%s is no key file", k->key_path);
	/* Root may share a key with a group, as Kubernetes does with a Secret. */
	if (k->named && st.st_uid == 0 && !(st.st_mode & 037))
		return 0;
	if (st.st_mode & 077)
		return msg_set(m, ERR_PERM, "others may use the key file: run `chmod 600 %s`",
			       k->key_path);
	if (st.st_uid != geteuid() && !(k->named && is_in_data_directory(k->key_path)))
		return msg_set(m, ERR_PERM, "the key file %s belongs to another user", k->key_path);
	return 0;
}

static int read_key(struct keyring *k, struct msg *m)
{
	int fd = open(k->key_path, O_RDONLY | O_NONBLOCK | O_CLOEXEC), err;
	struct kv_keyfile file = {0};
	char text[4 * KV_KEYFILE_SIZE]; /* it may be in UTF-16, with wrapped lines */
	ssize_t len;

	if (fd < 0)
		return msg_set(m, ERR_IO, "the key file %s: %s", k->key_path, strerror(errno));
	err = check_key_file(k, fd, m);
	len = err ? 0 : read(fd, text, sizeof(text));
	close(fd);
	if (len == (ssize_t)sizeof(text)) /* a long comment must not cut the cluster's key off */
		err = msg_set(m, ERR_CORRUPT, "%s is too long, or no key file", k->key_path);
	if (!err && (len <= 0 || kv_keyfile_parse(slice_of(text, (size_t)len), &file) != 0 || !file.key))
		err = msg_set(m, ERR_CORRUPT, "%s is damaged, or no key file", k->key_path);
	explicit_bzero(text, sizeof(text));
	if (err)
		return err;
	kv_keyfile_release(&k->file);
	k->file = file;
	k->trust.has_key = true;
	return 0;
}

int keyring_key(struct keyring *k, struct net_public *out, struct msg *m)
{
	char text[KV_KEYFILE_SIZE];
	int error, err = 0;

	if (!k->file.key)
		k->file.key = net_secret_random();
	if (!k->trust.has_key) {
		if (!k->dir)
			return msg_set(m, ERR_IO, "there is no place for your key: set PAXFS_KEY_DIR");
		kv_keyfile_format(&k->file, text);
		error = own_file_create(k->dir, KEY_NAME, text);
		explicit_bzero(text, sizeof(text));
		if (error && error != EEXIST) /* of two first commands, one wins */
			return msg_set(m, ERR_IO, "cannot write %s: %s; PAXFS_KEY_DIR names another "
				       "directory", k->key_path, strerror(error));
		err = read_key(k, m);
	}
	if (!err)
		*out = net_secret_public(k->file.key);
	return err;
}

static const struct net_badge *badge(struct kv_trust *t)
{
	struct keyring *k = container_of(t, struct keyring, trust);
	struct net_public key;
	struct net_badge *b;

	if (k->badge_count && !k->file.cluster_secret)
		return k->badges[k->badge_count - 1];
	if (k->of_node || k->badge_count) /* a rotation gives a node another key */
		(void)read_key(k, NULL);
	if (!k->file.key)
		k->file.key = net_secret_random();
	key = net_secret_public(k->file.key);
	if (net_public_same(&key, &k->badge_key))
		return k->badges[k->badge_count - 1];
	b = net_badge_new(k->file.key, k->file.cluster_secret);
	net_badge_add_signer(b, k->file.next_secret);
	k->badge_key = key;
	k->badges = mem_must_realloc(k->badges, sizeof(struct net_badge *) * (k->badge_count + 1));
	k->badges[k->badge_count++] = b;
	return b;
}

void keyring_own_name(char out[KV_ACCESS_NAME_SIZE])
{
	const struct passwd *user = getpwuid(geteuid());
	char host[256] = "";

	(void)gethostname(host, sizeof(host) - 1);
	snprintf(out, KV_ACCESS_NAME_SIZE, "%.16s@%.46s", user ? user->pw_name : "user", host);
	if (!kv_access_name_ok(out))
		snprintf(out, KV_ACCESS_NAME_SIZE, "user%u", geteuid());
}

void keyring_for_mount(struct keyring *k)
{
	struct kv_present *p = &k->trust.present;
	struct msg m = {""};

	if (keyring_key(k, &p->key, &m) != 0) {
		log_info("this mount's key ends with it: " LOG_NAME, m.text);
		p->key = net_secret_public(k->file.key);
		k->trust.has_key = true;
	}
	keyring_own_name(p->name);
	k->logs = true;
}

/* ---- pins ---- */

/* NULL: it is up to date, or has no place. */
static const struct pin *update_pin(struct keyring *k)
{
	static const uint8_t unknown[KV_CLUSTER_ID_SIZE];
	struct pin *p;
	bool changed;

	if (!k->dir || !net_public_is_set(&k->trust.cluster))
		return NULL;
	p = pins_find(&k->pins, &k->trust.former);
	changed = p && net_public_same(&p->of.key, &k->trust.former);
	if (changed)
		p->of.key = k->trust.cluster;
	else
		p = pins_of(&k->pins, &k->trust.cluster);
	changed |= pins_extend(&k->pins, p, k->addresses);
	if (memcmp(k->cluster_id, unknown, sizeof(unknown)) != 0 &&
	    memcmp(k->cluster_id, p->of.cluster, sizeof(unknown)) != 0) {
		memcpy(p->of.cluster, k->cluster_id, sizeof(unknown));
		changed = true;
	}
	return changed ? p : NULL;
}

/* What a store has said in plaintext may go into a first pin, but must not change an older one. */
static void drop_hearsay(struct keyring *k)
{
	for (uint32_t i = 0; k->has_hearsay && i < k->trust.pin_count; i++) {
		if (!net_public_same(&k->clusters[i].key, &k->trust.cluster))
			continue;
		mem_free(k->addresses);
		k->addresses = mem_must_printf("%s,%s", k->trust.endpoints, k->endpoints);
		memset(k->cluster_id, 0, sizeof(k->cluster_id));
		k->has_hearsay = false;
	}
}

static void learn(struct kv_trust *t, const struct kv_layout *l)
{
	struct keyring *k = container_of(t, struct keyring, trust);
	char key[NET_KEY_TEXT_SIZE];
	const struct pin *p;

	drop_hearsay(k);
	if (l) {
		k->has_hearsay = !net_public_is_set(&t->cluster);
		memcpy(k->cluster_id, l->cluster, sizeof(l->cluster));
		for (uint32_t i = 0; i < l->node_count; i++)
			address_list_add(&k->addresses, l->nodes[i].address);
	} else if (k->logs) {
		net_public_format(&t->cluster, key);
		log_info("the store is closed: using TLS, and trusting cluster " LOG_NAME " alone", key);
	}
	p = update_pin(k);
	if (!p)
		return;
	if (!k->pin_name[0])
		memcpy(k->pin_name, p->name, sizeof(p->name));
	own_writer_put(&k->writer, pin_text(p));
}

int keyring_expect(struct keyring *k, const struct net_public *cluster, struct msg *m)
{
	const struct pin *own = pins_find(&k->pins, cluster), *other;
	char key[NET_KEY_TEXT_SIZE];

	if (own) /* a token may be older than a rotation */
		cluster = &own->of.key;
	other = pins_at(&k->pins, k->addresses, cluster);
	if (other) {
		net_public_format(&other->of.key, key);
		return msg_set(m, ERR_EXISTS, "you have pinned another cluster at these addresses, %s; "
			       "if it has left them or has a new key, run `paxfs access forget -e %s`",
			       key, k->endpoints);
	}
	k->trust.cluster = *cluster;
	return 0;
}

int keyring_save_pin(struct keyring *k, struct msg *m)
{
	own_writer_wait(&k->writer);
	(void)update_pin(k);
	return k->dir ? pin_save(pins_of(&k->pins, &k->trust.cluster), k->dir, m) : 0;
}

void keyring_tell_files(struct keyring *k)
{
	fprintf(stderr, "your key is %s\n", k->key_path);
	if (k->dir)
		fprintf(stderr, "the store's pin is %s/%s\n", k->dir,
			pins_of(&k->pins, &k->trust.cluster)->name);
}

void keyring_trust_user(struct keyring *k, uint32_t runner)
{
	k->trust.local = true;
	k->trust.runner = runner;
}

char *keyring_only_store(const struct keyring *k)
{
	char address[ADDRESS_SIZE_MAX], *numeric = NULL;
	const char *rest = NULL;
	struct address parsed;

	if (k->file.endpoints[0])
		return mem_must_strdup(k->file.endpoints);
	for (uint32_t i = 0; i < k->pins.count; i++) {
		if (!net_public_is_set(&k->pins.v[i].of.key)) /* a local store, perhaps long gone */
			continue;
		if (rest)
			return NULL;
		rest = k->pins.v[i].addresses;
	}
	while (rest && address_list_next(&rest, address)) {
		if (address_parse(address, &parsed, NULL) != 0) /* a name: its number is there, too */
			continue;
		if (numeric)
			address_list_add(&numeric, address);
		else
			numeric = mem_must_strdup(address);
	}
	return numeric;
}

int keyring_aim(struct keyring *k, const char *typed, const char *numeric, struct msg *m)
{
	const struct pin *p;

	k->trust.endpoints = numeric;
	k->endpoints = mem_must_strdup(typed);
	k->addresses = mem_must_printf("%s,%s", numeric, typed);
	k->trust.pins = k->clusters = mem_must_alloc(sizeof(*k->clusters) * (k->pins.count + 1));
	for (uint32_t i = 0; i < k->pins.count; i++) {
		p = &k->pins.v[i];
		if (net_public_is_set(&p->of.key))
			k->clusters[k->trust.pin_count++] = p->of;
		else if (address_list_overlaps(numeric, p->addresses))
			keyring_trust_user(k, p->runner);
	}
	p = pins_at(&k->pins, k->addresses, &(struct net_public){{0}});
	return p ? keyring_expect(k, &p->of.key, m) : 0;
}

void keyring_note_local(const char *data, const char *endpoints, uint32_t runner)
{
	struct pin note = {.runner = runner, .addresses = mem_must_strdup(endpoints)};
	struct keyring k = {0};
	bool due = open_dir(&k, NULL) == 0 && k.dir;

	snprintf(note.name, sizeof(note.name), "local-%08x.pin", crc32c(0, data, strlen(data)));
	for (uint32_t i = 0; due && i < k.pins.count; i++) {
		struct pin *p = &k.pins.v[i];

		if (strcmp(p->name, note.name) == 0)
			due = p->runner != runner || strcmp(p->addresses, endpoints) != 0;
		else if (!net_public_is_set(&p->of.key) && pin_strip(p, endpoints))
			(void)pin_save(p, k.dir, NULL); /* an earlier store has had the port */
	}
	if (due)
		(void)pin_save(&note, k.dir, NULL);
	mem_free(note.addresses);
	pins_release(&k.pins);
	mem_free(k.dir);
}

/* ---- refusals ---- */

bool keyring_is_open_store(const struct keyring *k)
{
	return k->trust.greeted && k->trust.who.door == KV_DOOR_OPEN;
}

bool keyring_explain(const struct keyring *k, struct msg *m)
{
	const struct kv_trust *t = &k->trust;
	char key[NET_KEY_TEXT_SIZE];

	net_public_format(&t->cluster, key);
	if (t->trouble == KV_TROUBLE_REFUSED)
		msg_set(m, 0,
			"the store is closed, and %s: ask an admin for a token (`paxfs access "
			"grant`), then run `paxfs access use < TOKEN`" KEYRING_NO_ADMIN,
			t->has_key ? "your key is unknown or revoked" : "you have no key");
	else if (t->trouble == KV_TROUBLE_UNKNOWN)
		msg_set(m, 0, "the node at %s does not know your key, and finds no leader of group 0 "
			"to ask: try again, or use a node's key (PAXFS_KEY_FILE=DATA/key)",
			t->trouble_at);
	else if (t->trouble == KV_TROUBLE_ROLE && t->who.pass.tenancy.count)
		msg_set(m, 0, "your key is confined to %s, and this needs more of the store",
			kv_tenancy_text(&t->who.pass.tenancy, (char[KV_TENANCY_SIZE]){0}));
	else if (t->trouble == KV_TROUBLE_ROLE && t->who.pass.number)
		msg_set(m, 0,
			"your key has the role %s, which may not do this: ask an admin (`paxfs "
			"access grant`)" KEYRING_NO_ADMIN,
			kv_role_text(t->who.role, &t->who.pass));
	else if (t->trouble == KV_TROUBLE_ROLE && t->who.role == KV_ROLE_USER)
		msg_set(m, 0, "only root and the store's owner may do this: use sudo");
	else if (t->trouble == KV_TROUBLE_ROLE)
		msg_set(m, 0, "the node at %s has refused a request: see its log", t->trouble_at);
	else if (t->trouble == KV_TROUBLE_FULL)
		msg_set(m, 0, "the node at %s has too many clients for its limit on open files: end "
			"some, or raise the limit (see `paxfs health`)", t->trouble_at);
	else if (t->trouble == KV_TROUBLE_USER)
		msg_set(m, 0, "a user who does not run this store listens at %s: `ss -ltne` shows "
			"who; if the store is gone, run `paxfs access forget -e %s`", t->trouble_at,
			k->endpoints);
	else if (t->trouble == KV_TROUBLE_CLUSTER && !net_public_is_set(&t->cluster))
		msg_set(m, 0, "%s speaks no TLS, or has changed its key: does it run this version of "
			"paxfs?", t->trouble_at);
	else if (t->trouble == KV_TROUBLE_CLUSTER && !t->greeted && !k->dir)
		msg_set(m, 0, "%s is no node of cluster %s; if an admin has rotated that key, put "
			"the new one into the line `cluster` of your key file", t->trouble_at, key);
	else if (t->trouble == KV_TROUBLE_CLUSTER && t->greeted)
		msg_set(m, 0, "%s is no node of cluster %s", t->trouble_at, key);
	else if (t->trouble == KV_TROUBLE_CLUSTER)
		msg_set(m, 0, "%s is no node of the cluster that you have pinned; if a new store has "
			"replaced that one, or an admin has rotated its key, "
			"run `paxfs access forget %s`",
			t->trouble_at, key);
	return t->trouble != KV_TROUBLE_NONE;
}

static void troubled(struct kv_trust *t)
{
	struct keyring *k = container_of(t, struct keyring, trust);
	struct timespec now;
	struct msg m;

	clock_gettime(CLOCK_MONOTONIC, &now);
	if (!k->logs || (!t->greeted && t->trouble != KV_TROUBLE_FULL) ||
	    now.tv_sec < k->quiet_until[t->trouble] || !keyring_explain(k, &m))
		return;
	k->quiet_until[t->trouble] = now.tv_sec + QUIET_S;
	log_warn(LOG_NAME, m.text);
}

/* ---- opening ---- */

static int load(struct keyring *k, struct msg *m)
{
	int err = k->named ? read_key(k, m) : 0;

	k->trust.cluster = *kv_keyfile_cluster(&k->file);
	if (k->of_node) /* it may lack the file: its disk is full, and its store not closed */
		return 0;
	if (err || net_public_is_set(&k->file.cluster))
		return err;
	err = open_dir(k, m);
	if (err || k->named || !k->dir)
		return err;
	k->key_path = mem_must_printf("%s/" KEY_NAME, k->dir);
	return eaccess(k->key_path, F_OK) == 0 ? read_key(k, m) : 0;
}

static int open_with(char *key_path, bool of_node, struct keyring **out, struct msg *m)
{
	struct keyring *k = mem_must_alloc(sizeof(*k));
	int err;

	k->trust = (struct kv_trust){
		.self = geteuid(), .badge = badge, .learn = learn, .troubled = troubled};
	k->key_path = key_path;
	k->named = key_path != NULL;
	k->of_node = of_node;
	err = load(k, m);
	own_writer_init(&k->writer, k->dir, k->pin_name);
	k->writer.warns = true;
	if (err)
		keyring_close(k);
	else
		*out = k;
	return err;
}

int keyring_open(const char *key_file, struct keyring **out, struct msg *m)
{
	const char *path = key_file ? key_file : secure_getenv("PAXFS_KEY_FILE");

	return open_with(path && path[0] ? mem_must_strdup(path) : NULL, false, out, m);
}

int keyring_open_node(const char *data, struct keyring **out, struct msg *m)
{
	return open_with(mem_must_printf("%s/%s", data, DATADIR_KEY), true, out, m);
}

void keyring_close(struct keyring *k)
{
	if (!k)
		return;
	own_writer_release(&k->writer);
	for (uint32_t i = 0; i < k->badge_count; i++)
		net_badge_free(k->badges[i]);
	mem_free(k->badges);
	kv_keyfile_release(&k->file);
	pins_release(&k->pins);
	mem_free(k->clusters);
	mem_free(k->endpoints);
	mem_free(k->addresses);
	mem_free(k->key_path);
	mem_free(k->dir);
	mem_free(k);
}
