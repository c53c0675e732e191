#!/bin/bash
# With `-o cache=fsync` the kernel keeps attributes, and they are never stale. $MNT2 and $MNT3 have the option.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
MNT3=$T/mnt3
CLEANUP=leave
KEEPS=${KEEPS:-cache=fsync} # leased_attributes.sh has another option

leave() {
	unmount_quietly "$MNT3"
	cleanup
}
race() { # race CHANGER LOOKER
	mkdir "$MNT/${FUNCNAME[1]}"
	"$PROG/attrrace" 2 "$1/${FUNCNAME[1]}" "$2/${FUNCNAME[1]}"
}
# $MNT2 changes a directory so often, and looks at it before and after another mount's change. A wanted place is not
# claimed again soon, so each round has its own directory. Changed attributes get a timeout only after 130 ms.
touch_elsewhere() { # touch_elsewhere OWN_CHANGES OTHER_MOUNT
	mkdir "$MNT/${FUNCNAME[1]}"{1..30}
	perl -e 'my ($own, $other, $looker, $prefix) = @ARGV;
		for my $name (map "$prefix$_", 1 .. 30) {
			chdir "$looker/$name" or die;
			symlink "x", $_ or die for 1 .. $own;
			stat "." and select undef, undef, undef, 0.02 for 1 .. $own;
			stat "." for 1 .. 3;
			utime 1, 1, "$other/$name" or die;
			(stat ".")[9] == 1 or die "$name has a stale mtime";
		}' "$@" "$MNT2" "${FUNCNAME[1]}"
}
each_fsync_is_a_batch() { # each_fsync_is_a_batch PATH
	local before
	before=$(mount_figure "$MNT2" claim_batches)
	perl -MIO::Handle -e 'open my $f, "<", $ARGV[0] or die; chmod 0700 + $_, $f and $f->sync or die for 1 .. 50' "$1" &&
		[ "$(mount_figure "$MNT2" claim_batches)" -ge $((before + 48)) ]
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
	MOUNT_OPTIONS=$KEEPS second_mount
	MOUNT_OPTIONS=cache=fsync MNT2=$MNT3 second_mount
}
test_a_walk_needs_no_getattr() { # a default mount gets four for this path
	mkdir -p "$MNT/a/b/c"
	until_true 20 saves_requests
}
test_changes_of_a_default_mount() { race "$MNT" "$MNT2"; }
test_own_changes() { race "$MNT2" "$MNT2"; }
test_a_stalled_caller() {
	local i status stalls=0
	for i in {1..30}; do
		mkdir -m 755 "$MNT/stall$i"
		status=0
		"$PROG/attrrace" stall {"$MNT","$MNT2"}/stall"$i" || status=$?
		case $status in
		0) [ $((++stalls)) -lt 2 ] || return 0 ;;
		3) echo "attempt $i: the caller ran too early" ;;
		*) return 1 ;;
		esac
	done
	die "no caller stayed stalled beyond another mount's change"
}
test_changes_right_after_a_release() {
	touch_elsewhere 8 "$MNT"
	[ "$(mount_figure "$MNT2" claims_wanted)" -gt 0 ]
}
test_changes_under_claims_of_another_mount() {
	touch_elsewhere 0 "$MNT3"
	[ "$(mount_figure "$MNT3" claims_wanted)" -gt 0 ]
}
test_a_mapping_right_after_a_release() { "$PROG/coherence" mapping_after_own_writes "$MNT2" "$MNT"; }
test_fsync_still_drains_after_one_in_a_view_or_snapshot() {
	local target
	mkdir "$MNT2/d"
	cd "$MNT2/d"
	touch f
	"$PAXFS" snapshot create -e "$(store_endpoints)" s
	"$PAXFS" txn -- sync . f
	sync "$MNT2"/.paxfs{,/snapshots/s/d,/snapshots/s/d/f}
	for target in . f; do until_true 30 each_fsync_is_a_batch $target; done
}
run_tests
