/* The mount's side of control_protocol.h. Each channel has a fiber that carries out its requests. No
 * request of the kernel waits for that work but a READ, which holds no lock and can be interrupted. */
#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/u64.h"
#include "mount/fence/mount_fence.h"
#include "mount/handover/mount_saved.h"
#include "mount/views/mount_views.h"

#define PROGRESS_NS (100 * NS_PER_MS) /* between two records */
#define HEAD_MAX    192u	      /* bytes of a record before its last field */

struct mount_channel {
	struct mount *mount;
	struct fuse_ctx who;
	char *request; /* owned; NULL once its "end" is written */
	struct buf records;
	size_t taken;	 /* of them, by reads */
	size_t room;	 /* for more of them */
	bool overflowed; /* a record found no room */
	uint64_t progress_ns;
	struct fiber *worker, *reader; /* NULL until it runs; NULL unless one waits */
	uint64_t writer, owner;	       /* the processes that sent the last request, and "version" */
	bool has_owner, owner_left;
	bool closed;
	bool by_ioctl; /* so the request may come through a read-only mount */
	struct mount_tries tries;
	uint64_t held; /* the id of its last held view */
	LIST_ENTRY(mount_channel) link;
};

/* ---- records ---- */

static void put(struct mount_channel *c, const char *last, const char *format, ...)
	__attribute__((format(printf, 3, 4)));

static void put(struct mount_channel *c, const char *last, const char *format, ...)
{
	const size_t last_max = CONTROL_READ_MIN - HEAD_MAX - sizeof("...");
	size_t len = strlen(last);
	char head[HEAD_MAX];
	va_list args;

	va_start(args, format);
	vsnprintf(head, sizeof(head), format, args);
	va_end(args);
	buf_add(&c->records, head, strlen(head));
	if (len > last_max) {
		buf_add(&c->records, "...", 3);
		last += len - last_max;
		len = last_max;
	}
	buf_add(&c->records, last, len + 1);
	buf_must(&c->records);
	if (c->reader)
		fiber_wake(c->reader);
}

static void put_view(struct mount_channel *c, const struct mount_view *v)
{
	const char *state = v->state == VIEW_COMMITTING ? "committing"
			    : mount__view_doomed(v)	? "doomed"
							: "open";
	struct fs_view_stats s;

	fs_view_stats_get(v->view, &s);
	put(c, v->label, "view %" PRIu64 " %u %u %" PRIu64 " %s %" PRIu64 " %" PRIu64 " %" PRIu64 " ",
	    v->id, v->uid, v->pid, env_mono_ns(loop_env(c->mount->loop)) - v->begun_ns, state,
	    s.changed_keys, mount__view_bytes(v), s.staged_bytes);
}

static void put_change(void *ctx, const struct fs_view_change *change)
{
	struct mount_channel *c = ctx;

	c->overflowed |= c->records.len > c->room;
	if (c->overflowed)
		return;
	if (change->from)
		put(c, change->from, "from ");
	put(c, change->path, "change %c %c ", change->kind, change->dir ? 'd' : 'f');
}

static void put_group(void *ctx, uint32_t gid, uint64_t count, const char *path)
{
	put(ctx, path, "group %u %" PRIu64 " ", gid, count);
}

static void put_exposed(void *ctx, uint32_t gid, uint64_t count, const char *path)
{
	put(ctx, path, "exposed %u %" PRIu64 " ", gid, count);
}

static void put_acl(void *ctx, uint32_t gid, uint64_t count, const char *path)
{
	put(ctx, path, "acl %u %" PRIu64 " ", gid, count);
}

static void put_conflict(void *ctx, const char *path, bool locked)
{
	put(ctx, path, "conflict %s ", locked ? "locked" : "changed");
}

static void put_cause(void *ctx, enum fs_view_cause cause)
{
	struct mount_channel *c = ctx;

	c->tries.cause = cause;
	put(c, mount__view_cause(cause), "cause ");
}

