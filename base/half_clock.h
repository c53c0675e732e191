/* A clock that runs on from the highest time that it has seen, at half the speed of the monotonic
 * clock. Times that are ahead thus keep advancing, and real time catches up with them. */
#ifndef PAXFS_BASE_HALF_CLOCK_H
#define PAXFS_BASE_HALF_CLOCK_H

#include <stdint.h>

struct half_clock { /* all zero: it has seen no time, and reads 0 */
	uint64_t seen_ns, mono_ns;
};

static inline uint64_t half_clock_read(const struct half_clock *c, uint64_t mono_ns)
{
	return c->seen_ns + (c->seen_ns && mono_ns > c->mono_ns ? (mono_ns - c->mono_ns) / 2 : 0);
}

static inline void half_clock_raise(struct half_clock *c, uint64_t seen_ns, uint64_t mono_ns)
{
	if (seen_ns >= half_clock_read(c, mono_ns))
		*c = (struct half_clock){seen_ns, mono_ns};
}

#endif
