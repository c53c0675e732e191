/* The tables of `paxfs top`. Names come last in a row, so that the figures fit any terminal. */
#include "base/mem.h"
#include "tools/output/screen.h"
#include "tools/commands/monitor/top.h"
#include "tools/output/table.h"

#define NAME_COLUMNS 12 /* at least */

static const struct {
	const char *name, *field, *group_field;
} orders[TOP_ORDERS] = {
	{"calls", "calls_per_second", "calls_per_second"},
	{"mean", "mean_seconds", "mean_seconds"},
	{"read", "read_bytes_per_second", "reads_per_second"},
	{"write", "written_bytes_per_second", "writes_per_second"},
};

const char *top_duration(double seconds, char out[16])
{
	if (seconds < 0.001)
		snprintf(out, 16, "%.0fus", seconds * 1e6);
	else if (seconds < 1)
		snprintf(out, 16, "%.*fms", seconds < 0.01, seconds * 1e3);
	else if (seconds < 120)
		snprintf(out, 16, "%.*fs", seconds < 10, seconds);
	else if (seconds < 7200)
		snprintf(out, 16, "%.0fmin", seconds / 60);
	else
		snprintf(out, 16, "%.0fh", seconds / 3600);
	return out;
}

static const char *mean_text(double seconds, char out[16])
{
	return seconds > 0 ? top_duration(seconds, out) : "-";
}

static const char *bytes_text(double bytes, char out[16])
{
	return bytes >= 1 ? table_size(out, (uint64_t)(bytes < 1e18 ? bytes : 1e18)) : "-";
}

#define COUNT(row, field) CELL("%.0f", calls_number(row, field))
#define MEAN(row, field)  mean_text(calls_number(row, field), (char[16]){0})
#define BYTES(row, field) bytes_text(calls_number(row, field), (char[16]){0})
#define CALLS(row)	  COUNT(row, "calls_per_second"), MEAN(row, "mean_seconds")
#define RATES(row)                                                                                 \
	CALLS(row), BYTES(row, "read_bytes_per_second"), BYTES(row, "written_bytes_per_second")

/* These print a row up to its name, and return the columns that they have used. */
static int put_rates(FILE *to, const struct table *t, const json_t *row)
{
	return table_start(to, t, CELLS(RATES(row), ""));
}

static int put_mount(FILE *to, const struct table *t, const json_t *row)
{
	static const struct table silent = TABLE(1, {"  STATE", -30}, {"RUNNING", 7}, {"SLOW", 5},
						 {"CACHES", 7}, {" MOUNT", 0});
	const json_t *caches = json_object_get(row, "caches");
	char age[16], size[16];
	const char *running = COUNT(row, "running"), *slow = COUNT(row, "slow_total");
	const char *cached = bytes_text(
		calls_number(caches, "inode_bytes") + calls_number(caches, "lease_bytes"), size);

	if (!calls_flag(row, "silent"))
		return table_start(to, t, CELLS(RATES(row), running, slow, cached, ""));
	top_duration(calls_number(row, "age_seconds"), age);
	return table_start(to, &silent,
			   CELLS(CELL("silent for %s", age), running, slow, cached, ""));
}

static int put_group(FILE *to, const struct table *t, const json_t *row)
{
	double leader = calls_number(row, "leader");

	return table_start(to, t,
			   CELLS(CALLS(row), COUNT(row, "reads_per_second"),
				 COUNT(row, "writes_per_second"), COUNT(row, "running"),
				 COUNT(row, "group"),
				 leader > 0 ? CELL("node %.0f", leader) : "none"));
}

static int put_txns(FILE *to, const struct table *t, const json_t *row)
{
	return table_start(to, t,
			   CELLS(COUNT(row, "open"), COUNT(row, "commits"), COUNT(row, "conflicts"),
				 COUNT(row, "aborts"), COUNT(row, "unknown"),
				 MEAN(row, "mean_commit_seconds"), BYTES(row, "staged_bytes"),
				 BYTES(row, "memory_bytes"), ""));
}

