/* The admin runs the procedures of `paxfs access` (admin/), each time over new connections. */
#include "tests/sim/workloads/sim_door.h"

#include <stdio.h>

#include "admin/cluster_close.h"
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/node/node_internal.h"
#include "kv/roster/access_call.h"
#include "tests/sim/faults/sim_attack.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/workloads/sim_admin.h"
#include "tests/sim/world/sim_disk.h"

#define CALL_NS	       NS_PER_S
#define PAUSE_NS       (600 * NS_PER_MS) /* at most, between two commands */
#define OPEN_NS	       (8 * NS_PER_S)	 /* at most, before the first attempt to close */
#define MOUNT_MACHINES 8u		 /* the first ones of clients; the others are admins */

static struct {
	bool busy;
	bool has_rested; /* a store that is still open then stays so: the disaster is near */
	struct kv_pass guest;
	enum { GUEST_NONE, GUEST_INVENTED, GUEST_GRANTED } stage;
} admin;

/* ---- ids: those of a closed store are too far apart to try them all ---- */

static uint64_t *ids;
static size_t id_count;
static void (*set_session)(struct kv_transport *t, uint64_t client);

static void note_session(struct kv_transport *t, uint64_t client)
{
	ids = mem_must_realloc(ids, sizeof(*ids) * (id_count + 1));
	ids[id_count++] = client;
	set_session(t, client);
}

uint64_t sim_door_next_id(uint64_t after)
{
	uint64_t next = sim_cluster.cfg.door == SIM_DOOR_OPEN ? after + 1 : UINT64_MAX;

	for (size_t i = 0; i < id_count; i++)
		if (ids[i] > after && ids[i] < next)
			next = ids[i];
	return next;
}

/* ---- keyrings ---- */

struct sim_keyring *sim_keyring(uint32_t machine)
{
	static struct sim_keyring rings[SIM_MACHINES_MAX];
	struct sim_keyring *k = &rings[machine];

	if (!k->key) {
		k->key = net_secret_random();
		k->badge = net_badge_new(k->key, NULL);
	}
	return k;
}

static const struct net_badge *badge(struct kv_trust *t)
{
	(void)t;
	return sim_keyring(sim_self()->machine->id)->badge;
}

static void learn(struct kv_trust *t, const struct kv_layout *l)
{
	if (!l)
		sim_keyring(sim_self()->machine->id)->pin = t->cluster;
}

static void troubled(struct kv_trust *t)
{
	sim_note("trouble %u with %s", t->trouble, t->trouble_at);
}

void sim_door_equip(struct sim_client_env *e)
{
	const struct sim_keyring *k = sim_keyring(sim_self()->machine->id);

	e->trust = (struct kv_trust){.endpoints = sim_cluster.endpoints,
				     .has_key = true,
				     .present.key = net_secret_public(k->key),
				     .badge = badge,
				     .learn = learn,
				     .troubled = troubled,
				     .cluster = k->pin};
	kv_transport_net_trust(e->transport, &e->trust);
	set_session = e->transport->set_session;
	e->transport->set_session = note_session;
}

/* ---- commands ---- */

const char *sim_door_address(uint32_t machine)
{
	static char texts[SIM_NODES_MAX + 1][48];

	snprintf(texts[machine], sizeof(texts[0]), "%s:%u", sim_cluster.nodes[machine].machine.address,
		 SIM_PORT);
	return texts[machine];
}

static bool is_closed(void)
{
	return sim_roster()->access.door == KV_DOOR_CLOSED;
}

static const struct net_public *cluster_key(void)
{
	return &sim_roster()->access.cluster;
}

static void next_command(struct sim_client_env *e)
{
	kv_transport_net_free(e->transport);
	CHECK(kv_transport_net_new(e->loop, &e->transport) == 0);
	kv_transport_net_fail_fast(e->transport);
	sim_door_equip(e);
	if (is_closed())
		e->trust.cluster = *cluster_key();
}

static const struct kv_steer_route *route(struct sim_client_env *e)
{
	static struct kv_steer_route r;
	struct env *env = loop_env(e->loop);

	r = (struct kv_steer_route){e->transport, env, sim_door_address(sim_node_any()->id),
				    env_mono_ns(env) + CALL_NS};
	return &r;
}

