/* The cluster's key goes to the nodes; see enrol.h, and rule 3 of docs/internals/access.md. */
#include "admin/enrol.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/address_list.h"
#include "base/err.h"
#include "base/mem.h"

#define PAUSE_NS (20 * NS_PER_MS)

struct enrol_run {
	struct enrolment *e;
	struct kv_steer_route route;
	struct admin_self self;
	struct msg *m;
};

static bool tries_again(const struct enrol_run *r, int err)
{
	return admin_is_unreachable(err) &&
	       env_mono_ns(r->route.env) < r->route.deadline_ns && fiber_sleep(PAUSE_NS) == 0;
}

static int check_node(struct enrol_run *r, const struct enrolled *n, const struct kv_who *who)
{
	char key[NET_KEY_TEXT_SIZE];

	net_public_format(&n->key, key);
	if (r->e->expected && !address_list_overlaps(r->e->expected, key))
		return msg_set(r->m, ERR_IDENTITY, "the node at %s has the key %s, which --expect does "
			       "not list", n->address, key);
	if (r->e->blank && who->roster_version && who->door != KV_DOOR_CLOSED)
		return msg_set(r->m, ERR_EXISTS_CLUSTER, "the node at %s serves an open store: `paxfs "
			       "access close` closes it", n->address);
	if (n->id == 0)
		return msg_set(r->m, ERR_INVAL, "the node at %s has no id: start it with --id and an "
			       "empty directory", n->address);
	for (const struct enrolled *o = r->e->nodes; o < n; o++)
		if (o->id == n->id)
			return msg_set(r->m, ERR_INVAL, "%s and %s both have the id %u", o->address,
				       n->address, n->id);
	return 0;
}

static int meet(struct enrol_run *r, const char *address)
{
	struct enrolment *e = r->e;
	const struct net_who *shown;
	struct enrolled *n;
	struct kv_who who;
	int err;

	do
		err = kv_who_call(&r->route, address, &who, r->m);
	while (tries_again(r, err));
	if (err)
		return err;
	shown = kv_transport_net_who(r->route.transport, address);
	e->nodes = mem_must_realloc(e->nodes, sizeof(*n) * (e->count + 1));
	n = &e->nodes[e->count++];
	*n = (struct enrolled){.id = who.node,
			       .key = shown->proof == NET_PROOF_TLS ? shown->key : who.key,
			       .cluster = who.cluster};
	snprintf(n->address, sizeof(n->address), "%s", address);
	return check_node(r, n, &who);
}

static int by_id(const void *a, const void *b)
{
	return (int)((const struct enrolled *)a)->id - (int)((const struct enrolled *)b)->id;
}

/* Anybody can enrol the nodes of an open store. They give the key back only to who gave it, so that call
 * is a proof. *@out stays NULL if `create` finds the key on all nodes. */
static int choose_secret(struct enrol_run *r, struct net_secret **out)
{
	const struct enrolled *keeper = NULL;
	struct enrolment *e = r->e;
	uint32_t have = 0;
	int err = 0;

	/* NOLINTNEXTLINE(*NullPointerArithm): it takes the test of keeper for one of e->nodes */
	for (const struct enrolled *n = e->nodes; n < e->nodes + e->count; n++) {
		if (!net_public_is_set(&n->cluster))
			continue;
		if (keeper && !net_public_same(&keeper->cluster, &n->cluster))
			return msg_set(r->m, ERR_EXISTS_CLUSTER,
				       "nodes %s and %s belong to different clusters", keeper->address,
				       n->address);
		keeper = n;
		have++;
	}
	if (!keeper)
		*out = net_secret_random();
	else if (!e->blank && r->self.is_node)
		err = ERR_ACCESS;
	else if (!e->blank || have < e->count)
		err = kv_secret_call(&r->route, keeper->address, out, r->m);
	if (err == ERR_ACCESS && !e->blank)
		return msg_set(r->m, ERR_EXISTS_CLUSTER, "%s has a cluster key: only the user who gave "
			       "it can finish; to start over, remove the file `key` from each data "
			       "directory and restart the nodes", keeper->address);
	if (err == ERR_ACCESS)
		return msg_set(r->m, ERR_EXISTS_CLUSTER, "%s has a cluster key: only the user who gave "
			       "it can finish; later nodes need `paxfs access grant node NAME`",
			       keeper->address);
	e->cluster = keeper ? keeper->cluster : net_secret_public(*out);
	return err;
}

static int hand_out(struct enrol_run *r)
{
	struct net_secret *secret = NULL;
	int err = choose_secret(r, &secret);

	for (const struct enrolled *n = r->e->nodes; !err && n < r->e->nodes + r->e->count; n++) {
		if (net_public_is_set(&n->cluster))
			continue;
		do
			err = kv_enrol_call(&r->route, n->address, secret, &r->self.key, r->m);
		while (tries_again(r, err));
	}
	net_secret_free(secret);
	return err;
}

int enrol_nodes(struct admin *a, struct enrolment *e, struct msg *m)
{
	struct enrol_run r = {.e = e, .route = admin_route(a, e->addresses), .m = m};
	char address[ADDRESS_SIZE_MAX];
	int err;

	m->text[0] = '\0';
	err = a->host->identify(a, &r.self, m);
	a->trust->enrolling = a->trust->who.door != KV_DOOR_LOCAL; /* that door knows no keys yet */
	admin__wait(a, a->timeout_ns, m);
	for (const char *rest = e->addresses; !err && address_list_next(&rest, address);)
		err = meet(&r, address);
	if (!err) {
		qsort(e->nodes, e->count, sizeof(*e->nodes), by_id);
		err = hand_out(&r);
	}
	admin__wait(a, 0, NULL);
	return err ? err : a->host->pin(a, &e->cluster, m);
}

int enrol_own_pass(struct admin *a, struct kv_access *to, struct msg *m)
{
	struct admin_self self = {0};
	struct kv_pass *p;

	if (a->host->identify(a, &self, m) != 0)
		return ERR_CONDITION; /* a disk's ERR_ACCESS is no refusal by the store */
	p = admin_add_pass(to, &(struct kv_pass){.role = KV_ROLE_ADMIN, .key = self.key});
	memcpy(p->name, self.name, sizeof(p->name));
	return 0;
}

int enrol_close(struct admin *a, const struct enrolment *e, const struct kv_access *with,
		struct admin_outcome *out, struct msg *m)
{
	struct kv_access_request q = {.op = KV_ACCESS_CLOSE, .with = *with};

	q.with.cluster = e->cluster;
	return admin_change(a, e->addresses, &q, out, m);
}
