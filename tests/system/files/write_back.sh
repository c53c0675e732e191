#!/bin/bash
# Stores to pages whose copies are gone (mount/cache/PAGES.md, "Pages without a copy").
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
# shellcheck source=tests/system/lib/actors_lib.sh
. "$(dirname "$0")/../lib/actors_lib.sh"

SIZE=$((16 << 20)) # four times the copies

mapper() { actor ours "$PROG/mapplay" "$MNT2/$1" "${2:-$SIZE}"; }
dots() { head -c "${2:-$SIZE}" /dev/zero | tr '\0' . >"$MNT/$1"; }
they_write() { printf %s "$3" | dd of="$MNT/$1" bs=64 seek="$2" oflag=seek_bytes conv=notrunc,fsync status=none; }
holds() { # holds FILE OFFSET TEXT
	local got
	got=$(dd if="$MNT/$1" iflag=skip_bytes,count_bytes skip="$2" count="${#3}" status=none)
	[ "$got" = "$3" ] || die "$1 has \"$got\" at $2, and not \"$3\""
}

test_start() {
	store_up 3 4
	mount2 data_cache=4
}
test_both_changes_survive_in_a_page_of_zeros() {
	mapper zeros
	does ours sweep 'store 2048 ours'
	they_write zeros 0 theirs
	does ours msync
	holds zeros 0 theirs
	holds zeros 2048 ours
}
fails_for_one_page() { # fails_for_one_page FILE LINE: that leaves its first page unknown
	dots "$1"
	mapper "$1"
	does ours sweep "$2" 'store 2048 ours' 'store 4096 next'
	they_write "$1" 0 theirs
	says ours EIO msync
	holds "$1" 0 theirs
	holds "$1" 4096 next
	grep "lost stores to a mapping of /$1" "$LOG"
	says ours 'ok theirs' 'load 0 6'
	does ours 'store 2048 again' msync
	holds "$1" 0 theirs
	holds "$1" 2048 again
}
test_msync_fails_if_both_have_changed_a_page_with_data() { fails_for_one_page data msync; }
test_msync_fails_without_a_hash() { fails_for_one_page hashless 'pwrite 100 mine'; }
test_changes_of_other_pages_do_no_harm() {
	dots apart
	mapper apart
	does ours sweep 'store 2048 ours'
	they_write apart 8192 theirs
	does ours msync
	holds apart 2046 ..ours..
	holds apart 8192 theirs
}
test_changes_of_other_pages_do_no_harm_after_upgrades() {
	dots upgraded
	mapper upgraded
	does ours sweep 'store 2048 ours'
	"$PAXFS" mount --upgrade "$MNT2"
	"$PAXFS" mount --upgrade "$MNT2"
	they_write upgraded 8192 theirs
	does ours msync
	ends ours
	holds upgraded 2046 ..ours..
	holds upgraded 8192 theirs
	mount2 data_cache=4
}
is_in_msync() { grep -q '^State:.D' "/proc/${actor_pid[ours]}/status"; }
# The write-back reaches the frozen mount before the news of the other write, and continues a series.
test_a_write_that_the_mount_has_not_heard_of() {
	mapper unheard
	does ours sweep 'store 8192 leader' 'store 16384 follower' msync 'store 2048 ours'
	signal_now STOP "$(cat "$T/anchor2")"
	trap 'signal_now CONT "$(cat "$T/anchor2")"' EXIT
	tell ours msync
	until_true 30 is_in_msync
	they_write unheard 0 theirs
	signal_now CONT "$(cat "$T/anchor2")"
	answers ours ok
	holds unheard 0 theirs
	holds unheard 2048 ours
	holds unheard 16384 follower
}
test_two_mounts_fill_their_own_pages() {
	local round
	dots both
	mapper both
	actor theirs "$PROG/mapplay" "$MNT/both" $SIZE
	for round in 1 2 3; do
		does ours sweep "fill 65536 our$round"
		tell ours msync
		does theirs "store $((round * 4096)) their$round" msync
		answers ours ok
		[ "$(grep -ao "our$round" "$MNT/both" | wc -l)" = $((SIZE / 65536)) ]
		holds both $((round * 4096)) "their$round"
	done
}
lone_writer() { # lone_writer FILE: its pages have neither copies nor hashes
	local at
	dots "$1"
	mapper "$1"
	does ours sweep
	for at in $(seq 100 8192 400000); do does ours "pwrite $at mine"; done
	does ours 'fill 8192 one' 'pwrite 5000 more' msync 'pwrite 6000 more' 'fill 8192 two'
	printf x | dd of="$MNT2/$1" bs=1 seek=7000 conv=notrunc status=none
	does ours msync
	ends ours
	[ "$(grep -ao two "$MNT/$1" | wc -l)" = $((SIZE / 8192)) ]
	[ "$(grep -ao mine "$MNT/$1" | wc -l)" = 49 ]
	holds "$1" 6000 more
	holds "$1" 7000 x
}
test_a_lone_writer_loses_nothing() {
	local mode
	for mode in close fsync strict; do
		mount2 "data_cache=4,cache=$mode"
		lone_writer "lone-$mode"
	done
}
test_fsck_is_clean() { PAXFS_ENDPOINTS=$(store_endpoints) "$PAXFS" fsck; }
run_tests
