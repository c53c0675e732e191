#!/bin/bash
# One store goes from 1 node to 3, 5 and 3, and then loses all its first nodes. Users work all the time, on
# mounts that knew only node 1. In the end all nodes move to other addresses.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"

here() { px local "$@" --data "$T/data"; }
kinds() { here status -o json | jq -r '[.[] | "\(.kind)\(.id // "")"] | join(" ")'; }
first() { cat "$T/first"; }

test_start() {
	DOOR=closed store_up 1 "$(sized 2 16)"
	holds upgrade ".level == $NEWEST_LEVEL"
	exits 0 'no newer level' px upgrade
	echo "$EP" >"$T/first"
	second_mount
	echo kept >"$MNT/kept"
	head -c 300K /dev/urandom | tee "$T/gone" >"$MNT/gone"
	px snapshot create first
	rm "$MNT/gone"
	users_start "$MNT2" "$MNT2"
	[ ! -e "$PAXFS_CACHE_DIR" ]
}
test_one_to_three() {
	exec 7>>"$MNT/kept"
	"$PAXFS" local grow --data "$T/data" 7>&- &
	grow=$!
	until_true 30 test -e "$T/data/n2.pid"
	kill -KILL $grow || wait $grow
	here grow 7>&-
	echo open >&7
	endpoints
	all_on 1,2,3
	[ "$(kinds)" = 'node+mount1 node2 node3' ]
}
test_three_to_five() {
	endpoints
	join 4 --label rack=a
	join 5 --label rack=b
	exits 0 'should have 5' px balance --replicas 5 --dry-run
	holds balance '.replicas == 3'
	px balance --replicas 5
	soon all_on 1,2,3,4,5
	holds nodes '[.nodes[].label] == ["", "", "", "rack=a", "rack=b"]'
}
test_five_to_three() {
	endpoints
	px balance --replicas 3
	retire 4
	retire 5
	all_on 1,2,3
}
test_local_commands_follow() {
	endpoints
	join 6
	retire 2
	exits 0 'node 2 has left the store' here up
	[ "$(kinds)" = 'node+mount1 node3' ]
	here down
	here up
	[ "$(kinds)" = 'node1 node3 mount' ]
	[ "$(xargs <"$MNT/kept")" = 'kept open' ]
}
test_none_of_the_first_is_left() {
	endpoints
	join 7
	retire 3
	join 8
	retire 1
	all_on 6,7,8
	load_goes_on 1 20
}
test_the_snapshot_has_moved_along() {
	endpoints
	[ "$(px get --at first kept)" = kept ]
	px get --at first gone | cmp - "$T/gone"
}
test_users_met_no_error() { users_stop "$MNT"; }
test_new_clients_remember_the_way() {
	export PAXFS_ENDPOINTS
	PAXFS_ENDPOINTS=$(first)
	[ "$(px get kept | xargs)" = 'kept open' ]
	umount "$MNT2"
	EP=$(first) second_mount
	cmp "$MNT/kept" "$MNT2/kept"
	umount "$MNT2"
	[ -z "$(find "$PAXFS_CACHE_DIR" -perm /077)" ]
	PAXFS_CACHE_DIR='' exits 3 'no node answers' px nodes
	cp -a "$PAXFS_CACHE_DIR" "$T/other"
	PAXFS_CACHE_DIR=$T/other
	px nodes
	chmod g+w "$T/other"
	exits 3 'no node answers' px nodes
	chmod g-w "$T/other"
	sed -i '2s/^......../00000000/' "$T"/other/* # another cluster has these addresses now
	exits 3 'no node answers' px get -t 0.5 kept
}
test_older_commands_see_the_change() {
	endpoints
	exits 0 'was there already: 3 nodes' px init --endpoints "$(first),$(at 6)"
	exits 0 'leader node [678], replicas [678],[678],[678]' px where kept
	soon exits 0 ' [0-9]+:[0-9]{1,3}\.[678] ' px status
	ratio=$((100 * $(df --output=size "$T" | tail -n 1) / $(df --output=size "$MNT" | tail -n 1)))
	((ratio >= 299 && ratio <= 301))
}
test_all_move_to_new_addresses() {
	for n in 6 7 8; do node_kill $n TERM; done
	for n in 6 7 8; do serve $n --listen "$(at 1$n)" --join "$(at 16),$(at 17),$(at 18)"; done
	EP=$(at 18)
	export PAXFS_ENDPOINTS=$EP
	soon holds nodes '[.nodes[] | select(.up) | .address[-2:]] == ["16", "17", "18"]'
	same_and_clean
	node_kill 6 TERM # one address that the old mount knows is enough
	serve 6
	timeout 60 mkdir "$MNT/found"
}
run_tests
