#!/bin/bash
# Other programs take the space of the nodes' disks, and a member lacks the space to catch up. No node ends, a majority
# with free space goes on, reads and deletes work without one, and all is well again when the space returns.
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"
# shellcheck source=tests/system/lib/view_lib.sh
. "$(dirname "$0")/../lib/view_lib.sh"

load_begins() {
	load_start 1 1 0 1 60 20
	until_true 20 load_reached 1 10
}
is_needed() { # is_needed NODE OTHER: it makes a majority while the other one is dead
	soon all_count
	until_true 60 has_reserve "$1"
	"$PROG/replicasame" "$EP" 60
	all_alive
	node_kill "$2"
	put "$MNT" d0/needed 1
	nothing_lost
	serve "$2"
}
load_is_right() {
	load_goes_on 1 100
	load_stop 1
	rm "$T/pid.load1"
	judge "history:"
}

test_a_leader_hands_over() {
	new_store 2 tmpfs:400 tmpfs:500 tmpfs:600
	put_many before 16
	n=$(leader_of 1)
	take_disk "$n"
	soon counts_as_down "$n"
	soon leads_nothing "$n"
	put_many during 16
	give_back "$n"
	is_needed "$n" $((n % 3 + 1))
}
test_a_leader_loses_each_byte_that_it_frees() {
	new_store 2 ext4:420 tmpfs:600 tmpfs:700
	load_begins
	put_many before 32
	lead_all 1
	keep_taking 1
	soon counts_as_down 1
	soon leads_nothing 1
	put_many during 160 # more than its log and its reserve hold
	remove during
	all_alive
	for signal in TERM KILL; do
		node_kill 1 $signal
		serve 1
		soon counts_as_down 1
		put_many "after_$signal" 16
		load_goes_on 1 10
		all_alive
	done
	give_back 1
	load_is_right
	is_needed 1 2
	same_and_clean
}
test_all_disks_are_taken() {
	new_store 2 tmpfs:420 ext4:500 xfs:600
	load_begins
	put_many kept 16
	put_many first 16
	put_many second 16
	px snapshot create early
	put_many third 16
	for i in 1 2 3; do take_disk $i; done
	fill "$MNT"
	looks_full "$MNT"
	nothing_lost
	remove third
	px snapshot rm early
	soon holds snapshot '.snapshots == []'
	for i in 1 2 3; do take_disk $i; done
	remove first
	all_alive
	for i in 1 2 3; do node_kill $i; done
	for i in 1 2 3; do take_disk $i; done
	for i in 1 2 3; do serve $i; done
	nothing_lost
	remove second
	for i in 1 2 3; do give_back $i; done
	writes_again
	load_is_right
	is_needed 1 2
	same_and_clean
}
miss_deletes() { # miss_deletes KEPT_MIB: node 3 is dead and behind the logs, and its disk is full
	new_store 1 tmpfs:600 tmpfs:600 tmpfs:600
	put_many kept "$1"
	put_many old 128
	"$PROG/replicasame" "$EP" 60 flush
	node_kill 3 TERM
	first=$(free_mib "$MNT")
	put_many older 64
	remove old
	until_true 60 offers $((first + 96))
}
catches_up_by() { # catches_up_by patch|snapshot: the other program keeps its space
	take_disk 3
	serve 3
	until_true 90 grep -q "group=1: $1 of slot .* installed" "$T/data/n3.log"
	until_true 60 has_reserve 3
	until_true 60 all_count
	nothing_lost
	same_and_clean
}
test_a_patch_frees_a_full_member() {
	miss_deletes 80 # the reserve cannot pay for a whole copy
	catches_up_by patch
}
test_a_smaller_copy_frees_a_full_member() {
	miss_deletes 16
	for i in 1 2; do node_kill $i TERM; done # they forget what has changed
	for i in 1 2; do serve $i; done
	catches_up_by snapshot
}
test_a_start_without_a_reserve_waits() {
	new_store 2 tmpfs:420
	put_many kept 16
	node_kill 1
	rm "$T/data/n1/engine.reserve"
	take_disk 1
	(until_true 60 grep -q 'waiting for.* free space' "$T/data/n1.log" && give_back 1) &
	giver=$!
	serve 1
	wait $giver
	nothing_lost
	writes_again
	until_true 60 has_reserve 1
}
test_starts_take_log_segments_from_the_reserve() { # each one needs a segment, and the spare ones run out
	new_store 2 tmpfs:420
	put_many kept 4
	for _ in 1 2 3 4; do
		node_kill 1
		take_disk 1
		serve 1
		nothing_lost
	done
	give_back 1
	writes_again
}
is_doomed() { [ ! -e "$1/absent$RANDOM" ] && px txn ls -m "$MNT" -o json | jq -e 'map(.state) == ["doomed"]'; }
test_a_full_store_drops_the_pins_of_readers() {
	local view

	new_store 2 tmpfs:420
	put_many kept 8
	view=$(px txn begin --read-only -m "$MNT")
	take_disk 1
	soon exits 1 'short of space' px txn --read-only -m "$MNT" -- true
	soon is_doomed "$view"
	exits 1 'short of space' px txn commit "$view"
	give_back 1
	writes_again
	soon px txn --read-only -m "$MNT" -- true
}
overwrite() { while [ -e "$T/working" ]; do head -c 4M "$T/pool" >"$MNT/d0/busy" || pass_seconds 0.1; done; }
test_the_only_node_goes_on_after_a_flush_without_space() {
	new_store 2 tmpfs:420
	put_many kept 16
	touch "$T/working"
	overwrite 2>/dev/null 3>&- &
	remember writer $!
	for _ in $(seq 20); do # until it had data to flush
		until_true 30 test -s "$MNT/d0/busy"
		keep_taking 1
		soon counts_as_down 1
		nothing_lost
		has_reserve 1 || break
		give_back 1
		writes_again
	done
	if has_reserve 1; then die "no flush needed the reserve"; fi
	give_back 1
	rm "$T/working"
	wait "$(pid_of writer)"
	rm "$T/pid.writer"
	writes_again
	put_many after 40
	until_true 60 has_reserve 1
	not_overfilled
	nothing_lost
}
test_a_member_lacks_the_space_to_catch_up() {
	new_store 4 tmpfs:700 tmpfs:800 tmpfs:360
	put_many before 16
	node_kill 3
	put_many missed 288
	serve 3
	soon counts_as_down 3
	put_many during 64
	all_alive
	nothing_lost
	remove missed
	remove during
	is_needed 3 1
	same_and_clean
}

