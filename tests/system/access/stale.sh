#!/bin/bash
# `get --max-stale`: a follower answers, also when it is the last node. kv_stale_test checks the bound under faults.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"

address() { cut -d, -f"$1" <<<"$EP"; }
stale() { px get --max-stale 1h "$@"; }

put_apart() { # the name and the contents lie in different groups
	px del dir/whole || true
	px put dir/whole -f "$T/whole" && spans_groups 2 dir dir/whole
}
test_beside_leaders() {
	store_up 3 2
	head -c 1M /dev/urandom >"$T/whole"
	soon put_apart
	head -c 2M /dev/urandom | tee "$T/large" | px put dir/large
	px put dir/key value
	[ "$(px get --max-stale 1ms -o json dir/key)" = "$(px get -o json dir/key)" ]
	stale dir/large | cmp "$T/large"
	exits 1 'no such key' stale dir/none
	exits 1 'is a directory' stale dir
	exits 2 'max-stale.*soon' px get --max-stale soon dir/key
}
signal_others() { for node in 1 2 3; do [ "$node" = "$1" ] || kill_node "$node" "$2"; done; }
answers_alone() { # a follower needs some heartbeats for its first proof
	signal_others "$1" STOP
	[ "$(stale -t 5 -e "$(address "$1")" dir/key)" = value ] && stale -t 5 -e "$(address "$1")" dir/whole >/dev/null && return
	signal_others "$1" CONT
	return 1
}
test_a_follower_answers_alone() {
	local follower
	endpoints
	until_true 30 all_serving
	follower=$(seq 3 | grep -vx -m 1 -e "$(leader_of 1)" -e "$(leader_of 2)")
	soon answers_alone "$follower"
	signal_others "$follower" KILL
	stale dir/whole | cmp "$T/whole"
}
waits() { [ "$(timeout -s KILL 0.5 "$PAXFS" get "$@"; echo $?)" = 137 ]; }
test_all_else_needs_a_leader() {
	endpoints
	waits dir/key
	waits --max-stale 100ms dir/key
	waits --max-stale 1h dir/large
	waits --max-stale 1h dir/none
	restart_nodes # without a majority, the unmount would take long
}

run_tests
