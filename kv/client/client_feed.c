/* The subscriber's side of the feed (docs/internals/watchers.md). One fiber polls each group. In a
 * group that the subscriber reads, one more follows each member: so all of them keep their hints for
 * a failover, and they tell of a new leader while the poll still waits at a frozen one. */
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/client/client_internal.h"
#include "kv/feed.h"
#include "txn/machine/tsm.h"

#define PAUSE_NS_MIN  (2 * NS_PER_MS) /* between two polls; it doubles while hints keep coming */
#define PAUSE_NS_MAX  (100 * NS_PER_MS)
#define REFUSED_POLL_NS (3 * NS_PER_S)
#define SETTLE_NS     NS_PER_S
#define SUBSCRIBED_NS (30 * NS_PER_S) /* outlasts the pause between the notices of an open file */
#define TURN_GROUPS   (TXN_GROUPS_MAX - 1)
#define NOTIFY_NS     (2 * NS_PER_S)

struct follower {
	struct poller *poller;
	uint32_t index; /* among the members */
};

struct poller {
	struct kv_feed *feed;
	uint32_t group;
	struct fiber *fiber; /* NULL while it does not run */
	bool is_started;
	bool is_ready;	 /* it has a cursor, or a node has refused it */
	bool is_read;	 /* the subscriber has read in this group */
	uint32_t number; /* of the cluster, at the last answer */
	struct kv_feed_cursor cursor;
	struct kv_feed_filter filter;
	uint64_t places;	   /* additions to the filter */
	uint64_t syncs, syncs_done; /* while they differ, polls do not wait */
	struct follower followers[GROUP_REPLICAS_MAX];
};

struct kv_feed {
	struct txn_executor executor;
	struct kv_client *client;
	struct kv_feed_listener listener;
	uint64_t id, layout_version;
	bool closing;
	struct fiber_group fibers;
	struct fiber_cond progress; /* a poller is ready, has synced or has ended; a new layout */
	struct poller *pollers[GROUPS_MAX];
};

static uint64_t now_ns(const struct kv_feed *f)
{
	return env_mono_ns(f->client->cfg.env);
}

static bool is_wanted(const struct poller *p)
{
	return !p->feed->closing && kv_layout_group(&p->feed->client->layout, p->group);
}

/* Its present call or pause ends, and it polls again from its cursor. */
static void restart(const struct poller *p)
{
	if (p->fiber)
		fiber_interrupt(p->fiber);
}

static void reset(const struct poller *p)
{
	if (p->is_read && !p->feed->closing)
		p->feed->listener.reset(p->feed->listener.ctx);
}

/* ---- polls ---- */

/* *@matches: one of the hints was for this subscriber's places. */
static int take_answer(struct poller *p, struct slice body, bool *matches)
{
	const struct kv_feed_listener *l = &p->feed->listener;
	enum kv_hint_kind kind;
	struct slice key;
	struct dec d;
	bool is_reset;

	dec_init(&d, body);
	is_reset = dec_bool(&d) || p->number != p->feed->client->number;
	p->cursor = kv_feed_cursor_decode(&d);
	p->number = p->feed->client->number;
	if (is_reset)
		reset(p);
	while (kv_hint_next(&d, &kind, &key)) {
		*matches |= kv_feed_filter_has(&p->filter, key);
		l->hint(l->ctx, kind, key);
	}
	return d.err;
}

/* An answer to an older filter may have passed writes of the new places, so it does not count. */
static int poll_once(struct poller *p, bool *matches)
{
	struct kv_feed_request q = {KV_FEED_POLL, p->feed->id, p->cursor, p->filter,
				    .waits = p->syncs == p->syncs_done,
				    .volume = p->feed->listener.volume};
	struct buf request = BUF_INIT, reply = BUF_INIT;
	uint64_t places = p->places;
	struct slice body;
	int err;

	kv_feed_request_encode(&request, &q);
	buf_must(&request);
	err = kv__call_group_late(p->feed->client, p->group, KV_WATCH, buf_slice(&request),
				  q.waits && q.cursor.ballot ? KV_FEED_WAIT_NS : 0, UINT64_MAX,
				  &reply, &body);
	if (!err)
		err = p->places == places ? take_answer(p, body, matches) : ERR_INTERRUPTED;
	buf_release(&request);
	buf_release(&reply);
	return err;
}

static void start_pollers(struct kv_feed *f);

