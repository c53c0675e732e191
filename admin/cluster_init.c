/* See cluster_init.h. */
#include "admin/cluster_init.h"

#include <stdio.h>

#include "base/codec.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/kv.h"
#include "kv/roster/steer.h"
#include "kv/site.h"
#include "kv/wire.h"

struct identity {
	char endpoint[ADDRESS_SIZE_MAX]; /* as given */
	struct kv_layout_node node;
	bool initialised;
	uint8_t cluster[KV_CLUSTER_ID_SIZE];
};

struct init_run {
	struct admin *admin;
	struct kv_transport *transport;
	struct env *env;
	const struct cluster_init_options *options;
	uint64_t deadline_ns;
	struct identity *nodes;
	uint32_t count;
	struct kv_layout layout;
	bool formatted; /* by this run */
	uint32_t level; /* that this run has put in force; or 0 */
	struct msg *msg;
};

/* Calls until the node answers, or the deadline. r->msg says what it waits for. */
static int call_patiently(struct init_run *r, const char *address, uint8_t type,
			  struct slice body, struct buf *reply)
{
	const struct kv_question q = {r->transport, type, body, .probes = true};
	struct kv_answer a = {0};
	int err;

	while (admin_is_unreachable(err = kv_ask(&q, address, env_mono_ns(r->env) + 2 * NS_PER_S, &a))) {
		msg_set(r->msg, err, "node at %s: %s", address, a.why);
		if (env_mono_ns(r->env) >= r->deadline_ns || (err = fiber_sleep(20 * NS_PER_MS)) != 0)
			break;
	}
	if (!err)
		err = buf_set(reply, a.e.body);
	kv_answer_release(&a);
	return err;
}

static int decode_identity(struct identity *n, struct slice in)
{
	struct dec d;
	struct slice address, cluster;
	uint64_t id;

	dec_init(&d, in);
	id = dec_u64_max(&d, NODES_MAX - 1);
	address = dec_bytes(&d, ADDRESS_SIZE_MAX - 1);
	cluster = dec_bytes(&d, KV_CLUSTER_ID_SIZE);
	if (dec_end(&d) != 0 || (cluster.len != 0 && cluster.len != KV_CLUSTER_ID_SIZE))
		return ERR_PROTO;
	n->node.id = (uint32_t)id;
	memcpy(n->node.address, address.p, address.len);
	n->node.address[address.len] = '\0';
	n->initialised = cluster.len != 0;
	if (n->initialised)
		memcpy(n->cluster, cluster.p, cluster.len);
	return 0;
}

static int identify(struct init_run *r, const char *endpoint)
{
	struct identity *n;
	struct buf reply = BUF_INIT;
	int err;

	r->nodes = mem_must_realloc(r->nodes, (r->count + 1) * sizeof(*r->nodes));
	n = &r->nodes[r->count];
	memset(n, 0, sizeof(*n));
	snprintf(n->endpoint, sizeof(n->endpoint), "%s", endpoint);
	err = call_patiently(r, endpoint, KV_IDENTITY, (struct slice){0}, &reply);
	if (!err)
		err = decode_identity(n, buf_slice(&reply));
	buf_release(&reply);
	if (admin_is_unreachable(err))
		return err;
	if (err)
		return msg_set(r->msg, err, "node at %s: %s", endpoint, err_text(err));
	if (n->node.id == 0)
		return msg_set(r->msg, ERR_INVAL, "the node at %s has no id: for `init`, start it with "
			       "--id and an empty directory", endpoint);
	r->count++;
	return 0;
}

static bool has_left(const struct kv_layout *l, const char *address)
{
	for (uint32_t i = 0; i < l->node_count; i++)
		if (strcmp(l->nodes[i].address, address) == 0)
			return false;
	return l->version > KV_ROSTER_BORN;
}

/* It does not wait for a node that has left the cluster. */
static int identify_all(struct init_run *r, const char *endpoints)
{
	char *copy = mem_must_strdup(endpoints), *rest = copy, *item;
	struct kv_layout present = {0};
	struct buf reply = BUF_INIT;
	int err = 0;

	if (r->admin->host->find_layout)
		r->admin->host->find_layout(r->admin, endpoints, &present);
	while (!err && (item = strsep(&rest, ",")) != NULL)
		if (*item && (!has_left(&present, item) ||
			      kv_client_admin(r->transport, r->env, item, KV_IDENTITY, (struct slice){0},
					      ADMIN_ANSWER_NS, &reply) == 0))
			err = identify(r, item);
	buf_release(&reply);
	kv_layout_release(&present);
	mem_free(copy);
	return err;
}

