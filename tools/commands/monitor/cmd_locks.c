/* `paxfs locks`: who holds locks, and who waits for them. */
#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/mem.h"
#include "fs/lock/lock_list.h"
#include "kv/reserve.h"
#include "observe/recording/calls.h"
#include "tools/commands/commands.h"
#include "tools/output/json_out.h"
#include "tools/cli/mounted.h"
#include "tools/cli/sessions.h"
#include "tools/output/screen.h"
#include "tools/output/table.h"

#define RELEASE_NS (2 * NS_PER_S) /* a living mount releases a claim sooner */
#define REPORT_NS  NS_PER_S	  /* for a node to pass on the reports of mounts */

static const char help[] =
	"usage: paxfs locks [MNT] [-o json]\n\n"
	"Lists all locks of the store, over all its mounts, and the processes that wait\n"
	"for them. MNT is a mount of the store. The command reads all file names, so it\n"
	"takes long in a large store. It also lists the claims of mounts with\n"
	"cache=fsync; a claim is stuck if its mount does not release it. A process\n"
	"whose lock is shown as lost can change no file: restart it. Rows of the kind\n"
	"txn are reservations of transactions, and the writes that wait for them.\n\n";

struct listing {
	struct cli_session *s;
	struct session_list sessions;
	json_t *json; /* NULL: text */
	uint64_t count;
};

static const char *kind_text(const struct fs_lock *l)
{
	return l->kind == FS_LOCK_FLOCK ? "flock" : "posix";
}

static const char *mode_text(const struct fs_lock *l)
{
	return l->mode == FS_LOCK_SHARED ? "shared" : "exclusive";
}

static json_t *add_json(struct listing *k, const struct fs_lock_item *it, const char *name)
{
	const struct fs_lock *l = it->lock;
	json_t *o = json_pack("{s:I, s:s, s:s, s:I, s:I, s:i, s:b}", "ino",
			      (json_int_t)fs_ino_shown(it->ino), "kind", kind_text(l), "mode",
			      mode_text(l), "start", (json_int_t)l->start, "session",
			      (json_int_t)l->session, "pid", (int)l->pid, "waits", it->waits);

	json_put_text(o, "path", it->path);
	json_put_text(o, "client", name);
	json_object_set_new(o, "end",
			    l->end == UINT64_MAX ? json_null() : json_integer((json_int_t)l->end));
	json_array_append_new(k->json, o);
	return o;
}

static const char *client_of(const struct listing *k, uint64_t session)
{
	const struct session_entry *e = sessions_find(&k->sessions, session);

	return e ? e->name : "(session ended)";
}

static void print_row(struct listing *k, const char *const *cells, const char *file)
{
	static const struct table table =
		TABLE(2, {"kind", -5}, {"mode", -9}, {"state", -5}, {"bytes", -20}, {"pid", 7},
		      {"session", 7}, {"client", -24}, {"file", 0});

	if (k->count++ == 0)
		table_head(stdout, &table);
	table_start(stdout, &table, cells);
	screen_write_name(slice_str(file));
	putchar('\n');
}

static bool show(void *ctx, const struct fs_lock_item *it)
{
	struct listing *k = ctx;
	const struct fs_lock *l = it->lock;

	if (k->json) {
		add_json(k, it, client_of(k, it->lock->session));
		return true;
	}
	print_row(k,
		  CELLS(kind_text(l), mode_text(l), it->waits ? "waits" : "held",
			CELL("%" PRIu64 "-%s", l->start,
			     l->end == UINT64_MAX ? "end" : CELL_NUMBER(l->end)),
			CELL_NUMBER(l->pid), CELL_NUMBER(l->session), client_of(k, l->session), ""),
		  it->path[0] ? it->path : CELL("inode %" PRIu64, fs_ino_shown(it->ino)));
	return true;
}

static void show_claim(void *ctx, const struct fs_listed_claim *c, fs_ino ino, const char *path)
{
	struct listing *k = ctx;

	if (k->json) { /* with all the fields of a lock */
		struct fs_lock l = {
			.mode = FS_LOCK_EXCLUSIVE, .session = c->session, .end = UINT64_MAX};
		json_t *o = add_json(k, &(struct fs_lock_item){ino, path, &l, false},
				     client_of(k, c->session));

		json_put_text(o, "kind", "claim");
		json_object_set_new(o, "wanted", json_boolean(c->wanted));
		json_object_set_new(o, "stuck", json_boolean(c->stuck));
		json_object_set_new(o, "place", json_sprintf("%04x", c->place));
		return;
	}
	print_row(k,
		  CELLS("claim", "exclusive", c->stuck ? "stuck" : "held", "-", "-",
			CELL_NUMBER(c->session), client_of(k, c->session), ""),
		  path[0] ? path : CELL("place %04x", c->place));
}

