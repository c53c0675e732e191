/* The controller's stand-in for a trusted mount (README.md, "Tenants"). The usual fibers of a mount
 * do most of its work. */
#include "base/bytes.h"
#include "fs/hold/hold.h"
#include "fs/volume.h"

#define LOOK_NS (HOLD_PATROL_NS / 2) /* at its duty */
#define REST_NS (2 * NS_PER_S)	  /* outlasts the last requests of a revoked tenant */

/* ---- batches and holds of ended sessions without an M: no cleaner would find them ---- */

static bool note_session(void *sessions, const struct txn_item *it)
{
	uint64_t session = 0;
	uint32_t count;

	if (it->key.len == FS_KEY_HEAD + 16u)
		session = be64_get(it->key.p + FS_KEY_HEAD + 8);
	else if (it->key.len == FS_KEY_HEAD + 8u)
		(void)fs__batch_decode(it->value, &session, &count);
	if (session)
		hold__add_once(sessions, session);
	return true;
}

static int take_strays(struct fs *fs)
{
	struct hold_list all = {0}, known = {0};
	int err = hold__scan(fs, FS_KIND_QUEUE, NULL, false, note_session, &all);

	if (!err)
		err = hold__scan(fs, FS_KIND_HOLD, NULL, true, note_session, &all);
	hold__add_all(&known, &all);
	if (!err && all.count > 0)
		err = hold__forget_strays(fs, &known);
	for (uint32_t i = 0; !err && i < all.count; i++)
		if (known.v[i] == 0)
			err = hold__take_over(fs, all.v[i]);
	hold__release(&known);
	hold__release(&all);
	return err;
}

/* A tenant's M names a cleaner, and so does a dead mount's until its sweep has ended. */
static bool has_work(struct fs *fs)
{
	struct hold_mounts m = {0};
	bool any = hold__mounts_read(fs, &m) != 0 || hold__backlog(fs) > 0;

	for (uint32_t i = 0; i < m.count; i++)
		any |= m.v[i].rec.cleaner != 0;
	hold__mounts_release(&m);
	return any;
}

/* ---- its life ---- */

/* False: it must leave. It returns early if its duty changes. @fs may be NULL. */
static bool rest(const struct kv_janitor *j, struct fs *fs, uint64_t ns)
{
	enum kv_janitor_duty duty = j->duty(j->node);

	for (uint64_t slept = LOOK_NS; slept <= ns && j->duty(j->node) == duty; slept += LOOK_NS) {
		if (duty == KV_JANITOR_LEAVES || fiber_sleep(LOOK_NS) != 0)
			return false;
		if (fs && slept % HOLD_PATROL_NS == 0 && j->is_reader(j->node, 0))
			hold__patrol(fs);
	}
	return j->duty(j->node) != KV_JANITOR_LEAVES;
}

static bool serve(const struct kv_janitor *j, struct fs *fs)
{
	bool is_done = false;

	hold__patrol_begin(fs, j);
	while (!is_done && !fs->replaced && !fs->holds->lost) {
		bool finishes = j->duty(j->node) == KV_JANITOR_FINISHES;

		if (!rest(j, fs, finishes ? REST_NS : HOLD_LOOK_NS))
			break;
		is_done = take_strays(fs) == 0 && finishes && !has_work(fs);
		if (j->is_reader(j->node, 0))
			is_done &= hold__drop_ended_waits(fs) == 0;
	}
	return is_done && j->duty(j->node) == KV_JANITOR_FINISHES;
}

/* A standby takes no record. The janitor waits there, because each new session costs log entries.
 */
bool fs_volumes_be_janitor(const struct kv_janitor *j)
{
	static const struct fs_options o = {.janitor = true};
	struct fs_backend b;
	struct fs *fs = NULL;
	struct msg m;
	bool is_done;
	int err;

	CHECK(kv_client_id(j->client) != 0);
	do {
		fs_backend_kv(&b, j->client, j->env, j->fibers);
		err = fs_open(&b, &o, &fs, &m);
	} while (err == ERR_READ_ONLY && rest(j, NULL, HOLD_LOOK_NS));
	is_done = !err && serve(j, fs);
	fs_close(fs);
	return is_done;
}
