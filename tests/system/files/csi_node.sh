#!/bin/bash
# The node service of the Kubernetes driver against a closed store, without Kubernetes.
# shellcheck source=tests/system/lib/csi_lib.sh
. "$(dirname "$0")/../lib/csi_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"

twice() { "$@" && "$@"; }
mounts_are() { [ "$(grep -c " $K/" /proc/self/mounts)" = "$1" ] || die "not $1 mounts: $(grep " $K/" /proc/self/mounts)"; }
as_user() { setpriv --reuid 1000 --regid 1000 --groups "$@"; }
release() { # release NAME HANDLE POD...
	local pod
	for pod in "${@:3}"; do unpublish "$2" "$pod"; done
	unstage "$1" "$2"
}
replace_driver() {
	local old
	old=$(<"$T/csi-node.pid")
	driver_start "$@"
	kill "$old"
	until_true 30 gone "$old"
}
verdict() { grpc pluginregistration.Registration/NotifyRegistrationStatus "$1"; }
staged_server() { pgrep -nf -- "$K/staging/$1"; }

test_start() {
	DOOR=closed store_up 1 2
	ask volume create /a --quota 10M --inodes 100
	mkdir "$MNT/b"
	echo a >"$MNT/a/name"
	echo b >"$MNT/b/name"
	anchor_start
	driver_start
}

test_command_line() {
	local role option
	exits 0 'anchor.*node.*controller' "$CSI" --help
	exits 2 'must be anchor' "$CSI"
	exits 2 'has no option --prefix' "$CSI" node --prefix /a
	exits 2 'socket needs a value' "$CSI" node --socket
	exits 2 'needs --node-id' "$CSI" node -e "$(store_endpoints)"
	exits 1 'cannot listen' "$CSI" node -e "$(store_endpoints)" --paxfs "$PAXFS" --node-id n \
		--state-dir "$T/other" --socket "$T/no/socket"
	for role in anchor node controller; do
		for option in $("$CSI" $role --help | sed -n 's/^  -\(-[a-z-]*\).*/\1/p'); do
			grep -q "^\.It Fl.* $option " "$(dirname "$0")/../../../csi/paxfs-csi.8"
		done
	done
}

test_identity() {
	local version type
	read -r _ version < <("$PAXFS" --version)
	gives 600 stat -c %a "$SOCKET"
	twice gives "$(text 1 CSIPlugin && text 2 paxfs.csi && text 4 1.0.0)" \
		grpc pluginregistration.Registration/GetInfo '' -H "Host: $SOCKET"
	twice gives '' verdict "$(number 1 1)"
	twice gives "$(text 1 paxfs.csi && text 2 "$version")" grpc csi.v1.Identity/GetPluginInfo ''
	twice gives '' grpc csi.v1.Identity/GetPluginCapabilities ''
	twice gives '' grpc csi.v1.Identity/Probe ''
	twice gives "$(text 1 here)" node_call GetInfo
	twice gives "$(for type in 1 2 4 5 6; do nested 1 "$(nested 1 "$(number 1 $type)")"; done)" node_call GetCapabilities
}

socket_is_not() { [ "$(stat -c %i "$SOCKET")" != "$1" ]; }
test_a_refused_registration_is_repeated() {
	local inode
	touch "$T/registered"
	replace_driver --registered-file "$T/registered"
	[ ! -e "$T/registered" ]
	verdict "$(number 1 1)"
	[ -e "$T/registered" ]
	inode=$(stat -c %i "$SOCKET")
	verdict "$(text 2 'a reason')"
	grep 'refused the driver: a reason' "$T/data/csi-node.log"
	[ ! -e "$T/registered" ]
	until_true 60 socket_is_not "$inode"
	rm "$SOCKET"
	until_true 60 verdict "$(number 1 1)"
	[ -e "$T/registered" ]
}

agrees_with_df() {
	local f
	read -ra f < <(df -B1 --output=avail,size,used,iavail,itotal,iused "$K/pods/one" | tail -n 1)
	[ "${f[1]} ${f[4]}" = '10485760 100' ] && gives "$(
		nested 1 "$(number 1 "${f[0]}" && number 2 "${f[1]}" && number 3 "${f[2]}" && number 4 1)"
		nested 1 "$(number 1 "${f[3]}" && number 2 "${f[4]}" && number 3 "${f[5]}" && number 4 2)"
		nested 2 "$(text 2 'the volume is mounted')"
	)" volume_stats /a one
}
test_each_call_twice() {
	twice stage a /a
	twice publish a /a one
	exits 1 'update the driver' "$PAXFS" mount --upgrade "$K/staging/a"
	READ_ONLY=1 twice publish a /a two
	mounts_are 3
	grep " $K/pods/one fuse.paxfs.subdir rw,nosuid,nodev" /proc/self/mounts
	echo hello >"$K/pods/one/f"
	gives 'hello;hello' cat "$K/pods/two/f" "$MNT/a/f"
	exits 1 Read-only touch "$K/pods/two/f"
	twice until_true 20 agrees_with_df
	twice unpublish /a one
	twice unpublish /a two
	exits 5 'nothing is mounted' volume_stats /a one
	twice unstage a /a
	mounts_are 0
	gives '' ls "$K/pods"
}

