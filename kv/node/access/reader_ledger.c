#include "kv/node/access/reader_ledger.h"

#include "base/check.h"
#include "base/mem.h"

static struct kv_ledger_line *find(const struct kv_ledger *l, uint64_t ino, uint64_t session)
{
	const uint64_t key[] = {ino, session};
	struct kv_ledger_line *line;

	HASH_FIND(hh, l->lines, key, sizeof(key), line);
	return line;
}

static uint32_t growth_of(const struct kv_ledger_line *line, uint32_t size)
{
	uint32_t has = line ? line->size : 0;

	return size > has ? size - has : 0;
}

bool kv_ledger_charge(struct kv_ledger *l, const struct kv_reader_terms *t, uint64_t session,
		      uint64_t now_ns)
{
	uint32_t sum = l->sum;

	for (uint32_t i = 0; i < t->count; i++)
		sum += growth_of(find(l, t->inodes[i], session), t->size);
	if (sum > KV_READER_ENTRIES_MAX)
		return false;
	for (uint32_t i = 0; i < t->count; i++) {
		struct kv_ledger_line *line = find(l, t->inodes[i], session);
		uint32_t growth = growth_of(line, t->size);

		if (!line) {
			line = mem_must_alloc(sizeof(*line));
			line->ino = t->inodes[i];
			line->session = session;
			HASH_ADD(hh, l->lines, ino, sizeof(line->ino) + sizeof(line->session),
				 line);
		}
		line->charged_ns = now_ns;
		line->size += growth;
		l->sum += growth;
	}
	return true;
}

bool kv_ledger_needs_audit(const struct kv_ledger *l)
{
	return l->sum > KV_READER_ENTRIES_MAX / 2;
}

static void drop(struct kv_ledger *l, struct kv_ledger_line *line)
{
	CHECK(l->sum >= line->size);
	l->sum -= line->size;
	HASH_DEL(l->lines, line);
	mem_free(line);
}

void kv_ledger_correct(struct kv_ledger *l, struct kv_ledger_line *line, uint32_t size,
		       uint64_t read_ns)
{
	if (read_ns < line->charged_ns + KV_READER_SETTLED_NS || size >= line->size)
		return;
	l->sum -= line->size - size;
	line->size = size;
	if (size == 0)
		drop(l, line);
}

void kv_ledger_release(struct kv_ledger *l)
{
	struct kv_ledger_line *line, *next;

	HASH_ITER(hh, l->lines, line, next)
		drop(l, line);
}
