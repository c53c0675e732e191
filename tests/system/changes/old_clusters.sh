#!/bin/bash
# Stores of several nodes that releases left killed under load (tests/stores). They reach level 8 without a command,
# have all acknowledged files, and their copies agree.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
# shellcheck source=tests/stores/nodes.sh
. "$STORES/nodes.sh"

start() { for n; do serve "$n"; done; } # start NODE...
finishes() {
	version_is 8 2
	px upgrade --finish -t 60
	version_is "$NEWEST_LEVEL" 3
	takes_writes later
	has_the_tree
	px fsck
}
opens() { # opens NODE...
	start "$@"
	is_whole
	is_sound_and_writable
	finishes
}
test_0_1_0_with_prepared_transactions() {
	unpack_nodes killed-0.1.0
	opens 1 2 3
}
test_0_4_0() {
	unpack_nodes killed-0.4.0
	opens 1 2 3
}
test_0_5_0_replays_from_different_slots() {
	unpack_nodes killed-0.5.0
	opens 1 2 3
	diff -r "$MNT"/{.paxfs/snapshots/amid/,}tree/many
	(cd "$MNT/.paxfs/snapshots/amid" && head -n 20 "$T/acked" | xargs cat) | diff <(head -n 20 "$T/acked") -
	px volume ls -o json | jq -e --argjson n "$(find "$MNT/busy" | wc -l)" '.volumes[0].used_inodes == $n'
}

# ---- closed, and amid a move to node 4 ----

no_move() { holds groups 'all(.groups[]; .move == "steady" and (.members | length) == 3)'; }
test_0_2_0_is_closed_and_amid_a_move() {
	unpack_nodes killed-0.2.0
	start 1 2 3 4
	soon no_move
	opens
	chmod 755 "$T"
	install "$PAXFS" "$T/paxfs"
	PAXFS_KEY_DIR=$T/none PAXFS_CACHE_DIR='' exits 1 'you have no key' \
		setpriv --reuid 65534 --regid 65534 --clear-groups "$T/paxfs" ls
}
test_the_new_member_is_dead() {
	unpack_nodes killed-0.2.0
	start 1 2 3
	is_whole
	all_on 1,2,3
	is_sound_and_writable
}

# ---- dead nodes ----

returns_later() { # returns_later NAME DEAD OTHER...
	unpack_nodes "$1"
	start "${@:3}"
	is_whole
	takes_writes meanwhile
	start "$2"
	is_sound_and_writable
	finishes
}
test_a_dead_node_of_0_1_0_returns() { returns_later killed-0.1.0 3 1 2; }
test_the_flushed_node_of_0_5_0_returns() { returns_later killed-0.5.0 1 2 3; }
test_a_rescue_of_0_1_0() { # the survivor may lack the last files
	unpack_nodes killed-0.1.0
	start 1
	px rescue --dead 2,3 --yes
	soon is_at_level_8
	faulty_mount
	has_the_tree
	px fsck --repair || [ $? = 1 ]
	finishes
}

# ---- no free space ----

on_full_disks() { # on_full_disks NAME: with its logs and reserves allocated, each node has not a byte left
	local dir
	unpack_nodes "$1"
	for dir in "$T"/data/n?; do
		mv "$dir" "$T/unpacked"
		mount --mkdir -t tmpfs -o mode=700 paxfs-test "$dir"
		cp -aT "$T/unpacked" "$dir"
		rm -r "$T/unpacked"
		fill_holes "$dir"
		leave_free 0 "$dir"
	done
}
opens_on_full_disks() { # opens_on_full_disks NAME NODE...
	on_full_disks "$1"
	start "${@:2}"
	is_whole
	exits 1 'No space left' cp "$MNT/tree/docs/numbers" "$MNT/busy/refused"
	for n in "${@:2}"; do leave_free 1024 "$T/data/n$n"; done
	soon cp "$MNT/tree/docs/numbers" "$MNT/busy/refused"
	is_sound_and_writable
}
test_0_1_0_on_full_disks() { opens_on_full_disks killed-0.1.0 1 2 3; }
test_0_2_0_on_full_disks() { opens_on_full_disks killed-0.2.0 1 2 3 4; }
test_0_5_0_on_full_disks() { opens_on_full_disks killed-0.5.0 1 2 3; }
test_0_1_0_with_a_full_log() { # its disk is so small that the log may not grow
	on_full_disks full-0.1.0
	leave_free 272 "$T/data/n1"
	start 1
	soon is_at_level_8
	faulty_mount
	has_the_tree
	cmp -n "$(<"$T/written")" "$MNT/busy/full" <(yes)
	rm "$MNT/busy/full"
	soon cp "$MNT/tree/docs/numbers" "$MNT/busy/numbers"
	is_sound_and_writable
	finishes
}

# ---- backups ----

test_archives_serve_as_a_base() {
	unpack_nodes archives
	start 1
	soon is_at_level_8
	faulty_mount
	echo today >"$MNT/docs/today"
	list_tree "$MNT" >"$T/list"
	cd "$T"
	for version in 0.{3,4,5}.0; do
		px backup "$version"/today.tar --base "$version"/next.tar -o json | jq -e '.sequence == 2'
		px restore "$version"/{full,next,today}.tar --into restored
		list_tree "$MNT/restored" | diff -au list -
		rm -r "$MNT/restored"
	done
}
run_tests