test_malformed_calls() {
	local path=csi.v1.Node/NodeStageVolume bytes call
	exits 12 'unknown method' grpc csi.v1.Controller/CreateVolume ''
	for bytes in '' 0000 00ffffffff0a 00000000000000000000; do
		unhex "$bytes" | exits 13 'not one whole message' post $path
	done
	unhex 0100000000 | exits 12 compression post $path
	head -c 3M /dev/zero | exits 8 'too large' post $path
	for bytes in 0a05 0affffffff0f 2202127f 0801 ffffffffffffffffffffff; do
		exits 13 'cannot decode' grpc $path $bytes
	done
	for call in StageVolume PublishVolume UnpublishVolume UnstageVolume GetVolumeStats; do
		exits 3 'absolute path' node_call $call
	done
	exits 9 Filesystem node_call StageVolume "$(text 1 /a && text 3 "$K/staging/a" && nested 4 0a00)"
	FS_GROUP=wheel exits 3 fsGroup publish a /a one
	exits 99 . post $path --http1.1 </dev/null
	gives "$(text 1 here)" node_call GetInfo "$(number 900 7 && text 901 unknown)"
	mounts_are 0
}

test_text_stays_text() {
	# shellcheck disable=SC2016 # nothing may expand it
	local odd='/a",suid,subdir="/b $(id); é%' bad
	for bad in a -f /a/../b /a/. //a /a/ $'/a\nsuid' $'/a\xff'; do
		exits 3 'volume handle' stage a "$bad"
	done
	MORE=$(nested 1 2f610078) exits 3 'volume handle' stage a /a
	release a -f one
	for bad in subdir=/b SUBDIR=b suid dev keyfile=k noatime,suid 'noatime suid' $'slow=1\ndev' 'control_dir="' -f; do
		exits 3 'not allowed' stage a /a "$bad"
	done
	exits 3 'option cache' stage a /a cache=much
	ln -s b "$MNT/link"
	exits 5 'symbolic link' stage a /link
	mkdir -p "$MNT$odd"
	echo odd >"$MNT$odd/name"
	MORE=$(nested 8 "$(text 1 subdir && text 2 /b)") publish a "$odd" one
	gives odd cat "$K/pods/one/name"
	release a "$odd" one
	mounts_are 0
}

test_no_bare_directory() {
	exits 5 '/absent: no such directory' publish a /absent one
	[ ! -e "$K/pods/one" ]
	publish a /a one
	gives a cat "$K/pods/one/name"
	exits 9 'is mounted with' publish a /b two
	exits 9 'is mounted with' publish a /a two snapshot=s
	exits 6 'is mounted with' publish a /a one snapshot=s
	exits 6 'is mounted with' stage a /a snapshot=s
	exits 6 'different mount' publish b /b one
	READ_ONLY=1 exits 6 'different mount' publish a /a one
	umount -icfl "$K/staging/a"
	volume_stats /a one | grep "$(number 1 1 && text 2 "the volume's mount has failed: restart the pod")"
	until_true 30 publish a /a one
	gives a cat "$K/pods/one/name"
	release a /a one
	umount -ic "$K/staging/b"
	until_true 30 publish b /b two
	gives b cat "$K/pods/two/name"
	release b /b two
	mounts_are 0
}

