#include "admin/cluster_create.h"

#include "base/mem.h"

int cluster_create(struct admin *a, struct cluster_create *c, struct msg *m)
{
	struct cluster_init_result res;
	struct kv_access with = {0};
	int err = enrol_own_pass(a, &with, m);

	c->enrolment =
		(struct enrolment){.addresses = c->endpoints, .expected = c->expected, .blank = true};
	c->options.closed = true;
	if (!err)
		err = enrol_nodes(a, &c->enrolment, m);
	if (!err)
		err = cluster_init(a, c->endpoints, &c->options, &res, m);
	if (!err && c->on_initialised)
		c->on_initialised(c, &res);
	if (!err)
		err = enrol_close(a, &c->enrolment, &with, &c->outcome, m);
	kv_access_release(&with);
	return err;
}

void cluster_create_release(struct cluster_create *c)
{
	kv_roster_release(&c->outcome.roster);
	mem_free(c->enrolment.nodes);
}
