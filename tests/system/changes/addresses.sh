#!/bin/bash
# Servers as containers have them: fixed names, and a new address at each start.
# shellcheck source=tests/system/lib/share_lib.sh
. "$(dirname "$0")/../lib/share_lib.sh"

# An address of 10.9.0.0/24 that no server has is silent, as that of a deleted pod.
private_network() {
	echo 'hosts: files' >"$T/nsswitch.conf"
	: >"$T/hosts"
	mount --bind "$T/nsswitch.conf" /etc/nsswitch.conf && mount --bind "$T/hosts" /etc/hosts &&
		ip link add void arp off up type veth peer name sink && ip link set sink up &&
		ip address add 10.9.0.200/24 dev void
}
export RESOLV_MULTI=on PAXFS_ENDPOINTS=store PAXFS_CACHE_DIR=''

name_all() { printf '10.9.0.%s store\n' "$@" >"$T/hosts"; } # name_all HOST...
start_at() {                                                # start_at HOST N [OPTION...]
	ip address replace "10.9.0.$1/32" dev lo
	serve "$2" --listen "10.9.0.$1" --join store "${@:3}"
}
move_all() { # move_all HOST HOST HOST
	ip address flush dev lo to 10.9.0.0/24 # first, so that no connection sees its end
	end n1 n2 n3
	for n in 1 2 3; do start_at "${!n}" $n; done
}
is_ready() { PAXFS_KEY_DIR=$T/none px nodes ready --data "$T/data/n$1"; }
all_ready() { for n in "$@"; do soon is_ready "$n"; done; }
with_key() { PAXFS_ENDPOINTS='' PAXFS_KEY_FILE=$T/key "$@"; }

test_start() {
	for n in 1 2 3; do start_at $n $n --id $n; done
	exits 1 'no member of a store' is_ready 1
	printf '10.9.0.%s\n' '1 n1' '2 n2' '3 n3' >"$T/hosts"
	echo 'fd00::3 n3' >>"$T/hosts"
	exits 0 '3 nodes' px create -e n1,n2,n3 --groups 2
	name_all 99 1 2 3
	px access grant mount pods --make-key "$T/key"
	name_all 1 2 3
	mkdir -p "$MNT"
	with_key px mount "$MNT" -o timeout=60 3>&-
	echo first >"$MNT/f"
	: >"$T/hosts"
	exits 0 '^first $' with_key px get f
	name_all 1 2 3
	all_ready 1 2 3
}
test_all_addresses_change_before_their_name() {
	"$PAXFS" watch f -t 0 >"$T/watched" 2>"$T/watch.log" 3>&- &
	remember watch $!
	until_true 30 test -s "$T/watched"
	move_all 4 5 6
	never is_ready 1
	: >"$T/hosts"
	never with_key px get f -t 1
	name_all 4 5 6
	echo second >"$MNT/f"
	until_true 60 awk 'END { exit NR < 2 }' "$T/watched"
	end watch
	all_ready 1 2 3
	gives second with_key px get f
}
test_servers_trade_addresses() {
	name_all 4 5 6
	move_all 5 6 4
	echo third >"$MNT/f"
	all_ready 1 2 3
}
test_an_empty_disk_takes_the_address_of_a_sound_server() {
	invite 4
	grep '@10\.9\.0\..*,store:7400$' "$T/token.4"
	end n3
	name_all 4
	"$PAXFS" node --listen 10.9.0.4 --join store --token-file "$T/token.4" --data "$T/data/n4" \
		</dev/null >"$T/data/n4.log" 2>&1 3>&- &
	remember n4 $!
	until_true 60 grep 'no name of --join leads to another node' "$T/data/n4.log"
	name_all 4 5 6 7
	until_true 60 grep 'joined the cluster as node 4' "$T/data/n4.log"
	start_at 7 3
	soon holds nodes 'all(.nodes[]; .up and .state != "dead")'
	all_ready 1 2 3 4
	echo fourth >"$MNT/f"
}
get() { PAXFS_KEY_FILE=$T/secret setpriv --reuid 1000 --regid 1000 --clear-groups "$T/paxfs" get f; }
test_a_secret_of_root_with_comments() {
	{ printf '# for the pods\n\n' && sed 's/$/ # a remark/' "$T/key"; } | sed 's/$/\r/' >"$T/secret"
	chown 0:1000 "$T/secret"
	install -m 755 "$PAXFS" "$T/paxfs"
	chmod o+x "$T"
	for mode in 444 460; do
		chmod $mode "$T/secret"
		exits 1 'others may use' get
	done
	chmod 440 "$T/secret"
	gives "$(cat "$MNT/f")" get
	printf '#%020000d\n' 0 >>"$T/secret"
	exits 1 'too long' get
	chown 1001 "$T/secret"
	exits 1 'others may use' get
}
test_readiness_by_id() {
	soon exits 0 '"ready": *true' px nodes ready 1 -o json
	exits 1 'node 9 is not ready: the store has no such node' px nodes ready 9
	exits 2 'id of one node' px nodes ready
	exits 2 'only with' px nodes --data "$T"
	umount "$MNT"
	end n2
	exits 1 'node 2 is not ready' px nodes ready 2
}
resolver_other_than() { grep -lx resolver "/proc/$(pid_of n1)"/task/*/comm | grep -vxF "$1"; }
test_a_hanging_resolver_holds_up_no_node() {
	mkfifo "$T/silent"
	mount --bind "$T/silent" /etc/hosts
	until_true 30 resolver_other_than "$(resolver_other_than none)"
	soon is_ready 1
	kill "$(pid_of n1)"
	until_true 30 gone "$(pid_of n1)"
	umount -l /etc/hosts
}
private_network || exit 1
run_tests
