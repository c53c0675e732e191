#include "observe/recording/watchdog.h"

#include <poll.h>
#include <stdatomic.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/msg.h"
#include "base/thread.h"
#include "observe/recording/journal.h"
#include "observe/recording/stacks.h"

#define LOOK_MS	       500
#define STALL_LOOKS    2u /* without a beat; not a time, for the whole machine may have paused */
#define SAMPLE_EVERY_S 300u
#define STALL_EVERY_S  30u /* for the same thread; so an hour of stalls fits the journal */
#define FRESH_S	       3u  /* longer than a caller waits for other nodes before it asks again */
#define ANSWER_MS      200u

struct watchdog {
	pthread_t thread;
	int bell;
	bool signals;
	atomic_bool stopping, ordered;
	atomic_uint missed; /* looks since the last beat */
	_Atomic(const char *) stalled;
	atomic_uint_fast64_t fresh_until_s;

	/* the thread's */
	uint64_t sample_s, stall_s; /* the next ones are due */
	const char *last_stalled;
};

static struct journal journal = JOURNAL_INIT;

/* Takes @stacks. */
static void keep(const char *why, const char *who, struct buf *stacks)
{
	struct buf text = BUF_INIT;
	time_t now = time(NULL);
	struct msg title;
	char date[32];
	struct tm tm;

	strftime(date, sizeof(date), "%FT%TZ", gmtime_r(&now, &tm));
	msg_set(&title, 0, "\n== %s %s%s\n", date, why, who);
	buf_add_slice(&text, slice_str(title.text));
	buf_add_slice(&text, buf_slice(stacks));
	journal_add(&journal, journal_now_s(), buf_slice(&text));
	buf_release(&text);
	buf_release(stacks);
}

static void sample(const struct watchdog *w, const char *why, const char *who)
{
	struct buf stacks = BUF_INIT;

	if (!w->signals)
		buf_add_slice(&stacks, slice_str("(states only: the data is not on a local disk)\n"));
	stacks_take(w->signals, ANSWER_MS, &stacks);
	keep(why, who, &stacks);
}

static void look(struct watchdog *w)
{
	const char *stalled = atomic_exchange(&w->stalled, NULL);
	uint64_t now = journal_now_s();
	struct buf late = BUF_INIT;

	stacks_take_late(&late);
	if (late.len > 0)
		keep("late answer", "", &late);
	if (atomic_load(&w->missed) > STALL_LOOKS)
		stalled = "the event loop";
	if (stalled && (now >= w->stall_s || stalled != w->last_stalled)) {
		sample(w, "stall of ", stalled);
		w->last_stalled = stalled;
		w->stall_s = now + STALL_EVERY_S;
	}
	if (now >= w->sample_s) {
		sample(w, "sample", "");
		w->sample_s = now + SAMPLE_EVERY_S;
	}
	if (atomic_load(&w->ordered)) {
		sample(w, "on request", "");
		atomic_store(&w->fresh_until_s, journal_now_s() + FRESH_S);
		atomic_store(&w->ordered, false);
	}
}

static void *watchdog_main(void *arg)
{
	struct watchdog *w = arg;
	struct pollfd bell = {.fd = w->bell, .events = POLLIN};
	eventfd_t rings;

	while (!atomic_load(&w->stopping)) {
		look(w);
		if (poll(&bell, 1, LOOK_MS) == 0)
			atomic_fetch_add(&w->missed, 1);
		else
			(void)eventfd_read(w->bell, &rings);
	}
	return NULL;
}

struct watchdog *watchdog_new(const char *data_dir)
{
	struct watchdog *w = mem_must_alloc(sizeof(*w));

	w->signals = !stacks_endanger(data_dir);
	w->sample_s = journal_now_s() + SAMPLE_EVERY_S;
	w->bell = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	if (w->bell >= 0 &&
	    thread_start("watchdog", THREAD_NO_SIGNALS, watchdog_main, w, &w->thread) == 0)
		return w;
	if (w->bell >= 0)
		close(w->bell);
	mem_free(w);
	return NULL;
}

void watchdog_free(struct watchdog *w)
{
	if (!w)
		return;
	atomic_store(&w->stopping, true);
	(void)eventfd_write(w->bell, 1);
	pthread_join(w->thread, NULL);
	close(w->bell);
	mem_free(w);
}

void watchdog_beat(struct watchdog *w, const char *stalled)
{
	atomic_store(&w->missed, 0);
	if (stalled && !atomic_exchange(&w->stalled, stalled))
		(void)eventfd_write(w->bell, 1);
}

int watchdog_read(struct watchdog *w, struct buf *out)
{
	uint64_t now = journal_now_s();

	if (now < atomic_load(&w->fresh_until_s)) {
		journal_read(&journal, now, out);
		return buf_ok(out) ? 0 : ERR_NOMEM;
	}
	if (!atomic_exchange(&w->ordered, true))
		(void)eventfd_write(w->bell, 1);
	return ERR_BUSY;
}
