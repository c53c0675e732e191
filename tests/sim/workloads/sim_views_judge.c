/* Is the history of the views' load strictly serialisable? A model that shares no code with fs/,
 * and a depth-first search for an order that remembers where it has been (Wing and Gong, 1993;
 * Lowe, 2017).
 *
 * Of a call without an answer, the store says whether it has committed, and by when. That only
 * narrows the search: if the store is wrong, no order explains the later reads. */
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "tests/sim/workloads/sim_fsync.h"
#include "tests/sim/workloads/sim_views.h"

#define TAGS_MAX (1u << 20)

struct node { /* all is uint64_t, for set() */
	uint64_t born, dir, mode, nlink, size, parent;
	uint64_t mtime;	  /* 0: unknown */
	uint64_t died_in; /* the event that took its last name */
	uint64_t xattrs[VSIM_XATTRS], cells[VSIM_CELLS], entries[VSIM_NAMES];
};

struct event {
	struct vsim_event e;
	uint64_t from_ns, to_ns;
	bool changes;
	struct event *prev, *next; /* of those that are not in the order yet, by from_ns */
	size_t undo_len;	   /* before it, once it is */
	struct event *before;
};

struct undo {
	uint64_t *field, was;
};

struct visit {
	uint64_t hash;
	UT_hash_handle hh;
};

static fs_ino inos[TAGS_MAX]; /* by tag; 0: nobody has seen it */
static uint32_t last_tag;
static struct buf history; /* of struct event */
static struct node *nodes; /* by tag */
static struct buf undos;
static uint64_t hash; /* of the model, and of the set of events in the order */
static const struct event *now;

uint32_t vsim_tag_new(void)
{
	CHECK(last_tag + 1 < TAGS_MAX);
	return ++last_tag;
}

void vsim_tag_seen(uint32_t tag, fs_ino ino)
{
	if (tag == 0 || tag > last_tag || (inos[tag] && inos[tag] != ino))
		sim_violation("object %u has got another inode number: %llx", tag,
			      (unsigned long long)ino);
	inos[tag] = ino;
}

struct vsim_step *vsim_record(struct vsim_event e)
{
	e.steps = mem_must_dup(e.steps, e.count * sizeof(*e.steps));
	buf_add(&history, &(struct event){.e = e}, sizeof(struct event));
	buf_must(&history);
	return e.steps;
}

/* ---- a state that can be taken back ---- */

static uint64_t mixed(uint64_t x)
{
	x = (x ^ x >> 32) * 0x9e3779b97f4a7c15ull;
	x = (x ^ x >> 29) * 0xd6e8feb86659fd93ull;
	return x ^ x >> 32;
}

static void put(uint64_t *field, uint64_t value)
{
	uint64_t where = mixed((uintptr_t)field - (uintptr_t)nodes + 1);

	hash ^= mixed(where + *field) ^ mixed(where + value);
	*field = value;
}

static void set(uint64_t *field, uint64_t value)
{
	buf_add(&undos, &(struct undo){field, *field}, sizeof(struct undo));
	buf_must(&undos);
	put(field, value);
}

static void undo_to(size_t len)
{
	struct undo u;

	while (undos.len > len) {
		undos.len -= sizeof(u);
		memcpy(&u, undos.data + undos.len, sizeof(u));
		put(u.field, u.was);
	}
}

/* ---- the model ---- */

static bool is_inode(uint64_t tag, fs_ino ino)
{
	return tag && !inos[tag] ? ino != 0 : ino == inos[tag];
}

/* A file keeps the time that a view showed. A view checks neither times nor links of a directory.
 */
static bool has_attr(struct node *n, const uint64_t *seen)
{
	if (seen[0] != n->mode)
		return false;
	if (n->dir)
		return (now->e.how != VSIM_PLAIN || seen[1] == n->nlink) &&
		       (!n->parent || is_inode(n->parent, seen[2]));
	if (!n->mtime && now->changes)
		set(&n->mtime, seen[3]);
	return seen[1] == n->nlink && seen[2] == n->size && (!n->mtime || seen[3] == n->mtime);
}

