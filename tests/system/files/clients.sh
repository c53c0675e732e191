#!/bin/bash
# More clients than a node has descriptors for, and a mount whose host names change.
# shellcheck source=tests/system/lib/share_lib.sh
. "$(dirname "$0")/../lib/share_lib.sh"

FULL='the node at 127.0.0.1:7401 has too many clients'

behind() { # behind NAME COMMAND...
	"${@:2}" </dev/null >"$T/$1.out" 2>&1 3>&- &
	remember "$1" $!
}
mount_behind() { # mount_behind NAME ENDPOINTS DIR
	mkdir -p "$3"
	behind "$1" "$PAXFS" mount "$2" "$3" -f -t 0 -o timeout=60
}
is_mounted() { until_true 60 grep " $1 fuse" /proc/mounts; }
begin() {
	clear_away
	rm -rf "$PAXFS_KEY_DIR"
	export PAXFS_ENDPOINTS=$1
}

# ---- descriptors ----

crowded() { # crowded init|create
	local i
	begin "$(at 1)"
	serve 1 --id 1
	px "$1" -e "$(at 1)" --groups 2
	prlimit --pid "$(pid_of n1)" --nofile=128:
	mount_behind first "$(at 1)" "$MNT"
	is_mounted "$MNT"
	echo 1 >"$MNT/f"
	for i in $(seq 20); do behind "watch$i" "$PAXFS" watch f -t 300; done
	soon exits 3 "$FULL" px get f -t 1
	soon exits 1 'node 1 has [0-9]+ connections, and refuses clients at 16' px health
	mkdir -p "$MNT2"
	soon exits 3 "$FULL" px mount "$(at 1)" "$MNT2" -t 1
	mount_behind second "$(at 1)" "$MNT2"
	until_true 30 grep "$FULL" "$T/second.out"

	# These clients stay connected after a refusal.
	# shellcheck disable=SC2016 # expanded by the other shell
	behind idlers bash -c 'for _ in {1..150}; do exec {fd}<>/dev/tcp/127.0.0.1/7401; done; echo ready; exec sleep 600'
	until_true 30 grep ready "$T/idlers.out"
	dd if=/dev/urandom of="$MNT/large" bs=1M count=4
	exits 0 "$MNT" px clients
	join 2
	px groups members 1 2
	soon holds groups '.groups[1] | .members == [2] and .move == "steady"'
	never grep -i 'too many open files' "$T/data/n1.log"
	never grep " $MNT2 fuse" /proc/mounts
}
end_watchers() { cat "$T"/pid.watch* | xargs kill -KILL; }
test_a_full_node_of_a_closed_store() {
	crowded create
	prlimit --pid "$(pid_of n1)" --nofile=1024:
	is_mounted "$MNT2"
	cmp "$MNT/large" "$MNT2/large"
	end_watchers
}
idlers_are_gone() { ! ss -Htnp state established | grep "pid=$(pid_of idlers),"; }
test_a_full_node_of_an_open_store() {
	crowded init
	until_true 30 idlers_are_gone # a new membership would give them the watchers' places
	end_watchers
	is_mounted "$MNT2"
	cmp "$MNT/large" "$MNT2/large"
}

# ---- host names: the resolver reads only the test's own /etc/hosts ----

private_resolver() {
	echo 'hosts: files' >"$T/nsswitch.conf"
	: >"$T/hosts"
	mount --bind "$T/nsswitch.conf" /etc/nsswitch.conf && mount --bind "$T/hosts" /etc/hosts
}
move_to() { # move_to ADDRESS NAME
	end n1
	serve 1 --listen "$1:7400"
	echo "$1 $2" >"$T/hosts"
}
test_a_mount_follows_its_host_names() {
	begin store
	echo '127.0.2.1 store' >"$T/hosts"
	serve 1 --id 1 --listen store
	px create -e store --groups 2
	echo '127.0.9.1 store' >"$T/hosts"
	PAXFS_CACHE_DIR='' mount_behind first store,later "$MNT"
	until_true 30 grep 'later.*going on without' "$T/first.out"
	echo '127.0.2.1 store' >"$T/hosts"
	is_mounted "$MNT"
	echo 1 >"$MNT/f"
	move_to 127.0.3.1 store
	echo 2 >>"$MNT/f"
	move_to 127.0.4.1 later
	echo 3 >>"$MNT/f"
	gives '1;2;3' px get f -e later
	grep 'store:7400 now resolves to 127.0.3.1:7400' "$T/first.out"
}
is_resolving() { grep -x resolver "/proc/$(server_of "$(pid_of first)")"/task/*/comm; }
test_a_hanging_resolver_holds_up_nothing() {
	begin store
	echo '127.0.2.1 store' >"$T/hosts"
	serve 1 --id 1 --listen store --bootstrap 2
	mount_behind first store "$MNT"
	is_mounted "$MNT"
	mkfifo "$T/silent"
	mount --bind "$T/silent" /etc/hosts
	end n1
	behind writer touch "$MNT/f"
	until_true 30 is_resolving
	serve 1 --listen 127.0.2.1:7400
	until_true 60 gone "$(pid_of writer)"
	stat "$MNT/f"
	umount "$MNT"
	until_true 30 gone "$(pid_of first)"
	umount -l /etc/hosts
}
private_resolver || exit 1
run_tests
