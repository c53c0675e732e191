/* The executor under a file system with claims: chooses between the overlay and the store. Each
 * step either ends the call, or blocks and returns AGAIN, after which everything is checked anew.
 */
#include "fs/claim/claim.h"

#define AGAIN	    1
#define CALL_PLACES 8u /* a call with more goes to the store */
#define CALL_ROUNDS 3u /* of claiming, of confirming, and of fetching ahead */

struct call {
	struct fs_claims *claims;
	const struct txn_mini *m;
	struct claim_place *places[CALL_PLACES];
	uint32_t count, takes, confirms, fetches;
	uint64_t session, deadline_ns;
	bool direct; /* only the store can execute it */
	bool writes, by_program, claims_places;
};

/* ---- what a transaction is ---- */

static void add_place(struct call *k, struct slice key, struct slice to)
{
	uint16_t place = claim__place_of(key);

	if (key.len < FS_KEY_HEAD - 1 || (to.len > 0 && claim__place_of(to) != place))
		k->direct = true;
	for (uint32_t i = 0; i < k->count; i++)
		if (k->places[i]->number == place)
			return;
	k->direct |= k->count == CALL_PLACES;
	if (k->count == CALL_PLACES)
		claim__end(claim__place(k->claims, place));
	else
		k->places[k->count++] = claim__place(k->claims, place);
}

static void examine(struct call *k)
{
	const struct txn_mini *m = k->m;

	for (uint32_t i = 0; i < m->cond_count; i++)
		add_place(k, m->conds[i].key, m->conds[i].to);
	for (uint32_t i = 0; i < m->read_count; i++)
		if (m->reads[i].kind != TXN_GET_REF)
			add_place(k, m->reads[i].key, m->reads[i].to);
	for (uint32_t i = 0; i < m->mut_count; i++)
		add_place(k, m->muts[i].key, m->muts[i].to);
	k->writes = m->mut_count > 0;
	k->by_program = k->writes && m->purpose == TXN_FOR_PROGRAM;
	k->direct |= m->direct || k->count == 0;
}

/* A change that began under the locks of one session must not happen under the next. */
static int refusal(const struct call *k)
{
	if (!k->writes)
		return 0;
	if (k->claims->failed && (k->by_program || k->m->purpose == TXN_FOR_REAPING))
		return ERR_READ_ONLY;
	return k->session != k->claims->fs->b.session ? ERR_SESSION : 0;
}

static int await_news(const struct call *k, struct claim_place *p)
{
	return p->is_shut_out ? ERR_ACCESS : fs__wait_until(&p->news, k->deadline_ns);
}

/* ---- in the store ---- */

static int run_in_store(struct call *k, struct txn_result *r)
{
	struct fs_claims *c = k->claims;
	int err = 0;

	for (uint32_t i = 0; i < k->count; i++) {
		k->places[i]->requests++;
		claim__give_way(k->places[i]);
	}
	if (k->writes && k->m->purpose != TXN_FOR_UNORDERED)
		err = claim__await(c, c->queue.last, k->deadline_ns);
	for (uint32_t i = 0; i < k->count; i++) /* a new claim waits for this request */
		while (!err && k->places[i]->state != CLAIM_NONE && k->places[i]->ending)
			err = await_news(k, k->places[i]);
	if (!err)
		err = refusal(k);
	if (!err)
		err = txn_exec(c->store, k->m, r);
	if (!err && k->writes)
		claim__saw_stamp(c, r->stamp);
	for (uint32_t i = 0; i < k->count; i++)
		if (--k->places[i]->requests == 0)
			fiber_cond_broadcast(&k->places[i]->news);
	return err;
}

/* ---- in the overlay ---- */

static bool memory_is_full(const struct fs_claims *c)
{
	return txn_overlay_bytes(c->overlay) >= c->limits.memory_bytes;
}

