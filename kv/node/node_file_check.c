/*        the interval, or a request                      no segment is left
 * IDLE -----------------------------> SMALL ----> LOG ----------------------> HEALING
 *  ^--------------------------------------------------------------------------------'
 *                         the log is sound, or HEALING_NS have passed
 */
#include "kv/node/node_file_check.h"

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/file_check_wire.h"
#include "kv/node/node_internal.h"

#define STEP_BYTES_MAX (1u << 20)
#define STEPS_PER_S    8u		/* at least, at a low rate */
#define LOOK_NS	       (50 * NS_PER_MS) /* while the log has damage */
#define HEALING_NS     (30 * NS_PER_S)

enum stage { STAGE_IDLE, STAGE_SMALL, STAGE_LOG, STAGE_HEALING };

struct node_file_check {
	struct kv_node *node;
	struct env_timer timer;
	struct work_queue *worker; /* NULL before the first check */
	struct work_item work;
	enum stage stage;
	bool is_wanted;	 /* by a request */
	uint64_t due_ns; /* of the next check or step, or of the end of HEALING */
	uint32_t segment;
	uint32_t renewed_before; /* segments, when this check began */
	struct datadir_mended small;

	/* the worker's during a step */
	struct wal_check *check;
	uint32_t read_bytes;
	struct datadir_mended found;
};

static void run_step(struct work_item *w)
{
	struct node_file_check *f = container_of(w, struct node_file_check, work);
	uint64_t budget = f->node->cfg.scrub_rate / STEPS_PER_S;

	CHECK((f->stage == STAGE_LOG) == (f->check != NULL));
	if (budget == 0 || budget > STEP_BYTES_MAX)
		budget = STEP_BYTES_MAX;
	f->read_bytes = 0;
	if (f->check)
		f->read_bytes = wal_check_step(f->check, (uint32_t)budget);
	else
		f->found = datadir_mend(&f->node->dir);
}

static void next_segment(struct node_file_check *f)
{
	struct kv_node *n = f->node;

	wal_check_end(n->wal, f->check);
	f->check = wal_check_begin(n->wal, ++f->segment);
	f->stage = f->check ? STAGE_LOG : STAGE_HEALING;
	if (f->check)
		return;
	f->due_ns = env_mono_ns(n->env) + HEALING_NS;
	if (wal_damage(n->wal).waiting > 0) /* the log gives up only flushed entries */
		(void)kv__flush_soon(n);
}

static void step_done(struct work_item *w)
{
	struct node_file_check *f = container_of(w, struct node_file_check, work);
	struct kv_node *n = f->node;

	if (n->closed)
		return;
	if (f->stage == STAGE_SMALL) {
		kv__keys_mend(n, &f->found);
		f->small.rewritten += f->found.rewritten;
		f->small.damaged = f->found.damaged;
	}
	if (n->cfg.scrub_rate)
		f->due_ns += f->read_bytes * NS_PER_S / n->cfg.scrub_rate;
	if (f->read_bytes == 0)
		next_segment(f);
	kv__file_check_soon(n);
}

static uint32_t renewed(const struct kv_node *n)
{
	struct wal_damage damage = wal_damage(n->wal);

	return damage.found - damage.waiting;
}

/* A check that a request interrupts passes its findings on. */
static void begin(struct node_file_check *f, uint64_t now_ns)
{
	if (f->stage == STAGE_IDLE) {
		f->small = (struct datadir_mended){0};
		f->renewed_before = renewed(f->node);
	}
	wal_check_end(f->node->wal, f->check);
	f->check = NULL;
	f->segment = 0;
	f->is_wanted = false;
	f->stage = STAGE_SMALL;
	f->due_ns = now_ns;
}

static void rest(struct node_file_check *f, uint64_t now_ns)
{
	uint64_t interval_ns = f->node->cfg.scrub_interval_ns;

	CHECK(!f->check);
	f->stage = STAGE_IDLE;
	f->due_ns = interval_ns ? now_ns + u64_min(interval_ns, UINT64_MAX / 2) : UINT64_MAX;
}

static void on_timer(struct env_timer *t)
{
	struct node_file_check *f = container_of(t, struct node_file_check, timer);
	struct kv_node *n = f->node;
	uint64_t now = env_mono_ns(n->env);
	bool heals = wal_damage(n->wal).waiting > 0;

	n->appended |= heals; /* each submit takes the healing one step further */
	if (n->stopping || (f->worker && work_queue_pending(f->worker) > 0))
		return;
	if (f->is_wanted || (f->stage == STAGE_IDLE && now >= f->due_ns))
		begin(f, now);
	if (f->stage == STAGE_HEALING && (!heals || now >= f->due_ns))
		rest(f, now);
	if (now >= f->due_ns && !f->worker && work_queue_new(n->loop, "files", &f->worker) != 0)
		f->due_ns = now + NS_PER_S;
	if (now >= f->due_ns) {
		CHECK(f->stage == STAGE_SMALL || f->stage == STAGE_LOG);
		f->due_ns = now;
		work_queue_push(f->worker, &f->work);
	} else if (heals || f->due_ns != UINT64_MAX) {
		env_timer_set(n->env, t, heals ? u64_min(now + LOOK_NS, f->due_ns) : f->due_ns);
	}
}

void kv__file_check_soon(struct kv_node *n)
{
	if (n->file_check && !n->closed)
		env_timer_set(n->env, &n->file_check->timer, env_mono_ns(n->env));
}

uint32_t kv__files_damaged(const struct kv_node *n)
{
	return (n->file_check ? n->file_check->small.damaged : 0) + wal_damage(n->wal).waiting;
}

bool kv__file_check_request(struct kv_node *n, const struct kv_caller *c, struct slice body)
{
	struct node_file_check *f = n->file_check;
	struct buf b = BUF_INIT;

	if (slice_eq(body, slice_str(KV_SCRUB_CHECK_FILES))) {
		f->is_wanted = true;
		kv__file_check_soon(n);
	} else if (!slice_eq(body, slice_str(KV_SCRUB_FILES))) {
		return false;
	}
	kv_file_check_encode(
		&b, &(struct kv_file_check){
			    .node = n->cfg.id,
			    .running = f->is_wanted || f->stage != STAGE_IDLE,
			    .rewritten = f->small.rewritten + renewed(n) - f->renewed_before,
			    .damaged = kv__files_damaged(n)});
	buf_must(&b);
	kv__answer(n, c, 0, 0, buf_slice(&b));
	buf_release(&b);
	return true;
}

/* The start has just read all files. */
void kv__file_check_new(struct kv_node *n)
{
	struct node_file_check *f = mem_must_alloc(sizeof(*f));

	f->node = n;
	f->timer.fire = on_timer;
	f->work = (struct work_item){.run = run_step, .done = step_done};
	rest(f, env_mono_ns(n->env));
	n->file_check = f;
	kv__file_check_soon(n);
}

void kv__file_check_free(struct kv_node *n)
{
	struct node_file_check *f = n->file_check;

	if (!f)
		return;
	work_queue_free(f->worker);
	env_timer_cancel(n->env, &f->timer);
	wal_check_end(n->wal, f->check);
	mem_free(f);
	n->file_check = NULL;
}
