/* The steps of a pagerace process. Each change is noted as begun before its call, and as visible or
 * acknowledged after it. */
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "tests/system/programs/pagerace.h"

/* Cell n belongs to process n % STRIDE. Of the rest, flock guards one half and fcntl the other. */
#define STRIDE	(RACERS_MAX + 2u)
#define GUARDED 3u /* cells of each kind of lock that are in use: few, so that processes meet */

static const uint32_t ops_of[KINDS] = {
	[KIND_CELLS] = READS | BIT(OP_STAT) | PUTS | BIT(OP_MSYNC) | LOCKS,
	[KIND_LOG] = READS | BIT(OP_STAT) | BIT(OP_APPEND),
	[KIND_TAIL] = READS | BIT(OP_STAT) | BIT(OP_WRITE),
	[KIND_CUT] = READS | BIT(OP_STAT) | PUTS | BIT(OP_TRUNCATE),
};

static void look(struct racer *r, enum kind kind, enum op op, uint32_t offset, uint32_t length)
{
	static struct view v;

	v.kind = kind;
	v.op = op;
	v.offset = offset;
	v.length = length;
	io_read(r, &v);
	view_check(r, &v);
}

/* Files that grow are read mostly at their end. */
static void look_somewhere(struct racer *r, enum kind kind, enum op op)
{
	const struct model *m = &r->race->model;
	uint32_t length = WORD * (1 + racer_draw(r, racer_draw(r, 2) ? 64 : READ_MAX / WORD));
	uint32_t size = model_size(m, kind, m->growth[kind].acked), back;

	if (kind == KIND_CELLS || kind == KIND_CUT) {
		size = CELLS * CELL;
	} else if (r->role.ops & BIT(OP_STAT) && racer_draw(r, 2)) {
		uint32_t seen = view_size(r, kind) / WORD * WORD;

		size = seen < RECORDS * RECORD ? seen : size;
	}
	back = WORD * racer_draw(r, size / WORD + 1);
	if (kind != KIND_CELLS && kind != KIND_CUT && racer_draw(r, 8))
		back %= racer_draw(r, 2) ? 2 * RECORD : 2 * PAGE;
	if (op == OP_LOAD && length > back)
		length = back;
	if (length)
		look(r, kind, op, size - back, length);
}

static void look_back(struct racer *r, enum kind kind, uint32_t offset, uint32_t length)
{
	if (r->role.ops & READS && racer_draw(r, 2))
		look(r, kind, racer_pick(r, r->role.ops & READS), offset, length);
}

static void publish(struct racer *r, uint32_t cell, uint32_t version)
{
	for (uint32_t i = 0; i < MOUNTS_MAX; i++)
		clock_raise(&r->race->model.cells[cell].visible[i], version);
}

static void publish_stores(struct racer *r)
{
	for (uint32_t cell = 0; cell < CELLS; cell++)
		publish(r, cell, r->unsynced[cell]);
}

static void put_cell(struct racer *r, enum op op, uint32_t cell)
{
	struct cell *c = &r->race->model.cells[cell];
	uint32_t version = ++c->begun;
	uint64_t words[CELL / WORD];

	words_make(r->race, KIND_CELLS, cell * CELL, version, words, CELL);
	r->race->model.written_on[KIND_CELLS][r->cache] = true;
	io_put(r, KIND_CELLS, op, cell * CELL, words, CELL);
	clock_raise(&c->certain[r->cache], version);
	if (op == OP_WRITE && !r->race->cache_close) {
		publish(r, cell, version);
	} else {
		clock_raise(&c->visible[r->cache], version);
		r->unsynced[cell] = version;
	}
}

static void put_own_cell(struct racer *r, enum op op)
{
	uint32_t cell = racer_draw(r, CELLS / STRIDE) * STRIDE + r->number;

	for (uint32_t n = op == OP_STORE && !racer_draw(r, 4) ? 20 : 1; n; n--)
		put_cell(r, op, cell);
	look_back(r, KIND_CELLS, cell * CELL, CELL);
	if (r->race->cache_close && op == OP_WRITE && !racer_draw(r, 4)) {
		io_flush(r, KIND_CELLS);
		publish(r, cell, r->unsynced[cell]);
	}
}

