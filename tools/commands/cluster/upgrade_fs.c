/* See upgrade_fs.h. */
#include "tools/commands/cluster/upgrade_fs.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "kv/access/access_wire.h"
#include "kv/site.h"
#include "tools/cli/sessions.h"
#include "tools/output/screen.h"

struct clients {
	struct session_list sessions;
	struct kv_visitor *visitors; /* owned; the connections of all nodes that answer */
	uint32_t count;
};

/* ---- who is too old ---- */

static int read_visitors(const struct steering *s, struct clients *out, struct msg *m)
{
	struct kv_answers all = census_ask(s->census, KV_VISITORS, slice_str(KV_VISITORS_LEVEL_8));
	int err = 0;

	for (const struct kv_answer *a = all.of; !err && a < all.of + all.count; a++) {
		struct kv_visitor *v = NULL;
		uint32_t count = 0;

		err = a->err ? a->err : kv_visitors_decode(a->e.body, &v, &count);
		if (err)
			msg_set(m, err, "node %u does not list its clients: %s", a->node, err_text(err));
		out->visitors = mem_must_realloc(out->visitors, sizeof(*v) * (out->count + count + 1));
		for (uint32_t i = 0; i < count; i++)
			out->visitors[out->count++] = v[i];
		mem_free(v);
	}
	kv_answers_release(&all);
	return err;
}

static void add_client(json_t *list, const char *name, const char *state, uint64_t session)
{
	json_t *o = json_pack("{s:s, s:o?}", "state", state, "session",
			      session ? json_integer((json_int_t)session) : NULL);

	json_put_text(o, "name", name);
	json_array_append_new(list, o);
}

/* A session counts as new only if a new program has used it. A cut-off mount has no connection. */
static void judge_session(const struct clients *c, const struct session_entry *e, json_t *list)
{
	bool is_old = false, is_new = false;

	for (const struct kv_visitor *v = c->visitors; v < c->visitors + c->count; v++) {
		is_old |= v->present.client == e->id && !v->stays;
		is_new |= v->present.client == e->id && v->stays;
	}
	if (is_old || !is_new)
		add_client(list, e->name, is_old ? "older" : "silent", e->id);
}

static struct slice host_of(const struct kv_visitor *v)
{
	const char *port = strrchr(v->address, ':');

	return port && strncmp(v->address, "unix:", 5) != 0
		       ? slice_of(v->address, (size_t)(port - v->address))
		       : slice_str(v->address);
}

static bool is_older(const struct kv_visitor *v)
{
	return !v->stays && v->uses_records;
}

/* A program has several connections, so each machine is named once, by a session if it has one. */
static void judge_machine(const struct clients *c, const struct kv_visitor *v, json_t *list)
{
	struct msg name;

	if (!is_older(v))
		return;
	for (const struct kv_visitor *o = c->visitors; o < c->visitors + c->count; o++)
		if (is_older(o) && slice_eq(host_of(o), host_of(v)) &&
		    (o < v || sessions_find(&c->sessions, o->present.client)))
			return;
	msg_set(&name, 0, "a program at %.*s", (int)host_of(v).len, v->address);
	add_client(list, name.text, "older", 0);
}

/* The sessions are read first: one that begins later has a connection. */
static int list_older(const struct steering *s, json_t *list, struct msg *m)
{
	struct clients c = {0};
	int err = sessions_read(s->session, &c.sessions);

	json_array_clear(list);
	err = err ? msg_set(m, err, "cannot read the sessions: %s", err_text(err))
		  : read_visitors(s, &c, m);
	for (uint32_t i = 0; !err && i < c.sessions.count; i++)
		if (c.sessions.v[i].id != kv_client_id(s->session->client)) /* nodes omit the asker */
			judge_session(&c, &c.sessions.v[i], list);
	for (uint32_t i = 0; !err && i < c.count; i++)
		judge_machine(&c, &c.visitors[i], list);
	sessions_release(&c.sessions);
	mem_free(c.visitors);
	return err;
}

static void print_older(FILE *to, const json_t *list)
{
	for (size_t i = 0; i < json_array_size(list); i++) {
		const json_t *o = json_array_get(list, i);
		json_int_t session = json_integer_value(json_object_get(o, "session"));
		bool is_silent = strcmp(json_string_value(json_object_get(o, "state")), "silent") == 0;

		screen_write(to, slice_str(json_string_value(json_object_get(o, "name"))));
		if (session)
			(void)fprintf(to, " (session %" PRIu64 ")", (uint64_t)session);
		(void)fputs(is_silent ? " has not shown its version yet\n"
				      : " runs paxfs 0.6 or older\n", to);
	}
}

