/* `paxfs clients`: who has a session with the store, and the end of one. */
#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>

#include "base/err.h"
#include "kv/access/ownership.h"
#include "observe/recording/calls.h"
#include "tools/ask/census.h"
#include "tools/cli/passes.h"
#include "tools/commands/commands.h"
#include "tools/output/json_out.h"
#include "tools/cli/sessions.h"
#include "tools/output/table.h"

static const char help[] =
	"usage: paxfs clients [-o json]\n"
	"       paxfs clients --evict ID\n\n"
	"Lists the sessions of the store: its mounts, and other clients that write. Admins\n"
	"also see each mount's mode and version, and in a closed store the credentials.\n\n";

struct clients_args {
	struct cli_client_options o;
	uint64_t evict; /* 0: list */
};

/* By this machine's clock; never negative. */
static uint64_t seconds_since(struct cli_session *s, uint64_t stamp_ns)
{
	uint64_t now = env_wall_ns(loop_env(s->loop));

	return now > stamp_ns ? (now - stamp_ns) / NS_PER_S : 0;
}

static const struct kv_pass *pass_of(const struct census *c, uint64_t id)
{
	return c ? kv_access_pass(&c->roster.access, kv_id_owner(&c->roster.access, id)) : NULL;
}

static const json_t *report_of(const json_t *mounts, uint64_t id) /* or NULL */
{
	for (size_t i = 0; i < json_array_size(mounts); i++) {
		const json_t *mount = json_array_get(mounts, i);

		if ((uint64_t)json_integer_value(json_object_get(mount, "session")) == id)
			return mount;
	}
	return NULL;
}

static void copy_or_null(json_t *to, const json_t *report, const char *field)
{
	json_object_set_new(to, field, json_pack("O?", json_object_get(report, field)));
}

static struct msg mode_of(const json_t *report)
{
	struct msg mode = {"-"};

	if (json_object_get(report, "cache"))
		msg_set(&mode, 0, "%s,cache=%s", calls_flag(report, "read_only") ? "ro" : "rw",
			calls_text(report, "cache"));
	return mode;
}

static int show_json(struct cli_session *s, const struct session_list *l, const struct census *c,
		     const json_t *mounts)
{
	json_t *all = json_array();

	for (uint32_t i = 0; i < l->count; i++) {
		const struct session_entry *e = &l->v[i];
		const struct kv_pass *pass = pass_of(c, e->id);
		const json_t *report = report_of(mounts, e->id);
		json_t *o = json_pack("{s:I, s:I, s:I}", "id", (json_int_t)e->id, "age",
				      (json_int_t)seconds_since(s, e->opened_ns), "renewed",
				      (json_int_t)seconds_since(s, e->renewed_ns));

		json_put_text(o, "name", e->name);
		copy_or_null(o, report, "version");
		copy_or_null(o, report, "cache");
		copy_or_null(o, report, "read_only");
		if (pass)
			json_put_text(o, "pass", pass->name);
		if (pass && pass->tenancy.count)
			(void)passes_put_volumes(o, pass);
		json_array_append_new(all, o);
	}
	return json_print(all, JSON_COMPACT);
}

static void show_text(struct cli_session *s, const struct session_list *l, const struct census *c,
		      const json_t *mounts)
{
	const struct table table =
		TABLE(2, {"session", s->door == KV_DOOR_CLOSED ? 16 : 8}, {"open for", 10},
		      {"last renewed", mounts ? -14 : 0}, {c ? "credential" : NULL, -16},
		      {mounts ? "mode" : NULL, -15}, {mounts ? "version" : NULL, -9}, {"name", 0});

	table_head(stdout, &table);
	for (const struct session_entry *e = l->v; e < l->v + l->count; e++) {
		const struct kv_pass *pass = pass_of(c, e->id);
		const json_t *report = report_of(mounts, e->id);
		struct msg mode = mode_of(report);

		table_row(stdout, &table,
			  CELLS(CELL_NUMBER(e->id),
				CELL("%" PRIu64 " s", seconds_since(s, e->opened_ns)),
				CELL("%8" PRIu64 " s ago", seconds_since(s, e->renewed_ns)),
				pass ? pass->name : "-", mode.text,
				report ? calls_text(report, "version") : "-", e->name));
		if (pass && pass->tenancy.count)
			printf("  confined to %s\n", passes_put_volumes(NULL, pass).text);
	}
}

static int list(struct cli_session *s)
{
	struct reach_way way = cli_way(s);
	struct census *census = NULL;
	struct session_list l;
	json_t *mounts;
	struct msg m = {""};
	int err = sessions_read(s, &l), rc = CLI_OK;

	if (err)
		return cli_store_error(s, "clients", err);
	mounts = sessions_ask_mounts(s, kv_client_layout(s->client));
	if (s->door == KV_DOOR_CLOSED && s->role >= KV_ROLE_ADMIN)
		err = census_take(&way, &census, &m);
	if (err)
		rc = cli_reach_error(s, err, &m);
	else if (s->options->json)
		rc = show_json(s, &l, census, mounts);
	else
		show_text(s, &l, census, mounts);
	json_decref(mounts);
	census_free(census);
	sessions_release(&l);
	return rc;
}

static int run(struct cli_session *s, void *ctx)
{
	struct clients_args *a = ctx;
	int err;

	if (!a->evict)
		return list(s);
	err = kv_client_evict(s->client, a->evict);
	if (err == ERR_NOT_FOUND)
		return cli_error(CLI_FAILED, "there is no session %" PRIu64
				 "; `paxfs clients` lists all", a->evict);
	return err ? cli_store_error(s, "clients", err) : CLI_OK;
}

int cmd_clients(int argc, char **argv)
{
	struct clients_args a = {.evict = 0};
	const struct cli_option options[] = {
		{"-E, --evict ID",
		 "close this session now: the store releases its locks\n"
		 "and refuses its further requests; a mount that is\n"
		 "alive continues with a new session",
		 .u64 = &a.evict, .rule = {.min = 1}},
		{0}};
	struct cli_line l = {help, options, .client = &a.o, .lists = true};

	return cli_parse(&l, argc, argv) ? cli_run(&a.o, CLI_CLIENT, run, &a) : l.status;
}
