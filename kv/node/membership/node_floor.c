/* See node_floor.h. Older programs refuse the mark, so safety does not depend on the question. It only
 * keeps a rolling upgrade from cutting them off, and from ending their way back. */
#include "kv/node/membership/node_floor.h"

#include "base/address_list.h"
#include "base/check.h"
#include "base/err.h"
#include "base/list.h"
#include "kv/ask.h"
#include "kv/node/node_internal.h"

#define ANSWER_NS (2 * NS_PER_S)

/* ---- the question ---- */

struct asker {
	struct kv_transport transport; /* a connection for each call */
	struct loop *loop;
	struct net_guard *guard;
};

static void ignore_frame(void *, struct net_conn *, const struct net_frame *)
{
}

static int call(struct kv_transport *t, const char *address, uint8_t type, const struct slice *parts,
		unsigned part_count, uint64_t deadline_ns, struct buf *reply)
{
	const struct asker *a = container_of(t, struct asker, transport);
	const struct net_handler handler = {.on_frame = ignore_frame, .guard = a->guard};
	struct net_peer *peer;
	int err = net_peer_new(a->loop, address, &handler, &peer);

	if (err)
		return err;
	net_peer_fail_fast(peer);
	err = net_call(peer, type, parts, part_count, deadline_ns, reply);
	net_peer_free(peer);
	return err;
}

/* Each release's report begins with these three fields. Version 0.1.0 has no reports. */
static bool is_below_floor(const struct kv_answer *a, const struct kv_layout *layout)
{
	uint8_t cluster[KV_CLUSTER_ID_SIZE];
	uint32_t level;
	struct dec d;

	if (a->err)
		return a->e.err == ERR_UNSUPPORTED;
	dec_init(&d, a->e.body);
	level = dec_u32(&d);
	(void)dec_u64(&d);
	dec_exactly(&d, cluster, sizeof(cluster));
	return !d.err && level < KV_LEVEL_FLOOR &&
	       memcmp(cluster, layout->cluster, sizeof(cluster)) == 0;
}

/* From a fiber of the asker's loop. */
static int ask_all(struct asker *asker, const struct kv_layout *layout, struct msg *m)
{
	const struct kv_question q = {.transport = &asker->transport, .type = KV_REPORT};
	struct kv_answers all = {};
	int err;

	kv_answers_add_layout(&all, layout);
	err = kv_ask_all(&q, ANSWER_NS, &all);
	if (err)
		msg_set(m, err, "%s", err_text(err));
	for (const struct kv_answer *a = all.of; !err && a < all.of + all.count; a++)
		if (is_below_floor(a, layout))
			err = msg_set(m, ERR_CONDITION,
				      "node %u at %s runs paxfs 0.6 or older: stop all nodes first, and "
				      "then start them with this version; for an upgrade without "
				      "downtime, go to 0.7.0 before (docs/reference/release-notes.md)",
				      a->node, a->address);
	kv_answers_release(&all);
	return err;
}

/* ---- the start ---- */

static bool needs_mark(const struct datadir *d)
{
	return d->level < KV_LEVEL_FLOOR && !d->is_new_store;
}

struct check {
	struct asker asker;
	struct net_guard guard; /* it trusts anybody: a false answer can only refuse this start */
	struct kv_layout layout;
	bool is_closed;
	struct msg *m;
	int err;
};

/* The opening restores a damaged file from its copy. */
static bool read_either(const struct datadir *d, const char *name, const char *copy, struct buf *b)
{
	return datadir_read(d, name, b, NULL) == 0 || datadir_read(d, copy, b, NULL) == 0;
}

/* False: the directory belongs to no store, or its opening will report damage. */
static bool read_nodes(const struct datadir *d, struct check *c)
{
	struct kv_roster roster = {};
	struct buf b = BUF_INIT;
	bool found = read_either(d, DATADIR_CLUSTER, DATADIR_CLUSTER_COPY, &b) &&
		     kv_layout_decode(buf_slice(&b), &c->layout) == 0;

	if (found && read_either(d, DATADIR_ROSTER, DATADIR_ROSTER_COPY, &b) &&
	    kv_roster_decode(buf_slice(&b), &roster) == 0)
		kv_roster_update_layout(&roster, &c->layout);
	c->is_closed = d->closed || roster.access.door == KV_DOOR_CLOSED;
	kv_roster_release(&roster);
	buf_release(&b);
	return found;
}

static void check_main(void *arg)
{
	struct check *c = arg;

	c->err = ask_all(&c->asker, &c->layout, c->m);
	loop_stop(c->asker.loop);
}

/* The node's own loop must not run before the node is whole. */
static int run_check(struct check *c)
{
	int err = loop_new(&c->asker.loop, c->m);

	if (err)
		return err;
	err = fiber_start(loop_fibers(c->asker.loop), check_main, c);
	if (err)
		msg_set(c->m, err, "cannot ask the other nodes: %s", err_text(err));
	else
		loop_run(c->asker.loop);
	loop_free(c->asker.loop);
	return err ? err : c->err;
}

int kv__floor_check(const char *path, struct msg *m)
{
	struct check c = {.asker = {.transport.call = call, .guard = &c.guard}, .m = m};
	struct datadir d;
	bool is_known = datadir_inspect(path, &d, NULL) == 0 || datadir_inspect_copy(&d) == 0;
	int err = 0;

	if (is_known && needs_mark(&d) && read_nodes(&d, &c)) {
		struct net_badge *badge = c.is_closed ? kv__keys_stored_badge(&d) : NULL;

		c.guard.badge = badge;
		err = run_check(&c);
		net_badge_free(badge);
	}
	kv_layout_release(&c.layout);
	datadir_close(&d);
	return err;
}

int kv__floor_mark(struct kv_node *n, struct msg *m)
{
	int err;

	if (!n->has_layout || !needs_mark(&n->dir))
		return 0;
	CHECK(n->group_count == 0); /* no replica has written anything of a higher level */
	err = kv__roster_mark(n, KV_LEVEL_FLOOR, m);
	CHECK(err || n->dir.level == KV_LEVEL_FLOOR);
	return err;
}

/* ---- a join ---- */

static bool is_raised(const struct kv_answer *a)
{
	struct kv_report r = {};
	bool raised = !a->err && kv_report_decode(a->e.body, &r) == 0 && r.group_count > 0 &&
		      r.mark >= KV_LEVEL_FLOOR;

	kv_report_release(&r);
	return raised;
}

/* The first node of the store that answers decides, so a store at the floor costs one call. */
int kv__floor_check_join(struct kv_node *n, const char *addresses, struct msg *m)
{
	struct asker asker = {.transport.call = call, .loop = n->loop, .guard = kv_node_guard(n)};
	const struct kv_question report = {.transport = &asker.transport, .type = KV_REPORT};
	const struct kv_question map = {.transport = &asker.transport, .type = KV_MAP};
	char address[ADDRESS_SIZE_MAX];
	struct kv_layout layout = {};
	struct kv_answer a = {};
	int err = 0;

	while (layout.node_count == 0 && !n->stopping && address_list_next(&addresses, address)) {
		(void)kv_ask(&report, address, env_mono_ns(n->env) + ANSWER_NS, &a);
		if (is_raised(&a))
			break;
		if ((!a.err || a.e.err == ERR_UNSUPPORTED) &&
		    kv_ask(&map, address, env_mono_ns(n->env) + ANSWER_NS, &a) == 0 &&
		    kv_layout_decode(a.e.body, &layout) == 0)
			err = ask_all(&asker, &layout, m);
	}
	kv_layout_release(&layout);
	kv_answer_release(&a);
	return err;
}
