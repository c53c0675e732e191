#include "kv/engine/engine_blobs.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/env.h"
#include "base/err.h"
#include "base/mem.h"

#define MIB 1048576u

/* Shares of what lives. Emptying begins at the first and ends at the second; beside them there are
 * tables, and files that are about to go: together less than 1.3 times what lives. */
#define GARBAGE_MAX  5u	 /* a fifth */
#define GARBAGE_LEFT 10u /* a tenth */
#define GARBAGE_MIN  (4u * MIB)
#define ROOM_PART    8u /* of a short disk's free space: less garbage than that does not help */
#define PATIENCE_NS  (120 * NS_PER_S)

/* Bytes written for each one that is freed. A fifth of garbage, evenly spread, costs 5. */
#define COST_MAX	6u
#define COST_MAX_URGENT 12u

/* What is emptied in one go, if the tables are small: they are all written anew for it. */
#define PASS_BYTES  (64u * MIB)
#define PASS_TABLES 4u /* times as much as they have */

/* ---- what RocksDB says ---- */

/* The number behind @name, before @end. */
static bool number_behind(const char *at, const char *end, const char *name, uint64_t *out)
{
	const char *p = memmem(at, (size_t)(end - at), name, strlen(name));
	char *stop;

	if (!p)
		return false;
	p += strlen(name);
	*out = strtoull(p, &stop, 10);
	return stop != p;
}

/*  160:45832[0 .. 0]['00A1' seq:0, type:17 .. '00F9' seq:0, type:17] blob_file:85(0) */
static bool parse_table(const char *at, const char *end, struct blob_table *t)
{
	const char *key = memchr(at, '\'', (size_t)(end - at));
	const char *stop = key ? memchr(key + 1, '\'', (size_t)(end - key - 1)) : NULL;
	char *colon;

	t->number = strtoull(at, &colon, 10);
	if (!stop || *colon != ':')
		return false;
	t->bytes = strtoull(colon + 1, NULL, 10);
	t->key = slice_of((const uint8_t *)key + 1, (size_t)(stop - key - 1));
	return number_behind(stop, end, "] blob_file:", &t->oldest);
}

static bool parse_file(const char *at, const char *end, struct blob_file *f)
{
	f->tables = 0;
	return number_behind(at, end, "blob_file_number: ", &f->number) &&
	       number_behind(at, end, " total_blob_bytes: ", &f->bytes) &&
	       number_behind(at, end, " garbage_blob_bytes: ", &f->garbage) &&
	       f->garbage <= f->bytes;
}

static size_t lines_of(const char *text)
{
	size_t n = 1;

	for (const char *p = text; (p = strchr(p, '\n')) != NULL; p++)
		n++;
	return n;
}

static bool parse_line(struct blob_map *m, const char *at, const char *end)
{
	struct blob_file *f = &m->files[m->file_count];
	struct blob_table *t = &m->tables[m->table_count];

	if (at == end || *at == '-')
		return true;
	if (*at == 'b') {
		m->file_count++;
		return parse_file(at, end, f) && (m->file_count == 1 || f[-1].number < f->number);
	}
	if (!memmem(at, (size_t)(end - at), "blob_file", strlen("blob_file")))
		return *at == ' '; /* a table without blobs */
	m->table_count++;
	return parse_table(at, end, t);
}

/* Each table counts for the oldest file that it refers to. */
static bool link_tables(struct blob_map *m)
{
	for (size_t i = 0; i < m->table_count; i++) {
		size_t low = 0, high = m->file_count;

		while (low < high) {
			size_t mid = (low + high) / 2;

			if (m->files[mid].number < m->tables[i].oldest)
				low = mid + 1;
			else
				high = mid;
		}
		if (low == m->file_count || m->files[low].number != m->tables[i].oldest)
			return false;
		m->files[low].tables += m->tables[i].bytes;
	}
	return true;
}

int blob_map_parse(struct blob_map *m, const char *text)
{
	size_t lines = lines_of(text);
	const char *at = text, *end;
	bool ok = true;

	*m = (struct blob_map){0};
	m->files = mem_must_alloc(lines * sizeof(*m->files));
	m->tables = mem_must_alloc(lines * sizeof(*m->tables));
	for (; ok && *at; at = *end ? end + 1 : end) {
		end = strchrnul(at, '\n');
		ok = parse_line(m, at, end);
	}
	if (ok && link_tables(m))
		return 0;
	blob_map_release(m);
	return ERR_CORRUPT;
}

