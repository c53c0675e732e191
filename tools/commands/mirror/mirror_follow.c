/* `paxfs mirror follow`: records source and options, and then steps or installs the service. */
#include <inttypes.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/err.h"
#include "base/list.h"
#include "base/u64.h"
#include "tools/ask/interrupt.h"
#include "tools/cli/passes.h"
#include "tools/commands/mirror/mirror_link.h"
#include "tools/output/progress_line.h"
#include "tools/output/table.h"

#define EVERY_NS_DEFAULT (60 * NS_PER_S)
#define STEPS_DEFAULT	 60u
#define STEPS_MAX	 1500u
#define RETRY_NS_MIN	 NS_PER_S
#define RETRY_NS_MAX	 (60 * NS_PER_S)

static_assert(STEPS_MAX < KV_SNAPS_MAX, "the catalog has space for the next step");

struct follower {
	struct cli_session *session;
	const struct mirror_args *args;
	struct mirror mirror;
	struct mirror_notes notes;
	struct mirror_link link;
	struct progress_line line;
};

static uint64_t now_ns(void)
{
	return env_mono_ns(fiber_env());
}

static int open_link(struct follower *f, struct msg *m)
{
	int err = f->link.session.client ? 0 : mirror_link_open(&f->link, f->session, &f->notes, m);

	f->mirror.source = f->link.session.client;
	return err;
}

/* ---- the source and the options ---- */

static int choose_source(struct follower *f, struct msg *m)
{
	bool asks = isatty(STDIN_FILENO);
	struct kv_token token;
	int err;

	mirror_notes_read(&f->mirror.site, &f->notes);
	if (f->args->from || f->args->key_file || (asks && mirror_notes_have_source(&f->notes)))
		return mirror_notes_take_options(&f->notes, f->args, m);
	(void)prctl(PR_SET_DUMPABLE, 0, 0, 0, 0);
	if (asks)
		fputs("Paste the token: ", stderr);
	err = passes_read_token(STDIN_FILENO, &token);
	if (err == ERR_NOT_FOUND || (err == ERR_IO && !interrupt_came())) /* empty, or closed */
		return 0;
	if (err)
		return msg_set(m, err, "that is no token, or not all of one: give the line that "
				       "`paxfs access grant mirror NAME` has printed");
	err = mirror_link_redeem(f->session, &token, &f->notes, m);
	kv_token_release(&token);
	return err;
}

static uint64_t interval_ns(const struct kv_site *s)
{
	return s->every_ns ? s->every_ns : EVERY_NS_DEFAULT;
}

static int choose_times(const struct mirror_args *a, struct kv_site *s, struct msg *m)
{
	bool keeps_default = s->notes_len == 0 || s->keep_ns == STEPS_DEFAULT * interval_ns(s);
	struct mirror_notes notes;

	mirror_notes_read(s, &notes);
	if (a->every_ns || (!a->once && !s->every_ns))
		s->every_ns = a->every_ns ? a->every_ns : EVERY_NS_DEFAULT;
	if (a->has_keep)
		s->keep_ns = a->keep_ns;
	else if (keeps_default && !notes.has_keep)
		s->keep_ns = STEPS_DEFAULT * interval_ns(s);
	if (s->every_ns && s->keep_ns / s->every_ns > STEPS_MAX)
		return msg_set(m, ERR_USAGE,
			       "--keep may be at most %u times --every; `paxfs snapshot schedule` "
			       "keeps some steps for longer", STEPS_MAX);
	return 0;
}

static int check_standby(const struct follower *f, struct msg *m)
{
	struct kv_site trial = f->mirror.site;

	if (trial.state == KV_SITE_PROMOTING)
		return msg_set(m, ERR_INVAL,
			       "a promotion has begun: run `paxfs mirror promote` again, with the same "
			       "options");
	if (trial.state != KV_SITE_STANDBY && trial.state != KV_SITE_DEMOTED)
		return msg_set(m, ERR_INVAL,
			       "this store has files of its own, and a mirror would replace them: make "
			       "a new store with `paxfs setup --standby`. A former source needs `paxfs "
			       "mirror demote` first");
	return choose_times(f->args, &trial, m);
}

/* The source must accept the standby before anything is recorded, or a service is installed. */
static int configure(struct follower *f, struct msg *m)
{
	struct mirror *mi = &f->mirror;
	int err = check_standby(f, m);

	if (!err)
		err = open_link(f, m);
	if (!err && mi->site.state == KV_SITE_DEMOTED)
		err = mirror_turn_around(mi, m);
	if (!err)
		err = mirror_check_source(mi, m);
	if (!err)
		err = mirror_take_over(mi, m);
	if (!err)
		err = choose_times(f->args, &mi->site, m);
	if (!err)
		err = mirror_register(mi, m);
	mirror_link_explain(&f->link, err, m);
	if (err)
		return err;
	if (f->args->has_rate && !f->args->once)
		f->notes.rate = f->args->rate;
	f->notes.has_keep |= f->args->has_keep;
	if (!mi->site.since_ns)
		mi->site.since_ns = env_wall_ns(fiber_env());
	mirror_notes_write(&f->notes, &mi->site);
	return kv_site_put(mi->standby, &mi->site, m);
}

/* ---- one step ---- */

static void show_progress(struct mirror *mi)
{
	struct follower *f = container_of(mi, struct follower, mirror);
	struct msg text;

	msg_set(&text, 0, "copied %s; at %u %% of all places", CELL_SIZE(mi->step.copied.bytes),
		mirror_percent(slice_of(mi->site.cursor, mi->site.cursor_len)));
	progress_line_show(&f->line, &text, now_ns());
}

