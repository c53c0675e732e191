#include "tools/output/status_text.h"

#include <string.h>

#include "base/mem.h"
#include "tools/output/screen.h"

#define NODE_COLUMNS  51u /* of a node's line without its address */
#define GROUP_COLUMNS 59u /* of a group's line without ballot and members */

void status_wrapped(FILE *to, const char *text, unsigned indent)
{
	unsigned at = 0;

	while (*text) {
		size_t gap = strspn(text, " "), len = strcspn(text + gap, " ");

		if (at > 0 && at + gap + len > STATUS_COLUMNS) {
			fprintf(to, "\n%*s", (int)indent, "");
			at = indent;
			text += gap;
			gap = 0;
		}
		screen_write(to, slice_of(text, gap + len));
		at += (unsigned)(gap + len);
		text += gap + len;
	}
	fputc('\n', to);
}

void status_paragraph(FILE *to, const char *text)
{
	if (!text[0])
		return;
	fputc('\n', to);
	status_wrapped(to, text, 0);
}

/* Exact as far as seven digits go. */
static void count_text(char out[16], uint64_t n)
{
	static const char units[] = "MGTPE";
	double v = (double)n / 1e6;
	unsigned u = 0;

	if (n < 10000000) {
		snprintf(out, 16, "%llu", (unsigned long long)n);
		return;
	}
	while (v >= 1000) {
		v /= 1000;
		u++;
	}
	snprintf(out, 16, "%.*f%c", v < 100 ? 2 : 1, v, units[u]);
}

/* ---- nodes ---- */

static void node_line(FILE *to, const struct reach_node *n, int width)
{
	const struct kv_node_status *s = &n->status;
	char rss[16], log[16], disk[16], *line;

	if (n->err) {
		line = mem_must_printf("%-4u %-*s DOWN: %s", n->id, width, n->address, n->why);
		status_wrapped(to, line, 5);
		mem_free(line);
		return;
	}
	fprintf(to, "%-4u %-*s ", n->id, width, n->address);
	if (strlen(n->address) > (size_t)width)
		fprintf(to, "\n%*s ", 5 + width, "");
	status_size(rss, s->rss_bytes);
	status_size(log, s->wal_bytes);
	status_size(disk, s->engine_disk_bytes);
	fprintf(to, "%-5s %7llu %7s %7s %7s %7.2f\n", "up", (unsigned long long)s->pid, rss, log,
		disk, (double)s->sync_ns_last / 1e6);
}

static void nodes(FILE *to, const struct reach *r)
{
	size_t width = strlen("address");

	for (uint32_t i = 0; i < r->count; i++) {
		size_t n = strlen(r->nodes[i].address);

		if (n > width && n <= STATUS_COLUMNS - NODE_COLUMNS)
			width = n;
	}
	fprintf(to, "%-4s %-*s %-5s %7s %7s %7s %7s %7s\n", "node", (int)width, "address", "state",
		"pid", "memory", "log", "engine", "sync ms");
	for (uint32_t i = 0; i < r->count; i++)
		node_line(to, &r->nodes[i], (int)width);
}

/* ---- groups ---- */

static void members_text(const struct kv_layout_group *g, char out[64])
{
	out[0] = '\0';
	for (uint32_t i = 0; i < g->member_count; i++)
		snprintf(out + strlen(out), 64 - strlen(out), i ? ",%u" : "%u", g->members[i]);
}

/* ROUND.NODE, or EPOCH:ROUND.NODE: the rounds of a later epoch begin at that epoch times 2^24. */
static void ballot_text(const struct kv_group_status *g, char out[32])
{
	unsigned long long round = g->ballot >> 16, node = g->ballot & 0xffff;

	if (g->epoch > 1)
		snprintf(out, 32, "%llu:%llu.%llu", round >> 24, round & 0xffffff, node);
	else
		snprintf(out, 32, "%llu.%llu", round, node);
}

/* A replica's own note, or how far it is behind the leader. */
static void lag(FILE *to, const struct reach *r, const struct kv_group_status *lead)
{
	for (uint32_t i = 0; i < r->count; i++) {
		for (uint32_t j = 0; !r->nodes[i].err && j < r->nodes[i].status.group_count; j++) {
			const struct kv_group_status *g = &r->nodes[i].status.groups[j];
			char *line = NULL;

			if (g->group == lead->group && g->note[0])
				line = mem_must_printf("      node %u: %s", r->nodes[i].id,
						       g->note);
			else if (g->group == lead->group && g->applied + 64 < lead->commit)
				line = mem_must_printf(
					"      node %u: behind by %llu slots", r->nodes[i].id,
					(unsigned long long)(lead->commit - g->applied));
			if (line)
				status_wrapped(to, line, 8);
			mem_free(line);
		}
	}
}