static void poller_main(void *arg)
{
	struct poller *p = arg;
	uint64_t pause_ns = 0;

	CHECK(!p->fiber); /* one fiber polls each group */
	p->fiber = fiber_self();
	for (; is_wanted(p); fiber_interrupt_clear()) {
		uint64_t syncs = p->syncs, asked_ns = now_ns(p->feed);
		bool matches = false;
		int err = poll_once(p, &matches);

		if (err == ERR_INTERRUPTED)
			continue;
		if (err) {
			p->cursor = (struct kv_feed_cursor){0};
			reset(p);
		}
		p->is_ready = true;
		CHECK(p->syncs_done <= syncs);
		p->syncs_done = syncs;
		fiber_cond_broadcast(&p->feed->progress);
		start_pollers(p->feed);
		if (now_ns(p->feed) - asked_ns > pause_ns + PAUSE_NS_MIN)
			pause_ns = 0;
		if (matches)
			pause_ns = u64_min(u64_max(2 * pause_ns, PAUSE_NS_MIN), PAUSE_NS_MAX);
		if (err || matches)
			(void)fiber_sleep(err ? REFUSED_POLL_NS : pause_ns);
	}
	reset(p); /* another group has its places now */
	p->cursor = (struct kv_feed_cursor){0};
	p->fiber = NULL;
	p->is_started = p->is_ready = false;
	fiber_cond_broadcast(&p->feed->progress);
}

static struct poller *start_poller(struct kv_feed *f, uint32_t group)
{
	struct poller *p = f->pollers[group];

	if (!p) {
		p = f->pollers[group] = mem_must_alloc(sizeof(*p));
		*p = (struct poller){.feed = f, .group = group};
	}
	if (!p->is_started && is_wanted(p))
		p->is_started = !fiber_group_start(&f->fibers, f->client->cfg.fibers, poller_main, p);
	return p;
}

/* Any group may get the next file. Its notices must not pass before the subscriber knows that file. */
static void start_pollers(struct kv_feed *f)
{
	const struct kv_layout *l = &f->client->layout;

	if (f->layout_version == l->version)
		return;
	f->layout_version = l->version;
	for (uint32_t i = 0; i < l->group_count; i++)
		if (l->groups[i].id != 0)
			(void)start_poller(f, l->groups[i].id);
}

/* ---- following the members ---- */

/* Returns the leader that @node knows, once that is not @known; or after the wait. */
static int follow_once(const struct poller *p, uint32_t node, uint32_t *known)
{
	struct kv_feed_request q = {KV_FEED_FOLLOW, p->feed->id, .leader = *known};
	struct kv_call call = {.group = p->group, .type = KV_WATCH, .answer_ns = KV_FEED_WAIT_NS};
	struct buf request = BUF_INIT, reply = BUF_INIT;
	struct slice body;
	struct dec d;
	int err;

	kv_feed_request_encode(&request, &q);
	buf_must(&request);
	call.request = buf_slice(&request);
	err = kv__call_node(p->feed->client, &call, node, UINT64_MAX, &reply, &body);
	if (!err) {
		dec_init(&d, body);
		*known = (uint32_t)dec_u64_max(&d, NODES_MAX - 1);
		err = dec_end(&d);
	}
	buf_release(&request);
	buf_release(&reply);
	return err;
}

static void follower_main(void *arg)
{
	const struct follower *w = arg;
	struct poller *p = w->poller;
	struct kv_client *c = p->feed->client;
	uint32_t known = 0;

	while (!p->feed->closing) {
		const struct kv_layout_group *g = kv_layout_group(&c->layout, p->group);
		uint32_t before = known;

		if (!g || w->index >= g->member_count) {
			(void)fiber_sleep(KV_FEED_WAIT_NS);
		} else if (follow_once(p, g->members[w->index], &known) != 0) {
			(void)fiber_sleep(REFUSED_POLL_NS);
		} else if (known != before && kv_layout_node(&c->layout, known)) {
			c->leader[p->group] = known;
			restart(p);
		}
	}
}

/* ---- reads ---- */

/* Returns when the poller will hear of each write that the next read of @m misses. */
static int cover(struct poller *p, const struct txn_mini *m)
{
	struct kv_feed *f = p->feed;
	uint64_t places = p->places;
	int err = 0;

	while (!err && !p->is_ready)
		err = p->is_started ? fiber_cond_wait(&f->progress, FIBER_NO_DEADLINE) : ERR_WRONG_SHARD;
	if (err)
		return err;
	for (const struct txn_read *r = m->reads; r < m->reads + m->read_count; r++) {
		if (kv_feed_filter_has(&p->filter, r->key) ||
		    kv_layout_group_of(&f->client->layout, r->key) != p->group)
			continue;
		kv_feed_filter_add(&p->filter, r->key);
		p->places++;
	}
	if (p->places != places)
		restart(p);
	for (uint32_t i = 0; !p->is_read && i < GROUP_REPLICAS_MAX; i++) {
		p->followers[i] = (struct follower){p, i};
		(void)fiber_group_start(&f->fibers, f->client->cfg.fibers, follower_main,
					&p->followers[i]);
	}
	p->is_read = true;
	return 0;
}