static void sync_stores(struct racer *r)
{
	io_msync(r, KIND_CELLS);
	publish_stores(r);
}

/* A counter under a lock: its holder must find the last version, and writes the next. */
static void count(struct racer *r, enum op op)
{
	uint32_t ops = r->role.ops, other;
	uint32_t cell = racer_draw(r, GUARDED) * 10 * STRIDE + RACERS_MAX + (op == OP_FCNTL);
	int command = op == OP_FLOCK ? 0 : racer_draw(r, 2) ? F_SETLKW : F_OFD_SETLKW;
	struct cell *c = &r->race->model.cells[cell];
	int fd = io_handle(r, KIND_CELLS, op)->fd;
	bool by_close = r->call->fresh && racer_draw(r, 2);

	io_lock(r, fd, command, F_WRLCK, cell);
	other = atomic_exchange(&c->holder, r->number + 1);
	if (other)
		violation(r, "got the lock that process %u holds", other - 1);
	clock_raise(&c->visible[r->cache], c->begun);
	clock_raise(&c->certain[r->cache], c->begun);
	if (ops & READS)
		look(r, KIND_CELLS, racer_pick(r, ops & READS), cell * CELL, CELL);
	if (ops & PUTS)
		put_cell(r, racer_pick(r, ops & PUTS), cell);
	if (ops & BIT(OP_MSYNC) && (r->race->mix->locked || racer_draw(r, 2)))
		sync_stores(r);
	c->holder = 0;
	if (by_close) { /* the lock may outlive close by a moment: only its next holder knows more
			 */
		io_close(r, r->fresh);
	} else {
		io_lock(r, fd, command, F_UNLCK, cell);
		publish_stores(r);
	}
}

static void publish_growth(struct growth *g, uint32_t clock)
{
	for (uint32_t i = 0; i < MOUNTS_MAX; i++)
		clock_raise(&g->visible[i], clock);
}

static void append(struct racer *r)
{
	struct model *m = &r->race->model;
	struct growth *g = &m->growth[KIND_LOG];
	uint64_t words[RECORD / WORD];

	if (g->begun >= RECORDS)
		return;
	words_make(r->race, KIND_LOG, r->number * RECORD, ++m->appends[r->number], words, RECORD);
	g->extensions_begun++;
	g->begun++;
	m->written_on[KIND_LOG][r->cache] = true;
	io_put(r, KIND_LOG, OP_APPEND, 0, words, RECORD);
	publish_growth(g, ++g->acked);
	g->extensions_acked++;
}

static void extend(struct racer *r, struct growth *g)
{
	uint32_t offset = g->acked * RECORD;
	uint64_t words[RECORD / WORD];

	if (g->begun >= RECORDS)
		return;
	words_make(r->race, KIND_TAIL, offset, 1, words, RECORD);
	g->extensions_begun++;
	g->begun++;
	io_put(r, KIND_TAIL, OP_WRITE, offset, words, RECORD);
	g->acked++;
}

/* Truncates to @first cells, or puts @cells there. The change's number is their version. */
static void change(struct racer *r, struct growth *g, enum op op, uint32_t first, uint32_t cells)
{
	static uint64_t words[CELLS * CELL / WORD];
	uint32_t clock = g->acked + 1, end = (first + cells) * CELL;
	const struct state *old = &r->race->model.states[(clock - 1) % STATES];
	struct state *s = &r->race->model.states[clock % STATES];
	bool extends = end > old->size;

	*s = *old;
	s->shrunk = op == OP_TRUNCATE && end < old->size;
	s->size = s->shrunk || extends ? end : old->size;
	for (uint32_t c = first; c < (op == OP_TRUNCATE ? CELLS : first + cells); c++)
		s->versions[c] = op == OP_TRUNCATE ? 0 : clock;
	words_make(r->race, KIND_CUT, first * CELL, clock, words, cells * CELL);
	g->extensions_begun += extends;
	g->begun++;
	if (op == OP_TRUNCATE)
		io_truncate(r, end);
	else
		io_put(r, KIND_CUT, op, first * CELL, words, cells * CELL);
	if (op == OP_STORE)
		io_msync(r, KIND_CUT);
	g->acked++;
}

