#!/bin/bash
# Commands that cannot do what the user wants say what would: remounts, a reader's transaction, an empty disk.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"

leaves() { # leaves WARNED MNT OPTIONS: with those that mount(8) takes from the mount table
	"$T/mount.fuse.paxfs" "$(store_endpoints)" "$2" -o "$(findmnt -no OPTIONS "$2"),remount,$3" 2>"$T/said"
	[ "$(sed 's/.*does not apply \(.*\): unmount .*/\1/' "$T/said" | xargs)" = "$1" ] || die "$3: $(<"$T/said")"
}
conflicts() { # conflicts SCRIPT
	local status=0
	"$PAXFS" txn -- sh -c "cat accounts/a; $1; echo more >>/proc/$$/root$MNT2/accounts/a; ls app" 2>"$T/said" || status=$?
	[ $status = 75 ]
}

test_start() {
	store_up 1 1
	ln -s "$PAXFS" "$T/mount.fuse.paxfs"
	mkdir -p "$MNT2"
	"$PAXFS" mount "$(store_endpoints)" "$MNT2" -o cache=close,timeout=120,sync
}
test_a_remount_warns_of_each_option_that_it_leaves() {
	leaves 'cache=strict noatime timeout=5 subdir=/a nospread async' "$MNT2" \
		cache=strict,noatime,timeout=5,noexec,subdir=/a,nospread,async
	findmnt -no OPTIONS "$MNT2" | grep noexec,relatime,sync
	leaves '' "$MNT2" exec,cache=close,timeout=2m,lease,_netdev
	leaves '' "$MNT2" cache=fsync,cache=close # as from fstab and the command line
}
test_a_remount_inside_a_node_warns_of_all() {
	leaves cache=fsync "$MNT" cache=fsync,_netdev
	leaves '' "$MNT" rw
}
test_a_conflict_leads_to_a_mode_without_one() {
	cd "$MNT"
	mkdir accounts app
	echo 1 >accounts/a
	conflicts 'echo 1 >sum'
	grep -e 'with --retry 3' "$T/said"
	conflicts true
	grep -e 'use --read-only' "$T/said"
	type_page use/transactions 'Read many files as of one moment' '' "s|/tmp/|$T/|"
	tar tf "$T/app.tar"
}
test_an_empty_disk_leads_to_the_manual() {
	mkdir "$T/empty"
	"$PAXFS" node --listen 127.0.0.1:0 --data "$T/empty" 2>"$T/said" && die 'it has started'
	grep docs/recover/dead-disk.md "$T/said"
}

run_tests
