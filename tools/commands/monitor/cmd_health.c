/* `paxfs health`: a monitoring plugin. */
#include <ctype.h>
#include <stdio.h>

#include "base/err.h"
#include "observe/recording/vitals.h"
#include "tools/ask/checkup.h"
#include "tools/cli/snapshot_use.h"
#include "tools/commands/commands.h"
#include "tools/output/json_out.h"

static const char help[] =
	"usage: paxfs health [--all] [--window TIME] [--backup-age TIME] [-o json]\n\n"
	"Says in one sentence whether the store is well. The exit status is that of a\n"
	"monitoring plugin: 0 ok, 1 warning, 2 critical, 3 unknown (also for wrong usage).\n\n";

struct health_args {
	struct cli_client_options o;
	uint64_t window_s;
	bool all;
	struct checkup checkup;
};

/* Only callers who may list snapshots learn their names, so the shared judgement lacks them. */
static void advise_on_space(struct cli_session *s, struct health *h)
{
	for (uint32_t i = 0; i < h->count; i++) {
		struct health_finding *f = &h->findings[i];
		struct msg *longer = i == 0 ? &h->sentence : &f->what;
		size_t len = strlen(longer->text);

		if (f->trouble != HEALTH_FULL)
			continue;
		snapshot_advise(s, longer);
		if (i == 0)
			msg_add(&f->what, "%s", longer->text + len);
		return;
	}
}

static int run(struct cli_session *s, void *ctx)
{
	struct reach_way way = cli_way(s);
	struct health_args *a = ctx;
	struct msg m = {""};
	int err = checkup_take(&way, (uint32_t)a->window_s, &a->checkup, &m);

	if (err == ERR_ACCESS || err == ERR_UNTRUSTED)
		(void)keyring_explain(s->keyring, &m);
	if (err)
		health_unknown(m.text[0] ? m.text : err_text(err), &a->checkup.health);
	else
		checkup_release(&a->checkup);
	advise_on_space(s, &a->checkup.health);
	return CLI_OK;
}

static void print_line(enum health_level level, const struct msg *m)
{
	for (const char *c = health_level_name(level); *c; c++)
		putchar(toupper((unsigned char)*c));
	printf(": %s\n", m->text);
}

static int judge(struct health_args *a)
{
	struct health *h = &a->checkup.health;
	int rc = CLI_OK;

	if (cli_run(&a->o, CLI_NO_CLIENT, run, a) != CLI_OK)
		health_unknown("cannot ask the store; standard error says why", h);
	if (a->o.json)
		rc = json_print(health_json(h), JSON_INDENT(2));
	else if (!a->all || h->count == 0)
		print_line(h->level, &h->sentence);
	else
		for (uint32_t i = 0; i < h->count; i++)
			print_line(h->findings[i].level, &h->findings[i].what);
	/* Without a finding, the sentence has the first note. */
	for (uint32_t i = h->count == 0; !a->o.json && a->all && i < h->note_count; i++)
		printf("NOTE: %s\n", h->notes[i].text);
	return (int)(cli_flush(rc) == CLI_OK ? h->level : HEALTH_UNKNOWN);
}

int cmd_health(int argc, char **argv)
{
	static struct health_args a; /* large */
	const struct cli_option options[] = {
		{"-a, --all", "print each finding and note, not only the worst", .set = &a.all},
		{"-w, --window TIME", "how far back events count (default 1m, at most 5m)",
		 .u64 = &a.window_s,
		 .rule = {PARSE_DURATION, 1, VITALS_WINDOW_S_MAX, "2m", .unit = NS_PER_S}},
		{"--backup-age TIME", "warn if the last backup is older, or there is none",
		 .u64 = &a.checkup.backup_age_s_max,
		 .rule = {PARSE_DURATION, 1, 0, "26h", .unit = NS_PER_S}},
		{0}};
	struct cli_line l = {help, options, .client = &a.o};

	a.window_s = VITALS_WINDOW_S;
	a.o.as_node_if_keyless = true;
	if (!cli_parse(&l, argc, argv))
		return l.status ? HEALTH_UNKNOWN : 0;
	return judge(&a);
}
