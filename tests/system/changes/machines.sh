#!/bin/bash
# Several nodes on one machine: the copies of a group lie apart, or `health` says that they do not.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"

apart() { holds groups 'all(.groups[]; [.members[] % 3] | unique | length == 3)'; }

test_addresses() { # node N is on the machine N % 3
	at() { echo "127.0.0.$((11 + $1 % 3)):$((7400 + $1))"; }
	found 6 4
	apart
	holds nodes '[.nodes[].machine] | .[0] == "127.0.0.12" and .[0] == .[3]'
	soon holds health '.status == "ok" and .notes == []'
	px groups members 1 1,2,4
	soon exits 1 'machine 127.0.0.12 holds most copies of group 1: .*paxfs balance --on' px health --all
	px balance --on
	soon apart
	soon holds health '.status == "ok" and .notes == []'
	clear_away
}
test_names() {
	found 3 1
	soon exits 0 '^OK: .*; note: the machine 127.0.0.1 holds most copies of groups 0, 1 $' px health
	join 4 --machine b
	join 5 --machine c
	holds nodes '[.nodes[].machine] == ["127.0.0.1", "127.0.0.1", "127.0.0.1", "b", "c"]'
	soon holds nodes 'all(.nodes[]; .disk_writable_bytes > 0)'
	soon holds groups 'all(.groups[]; .members[1:] == [4, 5])'
	soon holds health '.status == "ok" and .notes == []'
	exits 2 'one --machine' px node --machine 'two words'
	clear_away
}
test_a_server_with_two_nodes_fails() {
	local n
	for n in 1 2 3 4 5 6; do serve $n --id $n --machine "server$((n % 3))"; done
	for n in 1 2 3 4 5 6; do at $n; done | paste -sd, >"$T/data/endpoints"
	endpoints
	store_create --groups 6
	soon apart
	soon holds groups '[.groups[].leader] | unique == [1, 2, 3, 4, 5, 6]'
	for n in $(seq 12); do px put "dir$n/key" "$n"; done
	node_kill 1
	node_kill 4
	soon holds groups 'all(.groups[]; .leader | IN(2, 3, 5, 6))'
	for n in $(seq 12); do
		[ "$(px get "dir$n/key")" = "$n" ]
		px put "dir$n/key" again
	done
	clear_away
}
run_tests
