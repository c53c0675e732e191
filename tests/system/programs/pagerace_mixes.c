/* The mixes of pagerace: who does what, and on which mount. */
#include <string.h>

#include "base/random.h"
#include "tests/system/programs/pagerace.h"

const char *const kind_names[KINDS] = {"cells", "log", "tail", "cut"};
const char *const op_names[OPS] = {"read",  "sendfile", "splice",   "load",  "stat",  "write",
				   "store", "append",	"truncate", "msync", "flock", "fcntl"};
const char *const mode_names[MODES] = {"O_RDONLY", "O_WRONLY", "O_RDWR", "O_WRONLY|O_APPEND",
				       "O_RDWR|O_APPEND"};
const char *const plant_names[PLANTS] = {"none",       "lost-write", "lost-store",    "zeros",
					 "short-read", "old-size",   "double-append", "old-bytes",
					 "no-lock",    "stuck",	     "stale-page",    "late-page"};

#define RO     BIT(MODE_RDONLY)
#define RW     BIT(MODE_RDWR)
#define READ   BIT(OP_READ)
#define WRITE  BIT(OP_WRITE)
#define LOAD   BIT(OP_LOAD)
#define STORE  BIT(OP_STORE)
#define STAT   BIT(OP_STAT)
#define MSYNC  BIT(OP_MSYNC)
#define PIPED  (BIT(OP_SENDFILE) | BIT(OP_SPLICE))
#define APPEND BIT(OP_APPEND)

const struct mix mixes[] = {
	{"all", "everything, with other roles in each round", .kinds = BIT(KINDS) - 1},
	{"cells", "the same, on the file of fixed size", .kinds = BIT(KIND_CELLS)},
	{"grow", "the same, on the files that grow", .kinds = BIT(KIND_LOG) | BIT(KIND_TAIL)},
	{"cut", "the same, on the file that is truncated", .kinds = BIT(KIND_CUT)},
	{"extend", "two mounts extend a file in turn while others read; judges what is stored",
	 BIT(KIND_TAIL), .end_only = true,
	 .roles = {{0, WRITE, RW, 0, 0},
		   {1, WRITE, RW, 0, 0},
		   {0, READ | STAT, RO, 0, 200},
		   {1, READ | STAT, RO, 0, 200},
		   {0, READ | STAT, RO, 0, 200},
		   {1, READ | STAT, RO, 0, 200}}},
	{"own-mapping", "pwrite, then a load from one's own mapping, while another calls stat",
	 BIT(KIND_CELLS), .roles = {{0, WRITE | LOAD, RW, 0, 0}, {0, STAT | LOAD, RW, 0, 500}}},
	{"follow", "read follows a growing log", BIT(KIND_LOG),
	 .roles = {{0, APPEND, BIT(MODE_APPEND), 0, 200},
		   {1, READ, RO, 0, 200},
		   {1, READ, RO, 0, 200},
		   {1, READ, RO, 0, 200}}},
	{"locked-write", "lock, load from an old mapping, pwrite, unlock", BIT(KIND_CELLS),
	 .locked = true,
	 .roles = {{0, LOCKS | LOAD | WRITE, RW, 0, 500}, {1, LOCKS | LOAD | WRITE, RW, 0, 500}}},
	{"locked-msync", "lock, load, store, msync, unlock", BIT(KIND_CELLS), .locked = true,
	 .roles = {{0, LOCKS | LOAD | STORE | MSYNC, RW, 0, 500},
		   {1, LOCKS | LOAD | STORE | MSYNC, RW, 0, 500},
		   {2, LOCKS | LOAD | STORE | MSYNC, RW, 0, 500}}},
	{"locked-store", "lock, load, store, unlock", BIT(KIND_CELLS), .locked = true,
	 .roles = {{0, LOCKS | LOAD | STORE, RW, 0, 500},
		   {1, LOCKS | LOAD | STORE, RW, 0, 500},
		   {2, LOCKS | LOAD | STORE, RW, 0, 500}}},
	{"sendfile-rdwr", "sendfile and splice from an O_RDWR descriptor", BIT(KIND_CELLS),
	 .roles = {{0, WRITE, RW, 0, 500}, {1, PIPED, RW, 0, 500}}},
	{"sendfile-crowd", "the same from O_RDONLY, with 1,100 other files open", BIT(KIND_CELLS),
	 .crowd = 1100, .roles = {{0, WRITE, RW, 0, 500}, {1, PIPED, RO, 0, 500}}},
	{"same-page", "pwrite beside tight stores to the same pages", BIT(KIND_CELLS),
	 .roles = {{0, STORE, RW, 0, 0},
		   {0, WRITE | READ, RW, 0, 200},
		   {1, STORE | MSYNC, RW, 0, 200},
		   {1, WRITE | LOAD, RW, 0, 200}}},
	{0},
};

uint32_t racer_draw(struct racer *r, uint32_t below)
{
	return (uint32_t)(splitmix64(&r->random) % below);
}

uint32_t racer_pick(struct racer *r, uint32_t set)
{
	for (uint32_t skip = racer_draw(r, (uint32_t)__builtin_popcount(set)); skip; skip--)
		set &= set - 1;
	return (uint32_t)__builtin_ctz(set);
}

/* A mount treats a file differently once anybody there writes or maps it. So each round leaves some
 * things out, and in some rounds a mount only reads ("swarm testing"). */
static void cast_at_random(struct racer *r, struct role roles[RACERS_MAX])
{
	static const uint32_t fresh[] = {0, 0, 10, 50, 100}, pauses[] = {50, 300, 2000};
	uint32_t mounts = r->race->mounts;
	uint32_t reads_only = mounts > 1 && !racer_draw(r, 3) ? racer_draw(r, mounts) : mounts;

	for (uint32_t i = 0; i < RACERS_MAX; i++) {
		struct role *role = &roles[i];

		role->mount = i % mounts;
		role->ops = racer_draw(r, BIT(OPS));
		role->ops |= racer_draw(r, BIT(OPS));
		role->modes = racer_draw(r, BIT(MODES));
		role->fresh_percent = fresh[racer_draw(r, 5)];
		role->pause_us = pauses[racer_draw(r, 3)];
		if (role->mount == reads_only) {
			role->ops &= READS | STAT | BIT(OP_FLOCK);
			role->modes = RO;
		} else if (i >= RACERS_MAX - 2) { /* writers mostly wait; these two keep looking */
			role->ops &= READS | STAT;
		}
	}
}

void racer_cast(struct racer *r, struct role roles[RACERS_MAX])
{
	memcpy(roles, r->race->mix->roles, sizeof(r->race->mix->roles));
	if (!roles[0].ops)
		cast_at_random(r, roles);
	for (uint32_t i = 0; i < RACERS_MAX; i++)
		roles[i].ops &= ~r->race->without;
}
