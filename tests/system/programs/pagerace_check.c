/* The checker of pagerace: which sizes and bytes may a look at a file return? */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/random.h"
#include "tests/system/programs/pagerace.h"

#define TEXT_MAX 256u

/* A word has 7 bits in each byte, and the top bit set: nobody writes a zero byte. Four bytes hold
 * the version, two the place, two a hash of both and of the file. The place is the word's offset;
 * in the log, its offset among one record of each writer. */
static uint64_t word_make(const struct race *race, enum kind kind, uint32_t place, uint32_t version)
{
	uint64_t state = ((uint64_t)place << 32 | version) ^ (uint64_t)(race->round * KINDS + kind)
								     << 56;
	uint64_t bits =
		version | (uint64_t)(place / WORD % BIT(14)) << 28 | splitmix64(&state) << 42;
	uint64_t word = 0;

	for (uint32_t i = 0; i < WORD; i++)
		word |= (0x80 | (bits >> 7 * i & 0x7f)) << 8 * i;
	return word;
}

static uint32_t word_field(uint64_t word, uint32_t first, uint32_t bytes)
{
	uint32_t field = 0;

	for (uint32_t i = 0; i < bytes; i++)
		field |= (uint32_t)(word >> 8 * (first + i) & 0x7f) << 7 * i;
	return field;
}

void words_make(const struct race *race, enum kind kind, uint32_t place, uint32_t version,
		uint64_t *words, uint32_t length)
{
	for (uint32_t i = 0; i < length / WORD; i++)
		words[i] = word_make(race, kind, place + i * WORD, version);
}

/* A bit for each byte that is the same. A copy that races with a write may tear at any byte. */
static uint32_t same_bytes(uint64_t a, uint64_t b)
{
	uint32_t same = 0;

	for (uint32_t i = 0; i < WORD; i++)
		same |= (uint32_t)(((a ^ b) >> 8 * i & 0xff) == 0) << i;
	return same;
}
#define ALL_BYTES 0xffu

void call_print(const struct race *race, uint32_t number, const char *verdict, const char *text)
{
	const struct call *c = &race->calls[number];
	char through[TEXT_MAX] = "";

	if (c->mode < MODES)
		snprintf(through, sizeof(through), " (%s %s)", c->fresh ? "fresh" : "long-lived",
			 mode_names[c->mode]);
	printf("%s: seed %llu mix %s round %u process %u mount %u: %s%s of %s/pagerace.%d/%s, "
	       "%u bytes at %u: %s\n",
	       verdict, (unsigned long long)race->seed, race->mix->name, race->round, number,
	       c->mount + 1, c->name, through, race->dirs[c->mount], race->id,
	       c->kind < KINDS ? kind_names[c->kind] : "", c->length, c->offset, text);
	fflush(stdout);
}

void violation(struct racer *r, const char *format, ...)
{
	uint64_t count = ++r->race->violations;
	char text[3 * TEXT_MAX];
	va_list args;

	if (count >= r->race->violations_max)
		r->race->model.over = true;
	if (count > r->race->violations_max)
		return;
	va_start(args, format);
	vsnprintf(text, sizeof(text), format, args);
	va_end(args);
	call_print(r->race, r->number, "VIOLATION", text);
}

uint32_t model_size(const struct model *m, enum kind kind, uint32_t clock)
{
	if (kind == KIND_CELLS)
		return CELLS * CELL;
	return kind == KIND_CUT ? m->states[clock % STATES].size : clock * RECORD;
}

void clock_raise(_Atomic uint32_t *clock, uint32_t version)
{
	uint32_t old = *clock;

	while (old < version && !atomic_compare_exchange_weak(clock, &old, version))
		continue;
}

void view_begin(struct racer *r, struct view *v)
{
	const struct model *m = &r->race->model;

	v->begun_ns = race_now_ns();
	v->extensions_acked = m->growth[v->kind].extensions_acked;
	v->clock_certain = m->growth[v->kind].certain[r->cache];
	v->clock_min = m->growth[v->kind].visible[r->cache];
	if (v->kind != KIND_CELLS)
		return;
	for (uint32_t c = v->offset / CELL; c < CELLS && c * CELL < v->offset + v->length; c++) {
		v->certain[c] = m->cells[c].certain[r->cache];
		v->oldest[c] = m->cells[c].visible[r->cache];
	}
}

