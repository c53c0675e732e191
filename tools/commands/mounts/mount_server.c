/* The server: the anchor's child, which answers the kernel (mount/handover/ANCHOR.md). */
#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/address_list.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "mount/handover/anchor_link.h"
#include "tools/cli/address_book.h"
#include "tools/cli/host_names.h"
#include "tools/commands/mounts/mount_args.h"

#define NOWHERE "127.0.0.1:0" /* the endpoint until a host name resolves; nobody can listen there */

static struct anchor_link to_anchor;

/* A tenant cannot look up the names above its volume, so its credential has them. */
static int choose_volume(struct mount_options *o, const struct kv_tenancy *t, struct msg *m)
{
	char paths[KV_TENANCY_SIZE];
	const char *rest;
	struct slice path;
	int index;

	if (mount_options_claims(o) && !t->claims)
		return msg_set(m, ERR_PERM,
			       "your key may not use cache=fsync: mount without it, or ask an admin "
			       "for a grant with --cache-fsync");
	if (!o->subdir && t->count == 1)
		o->subdir = mem_must_strdup(t->paths);
	index = o->subdir ? kv_tenancy_find(t, o->subdir, &rest) : -1;
	if (index < 0)
		return msg_set(m, ERR_PERM,
			       "your key is confined to %s: give -o subdir= with %s, or with a "
			       "directory below",
			       kv_tenancy_text(t, paths), t->count == 1 ? "that path" : "one of these");
	path = kv_tenancy_path(t, (uint32_t)index);
	mem_free(o->volume.path);
	o->volume.path = mem_must_printf("%.*s", (int)path.len, (const char *)path.p);
	o->volume.root = t->roots[index];
	o->volume.subdir_len = (size_t)(rest - o->subdir);
	/* Other machines may write here with confined keys, too: mount/mount_privileges.c. */
	o->suid &= o->has_suid || !t->writes;
	o->dev &= o->has_dev || !t->writes;
	return 0;
}

static int on_admitted(void *ctx, struct msg *m)
{
	struct mount_args *a = ctx;
	const struct kv_trust *t = &a->keyring->trust;

	a->options.observer = t->who.role == KV_ROLE_READER;
	a->options.may_hold = a->options.observer && t->who.may_hold;
	if (keyring_is_open_store(a->keyring))
		msg_set(&a->notice, 0, KEYRING_OPEN_STORE);
	else if (t->runner_guessed)
		msg_set(&a->notice, 0, "trusting user %u, who runs the first node that answered; "
			"-o store_owner=%u makes sure", t->runner, t->runner);
	else if (a->options.observer && !a->options.read_only)
		msg_set(&a->notice, 0, "your key may only read: mounting read-only");
	a->options.read_only |= a->options.observer;
	if (a->notice.text[0])
		log_info("%s", a->notice.text);
	return t->who.pass.tenancy.count ? choose_volume(&a->options, &t->who.pass.tenancy, m) : 0;
}

static int open_keyring(struct mount_args *a, const char *dir, struct msg *m)
{
	const char *named = a->options.key_file ? a->options.key_file : secure_getenv("PAXFS_KEY_FILE");
	char *path = named ? mount_args_path(named[0] ? dir : NULL, named) : NULL;
	int err = keyring_open(path, &a->keyring, m);

	mem_free(path);
	if (!err)
		err = keyring_aim(a->keyring, a->named, a->anchor_endpoints, m);
	if (err)
		return err;
	if (a->options.store_owner != KV_NO_UID)
		keyring_trust_user(a->keyring, a->options.store_owner);
	keyring_for_mount(a->keyring);
	return 0;
}

static void on_serving(void *ctx, struct mount *mt)
{
	struct mount_args *a = ctx;

	if (mount_kernel_warning(mt))
		msg_add(&a->notice, "%s%s", a->notice.text[0] ? "; " : "", mount_kernel_warning(mt));
	mount_args_leave_session(a);
	anchor_link_serving(&to_anchor, a->notice.text);
}

static void on_shrinking(void)
{
	anchor_link_shrinking(&to_anchor);
}

/* Mounts or takes over, and serves; 0 or an error with its message. */
static int serve(struct mount_args *a, struct msg *m)
{
	struct mount_config cfg = {.endpoints = a->anchor_endpoints,
				   .mountpoint = a->mountpoint,
				   .options = &a->options,
				   .anchor = &to_anchor,
				   .look_up = host_names_look_up,
				   .admitted = on_admitted,
				   .shrinking = on_shrinking,
				   .replaces_dead = to_anchor.replaces_dead,
				   /* Only the anchor may end the wait of a successor. */
				   .connect_timeout_ns = to_anchor.device ? 0 : a->timeout_ns};
	const char *dir = to_anchor.device || to_anchor.replaces_dead ? a->anchor_cwd : NULL;
	int err = mount_args_open_log(a, dir, m);

	if (!err || to_anchor.device) /* a lost log directory must not cost the mount */
		err = open_keyring(a, dir, m);
	if (!err && chdir("/") != 0)
		err = msg_set(m, ERR_IO, "cannot change to directory /: %s", strerror(errno));
	if (!err) {
		m->text[0] = '\0';
		cfg.trust = &a->keyring->trust;
		cfg.memory = address_book_open(cfg.endpoints);
		(void)host_names_init(a->named, cfg.endpoints);
		err = mount_run(&cfg, true, on_serving, a, m);
		address_book_close(cfg.memory);
		if (err == ERR_ACCESS || err == ERR_UNTRUSTED)
			(void)keyring_explain(a->keyring, m);
	}
	keyring_close(a->keyring);
	return err;
}

static int find_store(struct mount_args *a, struct msg *m)
{
	struct keyring *k = NULL;
	int err = keyring_open(a->options.key_file, &k, m);

	if (err)
		return err;
	a->found = keyring_only_store(k);
	keyring_close(k);
	if (!a->found)
		return msg_set(m, ERR_USAGE, "the key file names no store: give its nodes' addresses");
	a->source = a->found;
	return 0;
}

/* The Kubernetes driver leaves the resolved addresses empty, and maybe the source. */
int mount_server_run(struct mount_args *a)
{
	struct msg m = {""};
	char *resolved = NULL;
	int err;

	(void)prctl(PR_SET_NAME, program_invocation_short_name);
	signal(SIGHUP, SIG_IGN); /* until the log is open */
	mount_die_at_faults();
	err = anchor_link_open(&to_anchor, a->anchor_fd, &m);
	if (!err && !a->source[0])
		err = find_store(a, &m);
	a->named = address_list_with_ports(a->source);
	/* As given: mount(8) compares it with fstab. It ignores the slash, which tells commands
	 * that a lone word is a host. */
	if (!a->options.fsname)
		a->options.fsname =
			mem_must_printf("%s%s", a->source, mount_args_is_list(a->source) ? "" : "/");
	if (!err && !a->anchor_endpoints[0]) {
		if (to_anchor.device) /* an outage may include the resolver */
			resolved = host_names_resolve_briefly(a->named);
		else
			err = cli_resolve(a->named, &resolved, &m);
		a->anchor_endpoints = resolved ? resolved : NOWHERE;
	}
	if (!err)
		err = serve(a, &m);
	if (err)
		anchor_link_failed(&to_anchor, err, m.text[0] ? m.text : err_text(err));
	mem_free(resolved);
	return err ? CLI_FAILED : CLI_OK;
}
