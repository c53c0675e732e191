#include "tests/sim/sim_coverage.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "base/cover.h"
#include "kv/roster/roster.h"

#define NEVER	  UINT64_MAX
#define MARKS_MAX 256u

/* The kinds that SIM_FAULTS lacks, and how a result `r` shows them. */
#define KINDS(X)                                                                                   \
	X(NEWEST, "the newest level", r->level == KV_LEVEL)                                        \
	X(MIGRATED, "an upgraded store", r->first_level < r->level)                                \
	X(KV, "the load of keys", r->judged)                                                       \
	X(FS, "the load of files", r->fs_judged)                                                   \
	X(LEASES, "answers under leases", r->leased_ns)                                            \
	X(VIEWS, "the load of views", r->views.committed)                                          \
	X(CLOSE, "the load of cache=close", r->close.buffered)                                     \
	X(FSYNC, "the load of cache=fsync", r->fsync[SIM_FSYNC_BATCH])                             \
	X(DEFERRAL, "deferred expiry", r->fsync[SIM_FSYNC_DEFERS])                                 \
	X(VOLUMES, "the load of volumes", r->volumes)                                              \
	X(FENCED, "changes after a lost lock", r->fenced)                                          \
	X(SCRUBS, "scrubs", r->scrubs)                                                             \
	X(SHARDS, "moving shards", r->moving_ns)                                                   \
	X(PATCHES, "patches", r->tally.feats[SIM_FEAT_PATCHED])                                    \
	X(CELLS_MENDED, "mends of cells", r->tally.feats[SIM_FEAT_CELLS_MENDED])                   \
	X(BLOBS_MENDED, "mends of blobs", r->tally.feats[SIM_FEAT_BLOBS_MENDED])                   \
	X(NARROW, "narrow links", r->narrow_links)

#define X(name, text, shown) KIND_##name,
enum { KINDS(X) KIND_COUNT };
#undef X

#define X(name, text, shown) text,
static const char *const texts[] = {KINDS(X)};
#undef X

/* A batch must have a rare fault from so many seeds on: about 15 of them should meet it. */
static const uint64_t due_from[SIM_FAULT_COUNT] = {
	[SIM_FAULT_DUPLICATE] = 300,
	[SIM_FAULT_PUSH_LOST] = 300,
	[SIM_FAULT_PUSH_REPEATED] = 300,
	[SIM_FAULT_PUSH_EVICTED] = 300,
	[SIM_FAULT_PUSH_DAMAGED] = 300,
	[SIM_FAULT_MOUNT_UPGRADE] = 100,
	[SIM_FAULT_MOUNT_RECOVERY] = 100,
	[SIM_FAULT_TENANT_SERVED] = 300,
	[SIM_FAULT_TENANT_REFUSED] = 300,
	[SIM_FAULT_FORGED_FILES] = 300,
	[SIM_FAULT_FORGED_RECORDS] = 300,
	[SIM_FAULT_FORGED_LARGE] = 300,
	[SIM_FAULT_FORGED_CLAIMED] = 1000,
	[SIM_FAULT_FORGED_FOUND] = 300,
	[SIM_FAULT_LODGER_ORPHAN] = 300,
	[SIM_FAULT_EVENT_EXCHANGED] = 300,
	[SIM_FAULT_TRACKER_LOADED] = 200,
	[SIM_FAULT_SYNC_FAIL] = 300,
	[SIM_FAULT_DEAD] = 300,
	[SIM_FAULT_FORK] = 300,
	[SIM_FAULT_MEMBERS] = 300,
	[SIM_FAULT_UNDO] = 300,
	[SIM_FAULT_LEAD] = 300,
	[SIM_FAULT_REPLICAS] = 300,
	[SIM_FAULT_DISK_LOST] = 300,
	[SIM_FAULT_BLANK] = 300,
	[SIM_FAULT_RESCUE] = 300,
	[SIM_FAULT_SNAP_SCHEDULED] = 300,
	[SIM_FAULT_NODE_TOKEN] = 300,
	[SIM_FAULT_CELL_STAGED] = 300,
	[SIM_FAULT_EARLY_TORN] = 1000,
	[SIM_FAULT_LOST_WRITE] = 1000,
	[SIM_FAULT_MISDIRECTED_WRITE] = 1000,
	[SIM_FAULT_LOG_ROT] = 1000,
	[SIM_FAULT_ENGINE_ROT] = 1000,
	[SIM_FAULT_OLD_COPY] = 1000,
	[SIM_FAULT_MEMBER_FULL] = 1000,
	[SIM_FAULT_DRAIN] = 1000,
	[SIM_FAULT_REPLACE] = 1000,
	[SIM_FAULT_RESUME] = 1000,
	[SIM_FAULT_FORGET] = 1000,
	[SIM_FAULT_ADDRESS] = 1000,
	[SIM_FAULT_RESCUE_KILL] = 1000,
	[SIM_FAULT_RESCUE_INTACT] = 1000,
	[SIM_FAULT_RESCUE_CUT] = 1000,
	[SIM_FAULT_RESCUE_RETURN] = 1000,
	/* These are rare outcomes of a rescue, not faults. */
	[SIM_FAULT_RESCUE_EMPTY] = NEVER,
	[SIM_FAULT_RESCUE_DOUBT] = NEVER,
	[SIM_FAULT_RESCUE_DAMAGE] = NEVER,
	[SIM_FAULT_SNAP_RESCUED] = NEVER,
	[SIM_FAULT_SNAP_BROKEN] = NEVER,
	[SIM_FAULT_SNAP_FOUND] = NEVER,
	/* Only attacks cause these. */
	[SIM_FAULT_ENGINE_LOST] = NEVER,
	[SIM_FAULT_CELL_ROT] = NEVER,
	[SIM_FAULT_FINDING] = NEVER,
	[SIM_FAULT_DISKS_ENLARGED] = NEVER, /* unwanted: sim_space.c caps it */
};

