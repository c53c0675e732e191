#include "tools/output/rescue_text.h"

#include <inttypes.h>
#include <time.h>

#include "tools/output/json_out.h"
#include "tools/output/table.h"

static const char *const fates[] = {
	[KV_FATE_INTACT] = "intact", [KV_FATE_CUT] = "cut", [KV_FATE_EMPTY] = "empty"};

static const char *const shard_fates[] = {
	[KV_SHARD_KEPT] = "kept", [KV_SHARD_OUTDATED] = "outdated", [KV_SHARD_LOST] = "lost"};

static uint64_t slots_lost(const struct kv_rescue_group *g)
{
	return g->chosen > g->kept ? g->chosen - g->kept : 0;
}

/* No survivor can know what it has missed. Even if group 0 is intact, the new membership overrides one
 * that the survivors have accepted but not applied. */
static bool may_revive_access(const struct kv_rescue *r)
{
	return !kv_id_set_is_empty(&r->cfg.dead);
}

/* ---- text ---- */

static void print_access(FILE *to, const struct kv_access *a)
{
	char key[NET_KEY_TEXT_SIZE];

	if (a->door != KV_DOOR_CLOSED) {
		fprintf(to,
			"The survivors know the access mode as %s. If they have missed an\n"
			"`access close`, the store is NO LONGER CLOSED after the rescue.\n",
			kv_door_name(a->door));
		return;
	}
	net_public_format(&a->cluster, key);
	fprintf(to,
		"If the survivors have missed an `access rotate` or `revoke`, retired keys and\n"
		"tokens WORK AGAIN after the rescue. The cluster's key will be\n  %s\n",
		key);
}

static void print_access_step(const struct kv_rescue *r, const char *address)
{
	struct msg without = {""};

	if (r->roster.access.door != KV_DOOR_CLOSED) {
		printf("  4. If the store was closed, close it again:\n"
		       "       paxfs access close --endpoints %s\n",
		       address);
		return;
	}
	for (uint32_t id = 1; id < NODES_MAX; id++)
		if (r->cfg.dead.has[id])
			msg_add(&without, "%s%u", without.text[0] ? "," : "", id);
	printf("  4. Retired keys may work again. Revoke the credentials that should be gone,\n"
	       "     and rotate the cluster's key, which also ends all unused tokens:\n"
	       "       paxfs access ls --endpoints %s\n"
	       "       paxfs access rotate --without %s --endpoints %s\n",
	       address, without.text, address);
}

static void print_loss(FILE *to, const struct kv_rescue *r, const struct kv_rescue_group *g)
{
	const char *least = r->resumed || !r->needed ? "nothing more" : "nothing of its own";
	uint64_t now_ns = env_wall_ns(r->cfg.env);
	time_t seconds = (time_t)(g->clock_ns / NS_PER_S);
	char when[32];
	struct tm tm;

	if (g->fate != KV_FATE_CUT) {
		fputs(g->fate == KV_FATE_INTACT ? least : "ALL ITS DATA", to);
		return;
	}
	fprintf(to, "changes after slot %" PRIu64, g->kept);
	if (seconds && strftime(when, sizeof(when), "%F %T UTC", gmtime_r(&seconds, &tm)))
		fprintf(to, ", %s (%" PRIu64 " s ago)", when,
			now_ns > g->clock_ns ? (uint64_t)((now_ns - g->clock_ns) / NS_PER_S) : 0);
	if (slots_lost(g))
		fprintf(to, "; at least up to slot %" PRIu64, g->chosen);
}

static void print_shards(FILE *to, const struct kv_rescue *r)
{
	struct kv_rescue_shard s = {0};
	static const struct table table = TABLE(2, {"shard", 5}, {"places", -9}, {"fate", -8},
						{"new group", -9}, {"may lose", 0});
	bool any = false, any_lost = false;

	while (kv_rescue_next_shard(r, &s)) {
		if (s.fate == KV_SHARD_KEPT)
			continue;
		if (!any)
			table_head(to, &table);
		table_row(to, &table,
			  CELLS(CELL("%04x", s.from), CELL("%04x-%04x", s.from, s.to - 1),
				shard_fates[s.fate], CELL_NUMBER(s.group),
				s.fate == KV_SHARD_LOST ? "ALL ITS DATA"
							: "changes since this group last had it"));
		any = true;
		any_lost |= s.fate == KV_SHARD_LOST;
	}
	if (any_lost)
		fputs("A lost shard breaks all snapshots.\n", to);
}

static void print_salvage(FILE *to, const struct kv_rescue *r)
{
	fputs("A survivor has given up damaged blocks.\n", to);
	for (uint32_t i = 0; i < r->roster.group_count; i++)
		for (uint32_t k = 0; k < r->survivor_count; k++) {
			const struct kv_look *l = &r->survivors[k].look;

			if (l->salvaged.has[i])
				fprintf(to, "Group %u: the salvaged copy of node %u %s.\n", i,
					l->node,
					l->node == r->groups[i].heir ? "replaces all others"
								     : "is given up");
		}
}

