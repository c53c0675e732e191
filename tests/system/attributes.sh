#!/bin/bash
# With `-o cache=fsync` the kernel keeps attributes, and they are never stale. $MNT2 and $MNT3 have the option.
# shellcheck source=tests/system/lib.sh
. "$(dirname "$0")/lib.sh"
MNT3=$T/mnt3
CLEANUP=leave

leave() {
	unmount_quietly "$MNT3"
	cleanup
}
race() { # race CHANGER LOOKER
	mkdir "$MNT/${FUNCNAME[1]}"
	"$PROG/attrrace" 2 "$1/${FUNCNAME[1]}" "$2/${FUNCNAME[1]}"
}
answers_for_100_stats() { # answers_for_100_stats MOUNT
	local before
	before=$(mount_figure "$1" from_memory)
	perl -e 'stat $ARGV[0] or die for 1 .. 100' "$1/a/b/c"
	echo $(($(mount_figure "$1" from_memory) - before))
}
saves_requests() { [ "$(answers_for_100_stats "$MNT2")" -le $(($(answers_for_100_stats "$MNT") - 350)) ]; }

test_start() {
	store_up 3 2
	MOUNT_OPTIONS=cache=fsync second_mount
	MOUNT_OPTIONS=cache=fsync MNT2=$MNT3 second_mount
}
test_a_walk_needs_no_getattr() { # a default mount gets four for this path
	mkdir -p "$MNT/a/b/c"
	until_true 20 saves_requests
}
test_changes_of_a_default_mount() { race "$MNT" "$MNT2"; }
test_changes_under_claims_of_another_mount() { race "$MNT3" "$MNT2"; }
test_own_changes() { race "$MNT2" "$MNT2"; }
test_changes_right_after_a_release() {
	mkdir "$MNT"/released{1..30}
	perl -e 'my ($holder, $other) = @ARGV;
		for my $name (map "released$_", 1 .. 30) {
			chdir "$holder/$name" or die;
			chmod $_, "." or die for 0700 .. 0707;
			stat ".";
			chmod 0750, "$other/$name" or die;
			((stat ".")[2] & 0777) == 0750 or die "$name has a stale mode";
		}' "$MNT2" "$MNT"
	[ "$(mount_figure "$MNT2" claims_wanted)" -gt 0 ]
}
run_tests
