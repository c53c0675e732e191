#!/bin/bash
# On slow disks, the log writes records beside their blocks. Returned writes survive power cuts of all nodes between the two.
# No other test's mount namespace may copy this mount: the file system would then outlive its power cut, and stay shut down.
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "$0")/../lib/namespace_lib.sh"
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"
CLEANUP=leave
POOL_MIB=8
SLOW_LOG='delay=4 sync *.wal from=1'

leave() {
	umount -l "$T/disk" "$T/images" 2>/dev/null
	fault_cleanup
}
rules() { for n in 1 2 3; do bad_disk $n "$@"; done; }
power_on() {
	rules "$SLOW_LOG"
	mount --mkdir -o loop "$T/images/disk" "$T/disk"
	for n in 1 2 3; do
		LD_PRELOAD=$FAULTIO FAULTIO_CONTROL=$T/n$n.rules serve $n --id $n --data "$T/disk/$n"
	done
}
power_off() { # a file system that is shut down writes neither its cache nor its journal
	xfs_io -x -c shutdown "$T/disk"
	for n in 1 2 3; do node_kill $n || true; done
	umount "$T/disk"
}
all_is_sound() {
	soon all_serving
	nothing_lost
	px scrub --wait -t 240 -o json | jq -e '.findings == []'
	if grep 'is damaged' "$T"/data/n?.log; then return 1; fi
}
cuts() { cat "$T"/data/n?.log | grep -c 'cut a torn tail' || true; }
warm_up() { touch "$MNT/d0/$1".{1..40} && put "$MNT" "d0/$1" 2; } # the logs learn that they are slow
blocks_wait() { [ "$(cat "$T"/n?.rules.hits | grep -c blocks/)" -ge 3 ]; }

test_start() {
	head -c "${POOL_MIB}M" /dev/urandom >"$T/pool"
	mount --mkdir -t tmpfs paxfs-test "$T/images"
	mkfs.ext4 -q -m 0 -b 4096 -N 4096 -J size=4 "$T/images/disk" 20G
	power_on
	for n in 1 2 3; do at $n; done | paste -sd, >"$T/data/endpoints"
	endpoints
	store_create --groups 1
	px balance --off
	faulty_mount
	mkdir "$MNT"/d{0..3}
}
# A batch is ordered if it also ends a segment or cuts a log, so one round may show nothing.
test_a_record_without_its_blocks_is_cut() {
	local round writer
	endpoints
	for round in $(seq 5); do
		warm_up "before$round"
		rules "$SLOW_LOG" 'delay=60000 write */blocks/* from=1'
		put "$MNT" "d0/during$round" 1 3>&- &
		writer=$!
		until_true 30 blocks_wait
		pass_seconds 0.2 # lets the records land; if they have not, the next round tries again
		power_off
		power_on
		wait $writer
		all_is_sound
		[ "$(cuts)" = 0 ] || return 0
	done
	die 'no record has reached the disk before its blocks'
}
test_power_cuts_beside_a_writer() {
	local round writer
	endpoints
	for round in 1 2 3 4; do
		warm_up "warm$round"
		(for i in $(seq 6); do put "$MNT" "d1/$round.$i" 4; done) 3>&- &
		writer=$!
		until_true 60 test -e "$MNT/d1/$round.2"
		power_off
		power_on
		wait $writer
		all_is_sound
	done
	px fsck
}

run_tests
