#!/bin/bash
# -o subdir, with commands in a container that sees no other mount of the store and is not told its address.
# shellcheck source=tests/system/lib/share_lib.sh
. "$(dirname "$0")/../lib/share_lib.sh"

BOX=$T/box
contained() {
	# shellcheck disable=SC2016 # expanded by the other shell
	env -u PAXFS_ENDPOINTS unshare -mpf --mount-proc sh -ec 'mount --bind "$1" "$3"; umount -l "$1" "$2"
		cd "$3"; shift 3; exec "$@"' sh "$MNT2" "$MNT" "$BOX" "$@" </dev/null
}
inside() { contained "$PAXFS" "$@"; }
powerless() { contained setpriv --bounding-set -all "$PAXFS" "$@"; }

test_start() {
	chmod 755 "$T"
	mkdir "$BOX"
	store_up 1 2
	mkdir "$MNT/teams" "$MNT/d"
	echo outside >"$MNT/d/f"
	ask snapshot create early
}

transactions() { # transactions DIR: the directory on the other mount
	local view
	gives 'M d/f;A n' inside txn --dry-run -- sh -c 'echo x >d/f; touch n'
	inside txn -- sh -ec "cp .paxfs/snapshots/$NAME/d/f copy; mkdir sub; [ ! -e '$1/copy' ]"
	gives old cat "$1/copy"
	stat "$MNT2/sub"
	exits 1 'txn begin' powerless txn -- true
	view=$(powerless txn begin)
	contained rm -r "$view/copy" "$view/sub"
	[ -e "$1/copy" ]
	powerless txn commit "$view"
	[ ! -e "$MNT2/sub" ]
	gives d ls -A "$1"
}
restores() { # restores DIR
	gives "$NAME" contained ls .paxfs/snapshots
	echo new >"$MNT2/d/f"
	gives 'M d/f' inside snapshot diff "$NAME" --path .
	powerless snapshot restore "$NAME" d/f --to beside
	gives 'old;new' cat "$1/beside" "$1/d/f"
	rm -r "$MNT2/d"
	powerless snapshot restore "$NAME" "$BOX/d/f"
	gives old cat "$MNT2/d/f"
	powerless snapshot restore "$NAME" .
	exits 1 "does not have the mount's directory" inside snapshot restore early .
	[ ! -e "$MNT2/.paxfs/snapshots/early" ]
	gives d ls -A "$1"
	inside where -o json d/f | grep -E "\"ino\":$(stat -c %i "$1/d/f")\\>"
}
in_mode() {
	local dir=$MNT/teams/$1 moved="$MNT/moved $1"
	NAME=$1
	mkdir -p "$dir/d"
	echo old >"$dir/d/f"
	ask snapshot create "$1"
	mount_anew "subdir=/teams//$1/,cache=$1"
	gives "$(stat -c %i "$dir")" stat -c %i "$MNT2"
	transactions "$dir"
	restores "$dir"
	mv "$dir" "$moved"
	mkdir "$dir"
	transactions "$moved"
	restores "$moved"
	rmdir "$dir"
	gives outside cat "$MNT/d/f"
}
test_strict() { in_mode strict; }
test_cache_close() { in_mode close; }
test_cache_fsync() {
	in_mode fsync
	# shellcheck disable=SC2016 # perl expands it
	perl -e 'for $mode (0700 .. 0740) { stat $ARGV[0] for 1 .. 3; chmod $mode, $ARGV[1];
		((stat $ARGV[0])[2] & 0777) == $mode or die "the kernel kept an old mode" }' "$MNT2" "$MNT/moved fsync"
}

