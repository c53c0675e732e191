/* A command's fiber, its client, and what to say when the store does not answer; see cli.h. */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/address_list.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"
#include "mount/mount_tree.h"
#include "net/address.h"
#include "net/net.h"
#include "tools/cli/address_book.h"
#include "tools/cli/cli.h"
#include "tools/cli/host_names.h"
#include "tools/cli/mounted.h"
#include "tools/cli/own_node.h"
#include "tools/cli/snapshot_use.h"
#include "tools/ask/interrupt.h"
#include "tools/local/local_store.h"
#include "tools/ask/reach.h"

#define LEAVE_S	   1u		  /* after a signal, for a command that has only to leave */
#define FINISH_S   10u		  /* ... and for one that has something to put right */

struct cli_job {
	struct cli_session session;
	enum cli_need need;
	int (*fn)(struct cli_session *s, void *ctx);
	void *ctx;
	struct fiber *fiber;
	struct loop_async *wake;
	int exit_code;
};

/* ---- the store ---- */

struct reach_way cli_way(const struct cli_session *s)
{
	uint64_t timeout_ns = s->options->timeout_ns ? s->options->timeout_ns : UINT64_MAX;

	return (struct reach_way){s->transport, s->endpoints, s->memory,
				  .wait_ns = u64_min(timeout_ns, REACH_WAIT_NS),
				  .retry_ns = s->options->timeout_given ? timeout_ns : 0};
}

static bool tell_refusal(struct cli_session *s, int err)
{
	struct msg m;

	if ((err != ERR_ACCESS && err != ERR_UNTRUSTED && err != ERR_UNKNOWN_KEY) ||
	    !keyring_explain(s->keyring, &m))
		return false;
	cli_error(0, "%s", m.text);
	s->told_refusal = true;
	return true;
}

int cli_failure(struct cli_session *s, int err, const struct msg *m)
{
	if (tell_refusal(s, err))
		return cli_exit_code(err);
	return cli_error(cli_exit_code(err), "%s", m->text[0] ? m->text : err_text(err));
}

int cli_lacks_role(const struct cli_session *s, const char *needed)
{
	return cli_error(CLI_FAILED,
			 "permission denied: this command needs the role %s, and you have the role "
			 "%s: %s", needed, kv_role_text(s->role, &s->keyring->trust.who.pass),
			 s->keyring->trust.who.pass.number
				 ? "ask an admin (`paxfs access grant`)" KEYRING_NO_ADMIN
				 : "use sudo");
}

int cli_reach_error(struct cli_session *s, int err, const struct msg *m)
{
	if (err == ERR_NOT_READY)
		return cli_error(CLI_FAILED, KV_ADVICE_CREATE, s->endpoints, s->endpoints);
	if (tell_refusal(s, err))
		return cli_exit_code(err);
	if (err != ERR_UNREACHABLE)
		return cli_error(cli_exit_code(err), "%s", err_text(err));
	if (s->local)
		return cli_error(CLI_UNREACHABLE, "%s; `paxfs local up` starts the store in ./%s",
				 m->text, CLI_LOCAL_DATA);
	return cli_error(CLI_UNREACHABLE, "%s", m->text);
}

int cli_store_trouble(struct cli_session *s)
{
	struct reach r;
	struct msg m = {""};
	struct reach_way way = {s->transport, s->endpoints, s->memory, REACH_WAIT_NS, 0};
	int err = reach_ask(&way, &r, &m);

	if (s->keyring->trust.trouble == KV_TROUBLE_FULL && tell_refusal(s, ERR_ACCESS)) {
		if (!err)
			reach_release(&r);
		return CLI_UNREACHABLE;
	}
	if (err)
		return cli_reach_error(s, err, &m);
	err = reach_judge(&r, &m);
	reach_release(&r);
	return err ? cli_error(CLI_UNREACHABLE, "%s", m.text) : CLI_OK;
}

int cli_store_error(struct cli_session *s, const char *what, int err)
{
	int code = cli_exit_code(err);
	const char *colon = what ? ": " : "";

	what = what ? what : "";
	if (s->keyring->trust.trouble >= KV_TROUBLE_ROLE && tell_refusal(s, err))
		return code;
	if (s->files.is_shut_out)
		return cli_error(
			CLI_FAILED,
			"permission denied: this local store is private, because you can reach "
			"neither its data directory nor its mount; ask its owner");
	if (err == ERR_NOSPACE) {
		struct msg m = {"no space left in the store"};

		snapshot_advise(s, &m);
		return cli_error(code, "%s%s%s", what, colon, m.text);
	}
	if (code != CLI_UNREACHABLE)
		return cli_error(code, "%s%s%s", what, colon, err_text(err));
	if (cli_store_trouble(s) != CLI_OK)
		return code;
	return cli_error(code,
			 "%s%sno answer within %g s, although all groups have a leader; try again",
			 what, colon, (double)s->options->timeout_ns / 1e9);
}

struct kv_client_config cli_client_config(const struct cli_session *s)
{
	bool is_own = host_names_are_for(s->endpoints); /* a mirror's source is a second store */

