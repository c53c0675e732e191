/* What a standby asks of its source, and which of that the role mirror may ask. */
#include <inttypes.h>
#include <stdio.h>

#include "base/bytes.h"
#include "kv/catalog/site_internal.h"
#include "kv/snapshot_stamp.h"

#define ADMIN_RECORDS 100u /* of the catalog: the role mirror leaves them to others */
#define BASES_FROM    "mirror-"
#define BASES_TO      "mirror."
#define BASE_PREFIX   BASES_FROM "%08" PRIx32 "-" /* with the beginning of the standby's id */

bool kv__follower_owns(const struct kv_follower *f, const struct kv_snap *s)
{
	char prefix[KV_SNAP_NAME_MAX];

	if (s->kind != KV_SNAP_BASE || s->owner != f->pass)
		return false;
	snprintf(prefix, sizeof(prefix), BASE_PREFIX, be32_get(f->store));
	return slice_has_prefix(slice_str(s->name), slice_str(prefix));
}

/* Fills @own with its stored record, or with a new one. */
static int find_record(struct kv_client *c, const struct kv_followers *all, struct kv_follower *own)
{
	int err = kv__session_open(c, kv__deadline(c));

	if (err)
		return err;
	if (!kv_id_pass(c->id, &own->pass))
		own->pass = 0;
	for (const struct kv_follower *f = all->items; f < all->items + all->count; f++) {
		if (f->pass != own->pass || memcmp(f->store, own->store, sizeof(f->store)) != 0)
			continue;
		*own = *f;
		return 0;
	}
	own->since_ns = env_wall_ns(c->cfg.env);
	return kv__site_check_level(c);
}

static bool has_step(const struct kv_snaps *list, struct kv_site_step step)
{
	for (const struct kv_snap *s = list->items; s < list->items + list->count; s++)
		if (s->id == step.source_id && s->time_ns == step.time_ns && s->state == KV_SNAP_READY)
			return true;
	return false;
}

/* Lists all bases, and the snapshot of @step. That has another name only after a switch, so most steps
 * keep the rest of the catalog off the link. @sites may be NULL. */
static int read_bases(struct kv_client *c, struct kv_site_step step, struct kv_snaps *list,
		      struct kv_sites *sites)
{
	struct snap_head head;
	int err = kv__snaps_read_range(c, BASES_FROM, BASES_TO, list, sites);

	if (err || step.source_id == 0 || has_step(list, step))
		return err;
	kv_snaps_release(list);
	if (sites)
		kv_followers_release(&sites->followers);
	return kv__snaps_read(c, kv__deadline(c), list, &head, sites);
}

int kv_follower_find(struct kv_client *c, struct kv_site_step step, struct msg *m)
{
	struct kv_snaps list;
	int err = read_bases(c, step, &list, NULL);

	if (!err && !has_step(&list, step))
		err = ERR_NOT_FOUND;
	kv_snaps_release(&list);
	return kv__site_explain(m, err);
}

/* `base_time_ns` proves to a standby that this store once had its base, so hearsay never sets it. */
static int note_base(struct kv_client *c, struct kv_follower *own, const struct kv_follow *f, bool found)
{
	if (found && own->base_id == f->base.source_id && own->every_ns == f->every_ns &&
	    own->dropped_ns == 0)
		return 0;
	own->every_ns = f->every_ns;
	own->base_id = found ? f->base.source_id : 0;
	if (found) {
		own->base_time_ns = f->base.time_ns;
		own->dropped_ns = 0;
	}
	return kv__follower_put(c, own);
}

static int report(struct kv_client *c, const struct kv_follow *f, struct kv_follower *own,
		  struct msg *m)
{
	struct kv_sites sites;
	struct kv_snaps list;
	int err = read_bases(c, f->base, &list, &sites);

	*own = (struct kv_follower){0};
	if (err)
		return kv__site_explain(m, err);
	memcpy(own->store, f->store, sizeof(own->store));
	err = kv_site_is_standby(&sites.own) ? ERR_READ_ONLY : find_record(c, &sites.followers, own);
	if (!err)
		err = note_base(c, own, f, has_step(&list, f->base));
	for (const struct kv_snap *s = list.items; !err && s < list.items + list.count; s++)
		if (kv__follower_owns(own, s) && (s->id == 0 || s->id != own->base_id))
			err = kv__snap_discard(c, s);
	kv_followers_release(&sites.followers);
	kv_snaps_release(&list);
	if (err == ERR_READ_ONLY)
		return msg_set(m, err, "the other store is a standby itself");
	return kv__site_explain(m, err);
}

int kv_follower_report(struct kv_client *c, const struct kv_follow *f, struct msg *m)
{
	struct kv_follower own;

	return report(c, f, &own, m);
}

int kv_follower_snapshot(struct kv_client *c, const struct kv_follow *f, struct kv_snap *out,
			 struct msg *m)
{
	const struct kv_snap_request q = {.waiting = f->waiting, .ctx = f->ctx};
	struct kv_snap s = {.kind = KV_SNAP_BASE};
	struct kv_follower own;
	int err = report(c, f, &own, m);

	if (err)
		return err;
	s.owner = own.pass;
	snprintf(s.name, sizeof(s.name), BASE_PREFIX "%08" PRIx32, be32_get(own.store),
		 (uint32_t)env_random(c->cfg.env));
	err = kv__snap_take(c, &s, &q, m);
	if (!err)
		*out = s;
	return err;
}

/* ---- the role ---- */

uint32_t kv__snap_pass(const struct kv_snap *s)
{
	uint32_t named;

	if (s->kind == KV_SNAP_TEMPORARY)
		return kv_id_pass(s->owner, &named) ? named : 0;
	return s->kind == KV_SNAP_BASE && s->owner < KV_ID_PASSES ? (uint32_t)s->owner : 0;
}

static bool may_edit(const struct snap_edit *was, const struct snap_edit *now, uint32_t pass)
{
	const struct kv_snap *s = &now->snap;

	if (!now->exists) /* only the time of a backup */
		return !was->exists;
	if (kv__snap_pass(s) != pass || (was->exists && kv__snap_pass(&was->snap) != pass) ||
	    s->id != was->snap.id || s->published != was->snap.published)
		return false;
	if (s->state == KV_SNAP_DROPPING)
		return was->exists;
	return s->state == KV_SNAP_PENDING && s->id == 0 && kv__snap_name_is_valid(s->name) &&
	       now->head.records <= KV_SNAPS_MAX - ADMIN_RECORDS;
}

bool kv_mirror_may_write(const struct txn_mini *m, uint32_t pass)
{
	struct snap_edit was, now;

	if (m->read_count > 0 || pass == 0)
		return false;
	return kv__follower_is_own_put(m, pass) || kv_witness_is_put(m) ||
	       (kv__snap_edit_decode(m, &was, &now) && may_edit(&was, &now, pass));
}
