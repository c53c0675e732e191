#!/bin/bash
# A standby follows its source to version 3 of the file system, and never goes back to version 2.
# shellcheck source=tests/system/lib/mirror_lib.sh
. "$(dirname "$0")/../lib/mirror_lib.sh"

version_is() { # version_is SITE VERSION
	{ at "$1" upgrade --file-system --check -o json || true; } | jq -en "input | .file_system == $2"
}
write_tail() { dd if="$T/tail" of="$1" bs=1M seek=64 status=none; }
has_tail() { cmp -i 0:64M "$T/tail" "$1"; }
remount() { at "$1" umount "$T/$1/mnt" && site_up "$1"; } # the new mount has reserved no numbers

test_start() {
	unpack_store level7 "$T/a"
	site_up a
	chmod u-s "$A/many/file1" # the mount of a standby would hide this bit
	site_up b --nodes 1 --groups 2 --standby
	random_file "$T/tail" 64K
	write_tail "$A/old"
	step
	at b mirror keep latest before
}
test_a_standby_of_version_2_is_promoted() {
	site_up c --nodes 1 --groups 2 --standby
	at c mirror follow --once --from "$(endpoints_of a)"
	at c mirror promote --force --yes
	remount c
	write_tail "$T/c/mnt/new"
	at c upgrade --finish -t 60
	version_is c 3
	remount c
	has_tail "$T/c/mnt/old"
	has_tail "$T/c/mnt/new"
	until_true 60 at c fsck # once the orphan of the packed store is gone
}
test_the_standby_takes_the_version() {
	version_is a 2
	at a upgrade --finish -t 60
	remount a
	write_tail "$A/near"
	step
	standby_equals_source
	has_tail "$B/$(latest_step)/near"
}
test_a_promotion_to_an_older_step_serves_new_files() {
	at b mirror promote --at before --force --yes
	version_is b 3
	remount b
	[ ! -e "$B/near" ]
	write_tail "$B/new"
	remount b
	has_tail "$B/old"
	has_tail "$B/new"
	until_true 60 at b fsck
}

run_tests