static void show_reserved(void *ctx, const struct kv_reservation *r, const char *path)
{
	const char *mode = r->is_write ? "write" : "reserved";
	struct listing *k = ctx;

	if (k->json) {
		struct fs_lock l = {.session = r->session, .pid = r->pid, .end = UINT64_MAX};
		json_t *o = add_json(k, &(struct fs_lock_item){r->inode, path, &l, r->waits},
				     client_of(k, r->session));

		json_put_text(o, "kind", "txn");
		json_put_text(o, "mode", mode);
		return;
	}
	print_row(k,
		  CELLS("txn", mode, r->waits ? "waits" : "held", "-",
			r->pid ? CELL_NUMBER(r->pid) : "-", CELL_NUMBER(r->session),
			client_of(k, r->session), ""),
		  path[0] ? path : CELL("inode %" PRIu64, fs_ino_shown(r->inode)));
}

static void take_reserved(void *all, const struct kv_reservation *r)
{
	buf_add(all, r, sizeof(*r));
}

static uint64_t integer_of(const json_t *o, const char *field)
{
	const json_t *value = json_object_get(o, field);

	return value ? (uint64_t)json_integer_value(value) : UINT64_MAX;
}

static void show_lost(struct listing *k, const json_t *mount, const json_t *lost)
{
	struct fs_lock l = {.kind = calls_flag(lost, "flock") ? FS_LOCK_FLOCK : FS_LOCK_POSIX,
			    .pid = (uint32_t)integer_of(lost, "pid"),
			    .start = integer_of(lost, "start"),
			    .end = integer_of(lost, "end"),
			    .session = integer_of(mount, "session")};
	struct fs_lock_item it = {integer_of(lost, "inode"), calls_text(lost, "path"), &l, false};
	char *file;

	if (it.path[0] != '/') /* the mount has forgotten the name */
		it.path = "";
	if (k->json) {
		json_t *o = add_json(k, &it, client_of(k, l.session));

		json_put_text(o, "mode", "none");
		json_put_text(o, "process", calls_text(lost, "process"));
		json_object_set_new(o, "lost", json_true());
		return;
	}
	file = mem_must_printf("%s (restart %s)", it.path[0] ? it.path : CELL("inode %" PRIu64, it.ino),
			       l.pid ? calls_text(lost, "process") : "its holder");
	print_row(k,
		  CELLS(kind_text(&l), "none", "lost", "-", l.pid ? CELL_NUMBER(l.pid) : "-",
			CELL_NUMBER(l.session), client_of(k, l.session), ""),
		  file);
	mem_free(file);
}

/* The store has no record of a lost lock. Each mount reports its own to some node. */
static int list_lost(struct listing *k)
{
	struct cli_session *s = k->s;
	struct kv_answers answers = {0};
	int err = topic_ask(s->transport, kv_client_layout(s->client), "mounts", REPORT_NS, &answers);
	json_t *mounts = err ? NULL : calls_newest_mounts(&answers), *mount, *lost;
	size_t i, j;

	json_array_foreach(mounts, i, mount) {
		if (!sessions_find(&k->sessions, integer_of(mount, "session")))
			continue;
		json_array_foreach(json_object_get(mount, "fenced"), j, lost)
			show_lost(k, mount, lost);
	}
	json_decref(mounts);
	kv_answers_release(&answers);
	return err;
}

static void take_claim(void *ctx, const struct txn_claim *c, bool wanted)
{
	struct fs_listed_claim listed = {c->place, c->session, wanted, false};

	buf_add(ctx, &listed, sizeof(listed));
}

static int read_place(struct kv_client *c, uint16_t place)
{
	uint8_t key[3] = {0};
	struct txn_result r;
	struct txn_mini m;
	int err;

	be16_put(key, place);
	txn_mini_init(&m);
	txn_result_init(&r);
	txn_get(&m, slice_of(key, sizeof(key)));
	err = txn_exec(kv_client_executor(c), &m, &r);
	txn_result_release(&r);
	txn_mini_release(&m);
	return err;
}

static void mark_stuck(struct fs_listed_claim *v, uint32_t count, uint64_t session)
{
	for (uint32_t i = 0; i < count; i++)
		v[i].stuck |= v[i].session == session;
	fprintf(stderr,
		"paxfs: session %" PRIu64
		" does not release its claims, so locks there are not listed.\n"
		"If its mount is dead, run `paxfs clients --evict %" PRIu64 "`\n",
		session, session);
}

