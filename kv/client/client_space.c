/* How much the store can hold, by the nodes' accounts (kv/space/README.md). */
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/account.h"
#include "kv/ask.h"
#include "kv/capacity.h"
#include "kv/client/client_internal.h"

#define DELETE_NS (2 * NS_PER_S) /* then the accounts show a file that was deleted before */
#define PAUSE_NS  (100 * NS_PER_MS)
#define FULL_NS	  (1 * NS_PER_S) /* after a refusal, the next one is final at once */

struct disk {
	bool known;
	uint64_t total;
	struct kv_account account;
	uint32_t places; /* that its node stores */
	bool asked;
};

struct space_call {
	struct kv_transport *transport;
	struct env *env;
	struct kv_layout layout; /* a copy: the client's may change while we wait */
	struct disk *disks;	 /* one a node */
	uint64_t version_told;	 /* the highest of a layout that an answer has named, */
	uint32_t teller;	 /* and the index of its node */
};

static int ask(struct space_call *s, uint32_t i, struct kv_answer *a)
{
	const struct kv_question q = {s->transport, KV_REPORT, .body = slice_str(KV_REPORT_SPACE)};
	int err = kv_ask(&q, s->layout.nodes[i].address, env_mono_ns(s->env) + SPACE_NS, a);

	if (!err && a->e.map_version > s->version_told) {
		s->version_told = a->e.map_version;
		s->teller = i;
	}
	return err;
}

static void take_account(struct slice reply, struct disk *out)
{
	struct disk disk = {.known = true};
	struct dec d;

	dec_init(&d, reply);
	if (dec_u64(&d) != 0)
		return;
	disk.total = dec_u64_max(&d, KV_ACCOUNT_BYTES_MAX);
	kv_account_decode(&d, &disk.account);
	if (!d.err)
		*out = disk;
}

static int ask_node(void *ctx, uint32_t i)
{
	struct space_call *s = ctx;
	struct kv_answer a = {0};
	int err;

	if (s->disks[i].asked)
		return 0;
	err = ask(s, i, &a);
	if (!err)
		take_account(a.e.body, &s->disks[i]);
	s->disks[i].asked = true;
	kv_answer_release(&a);
	return err == ERR_INTERRUPTED ? err : 0; /* a node that is down bounds nothing */
}

/* Gives the places of a group to its members that are up. False: for lack of space, they are too few. */
static bool add_places(struct space_call *s, const struct kv_layout_group *g, uint32_t places)
{
	uint32_t up = 0, down = 0;

	for (uint32_t i = 0; i < g->member_count; i++) {
		const struct kv_layout_node *n = kv_layout_node(&s->layout, g->members[i]);
		struct disk *d = n ? &s->disks[n - s->layout.nodes] : NULL;

		if (d && d->known && kv_account_is_down(&d->account, g->id)) {
			down++;
		} else if (d && d->known) {
			d->places += places;
			up++;
		}
	}
	return down == 0 || 2 * up > g->member_count;
}

/* A node may have moved to the address of a dead one, and has then answered twice. */
static bool is_repeated(const struct space_call *s, uint32_t i)
{
	for (uint32_t k = 0; k < i; k++)
		if (s->disks[k].known &&
		    strcmp(s->layout.nodes[k].address, s->layout.nodes[i].address) == 0)
			return true;
	return false;
}

static uint32_t count_sharers(const struct space_call *s, const struct disk *d, uint32_t end)
{
	uint32_t count = 0;

	for (const struct disk *x = s->disks; x < s->disks + end; x++)
		count += x->known && x->account.disk == d->account.disk &&
			 !is_repeated(s, (uint32_t)(x - s->disks));
	return count;
}

