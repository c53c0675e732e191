/* Judges callers while a fence stands, and names the processes that keep it standing. */
#include <fcntl.h>
#include <linux/fuse.h>
#include <stdio.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "mount/cache/mount_pages.h"
#include "mount/fence/lineage.h"
#include "mount/fence/mount_fence.h"
#include "mount/mount_calls.h"

#define VERDICT_NS (100 * NS_PER_MS) /* too short for the kernel to use all pids up */
#define NAMED_NS   (5 * NS_PER_S)
#define INQUIRY_NS (5 * NS_PER_S) /* then a process in exec probably waits for the judged call */

_Static_assert(LINEAGE_NAME_SIZE == sizeof(((struct digest_fenced *)0)->process), "a name fits");

/* ---- a thread looks into /proc ---- */

struct inquiry {
	struct mount_job job;
	uint64_t id;  /* to judge; 0: it searches for all holders */
	uint64_t ino; /* for lineage_judge_opener; or 0 */
	struct lineage_verdict verdict;
	struct lineage lineage; /* its files lie behind the grants, and the lost ones come first */
	size_t grant_count;
	struct fs_grant grants[];
};

static void inquiry_main(struct mount_job *job)
{
	struct inquiry *q = container_of(job, struct inquiry, job);

	lineage_survey(&q->lineage);
	if (q->ino)
		q->verdict = lineage_judge_opener(&q->lineage, q->id, q->ino);
	else if (q->id)
		q->verdict = lineage_judge(&q->lineage, q->id);
	else if (job->mount->own_proc)
		lineage_find_heirs(&q->lineage);
}

static void add_file(struct buf *files, struct lineage_file f)
{
	buf_add(files, &f, sizeof(f));
	buf_must(files);
}

/* A signal does not end the wait: an unlock must know whose pages to discard. */
static void await_inquiry(struct mount *mt, struct inquiry *q)
{
	uint64_t end_ns = env_mono_ns(loop_env(mt->loop)) + INQUIRY_NS;
	bool interrupted = false;

	while (!q->job.done && fiber_cond_wait(&q->job.ended, end_ns) != ERR_TIMEOUT) {
		interrupted |= fiber_interrupted();
		fiber_interrupt_clear();
	}
	if (interrupted)
		fiber_interrupt(fiber_self());
}

/* The caller leaves the job, and reads the rest only if it is done. */
static struct inquiry *inquire(struct mount *mt, uint64_t id, uint64_t ino)
{
	struct fs_fence *x = &mt->fence->table;
	const struct fs_fence_entry *e;
	struct buf files = BUF_INIT;
	struct inquiry *q;
	size_t lost = 0;

	LIST_FOREACH(e, &x->lost, lost_link) {
		add_file(&files,
			 (struct lineage_file){fs_ino_shown(e->grant->ino), e->grant->opener,
					       e->grant->locker, .lost = true});
		lost++;
	}
	for (const struct mount_handle *h = NULL; (h = mount__handle_next(mt, h)) != NULL;)
		if (fs_fence_has_lost(x, h->shared->node))
			add_file(&files, (struct lineage_file){.ino = fs_ino_shown(h->shared->node),
							       .opener = mount__fence_opener(h),
							       .closed = !h->with_opener});
	q = mem_must_alloc(sizeof(*q) + lost * sizeof(q->grants[0]) + files.len);
	LIST_FOREACH(e, &x->lost, lost_link)
		q->grants[q->grant_count++] = *e->grant;
	q->id = id;
	q->ino = ino;
	q->lineage = (struct lineage){mt->device, (void *)(q->grants + lost),
				      files.len / sizeof(struct lineage_file)};
	if (files.len > 0)
		memcpy(q->lineage.files, files.data, files.len);
	buf_release(&files);
	mount__job_start(mt->pools[MOUNT_POOL_PROC], &q->job, inquiry_main);
	await_inquiry(mt, q);
	return q;
}

static struct mount_verdict verdict_for(const struct mount *mt, uint64_t id, uint64_t span_ns)
{
	const struct fs_fence *x = &mt->fence->table;

