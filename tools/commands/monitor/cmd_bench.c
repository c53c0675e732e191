/* `paxfs bench`: how fast the key-value store is from here. Keys are raw records in a
 * directory-less part of the key space (kind 'K'), so that the figures are the store's, not the
 * file system's. */
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/fiber_group.h"
#include "base/mem.h"
#include "tools/commands/commands.h"
#include "tools/ask/interrupt.h"
#include "tools/output/json_out.h"
#include "tools/output/table.h"

static const char help[] =
	"usage: paxfs bench [-c N] [-s SIZE] [-r PERCENT] [-d TIME] [-k N] [-T N]\n\n"
	"Measures durable writes and linearizable reads of small keys, and deletes the\n"
	"keys afterwards. SIGINT ends it early.\n\n";

#define SAMPLES_MAX 4000000u

struct bench {
	struct cli_client_options o;
	uint64_t clients, size, read_percent, keys, duration_ns, keys_per_txn;
	struct cli_session *s;
	struct kv_layout layout; /* at the start: the keys stay the same while shards change */
	uint32_t owners[GROUPS_MAX], owner_count; /* its data groups that have shards */
	uint32_t rank[GROUPS_MAX];		  /* of a group among these, from 1 */
	uint64_t end_ns;
	struct fiber_group running; /* the clients */
	struct samples {
		uint32_t *us10; /* tenths of a microsecond */
		uint32_t count;
	} reads, writes;
	uint64_t errors;
	int first_error;
	uint8_t *value;
};

static void add_sample(struct samples *s, uint64_t ns)
{
	uint64_t v = ns / 100;

	if (s->count < SAMPLES_MAX)
		s->us10[s->count++] = v > UINT32_MAX ? UINT32_MAX : (uint32_t)v;
}

static int take_layout(struct bench *b)
{
	int err = kv_layout_copy(&b->layout, kv_client_layout(b->s->client));

	for (uint32_t i = 0; !err && i + 1 < b->layout.shard_count; i++) {
		uint32_t group = b->layout.shards[i].group;

		if (b->rank[group] == 0) {
			b->owners[b->owner_count++] = group;
			b->rank[group] = b->owner_count;
		}
	}
	return err;
}

/* place | number | 'K': first keys are spread over all places, evenly. Key @slot of transaction @i lies
 * as many groups further, in the next shard of that group. */
static struct slice bench_key(const struct bench *b, uint8_t out[11], uint64_t i, uint64_t slot)
{
	const struct kv_layout_shard *shards = b->layout.shards;
	uint64_t place = i * 2654435761u % KV_PLACES, offset;
	uint32_t shard, group;

	be16_put(out, (uint16_t)place);
	shard = kv_layout_shard_of(&b->layout, slice_of(out, 2));
	offset = place - kv_layout_place(&shards[shard]);
	group = b->owners[(b->rank[shards[shard].group] - 1 + slot) % b->owner_count];
	while (shards[shard].group != group)
		shard = (shard + 1) % (b->layout.shard_count - 1);
	place = kv_layout_place(&shards[shard]);
	place += offset % (kv_layout_place(&shards[shard + 1]) - place);
	be16_put(out, (uint16_t)place);
	be64_put(out + 2, place << 48 | 0xbe0000000000ull | slot << 32 | i);
	out[KEY_KIND_AT] = KV_KIND_BENCH;
	return slice_of(out, 11);
}

static int one_op(struct bench *b, uint64_t key, bool read)
{
	struct txn_executor *x = kv_client_executor(b->s->client);
	uint8_t k[11];
	struct txn_mini m;
	struct txn_result r;
	int err;

	txn_mini_init(&m);
	txn_result_init(&r);
	if (read)
		txn_get(&m, bench_key(b, k, key, 0));
	for (uint64_t i = 0; !read && i < b->keys_per_txn; i++)
		txn_put(&m, bench_key(b, k, key, i), slice_of(b->value, (size_t)b->size));
	err = txn_exec(x, &m, &r);
	txn_result_release(&r);
	txn_mini_release(&m);
	return err;
}

static void client_main(void *arg)
{
	struct bench *b = arg;
	struct env *env = loop_env(b->s->loop);

	while (!b->first_error) {
		uint64_t t0 = env_mono_ns(env), dice = env_random(env);
		bool read = dice % 100 < b->read_percent;
		int err;

		if (t0 >= b->end_ns)
			break;
		err = one_op(b, (dice >> 8) % b->keys, read);
		if (err) {
			b->errors++;
			b->first_error = err;
		} else {
			add_sample(read ? &b->reads : &b->writes, env_mono_ns(env) - t0);
		}
	}
}

static int compare(const void *a, const void *b)
{
	uint32_t x, y;

	memcpy(&x, a, sizeof(x));
	memcpy(&y, b, sizeof(y));
	return x < y ? -1 : x > y;
}

static double percentile(const struct samples *s, double p)
{
	uint32_t i = (uint32_t)((double)s->count * p);

	if (s->count == 0)
		return 0;
	return (double)s->us10[i < s->count ? i : s->count - 1] / 10000.0;
}

static json_t *report(const struct bench *b, const char *what, struct samples *s)
{
	static const struct table table = TABLE(1, {"calls", -6}, {"rate", 10}, {" latency", 0});
	double rate = (double)s->count / ((double)b->duration_ns / 1e9);

	qsort(s->us10, s->count, sizeof(*s->us10), compare);
	if (!b->o.json)
		table_row(stdout, &table,
			  CELLS(what, CELL("%.0f/s", rate),
				CELL("p50 %.3f ms  p99 %.3f ms  max %.3f ms", percentile(s, 0.5),
				     percentile(s, 0.99), percentile(s, 1))));
	return json_pack("{s:f, s:f, s:f, s:f}", "per_second", rate, "p50_ms", percentile(s, 0.5),
			 "p99_ms", percentile(s, 0.99), "max_ms", percentile(s, 1));
}