/* Returns the error of the call, or the status in its answer. */
static int ask(struct kv_client *c, uint32_t group, struct slice request, struct buf *reply,
	       struct slice *body)
{
	int status = 0, err = kv__call_group(c, group, KV_READ, request, UINT64_MAX, &(bool){false},
					     reply, body);

	if (!err)
		err = tsm_reply_head(*body, &status, &(uint64_t){0}, &(uint32_t){0});
	return err == ERR_SESSION ? ERR_WRONG_SHARD : err ? err : status; /* the group is gone */
}

struct reading {
	struct kv_feed *feed;
	const struct txn_mini *m;
	struct txn_result *result;
	struct txn_part parts[TXN_GROUPS_MAX];
	uint64_t layout_version; /* by which they were cut */
	uint32_t turn;
};

/* A read may touch more groups than it can have parts. So each turn takes some of the groups, and
 * leaves all other keys to a part for meta, which is not sent. */
static int route(void *ctx, struct slice key, struct slice to, uint32_t *group)
{
	const struct reading *r = ctx;

	(void)to; /* a range lies in one place */
	*group = kv_layout_group_of(&r->feed->client->layout, key);
	if (*group / TURN_GROUPS != r->turn)
		*group = 0;
	return 0;
}

static int read_part(void *ctx, uint32_t index)
{
	struct reading *r = ctx;
	struct kv_client *c = r->feed->client;
	const struct txn_part *part = &r->parts[index];
	uint64_t settle_ns = now_ns(r->feed) + SETTLE_NS, backoff_ns = BACKOFF_NS_MIN;
	struct buf request = BUF_INIT, reply = BUF_INIT;
	struct slice body;
	int err;

	if (part->group == 0)
		return 0;
	err = cover(start_poller(r->feed, part->group), r->m);
	if (err || c->layout.version != r->layout_version)
		return err ? err : ERR_WRONG_SHARD;
	do {
		buf_reset(&request);
		tsm_read_stored(&request, r->m->settled && now_ns(r->feed) < settle_ns,
				buf_slice(&part->body));
		buf_must(&request);
		err = ask(c, part->group, buf_slice(&request), &reply, &body);
	} while (kv__worth_another_try(err) && (err = kv__pause(c, &backoff_ns, UINT64_MAX)) == 0);
	if (!err)
		err = txn_result_merge(r->result, body);
	buf_release(&request);
	buf_release(&reply);
	return err;
}

static int read_all(struct reading *r)
{
	const struct kv_layout *l = &r->feed->client->layout;
	uint32_t last = 0;
	int err = 0;

	for (uint32_t i = 0; i < l->group_count; i++)
		last = l->groups[i].id > last ? l->groups[i].id : last;
	r->layout_version = l->version;
	start_pollers(r->feed);
	txn_result_prepare(r->result, r->m);
	for (r->turn = 0; !err && r->turn <= last / TURN_GROUPS; r->turn++) {
		uint32_t count = 0;

		err = l->version == r->layout_version ? txn_split(r->m, route, r, r->parts, &count)
						      : ERR_WRONG_SHARD;
		if (err)
			break;
		err = kv_fan_out(count, read_part, r);
		txn_parts_release(r->parts, count);
	}
	return err;
}

static int exec(struct txn_executor *x, const struct txn_mini *m, struct txn_result *result)
{
	struct reading r = {container_of(x, struct kv_feed, executor), m, .result = result};
	struct kv_client *c = r.feed->client;
	uint64_t backoff_ns = BACKOFF_NS_MIN;
	int err = m->mut_count + m->cond_count > 0 ? ERR_READ_ONLY : m->err;

	while (!err && (err = read_all(&r)) == ERR_WRONG_SHARD)
		err = kv__map_was_stale(c, r.layout_version, &backoff_ns, UINT64_MAX);
	return err;
}

struct txn_executor *kv_feed_executor(struct kv_feed *f)
{
	return &f->executor;
}

/* ---- syncs ---- */

