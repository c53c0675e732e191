#include "admin/cluster_close.h"

#include <stdio.h>

#include "base/address_list.h"
#include "base/err.h"
#include "base/mem.h"

/* ---- who is there ---- */

static int take_visitors(struct cluster_close *c, const struct kv_answer *q)
{
	struct kv_visitor *v = NULL;
	uint32_t count = 0;

	if (q->err || kv_visitors_decode(q->e.body, &v, &count) != 0)
		return msg_set(c->msg, ERR_CONDITION,
			       "closing needs all nodes, but %s: %s; start it, or run "
			       "`paxfs nodes replace ID --wait` and `paxfs nodes forget ID`",
			       q->address, q->err ? q->why : "answers, but not like a paxfs node");
	c->visitors = mem_must_realloc(c->visitors, sizeof(*v) * (c->visitor_count + count + 1));
	for (uint32_t i = 0; i < count; i++)
		c->visitors[c->visitor_count++] = v[i];
	mem_free(v);
	return 0;
}

/* Mounts inside nodes present the nodes' keys. */
static int take_node_key(struct cluster_close *c, const struct kv_answer *q)
{
	struct kv_who who;

	if (!q->err && kv_who_decode(q->e.body, &who) == 0)
		for (uint32_t i = 0; i < c->visitor_count; i++)
			c->visitors[i].stays |= net_public_same(&c->visitors[i].present.key, &who.key);
	return 0;
}

static int ask_all(struct cluster_close *c, uint8_t type,
		   int (*take)(struct cluster_close *c, const struct kv_answer *q))
{
	const struct kv_question q = {c->admin->transport, type, .probes = true};
	struct kv_answers all = {0};
	int err;

	kv_answers_add_list(&all, c->addresses);
	err = kv_ask_all(&q, 5 * ADMIN_ANSWER_NS, &all);
	if (err)
		msg_set(c->msg, err, "interrupted");
	for (uint32_t i = 0; !err && i < all.count; i++)
		err = take(c, &all.of[i]);
	kv_answers_release(&all);
	return err;
}

static int look(struct cluster_close *c)
{
	int err;

	c->visitor_count = 0;
	err = ask_all(c, KV_VISITORS, take_visitors);
	return err ? err : ask_all(c, KV_WHO, take_node_key);
}

/* ---- the plan ---- */

/* Machines may share a name, and a second run must find the same names. */
static void name_of(const struct kv_present *p, char out[KV_ACCESS_NAME_SIZE])
{
	snprintf(out, KV_ACCESS_NAME_SIZE, "%.54s-%02x%02x%02x", p->name[0] ? p->name : "mount",
		 p->key.bytes[0], p->key.bytes[1], p->key.bytes[2]);
}

static bool is_listed(const char *list, const struct kv_present *p)
{
	char name[KV_ACCESS_NAME_SIZE], key[NET_KEY_TEXT_SIZE];

	name_of(p, name);
	net_public_format(&p->key, key);
	return address_list_overlaps(list, name) || address_list_overlaps(list, key);
}

static bool needs_pass(const struct cluster_close *c, const struct kv_visitor *v)
{
	return !v->stays && net_public_is_set(&v->present.key) &&
	       !net_public_same(&v->present.key, &c->with.passes[0].key);
}

/* A slip in --without must not let somebody in. */
static int check_without(const struct cluster_close *c)
{
	char word[ADDRESS_SIZE_MAX];

	for (const char *rest = c->without; address_list_next(&rest, word);) {
		bool found = false;

		for (uint32_t i = 0; i < c->visitor_count; i++)
			found |= needs_pass(c, &c->visitors[i]) &&
				 is_listed(word, &c->visitors[i].present);
		if (!found)
			return msg_set(c->msg, ERR_CONDITION,
				       "--without: no mount would get a credential as %s", word);
	}
	return 0;
}

/* One key may show two names: being listed under one is enough. */
static bool is_left_out(const struct cluster_close *c, const struct net_public *key)
{
	for (uint32_t i = 0; c->without[0] && i < c->visitor_count; i++)
		if (net_public_same(&c->visitors[i].present.key, key) &&
		    is_listed(c->without, &c->visitors[i].present))
			return true;
	return false;
}

