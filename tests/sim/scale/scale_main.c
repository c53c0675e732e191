/* paxfs-scale: fits the cost model, compares it with the measured throughput, and predicts larger
 * clusters. */
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/sim/scale/scale.h"

#define TOLERANCE   0.2 /* for measured.txt, to which the disk's constants are tuned */
#define LINEAR_MIN  0.8
#define BASE_NODES  3u /* the fewest that keep three copies */
#define MANY_NODES  16u
#define QUICK_GROWN 7u /* nodes */
#define VALUE_BYTES 256u
#define SATURATING  256u /* callers */

static bool quick, is_tuned;
static double largest_error;
static unsigned passed, failed;

/* A process has one world, so each measurement gets a process. */
static struct scale_result simulate(const struct scale_setup *setup,
				    const struct scale_costs *costs)
{
	struct scale_result result, *shared;
	int status = -1;
	pid_t pid;

	shared = mmap(NULL, sizeof(*shared), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1,
		      0);
	fflush(stdout);
	pid = shared == MAP_FAILED ? -1 : fork();
	if (pid == 0) {
		scale_run(setup, costs, shared);
		_Exit(0);
	}
	if (pid < 0 || waitpid(pid, &status, 0) != pid || status != 0) {
		fprintf(stderr, "paxfs-scale: the run of %u nodes has failed\n", setup->load.nodes);
		exit(1);
	}
	result = *shared;
	munmap(shared, sizeof(*shared));
	return result;
}

static const char *judge(bool counts, bool ok)
{
	passed += counts && ok;
	failed += counts && !ok;
	return ok ? "" : counts ? " FAILED" : " (missed)";
}

static void print_costs(const struct scale_costs *c)
{
	static const char *const names[SCALE_EVENTS] = {
		"socket write", "frame", "entry", "command", "KiB", "read", "wake-up", "sync"};

	printf("microseconds:");
	for (uint32_t i = 0; i < SCALE_EVENTS; i++)
		printf(" %s %.1f,", names[i], c->us[i]);
	printf(" client's put %.1f, client's get %.1f, disk %.0f\n", c->put_us, c->get_us,
	       c->disk_us);
}

/* Compares the model with the mean of all rounds of a load, if @row is the first of them. Only
 * small puts of the tuned input can fail: a change of the product or the model has then moved them. */
static void reproduce(const struct scale_rows *rows, const struct scale_row *row,
		      const struct scale_costs *costs)
{
	const struct scale_load *l = &row->load;
	struct scale_setup setup = {.load = *l, .calls = 1000 + 30 * l->callers};
	double sum = 0, model, ratio;
	uint32_t rounds = 0;

	for (const struct scale_row *r = rows->at; r < rows->at + rows->count; r++) {
		if (!scale_same_load(&r->load, l))
			continue;
		if (r < row)
			return;
		sum += r->per_second;
		rounds++;
	}
	if (rounds == 0 || (quick && (l->callers < SATURATING || l->reads)))
		return;
	model = simulate(&setup, costs).per_second;
	ratio = model * rounds / sum;
	largest_error = fmax(largest_error, fabs(ratio - 1));
	printf("| %u | %u | %s | %u | %u | %u | %.0f | %.0f | %.2f%s |\n", l->nodes, l->groups,
	       l->reads ? "get" : "put", l->callers, l->bytes, rounds, sum / rounds, model, ratio,
	       judge(is_tuned && !l->reads && l->bytes == VALUE_BYTES, fabs(ratio - 1) <= TOLERANCE));
}

static const struct forecast {
	const char *name;
	bool reads, local;
	uint32_t callers;
	bool promised; /* to reach LINEAR_MIN; `--quick` runs only the first */
} forecasts[] = {
	{"put, all groups", false, false, 32, true},
	{"put, all groups", false, false, SATURATING, true},
	{"put, one group a client", false, true, 64, true},
	{"get, one group a client", true, true, 64, true},
	{"get, all groups", true, false, SATURATING, false},
};

