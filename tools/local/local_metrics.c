#include "tools/local/local_metrics.h"

#include <bsd/stdlib.h>

/* Linux hands out only lower ports by default. So no connection takes one while the store is down, and
 * none is the address of a node that has yet to start. */
#define FIRST_PORT 61000u

uint16_t *local_metrics_port(struct local_store *s, uint32_t id)
{
	for (uint32_t i = 0; i < s->node_count; i++)
		if (s->nodes[i].id == id)
			return &s->nodes[i].metrics_port;
	return &s->mount_metrics_port;
}

static bool has_port(const struct local_store *s, uint16_t port)
{
	for (uint32_t i = 0; i < s->node_count; i++)
		if (s->nodes[i].metrics_port == port)
			return true;
	return s->mount_metrics_port == port;
}

int local_metrics_move(struct local_store *s, uint16_t *port, struct msg *m)
{
	uint16_t next;

	do
		next = (uint16_t)(FIRST_PORT + arc4random_uniform(UINT16_MAX - FIRST_PORT));
	while (has_port(s, next));
	*port = next;
	return local_store_save(s, m);
}

static void add_target(json_t *list, uint16_t port, json_t *instance)
{
	if (port)
		json_array_append_new(list, json_pack("{s:[o], s:{s:O}}", "targets",
						      json_sprintf(LOCAL_METRICS, port), "labels",
						      "instance", instance));
	json_decref(instance);
}

json_t *local_metrics_targets(const struct local_store *s)
{
	json_t *list = json_array();

	for (const struct local_node *n = s->nodes; n < s->nodes + s->node_count; n++)
		add_target(list, n->metrics_port, json_sprintf("n%u", n->id));
	if (s->mount && !local_store_embedded(s))
		add_target(list, s->mount_metrics_port, json_string("mount"));
	return list;
}
