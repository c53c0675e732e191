#include "net/round_trip.h"

#include "base/u64.h"
#include "net/conn.h"
#include "net/send_window.h"

uint64_t net_conn_round_trip_ns(const struct net_conn *c)
{
	struct send_sample sample;

	return send_sample_take(conn_fd(c), &sample) == 0 ? u64_max(sample.rtt_ns, 1) : 0;
}