/* The node that has a layout already, if any; all that have one must agree. */
static int find_initialised(struct init_run *r, const struct identity **out)
{
	*out = NULL;
	for (uint32_t i = 0; i < r->count; i++) {
		const struct identity *n = &r->nodes[i];

		if (!n->initialised)
			continue;
		if (*out && memcmp((*out)->cluster, n->cluster, KV_CLUSTER_ID_SIZE) != 0)
			return msg_set(r->msg, ERR_EXISTS_CLUSTER,
				       "nodes %s and %s belong to different clusters",
				       (*out)->endpoint, n->endpoint);
		*out = n;
	}
	return 0;
}

static int fetch_layout(struct init_run *r, const struct identity *from)
{
	struct buf reply = BUF_INIT;
	int err = call_patiently(r, from->endpoint, KV_MAP, (struct slice){0}, &reply);

	if (!err)
		err = kv_layout_decode(buf_slice(&reply), &r->layout);
	buf_release(&reply);
	if (err)
		return msg_set(r->msg, err, "cannot read the cluster's layout from %s: %s",
			       from->endpoint, err_text(err));
	for (const struct identity *n = r->nodes; n < r->nodes + r->count; n++)
		if (!n->initialised &&
		    (r->layout.version > KV_ROSTER_BORN || !kv_layout_node(&r->layout, n->node.id)))
			return msg_set(
				r->msg, ERR_EXISTS_CLUSTER,
				"the cluster exists already: to add the node at %s, start it with "
				"an empty directory, with --join and without --id",
				n->endpoint);
	return 0;
}

static int make_layout(struct init_run *r)
{
	struct kv_layout_node *nodes = mem_must_alloc(sizeof(*nodes) * (r->count + 1));
	uint8_t cluster[KV_CLUSTER_ID_SIZE];
	int err;

	if (!r->admin->host->make_cluster_id(r->admin, cluster)) {
		mem_free(nodes);
		return msg_set(r->msg, ERR_IO, "cannot get random bytes for the cluster's id");
	}
	for (uint32_t i = 0; i < r->count; i++)
		nodes[i] = r->nodes[i].node;
	err = kv_layout_make(&r->layout, cluster, nodes, r->count, r->options->groups,
			     r->options->replicas, r->msg);
	mem_free(nodes);
	return err;
}

static int tell_all(struct init_run *r)
{
	struct buf body = BUF_INIT, reply = BUF_INIT;
	int err = 0;

	kv_layout_encode(&body, &r->layout);
	for (uint32_t i = 0; i < r->layout.node_count && !err; i++) {
		const struct kv_layout_node *n = &r->layout.nodes[i];

		err = call_patiently(r, n->address, KV_INIT, buf_slice(&body), &reply);
		if (err)
			msg_set(r->msg, err, "cannot initialise node %u at %s: %s", n->id,
				n->address, err_text(err));
	}
	buf_release(&body);
	buf_release(&reply);
	return err;
}

static int finish(struct init_run *r, const char *endpoints);

/* ERR_LEVEL comes only from a store without a file system, which has no reason to go back. */
static int make_standby(struct init_run *r, struct kv_client *c, const char *endpoints)
{
	int err = kv_site_make_standby(c, r->msg);

	if (err != ERR_LEVEL)
		return err;
	r->formatted = true;
	err = finish(r, endpoints);
	if (err)
		return err;
	do
		err = kv_site_make_standby(c, r->msg);
	while (err == ERR_LEVEL && env_mono_ns(r->env) < r->deadline_ns &&
	       fiber_sleep(20 * NS_PER_MS) == 0);
	return err;
}

static int open_client(struct init_run *r, const char *endpoints, struct kv_client **out)
{
	struct kv_client_config cfg = {.endpoints = endpoints,
				       .transport = r->transport,
				       .env = r->env,
				       .fibers = r->admin->fibers,
				       .timeout_ns = r->options->timeout_ns,
				       .connect_timeout_ns = r->options->timeout_ns,
				       .name = "paxfs init"};

	return kv_client_open(&cfg, out, r->msg);
}

