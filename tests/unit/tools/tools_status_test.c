/* What the answers of nodes mean, and the tables of `paxfs status`. */
#include <stdio.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/mem.h"
#include "tests/lib/check.h"
#include "tools/output/status_text.h"

#define NODES 7u

/* @groups groups of @replicas replicas each on seven nodes; group g begins at node g+1. All serve.
 */
static struct reach store(uint32_t groups, uint32_t replicas, uint32_t first_id, const char *head,
			  const char *tail)
{
	struct reach r = {.count = NODES};
	struct kv_layout *l = &r.layout;

	l->node_count = NODES;
	l->nodes = mem_must_alloc(sizeof(*l->nodes) * NODES);
	l->group_count = groups;
	l->groups = mem_must_alloc(sizeof(*l->groups) * groups);
	r.nodes = mem_must_alloc(sizeof(*r.nodes) * NODES);
	for (uint32_t i = 0; i < NODES; i++) {
		l->nodes[i].id = first_id + i;
		snprintf(l->nodes[i].address, ADDRESS_SIZE_MAX, "%s%u%s", head, i, tail);
		r.nodes[i].id = first_id + i;
		r.nodes[i].address = l->nodes[i].address;
		r.nodes[i].status.groups = mem_must_alloc(sizeof(struct kv_group_status) * groups);
	}
	for (uint32_t g = 0; g < groups; g++) {
		l->groups[g].id = g;
		l->groups[g].member_count = replicas;
		for (uint32_t j = 0; j < replicas; j++) {
			struct reach_node *n = &r.nodes[(g + j) % NODES];

			l->groups[g].members[j] = n->id;
			n->status.groups[n->status.group_count++] = (struct kv_group_status){
				.group = g, .serving = j == 0, .ballot = 1};
		}
	}
	return r;
}

static void stop(struct reach *r, uint32_t node, const char *why)
{
	struct reach_node *n = &r->nodes[node];

	kv_node_status_release(&n->status);
	n->err = ERR_UNREACHABLE;
	snprintf(n->why, sizeof(n->why), "%s", why);
	n->frozen = strcmp(why, KV_WHY_FROZEN) == 0;
}

static void ranges(void)
{
	static const uint32_t ids[] = {0, 1, 2, 3, 5, 8, 9};
	char out[64];

	reach_ranges(ids, 7, out, sizeof(out));
	CHECK_STR_EQ(out, "0-3, 5, 8, 9");
	reach_ranges(ids, 1, out, sizeof(out));
	CHECK_STR_EQ(out, "0");
	reach_ranges(ids, 0, out, sizeof(out));
	CHECK_STR_EQ(out, "");
}

static void judgement(void)
{
	struct reach r = store(3, 3, 1, "10.0.0.", ":7400");
	struct msg m;

	CHECK_INT_EQ(reach_judge(&r, &m), 0);
	stop(&r, 0,
	     "connection refused"); /* the leader of group 0: the others have not voted yet */
	CHECK_INT_EQ(reach_judge(&r, &m), ERR_UNREACHABLE);
	CHECK_STR_EQ(m.text,
		     "group 0 has no leader at the moment; node 1 at 10.0.0.0:7400: connection "
		     "refused");
	stop(&r, 2, "no answer"); /* of all three */
	CHECK_INT_EQ(reach_judge(&r, &m), ERR_UNREACHABLE);
	CHECK_STR_EQ(m.text,
		     "no majority: 1 of 3 nodes answers for group 0; node 1 at 10.0.0.0:7400: "
		     "connection refused, node 3 at 10.0.0.2:7400: no answer");
	stop(&r, 1, "no answer");
	CHECK_INT_EQ(reach_judge(&r, &m), ERR_UNREACHABLE);
	CHECK_CONTAINS(m.text,
		       "no majority: 0 of 3 nodes answer for group 0; 1 of 3 nodes answers for "
		       "group 1;");
	reach_release(&r);
}

/* The widest line of the tables; the text is the caller's to free. */
static size_t widest(const struct reach *r, char **text)
{
	size_t size, most = 0;
	FILE *f = open_memstream(text, &size);

	status_text(f, r);
	fclose(f);
	for (const char *p = *text; *p; p += strcspn(p, "\n") + 1)
		if (strcspn(p, "\n") > most)
			most = strcspn(p, "\n");
	return most;
}

static void tables_fit(void)
{
	static const char *const addresses[][2] = {
		{"10.0.0.", ":7400"},
		{"255.255.255.25", ":65535"},
		{"[2001:db8:1:2::", "]:7400"},
		{"[2001:db8:aaaa:bbbb:cccc:dddd:eeee:ff0", "]:65535"}};

	for (size_t i = 0; i < sizeof(addresses) / sizeof(addresses[0]); i++) {
		struct reach r = store(9, 5, i % 2 ? 1010 : 1, addresses[i][0], addresses[i][1]);
		char *text, address[64];

		for (uint32_t n = 0; n < NODES; n++) {
			struct kv_node_status *s = &r.nodes[n].status;

			s->pid = 4194304;
			s->rss_bytes = s->wal_bytes = s->engine_disk_bytes = 1023ull
									     << (10 * (i + 1));
			s->sync_ns_last = 1234567890;
			for (uint32_t g = 0; g < s->group_count; g++) {
				s->groups[g].ballot = 12345ull << 16 | 1023;
				s->groups[g].commit = s->groups[g].applied = UINT64_MAX >> (i * 12);
				s->groups[g].keys = s->groups[g].bytes = UINT64_MAX >> (i * 9);
				snprintf(s->groups[g].note, sizeof(s->groups[g].note), "%s",
					 "a long story of what this replica has seen, and why it "
					 "takes "
					 "no part in votes yet");
			}
		}
		stop(&r, 4, "accepts connections, but does not answer");
		CHECK_TRUE(widest(&r, &text) <= STATUS_COLUMNS);
		for (uint32_t n = 0; n < NODES; n++) { /* nothing is cut off */
			snprintf(address, sizeof(address), "%s%u%s", addresses[i][0], n,
				 addresses[i][1]);
			CHECK_CONTAINS(text, address);
		}
		free(text);
		reach_release(&r);
	}
}

static void leases_show_once_granted(void)
{
	struct reach r = store(3, 3, 1, "10.0.0.", ":7400");
	char *before, *text;

	widest(&r, &before);
	CHECK_NULL(strstr(before, "leases of"));
	free(before);
	r.nodes[1].status.leases = (struct kv_lease_status){1, 2, 3, 4096, 5, 6, 7, 8, 9500000};
	CHECK_TRUE(widest(&r, &text) <= STATUS_COLUMNS);
	CHECK_CONTAINS(text,
		       "leases of holders  grants  memory contended recalls   waits wait p99 ms\n"
		       "node 2          1       2    4.0K         5       7       8        9.50\n");
	free(text);
	reach_release(&r);
}

static const struct check_test tests[] = {CHECK_TEST(ranges), CHECK_TEST(judgement),
					  CHECK_TEST(tables_fit),
					  CHECK_TEST(leases_show_once_granted)};
CHECK_MAIN(tests)
