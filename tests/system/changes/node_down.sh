#!/bin/bash
# Commands while one of three nodes is down: a scrub's findings outlast the next one's start, and groups are added.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
CLEANUP=fault_cleanup

scrub_is() { { px scrub --status -o json || true; } | jq -en "input | $1"; } # scrub_is JQ_CONDITION
MISSED='any(.findings[]; .group == 1 and .node == 3 and .fault == "unchecked")'

test_start() {
	found 3 1
	head -c 16M /dev/urandom >"$T/large"
	px put large -f "$T/large"
	node_kill 3 TERM
}
test_the_next_scrub_hides_no_finding() {
	local waiter rc=0
	endpoints
	"$PAXFS" scrub --wait -t 600 -o json >"$T/waited" 3>&- &
	waiter=$!
	remember waiter $waiter
	soon scrub_is 'all(.groups[]; .state != "never")'
	kill -STOP $waiter
	soon scrub_is "(.running | not) and $MISSED"
	serve 3 --scrub-rate 64K # the next scrub takes minutes
	soon all_serving
	px scrub
	exits 1 'group 1: the copy on node 3 was not checked \(last scrub\)' px scrub --status
	scrub_is ".running and $MISSED and all(.findings[]; .last_scrub)"
	scrub_is '.groups[1].state == "running"'
	kill -CONT $waiter
	until_true 60 test -s "$T/waited"
	wait $waiter || rc=$?
	rm "$T/pid.waiter"
	jq -e "$rc == 1 and $MISSED and .checked_bytes > 16000000" "$T/waited"
}
test_a_group_is_added() {
	endpoints
	[ ! -e "$T/pid.n3" ] || node_kill 3
	pass_seconds 4
	exits 0 'added group 2' px groups add
	serve 3
	soon all_serving
	soon px groups lead 2 3 # the controller polls a silent node only once a second
	exits 0 'group 2 has the leader 3' px groups lead 2 3
}
run_tests
