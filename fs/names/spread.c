/* Chooses the places of new regular files (SPREAD.md). */
#include "fs/names/spread.h"

#include "base/bytes.h"
#include "base/u64.h"

#define FILE_BYTES     256u		 /* of an inode and its name, roughly */
#define WEIGH_PAUSE_NS (100 * NS_PER_MS) /* each weighing reads over 1,000 keys on a node */
#define FULL_NS	       (10 * NS_PER_S)	 /* a group that has refused a file gets none */
#define ROW	       256u		 /* places that share an allocation */

/* Steps of the golden ratio fill any range of places evenly (Knuth, TAOCP 3, section 6.4). The
 * jitter parts two mounts that meet in a place. */
#define STRIDE 20244u
#define JITTER 16u

struct place_load {
	uint64_t bytes;	     /* by the last weighing */
	uint64_t added;	     /* by this mount, since then */
	uint64_t weighed_ns; /* 0: never */
	uint64_t claimed_ns; /* it counts as claimed by another mount until then */
};

struct group_state {
	uint64_t due_ns;   /* creates wait for the probe until then; 0: none is under way */
	uint64_t alive_ns; /* its last answer counts until then */
	uint64_t full_ns;  /* it counts as full until then */
};

struct fs_spread {
	uint64_t credit;
	uint16_t run; /* 0: none yet */
	uint64_t run_bytes;
	bool is_weighing;
	uint64_t weigh_ns; /* the next weighing may begin then; 0: there was none */
	struct fiber_cond answered;
	struct place_load *loads[FS_PLACE_COUNT / ROW]; /* owned; NULL: unused so far */
	struct group_state groups[GROUPS_MAX];
};

/* The mount's file system with its state, also for a view. NULL: no file spreads. */
static struct fs *spreader(struct fs *fs)
{
	if (fs->live)
		fs = fs->live;
	if (!fs->b.probe || fs->o.no_spread)
		return NULL;
	if (!fs->spread)
		fs->spread = mem_must_alloc(sizeof(*fs->spread));
	return fs;
}

void fs__spread_free(struct fs *fs)
{
	for (size_t i = 0; fs->spread && i < FS_PLACE_COUNT / ROW; i++)
		mem_free(fs->spread->loads[i]);
	mem_free(fs->spread);
}

uint32_t fs__group_at(const struct fs *fs, uint16_t place)
{
	struct fs_key k;
	uint32_t group;

	fs__key_inode(&k, fs__number(place, 0));
	group = fs->b.group_of(fs->b.ctx, fs__key_slice(&k));
	CHECK(group < GROUPS_MAX);
	return group;
}

/* ---- heavy places ---- */

static struct place_load *load_of(struct fs_spread *s, uint16_t place)
{
	CHECK(place < FS_PLACE_COUNT);
	if (!s->loads[place / ROW])
		s->loads[place / ROW] = mem_must_alloc(ROW * sizeof(struct place_load));
	return &s->loads[place / ROW][place % ROW];
}

/* A few heavy places would fill one disk, while the store as a whole could take more. */
static bool is_tight(const struct fs *fs)
{
	return fs->space.least < fs->space.last.blocks_free * fs->space.last.block_size &&
	       fs->space.least / SPREAD_TIGHT_SHARE < SPREAD_HEAVY_BYTES;
}

/* A command without a session writes a file once, so it would not gain by the figures. */
enum fs_near fs__spread_near(struct fs *fs)
{
	if (!fs->b.is_wide || !fs->b.is_wide(fs->b.ctx))
		return FS_NEAR_ALL;
	if (fs->b.session &&
	    (!fs->space.since_ns || env_mono_ns(fs->b.env) - fs->space.since_ns > SPREAD_HEAVY_NS))
		fs_statfs_ask(fs);
	return fs->space.at_ns && !is_tight(fs) ? FS_NEAR_FIRST_GIB : FS_NEAR_NONE;
}

static bool is_heavy(const struct fs *fs, const struct place_load *l)
{
	uint64_t tight_bytes = u64_max(fs->space.least / SPREAD_TIGHT_SHARE, SPREAD_HEAVY_MIN);

	return l->bytes + l->added >= (is_tight(fs) ? tight_bytes : SPREAD_HEAVY_BYTES);
}