static bool shows(struct node *n, const struct vsim_step *s)
{
	bool same = true;

	switch (s->kind) {
	case VSIM_LOOKUP:
		return s->seen[0] == n->entries[s->name];
	case VSIM_STAT:
		return has_attr(n, s->seen);
	case VSIM_READ:
		return s->seen[0] == (vsim_cell_offsets[s->n] < n->size ? VSIM_CELL_BYTES : 0) &&
		       s->seen[1] == n->cells[s->n];
	case VSIM_GETX:
		return s->seen[0] == n->xattrs[s->n];
	case VSIM_LISTX:
		for (unsigned x = 0; x < VSIM_XATTRS; x++)
			same &= s->seen[x] == (n->xattrs[x] != 0);
		return same;
	default:
		for (unsigned i = 0; i < VSIM_NAMES; i++)
			same &= is_inode(n->entries[i], s->seen[i]);
		return same;
	}
}

static bool is_empty(const struct node *n)
{
	uint64_t any = 0;

	for (unsigned i = 0; i < VSIM_NAMES; i++)
		any |= n->entries[i];
	return !any;
}

static bool lies_in(uint64_t tag, uint64_t ancestor)
{
	while (tag && tag != ancestor)
		tag = nodes[tag].parent;
	return tag != 0;
}

/* Link counts of the objects themselves are the caller's business. */
static void set_entry(uint64_t dir, unsigned name, uint64_t tag)
{
	struct node *d = &nodes[dir];

	set(&d->nlink, d->nlink - nodes[d->entries[name]].dir + nodes[tag].dir);
	set(&d->entries[name], tag);
	if (nodes[tag].dir)
		set(&nodes[tag].parent, dir);
}

static void drop_link(struct node *n)
{
	set(&n->nlink, n->dir ? 0 : n->nlink - 1);
	if (n->nlink == 0)
		set(&n->died_in, now->e.call->id);
}

/* These do the step and return true, or refuse it. */

static bool add_name(const struct vsim_step *s)
{
	struct node *n = &nodes[s->other.tag];

	if (nodes[s->on.tag].entries[s->name] || (s->kind == VSIM_LINK && !n->nlink))
		return false;
	if (s->kind != VSIM_LINK) {
		set(&n->born, true);
		set(&n->dir, s->kind == VSIM_MKDIR);
		set(&n->mode, n->dir ? VSIM_DIR_MODE : VSIM_FILE_MODE);
	}
	set(&n->nlink, n->nlink + 1 + n->dir);
	set_entry(s->on.tag, s->name, s->other.tag);
	return true;
}

static bool remove_name(const struct vsim_step *s)
{
	struct node *n = &nodes[nodes[s->on.tag].entries[s->name]];

	if (!n->born || n->dir != (s->kind == VSIM_RMDIR) || !is_empty(n))
		return false;
	set_entry(s->on.tag, s->name, 0);
	drop_link(n);
	return true;
}

static bool move_name(const struct vsim_step *s)
{
	uint64_t moved = nodes[s->on.tag].entries[s->name];
	uint64_t target = nodes[s->other.tag].entries[s->name2];
	bool exchange = s->n == FS_RENAME_EXCHANGE;

	if (!moved || !nodes[s->other.tag].nlink ||
	    (target ? s->n == FS_RENAME_NOREPLACE : exchange))
		return false;
	if (moved == target)
		return true;
	if (lies_in(s->other.tag, moved) || (exchange && lies_in(s->on.tag, target)))
		return false;
	if (target && !exchange) {
		if (nodes[target].dir != nodes[moved].dir || !is_empty(&nodes[target]))
			return false;
		drop_link(&nodes[target]);
	}
	set_entry(s->on.tag, s->name, exchange ? target : 0);
	set_entry(s->other.tag, s->name2, moved);
	return true;
}

