/* `paxfs mirror verify`. */
#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "base/list.h"
#include "tools/commands/mirror/mirror_link.h"
#include "tools/output/json_out.h"
#include "tools/output/progress_line.h"
#include "tools/output/table.h"

#define QUIET_NS (5 * NS_PER_S) /* a shorter run writes no progress into a log */

struct comparison {
	const struct mirror_args *args;
	struct mirror mirror;
	struct mirror_link link;
	struct mirror_verify found;
	struct progress_line line;
};

static void show_progress(struct mirror_verify *v, struct slice cursor)
{
	struct comparison *c = container_of(v, struct comparison, found);
	struct msg text;

	msg_set(&text, 0, "compared %s; at %u %% of all places", CELL_SIZE(v->bytes),
		mirror_percent(cursor));
	progress_line_show(&c->line, &text, env_mono_ns(fiber_env()));
}

static int compare(struct cli_session *s, struct comparison *c, struct msg *m)
{
	struct mirror *mi = &c->mirror;
	struct mirror_notes notes;
	int err;

	if (mi->site.state != KV_SITE_STANDBY)
		return msg_set(m, ERR_INVAL, "this store is no standby: run this at the second site");
	mirror_notes_read(&mi->site, &notes);
	err = mirror_notes_take_options(&notes, c->args, m);
	if (!err)
		err = mirror_link_open(&c->link, s, &notes, m);
	mi->source = c->link.session.client;
	mi->rate = notes.rate;
	if (!err)
		err = mirror_check_source(mi, m);
	if (err)
		return err;
	c->found = (struct mirror_verify){mi->source, mi->standby, mi->rate, .progress = show_progress};
	c->line.next_ns = env_mono_ns(fiber_env()) + QUIET_NS;
	err = mirror_verify(&c->found, m);
	progress_line_clear(&c->line);
	return err;
}

static int print(const struct comparison *c, bool differs)
{
	const struct mirror_verify *v = &c->found;
	bool repaired = differs && c->args->repair;

	if (c->args->o.json)
		return json_print(json_pack("{s:b, s:I, s:I, s:I, s:I, s:b}", "equal", !differs,
					    "records", (json_int_t)v->keys, "bytes",
					    (json_int_t)v->bytes, "wrong", (json_int_t)v->wrong,
					    "surplus", (json_int_t)v->surplus, "repaired", repaired),
				  JSON_COMPACT);
	printf("compared %" PRIu64 " records, %s: ", v->keys, CELL_SIZE(v->bytes));
	if (differs)
		printf("%" PRIu64 " are wrong or missing, %" PRIu64 " surplus\n", v->wrong, v->surplus);
	else
		puts("the latest step equals the source");
	if (repaired)
		printf("%s has the source's records; older steps stay as they are\n",
		       c->mirror.step.name);
	return CLI_OK;
}

static int verify(struct cli_session *s, struct comparison *c)
{
	struct msg m = {""};
	int err = compare(s, c, &m), rc;
	bool differs = c->found.wrong || c->found.surplus;

	if (!err && differs && c->args->repair)
		err = mirror_repair(&c->mirror, &m);
	mirror_link_explain(&c->link, err, &m);
	if (err)
		return cli_failure(s, err, &m);
	rc = print(c, differs);
	if (differs && !c->args->repair)
		return cli_error(CLI_FAILED,
				 "the sites differ, and either may be right: run `paxfs mirror keep "
				 "latest NAME` here, `paxfs scrub` at both, and then `paxfs mirror "
				 "verify --repair`");
	return rc;
}

int mirror_run_verify(struct cli_session *s, void *ctx)
{
	struct comparison c = {.args = ctx};
	int rc = mirror_open(s, &c.mirror);

	if (rc == CLI_OK && c.args->repair && s->role < KV_ROLE_ADMIN)
		rc = cli_lacks_role(s, "admin");
	if (rc == CLI_OK)
		rc = verify(s, &c);
	fiber_interrupt_clear();
	mirror_close(&c.mirror);
	mirror_link_close(&c.link);
	return rc;
}
