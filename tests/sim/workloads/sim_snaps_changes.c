/* The queries of kv/changes.h must agree with whole scans of their snapshots. */
#include "kv/changes.h"
#include "tests/sim/workloads/sim_snaps_internal.h"

static void pager_draw(struct kv_pager *p, struct kv_client *kv)
{
	kv_pager_init(p, kv, (struct slice){0}, (struct slice){0});
	p->effort = 1u << sim_between(14, 21);
}

/* ---- changes ---- */

struct comparison {
	const struct snaps_content *have, *want;
	size_t had, wanted; /* items that are done */
	struct msg wrong;   /* the first fault of the query */
};

/* The next key that differs, or NULL. */
static const struct snaps_item *next_difference(struct comparison *c, bool *exists)
{
	while (c->had < c->have->count && c->wanted < c->want->count) {
		const struct snaps_item *a = &c->have->items[c->had], *b = &c->want->items[c->wanted];
		int order = slice_cmp(a->key, b->key);

		c->had += order <= 0;
		c->wanted += order >= 0;
		*exists = order >= 0;
		if (order != 0 || a->hash != b->hash)
			return *exists ? b : a;
	}
	*exists = c->wanted < c->want->count;
	if (*exists)
		return &c->want->items[c->wanted++];
	return c->had < c->have->count ? &c->have->items[c->had++] : NULL;
}

static int judge_change(struct comparison *c, const struct kv_page_item *got)
{
	bool exists;
	const struct snaps_item *due = next_difference(c, &exists);

	if (!due || !slice_eq(due->key, got->key) || exists != got->exists)
		return msg_set(&c->wrong, ERR_BUSY,
			       "a key of kind %c is not the next one that differs",
			       key_kind(got->key));
	if (exists && (got->size != due->size ||
		       (got->size <= KV_CHANGE_VALUE_MAX &&
			sim_record_hash(got->key, due->version, got->value) != due->hash)))
		return msg_set(&c->wrong, ERR_BUSY, "a key of kind %c has another value",
			       key_kind(got->key));
	return 0;
}

/* The janitor may change the live store between its scan and a query. */
static bool is_outdated(struct kv_client *kv, const struct snaps_known *k)
{
	return k->snap.id == KV_STATE_LIVE && snaps__live_state(kv) != k->content.state;
}

int snaps__compare(struct kv_client *kv, const struct snaps_known *have,
		   const struct snaps_known *want)
{
	struct comparison c = {.have = &have->content, .want = &want->content};
	struct kv_pager p;
	bool exists;
	int err = 0;

	for (pager_draw(&p, kv); !err && !p.done;) {
		err = kv_changes_next(&p, have->snap.id, want->snap.id);
		for (uint32_t i = 0; !err && i < p.count; i++)
			err = judge_change(&c, &p.items[i]);
	}
	kv_pager_release(&p);
	if (!err && next_difference(&c, &exists))
		err = msg_set(&c.wrong, ERR_BUSY, "keys are missing between '%s' and '%s'",
			      have->snap.name, want->snap.name);
	if (c.wrong.text[0] && !is_outdated(kv, have))
		sim_violation("changes: %s", c.wrong.text);
	if (!err)
		sim_fault_note(SIM_FAULT_SNAP_COMPARED);
	return err;
}

/* ---- digests ---- */

/* Pages and shards have other borders each time. */
int snaps__digest(struct kv_client *kv, struct snaps_known *k)
{
	struct kv_digest d = {0};
	struct kv_pager p;
	int err;

	pager_draw(&p, kv);
	err = kv_digest_rest(&p, k->snap.id, k->snap.id, &d);
	kv_pager_release(&p);
	if (err)
		return err;
	if (d.keys != k->content.count || (k->digest && k->digest != d.sum))
		sim_violation("snapshot %s has a wrong digest", k->snap.name);
	k->digest = d.sum;
	return 0;
}
