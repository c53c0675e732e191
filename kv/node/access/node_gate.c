/* The gate: each connection gets its role here, and each frame passes here before its body is read. */
#include <stdio.h>
#include <sys/resource.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/u64.h"
#include "kv/node/node_internal.h"
#include "kv/roster/access_rules.h"

#define LINES_PER_S 2u /* in the log, for each reason */
#define BACKLOG_BYTES 65536u /* that any connection may leave unread */
#define OWN_FILES      1024u /* for tables, block files, the log, HTTP and spare connections */
#define FILES_PER_NODE 16u   /* more of them, for links and calls between nodes */

struct node_conn *kv__conn_of(struct kv_node *n, const struct kv_caller *c)
{
	struct node_conn *conn = NULL;

	HASH_FIND(hh, n->conns, &c->conn, sizeof(c->conn), conn);
	return conn;
}

/* ---- refusals ---- */

static void note(struct kv_node *n, enum kv_refusal why, const char *name, const char *address)
{
	static struct logger_limit limits[KV_REFUSALS];
	static const char *const texts[KV_REFUSALS] = {
		[KV_REFUSED_NO_KEY] = "it shows no key",
		[KV_REFUSED_UNKNOWN_KEY] = "its key has no credential",
		[KV_REFUSED_REVOKED] = "its key is revoked",
		[KV_REFUSED_ROLE] = "its role does not allow the request",
		[KV_REFUSED_TOKEN] = "its token is not valid",
		[KV_REFUSED_SESSION] = "the session is not its own",
		[KV_REFUSED_HANDSHAKE] = "its TLS handshake failed",
		[KV_REFUSED_SIZE] = "it sent or asked for too much",
		[KV_REFUSED_TIME] = "it was not admitted in time",
		[KV_REFUSED_CROWD] = "too many connections"};

	n->gate.refused[why]++;
	logger_write_limited(&limits[why], LINES_PER_S, LOG_WARN_, "refused " LOG_NAME "%s%s: %s", name,
			     name[0] ? " at " : "", address, texts[why]);
}

static void note_conn(struct kv_node *n, const struct node_conn *c, enum kv_refusal why)
{
	const struct net_who *who = net_conn_who(c->net);
	char name[NET_KEY_TEXT_SIZE] = "a caller";

	if (who->proof == NET_PROOF_TLS)
		net_public_format(&who->key, name);
	else if (who->proof != NET_PROOF_NONE)
		snprintf(name, sizeof(name), "user %u", who->uid);
	note(n, why, name, net_conn_remote(c->net));
}

static void on_refused(struct net_guard *g, enum net_refusal why, const char *address)
{
	static const enum kv_refusal ours[] = {[NET_REFUSED_HANDSHAKE] = KV_REFUSED_HANDSHAKE,
					       [NET_REFUSED_SIZE] = KV_REFUSED_SIZE,
					       [NET_REFUSED_TIME] = KV_REFUSED_TIME,
					       [NET_REFUSED_CROWD] = KV_REFUSED_CROWD};

	note(container_of(g, struct kv_node, gate.inward), ours[why], "", address);
}

/* on_close comes later. Nothing that it has said counts until then. */
static void end(struct kv_node *n, struct node_conn *c)
{
	c->gate.ended = true;
	c->identity = (struct kv_identity){0};
	n->peers.hello_bytes -= c->hello.len;
	buf_release(&c->hello);
	net_close(c->net);
}

/* The controller's polls bring each new membership. Without them, the node may have missed a grant.
 * A store that is being created has neither polls nor grants. */
static bool may_lack_grant(const struct kv_node *n, const struct node_conn *c, uint8_t type)
{
	return (type == KV_WHO || type == KV_CLAIM) && c->gate.why == KV_REFUSED_UNKNOWN_KEY &&
	       n->gate.stance.door == KV_DOOR_CLOSED &&
	       (kv__is_marked(n) || !net_public_is_set(&n->gate.stance.creator)) &&
	       env_mono_ns(n->env) >= n->gate.informed_until_ns;
}

