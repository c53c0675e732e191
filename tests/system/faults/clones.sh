#!/bin/bash
# Clones of a node beside their original, and nodes that really move. Process 4 is the clone of node 1.
# shellcheck source=tests/system/lib/access_lib.sh
. "$(dirname "$0")/../lib/access_lib.sh"

copy_node_1() {
	endpoints
	rm -rf "$T"/data/n4{,.log}
	freeze "$(pid_of n1)"
	cp -a --sparse=always "$T/data/n1" "$T/data/n4"
	node_kill 1 CONT
}
make_old_copy() { # nodes 2 and 3 have both seen node 1 acknowledge more
	copy_node_1
	for leader in 2 3; do
		soon px groups lead 1 $leader
		px put "key$SRANDOM" x
		"$PROG/replicasame" "$EP" 60
	done
	soon px groups lead 0 3
}
restart() { node_kill "$1" TERM && : >"$T/data/n$1.log" && serve "$1"; }
logs() { until_true 60 grep -q "$2" "$T/data/n$1.log"; } # logs NODE PATTERN
is_recorded_at() { holds nodes ".nodes[0] | .address == \"$(at "$1")\" and .up and .state == \"active\""; }
shows_clone() { holds health "any(.findings[]; .trouble == \"clone\" and .node == 1 and (.text | contains(\"$1\")))"; }
shows_no_clone() { holds health '.status != "unknown" and all(.findings[]; .trouble != "clone")'; }
node_1_votes() { # also after new greetings of both peers
	for peer in 2 3; do
		node_kill $peer TERM
		px put -t 30 "key$SRANDOM" x
		serve $peer
		soon all_serving
	done
	[ ! -e "$T/data/n1/fenced" ]
}
end_clone() {
	end n4
	soon is_recorded_at 1
	soon shows_no_clone
}

test_start() { found 3 1; }
test_a_clone_is_shown_and_fenced() {
	make_old_copy
	serve 4
	soon shows_clone "$(at 4)"
	logs 4 'AMNESIA: an old copy'
	is_recorded_at 1
	[ ! -e "$T/data/n1/fenced" ]
}
test_a_restarted_peer_waits_for_the_frozen_original() {
	endpoints
	node_kill 2 TERM
	: >"$T/data/n2.log"
	freeze "$(pid_of n1)"
	serve 2
	logs 2 'refused the connection of node 1'
	pass_seconds 3
	node_kill 1 CONT
	logs 2 'stop the clone'
	never grep 'has moved' "$T/data/n2.log"
	node_1_votes
}
test_the_original_returns_from_a_long_freeze() {
	endpoints
	freeze "$(pid_of n1)"
	restart 2
	logs 2 "node 1 has moved from $(at 1) to $(at 4)"
	pass_seconds 2 # the clone is a peer for so long
	node_kill 1 CONT
	logs 2 "node 1 has moved from $(at 4) to $(at 1)"
	node_1_votes
}
test_the_original_restarts() {
	endpoints
	node_kill 1
	logs 3 "node 1 has moved from $(at 1) to $(at 4)"
	serve 1
	soon shows_clone "$(at 4)"
	node_1_votes
	end_clone
}
test_a_clone_that_names_the_originals_address() {
	make_old_copy
	serve 4 --advertise "$(at 1)"
	soon shows_clone ''
	logs 4 'AMNESIA: an old copy'
	restart 1
	node_1_votes
	end_clone
}
# This clone lacks nothing, so no fence keeps it from asking the controller to record its address.
test_a_clone_of_a_frozen_node_is_not_recorded() {
	endpoints
	soon px groups lead 0 3
	rm -rf "$T/data/n4"
	freeze "$(pid_of n1)"
	cp -a --sparse=always "$T/data/n1" "$T/data/n4"
	serve 4
	pass_seconds 12
	holds nodes ".nodes[0].address == \"$(at 1)\""
	node_kill 1 CONT
	soon shows_clone "$(at 4)"
	end_clone
}
test_an_old_copy_at_a_new_address_is_fenced() {
	make_old_copy
	node_kill 1
	serve 4
	logs 4 'AMNESIA: an old copy'
	end n4
	serve 1
	node_1_votes
}
test_a_node_moves() {
	endpoints
	node_kill 1
	serve 1 --listen "$(at 5)"
	soon is_recorded_at 5
	shows_no_clone
	node_1_votes
}
test_a_node_moves_from_an_address_that_stays_silent() {
	endpoints
	node_kill 1
	serve 5 --id 1
	freeze "$(pid_of n5)"
	serve 1
	soon is_recorded_at 1
	end n5
	node_1_votes
}
test_two_nodes_swap_their_addresses() {
	endpoints
	end n1 n2
	serve 1 --listen "$(at 2)"
	serve 2 --listen "$(at 1)"
	soon is_recorded_at 2
	soon all_serving
	shows_no_clone
	"$PROG/replicasame" "$EP" 60
}
run_tests
