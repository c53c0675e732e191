#include "tests/lib/fs_claiming.h"

#include <stdio.h>

#include "base/u64.h"

struct fsx_claiming fsx_claiming;

static struct holder {
	struct fsx_mount *m;
	uint64_t session;
} holders[FS_PLACE_COUNT];

static int (*execute)(struct txn_executor *x, const struct txn_mini *t, struct txn_result *r);

static struct fsx_mount *holder_of(uint16_t place)
{
	struct fsx_mount *m = holders[place].m;

	return m && !m->closed && m->b.session == holders[place].session ? m : NULL;
}

static bool passes(struct slice key, const struct fsx_mount *claimant)
{
	struct fsx_mount *holder = holder_of(claim__place_of(key));

	if (holder && !claimant)
		fs__claim_wanted(holder->fs, claim__place_of(key), true);
	return key.len == 0 || holder == claimant;
}

static bool all_pass(const struct txn_mini *t, const struct fsx_mount *claimant)
{
	bool all = true;

	for (uint32_t i = 0; i < t->cond_count; i++)
		all &= passes(t->conds[i].key, claimant);
	for (uint32_t i = 0; i < t->read_count; i++)
		all &= passes(t->reads[i].key, claimant);
	for (uint32_t i = 0; i < t->mut_count; i++)
		all &= passes(t->muts[i].key, claimant);
	return all;
}

static int pause_while(const bool *flag)
{
	int err = 0;

	while (!err && *flag)
		err = fiber_sleep(NS_PER_MS);
	return err;
}

static int exec_claimed(struct fsx_mount *m, const struct txn_mini *t, struct txn_result *r)
{
	int err = t->mut_count ? pause_while(&fsx_claiming.hold_batches) : 0;

	if (m->closed)
		fsx_next_session(m);
	if (err || t->claimant != m->b.session)
		return err ? err : ERR_SESSION;
	if (!all_pass(t, m))
		return ERR_STALE;
	if (t->mut_count && fsx_claiming.batch_error)
		return fsx_claiming.batch_error;
	m->x->stamp = u64_max(m->x->stamp, t->stamp_floor);
	fsx_claiming.fetches += t->mut_count == 0;
	for (uint32_t i = 0; i < t->mut_count; i++)
		fsx_claiming.sent_bytes += t->muts[i].value.len;
	err = execute(&m->executor, t, r);
	return err || t->mut_count ? err : pause_while(&fsx_claiming.hold_fetched);
}

static int exec(struct txn_executor *x, const struct txn_mini *t, struct txn_result *r)
{
	struct fsx_mount *m = container_of(x, struct fsx_mount, executor);
	int err = fiber_sleep(fsx_random(m->x) % NS_PER_MS);

	if (!err && t->claimant)
		return exec_claimed(m, t, r);
	while (!err && !all_pass(t, NULL))
		err = fiber_sleep(NS_PER_MS);
	return err ? err : execute(x, t, r);
}

static int commit(struct txn_executor *x, const struct txn_large *l, struct txn_result *r)
{
	return exec(x, l->m, r);
}

static int claim(struct txn_executor *x, struct txn_claim *c)
{
	struct fsx_mount *m = container_of(x, struct fsx_mount, executor), *holder;

	CHECK_OK(fiber_sleep(NS_PER_MS));
	holder = holder_of(c->place);
	CHECK_TRUE(c->place != 0 && holder != m);
	if (holder) {
		fs__claim_wanted(holder->fs, c->place, true);
		return ERR_BUSY;
	}
	holders[c->place] = (struct holder){m, m->b.session};
	fsx_claiming.held++;
	m->x->stamp = u64_max(m->x->stamp, m->x->now_ns);
	*c = (struct txn_claim){c->place, m->b.session, 1, m->x->stamp - fsx_claiming.lag_ns};
	return 0;
}

static int release(struct txn_executor *x, const struct txn_claim *c)
{
	(void)x;
	if (fsx_claiming.release_errors > 0) {
		fsx_claiming.release_errors--;
		return ERR_TIMEOUT;
	}
	if (holders[c->place].session == c->session)
		holders[c->place].m = NULL;
	fsx_claiming.held--;
	return 0;
}

static bool is_sure(void *m)
{
	return !((struct fsx_mount *)m)->closed;
}

static void note_loss(void *ctx, int err, fs_ino ino, const char *name)
{
	size_t len = strlen(fsx_claiming.losses);

	(void)ctx;
	(void)ino;
	CHECK_TRUE(err < 0);
	if (name)
		(void)snprintf(fsx_claiming.losses + len, sizeof(fsx_claiming.losses) - len, "%s;",
			       name);
}

static void obey_claims(struct fsx_mount *m)
{
	execute = m->executor.exec;
	m->executor = (struct txn_executor){
		.exec = exec, .commit = commit, .claim = claim, .release = release};
}

void fsx_claims_begin(struct fsx *x)
{
	memset(holders, 0, sizeof(holders));
	fsx_claiming = (struct fsx_claiming){0};
	x->narrow_refs = true;
	for (struct fsx_mount *m = LIST_FIRST(&x->mounts); m; m = LIST_NEXT(m, link))
		obey_claims(m);
}

struct fsx_mount *fsx_mount_claiming(struct fsx *x)
{
	const struct fs_options o = {.cache_fsync = true, .keep_locks = true, .dropped = note_loss};
	struct fsx_mount *m = fsx_mount_with(x, &o);

	obey_claims(m);
	m->fs->b.is_sure = is_sure;
	fs__claims_open(m->fs);
	return m;
}