/* A one-way frame gets no answer: its sender would take that for a sound link, and come back at once. */
void kv__refuse(struct kv_node *n, const struct kv_caller *c, enum kv_refusal why)
{
	struct node_conn *conn = kv__conn_of(n, c);
	bool is_call = c->type >= KV_MAP;
	struct buf b = BUF_INIT;
	struct slice part;

	if (!conn)
		return;
	note_conn(n, conn, why);
	kv_envelope_head(&b, may_lack_grant(n, conn, c->type) ? ERR_NOT_LEADER : ERR_ACCESS, 0, 0, 0);
	part = buf_slice(&b);
	if (is_call && buf_ok(&b) && kv__gate_has_room(n, conn))
		(void)net_send(conn->net, c->leased ? KV_LEASED : c->type, NET_FLAG_REPLY, c->call,
			       &part, 1);
	buf_release(&b);
	if (is_call ? conn->identity.role == KV_ROLE_NONE : !conn->gate.forgotten)
		end(n, conn);
}

/* ---- connections ---- */

static bool trusts(struct net_guard *g, const struct net_who *who, const char *address)
{
	static struct logger_limit limit;
	const struct kv_node *n = container_of(g, struct kv_node, gate.outward);

	if (kv_door_trusts(&n->gate.stance, who, address) &&
	    !kv_access_is_forgotten(&n->roster, &who->key))
		return true;
	if (n->has_layout && who->proof != NET_PROOF_UNIX)
		logger_write_limited(&limit, 1, LOG_WARN_,
				     "%s cannot prove that it is a node of this store", address);
	return false;
}

static bool trusts_as_closed(struct net_guard *g, const struct net_who *who, const char *address)
{
	const struct kv_node *n = container_of(g, struct kv_node, gate.as_closed);
	struct kv_stance closed = n->gate.stance;

	closed.door = KV_DOOR_CLOSED;
	return kv_door_trusts(&closed, who, address);
}

static struct kv_identity judge(const struct kv_node *n, struct node_conn *c)
{
	const struct net_who *who = net_conn_who(c->net);

	c->gate.forgotten = kv_access_is_forgotten(&n->roster, &who->key);
	if (!c->gate.forgotten)
		return kv_door_judge(&n->gate.stance, who, &c->gate.why);
	c->gate.why = KV_REFUSED_REVOKED;
	return (struct kv_identity){0};
}

/* Does @o have the same pass, or are both local users? */
static bool is_kin(const struct node_conn *o, struct kv_identity id)
{
	return o->identity.role == id.role && o->identity.pass == id.pass;
}

bool kv__gate_has_room(struct kv_node *n, struct node_conn *c)
{
	size_t unread = 0;

	if (kv_identity_is_trusted(c->identity) || c->gate.ended ||
	    net_conn_unsent(c->net) < BACKLOG_BYTES)
		return true;
	for (const struct node_conn *o = n->conns; o; o = o->hh.next)
		if (is_kin(o, c->identity))
			unread += net_conn_unsent(o->net);
	if (unread < KV_UNREAD_BYTES_MAX)
		return true;
	note_conn(n, c, KV_REFUSED_SIZE);
	end(n, c);
	return false;
}

static bool is_crowded(const struct kv_node *n, const struct node_conn *c, struct kv_identity id)
{
	uint32_t all = 0, own = 0;

	for (const struct node_conn *o = n->conns; o; o = o->hh.next) {
		if (!is_kin(o, id))
			continue;
		all++;
		own += id.pass || net_conn_who(o->net)->uid == net_conn_who(c->net)->uid;
	}
	return all >= KV_LOCAL_CONNS_MAX ||
	       own >= (id.role == KV_ROLE_USER ? KV_USER_CONNS_MAX : KV_READER_CONNS_MAX);
}

