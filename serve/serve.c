/* The seats of file calls: who gets one, and for how long (README.md). */
#include "kv/site.h"
#include "kv/wire.h"
#include "net/net.h"
#include "serve/serve_internal.h"

#define CHARGE_WATCH (512u << 10) /* a stack, a seat, the facts of a path */
#define CHARGE_CALL  (4u << 20)	  /* and copies of one part */
#define CHARGE_ITEM  (384u << 10) /* copies of the blocks that an mget reads on a guess */
#define UNREAD_MAX   (2 * FS_CALL_PART)
#define CALLER_NS    (10 * NS_PER_S) /* to send the next part, or to read an answer */

static_assert(SERVE_PUT_MAX + CHARGE_CALL <= SERVE_BUDGET / 2, "the largest put gets a seat");

static void reply(struct net_conn *conn, uint64_t id, int err, struct slice body)
{
	struct buf head = BUF_INIT;

	kv_envelope_head(&head, err, 0, 0, body.len);
	if (!buf_ok(&head) ||
	    net_send(conn, KV_FILE, NET_FLAG_REPLY, id, (struct slice[]){buf_slice(&head), body}, 2))
		net_close(conn);
	buf_release(&head);
}

static void answer(struct serve_seat *seat, int result, const struct fs_answer *a)
{
	struct buf body = BUF_INIT;

	serve_reply_encode(&body, result, a);
	if (buf_ok(&body))
		reply(seat->conn, seat->id, 0, buf_slice(&body));
	else
		net_close(seat->conn); /* an error in the envelope would mean "not begun" */
	buf_release(&body);
}

/* ---- seats ---- */

static void seat_free(struct serve_seat *seat)
{
	LIST_REMOVE(seat, link);
	buf_release(&seat->body);
	buf_release(&seat->value);
	buf_release(&seat->user.groups);
	mem_free(seat);
}

static struct serve_seat *seat_of(const struct serve *s, const struct net_conn *conn)
{
	struct serve_seat *seat;

	LIST_FOREACH(seat, &s->seats, link)
		if (seat->conn == conn)
			break;
	return seat;
}

static bool is_drained(const struct serve_seat *seat)
{
	return seat->state == SEAT_DRAINING && net_conn_unsent(seat->conn) == 0;
}

static size_t value_size(const struct serve_request *q)
{
	return q->before + q->call.items[0].value.len + q->behind;
}

static size_t charge_of(const struct serve_request *q)
{
	if (q->call.verb == FS_WATCH)
		return CHARGE_WATCH;
	if (q->call.verb == FS_MGET)
		return CHARGE_CALL + (size_t)q->call.count * CHARGE_ITEM;
	return CHARGE_CALL + value_size(q);
}

/* An account gets at most half of what the others leave. */
static bool has_room(const struct serve *s, uint64_t account, size_t charge)
{
	const struct serve_seat *seat;
	size_t sum = 2 * charge;

	LIST_FOREACH(seat, &s->seats, link)
		if (!is_drained(seat))
			sum += seat->account == account ? 2 * seat->charge : seat->charge;
	return sum <= SERVE_BUDGET;
}

/* NULL: the caller has to wait, or to send the value from its beginning. */
static struct serve_seat *seat_for(struct serve *s, const struct kv_file_call *f,
				   const struct serve_request *q)
{
	uint64_t account = f->export ? 1ull << 32 | f->pass : net_conn_who(f->conn)->uid;
	struct serve_seat *seat = seat_of(s, f->conn);
	bool filling = seat && seat->state == SEAT_FILLING;

	if (filling && seat->value.len == q->before && seat->value_size == value_size(q))
		return seat;
	if (q->before || (seat && !filling && !is_drained(seat)))
		return NULL;
	if (seat)
		seat_free(seat);
	if (!has_room(s, account, charge_of(q)))
		return NULL;
	seat = mem_must_alloc(sizeof(*seat));
	seat->serve = s;
	seat->conn = f->conn;
	seat->account = account;
	seat->charge = charge_of(q);
	seat->value_size = value_size(q);
	LIST_INSERT_HEAD(&s->seats, seat, link);
	return seat;
}

static void seat_enter(struct serve_seat *seat, enum serve_seat_state state, uint64_t span_ns)
{
	struct serve *s = seat->serve;
	uint64_t now = env_mono_ns(s->env);

	seat->state = state;
	seat->deadline_ns = now + span_ns;
	if (!s->tick.armed)
		env_timer_set(s->env, &s->tick, now + SERVE_TICK_NS);
}

/* ---- a call ---- */

/* Each call asks the catalog, so a revoke takes effect at once. A user cannot tell a private snapshot
 * from a missing one. */
