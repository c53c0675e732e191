#include "kv/node/node_await.h"

#include "base/check.h"
#include "base/err.h"
#include "kv/node/node_internal.h"

void kv__await_done(void *ctx, int err)
{
	struct node_await *await = ctx;

	CHECK(await->pending);
	await->pending = false;
	await->err = err;
	if (await->waiter)
		fiber_wake(await->waiter);
}

static void job_done(struct kv_job *job)
{
	struct node_await *await = job->ctx;

	await->stuck = job->stuck;
	kv__await_done(await, job->err);
}

struct kv_job *kv__await_job(struct node_await *await, struct node_group *group,
			     enum kv_job_kind kind)
{
	struct kv_job *job = kv_job_new(kind, group->apply);

	CHECK(!await->pending);
	CHECK(await->err == 0);
	job->owner = group->replica;
	job->done = job_done;
	job->ctx = await;
	await->pending = true;
	return job;
}

int kv__await(struct node_await *await)
{
	int err;

	CHECK(!await->waiter);
	await->waiter = fiber_self();
	while (await->pending)
		fiber_park();
	await->waiter = NULL;
	err = await->err;
	await->err = 0;
	return err;
}

int kv__await_run(struct kv_job *job)
{
	const struct node_group *group = kv_replica_user(job->owner);
	struct node_await *await = job->ctx;

	CHECK(job->done == job_done);
	kv__node_schedule(group->node, job);
	return kv__await(await);
}

int kv__peer_call(const struct node_peer *peer, struct peer_call *call)
{
	struct net_wait wait = {.quiet_ns = call->quiet_ns, .deadline_ns = UINT64_MAX};
	struct slice part = buf_slice(&call->request);
	const struct kv_node *node;
	int err;

	if (!peer || !peer->net)
		return ERR_UNREACHABLE;
	if (!buf_ok(&call->request))
		return ERR_NOMEM;
	node = peer->node;
	wait.until_ns = env_mono_ns(node->env) + call->quiet_ns;
	err = net_call_waiting(peer->net, call->type, &part, 1, &wait, &call->reply);
	if (!err)
		err = kv_envelope_decode(buf_slice(&call->reply), &call->answer);
	if (err)
		return err;
	if (KV_CLUSTER_NUMBER(call->answer.map_version) != KV_CLUSTER_NUMBER(node->roster.version))
		return ERR_IDENTITY;
	return call->answer.err;
}

void kv__peer_call_release(struct peer_call *call)
{
	buf_release(&call->request);
	buf_release(&call->reply);
}
