/* The judge of sim_close.h. A look is right if some change gave the cell that value, and no change
 * that surely came later had to show already. */
#include <inttypes.h>

#include "base/mem.h"
#include "base/u64.h"
#include "tests/sim/workloads/sim_close.h"
#include "tests/sim/workloads/sim_fsync.h"

struct change {
	struct csim_handle by;
	unsigned cell;
	uint64_t value, invoke_ns;
	uint64_t invoked, accepted; /* ticks, as is the next; FSIM_NEVER: not known */
	uint64_t settled;	    /* it is in the store by then, or never */
	uint64_t acked;		    /* 0: never */
	bool stored;		    /* acknowledged, or another mount has seen it or later data */
	uint64_t accept_ns;
};

struct look {
	struct csim_handle by;
	unsigned cell;
	uint64_t value, return_ns;
	uint64_t invoked, returned;
	size_t changes; /* of its file, so far */
};

static struct file {
	struct buf changes; /* struct change, in the order of their calls */
	size_t count;
} files[CSIM_FILES];

static struct buf looks; /* struct look */
static uint64_t ticks;

static struct change *change_at(unsigned file, size_t i)
{
	return (struct change *)(void *)files[file].changes.data + i;
}

uint64_t csim_tick(void)
{
	return ++ticks;
}

static void add(struct change c)
{
	struct file *f = &files[c.by.n];

	buf_add(&f->changes, &c, sizeof(c));
	buf_must(&f->changes);
	f->count++;
}

void csim_change(const struct csim_handle *h, unsigned cell, uint64_t value)
{
	for (unsigned i = 0; files[h->n].count == i && i < CSIM_CELLS; i++) /* as it was made */
		add((struct change){.by.n = h->n, .cell = i, .acked = 1, .stored = true});
	add((struct change){*h, cell, value, sim_now(), csim_tick(), FSIM_NEVER,
			    .settled = FSIM_NEVER});
	sim_note("close: mount %u, handle %" PRIu64 ": cell %u of file %u = %" PRIu64, h->mount,
		 h->opened, cell, h->n, value);
}

static void store(struct change *c, uint64_t tick)
{
	c->stored = true;
	c->settled = u64_min(c->settled, tick);
}

static void acknowledge(struct change *c)
{
	c->acked = c->acked ? c->acked : csim_tick();
	store(c, c->acked);
}

void csim_accepted(const struct csim_handle *h, uint64_t since)
{
	uint64_t now = csim_tick();

	for (size_t i = files[h->n].count; i-- > 0 && change_at(h->n, i)->invoked > since;) {
		struct change *c = change_at(h->n, i);

		if (c->by.opened != h->opened)
			continue;
		c->accepted = now;
		c->accept_ns = sim_now();
		if (h->through)
			acknowledge(c);
	}
}

/* It speaks for all handles of its mount, as long as it has been open. */
void csim_synced(const struct csim_handle *h, uint64_t invoked)
{
	for (size_t i = files[h->n].count; i-- > 0 && change_at(h->n, i)->invoked > h->opened;) {
		struct change *c = change_at(h->n, i);

		if (c->by.mount == h->mount && c->accepted < invoked)
			acknowledge(c);
	}
}

void csim_settled(uint32_t mount, uint64_t tick)
{
	uint64_t now = csim_tick();

	for (unsigned n = 0; n < CSIM_FILES; n++)
		for (size_t i = 0; i < files[n].count; i++) {
			struct change *c = change_at(n, i);

			if (c->by.mount == mount && c->accepted < tick)
				c->settled = u64_min(c->settled, now);
		}
}

void csim_unmounted(uint32_t mount)
{
	for (unsigned n = 0; n < CSIM_FILES; n++)
		for (size_t i = 0; i < files[n].count; i++)
			if (change_at(n, i)->by.mount == mount &&
			    change_at(n, i)->accepted != FSIM_NEVER)
				acknowledge(change_at(n, i));
}

void csim_saw(const struct csim_handle *h, unsigned cell, uint64_t value, uint64_t invoked)
{
	struct look l = {*h, cell, value, sim_now(), invoked, csim_tick(), files[h->n].count};

	buf_add(&looks, &l, sizeof(l));
	buf_must(&looks);
}

/* ---- judging ---- */

static bool explains(const struct change *c, const struct look *l)
{
	return c->cell == l->cell && c->value == l->value;
}

