#!/bin/bash
# `scrub --give-up`: only the unreadable blocks are lost, they give EIO, and the group can be copied again.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"
CLEANUP=fault_cleanup

BAD=9 # the block of `video` that has byte 300000

random_file() { head -c "$2" /dev/urandom >"$T/$1" && px put "projects/$1" -f "$T/$1"; }
flushed() { # flushed NODE...: their engines have all data in files
	local n
	for n in "$@"; do
		node_kill "$n" TERM
		serve "$n"
		soon all_serving
	done
}
snapshot_holds() { px snapshot ls -o json | jq -e ".snapshots[0].bytes > $1"; }
block_of() { dd if="$1" bs=32K skip="$2" count=1 status=none "${@:3}"; }
gives_eio() { exits 1 'Input/output error' "$@"; }
only_one_block_is_lost() { # only_one_block_is_lost MOUNT
	local n
	gives_eio block_of "$1/projects/video" $BAD iflag=direct
	for n in 0 $((BAD - 1)) $((BAD + 1)); do
		block_of "$1/projects/video" $n iflag=direct | cmp - <(block_of "$T/video" $n)
	done
	stored_as "$T/sound" "$1/projects/sound"
}
# A new node needs a moment before it has cells, and only ext4 and XFS get any.
video_in_cells() {
	random_file video 1M
	[[ $(stat -fc %T "$T") != @(ext*|xfs) ]] || data_files 1 "$T/video" 300000 | grep /blocks/
}
new_store() { # new_store NODES
	clear_away
	found "$1" 1
	soon video_in_cells
	random_file sound 1M
}

