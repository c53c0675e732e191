/* Runs the search after a loss, judges callers and pages by it, and names the holders. */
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
#include "mount/views/mount_views.h"

#define VERDICTS 256u /* that a search remembers; direct-mapped by process */
#define NAMED_NS (5 * NS_PER_S)
#define TRIES	 3u /* of a verdict that exec has blocked */

static_assert(PROC_NAME_SIZE == sizeof(((struct digest_fenced *)0)->process), "a name fits");

struct fence_search {
	struct mount_job job;
	uint64_t losses, lifts; /* of the table: at the start; when it was last weighed */
	bool blocked, outdated, applied;
	struct lineage lineage; /* its files lie behind the grants, and the lost ones come first */
	struct lineage_verdict verdicts[VERDICTS];
	struct judgement *first[VERDICTS]; /* under way, for a process without a verdict; or NULL */
	size_t grant_count;
	struct fs_grant grants[];
};

struct judgement {
	struct mount_job job;
	struct fence_search *search; /* joined */
	pid_t process, thread;
	struct lineage_verdict verdict;
};

static bool can_dirty_pages(const struct mount_handle *h)
{
	return h->shared->kind == HANDOVER_FILE && (h->shared->flags & O_ACCMODE) == O_RDWR &&
	       h->shared->node < NODE_PRIVATE;
}

/* ---- naming ---- */

static bool lists(const struct digest_fenced *list, uint32_t count, pid_t pid)
{
	for (uint32_t i = 0; i < count; i++)
		if (list[i].pid == (uint32_t)pid)
			return true;
	return false;
}

static void describe(struct mount *mt, const struct fs_grant *g, pid_t holder,
		     struct digest_fenced *d)
{
	struct proc_status status;

	*d = (struct digest_fenced){.inode = fs_ino_shown(g->ino),
				    .start = g->start,
				    .end = g->end,
				    .pid = (uint32_t)holder,
				    .flock = g->kind == FS_LOCK_FLOCK};
	(void)proc_status(holder, &status, NULL);
	if (sscanf(status.name, "%15[ -~]", d->process) != 1)
		d->process[0] = '?';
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

static void list_holders(struct mount *mt, const struct fence_search *s)
{
	struct digest *g = &mt->calls->digest;
	struct digest_fenced *before = mem_must_dup(g->fenced, sizeof(g->fenced));
	uint32_t before_count = g->fenced_count;

	g->fenced_count = 0;
	for (size_t i = 0; i < s->grant_count && g->fenced_count < DIGEST_FENCED_MAX; i++) {
		struct digest_fenced *d = &g->fenced[g->fenced_count];
		pid_t holder = lineage_pid(s->lineage.files[i].holder);

		if (s->lineage.files[i].lifted || lists(g->fenced, g->fenced_count, holder))
			continue;
		describe(mt, &s->grants[i], holder, d);
		g->fenced_count++;
		if (!lists(before, before_count, holder))
			log_holder(d);
	}
	mem_free(before);
	mt->fence->renamed = true;
}

/* ---- the search ---- */

static void search_main(struct mount_job *job)
{
	if (job->mount->own_proc)
		lineage_search(&container_of(job, struct fence_search, job)->lineage);
}

static void release_search(struct mount_job *job)
{
	lineage_release(&container_of(job, struct fence_search, job)->lineage);
}

static size_t list_files(struct mount *mt, struct buf *files)
{
	struct fs_fence *x = &mt->fence->table;
	const struct fs_fence_entry *e;
	size_t lost;

	LIST_FOREACH(e, &x->lost, lost_link) {
		struct lineage_file f = {fs_ino_shown(e->grant->ino), e->grant->opener,
					 e->grant->locker, .lost = true};

		buf_add(files, &f, sizeof(f));
	}
	lost = files->len / sizeof(struct lineage_file);
	for (struct mount_handle *h = NULL; (h = mount__handle_next(mt, h)) != NULL;) {
		struct lineage_file f = {fs_ino_shown(h->shared->node), mount__fence_opener(h),
					 .closed = !h->with_opener, .maps = can_dirty_pages(h)};

		h->searched = f.maps;
		if (f.maps || fs_fence_has_lost(x, h->shared->node))
			buf_add(files, &f, sizeof(f));
	}
	buf_must(files);
	return lost;
}

static void end_search(struct mount_fence *f)
{
	if (f->search)
		mount__job_leave(&f->search->job);
	f->search = NULL;
}

/* The new search knows who has blocked the last one. */
static void start_search(struct mount *mt)
{
	struct mount_fence *f = mt->fence;
	const struct fence_search *last = f->search;
	struct buf files = BUF_INIT;
	size_t lost = list_files(mt, &files);
	struct fence_search *s = mem_must_alloc(sizeof(*s) + lost * sizeof(s->grants[0]) + files.len);
	const struct fs_fence_entry *e;

	LIST_FOREACH(e, &f->table.lost, lost_link)
		s->grants[s->grant_count++] = *e->grant;
	s->losses = f->table.losses;
	s->lineage.device = mt->device;
	s->lineage.files = memcpy(s->grants + lost, files.data, files.len);
	s->lineage.count = files.len / sizeof(struct lineage_file);
	buf_release(&files);
	if (last && last->blocked) {
		pid_t blocker = last->lineage.at;

		buf_add_slice(&s->lineage.skipped, buf_slice(&last->lineage.skipped));
		buf_add(&s->lineage.skipped, &blocker, sizeof(blocker));
		buf_must(&s->lineage.skipped);
	}
	end_search(f);
	f->search = s;
	s->job.release = release_search;
	mount__job_start(mt->pools[MOUNT_POOL_PROC], &s->job, search_main);
}

void mount__fence_search(struct mount *mt)
{
	struct mount_fence *f = mt->fence;

	if (!fs_fence_stands(&f->table))
		end_search(f);
	else if (!f->search || f->search->outdated || f->search->losses != f->table.losses)
		start_search(mt);
}

/* From memory. Once the files from before the search are closed, no fenced process has one. */
static enum lineage_risk risk_of(const struct mount *mt, uint64_t node)
{
	const struct fence_search *s = mt->fence->search;
	enum lineage_risk risk;

