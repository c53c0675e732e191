/* The life of claims, the places of new inodes, and watches in claimed places. */
#include "base/u64.h"
#include "fs/claim/claim.h"

#define GAP_NS_MAX (2 * NS_PER_S) /* between two readings of the clock, while a claim is held */

#define LEAD_NS_MAX (9 * NS_PER_S) /* a leader ignores a stamp floor that is 10 s ahead */

#define ROW 256u

struct claim_place *claim__place(struct fs_claims *c, uint16_t place)
{
	struct claim_place **row = &c->places[place / ROW];
	struct claim_place *p;

	if (!*row)
		*row = mem_must_alloc(ROW * sizeof(**row));
	p = *row + place % ROW;
	p->claims = c;
	p->number = place;
	return p;
}

/* A store's clock that seems far ahead runs at half speed here, so that real time catches up. A
 * long gap may be a jump of the monotonic clock, so only the next stamp makes up for it. */
uint64_t claim__clock(struct fs_claims *c)
{
	uint64_t now = claim__now(c);
	uint64_t gap = u64_min(now - c->stamp_ns, GAP_NS_MAX);
	bool leads = c->stamp + gap > env_wall_ns(c->fs->b.env) + NS_PER_S;

	c->stamp += gap / (leads ? 2 : 1);
	c->stamp_ns = now;
	return c->stamp + 1;
}

/* One group's stamp says nothing about the others: their leaders may not know of the leap yet. */
static void note_leap(struct fs_claims *c, uint64_t ns)
{
	for (struct claim_place *p = LIST_FIRST(&c->all); p; p = LIST_NEXT(p, link)) {
		p->lead_ns += ns;
		if (p->state == CLAIM_HELD && p->lead_ns > LEAD_NS_MAX)
			claim__end(p);
	}
}

/* A stamp is only a lower bound of the store's clock. The mount's own clock may run fast, so its
 * lead does not outlive the claims. */
void claim__saw_stamp(struct fs_claims *c, uint64_t stamp)
{
	if (stamp == 0 || (c->stamp != 0 && !LIST_EMPTY(&c->all) && stamp < claim__clock(c)))
		return;
	if (stamp > c->stamp)
		note_leap(c, stamp - c->stamp);
	c->stamp = stamp;
	c->stamp_ns = claim__now(c);
}

/* ---- one claim ---- */

static void set_state(struct claim_place *p, enum claim_state state)
{
	p->state = state;
	fiber_cond_broadcast(&p->news);
}

static void bar(struct claim_place *p, uint64_t ns)
{
	p->barred_ns = u64_max(p->barred_ns, claim__now(p->claims) + ns);
}

static void note_obstacle(struct claim_place *p, bool shared)
{
	const struct claim_limits *l = &p->claims->limits;

	bar(p, shared ? u64_min(l->wanted_ns, l->shared_ns) : CLAIM_REFUSED_NS);
	if (shared)
		p->wanted_ns = claim__now(p->claims);
}

/* After the release, because only then can the other client get in. The longer that one has waited,
 * the later it tries again. */
static void pause_for_others(struct claim_place *p, uint64_t answered_ns)
{
	const struct claim_limits *l = &p->claims->limits;
	uint64_t now = claim__now(p->claims), waited = p->wanted_ns ? now - p->wanted_ns : 0;
	uint64_t least = u64_max(l->wanted_ns, u64_min(waited / 2, CLAIM_REFUSED_NS));

	if (now - waited > answered_ns + CLAIM_ALONE_NS + waited)
		p->pause_ns = 0;
	if (!p->wanted_ns)
		return;
	p->pause_ns = u64_min(u64_max(2 * p->pause_ns, least), l->shared_ns);
	p->barred_ns = u64_max(p->barred_ns, u64_min(now + p->pause_ns, p->wanted_ns + l->shared_ns));
	p->wanted_ns = 0;
}

static void ask(struct claim_place *p, struct txn_claim *claim)
{
	struct fs_claims *c = p->claims;
	uint64_t deadline_ns = claim__now(c) + CLAIM_QUIET_NS;
	int err = 0;

	while (!err && p->requests > 0 && !p->ending)
		err = fiber_cond_wait(&p->news, deadline_ns);
	if (!err && !p->ending)
		err = c->store->claim(c->store, claim);
	if (err) {
		c->fs->stats.claims_refused++;
		note_obstacle(p, err == ERR_BUSY);
	}
	if (err || p->ending || claim->session != c->fs->b.session)
		return;
	c->fs->stats.claims_taken++;
	claim__saw_stamp(c, claim->stamp);
	p->lead_ns = u64_max(c->stamp, txn_overlay_stamp(c->overlay)) - claim->stamp;
	if (p->lead_ns > LEAD_NS_MAX) {
		bar(p, CLAIM_REFUSED_NS);
		return;
	}
	p->changed_ns = claim__now(c);
	set_state(p, CLAIM_HELD);
}