struct claimants {
	const struct listing *listing;
	struct fs_listed_claim *claims;
	uint32_t count;
};

/* Asking a silent mount for a claim would cost it its session and its queue. */
static int spare_if_silent(void *ctx, uint32_t index)
{
	const struct claimants *all = ctx;
	uint64_t session = all->listing->sessions.v[index].id;
	bool claims = false, silent = false;
	int err;

	for (uint32_t i = 0; i < all->count; i++)
		claims |= all->claims[i].session == session;
	err = claims ? kv_client_is_silent(all->listing->s->client, session, &silent) : 0;
	if (silent)
		mark_stuck(all->claims, all->count, session);
	return err;
}

/* Asks for each claim. It waits only once for each mount that does not answer. */
static int find_stuck(const struct listing *k, struct fs_listed_claim *v, uint32_t count)
{
	struct kv_client_config cfg = cli_client_config(k->s);
	struct kv_client *hasty = NULL;
	int err;

	cfg.timeout_ns = RELEASE_NS;
	cfg.session = cfg.outwaits_claims = false;
	err = kv_fan_out(k->sessions.count, spare_if_silent, &(struct claimants){k, v, count});
	if (!err)
		err = kv_client_open(&cfg, &hasty, &(struct msg){""});
	for (uint32_t i = 0; !err && i < count; i++) {
		if (v[i].stuck || (err = read_place(hasty, v[i].place)) != ERR_TIMEOUT)
			continue;
		err = 0;
		mark_stuck(v + i, count - i, v[i].session);
	}
	kv_client_close(hasty);
	return err;
}

/* Claims come first, because reading their places ends them. */
static int list(struct listing *k)
{
	struct kv_client *c = k->s->client;
	struct fs_claim_list claims = {.show = show_claim, .show_reserved = show_reserved};
	struct buf all = BUF_INIT, reserved = BUF_INIT;
	int err = 0;

	for (uint32_t group = 1; !err && kv_layout_group(kv_client_layout(c), group); group++) {
		err = kv_client_claims(c, group, take_claim, &all);
		if (!err)
			err = kv_client_reservations(c, group, take_reserved, &reserved);
	}
	buf_must(&all);
	buf_must(&reserved);
	claims.reserved = (const void *)reserved.data;
	claims.reserved_count = (uint32_t)(reserved.len / sizeof(*claims.reserved));
	claims.v = (const void *)all.data;
	claims.count = (uint32_t)(all.len / sizeof(*claims.v));
	if (!err && claims.count > 0)
		err = find_stuck(k, (void *)all.data, claims.count);
	if (!err)
		err = fs_locks_list_with(k->s->fs, &claims, show, k);
	buf_release(&all);
	buf_release(&reserved);
	return err;
}

static int run(struct cli_session *s, void *ctx)
{
	struct listing k = {.s = s};
	int err = sessions_read(s, &k.sessions), rc = CLI_OK;

	(void)ctx;
	if (!err && s->options->json)
		k.json = json_array();
	if (!err)
		err = list_lost(&k);
	if (!err)
		err = list(&k);
	if (!err && k.json)
		rc = json_print(k.json, JSON_COMPACT);
	else
		json_decref(k.json);
	sessions_release(&k.sessions);
	return err ? cli_store_error(s, "locks", err) : rc;
}

static int run_at(struct cli_client_options o, const char *mount)
{
	char *found = NULL;
	struct mounted_path p;
	struct msg m = {""};
	int rc = mounted_resolve(mount, MOUNTED_INSPECT, &p);

	if (rc == CLI_OK && !p.source)
		rc = cli_error(CLI_FAILED, "%s is not a mount of paxfs", mount);
	if (rc == CLI_OK && !o.endpoints)
		o.endpoints = found = cli_resolve_list(p.source, &m);
	if (rc == CLI_OK && !o.endpoints)
		rc = cli_error(CLI_FAILED, "%s; give the store's addresses with --endpoints", m.text);
	mounted_release(&p);
	rc = rc == CLI_OK ? cli_run(&o, CLI_FS, run, NULL) : CLI_FAILED;
	mem_free(found);
	return rc;
}

int cmd_locks(int argc, char **argv)
{
	struct cli_client_options o = {0};
	struct cli_line l = {help, .client = &o, .words_max = 1};

	if (!cli_parse(&l, argc, argv))
		return l.status;
	return l.count ? run_at(o, l.words[0]) : cli_run(&o, CLI_FS, run, NULL);
}