	if (!s || !s->applied || !fs_fence_stands(&mt->fence->table))
		return LINEAGE_SAFE;
	risk = lineage_risk(&s->lineage, fs_ino_shown(node));
	for (const struct mount_handle *h = NULL; risk && (h = mount__handle_next(mt, h)) != NULL;)
		if (h->shared->node == node && h->searched)
			return risk;
	return LINEAGE_SAFE;
}

static void spoil(struct mount *mt, uint64_t node)
{
	static struct logger_limit limit;
	char path[TRACE_PATH_SIZE];
	unsigned count = 0;

	for (const struct mount_handle *h = NULL; (h = mount__handle_next(mt, h)) != NULL;) {
		if (h->shared->node != node || (h->shared->flags & O_ACCMODE) == O_RDONLY)
			continue;
		count += !(h->shared->flags & HANDOVER_SPOILED);
		h->shared->flags |= HANDOVER_SPOILED;
	}
	if (count == 0)
		return;
	busy_path(&mt->calls->busy, node, NULL, path);
	logger_write_limited(&limit, DIGEST_FENCED_MAX, LOG_ERROR_,
			     "a program that has lost a lock shares the pages of " LOG_NAME
			     " (inode %llu). Those who have it open for writing get EIO until they "
			     "close it",
			     path, (unsigned long long)fs_ino_shown(node));
}

static void apply(struct mount *mt, struct fence_search *s)
{
	struct fs_fence *x = &mt->fence->table;
	bool is_first = !s->applied;

	for (size_t i = 0; i < s->grant_count; i++)
		s->lineage.files[i].lifted = !fs_fence_still_lost(x, &s->grants[i]);
	lineage_weigh(&s->lineage);
	s->lifts = x->lifts;
	s->applied = true;
	list_holders(mt, s);
	for (const struct mount_handle *h = NULL; is_first && (h = mount__handle_next(mt, h)) != NULL;)
		if (can_dirty_pages(h) && !(h->shared->flags & HANDOVER_SPOILED) &&
		    risk_of(mt, h->shared->node) == LINEAGE_MAPPED)
			spoil(mt, h->shared->node);
}

/* The search for the present losses, which lasts until the next wait. NULL: no fence stands. */
static struct fence_search *await_search(struct mount *mt)
{
	struct mount_fence *f = mt->fence;
	struct fence_search *s;

