#!/bin/bash
# How long a writer waits while its group changes members or leader. A second mount holds leases on the same
# directory. The long form needs a quiet machine: it has the limits that the manual states.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"

CHANGES=$(sized 4 50)

move() { # move GROUP N: one member goes, or two; often the leader
	local sets=('1,2,4' '3,4,5' '1,2,5' '2,3,4' '1,2,3')
	px groups members "$1" "${sets[$2 % 5]}"
}
hand_over() {
	px groups lead "$1" "$(px groups -o json | jq ".groups[$1] | (.members - [.leader])[$2 % 2]")"
}
measure() { # measure STEP LIMIT_MS
	local group i began
	endpoints
	mkdir "$MNT/$1"
	echo leased >"$MNT/$1/leased"
	group=$(group_of "$MNT/$1/leased")
	writer_start "$MNT/$1" "$(sized 20 1)"
	began=$(now_ms)
	for i in $(seq "$CHANGES"); do
		cat "$MNT2/$1/leased"
		"$1" "$group" "$i"
	done
	i=$((($(now_ms) - began) / CHANGES))
	writer_stop "$MNT2/$1"
	note "$CHANGES times $1, $i ms each: longest of $(wc -l <"$T/acks") writes $PAUSE_MS ms"
	[ "$PAUSE_MS" -lt "$(sized 5000 "$2")" ]
}

test_start() {
	found 5 1
	px balance --off
	px groups members 1 1,2,3
	faulty_mount
	second_mount
}
has_copied_some() { px groups | grep -E 'moves to .*: [1-9]'; }
test_a_stall_of_the_source_restarts_no_copy() {
	endpoints
	head -c 8M /dev/urandom | px put large
	leader=$(leader_of 1)
	join 6 --move-rate 2M
	px groups members 1 1,2,6 &
	job=$!
	until_true 30 has_copied_some
	node_kill "$leader" STOP
	pass_seconds 3
	node_kill "$leader" CONT
	wait $job
	[ "$(grep -c 'group=1: placed on this node' "$T/data/n6.log")" = 1 ]
	px del large
}
test_changes_of_members() { measure move 500; }
test_hand_overs() { measure hand_over 100; }
run_tests
