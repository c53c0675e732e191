/* Holds the commands of a closed store's clients to their warrants. If only meta can tell whether an id
 * is good, the caller gets ERR_BUSY while a fiber asks. */
#include "base/err.h"
#include "kv/feed_wire.h"
#include "kv/node/access/confine.h"
#include "kv/node/node_internal.h"
#include "kv/reserve_wire.h"
#include "kv/site.h"

#define PACE_NS	 (500 * NS_PER_MS) /* a session takes two steps: its id, and its record */
#define EDIT_NS	 (100 * NS_PER_MS) /* of the catalog or the inode counter */
#define ROUND_NS (20 * NS_PER_MS)  /* between two questions of a connection */

static struct node_conn *conn_of(struct kv_node *n, uint64_t id)
{
	return kv__conn_of(n, &(struct kv_caller){.conn = id});
}

struct node_conn *kv__vetted_conn(struct kv_node *n, const struct kv_caller *c)
{
	struct node_conn *conn = kv__conn_of(n, c);

	if (!conn || conn->identity.role == KV_ROLE_NODE)
		return NULL;
	return n->roster.access.door == KV_DOOR_CLOSED || conn->identity.pass ? conn : NULL;
}

static bool keeps_pace(struct kv_node *n, struct kv_identity who, uint64_t cost_ns)
{
	uint64_t now = env_mono_ns(n->env), *at = &n->sessions.pace_ns[who.pass % KV_PACES];

	if (kv_identity_is_trusted(who))
		return true;
	if (*at >= now + 2 * PACE_NS * KV_READER_SESSIONS_MAX)
		return false;
	*at = (*at > now ? *at : now) + cost_ns;
	return true;
}

bool kv__vet_pace(struct kv_node *n, struct kv_identity who)
{
	return keeps_pace(n, who, PACE_NS);
}

/* ---- questions to meta ---- */

/* The floor will pass such an id, even if it is made up. */
static bool is_near(const struct kv_node *n, uint64_t id)
{
	return id <= kv_id_make(n->sessions.issued, 0) + (uint64_t)KV_IDS_AHEAD_MAX * KV_ID_PASSES;
}

/* The table of connections is in the order of their opening, so each gets its turn. */
static struct node_conn *next_asker(struct kv_node *n, uint64_t after)
{
	struct node_conn *conn = conn_of(n, after);

	conn = conn ? conn->hh.next : n->conns;
	while (conn && !conn->inquiry.open)
		conn = conn->hh.next;
	return conn;
}

static void answer_round(struct kv_node *n, struct kv_client *c)
{
	struct node_conn *conn;
	uint64_t at = 0;

	while ((conn = next_asker(n, at)) != NULL) {
		struct node_inquiry q = conn->inquiry;
		bool alive = true;

		at = conn->id;
		if (kv__ask_meta(n, c, q.id, q.needs_record ? &alive : NULL) != 0)
			return;
		q.open = false;
		q.verdict = alive && is_near(n, q.id) ? 0 : ERR_SESSION;
		conn = conn_of(n, at);
		if (conn)
			conn->inquiry = q;
	}
}

static void answer_all(struct kv_node *n, struct kv_client *c)
{
	struct node_sessions *s = &n->sessions;
	struct msg m;

	do {
		answer_round(n, c);
		if (s->lacks_counter)
			(void)kv_site_get_counter(c, &s->counter, &m);
		s->lacks_counter = false;
	} while (!n->stopping && fiber_sleep(ROUND_NS) == 0 && (next_asker(n, 0) || s->lacks_counter));
}

static int inquire(struct kv_node *n, struct node_inquiry *q, uint64_t id, bool needs_record)
{
	if (!needs_record && is_near(n, id))
		return 0;
	if (!q->open && q->id == id && q->needs_record == needs_record)
		return q->verdict;
	if (!q->open)
		*q = (struct node_inquiry){.id = id, .needs_record = needs_record, .open = true};
	kv__chore_start(n, &n->sessions.inquirer, answer_all);
	return ERR_BUSY;
}

/* ---- questions about the locks of ended sessions ---- */

static struct node_conn *next_inquest(struct kv_node *n, uint64_t after)
{
	struct node_conn *conn = conn_of(n, after);

	conn = conn ? conn->hh.next : n->conns;
	while (conn && conn->inquest.state != INQUEST_OPEN)
		conn = conn->hh.next;
	return conn;
}

/* In a fiber of its own: a lock record may be claimed, or its group down, and no renewal must wait
 * for that. A failure counts as no proof. */
