#!/bin/bash
# The block files of nodes on ext4 and XFS: data is written once, its space is used again, and a damaged block in the
# log costs no acknowledged write.
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"

LIVE_MIB=320
NODE_MIB=300 # of memory
METRICS=127.0.0.1:9400

watch_node() { # watch_node N: restarts it, with metrics
	node_kill "$1" TERM
	serve "$1" --metrics $METRICS
}
figure() { # figure LABEL: MiB of the watched node's block files
	curl -fsS --noproxy '*' $METRICS/metrics | awk "/^paxfs_block_file.*\"$1\"/ {print int(\$2 / 1048576)}"
}
at_least() { [ "$(figure "$1")" -ge "$2" ] || die "$1: $(figure "$1") MiB, not $2"; }
disk_mib() { du -smc "$T/data/n1"/{blocks,engine} | awk 'END {print $1}'; }
shrinks_to() { [ "$(disk_mib)" -le "$1" ]; }
has_logged() { grep -q "$2" "$T/data/n$1.log"; }
flush_all() { "$PROG/replicasame" "$EP" 60 flush; }
put_victim() { # put_victim NAME: a MiB that no other file has, so that `damage` hits only this one
	head -c 1M /dev/urandom >>"$T/pool"
	put "$MNT" "$1" 1 $(($(stat -c %s "$T/pool") - (1 << 20)))
}
damage() { flip_data "$1" "$T/pool" "$(awk -v f="$2" '$1 == f {print $2 + 1000}' "$T/acked")"; } # damage NODE NAME
three_nodes() { flushed_store ext4:9000 xfs:9000 ext4:9000; }
flushed_store() { # flushed_store TYPE:MIB...: with large logs, no other flush comes soon
	new_store 1 "$@"
	lead_all 1
	put "$MNT" d0/first 4
	flush_all
}

