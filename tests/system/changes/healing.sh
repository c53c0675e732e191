#!/bin/bash
# Moves with much data: a dead disk is replaced without an operator, a former member gets its space back, a
# move ends under a writer at full speed, a target fills up. HEAL_MIB sets the size of the store.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"

MIB=${HEAL_MIB:-$(sized 32 5120)}
FILE_MIB=$(sized 16 64)
NODE_OPTIONS=(--dead-after 4 --move-rate 32M)

engine_mib() { du -smc "$T/data/n$1"/{engine,blocks} 2>/dev/null | tail -n 1 | cut -f1; }
below() { [ "$(engine_mib "$1")" -lt "$2" ] || die "node $1 still has $(engine_mib "$1") MiB"; }

test_start() {
	found 3 "$(sized 2 16)"
	px balance --off
	faulty_mount
	head -c "${FILE_MIB}M" /dev/urandom >"$T/random"
	for i in $(seq $((MIB / FILE_MIB))); do
		mkdir "$MNT/$i"
		dd if="$T/random" of="$MNT/$i/f" bs=1M conv=fsync status=none
	done
}
test_no_spare_node() {
	endpoints
	px nodes
	node_kill 1
	rm -r "$T/data/n1" "$T/pid.n1"
	for command in nodes groups status; do exits 1 '2 of 3 copies: add a node' px $command; done
	exits 1 'add a node first' px nodes replace 1 -t 60
	soon holds nodes '.nodes[0].state == "dead"'
}
test_a_new_node_gets_the_lost_copies() {
	endpoints
	began=$(now_ms)
	join 4
	soon all_on 2,3,4
	note "$MIB MiB in $(($(now_ms) - began)) ms"
	px nodes
	soon px status
}
test_a_target_fills_up() {
	endpoints
	mkdir "$T/data/n5"
	mount -t tmpfs -o "size=$((MIB / 2 + 400))m" paxfs-test "$T/data/n5"
	join 5 --move-rate 4M
	group=$(group_of "$MNT/1/f")
	px groups members "$group" 2,3,5 >"$T/move" 2>&1 &
	job=$!
	soon copying
	shrink_disk 5
	wait $job && die "the move succeeded"
	grep 'the move was undone' "$T/move"
	soon all_on 2,3,4
	exits 1 'node 5 lacks free space' px groups members "$group" 2,3,5
	exits 1 'no other node has space' px nodes drain 4
	echo works >"$MNT/1/g"
	node_alive 5
	exits 0 'holds nothing' px nodes drain 5 --wait
}
# shellcheck disable=SC2317 # runs in the background
overwrite() { while [ -e "$T/working" ]; do dd if="$T/random" of="$1" bs=1M conv=notrunc,fsync; done; }
test_a_move_under_a_writer_at_full_speed() {
	endpoints
	join 6
	touch "$T/working"
	overwrite "$MNT/1/f" 2>"$T/dd" &
	began=$(now_ms)
	px groups members "$(group_of "$MNT/1/f")" 2,3,6 -o json >"$T/move"
	rm "$T/working"
	wait $!
	note "$(jq '.bytes / 1048576 | floor' "$T/move") MiB moved in $(($(now_ms) - began)) ms," \
		"while $(($(grep -c copied "$T/dd") * FILE_MIB)) MiB were written"
}
test_a_former_member_gets_its_space_back() {
	endpoints
	px nodes drain 4 --wait
	began=$SECONDS
	soon below 4 $((MIB / 20 + 8 + 16)) # an idle node keeps 16 MiB of free cells
	note "node 4 has $(engine_mib 4) MiB $((SECONDS - began)) s after its drain"
}
test_a_spare_node_steps_in_by_itself() {
	endpoints
	px nodes resume 4
	holds nodes '.nodes[3].state == "joined"'
	began=$(now_ms)
	node_kill 2
	rm -r "$T/data/n2" "$T/pid.n2"
	soon all_on 3,4,6
	note "three copies of $MIB MiB again $(($(now_ms) - began)) ms after the kill, with --dead-after 4"
}
test_the_copies_are_whole() {
	endpoints
	node_kill 3 TERM # the last one that was not copied
	for f in "$MNT"/*/f; do
		stored_as "$T/random" "$f"
	done
	px fsck
}
run_tests
