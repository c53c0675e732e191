/* `paxfs mirror demote`, `promote` and `forget`, and the fail-back of `follow`. */
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "admin/mirror/mirror_switch.h"
#include "base/err.h"
#include "base/u64.h"
#include "tools/cli/sessions.h"
#include "tools/commands/mirror/mirror_link.h"
#include "tools/commands/monitor/top.h"
#include "tools/output/json_out.h"

#define LAST_LOOK_NS (3 * NS_PER_S) /* at a source whose last state is here; it may be off by now */
#define LAST_STEPS   2u		    /* the first one may have begun before the demotion */

#define MOUNT_LOOKS   20u
#define MOUNT_LOOK_NS (100 * NS_PER_MS)
#define MOUNTS_NAMED  3u

#define START_OVER (-1) /* in place of an exit code */

struct change {
	struct cli_session *session;
	const struct mirror_args *args;
	struct mirror mirror;
	enum kv_site_state found; /* when this try began */
	uint32_t tries;
	bool has_begun; /* an earlier try has left the store demoting */
};

static int fail(struct change *c, int err, struct msg *m)
{
	if ((err == ERR_PERM || err == ERR_INVAL) && c->mirror.site.state != c->found)
		err = ERR_CONDITION;
	if (mirror_starts_over(&c->mirror, &err, &c->tries, m))
		return START_OVER;
	return cli_failure(c->session, err, m);
}

static int run_as_admin(struct cli_session *s, void *args, int (*run)(struct change *c))
{
	struct change c = {.session = s, .args = args};
	int rc = mirror_open(s, &c.mirror);

	if (rc == CLI_OK)
		rc = s->role < KV_ROLE_ADMIN ? cli_lacks_role(s, "admin") : START_OVER;
	while (rc == START_OVER) {
		c.found = c.mirror.site.state;
		rc = run(&c);
	}
	fiber_interrupt_clear();
	mirror_close(&c.mirror);
	return rc;
}

static int print_state(const struct change *c, const char *text)
{
	if (c->args->o.json)
		return json_print(json_pack("{s:s}", "state", kv_site_state_name(c->mirror.site.state)),
				  JSON_COMPACT);
	puts(text);
	return CLI_OK;
}

static struct msg moment(uint64_t time_ns)
{
	time_t seconds = (time_t)(time_ns / NS_PER_S);
	struct msg m = {""};
	struct tm tm = {0};

	(void)gmtime_r(&seconds, &tm);
	(void)strftime(m.text, sizeof(m.text), "%Y-%m-%d %H:%M:%S UTC", &tm);
	return m;
}

static bool is_named(const struct kv_follower *f, const char *word)
{
	char id[33];

	cluster_id_text(f->store, id);
	return strlen(word) >= 8 && strncmp(id, word, strlen(word)) == 0;
}

/* ---- demote ---- */

/* Only a mount knows its pending writes, and only its kernel the changed pages of mappings.
 * A mount's session is named HOST:PATH, and may end a moment after `umount`. */
static int check_unmounted(const struct change *c, struct msg *m)
{
	struct cli_session s = *c->session;
	uint32_t mounts, looks = 0;
	struct session_list l;
	int err;

	s.client = c->mirror.standby;
	do {
		err = sessions_read(&s, &l);
		msg_set(m, 0, "the store is still mounted at ");
		mounts = 0;
		for (uint32_t i = 0; i < l.count; i++)
			if (strchr(l.v[i].name, ':') && ++mounts <= MOUNTS_NAMED)
				msg_add(m, "%s%.100s", mounts > 1 ? ", " : "", l.v[i].name);
		sessions_release(&l);
	} while (mounts > 0 && ++looks < MOUNT_LOOKS && (err = fiber_sleep(MOUNT_LOOK_NS)) == 0);
	if (err || mounts == 0)
		return mirror_blame(m, err, "source");
	if (mounts > MOUNTS_NAMED)
		msg_add(m, " and %u more (see `paxfs clients`)", mounts - MOUNTS_NAMED);
	msg_add(m, ": unmount it first. With --force, open files and mappings lose their unsent writes");
	return ERR_INVAL;
}

/* A standby without a copy does not count: the command may have been typed at the wrong store. */
static int find_successor(const struct change *c, uint8_t out[KV_CLUSTER_ID_SIZE], struct msg *m)
{
	const char *to = c->args->to;
	const uint8_t *last = NULL;
	struct kv_followers all = {0};
	int err = kv_followers_list(c->mirror.standby, &all, m);
	uint32_t found = 0;

	for (uint32_t i = 0; i < all.count; i++) {
		const struct kv_follower *f = &all.items[i];

		if (!f->base_time_ns || (to && !is_named(f, to)))
			continue;
		found += !last || memcmp(last, f->store, sizeof(f->store)) != 0;
		last = f->store;
	}
	if (last && found == 1)
		memcpy(out, last, KV_CLUSTER_ID_SIZE);
	kv_followers_release(&all);
	if (err || found == 1 || (!to && (c->args->force || c->mirror.site.state != KV_SITE_SOURCE)))
		return err;
	if (found > 1 || to)
		return msg_set(m, ERR_INVAL,
			       "--to must name one standby with a copy; `paxfs mirror` lists the ids");
	return msg_set(m, ERR_INVAL,
		       "no standby has a copy of this store; --force stops its writes all the same");
}

