#!/bin/bash
# With more nodes than copies, the files of one directory fill most of what `df` has promised.
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"

PERCENT_MIN=85

in_a_tree() { mkdir -p "$MNT/d0/$(($1 / 8))" 2>"$T/dd.out" && put "$MNT" "d0/$(($1 / 8))/f$1" 4; }
renamed() { flat "$1" && mv "$MNT/d0/f$1" "$MNT/d1" 2>"$T/dd.out" && sed -i '$s/^d0/d1/' "$T/acked"; }
fills_the_store() { # fills_the_store WRITER
	fill_with "$1"
	[ "$PERCENT" -ge $PERCENT_MIN ]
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
	grown_store
	fills_the_store flat
}

run_tests