static void print_step(const struct follower *f, double seconds)
{
	const struct mirror_outcome *o = &f->mirror.step;
	uint64_t undone = o->undone.puts + o->undone.deletes;

	if (f->args->o.json) {
		(void)json_print(json_pack("{s:s, s:I, s:I, s:I, s:I, s:I, s:b, s:b, s:f}", "step",
					   o->name, "time_ns", (json_int_t)f->mirror.site.base.time_ns,
					   "bytes", (json_int_t)o->copied.bytes, "written",
					   (json_int_t)o->copied.puts, "deleted",
					   (json_int_t)o->copied.deletes, "undone", (json_int_t)undone,
					   "resumed", o->resumed, "compared", o->compared, "seconds",
					   seconds),
				 JSON_COMPACT);
	} else {
		printf("%s: copied %s in %.1f s; wrote %" PRIu64 " records, deleted %" PRIu64 "%s%s\n",
		       o->name, CELL_SIZE(o->copied.bytes), seconds, o->copied.puts, o->copied.deletes,
		       o->resumed ? "; resumed" : "", o->compared ? "; compared all data" : "");
	}
	(void)fflush(stdout);
}

static void warn_of_loss(struct mirror_outcome *o)
{
	if (o->kept[0])
		cli_error(0, "the source may have lost changes, so %s stays until you remove it with "
			     "`paxfs snapshot rm`", o->kept);
	o->kept[0] = '\0';
}

static int step(struct follower *f, struct msg *m)
{
	uint64_t begin_ns = now_ns();
	int err;

	f->mirror.rate = f->args->has_rate ? f->args->rate : f->notes.rate;
	f->mirror.progress = isatty(STDERR_FILENO) ? show_progress : NULL;
	err = open_link(f, m);
	if (!err)
		err = mirror_step(&f->mirror, m);
	progress_line_clear(&f->line);
	warn_of_loss(&f->mirror.step);
	if (err) {
		mirror_link_explain(&f->link, err, m);
		mirror_fail(&f->mirror, m);
		mirror_link_close(&f->link); /* the next one looks host names up again */
		return err;
	}
	mirror_link_save_pin(&f->link);
	print_step(f, (double)(now_ns() - begin_ns) / 1e9);
	return 0;
}

static int catch_up(struct follower *f)
{
	struct msg m = {""};
	int err = step(f, &m);

	if (!err && f->mirror.step.resumed)
		err = step(f, &m);
	return err ? cli_failure(f->session, err, &m) : CLI_OK;
}

/* ---- following ---- */

/* It takes over first, because only the writer may record that the source does not answer. */
static int step_as_recorded(struct follower *f, struct msg *m)
{
	struct mirror *mi = &f->mirror;
	int err = mirror_connect(mi, m);

	if (!err && mi->site.state != KV_SITE_STANDBY)
		err = msg_set(m, ERR_PERM, "a promotion has begun");
	if (!err && !mi->is_writer) { /* another command may have changed the notes */
		mirror_link_close(&f->link);
		err = mirror_take_over(mi, m);
	}
	if (err) {
		mirror_close(mi);
		return err;
	}
	mirror_notes_read(&mi->site, &f->notes);
	return step(f, m);
}

static int follow(struct follower *f)
{
	const struct kv_site *site = &f->mirror.site;
	uint64_t retry_ns = RETRY_NS_MIN;
	struct msg told = {""};

	while (!interrupt_came() && kv_site_is_standby(site)) {
		uint64_t due_ns = now_ns();
		struct msg m = {""};
		int err = step_as_recorded(f, &m);
		uint64_t every_ns = interval_ns(site);

		if (interrupt_came() || !kv_site_is_standby(site))
			break;
		if (err && strcmp(told.text, m.text) != 0)
			cli_error(0, "%s; trying again", m.text);
		msg_set(&told, 0, "%s", err ? m.text : "");
		if (err)
			due_ns = now_ns() + u64_min(retry_ns, every_ns);
		else if (!f->mirror.step.resumed)
			due_ns += every_ns;
		retry_ns = err ? u64_min(2 * retry_ns, RETRY_NS_MAX) : RETRY_NS_MIN;
		(void)fiber_sleep(due_ns - u64_min(due_ns, now_ns()));
	}
	if (!interrupt_came())
		cli_error(0, "this store is no standby any more, so the mirror ends");
	interrupt_answered();
	return CLI_OK;
}

static int run(struct follower *f)
{
	bool installs = !f->args->once && !f->args->foreground;
	uint8_t store[KV_CLUSTER_ID_SIZE];
	struct msg m = {""};
	int err = check_standby(f, &m);

	memcpy(store, kv_client_layout(f->mirror.standby)->cluster, sizeof(store));
	if (!err && f->session->role < KV_ROLE_ADMIN)
		return cli_lacks_role(f->session, "admin");
	if (!err && installs && mirror_service_check(store) != CLI_OK)
		return cli_error(CLI_FAILED, "--foreground and --once need no service");
	if (!err)
		err = choose_source(f, &m);
	if (!err)
		err = configure(f, &m);
	for (uint32_t tries = 0; mirror_starts_over(&f->mirror, &err, &tries, &m);)
		err = configure(f, &m);
	if (err)
		return cli_failure(f->session, err, &m);
	if (!installs)
		return f->args->once ? catch_up(f) : follow(f);
	mirror_close(&f->mirror);
	return mirror_service_install(f->session, store);
}

int mirror_run_follow(struct cli_session *s, void *ctx)
{
	struct follower f = {.session = s, .args = ctx};
	int rc = mirror_open(s, &f.mirror);

	if (rc == CLI_OK)
		rc = f.args->is_service ? follow(&f) : run(&f);
	fiber_interrupt_clear();
	mirror_close(&f.mirror);
	mirror_link_close(&f.link);
	return rc;
}
