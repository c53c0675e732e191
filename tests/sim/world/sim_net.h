/* The network between simulated machines: links with delays, loss and cuts. What runs over it are
 * connections (sim_stream.c), as the product's frames need them: whatever is not lost arrives in
 * order, unless a fault says otherwise. */
#ifndef PAXFS_TESTS_SIM_WORLD_SIM_NET_H
#define PAXFS_TESTS_SIM_WORLD_SIM_NET_H

#include "tests/sim/world/sim.h"

#define SIM_HANDSHAKE_SIZE 73u /* bytes of each flight (sim_keys.c) */

struct sim_net_faults { /* may be changed at any time; rates are per frame */
	uint64_t delay_min_ns, delay_max_ns; /* one way */
	uint32_t loss_ppm;		     /* never of greetings */
	uint32_t double_ppm, reorder_ppm;    /* of what nodes tell each other unasked */
	uint32_t corrupt_ppm;		     /* bits flipped: the receiver closes the connection */
	uint32_t late_ppm;		     /* held back by late_ns, with all behind it */
	uint64_t late_ns;
	uint32_t break_ppm; /* the connection breaks instead */
	uint32_t split_ppm; /* arrives in two pieces */
	/* Bytes a second, of each connection and direction between two machines; 0: no limit. Frames
	 * then arrive in pieces, so none may be doubled or reordered. */
	uint64_t bandwidth;
};

struct sim_net_faults *sim_net_faults(void);

/* One way, between machines. What is sent into a cut waits, as TCP keeps it: it arrives late if the
 * cut is healed in time, else the connection breaks. */
void sim_net_cut(uint32_t from, uint32_t to, bool cut);
bool sim_net_is_cut(uint32_t from, uint32_t to);
void sim_net_slow(uint32_t from, uint32_t to, uint64_t ns); /* each frame takes so much longer */
void sim_net_heal(void); /* all cuts and slow links */
void sim_net_break(uint32_t a, uint32_t b); /* connections between the two, now */

/* ---- for sim_stream.c ---- */
struct sim_pace {
	uint64_t free_ns; /* all bytes so far have left by then */
	uint64_t bandwidth;
};
size_t sim__pace_take(struct sim_pace *p, size_t bytes); /* how many leave next, until free_ns */
size_t sim__pace_backlog(const struct sim_pace *p);

#endif