/* Reads the limit each time, because prlimit(1) may raise it. */
uint32_t kv__gate_capacity(const struct kv_node *n, bool with_spare)
{
	struct rlimit files = {.rlim_cur = NET_CONNS_MAX};
	uint64_t all, own;

	(void)getrlimit(RLIMIT_NOFILE, &files);
	all = u64_min(files.rlim_cur, NET_CONNS_MAX);
	own = u64_min(all * 5 / 8, OWN_FILES + FILES_PER_NODE * n->peers.count);
	return (uint32_t)(all - u64_min(all / 4, NET_STRANGERS_MAX) - own + (with_spare ? own / 4 : 0));
}

static void admit_within(struct kv_node *n, struct node_conn *c, uint32_t capacity)
{
	if (n->gate.admitted >= capacity)
		return;
	n->gate.admitted++;
	c->gate.admitted = true;
	net_conn_admit(c->net);
}

/* Only its frames tell who has come to a full node (README.md). */
static bool is_surplus(struct kv_node *n, struct node_conn *c, const struct net_frame *f)
{
	bool is_client = f->type == KV_PRESENT ||
			 (f->type == KV_WHO && !slice_eq(f->body, slice_str(KV_WHO_OPERATOR)));
	bool with_spare = !is_client && c->identity.role >= KV_ROLE_ADMIN;

	if (c->gate.admitted || c->identity.role == KV_ROLE_NONE || n->cfg.no_keys)
		return false;
	admit_within(n, c, f->type < KV_MAP ? UINT32_MAX : kv__gate_capacity(n, with_spare));
	return is_client && !c->gate.admitted;
}

static void admit(struct kv_node *n, struct node_conn *c, struct kv_identity id)
{
	bool is_node = id.role == KV_ROLE_NODE && n->gate.stance.door == KV_DOOR_CLOSED;

	if (id.role == KV_ROLE_NONE)
		return;
	if (!kv_identity_is_trusted(id) && is_crowded(n, c, id)) {
		note_conn(n, c, KV_REFUSED_CROWD);
		end(n, c);
		return;
	}
	c->identity = id;
	if (!kv_identity_is_trusted(id))
		net_conn_limit_frames(c->net, KV_GUEST_FRAME_MAX);
	if (!n->cfg.no_keys)
		admit_within(n, c, kv__gate_capacity(n, is_node));
}

/* A node that a rescue gave up must hear so, or it might serve its old state with others like it. */
static void bid_farewell(struct kv_node *n, struct node_conn *c)
{
	struct buf b = BUF_INIT;
	struct slice part;

	kv__roster_without_passes(n, &b);
	part = buf_slice(&b);
	(void)net_send(c->net, KV_NODE_RESCUED, 0, 0, &part, 1);
	buf_release(&b);
}

void kv__gate_open(struct kv_node *n, struct node_conn *c)
{
	admit(n, c, judge(n, c));
	if (c->gate.forgotten && KV_CLUSTER_NUMBER(n->roster.version) > 0)
		bid_farewell(n, c);
}

/* ---- a new roster, or new keys ---- */

static uint32_t count_revoked(const struct kv_access *a)
{
	uint32_t count = a->last_number;

	for (uint32_t i = 0; i < a->pass_count; i++)
		count -= a->passes[i].state != KV_PASS_REVOKED;
	return count;
}

static void judge_again(struct kv_node *n, struct node_conn *c)
{
	struct kv_identity id = judge(n, c);

	if (c->identity.role == KV_ROLE_NONE)
		admit(n, c, id);
	else if (id.role != c->identity.role || id.pass != c->identity.pass)
		end(n, c);
}

static void check_link(struct kv_node *n, struct net_peer *link, bool anew)
{
	const struct net_conn *c = net_peer_conn(link);

	if (anew || (c && !kv_door_trusts(&n->gate.stance, net_conn_who(c), net_peer_address(link))))
		net_peer_reconnect(link);
}

