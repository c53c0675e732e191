/* Chooses when the blocks of an announced batch leave (README.md, "Pushes"). */
#include "base/check.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/ahead.h"
#include "kv/client/client_internal.h"
#include "kv/client/pusher.h"

#define FRAME_NS	  (4 * NS_PER_MS) /* on the link */
#define FRAMES_PER_WINDOW 128u		  /* which gives about the same */

struct kv_ahead {
	struct kv_client *client; /* NULL once it has left the list */
	TAILQ_ENTRY(kv_ahead) link;
	struct kv_blocks blocks;
};

uint32_t kv__frame_blocks(const struct kv_client *c)
{
	return kv_frame_blocks(u64_max(c->window.done / FRAMES_PER_WINDOW, c->frame_bytes));
}

/* The window needs half a second to show a fast link, and forgets it in each pause. */
void kv__note_pushed(struct kv_client *c, size_t bytes, uint64_t took_ns)
{
	c->has_pushed = true;
	c->frame_bytes = bytes * FRAME_NS / (took_ns + FRAME_NS);
}

static void push_first(struct env_timer *timer)
{
	struct kv_client *c = container_of(timer, struct kv_client, ahead_timer);
	struct kv_blocks *b = &TAILQ_FIRST(&c->aheads)->blocks;
	const struct kv_layout_node *leader = kv_layout_node(&c->layout, c->leader[b->group]);
	const struct kv_push_plan plan = {b->group, kv__frame_blocks(c), b};
	const struct kv_request q = {.type = KV_PUSH, .push = &plan};
	struct kv_transport *t = c->cfg.transport;
	size_t bytes = (size_t)b->count * BLOCK_SIZE;

	CHECK(c->window.ahead == 0 && b->conn == 0);
	if (leader && kv__window_has_spare(&c->window, bytes) &&
	    t->call_waiting(t, leader->address, &q, NULL, NULL) == 0)
		c->window.ahead = bytes;
}

/* By a timer, so that the request which the calling fiber is about to send leaves first. */
void kv__ahead_soon(struct kv_client *c)
{
	if (TAILQ_EMPTY(&c->aheads) || c->window.ahead > 0)
		return;
	c->ahead_timer.fire = push_first;
	env_timer_set(c->cfg.env, &c->ahead_timer, env_mono_ns(c->cfg.env));
}

static void list_blocks(const struct txn_mini *m, struct kv_blocks *b)
{
	b->count = 0;
	for (uint32_t i = 0; i < m->mut_count && b->count < KV_REQUEST_BLOCKS_MAX; i++)
		if (m->muts[i].value.len == BLOCK_SIZE)
			b->at[b->count++] = m->muts[i].value.p;
}

struct kv_ahead *kv_ahead_new(struct kv_client *c, const struct txn_mini *m)
{
	struct kv_blocks blocks = {0};
	struct kv_ahead *a;

	if (!c || !c->has_pushed || m->err)
		return NULL;
	list_blocks(m, &blocks);
	if (blocks.count * BLOCK_SIZE < KV_PUSH_BYTES_MIN)
		return NULL;
	blocks.group = kv_layout_group_of(&c->layout, kv__home_of(m));
	a = mem_must_alloc(sizeof(*a));
	*a = (struct kv_ahead){.client = c, .blocks = blocks};
	TAILQ_INSERT_TAIL(&c->aheads, a, link);
	kv__ahead_soon(c);
	return a;
}

static void leave_list(struct kv_client *c, struct kv_ahead *a)
{
	if (a->blocks.conn)
		c->window.ahead = 0;
	TAILQ_REMOVE(&c->aheads, a, link);
	if (TAILQ_EMPTY(&c->aheads))
		env_timer_cancel(c->cfg.env, &c->ahead_timer);
	a->client = NULL;
}

struct kv_blocks *kv__ahead_take(struct kv_client *c, const struct txn_mini *m)
{
	struct kv_ahead *a = TAILQ_FIRST(&c->aheads);
	struct kv_blocks blocks;

	if (!a)
		return NULL;
	list_blocks(m, &blocks);
	for (; a && blocks.count > 0; a = TAILQ_NEXT(a, link)) {
		if (a->blocks.at[0] != blocks.at[0])
			continue;
		leave_list(c, a);
		return &a->blocks;
	}
	return NULL;
}

void kv_ahead_free(struct kv_ahead *a)
{
	if (a && a->client)
		leave_list(a->client, a);
	mem_free(a);
}

void kv__ahead_release(struct kv_client *c)
{
	while (!TAILQ_EMPTY(&c->aheads))
		leave_list(c, TAILQ_FIRST(&c->aheads));
}
