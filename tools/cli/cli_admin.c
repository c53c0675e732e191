#include "tools/cli/cli_admin.h"

#include <sys/random.h>

#include "base/list.h"
#include "tools/cli/address_book.h"

static struct cli_admin *cli_of(struct admin *a)
{
	return container_of(a, struct cli_admin, admin);
}

static int identify(struct admin *a, struct admin_self *out, struct msg *m)
{
	struct keyring *k = cli_of(a)->keyring;
	int err = keyring_key(k, &out->key, m);

	keyring_own_name(out->name);
	out->is_node = k->file.cluster_secret != NULL;
	return err;
}

static int pin(struct admin *a, const struct net_public *cluster, struct msg *m)
{
	struct keyring *k = cli_of(a)->keyring;
	int err = keyring_expect(k, cluster, m);

	return err ? err : keyring_save_pin(k, m);
}

static bool make_cluster_id(struct admin *a, uint8_t out[KV_CLUSTER_ID_SIZE])
{
	(void)a;
	return getrandom(out, KV_CLUSTER_ID_SIZE, 0) == (ssize_t)KV_CLUSTER_ID_SIZE;
}

static struct reach_way way_to(struct admin *a, const char *endpoints)
{
	return (struct reach_way){a->transport, endpoints, NULL, REACH_WAIT_NS, 0};
}

static void find_layout(struct admin *a, const char *endpoints, struct kv_layout *out)
{
	const struct reach_way way = way_to(a, endpoints);

	(void)reach_layout(&way, out, NULL);
}

/* Nodes that have joined since are not among the endpoints: @m names those that are missing. */
static void explain_timeout(struct admin *a, const char *endpoints, struct msg *m)
{
	const struct reach_way way = way_to(a, endpoints);
	struct msg why;
	struct reach r;

	if (reach_ask(&way, &r, NULL) != 0)
		return;
	if (reach_judge(&r, &why) != 0)
		msg_set(m, 0, "%s", why.text);
	reach_release(&r);
}

static void on_new_cluster(struct admin *a, const char *endpoints)
{
	(void)a;
	address_book_forget(endpoints);
}

static void on_wait(struct admin *a, uint64_t timeout_ns, const struct msg *why)
{
	if (why)
		patience_begin(&cli_of(a)->waits, a->env, timeout_ns, why);
	else
		patience_end(&cli_of(a)->waits);
}

struct admin *cli_admin_init(struct cli_admin *c, struct loop *l, struct kv_transport *t)
{
	static const struct admin_host host = {.identify = identify,
					       .pin = pin,
					       .make_cluster_id = make_cluster_id,
					       .find_layout = find_layout,
					       .explain_timeout = explain_timeout,
					       .on_new_cluster = on_new_cluster,
					       .on_wait = on_wait};

	*c = (struct cli_admin){
		.admin = {.host = &host, .transport = t, .env = loop_env(l), .fibers = loop_fibers(l)}};
	return &c->admin;
}

struct admin *cli_admin_of(struct cli_admin *c, const struct cli_session *s)
{
	struct admin *a = cli_admin_init(c, s->loop, s->transport);

	c->keyring = s->keyring;
	a->trust = &s->keyring->trust;
	a->timeout_ns = s->options->timeout_ns;
	return a;
}
