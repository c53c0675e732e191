/* Every metric: its name without `paxfs_` and `_total`, its type, up to two labels, and its help.
 * Released names stay. A new one also goes into docs/reference/metrics.md and metrics.list. */
#ifndef PAXFS_BASE_METRIC_NAMES_H
#define PAXFS_BASE_METRIC_NAMES_H

/* clang-format off */
#define METRIC_LIST(X) \
	/* every process */ \
	X(build_info, GAUGE, "version", NULL, "Always 1. The label holds the program's version") \
	X(start_time_seconds, GAUGE, NULL, NULL, "When the process started, since 1970") \
	X(cpu_seconds, COUNTER, NULL, NULL, "Processor time of the process") \
	X(resident_memory_bytes, GAUGE, NULL, NULL, "Memory of the process that is in RAM") \
	X(memory_bytes, GAUGE, "part", NULL, "Memory that a part uses") \
	X(network_bytes, COUNTER, "way", NULL, "Bytes of frames, received and sent") \
	X(checksum_failures, COUNTER, "part", NULL, \
	  "Frames, records and blocks that failed their check") \
	/* nodes */ \
	X(node_info, GAUGE, "node", "store", \
	  "Always 1. The labels hold the ids of the node and its store") \
	X(peer_up, GAUGE, "peer", NULL, "1 if this node has a connection to the other node") \
	X(clock_offset_seconds, GAUGE, "peer", NULL, \
	  "How far the other node's clock is ahead of this node's") \
	X(peer_info, GAUGE, "peer", "version", "Always 1. The label holds the other node's version") \
	X(connections, GAUGE, NULL, NULL, "Connections from clients and other nodes") \
	X(refusals, COUNTER, "reason", NULL, "Callers that the node has refused") \
	X(disk_size_bytes, GAUGE, NULL, NULL, "Size of the file system of --blocks, or else of --data") \
	X(disk_free_bytes, GAUGE, NULL, NULL, "Free space of that file system") \
	X(disk_writable_bytes, GAUGE, NULL, NULL, "New data that the node can still take") \
	X(disk_exhausted, GAUGE, NULL, NULL, "1 if the node counts as down for lack of space") \
	X(data_disk_size_bytes, GAUGE, NULL, NULL, "Size of the file system of --data") \
	X(data_disk_free_bytes, GAUGE, NULL, NULL, "Free space of the file system of --data") \
	X(data_disk_short, GAUGE, NULL, NULL, "1 if a node with --blocks has under 4 GiB for --data") \
	X(blocks_disk_stall_seconds, GAUGE, NULL, NULL, "Age of the oldest call to the --blocks disk") \
	X(stored_bytes, GAUGE, "part", NULL, "Disk space that the log and the engine use") \
	X(block_file_bytes, GAUGE, "state", NULL, "Space in the block files") \
	X(block_file_io_bytes, COUNTER, "kind", NULL, \
	  "Bytes of block files: written, kept without a second write, read, released") \
	X(log_written_bytes, COUNTER, NULL, NULL, "Bytes written to the log") \
	X(log_sync_seconds, HISTOGRAM, NULL, NULL, "Time to write and sync one batch of the log") \
	X(log_stall_seconds, GAUGE, NULL, NULL, "Age of the log write in progress") \
	X(apply_seconds, HISTOGRAM, NULL, NULL, "Time to apply one log entry") \
	X(queue_length, GAUGE, "queue", NULL, "Items that wait in a queue") \
	X(leader_changes, COUNTER, "reason", NULL, "Times that this node became the leader of a group") \
	X(leases, GAUGE, NULL, NULL, "Objects that mounts lease from this node") \
	X(lease_grants, COUNTER, NULL, NULL, "Leases that this node has granted") \
	X(lease_recalls, COUNTER, NULL, NULL, "Recalls that this node has sent") \
	X(lease_wait_seconds, HISTOGRAM, NULL, NULL, "Time that a write waited for recalls") \
	X(store_snapshots, GAUGE, "state", NULL, "Snapshots of the store") \
	X(store_snapshot_bytes, GAUGE, NULL, NULL, "Old data that snapshots hold, counting one copy") \
	X(store_snapshot_age_seconds, GAUGE, NULL, NULL, "Age of the newest snapshot that is ready") \
	X(store_backup_age_seconds, GAUGE, NULL, NULL, "Age of the last backup of the whole store") \
	X(store_snapshots_failing, GAUGE, NULL, NULL, "Scheduled snapshots whose last attempt failed") \
	X(mirror_lag_seconds, GAUGE, "standby", NULL, "Age of the standby's last finished step") \
	X(mirror_interval_seconds, GAUGE, "standby", NULL, "Time between its steps; 0: no service") \
	X(volume_used_bytes, GAUGE, "volume", NULL, "Bytes in the volume; from the leader of group 0") \
	X(volume_used_inodes, GAUGE, "volume", NULL, "Files and directories in the volume") \
	X(volume_quota_bytes, GAUGE, "volume", NULL, "Its quota of bytes, if it has one") \
	X(volume_quota_inodes, GAUGE, "volume", NULL, "Its quota of inodes, if it has one") \
	X(quota_refusals, COUNTER, NULL, NULL, "Requests that the node has refused for a quota") \
	X(moves, GAUGE, NULL, NULL, "Groups that are changing their members") \
	X(shards, GAUGE, NULL, NULL, "Shards of the data groups") \
	X(shard_moves, GAUGE, NULL, NULL, "Shards that are moving to another group") \
	X(shard_moves_ended, COUNTER, "outcome", NULL, \
	  "Moves of shards that this node drove to their end") \
	X(shard_move_bytes, COUNTER, NULL, NULL, "Bytes that this node has copied for such moves") \
	X(shard_move_stall_seconds, GAUGE, NULL, NULL, \
	  "Longest time without progress among the moves that this node drives") \
	X(snapshots, COUNTER, NULL, NULL, "Copies of a group that this node has fetched and installed") \
	X(snapshot_bytes, COUNTER, "way", NULL, "Bytes of copies and patches, received and sent") \
	X(patches, COUNTER, NULL, NULL, "Patches of missed changes that this node has installed") \
	X(patch_bytes, COUNTER, "way", NULL, "Bytes of patches, received and sent") \
	X(push_bytes, COUNTER, "way", NULL, \
	  "Bytes of blocks that travelled ahead of their writes") \
	X(push_misses, COUNTER, NULL, NULL, \
	  "Requests and messages that came without their blocks, and had to be repeated") \
	X(push_reroutes, COUNTER, NULL, NULL, \
	  "Times that this leader found a faster follower to pass blocks on") \
	X(scrub_read_bytes, COUNTER, NULL, NULL, "Bytes that this node has read for scrubs") \
	X(scrub_findings, COUNTER, NULL, NULL, "Damaged copies that scrubs found while this node led") \
	X(scrub_interval_seconds, GAUGE, NULL, NULL, "The option --scrub-interval") \
	X(repairs, COUNTER, NULL, NULL, "Damaged replicas that this node has replaced by a sound copy") \
	X(replicas_damaged, GAUGE, NULL, NULL, "Replicas on this node that wait for their repair") \
	X(mounts_with_lost_changes, GAUGE, NULL, NULL, \
	  "Mounts that told this node of dropped changes: in the last 15 min, or still read-only") \
	/* groups on a node */ \
	X(group_leader, GAUGE, "group", NULL, "1 if this node leads and serves the group") \
	X(group_leader_known, GAUGE, "group", NULL, "1 if this member knows a leader of the group") \
	X(group_members, GAUGE, "group", NULL, "Copies that the group should have") \
	X(group_members_up, GAUGE, "group", NULL, "Members that answer the leader, itself included") \
	X(group_requests, COUNTER, "group", "kind", \
	  "Requests that reached this node while it led the group") \
	X(group_log_entries, COUNTER, "group", NULL, "Log entries that this node has applied") \
	X(group_apply_lag_entries, GAUGE, "group", NULL, \
	  "Chosen entries that this node has not applied yet") \
	X(group_member_lag_entries, GAUGE, "group", "peer", \
	  "Chosen entries that a member lacks, as the leader sees it") \
	X(group_scrub_running, GAUGE, "group", NULL, "1 while a scrub checks the group") \
	X(group_scrub_age_seconds, GAUGE, "group", NULL, \
	  "Time since a scrub last checked all copies of the group") \
	X(group_scrub_damaged, GAUGE, "group", NULL, \
	  "1 if a scrub has found a damaged copy that is not repaired") \
	X(group_claims, GAUGE, "group", NULL, \
	  "Claimed places; only the leader reports them") \
	X(group_claims_granted, COUNTER, "group", NULL, \
	  "Claims that the group granted while this node led") \
	X(group_claims_refused, COUNTER, "group", NULL, \
	  "Claims that it refused while this node led") \
	X(group_claims_wanted, COUNTER, "group", NULL, \
	  "Claims that a call waited for while this node led") \
	X(transaction_conflicts, COUNTER, "group", NULL, \
	  "Transactions that failed a condition while this node led") \
	X(transaction_deadlocks, COUNTER, "group", NULL, \
	  "Deadlocks that ended a transaction while this node led") \
	X(transactions_in_doubt, GAUGE, "group", NULL, \
	  "Prepared transactions that wait for their outcome") \
	X(transaction_doubt_seconds, GAUGE, "group", NULL, \
	  "How long the same transaction has been the oldest in doubt") \
	/* mounts */ \
	X(fs_calls, COUNTER, "call", NULL, "File system calls that the mount has finished") \
	X(fs_call_seconds, HISTOGRAM, "call", NULL, "Time from reading a call to answering it") \
	X(fs_calls_running, GAUGE, NULL, NULL, "File system calls in progress") \
	X(fs_bytes, COUNTER, "way", NULL, "Bytes of files, read and written") \
	X(fs_deleted_files, GAUGE, NULL, NULL, "Deleted files whose space a mount has yet to free") \
	X(fs_pending_bytes, GAUGE, NULL, NULL, "Written bytes that wait in a mount with cache=close") \
	X(fs_pending_files, GAUGE, NULL, NULL, "Files with changes that wait there") \
	X(fs_flushes, COUNTER, NULL, NULL, "Transactions that have stored such changes") \
	X(fs_lost_files, COUNTER, NULL, NULL, "Times that a file has lost such changes") \
	X(fs_claims, GAUGE, NULL, NULL, "Places that a mount with cache=fsync has claimed") \
	X(fs_queued_bytes, GAUGE, NULL, NULL, "Bytes of its changes that are not durable yet") \
	X(fs_claims_taken, COUNTER, NULL, NULL, "Claims that it has got") \
	X(fs_claims_wanted, COUNTER, NULL, NULL, "Claims that another client has waited for") \
	X(fs_claims_refused, COUNTER, NULL, NULL, "Claims that the store has refused") \
	X(fs_batches, COUNTER, NULL, NULL, "Transactions that have stored changes under claims") \
	X(fs_dropped_changes, COUNTER, NULL, NULL, "Changes under claims that were lost") \
	X(cached_inodes, GAUGE, NULL, NULL, "Inodes of this mount that the kernel knows") \
	X(cached_inodes_limit, GAUGE, NULL, NULL, "The mount option max_inodes") \
	X(transaction_restarts, COUNTER, NULL, NULL, \
	  "Transactions that the mount began again after a conflict") \
	X(txn_open, GAUGE, NULL, NULL, "Open transactions of paxfs txn") \
	X(txn_ended, COUNTER, "outcome", NULL, "Such transactions that have ended") \
	X(txn_commit_seconds, HISTOGRAM, NULL, NULL, "Time of their successful commits") \
	X(txn_staged_bytes, COUNTER, NULL, NULL, "File data that they have sent ahead of the commit") \
	X(client_requests, COUNTER, NULL, NULL, "Requests that the mount has sent to nodes") \
	X(client_retries, COUNTER, NULL, NULL, "Requests that the mount had to send again") \
	X(client_sessions_lost, COUNTER, NULL, NULL, "Sessions of the mount that others have closed") \
	X(client_leases, GAUGE, NULL, NULL, "Objects that the mount holds under leases") \
	X(client_lease_hits, COUNTER, NULL, NULL, "Reads that the mount answered from leased objects") \
	X(client_lease_recalls, COUNTER, NULL, NULL, "Recalls that the mount has obeyed")
/* clang-format on */

#endif
