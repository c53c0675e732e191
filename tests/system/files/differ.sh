#!/bin/bash
# Random calls get the answers that ext4 gives, in every caching mode (../../README.md, "The same calls on ext4").
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
SEED=${DIFFER_SEED:-1}
SEEDS=${DIFFER_SEEDS:-60}
CLEANUP=leave

leave() {
	local point
	for point in "$T"/side-*; do unmount_quietly "$point"; done
	! mountpoint -q "$T/ext4" || umount "$T/ext4"
	cleanup
}
differ() { # differ OPTION... DIR SAME_DIR
	local reference status=0
	reference=$(mktemp -d -p "$T/ext4")
	"$PROG/differ" --seed "$SEED" --seeds "$SEEDS" ${DIFFER_WITHOUT:+--without "$DIFFER_WITHOUT"} \
		"$reference" "$@" >"$T/report" || status=$?
	rm -rf "$reference"
	return $status
}
agrees() {
	local status=0
	differ "$@" || status=$?
	sed 's/^/    /' "$T/report" >&3
	return $status
}
in_mode() { # in_mode MODE OPTION...
	[[ $1 != cache=close* ]] || set -- "$@" --cache-close
	agrees "${@:2}" "$T/side-a-$1" "$T/side-b-$1"
}

test_start() {
	local mode side
	truncate -s 8G "$T/image"
	mkfs.ext4 -q -b 4096 -O ^has_journal,^resize_inode -E lazy_itable_init "$T/image"
	mount --mkdir -o loop,nobarrier,noinit_itable "$T/image" "$T/ext4"
	store_up 1 2
	for mode in rw cache=close cache=fsync; do
		for side in a b; do MOUNT_OPTIONS=$mode MNT2=$T/side-$side-$mode second_mount; done
	done
}
test_ext4_agrees_with_itself() {
	SEEDS=20 agrees "$T/ext4" "$T/ext4"
	SEEDS=20 agrees --races "$T/ext4" "$T/ext4"
}
test_stale_names_are_noticed() {
	local races
	EP=$(store_endpoints)
	MOUNT_OPTIONS=entry_timeout=60,attr_timeout=60 MNT2=$T/side-stale second_mount
	for races in "" --races; do
		! SEED=1 SEEDS=20 differ $races "$MNT" "$T/side-stale" || die "differ $races has noticed nothing"
		grep '^seed .* differ from ext4' "$T/report"
	done
}
test_calls() { in_mode rw; }
test_calls_with_cache_close() { in_mode cache=close; }
test_calls_with_cache_fsync() { in_mode cache=fsync; }
test_races() { in_mode rw --races; }
test_races_with_cache_close() { in_mode cache=close --races; }
test_races_with_cache_fsync() { in_mode cache=fsync --races; }
while_replaying() { # while_replaying OPTIONS: each mount replays the other one's changes
	local side races
	EP=$(store_endpoints)
	for side in a b; do MOUNT_OPTIONS=$1 MNT2=$T/side-$side-$1 second_mount; done
	for races in "" --races; do SEEDS=$((SEEDS / 3 + 1)) in_mode "$1" $races; done
	for side in "$T"/side-{a,b}-"$1"; do
		[ "$(mount_figure "$side" replays)" -gt 0 ]
		umount "$side"
	done
}
test_while_replaying() { while_replaying notify; }
test_while_replaying_with_cache_close() { while_replaying cache=close,notify; }
test_while_replaying_with_cache_fsync() { while_replaying cache=fsync,notify; }
test_the_store_is_clean() { "$PAXFS" fsck --endpoints "$(store_endpoints)"; }
run_tests
