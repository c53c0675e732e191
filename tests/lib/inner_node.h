/* Runs node 3 of a cluster in the test's process, where the test can reach its state. */
#ifndef PAXFS_TESTS_LIB_INNER_NODE_H
#define PAXFS_TESTS_LIB_INNER_NODE_H

#include <unistd.h>

#include "base/err.h"
#include "base/logger.h"
#include "kv/node/node_internal.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_guest.h"

static struct kvf f;
static struct kv_node *here;
static struct node_group *group; /* number 1, of that node */

static inline void start_here(void)
{
	struct kv_node_config cfg = f.cfg;

	logger_set_level(LOG_ERROR_);
	cfg.listen = f.nodes[3].address;
	cfg.dir = f.nodes[3].dir;
	cfg.id = 3;
	CHECK_OK(kv_node_start(&cfg, f.loop, &here, NULL, NULL));
	f.nodes[3].pid = getpid(); /* the fixture calls only nodes that run */
	group = here->group_count ? here->list[1] : NULL;
}

static inline void on_stopped(void *loop)
{
	f.nodes[3].pid = 0;
	loop_stop(loop);
}

static inline void stop_here(void)
{
	kv_node_stop(here, 0, on_stopped, f.loop);
	loop_run(f.loop);
	kv_node_free(here);
	here = NULL;
}

static inline struct kv_client *inner_client(struct kv_transport *transport)
{
	struct kv_client *c = NULL;

	CHECK_OK(kv_client_open(&(struct kv_client_config){.endpoints = f.nodes[3].address,
							   .transport = transport,
							   .env = loop_env(f.loop),
							   .fibers = loop_fibers(f.loop),
							   .timeout_ns = KVF_DEADLINE_NS,
							   .session = true},
				&c, &f.error));
	return c;
}

static inline bool inner_has(struct kv_client *c, struct slice key)
{
	struct txn_result r;
	struct txn_mini probe;
	int err;

	txn_mini_init(&probe);
	txn_result_init(&r);
	txn_if_absent(&probe, key);
	err = txn_exec(kv_client_executor(c), &probe, &r);
	CHECK_TRUE(err == 0 || err == ERR_CONDITION);
	txn_result_release(&r);
	txn_mini_release(&probe);
	return err != 0;
}

static inline bool pause_until(uint64_t end_ns)
{
	bool in_time = env_mono_ns(loop_env(f.loop)) < end_ns;

	CHECK_TRUE(in_time);
	return in_time && fiber_sleep(10 * NS_PER_MS) == 0;
}

#define AWAIT(condition)                                                                           \
	for (uint64_t end = env_mono_ns(loop_env(f.loop)) + KVF_DEADLINE_NS;                       \
	     !(condition) && pause_until(end);)                                                    \
	continue

#endif
