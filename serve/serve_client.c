/* A user's side of file calls; see serve_client.h. */
#include "serve/serve_client.h"

#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/err.h"
#include "base/u64.h"
#include "kv/access/access.h"
#include "kv/wire.h"
#include "net/net.h"

#define PATIENCE_NS   NS_PER_S		/* with one node, at first */
#define REPLY_NS      (250 * NS_PER_MS) /* for the answer of a node that gives up */
#define PAUSE_NS      (50 * NS_PER_MS)	/* after all nodes have failed */
#define PARTS_A_LIMIT 4u		/* a put gets the timeout once more for so many parts */
#define REREADS_MAX   1000u		/* of a value that keeps changing */

/* ---- who calls ---- */

static uint8_t protection(const char *path)
{
	FILE *f = fopen(path, "re");
	int digit = f ? fgetc(f) : EOF;

	if (f)
		fclose(f);
	return digit >= '0' && digit <= '9' ? (uint8_t)(digit - '0') : 1;
}

void serve_client_identify(struct serve_client *c)
{
	int count = getgroups(SERVE_GROUPS_MAX, c->groups);
	mode_t mask = umask(077);

	umask(mask);
	/* Too many groups: it names nobody, because fewer groups may mean more rights. */
	c->user = (struct fs_user){
		.cred = {.uid = count < 0 ? KV_NO_UID : geteuid(), .gid = getegid(), .umask = mask},
		.groups = c->groups,
		.group_count = count < 0 ? 0 : (uint32_t)count,
		.protected_symlinks = protection("/proc/sys/fs/protected_symlinks"),
		.protected_regular = protection("/proc/sys/fs/protected_regular")};
}

/* ---- one node ---- */

struct attempt {
	struct serve_client *c;
	struct fs_answer *a;
	uint64_t patience_ns;
	bool begun; /* the node may have begun the last request */
	int result; /* of the call, once a node has answered */
};

static bool never_left(int err)
{
	return err == ERR_UNREACHABLE || err == ERR_REFUSED || err == ERR_BUSY || err == ERR_UNTRUSTED ||
	       err == ERR_ACCESS || err == ERR_UNKNOWN_KEY;
}

static int take_reply(struct attempt *t, struct slice reply)
{
	struct kv_envelope e;
	int err = kv_envelope_decode(reply, &e);

	if (err)
		return err;
	t->begun = e.err == 0;
	return e.err ? e.err : serve_reply_decode(e.body, &t->result, t->a);
}

/* The node's time begins when it has the request, which a slow link may delay. */
static int transmit(struct serve_client *c, const char *address, struct slice body, uint64_t wait_ns,
		    struct buf *reply)
{
	const struct kv_request q = {.type = KV_FILE, .parts = &body, .part_count = 1};
	struct net_wait w = {.until_ns = env_mono_ns(c->env) + wait_ns,
			     .quiet_ns = wait_ns,
			     .deadline_ns = UINT64_MAX};
	struct kv_transport *t = c->transport;

	return t->call_waiting ? t->call_waiting(t, address, &q, &w, reply)
			       : t->call(t, address, KV_FILE, &body, 1, w.until_ns, reply);
}

static int exchange(struct attempt *t, struct serve_request *q, uint64_t limit_ns)
{
	struct serve_client *c = t->c;
	const char *address = c->layout->nodes[c->node % c->layout->node_count].address;
	struct buf body = BUF_INIT, reply = BUF_INIT;
	int err = ERR_NOMEM;

	q->user = c->user;
	snprintf(q->snapshot, sizeof(q->snapshot), "%s", c->snapshot ? c->snapshot : "");
	q->limit_ns = u64_min(limit_ns, SERVE_CALL_NS_MAX);
	serve_request_encode(&body, q);
	if (buf_ok(&body))
		err = transmit(c, address, buf_slice(&body), q->limit_ns + REPLY_NS, &reply);
	t->begun = buf_ok(&body) && !never_left(err);
	if (!err)
		err = take_reply(t, buf_slice(&reply));
	buf_release(&body);
	buf_release(&reply);
	return err;
}

static int try_read(struct attempt *t, const struct fs_call *call)
{
	struct serve_request q = {.call = *call};
	int err = exchange(t, &q, t->patience_ns + call->wait_ns);

	return !err && t->result == ERR_TIMEOUT ? ERR_TIMEOUT : err;
}