static struct scale_result run_apart(uint32_t nodes, const struct forecast *f,
				     const struct scale_costs *costs)
{
	struct scale_setup setup = {{nodes, nodes, f->reads, f->callers, VALUE_BYTES},
				    .apart = true,
				    .local = f->local};

	setup.calls = nodes * (1000 + f->callers * (quick ? 8 : 30));
	return simulate(&setup, costs);
}

static void predict(const struct forecast *f, const struct scale_costs *costs)
{
	struct scale_result few = run_apart(BASE_NODES, f, costs);
	struct scale_result many = run_apart(MANY_NODES, f, costs);
	double linear = many.per_second / MANY_NODES / (few.per_second / BASE_NODES);

	printf("| %s | %u | %.0f | %.0f | %.1f, %.1f | %.2f, %.2f | %u, %u | %.2f%s |\n", f->name,
	       f->callers, few.per_second, many.per_second, few.cpu_us, many.cpu_us, few.busiest,
	       many.busiest, few.leads_max, many.leads_max, linear,
	       judge(f->promised, linear >= LINEAR_MIN));
}

static void predict_all(const struct scale_costs *costs)
{
	puts("\n| call | callers of a client | 3 nodes | 16 nodes | CPU us a call | busiest "
	     "machine "
	     "| most leaderships | of linear |");
	for (size_t i = 0; i < (quick ? 1 : sizeof(forecasts) / sizeof(forecasts[0])); i++)
		predict(&forecasts[i], costs);
}

static void predict_growth(uint32_t nodes, const struct scale_costs *costs)
{
	const struct forecast *f = &forecasts[0];
	struct scale_setup setup = {{nodes, BASE_NODES, f->reads, f->callers, VALUE_BYTES},
				    .apart = true,
				    .joining = nodes - BASE_NODES,
				    .calls = nodes * 800};
	struct scale_result few = run_apart(BASE_NODES, f, costs), many = simulate(&setup, costs);
	double linear = many.per_second / nodes / (few.per_second / BASE_NODES);

	puts("\n| grown to nodes | puts, 3 nodes | puts, grown | CPU us a call | busiest machine "
	     "| widest group | of linear |");
	printf("| %u | %.0f | %.0f | %.1f, %.1f | %.2f, %.2f | %.2f | %.2f%s |\n", nodes,
	       few.per_second, many.per_second, few.cpu_us, many.cpu_us, few.busiest, many.busiest,
	       many.widest, linear, judge(true, linear >= LINEAR_MIN));
}

int main(int argc, char **argv)
{
	static struct scale_rows rows;
	struct scale_costs costs;
	struct msg m = {""};
	bool grown;

	quick = argc == 3 && strcmp(argv[1], "--quick") == 0;
	grown = argc == 3 && strcmp(argv[1], "--grown") == 0;
	is_tuned = quick || (argc == 3 && strcmp(argv[1], "--tuned") == 0);
	if (argc != 2 + (is_tuned || grown) || argv[argc - 1][0] == '-') {
		fputs("usage: paxfs-scale [--tuned | --quick | --grown] FILE\nFILE has the rows of "
		      "`bench/run.sh cost`.\n",
		      stderr);
		return 2;
	}
	if (scale_read_rows(argv[argc - 1], &rows, &m) != 0 || scale_fit(&rows, &costs, &m) != 0) {
		fprintf(stderr, "paxfs-scale: %s: %s\n", argv[argc - 1], m.text);
		return 1;
	}
	print_costs(&costs);
	if (!grown) {
		puts("\n| nodes | groups | call | callers | bytes | rounds | measured | model "
		     "| ratio |");
		for (uint32_t i = 0; i < rows.count; i++)
			reproduce(&rows, &rows.at[i], &costs);
		printf("\nThe model is off by up to %.0f %%, and its predictions may be, too.\n",
		       100 * largest_error);
		predict_all(&costs);
	}
	predict_growth(quick ? QUICK_GROWN : SCALE_NODES_MAX, &costs);
	printf("%u passed, %u failed\n", passed, failed);
	return failed != 0;
}
