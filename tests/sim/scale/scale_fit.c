/* Finds the cost of each event from measured CPU times: least squares of the relative errors, with
 * no cost below zero. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/err.h"
#include "tests/sim/scale/scale.h"

#define COLUMNS		  17u
#define FOREIGN_CORES_MAX 0.2 /* other programs have disturbed a row with more */
#define MANY_CALLERS	  256u
#define FITTED_GROUPS	  4u
#define SWEEPS		  20000u
#define WORLD_DELAYS_US	  45.0 /* that the simulator's own wake-ups and turns add to a lone put */

static bool parse_row(char *line, struct scale_row *out)
{
	double v[COLUMNS];
	uint32_t n = 0;
	char *rest;

	for (char *word = strtok_r(line, " \n", &rest); word && n < COLUMNS;
	     word = strtok_r(NULL, " \n", &rest))
		v[n++] = strcmp(word, "get") == 0 ? 1 : strtod(word, NULL);
	if (n < COLUMNS || (v[0] != 1 && v[0] != 3) || v[5] <= 0 || v[16] > FOREIGN_CORES_MAX)
		return false;
	*out = (struct scale_row){{(uint32_t)v[0], (uint32_t)v[1], v[2] != 0, (uint32_t)v[3],
				   (uint32_t)v[4]},
				  v[5],
				  v[6],
				  v[7],
				  v[8],
				  v[9],
				  v[10],
				  v[11],
				  v[12],
				  v[13],
				  v[14],
				  v[15]};
	return true;
}

int scale_read_rows(const char *path, struct scale_rows *out, struct msg *m)
{
	FILE *f = fopen(path, "r");
	char line[512];

	if (!f)
		return msg_set(m, ERR_IO, "cannot open it");
	out->count = 0;
	while (out->count < SCALE_ROWS_MAX && fgets(line, sizeof(line), f))
		out->count += parse_row(line, &out->at[out->count]);
	fclose(f);
	return 0;
}

bool scale_same_load(const struct scale_load *a, const struct scale_load *b)
{
	return a->nodes == b->nodes && a->groups == b->groups && a->reads == b->reads &&
	       a->callers == b->callers && a->bytes == b->bytes;
}

struct equations { /* the normal ones: a x = b */
	double a[SCALE_EVENTS][SCALE_EVENTS], b[SCALE_EVENTS];
};

/* These events have taken @us of the @whole time of a call. */
static void observe(struct equations *e, const double events[SCALE_EVENTS], double us, double whole)
{
	for (uint32_t i = 0; i < SCALE_EVENTS; i++) {
		e->b[i] += events[i] * us / (whole * whole);
		for (uint32_t k = 0; k < SCALE_EVENTS; k++)
			e->a[i][k] += events[i] * events[k] / (whole * whole);
	}
}

static double nodes_us(const struct scale_row *r)
{
	return r->loop_us + r->apply_us + r->log_us + r->other_us;
}

static void observe_row(struct equations *e, const struct scale_row *r)
{
	double syncs = r->log_writes / 2; /* the other write wakes the loop */
	double commands = r->load.reads ? 0 : r->load.nodes;
	const double log[SCALE_EVENTS] = {[SCALE_SYNC] = syncs, [SCALE_WAKE] = syncs};
	const double reader[SCALE_EVENTS] = {[SCALE_READ] = 1, [SCALE_WAKE] = r->apply_runs};
	const double rest[SCALE_EVENTS] = {
		[SCALE_WRITE] = r->loop_writes,
		[SCALE_FRAME] = r->frames,
		[SCALE_ENTRY] = r->entries,
		[SCALE_COMMAND] = commands,
		[SCALE_KIB] = commands * r->load.bytes / 1024,
		[SCALE_READ] = r->load.reads,
		[SCALE_WAKE] = r->apply_runs,
	};

	observe(e, log, r->log_us, nodes_us(r));
	observe(e, rest, nodes_us(r) - r->log_us, nodes_us(r));
	if (r->load.reads &&
	    r->load.callers >= MANY_CALLERS) /* the loop hands on nearly all reads */
		observe(e, reader, r->apply_us, nodes_us(r));
}

/* Projected Gauss-Seidel. */
static void solve(const struct equations *e, double x[SCALE_EVENTS])
{
	for (uint32_t step = 0; step < SWEEPS * SCALE_EVENTS; step++) {
		uint32_t i = step % SCALE_EVENTS;
		double rest = e->b[i];

		for (uint32_t k = 0; k < SCALE_EVENTS; k++)
			rest -= k == i ? 0 : e->a[i][k] * x[k];
		x[i] = rest > 0 ? rest / e->a[i][i] : 0;
	}
}

struct mean {
	double value;
	uint32_t count;
};

static void mean_add(struct mean *m, double x)
{
	m->count++;
	m->value += (x - m->value) / m->count;
}

int scale_fit(const struct scale_rows *rows, struct scale_costs *out, struct msg *m)
{
	struct equations e = {0};
	struct mean put = {0}, get = {0}, disk = {0};

	for (const struct scale_row *r = rows->at; r < rows->at + rows->count; r++) {
		if (r->load.groups != FITTED_GROUPS)
			continue;
		observe_row(&e, r);
		if (r->load.nodes == 1 && r->load.callers >= MANY_CALLERS)
			mean_add(r->load.reads ? &get : &put, r->client_us);
		if (r->load.nodes == 1 && r->load.callers == 1 && !r->load.reads)
			mean_add(&disk, 1e6 / r->per_second - nodes_us(r) - r->client_us);
	}
	if (!put.count || !get.count || !disk.count)
		return msg_set(
			m, ERR_INVAL,
			"too few undisturbed rows: run `bench/run.sh cost` on an idle machine");
	*out = (struct scale_costs){.put_us = put.value, .get_us = get.value};
	out->disk_us = disk.value > WORLD_DELAYS_US ? disk.value - WORLD_DELAYS_US : 0;
	solve(&e, out->us);
	return 0;
}