static void put_progress(void *ctx, uint64_t done, uint64_t total)
{
	struct mount_channel *c = ctx;
	uint64_t now = env_mono_ns(loop_env(c->mount->loop));

	if (now - c->progress_ns < PROGRESS_NS || c->records.len > CONTROL_READ_MIN)
		return;
	c->progress_ns = now;
	put(c, "", "progress %" PRIu64 " %" PRIu64, done, total);
}

/* ---- requests ---- */

static bool may_use(const struct mount_channel *c, const struct mount_view *v)
{
	return v->state != VIEW_ENDED && (c->who.uid == 0 || c->who.uid == v->uid) &&
	       (v->read_only || !c->by_ioctl);
}

/* What follows the first @word of @text; NULL if it begins otherwise. */
static const char *after(const char *text, const char *word)
{
	size_t len = strlen(word);

	if (strncmp(text, word, len) != 0 || (text[len] && text[len] != ' '))
		return NULL;
	return text + len + (text[len] == ' ');
}

static int begin(struct mount_channel *c, enum mount_view_kind kind, const char *label, bool held,
		 struct msg *m)
{
	static struct logger_limit limit;
	struct mount_view *v;
	int err;

	if (kind != VIEW_READ_ONLY && c->by_ioctl)
		return mount__view_explain_begin(kind, ERR_READ_ONLY, m);
	err = kind == VIEW_READ_ONLY ? 0 : mount__fence_admit(c->mount, c->who.pid, m);
	if (err)
		return err;
	err = mount__view_begin(c->mount, &c->who, kind,
				held ? &c->tries : &(struct mount_tries){0}, &v, m);
	if (err == ERR_LIMIT)
		logger_write_limited(&limit, 1, LOG_WARN_, "%s", m->text);
	if (err)
		return err;
	snprintf(v->label, sizeof(v->label), "%s", label);
	v->holder = held ? c : NULL;
	v->tries = &c->tries;
	c->held = held ? v->id : c->held;
	v->pid = held ? (uint32_t)c->who.pid : 0;
	put_view(c, v);
	return 0;
}

static int list(struct mount_channel *c)
{
	const struct mount_view *v;

	TAILQ_FOREACH(v, &c->mount->views->all, link)
		if (may_use(c, v))
			put_view(c, v);
	return 0;
}

/* A user's unread records may take as much memory as one view, and so may the mount's one diff. */
static int diff(struct mount_channel *c, struct mount_view *v, struct msg *m)
{
	struct mount_view_use use = {0};
	const struct mount_channel *x;
	int err;

	if (v->state != VIEW_OPEN)
		return mount__view_busy(v, m);
	mount__view_use(v, &use);
	fiber_mutex_lock(&c->mount->views->diffing);
	c->room = (size_t)c->mount->cfg->options->txn_memory_mib << 20;
	c->overflowed = false;
	LIST_FOREACH(x, &c->mount->views->channels, link)
		if (x->who.uid == c->who.uid)
			c->room -= x->records.len < c->room ? x->records.len : c->room;
	err = fs_view_diff(v->view, put_change, c);
	fiber_mutex_unlock(&c->mount->views->diffing);
	mount__view_done(v, &use);
	if (err == ERR_LIMIT || (!err && c->overflowed))
		return msg_set(m, ERR_LIMIT, "the list of changes is too long: raise the mount "
					     "option txn_memory");
	return err ? msg_set(m, err, "cannot list the changes: %s", err_text(err)) : 0;
}