static void change_somewhere(struct racer *r, struct growth *g, enum op op)
{
	uint32_t size = model_size(&r->race->model, KIND_CUT, g->acked) / CELL;
	uint32_t limit = op == OP_STORE ? size : CELLS;
	uint32_t first = op == OP_WRITE && racer_draw(r, 2) ? size : racer_draw(r, size + 1);

	if (op == OP_TRUNCATE)
		change(r, g, op, racer_draw(r, 8) ? racer_draw(r, CELLS + 1) : 0, 0);
	else if (first < limit && (op != OP_STORE || view_size(r, KIND_CUT) == size * CELL))
		change(r, g, op, first,
		       1 + racer_draw(r, limit - first) / (racer_draw(r, 2) ? 1 : 16));
}

/* With cache=close, a turn has several changes, which only its own mount must see before it ends.
 */
static bool change_more(struct racer *r, enum kind kind, enum op *op)
{
	uint32_t ops = r->role.ops & ops_of[kind];

	if (ops & READS && racer_draw(r, 2))
		look_somewhere(r, kind, racer_pick(r, ops & READS));
	if (racer_draw(r, 3)) {
		*op = racer_pick(r, BIT(*op) | (ops & (BIT(OP_WRITE) | BIT(OP_TRUNCATE))));
		return true;
	}
	io_flush(r, kind);
	return false;
}

/* The turn passes through shared memory, so that the file system learns nothing from it. */
static void take_turn(struct racer *r, enum kind kind, enum op op)
{
	struct growth *g = &r->race->model.growth[kind];

	if ((g->last == r->number && racer_draw(r, 4)) || atomic_exchange(&g->taken, true)) {
		usleep(50);
		return;
	}
	do {
		if (kind == KIND_TAIL)
			extend(r, g);
		else
			change_somewhere(r, g, op);
		clock_raise(&g->visible[r->cache], g->acked);
	} while (r->race->cache_close && change_more(r, kind, &op));
	publish_growth(g, g->acked);
	g->extensions_acked = g->extensions_begun;
	g->last = r->number;
	g->taken = false;
}

static void step(struct racer *r, enum kind kind, enum op op)
{
	if (BIT(op) & READS)
		look_somewhere(r, kind, op);
	else if (BIT(op) & LOCKS)
		count(r, op);
	else if (op == OP_STAT)
		view_size(r, kind);
	else if (op == OP_MSYNC)
		sync_stores(r);
	else if (op == OP_APPEND)
		append(r);
	else if (kind == KIND_CELLS)
		put_own_cell(r, op);
	else
		take_turn(r, kind, op);
}

void racer_run(struct racer *r)
{
	const struct mix *mix = r->race->mix;

	io_begin(r, "pipe and memfd_create", 0, 0);
	r->sink = (int)io_end(r, pipe(r->pipe) ? -1 : memfd_create("sink", 0));
	if (r->race->plant == PLANT_STALE_PAGE)
		io_stall(r);
	while (!r->race->model.over) {
		enum kind kind = racer_pick(r, mix->kinds);
		uint32_t ops = r->role.ops & (mix->locked ? LOCKS : ops_of[kind]);

		if (kind == KIND_CUT && r->race->without & BIT(OP_MSYNC))
			ops &= ~BIT(OP_STORE);
		if (ops)
			step(r, kind, racer_pick(r, ops));
		io_close(r, r->fresh);
		if (r->role.fresh_percent && !racer_draw(r, 500))
			io_close(r, r->kept);
		if (!ops || racer_draw(r, 2))
			usleep(racer_draw(r, r->role.pause_us + 1));
	}
	io_close(r, r->kept); /* without msync: the stores must arrive all the same */
}
