#!/bin/bash
# The power fails at each step that raises an old store to level 8. The next start completes it, and nothing is lost.
# No other test's mount namespace may copy this mount: the file system would then outlive its power cut.
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "$0")/../lib/namespace_lib.sh"
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
# shellcheck source=tests/system/lib/failpoints_lib.sh
. "$(dirname "$0")/../lib/failpoints_lib.sh"
# shellcheck source=tests/stores/nodes.sh
. "$STORES/nodes.sh"
CLEANUP=leave

# A number chooses a later hit, and so a later group: the last one is group 0.
STEPS='mark_before node_before_rename node_after_rename mark_after stop_ordered stop_sent stop_received stop_applied
	level_logged level_logged:2 level_logged:3 epoch_founded flush_before flush_after'

leave() {
	umount -l "$T/disk" "$T/images" 2>/dev/null
	fault_cleanup
}
on_a_disk() { # on_a_disk NAME: all nodes share one
	unpack_nodes "$1"
	umount "$T/disk" "$T/images" 2>/dev/null || true
	mount --mkdir -t tmpfs paxfs-test "$T/images"
	mkfs.ext4 -q -m 0 -b 4096 -N 4096 -J size=4 "$T/images/disk" 20G
	mount --mkdir -o loop "$T/images/disk" "$T/disk"
	mv "$T"/data/n? "$T/disk"
	for n in 1 2 3; do fill_holes "$T/disk/n$n"; done
	sync -f "$T/disk"
	rm -f "$T"/fp/*
}
stop_at() { # stop_at STEP NODE: starts the node, which may never become ready
	PAXFS_FAILPOINT=$1:stop "$PAXFS" node --data "$T/disk/n$2" --listen "$(at "$2")" \
		</dev/null >>"$T/data/n$2.log" 2>&1 3>&- &
	remember "n$2" $!
}
power_cut() { # a file system that is shut down writes neither its cache nor its journal
	for n in 1 2 3; do kill -STOP "$(pid_of "n$n")"; done # or they would log the errors of that disk
	for n in 1 2 3; do until_true 60 is_frozen "$(pid_of "n$n")"; done
	xfs_io -x -c shutdown "$T/disk"
	for n in 1 2 3; do node_kill "$n"; done
	umount "$T/disk"
	mount -o loop "$T/images/disk" "$T/disk"
}
cut_at_each_step() { # cut_at_each_step NAME STEP...: with POINTS="...", only at those named there
	local step n
	for step in "${@:2}"; do
		[[ " ${POINTS:-${step%:*}} " = *" ${step%:*} "* ]] || continue
		on_a_disk "$1"
		for n in 1 2 3; do stop_at "$step" "$n"; done
		until_true 120 hit "${step%:*}"
		power_cut
		for n in 1 2 3; do serve "$n" --data "$T/disk/n$n"; done
		is_whole
		is_sound_and_writable
		note "$step: $(deaths "${step%:*}") had reached it"
	done
}
# shellcheck disable=SC2086 # several words
test_0_1_0() { cut_at_each_step killed-0.1.0 $STEPS roster_proposed roster_unsaved; }
# shellcheck disable=SC2086
test_0_5_0() { cut_at_each_step killed-0.5.0 $STEPS; }
run_tests
