#!/bin/bash
# With more nodes than copies, the files of one directory fill most of what `df` has promised.
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"

PERCENT_MIN=85

is_balanced() {
	holds groups 'all(.groups[]; .move == "steady")' && holds nodes 'all(.nodes[]; .replicas >= 7)'
}
flat() { put "$MNT" "d0/f$1" 4; }
in_a_tree() { mkdir -p "$MNT/d0/$(($1 / 8))" 2>"$T/dd.out" && put "$MNT" "d0/$(($1 / 8))/f$1" 4; }
renamed() { flat "$1" && mv "$MNT/d0/f$1" "$MNT/d1" 2>"$T/dd.out" && sed -i '$s/^d0/d1/' "$T/acked"; }
fills_the_store() { # fills_the_store WRITER
	local promised i=0
	promised=$(free_mib "$MNT")
	while "$1" $i; do i=$((i + 1)); done
	no_space "$T/dd.out"
	note "df promised $promised MiB, and $((i * 4)) MiB fitted: $((i * 400 / promised)) %"
	[ $((i * 400 / promised)) -ge $PERCENT_MIN ]
	not_overfilled
	nothing_lost
}

test_equal_disks() {
	new_store 16 ext4:420{,,,,,}
	fills_the_store flat
}
test_a_tree_and_renamed_uploads() {
	local writer
	for writer in in_a_tree renamed; do
		new_store 16 ext4:420{,,,,,}
		fills_the_store $writer
	done
}
test_unequal_disks() {
	new_store 16 ext4:{380,380,420,420,500,500}
	px balance --on
	fills_the_store flat
}
test_after_growing_from_three_nodes() {
	local i
	new_store 16 ext4:420{,,}
	for i in $(seq 20); do put "$MNT" "d0/old$i" 4; done
	for i in 4 5 6; do
		make_disk $i ext4:420
		join $i
	done
	NODES=6
	px balance --on
	until_true 180 is_balanced
	fills_the_store flat
}

run_tests
