/* From the words of a key command to keys, by the rule of tools/cli/mounted.h. A *bare* name begins
 * with none of "/", "./" and "../". It must mean the same file to the shell and as a key. */
#include <stdatomic.h>
#include <stdio.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/mono_clock.h"
#include "base/thread.h"
#include "mount/control_protocol.h"
#include "tools/commands/files/cmd_kv.h"

static bool is_bare(const char *path)
{
	size_t dots = strspn(path, ".");

	return dots > 2 || (path[dots] != '/' && path[dots] != '\0');
}

static const char *skip_separators(const char *path)
{
	while (path[0] == '/' || (path[0] == '.' && (path[1] == '/' || !path[1])))
		path++;
	return path;
}

/* The part of @path behind the names of @front. NULL: @path is NULL, or begins with other names. */
static const char *behind(const char *path, const char *front)
{
	while (path && *(front = skip_separators(front))) {
		size_t n = strcspn(front, "/");

		path = skip_separators(path);
		path = strcspn(path, "/") == n && strncmp(path, front, n) == 0 ? path + n : NULL;
		front += n;
	}
	return path;
}

static bool has_names(const char *path, const char *names)
{
	const char *rest = behind(path, names);

	return rest && !*skip_separators(rest);
}

/* ---- before the store is known: what the shell means ---- */

struct resolving {
	struct kv_args *a;
	atomic_int done; /* words */
	int rc;
};

static int resolve(const struct kv_args *a, struct kv_path *k)
{
	enum mounted_links links = a->at	? MOUNTED_AS_NAME
				   : k->is_name ? MOUNTED_FOLLOW
						: MOUNTED_OPEN;
	int rc = mounted_resolve_key(k->typed, links, &k->found);

	if (rc != CLI_OK && is_bare(k->typed))
		cli_error(0, "if you mean the key from the store's root, write /%s", k->typed);
	return rc;
}

static void *resolve_all(void *arg)
{
	struct resolving *r = arg;

	for (; r->rc == CLI_OK && r->done < r->a->path_count; r->done++)
		r->rc = resolve(r->a, &r->a->paths[r->done]);
	return NULL;
}

/* A mount that hangs holds its caller in the kernel, so only another thread can obey --timeout. */
static int resolve_in_time(struct kv_args *a)
{
	struct resolving r = {.a = a};
	pthread_t thread;

	if (!a->o.timeout_ns ||
	    thread_start("paths", THREAD_NO_SIGNALS, resolve_all, &r, &thread) != 0) {
		resolve_all(&r);
		return r.rc;
	}
	if (thread_join_until(thread, mono_clock_ns() + a->o.timeout_ns, NULL) == 0)
		return r.rc;
	_exit(cli_error(
		CLI_UNREACHABLE,
		"%s: a mount on this path gave no answer within %g s; give a key that leads "
		"into no mount, such as /KEY from the store's root",
		a->paths[r.done < a->path_count ? r.done : 0].typed,
		(double)a->o.timeout_ns / 1e9));
}

int kv_paths_resolve(struct kv_args *a)
{
	bool name_mounts = a->path_count > 0;
	int rc = resolve_in_time(a);

	for (const struct kv_path *k = a->paths; k < a->paths + a->path_count; k++)
		name_mounts = name_mounts && k->found.source && !is_bare(k->typed);
	if (rc == CLI_OK && name_mounts) /* a key must not follow another word into its store */
		mounted_choose_store(&a->paths[0].found, &a->o);
	return rc;
}

/* ---- with the store: the keys ---- */

/* NULL if @p may be a live file of this store. */
static const char *foreign_place(const struct cli_session *s, const struct mounted_path *p)
{
	char own[sizeof(p->tree.cluster)];

	cluster_id_text(kv_client_layout(s->client)->cluster, own);
	if (!p->tree.cluster[0])
		return NULL;
	if (!p->tree.live)
		return "a snapshot, a transaction or the control directory";
	return strcmp(p->tree.cluster, own) != 0 ? "another store" : NULL;
}

