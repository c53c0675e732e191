/* A user's key and pins, as the kv_trust of one command or mount (docs/operate/access.md). */
#ifndef PAXFS_TOOLS_KEYS_KEYRING_H
#define PAXFS_TOOLS_KEYS_KEYRING_H

#include "kv/access/keyfile.h"
#include "tools/keys/own_file.h"
#include "tools/keys/pins.h"

#define KEYRING_OPEN_STORE "the store is open to everybody; `paxfs access close` closes it"
#define KEYRING_NEW_ADMIN                                                                          \
	"root on any server gets an admin token from `paxfs access grant admin NAME --as-node`"
#define KEYRING_NO_ADMIN ". If no admin is left, " KEYRING_NEW_ADMIN /* follows "ask an admin" */

struct keyring {
	struct kv_trust trust;
	char *dir; /* NULL: there is no place for pins */
	char *key_path;
	bool named;   /* the user has named a key file */
	bool of_node; /* that file gains the cluster's secret when the store closes */
	struct kv_keyfile file;
	struct net_badge **badges; /* the last one is for `file`; peers may point to the others */
	uint32_t badge_count;
	struct net_public badge_key;

	struct pins pins;
	struct kv_pin *clusters; /* for `trust` */
	char *endpoints;	 /* as typed */
	char *addresses;	 /* those, their numbers, and the nodes of each layout */
	uint8_t cluster_id[KV_CLUSTER_ID_SIZE];
	bool has_hearsay; /* in those two, from a layout that came in plaintext */
	char pin_name[PIN_NAME_SIZE];
	struct own_writer writer;

	bool logs; /* a mount: trouble goes to the log */
	time_t quiet_until[KV_TROUBLE_REFUSED + 1];
};

/* @key_file: NULL for $PAXFS_KEY_FILE; without that, or with "", the user's own key.
 * Creates nothing. */
int keyring_open(const char *key_file, struct keyring **out, struct msg *m);
int keyring_open_node(const char *data, struct keyring **out, struct msg *m);
void keyring_close(struct keyring *k); /* after its transport; takes NULL */

/* The addresses of the key file, or of the only pinned cluster. The caller's; NULL: there is none. */
char *keyring_only_store(const struct keyring *k);
/* Chooses the pin for a store. @numeric is borrowed for the keyring's life. */
int keyring_aim(struct keyring *k, const char *typed, const char *numeric, struct msg *m);
void keyring_trust_user(struct keyring *k, uint32_t runner); /* the store is local, and his */

int keyring_key(struct keyring *k, struct net_public *out, struct msg *m); /* makes it if need be */
void keyring_own_name(char out[KV_ACCESS_NAME_SIZE]);			   /* "user@host" */
void keyring_for_mount(struct keyring *k); /* presents a key, stored or not */

/* From now on the transport trusts @cluster alone. ERR_EXISTS: its addresses are another's. */
int keyring_expect(struct keyring *k, const struct net_public *cluster, struct msg *m);
int keyring_save_pin(struct keyring *k, struct msg *m); /* of that cluster; waits for the disk */
void keyring_tell_files(struct keyring *k); /* names key and that pin on standard error */
/* Records, if it can, that @runner runs the local store in @data. */
void keyring_note_local(const char *data, const char *endpoints, uint32_t runner);

bool keyring_is_open_store(const struct keyring *k);
bool keyring_explain(const struct keyring *k, struct msg *m); /* the last refusal, and what to type */

#endif