second_write_has_begun() { # reads the progress of a commit on the channel
	local more
	while more=$(timeout 120 dd bs=16k count=1 status=none <&7 | tr '\0' '\n') && [ -n "$more" ]; do
		if grep '^end ' <<<"$more"; then break; fi
		if awk '$1 == "progress" && $2 * 2 > $3 {found = 1} END {exit !found}' <<<"$more"; then return; fi
	done
	die "the commit ended before its second write was seen"
}
test_a_member_that_stays_behind_is_replaced() {
	new_store 1 tmpfs:700 tmpfs:800 tmpfs:360
	node_kill 3
	put_many missed 288
	serve 3
	soon holds health 'any(.findings[]; .text | test("replace the node with an empty one, once"))'
	px scrub --wait -t 120 -o json >"$T/json" || true
	jq -en 'input | all(.findings[]; .node == 3)' "$T/json"
	node_kill 3
	rm -r "$T"/data/n3/*
	make_disk 4 tmpfs:800
	join 4 --move-rate 256M
	soon px nodes replace 3 --wait
	lead_all 4
	nothing_lost
}
test_a_disk_is_taken_during_a_large_commit() {
	new_store 2 tmpfs:900
	put "$MNT" d0/large 150
	px snapshot create hoard # the commit frees nothing
	: >"$T/acked"
	put "$MNT" d1/kept 1
	put_many junk 32
	channel "$MNT"
	view_begin held
	dd if="$T/pool" of="$V/d0/large" bs=1M count=150 conv=notrunc status=none
	send commit "$ID"
	second_write_has_begun
	node_kill 1 STOP
	until_true 20 leave_free 0 "$T/data/n1"
	node_kill 1 CONT
	soon counts_as_down 1
	timeout -s KILL 30 ls "$MNT"/d?
	nothing_lost
	remove junk
	all_alive
	node_kill 1
	serve 1
	nothing_lost
	mount -o remount,size=900M "$T/data/n1"
	receive || die "$records"
	acknowledged d0/large 0 $((150 << 20))
	nothing_lost
	writes_again
	all_alive
	px fsck
}
run_tests
