#!/bin/bash
# With `-o cache=fsync` the kernel keeps the names of directories, and they are never stale. $MNT2 has the option.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
MNT3=$T/mnt3
CLEANUP=leave
KEEPS=${KEEPS:-cache=fsync} # leased_names.sh has another option

leave() {
	[ ! -s "$T/server" ] || kill -CONT "$(<"$T/server")"
	umount -q "$MNT2/d/submount" 2>/dev/null
	unmount_quietly "$MNT2"
	unmount_quietly "$MNT3"
	"$PAXFS" local down --force --data "$T/data" >/dev/null 2>&1
	umount -l "$T/data"
	cleanup
}
mount3() { EP=$(store_endpoints) MOUNT_OPTIONS=$1 MNT2=$MNT3 second_mount; }
race() { # race CASE ROUNDS [ARGUMENT]
	local -x TOP
	TOP=$(basename "$(mktemp -d -p "$MNT")")
	"$PROG/namerace" "$1" "$2" "${CHANGER:-$MNT}/$TOP" "$MNT2/$TOP" "${@:3}"
}
# A slow change outlasts the timeout and proves nothing. So this goes on until the gate has met wrong names.
race_at_the_gate() { # race_at_the_gate CASE ROUNDS [ARGUMENT]
	local before end=$((SECONDS + 120))
	before=$(mount_figure "$MNT2" wrong_names)
	until [ "$(mount_figure "$MNT2" wrong_names)" -gt "$before" ]; do
		[ $SECONDS -lt $end ] || die "$1: the gate has met no wrong name"
		race "$@"
	done
}
stats() { perl -e 'stat $ARGV[0] or die for 1 .. 100' "$1/a/b/c/d/file"; }
only_the_file_is_looked_up() { # without kept names, the mount answers 500 times
	local before
	before=$(mount_figure "$MNT2" from_memory)
	stats "$MNT2" && [ "$(mount_figure "$MNT2" from_memory)" -le $((before + 150)) ]
}

test_start() {
	mount --mkdir -t tmpfs data "$T/data" # a change must take less time than a name is kept
	store_up 3 2
	MOUNT_OPTIONS=$KEEPS second_mount
	server_of "$(pgrep -of " $MNT2 ")" >"$T/server"
	mkdir -p "$MNT/d/submount" "$MNT/a/b/c/d"
	touch "$MNT/a/b/c/d/file"
}
test_a_walk_asks_only_for_the_file() { until_true 60 only_the_file_is_looked_up; }
test_other_mounts_keep_no_names() {
	local options
	for options in rw cache=close "$KEEPS,attr_timeout=1"; do
		mount3 "$options"
		stats "$MNT3"
		[ "$(mount_figure "$MNT3" kept_names)" -eq 0 ]
		umount "$MNT3"
	done
}
test_exchanges() { race_at_the_gate exchange 20; }
test_moves_and_replacements() {
	race_at_the_gate move 10
	race_at_the_gate replace 10
}
test_changes_of_another_caching_mount() {
	mount3 cache=fsync
	CHANGER=$MNT3 race_at_the_gate exchange 10
	umount "$MNT3"
}
test_a_starved_caller() { race_at_the_gate starved 8 "$(<"$T/server")"; }
test_a_frozen_mount() { race frozen 4 "$(<"$T/server")"; }
test_commits() {
	local m
	for m in "$MNT" "$MNT2"; do
		race_at_the_gate command 5 "cd '$m'/\$TOP/\$ROUND && exec '$PAXFS' txn -- mv -T a b"
	done
}
a_sibling_is_wrong() {
	local before
	before=$(mount_figure "$MNT2" wrong_names)
	mkdir "$MNT/d/sibling"
	perl -e 'my ($there, $here) = @ARGV;
		stat "$here/$_" for ("submount", "sibling") x 5;
		rmdir "$there/sibling";
		stat "$here/submount"' "$MNT/d" "$MNT2/d"
	[ "$(mount_figure "$MNT2" wrong_names)" -gt "$before" ]
}
test_a_submount_stays() {
	mount -t tmpfs submount "$MNT2/d/submount"
	touch "$MNT2/d/submount/inside"
	until_true 60 a_sibling_is_wrong
	[ -e "$MNT2/d/submount/inside" ]
	umount "$MNT2/d/submount"
}
test_own_changes() { race own 10; }
test_another_mount_removes_a_name_that_was_moved_here() { race_at_the_gate move_on 10; }
test_leader_changes() {
	local node racer
	(until [ -e "$T/enough" ]; do race exchange 3; done) &
	racer=$!
	for node in 1 2 3; do
		kill_node $node
		race exchange 3
		restart_nodes
	done
	touch "$T/enough"
	wait $racer
}
run_tests
