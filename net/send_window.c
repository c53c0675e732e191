#include "net/send_window.h"

#include <linux/sockios.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/ioctl.h>

#include "base/env.h"
#include "base/err.h"
#include "base/u64.h"

#define QUEUE_NS     (60 * NS_PER_MS) /* the window holds the throughput of this time, */
#define QUEUE_RTTS   3u		      /* and of these round trips */
#define SEGMENTS_MIN 4u
#define FORGET_NS    (500 * NS_PER_MS) /* an unused window fades within this time, */
#define FORGET_RTTS  10000u	       /* and these round trips: it needs a dozen to grow again */
#define RETRY_NS_MIN (NS_PER_MS / 20)
#define RETRY_NS_MAX (10 * NS_PER_MS)
#define LOOPBACK_MTU 65535u

int send_sample_take(int fd, struct send_sample *out)
{
	struct tcp_info info = {0};
	socklen_t len = sizeof(info);
	int held = 0;

	if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) || ioctl(fd, SIOCOUTQ, &held) ||
	    info.tcpi_snd_mss == 0 || info.tcpi_pmtu >= LOOPBACK_MTU)
		return ERR_UNSUPPORTED;
	*out = (struct send_sample){.held = (uint64_t)held,
				    .segment = info.tcpi_snd_mss,
				    .rtt_ns = u64_min(info.tcpi_min_rtt, info.tcpi_rtt) * 1000};
	return 0;
}

static uint64_t fade(uint64_t bytes, uint64_t passed_ns, uint64_t span_ns)
{
	return (uint64_t)((double)bytes * (double)span_ns / (double)(span_ns + passed_ns));
}

/* The window takes half the bytes of twice its time. A traffic shaper passes a first burst at
 * once, and a second one as large would overflow its queue. */
size_t send_window_update(struct send_window *w, const struct send_sample *s, size_t bytes,
			  uint64_t now_ns)
{
	uint64_t span_ns = 2 * (QUEUE_NS + QUEUE_RTTS * s->rtt_ns);
	uint64_t flying = w->acked * (s->rtt_ns / 1000) / (span_ns / 1000); /* in no queue */
	bool drained = s->held <= 2 * (s->segment + flying);
	uint64_t keep_ns = drained ? FORGET_NS + FORGET_RTTS * s->rtt_ns : span_ns;
	uint64_t passed_ns = now_ns - w->sampled_ns, room;

	w->acked = fade(w->acked + w->held - u64_min(w->held, s->held), passed_ns, span_ns);
	w->size = u64_max(fade(w->size, passed_ns, keep_ns), w->acked / 2);
	if (drained && w->full_ns) /* a busy process must not take its own delays for the link's */
		w->size = u64_max(w->size, w->held + w->held / 4);
	w->held = s->held;
	w->sampled_ns = now_ns;
	room = w->size + SEGMENTS_MIN * s->segment;
	room -= u64_min(room, s->held);
	if (bytes <= room) {
		w->full_ns = 0;
		return bytes;
	}
	if (!w->full_ns)
		w->full_ns = now_ns;
	return room - room % (2 * s->segment); /* TCP acknowledges two full packets at once */
}

size_t send_window_admit(struct send_window *w, int fd, size_t bytes, uint64_t now_ns)
{
	struct send_sample s;

	if (!w->full_ns && w->held + bytes <= w->size && now_ns - w->sampled_ns < RETRY_NS_MAX)
		return bytes;
	return send_sample_take(fd, &s) ? bytes : send_window_update(w, &s, bytes, now_ns);
}

uint64_t send_window_retry_ns(const struct send_window *w)
{
	return w->sampled_ns + u64_min(RETRY_NS_MIN + (w->sampled_ns - w->full_ns) / 8, RETRY_NS_MAX);
}