/* Returns the version of the roster that has the change, or 0. */
static uint64_t change(struct sim_client_env *e, enum kv_access_op op, struct kv_access with)
{
	struct admin a = sim_admin(e, CALL_NS);
	struct admin_outcome outcome;
	struct msg m = {""};
	uint64_t version;
	int err = admin_change(&a, sim_door_address(sim_node_any()->id),
			       &(struct kv_access_request){op, with, 0}, &outcome, &m);

	sim_trace("access request %u (%s): %s", op, with.passes[0].name, err ? m.text : "granted");
	if (err)
		return 0;
	version = outcome.roster.version;
	kv_roster_release(&outcome.roster);
	return version;
}

static uint64_t change_one(struct sim_client_env *e, enum kv_access_op op, struct kv_pass p)
{
	return change(e, op, (struct kv_access){.passes = &p, .pass_count = 1});
}

/* For the judge of the guests, who needs each answer. */
static void confirm(struct sim_client_env *e)
{
	struct kv_who who;

	for (uint32_t i = 1; i <= sim_cluster.machines; i++)
		if (sim_node_up(&sim_cluster.nodes[i]) &&
		    kv_who_call(route(e), sim_door_address(i), &who, NULL) == 0)
			sim_guests_on_confirmed(&who);
}

static const struct kv_access *listed(void) /* or NULL. sim_roster() ends with a rescue. */
{
	uint32_t leader = sim_cluster_leader(0);

	return leader ? &sim_cluster.nodes[leader].kv->roster.access : NULL;
}

/* ---- closing ---- */

static enum kv_role role_of(uint32_t machine)
{
	return machine < SIM_CLIENT_MACHINE + MOUNT_MACHINES ? KV_ROLE_MOUNT : KV_ROLE_ADMIN;
}

/* Adds a pass for each machine of clients that has none in @with, and gives the others their role. */
static void admit_clients(struct kv_access *with)
{
	for (uint32_t i = SIM_CLIENT_MACHINE; i < SIM_ADMIN_MACHINE; i++) {
		struct kv_pass p = {.role = role_of(i), .key = net_secret_public(sim_keyring(i)->key)};
		const struct kv_pass *planned = kv_access_by_key(with, &p.key);

		snprintf(p.name, sizeof(p.name), "machine%u", i);
		if (planned && p.role == KV_ROLE_ADMIN)
			with->passes[planned - with->passes].role = p.role;
		else if (!planned && i != SIM_GUEST_MACHINE && i != SIM_PROWLER_MACHINE)
			admin_add_pass(with, &p);
	}
}

/* Real clients that are away or need another role wait for `access grant`. The workloads cannot wait. */
static void on_plan(struct cluster_close *c)
{
	admit_clients(&c->with);
}

static int agree(struct cluster_close *c)
{
	(void)c;
	return admin.busy ? 0 : ERR_CANCELED;
}

static int refresh(struct cluster_close *c, const struct kv_roster **out)
{
	(void)c;
	*out = sim_roster();
	return 0;
}

/* A node that joins after the last check stays outside until it gets a token. */
static void try_to_close(struct sim_client_env *e)
{
	static const struct cluster_close_hooks hooks = {
		.on_plan = on_plan, .agree = agree, .refresh = refresh};
	struct cluster_close c = {.hooks = &hooks, .without = ""};
	struct admin a = sim_admin(e, CALL_NS);
	struct msg m = {""};
	int err;

	if (sim_roster()->level == 1)
		return;
	err = cluster_close(&a, sim_roster(), &c, &m);
	sim_trace("close: %s", !err ? "done" : m.text[0] ? m.text : err_text(err));
	cluster_close_release(&c);
}

/* ---- tokens of nodes: one for each disk ---- */

static struct net_secret token_of(const struct sim_node *n)
{
	struct net_secret s = {0};

	snprintf((char *)s.bytes, sizeof(s.bytes), "%s", sim_disk_name(n->machine.disk));
	return s;
}

const struct kv_token *sim_door_token(const struct sim_node *n)
{
	static struct net_secret secrets[SIM_NODES_MAX + 1];
	static struct kv_token tokens[SIM_NODES_MAX + 1];

	if (!is_closed())
		return NULL;
	secrets[n->id] = token_of(n);
	tokens[n->id] = (struct kv_token){.cluster = *cluster_key(), .secret = &secrets[n->id]};
	return &tokens[n->id];
}

static bool is_barred(const struct sim_node *n)
{
	return is_closed() && n->proc && n->kv && n->kv->has_layout &&
	       !n->kv->gate.keys.cluster_secret;
}