/* Mounts learn of the new key when they greet again. A user's file call must not be cut short. */
static void follow_new_key(struct kv_node *n)
{
	char key[NET_KEY_TEXT_SIZE];

	net_public_format(&n->gate.stance.cluster, key);
	log_info("access: the cluster's key is now " LOG_NAME, key);
	n->gate.outward.generation++;
	for (struct node_conn *c = n->conns; c; c = c->hh.next)
		if (c->identity.role > KV_ROLE_USER)
			end(n, c);
}

void kv__gate_follow(struct kv_node *n)
{
	struct node_gate *g = &n->gate;
	bool had_badge = g->outward.badge != NULL, anew;
	enum kv_door before = g->stance.door;
	const struct net_public cluster = g->stance.cluster;
	uint32_t revoked = g->revoked;

	kv__keys_take_stance(n);
	if (g->stance.door == KV_DOOR_OPEN)
		return;
	(void)kv__keys_mark(n);
	if (g->stance.door != before)
		log_info("the access mode is now %s", kv_door_name(g->stance.door));
	anew = !had_badge && g->outward.badge;
	if (had_badge && !net_public_same(&cluster, &g->stance.cluster)) {
		follow_new_key(n);
		anew = true;
	}
	g->era += anew;
	for (struct node_conn *c = n->conns; c; c = c->hh.next)
		if (!c->gate.ended)
			judge_again(n, c);
	for (uint32_t i = 0; i < n->peers.count; i++)
		if (n->peers.list[i]->net)
			check_link(n, n->peers.list[i]->net, anew);
	g->revoked = count_revoked(&n->roster.access);
	if (g->revoked != revoked) /* that must not depend on the steward's reach */
		kv__introduce_to_all(n);
}

/* ---- catching up: a pass may have been revoked while the node was down ---- */

static void hold(struct kv_node *n, struct node_conn *c, const struct kv_caller *caller,
		 const struct net_frame *f)
{
	if (c->gate.held.len + f->body.len > KV_HELD_BYTES_MAX)
		kv__answer(n, caller, ERR_BUSY, 0, (struct slice){0});
	else
		net_frame_encode(&c->gate.held, f->type, f->flags, f->id, f->body);
}

static void on_caught_up(struct env_timer *t)
{
	struct kv_node *n = container_of(t, struct kv_node, gate.catch_up);

	for (struct node_conn *c = n->conns; c; c = c->hh.next) {
		struct slice rest = buf_slice(&c->gate.held);
		struct net_frame f;
		long used;

		while (rest.len > 0 && (used = net_frame_parse(rest, &f)) > 0) {
			kv__server_handler.on_frame(n, c->net, &f);
			rest = slice_of(rest.p + used, rest.len - (size_t)used);
		}
		buf_release(&c->gate.held);
	}
}

void kv__gate_tell(struct kv_node *n, struct node_conn *c, struct slice roster)
{
	struct slice newer = buf_slice(&n->roster_bytes);

	if (n->gate.stance.door == KV_DOOR_CLOSED && !c->peer &&
	    kv_roster_version_of(roster) < n->roster.version)
		(void)net_send(c->net, KV_NODE_INTRO, 0, 0, &newer, 1);
}

/* Not earlier: a node that gets an answer and is then refused comes back at once, again and again. */
void kv__gate_welcome(struct kv_node *n, struct node_conn *c)
{
	if (n->gate.stance.door == KV_DOOR_CLOSED && !c->peer)
		(void)net_send(c->net, KV_NODE_INTRO, 0, 0, NULL, 0);
}

void kv__gate_hear(struct node_peer *p, struct slice roster)
{
	struct kv_node *n = p->node;

	if (n->gate.stance.door != KV_DOOR_CLOSED)
		return;
	p->has_told = true;
	kv__roster_offer(n, roster);
	for (uint32_t i = 0; i < n->peers.count; i++)
		if (n->peers.list[i]->net && !n->peers.list[i]->has_told)
			return;
	if (n->gate.catch_up.armed)
		env_timer_set(n->env, &n->gate.catch_up, env_mono_ns(n->env));
}

