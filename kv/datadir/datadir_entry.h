/* The entries of a data directory. X(NODE, "node", ...) defines the string DATADIR_NODE. All names are
 * released. docs/internals/ARCHITECTURE.md tells what each entry holds. */
#ifndef PAXFS_KV_DATADIR_ENTRY_H
#define PAXFS_KV_DATADIR_ENTRY_H

#define DATADIR_COPY  ".copy" /* behind the name of a small file */
#define DATADIR_DRAFT ".tmp"  /* likewise; the seal of the copy has this name, too */

enum datadir_trait {
	ENTRY_COPIED = 1,      /* a small file with a copy; the next three refine that */
	ENTRY_ONCE = 2,	       /* a program without copies writes it once, or never */
	ENTRY_OFTEN = 4,       /* its copy is overwritten in place */
	ENTRY_EXPENDABLE = 8,  /* a scrub finds its content again */
	ENTRY_SECRET = 16,     /* only datadir_write_secret() may write it */
	ENTRY_OUTLASTS = 32,   /* it belongs to no node */
};

#define DATADIR_ENTRIES(X)                                                                         \
	X(NODE, "node", ENTRY_COPIED)                                                              \
	X(NODE_COPY, "node" DATADIR_COPY, 0)                                                       \
	X(NODE_DRAFT, "node" DATADIR_DRAFT, 0)                                                     \
	X(CLUSTER, "cluster", ENTRY_COPIED | ENTRY_ONCE)                                           \
	X(CLUSTER_COPY, "cluster" DATADIR_COPY, 0)                                                 \
	X(ROSTER, "roster", ENTRY_COPIED)                                                          \
	X(ROSTER_COPY, "roster" DATADIR_COPY, 0)                                                   \
	X(PEERS, "peers", ENTRY_COPIED | ENTRY_OFTEN)                                              \
	X(INSTALLED, "installed", ENTRY_COPIED)                                                    \
	X(OWNER, "owner", ENTRY_COPIED)                                                            \
	X(RESCUE, "rescue", ENTRY_COPIED)                                                          \
	X(FENCED, "fenced", ENTRY_COPIED | ENTRY_ONCE)                                             \
	X(DAMAGED, "damaged", ENTRY_COPIED)                                                        \
	X(BAD_KEYS, "bad-keys", ENTRY_COPIED | ENTRY_EXPENDABLE)                                   \
	X(KEPT, "kept", ENTRY_COPIED | ENTRY_ONCE)                                                 \
	X(FORKED, "forked", ENTRY_COPIED | ENTRY_ONCE)                                             \
	X(LOST_KEYS, "lost-keys", ENTRY_COPIED | ENTRY_EXPENDABLE)                                 \
	X(KEY, "key", ENTRY_SECRET)                                                                \
	X(TOKEN, "token", ENTRY_SECRET)                                                            \
	X(SALVAGE, "salvage", 0)                                                                   \
	X(LEFT, "paxfs-left", 0)                                                                   \
	X(LOG, "log", 0)                                                                           \
	X(ENGINE, "engine", 0)                                                                     \
	X(ENGINE_BROKEN, "engine/BROKEN", 0)                                                       \
	X(ENGINE_NEW, "engine.new", 0)                                                             \
	X(ENGINE_ASIDE, "engine.damaged", 0)                                                       \
	X(ENGINE_BLOCKS, "engine.damaged/BLOCKS", 0)                                               \
	X(BLOCKS, "blocks", 0)                                                                     \
	X(BLOCKS_DRAFT, "blocks" DATADIR_DRAFT, 0)                                                 \
	X(BLOCKS_MOVED, "blocks.moved", 0)                                                         \
	X(BLOCKS_FULL, "blocks.full", 0)                                                           \
	X(BLOCKS_STALE, "blocks.stale", 0)                                                         \
	X(STARTS, "blocks.starts", 0)                                                              \
	X(STARTS_DRAFT, "blocks.starts" DATADIR_DRAFT, 0)                                          \
	X(STARTS_LINKED, "blocks/blocks.starts", 0)                                                \
	X(ORDER, "replace", 0)                                                                     \
	X(MOVING, "replaced.tmp", 0)                                                               \
	X(MOVING_TOKEN, "replaced.tmp/token", ENTRY_SECRET)                                        \
	X(REPLACED, "replaced", ENTRY_OUTLASTS)                                                    \
	X(REPLACED_TOKEN, "replaced/token", ENTRY_SECRET)                                          \
	X(REPLACED_BLOCKS, "replaced/blocks", 0)                                                   \
	X(REJOIN, "rejoin", ENTRY_OUTLASTS)                                                        \
	X(LOCK, "LOCK", ENTRY_OUTLASTS)                                                            \
	X(LOST_FOUND, "lost+found", ENTRY_OUTLASTS)

#define X(id, name, traits) static const char DATADIR_##id[] = name;
DATADIR_ENTRIES(X)
#undef X

#endif