static void answer_inquests(struct kv_node *n, struct kv_client *c)
{
	struct node_conn *conn;

	do {
		for (uint64_t at = 0; (conn = next_inquest(n, at)) != NULL;) {
			struct node_inquest q = conn->inquest;

			at = conn->id;
			(void)kv__holder_ask_end(n, c, &q);
			conn = conn_of(n, at);
			if (conn)
				conn->inquest = q;
		}
	} while (!n->stopping && fiber_sleep(ROUND_NS) == 0 && next_inquest(n, 0));
}

/* ---- calls ---- */

/* A tenant can leave transactions undecided, and replies unacknowledged, until its session ends. */
static bool lacks_memory(struct kv_node *n, uint64_t now_ns)
{
	struct node_sessions *s = &n->sessions;

	if (now_ns >= s->summed_ns + ROUND_NS) {
		s->summed_ns = now_ns;
		s->kept_bytes = 0;
		for (uint32_t i = 0; i < n->group_count; i++)
			s->kept_bytes += kv_replica_load(n->list[i]->replica).kept_bytes;
	}
	return s->kept_bytes > KV_KEPT_BYTES_MAX;
}

/* A repair or a rescue raises the counter to the highest number, and a commit raises the clocks to its
 * stamp. Neither ever falls again. */
static int check_tenant(struct kv_node *n, const struct node_conn *conn, struct kv_replica *r,
			const struct kv_warrant *w)
{
	const struct kv_confine_terms *t = &conn->terms;
	struct kv_time now = kv__now(n);

	if (w->kind == KV_WARRANT_IF_ALIVE && (!t->is_bookkeeping || w->piles_up) &&
	    lacks_memory(n, now.mono_ns))
		return ERR_BUSY;
	if (t->counter > n->sessions.counter + KV_NUMBERS_AHEAD_MAX) {
		n->sessions.lacks_counter = true;
		kv__chore_start(n, &n->sessions.inquirer, answer_all);
		return ERR_BUSY;
	}
	if (t->stamp && t->stamp > kv_replica_stamp_max(r, &now))
		return ERR_BUSY;
	return t->reserves && !keeps_pace(n, conn->identity, EDIT_NS) ? ERR_BUSY : 0;
}

static int check_terms(struct kv_node *n, struct node_conn *conn, uint32_t group,
		       const struct kv_warrant *w)
{
	if (w->kind == KV_WARRANT_GO && is_near(n, w->id))
		return 0;
	if (!kv_replica_serving(n->groups[group]->replica))
		return ERR_NOT_LEADER;
	if (w->kind == KV_WARRANT_PACED)
		return keeps_pace(n, conn->identity, EDIT_NS) ? 0 : ERR_BUSY;
	if (w->kind == KV_WARRANT_BEGINS && group != 0) /* that group would keep its mark */
		return ERR_PROTO;
	if (w->kind == KV_WARRANT_BEGINS && !kv__vet_pace(n, conn->identity))
		return ERR_BUSY;
	return inquire(n, &conn->inquiry, w->id,
		       w->kind == KV_WARRANT_IF_ALIVE || w->kind == KV_WARRANT_HOLDS);
}

/* An upgrade raises the nodes' levels one by one, so a reader may be early. */
static int check_holder(struct kv_node *n, struct node_conn *conn, struct kv_warrant *w)
{
	const struct kv_reader_terms *t = &w->reader;
	int err = 0;

	if (!kv__has(n, KV_FEATURE_READER_HOLDS) ||
	    (t->wakes_mounts && !keeps_pace(n, conn->identity, EDIT_NS)))
		return ERR_BUSY;
	if (t->ended)
		err = kv__holder_has_ended(&conn->inquest, t->ended, t->ended_in);
	if (err == ERR_BUSY) {
		kv__chore_start(n, &n->sessions.coroner, answer_inquests);
		return err;
	}
	if (!err && !kv__holder_charge(n, conn->identity.pass, w))
		err = ERR_TOO_BIG;
	if (err)
		*w = (struct kv_warrant){KV_WARRANT_IGNORE, .status = err};
	return 0;
}

static void answer_instead(struct kv_node *n, const struct kv_caller *c, const struct kv_warrant *w)
{
	struct buf reply = BUF_INIT;

	if (w->kind == KV_WARRANT_LEAVES)
		kv__bury_leaver(n, w->id);
	if (c->type != KV_ADMIN)
		tsm_reply_encode_error(&reply, w->status);
	kv__answer(n, c, 0, 0, buf_slice(&reply));
	buf_release(&reply);
}