/* ---- frames ---- */

/* These tiny calls cost the loop system calls or cryptography: a flood would stop heartbeats. */
static bool is_too_fast(struct kv_node *n, struct kv_identity id, uint8_t type)
{
	uint64_t now, *at = &n->gate.look_ns[id.pass % KV_LOOK_PACES];

	if (id.role == KV_ROLE_NONE || kv_identity_is_trusted(id) ||
	    (type != KV_STATUS && type != KV_REPORT && type != KV_VITALS && type != KV_CLAIM))
		return false;
	now = env_mono_ns(n->env);
	if (*at >= now + KV_LOOKS_AT_ONCE * KV_LOOK_NS)
		return true;
	*at = (*at > now ? *at : now) + KV_LOOK_NS;
	return false;
}

bool kv__gate_passes(struct kv_node *n, struct node_conn *c, const struct net_frame *f)
{
	const struct kv_caller caller = {.conn = c->id, .call = f->id, .type = f->type};

	c->gate.speaks_level_8 |= (f->flags & NET_FLAG_LEVEL_8) != 0;
	if (kv_frame_has_secret(f->type))
		net_conn_carries_secrets(c->net);
	if (c->gate.ended)
		return false;
	if (!kv_door_allows(c->identity.role, f->type)) {
		kv__refuse(n, &caller, c->gate.why);
		return false;
	}
	if (is_surplus(n, c, f)) {
		note_conn(n, c, KV_REFUSED_CROWD);
		kv__answer(n, &caller, ERR_LIMIT, 0, (struct slice){0});
		return false;
	}
	if (n->gate.catch_up.armed && c->identity.pass) {
		hold(n, c, &caller, f);
		return false;
	}
	if (is_too_fast(n, c->identity, f->type)) {
		kv__answer(n, &caller, ERR_BUSY, 0, (struct slice){0});
		return false;
	}
	c->gate.uses_records |= f->type == KV_EXEC || f->type == KV_READ || f->type == KV_LEASED ||
				f->type == KV_WATCH || f->type == KV_KEEP || f->type == KV_READ_STALE;
	return true;
}

/* ---- clients of 0.6 or older, which would misread the store ---- */

/* After ERR_UNSUPPORTED, the client asks again without a lease. */
bool kv__gate_refuses_older(struct kv_node *n, const struct kv_caller *c)
{
	static struct logger_limit limit;
	const struct node_conn *conn = kv__conn_of(n, c);

	if (!conn || conn->gate.speaks_level_8)
		return false;
	if (c->type != KV_LEASED)
		logger_write_limited(&limit, 1, LOG_WARN_,
				     "refused the client at %s: it runs paxfs 0.6 or older; upgrade it",
				     net_conn_remote(conn->net));
	kv__answer(n, c, c->type == KV_LEASED ? ERR_UNSUPPORTED : ERR_WIRE_VERSION, 0,
		   (struct slice){0});
	return true;
}

struct net_guard *kv__gate_start(struct kv_node *n)
{
	struct node_gate *g = &n->gate;

	g->inward.refused = on_refused;
	g->outward.trusts = trusts;
	g->as_closed.trusts = trusts_as_closed;
	g->revoked = count_revoked(&n->roster.access);
	g->catch_up.fire = on_caught_up;
	if (n->roster.access.door == KV_DOOR_CLOSED && n->roster.node_count > 1)
		env_timer_set(n->env, &g->catch_up, env_mono_ns(n->env) + KV_CATCH_UP_NS);
	return n->cfg.no_keys ? NULL : &g->inward;
}

struct net_guard *kv_node_guard(struct kv_node *n)
{
	return n->cfg.no_keys ? NULL : &n->gate.outward;
}