static void view_end(struct racer *r, struct view *v)
{
	const struct model *m = &r->race->model;

	v->clock_max = m->growth[v->kind].begun;
	v->extended = m->growth[v->kind].extensions_begun != v->extensions_acked;
	v->size_min = v->size_max = model_size(m, v->kind, v->clock_min);
	v->shrunk = false;
	for (uint32_t clock = v->clock_min + 1; clock <= v->clock_max; clock++) {
		uint32_t size = model_size(m, v->kind, clock);

		v->shrunk |= v->kind == KIND_CUT && m->states[clock % STATES].shrunk;
		v->size_min = size < v->size_min ? size : v->size_min;
		v->size_max = size > v->size_max ? size : v->size_max;
	}
}

/* A look that took as long as a whole ring of states cannot be judged. */
static bool judged(const struct racer *r, const struct view *v)
{
	if (r->race->mix->end_only && r->number < RACERS_MAX)
		return false;
	return v->kind != KIND_CUT ||
	       r->race->model.growth[KIND_CUT].begun - v->clock_min < STATES - 1;
}

/* Afterwards, the pages of this mount show all that was visible before. */
uint32_t view_size(struct racer *r, enum kind kind)
{
	static struct view v = {.length = CELLS * CELL};
	struct model *m = &r->race->model;
	uint32_t size;

	v.kind = kind;
	view_begin(r, &v);
	size = io_size(r, kind);
	view_end(r, &v);
	if ((size < v.size_min || size > v.size_max || size % WORD) && judged(r, &v))
		violation(r, "saw size %u; allowed: %u to %u", size, v.size_min, v.size_max);
	clock_raise(&m->growth[kind].certain[r->cache], v.clock_min);
	for (uint32_t c = 0; kind == KIND_CELLS && c < CELLS; c++)
		clock_raise(&m->cells[c].certain[r->cache], v.oldest[c]);
	return size;
}

static bool cells_allow(struct racer *r, const struct view *v, uint32_t at, uint64_t word,
			char *text)
{
	uint32_t version = word_field(word, 0, 4), same = 0;
	uint32_t oldest = v->oldest[at / CELL], newest = r->race->model.cells[at / CELL].begun;

	if (version >= oldest && version <= newest &&
	    word == word_make(r->race, v->kind, at, version))
		return true;
	for (version = oldest; version <= newest && same != ALL_BYTES; version++)
		same |= same_bytes(word, word_make(r->race, v->kind, at, version));
	snprintf(text, TEXT_MAX, "versions %u to %u of cell %u", oldest, newest, at / CELL);
	return same == ALL_BYTES;
}

static bool cut_allows(struct racer *r, const struct view *v, uint32_t at, uint64_t word,
		       char *text)
{
	uint32_t same = 0, first = 0, version = 0;

	for (uint32_t clock = v->clock_min; clock <= v->clock_max; clock++) {
		const struct state *s = &r->race->model.states[clock % STATES];

		version = at < s->size ? s->versions[at / CELL] : 0;
		first = clock == v->clock_min ? version : first;
		/* Beyond the end, zeros show in mappings, and to reads that race with the cut. */
		if (at < s->size || v->shrunk || v->op == OP_LOAD)
			same |= same_bytes(word,
					   version ? word_make(r->race, v->kind, at, version) : 0);
		if (same == ALL_BYTES)
			return true;
	}
	snprintf(text, TEXT_MAX,
		 "states %u to %u, with version %u at first and %u at last (0: zeros)",
		 v->clock_min, v->clock_max, first, version);
	return false;
}

/* Nobody knows where an append lands. The first reader of a record decides; all others must agree.
 */