static void change_contents(struct node *n, const struct vsim_step *s)
{
	uint64_t offset = vsim_cell_offsets[s->n];

	set(&n->mtime, 0);
	if (s->kind == VSIM_WRITE) {
		set(&n->cells[s->n], s->value);
		set(&n->size, n->size > offset ? n->size : offset + VSIM_CELL_BYTES);
		return;
	}
	set(&n->size, offset);
	for (unsigned i = s->n; i < VSIM_CELLS; i++)
		set(&n->cells[i], 0);
}

static bool change(struct node *n, const struct vsim_step *s)
{
	switch (s->kind) {
	case VSIM_UNLINK:
	case VSIM_RMDIR:
		return remove_name(s);
	case VSIM_RENAME:
		return move_name(s);
	case VSIM_CHMOD:
	case VSIM_UTIMES:
		set(s->kind == VSIM_CHMOD ? &n->mode : &n->mtime, s->value);
		return true;
	case VSIM_WRITE:
	case VSIM_TRUNCATE:
		change_contents(n, s);
		return true;
	case VSIM_SETX:
		if (!s->value && !n->xattrs[s->n])
			return false;
		set(&n->xattrs[s->n], s->value);
		return true;
	default:
		return add_name(s);
	}
}

/* Whether an orphan can still be used depends on who has it open. No view can get at the orphans of
 * others. */
static bool step_fits(const struct vsim_step *s)
{
	struct node *n = &nodes[s->on.tag];
	bool on_names = s->kind >= VSIM_CREATE && s->kind <= VSIM_RENAME;

	if (n->nlink == 0 && (s->err || (s->kind == VSIM_LOOKUP && !s->seen[0])))
		return true;
	if (n->nlink == 0)
		return !on_names && n->born &&
		       (now->e.how == VSIM_PLAIN || n->died_in == now->e.call->id);
	return s->kind < VSIM_CREATE ? !s->err && shows(n, s) : change(n, s) == !s->err;
}

/* Returns how many of its steps fit. It has an effect only if all do. */
static uint32_t apply(struct event *v)
{
	uint32_t i = 0;

	now = v;
	v->undo_len = undos.len;
	while (i < v->e.count && step_fits(&v->e.steps[i]))
		i++;
	if (i < v->e.count || !v->changes)
		undo_to(v->undo_len);
	return i;
}

/* ---- which events count ---- */

static bool is_open_outcome(const struct event *v)
{
	const struct fsim_call *c = v->e.call;

	return c->return_ns == FSIM_NEVER ||
	       (v->e.how == VSIM_PLAIN ? fsim__is_outage(c->err) : c->err == ERR_OUTCOME);
}

/* Refusals of plain calls are judged by sim_fs_judge.c, in the other load. */
static bool took_place(struct event *v)
{
	const struct fsim_call *c = v->e.call;
	bool answered = c->return_ns != FSIM_NEVER && !c->err;

	if (!c->stamp && ysim_in_doubt(c->mount, c->invoke_ns, c->return_ns))
		return false;
	if (!answered && c->stamp && !is_open_outcome(v))
		sim_violation("the store has committed what was reported as failed: %s",
			      fsim__text(c));
	if (v->e.how == VSIM_PLAIN)
		v->e.steps[0].err = 0;
	for (uint32_t i = 0; v->e.how != VSIM_VALIDATED && i < v->e.count; i++)
		v->changes |= v->e.steps[i].kind >= VSIM_CREATE && !v->e.steps[i].err;
	v->from_ns = c->invoke_ns;
	v->to_ns = answered ? c->return_ns : c->commit_ns;
	return v->e.count > 0 && (answered || (c->stamp && v->changes));
}