/* An unused claim stays while its changes wait for the store, so that calls can go on. */
static void hold(struct claim_place *p)
{
	struct fs_claims *c = p->claims;

	while (p->state == CLAIM_HELD) {
		uint64_t end_ns = p->changed_ns + c->limits.idle_ns;

		(void)claim__clock(c); /* so that an outage leaves no gap */
		if (claim__now(c) < end_ns)
			(void)fiber_cond_wait(&p->news, end_ns);
		else if (p->batch > c->queue.landed)
			(void)claim__await(c, p->batch, claim__now(c) + GAP_NS_MAX / 2);
		else
			claim__end(p);
	}
	(void)claim__await(c, p->batch, FIBER_NO_DEADLINE);
}

void claim__forget(struct claim_place *p)
{
	struct fs *fs = p->claims->fs;
	bool answered = claim__answers(p);
	uint8_t from[2], to[2];

	be16_put(from, p->number);
	be16_put(to, (uint16_t)(p->number + 1));
	txn_overlay_forget(p->claims->overlay, slice_of(from, 2), slice_of(to, 2));
	p->ending = true;
	set_state(p, CLAIM_RELEASING);
	if (answered && fs->o.releasing)
		fs->o.releasing(fs->o.session_ctx, p->number);
}

/* A refused key may be admitted again, so only the unmount gives up. Calls fail meanwhile. */
static void release(struct claim_place *p, const struct txn_claim *claim)
{
	struct fs_claims *c = p->claims;
	int err;

	while (claim->sequence && !c->abandoned && !(p->is_shut_out && c->fs->closing) &&
	       (err = c->store->release(c->store, claim)) != 0) {
		p->is_shut_out = err == ERR_ACCESS;
		fiber_cond_broadcast(&p->news);
		(void)fiber_sleep(CLAIM_RETRY_NS);
	}
	p->is_shut_out = false;
}

static void claim_main(void *arg)
{
	struct claim_place *p = arg;
	struct fs_claims *c = p->claims;
	struct txn_claim claim = {.place = p->number};
	uint64_t answered_ns;

	if (claim__now(c) > p->barred_ns + CLAIM_ALONE_NS)
		p->pause_ns = 0;
	ask(p, &claim);
	answered_ns = claim__now(c);
	hold(p);
	CHECK(p->batch <= c->queue.landed);
	claim__forget(p);
	fiber_yield(); /* the watches go first */
	release(p, &claim);
	pause_for_others(p, answered_ns);
	LIST_REMOVE(p, link);
	c->fs->stats.claims--;
	set_state(p, CLAIM_NONE);
	fiber_cond_broadcast(&c->queue.work);
}

bool claim__may_take(struct claim_place *p)
{
	const struct fs_claims *c = p->claims;

	return p->number != 0 && !c->stopped && c->fs->stats.claims < CLAIMS_MAX &&
	       claim__now(c) >= p->barred_ns;
}

void claim__take(struct claim_place *p)
{
	struct fs_claims *c = p->claims;

	if (p->state != CLAIM_NONE || !claim__may_take(p) || claim__sender_start(c) != 0 ||
	    fiber_group_start(&c->fibers, c->fs->b.fibers, claim_main, p) != 0)
		return;
	LIST_INSERT_HEAD(&c->all, p, link);
	c->fs->stats.claims++;
	p->serial++;
	p->fetched = p->misses = p->changes = 0;
	p->ending = false;
	set_state(p, CLAIM_TAKING);
}

void claim__end(struct claim_place *p)
{
	if (p->state == CLAIM_NONE || p->ending)
		return;
	p->ending = true;
	set_state(p, p->state == CLAIM_HELD ? CLAIM_DRAINING : p->state);
}

/* Claim, batch and release cost three entries, which few changes do not repay. */
void claim__give_way(struct claim_place *p)
{
	if (p->state == CLAIM_HELD && p->changes < CLAIM_REPAID)
		bar(p, u64_min(CLAIM_REFUSED_NS, p->claims->limits.shared_ns));
	claim__end(p);
}

void claim__end_all(struct fs_claims *c)
{
	for (struct claim_place *p = LIST_FIRST(&c->all); p; p = LIST_NEXT(p, link))
		claim__end(p);
}

/* The mount's own requests and watches may wait for a claim that ends. */
void fs__claim_wanted(void *fs, uint16_t place, bool shared)
{
	struct fs_claims *c = ((struct fs *)fs)->claims;
	struct claim_place *p = c && place < FS_PLACE_COUNT ? claim__place(c, place) : NULL;

	if (!p || p->state == CLAIM_NONE || p->ending)
		return;
	c->fs->stats.claims_wanted++;
	note_obstacle(p, shared);
	claim__end(p);
}

/* ---- new inodes ---- */

static bool is_held(struct fs_claims *c, uint16_t place)
{
	return claim__place(c, place)->state == CLAIM_HELD;
}