/* Of one transaction, which has at most TXN_GROUPS_MAX groups. */
static uint64_t batch_keys(const struct bench *b, uint64_t wanted)
{
	return kv_client_layout(b->s->client)->group_count > TXN_GROUPS_MAX ? TXN_GROUPS_MAX : wanted;
}

/* Writes the keys that reads need to find, or else deletes all keys. */
static int sweep(struct bench *b, bool fills)
{
	uint64_t slots = fills ? 1 : b->keys_per_txn;
	int err = 0;

	for (uint64_t i = 0; i < b->keys * slots && !err;) {
		struct txn_mini m;
		struct txn_result r;
		uint8_t k[11];

		txn_mini_init(&m);
		txn_result_init(&r);
		for (uint64_t end = i + batch_keys(b, fills ? 64 : 256);
		     i < end && i < b->keys * slots; i++) {
			if (fills)
				txn_put(&m, bench_key(b, k, i, 0),
					slice_of(b->value, (size_t)b->size));
			else
				txn_delete(&m, bench_key(b, k, i / slots, i % slots));
		}
		err = txn_exec(kv_client_executor(b->s->client), &m, &r);
		txn_result_release(&r);
		txn_mini_release(&m);
	}
	return err;
}

/* SIGINT ends it early: what was measured until then counts. The calls under way at the end count,
 * too, and so does their time. */
static void wait_for_clients(struct bench *b, uint64_t begin_ns)
{
	struct env *env = loop_env(b->s->loop);

	while (b->running.count > 0) {
		if (fiber_interrupted()) { /* perhaps since before the clients started */
			fiber_interrupt_clear();
			b->end_ns = env_mono_ns(env);
		}
		fiber_cond_wait_uninterruptible(&b->running.emptied);
	}
	b->duration_ns = env_mono_ns(env) - begin_ns;
}

static int measure(struct bench *b)
{
	uint64_t begin_ns;
	int err = b->read_percent ? sweep(b, true) : 0;

	if (err)
		return err;
	begin_ns = env_mono_ns(loop_env(b->s->loop));
	b->end_ns = begin_ns + b->duration_ns;
	for (uint64_t i = 0; i < b->clients; i++) {
		err = fiber_group_start(&b->running, loop_fibers(b->s->loop), client_main, b);
		if (err) {
			b->first_error = err;
			break;
		}
	}
	wait_for_clients(b, begin_ns);
	return b->first_error;
}

static int run(struct cli_session *s, void *ctx)
{
	struct bench *b = ctx;
	json_t *root;
	int err, err2, rc = CLI_OK;

	b->s = s;
	err = take_layout(b);
	if (err)
		return cli_store_error(s, "bench", err);
	root = json_object();
	b->value = mem_must_alloc((size_t)b->size + 1);
	b->reads.us10 = mem_must_alloc(sizeof(uint32_t) * SAMPLES_MAX);
	b->writes.us10 = mem_must_alloc(sizeof(uint32_t) * SAMPLES_MAX);
	err = measure(b);
	if (!err) {
		json_object_set_new(root, "clients", json_integer((json_int_t)b->clients));
		if (b->read_percent < 100)
			json_object_set_new(root, "writes", report(b, "writes", &b->writes));
		if (b->read_percent > 0)
			json_object_set_new(root, "reads", report(b, "reads", &b->reads));
		if (b->o.json)
			rc = json_print(json_incref(root), JSON_COMPACT | JSON_REAL_PRECISION(6));
	}
	json_decref(root);
	fiber_interrupt_clear(); /* the keys go in any case */
	err2 = sweep(b, false);
	kv_layout_release(&b->layout);
	mem_free(b->value);
	mem_free(b->reads.us10);
	mem_free(b->writes.us10);
	err = err ? err : err2;
	return err ? cli_store_error(s, "bench", err) : rc;
}

int cmd_bench(int argc, char **argv)
{
	struct bench b = {.clients = 1,
			  .size = 256,
			  .keys = 1000,
			  .duration_ns = 5 * NS_PER_S,
			  .keys_per_txn = 1,
			  .o.finishes = true};
	const struct cli_option options[] = {
		{"-c, --clients N", "concurrent clients (default 1)", .u64 = &b.clients,
		 .rule = {.min = 1, .max = 10000}},
		{"-s, --size SIZE", "size of a value (default 256)", .u64 = &b.size,
		 .rule = {PARSE_SIZE, 1, BLOCK_SIZE, .example = "4K"}},
		{"-r, --reads PERCENT", "share of reads (default 0)", .u64 = &b.read_percent,
		 .rule = {.max = 100}},
		{"-d, --duration TIME", "length of the measurement (default 5s)",
		 .u64 = &b.duration_ns, .rule = {PARSE_DURATION, 1, .example = "30s"}},
		{"-k, --keys N", "number of different keys (default 1000)", .u64 = &b.keys,
		 .rule = {.min = 1, .max = 1000000}},
		{"-T, --transaction N",
		 "keys that each write changes in one transaction, at\n"
		 "most 32 (default 1)",
		 .u64 = &b.keys_per_txn, .rule = {.min = 1, .max = TXN_GROUPS_MAX}},
		{0}};
	struct cli_line l = {help, options, .client = &b.o};
	int rc = cli_parse(&l, argc, argv) ? cli_run(&b.o, CLI_CLIENT, run, &b) : l.status;

	if (rc == CLI_OK)
		interrupt_answered(); /* it ended the measurement early, as --help says */
	return rc;
}
