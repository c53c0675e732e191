#include "kv/shard_mover.h"

#include "base/err.h"
#include "base/u64.h"
#include "kv/client/client_internal.h"
#include "txn/machine/tsm.h"

#define CALL_NS	      (2 * NS_PER_S)
#define GIVE_UP_NS    (20 * NS_PER_S) /* without progress; the source's journal grows meanwhile */
#define RETRY_NS      (20 * NS_PER_MS)
#define POSTPONE_NS   (200 * NS_PER_MS) /* after a freeze that has failed */
#define LARGE_POLL_NS (1 * NS_PER_S)	/* each FREEZE recalls all leases, also a refused one */
#define LARGE_WAIT_NS (120 * NS_PER_S)	/* for large commits that have locks in the range */
#define DRAIN_POLL_NS (1 * NS_PER_MS)
#define FREEZE_MS     100u /* doubles after each thaw */
#define DOUBLINGS_MAX 5u
#define FREEZES_MAX   8u
#define WINDOW_PAGES  8u /* the backlog must shrink over so many */
#define GAIN_CHANGES  4u /* of each page, while writers are slowed: half of its blocks */
#define SLACK_CHANGES 32u /* the blocks of one large write */
#define TURN_PAGES    256u /* slowed writers get a turn, even if others keep the backlog up */

enum urgency { PACED, UNPACED, SLOWING };

struct answer {
	struct buf bytes;
	struct tsm_move_reply is; /* points into them */
};

struct run {
	struct kv_client *c;
	struct kv_mover *m;
	struct answer source, target;
	uint64_t progress_ns, pace_ns;
	uint64_t postponed_ns; /* since when large commits refuse the freeze; or 0 */
	uint32_t freezes, pages;
	enum urgency urgency;
	uint64_t backlog; /* at the beginning of the window */
	uint64_t least;	  /* backlog since the last freeze */
	uint64_t ceiling; /* slowed writers wait while the backlog is not below it */
};

static uint64_t now_ns(const struct run *r)
{
	return env_mono_ns(r->c->cfg.env);
}

static int tell(struct run *r, enum tsm_move_op op, struct slice body)
{
	struct tsm_move_command command = {
		.op = op, .id = r->m->id, .from = r->m->from, .to = r->m->to, .body = body};
	struct answer *a = op >= TSM_MOVE_EXPECT ? &r->target : &r->source, next = {.bytes = BUF_INIT};
	struct buf request = BUF_INIT;
	bool unknown = false;
	int err;

	command.sequence = env_random(r->c->cfg.env) >> 2 | 1;
	command.number = FREEZE_MS << (r->freezes < DOUBLINGS_MAX ? r->freezes : DOUBLINGS_MAX);
	tsm_command_move(&request, &command);
	err = buf_ok(&request) ? kv__call_group(r->c, a == &r->target ? r->m->target : r->m->source,
						KV_EXEC, buf_slice(&request), now_ns(r) + CALL_NS,
						&unknown, &next.bytes, &body)
			       : ERR_NOMEM;
	if (!err)
		err = tsm_move_reply_decode(body, &next.is);
	buf_release(&request);
	buf_release(err ? &next.bytes : &a->bytes);
	if (!err)
		*a = next;
	return err;
}

static int tell_plainly(struct run *r, enum tsm_move_op op)
{
	return tell(r, op, (struct slice){0});
}

/* Once the writers are slowed, only a smaller backlog is progress: not all of them can be slowed. */
static void note_progress(struct run *r, size_t copied, uint64_t backlog)
{
	if (r->urgency != SLOWING || backlog < r->least)
		r->progress_ns = now_ns(r);
	if (r->urgency == SLOWING)
		r->least = u64_min(r->least, backlog);
	if (r->m->progressed)
		r->m->progressed(r->m, copied);
}

/* ---- copying ---- */