/* The choice stands until this store is promoted again: its successor may take writes already. */
static int prepare_demotion(struct change *c, struct msg *m)
{
	static const uint8_t none[KV_CLUSTER_ID_SIZE];
	struct kv_site *s = &c->mirror.site;
	char id[33];
	int err;

	if (memcmp(s->successor, none, sizeof(none)) != 0) {
		cluster_id_text(s->successor, id);
		if (c->args->to && strncmp(id, c->args->to, strlen(c->args->to)) != 0)
			return msg_set(m, ERR_INVAL, "this store is demoted for the standby %.8s", id);
		return 0;
	}
	err = find_successor(c, s->successor, m);
	if (!err && s->state != KV_SITE_SOURCE)
		return kv_site_put(c->mirror.standby, s, m);
	return err || c->args->force ? err : check_unmounted(c, m);
}

static int demote(struct change *c)
{
	struct mirror *mi = &c->mirror;
	struct msg m = {""};
	uint64_t version = mi->site.version;
	int err;

	if (c->has_begun && c->found == KV_SITE_SOURCE)
		return cli_error(CLI_FAILED, "`paxfs mirror promote` has ended this demotion");
	err = kv_site_is_standby(&mi->site) ? 0 : prepare_demotion(c, &m);
	if (err)
		return fail(c, err, &m);
	m.text[0] = '\0';
	err = mirror_demote(mi, &m);
	c->has_begun = c->found != KV_SITE_SOURCE || mi->site.version != version;
	if (err == ERR_WOULD_BLOCK)
		cli_error(0, "waiting for mounts to store their changes; `paxfs locks` names them");
	while (err == ERR_WOULD_BLOCK)
		err = mirror_demote(mi, &m);
	if (err && err != ERR_LEVEL && mi->site.version && mi->site.state != KV_SITE_SOURCE &&
	    !kv_site_is_standby(&mi->site))
		msg_add(&m, "; run the command again, or `paxfs mirror promote` to take writes again");
	if (err)
		return fail(c, err, &m);
	return print_state(c, "This store is demoted, and refuses writes.");
}

int mirror_run_demote(struct cli_session *s, void *ctx)
{
	return run_as_admin(s, ctx, demote);
}

/* ---- promote ---- */

/* ERR_PERM: the source answers, and is not demoted for this standby. */
static int take_last_step(struct mirror *mi, struct msg *m)
{
	struct kv_site theirs;
	int err = kv_site_get(mi->source, &theirs, m);
	char id[33];

	if (!err && theirs.state != KV_SITE_DEMOTED)
		(void)mirror_check_source(mi, m); /* records that the last step is not final */
	if (!err && kv_site_is_standby(&theirs))
		return msg_set(m, ERR_INVAL, "the source has become the standby of another site");
	if (!err && theirs.state != KV_SITE_DEMOTED)
		return msg_set(m, ERR_PERM,
			       "the source is not demoted: run `paxfs mirror demote` there first");
	for (uint32_t i = 0; !err && i < LAST_STEPS && (i == 0 || !mi->site.final); i++)
		err = mirror_step(mi, m);
	if (err || mi->site.final)
		return err;
	cluster_id_text(kv_client_layout(mi->standby)->cluster, id);
	return msg_set(m, ERR_PERM,
		       "the source has not chosen this standby: run `paxfs mirror demote --to %.8s` "
		       "there. If the chosen one is lost, use --force", id);
}

static int catch_up(struct change *c, struct msg *m)
{
	struct cli_client_options options = c->args->o;
	struct cli_session own = {.loop = c->session->loop, .options = &options};
	struct mirror *mi = &c->mirror;
	struct mirror_link link = {0};
	struct mirror_notes notes;
	bool was_final = mi->site.final;
	int err;

	if (was_final && !options.timeout_given)
		options.timeout_ns = LAST_LOOK_NS;
	options.timeout_given |= was_final;
	mirror_notes_read(&mi->site, &notes);
	err = mirror_link_open(&link, &own, &notes, m);
	mi->source = link.session.client;
	if (!err)
		err = take_last_step(mi, m);
	mirror_link_explain(&link, err, m);
	mirror_link_close(&link);
	mi->source = NULL;
	if (!err || err == ERR_PERM || err == ERR_INTERRUPTED)
		return err;
	if (was_final && cli_exit_code(err) == CLI_UNREACHABLE) {
		struct msg then = moment(mi->site.base.time_ns);

		fprintf(stderr, "The source does not answer. It was demoted at the last step, %s.\n",
			then.text);
		return mirror_connect(mi, m);
	}
	msg_add(m, "; --force promotes without the last changes");
	return err;
}

