#!/bin/bash
# Node 3 catches up by a patch. At each step it dies, or its disk fills. It ends with the others' state.
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"
# shellcheck source=tests/system/lib/failpoints_lib.sh
. "$(dirname "$0")/../lib/failpoints_lib.sh"
export PAXFS_RETAIN_BYTES=262144 PAXFS_FLUSH_BYTES=524288
POOL_MIB=16

logs() { grep -q "$1" "$T/data/n3.log"; }
has_fired() { [ -e "$T/fp/$(pid_of n3).fired" ]; }
reach() { # reach FAILPOINT: node 3 misses deletes, cells and 4 MB of blobs, and returns
	endpoints
	soon lead_all 1
	node_kill 3 TERM
	: >"$T/data/n3.log"
	remove brief
	head -c 4000000 /dev/urandom >"$T/blobs"
	split -b 31250 "$T/blobs" "$MNT/d0/small"
	put "$MNT" d1/brief 8
	put "$MNT" "d2/kept$SRANDOM" 1
	PAXFS_FAILPOINT=$1 serve 3
	soon has_fired
}
restart() {
	node_kill 3
	serve 3
}
is_equal() {
	"$PROG/replicasame" "$EP" 60
	soon lead_all 3
	nothing_lost
	cat "$MNT"/d0/small* | cmp - "$T/blobs"
}
is_patched() {
	is_equal
	if logs 'damaged\|snapshot of slot'; then die "$(cat "$T/data/n3.log")"; fi
}
fill_at() { # fill_at FAILPOINT
	reach "$1:stop"
	soon grep -q '^State:.*stopped' "/proc/$(pid_of n3)/status"
	keep_taking 3
	node_kill 3 CONT
}

test_start() {
	new_store 1 tmpfs:1000 tmpfs:1000 tmpfs:700
	soon tallies_are_confirmed
}
test_a_crash_at_each_step() {
	local point
	for point in install_chunk:3 install_finish_before patch_decided patch_moving:3 install_finish_after; do
		reach $point
		restart
		[[ $point != patch_* ]] || logs 'finishing an interrupted patch'
		is_patched
	done
}
test_a_full_disk_before_the_decision() {
	fill_at install_finish_before
	soon logs 'patch from node.*no space'
	give_back 3
	is_equal
}
test_a_full_disk_after_the_decision() {
	fill_at patch_decided
	soon logs 'patch of slot.*installed\|waiting for free space'
	node_kill 3 TERM
	give_back 3
	serve 3
	is_patched
}
test_a_start_on_a_full_disk_finishes_the_move() {
	reach patch_moving:2
	take_disk 3
	restart
	logs 'finishing an interrupted patch'
	restart
	give_back 3
	is_patched
}
test_a_rebuild_follows_the_move() {
	reach patch_moving:3
	echo >"$T/data/n3/engine/BROKEN"
	restart
	logs 'finishing an interrupted patch'
	soon logs 'rebuilt the engine'
	is_equal
	if logs 'snapshot of slot'; then die "the rebuild has lost a group"; fi
}
test_a_damaged_patch_costs_a_whole_copy() {
	reach patch_decided
	flip_data 3 "$T/blobs" 2001000
	restart
	logs 'a patch is damaged'
	soon logs 'this replica is repaired'
	is_equal
	soon exits 0 'no damage found' px scrub --wait -t 60
}
test_whole_blocks_go_to_cells() {
	local kib
	new_store 1 tmpfs:1000 tmpfs:1000 ext4:2000 # tmpfs has no cells
	soon tallies_are_confirmed
	endpoints
	soon lead_all 1
	node_kill 3 TERM
	put "$MNT" d3/whole 12
	serve 3
	soon logs 'group=1: patch of slot .* installed, [0-9]\{8\} bytes'
	"$PROG/replicasame" "$EP" 60 flush
	kib=$(find "$T/data/n3/engine" -name '*.blob' -printf '%k\n' | awk '{sum += $1} END {print sum + 0}')
	[ "$kib" -lt 32 ] || die "node 3 has $kib KiB of blobs"
	reach patch_moving:3
	restart
	is_patched
}
run_tests
