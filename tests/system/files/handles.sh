#!/bin/bash
# File handles open their own file or none: after the kernel has forgotten it, and on a new mount.
# shellcheck source=tests/system/lib/share_lib.sh
. "$(dirname "$0")/../lib/share_lib.sh"

take() { "$PROG/byhandle" take "$2" >"$T/$1.handle"; } # take NAME PATH
by() { "$PROG/byhandle" "$1" "$MNT2" "${@:3}" <"$T/$2.handle"; } # by VERB NAME COMMAND...
holds_text() { gives "$2" by read "$1" cat; }
lies_at() { gives "$2" by read "$1" readlink /proc/self/fd/0; }
is_stale() { exits 1 'Stale file handle' by read "$1" stat -L /proc/self/fd/0; }
forget() { forget_all "$MNT2"; }

test_start() {
	store_up 1 2
	ask volume create top # its inode numbers do not fit into the node ids of views
}

in_all_trees() { # in_all_trees NAME OPTIONS ROOT: ROOT is the same directory on the other mount
	local live=$MNT2/$1 old=$MNT2/.paxfs/snapshots/$1/$1 view again
	mount_anew "$2"
	mkdir -p "$live/a/b"
	echo old | tee "$live/gone" >"$live/a/b/f"
	ask snapshot create "$1"
	take file "$live/a/b/f"
	take dir "$live/a/b"
	take gone "$live/gone"
	take old_file "$old/a/b/f"
	take old_dir "$old/a/b"
	rm "$live/gone"
	forget
	by write file echo new
	gives new cat "$3/$1/a/b/f"
	echo newer >"$3/$1/a/b/f"
	holds_text file newer
	mv "$3/$1/a" "$3/$1/moved"

	view=$(ask txn begin --mount "$MNT2")
	echo private >"$view/$1/moved/b/f"
	take view_file "$view/$1/moved/b/f"
	take view_dir "$view/$1/moved/b"
	forget
	holds_text view_file private
	lies_at view_dir "$view/$1/moved/b"
	ask txn abort "$view"

	for again in forget mount_anew; do
		$again "$2"
		holds_text old_file old
		lies_at old_dir "$old/a/b"
		holds_text file newer
		lies_at dir "$live/moved/b"
		is_stale gone
		view=$(ask txn begin --mount "$MNT2")
		is_stale view_file 4<"$view/$1/moved/b/f"
		ask txn abort "$view"
	done
	gives '' find "$MNT2" -maxdepth 1 -name .paxfs
	ask snapshot rm "$1"
	ask snapshot create "$1"
	forget
	is_stale old_file 4<"$old/moved/b/f"
}
in_mode() {
	in_all_trees "$1" "cache=$1" "$MNT"
	in_all_trees "sub-$1" "cache=$1,subdir=top" "$MNT/top"
}
test_strict() { in_mode strict; }
test_cache_close() { in_mode close; }
test_cache_fsync() { in_mode fsync; }

test_a_listing_goes_on_in_another_open() {
	mount_anew cache=fsync
	mkdir "$MNT2/many"
	touch "$MNT2"/many/{1..100}
	take many "$MNT2/many"
	by drain many
	rmdir "$MNT2/many"
}

test_mounts_of_other_trees_refuse_them() {
	local name options
	mkdir -p "$MNT/top/d"
	echo one >"$MNT/top/d/f"
	ask snapshot create one
	echo two >"$MNT/top/d/f"
	ask snapshot create two
	take live "$MNT/top/d/f"
	take top "$MNT/top"
	take control "$MNT/.paxfs"
	mount_anew snapshot=one
	take file "$MNT2/top/d/f"
	take dir "$MNT2/top/d"
	mount_anew snapshot=one
	holds_text file one
	lies_at dir "$MNT2/top/d"
	for options in snapshot=two subdir=top; do
		mount_anew $options
		for name in file dir live top control; do is_stale $name; done
	done
}

# The number of a file outside, with the generation of this mount.
forge() { # forge NAME PATH_ON_THE_OTHER_MOUNT
	take "$1" "$2"
	take own "$MNT2/own"
	dd if="$T/own.handle" of="$T/$1.handle" bs=4 skip=4 seek=4 count=1 conv=notrunc status=none
}
test_a_mount_in_a_volume_opens_nothing_outside() {
	ask volume create other
	mkdir -p "$MNT"/{plain,top/deep}
	echo outside | tee "$MNT"/{outside,other/outside,plain/own,top/own,top/deep/own}
	mount_anew subdir=plain
	forge outside "$MNT/outside"
	holds_text outside outside
	for options in subdir=top subdir=top/deep; do
		mount_anew $options
		for path in outside other/outside other plain; do
			forge outside "$MNT/$path"
			is_stale outside
		done
	done
	forge above "$MNT/top"
	is_stale above
}

# Each new store gives its first file the same number.
test_another_store_refuses_them() {
	local step
	for step in take is_stale; do
		unmount_quietly "$MNT2"
		ask fsck
		"$PAXFS" local down --data "$T/data"
		rm -rf "$T/data" "$PAXFS_KEY_DIR" "$PAXFS_CACHE_DIR"
		store_up 1 1
		touch "$MNT/first"
		mount_anew rw
		$step first "$MNT2/first"
	done
	take second "$MNT2/first"
	cmp -n 16 "$T/first.handle" "$T/second.handle"
}
run_tests