	return (struct kv_client_config){.endpoints = s->endpoints,
					 .look_up = is_own ? host_names_look_up : NULL,
					 .memory = s->memory,
					 .transport = s->transport,
					 .env = loop_env(s->loop),
					 .fibers = loop_fibers(s->loop),
					 .timeout_ns = s->options->timeout_ns,
					 .connect_timeout_ns = s->options->timeout_ns,
					 .outwaits_claims = !s->options->timeout_given,
					 .is_impatient = s->options->timeout_given,
					 .name = "paxfs command"};
}

int cli_connect(struct cli_session *s, enum cli_need need)
{
	struct kv_client_config cfg = cli_client_config(s);
	struct msg m = {""};
	int err;

	if (need == CLI_NO_CLIENT)
		return CLI_OK;
	err = kv_client_open(&cfg, &s->client, &m);
	if (tell_refusal(s, err))
		return cli_exit_code(err);
	if (err == ERR_NOT_READY)
		return cli_reach_error(s, err, &m);
	if (err == ERR_INTERRUPTED || cli_exit_code(err) == CLI_UNREACHABLE)
		return cli_store_error(s, NULL, err);
	if (err)
		return cli_error(cli_exit_code(err), "cannot reach the store at %s: %s",
				 s->endpoints, m.text[0] ? m.text : err_text(err));
	if (s->options->uses_live_files &&
	    mount_tree_in_transaction(kv_client_layout(s->client)->cluster, s->endpoints))
		return cli_error(CLI_FAILED, MOUNT_TREE_BYPASS);
	kv_client_allow_stale(s->client, s->options->max_stale_ns);
	s->role = s->keyring->trust.who.role;
	s->door = s->keyring->trust.who.door;
	if (need == CLI_ANY_ROLE)
		return CLI_OK;
	if (s->role == KV_ROLE_USER && need != CLI_KEYS)
		return cli_lacks_role(s, need == CLI_ADMIN ? "admin" : "mount or admin");
	if (s->role == KV_ROLE_USER || need == CLI_CLIENT || need == CLI_ADMIN)
		return CLI_OK;
	return cli_open_fs(s);
}

void cli_volume_lost(const char *path)
{
	cli_error(
		0,
		"%s was a volume, and is restored without its quota: that needs the admin role, a "
		"finished upgrade, and a new directory outside other volumes",
		path);
}

int cli_open_fs(struct cli_session *s)
{
	char paths[KV_TENANCY_SIZE];
	struct msg m = {""};
	int err;

	if (s->keyring->trust.who.pass.tenancy.count)
		return cli_error(CLI_FAILED,
				 "permission denied: your key is confined to %s, and can only mount: "
				 "use the files there, or a key with the role user",
				 kv_tenancy_text(&s->keyring->trust.who.pass.tenancy, paths));
	fs_backend_kv(&s->backend, s->client, loop_env(s->loop), loop_fibers(s->loop));
	err = fs_open(&s->backend,
		      &(struct fs_options){.observer = s->role == KV_ROLE_READER,
					   .noatime = s->options->noatime,
					   .volume_lost = cli_volume_lost},
		      &s->fs, &m);
	if (err == ERR_INTERRUPTED || cli_exit_code(err) == CLI_UNREACHABLE)
		return cli_store_error(s, NULL, err);
	return err ? cli_failure(s, err, &m) : CLI_OK;
}

/* ---- the fiber ---- */

static void job_main(void *arg)
{
	struct cli_job *j = arg;

	j->fiber = fiber_self();
	j->exit_code = cli_connect(&j->session, j->need);
	if (j->exit_code == CLI_OK)
		j->exit_code = j->fn(&j->session, j->ctx);
	fs_close(j->session.fs);
	kv_client_close(j->session.client);
	j->fiber = NULL;
	loop_stop(j->session.loop);
}

/* Waiting without a word looks like hanging. This fiber ends with the loop. */
static void break_silence(void *arg)
{
	struct cli_job *j = arg;

	if (fiber_sleep(CLI_SILENCE_NS) == 0 && j->fiber && cli_store_trouble(&j->session) != CLI_OK &&
	    j->fiber)
		fprintf(stderr, "paxfs: waiting for the store (Ctrl-C ends the command)\n");
}

static void on_interrupt(void *ctx)
{
	struct cli_job *j = ctx;

	if (interrupt_came() && j->fiber)
		fiber_interrupt(j->fiber);
}

/* The caller's; NULL: none. Sets *@origin if they may be malformed. */
static char *find_endpoints(struct cli_session *s, const char **origin)
{
	const char *env = getenv("PAXFS_ENDPOINTS");
	char *found;

	if (s->options->endpoints || (env && *env)) {
		*origin = s->options->endpoints ? "--endpoints" : "PAXFS_ENDPOINTS";
		return address_list_with_ports(s->options->endpoints ? s->options->endpoints : env);
	}
	if (s->keyring->file.endpoints[0])
		return address_list_with_ports(s->keyring->file.endpoints);
	/* A local store that the user cannot read must not send the command to another store. */
	s->local = access(CLI_LOCAL_DATA, F_OK) == 0;
	if (s->local)
		return cli_local_endpoints(CLI_LOCAL_DATA);
	found = mounted_here();
	if (found)
		*origin = "no --endpoints given, and this mount has the name";
	return found ? found : keyring_only_store(s->keyring);
}

