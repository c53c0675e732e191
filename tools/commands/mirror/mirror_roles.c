/* `paxfs mirror demote`, `promote`, `keep` and `forget`, and the fail-back of `follow`. */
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

#define MOUNT_LOOKS   20u
#define MOUNT_LOOK_NS (100 * NS_PER_MS)
#define MOUNTS_NAMED  3u

#define LATEST	   "latest"
#define START_OVER (-1) /* in place of an exit code */

struct change {
	struct cli_session *session;
	const struct mirror_args *args;
	struct mirror mirror;
	struct mirror_promotion promotion;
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

static int demote(struct change *c)
{
	struct mirror *mi = &c->mirror;
	struct msg m = {""};
	uint64_t version = mi->site.version;
	int err = 0;

	if (c->has_begun && c->found == KV_SITE_SOURCE)
		return cli_error(CLI_FAILED, "`paxfs mirror promote` has ended this demotion");
	if (!kv_site_is_standby(&mi->site))
		err = mirror_choose_successor(mi, c->args->to, c->args->force, &m);
	if (!err && c->found == KV_SITE_SOURCE && !c->args->force)
		err = check_unmounted(c, &m);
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
		err = mirror_take_last_step(mi, &c->promotion, m);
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

	if (c->args->at)
		fprintf(stderr, "This standby goes back to %s, and keeps its latest step.\n",
			c->args->at);
	else if (s->state == KV_SITE_PROMOTING)
		fputs("This standby gives up its promotion with --at, and serves its latest state.\n",
		      stderr);
	else if (s->state == KV_SITE_STANDBY && s->base.time_ns && !keeps_own)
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
	int err = c->args->at ? mirror_choose_state(&c->mirror, c->args->at, &c->promotion, &m) : 0;

	if (err)
		return cli_failure(c->session, err, &m);
	c->promotion.force = c->args->force;
	err = mirror_check_promotion(s, &c->promotion, &m);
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
		err = mirror_promote(mi, &c->promotion, &m);
	while (err == ERR_WOULD_BLOCK);
	if (err == ERR_PERM)
		msg_add(&m, "; --force promotes it all the same");
	if (err == ERR_NOSPACE)
		msg_add(&m, "; it stays a standby, with all its steps: add space, and try again");
	else if (err && c->args->at && mi->site.state == KV_SITE_PROMOTING)
		msg_add(&m, "; repeat the command with the same --at");
	if (err)
		return fail(c, err, &m);
	if (c->promotion.kept[0])
		fprintf(stderr, "The snapshot %s keeps the latest step.\n", c->promotion.kept);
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
		fprintf(stderr,
			"The snapshot %s keeps the unsent changes since %s.\n"
			"To list them, compare it with the snapshot %s.\n",
			r.diverged, since.text, r.common);
	else
		fprintf(stderr, "The sites have no common snapshot. %s keeps this store's files.\n",
			r.diverged);
	return 0;
}

/* ---- keep ---- */

static int keep(struct change *c)
{
	const char *step = c->args->words[0], *name = c->args->words[1];
	struct mirror *mi = &c->mirror;
	struct kv_snap snap;
	struct msg m = {""};
	int err = strcmp(step, LATEST) == 0 ? kv_site_find_latest(mi->standby, false, &snap, &m)
					    : kv_snap_find(mi->standby, step, &snap, &m);

	if (strcmp(name, LATEST) == 0)
		return cli_usage("mirror", "mounts use the name \"" LATEST "\": choose another one");
	if (!err && (!mi->site.since_ns || snap.kind == KV_SNAP_TEMPORARY || snap.kind == KV_SNAP_BASE))
		err = msg_set(&m, ERR_INVAL, "snapshot \"%s\" is no step of a standby", step);
	if (!err)
		err = kv_site_keep(mi->standby, &snap, name, &m);
	if (err)
		return cli_failure(c->session, err, &m);
	if (c->args->o.json)
		return json_print(json_pack("{s:s, s:s}", "step", snap.name, "name", name),
				  JSON_COMPACT);
	printf("%s is now the snapshot %s, which never expires.\n", snap.name, name);
	return CLI_OK;
}

int mirror_run_keep(struct cli_session *s, void *ctx)
{
	return run_as_admin(s, ctx, keep);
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
		if (!mirror_is_named(&all.items[i], word))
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