static void advise(const json_t *list, struct msg *m)
{
	size_t count = json_array_size(list);

	msg_set(m, 0, "%zu client%s may be too old: upgrade or stop %s", count, count == 1 ? "" : "s",
		count == 1 ? "it" : "them");
}

/* ---- waiting ---- */

/* s->ctx is the list that the user has last seen. */
static int look(struct steering *s, struct msg *text)
{
	json_t *list = json_array();
	int err = list_older(s, list, text), rc = STEERING_GO_ON;

	if (!err && !json_equal(list, s->ctx)) {
		print_older(stderr, list);
		json_array_clear(s->ctx);
		json_array_extend(s->ctx, list);
	}
	if (!err)
		advise(list, text);
	if (!err && json_array_size(list) == 0)
		rc = CLI_OK;
	else if (err == ERR_ACCESS || (s->options.timeout_given && steering_is_late(s)))
		rc = CLI_FAILED;
	json_decref(list);
	return rc;
}

static int await_none(struct steering *s)
{
	int rc;

	s->ctx = json_array();
	rc = steering_await(s, look);
	json_decref(s->ctx);
	s->ctx = NULL;
	return rc;
}

/* ---- the steps ---- */

static int tell(const struct steering *s, uint32_t version, json_t *older, const char *text)
{
	return steering_tell(s,
			     json_pack("{s:i, s:o?, s:b, s:o}", "level", (int)census_level(s->census),
				       "file_system", version ? json_integer(version) : NULL, "ready",
				       json_array_size(older) == 0, "older_clients", older),
			     "%s", text);
}

static int check(struct steering *s, uint32_t version)
{
	bool refuses = kv_has(census_level(s->census), KV_FEATURE_NEAR_STRIPES), is_ready;
	json_t *list = json_array();
	struct msg m = {""};
	uint64_t counter = 0;
	int err = refuses ? kv_site_get_counter(s->session->client, &counter, &m)
			  : list_older(s, list, &m);
	int rc;

	if (err) {
		json_decref(list);
		return cli_failure(s->session, err, &m);
	}
	is_ready = json_array_size(list) == 0;
	if (!s->options.json)
		print_older(stdout, list);
	if (!is_ready)
		advise(list, &m);
	else if (refuses && (!version || (version == FS_VERSION_NEAR && counter >= FS_COUNTER_STEP)))
		msg_set(&m, 0, "level %u is in force; the store refuses clients of 0.6 or older",
			census_level(s->census));
	else if (refuses)
		msg_set(&m, 0, "the step is unfinished: run `paxfs upgrade --file-system`");
	else
		msg_set(&m, 0, "no older client is left: run `paxfs upgrade --file-system`");
	rc = tell(s, version, list, m.text);
	return is_ready ? rc : CLI_FAILED;
}

static int change(struct steering *s, int (*step)(const struct fs_backend *b, struct msg *m))
{
	struct msg m = {""};
	int err = step(&s->session->backend, &m);

	return err ? cli_failure(s->session, err, &m) : CLI_OK;
}

/* Once the version has risen, no older program starts. One that has just started may have writes in
 * its memory, so the command waits again. */
static int retire_older(struct steering *s, bool has_version)
{
	int rc = await_none(s);

	if (rc == CLI_OK && has_version)
		rc = change(s, fs_raise_version);
	return rc == CLI_OK && has_version ? await_none(s) : rc;
}

int upgrade_fs(struct steering *s, int (*raise_level)(struct steering *s))
{
	struct cli_session *c = s->session;
	struct msg m = {""};
	uint32_t version = 0; /* stays on a standby, which takes its source's */
	int err, rc = cli_connect(c, CLI_ADMIN);

	if (rc != CLI_OK)
		return rc;
	if (c->role < KV_ROLE_ADMIN)
		return cli_lacks_role(c, "admin");
	fs_backend_kv(&c->backend, c->client, loop_env(c->loop), loop_fibers(c->loop));
	err = fs_read_version(&c->backend, &version, &m);
	if (err && err != ERR_READ_ONLY)
		return cli_failure(c, err, &m);
	if (s->looks)
		return check(s, version);
	if (!kv_has(census_level(s->census), KV_FEATURE_NEAR_STRIPES))
		rc = retire_older(s, version != 0);
	if (rc == CLI_OK)
		rc = raise_level(s);
	if (rc == CLI_OK && version)
		rc = change(s, fs_raise_both);
	if (rc != CLI_OK)
		return rc;
	msg_set(&m, 0, "level %u is in force; the %s refuses clients of 0.6 or older",
		census_level(s->census), version ? "file system has version 3, and" : "standby");
	if (census_level(s->census) < KV_LEVEL)
		msg_add(&m, ". `paxfs upgrade --finish` goes on to level %u", KV_LEVEL);
	return tell(s, version ? FS_VERSION_NEAR : 0, json_array(), m.text);
}