	return (struct mount_verdict){id, x->losses + x->lifts,
				      env_mono_ns(loop_env(mt->loop)) + span_ns, 0, 0};
}

static bool still_holds(const struct mount *mt, const struct mount_verdict *v, uint64_t id)
{
	struct mount_verdict now = verdict_for(mt, id, 0);

	return v->id == id && v->changes == now.changes && v->until_ns > now.until_ns;
}

/* ---- naming ---- */

static void describe(struct mount *mt, const struct fs_grant *g, pid_t holder,
		     struct digest_fenced *d)
{
	*d = (struct digest_fenced){.inode = fs_ino_shown(g->ino),
				    .start = g->start,
				    .end = g->end,
				    .pid = (uint32_t)holder,
				    .flock = g->kind == FS_LOCK_FLOCK};
	lineage_name(holder, d->process);
	busy_path(&mt->calls->busy, g->ino, NULL, d->path);
}

static void log_holder(const struct digest_fenced *d)
{
	static struct logger_limit limit;

	logger_write_limited(
		&limit, DIGEST_FENCED_MAX, LOG_ERROR_,
		"process %u (" LOG_NAME ") has lost its lock on " LOG_NAME
		" (inode %llu). Its changes and those of its descendants fail until it "
		"unlocks or closes that file: restart it",
		d->pid, d->pid ? d->process : "not in /proc",
		strcmp(d->path, "...") != 0 ? d->path : "a file", (unsigned long long)d->inode);
}

static bool lists(const struct digest_fenced *list, uint32_t count, pid_t pid)
{
	for (uint32_t i = 0; i < count; i++)
		if (list[i].pid == (uint32_t)pid)
			return true;
	return false;
}

static void list_holders(struct mount *mt, const struct inquiry *q)
{
	struct digest *g = &mt->calls->digest;
	struct digest_fenced *before = mem_must_dup(g->fenced, sizeof(g->fenced));
	uint32_t before_count = g->fenced_count;

	g->fenced_count = 0;
	for (size_t i = 0; i < q->grant_count && g->fenced_count < DIGEST_FENCED_MAX; i++) {
		struct digest_fenced *d = &g->fenced[g->fenced_count];
		pid_t holder = q->lineage.files[i].holder;

		if (lists(g->fenced, g->fenced_count, holder))
			continue;
		describe(mt, &q->grants[i], holder, d);
		g->fenced_count++;
		if (!lists(before, before_count, holder))
			log_holder(d);
	}
	mem_free(before);
}

bool mount__fence_report(struct mount *mt)
{
	struct mount_fence *f = mt->fence;
	struct inquiry *q;

	if ((!fs_fence_stands(&f->table) && mt->calls->digest.fenced_count == 0) ||
	    still_holds(mt, &f->named, 0))
		return false;
	f->named = verdict_for(mt, 0, NAMED_NS);
	q = inquire(mt, 0, 0);
	if (q->job.done)
		list_holders(mt, q);
	mount__job_leave(&q->job);
	return true;
}

/* A program may end at its first error, before the next report. */
static void name_early(struct mount *mt, const struct inquiry *q)
{
	struct digest *g = &mt->calls->digest;
	struct digest_fenced d;

	if (lists(g->fenced, g->fenced_count, q->verdict.holder))
		return;
	describe(mt, &q->grants[q->verdict.file], q->verdict.holder, &d);
	log_holder(&d);
	if (g->fenced_count < DIGEST_FENCED_MAX)
		g->fenced[g->fenced_count++] = d;
}

/* ---- judging ---- */

static int refuse_unknown(void)
{
	static struct logger_limit limit;

	logger_write_limited(
		&limit, 1, LOG_ERROR_,
		"refused a change by a process that /proc does not show, because it may "
		"have lost a lock: see `paxfs locks`");
	return ERR_LOCK_LOST;
}