static int regrouped(struct mount_channel *c, struct mount_view *v, struct msg *m)
{
	const struct fs_view_ids ids = {v->uid, (void *)v->gids.data, v->gids.len / sizeof(uint32_t)};
	struct mount_view_use use = {0};
	int err = 0;

	if (v->state != VIEW_OPEN)
		return mount__view_busy(v, m);
	mount__view_use(v, &use);
	if (v->groups != GROUPS_MAPPED)
		err = fs_view_regrouped(v->view, FS_VIEW_LOST_GROUP, &ids, put_group, c);
	if (!err && v->groups == GROUPS_UNMAPPED)
		err = fs_view_regrouped(v->view, FS_VIEW_EXPOSED, &ids, put_exposed, c);
	if (!err && v->groups != GROUPS_UNASKED)
		err = fs_view_regrouped(v->view, FS_VIEW_LOST_ACL, &ids, put_acl, c);
	mount__view_done(v, &use);
	return err;
}

static int map_groups(struct mount_channel *c, uint64_t id, struct msg *m)
{
	struct buf gids = BUF_INIT;
	int err = mount__gid_map_write(c->mount, &c->who, &gids, m);
	struct mount_view *v = mount__view_find(c->mount, id);

	if (v && v->groups == GROUPS_UNASKED) /* only once, because `regrouped` borrows them */
		v->gids = gids;
	else
		buf_release(&gids);
	if (v && v->groups != GROUPS_UNMAPPED)
		v->groups = err ? GROUPS_UNMAPPED : GROUPS_MAPPED;
	return err;
}

static int touch(struct mount_view *v, struct msg *m)
{
	if (v->state != VIEW_OPEN)
		return mount__view_busy(v, m);
	fs_view_touch(v->view);
	return 0;
}

static int conclude(struct mount_channel *c, struct mount_view *v, bool commits, struct msg *m)
{
	const struct fs_view_report report = {put_conflict, put_progress, c, put_cause};
	enum fs_view_cause cause = c->tries.cause;
	struct fs_view_stats s;
	int err;

	fs_view_stats_get(v->view, &s);
	err = commits ? mount__view_commit(v, &report, m) : mount__view_validate(v, &report, m);
	if (err == ERR_CONFLICT && cause && cause == c->tries.cause && !s.ticket)
		put_cause(c, cause); /* it has made this try read at a pin */
	if (err == ERR_CONFLICT && s.changed_keys == 0 && s.writers == 0)
		put(c, "", "unchanged");
	return err;
}

/* Takes the last field away. */
static bool cut_number(char *request, uint64_t *number)
{
	char *last = strrchr(request, ' '), *end;

	if (!last || last == strchr(request, ' ') || last[1] < '0' || last[1] > '9')
		return false;
	*last = '\0';
	*number = strtoull(last + 1, &end, 10);
	return *end == '\0';
}

static int run_on_view(struct mount_channel *c, struct msg *m)
{
	enum { DIFF, REGROUPED, GROUPS, GUARD, VALIDATE, TOUCH, EXPIRE, COMMIT, ABORT };
	static const char *const verbs[] = {"diff",  "regrouped", "groups", "guard", "validate",
					    "touch", "expire",	  "commit", "abort"};
	const char *id = NULL;
	struct mount_view *v;
	uint64_t ns = 0;
	size_t verb = 0;

	while (verb < sizeof(verbs) / sizeof(verbs[0]) && !(id = after(c->request, verbs[verb])))
		verb++;
	if (!id)
		return msg_set(m, ERR_USAGE, "the mount does not know the request \"%.40s\"",
			       c->request);
	if (verb == EXPIRE && !cut_number(c->request, &ns))
		return msg_set(m, ERR_INVAL, "\"expire\" needs an id and nanoseconds");
	v = mount__view_named(c->mount, id);
	if (!v || !may_use(c, v))
		return msg_set(m, ERR_NOT_FOUND,
			       "you have no open transaction \"%.40s\" on this mount: "
			       "see `paxfs txn ls`",
			       id);
	if ((verb == TOUCH || verb == COMMIT) && v->holder && v->holder != c)
		return msg_set(m, ERR_PERM,
			       "transaction %" PRIu64 " belongs to process %u, which commits it "
			       "when its command has ended: wait for that, or abort it",
			       v->id, v->pid);
	if (verb == GUARD && v->holder != c)
		return msg_set(m, ERR_PERM, "only the holder of a transaction can guard it");
	if (verb == GUARD || (verb == ABORT && v->holder == c))
		v->guarded = verb == GUARD;
	switch (verb) {
	case DIFF: return diff(c, v, m);
	case REGROUPED: return regrouped(c, v, m);
	case GROUPS:
		return map_groups(c, v->id, m);
	case GUARD:
		return v->alarm;
	case VALIDATE: return conclude(c, v, false, m);
	case TOUCH: return touch(v, m);
	case EXPIRE: return mount__view_expire(v, ns);
	case COMMIT: return conclude(c, v, true, m);
	default: return mount__view_abort(v, m);
	}
}

