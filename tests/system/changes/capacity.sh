#!/bin/bash
# Nodes use their disks well: an equal disk replaces a dead one, btrfs takes what df offers, and idle disks rest.
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"

replaces_beside_a_writer() { # replaces_beside_a_writer GROUPS
	swap_a_full_disk "$1"
	soon px nodes replace 3
	beside_a_writer exits 0 'holds nothing' px nodes replace 3 --wait
	all_on 1,2,4
	node_kill 1
	lead_all 4
	nothing_lost
}
test_an_equal_disk_takes_one_large_group() { replaces_beside_a_writer 1; }
test_an_equal_disk_takes_many_groups() { replaces_beside_a_writer 16; }
test_health_names_a_large_place() {
	local i
	new_store 1 tmpfs:450 tmpfs:450 tmpfs:450
	touch "$MNT"/d0/{1..128} # empty files stay with their directory
	for i in $(seq 128); do put "$MNT" "d0/$i" 1; done
	soon holds health 'any(.notes[]; test("place [0-9a-f]{4} of group 1 holds"))'
	make_disk 4 tmpfs:350
	join 4
	holds health 'any(.findings[]; .trouble == "large-place")'
	another_mount spreadall
	(cd "$MNT2" && eval "$(page_code recover/troubleshooting 'Large hash slot' |
		sed -n 's|/mnt/pax/photos|d0|; s/\*\.jpg/[0-9]*/; s/^\$ \(cd\|for\) /\1 /p')")
	nothing_lost
}
test_a_replacement_moves_the_groups_that_fit() { # in the store of the last test
	endpoints
	node_kill 3
	soon exits 1 'the groups that fit move away, but .* group 1 ' px nodes replace 3
	exits 1 '"message": "no other node has space for group 1 ' px nodes replace 3 --wait -o json
	holds groups '[.groups[].members] == [[1, 2, 4], [1, 2, 3]]'
	mount -o remount,size=450M "$T/data/n4"
	soon all_on 1,2,4
	nothing_lost
}
test_btrfs_takes_what_df_offers() {
	new_store 2 btrfs:600
	fill_as_offered "$MNT"
	not_overfilled
	nothing_lost
}
test_df_counts_trimmed_cells_once() {
	LD_PRELOAD=$PROG/faultio.so FAULTIO_CONTROL=$T/rules new_store 1 ext4:420
	df_counts_a_trim_once "$T/data/n1/blocks" "$T/rules"
}
flushed_at() { stat -c %.Y "$T/data/n2/peers"; }
has_flushed_since() { [ "$(flushed_at)" != "$1" ]; }
rests() { # for longer than a renewal and its flush take
	local before
	before=$(flushed_at)
	pass_seconds 17
	! has_flushed_since "$before"
}
test_an_idle_mount_causes_no_flush() {
	local before
	new_store 1 tmpfs:450 tmpfs:450 tmpfs:450
	soon rests
	before=$(flushed_at)
	touch "$MNT/file"
	until_true 30 has_flushed_since "$before"
	soon rests
	before=$(flushed_at)
	another_mount session_timeout=6 # its session changes only meta, and is renewed each second
	until_true 30 has_flushed_since "$before"
	clear_away
}
run_tests
