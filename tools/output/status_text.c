#include "tools/output/status_text.h"

#include <string.h>

#include "base/mem.h"
#include "tools/output/screen.h"
#include "tools/output/table.h"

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
#define CELL_COUNT(n) count_text((char[TABLE_CELL_SIZE]){0}, n)
static const char *count_text(char *out, uint64_t n)
{
	static const char units[] = "MGTPE";
	double v = (double)n / 1e6;
	unsigned u = 0;

	if (n < 10000000)
		return table_cell(out, "%llu", (unsigned long long)n);
	while (v >= 1000) {
		v /= 1000;
		u++;
	}
	return table_cell(out, "%.*f%c", v < 100 ? 2 : 1, v, units[u]);
}

/* ---- nodes ---- */

static void node_line(FILE *to, const struct reach_node *n, const struct table *t)
{
	const struct kv_node_status *s = &n->status;
	const char *id = CELL_NUMBER(n->id), *address = n->address;

	if (n->err) {
		struct msg why;
		char *line;

		msg_set(&why, 0, "DOWN: %s", n->why);
		line = table_line(t, CELLS(id, address, why.text));
		status_wrapped(to, line, 5);
		mem_free(line);
		return;
	}
	if (strlen(address) > STATUS_COLUMNS - NODE_COLUMNS) {
		table_row(to, t, CELLS(id, address, ""));
		id = address = "";
	}
	table_row(to, t,
		  CELLS(id, address, "up", CELL_NUMBER(s->pid), CELL_SIZE(s->rss_bytes),
			CELL_SIZE(s->wal_bytes), CELL_SIZE(s->engine_disk_bytes),
			CELL("%.2f", (double)s->sync_ns_last / 1e6)));
}

static void nodes(FILE *to, const struct reach *r)
{
	struct table t = TABLE(1, {"node", -4}, {"address", -7}, {"state", -5}, {"pid", 7},
			       {"memory", 7}, {"log", 7}, {"engine", 7}, {"sync ms", 7});

	for (uint32_t i = 0; i < r->count; i++)
		if (strlen(r->nodes[i].address) <= STATUS_COLUMNS - NODE_COLUMNS)
			table_fit(&t, 1, r->nodes[i].address);
	table_head(to, &t);
	for (uint32_t i = 0; i < r->count; i++)
		node_line(to, &r->nodes[i], &t);
}

/* ---- groups ---- */

const char *status_members(const struct kv_layout_group *g, char out[64])
{
	out[0] = '\0';
	for (uint32_t i = 0; g && i < g->member_count; i++)
		snprintf(out + strlen(out), 64 - strlen(out), i ? ",%u" : "%u", g->members[i]);
	return out;
}

/* ROUND.NODE, or EPOCH:ROUND.NODE: the rounds of a later epoch begin at that epoch times 2^24. */
static const char *ballot_text(const struct kv_group_status *g, char out[32])
{
	unsigned long long round = g->ballot >> 16, node = g->ballot & 0xffff;

	if (g->epoch > 1)
		snprintf(out, 32, "%llu:%llu.%llu", round >> 24, round & 0xffffff, node);
	else
		snprintf(out, 32, "%llu.%llu", round, node);
	return out;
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

/* @below: the members have a line of their own. */
static void group_line(FILE *to, const struct reach *r, const struct kv_layout_group *lg,
		       const struct table *t, bool below)
{
	uint32_t node = 0;
	const struct kv_group_status *g = reach_group(r, lg->id, &node);
	char members[64], ballot[32];

	status_members(lg, members);
	if (!g) {
		table_row(to, t,
			  CELLS(CELL_NUMBER(lg->id), "-",
				CELL("no member answers: nodes %s", members)));
		return;
	}
	table_row(to, t,
		  CELLS(CELL_NUMBER(lg->id), g->serving ? CELL_NUMBER(node) : "none",
			ballot_text(g, ballot),
			below ? CELL("%u nodes", lg->member_count) : members, CELL_COUNT(g->commit),
			CELL_COUNT(g->applied), CELL_NUMBER(shards_of(&r->layout, lg->id)),
			CELL_COUNT(g->keys), CELL_SIZE(g->bytes), CELL_NUMBER(g->locks)));
	if (below)
		fprintf(to, "      members %s\n", members);
	lag(to, r, g);
}

static void groups(FILE *to, const struct reach *r)
{
	enum { BALLOT = 2, MEMBERS };
	struct table t = TABLE(1, {"group", -5}, {"leader", -6}, {"ballot", -6}, {"members", -7},
			       {"commit", 7}, {"applied", 7}, {"shards", 6}, {"~keys", 7},
			       {"~bytes", 7}, {"locks", 5});
	bool below;

	for (uint32_t i = 0, node; i < r->layout.group_count; i++) {
		const struct kv_group_status *g = reach_group(r, r->layout.groups[i].id, &node);
		char text[64];

		table_fit(&t, BALLOT, g ? ballot_text(g, text) : "");
		table_fit(&t, MEMBERS, status_members(&r->layout.groups[i], text));
	}
	below = -(t.columns[BALLOT].width + t.columns[MEMBERS].width) >
		(int)(STATUS_COLUMNS - GROUP_COLUMNS);
	if (below)
		t.columns[MEMBERS].width = -7;
	fputc('\n', to);
	table_head(to, &t);
	for (uint32_t i = 0; i < r->layout.group_count; i++)
		group_line(to, r, &r->layout.groups[i], &t, below);
}

/* ---- leases ---- */

static void leases(FILE *to, const struct reach *r)
{
	static const struct table t =
		TABLE(1, {"leases of", -9}, {"holders", 7}, {"grants", 7}, {"memory", 7},
		      {"contended", 9}, {"recalls", 7}, {"waits", 7}, {"wait p99 ms", 11});
	bool any = false;

	for (uint32_t i = 0; i < r->count; i++) {
		const struct kv_lease_status *l = &r->nodes[i].status.leases;

		if (r->nodes[i].err || l->granted == 0)
			continue;
		if (!any) {
			fputc('\n', to);
			table_head(to, &t);
		}
		any = true;
		table_row(to, &t,
			  CELLS(CELL("node %u", r->nodes[i].id), CELL_NUMBER(l->holders),
				CELL_COUNT(l->grants), CELL_SIZE(l->bytes),
				CELL_NUMBER(l->contested), CELL_COUNT(l->recalls),
				CELL_COUNT(l->waits), CELL("%.2f", (double)l->wait_ns_p99 / 1e6)));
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