static bool log_allows(struct racer *r, const struct view *v, uint32_t at, uint64_t word,
		       char *text)
{
	struct model *m = &r->race->model;
	uint32_t version = word_field(word, 0, 4), writer = word_field(word, 4, 2) * WORD / RECORD;
	uint32_t record = version * RACERS_MAX + writer, known = 0;

	if (writer >= RACERS_MAX || !version || version > m->appends[writer] ||
	    word != word_make(r->race, v->kind, writer * RECORD + at % RECORD, version)) {
		snprintf(text, TEXT_MAX, "byte %u of a record that was appended", at % RECORD);
		return false;
	}
	if (atomic_compare_exchange_strong(&m->records[at / RECORD], &known, record) ||
	    known == record)
		return true;
	snprintf(text, TEXT_MAX, "record %u of process %u, which was seen there before",
		 known / RACERS_MAX, known % RACERS_MAX);
	return false;
}

static bool allows(struct racer *r, const struct view *v, uint32_t at, uint64_t word, char *text)
{
	if (v->op == OP_LOAD && at >= v->size_min && !word) /* a page's padding */
		return true;
	if (at >= v->size_max) {
		snprintf(text, TEXT_MAX, "nothing beyond the end");
		return false;
	}
	if (v->kind == KIND_CELLS)
		return cells_allow(r, v, at, word, text);
	if (v->kind == KIND_CUT)
		return cut_allows(r, v, at, word, text);
	if (v->kind == KIND_LOG)
		return log_allows(r, v, at, word, text);
	if (word == word_make(r->race, v->kind, at, 1))
		return true;
	snprintf(text, TEXT_MAX, "version 1");
	return false;
}

/* The kernel does not change size and pages in one step. So sendfile and splice may find zeros in
 * place of bytes that a write is adding to the file. */
static bool excused(struct racer *r, const struct view *v, uint32_t at)
{
	if (r->race->strict || v->op == OP_READ || !v->extended || at < v->size_min)
		return false;
	r->race->excused++;
	return true;
}

static void describe(const struct racer *r, enum kind kind, uint32_t at, uint64_t word, char *text)
{
	uint32_t version = word_field(word, 0, 4), place = word_field(word, 4, 2) * WORD;

	if (!word)
		snprintf(text, TEXT_MAX, "zeros");
	else if (kind != KIND_LOG && word == word_make(r->race, kind, at, version))
		snprintf(text, TEXT_MAX, "version %u", version);
	else if (word != word_make(r->race, kind, place, version))
		snprintf(text, TEXT_MAX, "the torn or foreign word %016llx (about version %u)",
			 (unsigned long long)word, version);
	else if (kind == KIND_LOG)
		snprintf(text, TEXT_MAX, "byte %u of record %u of process %u", place % RECORD,
			 version, place / RECORD);
	else
		snprintf(text, TEXT_MAX, "version %u of offset %u", version, place);
}

static uint32_t count_at(const struct view *v, uint32_t size)
{
	return size <= v->offset ? 0 : size - v->offset < v->length ? size - v->offset : v->length;
}

static bool fits(struct racer *r, struct view *v, char why[3 * TEXT_MAX])
{
	char seen[TEXT_MAX], allowed[TEXT_MAX];
	uint32_t least;

	view_end(r, v);
	for (uint32_t i = 0; i < v->got / WORD; i++) {
		uint32_t at = v->offset + i * WORD;

		if (allows(r, v, at, v->words[i], allowed))
			continue;
		if (!judged(r, v) || (same_bytes(v->words[i], 0) && excused(r, v, at)))
			return true;
		describe(r, v->kind, at, v->words[i], seen);
		snprintf(why, 3 * TEXT_MAX, "saw %s at %u; allowed: %s; size %u to %u", seen, at,
			 allowed, v->size_min, v->size_max);
		return false;
	}
	least = count_at(v, v->size_min);
	snprintf(why, 3 * TEXT_MAX, "saw %s after %u bytes; allowed: at least %u; size %u to %u",
		 v->op == OP_LOAD ? "SIGBUS" : "the end", v->got, least, v->size_min, v->size_max);
	return (v->got >= least && v->got % WORD == 0) || !judged(r, v);
}

