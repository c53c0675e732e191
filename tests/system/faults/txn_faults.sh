#!/bin/bash
# A transaction replaces a tree while its command, its mount, a node or all nodes are killed, or the disk fills up.
# Another mount sees the old tree or the new one, as the exit status says. No lock and no staged data stays.
#
#   TXN_KILLS  rounds for each victim (1). Each third kills during the command, the others during the commit
#   TXN_SEED   of the moments and of the node that is killed (1)
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
export CLEANUP=faults_cleanup

KILLS=${TXN_KILLS:-1}
SEED=${TXN_SEED:-1}
FILES=600 # too many for one request
BIG_MIB=12 # enough to be staged

faults_cleanup() {
	set +e
	unmount_quietly "$MNT2"
	[ ! -f "$T/data/local.json" ] || "$PAXFS" local down --force --data "$T/data" >/dev/null 2>&1
	unmount_quietly "$MNT"
	! grep -q " $T/data tmpfs" /proc/mounts || until_true 20 umount "$T/data" # an ending mount has its log there
	cleanup
}

worker_up() {
	unmount_quietly "$MNT2"
	mkdir -p "$MNT2"
	"$PAXFS" mount --foreground -o session_timeout=5 "$(store_endpoints)" "$MNT2" >>"$T/data/worker.log" 2>&1 3>&- &
	echo $! >"$T/worker"
	disown
	until_true 60 grep -q " $MNT2 fuse" /proc/mounts
}

make_tree() { # make_tree DIR: no file is as in any other tree
	local i mark=$RANDOM.$RANDOM

	rm -rf "$1"
	mkdir -p "$1"/d{0..7}
	for ((i = 0; i < FILES; i++)); do echo "$mark $i" >"$1/d$((i % 8))/f$i"; done
	head -c "${BIG_MIB}M" /dev/urandom >"$1/big"
}

now_us() { echo "${EPOCHREALTIME/./}"; }

begin_replacing() { # sets TXN; $T/ran appears when the commit begins
	make_tree "$T/new"
	rm -f "$T/ran"
	# shellcheck disable=SC2016 # for the inner shell; directories made at the top level lie in any group
	"$PAXFS" txn --mount "$MNT2" -- sh -ec 'rm -rf "$0/site"; cp -r "$1"/new/* "$0"; mkdir "$0/site"
		mv "$0"/d? "$0/big" "$0/site"; touch "$1/ran"' "$MNT2" "$T" 2>"$T/txn.err" &
	TXN=$!
}

commit_began() { # polls faster than until_true
	while [ ! -e "$T/ran" ] && ! gone "$TXN"; do pass_seconds 0.002; done
}

is_settled() {
	"$PAXFS" status -e "$(store_endpoints)" -o json | jq -e '[.. | objects | (.locks, .prepared) | numbers] | add == 0'
}

# judge STATUS: 0 promises the new tree, 3 and a kill allow both, all others promise the old one
judge() {
	local tree=old

	until_true 60 is_settled
	if diff -rq "$T/new" "$MNT/site" >/dev/null; then tree=new; else diff -rq "$T/old" "$MNT/site"; fi
	echo "exit status $1, the $tree tree: $(cat "$T/txn.err")"
	case $1/$tree in
	0/new | 3/* | 137/*) ;;
	0/old | */new) die "exit status $1, but the $tree tree" ;;
	esac
	echo "$1/$tree" >>"$T/outcomes"
	if [ $tree = new ]; then rm -rf "$T/old" && mv "$T/new" "$T/old"; fi
}

rounds() { # rounds KILLER: at moments that are spread over the command and over the commit
	local round command_us commit_us wait_us status

	read -r command_us commit_us <"$T/times"
	rm -f "$T/outcomes"
	for round in $(seq "$KILLS"); do
		begin_replacing
		wait_us=$((command_us * (RANDOM % 100) / 100))
		if [ $((round % 3)) -ne 0 ]; then
			commit_began
			wait_us=$((commit_us * (RANDOM % 80) / 100))
		fi
		sleep "${wait_us}e-6"
		"$1"
		wait "$TXN" && status=0 || status=$?
		judge "$status"
	done
	note "TXN_SEED=$SEED, status/tree: $(sort "$T/outcomes" | uniq -c | xargs)"
}

test_start() {
	local began ran

	mkdir -p "$T/data"
	mount -t tmpfs -o size=1500m paxfs-test "$T/data"
	store_up 3 4
	worker_up
	for _ in 1 2; do # the second one has a tree to remove
		began=$(now_us)
		begin_replacing
		commit_began
		ran=$(now_us)
		wait "$TXN"
		echo "$((ran - began)) $(($(now_us) - ran))" >"$T/times"
		judge 0
	done
	PAXFS_ENDPOINTS=$(store_endpoints) spans_groups 2 "$MNT/site" "$MNT"/site/*
}

kill_command() { kill -KILL "$TXN" || true; }
kill_worker() {
	kill -KILL "$(cat "$T/worker")"
	until_true 10 gone "$(cat "$T/worker")"
	worker_up
}
kill_leader() {
	kill_node $((RANDOM % 3 + 1)) # each leads a group
	restart_nodes
}
kill_all() {
	kill -KILL "$(node_pid 1)" "$(node_pid 2)" "$(node_pid 3)"
	for id in 1 2 3; do until_true 10 gone "$(node_pid "$id")"; done
	restart_nodes
}
test_the_command_is_killed() { rounds kill_command; }
test_the_mount_is_killed() { rounds kill_worker; }
test_a_leader_is_killed() { rounds kill_leader; }
test_all_nodes_are_killed() { rounds kill_all; }

test_the_disk_fills_up() {
	local status=0

	# shellcheck disable=SC2016 # for the inner shell
	"$PAXFS" txn --mount "$MNT2" -- sh -c 'rm -r "$0/site"; head -c 900M /dev/urandom >"$0/huge"; true' "$MNT2" \
		2>"$T/txn.err" || status=$?
	grep -i 'no space' "$T/txn.err"
	[ "$status" -eq 1 ] || die "exit status $status"
	[ ! -e "$MNT/huge" ]
	diff -rq "$T/old" "$MNT/site"
}

holds_only_the_tree() {
	"$PAXFS" fsck -e "$(store_endpoints)" -o json | tee "$T/fsck.json" |
		jq -e --argjson blocks $((FILES + BIG_MIB * 32)) '.blocks == $blocks and .orphans == 0'
}
test_nothing_stays() {
	until_true 120 holds_only_the_tree || { cat "$T/fsck.json"; false; }
	"$PAXFS" fsck -e "$(store_endpoints)"
}

run_tests
