#!/bin/bash
# Nodes without batching, pipelining, stable leader and leases, as bench/paxos.sh runs them, are slow but right.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
# shellcheck source=tests/system/lib/fault_lib.sh
. "$(dirname "$0")/../lib/fault_lib.sh"

NODE_OPTIONS=(--no-batching --no-pipelining --no-stable-leader --no-leases)

# Entries and commands of group 1, and the frames that its leader has sent.
counts() {
	"$PAXFS" status -o json | jq -r '.nodes[] | .frames_out as $frames | .groups[] |
		select(.group == 1 and .serving) | "\(.commit) \(.commands) \($frames)"'
}
# shellcheck disable=SC2317 # called by until_true
has_run() { # has_run COMMANDS
	"$PAXFS" bench --clients 16 --duration 0.3 --keys 100
	[ "$(counts | cut -d' ' -f2)" -ge "$1" ]
}

test_each_command_has_an_entry_and_two_phases() {
	faulty_store 1 1
	until_true 60 has_run 300
	read -r entries commands frames < <(counts)
	note "$commands commands, $entries entries, $frames frames"
	[ "$entries" -ge "$commands" ]
	[ "$frames" -ge $((4 * commands)) ] # PREPARE and ACCEPT to two followers
}
test_histories_while_a_leader_is_killed() {
	endpoints
	load_start 1 1
	load_goes_on 1 200
	n=$(leader_of 1)
	node_kill "$n"
	load_goes_on 1 200
	node_start "$n"
	until_true 30 all_serving
	load_goes_on 1 200
	load_stop 1
	judge "textbook:"
	same_and_clean
}
run_tests
