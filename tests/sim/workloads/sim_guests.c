/* A guest works with a pass, and goes on when it is revoked. A prowler calls without a key, with an
 * unknown one, or with that of a former guest. A node that has confirmed a ban must serve neither. */
#include <stdio.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/node/node_internal.h"
#include "kv/roster/access_call.h"
#include "kv/session.h"
#include "tests/sim/workloads/sim_door.h"
#include "tests/sim/workloads/sim_tenant.h"

#define CALL_NS	 (300 * NS_PER_MS)
#define PAUSE_NS (200 * NS_PER_MS) /* at most, between two calls */

struct ban {
	const struct net_badge *badge; /* NULL: of callers in plaintext */
	struct net_public key;
	uint64_t version;	   /* of a roster that has it */
	bool confirmed[NODES_MAX]; /* by id */
};

struct caller {
	struct sim_machine machine;
	struct sim_client_env env;
	struct sim_proc *proc;
};

static struct ban *bans;
static uint32_t ban_count;
static struct caller guest, prowler;
static struct net_secret *token; /* of the guest, or NULL */

/* ---- the judge ---- */

static void ban(const struct sim_keyring *k, uint64_t version)
{
	struct ban b = {.version = version};

	if (k) {
		b.badge = k->badge;
		b.key = net_secret_public(k->key);
	}
	bans = mem_must_realloc(bans, sizeof(b) * (ban_count + 1));
	bans[ban_count++] = b;
}

void sim_guests_on_closed(uint64_t roster_version)
{
	ban(NULL, roster_version);
	ban(sim_keyring(SIM_PROWLER_MACHINE), roster_version);
}

void sim_guest_on_revoked(uint64_t roster_version)
{
	sim_fault_note(SIM_FAULT_REVOKE);
	ban(sim_keyring(SIM_GUEST_MACHINE), roster_version);
}

/* A rescue may lose a revocation that only the dead have confirmed. */
void sim_guests_on_confirmed(const struct kv_who *who)
{
	for (uint32_t i = 0; i < ban_count; i++)
		if (who->roster_saved >= bans[i].version &&
		    KV_CLUSTER_NUMBER(who->roster_saved) == KV_CLUSTER_NUMBER(bans[i].version))
			bans[i].confirmed[who->node] = true;
}

static bool is_banned(const struct net_conn *c) /* by the running process */
{
	const struct net_who *who = net_conn_who(c);
	const struct sim_node *n = sim_self()->user;

	if (sim_self()->machine->id > SIM_NODES_MAX || !n->kv || n->usurps || n->forgetful)
		return false;
	for (uint32_t i = 0; i < ban_count; i++)
		if (bans[i].badge ? net_public_same(&bans[i].key, &who->key)
				  : who->proof != NET_PROOF_TLS)
			return bans[i].confirmed[n->kv->cfg.id];
	return false;
}

SIM_WRAP(bool, kv__gate_passes, (struct kv_node *n, struct node_conn *c, const struct net_frame *f))
{
	bool passes = __real_kv__gate_passes(n, c, f);

	if (passes && f->type != KV_CLAIM && is_banned(c->net))
		sim_violation("it takes frame %u from %s, whose ban it has confirmed", f->type,
			      net_conn_remote(c->net));
	return passes;
}

/* Only a key that the node's membership does not list may hear "try again". */
static bool is_refusal(const struct net_conn *c, uint8_t type, const struct kv_envelope *e)
{
	const struct net_who *who = net_conn_who(c);
	const struct sim_node *n = sim_self()->user;

	if (e->body.len || e->leader || e->map_version)
		return false;
	return e->err == ERR_ACCESS ||
	       (e->err == ERR_NOT_LEADER && (type == KV_WHO || type == KV_CLAIM) &&
		who->proof == NET_PROOF_TLS && !kv_access_by_key(&n->kv->roster.access, &who->key));
}

SIM_WRAP(int, net_send,
	 (struct net_conn *c, uint8_t type, uint16_t flags, uint64_t id, const struct slice *parts,
	  unsigned n))
{
	int err = __real_net_send(c, type, flags, id, parts, n);
	struct kv_envelope e;

	sim_tenant_on_send(c, type, parts, n);
	if (err || !ban_count || !is_banned(c))
		return err;
	if (n != 1 || kv_envelope_decode(parts[0], &e) != 0 || !is_refusal(c, type, &e))
		sim_violation("it sends frame %u to %s, whose ban it has confirmed", type,
			      net_conn_remote(c));
	sim_fault_note(SIM_FAULT_BANNED);
	return 0;
}