static uint16_t directory_place(struct fs_claims *c, uint16_t parent, uint16_t usual)
{
	if (c->fs->stats.claims < c->limits.few_claims) {
		claim__take(claim__place(c, usual));
		c->home.now = usual;
		c->home.inodes = 0;
		return claim__place(c, usual)->state == CLAIM_NONE ? parent : usual;
	}
	if (c->home.inodes >= c->limits.place_inodes / 2 &&
	    claim__place(c, c->home.next)->state == CLAIM_NONE) {
		c->home.next = usual;
		claim__take(claim__place(c, usual));
	}
	if (c->home.inodes >= c->limits.place_inodes && c->home.next != 0) {
		c->home.now = c->home.next;
		c->home.next = 0;
		c->home.inodes = 0;
		return claim__may_take(claim__place(c, c->home.now)) ? c->home.now : parent;
	}
	return is_held(c, c->home.now) ? c->home.now : parent;
}

uint16_t fs__claims_place(const struct fs *fs, uint64_t counter, fs_ino parent, uint32_t mode,
			  uint16_t usual)
{
	struct fs_claims *c = fs->claims;

	if (!c || c->stopped)
		return usual;
	if (S_ISREG(mode) && fs__place(parent) == 0) {
		c->root_file = usual ? usual : fs__place_hash(counter, 0);
		return c->root_file;
	}
	if (!is_held(c, fs__place(parent)))
		return usual;
	if (S_ISREG(mode)) /* so that a spread file, too, needs no fetch */
		claim__take(claim__place(c, usual));
	c->home.inodes++;
	return S_ISDIR(mode) ? directory_place(c, fs__place(parent), usual) : usual;
}

void fs__claims_new(const struct fs *fs, uint64_t number)
{
	const struct claim_place *p =
		fs->claims ? claim__place(fs->claims, fs__place(number)) : NULL;
	struct fs_key from, to;

	if (!p || p->state == CLAIM_NONE || p->ending)
		return;
	fs__range_number(&from, &to, number);
	txn_overlay_cover(fs->claims->overlay, fs__key_slice(&from), fs__key_slice(&to));
}

/* ---- what a claim stands in for ---- */

bool fs_is_claimed(const struct fs *fs, fs_ino ino)
{
	return fs->claims && claim__answers(claim__place(fs->claims, fs__place(ino)));
}

const struct txn_entry *fs__claimed_inode(struct fs *fs, fs_ino ino)
{
	const struct txn_entry *e;
	struct fs_key k;

	if (!fs->claims || !is_held(fs->claims, fs__place(ino)) ||
	    (fs->b.is_sure && !fs->b.is_sure(fs->b.ctx)))
		return NULL;
	fs__key_inode(&k, ino);
	e = txn_overlay_find(fs->claims->overlay, fs__key_slice(&k));
	return e && e->version != 0 ? e : NULL;
}

bool fs_claimed_attr(struct fs *fs, fs_ino ino, struct fs_attr *a)
{
	const struct txn_entry *e = fs__claimed_inode(fs, ino);

	return e && fs__attr_decode(fs, ino, e->value, a);
}

static int read_version(struct fs *fs, struct slice key, uint64_t *version)
{
	struct fs_op op;
	int err;

	fs__op_begin(&op, fs);
	txn_get(&op.m, key);
	err = fs__op_read(&op);
	if (!err)
		*version = fs__op_value(&op, 0)->status ? 0 : fs__op_value(&op, 0)->version;
	fs__op_end(&op);
	return err;
}

/* Only changes of lock records wake it: a keeper knows the mount's own changes.
 * ERR_CANCELED: ask again. */
static int watch_claimed(struct claim_place *p, struct slice key, uint64_t version, uint64_t end_ns,
			 uint64_t *now)
{
	uint64_t found = 0;
	int err = read_version(p->claims->fs, key, &found);

	if (!err && found != version)
		*now = found;
	if (err || found != version)
		return err;
	while (!err && claim__answers(p)) {
		err = fiber_cond_wait(&p->news, end_ns);
		if (claim__kind_of(key) == FS_KIND_LOCK)
			break;
	}
	return err ? err : ERR_CANCELED;
}

int fs__watch(struct fs *fs, struct slice key, bool keeps, uint64_t version, uint64_t wait_ns,
	      uint64_t *now)
{
	struct claim_place *p = fs->claims ? claim__place(fs->claims, claim__place_of(key)) : NULL;
	uint64_t at_ns = p ? claim__now(fs->claims) : 0;
	uint64_t end_ns = at_ns + u64_min(wait_ns, UINT64_MAX - at_ns);

	for (;;) {
		int err = p && claim__answers(p)
				  ? watch_claimed(p, key, version, end_ns, now)
				  : (keeps ? fs->b.keep : fs->b.watch)(fs->b.ctx, key, version,
								       end_ns - at_ns, now);

		if (!p || err != ERR_CANCELED)
			return err;
		err = p->state == CLAIM_TAKING ? fiber_cond_wait(&p->news, end_ns) : 0;
		if (err)
			return err;
		at_ns = claim__now(fs->claims);
		if (at_ns >= end_ns)
			return ERR_TIMEOUT;
	}
}
