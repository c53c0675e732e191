#!/bin/bash
# Calls of which FUSE tells the mount only a part end as on a local disk, in every caching mode.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
MODES=(rw cache=close cache=fsync)
CLEANUP=leave

leave() {
	local point
	for point in "$T"/side-*; do unmount_quietly "$point"; done
	cleanup
}
in_each_mode() { # in_each_mode COMMAND...: it gets a new sticky directory, as two mounts show it
	local mode dir
	for mode in "${MODES[@]}"; do
		echo "mode $mode"
		dir=$(mktemp -d -p "$T/side-a-$mode")
		chmod 1777 "$dir"
		"$@" "$dir" "$T/side-b-$mode/${dir##*/}"
	done
}
keeps_setgid() (
	cd "$1"
	install -d -o 61001 -g 1500002000 -m 2770 dir
	install -o 61001 -g 1500002000 -m 2660 /dev/null file
	setpriv --reuid 61001 --regid 61001 --groups "$(seq -s, 1500000001 1500002000)" \
		sh -c 'setfacl -m u:61002:rx dir && echo x >>file'
	[ "$(stat -c %a dir file | xargs)" = "2770 2660" ]
)
chgrp_drops_setgid() (
	cd "$1"
	install -o 61001 -g 61002 -m 2660 /dev/null member
	install -o 61001 -g 61003 -m 2660 /dev/null outsider
	setpriv --reuid 61001 --regid 61001 --groups 61002 chgrp 61001 member outsider
	[ "$(stat -c %a member outsider | xargs)" = "2660 660" ]
)
writes_during_chmod() {
	install -m 4777 /dev/null "$1/file"
	perl -e 'open F, "+<", shift or die; $other = shift;
		$writer = fork or do { $) = $> = 61001; stat F and syswrite F, "x" or die "write: $!" for 1 .. 100; exit };
		chmod 04776 + ++$round % 2, $other or die until waitpid $writer, 1;
		exit !!$?' "$1/file" "$2/file"
}
removes_by_capability() (
	cd "$1"
	install -o 61002 /dev/null file
	setpriv --reuid 61001 --inh-caps +fowner --ambient-caps +fowner rm -f file
)
gains_nothing_by_namespace() (
	cd "$1"
	install -d -o 61001 -g 61002 -m 2770 dir
	setfattr -n trusted.name dir
	setpriv --reuid 61001 --regid 61001 --clear-groups \
		unshare -r sh -c 'setfacl -m u:0:rx dir && ! getfattr -m - dir 2>&1 | grep trusted'
	[ "$(stat -c %a dir)" = 770 ]
)
replaces_lower_files() {
	mkdir "$1"/{upper,work}
	mount -t overlay -o "lowerdir=$T/lower,upperdir=$1/upper,workdir=$1/work" layers "$T/side-0"
	env -C "$T/side-0/tmp" setpriv --reuid 61001 --regid 61001 --clear-groups \
		sh -c 'rm a b && echo x >a && mkdir -m 555 b'
	umount "$T/side-0"
}

test_start() {
	local mode side
	store_up 1 2
	for mode in "${MODES[@]}"; do
		for side in a b; do MOUNT_OPTIONS=$mode,data_cache=4M MNT2=$T/side-$side-$mode second_mount; done
	done
}
test_dirty_pages_are_no_holes() { in_each_mode "$PROG/likedisk" holes; }
test_dirty_pages_in_a_transaction() { "$PAXFS" txn --mount "$MNT" -- "$PROG/likedisk" holes "$MNT" "$MNT"; }
test_a_write_back_undoes_no_neighbour() { in_each_mode "$PROG/likedisk" neighbours; }
test_users_race_for_names() { in_each_mode "$PROG/likedisk" names; }
test_copies_have_dirty_pages() {
	in_each_mode "$PROG/likedisk" copies
	"$PAXFS" txn --mount "$MNT" -- "$PROG/likedisk" copies "$MNT" "$MNT"
}
test_user_namespaces_race_for_names() { in_each_mode "$PROG/likedisk" namespaces; }
test_a_user_namespace_gives_no_rights() { in_each_mode gains_nothing_by_namespace; }
test_a_former_owner_changes_no_mode() { in_each_mode "$PROG/likedisk" former_owner; }
test_a_chmod_fails_no_write() { in_each_mode writes_during_chmod; }
test_a_capability_passes_the_sticky_bit() { in_each_mode removes_by_capability; }
test_an_outsiders_chgrp() { in_each_mode chgrp_drops_setgid; }
test_many_groups() { in_each_mode keeps_setgid; }
test_a_user_of_overlayfs_replaces_whiteouts() {
	install -d -m 1777 "$T/lower/tmp" "$T/side-0"
	install -o 61001 /dev/null "$T/lower/tmp/a"
	install -o 61001 /dev/null "$T/lower/tmp/b"
	in_each_mode replaces_lower_files
}
run_tests