static int agree(struct mount_channel *c, const char *theirs, struct msg *m)
{
	uint64_t version = u64_min(strtoull(theirs, NULL, 10), CONTROL_VERSION);

	if (version == 0 || theirs[strspn(theirs, "0123456789")] != '\0')
		return msg_set(m, ERR_INVAL, "\"%.40s\" is not a version", theirs);
	c->has_owner = version >= 2 && !c->by_ioctl;
	c->owner = c->writer;
	put(c, "", "version %" PRIu64, version);
	return 0;
}

static int run(struct mount_channel *c, struct msg *m)
{
	static const char *const kinds[] = {
		[VIEW_PLAIN] = "begin", [VIEW_RESERVES] = "reserve", [VIEW_READ_ONLY] = "read-only"};
	const char *version = after(c->request, "version"), *id = after(c->request, "commit");
	const struct mount_view *v = id ? mount__view_named(c->mount, id) : NULL;
	int err;

	c->progress_ns = env_mono_ns(loop_env(c->mount->loop));
	if (version)
		return agree(c, version, m);
	for (enum mount_view_kind kind = VIEW_PLAIN; kind <= VIEW_READ_ONLY; kind++) {
		const char *rest = after(c->request, kinds[kind]);
		const char *held = rest ? after(rest, "held") : NULL;
		const char *kept = rest ? after(rest, "kept") : NULL;

		if (held || kept)
			return begin(c, kind, held ? held : kept, held != NULL, m);
	}
	err = id && !(v && v->read_only) ? mount__fence_admit(c->mount, c->who.pid, m) : 0;
	if (err)
		return err;
	return strcmp(c->request, "list") == 0 ? list(c) : run_on_view(c, m);
}

static struct mount_view *first_held(const struct mount_channel *c)
{
	struct mount_view *v;

	TAILQ_FOREACH(v, &c->mount->views->all, link)
		if (v->holder == c)
			return v;
	return NULL;
}

static void abort_held(struct mount_channel *c)
{
	struct mount_view *v;

	c->owner_left = false;
	fiber_interrupt_clear();
	while ((v = first_held(c)) != NULL) {
		v->holder = NULL;
		v->abandoned = true;
		v->guarded = false;
		(void)mount__view_abort(v, NULL);
	}
}

static void worker_main(void *arg)
{
	struct mount_channel *c = arg;

	c->worker = fiber_self();
	while (!c->closed) {
		struct msg m = {""};
		int err;

		if (c->owner_left && !c->request) {
			abort_held(c);
			continue;
		}
		if (!c->request) {
			fiber_park();
			continue;
		}
		fiber_interrupt_clear(); /* by the end of a view that the last request used */
		err = run(c, &m);
		put(c, err ? m.text : "", "end %d ", -err);
		mem_free(c->request);
		c->request = NULL;
	}
	abort_held(c);
	LIST_REMOVE(c, link);
	buf_release(&c->records);
	mem_free(c->request);
	mem_free(c);
}

/* ---- the file ---- */