void rescue_print_plan(FILE *to, const struct kv_rescue *r)
{
	static const struct table table =
		TABLE(2, {"group", 5}, {"fate", -6}, {"new members", -11}, {"may lose", 0});

	if (r->resumed || !r->needed)
		fprintf(to, "An earlier rescue is %s. The losses that it showed still apply,\n"
			"also to groups that are intact now.\n", r->resumed ? "unfinished" : "finished");
	if (r->salvaged)
		print_salvage(to, r);
	table_head(to, &table);
	for (uint32_t i = 0; i < r->roster.group_count; i++) {
		const struct kv_rescue_group *g = &r->groups[i];
		struct msg members = {""};

		for (uint32_t k = 0; k < g->members.count; k++)
			msg_add(&members, "%s%u", k ? "," : "", g->members.ids[k]);
		table_start(to, &table, CELLS(CELL_NUMBER(i), fates[g->fate], members.text, ""));
		print_loss(to, r, g);
		fputc('\n', to);
	}
	print_shards(to, r);
	if (may_revive_access(r))
		print_access(to, &r->roster.access);
	if (r->needed)
		fputs("A transaction of several groups may stay in only some, even in intact ones.\n",
		      to);
	rescue_print_doubts(to, r);
}

void rescue_print_doubts(FILE *to, const struct kv_rescue *r)
{
	struct kv_doubt x;
	struct dec d;

	dec_init(&d, buf_slice(&r->doubts));
	while (kv_doubt_next(&d, &x))
		fprintf(to, "In doubt: transaction %" PRIu64 ".%" PRIu64
			" is %s in group %u; group %u may differ.\n",
			x.client, x.sequence, x.committed ? "committed" : "undecided", x.group, x.other);
	fflush(to);
}

void rescue_print_next_steps(const struct kv_rescue *r)
{
	const char *address = r->survivors[0].look.address;
	bool closed = r->roster.access.door == KV_DOOR_CLOSED;

	printf("The store is rescued and serves. All earlier sessions are closed. Now:\n"
	       "  1. Repair the damage that lost changes may have left:\n"
	       "       paxfs fsck --repair --endpoints %s\n",
	       address);
	if (kv_id_set_is_empty(&r->cfg.dead)) {
		printf("  2. Wait until the store has restored its copies:\n"
		       "       paxfs balance --wait --endpoints %s\n",
		       address);
		return;
	}
	printf("  2. Restore the copies. For each new node%s:\n",
	       closed ? ", make a token and copy it to that machine" : "");
	if (closed)
		printf("       paxfs access grant node NAME --endpoints %s >NAME.token\n", address);
	printf("       paxfs node --join %s --data EMPTY_DIR%s\n", address,
	       closed ? " --token-file NAME.token" : "");
	if (closed)
		puts("     Or run the node as a service: `paxfs join --token-file NAME.token`.");
	puts("  3. If the dead nodes still have their files, move these aside before they boot.\n"
	     "     Only they have the lost changes.");
	print_access_step(r, address);
}

/* ---- JSON ---- */

static json_t *group_json(const struct kv_rescue *r, uint32_t id)
{
	const struct kv_rescue_group *g = &r->groups[id];
	json_t *members = json_array(), *salvaged = json_array();

	for (uint32_t i = 0; i < r->survivor_count; i++)
		if (r->survivors[i].look.salvaged.has[id])
			json_array_append_new(salvaged, json_integer(r->survivors[i].look.node));
	for (uint32_t i = 0; i < g->members.count; i++)
		json_array_append_new(members, json_integer(g->members.ids[i]));
	return json_pack("{s:i, s:s, s:o, s:I, s:I, s:I, s:o}", "id", (int)id, "fate",
			 fates[g->fate], "members", members, "kept_slot", (json_int_t)g->kept,
			 "kept_time", (json_int_t)(g->clock_ns / NS_PER_S), "lost_slots_min",
			 (json_int_t)slots_lost(g), "salvaged_nodes", salvaged);
}

static json_t *shards_json(const struct kv_rescue *r)
{
	struct kv_rescue_shard s = {0};
	json_t *all = json_array();

	while (kv_rescue_next_shard(r, &s))
		if (s.fate != KV_SHARD_KEPT)
			json_array_append_new(all, json_pack("{s:o, s:i, s:i, s:i, s:s}", "shard",
							     json_sprintf("%04x", s.from), "from",
							     (int)s.from, "to", (int)s.to, "group",
							     (int)s.group, "fate", shard_fates[s.fate]));
	return all;
}

static json_t *doubts_json(const struct kv_rescue *r)
{
	json_t *all = json_array();
	struct kv_doubt x;
	struct dec d;

	dec_init(&d, buf_slice(&r->doubts));
	while (kv_doubt_next(&d, &x))
		json_array_append_new(all, json_pack("{s:I, s:I, s:i, s:i, s:b}", "session",
						     (json_int_t)x.client, "sequence",
						     (json_int_t)x.sequence, "group", (int)x.group,
						     "other_group", (int)x.other, "committed",
						     x.committed));
	return all;
}

int rescue_print_json(const struct kv_rescue *r, bool rescued)
{
	json_t *groups = json_array(), *survivors = json_array();
	uint32_t number = r->halt.number ? r->halt.number : KV_CLUSTER_NUMBER(r->roster.version);

	for (uint32_t i = 0; i < r->roster.group_count; i++)
		json_array_append_new(groups, group_json(r, i));
	for (uint32_t i = 0; i < r->survivor_count; i++)
		json_array_append_new(survivors, json_integer(r->survivors[i].look.node));
	return json_print(json_pack("{s:b, s:b, s:b, s:b, s:b, s:i, s:o, s:o, s:o, s:o, s:b}",
				    "needed", r->needed, "resumed", r->resumed, "salvaged", r->salvaged,
				    "rescued", rescued, "fsck_required", rescued, "cluster_number",
				    (int)number, "survivors", survivors, "groups", groups,
				    "in_doubt", doubts_json(r), "shards", shards_json(r),
				    "access_check_required", may_revive_access(r)),
			  JSON_COMPACT);
}