/* Others must not get a lock that the store lacks, and reaping must know how far it has come. */
static int finish_write(struct call *k, uint64_t stamp)
{
	struct fs_claims *c = k->claims;
	uint64_t drops = c->queue.drops, now_ns = claim__now(c);
	int err;

	claim__written(c, k->m, stamp, k->by_program);
	for (uint32_t i = 0; i < k->count; i++) {
		k->places[i]->batch = c->queue.last;
		k->places[i]->changes += k->by_program;
		if (k->by_program)
			k->places[i]->changed_ns = now_ns;
	}
	if (k->by_program || k->m->purpose == TXN_FOR_UNORDERED)
		return 0;
	err = claim__await(c, c->queue.last, k->deadline_ns);
	return c->queue.drops != drops ? ERR_OUTCOME : err;
}

/* The overlay may be unusable. A change that it has half written spoils the open batch. */
static void out_of_memory(struct fs_claims *c)
{
	c->stopped = true;
	if (c->queue.writing)
		fs__claims_drop(c->fs, ERR_NOMEM);
	c->queue.writing = NULL;
	claim__end_all(c);
}

static int run_in_overlay(struct call *k, struct txn_result *r)
{
	struct fs_claims *c = k->claims;
	const struct fs_backend *b = &c->fs->b;
	int err = 0;

	if (b->is_sure && !b->is_sure(b->ctx)) {
		k->direct = k->confirms++ == CALL_ROUNDS; /* each answer has come too late */
		err = fs__session_confirm(c->fs);
		return err ? err : AGAIN;
	}
	if (k->writes)
		err = claim__wait_for_space(c, k->deadline_ns);
	c->patches_blindly = k->by_program && claim__may_patch_blindly(c, k->m);
	if (!err && !c->patches_blindly && k->fetches++ < CALL_ROUNDS)
		err = claim__fetch_ahead(c, k->m);
	if (!err)
		err = claim__step(c, k->m, r);
	if (err == ERR_NOMEM)
		out_of_memory(c);
	if (err == ERR_NOMEM || err == ERR_LIMIT) {
		k->direct = true;
		return AGAIN;
	}
	if (!err && k->writes)
		err = finish_write(k, r->stamp);
	if (err != AGAIN && memory_is_full(c))
		claim__end_all(c);
	return err;
}

/* ---- choosing ---- */

static bool serves(const struct call *k, const struct claim_place *p)
{
	return p->state == CLAIM_HELD ||
	       (p->state == CLAIM_DRAINING && !k->writes && !memory_is_full(k->claims));
}

static bool take_missing(struct call *k)
{
	if (!k->claims_places || k->takes++ == CALL_ROUNDS)
		return false;
	for (uint32_t i = 0; i < k->count; i++)
		if (k->places[i]->state == CLAIM_NONE && !claim__may_take(k->places[i]))
			return false;
	if (k->places[0]->number == k->claims->root_file) { /* a rename may follow one write */
		k->claims->root_file = 0;
		return false;
	}
	for (uint32_t i = 0; i < k->count; i++)
		claim__take(k->places[i]);
	return true;
}

static int step(struct call *k, struct txn_result *r)
{
	struct claim_place *unready = NULL;
	bool missing = false;
	int err = refusal(k);

	if (err)
		return err;
	for (uint32_t i = 0; i < k->count; i++) {
		missing |= k->places[i]->state == CLAIM_NONE;
		unready = serves(k, k->places[i]) ? unready : k->places[i];
	}
	if (k->direct || missing)
		return !k->direct && take_missing(k) ? AGAIN : run_in_store(k, r);
	if (!unready)
		return run_in_overlay(k, r);
	err = await_news(k, unready);
	return err ? err : AGAIN;
}