static int run_at_snapshot(struct serve_seat *seat, struct fs_answer *a)
{
	struct serve *s = seat->serve;
	struct fs_backend backend;
	struct kv_pinned pinned;
	struct kv_site site = {0};
	struct kv_snap snap;
	struct fs *fs = NULL;
	struct msg m;
	int err = kv_site_find_snap(s->client, seat->request.snapshot, &snap, &m);

	if (!err && !snap.published)
		err = kv_site_get(s->client, &site, &m);
	if (err == ERR_NOT_FOUND || err == ERR_INVAL || (!err && !kv_site_shows(&site, &snap)))
		return ERR_STALE;
	if (err)
		return err;
	kv_pinned_init(&pinned, s->client, snap.id);
	fs_backend_pinned(&backend, &pinned, s->env, loop_fibers(s->loop));
	err = fs_open(&backend, &(struct fs_options){.observer = true}, &fs, &m);
	if (!err)
		err = fs_call_run_as(fs, &seat->user.fs, &seat->request.call, a);
	fs_close(fs);
	return err;
}

static int run_live(struct serve_seat *seat, struct fs_answer *a)
{
	struct serve *s = seat->serve;
	struct msg m;
	int err = serve__store_open_tree(s, &m);

	return err ? err : fs_call_run_as(s->fs, &seat->user.fs, &seat->request.call, a);
}

static void run_call(struct serve_seat *seat)
{
	struct serve *s = seat->serve;
	struct fs_answer a = {.ino = 0};
	int err = seat->request.snapshot[0] ? run_at_snapshot(seat, &a) : run_live(seat, &a);

	if (!err && seat->request.call.verb == FS_WHERE)
		a.leader = kv_client_leader(s->client, a.inode_group);
	if (seat->conn)
		answer(seat, err == ERR_INTERRUPTED ? ERR_TIMEOUT : err, &a);
	fs_answer_release(&a);
}

static void path_of(struct trace *t, char out[TRACE_PATH_SIZE])
{
	struct slice key = container_of(t, struct serve_seat, trace)->request.call.items[0].path;
	size_t len = key.len < TRACE_PATH_SIZE ? key.len : TRACE_PATH_SIZE - 1;

	if (len)
		memcpy(out, key.p, len);
	out[len] = '\0';
}

static bool begin_trace(struct serve_seat *seat)
{
	static const char *const names[FS_SWAP + 1] = {"stat", "get", "mget", "ls",  "where", "watch",
						       "put",  "del", "mput", "cas", "swap"};
	struct tracer *tr = seat->serve->tracer;

	if (!tr || seat->request.call.verb == FS_WATCH)
		return false;
	trace_begin(&seat->trace, tr, tracer_new_id(tr), names[seat->request.call.verb]);
	seat->trace.path = path_of;
	fiber_set_trace(&seat->trace);
	return true;
}

static void seat_main(void *arg)
{
	struct serve_seat *seat = arg;
	struct serve *s = seat->serve;
	bool traced = begin_trace(seat);
	int err;

	seat->fiber = fiber_self();
	err = serve__store_await(s);
	if (!err)
		run_call(seat);
	else if (seat->conn)
		reply(seat->conn, seat->id, err, (struct slice){0});
	if (traced)
		(void)trace_end(&seat->trace);
	seat->fiber = NULL;
	s->running--;
	s->used_ns = env_mono_ns(s->env);
	buf_release(&seat->body);
	buf_release(&seat->value);
	if (seat->user.fs.gave_up && seat->request.call.verb == FS_WATCH) {
		seat->conn = NULL;
		seat_enter(seat, SEAT_OWING, seat->request.call.wait_ns);
	} else if (seat->conn) {
		seat_enter(seat, SEAT_DRAINING, CALLER_NS);
	} else {
		seat_free(seat);
	}
}

static int start_call(struct serve_seat *seat, struct slice body)
{
	int err = buf_set(&seat->body, body);

	if (!err)
		err = serve_request_decode(buf_slice(&seat->body), &seat->room, &seat->request);
	if (!err)
		err = fiber_start(loop_fibers(seat->serve->loop), seat_main, seat);
	if (err)
		return err;
	if (seat->request.before)
		seat->room.items[0].value = buf_slice(&seat->value);
	seat->serve->running++;
	seat_enter(seat, SEAT_RUNNING, seat->request.limit_ns);
	return 0;
}