/* A read in each group tells that it serves; then the root directory. */
static int wait_and_format(struct init_run *r, const char *endpoints)
{
	struct kv_client *c;
	struct fs_backend b;
	int err = open_client(r, endpoints, &c);

	if (err)
		return err;
	for (uint32_t i = 0; i < r->layout.shard_count && !err; i++) {
		const struct kv_layout_shard *s = &r->layout.shards[i];
		struct txn_mini m;
		struct txn_result res;

		msg_set(r->msg, 0, "group %u has no leader yet", s->group); /* while it waits */
		txn_mini_init(&m);
		txn_result_init(&res);
		txn_get(&m, s->from_len ? slice_of(s->from, s->from_len) : slice_of("", 1));
		err = txn_exec(kv_client_executor(c), &m, &res);
		if (err == ERR_READ_ONLY) /* from a standby */
			err = 0;
		if (err)
			msg_set(r->msg, err, "group %u: %s", s->group, err_text(err));
		txn_result_release(&res);
		txn_mini_release(&m);
	}
	if (!err && r->options->standby) {
		err = make_standby(r, c, endpoints);
	} else if (!err) {
		fs_backend_kv(&b, c, r->env, r->admin->fibers);
		err = fs_format(&b, &r->options->owner);
		r->formatted = err == 0;
		if (err == ERR_EXISTS)
			err = 0;
		if (err)
			msg_set(r->msg, err, "cannot create the root directory: %s", err_text(err));
	}
	kv_client_close(c);
	return err;
}

/* Only a store without files has no reason to go back to the last release. */
static uint32_t level_for(const struct init_run *r)
{
	if (r->formatted)
		return KV_LEVEL;
	return r->layout.version == KV_ROSTER_BORN ? KV_LEVEL_FLOOR : KV_LEVEL_ROSTER;
}

/* A cluster with a node of the last release stays at that node's level. */
static int finish(struct init_run *r, const char *endpoints)
{
	struct kv_steer_route route = {r->transport, r->env, endpoints,
				       env_mono_ns(r->env) + r->options->timeout_ns};
	struct kv_steer q = {KV_STEER_FINISH, .number = level_for(r)};
	struct buf reply = BUF_INIT;
	int err = 0;

	for (uint32_t i = 0; i < r->layout.node_count && !err; i++) {
		struct kv_report report = {0};

		err = call_patiently(r, r->layout.nodes[i].address, KV_REPORT, (struct slice){0},
				     &reply);
		if (!err && kv_report_decode(buf_slice(&reply), &report) == 0 && report.level < q.number)
			q.number = report.level;
		kv_report_release(&report);
	}
	if (!err)
		err = kv_steer_call(&route, &q, &reply, r->msg);
	buf_release(&reply);
	if (err)
		return msg_wrap(r->msg, err, "the store works, but needs `paxfs upgrade --finish`");
	r->level = q.number;
	return 0;
}

static int raise_file_system(struct init_run *r, const char *endpoints)
{
	struct kv_client *c = NULL;
	struct fs_backend b;
	int err = open_client(r, endpoints, &c);

	if (!err) {
		fs_backend_kv(&b, c, r->env, r->admin->fibers);
		err = fs_raise_both(&b, r->msg);
	}
	kv_client_close(c);
	return err ? msg_wrap(r->msg, err, "the store works, but needs `paxfs upgrade --finish`") : 0;
}

int cluster_init(struct admin *a, const char *endpoints, const struct cluster_init_options *o,
		 struct cluster_init_result *out, struct msg *m)
{
	struct init_run r = {.admin = a,
			     .transport = a->transport,
			     .env = a->env,
			     .options = o,
			     .deadline_ns = env_mono_ns(a->env) + o->timeout_ns,
			     .msg = m};
	const struct identity *first;
	int err;

	m->text[0] = '\0';
	admin__wait(a, o->timeout_ns, m);
	err = identify_all(&r, endpoints);
	if (!err)
		err = find_initialised(&r, &first);
	if (!err)
		err = first ? fetch_layout(&r, first) : make_layout(&r);
	if (err)
		goto out_nodes;
	if (!first && a->host->on_new_cluster)
		a->host->on_new_cluster(a, endpoints);
	if (r.layout.version == KV_ROSTER_BORN)
		err = tell_all(&r);
	if (!err)
		err = wait_and_format(&r, endpoints);
	if (admin_is_unreachable(err) && a->host->explain_timeout)
		a->host->explain_timeout(a, endpoints, m);
	if (!err && (r.formatted || o->closed || r.layout.version == KV_ROSTER_BORN))
		err = finish(&r, endpoints);
	/* A standby takes its source's version. */
	if (!err && r.formatted && !o->standby && kv_has(r.level, KV_FEATURE_NEAR_STRIPES))
		err = raise_file_system(&r, endpoints);
	if (!err) {
		memcpy(out->cluster, r.layout.cluster, KV_CLUSTER_ID_SIZE);
		out->nodes = r.layout.node_count;
		out->groups = r.layout.group_count;
		out->shards = r.layout.shard_count;
		out->replicas = r.layout.groups[r.layout.group_count - 1].member_count;
		out->existed = first != NULL;
	}
out_nodes:
	kv_layout_release(&r.layout);
	admin__wait(a, 0, NULL);
	mem_free(r.nodes);
	return err;
}