static int refuse_bare(const char *typed, const char *shell, const char *prefix)
{
	char *rooted = mem_must_printf("/%s", typed);
	struct mounted_path p;
	bool is_key = mounted_resolve_key(rooted, MOUNTED_AS_NAME, &p) == CLI_OK && !p.source;

	cli_error(
		0,
		"%s is ambiguous: the shell means %s, but the key means %s%s%s of the store; write "
		"./%s for the first, or %s for the second",
		typed, shell, prefix[0] && prefix[0] != '/' ? "/" : "", prefix, rooted, typed,
		is_key ? rooted : "change into another directory");
	mounted_release(&p);
	mem_free(rooted);
	return CLI_USAGE;
}

/* The role user cannot look names up, so a node does. */
static int verify(struct cli_session *s, const struct mounted_path *p, const char *key)
{
	size_t above = (size_t)(key - p->key);
	struct fs_answer a = {.ino = 0};
	int rc, err;

	if (s->role != KV_ROLE_USER || p->anchor_len == 0 || p->anchor_len < above)
		return mounted_verify(s, p);
	err = kv_call_on(
		s, p->anchor_len > above ? slice_of(key, p->anchor_len - above) : slice_str("/"),
		(struct fs_call){.verb = FS_STAT}, &a);
	rc = mounted_judge(s, p, err, a.ino);
	fs_answer_release(&a);
	return rc;
}

/* The store walks the name as typed, so a concurrent rename cannot mislead the command. */
static int settle_bare(struct cli_session *s, const struct kv_path *k, const char *prefix)
{
	const struct mounted_path *p = &k->found;
	const char *foreign = foreign_place(s, p), *key = behind(p->key, prefix);
	struct msg shell;

	if (!foreign && key &&
	    (has_names(key, k->typed) ||
	     (!p->strays && has_names(behind(p->literal, prefix), k->typed))))
		return p->tree.live && !prefix[0] ? CLI_OK : verify(s, p, key);
	if (foreign)
		msg_set(&shell, 0, "a file of %s", foreign);
	else
		msg_set(&shell, 0, "%s", p->key);
	return refuse_bare(k->typed, shell.text, prefix);
}

static int settle_path(struct cli_session *s, struct kv_path *k, const char *prefix)
{
	const struct mounted_path *p = &k->found;
	const char *foreign = foreign_place(s, p), *key = behind(p->key, prefix);

	if (foreign)
		return cli_error(CLI_USAGE,
				 "%s lies in %s, not in the live tree of the store at %s", k->typed,
				 foreign, s->endpoints);
	if (!p->tree.live)
		return cli_error(CLI_USAGE,
				 "the mount of %s runs an older paxfs: upgrade it, or give the key "
				 "from the store's root", k->typed);
	if (!key)
		return cli_error(CLI_FAILED,
				 "%s: permission denied: your credential covers only %s", k->typed,
				 prefix);
	mem_free(k->key);
	k->key = mem_must_printf("%s%s", key, p->wants_dir || !key[0] ? "/" : "");
	return verify(s, p, key);
}

int kv_paths_settle(struct cli_session *s, struct kv_args *a)
{
	const char *prefix =
		s->role == KV_ROLE_USER ? s->keyring->trust.who.pass.export.prefix : "";
	int rc = CLI_OK;

	for (struct kv_path *k = a->paths; rc == CLI_OK && k < a->paths + a->path_count; k++) {
		k->key = mem_must_strdup(k->typed);
		if (k->found.source)
			rc = is_bare(k->typed) ? settle_bare(s, k, prefix)
					       : settle_path(s, k, prefix);
	}
	return rc;
}

void kv_paths_release(struct kv_args *a)
{
	for (struct kv_path *k = a->paths; k < a->paths + a->path_count; k++) {
		mounted_release(&k->found);
		mem_free(k->typed);
		mem_free(k->key);
	}
	mem_free(a->paths);
}
