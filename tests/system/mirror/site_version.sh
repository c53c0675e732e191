#!/bin/bash
# A standby follows its source to version 3 of the file system, and never goes back to version 2.
# shellcheck source=tests/system/lib/mirror_lib.sh
. "$(dirname "$0")/../lib/mirror_lib.sh"

level_is() { at "$1" upgrade -o json | jq -e ".level == $2"; } # level_is SITE LEVEL
write_tail() { dd if="$T/tail" of="$1" bs=1M seek=64 status=none; }
has_tail() { cmp -i 0:64M "$T/tail" "$1"; }
remount() { at "$1" umount "$T/$1/mnt" && site_up "$1"; } # the new mount has reserved no numbers

test_start() {
	[ -x "$LEVEL6" ] || die "$LEVEL6 is not built: run make releases"
	for_releases site_up a --nodes 1 --groups 3
	site_up b --nodes 1 --groups 2 --standby
	random_file "$T/tail" 64K
	write_tail "$A/old"
	PAXFS=$LEVEL6 step
	at b mirror keep latest before
	level_is b 7
}
test_a_released_mirror_is_refused() {
	local latest
	latest=$(latest_step)
	at a upgrade --file-system -t 60
	remount a
	write_tail "$A/near"
	if PAXFS=$LEVEL6 step -t 5; then die "0.6.0 has copied a file system of version 3"; fi
	grep 'refused the client at' "$T/a/data/n1.log"
	[ "$(latest_step)" = "$latest" ]
	has_tail "$B/latest/old"
}
test_the_standby_takes_the_version() {
	step
	level_is b 8
	standby_equals_source
	has_tail "$B/$(latest_step)/near"
	if PAXFS=$LEVEL6 at b get near --at "$(latest_step)" -t 5 >"$T/read"; then
		die "0.6.0 reads a file system of version 3"
	fi
	[ ! -s "$T/read" ]
}
test_a_promotion_to_an_older_step_serves_new_files() {
	at b mirror promote --at before --force --yes
	at b upgrade --file-system --check -o json | jq -e '.level == 8 and .file_system == 3'
	remount b
	[ "$(ls "$B")" = old ]
	write_tail "$B/new"
	remount b
	has_tail "$B/old"
	has_tail "$B/new"
	PAXFS=$LEVEL6 refuses 1 'format version 3' at b ls
	at b fsck
}

run_tests
