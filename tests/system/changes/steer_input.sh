#!/bin/bash
# Wrong wishes of operators: each gets a line that says what is wrong and what to do.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"

test_usage() {
	exits 2 'give the id of one node' px nodes drain
	exits 2 'give the id of one node' px nodes forget 1,2
	exits 2 'unexpected argument "remove"' px nodes remove 1
	exits 2 'works only with' px nodes --wait
	exits 2 'give a group and a node' px groups lead 1 x
	for ids in 1,2 1,1,2 1,2,3,4,5,6,7 0 ''; do exits 2 '1, 3 or 5 different' px groups members 1 "$ids"; done
	exits 2 'must be 1, 3 or 5' px balance --replicas 2
	exits 2 'only one of' px balance --on --off
	exits 2 'either --check or --finish' px upgrade --check --finish
	exits 2 'must be a list of node ids' px upgrade --finish --without 1,x
	for option in label dead-after move-rate scrub-interval scrub-rate; do exits 2 "--$option" px node "--$option" x; done
	exits 1 'there is no local store' px local grow --data "$T/none"
}
test_a_node_may_lead_right_after_its_start() {
	found 3 1
	for _ in 1 2; do
		node_kill 3
		soon exits 1 'node 3 does not answer' px nodes resume 3 # the controller has missed it
		serve 3
		px groups lead 1 3
		px groups lead 1 1
	done
	clear_away
}
test_unknown_ids_and_the_last_member() {
	found 1 1
	for verb in drain replace resume forget; do exits 1 'no node 9: .paxfs nodes' px nodes $verb 9; done
	exits 1 'no group 7: the groups are 0 to 1' px groups lead 7 1
	exits 1 'no node 9' px groups members 1 9
	exits 1 'only copy.*add a node first' px nodes drain 1
	exits 1 'still holds replicas.*drain 1' px nodes forget 1
}
test_joins() {
	endpoints
	exits 1 'cannot join.*give --token-file' px node --join "$EP" --data "$T/stranger"
	for n in 1 2; do invite $n; done
	exits 1 'cannot join.*without --id' px node --id 1 --token-file "$T/token.1" --data "$T/twin"
	"$PAXFS" node --token-file "$T/token.2" --data "$T/data/n2" --move-rate 64K >"$T/data/n2.log" 2>&1 3>&- &
	remember n2 $!
	soon holds nodes '.nodes[1] | .state == "joined" and (.why | test("add a node"))'
	soon exits 1 'node 2 is no member of group 1' px groups lead 1 2
}
test_init_and_another_cluster() {
	EP=$(at 7)
	export PAXFS_ENDPOINTS=$EP
	for n in 7 8; do serve $n --id $n; done
	px init --endpoints "$EP" --groups 1
	exits 1 'exists already.*with --join' px init --endpoints "$EP,$(at 8)"
	px init --endpoints "$(at 8)" -o json | jq -e '.groups == 17'
	exits 1 'different clusters' px init --endpoints "$EP,$(at 8)"
	node_kill 8 TERM
	serve 8 --join "$EP"
	until_true 30 grep -q 'belongs to another cluster.*correct --join' "$T/data/n8.log"
	node_kill 8
	holds nodes '[.nodes[].id] == [7]'
	node_kill 7
}
test_two_operators() {
	endpoints
	head -c 8M /dev/urandom | px put large # two minutes, at the rate of node 2
	px groups members 0 1
	"$PAXFS" groups members 1 2 2>"$T/first" &
	job=$!
	until_true 30 grep -q 'group 1 moves to 2' "$T/first"
	kill $job
	wait $job || [ $? = 143 ]
	grep 'the store goes on' "$T/first"
	join 3
	px groups members 1 2 2>"$T/again" &
	job=$!
	until_true 30 grep -q 'group 1 moves to 2' "$T/again"
	exits 1 'moving already: wait for that, or undo it' px groups members 1 3
	exits 0 'pinned until' px groups members 1 1
	wait $job && die "the first operator saw success"
	grep 'the move was undone' "$T/again"
}
test_dead_ids() {
	endpoints
	node_kill 3
	soon exits 1 'start it first' px nodes resume 3
	exits 1 'node 3 does not answer.*nodes replace 3' px nodes drain 3
	exits 1 'node 3 does not answer' px groups members 1 3
	exits 0 'holds nothing' px nodes replace 3 --wait
	px nodes forget 3
	exits 1 'no node 3' px nodes resume 3
}
test_no_majority() {
	endpoints
	node_kill 1
	exits 1 '1 +silent.*0 of 1 copies' px nodes
	exits 3 'no majority' px balance --off -t 0.5
}
run_tests