/* False: the call carries none. A mount may name a session that it lost at the close, and read on. */
static bool find_command(const struct kv_node *n, struct kv_identity who, struct kv_caller *c,
			 struct slice *body)
{
	struct kv_leased q;

	if (c->type != KV_LEASED)
		return c->type == KV_EXEC || c->type == KV_ADMIN;
	if (kv_leased_decode(*body, &q, body) != 0)
		return false;
	c->nameless = kv_id_owner(&n->roster.access, q.client) != who.pass;
	return q.op == KV_LEASED_EXEC;
}

/* A read may pass only its sender's claims. find_command has unwrapped a leased one. */
static int check_claimant(const struct kv_node *n, struct kv_identity who, uint8_t type,
			  struct slice part)
{
	uint64_t claimant, max_stale_ns;

	if (type == KV_READ_STALE ? kv_stale_read_decode(part, &max_stale_ns, &part) != 0
				  : type != KV_READ && type != KV_LEASED)
		return 0;
	claimant = tsm_part_claimant(part);
	return claimant ? kv_id_check(&n->roster.access, claimant, who.pass) : 0;
}

/* A live read would make claims wanted, and could end a silent session. */
static bool is_live_call(const struct kv_caller *c, const struct kv_group_request *q)
{
	return q->group != 0 && c->type != KV_ADMIN &&
	       !(c->type == KV_READ && tsm_read_is_pinned(q->body));
}

/* Watchers take the notice of a close as proof that a file is complete. */
static bool is_notice(const struct kv_caller *c, struct slice body)
{
	struct kv_feed_request q;

	return (c->type == KV_WATCH || c->type == KV_KEEP) && kv_feed_request_decode(body, &q) == 0 &&
	       q.op == KV_FEED_NOTICES;
}

/* Only a key that may write can make writers wait, and only under its own session. */
static bool reserves_wrongly(const struct kv_node *n, struct kv_identity who,
			     const struct kv_caller *c, struct slice body)
{
	struct kv_reserve_call q;

	if (c->type != KV_READ || kv_reserve_decode(body, &q) != 0 ||
	    (q.op != KV_RESERVE_KEY && q.op != KV_RESERVE_AWAIT))
		return false;
	return who.role < KV_ROLE_MOUNT || kv_id_check(&n->roster.access, q.session, who.pass) != 0;
}

bool kv__vet(struct kv_node *n, struct kv_caller *c, const struct kv_group_request *q)
{
	struct node_conn *conn = kv__vetted_conn(n, c);
	struct slice command = q->body;
	struct kv_warrant w;
	int err;

	if (q->group == 0 && c->type == KV_EXEC && kv_confine_reuses_id(&n->roster.access, command)) {
		answer_instead(n, c, &(struct kv_warrant){KV_WARRANT_IGNORE, .status = ERR_EXISTS});
		return false;
	}
	if (!conn)
		return true;
	c->pass = conn->identity.pass;
	c->tenant = conn->identity.tenant;
	if ((conn->identity.mirror && is_live_call(c, q)) ||
	    reserves_wrongly(n, conn->identity, c, q->body) ||
	    (conn->identity.role < KV_ROLE_MOUNT && is_notice(c, q->body))) {
		kv__refuse(n, c, KV_REFUSED_ROLE);
		return false;
	}
	if (!find_command(n, conn->identity, c, &command)) {
		err = check_claimant(n, conn->identity, c->type, command);
		if (err == ERR_ACCESS)
			kv__refuse(n, c, KV_REFUSED_SESSION);
		else if (err)
			kv__answer(n, c, err, kv__leader_of(n, q->group), (struct slice){0});
		return !err;
	}
	err = kv_warrant_of(&n->roster.access, conn->identity, n->group_count, command, &w);
	if (!err)
		err = check_terms(n, conn, q->group, &w);
	if (!err && conn->identity.tenant)
		err = check_tenant(n, conn, n->groups[q->group]->replica, &w);
	if (!err && w.kind == KV_WARRANT_HOLDS)
		err = check_holder(n, conn, &w);
	if (err == ERR_ACCESS)
		kv__refuse(n, c, w.foreign ? KV_REFUSED_SESSION : KV_REFUSED_ROLE);
	else if (err)
		kv__answer(n, c, err, kv__leader_of(n, q->group), (struct slice){0});
	else if (w.kind == KV_WARRANT_LEAVES || w.kind == KV_WARRANT_IGNORE)
		answer_instead(n, c, &w);
	else
		return true;
	return false;
}