/* A mount with -o ro gets the role mount, too: its locks and open files are records. */
static void plan_passes(struct cluster_close *c)
{
	for (const struct kv_visitor *v = c->visitors; v < c->visitors + c->visitor_count; v++) {
		const struct kv_pass p = {.role = KV_ROLE_MOUNT, .key = v->present.key};

		if (needs_pass(c, v) && !kv_access_by_key(&c->with, &p.key) && !is_left_out(c, &p.key))
			name_of(&v->present, admin_add_pass(&c->with, &p)->name);
	}
}

static void adopt_sessions(struct cluster_close *c)
{
	struct kv_access *with = &c->with;

	with->adopted = mem_must_alloc(sizeof(*with->adopted) * (c->visitor_count + 1));
	for (const struct kv_visitor *v = c->visitors; v < c->visitors + c->visitor_count; v++) {
		const struct kv_pass *p = kv_access_by_key(with, &v->present.key);
		uint32_t i = 0;

		while (i < with->adopted_count && with->adopted[i].client != v->present.client)
			i++;
		if (p && !v->stays && v->present.client && i == with->adopted_count)
			with->adopted[with->adopted_count++] =
				(struct kv_adopted){v->present.client, (uint32_t)(p - with->passes)};
	}
}

/* ---- asking ---- */

/* Anybody can add a node to an open store. */
static int show_node(struct cluster_close *c, const struct kv_answer *q)
{
	struct kv_who who;

	if (q->err || kv_who_decode(q->e.body, &who) != 0)
		return msg_set(c->msg, ERR_CONDITION, "%s does not show its key: try again", q->address);
	if (c->hooks->on_node)
		c->hooks->on_node(c, q->address, &who);
	return 0;
}

static int propose(struct cluster_close *c)
{
	int err = enrol_own_pass(c->admin, &c->with, c->msg);

	if (!err)
		err = look(c);
	if (!err)
		err = check_without(c);
	if (err)
		return err;
	if (c->hooks->on_node)
		c->hooks->on_node(c, NULL, NULL);
	err = ask_all(c, KV_WHO, show_node);
	if (err)
		return err;
	plan_passes(c);
	c->hooks->on_plan(c);
	if (c->with.pass_count > KV_PASSES_MAX)
		return msg_set(c->msg, ERR_CONDITION, "a store has at most %u credentials",
			       KV_PASSES_MAX);
	return c->hooks->agree(c);
}

/* ---- the whole ---- */

/* A node that joined while the user thought would be left outside. */
static int check_nodes(struct cluster_close *c)
{
	const struct kv_roster *r;
	int err = c->hooks->refresh(c, &r);
	char *now;

	if (err)
		return err;
	now = admin_addresses(r, 0);
	if (strcmp(now, c->addresses) != 0)
		err = msg_set(c->msg, ERR_CONDITION, "the nodes have changed meanwhile: try again");
	mem_free(now);
	return err;
}

static int carry_out(struct cluster_close *c)
{
	int err = check_nodes(c);

	if (!err)
		err = enrol_nodes(c->admin, &c->enrolment, c->msg);
	if (!err)
		err = look(c); /* the question took time: there may be new sessions */
	if (err)
		return err;
	adopt_sessions(c);
	return enrol_close(c->admin, &c->enrolment, &c->with, &c->outcome, c->msg);
}

int cluster_close(struct admin *a, const struct kv_roster *r, struct cluster_close *c, struct msg *m)
{
	int err;

	c->admin = a;
	c->msg = m;
	c->was_closed = r->access.door == KV_DOOR_CLOSED;
	if (c->was_closed) {
		admin_confirm(a, r, c->outcome.confirmed);
		return 0;
	}
	if (r->level < KV_LEVEL_ROSTER)
		return msg_set(m, ERR_CONDITION, "a store at level %u cannot be closed: see "
			       "`paxfs upgrade`", r->level);
	c->enrolment.addresses = c->addresses = admin_addresses(r, 0);
	c->enrolment.expected = c->expected;
	err = c->hooks->prepare ? c->hooks->prepare(c) : 0;
	if (!err)
		err = propose(c);
	return err ? err : carry_out(c);
}

void cluster_close_release(struct cluster_close *c)
{
	kv_roster_release(&c->outcome.roster);
	kv_access_release(&c->with);
	mem_free(c->enrolment.nodes);
	mem_free(c->visitors);
	mem_free(c->addresses);
}
