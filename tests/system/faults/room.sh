#!/bin/bash
# Three nodes share one small disk, as after `make up`. `df` shows what fits; a full store starts, is mounted and
# emptied; and the space of scattered deletes returns soon. space.sh gives each node a disk of its own.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
export CLEANUP=room_cleanup

SIZE=${ROOM_SIZE:-1100m} # the nodes keep two thirds of that back
SOON=30			 # seconds, on a machine that does other things, too

room_cleanup() {
	set +e
	unmount_quietly "$MNT2"
	[ ! -f "$T/data/local.json" ] || "$PAXFS" local down --data "$T/data" >/dev/null 2>&1
	unmount_quietly "$MNT"
	! grep -q " $T/data tmpfs" /proc/mounts || umount "$T/data"
	cleanup
}
# fill DIR: files of 1 MiB until there is no room; FILES is how many were whole
fill() {
	mkdir -p "$1"
	FILES=0
	while dd if="$T/mib" of="$1/f$FILES" bs=1M conv=fsync status=none 2>"$T/dd.out"; do
		FILES=$((FILES + 1))
		[ "$FILES" -lt 1000 ] || die "1000 MiB went into nothing"
	done
	grep -q 'No space left on device' "$T/dd.out" || {
		cat "$T/dd.out"
		die "a write failed, and not for want of space"
	}
}
takes_some() { fill "$1" >>"$T/complaints" 2>&1 && [ "$FILES" -ge 16 ]; }
# writes MIB: so much fits at once. Each write is a commit: in the 4 KiB of tr, one try would outlast the wait.
writes() {
	rm -f "$MNT/new"
	head -c "$1M" /dev/zero | tr '\0' x | dd of="$MNT/new" bs=1M iflag=fullblock status=none
}
has_room() { [ "$(free_mib "$MNT")" -ge "$1" ]; } # has_room MIB

test_start() {
	mkdir -p "$T/data"
	mount -t tmpfs -o "size=$SIZE" paxfs-test "$T/data"
	head -c 1048576 /dev/urandom >"$T/mib"
	store_up 3
}
test_df_counts_the_disk_once() {
	local first
	first=$(free_mib "$MNT")
	fill "$MNT/a"
	note "df showed $first MiB, and $FILES MiB fitted"
	[ "$first" -le $((FILES + 16)) ]
	[ "$first" -ge $((FILES - 16)) ]
	[ "$(free_mib "$MNT")" -le 16 ]
	rm -rf "${MNT:?}/a"
	until_true "$SOON" has_room $((first - first / 10))
}
test_a_full_store_starts_and_is_emptied() {
	fill "$MNT/b"
	"$PAXFS" local down --data "$T/data"
	dd if=/dev/zero of="$T/data/ballast" bs=64k 2>/dev/null || true # others take the rest,
	truncate -s -1M "$T/data/ballast" # but for the small files of `local up`
	"$PAXFS" local up --data "$T/data" --mount "$MNT"
	EP=$(store_endpoints)
	second_mount
	cmp "$T/mib" "$MNT2/b/f0"
	rm -rf "$MNT2/b"
	umount "$MNT2"
	rm "$T/data/ballast"
	until_true "$SOON" writes $((FILES / 2))
	rm "$MNT/new"
}
overwrite() { # until $T/stop is there
	while [ ! -e "$T/stop" ]; do
		dd if="$T/mib" of="$MNT/other" bs=64k count=4 status=none 2>/dev/null || true # the store may be full
	done
}
test_room_after_every_second_file_was_deleted() {
	local i
	until_true "$SOON" takes_some "$MNT/c" # the space of the last test may not be back yet
	[ ! -s "$T/complaints" ] || die "$(cat "$T/complaints")"
	overwrite &
	trap 'touch "$T/stop"' EXIT
	(cd "$MNT/c" && for ((i = 0; i < FILES; i += 2)); do echo "f$i"; done | xargs rm)
	until_true "$SOON" writes $((FILES / 4))
	touch "$T/stop"
	wait
	cmp "$T/mib" "$MNT/c/f1"
	"$PAXFS" fsck --endpoints "$(store_endpoints)"
}
run_tests
