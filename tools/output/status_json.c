#include "tools/output/status_json.h"

#include "base/err.h"
#include "tools/output/json_out.h"

static const char *role_text(const struct kv_group_status *g)
{
	static const char *const roles[] = {"follower", "candidate", "leader"};

	if (g->role == 2)
		return g->serving ? "leader" : "leader (not serving yet)";
	return g->role < 3 ? roles[g->role] : "?";
}

static json_t *u64(uint64_t v)
{
	return json_integer((json_int_t)v);
}

/* null: this replica has not heard of it. */
static json_t *silence(uint64_t ns)
{
	return ns == UINT64_MAX ? json_null() : u64(ns / NS_PER_MS);
}

static json_t *group_json(const struct kv_group_status *g)
{
	json_t *o = json_object(), *members = json_array();

	json_object_set_new(o, "group", u64(g->group));
	json_object_set_new(o, "role", json_string(role_text(g)));
	json_object_set_new(o, "serving", json_boolean(g->serving));
	json_object_set_new(o, "leader", u64(g->leader));
	json_object_set_new(o, "ballot", u64(g->ballot));
	json_object_set_new(o, "epoch", u64(g->epoch));
	json_object_set_new(o, "commit", u64(g->commit));
	json_object_set_new(o, "applied", u64(g->applied));
	json_object_set_new(o, "last", u64(g->last));
	json_object_set_new(o, "log_start", u64(g->log_start));
	json_object_set_new(o, "keys", u64(g->keys));
	json_object_set_new(o, "bytes", u64(g->bytes));
	json_object_set_new(o, "prepared", u64(g->prepared));
	json_object_set_new(o, "waiting", u64(g->waiting));
	json_object_set_new(o, "locks", u64(g->locks));
	json_object_set_new(o, "commands", u64(g->commands));
	json_object_set_new(o, "conflicts", u64(g->conflicts));
	json_object_set_new(o, "deadlocks", u64(g->deadlocks));
	json_put_text(o, "note", g->note);
	for (uint32_t i = 0; i < g->member_count; i++)
		json_array_append_new(members,
				      json_pack("{s:o, s:o, s:o}", "node", u64(g->members[i]),
						"accepted", u64(g->member_accepted[i]), "silent_ms",
						silence(g->member_silent_ns[i])));
	json_object_set_new(o, "members", members);
	return o;
}

static json_t *leases_json(const struct kv_lease_status *l)
{
	return json_pack("{s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o}", "holders", u64(l->holders),
			 "grants", u64(l->grants), "grants_max", u64(l->grants_max), "bytes",
			 u64(l->bytes), "contested", u64(l->contested), "granted", u64(l->granted),
			 "recalls", u64(l->recalls), "waits", u64(l->waits), "wait_us_p99",
			 u64(l->wait_ns_p99 / NS_PER_US));
}

static void put_access(json_t *o, const struct kv_node_status *n)
{
	json_t *refused = json_object();

	for (enum kv_refusal why = 0; why < KV_REFUSALS; why++)
		json_object_set_new(refused, kv_refusal_name(why), u64(n->refused[why]));
	json_put_text(o, "door", kv_door_name(n->door));
	json_object_set_new(o, "refused", refused);
}

static json_t *node_json(const struct reach_node *v)
{
	const struct kv_node_status *n = &v->status;
	json_t *o = json_object(), *groups = json_array();

	json_object_set_new(o, "id", u64(v->id));
	json_put_text(o, "address", v->address);
	json_object_set_new(o, "up", json_boolean(!v->err));
	if (v->err) {
		json_object_set_new(o, "error", json_string(err_text(v->err)));
		json_put_text(o, "reason", v->why);
		json_decref(groups);
		return o;
	}
	json_put_text(o, "version", n->version);
	json_object_set_new(o, "pid", u64(n->pid));
	json_object_set_new(o, "uptime_s", u64(n->uptime_ns / NS_PER_S));
	json_object_set_new(o, "rss_bytes", u64(n->rss_bytes));
	json_object_set_new(o, "log_bytes", u64(n->wal_bytes));
	json_object_set_new(o, "engine_disk_bytes", u64(n->engine_disk_bytes));
	json_object_set_new(o, "engine_memory_bytes", u64(n->engine_memory_bytes));
	json_object_set_new(o, "sync_us_last", u64(n->sync_ns_last / 1000));
	json_object_set_new(o, "sync_us_max", u64(n->sync_ns_max / 1000));
	json_object_set_new(o, "frames_in", u64(n->frames_in));
	json_object_set_new(o, "frames_out", u64(n->frames_out));
	json_object_set_new(o, "bytes_in", u64(n->bytes_in));
	json_object_set_new(o, "bytes_out", u64(n->bytes_out));
	json_object_set_new(o, "bad_frames", u64(n->bad_frames));
	json_object_set_new(o, "disk_total_bytes", u64(n->disk_total));
	json_object_set_new(o, "disk_free_bytes", u64(n->disk_free));
	if (n->has_access)
		put_access(o, n);
	if (n->has_leases)
		json_object_set_new(o, "leases", leases_json(&n->leases));
	for (uint32_t i = 0; i < n->group_count; i++)
		json_array_append_new(groups, group_json(&n->groups[i]));
	json_object_set_new(o, "groups", groups);
	return o;
}

json_t *status_json(const struct reach *r, enum kv_door door, const char *copies)
{
	json_t *root = json_object(), *nodes = json_array();
	struct msg m = {""};
	char id[33];

	cluster_id_text(r->layout.cluster, id);
	json_object_set_new(root, "cluster", json_string(id));
	json_object_set_new(root, "map_version", u64(r->layout.version));
	json_put_text(root, "door", kv_door_name(door));
	json_object_set_new(root, "shards", u64(r->layout.shard_count));
	for (uint32_t i = 0; i < r->count; i++)
		json_array_append_new(nodes, node_json(&r->nodes[i]));
	json_object_set_new(root, "nodes", nodes);
	if (reach_judge(r, &m) != 0)
		json_put_text(root, "problem", m.text);
	if (copies[0])
		json_put_text(root, "copies", copies);
	return root;
}