static int judge_id(struct mount *mt, uint64_t id, uint64_t ino)
{
	uint32_t pid = (uint32_t)lineage_pid(id);
	struct mount_verdict *known = &mt->fence->verdicts[(pid + ino) % MOUNT_FENCE_THREADS];
	struct mount_verdict v = verdict_for(mt, id, VERDICT_NS);
	struct inquiry *q;

	if (!fs_fence_stands(&mt->fence->table))
		return 0;
	if (pid == 0)
		return refuse_unknown();
	if (still_holds(mt, known, id) && known->ino == ino)
		return known->err;
	q = inquire(mt, id, ino);
	if (!q->job.done || q->verdict.state == LINEAGE_UNKNOWN) {
		v.err = refuse_unknown();
	} else {
		v.err = q->verdict.state == LINEAGE_FENCED ? ERR_LOCK_LOST : 0;
		v.until_ns = env_mono_ns(loop_env(mt->loop)) + VERDICT_NS;
		v.ino = ino;
		*known = v;
		if (v.err)
			name_early(mt, q);
	}
	mount__job_leave(&q->job);
	return v.err;
}

static bool can_dirty_pages(const struct mount_handle *h)
{
	return h->shared->kind == HANDOVER_FILE && (h->shared->flags & O_ACCMODE) == O_RDWR;
}

/* /proc does not tell through which open file a process uses an inode. */
static bool is_only_opener(const struct mount *mt, uint64_t node, uint64_t id)
{
	for (const struct mount_handle *h = NULL; (h = mount__handle_next(mt, h)) != NULL;)
		if (h->shared->node == node && can_dirty_pages(h) &&
		    lineage_pid(mount__fence_opener(h)) != lineage_pid(id))
			return false;
	return true;
}

/* The kernel keeps a refused page, so the next store of another program would carry its bytes. */
int mount__fence_judge_mapper(struct mount *mt, const struct mount_handle *h)
{
	uint64_t node = h->shared->node, id = mount__fence_opener(h);
	struct mount_pages *p;
	bool by_users;
	int err;

	if (!can_dirty_pages(h))
		return 0;
	p = mount__pages_of(mt, node);
	by_users = p && !mount__pages_in_view(p) && lineage_has_ended(id) &&
		   is_only_opener(mt, node, id);
	err = judge_id(mt, id, by_users ? fs_ino_shown(node) : 0);
	p = mount__pages_of(mt, node);
	if (err && p)
		mount__pages_discard(p);
	return err;
}

/* All mappings of an inode share its pages, and the kernel names just one of their files. */
static int judge_write_back(struct mount *mt, uint64_t node)
{
	int err = 0;

	for (const struct mount_handle *h = NULL; !err && (h = mount__handle_next(mt, h)) != NULL;)
		if (h->shared->node == node)
			err = mount__fence_judge_mapper(mt, h);
	return err;
}

static int judge_request(const struct mount_request *r)
{
	const struct fuse_in_header *h = mount__slot_request(r->mount, r->slot);
	const struct fuse_write_in *write = (const void *)(h + 1);

	if (h->opcode == FUSE_RELEASE || h->opcode == FUSE_RELEASEDIR) /* the mount cleans up */
		return 0;
	if (h->opcode == FUSE_WRITE && write->write_flags & FUSE_WRITE_CACHE)
		return judge_write_back(r->mount, h->nodeid);
	return judge_id(r->mount, lineage_present((pid_t)mount__fence_caller(r)), 0);
}

int mount__fence_judge(struct fs_fence *x, uint32_t thread)
{
	struct mount *mt = container_of(x, struct mount_fence, table)->mount;
	const struct trace *call = fiber_trace(fiber_self());
	const struct mount_request *r;

	if (thread)
		return judge_id(mt, lineage_present((pid_t)thread), 0);
	TAILQ_FOREACH(r, &mt->requests, link)
		if (&r->trace == call)
			return judge_request(r);
	return 0;
}

/* A later loss dooms the transaction. */
int mount__fence_admit(struct mount *mt, pid_t thread, struct msg *m)
{
	int err = judge_id(mt, lineage_present(mt->own_proc ? thread : 0), 0);

	if (!err)
		return 0;
	return msg_set(m, err,
		       "this program has lost a file lock, so it may change nothing: restart the "
		       "process that `paxfs locks` shows as lost");
}