static uint32_t shards_of(const struct kv_layout *l, uint32_t group)
{
	uint32_t n = 0;

	for (uint32_t i = 0; i < l->shard_count; i++)
		n += l->shards[i].group == group;
	return n;
}

struct widths {
	int ballot, members;
	bool below; /* the members have a line of their own */
};

static struct widths measure(const struct reach *r)
{
	struct widths w = {.ballot = (int)strlen("ballot"), .members = (int)strlen("members")};

	for (uint32_t i = 0; i < r->layout.group_count; i++) {
		uint32_t node;
		const struct kv_group_status *g = reach_group(r, r->layout.groups[i].id, &node);
		char text[64];

		members_text(&r->layout.groups[i], text);
		if ((int)strlen(text) > w.members)
			w.members = (int)strlen(text);
		if (g)
			ballot_text(g, text);
		if ((int)strlen(text) > w.ballot && g)
			w.ballot = (int)strlen(text);
	}
	if (w.ballot + w.members > (int)(STATUS_COLUMNS - GROUP_COLUMNS)) {
		w.below = true;
		w.members = (int)strlen("members");
	}
	return w;
}

static void group_line(FILE *to, const struct reach *r, const struct kv_layout_group *lg,
		       const struct widths *w)
{
	uint32_t node = 0;
	const struct kv_group_status *g = reach_group(r, lg->id, &node);
	char members[64], few[16], ballot[32], leader[16] = "none", n[4][16];

	members_text(lg, members);
	snprintf(few, sizeof(few), "%u nodes", lg->member_count);
	if (!g) {
		fprintf(to, "%-5u %-6s no member answers: nodes %s\n", lg->id, "-", members);
		return;
	}
	if (g->serving)
		snprintf(leader, sizeof(leader), "%u", node);
	ballot_text(g, ballot);
	count_text(n[0], g->commit);
	count_text(n[1], g->applied);
	count_text(n[2], g->keys);
	status_size(n[3], g->bytes);
	fprintf(to, "%-5u %-6s %-*s %-*s %7s %7s %6u %7s %7s %5llu\n", lg->id, leader, w->ballot,
		ballot, w->members, w->below ? few : members, n[0], n[1],
		shards_of(&r->layout, lg->id), n[2], n[3], (unsigned long long)g->locks);
	if (w->below)
		fprintf(to, "      members %s\n", members);
	lag(to, r, g);
}

static void groups(FILE *to, const struct reach *r)
{
	struct widths w = measure(r);

	fprintf(to, "\n%-5s %-6s %-*s %-*s %7s %7s %6s %7s %7s %5s\n", "group", "leader", w.ballot,
		"ballot", w.members, "members", "commit", "applied", "shards", "~keys", "~bytes",
		"locks");
	for (uint32_t i = 0; i < r->layout.group_count; i++)
		group_line(to, r, &r->layout.groups[i], &w);
}

/* ---- leases ---- */

static void lease_line(FILE *to, uint32_t node, const struct kv_lease_status *l)
{
	char name[16], n[3][16], size[16];

	snprintf(name, sizeof(name), "node %u", node);
	count_text(n[0], l->grants);
	count_text(n[1], l->recalls);
	count_text(n[2], l->waits);
	status_size(size, l->bytes);
	fprintf(to, "%-9s %7llu %7s %7s %9llu %7s %7s %11.2f\n", name, (unsigned long long)l->holders,
		n[0], size, (unsigned long long)l->contested, n[1], n[2],
		(double)l->wait_ns_p99 / 1e6);
}

static void leases(FILE *to, const struct reach *r)
{
	bool any = false;

	for (uint32_t i = 0; i < r->count; i++) {
		if (r->nodes[i].err || r->nodes[i].status.leases.granted == 0)
			continue;
		if (!any)
			fputs("\nleases of holders  grants  memory contended recalls   waits "
			      "wait p99 ms\n",
			      to);
		any = true;
		lease_line(to, r->nodes[i].id, &r->nodes[i].status.leases);
	}
}

void status_text(FILE *to, const struct reach *r)
{
	struct msg m = {""};
	char id[33];

	cluster_id_text(r->layout.cluster, id);
	fprintf(to, "cluster %s, shard map version %llu, %u shards\n\n", id,
		(unsigned long long)r->layout.version, r->layout.shard_count);
	nodes(to, r);
	groups(to, r);
	leases(to, r);
	if (reach_judge(r, &m) != 0)
		status_paragraph(to, m.text);
}