test_data_is_written_once() {
	three_nodes
	watch_node 1
	lead_all 1
	put "$MNT" d0/once 16
	at_least kept 14
	watch_node 1
	[ "$(figure read)" -eq 0 ] || die "the start has read blocks that the engine has"
	nothing_lost
}
test_space_is_used_again() {
	local round i mib peak=0 began
	new_store 4 xfs:1000
	watch_node 1
	put_many live $LIVE_MIB
	for round in $(seq 10); do
		: >"$T/acked"
		for i in $(shuf -i 0-$((LIVE_MIB / FILE_MIB - 1))); do
			name=d$((i % 4))/live$i offset=$(some_offset $FILE_MIB)
			[ $(((round + i) % 8)) != 0 ] || : >"$MNT/$name"
			dd if="$T/pool" iflag=skip_bytes skip="$offset" of="$MNT/$name" bs=1M count=$FILE_MIB conv=notrunc status=none
			acknowledged "$name" "$offset" $((FILE_MIB << 20))
		done
		mib=$(($(disk_mib) - $(figure log)))
		peak=$((mib > peak ? mib : peak))
	done
	note "$LIVE_MIB MiB, overwritten ten times, took at most $peak MiB"
	[ $((peak * 10)) -lt $((LIVE_MIB * 12)) ]
	[ "$(figure read)" -eq 0 ] || die "blocks were copied"
	mib=$(awk '$1 == "VmHWM:" {print int($2 / 1024)}' "/proc/$(pid_of n1)/status")
	note "the node took at most $mib MiB of memory"
	[ "$mib" -le $NODE_MIB ]
	nothing_lost
	first=$(($(free_mib "$MNT") + LIVE_MIB)) began=$SECONDS
	empty
	space_returns $first
	note "df showed the space of deleted files after $((SECONDS - began)) s"
	[ $((SECONDS - began)) -le 10 ]
	until_true 30 shrinks_to 64
}
test_the_retained_log_takes_no_space_of_deleted_files() {
	new_store 1 ext4:480 ext4:480 ext4:480
	watch_node 1
	put "$MNT" d0/first 4
	put "$MNT" d0/last 16
	flush_all
	pass_seconds 3 # so old may the figures of df be
	first=$(free_mib "$MNT")
	remove last
	soon at_least log 8
	pass_seconds 3
	until_true 10 offers $((first + 12))
}
is_filled_twice() { # is_filled_twice TYPE:MIB
	local fitted began
	new_store 2 "$1"
	fill "$MNT"
	fitted=$(stored_mib)
	not_overfilled
	node_kill 1
	serve 1
	nothing_lost
	began=$SECONDS
	empty
	writes_again
	put_many again $((fitted * 3 / 4))
	note "$1: $fitted MiB fitted; deleting them and writing $(stored_mib) MiB took $((SECONDS - began)) s"
	nothing_lost
}
test_a_full_xfs() { is_filled_twice xfs:500; }
test_a_full_btrfs() { is_filled_twice btrfs:500; }
# Only nodes 1 and 2 have the write. With a vote of node 2, node 3 would lead without it.
test_a_replica_with_a_damaged_entry_does_not_vote() {
	three_nodes
	node_kill 3
	put_victim d0/rare
	node_kill 2
	node_kill 1
	damage 2 d0/rare
	serve 2
	serve 3
	soon has_logged 2 'a block of its log is damaged'
	soon has_logged 2 'group=1: no repair is possible now'
	soon holds groups '.groups[0].leader > 0'
	if px put other value -t 3; then die "the group has a majority"; fi
	exits 2 'group 1 has no leader' px health
	serve 1
	soon has_logged 2 'this replica is repaired'
	nothing_lost
	same_and_clean
}
damage_the_log() { # all nodes crash, and node 1 comes back alone
	local n
	put_victim d0/hit
	[ -z "${LATER_WRITE:-}" ] || head -c 200 /dev/urandom |
		dd of="$MNT/d0/hit" bs=200 seek=32668 oflag=seek_bytes iflag=fullblock conv=notrunc,fsync
	cp "$MNT/d0/hit" "$T/hit"
	put "$MNT" d0/later 1
	umount "$MNT"
	for n in $(seq "$NODES"); do node_kill "$n"; done
	damage 1 d0/hit
	serve 1
	soon has_logged 1 'group=1: no repair is possible now; this replica cannot serve'
}
salvage_a_block() {
	damage_the_log
	touch "$T/data/n1/salvage"
	watch_node 1
	[ ! -e "$T/data/n1/salvage" ]
	has_logged 1 'gave up 32 KiB'
}
only_that_block_is_lost() {
	faulty_mount
	exits 1 'Input/output error' dd if="$MNT/d0/hit" of=/dev/null bs=32K count=1 iflag=direct
	exits 1 'Input/output error' dd if=/dev/zero of="$MNT/d0/hit" bs=100 count=1 conv=notrunc,fsync
	cmp -i 32768 "$T/hit" "$MNT/d0/hit"
	watch_node 1
	exits 1 'no running node can read 1 block of d0/hit ' px scrub --wait -t 120
	[ "$(grep -c 'no running node' "$T/said")" = 1 ]
	remove hit
	soon px scrub --wait -t 120
	put "$MNT" d0/new 1
	nothing_lost
	px fsck
}
test_the_only_copy_gives_up_a_damaged_block() {
	flushed_store ext4:9000
	salvage_a_block
	soon has_logged 1 'readable again'
	has_logged 1 "touch $T/data/n1/salvage"
	only_that_block_is_lost
}
test_the_salvage_of_the_manual() {
	local page=(recover/damaged-data 'Give up a damaged block of the log')
	three_nodes
	node_kill 3
	NODES=2 damage_the_log
	type_page "${page[@]}" '[1-3]' "s| /data| $T/data/n1|; s|/var/backups|$T|
		s/systemctl stop.*/node_kill 1 TERM/; s/systemctl start.*/serve 1/"
	type_page "${page[@]}" 4 's|projects/video|d0/hit|; s/--wait/& || true/'
	rm -r "$T/before-salvage"
}
# A later write has changed the end of that block and the next one, and was acknowledged.
test_a_later_write_to_a_salvaged_block_keeps_its_other_changes() {
	flushed_store ext4:9000
	LATER_WRITE=1 salvage_a_block
	only_that_block_is_lost
}
test_the_last_survivor_gives_up_a_damaged_block() {
	three_nodes
	node_kill 3
	NODES=2 salvage_a_block
	px rescue --dead 2,3 --dry-run -o json | jq -e '.salvaged and (.resumed | not)'
	px rescue --dead 2,3 --yes
	only_that_block_is_lost
}
test_a_salvage_needs_a_finished_upgrade() {
	need_release
	PAXFS=$RELEASE flushed_store ext4:9000
	damage_the_log
	touch "$T/data/n1/salvage"
	watch_node 1
	has_logged 1 'cannot salvage before'
	if has_logged 1 'gave up'; then die "it has salvaged"; fi
	node_kill 1 TERM
	touch "$T/data/n1/salvage"
	PAXFS=$RELEASE serve 1
	has_logged 1 'gave up 32 KiB'
}
# Node 2 has the same damage, and node 3 has missed the write.
test_a_salvage_gives_up_no_node() {
	three_nodes
	node_kill 3
	NODES=2 salvage_a_block
	has_logged 1 'paxfs rescue --dead'
	damage 2 d0/hit
	serve 2
	serve 3
	soon has_logged 2 'group=1: no repair is possible now'
	if px put other value -t 3; then die "the changed copy has spread"; fi
	px rescue --dead none --dry-run -o json |
		jq -e '[.groups[] | .fate, .salvaged_nodes] == ["intact", [], "cut", [1]]'
	exits 0 'Group 1: the salvaged copy of node 1 replaces all others' px rescue --dead none --yes
	if grep 'earlier rescue' "$T/said"; then die "no rescue has run before"; fi
	soon all_on 1,2,3
	only_that_block_is_lost
	same_and_clean
}
test_a_sound_follower_keeps_the_salvaged_block() {
	three_nodes
	node_kill 3
	NODES=2 salvage_a_block
	serve 2
	exits 0 'the salvaged copy of node 1 is given up' px rescue --dead 3 --yes
	faulty_mount
	nothing_lost
}
# By its membership record, node 1 has the only copy.
test_a_salvaged_copy_never_serves_beside_a_sound_one() {
	three_nodes
	px groups members 0 2
	px groups members 1 1
	soon has_logged 1 'group=0: its replica on this node is deleted'
	soon has_logged 2 'group=1: its replica on this node is deleted'
	watch_node 1
	cp "$T/data/n1/roster" "$T/roster"
	px groups members 1 1,2,3
	soon holds groups '.groups[1] | .members == [1, 2, 3] and .move == "steady"'
	px groups lead 1 1
	flush_all
	put_victim d0/hit
	put "$MNT" d0/next 1
	node_kill 1
	cp "$T/roster" "$T/data/n1/roster"
	rm -f "$T/data/n1/roster.copy"
	damage 1 d0/hit
	touch "$T/data/n1/salvage"
	serve 1
	has_logged 1 'gave up 32 KiB'
	has_logged 1 'halted until'
	put "$MNT" d0/later 1
	exits 1 'node 1 has no contact' px status
	exits 0 'Group 1: the salvaged copy of node 1 is given up' px rescue --dead none --yes
	soon px status
	px groups lead 1 1
	soon nothing_lost
	px scrub --wait -t 120
}
# The node dies before its next regular flush.
test_a_crash_keeps_the_doubt_of_a_scrub() {
	flushed_store ext4:9000
	umount "$MNT"
	node_kill 1 TERM
	"$PROG/diverge" "$T/data/n1" 1 bitmap
	serve 1 --metrics $METRICS
	exits 1 damaged px scrub --wait -t 120
	at_least pinned 12
	node_kill 1
	serve 1
	has_logged 1 'rebuilt its list of cells'
	faulty_mount
	put "$MNT" d0/next 16
	nothing_lost
	px scrub --wait -t 120
}
# As if node 1 had logged the writes alone: the idle group stays below their slots.
test_a_damaged_entry_was_never_chosen() {
	three_nodes
	node_kill 3
	cp -r "$T/data/n2/log" "$T/log"
	put "$MNT" d0/ahead 6
	put_victim d0/lone
	for n in 2 1; do node_kill $n; done
	kill -KILL "$(pid_of mount)"
	rm -r "$T/data/n2/log"
	mv "$T/log" "$T/data/n2/"
	damage 1 d0/lone
	for n in 2 3 1; do serve $n; done
	until_true 30 has_logged 1 'this replica is repaired'
}
source_has_shrunk() { # a node that was never asked for the entry retains its log, and so the blocks
	local n
	n=$(sed -n 's/.*group=1: snapshot of slot .* from node \(.\) installed.*/\1/p' "$T/data/n3.log" | tail -n 1)
	[ "$(du -sm "$T/data/n$n/blocks" | cut -f1)" -le 48 ]
}
test_a_follower_passes_an_entry_that_nobody_can_read() {
	three_nodes
	put "$MNT" d0/big 64
	node_kill 3
	put_victim d0/gone
	for n in 1 2; do damage $n d0/gone; done
	: >"$MNT/d0/gone"
	remove gone
	for n in 1 2; do node_kill $n TERM; done # they forget the entry
	for n in 1 2; do serve $n; done
	serve 3
	soon has_logged 3 'group=1: snapshot of slot .* installed'
	remove big # the finished transfer must not pin it
	until_true 20 source_has_shrunk
	nothing_lost
	same_and_clean
}
test_an_engine_that_is_set_aside_keeps_its_blocks() {
	three_nodes
	for n in 1 2 3; do node_kill $n TERM; done
	echo nonsense | tee "$T"/data/n1/engine/{CURRENT,SEAL}
	truncate -s 1M "$T/data/n1/blocks/0" # the log cannot bring the state back
	serve 1 --metrics $METRICS
	[ -d "$T/data/n1/engine.damaged" ]
	node_kill 1
	fallocate -l 16M "$T/data/n1/blocks/0"
	fallocate -l 3M "$T/data/n1/blocks/1" # as if it had grown since
	serve 1 --metrics $METRICS
	at_least pinned 12
	[ "$(figure free)" -eq 3 ]
	for n in 2 3; do serve $n; done
	soon has_logged 1 'removed the old engine'
	at_least free 12
	nothing_lost
}
test_an_old_engine_yields_its_space_once_all_peers_are_sound() {
	flushed_store ext4:500 ext4:900 ext4:900
	put_many big 128
	flush_all
	soon tallies_are_confirmed
	for n in 1 2 3; do node_kill $n TERM; done
	truncate -s 100 "$T"/data/n1/engine/MANIFEST-*
	truncate -s 1M "$T/data/n1/blocks/1" # the log cannot bring the state back
	fallocate -l 64M "$T/data/n1/blocks/1"
	fallocate -l $(($(free_mib "$T/data/n1") - 100))M "$T/data/n1/ballast"
	for n in 1 2; do serve $n; done
	soon has_logged 1 'too little free space to repair'
	pass_seconds 2 # twenty rounds of reports
	[ -d "$T/data/n1/engine.damaged" ]
	serve 3
	soon has_logged 1 'the repair needs the space of the old engine'
	until_true 120 has_logged 1 'group=1: this replica is repaired'
	nothing_lost
	same_and_clean
}
test_a_missing_engine_keeps_its_blocks_until_the_operator_decides() {
	three_nodes
	for n in 1 2 3; do node_kill $n TERM; done
	mv "$T/data/n1/engine" "$T/engine"
	: >"$T/data/n1/blocks/0"
	fallocate -l 16M "$T/data/n1/blocks/0"
	serve 1 --metrics $METRICS
	at_least pinned 12
	node_kill 1 TERM
	cp -a --sparse=always "$T/data/n1" "$T/saved"
	rm -r "$T/data/n1/engine.damaged"
	serve 1 --metrics $METRICS
	soon at_least free 12
	for n in 2 3; do serve $n; done
	soon px groups lead 1 1
	nothing_lost
}
test_a_start_on_a_full_disk_takes_the_free_blocks() {
	new_store 1 ext4:500
	put "$MNT" d0/kept 4
	node_kill 1
	fallocate -l 64M "$T/data/n1/blocks/1"
	take_disk 1
	serve 1
	soon test ! -e "$T/data/n1/blocks/1"
	nothing_lost
}
run_tests
