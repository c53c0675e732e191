#!/bin/bash
# Transactions of all modes and plain calls append to lists on two mounts, while nodes, a mount's server and clients
# are killed, and shards move. The history must be strictly serialisable, with the reads of lost tries.
#
#   LIST_ROUNDS  of faults (2)
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
top=$(cd "$(dirname "$0")/../../.." && pwd)
export PYTHONPATH=$top/libpaxfs PYTHONDONTWRITEBYTECODE=1
SEED=${LIST_SEED:-1}
clients=()

client_start() { # client_start MOUNT
	local n=$((${#clients[@]} + 1))

	python3 "$top/tests/system/programs/list_append.py" "$1/lists" $n "$T/history.$n" >"$T/counts.$n" 3>&- &
	clients+=($!)
}
events() { cat "$T"/history.* | grep -c '^r .* ok'; }
has_events() { [ "$(events)" -ge "$1" ]; }
work_goes_on() { until_true 90 has_events $(($(events) + 150)); }
count_of() { awk -v name="$1" '$1 == name { n += $2 } END { print n + 0 }' "$T"/counts.*; }

move_a_list() {
	local dir=/lists/$((RANDOM % 5)) shard

	shard=$("$PAXFS" shards -o json | jq -er ".shards[$("$PAXFS" where -o json "$dir" | jq -e .shard)].shard")
	"$PAXFS" shards move "$shard" $(($(group_of "$MNT$dir") % 4 + 1)) --wait
}
kill_a_node() {
	kill_node $((RANDOM % 3 + 1))
	work_goes_on
	restart_nodes
}
kill_a_server() { kill -KILL "$(server_of "$(cat "$T/worker")")"; }
kill_a_client() {
	kill -KILL "${clients[-1]}"
	client_start "$MNT2"
}

test_start() {
	store_up 3 4
	mkdir "$MNT2" "$MNT/lists"
	"$PAXFS" mount --foreground "$EP" "$MNT2" >"$T/data/worker.log" 2>&1 3>&- &
	echo $! >"$T/worker"
	disown
	until_true 60 grep -q " $MNT2 fuse" /proc/mounts
	mkdir_anywhere "$MNT"/lists/{0..4}
}

test_the_history_is_serialisable() {
	local fault mode mount

	PAXFS_ENDPOINTS=$(store_endpoints)
	export PAXFS_ENDPOINTS
	for mount in "$MNT"{,,} "$MNT2"{,,}; do client_start "$mount"; done
	until_true 30 test -e "$T/history.6"
	for _ in $(seq "${LIST_ROUNDS:-2}"); do
		for fault in move_a_list kill_a_node kill_a_client kill_a_server; do
			work_goes_on
			$fault
		done
	done
	work_goes_on
	rm -f "$PAXFS_CRASH_FILE"
	kill "${clients[@]}" 2>/dev/null || true
	wait
	"$PROG/../../check/histcheck" "$T"/history.*
	for mode in plain begin reserve read-only; do [ "$(count_of $mode)" -gt 0 ] || die "no $mode succeeded"; done
	note "$(for mode in plain begin reserve read-only tries errors; do echo "$mode $(count_of $mode)"; done | xargs)"
}

test_the_store_is_whole() { "$PAXFS" fsck -e "$(store_endpoints)"; }
run_tests