/* Copies the next page. @page tells what it was; its bytes are gone. */
static int copy_page(struct run *r, struct tsm_page *page)
{
	struct slice position = r->target.is.position, body = {0};
	struct buf request = BUF_INIT, reply = BUF_INIT;
	bool unknown = false;
	int err;

	tsm_read_page(&request, r->m->id, position);
	buf_must(&request);
	err = kv__call_group(r->c, tsm_position_is_metas(position) ? 0 : r->m->source, KV_READ,
			     buf_slice(&request), now_ns(r) + CALL_NS, &unknown, &reply, &body);
	if (!err)
		err = tsm_page_decode(body, page);
	if (err == ERR_WRONG_SHARD) /* after a change of members, 0.7.0 says so to any read once */
		err = ERR_BUSY;
	if (!err && !page->empty)
		err = tell(r, TSM_MOVE_IMPORT, page->bytes);
	if (!err && r->target.is.move.state != TSM_MOVE_TAKING)
		err = ERR_STALE;
	if (!err && !page->empty)
		note_progress(r, page->bytes.len, page->backlog);
	buf_release(&request);
	buf_release(&reply);
	return err;
}

/* At a low rate one page takes seconds, and an operator may want to undo the move. */
static int pace(struct run *r)
{
	uint64_t now;
	int err = 0;

	while (!err && (now = now_ns(r)) < r->pace_ns && r->m->wish(r->m) == KV_MOVER_GO_ON)
		err = fiber_sleep(u64_min(r->pace_ns - now, POSTPONE_NS));
	return err;
}

/* While the backlog does not shrink, first the rate goes, then large writes wait. They get what the
 * mover copies beyond a fixed gain, so the move ends however much they write in one turn. */
static int keep_up(struct run *r, const struct tsm_page *page)
{
	uint64_t now = now_ns(r);

	if (page->backlog != UINT64_MAX && r->pages++ % WINDOW_PAGES == 0) {
		if (page->backlog >= r->backlog && r->urgency < SLOWING)
			r->urgency++;
		r->backlog = page->backlog;
	}
	if (r->urgency == SLOWING)
		r->ceiling = u64_min(r->ceiling - u64_min(r->ceiling, GAIN_CHANGES),
				     page->backlog + SLACK_CHANGES);
	r->m->slows = r->urgency == SLOWING && page->backlog >= r->ceiling && r->pages % TURN_PAGES != 0;
	if (r->urgency != PACED || r->m->rate == 0)
		return 0;
	r->pace_ns = u64_max(r->pace_ns + page->bytes.len * NS_PER_S / r->m->rate, now);
	r->progress_ns = r->pace_ns;
	return pace(r);
}

/* ---- the switch ---- */

/* Clients find the range again only when meta has published the map. */
static int ask_meta(struct run *r)
{
	struct buf request = BUF_INIT, reply = BUF_INIT;
	struct slice body = {0};
	bool unknown = false;
	int err;

	tsm_read_at(&request, 0, body);
	buf_must(&request);
	err = kv__call_group(r->c, 0, KV_READ, buf_slice(&request), now_ns(r) + CALL_NS, &unknown,
			     &reply, &body);
	buf_release(&request);
	buf_release(&reply);
	return err;
}

static int postpone(struct run *r)
{
	if (!r->postponed_ns)
		r->postponed_ns = now_ns(r);
	if (now_ns(r) - r->postponed_ns >= LARGE_WAIT_NS)
		r->m->why = ERR_TIMEOUT;
	r->progress_ns = now_ns(r);
	return fiber_sleep(LARGE_POLL_NS);
}

/* Until the source has given the range, or has thawed. A GIVE that comes too early tells which. */
static int drain(struct run *r)
{
	uint64_t thaw_ns = now_ns(r) + FREEZE_MS * NS_PER_MS;
	struct tsm_page page;
	int err = 0;

	while (!err && r->source.is.move.state == TSM_MOVE_FROZEN) {
		err = copy_page(r, &page);
		if (err || (page.backlog > 0 && now_ns(r) < thaw_ns))
			continue;
		err = tell(r, TSM_MOVE_GIVE, r->target.is.position);
		if (!err && r->source.is.move.state == TSM_MOVE_FROZEN)
			err = fiber_sleep(DRAIN_POLL_NS);
	}
	if (r->source.is.move.state == TSM_MOVE_FROZEN)
		(void)tell_plainly(r, TSM_MOVE_THAW);
	return err;
}