/* A change cannot go to a second node. So a read first shows that this one reaches the store. */
static int try_change(struct attempt *t, const struct fs_call *call)
{
	struct fs_kv_item top = {.path = slice_str("/")}, piece = call->items[0];
	struct fs_call probe = {.verb = FS_STAT, .items = &top, .count = 1};
	struct serve_request q = {.call = *call};
	struct slice rest = piece.value;
	uint64_t limit_ns =
		u64_min(t->c->timeout_ns ? t->c->timeout_ns + t->c->extra_ns : UINT64_MAX,
			SERVE_CALL_NS_MAX);
	int err = t->c->proven ? 0 : try_read(t, &probe);

	while (!err && rest.len > FS_CALL_PART && call->verb == FS_PUT) {
		q.call.items = &piece;
		piece.value = slice_of(rest.p, FS_CALL_PART);
		rest = slice_of(rest.p + FS_CALL_PART, rest.len - FS_CALL_PART);
		q.behind = (uint32_t)rest.len;
		err = exchange(t, &q, limit_ns);
		q.before += FS_CALL_PART;
	}
	if (err)
		return err;
	piece.value = rest;
	q.behind = 0;
	err = exchange(t, &q, limit_ns * (1 + q.before / FS_CALL_PART / PARTS_A_LIMIT));
	if (!err || !t->begun || err == ERR_INTERRUPTED)
		return err;
	fs_answer_release(t->a);
	t->result = ERR_TIMEOUT;
	return 0;
}

/* ---- any node ---- */

static bool is_refusal(int err)
{
	return err == ERR_ACCESS || err == ERR_PERM || err == ERR_UNSUPPORTED ||
	       err == ERR_UNTRUSTED || err == ERR_PROTO;
}

static int ask_any(struct serve_client *c, const struct fs_call *q, struct fs_answer *a)
{
	struct attempt t = {.c = c, .a = a, .patience_ns = PATIENCE_NS};
	uint64_t span_ns = q->verb == FS_WATCH ? q->wait_ns + PATIENCE_NS : c->timeout_ns;
	uint64_t now = env_mono_ns(c->env), end_ns = span_ns ? now + span_ns : UINT64_MAX;
	int refusal = 0, err = 0;

	for (uint32_t tries = 1; now < end_ns; tries++) {
		t.patience_ns = u64_min(t.patience_ns, end_ns - now);
		err = fs_call_changes(q) ? try_change(&t, q) : try_read(&t, q);
		c->is_shut_out = err == ERR_PERM || (err && c->is_shut_out);
		c->proven = !err && t.result != ERR_TIMEOUT;
		if (!err || err == ERR_INTERRUPTED || err == ERR_NOMEM)
			return err ? err : t.result;
		c->node++;
		if (err == ERR_TIMEOUT)
			t.patience_ns = u64_min(2 * t.patience_ns, SERVE_CALL_NS_MAX);
		if (is_refusal(err)) /* the node may lag behind a grant or an upgrade */
			refusal = err;
		if (tries % c->layout->node_count == 0 && (refusal || fiber_sleep(PAUSE_NS) != 0))
			return refusal ? refusal : ERR_INTERRUPTED;
		now = env_mono_ns(c->env);
	}
	if (err == ERR_BUSY)
		return err;
	return fs_call_changes(q) ? ERR_UNREACHABLE : ERR_TIMEOUT;
}

/* ERR_ABORTED: the file has changed between two parts. */
static int get_parts(struct serve_client *c, struct fs_call q, struct fs_answer *a)
{
	struct fs_answer next = {.ino = 0};
	int err = ask_any(c, &q, a);

	if (!err && a->data.len < a->size)
		err = buf_reserve(&a->data, (size_t)a->size - a->data.len);
	while (!err && a->data.len < a->size) {
		q.cursor++;
		err = ask_any(c, &q, &next);
		if (!err && (next.ino != a->ino || next.data_version != a->data_version))
			err = ERR_ABORTED;
		if (!err && next.data.len != u64_min(FS_CALL_PART, a->size - a->data.len))
			err = ERR_PROTO;
		buf_add_slice(&a->data, buf_slice(&next.data));
		a->version = next.version;
	}
	fs_answer_release(&next);
	return err;
}

static bool fits(const struct fs_call *q)
{
	uint64_t sum = 0;

	for (uint32_t i = 0; i < q->count; i++)
		sum += q->items[i].value.len;
	return q->count <= FS_CALL_ITEMS_MAX && q->expected.len <= FS_CALL_PART &&
	       sum <= (q->verb == FS_PUT ? SERVE_PUT_MAX : FS_CALL_PART);
}

int serve_call(struct serve_client *c, const struct fs_call *q, struct fs_answer *a)
{
	int err = ERR_ABORTED;

	fs_answer_release(a);
	if (!fits(q))
		return ERR_TOO_BIG;
	if (q->verb != FS_GET)
		return ask_any(c, q, a);
	for (unsigned tries = 0; err == ERR_ABORTED && tries < REREADS_MAX; tries++)
		err = get_parts(c, *q, a);
	return err == ERR_ABORTED ? ERR_BUSY : err;
}