int mount__channel_open(struct mount *mt, const struct fuse_ctx *who, struct mount_channel **out)
{
	struct mount_channel *c;
	uint32_t count = 0;

	LIST_FOREACH(c, &mt->views->channels, link)
		count += c->who.uid == who->uid;
	if (count >= USER_CHANNELS_VIEW * mt->cfg->options->txn_max)
		return EMFILE;
	c = mem_must_alloc(sizeof(*c));
	*c = (struct mount_channel){.mount = mt, .who = *who};
	if (fiber_group_start(&mt->views->workers, loop_fibers(mt->loop), worker_main, c) != 0) {
		mem_free(c);
		return ENOMEM;
	}
	LIST_INSERT_HEAD(&mt->views->channels, c, link);
	*out = c;
	return 0;
}

int mount__channel_write(struct mount_channel *c, uint32_t pid, uint64_t process, bool by_ioctl,
			 struct slice request)
{
	if (request.len == 0 || request.len > CONTROL_READ_MIN ||
	    memchr(request.p, 0, request.len) != request.p + request.len - 1)
		return EINVAL;
	if (c->request || c->records.len > 0)
		return EBUSY;
	c->request = mem_must_dup(request.p, request.len);
	c->who.pid = (pid_t)pid;
	c->writer = process;
	c->by_ioctl = by_ioctl;
	if (c->worker)
		fiber_wake(c->worker);
	return 0;
}

int mount__channel_read(struct mount_channel *c, size_t size, struct buf *out)
{
	size_t len;

	if (size < CONTROL_READ_MIN)
		return EINVAL;
	if (c->reader)
		return EBUSY;
	c->reader = fiber_self();
	while (c->records.len == 0 && c->request && !fiber_interrupted())
		fiber_park();
	c->reader = NULL;
	if (c->records.len == 0)
		return c->request ? EINTR : 0;
	len = c->records.len - c->taken < size ? c->records.len - c->taken : size;
	while (c->records.data[c->taken + len - 1] != '\0')
		len--;
	if (buf_set(out, slice_of(c->records.data + c->taken, len)) != 0)
		return ENOMEM;
	c->taken += len;
	if (c->taken == c->records.len) {
		buf_release(&c->records);
		c->taken = 0;
	}
	return 0;
}

void mount__channel_flush(struct mount_channel *c, uint64_t process)
{
	if (!c->has_owner || process != c->owner)
		return;
	c->has_owner = false;
	c->owner_left = true;
	fiber_interrupt(c->worker);
}

void mount__channel_close(struct mount_channel *c)
{
	c->closed = true;
	if (c->worker)
		fiber_interrupt(c->worker);
}

void mount__channels_close(struct mount *mt)
{
	struct mount_channel *c;

	LIST_FOREACH(c, &mt->views->channels, link)
		mount__channel_close(c);
}

bool mount__channels_held(const struct mount *mt, uint64_t view)
{
	const struct mount_channel *c;

	LIST_FOREACH(c, &mt->views->channels, link)
		if (c->held == view)
			return true;
	return false;
}

/* ---- upgrades ---- */

bool mount__channels_busy(const struct mount *mt)
{
	const struct mount_channel *c;

	LIST_FOREACH(c, &mt->views->channels, link)
		if (c->request || c->closed || c->owner_left)
			return true;
	return false;
}

/* Unread records may tell the result of a commit. */
struct mount_channel *mount__channel_carry(struct carrier *c, struct mount_channel *channel)
{
	struct fuse_ctx who = channel ? channel->who : (struct fuse_ctx){0};
	struct slice records;

	carry_u32(c, &who.uid);
	carry_u32(c, &who.gid);
	if (!channel && mount__channel_open(c->mount, &who, &channel) != 0) {
		dec_fail(&c->in);
		return NULL;
	}
	carry_bool(c, &channel->has_owner);
	carry_u64(c, &channel->owner);
	records = carry_bytes(c, buf_slice(&channel->records));
	channel->taken = carry_max(c, channel->taken, records.len ? records.len - 1 : 0);
	if (!c->out && records.len > 0)
		(void)carry_check(c, records.p[records.len - 1] == '\0' &&
					     buf_set(&channel->records, records) == 0);
	return channel;
}
