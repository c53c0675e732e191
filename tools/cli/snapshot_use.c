#include "tools/cli/snapshot_use.h"

#include "base/err.h"
#include "kv/site.h"
#include "observe/health/snapshot_advice.h"

#define ADVICE_NS (2 * NS_PER_S) /* for each request */

int snapshot_failure(struct cli_session *s, int err, const struct msg *m)
{
	int code;

	if (err == ERR_ACCESS && s->role < KV_ROLE_ADMIN &&
	    s->keyring->trust.trouble == KV_TROUBLE_ROLE) {
		s->told_refusal = true;
		return cli_lacks_role(s, "admin");
	}
	code = cli_failure(s, err, m);
	if (code == CLI_UNREACHABLE)
		(void)cli_store_trouble(s);
	return code;
}

bool snapshot_explain_loss(struct cli_session *s, uint64_t id, struct msg *m)
{
	struct kv_snap snap;
	struct msg why;

	if (id == 0 || kv_snap_find_id(s->client, id, &snap, &why) != ERR_NOT_FOUND)
		return false;
	msg_set(m, 0, "the snapshot was deleted or broken meanwhile: see `paxfs snapshot ls`");
	return true;
}

int snapshot_open(struct cli_session *s, const char *name, struct snapshot_tree *out)
{
	struct fs_backend backend;
	struct kv_snap snap;
	struct msg m = {""};
	int err = kv_site_find_snap(s->client, name, &snap, &m);

	out->fs = NULL;
	if (err)
		return snapshot_failure(s, err, &m);
	kv_pinned_init(&out->pinned, s->client, snap.id);
	fs_backend_pinned(&backend, &out->pinned, loop_env(s->loop), loop_fibers(s->loop));
	err = fs_open(&backend, &(struct fs_options){.observer = true}, &out->fs, &m);
	return err ? snapshot_failure(s, msg_wrap(&m, err, "snapshot %s", name), &m) : CLI_OK;
}

bool snapshot_may_keep(const struct cli_session *s)
{
	return s->role >= KV_ROLE_ADMIN || s->keyring->trust.who.pass.mirror;
}

int snapshot_find_step(struct cli_session *s, struct kv_snap *out, struct msg *m)
{
	struct msg why;
	int err = kv_site_find_latest(s->client, snapshot_may_keep(s), out, &why);

	if (err == ERR_INVAL)
		*out = (struct kv_snap){0};
	else if (err)
		*m = why;
	return err == ERR_INVAL ? 0 : err;
}

void snapshot_advise(struct cli_session *s, struct msg *m)
{
	struct kv_client_config cfg = cli_client_config(s);
	struct kv_client *client = NULL;
	struct msg why;

	cfg.timeout_ns = cfg.connect_timeout_ns = ADVICE_NS;
	cfg.session = false;
	if (s->keyring->trust.who.role < KV_ROLE_READER || kv_client_open(&cfg, &client, &why) != 0)
		return;
	snapshot_advice_ask(client, s->options->endpoints ? s->endpoints : NULL, m);
	kv_client_close(client);
}
