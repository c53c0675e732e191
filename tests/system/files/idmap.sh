#!/bin/bash
# Id-mapped mounts, in every caching mode and through the Kubernetes driver.
# shellcheck source=tests/system/lib/csi_lib.sh
. "$(dirname "$0")/../lib/csi_lib.sh"

kernel_maps_ids() {
	linux_is_at_least 6.12 && return
	skip "id-mapped FUSE mounts need Linux 6.12"
	return 1
}
in_each_mode() { # in_each_mode COMMAND: $DIR is a new sticky directory
	local mode
	kernel_maps_ids || return 0
	for mode in strict close fsync; do
		echo "mode $mode"
		mount_anew "idmap,cache=$mode"
		DIR=$1-$mode
		install -d -m 1777 "$MNT/$DIR"
		(cd "$MNT2/$DIR" && "$1")
	done
}
in_pod() { "$PROG/inpod" "$MNT2" env -C "$DIR" "$@"; }
in_pod_as() { in_pod setpriv --reuid "$1" --regid "$1" --groups 9 "${@:2}"; }
on_host_as() { setpriv --reuid "$1" --regid "$1" --clear-groups "${@:2}"; }

owners() {
	in_pod touch root
	in_pod_as 7 sh -ec 'umask 77; echo x >f; mkdir d e; ln -s f s; mkfifo p; ln f l; chgrp 9 f; mv e d'
	gives '0:0;7:9;7:7;7:7;7:7' env -C "$MNT/$DIR" stat -c %u:%g root f d s p
	exits 1 denied in_pod_as 8 cat f
	exits 1 'not permitted' in_pod_as 8 rm -f f
	in_pod_as 7 setfacl -m u:8:r f
	getfacl -n "$MNT/$DIR/f" | grep user:8:r
	gives x in_pod_as 8 cat f
	in_pod_as 7 mv p l
	in_pod rm -r root f d s l
}
setid_bits() {
	local change
	for change in 'echo x >>f' 'echo x 1<>f' ': >f' 'truncate -s 1 f' 'fallocate -l 9 f'; do
		install -m 6777 /dev/null f
		sh -c "$change"
		gives 6777 stat -c %a f
		in_pod sh -c "$change"
		gives 777 stat -c %a f
	done
	install -d -o 7 -g 9 -m 2770 member
	install -d -o 7 -g 100009 -m 2770 outsider
	in_pod_as 7 setfacl -m u:8:r member
	on_host_as 7 setfacl -m u:8:r outsider
	gives '2770;770' stat -c %a member outsider
}
races() {
	install -d -m 1777 more
	"$PROG/likedisk" names . "$MNT/$DIR"
	"$PROG/likedisk" namespaces more "$MNT/$DIR/more"
}
transactions() {
	local view
	view=$(in_pod_as 7 "$T/paxfs" txn begin)
	in_pod_as 7 touch "$view/$DIR/f"
	exits 2 denied in_pod_as 8 ls "$view"
	exits 1 . in_pod_as 8 "$T/paxfs" txn abort "$view"
	in_pod_as 7 "$T/paxfs" txn commit "$view"
	on_host_as 8 "$T/paxfs" txn -- touch g
	gives '7;8' stat -c %u f g
}
private_things() {
	local snapshot=$MNT2/.paxfs/snapshots/$DIR
	ask snapshot create "$DIR"
	ls "$snapshot"
	exits 2 denied in_pod ls "$snapshot"
	exits 2 denied on_host_as 7 ls "$snapshot"
	ask snapshot publish "$DIR"
	until_true 30 in_pod ls "$snapshot"
	getfattr -n system.paxfs.digest "$MNT2" >/dev/null
	exits 1 denied in_pod getfattr -n system.paxfs.digest "$MNT2"
}
upgrade() {
	"$PAXFS" mount --upgrade "$MNT2"
	owners
}

test_start() {
	store_up 1 2
	install "$PAXFS" "$T/paxfs"
}
test_it_is_an_option() {
	exits 1 'mount_setattr.*Invalid' "$PROG/inpod" "$MNT" true
	exits 2 'idmap hides the users' mount_anew idmap,export
}
test_owners() { in_each_mode owners; }
test_setid_bits() { in_each_mode setid_bits; }
test_races_for_names() { in_each_mode races; }
test_transactions() { in_each_mode transactions; }
test_private_snapshots_and_digest() { in_each_mode private_things; }
test_upgrade() { in_each_mode upgrade; }
test_a_volume_of_the_driver() {
	kernel_maps_ids || return 0
	ask volume create /a
	anchor_start
	# shellcheck disable=SC2119 # it needs no option
	driver_start
	FS_GROUP=9 publish a /a one idmap
	"$PROG/inpod" "$K/pods/one" setpriv --reuid 7 --regid 7 --groups 9 touch f
	gives 7:9 stat -c %u:%g "$MNT/a/f"
	unpublish /a one
	unstage a /a
}
run_tests
