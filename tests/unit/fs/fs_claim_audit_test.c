/* The audit of a mount's claims accepts a sound state, and aborts on each broken one. */
#include "fs/claim/claim_audit.h"
#include "tests/lib/fs_claiming.h"

enum flaw { NOT_HELD, OVERTAKEN, RELEASES_EARLY, SKIPS, GOES_ON, MISCOUNTS, KNOWS_MORE, FLAWS };

static struct claim_place *place;

static void spoil_and_audit(void *arg)
{
	struct fs_claims *c = place->claims;
	enum flaw flaw = *(enum flaw *)arg;

	place->state = flaw == NOT_HELD ? CLAIM_TAKING : place->state;
	place->requests += flaw == OVERTAKEN;
	place->batch -= flaw == RELEASES_EARLY;
	c->queue.landed += flaw == SKIPS;
	c->failed = flaw == GOES_ON;
	c->fs->stats.queued_bytes += flaw == MISCOUNTS;
	if (flaw == KNOWS_MORE)
		txn_overlay_cover(c->overlay, slice_of("\0\0a", 3), slice_of("\0\0b", 3));
	claim__audit(c);
}

FSC_CASE(the_audit_finds_broken_invariants)
{
	fs_ino dir = fsc_mkdir(m, FS_ROOT_INO, "d");
	struct fsx_mount *holder;
	enum flaw flaw;

	fsx_claims_begin(m->x);
	holder = fsx_mount_claiming(m->x);
	fsc_file(holder, dir, "first", "");
	fsc_file(holder, dir, "queued", "");
	place = claim__place(holder->fs->claims, fs__place(dir));
	for (flaw = 0; flaw < FLAWS; flaw++)
		CHECK_ABORTS(spoil_and_audit, &flaw);
	spoil_and_audit(&flaw);
}

static const struct check_test tests[] = {
	CHECK_TEST(the_audit_finds_broken_invariants),
};
CHECK_MAIN(tests)