test_a_sound_store_gives_nothing_up() {
	exits 2 'goes with none of' px scrub --give-up --wait
	exits 2 'needs --give-up' px scrub --dead 2
	new_store 1
	exits 0 'no unreadable block is known' px scrub --give-up --yes
	exits 1 'node 1 is not dead' px scrub --give-up --dead 1 --yes
	exits 1 'there is no node 7' px scrub --give-up --dead 7 --yes
	px access grant mount reader --make-key "$T/reader.key"
	PAXFS_KEY_FILE=$T/reader.key exits 1 'role mount, which may not' px scrub --give-up --yes
}
# Whole blocks lie in cells, and short ones in blobs.
test_the_page_gives_up_the_blocks_of_a_last_copy() {
	endpoints
	faulty_mount
	random_file note 20K
	random_file deleted 20K
	mv "$T/note" "$T/old-note"
	px snapshot create before
	head -c 20K /dev/urandom | tee "$T/note" | dd of="$MNT/projects/note" bs=20K iflag=fullblock conv=notrunc,fsync
	rm "$MNT/projects/deleted"
	soon snapshot_holds 40000
	flushed 1
	flip_data 1 "$T/video" 300000
	for name in note deleted; do flip_data 1 "$T/$name" 10000; done
	exits 1 'paxfs scrub +--give-up' px scrub --wait -t 60
	exits 1 '3 blocks will be lost.*nothing was changed: add --yes' px scrub --give-up </dev/null
	type_page recover/damaged-data 'Give up unreadable blocks' '[12]' 's/scrub --wait$/& || true/'
	grep 'of projects/note' "$T/said"
	only_one_block_is_lost "$MNT"
	gives_eio cat "$MNT/projects/note"
	px get projects/note --at before | cmp - "$T/old-note"
	exits 1 damaged px get projects/deleted --at before
}
scrub_names_the_losses() { # scrub_names_the_losses OPTION...
	{ px scrub "$@" -o json || true; } | jq -e '.lost_blocks == 3 and .unreadable.blocks_without_path == 1 and
		(.unreadable.files | map(.path) | sort) == ["projects/note", "projects/video"]'
}
test_the_loss_outlasts_a_crash_and_new_copies() {
	endpoints
	soon scrub_names_the_losses --wait -t 60
	soon test -e "$T/data/n1/lost-keys.copy"
	node_kill 1
	serve 1
	soon scrub_names_the_losses --status
	for n in 2 3; do join $n; done
	px balance --replicas 3
	soon all_on 1,2,3
	soon px groups lead 1 2
	only_one_block_is_lost "$MNT"
	node_kill 1
	soon scrub_names_the_losses --wait -t 60 # by the new copies alone
	serve 1
	soon exits 1 'groups; 3 blocks are lost until' px scrub --wait -t 60
}
test_a_released_mount_gets_eio() {
	endpoints
	need_release
	mkdir -p "$MNT2"
	"$RELEASE" mount "$EP" "$MNT2"
	only_one_block_is_lost "$MNT2"
	umount "$MNT2"
}
test_a_backup_names_the_files() {
	endpoints
	exits 1 'projects/(note|video)' px backup "$T/backup.tar"
}
test_only_whole_blocks_can_be_overwritten() {
	endpoints
	gives_eio dd if=/dev/zero of="$MNT/projects/video" bs=1 count=1 seek=300000 conv=notrunc,fsync
	block_of "$T/video" $BAD of="$MNT/projects/video" seek=$BAD conv=notrunc,fsync
	cp "$T/note" "$MNT/projects/note"
	for name in video note; do stored_as "$T/$name" "$MNT/projects/$name"; done
	soon exits 1 '^unreadable blocks of snapshots.*: 2 .*groups; 2 blocks are lost' px scrub --wait -t 60
	px snapshot rm before
	soon exits 0 'no damage found' px scrub --wait -t 60
	type_page recover/damaged-data 'Give up unreadable blocks' 4
	px fsck
}
# A queued write that the store refused would take the rest of the queue along.
test_a_caching_mount_keeps_its_other_changes() {
	new_store 1
	flushed 1
	flip_data 1 "$T/video" 300000
	exits 1 projects/video px scrub --wait -t 60
	px scrub --give-up --yes
	mkdir -p "$MNT"
	px mount "$EP" "$MNT" -o cache=fsync
	for n in $(seq 20); do
		echo "$n" >"$MNT/projects/other$n"
		dd if=/dev/zero of="$MNT/projects/video" bs=1 count=1 seek=300000 conv=notrunc status=none || true
	done
	cmp -n 100 "$T/video" "$MNT/projects/video" # so that the next write is not blind
	dd if=/dev/zero of="$MNT/projects/video" bs=1 count=1 seek=$(((BAD - 1) << 15)) conv=notrunc,fsync
	umount "$MNT"
	for n in $(seq 20); do [ "$(px get "projects/other$n")" = "$n" ]; done
	exits 1 damaged px get projects/video
}
test_a_copy_that_is_stuck_at_a_write_goes_on() {
	local writer
	new_store 1
	faulty_mount
	flushed 1
	flip_data 1 "$T/video" 300000
	dd if=/dev/zero of="$MNT/projects/video" bs=1 count=1 seek=300000 conv=notrunc,fsync &
	writer=$!
	soon exits 2 'waits for a sound one' px health --all
	px scrub --give-up --yes -o json >"$T/json"
	jq -e '.given_up == 1 and .unreadable.files == [{path: "projects/video", blocks: 1}]' "$T/json"
	wait "$writer"
	only_one_block_is_lost "$MNT"
}
test_three_copies_lose_a_block_together() {
	new_store 3
	px balance --off
	flushed 1 2 3
	node_kill 3 TERM
	for n in 1 2; do flip_data $n "$T/video" 300000; done
	exits 1 damaged px get projects/video -t 60
	exits 1 'nothing was changed: node 3 does not answer' px scrub --give-up --yes
	flip_data 3 "$T/video" 300000
	serve 3
	soon exits 0 '1 block is given up' px scrub --give-up --yes
	soon exits 1 'groups; 1 block is lost until' px scrub --wait -t 60
	"$PROG/replicasame" "$EP" 60
	faulty_mount
	only_one_block_is_lost "$MNT"
}
write_into_the_block() { dd if=/dev/zero bs=1 count=1 seek=300000 conv=notrunc,fsync "$@"; }
node_1_goes_on_alone() {
	exits 1 'scrub +--give-up. +with +the +same +--dead' px rescue --dead 2,3 --yes
	exits 1 'node [23] does not answer.*--dead' px scrub --give-up --dead 2 --yes
	type_page recover/damaged-data 'If members are lost for good' '[1-3]' 's/scrub --wait$/& || true/'
	grep '1 block of projects/video' "$T/said"
	wait "$writer" || true # the rescue has ended its session
	soon stored_as "$T/sound" "$MNT/projects/sound"
	only_one_block_is_lost "$MNT"
}
test_a_stuck_survivor_is_rescued() {
	new_store 3
	px balance --off
	faulty_mount
	flushed 1 2 3
	soon px groups lead 1 1
	for n in 1 2 3; do flip_data $n "$T/video" 300000; done
	write_into_the_block of="$MNT/projects/video" &
	writer=$!
	soon exits 2 'node 1 has a damaged copy of group 1, and waits' px health --all
	for n in 2 3; do node_kill $n; done
	node_1_goes_on_alone
}
strand_a_write() { # in the log of node 1, unless that node gives up the lead first
	local file
	new_store 3
	px balance --off
	faulty_mount
	flushed 1 2 3
	soon px groups lead 1 1
	flip_data 1 "$T/video" 300000
	exec {file}<>"$MNT/projects/video"
	for n in 2 3; do node_kill $n; done
	write_into_the_block >&"$file" &
	writer=$!
	exec {file}>&-
	soon exits 2 'no leader|no majority' px health --all
}
test_a_rescue_that_gets_stuck_goes_on() {
	for _ in 1 2 3 4 5; do
		strand_a_write
		px rescue --dead 2,3 --yes >"$T/said" 2>&1 || break
		wait "$writer" || true
	done
	grep 'rescue is unfinished' "$T/said"
	node_1_goes_on_alone
}
test_one_of_two_stuck_survivors_goes_on() {
	new_store 3
	px balance --off
	faulty_mount
	flushed 1 2 3
	soon px groups lead 1 1
	for n in 1 2 3; do flip_data $n "$T/video" 300000; done
	write_into_the_block of="$MNT/projects/video" &
	writer=$!
	for n in 1 2; do soon exits 2 "node $n has a damaged copy of group 1, and waits" px health --all; done
	node_kill 3
	exits 0 '1 block is given up: now run' px scrub --give-up --dead 3 --yes
	exits 0 'no unreadable block is known: now run' px scrub --give-up --dead 3 --yes
	exits 0 'replaces all others' px rescue --dead 3 --yes
	wait "$writer" || true # the rescue has ended its session
	soon stored_as "$T/sound" "$MNT/projects/sound"
	only_one_block_is_lost "$MNT"
}
test_a_write_from_a_longer_log_is_kept() {
	local next=$(((BAD + 1) << 15))
	new_store 3
	px balance --off
	faulty_mount
	flushed 1 2 3
	soon px groups lead 1 2
	for n in 1 2 3; do flip_data $n "$T/video" 300000; done
	exits 1 projects/video px scrub --wait -t 60
	kill -STOP "$(pid_of n1)"
	for n in 2 3; do node_kill $n; done # so that no connection takes the write to node 1
	for n in 2 3; do serve $n; done
	head -c 8K /dev/urandom >"$T/patch"
	dd if="$T/patch" of="$MNT/projects/video" bs=8K seek=$((next - 4096)) oflag=seek_bytes \
		conv=notrunc,fsync &
	writer=$!
	for n in 2 3; do soon exits 2 "node $n has a damaged copy of group 1, and waits" px health --all; done
	for n in 2 3; do node_kill $n; done
	kill -CONT "$(pid_of n1)"
	soon exits 0 '1 block is given up: now run' px scrub --give-up --dead 2,3 --yes
	serve 2
	soon exits 2 'node 2 has a damaged copy of group 1, and waits' px health --all
	exits 0 'salvaged copy of node 1' px rescue --dead 3 --yes
	wait "$writer" || true # the rescue has ended its session
	soon stored_as "$T/sound" "$MNT/projects/sound"
	block_of "$MNT/projects/video" $((BAD + 1)) iflag=direct | cmp -n 4096 - "$T/patch" 0 4096
	gives_eio write_into_the_block of="$MNT/projects/video"
}
strand_two_writes() { # in the logs of the nodes 1 and 2, each of which can apply only one
	local first second
	new_store 5
	px balance --replicas 5
	soon all_on 1,2,3,4,5
	px balance --off
	random_file other 1M
	faulty_mount
	flushed 1 2
	soon px groups lead 1 1
	flip_data 1 "$T/video" 300000
	flip_data 2 "$T/other" 300000
	exec {first}<>"$MNT/projects/video" {second}<>"$MNT/projects/other"
	for n in 3 4 5; do node_kill $n; done
	{ write_into_the_block >&"$first" & write_into_the_block >&"$second"; wait; } &
	writer=$!
	exec {first}>&- {second}>&-
	soon exits 2 'no leader|no majority' px health --all
}
test_halted_survivors_that_are_stuck_at_different_blocks() {
	for _ in 1 2 3 4 5; do
		strand_two_writes
		px rescue --dead 3,4,5 --yes || px rescue --dead 3,4,5 --yes || break
		wait "$writer" || true
	done
	exits 1 'scrub +--give-up' px rescue --dead 3,4,5 --yes
	soon exits 0 'node [12] is halted, and may.*1 block is given up' px scrub --give-up --dead 3,4,5 --yes
	px rescue --dead 3,4,5 --yes
	wait "$writer" || true # the rescue has ended its session
	soon stored_as "$T/sound" "$MNT/projects/sound"
	exits 1 '1 block is lost until' px scrub --wait -t 60
}
test_a_dead_member_that_returns_joins_no_other_state() {
	new_store 3
	px balance --off
	join 4
	flushed 1 2 3
	node_kill 3 TERM
	for n in 1 2; do flip_data $n "$T/video" 300000; done
	exits 1 damaged px get projects/video -t 60
	node_kill 2
	soon exits 0 '1 block is given up' px scrub --give-up --dead 2,3 --yes
	node_kill 1
	for n in 1 3; do serve $n; done
	exits 0 'salvaged copy of node 1' px rescue --dead 2 --yes
	soon all_on '1, 3, 4'
	"$PROG/replicasame" "$EP" 60
	px get projects/sound | cmp - "$T/sound"
}
run_tests
