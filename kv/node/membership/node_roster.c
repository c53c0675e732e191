/* This node's copy of the roster. It comes from meta's log, from the steward, or with a greeting; the
 * higher version counts. Any version but the first marks the directory against older programs. */
#include "base/check.h"
#include "base/err.h"
#include "base/failpoint.h"
#include "base/logger.h"
#include "kv/datadir/datadir_identity.h"
#include "kv/node/access/node_passes.h"
#include "kv/node/node_internal.h"
#include "kv/replica/apply_epoch.h"

bool kv__is_marked(const struct kv_node *n)
{
	return n->roster.version > KV_ROSTER_BORN;
}

bool kv__lacks_mark(const struct kv_node *n, uint32_t mark)
{
	return n->dir.level > KV_LEVEL_ROSTER && mark < n->dir.level;
}

static void derive(struct kv_node *n)
{
	kv_roster_update_layout(&n->roster, &n->layout);
	buf_reset(&n->layout_bytes);
	buf_reset(&n->roster_bytes);
	kv_layout_encode(&n->layout_bytes, &n->layout);
	kv_roster_encode(&n->roster_bytes, &n->roster);
	buf_must(&n->layout_bytes);
	buf_must(&n->roster_bytes);
}

int kv__layout_adopt(struct kv_node *n, struct slice bytes)
{
	int err = kv_layout_decode(bytes, &n->birth);

	if (!err && !kv__is_birth(&n->birth))
		err = ERR_PROTO;
	if (!err)
		err = kv_layout_copy(&n->layout, &n->birth);
	if (err)
		return err;
	kv_layout_encode(&n->birth_bytes, &n->birth);
	buf_must(&n->birth_bytes);
	kv_roster_of_birth(&n->roster, &n->birth);
	if (n->dir.level > 1)
		n->roster.version = KV_ROSTER_MARKED;
	derive(n);
	n->has_layout = true;
	return 0;
}

void kv__roster_free(struct kv_node *n)
{
	kv_roster_release(&n->roster);
	kv_layout_release(&n->birth);
	kv_layout_release(&n->layout);
	buf_release(&n->roster_bytes);
	buf_release(&n->birth_bytes);
	buf_release(&n->layout_bytes);
}

/* ---- newer versions ---- */

static int mark_directory(struct kv_node *n, uint32_t level, struct msg *m)
{
	int err;

	CHECK(level >= KV_LEVEL_FLOOR && level <= KV_LEVEL);
	if (n->dir.level >= level)
		return 0;
	FAILPOINT(mark_before);
	err = datadir_identity_update(&n->dir, n->dir.node, level, m);
	if (err == ERR_NOSPACE && kv__dir_borrow(n, 0))
		err = datadir_identity_update(&n->dir, n->dir.node, level, m);
	FAILPOINT(mark_after);
	if (!err)
		log_info("%s is marked for level %u: older versions refuse it", n->dir.path, level);
	return err;
}

static void follow(struct kv_node *n, bool was_marked)
{
	derive(n);
	if (n->listener)
		kv__gate_follow(n);
	if (!n->connected)
		return;
	for (uint32_t i = 0; i < n->group_count; i++)
		if (!kv_roster_places(&n->roster.groups[i], n->hint[i]))
			n->hint[i] = 0;
	kv__peers_follow(n);
	if (!was_marked)
		kv__introduce_to_all(n);
	kv__tend_soon(n);
}

int kv__roster_mark(struct kv_node *n, uint32_t level, struct msg *m)
{
	uint32_t before = n->dir.level;
	int err = mark_directory(n, level > KV_LEVEL_FLOOR ? level : KV_LEVEL_FLOOR, m);

	if (err)
		return err;
	if (!kv__is_marked(n)) {
		n->roster.version = KV_ROSTER_MARKED;
		follow(n, false);
	}
	if (n->dir.level > before)
		kv__greet_all(n);
	return 0;
}

/* Groups never end, and exactly those that `init` has not made have founders. */
static bool continues(const struct kv_node *n, const struct kv_roster *r)
{
	bool fits = r->group_count >= n->roster.group_count && kv_roster_node(r, n->cfg.id) &&
		    memcmp(r->cluster, n->roster.cluster, sizeof(r->cluster)) == 0;

	for (uint32_t i = 0; fits && i < r->group_count; i++)
		fits = (r->groups[i].founders.count > 0) == (i >= n->birth.group_count);
	return fits;
}