/* ---- the callers ---- */

static void knock(struct sim_client_env *e, struct kv_transport *t)
{
	static const uint8_t types[] = {KV_MAP, KV_WHO, KV_STATUS, KV_PAPERS, KV_SECRET};
	const char *address = sim_door_address(sim_node_any()->id);
	struct buf reply = BUF_INIT;

	(void)t->call(t, address, types[sim_below(sizeof(types))], NULL, 0,
		      env_mono_ns(loop_env(e->loop)) + CALL_NS, &reply);
	buf_release(&reply);
	fiber_sleep(sim_below(PAUSE_NS));
}

static void prowl(struct sim_client_env *e)
{
	for (;;) {
		struct net_guard guard = {.badge = ban_count ? bans[sim_below(ban_count)].badge : NULL};
		struct kv_transport *t;

		CHECK(kv_transport_net_new(e->loop, &t) == 0);
		kv_transport_net_guard(t, &guard);
		do
			knock(e, t);
		while (!ban_count || sim_chance(500000));
		kv_transport_net_free(t);
	}
}

static int claim(struct sim_client_env *e)
{
	struct env *env = loop_env(e->loop);
	struct kv_steer_route route = {e->transport, env, sim_door_address(sim_node_any()->id),
				       env_mono_ns(env) + NS_PER_S};

	return token ? kv_claim_call(&route, token, &(struct kv_claim){0}, NULL) : 0;
}

static void visit(struct sim_client_env *e)
{
	struct kv_client_config cfg = {.endpoints = sim_cluster.endpoints,
				       .transport = e->transport,
				       .env = loop_env(e->loop),
				       .fibers = loop_fibers(e->loop),
				       .connect_timeout_ns = 5 * NS_PER_S,
				       .name = "guest",
				       .session = true};
	struct msg m = {""};
	struct kv_client *c;
	uint32_t pass;

	while (claim(e) != 0 || kv_client_open(&cfg, &c, &m) != 0)
		fiber_sleep(PAUSE_NS);
	if (!kv_id_pass(kv_client_id(c), &pass) ||
	    (e->trust.who.pass.number && pass != e->trust.who.pass.number))
		sim_violation("the id %llu does not name its pass", (unsigned long long)kv_client_id(c));
	sim_fault_note(SIM_FAULT_GUEST);
	for (;;)
		knock(e, e->transport);
}

static void stop(struct caller *c)
{
	if (c->proc)
		sim_proc_kill(c->proc);
	c->proc = NULL;
}

static void start(struct caller *c, uint32_t machine, void (*fn)(struct sim_client_env *e))
{
	sim_machine_init(&c->machine, machine, NULL);
	c->env.fn = fn;
	c->proc = sim_proc_start(c == &guest ? "guest" : "prowler", &c->machine, sim_client_main,
				 &c->env);
}

void sim_guest_invent(struct kv_pass *out)
{
	static unsigned count;

	stop(&guest);
	sim_keyring(SIM_GUEST_MACHINE)->key = NULL;
	token = sim_chance(500000) ? net_secret_random() : NULL;
	*out = (struct kv_pass){.role = (enum kv_role)sim_between(KV_ROLE_READER, KV_ROLE_ADMIN)};
	snprintf(out->name, sizeof(out->name), "guest%u", ++count);
	if (token)
		out->token = net_secret_public(token);
	else
		out->key = net_secret_public(sim_keyring(SIM_GUEST_MACHINE)->key);
}

void sim_guest_start(const struct net_public *cluster)
{
	sim_keyring(SIM_GUEST_MACHINE)->pin = *cluster;
	if (prowler.proc) /* else the faults have ended during the grant */
		start(&guest, SIM_GUEST_MACHINE, visit);
}

void sim_guests_set_busy(bool busy)
{
	stop(&guest);
	stop(&prowler);
	if (busy)
		start(&prowler, SIM_PROWLER_MACHINE, prowl);
}