void blob_map_release(struct blob_map *m)
{
	mem_free(m->files);
	mem_free(m->tables);
	*m = (struct blob_map){0};
}

/* ---- when ---- */

bool blob_garbage_matters(uint64_t garbage, uint64_t room)
{
	return garbage >= GARBAGE_MIN && garbage >= room / ROOM_PART;
}

bool blob_watch_look(struct blob_watch *w, uint64_t total, uint64_t garbage, uint64_t room,
		     uint64_t now_ns)
{
	uint64_t lives = total - garbage;

	if (blob_garbage_matters(garbage, room))
		return true;
	if (garbage < GARBAGE_MIN || garbage <= lives / (w->busy ? GARBAGE_LEFT : GARBAGE_MAX)) {
		*w = (struct blob_watch){0};
		return false;
	}
	if (w->since_ns == 0)
		w->since_ns = now_ns;
	w->busy |= now_ns - w->since_ns >= PATIENCE_NS;
	return w->busy;
}

/* ---- which ---- */

struct heap { /* of the oldest files */
	uint64_t lives, garbage, tables;
};

static void heap_add(struct heap *h, const struct blob_file *f)
{
	h->lives += f->bytes - f->garbage;
	h->garbage += f->garbage;
	h->tables += f->tables;
}

static double cost(const struct heap *h) /* of a freed byte, in bytes written */
{
	return (double)(h->lives + h->tables) / ((double)h->garbage + 1);
}

/* The heap that frees the most for what it costs, among those up to the one that frees enough. */
static size_t cheapest(const struct blob_map *m, bool urgent, double *cost_out)
{
	struct heap all = {0}, h = {0};
	size_t best = 0;
	uint64_t enough;

	for (size_t i = 0; i < m->file_count; i++)
		heap_add(&all, &m->files[i]);
	enough = all.garbage;
	if (!urgent)
		enough -= all.lives / GARBAGE_LEFT < enough ? all.lives / GARBAGE_LEFT : enough;
	for (size_t i = 0; i < m->file_count && (i == 0 || h.garbage < enough); i++) {
		heap_add(&h, &m->files[i]);
		if (best == 0 || cost(&h) < *cost_out) {
			*cost_out = cost(&h);
			best = i + 1;
		}
	}
	return best;
}

static uint64_t largest_table(const struct blob_map *m)
{
	uint64_t most = 0;

	for (size_t i = 0; i < m->table_count; i++)
		most = m->tables[i].bytes > most ? m->tables[i].bytes : most;
	return most;
}

/* Files go only when they are empty: until then there is both, old and new. */
size_t blob_plan(const struct blob_map *m, uint64_t room, bool urgent)
{
	uint64_t table = largest_table(m);
	unsigned cost_max = urgent ? COST_MAX_URGENT : COST_MAX;
	double best_cost = 0;
	size_t best = cheapest(m, urgent, &best_cost), n;
	struct heap h = {0};
	uint64_t files = 0;

	if (best == 0 || best_cost > cost_max)
		return 0;
	for (n = 0; n < best; n++) {
		heap_add(&h, &m->files[n]);
		if (h.lives + table > room)
			break;
		if (n > 0 && h.lives > PASS_BYTES && h.lives > PASS_TABLES * h.tables)
			break;
		files += m->files[n].bytes;
	}
	return h.tables > cost_max * files ? 0 : n; /* little room, many small values */
}

/* Plans go on while the next files are worth their cost. They end at the most profitable heap. */
struct blob_yield blob_yield(const struct blob_map *m)
{
	struct blob_yield y = {0};
	struct heap h = {0};
	double most = 0;

	if (m->file_count == 0)
		return y;
	y.needs = m->files[0].bytes - m->files[0].garbage + largest_table(m);
	if (blob_plan(m, y.needs, true) == 0)
		return y;
	for (size_t i = 0; i < m->file_count; i++) {
		double profit;

		heap_add(&h, &m->files[i]);
		profit = (double)h.garbage * COST_MAX_URGENT - (double)(h.lives + h.tables);
		if (profit >= most) {
			most = profit;
			y.frees = h.garbage;
		}
	}
	return y;
}

const struct blob_table *blob_next_table(const struct blob_map *m, uint64_t below)
{
	for (size_t i = 0; i < m->table_count; i++)
		if (m->tables[i].oldest < below)
			return &m->tables[i];
	return NULL;
}