void stall_note(struct model *m)
{
	uint64_t old_ns = m->stall.ended_ns, now_ns = race_now_ns();

	for (uint32_t c = 0; c < CELLS; c++)
		clock_raise(&m->stall.cells[c], m->cells[c].begun);
	for (uint32_t kind = 0; kind < KINDS; kind++)
		clock_raise(&m->stall.growth[kind], m->growth[kind].begun);
	while (old_ns < now_ns &&
	       !atomic_compare_exchange_weak(&m->stall.ended_ns, &old_ns, now_ns))
		continue;
}

/* The bound for pages that show what is certain, and all that was visible of a stall's changes. */
static uint32_t bound_at_stall(uint32_t certain, uint32_t visible, uint32_t begun)
{
	uint32_t bound = begun < visible ? begun : visible;

	return bound > certain ? bound : certain;
}

/* Whether @seen, which shows all that is certain, misses a change that began before a stall ended.
 */
static bool misses_stalled_change(struct racer *r, const struct view *seen)
{
	const struct stall *s = &r->race->model.stall;
	static struct view v;
	char why[3 * TEXT_MAX];

	v = *seen;
	v.clock_min = bound_at_stall(v.clock_certain, v.clock_min, s->growth[v.kind]);
	for (uint32_t c = 0; c < CELLS; c++)
		v.oldest[c] = bound_at_stall(v.certain[c], v.oldest[c], s->cells[c]);
	return !fits(r, &v, why);
}

static bool misses_certain_change(struct racer *r, const struct view *seen)
{
	static struct view v;
	char why[3 * TEXT_MAX];

	v = *seen;
	v.clock_min = v.clock_certain;
	memcpy(v.oldest, v.certain, sizeof(v.oldest));
	return !fits(r, &v, why);
}

/* Whether a stall overlaps the look, or ended just before it. A write that has waited in vain for
 * a mount leaves that mount behind: later writes do not wait until the mount watches again. */
static bool meets_stall(struct racer *r, const struct view *v)
{
	const struct race *race = r->race;
	uint64_t looked_ns = race_now_ns(), ended_ns;

	for (uint32_t i = 0; i < RACERS_MAX; i++) { /* calls under way may yet become stalls */
		uint64_t since_ns = race->calls[i].since_ns;

		while (since_ns && since_ns <= looked_ns && race->calls[i].since_ns == since_ns) {
			if (race_now_ns() - since_ns >= STALL_NS)
				return true;
			usleep(1000);
		}
	}
	ended_ns = race->model.stall.ended_ns;
	return ended_ns && ended_ns + REJOIN_NS >= v->begun_ns;
}

/* Loads, sendfile and splice do not ask the mount. They may miss another mount's write for a moment
 * if this mount writes the file too, if a mount stalls, or if a leader changes. They never miss
 * what a stat or a lock has made certain. */
static bool lags(struct racer *r, const struct view *v)
{
	struct call call = *r->call;
	bool shared = false, may;

	for (uint32_t i = 0; i < r->race->mounts; i++)
		shared |= r->race->cache_of[i] != r->cache;
	if (!shared || v->op == OP_READ || r->race->strict || misses_certain_change(r, v))
		return false;
	may = misses_stalled_change(r, v);
	(void)view_size(r, v->kind); /* a mount that stalls shows now */
	*r->call = call;
	may = may || r->race->faults || r->race->model.written_on[v->kind][r->cache] ||
	      meets_stall(r, v);
	r->race->lagged += may;
	return may;
}

void view_check(struct racer *r, struct view *v)
{
	char why[3 * TEXT_MAX];

	if (!fits(r, v, why) && !lags(r, v))
		violation(r, "%s", why);
}

/* After the whole log was read. With its size, this shows that each append is there exactly once.
 */
void check_log_order(struct racer *r)
{
	const struct model *m = &r->race->model;
	uint32_t last[RACERS_MAX] = {0};

	for (uint32_t i = 0; i < m->growth[KIND_LOG].acked && m->records[i]; i++) {
		uint32_t writer = m->records[i] % RACERS_MAX, version = m->records[i] / RACERS_MAX;

		if (version != ++last[writer]) {
			violation(r, "saw record %u of process %u at %u; allowed: its record %u",
				  version, writer, i * RECORD, last[writer]);
			return;
		}
	}
}