static int freeze(struct run *r)
{
	int err = ask_meta(r);

	if (!err)
		err = tell_plainly(r, TSM_MOVE_FREEZE);
	r->m->slows = false;
	r->least = UINT64_MAX;
	if (err)
		return err == ERR_BUSY ? postpone(r) : err;
	r->freezes++;
	err = drain(r);
	return err || r->source.is.move.state != TSM_MOVE_GIVING ? err : fiber_sleep(POSTPONE_NS);
}

static int give(struct run *r)
{
	struct tsm_page page;
	int err = 0;

	if (r->target.is.move.state != TSM_MOVE_TAKING)
		err = tell(r, TSM_MOVE_EXPECT, r->source.is.parcel);
	if (!err)
		err = r->target.is.move.state == TSM_MOVE_TAKING ? copy_page(r, &page) : ERR_STALE;
	if (err)
		return err;
	return page.backlog == 0 ? freeze(r) : keep_up(r, &page);
}

static int hand_over(struct run *r)
{
	int err = tell(r, TSM_MOVE_TAKE, r->source.is.parcel);

	if (!err && r->target.is.move.state != TSM_MOVE_TAKEN)
		err = ERR_STALE;
	if (!err)
		err = r->m->switched(r->m);
	return err ? err : tell_plainly(r, TSM_MOVE_LEAVE);
}

/* ---- one step after another ---- */

/* ERR_BUSY: a group still cleans up. */
static int wind_up(struct run *r)
{
	bool aborted = r->source.is.move.state == TSM_MOVE_ABORTED;
	int err = aborted ? tell_plainly(r, TSM_MOVE_DISCARD) : 0;

	if (err || !(r->source.is.move.cleaning || (aborted && r->target.is.move.cleaning)))
		return err;
	note_progress(r, 0, 0);
	return ERR_BUSY;
}

static void judge(struct run *r, int err)
{
	if (err == ERR_NOSPACE || err == ERR_WRONG_SHARD || err == ERR_PROTO || err == ERR_LEVEL)
		r->m->why = err;
	else if (now_ns(r) >= r->progress_ns + GIVE_UP_NS || r->freezes >= FREEZES_MAX)
		r->m->why = ERR_TIMEOUT;
}

static bool is_over(const struct run *r)
{
	return r->source.is.move.state == TSM_MOVE_LEFT || r->source.is.move.state == TSM_MOVE_ABORTED;
}

/* @ask: the last step has failed, so the source may stand elsewhere. */
static int step(struct run *r, bool undo, bool ask)
{
	enum tsm_move_state state = r->source.is.move.state;
	int err = 0;

	if (ask || (undo && (state == TSM_MOVE_GIVING || state == TSM_MOVE_FROZEN)))
		err = tell_plainly(r, undo ? TSM_MOVE_ABORT : TSM_MOVE_START);
	state = r->source.is.move.state;
	if (!err && state == TSM_MOVE_GIVEN)
		return hand_over(r);
	if (!err && is_over(r))
		return 0;
	if (!err)
		err = state == TSM_MOVE_GIVING || state == TSM_MOVE_FROZEN ? give(r) : ERR_STALE;
	if (!undo && r->source.is.move.state < TSM_MOVE_GIVEN)
		judge(r, err);
	return err;
}

int kv_shard_move(struct kv_client *c, struct kv_mover *m)
{
	struct run r = {.c = c, .m = m, .backlog = UINT64_MAX, .least = UINT64_MAX,
			.ceiling = UINT64_MAX};
	enum kv_mover_wish wish;
	int err = ERR_BUSY;

	r.progress_ns = r.pace_ns = now_ns(&r);
	while ((wish = m->wish(m)) != KV_MOVER_STOP) {
		err = step(&r, wish == KV_MOVER_UNDO || m->why, err != 0);
		if (!err && is_over(&r) && (err = wind_up(&r)) == 0)
			break;
		m->slows &= !err;
		if (err == ERR_INTERRUPTED || err == ERR_STALE || (err && fiber_sleep(RETRY_NS) != 0))
			break;
	}
	m->slows = false;
	buf_release(&r.source.bytes);
	buf_release(&r.target.bytes);
	if (wish == KV_MOVER_STOP || err)
		return err == ERR_STALE ? err : ERR_INTERRUPTED;
	return r.source.is.move.state == TSM_MOVE_LEFT ? 0 : ERR_ABORTED;
}
