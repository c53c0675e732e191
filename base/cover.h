/* Coverage marks. A mark stands in the branch in which a fix changes the outcome, and a seed in
 * tests/sim/seeds.txt must reach it. The idea is that of TigerBeetle's testing/marks.zig. */
#ifndef PAXFS_BASE_COVER_H
#define PAXFS_BASE_COVER_H

/* Only the simulator defines it; other programs just test a null pointer. @name is static. */
__attribute__((weak)) void cover_reached(const char *name);

/* Only the simulator evaluates @cond, so it must have no side effects. */
#define COVER_IF(name, cond) (cover_reached && (cond) ? cover_reached(#name) : (void)0)
#define COVER(name)	     COVER_IF(name, 1)

#endif