static const struct section {
	const char *field, *name;
	int (*put)(FILE *to, const struct table *t, const json_t *row);
	struct table table;
} tables[TOP_ALL] = {
	{"mounts", "mount", put_mount,
	 TABLE(1, {"CALLS/s", 8}, {"MEAN", 7}, {"READ/s", 7}, {"WRITE/s", 7}, {"RUNNING", 7},
	       {"SLOW", 5}, {"CACHES", 7}, {" MOUNT", 0})},
	{"calls", "call", put_rates,
	 TABLE(1, {"CALLS/s", 8}, {"MEAN", 7}, {"READ/s", 7}, {"WRITE/s", 7}, {" CALL", 0})},
	{"directories", "path", put_rates,
	 TABLE(1, {"CALLS/s", 8}, {"MEAN", 7}, {"READ/s", 7}, {"WRITE/s", 7}, {" DIRECTORY", 0})},
	{"groups", NULL, put_group,
	 TABLE(1, {"CALLS/s", 8}, {"MEAN", 7}, {"READS", 7}, {"WRITES", 7}, {"RUNNING", 7},
	       {"GROUP", 5}, {" LEADER", 0})},
	{"transactions", "mount", put_txns,
	 TABLE(1, {"TXNS", 5}, {"COMMITS", 8}, {"CONFLICTS", 9}, {"ABORTS", 6}, {"UNKNOWN", 7},
	       {"MEAN", 7}, {"STAGED", 7}, {"MEMORY", 7}, {" MOUNT", 0})},
};

static void put_table(FILE *to, json_t *list, const struct section *t, size_t rows,
		      const struct top_view *v)
{
	char *titles = table_line(&t->table, NULL);
	struct msg head;

	if (t == &tables[TOP_TXNS])
		calls_sort(list, "commits", true);
	else
		calls_sort(list, t->name ? orders[v->order].field : orders[v->order].group_field, true);
	msg_set(&head, 0, "%s", titles);
	mem_free(titles);
	if (rows < json_array_size(list))
		msg_add(&head, " (%zu of %zu)", rows, json_array_size(list));
	if (v->live)
		fprintf(to, "\033[7m%-*.*s\033[m\n", (int)v->columns, (int)v->columns, head.text);
	else
		fprintf(to, "%s\n", head.text);
	for (size_t i = 0; i < rows; i++) {
		const json_t *row = json_array_get(list, i);
		int room = (int)v->columns - t->put(to, &t->table, row);

		if (t->name)
			screen_put(to, calls_text(row, t->name),
				   (unsigned)(room > NAME_COLUMNS ? room : NAME_COLUMNS));
		fputc('\n', to);
	}
	fputc('\n', to);
}

void top_print_missing(FILE *to, const json_t *missing)
{
	const json_t *n;
	size_t i;

	json_array_foreach(missing, i, n)
		fprintf(to, "%s node %.0f (%s)", i ? "," : "no data from", calls_number(n, "node"),
			calls_text(n, "why"));
	if (json_array_size(missing))
		fputc('\n', to);
}

static bool is_shown(const json_t *picture, const struct top_view *v, enum top_table t)
{
	bool unused = t == TOP_TXNS && !json_array_size(json_object_get(picture, tables[t].field));

	return v->table == t || (v->table == TOP_ALL && !unused);
}

/* The tables take the screen's rows in turn. */
static void share_rows(const json_t *picture, const struct top_view *v, size_t rows[TOP_ALL])
{
	int left = (int)v->rows - 1, before;

	for (enum top_table t = 0; t < TOP_ALL; t++)
		left -= 2 * is_shown(picture, v, t);
	do {
		before = left;
		for (enum top_table t = 0; t < TOP_ALL && left > 0; t++) {
			size_t all = json_array_size(json_object_get(picture, tables[t].field));
			bool takes = is_shown(picture, v, t) && rows[t] < all;

			rows[t] += takes;
			left -= takes;
		}
	} while (left < before);
}

void top_print(FILE *to, json_t *picture, const struct top_view *v)
{
	const json_t *missing = json_object_get(picture, "missing");
	size_t rows[TOP_ALL] = {0};

	if (v->live)
		fprintf(to,
			"a all  m mounts  c calls  d dirs  g groups  t txns  s sort: %s  p %s  "
			"q quit\n%s",
			orders[v->order].name, v->paused ? "PAUSED" : "pause",
			json_array_size(missing) ? "" : "\n");
	top_print_missing(to, missing);
	share_rows(picture, v, rows);
	for (enum top_table t = 0; t < TOP_ALL; t++)
		if (is_shown(picture, v, t))
			put_table(to, json_object_get(picture, tables[t].field), &tables[t], rows[t], v);
}
