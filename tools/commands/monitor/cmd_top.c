/* `paxfs top`: the load of a store, live or once. */
#include <stdlib.h>

#include "base/err.h"
#include "base/list.h"
#include "tools/commands/commands.h"
#include "tools/output/json_out.h"
#include "tools/output/screen.h"
#include "tools/commands/monitor/top.h"

#define LAYOUT_ROUNDS 30u /* then it asks which nodes there are */

static const char help[] =
	"usage: paxfs top [OPTIONS]\n\n"
	"Shows the load of the store by mount, file system call, directory and group,\n"
	"and the transactions of `paxfs txn`.\n"
	"At a terminal it runs until you type q, and its first line lists the other keys.\n"
	"Otherwise it prints the tables once.\n\n";

struct top {
	struct cli_client_options options;
	uint64_t delay_ns, count;
	struct top_view view;
	struct screen screen;
	struct fiber *fiber;
	struct kv_layout layout;
	struct top_answers answers;
	json_t *picture;
};

static void draw(struct top *t)
{
	char *text = NULL;
	size_t size;
	FILE *to = open_memstream(&text, &size);

	if (!to)
		return;
	t->view.columns = t->screen.columns;
	t->view.rows = t->screen.rows;
	top_print(to, t->picture, &t->view);
	if (fclose(to) == 0)
		screen_show(&t->screen, text);
	free(text);
}

static void on_key(struct screen *s, int key)
{
	struct top *t = container_of(s, struct top, screen);

	switch (key) {
	case 'a': t->view.table = TOP_ALL; break;
	case 'm': t->view.table = TOP_MOUNTS; break;
	case 'c': t->view.table = TOP_CALLS; break;
	case 'd': t->view.table = TOP_DIRECTORIES; break;
	case 'g': t->view.table = TOP_GROUPS; break;
	case 't': t->view.table = TOP_TXNS; break;
	case 's': t->view.order = (t->view.order + 1) % TOP_ORDERS; break;
	case 'p': t->view.paused = !t->view.paused; break;
	case 'q': fiber_interrupt(t->fiber); return;
	default: break;
	}
	draw(t);
}

static int look(struct cli_session *s, struct top *t, uint64_t round)
{
	struct reach_way way = cli_way(s);
	struct top_answers now;
	struct kv_layout newer;
	int err;

	if (t->view.live) /* the screen shows the outage */
		way.retry_ns = 0;
	if (round % LAYOUT_ROUNDS == LAYOUT_ROUNDS - 1 && reach_layout(&way, &newer, NULL) == 0) {
		kv_layout_release(&t->layout);
		t->layout = newer;
	}
	err = top_ask(&way, &t->layout, "requests", &now);
	if (!t->view.paused) {
		json_decref(t->picture);
		t->picture = top_picture(&t->answers, &now);
	}
	top_answers_release(&t->answers);
	t->answers = now;
	return err;
}

/* It outlasts an outage: the screen names the nodes that do not answer. */
static void run_live(struct cli_session *s, struct top *t)
{
	t->view.live = true;
	json_object_del(t->picture, "groups"); /* their rates take a second look */
	for (uint64_t round = 1; !fiber_interrupted(); round++) {
		draw(t);
		if (fiber_sleep(t->delay_ns) == 0)
			(void)look(s, t, round);
	}
	screen_close(&t->screen);
}

static int run_plain(struct cli_session *s, struct top *t)
{
	uint64_t round = 1;

	do {
		int err = fiber_sleep(t->delay_ns);

		if (!err)
			err = look(s, t, round);
		if (err)
			return err;
		if (t->options.json)
			(void)json_print(json_incref(t->picture), JSON_COMPACT | JSON_REAL_PRECISION(9));
		else
			top_print(stdout, t->picture, &t->view);
	} while (round++ < t->count && fflush(stdout) == 0);
	return 0;
}

static int run(struct cli_session *s, void *ctx)
{
	struct reach_way way = cli_way(s);
	struct top *t = ctx;
	struct msg m = {""};
	int err = reach_layout(&way, &t->layout, &m);

	if (err)
		return cli_reach_error(s, err, &m);
	t->fiber = fiber_self();
	err = look(s, t, 0);
	if (!err && !t->options.json && !t->count && screen_open(&t->screen, s->loop))
		run_live(s, t);
	else if (!err)
		err = run_plain(s, t);
	json_decref(t->picture);
	top_answers_release(&t->answers);
	kv_layout_release(&t->layout);
	return err ? top_ask_failed(s, err) : CLI_OK;
}

static int take_table(const char *command, const char *value, void *to)
{
	static const char *const tables[TOP_ALL + 1] = {"mount", "call", "directory", "group",
							"transaction"};
	struct msg m;
	int table = parse_keyword(tables, "--by", value, &m);

	if (table < 0)
		return cli_usage(command, "%s", m.text);
	*(enum top_table *)to = (enum top_table)table;
	return CLI_OK;
}

int cmd_top(int argc, char **argv)
{
	struct top t = {.delay_ns = NS_PER_S,
			.view = {.table = TOP_ALL, .columns = SCREEN_ANY, .rows = SCREEN_ANY},
			.screen = {.on_key = on_key}};
	const struct cli_option options[] = {
		{"-b, --by TABLE", "show only mount, call, directory, group or transaction",
		 .take = take_table, .to = &t.view.table,
		 .offers = "mount call directory group transaction"},
		{"-d, --delay TIME", "time between two looks (default 1s)", .u64 = &t.delay_ns,
		 .rule = {PARSE_DURATION, NS_PER_S / 10, .example = "2s"}},
		{"-n, --count N", "print so many times, also at a terminal", .u64 = &t.count,
		 .rule = {.min = 1, .max = UINT32_MAX}},
		{0}};
	struct cli_line l = {help, options, .client = &t.options};

	return cli_parse(&l, argc, argv) ? cli_run(&t.options, CLI_NO_CLIENT, run, &t) : l.status;
}
