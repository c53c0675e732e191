/* What a keyring knows about stores: one file NAME.pin for each, of four lines.
 *
 *     the cluster's public key; for a local store, the uid that runs it
 *     the cluster's id, or zeros
 *     all addresses and names that the store has had
 *     CRC-32C of the lines above */
#ifndef PAXFS_TOOLS_KEYS_PINS_H
#define PAXFS_TOOLS_KEYS_PINS_H

#include "kv/client/trust.h"

#define PIN_NAME_SIZE 64u

struct pin {
	char name[PIN_NAME_SIZE];
	struct kv_pin of; /* without a key: a local store */
	uint32_t runner;
	char *addresses; /* owned */
};

struct pins {
	struct pin *v; /* owned */
	uint32_t count;
};

/* Release @out after errors too. ERR_CORRUPT: a file is damaged, and may have been about any store. */
int pins_load(const char *dir, struct pins *out, struct msg *m);
void pins_release(struct pins *all);

/* Finds or adds the pin of @cluster. That moves the others. */
struct pin *pins_of(struct pins *all, const struct net_public *cluster);
/* The pin that has, or began with, the key @cluster: a rotation keeps its file's name. Or NULL. */
struct pin *pins_find(const struct pins *all, const struct net_public *cluster);
/* The pin of a cluster other than @but that has one of @addresses; or NULL. */
const struct pin *pins_at(const struct pins *all, const char *addresses, const struct net_public *but);
/* Gives @p those of @addresses that no cluster has yet. False: there are none. */
bool pins_extend(const struct pins *all, struct pin *p, const char *addresses);
bool pin_strip(struct pin *p, const char *addresses); /* false: it has none of them */

char *pin_text(const struct pin *p);				   /* the caller's */
int pin_save(const struct pin *p, const char *dir, struct msg *m); /* removes one without addresses */

#endif