static void hint_locked(void *poller, struct slice key)
{
	const struct poller *p = poller;

	if (kv_feed_filter_has(&p->filter, key))
		p->feed->listener.hint(p->feed->listener.ctx, KV_HINT_WRITTEN, key);
}

/* A decided transaction holds its locks in a group until it has written there. So its names are
 * locked, or they are in the answer to the poll that follows. */
static int sync_group(void *ctx, uint32_t index)
{
	struct poller *p = ((struct poller **)ctx)[index];
	struct kv_client *c = p->feed->client;
	struct buf request = BUF_INIT, reply = BUF_INIT;
	uint64_t backoff_ns = BACKOFF_NS_MIN, wanted;
	struct slice body;
	int err;

	tsm_read_locked_names(&request, p->feed->listener.volume);
	buf_must(&request);
	do
		err = ask(c, p->group, buf_slice(&request), &reply, &body);
	while (err == ERR_WRONG_SHARD && is_wanted(p) &&
	       (err = kv__pause(c, &backoff_ns, UINT64_MAX)) == 0);
	if (!err)
		err = tsm_locked_names_decode(body, hint_locked, p);
	buf_release(&request);
	buf_release(&reply);
	if (err) /* if the group is gone, a reset follows */
		return err == ERR_WRONG_SHARD ? 0 : err;
	wanted = ++p->syncs;
	restart(p);
	while (!err && p->is_started && p->syncs_done < wanted)
		err = fiber_cond_wait(&p->feed->progress, FIBER_NO_DEADLINE);
	return err;
}

int kv_feed_sync(struct kv_feed *f)
{
	struct poller *read[GROUPS_MAX];
	uint32_t count = 0;

	for (uint32_t group = 0; group < GROUPS_MAX; group++)
		if (f->pollers[group] && f->pollers[group]->is_read && f->pollers[group]->is_started)
			read[count++] = f->pollers[group];
	return kv_fan_out(count, sync_group, read);
}

/* ---- life ---- */

struct kv_feed *kv_feed_open(struct kv_client *c, const struct kv_feed_listener *l)
{
	struct kv_feed *f = mem_must_alloc(sizeof(*f));

	f->executor.exec = exec;
	f->client = c;
	f->listener = *l;
	f->id = env_random(c->cfg.env);
	start_pollers(f);
	return f;
}

void kv_feed_close(struct kv_feed *f)
{
	f->closing = true;
	fiber_group_interrupt(&f->fibers);
	fiber_group_join(&f->fibers);
	for (uint32_t group = 0; group < GROUPS_MAX; group++)
		mem_free(f->pollers[group]);
	mem_free(f);
}

/* ---- writers ---- */

bool kv_client_has_subscribers(const struct kv_client *c)
{
	return c->subscribed_ns && env_mono_ns(c->cfg.env) - c->subscribed_ns < SUBSCRIBED_NS;
}

struct parcel { /* of notices for one group */
	struct kv_client *client;
	uint32_t group;
	struct buf notices;
};

static int send_parcel(void *ctx, uint32_t index)
{
	struct parcel *p = (struct parcel *)ctx + index;
	struct kv_feed_request q = {KV_FEED_NOTICES, .notices = buf_slice(&p->notices)};
	struct buf request = BUF_INIT, reply = BUF_INIT;
	struct slice body;

	kv_feed_request_encode(&request, &q);
	if (buf_ok(&request) && buf_ok(&p->notices))
		(void)kv__call_group_late(p->client, p->group, KV_WATCH, buf_slice(&request), 0,
					  env_mono_ns(p->client->cfg.env) + NOTIFY_NS, &reply, &body);
	buf_release(&p->notices);
	buf_release(&request);
	buf_release(&reply);
	return 0;
}

void kv_client_notify(struct kv_client *c, struct slice notices)
{
	struct parcel *parcels = mem_must_alloc(c->layout.group_count * sizeof(*parcels));
	enum kv_hint_kind kind;
	uint32_t count = 0;
	struct slice key;
	struct dec d;

	dec_init(&d, notices);
	while (kv_hint_next(&d, &kind, &key)) {
		uint32_t group = kv_layout_group_of(&c->layout, key), i = 0;

		while (i < count && parcels[i].group != group)
			i++;
		if (i == count)
			parcels[count++] = (struct parcel){c, group, BUF_INIT};
		kv_hint_encode(&parcels[i].notices, kind, key);
	}
	(void)kv_fan_out(count, send_parcel, parcels);
	mem_free(parcels);
}