/* Only words and owners have values that name their change. */
static void learn_from(const struct look *l)
{
	size_t i = l->value && l->cell <= CSIM_OWNER ? l->changes : 0;
	struct change *seen;

	while (i > 0 && !explains(change_at(l->by.n, i - 1), l))
		i--;
	seen = i > 0 ? change_at(l->by.n, --i) : NULL;
	if (!seen || seen->by.mount == l->by.mount)
		return;
	store(seen, l->returned);
	while (l->cell < CSIM_WORDS && i-- > 0 &&
	       change_at(l->by.n, i)->invoked > seen->by.opened) {
		struct change *c = change_at(l->by.n, i);

		if (c->by.opened == seen->by.opened && c->accepted < seen->invoked)
			store(c, l->returned);
	}
}

static bool must_show(const struct change *c, const struct look *l)
{
	return c->cell == l->cell &&
	       ((c->stored && c->settled < l->invoked) ||
		(c->acked && c->by.mount == l->by.mount && c->accepted < l->invoked));
}

/* A mount lays its changes over the attributes until it learns their fate, whatever others do. */
static bool precedes(const struct change *a, const struct change *b, const struct look *l)
{
	bool overlaid = l->cell >= CSIM_WORDS && a->by.mount == l->by.mount && !a->by.through &&
			!(a->acked && a->acked < l->invoked);
	bool in_order = a->by.opened == b->by.opened || (a->acked && a->by.mount == b->by.mount);

	return (!overlaid && a->settled < b->invoked) || (in_order && a->accepted < b->invoked);
}

static const struct change *hidden_by(size_t i, const struct look *l)
{
	for (size_t k = i + 1; k < l->changes; k++) {
		const struct change *later = change_at(l->by.n, k);

		if (must_show(later, l) && precedes(change_at(l->by.n, i), later, l))
			return later;
	}
	return NULL;
}

static void judge_look(const struct look *l)
{
	const struct change *missed = NULL;

	if ((l->changes == 0 && l->value == 0) || ysim_in_doubt(l->by.mount, 0, l->return_ns))
		return;
	for (size_t i = l->changes; i-- > 0;) {
		const struct change *c;

		if (!explains(change_at(l->by.n, i), l))
			continue;
		c = hidden_by(i, l);
		if (!c)
			return;
		missed = missed ? missed : c;
	}
	if (!missed)
		sim_violation(
			"at %.6f, mount %u saw %" PRIu64 " in cell %u of file %u: nobody wrote it",
			(double)l->return_ns / NS_PER_S, l->by.mount, l->value, l->cell, l->by.n);
	sim_violation("at %.6f, mount %u saw %" PRIu64 " in cell %u of file %u, not %" PRIu64
		      ", which mount %u wrote at %.6f and which %s",
		      (double)l->return_ns / NS_PER_S, l->by.mount, l->value, l->cell, l->by.n,
		      missed->value, missed->by.mount, (double)missed->invoke_ns / NS_PER_S,
		      missed->acked ? "was acknowledged" : "came too late, or out of order");
}

/* With cache=fsync, a call acknowledges its change unless the mount loses its queue. */
static void doubt_lost_changes(unsigned file)
{
	for (size_t i = 0; i < files[file].count; i++) {
		struct change *c = change_at(file, i);

		if (!ysim_in_doubt(c->by.mount, c->invoke_ns, c->accept_ns))
			continue;
		c->acked = 0;
		c->stored = false;
	}
}

uint64_t csim_judge(void)
{
	const struct look *all = (const struct look *)(void *)looks.data;
	size_t count = looks.len / sizeof(*all);

	for (unsigned n = 0; n < CSIM_FILES; n++)
		doubt_lost_changes(n);
	for (size_t i = 0; i < count; i++)
		learn_from(&all[i]);
	for (size_t i = 0; i < count; i++)
		judge_look(&all[i]);
	for (unsigned n = 0; n < CSIM_FILES; n++)
		for (size_t i = 0; i < files[n].count; i++) {
			const struct change *c = change_at(n, i);

			if (!c->by.mount || c->by.through || c->accepted == FSIM_NEVER)
				continue;
			sim_fs_stats.close.buffered++;
			sim_fs_stats.close.acked += c->acked != 0;
		}
	return count;
}