test_status_codes() {
	local mode
	ACCESS_MODE=0 exits 3 'no access mode' stage a /a
	ACCESS_MODE=8 exits 9 'access mode 8' stage a /a
	exits 9 'no staging path' node_call PublishVolume "$(text 1 /a && text 4 "$K/pods/one" && capability 5)"
	exits 5 'no such directory' stage a /absent
	mkdir "$MNT/c"
	ACCESS_MODE=6 twice publish c /c one
	for mode in 1 2 6; do ACCESS_MODE=$mode exits 9 'allows one pod' publish c /c two; done
	unpublish /c one
	ACCESS_MODE=6 publish c /c two
	ACCESS_MODE=7 publish c /c one
	exits 5 'not of this volume' volume_stats absent one
	exits 5 'not of this volume' node_call GetVolumeStats "$(text 1 /c && text 2 "$MNT")"
	exits 5 some/path node_call GetVolumeStats "$(text 1 /c && text 2 some/path)"
	exits 5 'not of this volume' unpublish /a one
	unstage c /a
	mounts_are 3
	rmdir "$MNT/c"
	exits 5 'was deleted' publish c /c three
	release c /c one two
	mounts_are 0
}

test_calls_at_once() {
	local pids=() pid
	for _ in 1 2 3 4; do
		publish a / one &
		pids+=($!)
	done
	for pid in "${pids[@]}"; do wait "$pid"; done
	mounts_are 2
	gives b cat "$K/pods/one/b/name"
	release a / one
}

test_fs_group() {
	FS_GROUP=1999 READ_ONLY=1 publish b /b reader
	exits 1 Read-only touch "$K/pods/reader/f"
	gives '0 755' stat -c '%g %a' "$MNT/b"
	FS_GROUP=2000 publish b /b one
	FS_GROUP=2001 publish b /b two
	as_user 2000 touch "$K/pods/one/f"
	as_user 2001 touch "$K/pods/two/g"
	exits 1 denied as_user 2002 touch "$K/pods/two/h"
	gives '2000 2775;2000 644;0 644' stat -c '%g %a' "$MNT"/b{,/f,/name}
	release b /b reader one two
}

