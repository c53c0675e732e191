/* The blocks of an entry that go to cells (cell/README.md, "From an entry to a key"). */
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"
#include "cell/cell_set.h"
#include "kv/replica/replica_internal.h"
#include "txn/machine/tsm_pages.h"

#define BLOCKS_MIN 4u /* fewer are not worth a second sync, if a user waits for it */

struct blocks {
	const struct paxos_entry *entry;
	bool imports;
	uint32_t count;
	uint32_t offsets[CELL_SET_MAX];
	struct cell_origin origins[CELL_SET_MAX];
};

static void add_block(struct blocks *b, const uint8_t *bytes)
{
	CHECK(b->count < CELL_SET_MAX);
	b->offsets[b->count++] = (uint32_t)(bytes - b->entry->data);
}

static void add_import(void *ctx, struct slice stored)
{
	struct blocks *b = ctx;

	if (stored.len != ENGINE_HEAD_SIZE + CELL_SIZE)
		return;
	b->imports = true;
	add_block(b, stored.p + ENGINE_HEAD_SIZE);
}

static void add_blocks(void *ctx, uint64_t client, const struct txn_mut *muts, uint32_t count)
{
	struct blocks *b = ctx;

	(void)client;
	for (const struct txn_mut *m = muts; m < muts + count; m++) {
		if (m->kind != TXN_PUT || m->value.len != CELL_SIZE || !txn_key_is_block(m->key))
			continue;
		add_block(b, m->value.p);
		b->origins[b->count - 1] = cell_origin_of(m->key);
	}
}

static void release_entry(void *entry)
{
	paxos_entry_unref(entry);
}

static void end_offer(void *offer)
{
	cell_offer_free(offer);
}

static void offer(struct kv_replica *r, struct paxos_entry *e, struct cell_set *set)
{
	r->has_offered = true;
	paxos_entry_on_free(e, end_offer, cell_offer_new(set, e->data));
}

struct cell_set *kv__cells_take(struct kv_replica *r, struct paxos_entry *e)
{
	struct cell_set *set;
	struct blocks b;
	struct dec d;

	if (e->kind != PAXOS_COMMANDS || e->len <= CELL_SIZE || !r->io->take_cells)
		return NULL;
	b = (struct blocks){.entry = e};
	dec_init(&d, slice_of(e->data, e->len));
	while (!d.err && dec_rest(&d).len > 0) {
		struct slice command = dec_bytes(&d, COMMAND_SIZE_MAX);

		if (command.len <= CELL_SIZE)
			continue;
		tsm_command_imports(command, add_import, &b);
		if (e->len >= BLOCKS_MIN * CELL_SIZE)
			tsm_command_mutations(command, add_blocks, &b);
	}
	if (b.count < BLOCKS_MIN && !b.imports)
		return NULL;
	set = r->io->take_cells(r->io_ctx, &(struct cell_source){e->data, b.offsets, b.count,
								 release_entry, e, b.origins});
	if (set)
		offer(r, paxos_entry_ref(e), set);
	return set;
}

bool kv_replica_is_void(const struct kv_replica *r, const struct wal_record *rec)
{
	struct paxos_epoch e;

	return kv_apply_epoch(r->apply, &e) && paxos_ballot_epoch(rec->ballot) < e.number;
}

/* The core takes only the size and the head of an entry that is void, or that the engine has. */
int kv__cells_restore(struct kv_replica *r, const struct wal_record *rec, struct paxos_entry **out)
{
	bool is_needed = rec->slot > kv_apply_applied(r->apply);
	struct buf whole = BUF_INIT;
	int err = wal_record_join(rec, is_needed, &whole);

	if (err == ERR_IO && kv_replica_is_void(r, rec)) {
		is_needed = false;
		err = wal_record_join(rec, false, &whole);
	}
	if (!err)
		err = paxos_entry_decode(rec->ballot, rec->slot, buf_slice(&whole), out);
	buf_release(&whole);
	if (!err && is_needed) {
		kv__salvage_entry(r, *out);
		offer(r, *out, rec->cells);
	}
	if (err != ERR_IO)
		return err;
	r->unreadable_slot = u64_max(r->unreadable_slot, rec->slot);
	paxos_restore_promise(r->paxos, rec->ballot);
	*out = NULL;
	return 0;
}

/* ---- salvage ---- */

struct salvage {
	SLIST_ENTRY(salvage) link;
	paxos_ballot ballot;
	uint64_t slot, added;
	struct tsm_loss loss;
	struct paxos_entry *restored; /* until the start, which knows the end of the log */
	uint32_t count;
	uint32_t offsets[] __attribute__((counted_by(count)));
};

void kv_replica_salvage(struct kv_replica *r, const struct wal_record *rec, const uint32_t *offsets,
			uint32_t count, uint64_t added)
{
	struct salvage *s = mem_must_alloc(sizeof(*s) + count * sizeof(*offsets));

	CHECK(!r->started);
	*s = (struct salvage){
		.ballot = rec->ballot, .slot = rec->slot, .added = added, .count = count};
	s->loss = (struct tsm_loss){r->group, rec->slot + added};
	memcpy(s->offsets, offsets, count * sizeof(*offsets));
	SLIST_INSERT_HEAD(&r->salvages, s, link);
}

/* No job and no message has @e yet, so its bytes may change. */
static void lose_blocks(const struct salvage *s, struct paxos_entry *e)
{
	uint32_t done = 0;
	struct dec d;

	dec_init(&d, slice_of(e->data, e->len));
	while (done < s->count) {
		struct slice command = dec_bytes(&d, COMMAND_SIZE_MAX);
		size_t begin;

		CHECK(d.err == 0);
		begin = (size_t)(command.p - e->data);
		for (; done < s->count && s->offsets[done] < begin + command.len; done++)
			tsm_command_lose((uint8_t *)(uintptr_t)command.p, command.len,
					 s->offsets[done] - begin, s->loss);
	}
}

void kv__salvage_entry(struct kv_replica *r, struct paxos_entry *e)
{
	struct salvage *s;

	SLIST_FOREACH(s, &r->salvages, link) {
		if (s->slot != e->slot || s->ballot != e->ballot)
			continue;
		lose_blocks(s, e);
		if (!r->started && !s->restored)
			s->restored = paxos_entry_ref(e);
		return;
	}
}

void kv__salvage_start(struct kv_replica *r)
{
	struct salvage *s;

	SLIST_FOREACH(s, &r->salvages, link) {
		s->loss.last_slot = r->restored_slot + s->added;
		if (s->restored)
			lose_blocks(s, s->restored);
		paxos_entry_unref(s->restored);
		s->restored = NULL;
	}
}

void kv__salvage_release(struct kv_replica *r)
{
	struct salvage *s;

	while ((s = SLIST_FIRST(&r->salvages)) != NULL) {
		SLIST_REMOVE_HEAD(&r->salvages, link);
		paxos_entry_unref(s->restored);
		mem_free(s);
	}
}