static struct {
	uint64_t all, kinds[KIND_COUNT], faults[SIM_FAULT_COUNT];
} seeds;

static struct {
	bool shown;
	uint64_t seed;
	const char *reached[MARKS_MAX];
	unsigned count;
} marks;

void sim_coverage_show_marks(uint64_t seed)
{
	marks.shown = true;
	marks.seed = seed;
}

void cover_reached(const char *name)
{
	if (!marks.shown)
		return;
	for (unsigned i = 0; i < marks.count; i++)
		if (marks.reached[i] == name)
			return;
	CHECK(marks.count < MARKS_MAX);
	marks.reached[marks.count++] = name;
	printf("seed %" PRIu64 " reaches %s\n", marks.seed, name);
}

void sim_coverage_add(const struct sim_result *r)
{
	seeds.all++;
#define X(name, text, shown) seeds.kinds[KIND_##name] += (shown) != 0;
	KINDS(X)
#undef X
	for (unsigned i = 0; i < SIM_FAULT_COUNT; i++)
		seeds.faults[i] += r->faults[i] != 0;
}

uint64_t sim_coverage_of(enum sim_fault f)
{
	return seeds.faults[f];
}

void sim_coverage_print(void)
{
	for (unsigned i = 0; i < KIND_COUNT; i++)
		if (seeds.kinds[i])
			printf("seeds with %-25s %" PRIu64 "\n", texts[i], seeds.kinds[i]);
}

static unsigned lacks(const char *text)
{
	printf("FAILED: the batch lacks %s\n", text);
	return 1;
}

unsigned sim_coverage_complain(void)
{
	unsigned missing = 0;

	for (unsigned i = 0; i < KIND_COUNT; i++)
		if (!seeds.kinds[i])
			missing += lacks(texts[i]);
	for (unsigned i = 0; i < SIM_FAULT_COUNT; i++)
		if (!seeds.faults[i] && seeds.all >= due_from[i])
			missing += lacks(sim_fault_text(i));
	if (seeds.kinds[KIND_NEWEST] <= seeds.all / 2)
		missing += lacks("a majority of seeds at the newest level");
	return missing;
}