test_binds_and_snapshots_of_it() {
	mkdir -p "$MNT/teams/b/part"
	echo old >"$MNT/teams/b/part/f"
	ask snapshot create b
	mv "$MNT/teams/b" "$MNT/b"
	mount_anew subdir=b
	rm "$MNT2/part/f"
	exits 2 'one mount' ask snapshot restore b "$MNT2/part/f" --to "$MNT/f"
	exits 1 'lies in a snapshot' ask snapshot restore b "$MNT2/.paxfs/snapshots/b"
	ask snapshot restore b /d/f --to "$MNT2/from-key"
	# shellcheck disable=SC2016 # expanded by the other shell
	contained sh -ec 'mount --bind part "$PWD"; "$0" snapshot restore b "$PWD/f"' "$PAXFS"
	gives 'old;outside' cat "$MNT/b/part/f" "$MNT/b/from-key"
	mount_anew snapshot=b,subdir=teams/b
	gives part ls -A "$MNT2"
}

test_a_rename_or_removal_under_a_transaction() {
	local view
	mkdir "$MNT/brief"
	mount_anew subdir=brief
	view=$(ask txn begin --mount "$MNT2")
	touch "$view/f"
	mv "$MNT/brief" "$MNT/teams/brief"
	exits 75 conflict ask txn commit "$view"
	# The mount keeps a removed directory for a moment after it has looked it up.
	exits 75 conflict ask txn --mount "$MNT2" -- sh -ec "touch '$MNT2/f'; nsenter -t $$ -m rmdir '$MNT/teams/brief'
		timeout 60 sh -c 'while stat /proc/$$/root$MNT2/; do sleep 0.1; done'"
	mkdir "$MNT/teams/brief"
	exits 1 'Stale|No such' touch "$MNT2/f"
	exits 1 Stale ask snapshot restore early "$MNT2"
	umount "$MNT2"
}

test_a_former_parent_still_guards_its_snapshots() {
	local look=(setpriv --reuid 1001 --regid 1001 --clear-groups cat "$MNT2/.paxfs/snapshots/hr/secret")
	mkdir -p "$MNT/hr/pack"
	chmod 700 "$MNT/hr"
	echo pay >"$MNT/hr/pack/secret"
	ask snapshot create hr
	ask snapshot publish hr
	mount_anew subdir=hr/pack
	gives pay "${look[@]}"
	mv "$MNT/hr/pack" "$MNT/pack"
	mount_anew subdir=pack
	exits 1 'Permission denied' "${look[@]}"
	gives pay cat "${look[-1]}"
	mount_anew subdir=pack,export
	gives '' ls "$MNT2/.paxfs/snapshots"
}

test_a_volume() {
	mount_anew subdir=teams
	inside volume create v --quota 8M
	mount_anew subdir=teams/v
	df -m --output=size "$MNT2" | grep -x ' *8'
	inside txn -- sh -c 'df -m --output=size . >size'
	ask snapshot create volume
	rm "$MNT2/size"
	inside snapshot restore volume .
	grep -x ' *8' "$MNT/teams/v/size"
}

test_a_comma_in_the_path() {
	mkdir -p "$MNT/Smith, Ann,ro,/inner" "$T/sbin"
	exits 2 'a path with a comma needs quotes' mount_anew 'subdir=/Smith, Ann'
	mount_anew 'subdir="/Smith, Ann,ro,",noatime'
	gives inner ls "$MNT2"
	umount "$MNT2"
	ln -s "$PAXFS" "$T/sbin/mount.paxfs"
	printf '%s %s paxfs subdir="/Smith,\\040Ann,ro,",nofail\n' "$(store_endpoints)" "$MNT2" >"$T/fstab"
	mount --bind "$T/sbin" /sbin
	mount --fstab "$T/fstab" "$MNT2" 3>&- || true
	umount /sbin
	rmdir "$MNT2/inner"
}

test_bad_paths() {
	ln -s d "$MNT/link"
	exits 1 'subdir: /d/none: no such directory' mount_anew subdir=/d/none/x
	exits 1 'd/f: not a directory' mount_anew subdir=d/f
	exits 1 'link: a symbolic link' mount_anew subdir=link
	exits 2 'needs a path' mount_anew subdir=
	mount_anew subdir=/
	gives outside cat "$MNT2/d/f"
}

test_fsck_is_clean() { ask fsck; }
run_tests
