#include "observe/recording/vitals_calls.h"

#include "observe/recording/slow.h"

/* Programs wait for file locks on purpose, some for days. */
static bool is_trouble(const struct trace_record *r)
{
	return r->ns >= TRACE_SLOW_NS && r->wait_count > 0 && r->waits[0].place.where != TRACE_FILE_LOCK;
}

static void keep_longer(struct trace_wait *longest, struct trace_wait w)
{
	if (w.ns > longest->ns)
		*longest = w;
}

/* A mount that has ended or fallen silent writes no more, or it reports to another node. */
static void read_mount(struct vitals_mount *m, const struct digest *g, uint64_t age_ns)
{
	m->session = g->session;
	m->age_ns = age_ns;
	m->overdue_ns = slow_overdue_ns(g, age_ns);
	m->instance = g->instance;
	m->lost = g->lost;
	m->lost_age_ns = g->lost_age_ns + (g->ended ? age_ns : m->overdue_ns);
	m->notify_full = g->ended || m->overdue_ns ? 0 : g->notify_full;
	m->mapped_count = g->ended || m->overdue_ns ? 0 : g->mapped_count;
	memcpy(m->mapped, g->mapped, m->mapped_count * sizeof(m->mapped[0]));
}

static void read_digest(void *ctx, const struct digest *g, uint64_t age_ns, bool of_mount)
{
	uint64_t overdue_ns = slow_overdue_ns(g, age_ns);
	struct vitals_calls *v = ctx;

	if (of_mount)
		read_mount(&v->mounts[v->mount_count++], g, age_ns);
	for (const struct trace_record *r = g->records; r < g->records + g->record_count; r++) {
		uint64_t ago = (g->now_ns + age_ns - r->begin_ns - r->ns) / NS_PER_S;

		if (!is_trouble(r) || ago > VITALS_WINDOW_S_MAX)
			continue;
		if (r->running && !overdue_ns && !g->ended)
			keep_longer(&v->stuck, (struct trace_wait){r->waits[0].place, r->ns});
		v->ended[ago].of_mounts += of_mount;
		v->ended[ago].of_node += !of_mount;
		keep_longer(&v->ended[ago].longest, r->waits[0]);
	}
}

void vitals_calls_read(struct vitals_calls *v, struct board *b, uint64_t second)
{
	if (v->second == second)
		return;
	memset(v, 0, sizeof(*v));
	v->second = second;
	board_each(b, read_digest, v);
}

static void put_place(json_t *o, const char *field, const struct trace_wait *w)
{
	struct msg m = {""};

	if (w->ns > 0)
		slow_add_place(&m, &w->place);
	json_object_set_new(o, field, json_string(m.text));
}

/* A mount that fell silent before the window is gone, not in trouble. */
static json_t *mounts_json(const struct vitals_calls *v, uint32_t window_s)
{
	json_t *silences = json_object();

	for (const struct vitals_mount *m = v->mounts; m < v->mounts + v->mount_count; m++) {
		struct msg session;

		msg_set(&session, 0, "%llu", (unsigned long long)m->session);
		if (m->overdue_ns / NS_PER_S < window_s)
			vitals_put(silences, session.text, m->overdue_ns ? m->age_ns / NS_PER_S : 0);
	}
	return silences;
}

static json_t *mapped_json(const struct vitals_calls *v, uint32_t window_s)
{
	json_t *list = json_array();

	for (const struct vitals_mount *m = v->mounts; m < v->mounts + v->mount_count; m++)
		for (const struct digest_mapped *f = m->mapped; f < m->mapped + m->mapped_count; f++)
			if ((m->age_ns + f->age_ns) / NS_PER_S <= window_s)
				json_array_append_new(list, json_pack("{s:I, s:I, s:I}", "inode",
								      (json_int_t)f->inode, "instance",
								      (json_int_t)m->instance, "session",
								      (json_int_t)m->session));
	return list;
}

static json_t *full_trees_json(const struct vitals_calls *v)
{
	json_t *trees = json_object();

	for (const struct vitals_mount *m = v->mounts; m < v->mounts + v->mount_count; m++) {
		struct msg session;

		msg_set(&session, 0, "%llu", (unsigned long long)m->session);
		if (m->notify_full)
			vitals_put(trees, session.text, m->notify_full);
	}
	return trees;
}

static json_t *losses_json(const struct vitals_calls *v, uint32_t window_s)
{
	json_t *losses = json_object();

	for (const struct vitals_mount *m = v->mounts; m < v->mounts + v->mount_count; m++) {
		struct msg session;

		if (m->lost == 0 || m->lost_age_ns / NS_PER_S > window_s)
			continue;
		msg_set(&session, 0, "%llu", (unsigned long long)m->session);
		vitals_put(losses, session.text, m->lost);
	}
	return losses;
}

void vitals_calls_put(const struct vitals_calls *v, uint32_t window_s, json_t *vitals)
{
	struct vitals_slow sum = {0};

	for (const struct vitals_slow *s = v->ended; s <= v->ended + window_s; s++) {
		sum.of_node += s->of_node;
		sum.of_mounts += s->of_mounts;
		keep_longer(&sum.longest, s->longest);
	}
	vitals_put(vitals, "slow", sum.of_node > sum.of_mounts ? sum.of_node : sum.of_mounts);
	put_place(vitals, "slow_where", &sum.longest);
	vitals_put(vitals, "stuck_s", v->stuck.ns / NS_PER_S);
	put_place(vitals, "stuck_where", &v->stuck);
	json_object_set_new(vitals, "silent_s", mounts_json(v, window_s));
	json_object_set_new(vitals, "lost_changes", losses_json(v, window_s));
	json_object_set_new(vitals, "notify_full", full_trees_json(v));
	json_object_set_new(vitals, "mapped", mapped_json(v, window_s));
}