/* Keys spread evenly over the places, so the first member that is full ends the writing. */
static int add_up(struct space_call *s, struct kv_space *out)
{
	const struct kv_layout *l = &s->layout;
	struct kv_space sum = {.total = UINT64_MAX, .free = UINT64_MAX, .least = UINT64_MAX};
	uint64_t largest = 0;

	for (const struct kv_layout_shard *x = l->shards; x < l->shards + l->shard_count; x++) {
		uint32_t to = x + 1 < l->shards + l->shard_count ? kv_layout_place(x + 1) : KV_PLACES;
		uint64_t places = u64_min(to, KV_PLACES) - u64_min(kv_layout_place(x), KV_PLACES);

		if (!add_places(s, kv_layout_group(l, x->group), (uint32_t)places))
			sum.free = 0;
	}
	for (uint32_t i = 0; i < l->node_count; i++) {
		const struct disk *d = &s->disks[i];
		uint64_t sharers, free;

		if (!d->known)
			continue;
		sum.disks += count_sharers(s, d, i) == 0;
		sharers = u64_max(count_sharers(s, d, l->node_count), u64_max(d->account.sharers, 1));
		/* A node may not know all others on its disk. */
		free = kv_account_free(&d->account) / sharers * u64_max(d->account.sharers, 1);
		largest = u64_max(largest, d->total / sharers);
		if (d->places == 0)
			continue;
		sum.total = u64_min(sum.total, d->total / sharers / d->places * KV_PLACES);
		sum.free = u64_min(sum.free, free / d->places * KV_PLACES);
		sum.least = u64_min(sum.least, free);
	}
	if (sum.disks == 0)
		return ERR_UNREACHABLE;
	if (sum.total == UINT64_MAX) /* no node that stores data is up */
		sum = (struct kv_space){.total = largest, .disks = sum.disks};
	sum.free = u64_min(sum.free, sum.total);
	sum.least = u64_min(sum.least, sum.free);
	*out = sum;
	return 0;
}

static void release(struct space_call *s)
{
	mem_free(s->disks);
	kv_layout_release(&s->layout);
}

/* Goes on with the layout @l. Asks no node twice, because a silent one costs SPACE_NS. */
static int ask_nodes(struct space_call *s, const struct kv_layout *l)
{
	struct space_call next = {.transport = s->transport, .env = s->env};
	int err = kv_layout_copy(&next.layout, l);

	if (err)
		return err;
	next.disks = mem_must_alloc(sizeof(*next.disks) * (l->node_count + 1));
	for (uint32_t i = 0; s->disks && i < l->node_count; i++) {
		const struct kv_layout_node *n = kv_layout_node(&s->layout, l->nodes[i].id);

		if (n && strcmp(n->address, l->nodes[i].address) == 0)
			next.disks[i] = s->disks[n - s->layout.nodes];
	}
	release(s);
	*s = next;
	return kv_fan_out(s->layout.node_count, ask_node, s);
}

int kv_capacity_ask(struct kv_transport *t, struct env *env, const struct kv_layout *l,
		    struct kv_space *out)
{
	struct space_call s = {.transport = t, .env = env};
	int err = ask_nodes(&s, l);

	if (!err)
		err = add_up(&s, out);
	release(&s);
	return err;
}

/* An idle client has not heard of moves. If it cannot get the newer layout, its own has to do. */
int kv_client_space(struct kv_client *c, struct kv_space *out)
{
	struct space_call s = {.transport = c->cfg.transport, .env = c->cfg.env};
	int err = ask_nodes(&s, &c->layout);

	if (!err && s.version_told > c->layout.version) {
		c->stats.map_refreshes++;
		if (kv__layout_fetch(c, s.layout.nodes[s.teller].address) == ERR_INTERRUPTED)
			err = ERR_INTERRUPTED;
	}
	if (!err && c->layout.version > s.layout.version)
		err = ask_nodes(&s, &c->layout);
	if (!err)
		err = add_up(&s, out);
	release(&s);
	return err;
}

/* Leaders let writers wait while their disks free space. But a mount deletes the data of a file only
 * a second after the unlink (fs/hold/README.md). */
int kv__space_pause(struct kv_client *c, uint64_t *since_ns, uint64_t deadline_ns)
{
	uint64_t now = env_mono_ns(c->cfg.env);

	if (*since_ns == 0)
		*since_ns = now;
	if (now >= c->full_until_ns && now < *since_ns + DELETE_NS && now + 2 * PAUSE_NS < deadline_ns)
		return fiber_sleep(PAUSE_NS);
	c->full_until_ns = now + FULL_NS;
	return ERR_NOSPACE;
}

void kv__space_note_delete(struct kv_client *c)
{
	c->full_until_ns = 0;
}