/* Validations begin with their views, so the history is only nearly in order. */
static void insert(struct event *head, struct event *v)
{
	for (v->prev = head->prev; v->prev != head && v->prev->from_ns > v->from_ns;)
		v->prev = v->prev->prev;
	v->next = v->prev->next;
	v->prev->next = v->next->prev = v;
}

/* ---- the search ---- */

static bool is_new(uint64_t h)
{
	static struct visit *visits;
	struct visit *v;

	HASH_FIND(hh, visits, &h, sizeof(h), v);
	if (v)
		return false;
	v = mem_must_alloc(sizeof(*v));
	v->hash = h;
	HASH_ADD(hh, visits, hash, sizeof(v->hash), v);
	return true;
}

static uint64_t hash_of(const struct event *v)
{
	/* cppcheck-suppress ctunullpointer ; fail() does not return */
	return mixed(~(uint64_t)v->e.call->id);
}

/* No event that begins after this one has ended can come next. */
static struct event *most_urgent(struct event *head)
{
	struct event *first = head->next;

	for (struct event *v = first; v != head && v->from_ns <= first->to_ns; v = v->next)
		if (v->to_ns < first->to_ns)
			first = v;
	return first;
}

/* Applies the next event behind @after that fits, of those that change something or of the others.
 */
static struct event *choose(struct event *head, const struct event *after, bool changes)
{
	uint64_t until = most_urgent(head)->to_ns;

	for (struct event *v = after->next; v != head && v->from_ns <= until; v = v->next) {
		if (v->changes != changes || apply(v) < v->e.count)
			continue;
		if (!changes || is_new(hash ^ hash_of(v)))
			return v;
		undo_to(v->undo_len);
	}
	return NULL;
}

[[noreturn]] static void fail(const struct event *v, uint32_t fitting)
{
	static const char *const hows[] = {"a plain call", "a commit", "the reads of a view"};

	for (uint32_t i = 0; i < v->e.count; i++)
		fprintf(stderr, "%c %s\n", i == fitting ? '>' : ' ',
			vsim_step_text(&v->e.steps[i]));
	sim_violation("not serialisable: no order explains %s (call %u, mount %u, %.6f to %.6f)",
		      hows[v->e.how], v->e.call->id, v->e.call->mount,
		      (double)v->from_ns / NS_PER_S, (double)v->to_ns / NS_PER_S);
}

/* An event without changes that fits is taken at once: no other choice can be better. */
static void search(struct event *head)
{
	struct event *last = NULL, *stuck = NULL;
	uint32_t fitting = 0;

	while (head->next != head) {
		struct event *v = choose(head, head, false);

		if (!v)
			v = choose(head, head, true);
		if (!v && (!stuck || most_urgent(head)->to_ns > stuck->to_ns)) {
			stuck = most_urgent(head);
			fitting = apply(stuck);
			undo_to(stuck->undo_len);
		}
		for (; !v; last = last->before) {
			if (!last)
				fail(stuck, fitting);
			undo_to(last->undo_len);
			hash ^= hash_of(last);
			last->prev->next = last->next->prev = last;
			v = last->changes ? choose(head, last, true) : NULL;
		}
		hash ^= hash_of(v);
		v->prev->next = v->next;
		v->next->prev = v->prev;
		v->before = last;
		last = v;
	}
}

uint64_t vsim_judge(void)
{
	static struct event head = {.prev = &head, .next = &head};
	struct event *events = (void *)history.data;
	uint64_t steps = 0;

	nodes = mem_must_alloc((last_tag + 1ull) * sizeof(*nodes));
	nodes[VSIM_TOP] =
		(struct node){.born = true, .dir = true, .mode = VSIM_DIR_MODE, .nlink = 2};
	for (size_t i = 0; i < history.len / sizeof(*events); i++) {
		if (!took_place(&events[i]))
			continue;
		insert(&head, &events[i]);
		steps += events[i].e.count;
	}
	search(&head);
	return steps;
}
