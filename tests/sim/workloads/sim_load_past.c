/* A snapshot of the keys of sim_load.c. Its values enter the history as reads at its moment. */
#include "base/err.h"
#include "base/mem.h"
#include "tests/sim/workloads/sim_load.h"
#include "tests/sim/workloads/sim_load_keys.h"
#include "txn/txn.h"

#define FIRST_CLIENT 1000000u /* above those of the load */
#define KEYS_MAX     64u      /* of one kind */

static void note(uint64_t at_ns, struct history_op op, const struct history_result *res)
{
	op.client = FIRST_CLIENT + (uint32_t)sim_history.count;
	history_return(&sim_history, history_invoke(&sim_history, at_ns, &op), at_ns, HISTORY_OK, res);
}

static uint64_t number_of(const struct txn_value *v)
{
	return v->status ? HISTORY_ABSENT : le64_get(v->value.p);
}

static void note_lists(uint64_t at_ns, const struct txn_read_result *r, uint32_t count)
{
	struct history_mop mops[KEYS_MAX] = {{0}};

	for (uint32_t i = 0; i < count; i++) {
		size_t len = r[i].value.status ? 0 : r[i].value.value.len / 8;
		uint64_t *list = mem_must_alloc(len * 8 + 8);

		for (size_t k = 0; k < len; k++)
			list[k] = le64_get(r[i].value.value.p + 8 * k);
		mops[i] = (struct history_mop){.key = i, .list = list, .count = len};
	}
	if (count > 0)
		note(at_ns, (struct history_op){.kind = HISTORY_TXN, .mops = mops, .mop_count = count},
		     &(struct history_result){.mops = mops, .mop_count = count});
	for (uint32_t i = 0; i < count; i++)
		mem_free((void *)mops[i].list);
}

/* The first client opens accounts and counters, perhaps after the snapshot. */
static void note_balances(uint64_t at_ns, const struct txn_read_result *r, uint32_t count)
{
	uint64_t list[KEYS_MAX];

	for (uint32_t i = 0; i < count; i++)
		list[i] = number_of(&r[i].value);
	if (count > 1 && list[0] != HISTORY_ABSENT)
		note(at_ns, (struct history_op){.kind = HISTORY_BALANCES},
		     &(struct history_result){.list = list, .list_count = count});
}

static void note_members(uint64_t at_ns, const struct txn_read_result *r, uint64_t set)
{
	uint64_t *list = mem_must_alloc(r->item_count * sizeof(*list) + 8);

	for (uint32_t i = 0; i < r->item_count; i++)
		list[i] = be64_get(r->items[i].key.p + TXN_KEY_HEAD);
	if (!r->more)
		note(at_ns, (struct history_op){.kind = HISTORY_MEMBERS, .key = set},
		     &(struct history_result){.list = list, .list_count = r->item_count});
	mem_free(list);
}

static void note_all(const struct sim_load_config *cfg, const struct txn_read_result *r, uint64_t at_ns)
{
	for (uint32_t i = 0; i < cfg->registers; i++, r++)
		note(at_ns, (struct history_op){.kind = HISTORY_READ, .key = i},
		     &(struct history_result){.value = number_of(&r->value)});
	note_lists(at_ns, r, cfg->lists);
	r += cfg->lists;
	note_balances(at_ns, r, cfg->accounts);
	r += cfg->accounts;
	for (uint32_t i = 0; i < cfg->counters; i++, r++)
		if (r->value.status == 0)
			note(at_ns, (struct history_op){.kind = HISTORY_GET, .key = i},
			     &(struct history_result){.value = number_of(&r->value)});
	for (uint32_t i = 0; i < cfg->sets; i++)
		note_members(at_ns, r++, i);
}

int sim_load_read_past(const struct sim_load_config *cfg, struct txn_executor *x, uint64_t at_ns)
{
	const uint32_t counts[] = {[REGISTER] = cfg->registers,
				   [LIST] = cfg->lists,
				   [ACCOUNT] = cfg->accounts,
				   [COUNTER] = cfg->counters};
	uint8_t key[64], to[64];
	struct txn_result r;
	struct txn_mini m;
	int err;

	txn_mini_init(&m);
	txn_result_init(&r);
	for (enum what what = REGISTER; what <= COUNTER; what++)
		for (uint32_t i = 0; i < counts[what]; i++)
			txn_get(&m, key_of(what, i, 0, key));
	for (uint32_t i = 0; i < cfg->sets; i++)
		txn_scan(&m, key_of(SET, i, 0, key), key_of(SET, i, UINT64_MAX, to), TXN_SCAN_ITEMS_MAX);
	err = txn_exec(x, &m, &r);
	if (!err)
		note_all(cfg, r.reads, at_ns);
	txn_result_release(&r);
	txn_mini_release(&m);
	return err;
}