/* Behind its numbers, a key file has the names that its maker knew. This machine need not know them. */
static char *resolve_endpoints(const char *typed, bool of_key_file, struct msg *m)
{
	char first[ADDRESS_SIZE_MAX];
	const char *rest = typed;

	if (of_key_file && address_list_next(&rest, first) && address_is_numeric(first))
		return host_names_resolve_briefly(typed);
	return cli_resolve_list(typed, m);
}

static int find_store(struct cli_session *s)
{
	const char *origin = NULL;
	char *typed = find_endpoints(s, &origin);
	struct local_store store;
	struct msg m = {""};
	int rc, err;

	if (typed)
		s->endpoints = resolve_endpoints(typed, !origin && s->keyring->file.endpoints[0], &m);
	rc = own_node_lend(s, &typed, origin != NULL);
	if (rc != CLI_OK) {
		mem_free(typed);
		return rc;
	}
	if (!typed)
		return cli_error(CLI_USAGE, "no store given, and ./%s has none: use --endpoints or set "
				 "PAXFS_ENDPOINTS", CLI_LOCAL_DATA);
	if (!s->endpoints && origin)
		msg_wrap(&m, 0, "%s", origin);
	err = s->endpoints ? keyring_aim(s->keyring, typed, s->endpoints, &m) : ERR_USAGE;
	mem_free(typed);
	if (err)
		return cli_error(cli_exit_code(err), "%s", m.text);
	(void)host_names_init(s->keyring->endpoints, s->endpoints);
	if (s->options->has_runner)
		keyring_trust_user(s->keyring, s->options->runner);
	if (s->local && local_store_load(&store, CLI_LOCAL_DATA, NULL) == 0) {
		keyring_trust_user(s->keyring, store.owner);
		local_store_release(&store);
	}
	return CLI_OK;
}

static int run_loop(struct cli_job *j)
{
	const struct cli_client_options *o = j->session.options;
	struct loop *l = j->session.loop;
	int err = kv_transport_net_new(l, &j->session.transport);

	if (err)
		return cli_error(CLI_FAILED, "%s", err_text(err));
	kv_transport_net_fail_fast(j->session.transport);
	j->session.transport->probe = net_probe;
	j->session.keyring->trust.is_operator = j->need != CLI_KEYS && j->need != CLI_ANY_ROLE;
	kv_transport_net_trust(j->session.transport, &j->session.keyring->trust);
	err = loop_async_new(l, on_interrupt, j, &j->wake);
	if (!err)
		err = fiber_start(loop_fibers(l), job_main, j);
	if (err)
		return cli_error(CLI_FAILED, "%s", err_text(err));
	if (j->need != CLI_NO_CLIENT && isatty(STDERR_FILENO))
		(void)fiber_start(loop_fibers(l), break_silence, j);
	interrupt_catch(j->wake, o->finishes ? FINISH_S : LEAVE_S, o->interrupted);
	loop_run(l);
	interrupt_release();
	return j->exit_code;
}

/* Who reads no further (`| head`) has what he wanted. */
int cli_flush(int code)
{
	errno = 0;
	if (fflush(stdout) == 0 && !ferror(stdout))
		return code;
	return errno == EPIPE ? CLI_FAILED
			      : cli_error(CLI_FAILED, "cannot write to standard output%s%s",
					  errno ? ": " : "", errno ? strerror(errno) : "");
}

int cli_run(const struct cli_client_options *o, enum cli_need need,
	    int (*fn)(struct cli_session *s, void *ctx), void *ctx)
{
	struct cli_job j = {.need = need, .fn = fn, .ctx = ctx, .exit_code = CLI_FAILED};
	struct msg m = {""};
	int rc;

	signal(SIGPIPE, SIG_IGN);
	j.session.options = o;
	if (keyring_open(o->key_file, &j.session.keyring, &m) != 0)
		return cli_error(CLI_FAILED, "%s", m.text);
	rc = find_store(&j.session);
	if (rc == CLI_OK && loop_new(&j.session.loop, &m) != 0)
		rc = cli_error(CLI_FAILED, "%s", m.text);
	if (rc == CLI_OK) {
		j.session.memory = address_book_open(j.session.endpoints);
		rc = run_loop(&j);
	}
	if (rc != CLI_OK && !j.session.told_refusal)
		(void)tell_refusal(&j.session, ERR_ACCESS);
	address_book_close(j.session.memory);
	loop_async_free(j.wake);
	kv_transport_net_free(j.session.transport);
	keyring_close(j.session.keyring);
	mem_free(j.session.endpoints);
	/* the loop goes with the process: closing handles may still be under way */
	return cli_flush(rc);
}