static int take(struct serve_seat *seat, const struct kv_file_call *f, const struct serve_request *q)
{
	int err = serve__user_of(net_conn_who(f->conn), f->export, &q->user, &seat->user);

	seat->id = f->id;
	if (!err && (q->before || q->behind)) {
		err = buf_reserve(&seat->value, seat->value_size - q->before);
		buf_add_slice(&seat->value, q->call.items[0].value);
	}
	if (err || !q->behind)
		return err ? err : start_call(seat, f->body);
	seat_enter(seat, SEAT_FILLING, CALLER_NS);
	answer(seat, 0, &(struct fs_answer){.ino = 0});
	return 0;
}

static int admit(struct serve *s, const struct kv_file_call *f)
{
	struct serve_request q;
	struct serve_room room;
	struct serve_seat *seat;
	int err = s->stop_ns ? ERR_NOT_READY : serve_request_decode(f->body, &room, &q);

	if (err)
		return err;
	seat = seat_for(s, f, &q);
	if (!seat)
		return ERR_BUSY;
	err = take(seat, f, &q);
	if (err)
		seat_free(seat);
	return err;
}

/* The kernel names the groups only on a Unix socket. serve__user_of() refuses the others. */
static bool is_shut_out(const struct serve *s, const struct kv_file_call *f)
{
	const struct net_who *who = net_conn_who(f->conn);

	return !f->export && who->proof == NET_PROOF_UNIX && s->admits &&
	       !s->admits(s->admits_ctx, who);
}

static void on_call(struct kv_file_hook *hook, const struct kv_file_call *f)
{
	struct serve *s = container_of(hook, struct serve, hook);
	int err;

	if (net_conn_unsent(f->conn) > UNREAD_MAX) {
		net_close(f->conn);
		return;
	}
	s->node = f->node;
	s->tracer = f->tracer;
	err = is_shut_out(s, f) ? ERR_PERM : admit(s, f);
	if (err)
		reply(f->conn, f->id, err, (struct slice){0});
}

/* ---- ends ---- */

/* A write that gets through clears an interrupt, so each tick repeats it. */
static void seat_end(struct serve_seat *seat)
{
	seat->deadline_ns = 0;
	seat->user.fs.gave_up = true;
	if (seat->state != SEAT_RUNNING)
		seat_free(seat);
	else if (seat->fiber)
		fiber_interrupt(seat->fiber);
}

static void on_closed(struct kv_file_hook *hook, struct net_conn *conn)
{
	struct serve_seat *seat = seat_of(container_of(hook, struct serve, hook), conn);

	if (!seat)
		return;
	seat->conn = NULL;
	seat_end(seat);
}

static bool is_late(const struct serve_seat *seat, uint64_t now)
{
	uint64_t stop_ns = seat->serve->stop_ns;

	if (stop_ns && (!fs_call_changes(&seat->request.call) || now - stop_ns >= SERVE_STOP_NS))
		return true;
	return now >= seat->deadline_ns;
}

static void on_tick(struct env_timer *t)
{
	struct serve *s = container_of(t, struct serve, tick);
	uint64_t now = env_mono_ns(s->env);

	for (struct serve_seat *seat = LIST_FIRST(&s->seats), *next; seat; seat = next) {
		next = LIST_NEXT(seat, link);
		if (is_drained(seat)) {
			seat_free(seat);
		} else if (is_late(seat, now)) {
			if (seat->state != SEAT_RUNNING && seat->conn)
				net_close(seat->conn);
			seat_end(seat);
		}
	}
	serve__store_tick(s);
	if (!LIST_EMPTY(&s->seats) || s->state != STORE_CLOSED)
		env_timer_set(s->env, t, now + SERVE_TICK_NS);
	else if (s->stop_ns)
		s->stopped(s->stopped_ctx);
}

struct serve *serve_new(struct loop *l)
{
	struct serve *s = mem_must_alloc(sizeof(*s));

	s->hook = (struct kv_file_hook){.call = on_call, .closed = on_closed};
	s->loop = l;
	s->env = loop_env(l);
	s->tick.fire = on_tick;
	LIST_INIT(&s->seats);
	s->state_changed.newest_first = true;
	return s;
}

void serve_screen_users(struct serve *s, bool (*admits)(void *ctx, const struct net_who *who),
			void *ctx)
{
	s->admits = admits;
	s->admits_ctx = ctx;
}

struct kv_file_hook *serve_hook(struct serve *s)
{
	return &s->hook;
}

void serve_stop(struct serve *s, void (*done)(void *ctx), void *ctx)
{
	s->stop_ns = env_mono_ns(s->env);
	s->stopped = done;
	s->stopped_ctx = ctx;
	env_timer_set(s->env, &s->tick, s->stop_ns);
}

void serve_free(struct serve *s)
{
	if (s)
		env_timer_cancel(s->env, &s->tick);
	mem_free(s);
}
