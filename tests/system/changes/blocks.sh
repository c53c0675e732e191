#!/bin/bash
# Large files on each kind of disk: with cells on ext4 and XFS, without them on tmpfs and btrfs. They go through
# scrub, rebuild, shard move, snapshot and rescue; `rm`, overwrites and `fsck` read none of their data.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
CLEANUP=leave

MIB=$(sized 8 256) # of a file
NODE_MIB=300       # of memory
NODE_OPTIONS=(--no-leases)

leave() {
	unmount_quietly "$MNT"
	umount -l "$T/data" 2>/dev/null
	fault_cleanup
}
new_disk() { # new_disk TYPE: for all nodes
	umount -l "$T/data" 2>/dev/null || true
	clear_away
	mkdir -p "$T/data" "$T/image"
	if [ "$1" = tmpfs ]; then
		mount -t tmpfs -o size=16g paxfs-test "$T/data"
		return
	fi
	mount -t tmpfs paxfs-test "$T/image" # a sync then costs nothing
	truncate -s 16G "$T/image/disk"
	"mkfs.$1" -q "$T/image/disk"
	mount -o loop "$T/image/disk" "$T/data"
	umount -l "$T/image" # it goes with the loop device
}
write() { # write NAME: new bytes, in place
	head -c "${MIB}M" /dev/urandom >"$T/$1"
	dd if="$T/$1" of="$MNT/$1" bs=1M conv=notrunc,fsync status=none
}
flushed() { "$PROG/replicasame" "$EP" 60 flush; }
intact() {
	px get a | cmp - "$T/a"
	px get --at before a | cmp - "$T/before"
}
says() { grep -q "$2" "$T/data/n$1.log"; }

of_nodes() { # of_nodes FILE FIELD: a line for each, from /proc
	local n
	for n in 1 2 3; do awk -v field="$2:" '$1 == field {print $2}' "/proc/$(pid_of n$n)/$1"; done
}
cold_reads() { # cold_reads COMMAND...: sets READ, the bytes that all nodes read from the disk meanwhile
	local file
	flushed
	for file in "$T"/data/n?/{engine/*.blob,blocks/*}; do
		dd if="$file" iflag=nocache count=0 2>/dev/null || true
	done
	READ=$(($(of_nodes io read_bytes | paste -sd+)))
	"$@"
	READ=$(($(of_nodes io read_bytes | paste -sd+) - READ))
}
reads_little() { # reads_little COMMAND...
	cold_reads "$@"
	[ $((READ * 50)) -le $((MIB << 20)) ] || die "$*: the nodes read $READ bytes for $MIB MiB"
	READS+=" $READ"
}
remove() { # remove NAME: one other file stays
	rm "$MNT/$1"
	soon holds fsck "[.. | .blocks? | numbers] == [$((MIB * 32))]"
}

start_on() { # start_on TYPE WHERE [late]: data lies in `blocks` or in `engine`
	new_disk "$1"
	found 3 2
	px balance --off
	for n in ${3:+1 2 3}; do
		node_kill "$n" TERM
		serve "$n" --blocks "$T/data/hdd$n"
	done
	faulty_mount
	write b # the first write makes the nodes allocate cells
	write a
	flushed
	for n in 1 2 3; do
		[[ $(data_files $n "$T/a" 4000000) == "$T/data/n$n/$2/"* ]] || die "node $n has no data in $2/"
	done
}
only_reads_read_data() {
	cold_reads stored_as "$T/a" "$MNT/a"
	[ "$READ" -ge $((MIB << 20)) ] || die "a whole read took only $READ bytes"
	reads_little px fsck
	reads_little write a
	reads_little remove b
}
a_snapshot_keeps_its_blocks() {
	px snapshot create before
	cp "$T/a" "$T/before"
	write a
	flushed
	write b # into the cells that are free
	intact
}
a_scrub_repairs() {
	flip_data 2 "$T/before" 4000000
	px scrub --wait -t 120 -o json >"$T/json"
	jq -e '[.findings[] | [.node, .fault, .outcome]] | unique == [[2, "unreadable", "repaired"]]' "$T/json"
}
a_read_repairs() {
	local tries=0
	px groups lead "$(group_of "$MNT/a")" 3
	flip_data 3 "$T/a" 4000000
	until says 3 'this replica is damaged'; do # another node may lead for a moment
		px get a | cmp - "$T/a"
		[ $((++tries)) -lt 20 ]
	done
	soon says 3 'this replica is repaired'
}
a_rebuild_copies_all() {
	node_kill 1 TERM
	echo >"$T/data/n1/engine/BROKEN"
	serve 1
	soon says 1 'removed the old engine'
	if says 1 'this replica is damaged'; then die "the rebuild has lost a group"; fi
	write a
	flushed
}
a_shard_moves_under_a_writer() {
	local shard group
	read -r shard group < <(px where -o json "$MNT/a" | jq -r '"\(.shard_id) \(3 - .group)"')
	write a &
	px shards move "$shard" "$group" --wait
	wait $!
	intact
}
a_rescue_keeps_all() {
	write a
	"$PROG/replicasame" "$EP" 60
	PEAK=$(($(of_nodes status VmHWM | sort -n | tail -n 1) / 1024))
	[ "$PEAK" -le $NODE_MIB ] || die "a node took $PEAK MiB of memory"
	umount "$MNT"
	for n in 1 2 3; do node_kill $n; done
	serve 1
	px rescue --dead 2,3 --yes
	faulty_mount
	write b
	intact
	px scrub --wait -t 120
	px fsck
}
story() {
	start_on "$@"
	[ "$1" = tmpfs ] || only_reads_read_data
	a_snapshot_keeps_its_blocks
	a_scrub_repairs
	a_read_repairs
	a_rebuild_copies_all
	a_shard_moves_under_a_writer
	a_rescue_keeps_all
	note "$1: bytes read by fsck, overwrite and rm of $MIB MiB:${READS:- no disk}; at most $PEAK MiB of memory"
}

test_ext4() { story ext4 blocks; }
test_xfs() { story xfs blocks; }
test_late_cells() { story xfs blocks late; }
test_tmpfs() { story tmpfs engine; }
test_btrfs() { story btrfs engine; }
run_tests
