/* Older snapshots may share the data that is charged to a snapshot. So only deleting it together with
 * all older ones is sure to free space: the sum of their sizes (docs/internals/snapshots.md). */
#include "observe/health/snapshot_advice.h"

#include <stdlib.h>

#include "observe/health/status_size.h"

#define NAMES_MAX   3u
#define WORTH_BYTES (16u << 20) /* freeing less does not help: the user must delete files, too */
#define MORE_SIZE   sizeof(" and 4000 more")
#define ONLY_SPARED "; snapshots of a mirror keep deleted data: see `paxfs snapshot ls`"
#define ADD_SPACE   "; add space: each state of the mirror may be the last good one"

bool snapshot_is_only_copy(const struct kv_snap *s)
{
	struct slice name = slice_str(s->name);
	bool is_dated = name.len >= strlen("step-2000-01-01T00:00:00") && strchr(s->name, ':');

	return slice_has_prefix(name, slice_str("diverged-")) ||
	       slice_has_prefix(name, slice_str("before-promotion")) ||
	       (is_dated && slice_has_prefix(name, slice_str("common-"))) ||
	       (s->kind == KV_SNAP_MANUAL && is_dated && slice_has_prefix(name, slice_str("step-")));
}

/* A mirror needs its bases and its latest step. */
static bool is_spared(const struct kv_snaps *all, const struct kv_snap *s)
{
	bool is_latest = s->kind == KV_SNAP_STEP;

	if (all->has_steps)
		return s->id == all->latest_id;
	for (const struct kv_snap *t = s + 1; is_latest && t < all->items + all->count; t++)
		is_latest = t->kind != KV_SNAP_STEP;
	return is_latest || s->kind == KV_SNAP_BASE || snapshot_is_only_copy(s);
}

/* Keeps those that hold data, or will once a file is deleted. Returns what they hold. */
static uint64_t keep_holders(struct kv_snaps *all, bool *spares)
{
	uint64_t bytes = 0;
	uint32_t kept = 0;

	for (uint32_t i = 0; i < all->count; i++) {
		if (all->items[i].state != KV_SNAP_READY && all->items[i].state != KV_SNAP_BROKEN)
			continue;
		if (is_spared(all, &all->items[i])) {
			*spares = true;
			continue;
		}
		bytes += all->items[i].bytes;
		all->items[kept++] = all->items[i];
	}
	all->count = kept;
	return bytes;
}

/* The fewest of the oldest that free half of @held, and enough to help; or all. */
static uint32_t count_to_delete(const struct kv_snaps *all, uint64_t held, uint64_t *freed)
{
	uint32_t count = 0;

	for (*freed = 0; count < all->count && (*freed < WORTH_BYTES || *freed < held / 2); count++)
		*freed += all->items[count].bytes;
	return count;
}

static void tell_step(const struct kv_snaps *all, uint64_t held, const char *store, struct msg *step)
{
	uint64_t freed;
	uint32_t count = count_to_delete(all, held, &freed);
	char size[16];

	status_size(size, freed);
	msg_set(step, 0, "; `paxfs snapshot rm %s%s%s` ", count > 1 ? "--with-older " : "",
		all->items[count - 1].name, store);
	if (count > 1)
		msg_add(step, "deletes %u snapshots and ", count);
	if (freed >= WORTH_BYTES)
		msg_add(step, "frees %s", size);
	else
		msg_add(step, "lets you free space by deleting files");
}

static int largest_first(const void *a, const void *b)
{
	const struct kv_snap *x = a, *y = b;

	if (x->bytes != y->bytes)
		return x->bytes > y->bytes ? -1 : 1;
	return (x->id > y->id) - (x->id < y->id);
}

static bool fits(const struct msg *m, size_t len)
{
	return strlen(m->text) + len < sizeof(m->text);
}

/* Leaves @reserved bytes of @m free. */
static void name_largest(struct kv_snaps *all, size_t reserved, struct msg *m)
{
	uint32_t named = 0;

	qsort(all->items, all->count, sizeof(*all->items), largest_first);
	for (; named < all->count && named < NAMES_MAX; named++) {
		struct msg item;
		char size[16];

		status_size(size, all->items[named].bytes);
		msg_set(&item, 0, "%s %s (%s)", named > 0 ? "," : "; snapshots keep deleted data:",
			all->items[named].name, size);
		if (!fits(m, strlen(item.text) + MORE_SIZE + reserved))
			break;
		msg_add(m, "%s", item.text);
	}
	if (named > 0 && named < all->count)
		msg_add(m, " and %u more", all->count - named);
}

void snapshot_advice_add(struct kv_snaps *all, const char *endpoints, struct msg *m)
{
	struct msg store = {""}, step, schedule;
	bool spares = false;
	uint64_t held = keep_holders(all, &spares);

	if (all->has_steps) {
		name_largest(all, strlen(ADD_SPACE), m);
		msg_add(m, ADD_SPACE);
		return;
	}
	if (all->count == 0 && spares && fits(m, strlen(ONLY_SPARED)))
		msg_add(m, ONLY_SPARED);
	if (all->count == 0)
		return;
	if (endpoints)
		msg_set(&store, 0, " -e %s", endpoints);
	tell_step(all, held, store.text, &step);
	if (endpoints && !fits(m, strlen(step.text))) { /* the first node will do */
		store.text[strcspn(store.text, ",")] = '\0';
		tell_step(all, held, store.text, &step);
	}
	if (!fits(m, strlen(step.text)))
		msg_set(&step, 0, "; see `paxfs snapshot ls`");
	name_largest(all, strlen(step.text), m);
	msg_add(m, "%s", step.text);
	msg_set(&schedule, 0, "; `paxfs snapshot schedule --hourly 0 --daily 0%s%s` stops new ones",
		all->schedule.weekly || all->schedule.monthly ? " --weekly 0 --monthly 0" : "",
		store.text);
	if (kv_snap_schedule_total(all->schedule) && fits(m, strlen(schedule.text)))
		msg_add(m, "%s", schedule.text);
}

void snapshot_advice_ask(struct kv_client *c, const char *endpoints, struct msg *m)
{
	struct kv_snaps all;
	struct msg why;

	if (kv_snaps_list(c, &all, &why) != 0)
		return;
	if (all.count > 0)
		(void)kv_snaps_measure(c, &all, &why); /* a part still helps */
	snapshot_advice_add(&all, endpoints, m);
	kv_snaps_release(&all);
}
