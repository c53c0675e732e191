#!/bin/bash
# A standby that had the space for its last whole step is promoted, whatever half a step has done since.
# shellcheck source=tests/system/lib/mirror_lib.sh
. "$(dirname "$0")/../lib/mirror_lib.sh"
FILES=40

remove_sites() {
	sites_down
	! mountpoint -q "$T/b" || umount -l "$T/b"
	rm -rf "$T"/[ab] "$T/image"
}
end_all() {
	remove_sites
	cleanup
}
CLEANUP=end_all

writable_kib() { at b nodes -o json | jq -e '.nodes[0].disk_writable_bytes / 1024 | floor'; }
fill_files() { # in place
	local i
	for i in $(seq $FILES); do
		mkdir -p "$A/d$i"
		dd if=/dev/urandom of="$A/d$i/f" bs=32K count="$blocks" iflag=fullblock conv=notrunc status=none
	done
}
tight_sites() { # tight_sites tmpfs|ext4: the first step takes 70% of the standby. Only ext4 has block files
	remove_sites
	if [ "$1" = tmpfs ]; then
		mount --mkdir -t tmpfs -o size=300m b "$T/b"
	else
		truncate -s 400M "$T/image"
		mkfs.ext4 -q -m 0 -b 4096 -N 4096 -J size=4 "$T/image"
		mount --mkdir -o loop "$T/image" "$T/b"
	fi
	sites_up
	blocks=$(($(writable_kib) * 7 / 10 / FILES / 32))
	fill_files
	step
	tree_of "$A" >"$T/tree"
}
overwrite_until_full() {
	fill_files
	refuses 1 'standby is full' step
	site_down a
}
force() { at b mirror promote --force --yes; }
has_the_whole_step() {
	site_down b
	site_up b
	tree_of "$B" | diff "$T/tree" -
	at b fsck
	at b scrub --wait
	at b scrub --recount | grep 'no tally has changed'
}
holds_more_than_is_writable() { # the latest step, of values that half a step has replaced
	at b snapshot ls -o json | jq -e --argjson kib "$(writable_kib)" '.snapshots[-1].bytes / 1024 > 1.5 * $kib'
}

test_half_a_step_has_deleted_most_files() {
	local i
	tight_sites tmpfs
	truncate -s 0 "$A"/d*/f # rm alone would delete the data later
	rm "$A"/d*/f
	for i in $(seq 200); do
		mkdir "$A/slow$i"
		random_file "$A/slow$i/f" 32K
	done
	start_follower b --once --from "$(endpoints_of a)" --rate 256K
	until_true 120 holds_more_than_is_writable
	stop_follower KILL
	mirror_is b '.phase == "copying"'
	site_down a
	force
	has_the_whole_step
}
test_overwrites_have_filled_the_engine() {
	tight_sites tmpfs
	overwrite_until_full
	force
	has_the_whole_step
}
test_overwrites_have_filled_the_block_files() {
	tight_sites ext4
	[ "$(du -sk "$T/b/data/n1/blocks" | cut -f1)" -gt $((blocks * 32 * FILES / 2)) ]
	overwrite_until_full
	force
	has_the_whole_step
}
test_an_earlier_step_needs_only_its_own_space() {
	local good
	tight_sites tmpfs
	good=$(latest_step)
	random_file "$A/d1/f" 1M
	step
	overwrite_until_full
	# The nodes report freed space a moment later.
	until_true 30 at b mirror promote --force --yes --at "$good"
	has_the_whole_step
}

run_tests
