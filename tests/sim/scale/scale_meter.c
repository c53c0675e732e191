/* Charges for work. A thread needs a core to run, and keeps it until it waits or its slice is over.
 */
#include "base/check.h"
#include "base/fiber.h"
#include "kv/replica/apply.h"
#include "net/frame.h"
#include "tests/sim/scale/scale.h"
#include "txn/machine/tsm.h"

#define SLICE_US     1500.0
#define THREAD_SLOTS 1021u
/* Tuned to the measured throughput: they stand for the engine's writes too. */
#define DISK_US_PER_KIB 7.5
#define DISK_SHARING	1.8 /* a write takes so much longer for each other one under way */

struct scale_thread {
	struct sim_thread *thread;
	const struct scale_process *process;
	bool has_core, queued;
	uint64_t since_ns; /* it has the core */
	double debt_us;	   /* of work that is done, and has not taken its time yet */
	struct scale_thread *next;
};

static const struct scale_costs *costs;
static const struct scale_load *load;
static struct scale_thread threads[THREAD_SLOTS];

void scale_meter_start(const struct scale_costs *c, const struct scale_load *l)
{
	costs = c;
	load = l;
}

/* NULL: the running thread works for free. */
static struct scale_thread *self(void)
{
	struct sim_thread *thread = sim_thread_self();
	size_t i = (uintptr_t)thread % THREAD_SLOTS;

	if (!costs || !thread || !sim_self()->user)
		return NULL;
	while (threads[i].thread && threads[i].thread != thread)
		i = (i + 1) % THREAD_SLOTS;
	threads[i].thread = thread;
	threads[i].process = sim_self()->user;
	return &threads[i];
}

/* ---- cores ---- */

static void take_core(struct scale_thread *t)
{
	struct scale_host *h = t->process->host;
	struct scale_thread **last = &h->queue;

	if (t->has_core)
		return;
	if (h->running < SCALE_CORES) {
		h->running++;
		t->has_core = true;
	} else {
		while (*last)
			last = &(*last)->next;
		*last = t;
		t->next = NULL;
	}
	t->queued = true;
	while (!t->has_core)
		sim_park_until(UINT64_MAX);
	t->queued = false;
	t->since_ns = sim_now();
}

static void leave_core(struct scale_thread *t)
{
	struct scale_host *h = t->process->host;

	if (!t->has_core)
		return;
	t->has_core = false;
	if (!h->queue) {
		h->running--;
		return;
	}
	h->queue->has_core = true;
	sim_unpark(h->queue->thread, sim_now());
	h->queue = h->queue->next;
}

/* Threads cannot be switched on a fiber: its debt waits for the loop. */
static void pay(struct scale_thread *t, double us)
{
	t->debt_us += us;
	while (!fiber_self() && t->debt_us > 0) {
		double piece_us = t->debt_us < SLICE_US ? t->debt_us : SLICE_US;

		if ((double)(sim_now() - t->since_ns) >= SLICE_US * NS_PER_US)
			leave_core(t);
		take_core(t);
		sim_sleep((uint64_t)(piece_us * NS_PER_US));
		t->process->host->busy_ns += (uint64_t)(piece_us * NS_PER_US);
		t->debt_us -= piece_us;
	}
}

/* ---- sockets and disks ---- */

/* Each end pays half of a write, and a client half of a call for each frame. */
static void pass_frames(struct scale_thread *t, struct slice bytes)
{
	double call_us = load->reads ? costs->get_us : costs->put_us;
	double us = costs->us[SCALE_WRITE] / 2;

	while (bytes.len > 0) {
		size_t size = frame_size(bytes);

		CHECK(size > 0 && size <= bytes.len);
		bytes = slice_of(bytes.p + size, bytes.len - size);
		us += t->process->is_client ? call_us / 2 : costs->us[SCALE_FRAME];
	}
	pay(t, us);
}

static void sync_log(struct scale_thread *t, size_t len)
{
	struct scale_host *h = t->process->host;
	double us = costs->disk_us + DISK_US_PER_KIB * (double)len / 1024;

	pay(t, costs->us[SCALE_SYNC] / 2);
	leave_core(t);
	us *= 1 + DISK_SHARING * h->syncing++;
	sim_sleep((uint64_t)(us * NS_PER_US));
	h->syncing--;
	pay(t, costs->us[SCALE_SYNC] / 2);
}

void sim_meter(enum sim_work work, const void *p, size_t len)
{
	struct scale_thread *t = self();

	if (!t || t->queued)
		return;
	switch (work) {
	case SIM_WORK_PARK:
		leave_core(t);
		break;
	case SIM_WORK_WAKE:
		take_core(t);
		pay(t, sim_thread_is_main() ? 0 : costs->us[SCALE_WAKE]);
		break;
	case SIM_WORK_SEND:
	case SIM_WORK_RECEIVE:
		pass_frames(t, slice_of(p, len));
		break;
	case SIM_WORK_SYNC:
		sync_log(t, len);
		break;
	}
}

/* ---- the state machine, on whichever thread runs it ---- */

static void owe(enum scale_event event, double times)
{
	struct scale_thread *t = self();

	if (t)
		t->debt_us += costs->us[event] * times;
}

SIM_WRAP(void, tsm_begin_entry, (struct tsm * t, uint64_t slot, uint64_t clock_ns))
{
	owe(SCALE_ENTRY, 1);
	__real_tsm_begin_entry(t, slot, clock_ns);
}

SIM_WRAP(int, tsm_apply, (struct tsm * t, struct slice command))
{
	owe(SCALE_COMMAND, 1);
	owe(SCALE_KIB, load ? load->bytes / 1024.0 : 0);
	return __real_tsm_apply(t, command);
}

SIM_WRAP(void, tsm_read, (struct tsm * t, uint64_t token, struct slice part, uint64_t now_ns))
{
	owe(SCALE_READ, 1);
	__real_tsm_read(t, token, part, now_ns);
}

SIM_WRAP(void, kv_apply_run, (struct kv_job * job, uint64_t now_ns))
{
	struct scale_thread *t = self();

	__real_kv_apply_run(job, now_ns);
	if (t)
		pay(t, 0);
}
