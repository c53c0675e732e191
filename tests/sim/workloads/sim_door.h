/* Closed stores (access.md). In a run with an open store, none of this draws a random number. */
#ifndef PAXFS_TESTS_SIM_WORKLOADS_SIM_DOOR_H
#define PAXFS_TESTS_SIM_WORKLOADS_SIM_DOOR_H

#include "kv/access/token.h"
#include "kv/client/trust.h"
#include "tests/sim/sim_cluster.h"

#define SIM_GUEST_MACHINE   (SIM_CLIENT_MACHINE + 13u)
#define SIM_PROWLER_MACHINE (SIM_CLIENT_MACHINE + 14u)
#define SIM_ADMIN_MACHINE   (SIM_MACHINES_MAX - 1u) /* it also initialises the nodes */

/* ---- sim_door.c: keyrings, and the admin ---- */

struct sim_keyring { /* of a machine */
	struct net_secret *key;
	struct net_badge *badge;
	struct net_public pin;
};
struct sim_keyring *sim_keyring(uint32_t machine); /* makes a key if it has none */
void sim_door_equip(struct sim_client_env *e);	   /* its new transport uses the keyring */
const struct kv_token *sim_door_token(const struct sim_node *n); /* --token-file, or NULL */
uint64_t sim_door_next_id(uint64_t after); /* that a client may have had; UINT64_MAX: none */
bool sim_door_bars_a_node(void); /* it has missed the close, and awaits a token */
uint64_t sim_door_barred_ns(const struct sim_node *n); /* the last moment of that wait, or 0 */
const char *sim_door_address(uint32_t machine);

/* For a new store: lets the clients into a closed one, and starts the admin unless it stays open. */
void sim_door_start(struct sim_client_env *e);

/* A busy admin closes the store, grants and revokes. Otherwise he only hands tokens to nodes. */
void sim_door_set_busy(bool busy);

/* ---- sim_guests.c: callers who lose their rights or never had any, and their judge ---- */

void sim_guest_invent(struct kv_pass *out); /* kills the last guest; the next one needs this pass */
void sim_guest_start(const struct net_public *cluster);
void sim_guest_on_revoked(uint64_t roster_version);
void sim_guests_on_closed(uint64_t roster_version);
void sim_guests_on_confirmed(const struct kv_who *who);
void sim_guests_set_busy(bool busy);

#endif
