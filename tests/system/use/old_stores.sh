#!/bin/bash
# Stores that released versions left behind (tests/stores): each opens whole, with all that its own version
# listed, reaches level 8 without a command, can be written, and is clean. Standbys and backups go on.
# In a network namespace, because a store keeps its port.
if [ "${STORES_ALONE:-}" != 1 ]; then
	STORES_ALONE=1 exec unshare -n bash "$0" "$@"
fi
ip link set lo up
# shellcheck source=tests/system/lib/mirror_lib.sh
. "$(dirname "$0")/../lib/mirror_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"
# shellcheck source=tests/stores/tree.sh
. "$STORES/tree.sh"
CLEANUP=leave

leave() {
	umount -l "$T/data/n1" 2>/dev/null
	end_sites
}
unpack() { tar -C "${2:-$T}" -xJf "$STORES/$1.tar.xz" && fill_holes "${2:-$T}/data/n1"; } # unpack NAME [DIR]
up() { "$PAXFS" local up --data "$T/data" --mount "$MNT"; }
same_tree() { list_tree "${2:-$MNT}" | diff -au "$STORES/$1.list" -; } # same_tree NAME [DIR]
same_but_for_the_hole() { # same_but_for_the_hole NAME: hashing 65 MiB of zeros takes longer than all the rest
	list_tree "$MNT" ! -name sparse | diff -au <(grep -av '  \./sparse$' "$STORES/$1.list") -
	[ "$(head -c 4 "$MNT/sparse") $(tail -c 4 "$MNT/sparse")" = 'head tail' ]
}
versions_are() { # versions_are LEVEL VERSION_OF_THE_FILE_SYSTEM
	{ "$PAXFS" upgrade --check -o json || true; } | jq -en "input | .level == $1 and .file_system == $2"
}
# kinds_mended: what fsck --repair found, a word each
kinds_mended() {
	"$PAXFS" fsck --repair -o json >"$T/fsck" || [ $? -eq 1 ]
	grep -o '"kind":"[^"]*"' "$T/fsck" | sort -u | tr '\n' ' '
}
has_its_past() { # as make_past left it
	[ "$(group_of "$MNT/docs")" = 3 ]
	for snapshot in before after; do
		"$PAXFS" get --at $snapshot docs/past | grep -x "$snapshot the move"
		"$PAXFS" get --at $snapshot docs/numbers | cmp - "$MNT/docs/numbers"
	done
}
takes_cells() { # new blocks replace some of the old ones in a file
	head -c 256K /dev/urandom >"$T/new"
	for file in "$T/numbers" "$MNT/docs/numbers"; do
		dd if="$T/new" of="$file" bs=256K seek=1 conv=notrunc,fsync status=none
	done
	[[ $(stat -f -c %T "$T") == @(ext*|xfs) ]] || { skip "no block files: TMPDIR is not on ext4 or XFS" && return; }
	data_files 1 "$T/new" 0 | grep /blocks/
}
mixes_blobs_and_cells() {
	cp "$MNT/docs/numbers" "$T/numbers"
	until_true 20 takes_cells
	"$PAXFS" local down --data "$T/data"
	up
	cmp "$T/numbers" "$MNT/docs/numbers"
	[ "$1" -lt 3 ] || "$PAXFS" get --at after docs/numbers | cmp - <(seq 200000)
	"$PAXFS" scrub --wait
	rm "$MNT/docs/numbers" "$MNT/many/numbers.too"
	"$PAXFS" fsck
}
has_its_volume() { # as make_volume left it
	"$PAXFS" volume ls -o json >"$T/volumes" && jq -e '.volumes[0] | .path == "/volume" and .quota_bytes == 10485760
		and .quota_inodes == 100 and .used_inodes == 3 and .used_bytes > 524288' "$T/volumes"
}
open_store() { # open_store NAME LEVEL: of an unpacked store
	PAXFS_ENDPOINTS=$(store_endpoints)
	export PAXFS_ENDPOINTS
	up >"$T/said"
	grep 'upgrade --finish' "$T/said"
	until_true 30 versions_are 8 $(($2 < 8 ? 2 : 3))
	same_tree "$1"
}
close_store() {
	"$PAXFS" local down --data "$T/data"
	! mountpoint -q "$T/data/n1" || umount "$T/data/n1"
	rm -rf "$T/data"
}
opens_whole() { # opens_whole NAME KINDS LEVEL: fsck has these to mend, no others
	unpack "$1"
	[ "$3" -lt 6 ] || truncate -s 20 "$T/data/n1/node" # the release has left a copy
	open_store "$1" "$3"
	[ "$(kinds_mended)" = "$2" ] || die "fsck found: $(cat "$T/fsck")"
	cp -a "$MNT/docs" "$MNT/copy"
	"$PAXFS" upgrade --finish | grep "^level $NEWEST_LEVEL is in force"
	versions_are "$NEWEST_LEVEL" 3
	diff -r "$MNT/docs" "$MNT/copy"
	rm -rf "$MNT/copy"
	same_but_for_the_hole "$1"
	[ "$3" -lt 3 ] || has_its_past
	[ "$3" -lt 4 ] || until_true 20 has_its_volume
	[ "$3" -lt 5 ] || "$PAXFS" scrub --recount | grep 'no tally has changed'
	mixes_blobs_and_cells "$3"
	close_store
}
# Version 1 did not note which files have holes.
test_format1() { opens_whole format1 '"kind":"holes-unmarked" ' 1; }
test_format1_by_the_release_notes() {
	unpack format1
	up
	PAXFS_ENDPOINTS=$(store_endpoints) type_page reference/release-notes 'Offline upgrade'
	close_store
}
test_format2() { opens_whole format2 '' 1; }
test_level2() { opens_whole level2 '' 2; }
test_level3() { opens_whole level3 '' 3; }
test_level4() { opens_whole level4 '' 4; }
test_level5() { opens_whole level5 '' 5; }
test_level6() { opens_whole level6 '' 6; }
test_level7() { opens_whole level7 '' 7; }
test_level8() { opens_whole level8 '' 8; }