test_a_changed_fs_group() {
	local v=/pvc-0a1b2c3d-0000-4000-8000-000000000001
	local own=${v#/} # kubelet names the PersistentVolume in a pod's path
	mkdir "$MNT$v"
	FS_GROUP=2000 publish v $v one
	install -D -m 600 /dev/null "$MNT$v/d/e/f"
	install -m 600 /dev/null "$T/outside"
	ln -s "$T/outside" "$MNT$v/d/link"
	mkfifo "$MNT$v/fifo"
	FS_GROUP=2001 publish v $v "$own.shared"
	ACCESS_MODE=7 FS_GROUP=2002 publish v $v static
	as_user 2001 touch "$K/pods/one/shared"
	gives '2000 600' stat -c '%g %a' "$MNT$v/d/e/f"
	ACCESS_MODE=7 FS_GROUP=2003 publish v $v "$own"
	as_user 2003 touch "$K"/pods/one/{new,d/e/new,d/e/f}
	as_user 2000 touch "$K/pods/one/still"
	gives '2003 2775;2003 660;0 600' stat -c '%g %a' "$MNT$v"{,/d/e/f} "$T/outside"
	setfattr -n trusted.csi.group -v 0x07000000 "$MNT$v" # a change to group 7 was cut short
	chgrp -R 7 "$MNT$v/d/e"
	ACCESS_MODE=7 FS_GROUP=2003 publish v $v "$own.back"
	gives 2003 stat -c %g "$MNT$v/d/e/f"
	release v $v one static "$own"{,.shared,.back}
}

test_the_first_fs_group_gets_existing_files() {
	local v=/pvc-0a1b2c3d-0000-4000-8000-000000000002
	local own=${v#/}
	install -d -m 700 "$MNT$v"{,/d}
	install -d -m 700 -g 2000 "$MNT$v/copied"
	install -m 600 /dev/null "$MNT$v/d/f"
	install -m 600 -g 2000 /dev/null "$MNT$v/copied/f"
	ACCESS_MODE=7 FS_GROUP=2000 publish v $v "$own"
	as_user 2000 touch "$K/pods/$own"/{new,d/f,copied/f}
	gives '' getfacl -s "$MNT$v"
	chmod 600 "$MNT$v/d/f"
	ACCESS_MODE=7 FS_GROUP=2000 publish v $v "$own.again"
	gives 600 stat -c %a "$MNT$v/d/f"
	release v $v "$own"{,.again}
}

make_sub_path() { mkdir "$1" && chmod --reference "${1%/*}" "$1"; } # as kubelet does
test_each_fs_group_can_write_to_a_new_sub_path() {
	local group
	mkdir "$MNT/parts" "$MNT/inherits"
	for group in 2000 2001 2002; do FS_GROUP=$group publish parts /parts $group; done
	for group in 2000 2001 2002; do
		make_sub_path "$K/pods/$group/$group"
		as_user $group mkdir "$K/pods/$group/$group/d"
		as_user $group touch "$K/pods/$group/$group/d/f"
		gives '2755;644' stat -c %a "$MNT/parts/$group"/d{,/f}
	done
	exits 1 denied as_user 2003 touch "$K/pods/2000/2001/f"
	setfacl -k "$MNT/parts" # as 0.6.0 has left it
	FS_GROUP=2001 publish parts /parts again
	gives '' getfacl -sd "$MNT/parts"
	release parts /parts 2000 2001 2002 again
	setfacl -d -m g::rwx,o::- "$MNT/inherits" # an admin's choice
	for group in 2000 2001; do FS_GROUP=$group publish inherits /inherits $group; done
	as_user 2001 touch "$K/pods/2001/f"
	gives 660 stat -c %a "$MNT/inherits/f"
	release inherits /inherits 2000 2001
}

# shellcheck disable=SC2016 # expanded by the other shell
make_private() { as_user "$1" sh -c 'umask 077; mkdir "$1/d"; touch "$1/d/f" "$1/f"' - "$2"; } # make_private GROUP DIRECTORY
test_the_umask_counts_beside_a_second_fs_group() {
	local group
	mkdir "$MNT/masks" "$MNT"/chosen{,/plain}
	for group in 2000 2001 2002; do FS_GROUP=$group publish masks /masks $group; done
	make_sub_path "$K/pods/2001/sub"
	make_private 2001 "$K/pods/2001/sub"
	make_private 2002 "$K/pods/2002"
	gives '2700;600;600;2700;600;600' stat -c %a "$MNT"/masks{,/sub}/{d,d/f,f}
	exits 1 denied setpriv --reuid 65535 --regid 65535 --clear-groups cat "$K/pods/2000/sub/f"
	setpriv --reuid 65535 --regid 65535 --clear-groups ls "$K/pods/2000/sub" # the mark denies nothing
	release masks /masks 2000 2001 2002
	setfacl -d -m g:2001:rwx,m::rx "$MNT/chosen" # by an admin, or by the driver of 0.7.0
	for group in 2000 2001; do FS_GROUP=$group publish chosen /chosen $group; done
	make_private 2001 "$K/pods/2001"
	gives '2755;644' stat -c %a "$MNT"/chosen/d{,/f}
	install -d -o 1000 "$MNT/chosen/a b\\c"
	page_code connect/kubernetes 'Several groups in one volume' | sed "s|/srv/volume|$MNT/chosen|" | bash -eo pipefail
	make_private 2001 "$K/pods/2001/d"
	make_private 2001 "$K/pods/2001/a b\\c"
	gives '600;600' stat -c %a "$MNT"/chosen/{d/d/f,a*/f}
	gives '' getfacl -sd "$MNT/chosen/plain"
	release chosen /chosen 2000 2001
}

test_a_full_volume_keeps_no_pod_back() {
	ask volume create /full --quota 4K
	FS_GROUP=2000 publish full /full one
	until_true 60 exits 1 'quota exceeded' dd if=/dev/urandom of="$K/pods/one/f" bs=8K count=1 oflag=append conv=notrunc
	FS_GROUP=2001 publish full /full two
	release full /full one two
}

test_the_group_of_an_admin_stays() {
	install -d -m 2770 -g 50 "$MNT/team"
	ACCESS_MODE=7 FS_GROUP=2000 publish team /team one
	exits 1 denied as_user 2000 touch "$K/pods/one/f"
	release team /team one
}

test_ro_outlasts_a_remount() {
	FS_GROUP=2000 twice publish a /a one ro
	mount -i -o remount,bind,rw "$K/pods/one" # as runc 1.2 does for a pod without readOnly
	exits 1 Read-only touch "$K/pods/one/new"
	replace_driver
	gives a cat "$K/pods/one/name"
	release a /a one
}

pods_hear() { # pods_hear NAME POD...: of a new file that another mount writes
	local pod pids=() pid
	for pod in "${@:2}"; do
		: >"$T/$pod.err"
		inotifywait -t 30 -e close_write --format %f "$K/pods/$pod/conf/app" >"$T/$pod.out" 2>"$T/$pod.err" 3>&- &
		pids+=($!)
		until_true 30 grep 'Watches established' "$T/$pod.err"
	done
	echo text >"$MNT/watched/conf/app/$1"
	for pid in "${pids[@]}"; do wait "$pid"; done
	for pod in "${@:2}"; do gives "$1" cat "$T/$pod.out"; done
}
test_notify_reaches_pods() {
	local options
	mkdir -p "$MNT/watched/conf/app"
	for options in notify notify=/conf/app ro,notify; do
		publish watched /watched one $options
		READ_ONLY=1 publish watched /watched two $options
		exits 1 Read-only touch "$K/pods/two/f"
		pods_hear "new$RANDOM" one two
		release watched /watched one two
	done
	exits 3 notify stage watched /watched notify=/../b
	exits 3 'not allowed' stage watched /watched control_dir=a/b
	mounts_are 0
}

test_only_an_anchor_keeps_another_out() {
	local old
	old=$(<"$T/csi-anchor.pid")
	exits 1 'another anchor' "$CSI" anchor --state-dir "$T/csi"
	kill "$old"
	until_true 30 gone "$old"
	{ flock 8; csi_spawn anchor --ready-file "$T/anchored"; } 8<"$T/csi"
	until_true 30 test -e "$T/anchored"
}

test_a_snapshot() {
	ask snapshot create s
	touch "$MNT/a/later"
	FS_GROUP=2000 publish a /a one snapshot=s
	gives a cat "$K/pods/one/name"
	[ ! -e "$K/pods/one/later" ]
	release a /a one
}

is_locked() { grep -q "POSIX.*:$(stat -c %i "$T/csi/volumes.lock") " /proc/locks; }
test_a_frozen_mount() {
	local server waiter
	publish a /a one
	publish b /b other
	server=$(staged_server a)
	freeze "$server"
	DEADLINE=3 exits 4 "waiting for the volume's mount" volume_stats /a one
	unpublish /a one
	publish a /a two &
	waiter=$!
	until_true 10 is_locked
	DEADLINE=3 exits 4 'an earlier call' unpublish /a two
	DEADLINE=10 exits 5 'not of this volume' volume_stats /a other
	release b /b other
	kill -CONT "$server"
	wait $waiter
	release a /a two
}

has_written() { [ "$(wc -l <"$T/written")" -ge 200 ]; }
strand() { # freezes the store, and says whether the mount has changes; $T/written has those that returned
	local writer
	kill_node 1 CONT
	: >"$T/written"
	# shellcheck disable=SC2016 # for perl
	perl -e 'open F, ">", shift or die; $| = 1; print "$n\n" while syswrite F, ++$n . "\n"' "$K/pods/one/d/f" >>"$T/written" &
	writer=$!
	until_true 60 has_written
	kill_node 1 STOP
	kill -KILL $writer
	wait $writer
	px umount --wait -t 1 -o json | jq -e '.queued_bytes > 0'
}
test_unstaging_waits_for_the_queue() {
	publish b /b one cache=fsync noatime
	mkdir "$K/pods/one/d"
	until_true 60 strand
	unpublish /b one
	DEADLINE=6 twice exits 14 'still' unstage b /b
	kill_node 1 CONT
	unstage b /b
	cmp -n "$(stat -c %s "$T/written")" "$T/written" "$MNT/b/d/f"
}

test_an_exclusive_volume_changes_hands() {
	local server session
	publish a /a one exclusive
	publish a /a two exclusive
	exits 9 "in exclusive use by .*staging/a" stage rival /a exclusive
	server=$(staged_server a)
	session=$(ask clients -o json | jq '[.[] | select(.name | endswith("staging/a")).id] | max')
	kill -STOP "$server"
	ask clients --evict "$session"
	stage rival /a exclusive
	kill -CONT "$server"
	unstage rival /a
	publish a /a three exclusive
	exits 1 'Read-only' touch "$K/pods/one/name"
	unpublish /a one
	unpublish /a two
	until_true 30 gone "$server"
	touch "$K"/{pods/three,staging/a}/name
	release a /a three
	mounts_are 0
}

test_a_stopped_store() {
	publish a /a one
	kill_node 1
	DEADLINE=16 exits 14 'no node answers' publish b /b two
	DEADLINE=16 exits 14 'no node answers' publish a /a two
	[ ! -e "$K/pods/two" ]
	publish a /a one
	release a /a one
	mounts_are 0
	restart_nodes
}

test_a_wrong_key() {
	ask access grant mount former --make-key "$T/former.key"
	ask access revoke former
	replace_driver --key-file "$T/former.key"
	exits 14 'unknown or revoked' publish a /a one
	chmod 644 "$T/former.key"
	exits 14 'former.key' stage a /a
	rm "$T/former.key"
	exits 14 'former.key' stage a /a
	mounts_are 0
	replace_driver
	publish a /a one
	release a /a one
}

test_no_connection_has_crashed() { exits 1 '^0' grep -c 'died of signal' "$T/data/csi-node.log"; }

run_tests
