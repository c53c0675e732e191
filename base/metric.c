#include "base/metric.h"

#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>

#include "base/check.h"
#include "base/env.h"

#define NUMBER_SIZE 32u

enum type { GAUGE, COUNTER, HISTOGRAM };

#define FAMILY(name, type, label, label2, help) {"paxfs_" #name, type, {label, label2}, help},
static const struct family {
	const char *name;
	enum type type;
	const char *labels[2], *help;
} families[METRICS] = {METRIC_LIST(FAMILY)};

/* ---- counting ---- */

const uint64_t metric_bounds_ns[METRIC_BUCKETS] = {
	25 * NS_PER_US,	 100 * NS_PER_US,  250 * NS_PER_US, 500 * NS_PER_US, NS_PER_MS,
	2500 * NS_PER_US, 5 * NS_PER_MS,   10 * NS_PER_MS,  25 * NS_PER_MS,  50 * NS_PER_MS,
	100 * NS_PER_MS, 250 * NS_PER_MS,  500 * NS_PER_MS, NS_PER_S,	     2500 * NS_PER_MS,
	10 * NS_PER_S,	 UINT64_MAX};

/* The same, in the spelling that OpenMetrics prescribes. */
static const char *const bounds[METRIC_BUCKETS] = {
	"2.5e-05", "0.0001", "0.00025", "0.0005", "0.001", "0.0025", "0.005", "0.01", "0.025",
	"0.05",	   "0.1",    "0.25",	"0.5",	  "1.0",   "2.5",    "10.0",  "+Inf"};

void metric_observe(struct metric_histogram *h, uint64_t ns)
{
	unsigned i = 0;

	while (ns > metric_bounds_ns[i])
		i++;
	h->counts[i]++;
	h->sum_ns += ns;
}

void metric_merge(struct metric_histogram *sum, const struct metric_histogram *h)
{
	for (unsigned i = 0; i < METRIC_BUCKETS; i++)
		sum->counts[i] += h->counts[i];
	sum->sum_ns += h->sum_ns;
}

uint64_t metric_count(const struct metric_histogram *h)
{
	uint64_t count = 0;

	for (unsigned i = 0; i < METRIC_BUCKETS; i++)
		count += h->counts[i];
	return count;
}

static _Atomic uint64_t damages[DAMAGES];

void metric_note_damage(enum metric_damage where)
{
	atomic_fetch_add(&damages[where], 1);
}

uint64_t metric_damages(enum metric_damage where)
{
	return atomic_load(&damages[where]);
}

/* ---- samples ---- */

static void add(struct buf *out, const char *text)
{
	buf_add(out, text, strlen(text));
}

static const char *suffix_of(enum metric id)
{
	return families[id].type == COUNTER ? "_total" : "";
}

/* Begins a line. For a histogram, @b is the bound of a bucket. */
static struct buf *begin(struct metrics *m, enum metric id, const char *suffix, const char *a,
			 const char *b)
{
	const struct family *f = &families[id];
	const char *names[] = {f->labels[0], f->type == HISTOGRAM && b ? "le" : f->labels[1]};
	const char *values[] = {a, b};
	struct buf *out = &m->lines[id];

	add(out, f->name);
	add(out, suffix);
	for (unsigned i = 0; i < 2; i++) {
		CHECK(!names[i] == !values[i]);
		if (!names[i] || !values[i])
			continue;
		add(out, i > 0 && a ? "\"," : "{");
		add(out, names[i]);
		add(out, "=\"");
		buf_add(out, values[i], strcspn(values[i], "\"\\\n"));
	}
	add(out, a || b ? "\"} " : " ");
	return out;
}

static void end_with_count(struct buf *out, uint64_t value)
{
	char text[NUMBER_SIZE];

	snprintf(text, sizeof(text), "%" PRIu64 "\n", value);
	add(out, text);
}

static void end_with_seconds(struct buf *out, double value)
{
	char text[NUMBER_SIZE];

	snprintf(text, sizeof(text), "%.15g\n", value);
	add(out, text);
}

void metrics_put(struct metrics *m, enum metric id, const char *a, const char *b, uint64_t value)
{
	end_with_count(begin(m, id, suffix_of(id), a, b), value);
}

void metrics_put_seconds(struct metrics *m, enum metric id, const char *a, double seconds)
{
	end_with_seconds(begin(m, id, suffix_of(id), a, NULL), seconds);
}

void metrics_put_histogram(struct metrics *m, enum metric id, const char *a,
			   const struct metric_histogram *h)
{
	uint64_t count = 0;

	CHECK(families[id].type == HISTOGRAM);
	for (unsigned i = 0; i < METRIC_BUCKETS; i++) {
		count += h->counts[i];
		end_with_count(begin(m, id, "_bucket", a, bounds[i]), count);
	}
	end_with_count(begin(m, id, "_count", a, NULL), count);
	end_with_seconds(begin(m, id, "_sum", a, NULL), metric_seconds(h->sum_ns));
}

static void add_lines(struct buf *out, const struct buf *lines)
{
	buf_add_slice(out, buf_slice(lines));
	out->failed |= lines->failed;
}

void metrics_put_all(struct metrics *m, const struct metrics *more)
{
	for (unsigned id = 0; id < METRICS; id++)
		add_lines(&m->lines[id], &more->lines[id]);
}

/* ---- the text ---- */

static void add_remark(struct buf *out, const char *kind, enum metric id, enum metrics_format format,
		       const char *text)
{
	add(out, kind);
	add(out, families[id].name);
	add(out, format == METRICS_OPEN ? "" : suffix_of(id));
	add(out, " ");
	add(out, text);
	add(out, "\n");
}

void metrics_print(const struct metrics *m, enum metrics_format format, struct buf *out)
{
	static const char *const types[] = {"gauge", "counter", "histogram"};

	for (enum metric id = 0; id < METRICS; id++) {
		if (m->lines[id].len > 0) {
			add_remark(out, "# HELP ", id, format, families[id].help);
			add_remark(out, "# TYPE ", id, format, types[families[id].type]);
		}
		add_lines(out, &m->lines[id]);
	}
	add(out, "# EOF\n");
}

void metrics_release(struct metrics *m)
{
	for (unsigned id = 0; id < METRICS; id++)
		buf_release(&m->lines[id]);
}
