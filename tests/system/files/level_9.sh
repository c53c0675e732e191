#!/bin/bash
# A store of 0.7.0 reaches level 9 by a rolling upgrade, under load on a mount of each version. Until the last
# step, it can go back. Mounts and commands of 0.7.0 outlive that step. LEVEL8 names the program of 0.7.0.
# shellcheck source=tests/system/lib/rolling_lib.sh
. "$(dirname "$0")/../lib/rolling_lib.sh"

OLDEST=$LEVEL8

test_start() {
	[ -x "$LEVEL8" ] || die "$LEVEL8 is not built: run make releases"
	PAXFS=$LEVEL8 store_up 3 2
	MOUNT_OPTIONS=cache=fsync second_mount
	head -c 1M /dev/urandom >"$T/random"
	mkdir "$MNT/d"
	users_start "$MNT" "$MNT2"
}
test_nodes_roll_forth_and_back() {
	endpoints
	roll "$PAXFS" 1
	exits 1 'node 2 runs an older paxfs' px upgrade --finish
	for leader in 1 2; do
		lead_all $leader
		all_agree
	done
	roll "$PAXFS" 2 3
	exits 0 'level 8 is in force' "$LEVEL8" upgrade --finish
	exits 0 'level 8 is in force.*--finish. +goes +on +to +level +9' px upgrade --file-system
	holds status '.upgrade | test("level 8 of 9.*read-only keys")'
	kill_node 1 # the release must also read what a crash has left
	"$LEVEL8" local up --data "$T/data"
	soon all_serving
	roll "$LEVEL8" 2 3
	all_agree
	"$LEVEL8" scrub --wait
	no_node_doubts_its_data
}
test_the_level_arrives_under_load() { NEWEST_LEVEL=9 arrives_under_load "$LEVEL8"; }
test_released_programs_go_on() {
	endpoints
	[ "/proc/$(server_of "$(mount_pid)")/exe" -ef "$LEVEL8" ]
	holds status '.upgrade == null'
	for command in status nodes groups shards access upgrade locks clients slow mirror 'scrub --wait' \
		'snapshot create late' "backup $T/released.tar"; do
		# shellcheck disable=SC2086 # it has words
		until_true 30 "$LEVEL8" $command
	done
	px backup --verify "$T/released.tar"
	all_agree
}
test_a_released_mount_is_taken_over_and_back() {
	endpoints
	for program in "$PAXFS" "$LEVEL8" "$PAXFS"; do takes_over "$program"; done
	users_stop "$MNT"
	same_and_clean
	"$LEVEL8" fsck
}
run_tests