static void weigh_task(struct fs *fs, struct fs_task *t)
{
	struct fs_spread *s = fs->spread;
	struct place_load *l = load_of(s, (uint16_t)t->arg);
	uint64_t added = l->added;
	uint64_t bytes = 0;
	int err;

	t->sleeping = true; /* closing does not wait for it */
	err = t->stop ? ERR_CANCELED : fs->b.weigh(fs->b.ctx, (uint16_t)t->arg, &bytes);
	t->sleeping = false;
	CHECK(s->is_weighing);
	CHECK(l->added >= added);
	if (!err) {
		l->bytes = bytes;
		l->added -= added;
		l->weighed_ns = env_mono_ns(fs->b.env) | 1;
	}
	if (!t->stop && fs->b.space && l->bytes >= SPREAD_HEAVY_MIN && l->bytes < SPREAD_HEAVY_BYTES)
		fs_statfs_ask(fs); /* for is_tight */
	s->is_weighing = false;
	s->weigh_ns = env_mono_ns(fs->b.env) + WEIGH_PAUSE_NS;
	fiber_cond_broadcast(&s->answered);
}

/* @may_be_filled: others may have put much into the place. A command or a short-lived mount makes
 * only one file, so the very first weighing is worth a wait. */
static void weigh_if_due(struct fs *fs, uint16_t place, bool may_be_filled)
{
	struct fs_spread *s = fs->spread;
	const struct place_load *l = load_of(s, place);
	uint64_t now = env_mono_ns(fs->b.env);
	bool is_due = l->weighed_ns ? is_heavy(fs, l) && now > l->weighed_ns + SPREAD_HEAVY_NS
				    : may_be_filled;

	if (s->is_weighing || now < s->weigh_ns || (!is_due && l->added < SPREAD_WEIGH_BYTES))
		return;
	s->is_weighing = fs__background(fs, weigh_task, place) == 0;
	while (s->is_weighing && !s->weigh_ns)
		if (fs__wait_until(&s->answered, now + SPREAD_ANSWER_NS) != 0)
			return;
}

/* ---- groups that answer ---- */

/* A file in that place would end the claim, or the session of a holder that is cut off. */
static void note_claim(void *arg, const struct txn_claim *k, bool wanted)
{
	struct fs *fs = arg;

	(void)wanted;
	if (k->session != fs->b.session)
		load_of(fs->spread, k->place)->claimed_ns =
			env_mono_ns(fs->b.env) + 2 * SPREAD_ANSWER_NS;
}

static void probe_task(struct fs *fs, struct fs_task *t)
{
	struct group_state *g = &fs->spread->groups[t->arg];

	t->sleeping = true;
	if (!t->stop && fs->b.probe(fs->b.ctx, (uint32_t)t->arg, note_claim, fs) == 0)
		g->alive_ns = env_mono_ns(fs->b.env) + SPREAD_ANSWER_NS;
	t->sleeping = false;
	CHECK(g->due_ns != 0);
	g->due_ns = 0;
	fiber_cond_broadcast(&fs->spread->answered);
}

static const struct group_state *probe(struct fs *fs, uint16_t place)
{
	uint32_t group = fs__group_at(fs, place);
	struct group_state *g = &fs->spread->groups[group];
	uint64_t now = env_mono_ns(fs->b.env);

	if (!g->due_ns && now >= g->alive_ns && now >= g->full_ns &&
	    fs__background(fs, probe_task, group) == 0)
		g->due_ns = now + SPREAD_ANSWER_NS;
	return g;
}

/* Probes the last candidate. On a long link, an earlier one answers meanwhile. 0: none has. */
static uint16_t await_candidate(struct fs *fs, const uint16_t *places, uint32_t count)
{
	const struct group_state *last = probe(fs, places[count - 1]);
	uint64_t due_ns = last->due_ns;
	uint64_t now;

	do {
		now = env_mono_ns(fs->b.env);
		for (uint32_t i = 0; i < count; i++) {
			const struct group_state *g = &fs->spread->groups[fs__group_at(fs, places[i])];

			if (now < g->alive_ns && now >= g->full_ns &&
			    now >= load_of(fs->spread, places[i])->claimed_ns)
				return places[i];
		}
	} while (last->due_ns && now < due_ns && fs__wait_until(&fs->spread->answered, due_ns) == 0);
	return 0;
}

/* ---- runs ---- */

static void next_run(struct fs_spread *s, uint64_t counter)
{
	uint32_t hash = fs__place_hash(counter, 2);
	uint32_t place = s->run ? (s->run + STRIDE + hash % JITTER) % FS_PLACE_COUNT : hash;

	s->run = (uint16_t)(place ? place : 1); /* no mount can claim place 0 */
	s->run_bytes = 0;
}

