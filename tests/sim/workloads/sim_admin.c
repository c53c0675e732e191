#include "tests/sim/workloads/sim_admin.h"

#include <stdio.h>

#include "admin/cluster_create.h"
#include "base/address_list.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/features.h"
#include "kv/kv.h"
#include "net/loop.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/workloads/sim_door.h"

#define CREATE_NS (30 * NS_PER_S) /* as the command's */

static int identify(struct admin *a, struct admin_self *out, struct msg *m)
{
	(void)m;
	*out = (struct admin_self){.key = a->trust->present.key, .name = "admin"};
	return 0;
}

static int pin(struct admin *a, const struct net_public *cluster, struct msg *m)
{
	(void)m;
	a->trust->cluster = *cluster;
	return 0;
}

static bool make_cluster_id(struct admin *a, uint8_t out[KV_CLUSTER_ID_SIZE])
{
	(void)a;
	memcpy(out, sim_cluster.layout.cluster, KV_CLUSTER_ID_SIZE);
	return true;
}

struct admin sim_admin(struct sim_client_env *e, uint64_t timeout_ns)
{
	static const struct admin_host host = {.identify = identify,
					       .pin = pin,
					       .make_cluster_id = make_cluster_id};

	return (struct admin){.host = &host,
			      .transport = e->transport,
			      .trust = &e->trust,
			      .env = loop_env(e->loop),
			      .fibers = loop_fibers(e->loop),
			      .timeout_ns = timeout_ns};
}

/* `init` stops at the level of an old store; sim_level.c lowers the marks. */
SIM_WRAP(int, kv_steer_call,
	 (const struct kv_steer_route *route, const struct kv_steer *q, struct buf *papers,
	  struct msg *m))
{
	struct kv_steer sent = *q;

	if (q->op != KV_STEER_FINISH)
		return __real_kv_steer_call(route, q, papers, m);
	if (!sim_cluster.ready && sent.number > sim_cluster.cfg.level)
		sent.number = sim_cluster.cfg.level;
	if (sent.number == 1)
		return 0;
	sim_level_on_asked(kv_steer_level(&sent));
	return __real_kv_steer_call(route, &sent, papers, m);
}

static bool is_raised;

/* Old stores, and two new ones in five, begin with version 2 of the file system. */
SIM_WRAP(int, fs_raise_both, (const struct fs_backend *b, struct msg *m))
{
	if (!sim_cluster.ready && (sim_cluster.cfg.level < KV_LEVEL || sim_chance(400000)))
		return 0;
	if (!is_raised)
		sim_fault_note(SIM_FAULT_NEAR);
	is_raised = true;
	return __real_fs_raise_both(b, m);
}

int sim_admin_raise_sometimes(const struct fs_backend *b)
{
	return sim_level_in_force() == KV_LEVEL && sim_chance(200000) ? fs_raise_both(b, NULL) : 0;
}

int sim_admin_raise_again(const struct fs_backend *b)
{
	return is_raised ? fs_raise_both(b, NULL) : 0;
}

/* No fault has begun yet, so the first attempt must succeed. */
void sim_admin_make_cluster(struct sim_client_env *e)
{
	const struct sim_cluster_config *cfg = &sim_cluster.cfg;
	struct cluster_create c = {
		.options = {.groups = cfg->groups, .replicas = cfg->replicas, .timeout_ns = CREATE_NS}};
	struct admin a = sim_admin(e, CREATE_NS);
	char *endpoints = mem_must_strdup("");
	struct cluster_init_result res;
	struct msg m = {""};
	int err;

	for (uint32_t i = 1; i <= cfg->nodes; i++)
		address_list_add(&endpoints, sim_door_address(i));
	c.endpoints = endpoints;
	err = cfg->door == SIM_DOOR_CLOSED ? cluster_create(&a, &c, &m)
					   : cluster_init(&a, endpoints, &c.options, &res, &m);
	if (err)
		sim_violation("the cluster cannot be made: %s: %s", err_text(err), m.text);
	if (sim_level_in_force() != cfg->level)
		sim_violation("a new store begins at level %u", sim_level_in_force());
	if (cfg->door == SIM_DOOR_CLOSED && sim_roster()->access.door != KV_DOOR_CLOSED)
		sim_violation("`create` leaves the store open");
	cluster_create_release(&c);
	mem_free(endpoints);
}
