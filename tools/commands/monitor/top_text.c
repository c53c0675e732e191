/* The tables of `paxfs top`. Names come last in a row, so that the figures fit any terminal. */
#include "observe/health/status_size.h"
#include "tools/output/screen.h"
#include "tools/commands/monitor/top.h"

#define RATES_HEAD   " CALLS/s    MEAN  READ/s WRITE/s"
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

/* These three return the columns that they have used. */
static int put_calls(FILE *to, const json_t *row)
{
	double mean = calls_number(row, "mean_seconds");
	char text[16];

	return fprintf(to, "%8.0f %7s", calls_number(row, "calls_per_second"),
		       mean > 0 ? top_duration(mean, text) : "-");
}

static int put_bytes(FILE *to, double bytes)
{
	char text[16] = "-";

	if (bytes >= 1)
		status_size(text, (uint64_t)(bytes < 1e18 ? bytes : 1e18));
	return fprintf(to, " %7s", text);
}

static int put_rates(FILE *to, const json_t *row)
{
	int used = put_calls(to, row);

	used += put_bytes(to, calls_number(row, "read_bytes_per_second"));
	return used + put_bytes(to, calls_number(row, "written_bytes_per_second"));
}

static int put_mount(FILE *to, const json_t *row)
{
	const json_t *caches = json_object_get(row, "caches");
	char age[16];
	int used;

	if (calls_flag(row, "silent"))
		used = fprintf(to, "  silent for %-19s",
			       top_duration(calls_number(row, "age_seconds"), age));
	else
		used = put_rates(to, row);
	used += fprintf(to, " %7.0f %5.0f", calls_number(row, "running"),
			calls_number(row, "slow_total"));
	return used +
	       put_bytes(to, calls_number(caches, "inode_bytes") + calls_number(caches, "lease_bytes"));
}

static int put_group(FILE *to, const json_t *row)
{
	char leader[24] = "none";
	int used = put_calls(to, row);

	if (calls_number(row, "leader") > 0)
		snprintf(leader, sizeof(leader), "node %.0f", calls_number(row, "leader"));
	return used + fprintf(to, " %7.0f %7.0f %7.0f %5.0f  %s", calls_number(row, "reads_per_second"),
			      calls_number(row, "writes_per_second"), calls_number(row, "running"),
			      calls_number(row, "group"), leader);
}

static int put_txns(FILE *to, const json_t *row)
{
	double mean = calls_number(row, "mean_commit_seconds");
	char text[16];
	int used = fprintf(to, "%5.0f %8.0f %9.0f %6.0f %7.0f %7s", calls_number(row, "open"),
			   calls_number(row, "commits"), calls_number(row, "conflicts"),
			   calls_number(row, "aborts"), calls_number(row, "unknown"),
			   mean > 0 ? top_duration(mean, text) : "-");

	used += put_bytes(to, calls_number(row, "staged_bytes"));
	return used + put_bytes(to, calls_number(row, "memory_bytes"));
}

static const struct table {
	const char *field, *head, *name;
	int (*put)(FILE *to, const json_t *row);
} tables[TOP_ALL] = {
	{"mounts", RATES_HEAD " RUNNING  SLOW  CACHES  MOUNT", "mount", put_mount},
	{"calls", RATES_HEAD "  CALL", "call", put_rates},
	{"directories", RATES_HEAD "  DIRECTORY", "path", put_rates},
	{"groups", " CALLS/s    MEAN   READS  WRITES RUNNING GROUP  LEADER", NULL, put_group},
	{"transactions", " TXNS  COMMITS CONFLICTS ABORTS UNKNOWN    MEAN  STAGED  MEMORY  MOUNT",
	 "mount", put_txns},
};

static void put_table(FILE *to, json_t *list, const struct table *t, size_t rows,
		      const struct top_view *v)
{
	struct msg head;

	if (t == &tables[TOP_TXNS])
		calls_sort(list, "commits", true);
	else
		calls_sort(list, t->name ? orders[v->order].field : orders[v->order].group_field, true);
	msg_set(&head, 0, "%s", t->head);
	if (rows < json_array_size(list))
		msg_add(&head, " (%zu of %zu)", rows, json_array_size(list));
	if (v->live)
		fprintf(to, "\033[7m%-*.*s\033[m\n", (int)v->columns, (int)v->columns, head.text);
	else
		fprintf(to, "%s\n", head.text);
	for (size_t i = 0; i < rows; i++) {
		const json_t *row = json_array_get(list, i);
		int room = (int)v->columns - t->put(to, row) - 2;

		if (t->name) {
			fputs("  ", to);
			screen_put(to, calls_text(row, t->name),
				   (unsigned)(room > NAME_COLUMNS ? room : NAME_COLUMNS));
		}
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