static int take(struct kv_node *n, struct slice bytes, struct msg *m)
{
	bool was_marked = kv__is_marked(n);
	struct kv_roster r;
	int err = 0;

	if (kv_roster_version_of(bytes) <= n->roster.version)
		return 0;
	if (kv_roster_decode(bytes, &r) != 0)
		return msg_set(m, ERR_CORRUPT, "the membership record is malformed");
	if (!continues(n, &r))
		err = msg_set(m, ERR_IDENTITY, "the membership record belongs to another cluster");
	else if (!was_marked)
		err = mark_directory(n, KV_LEVEL_FLOOR, m);
	if (!err && n->roster.version > KV_ROSTER_MARKED) /* else the node starts or joins */
		kv__passes_log(n, &r.access, NULL);
	kv_roster_release(err ? &r : &n->roster);
	if (err)
		return err;
	n->roster = r;
	follow(n, was_marked);
	if (!was_marked)
		kv__greet_all(n);
	return 0;
}

void kv__roster_offer(struct kv_node *n, struct slice bytes)
{
	static struct logger_limit limit;
	struct msg m;
	uint64_t rescue = n->roster.rescue.token;
	int err = n->closed || !kv__rescue_admits(n, bytes) ? 0 : take(n, bytes, &m);

	if (rescue != n->roster.rescue.token)
		kv__rescue_greet_anew(n);
	if (err && err != ERR_IDENTITY) /* the greeting of another cluster has a line of its own */
		logger_write_limited(&limit, 1, LOG_WARN_, "%s", m.text);
}

/* ---- on disk ---- */

int kv__roster_load(struct kv_node *n, struct msg *m)
{
	struct buf b = BUF_INIT;
	int err = datadir_read(&n->dir, DATADIR_ROSTER, &b, m);

	if (!err && (err = take(n, buf_slice(&b), m)) != 0)
		msg_wrap(m, err, "%s/%s", n->dir.path, DATADIR_ROSTER);
	n->membership.roster_saved = n->roster.version;
	n->membership.groups_saved = n->roster.group_count;
	buf_release(&b);
	return err == ERR_NOT_FOUND ? 0 : err;
}

int kv__roster_load_meta(struct kv_node *n, struct msg *m)
{
	struct buf b = BUF_INIT;
	int err = apply_roster_load(kv_apply_engine(n->list[0]->apply), &b);

	if (err == ERR_CORRUPT) /* the file has one; this replica stops when it needs the record */
		err = 0;
	else if (err)
		msg_set(m, err, "group 0: cannot read the membership record: %s", err_text(err));
	else
		err = take(n, buf_slice(&b), m);
	buf_release(&b);
	return err;
}

int kv__roster_write_first(struct kv_node *n, struct slice bytes, struct msg *m)
{
	return kv__dir_write(n, DATADIR_ROSTER, bytes, m);
}

static void saved(void *ctx, int err)
{
	struct kv_node *n = ctx;

	if (!err) {
		n->membership.roster_saved = n->membership.roster_saving;
		n->membership.groups_saved = n->membership.groups_saving;
		kv__rescue_restrain(n);
		kv__groups_grow(n);
		kv__tend_soon(n);
	}
	n->membership.roster_saving = 0;
}

void kv__roster_save(struct kv_node *n)
{
	if (n->membership.roster_saving || n->membership.roster_saved == n->roster.version ||
	    n->roster.level == 1)
		return;
	FAILPOINT(roster_unsaved);
	n->membership.roster_saving = n->roster.version;
	n->membership.groups_saving = n->roster.group_count;
	kv__file_write(n, DATADIR_ROSTER, buf_slice(&n->roster_bytes), saved, n);
}

void kv__roster_without_passes(const struct kv_node *n, struct buf *out)
{
	struct kv_roster r = n->roster;

	r.access.pass_count = r.access.adopted_count = r.access.last_number = 0;
	kv_roster_encode(out, &r);
	buf_must(out);
}

void kv__answer_papers(struct kv_node *n, const struct kv_caller *c)
{
	struct kv_papers p = {.birth = buf_slice(&n->birth_bytes),
			      .roster = buf_slice(&n->roster_bytes)};
	const struct node_conn *conn = kv__conn_of(n, c);
	bool with_passes = !n->has_layout || !conn || conn->identity.role >= KV_ROLE_ADMIN;
	struct buf b = BUF_INIT, bare = BUF_INIT;

	if (!with_passes) {
		kv__roster_without_passes(n, &bare);
		p.roster = buf_slice(&bare);
	}
	kv_papers_encode(&b, &p);
	buf_release(&bare);
	buf_must(&b);
	kv__answer(n, c, n->has_layout ? 0 : ERR_NOT_READY, 0, buf_slice(&b));
	buf_release(&b);
}
