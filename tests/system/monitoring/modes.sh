#!/bin/bash
# `paxfs clients` shows each mount's mode.
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"

reports() { holds clients "map(select(.name | endswith(\"/mnt2\"))) | max_by(.id) | $1"; } # reports JQ_CONDITION
has_mode() { px clients | grep -E " $1 +[0-9][^ ]* +[^ ]*:$MNT2\$"; }
unmount() {
	umount "$MNT2"
	until_true 60 gone "$(pid_of mount2)"
	rm "$T/pid.mount2"
}

test_start() { found 1 1; }

test_options() {
	local mode
	endpoints
	for mode in rw,cache=strict ro,cache=close rw,cache=fsync; do
		another_mount "$mode"
		soon has_mode "$mode"
		reports ".cache == \"${mode#*=}\" and .read_only == (\"${mode%,*}\" == \"ro\")"
		PAXFS_KEY_FILE=$(mount_key) reports 'has("cache") and .cache == null and .read_only == null'
		unmount
	done
}

test_a_remount_counts_but_no_bind_mount() {
	endpoints
	another_mount cache=close
	soon has_mode rw,cache=close
	mkdir "$MNT"
	mount --bind -o ro "$MNT2" "$MNT"
	ln -s "$PAXFS" "$T/mount.paxfs"
	"$T/mount.paxfs" "$EP" "$MNT2" -o remount,ro,cache=strict
	soon has_mode ro,cache=close
	"$T/mount.paxfs" "$EP" "$MNT2" -o remount,rw
	soon has_mode rw,cache=close
	umount "$MNT"
	unmount
}

run_tests