# With its log and its reserve allocated, the node has not a byte left. Format 1 has no reserve, and waits for space.
test_each_opens_on_a_full_disk() {
	local store dir=$T/data/n1
	for store in format2:1 level2:2 level3:3 level4:4 level5:5 level6:6 level7:7 level8:8; do
		echo "$store"
		mount --mkdir -t tmpfs -o mode=700 paxfs-test "$dir"
		unpack "${store%:*}"
		leave_free 0 "$dir"
		open_store "${store%:*}" "${store#*:}"
		"$PAXFS" scrub --wait -o json | jq -e '.findings == []'
		close_store
	done
}

site_from() { # site_from SITE NAME
	[ ! -e "$T/$1" ] || site_down "$1"
	rm -rf "${T:?}/$1"
	mkdir "$T/$1"
	unpack "$2" "$T/$1"
	site_up "$1"
}
standby_is_promoted() { # each of these three takes the name of a store
	site_from b "$1-standby"
	mirror_is b '.state == "standby" and .phase == "copying"'
	seq 200000 | cmp - "$B/latest/docs/numbers"
	at b mirror promote --force --yes
	site_down b
	site_up b
	same_tree "$1" "$B"
	echo promoted >"$B/docs/new"
	until_true 20 at b fsck
}
standby_follows_on() {
	site_from a "$1"
	site_from b "$1-standby"
	step -o json | jq -se '.[0].resumed and .[1].deleted > 0 and all(.compared | not)'
	at b mirror verify
}
backups_go_on() { # with the store of the last case
	rm -rf "$T/backups"
	unpack "$1-backups"
	printf third | dd of="$A/layers" bs=32K seek=3 conv=notrunc status=none
	at a backup --dir "$T/backups" --blocks -o json | jq -e '.sequence == 3 and .stored_bytes == 32768'
	"$PAXFS" backup --verify "$T/backups" -o json | jq -e '[.archives[].sequence] == [0, 1, 2, 3]'
	at a restore "$T"/backups/*/*/002-* --into released
	same_tree "$1" "$A/released"
	at a restore "$T/backups" --path layers --into continued
	cmp "$A/layers" "$A/continued"
}
test_level6_standby_is_promoted() { standby_is_promoted level6; }
test_level6_standby_follows_on() { standby_follows_on level6; }
test_level6_backups_go_on() { backups_go_on level6; }
test_level8_standby_is_promoted() { standby_is_promoted level8; }
test_level8_standby_follows_on() { standby_follows_on level8; }
test_level8_backups_go_on() { backups_go_on level8; }
run_tests
