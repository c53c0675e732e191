#!/bin/bash
# With more nodes than copies, the balancer moves data off the fullest disk before a write fails.
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"

WRITTEN_MIB=480 # the small disk could not take three quarters of that

held_by() { px groups -o json | jq "[.groups[] | select(.group > 0 and any(.members[]; . == $1))] | length"; }
write_steadily() { # about 20 MiB/s
	local i
	for ((i = 0; i < WRITTEN_MIB / FILE_MIB; i++)); do
		mkdir_anywhere "$MNT/e$i"
		put "$MNT" "e$i/f" $FILE_MIB
		pass_seconds 0.3
	done
}
offers_little() { ! offers $((WRITTEN_MIB / 2)); }
relieves() { # relieves NODE
	px balance --on
	write_steadily
	not_overfilled
	nothing_lost
	soon holds groups 'all(.groups[]; .move == "steady")'
	note "node $1 keeps $(held_by "$1") of 8 groups after $(cat "$T"/data/n?.log | grep -c 'moves to the nodes') moves"
}

test_one_disk_is_small() {
	new_store 8 tmpfs:900 tmpfs:350 tmpfs:900 tmpfs:900
	relieves 2
}
test_one_disk_holds_other_data() {
	new_store 8 tmpfs:900 tmpfs:900 tmpfs:900 tmpfs:900
	fallocate -l 550M "$T/data/n2/ballast"
	until_true 20 offers_little
	relieves 2
	grep -q "node 2 has .* MiB free, and fills sooner" "$T"/data/n?.log
}

run_tests
