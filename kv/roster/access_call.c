#include "kv/roster/access_call.h"

#include "base/err.h"
#include "kv/ask.h"

static int ask(const struct kv_steer_route *route, const char *address, struct kv_question q,
	       struct kv_answer *a)
{
	q.transport = route->transport;
	return kv_ask(&q, address, route->deadline_ns, a);
}

static int finish(struct kv_answer *a, int err, const char *address, struct msg *m)
{
	struct slice text = slice_str(a->err && !a->e.err ? a->why : err_text(err));

	if (a->e.err && a->e.body.len)
		text = a->e.body;
	if (err)
		msg_set(m, err, "node at %s: %.*s", address, (int)text.len, (const char *)text.p);
	kv_answer_release(a);
	return err;
}

int kv_who_call(const struct kv_steer_route *route, const char *address, struct kv_who *out,
		struct msg *m)
{
	struct kv_answer a = {0};
	int err = ask(route, address, (struct kv_question){.type = KV_WHO, .probes = true}, &a);

	return finish(&a, err ? err : kv_who_decode(a.e.body, out), address, m);
}

int kv_enrol_call(const struct kv_steer_route *route, const char *address,
		  const struct net_secret *cluster, const struct net_public *creator, struct msg *m)
{
	const struct kv_question f = {
		.type = KV_ENROL, {cluster->bytes, NET_KEY_SIZE}, {creator->bytes, NET_KEY_SIZE}};
	struct kv_answer a = {0};

	return finish(&a, ask(route, address, f, &a), address, m);
}

int kv_secrets_call(const struct kv_steer_route *route, const char *address,
		    struct net_secret **out, struct net_secret **former, struct msg *m)
{
	struct kv_answer a = {0};
	int err = ask(route, address, (struct kv_question){.type = KV_SECRET}, &a);

	if (!err && former && a.e.body.len == (size_t)2 * NET_KEY_SIZE)
		*former = net_secret_of(a.e.body.p + NET_KEY_SIZE);
	else if (!err && a.e.body.len != NET_KEY_SIZE)
		err = ERR_PROTO;
	if (!err)
		*out = net_secret_of(a.e.body.p);
	return finish(&a, err, address, m);
}

int kv_secret_call(const struct kv_steer_route *route, const char *address, struct net_secret **out,
		   struct msg *m)
{
	return kv_secrets_call(route, address, out, NULL, m);
}

static struct kv_question rotation_frame(const struct kv_rotation *q, struct buf *request)
{
	kv_rotation_encode(request, q);
	buf_must(request);
	return (struct kv_question){.type = KV_ROTATE, buf_slice(request)};
}

int kv_rotate_call(const struct kv_steer_route *route, const char *address,
		   const struct kv_rotation *q, const struct net_secret *secret,
		   struct kv_rotation_state *out, struct msg *m)
{
	struct buf request = BUF_INIT;
	struct kv_question f = rotation_frame(q, &request);
	struct kv_answer a = {0};
	int err;

	if (secret)
		f.more = slice_of(secret->bytes, NET_KEY_SIZE);
	err = ask(route, address, f, &a);
	buf_release(&request);
	return finish(&a, err ? err : kv_rotation_state_decode(a.e.body, out), address, m);
}

int kv_rotate_steer(const struct kv_steer_route *route, const struct kv_rotation *q, struct msg *m)
{
	struct buf request = BUF_INIT, answer = BUF_INIT;
	int err = kv_steer_send(route, rotation_frame(q, &request), &answer, m);

	buf_release(&request);
	buf_release(&answer);
	return err;
}

int kv_access_call(const struct kv_steer_route *route, const struct kv_access_request *q,
		   struct kv_roster *out, struct msg *m)
{
	struct buf request = BUF_INIT, answer = BUF_INIT;
	struct kv_papers papers;
	int err;

	kv_access_request_encode(&request, q);
	buf_must(&request);
	err = kv_steer_send(route, (struct kv_question){.type = KV_ACCESS, buf_slice(&request)},
			    &answer, m);
	if (!err && (kv_papers_decode(buf_slice(&answer), &papers) != 0 ||
		     kv_roster_decode(papers.roster, out) != 0))
		err = msg_set(m, ERR_PROTO, "the membership record is malformed");
	buf_release(&request);
	buf_release(&answer);
	return err;
}

/* 0 if a node knows @token. No version binds a claim for another cluster. */
static int find_token(const struct kv_steer_route *route, const struct net_secret *token,
		      struct msg *m)
{
	struct kv_claim foreign = {.as_node = 1};
	int err;

	memset(foreign.cluster, 0xff, sizeof(foreign.cluster));
	err = kv_claim_call(route, token, &foreign, m);
	return err == ERR_IDENTITY ? 0 : err;
}

/* Each search needs the whole time, because it must pass the same silent addresses. */
static struct kv_steer_route postponed(const struct kv_steer_route *route, uint64_t begin_ns)
{
	struct kv_steer_route later = *route;

	later.deadline_ns += env_mono_ns(route->env) - begin_ns;
	return later.deadline_ns < route->deadline_ns ? *route : later;
}

/* A node refuses the question if it has yet to learn of the token. */
int kv_claim_check_call(const struct kv_steer_route *route, const struct net_secret *token,
			const struct kv_steer *join, struct msg *m)
{
	struct kv_question f = {.type = KV_CLAIM, {token->bytes, NET_KEY_SIZE}};
	const struct kv_claim claim = {.as_node = 1};
	uint64_t begin_ns = env_mono_ns(route->env);
	struct kv_steer_route later;
	struct buf request = BUF_INIT, answer = BUF_INIT;
	int err;

	buf_add(&request, &claim, sizeof(claim));
	kv_steer_encode(&request, join);
	buf_must(&request);
	f.more = buf_slice(&request);
	err = kv_steer_send(route, f, &answer, m);
	later = postponed(route, begin_ns);
	if (err == ERR_ACCESS && (err = find_token(&later, token, m)) == 0) {
		later = postponed(route, begin_ns);
		err = kv_steer_send(&later, f, &answer, m);
	}
	buf_release(&request);
	buf_release(&answer);
	return err;
}

int kv_claim_call(const struct kv_steer_route *route, const struct net_secret *token,
		  const struct kv_claim *claim, struct msg *m)
{
	const struct kv_question f = {
		.type = KV_CLAIM, {token->bytes, NET_KEY_SIZE}, slice_of(claim, sizeof(*claim))};
	struct buf answer = BUF_INIT;
	int err = kv_steer_send(route, f, &answer, m);

	buf_release(&answer);
	if (err == ERR_ACCESS)
		msg_set(m, err,
			"the token is used or revoked, or has expired: get another from "
			"`paxfs access grant`");
	return err;
}
