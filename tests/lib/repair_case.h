/* A cluster of real nodes for the tests of repairs: it is filled, stopped and marked as damaged. */
#ifndef PAXFS_TESTS_LIB_REPAIR_CASE_H
#define PAXFS_TESTS_LIB_REPAIR_CASE_H

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>

#include "kv/node/node_internal.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_guest.h"

static struct kvf f;

static inline void run(unsigned nodes, uint64_t retain_bytes, void (*story)(struct kvf *k))
{
	struct kv_node_config cfg;

	kv_node_config_default(&cfg);
	cfg.retain_bytes = retain_bytes;
	cfg.leases = false; /* a leader stops sooner */
	kvf_open(&f, nodes, &cfg);
	kvf_run(&f, story);
	kvf_close(&f);
}

static inline void put_some(unsigned count)
{
	static unsigned number;
	uint8_t key[64], value[2000];
	char name[32];

	CHECK_OK(kvf_open_client(&f)); /* the last session may have expired */
	for (unsigned i = 0; i < count; i++) {
		snprintf(name, sizeof(name), "key-%06u", number++);
		for (size_t k = 0; k < sizeof(value); k++)
			value[k] = (uint8_t)rand();
		CHECK_OK(kvf_put(&f, kvf_key(&f, 1, name, key), slice_of(value, sizeof(value))));
	}
}

static inline void begin(void)
{
	CHECK_OK(kvf_create(&f, f.count));
	put_some(10);
	CHECK_TRUE(kvf_wait_equal(&f, 1));
}

static inline void stop_all(void)
{
	for (uint32_t id = 1; id <= f.count; id++)
		kvf_signal(&f, id, SIGTERM);
	for (uint32_t id = 1; id <= f.count; id++) {
		int status = 0;

		if (f.nodes[id].pid)
			waitpid(f.nodes[id].pid, &status, 0);
		f.nodes[id].pid = 0;
		CHECK_OK(status);
	}
}

static inline const char *path_of(uint32_t id, const char *name)
{
	static char path[256];

	snprintf(path, sizeof(path), "%s/%s", f.nodes[id].dir, name);
	return path;
}

static inline void write_file(uint32_t id, const char *name, struct slice bytes)
{
	struct datadir d = {0};

	CHECK_OK(datadir_open(f.nodes[id].dir, id, 0, 0, &d, NULL));
	CHECK_OK(datadir_write(&d, name, bytes, NULL));
	datadir_close(&d);
}

static inline void start_damaged(uint32_t id, enum kv_damage damage)
{
	struct buf note = BUF_INIT;

	for (uint32_t group = 0; group <= 1; group++) {
		enc_u64(&note, group ? damage : KV_SOUND);
		enc_bytes(&note, slice_str("a test"));
	}
	write_file(id, "damaged", buf_slice(&note));
	buf_release(&note);
	CHECK_OK(kvf_start(&f, id));
}

#endif
