#!/bin/bash
# The users of one machine and a local store: its owner, another user, and one who takes a stopped node's port.
# shellcheck source=tests/system/lib/access_lib.sh
. "$(dirname "$0")/../lib/access_lib.sh"

owner=$(id -u daemon) # sudo's caller must have a name
other=4002
third=4003
chmod 755 "$T"
install "$PAXFS" "$T/paxfs"
PAXFS=$T/paxfs
for uid in "$owner" $other $third; do install -d -o "$uid" "$T/$uid"; done
mkdir "$T/run" "$MNT2"
ln -s ../data "$T/run/data"
cd "$T" || exit 1

become() { # become UID COMMAND...
	PAXFS_KEY_DIR=$T/$1/keys PAXFS_CACHE_DIR=$T/$1/cache exec setpriv --reuid "$1" --regid "$1" --clear-groups "${@:2}"
}
as() { (become "$@"); }
user() { as "$1" timeout 60 "$PAXFS" "${@:2}"; }
sudo_px() { SUDO_UID=$owner SUDO_GID=$owner px "$@"; }
first() { store_endpoints | cut -d, -f1; }
squat() { # squat UID ADDRESS [OPTION...]: a store of that user's, until `end squatter`
	: >"$T/ready"
	rm -rf "$T/$1/n"
	become "$1" "$PAXFS" node --id 1 --bootstrap 1 --data "$T/$1/n" --listen "$2" --ready-fd 1 "${@:3}" >"$T/ready" 3>&- &
	remember squatter $!
	until_true 60 test -s "$T/ready"
	user "$1" put -e "$2" public forged
}

test_the_owner_may_everything() {
	sudo_px local up --data "$T/data" --mount "$MNT" --groups 1
	px local up --data "$T/data"
	holds access ".door == \"local\" and .owner == $owner"
	user "$owner" put public hello
	as "$owner" cat data/n1.log data/mount.log
	as "$owner" sh -c "umask 077; echo confidential >$MNT/private"
	user "$owner" fsck -e "$(store_endpoints)"
}
test_another_user_has_the_rights_of_files() {
	for command in status nodes groups 'local status'; do
		# shellcheck disable=SC2086 # one has two words
		user $other $command
	done
	[ "$(user $other get public)" = hello ]
	[ "$(as $other cat "$MNT/public")" = hello ]
	exits 1 denied user $other get private
	exits 1 denied user $other put public mine
	exits 8 'role user' user $other fsck
	exits 1 'use sudo' user $other access close --yes
	[ "$(as $other find data -type f -readable ! -name '*.pid' | sort | xargs)" = \
		'data/endpoints data/local.json data/targets.json' ]
}
test_only_a_keyring_in_use_must_be_private() {
	PAXFS_KEY_DIR=$T/config
	mkdir -m 775 config
	px get public
	cp keys/*.pin config
	exits 1 'mode 700' px get public
}
test_root_of_a_user_namespace_is_no_root() {
	as $other unshare -Ur true || { skip "this machine has no user namespaces" && return; }
	exits 1 denied as $other unshare -Ur "$PAXFS" get -e "$(store_endpoints)" private
}
test_a_forwarded_port_has_the_rights_of_who_forwards() {
	forward 127.0.0.1:7500 "$(first)" become $other
	exits 1 'use sudo' px clients -e 127.0.0.1:7500
	end forward
}
test_setuid_and_devices_work_in_the_mount_of_root() {
	install -m 4755 "$(command -v id)" "$MNT/id"
	[ "$(as $other "$MNT/id" -u)" = 0 ]
	mknod -m 666 "$MNT/zero" c 1 5
	as $other cmp -n 9 "$MNT/zero" /dev/zero
	rm "$MNT/id"
}
test_nobody_believes_a_squatter() {
	kill_node 1
	squat $other "$(first)"
	[ "$(user $third get -e "$(store_endpoints)" public)" = hello ] # root listens at the others
	exits 1 'does not run this store' px get -e "$(first)" public   # `up` has left a record
	echo more >"$MNT/more"
	kill_node 2
	kill_node 3
	exits 1 'does not run this store' user $third status # the directory tells
	never timeout -s KILL 2 mkdir "$MNT/lost"
	grep 'does not run this store' "$T/data/mount.log"
	[ "$(user $other ls -e "$(first)")" = public ]
	end squatter
	px local up --data "$T/data"
}
test_stores_of_other_users() {
	squat $other 127.0.0.1:7501
	[ "$(px get -e 127.0.0.1:7501 public)" = forged ]
	end squatter
	squat $other 127.0.0.1:7501 --store-owner $other
	exits 0 "trusting user $other" px mount 127.0.0.1:7501 "$MNT2" -o timeout=1,nolease
	end squatter
	squat $third 127.0.0.1:7501
	never cat "$MNT2/public"
	end squatter
	umount -cl "$MNT2"
}
test_a_pin_lets_no_squatter_in() {
	squat $other 127.0.0.1:7502
	user $other access close -e 127.0.0.1:7502 --yes
	PAXFS_KEY_DIR=$T/keys.pinned
	user $other access grant mount victim -e 127.0.0.1:7502 | px access use
	exits 1 'no node' px mount 127.0.0.1:7502 "$MNT2" -o "store_owner=$owner"
	px mount 127.0.0.1:7502 "$MNT2" -o store_owner=$other
	umount "$MNT2"
	end squatter
	rm -r "$T/$other/keys"
}
test_a_user_stops_a_store_that_proc_hides() {
	user $third local up --data $third/data --nodes 1 --groups 1
	remember hidden "$(cut -d' ' -f1 $third/data/n1.pid)"
	exits 0 'stopped 1' unshare -m sh -c "mount -t proc -o hidepid=2 proc /proc &&
		setpriv --reuid $third --regid $third --clear-groups $PAXFS local down --data $third/data"
	rm "$T/pid.hidden"
}
test_a_copy_by_root_belongs_to_root() {
	cp -r $third/data copy
	SUDO_UID='' px local up --data copy
	has=$(px access -e "$(cat copy/endpoints)" -o json | jq .owner)
	px local down --data copy
	[ "$has" = 0 ]
}
test_a_closed_local_store_grows_and_restarts() {
	exec 7>"$MNT/lock"
	flock 7
	exits 0 'mnt: goes on' user "$owner" access close --yes
	echo held >&7
	exec 7>&-
	forward 127.0.0.1:7500 "$(first)"
	exits 1 'store is closed' user $other get -e 127.0.0.1:7500 private
	end forward
	sudo_px local grow --data "$T/data" --nodes 4
	[ ! -e "$T/data/n4.token" ]
	sudo_px local down --data "$T/data"
	sudo_px local up --data "$T/data"
	holds status '.door == "closed" and (.nodes | length) == 4'
	[ "$(user "$owner" get private)" = confidential ]
	[ "$(user $other get public)" = hello ]
	[ "$(cat "$MNT/lock")" = held ]
}

run_tests