bool sim_door_bars_a_node(void)
{
	for (uint32_t i = 1; i <= sim_cluster.machines; i++)
		if (is_barred(&sim_cluster.nodes[i]))
			return true;
	return false;
}

static uint64_t admitted_ns[SIM_NODES_MAX + 1]; /* when a barred node last got the cluster's key */

SIM_WRAP(int, kv__keys_enrol,
	 (struct kv_node * node, const uint8_t secret[NET_KEY_SIZE], const struct net_secret *former,
	  const struct net_public *creator, struct msg *m))
{
	const struct sim_node *n = sim_self()->user;
	bool was_barred = is_barred(n);
	int err = __real_kv__keys_enrol(node, secret, former, creator, m);

	if (was_barred)
		admitted_ns[n->id] = sim_now();
	return err;
}

uint64_t sim_door_barred_ns(const struct sim_node *n)
{
	return is_barred(n) ? sim_now() : admitted_ns[n->id];
}

static void invite(struct sim_client_env *e, const struct sim_node *n)
{
	struct net_secret token = token_of(n);
	struct kv_pass p = {.role = KV_ROLE_NODE, .token = net_secret_public(&token)};

	if (!sim_node_up(n) || n->kv->gate.keys.cluster_secret)
		return;
	if (!n->kv->gate.token.secret)
		sim_attack_kill(n->id, 0);
	snprintf(p.name, sizeof(p.name), "%s", sim_disk_name(n->machine.disk));
	if (listed() && !kv_access_by_token(listed(), &p.token) && change_one(e, KV_ACCESS_GRANT, p))
		sim_fault_note(SIM_FAULT_NODE_TOKEN);
}

/* ---- guests ---- */

static void revoke_guest(struct sim_client_env *e)
{
	const struct kv_pass *p = kv_access_by_name(listed(), admin.guest.name);
	uint64_t version = p ? change_one(e, KV_ACCESS_REVOKE, *p) : 0;

	if (version)
		sim_guest_on_revoked(version);
	if (version || !p) /* a rescue may have lost the pass */
		admin.stage = GUEST_NONE;
}

static void host(struct sim_client_env *e)
{
	if (admin.stage == GUEST_NONE && sim_chance(300000)) {
		sim_guest_invent(&admin.guest);
		admin.stage = GUEST_INVENTED;
	}
	if (admin.stage == GUEST_INVENTED && change_one(e, KV_ACCESS_GRANT, admin.guest)) {
		sim_guest_start(cluster_key());
		admin.stage = GUEST_GRANTED;
	} else if (admin.stage == GUEST_GRANTED && listed() && sim_chance(300000)) {
		revoke_guest(e);
	}
	confirm(e);
}

/* ---- the admin's life ---- */

static void administer(struct sim_client_env *e)
{
	if (!is_closed())
		fiber_sleep(sim_below(OPEN_NS));
	while (!is_closed()) {
		if (admin.busy)
			try_to_close(e);
		next_command(e);
		if (!is_closed())
			fiber_sleep(sim_below(PAUSE_NS));
	}
	sim_fault_note(sim_cluster.cfg.door == SIM_DOOR_CLOSED ? SIM_FAULT_CREATE : SIM_FAULT_CLOSE);
	sim_guests_on_closed(sim_roster()->version);
	for (;;) {
		next_command(e);
		for (uint32_t i = 1; i <= sim_cluster.machines; i++)
			invite(e, &sim_cluster.nodes[i]);
		if (admin.busy)
			host(e);
		fiber_sleep(sim_below(PAUSE_NS));
	}
}

void sim_door_start(struct sim_client_env *e)
{
	static struct sim_client_env env = {.fn = administer};
	struct kv_access clients = {0};

	if (sim_cluster.cfg.door == SIM_DOOR_CLOSED) {
		admit_clients(&clients);
		while (!change(e, KV_ACCESS_GRANT, clients))
			fiber_sleep(sim_below(PAUSE_NS));
		kv_access_release(&clients);
	}
	if (sim_cluster.cfg.door != SIM_DOOR_OPEN)
		sim_proc_start("admin", sim_self()->machine, sim_client_main, &env);
}

void sim_door_set_busy(bool busy)
{
	admin.busy = busy && sim_cluster.cfg.door != SIM_DOOR_OPEN && (is_closed() || !admin.has_rested);
	admin.has_rested |= !busy;
	sim_guests_set_busy(admin.busy);
}
