/* `paxfs mirror`: what this store's records say. It never asks the other site. */
#include <stdio.h>

#include "base/err.h"
#include "base/u64.h"
#include "tools/ask/census.h"
#include "tools/commands/mirror/mirror_link.h"
#include "tools/commands/monitor/top.h"
#include "tools/output/json_out.h"
#include "tools/output/screen.h"
#include "tools/output/table.h"

#define SPAN(ns) ((ns) ? top_duration((double)(ns) / 1e9, (char[16]){0}) : "0s")

struct status {
	struct kv_site site;
	struct mirror_notes notes;
	struct kv_snap latest; /* without a name: there is none */
	struct kv_followers followers;
	struct census *census; /* has the names of credentials; may be NULL */
	uint64_t now_ns;
};

static uint64_t age_ns(const struct status *t, uint64_t time_ns)
{
	return t->now_ns - u64_min(t->now_ns, time_ns);
}

static const char *phase_name(const struct kv_site *s)
{
	static const char *const names[] = {"idle", "copying", "comparing", "undoing", "returning"};

	return s->phase <= MIRROR_OWN ? names[s->phase] : "unknown";
}

static uint32_t percent(const struct kv_site *s)
{
	return mirror_percent(slice_of(s->cursor, s->cursor_len));
}

static const char *source_id(const struct kv_site *s, char out[33])
{
	static const uint8_t none[KV_CLUSTER_ID_SIZE];

	cluster_id_text(s->source, out);
	return memcmp(s->source, none, sizeof(none)) == 0 ? NULL : out;
}

static const char *follower_name(const struct status *t, const struct kv_follower *f)
{
	const struct kv_pass *p = t->census ? kv_access_pass(&t->census->roster.access, f->pass) : NULL;

	return p ? p->name : NULL;
}

/* ---- JSON ---- */

static json_t *lag_json(const struct status *t, uint64_t time_ns)
{
	return time_ns ? json_integer((json_int_t)(age_ns(t, time_ns) / NS_PER_S)) : json_null();
}

static json_t *standby_json(const struct status *t)
{
	const struct kv_site *s = &t->site;
	char id[33];
	json_t *o = json_pack("{s:s?, s:s?, s:o, s:b, s:s, s:i, s:I, s:I, s:I, s:n}", "source",
			      source_id(s, id), "latest", t->latest.name[0] ? t->latest.name : NULL,
			      "lag_seconds", lag_json(t, s->base.time_ns), "final", s->final, "phase",
			      phase_name(s), "percent", (int)percent(s), "every_seconds",
			      (json_int_t)(s->every_ns / NS_PER_S), "keep_seconds",
			      (json_int_t)(s->keep_ns / NS_PER_S), "rate", (json_int_t)t->notes.rate,
			      "error");

	if (s->error[0])
		json_put_text(o, "error", s->error);
	return o;
}

static int print_json(const struct status *t)
{
	json_t *o = json_pack("{s:s}", "state", kv_site_state_name(t->site.state));
	json_t *standbys = json_array();
	char id[33];

	if (kv_site_is_standby(&t->site))
		json_object_update_new(o, standby_json(t));
	for (uint32_t i = 0; i < t->followers.count; i++) {
		const struct kv_follower *f = &t->followers.items[i];

		cluster_id_text(f->store, id);
		json_array_append_new(
			standbys, json_pack("{s:s, s:s?, s:o, s:I, s:b}", "store", id, "name",
					    follower_name(t, f), "lag_seconds",
					    lag_json(t, f->base_time_ns), "every_seconds",
					    (json_int_t)(f->every_ns / NS_PER_S), "has_base",
					    f->base_id != 0));
	}
	json_object_set_new(o, "standbys", standbys);
	return json_print(o, JSON_COMPACT);
}

/* ---- text ---- */

static void print_standby(const struct status *t)
{
	const struct kv_site *s = &t->site;
	char id[33];

	if (!mirror_notes_have_source(&t->notes)) {
		puts("source   none: run `paxfs mirror follow < TOKEN`");
		return;
	}
	screen_printf(stdout, "source   store %.8s%s%s%s%s\n", source_id(s, id) ? id : "-",
		      t->notes.endpoints[0] ? " at " : "", t->notes.endpoints,
		      t->notes.key_file[0] ? ", key " : "", t->notes.key_file);
	screen_printf(stdout, "latest   %s\n", t->latest.name[0] ? t->latest.name : "none");
	if (s->base.time_ns)
		printf("lag      %s%s\n", SPAN(age_ns(t, s->base.time_ns)),
		       s->final ? "; the source is demoted, and nothing is missing" : "");
	printf("steps    %s, kept for %s%s\n",
	       s->every_ns ? CELL("every %s", SPAN(s->every_ns)) : "by hand", SPAN(s->keep_ns),
	       t->notes.rate ? CELL(", at most %s a second", CELL_SIZE(t->notes.rate)) : "");
	if (s->phase != MIRROR_IDLE)
		printf("next     %s%s\n", phase_name(s),
		       s->next.source_id ? CELL(", at %u %% of all places", percent(s)) : "");
	if (s->error[0])
		screen_printf(stdout, "error    %s ago: %s\n", SPAN(age_ns(t, s->error_ns)), s->error);
}

static void print_followers(const struct status *t)
{
	const struct table table =
		TABLE(2, {"standby", -8}, {"every", 6}, {"lag", 6}, {"base", -7}, {"credential", -1});
	char id[33];

	putchar('\n');
	table_head(stdout, &table);
	for (uint32_t i = 0; i < t->followers.count; i++) {
		const struct kv_follower *f = &t->followers.items[i];
		const char *name = follower_name(t, f), *lack = f->base_time_ns ? "dropped" : "none";

		cluster_id_text(f->store, id);
		table_row(stdout, &table,
			  CELLS(CELL("%.8s", id), f->every_ns ? SPAN(f->every_ns) : "-",
				f->base_time_ns ? SPAN(age_ns(t, f->base_time_ns)) : "-",
				f->base_id ? "kept" : lack, name ? name : "-"));
	}
}

static int print_text(const struct status *t)
{
	printf("state    %s\n", kv_site_state_name(t->site.state));
	if (kv_site_is_standby(&t->site))
		print_standby(t);
	else if (t->followers.count > 0)
		print_followers(t);
	else
		puts("No standby follows this store; see `paxfs mirror --help`.");
	return CLI_OK;
}

static int gather(struct cli_session *s, struct status *t, struct msg *m)
{
	struct reach_way way = cli_way(s);
	int err = kv_site_get(s->client, &t->site, m);

	if (!err && t->site.latest_id)
		err = kv_snap_find_id(s->client, t->site.latest_id, &t->latest, m);
	if (!err || err == ERR_NOT_FOUND)
		err = kv_followers_list(s->client, &t->followers, m);
	if (!err && t->followers.count > 0 && census_take(&way, &t->census, NULL) != 0)
		t->census = NULL;
	mirror_notes_read(&t->site, &t->notes);
	t->now_ns = env_wall_ns(loop_env(s->loop));
	return err;
}

int mirror_run_status(struct cli_session *s, void *ctx)
{
	const struct mirror_args *a = ctx;
	struct status t = {0};
	struct msg m = {""};
	int err = gather(s, &t, &m);
	int rc = err ? cli_failure(s, err, &m) : a->o.json ? print_json(&t) : print_text(&t);

	kv_followers_release(&t.followers);
	census_free(t.census);
	return rc;
}
