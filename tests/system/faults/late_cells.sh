#!/bin/bash
# Nodes with --blocks, which share two ext4 file systems: power cuts of all, transfers, and syncs that fail or hang.
# No other test's mount namespace may copy these mounts: a file system would then outlive its power cut, and stay shut down.
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "$0")/../lib/namespace_lib.sh"
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"
CLEANUP=leave
POOL_MIB=24
DISKS=("$T/hdd" "$T/ssd")

leave() {
	umount -l "${DISKS[@]}" "$T/images" 2>/dev/null
	fault_cleanup
}
start() { LD_PRELOAD=$FAULTIO FAULTIO_CONTROL=$T/n$1.rules serve "$1" --id "$1" --data "$T/ssd/$1" --blocks "$T/hdd/$1"; }
all_nodes() { if [ -e "$T/data/n4.log" ]; then seq 4; else seq 3; fi; }
power_on() {
	for disk in "${DISKS[@]}"; do mount --mkdir -o loop "$T/images/${disk##*/}" "$disk"; done
	for n in $(all_nodes); do start "$n"; done
}
power_off() { # a file system that is shut down writes neither its cache nor its journal
	for n in $(all_nodes); do node_kill "$n"; done
	for disk in "${DISKS[@]}"; do xfs_io -x -c shutdown "$disk"; done
	umount "${DISKS[@]}"
}
put_in_pieces() { # put_in_pieces NAME MIB BYTES
	local offset
	offset=$(some_offset "$2")
	dd if="$T/pool" iflag=skip_bytes,count_bytes skip="$offset" of="$MNT/$1" bs="$3" count="$2M" status=none
	acknowledged "$1" "$offset" $(($2 << 20))
}
flushed() { "$PROG/replicasame" "$EP" 60 flush; }
all_lies_in_sound_cells() {
	soon all_serving
	nothing_lost
	flushed
	px scrub --wait -t 240 -o json | jq -e '.findings == []'
	if grep 'is damaged' "$T"/data/n?.log; then return 1; fi
	for n in $(all_nodes); do
		[ "$(cat "$T/ssd/$n"/engine/*.blob 2>/dev/null | wc -c)" -lt $((1 << 20)) ] || die "node $n has blocks in blobs"
	done
}

test_start() {
	head -c "${POOL_MIB}M" /dev/urandom >"$T/pool"
	mount --mkdir -t tmpfs paxfs-test "$T/images"
	for disk in "${DISKS[@]}"; do
		mkfs.ext4 -q -m 0 -b 4096 -N 4096 -J size=4 "$T/images/${disk##*/}" 20G
	done
	power_on
	for n in 1 2 3; do at $n; done | paste -sd, >"$T/data/endpoints"
	endpoints
	store_create --groups 1
	px balance --off
	faulty_mount
	mkdir "$MNT"/d{0..3}
}
test_returned_writes_survive_power_cuts() {
	endpoints
	for bytes in 20000 128k; do
		put_in_pieces "d0/flushed$bytes" 4 $bytes
		flushed
		put_in_pieces "d0/logged$bytes" 4 $bytes
		power_off
		power_on
		all_lies_in_sound_cells
	done
}
test_a_stop_and_a_failed_start_make_no_blobs() {
	endpoints
	lead_all 1
	bad_disk 3 "delay=40 write $T/hdd/3/paxfs-*/[0-9]* from=1"
	put "$MNT" d0/queued 6
	node_kill 2
	node_kill 3 TERM
	bad_disk 3
	exits 1 listen px node --data "$T/ssd/2" --listen "unix:$T/no/such"
	for n in 2 3; do start $n; done
	all_lies_in_sound_cells
}
test_a_transfer_survives_a_power_cut() {
	endpoints
	join 4 --data "$T/ssd/4" --blocks "$T/hdd/4"
	px groups members 1 1,3,4
	soon holds groups '.groups[1].members == [1, 3, 4]'
	power_off
	power_on
	all_lies_in_sound_cells
}
test_a_sync_without_space_costs_one_restart() {
	endpoints
	lead_all 1
	bad_disk 3 "fail=ENOSPC sync $T/hdd/3/paxfs-*/[0-9]* from=1"
	dd if="$T/pool" of="$MNT/d0/thin" bs=256k count=1 status=none
	acknowledged d0/thin 0 $((256 << 10))
	soon flushed
	soon grep 'blocks disk is full: .* takes no new data' "$T/data/n3.log"
	[ "$(grep -c 'no space for a sync' "$T/data/n3.log")" = 1 ]
	bad_disk 3
	soon offers 1000
	put_many wary 72
	soon test ! -e "$T/ssd/3/blocks.full"
	remove wary
}
test_a_leader_whose_sync_hangs_is_replaced() {
	endpoints
	lead_all 3
	bad_disk 3 "delay=900000 sync $T/hdd/3/paxfs-*/[0-9]* from=1"
	put_many during 144
	soon holds groups '.groups[1] | .leader > 0 and .leader != 3'
	power_off
	bad_disk 3
	power_on
	all_lies_in_sound_cells
}
run_tests
