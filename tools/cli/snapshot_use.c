#include "tools/cli/snapshot_use.h"

#include <stdlib.h>

#include "base/err.h"
#include "observe/health/status_size.h"

#define ADVICE_NS    (2 * NS_PER_S) /* for each request */
#define ADVICE_NAMES 3u
#define ADVICE_BYTES 160u /* of names: the advice must fit a message */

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

int snapshot_open(struct cli_session *s, const char *name, struct snapshot_tree *out)
{
	struct fs_backend backend;
	struct kv_snap snap;
	struct msg m = {""};
	int err = kv_snap_find(s->client, name, &snap, &m);

	out->fs = NULL;
	if (err)
		return snapshot_failure(s, err, &m);
	kv_pinned_init(&out->pinned, s->client, snap.id);
	fs_backend_pinned(&backend, &out->pinned, loop_env(s->loop), loop_fibers(s->loop));
	err = fs_open(&backend, &(struct fs_options){.observer = true}, &out->fs, &m);
	return err ? snapshot_failure(s, msg_wrap(&m, err, "snapshot %s", name), &m) : CLI_OK;
}

/* ---- a full store ---- */

static int largest_first(const void *a, const void *b)
{
	const struct kv_snap *x = a, *y = b;

	if (x->bytes != y->bytes)
		return x->bytes > y->bytes ? -1 : 1;
	return (x->id > y->id) - (x->id < y->id);
}

/* One that holds nothing yet is named too: it keeps deletes from freeing space. */
static void name_largest(struct kv_snaps *all, struct msg *m)
{
	size_t names = 0;
	char size[16];

	qsort(all->items, all->count, sizeof(*all->items), largest_first);
	msg_add(m, "; snapshots keep deleted data:");
	for (uint32_t i = 0; i < all->count; i++) {
		const struct kv_snap *snap = &all->items[i];

		names += strlen(snap->name);
		if (i > 0 && (i == ADVICE_NAMES || names > ADVICE_BYTES)) {
			msg_add(m, " and %u more", all->count - i);
			break;
		}
		status_size(size, snap->bytes);
		msg_add(m, "%s %s (%s)", i > 0 ? "," : "", snap->name, size);
	}
	msg_add(m, "; free it with `paxfs snapshot rm NAME`");
}

void snapshot_advise(struct cli_session *s, struct msg *m)
{
	struct kv_client_config cfg = cli_client_config(s);
	struct kv_client *client = NULL;
	struct kv_snaps all;
	struct msg why;

	cfg.timeout_ns = cfg.connect_timeout_ns = ADVICE_NS;
	cfg.session = false;
	if (s->keyring->trust.who.role < KV_ROLE_READER || kv_client_open(&cfg, &client, &why) != 0)
		return;
	if (kv_snaps_list(client, &all, &why) == 0) {
		if (all.count > 0) {
			(void)kv_snaps_measure(client, &all, &why); /* a part still helps */
			name_largest(&all, m);
		}
		kv_snaps_release(&all);
	}
	kv_client_close(client);
}