	for (mount__fence_search(mt); (s = f->search) != NULL && !s->job.done; mount__fence_search(mt)) {
		mount__job_join(&s->job);
		if (!mount__job_await(&s->job, &s->lineage.steps))
			s->blocked = s->outdated = true;
		mount__job_leave(&s->job);
	}
	if (s && (!s->applied || s->lifts != f->table.lifts))
		apply(mt, s);
	return s;
}

void mount__fence_free(struct mount *mt)
{
	end_search(mt->fence);
	fs_fence_release(&mt->fence->table);
	mem_free(mt->fence);
}

/* ---- callers ---- */

static void judgement_main(struct mount_job *job)
{
	struct judgement *j = container_of(job, struct judgement, job);

	lineage_judge(&j->search->lineage, j->thread, &j->verdict);
}

static void release_judgement(struct mount_job *job)
{
	mount__job_leave(&container_of(job, struct judgement, job)->search->job);
}

/* False: exec has blocked it. Leaves the job. */
static bool await_verdict(struct judgement *j, struct lineage_verdict *v)
{
	struct fence_search *s = j->search;
	uint32_t slot = (uint32_t)j->process % VERDICTS;
	bool done = mount__job_await(&j->job, NULL);

	if (done) {
		s->verdicts[slot] = *v = j->verdict;
		s->outdated |= v->state == LINEAGE_OUTDATED;
	}
	if (s->first[slot] == j)
		s->first[slot] = NULL;
	mount__job_leave(&j->job);
	return done;
}

/* The first verdict on a process may read all its descriptors. Its other threads only confirm it. */
static bool ask(struct mount *mt, struct fence_search *s, pid_t thread, struct lineage_verdict *v)
{
	pid_t process = (pid_t)mount__fence_process(mt, thread);
	uint32_t slot = (uint32_t)process % VERDICTS;
	struct judgement *j = mem_must_alloc(sizeof(*j)), *first = s->first[slot];

	*j = (struct judgement){
		.job.release = release_judgement, .search = s, .process = process, .thread = thread};
	mount__job_join(&s->job);
	if (first && first->process == process) {
		mount__job_join(&first->job);
		(void)await_verdict(first, v);
	} else if (!first && s->verdicts[slot].process != process) {
		s->first[slot] = j;
	}
	j->verdict = s->verdicts[slot];
	mount__job_start(mt->pools[MOUNT_POOL_PROC], &j->job, judgement_main);
	return await_verdict(j, v);
}

static int refuse_unknown(void)
{
	static struct logger_limit limit;

	logger_write_limited(
		&limit, 1, LOG_ERROR_,
		"refused a change by a process that /proc does not show, because it may "
		"have lost a lock: see `paxfs locks`");
	return ERR_LOCK_LOST;
}

static int judge_thread(struct mount *mt, pid_t thread)
{
	struct fence_search *s = await_search(mt);
	struct lineage_verdict v = {0};
	bool is_judged = thread == 0;

	for (unsigned blocked = 0; s && !is_judged && blocked < TRIES;) {
		struct fence_search *asked = s;

		mount__job_join(&asked->job);
		is_judged = ask(mt, asked, thread, &v);
		blocked += !is_judged;
		s = await_search(mt);
		is_judged &= s == asked;
		mount__job_leave(&asked->job);
	}
	if (!s)
		return 0;
	if (!is_judged || v.state != LINEAGE_KNOWN)
		return refuse_unknown();
	return lineage_fences(&s->lineage, &v) ? ERR_LOCK_LOST : 0;
}

/* All mappings of an inode share its pages, and a write-back has no caller. */
static int judge_request(const struct mount_request *r)
{
	const struct fuse_in_header *h = mount__slot_request(r->mount, r->slot);
	const struct fuse_write_in *write = (const void *)(h + 1);
	int err;

	if (h->opcode == FUSE_RELEASE || h->opcode == FUSE_RELEASEDIR) /* the mount cleans up */
		return 0;
	if (h->opcode == FUSE_WRITE && write->write_flags & FUSE_WRITE_CACHE)
		return mount__fence_has_pages(r->mount, h->nodeid) ? ERR_LOCK_LOST : 0;
	err = judge_thread(r->mount, mount__caller_thread(r));
	return err || h->opcode != FUSE_WRITE ? err : mount__fence_spoiled(r->mount, write->fh);
}

int mount__fence_judge(struct fs_fence *x, uint32_t thread)
{
	struct mount *mt = container_of(x, struct mount_fence, table)->mount;
	const struct trace *call = fiber_trace(fiber_self());
	const struct mount_request *r;

	if (thread)
		return judge_thread(mt, (pid_t)thread);
	TAILQ_FOREACH(r, &mt->requests, link)
		if (&r->trace == call)
			return judge_request(r);
	return 0;
}

/* A later loss dooms the transaction. */
int mount__fence_admit(struct mount *mt, pid_t thread, struct msg *m)
{
	int err = judge_thread(mt, mt->own_proc ? thread : 0);

	if (!err)
		return 0;
	return msg_set(m, err,
		       "this program has lost a file lock, so it may change nothing: restart the "
		       "process that `paxfs locks` shows as lost");
}

bool mount__fence_report(struct mount *mt)
{
	struct mount_fence *f = mt->fence;
	struct digest *g = &mt->calls->digest;
	uint64_t now_ns = env_mono_ns(loop_env(mt->loop));
	struct fence_search *s = await_search(mt);
	bool renamed;

	if (s && mt->own_proc && now_ns >= f->named_ns + NAMED_NS) {
		f->named_ns = now_ns;
		s->outdated |= !s->lineage.complete;
		(void)ask(mt, s, 0, &(struct lineage_verdict){0});
		s = await_search(mt);
	}
	renamed = f->renamed || (!s && g->fenced_count > 0);
	f->renamed = false;
	if (!s)
		g->fenced_count = 0;
	return renamed;
}

/* ---- open files and their pages ---- */

int mount__fence_may_open(int flags)
{
	struct mount_request *r = mount__request();
	int err = (flags & O_ACCMODE) == O_RDONLY
			  ? 0
			  : judge_thread(r->mount, mount__caller_thread(r));

	r->losses = r->mount->fence->table.losses;
	return err;
}

/* A search for a loss during the open has not seen this file. */
void mount__fence_weigh_open(struct mount_handle *h)
{
	const struct mount_request *r = mount__request();
	struct mount_fence *f = r->mount->fence;

	if (!f->search || !can_dirty_pages(h))
		return;
	if (r->losses != f->table.losses)
		f->search->outdated = true;
	else if (risk_of(r->mount, h->shared->node) == LINEAGE_MAPPED)
		spoil(r->mount, h->shared->node);
}

bool mount__fence_has_pages(struct mount *mt, uint64_t node)
{
	return await_search(mt) && risk_of(mt, node) != LINEAGE_SAFE;
}

/* The kernel keeps a refused page, so the next store of another program would carry its bytes. */
void mount__fence_refused(struct mount_pages *p)
{
	if (p->done >= p->discards && !mount__fence_has_pages(p->mount, p->inode->ino))
		return;
	if (p->done >= p->discards)
		mount__pages_discard(p);
	spoil(p->mount, p->inode->ino);
}

int mount__fence_spoiled(const struct mount *mt, uint64_t fh)
{
	return mount__handle(mt, fh)->shared->flags & HANDOVER_SPOILED ? ERR_LOCK_LOST : 0;
}

int mount__fence_may_lock(struct mount *mt, uint64_t fh)
{
	const struct mount_handle *h = mount__handle(mt, fh);

	if (await_search(mt) && can_dirty_pages(h) && risk_of(mt, h->shared->node) >= LINEAGE_UNSEEN)
		return ERR_LOCK_LOST;
	return mount__fence_spoiled(mt, fh);
}