static int confirm(const struct change *c)
{
	const struct kv_site *s = &c->mirror.site;
	uint64_t now_ns = env_wall_ns(fiber_env()), lag_ns = now_ns - u64_min(now_ns, s->base.time_ns);
	struct msg then = moment(s->base.time_ns);
	bool keeps_own = s->phase == MIRROR_OWN &&
			 s->number == KV_CLUSTER_NUMBER(kv_client_layout(c->mirror.standby)->version);

	if (s->state == KV_SITE_STANDBY && s->base.time_ns && !keeps_own)
		fprintf(stderr, "This standby lacks all changes since %s (%s ago).\n", then.text,
			top_duration((double)lag_ns / 1e9, (char[16]){0}));
	else if (s->state == KV_SITE_STANDBY)
		fputs("This standby goes back to the files that it had as a source.\n", stderr);
	fputs("If the other site takes writes, the two sites will differ.\n", stderr);
	if (c->args->yes)
		return CLI_OK;
	if (!isatty(STDIN_FILENO))
		return cli_error(CLI_FAILED, "nothing was changed: add --yes to accept that");
	return cli_confirm("Type \"yes\" to promote this store: ");
}

static int get_ready(struct change *c)
{
	const struct kv_site *s = &c->mirror.site;
	struct msg m = {""};
	int err = mirror_check_promotion(s, &m);

	if (err == ERR_STALE)
		return cli_failure(c->session, err, &m);
	if (c->args->force)
		return s->state == KV_SITE_STANDBY || err ? confirm(c) : CLI_OK;
	err = s->state == KV_SITE_STANDBY ? catch_up(c, &m) : 0;
	return err ? fail(c, err, &m) : CLI_OK;
}

static int promote(struct change *c)
{
	struct mirror *mi = &c->mirror;
	struct msg m = {""};
	bool had_own = mi->site.phase == MIRROR_OWN;
	int rc = get_ready(c), err;

	if (rc != CLI_OK)
		return rc;
	do
		err = mirror_promote(mi, c->args->force, &m);
	while (err == ERR_WOULD_BLOCK);
	if (err == ERR_PERM)
		msg_add(&m, "; --force promotes it all the same");
	if (err == ERR_NOSPACE)
		msg_add(&m, "; the store stays a standby: delete older steps, or add space");
	if (err)
		return fail(c, err, &m);
	if (had_own && mi->site.phase != MIRROR_OWN && mi->site.base.time_ns)
		fputs("The fail-back had begun, so unsent changes of this store are only in the "
		      "snapshot diverged-DATE.\n", stderr);
	(void)mirror_service_remove(kv_client_layout(mi->standby)->cluster); /* it ends by itself */
	return print_state(c, "This store is the source, and takes writes.");
}

int mirror_run_promote(struct cli_session *s, void *ctx)
{
	return run_as_admin(s, ctx, promote);
}

/* ---- failing back ---- */

int mirror_turn_around(struct mirror *mi, struct msg *m)
{
	struct mirror_return r;
	int err = mirror_fail_back(mi, &r, m);
	struct msg since;

	if (err)
		return err;
	since = moment(r.common_ns);
	if (!r.diverged[0])
		fputs("The other site has all changes of this store.\n", stderr);
	else if (r.common_ns)
		fprintf(stderr, "The snapshot %s keeps the unsent changes since %s.\n", r.diverged,
			since.text);
	else
		fprintf(stderr, "The sites have no common snapshot. %s keeps this store's files.\n",
			r.diverged);
	return 0;
}

/* ---- forget ---- */

static int forget(struct change *c)
{
	const char *word = c->args->words[0];
	struct kv_followers all = {0};
	struct msg m = {""};
	int err = kv_followers_list(c->mirror.standby, &all, &m);
	bool found = false;

	for (uint32_t i = 0; !err && i < all.count; i++) {
		if (!is_named(&all.items[i], word))
			continue;
		found = true;
		err = kv_follower_forget(c->mirror.standby, &all.items[i], &m);
	}
	kv_followers_release(&all);
	if (err)
		return cli_failure(c->session, err, &m);
	if (!found)
		return cli_error(CLI_FAILED, "there is no standby %s; `paxfs mirror` lists them", word);
	return print_state(c, "The store forgets that standby, and drops the snapshots for it.");
}

int mirror_run_forget(struct cli_session *s, void *ctx)
{
	return run_as_admin(s, ctx, forget);
}
