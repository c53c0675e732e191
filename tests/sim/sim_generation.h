/* A seed draws only the features of its generation and of earlier ones (`--generation N`). So a new
 * feature changes no schedule that seeds.txt or a mutant relies on. Append; never renumber. */
#ifndef PAXFS_TESTS_SIM_SIM_GENERATION_H
#define PAXFS_TESTS_SIM_SIM_GENERATION_H

#define SIM_GENERATIONS(X)                                                                         \
	X(FIRST, "keys, files, leases, changing members and rescues, up to level 3")               \
	X(VIEWS, "views, scrubs, closed stores, stores that begin above level 1")                  \
	X(SHARDS, "snapshots, moving shards")                                                      \
	X(CLOSE, "the load of cache=close")                                                        \
	X(SIZES, "disks with a size")                                                              \
	X(LEVEL, "the newest level")                                                               \
	X(CELLS, "cells, deferred expiry")                                                         \
	X(VOLUMES, "the load of volumes")                                                          \
	X(BANDWIDTH, "narrow links")                                                               \
	X(MIXED, "the load of cache=fsync, large commits in closed stores, the previous level")    \
	X(PATCHES, "tallies, patches, mends, copies into cells")                                   \
	X(SPEED, "parts of blocks in batches, growing pauses of claims")                           \
	X(TURNS, "turns of appends")                                                               \
	X(GUARDED, "the load whose lock guards other files, forks")                                \
	X(LOG_ROT, "rot in the log of a running node")                                             \
	X(LOCK_DEFERRALS, "deferred expiry for holders of locks")                                  \
	X(LATE_CELLS, "extents, late cells")                                                       \
	X(SPREAD, "files that lie away from their directories")                                    \
	X(PREFETCH, "prefetching of small files")                                                  \
	X(PUSHES, "blocks that travel ahead")                                                      \
	X(QUERIES, "changes between snapshots, digests")                                           \
	X(FULL_PAGES, "segments that hold a full page of a moving shard")                          \
	X(FORKED_MAP, "a shard that moves in only one history of a fork")                          \
	X(NEAR, "version 3 of the file system; records that are synced beside their cells")        \
	X(TRACKERS, "subscribers with trackers")                                                   \
	X(TENANT, "the load of a hostile tenant")                                                  \
	X(WRITER, "the load of a tenant that writes")

enum sim_generation {
	SIM_GEN_NONE,
#define X(name, text) SIM_GEN_##name,
	SIM_GENERATIONS(X)
#undef X
		SIM_GEN_END
};

/* May this run draw the features of @g? Ask before drawing a random number for them. */
bool sim_draws(enum sim_generation g);

#endif