static int exec(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r)
{
	struct fs_claims *c = container_of(x, struct fs_claims, executor);
	struct fs *fs = c->fs;
	struct call k = {.claims = c,
			 .m = m,
			 .session = fs->b.session,
			 .deadline_ns =
				 claim__deadline(c, m->no_deadline ? 0 : fs->o.flush_wait_ns)};
	int err;

	if (m->err)
		return m->err;
	examine(&k);
	if (k.by_program || (k.writes && fs->stats.claims > 0))
		k.direct |=
			fs__space_is_short(fs, c->limits.margin_bytes + fs->stats.queued_bytes) ||
			(fs->b.space && !fs->space.at_ns);
	for (uint32_t i = 0, last = 0; k.by_program && i < m->mut_count; i++) {
		uint32_t volume = volume_of_key(m->muts[i].key);

		k.direct |= volume != last && fs__volume_is_short(fs, volume);
		last = volume;
	}
	if (k.by_program)
		k.claims_places = fs->stats.claims > 0 || claim__now(c) < c->burst_end_ns;
	do
		err = step(&k, r);
	while (err == AGAIN);
	if (k.by_program)
		c->burst_end_ns = claim__now(c) + CLAIM_BURST_NS;
	return err;
}

static int commit(struct txn_executor *x, const struct txn_large *l, struct txn_result *r)
{
	struct fs_claims *c = container_of(x, struct fs_claims, executor);
	uint64_t session = c->fs->b.session;
	int err;

	claim__end_all(c);
	err = fs_drain(c->fs);
	if (err || session != c->fs->b.session)
		return err ? ERR_CANCELED : ERR_SESSION;
	return c->store->commit(c->store, l, r);
}

/* ---- life ---- */

void fs__claims_open(struct fs *fs)
{
	struct fs_claims *c;

	if (!fs->o.cache_fsync || fs->o.read_only || !fs->b.executor->claim || !fs->b.session)
		return;
	CHECK(!fs->o.cache_close);
	c = mem_must_alloc(sizeof(*c));
	c->executor = (struct txn_executor){.exec = exec, .commit = commit};
	c->limits = (struct claim_limits){.batch_ns = 20 * NS_PER_MS,
					  .idle_ns = NS_PER_S,
					  .wanted_ns = 25 * NS_PER_MS,
					  .shared_ns = 10 * NS_PER_S,
					  .memory_bytes = FS_PENDING_BYTES_MAX,
					  .margin_bytes = FS_PENDING_BYTES_MAX,
					  .batch_items = TXN_MUTS_MAX,
					  .patch_bytes = BLOCK_SIZE / 2,
					  .sync_patches = 16,
					  .few_claims = 8,
					  .place_inodes = 256,
					  .late_orphans = 1024};
	if (fs->o.volume.root)
		c->limits.batch_items -= CLAIM_ROOT_FIELDS - 1;
	c->store = fs->b.executor;
	c->fs = fs;
	c->overlay = claim__overlay_new(c);
	TAILQ_INIT(&c->queue.cut);
	TAILQ_INIT(&c->queue.entries);
	fs->claims = c;
	fs->b.executor = &c->executor;
}

void fs__claims_stop(struct fs *fs, uint64_t wait_ns)
{
	struct fs_claims *c = fs->claims;
	int err;

	if (!c)
		return;
	c->stopped = true;
	claim__end_all(c);
	err = claim__await(c, c->queue.last, claim__deadline(c, wait_ns));
	if (err)
		fs__claims_drop(fs, err);
}

/* Claims that remain end with the session. */
void fs__claims_close(struct fs *fs)
{
	struct fs_claims *c = fs->claims;
	uint64_t deadline_ns;

	if (!c)
		return;
	deadline_ns = claim__deadline(c, fs->o.flush_wait_ns);
	c->abandoned = fs->abandoned;
	while (c->fibers.count > 0 && !c->abandoned)
		c->abandoned = fs__wait_until(&c->fibers.ended, deadline_ns) != 0;
	while (c->fibers.count > 0) { /* a second interrupt ends the wait for a request's fate */
		fiber_group_interrupt(&c->fibers);
		fiber_interrupt_clear();
		(void)fiber_cond_wait(&c->fibers.emptied, claim__now(c) + CLAIM_RETRY_NS);
	}
	fs->abandoned = c->abandoned || c->failed; /* others then finish its reaping */
	fs->b.executor = c->store;
	fs->claims = NULL;
	txn_overlay_free(c->overlay);
	for (size_t i = 0; i < sizeof(c->places) / sizeof(c->places[0]); i++)
		mem_free(c->places[i]);
	mem_free(c);
}
