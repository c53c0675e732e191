/* The bandwidth of one direction of a connection. */
#include "base/u64.h"
#include "net/stream.h"
#include "tests/sim/world/sim_net.h"

#define PIECES_PER_S 100u

size_t sim__pace_take(struct sim_pace *p, size_t bytes)
{
	p->bandwidth = sim_net_faults()->bandwidth;
	bytes = u64_min(bytes, p->bandwidth / PIECES_PER_S);
	p->free_ns = u64_max(p->free_ns, sim_now()) + bytes * NS_PER_S / p->bandwidth;
	return bytes;
}

size_t sim__pace_backlog(const struct sim_pace *p)
{
	return (u64_max(p->free_ns, sim_now()) - sim_now()) * p->bandwidth / NS_PER_S;
}

/* Simulated links have no queue that could overflow. */
void stream_use_send_window(struct stream *s)
{
	(void)s;
}