/* A create that waited for a silent group would keep its directory locked for all mounts. The run
 * is charged before any wait, so that parallel creates move it on. 0: no group has answered. */
static uint16_t run_place(struct fs *fs, uint64_t counter, uint64_t bytes)
{
	struct fs_spread *s = fs->spread;
	uint16_t places[SPREAD_CANDIDATES];
	uint16_t place = 0;

	for (uint32_t i = 0; !place && i < SPREAD_CANDIDATES; i++) {
		if (!s->run || s->run_bytes >= SPREAD_RUN_BYTES || (i > 0 && s->run == places[i - 1]))
			next_run(s, counter);
		s->run_bytes += fs->o.spread_all ? SPREAD_RUN_BYTES : bytes;
		places[i] = s->run;
		place = await_candidate(fs, places, i + 1);
	}
	return place;
}

/* ---- which files spread ---- */

static bool spend_credit(struct fs_spread *s)
{
	CHECK(s->credit <= SPREAD_CREDIT_MAX);
	if (s->credit < SPREAD_PRICE)
		return false;
	s->credit -= SPREAD_PRICE;
	return true;
}

uint16_t fs__spread_place(struct fs *fs, uint64_t counter, fs_ino parent, const uint64_t *size)
{
	struct fs *live = spreader(fs);
	uint64_t bytes = FILE_BYTES + (size ? u64_min(*size, STRIPE_SIZE) : 0);
	uint16_t home = fs__place(parent), place;
	struct place_load *l;
	struct fs_inode dir;
	bool spreads;

	if (!live)
		return home;
	l = load_of(live->spread, home);
	spreads = live->o.spread_all ||
		  (size ? *size >= SPREAD_LARGE_BYTES
			: (!fs->claims || is_tight(live)) && spend_credit(live->spread));
	if (!spreads && (!size || l->added + bytes > BLOCK_SIZE || is_heavy(live, l)))
		weigh_if_due(live, home,
			     fs__hint_inode(fs, parent, &dir) && dir.data_version >= SPREAD_VERSION_MIN);
	place = spreads || is_heavy(live, l) ? run_place(live, counter, bytes) : 0;
	if (!place)
		l->added += bytes;
	return place ? place : home;
}

static void note_full(struct fs *fs, uint16_t place)
{
	fs->spread->groups[fs__group_at(fs, place)].full_ns = env_mono_ns(fs->b.env) + FULL_NS;
}

bool fs__spread_refused(struct fs *fs, uint16_t place, fs_ino parent)
{
	struct fs *live = spreader(fs);

	if (!live || fs__group_at(fs, place) == fs__group_at(fs, fs__place(parent)))
		return false;
	note_full(live, place);
	return true;
}

/* A nearly full group still takes creates, and refuses only their data. */
void fs__spread_no_space(struct fs *fs, const struct txn_mini *m)
{
	for (uint32_t i = 0; fs->spread && i < m->mut_count; i++)
		if (txn_key_is_block(m->muts[i].key))
			note_full(fs, be16_get(m->muts[i].key.p));
}

/* A program may set the size first, so each write to a file with holes counts as new. No open file
 * counts for more than its size. */
void fs__spread_wrote(struct fs *fs, struct fs_node *n, uint64_t size, uint64_t offset, uint64_t end)
{
	struct fs *live = spreader(fs);
	uint64_t from = n->seen.holes ? offset : u64_max(offset, size);
	uint64_t to = u64_min(end, STRIPE_SIZE);
	uint64_t limit = u64_min(u64_max(size, end), STRIPE_SIZE);
	uint16_t place = fs__place(n->seen.data_id);
	struct fs_spread *s;
	uint64_t bytes;

	if (!live || to <= from || limit <= n->filled)
		return;
	s = live->spread;
	bytes = u64_min(to - from, limit - n->filled);
	n->filled += bytes;
	load_of(s, place)->added += bytes;
	if (place == s->run) {
		s->run_bytes += bytes;
		/* The next create then need not wait. A log's small appends announce none. */
		if (s->run_bytes >= SPREAD_RUN_BYTES / 2 && bytes >= BLOCK_SIZE)
			(void)probe(live, (uint16_t)((s->run + STRIDE + JITTER / 2) % FS_PLACE_COUNT));
	}
	if (to > SPREAD_PRICE)
		s->credit = u64_min(s->credit + u64_min(bytes, to - SPREAD_PRICE), SPREAD_CREDIT_MAX);
}
