#!/bin/bash
# Node 1 returns from an old copy while node 2, which knows better, is down. Node 2 keeps its history.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"
CLEANUP=fault_cleanup

stop() { for n; do node_kill "$n" TERM; done; }
is_forked() { holds health "[.findings[] | select(.trouble == \"forked-history\").node] | index($1)"; }
has_stopped() { [ "$(grep -c 'FORKED' "$T/data/n$1.log")" -ge 2 ]; }
discard_both() { for group in 0 1; do soon px groups discard $group 2 --yes; done; }
lose_writes() { # lose_writes COUNT [COMMAND...]: only node 2 has them afterwards, and all nodes are down
	clear_away
	found 3 1
	px balance --off
	px put first x
	stop 3 1
	cp -a --sparse=always "$T/data/n1" "$T/data/old"
	cp "$T/data/n2/peers" "$T/peers"
	serve 1
	for i in $(seq "$1"); do px put "acked$i" x; done
	"${@:2}"
	stop 2 1
	rm -r "$T/data/n1"
	mv "$T/data/old" "$T/data/n1"
}
forget_acks() { tee "$T"/data/n2/peers{,.copy} <"$T/peers" >/dev/null; } # as after a crash, so node 1 is not fenced
go_on() { serve 1 && serve 3 && px put later y; }

test_the_minority_stops_and_keeps_its_copy() {
	lose_writes 30
	forget_acks
	go_on
	serve 2
	soon has_stopped 2
	exits 2 'CRITICAL.*paxfs +groups +discard +1 +2' px health --all
	exits 1 'node 2' px scrub --wait -t 60
	exits 1 'another history' px rescue --dead none --dry-run
	px put more z
	stop 2
	is_forked 2
	serve 2
	is_forked 2
}
test_a_discarded_copy_takes_the_history_of_the_majority() {
	endpoints
	exits 1 'no kept copy' px groups discard 1 3 --yes
	type_page recover/two-histories 'Keep the history that went on'
	holds health 'all(.findings[]; .trouble != "forked-history")'
	stop 2
	serve 2
	soon px groups lead 1 2
	[ "$(px get more)" = z ]
	exits 1 acked1 px get acked1
}
test_without_a_majority_a_rescue_chooses_the_history() {
	lose_writes 10
	go_on
	serve 2
	soon has_stopped 2
	soon has_stopped 3
	is_forked 2
	exits 1 'paxfs rescue' px groups discard 1 2 --yes
	exits 1 'another history' px rescue --dead 1 --yes
	type_page recover/two-histories 'Keep the history of the node that was down' '' 's/^n(.)# systemctl stop.*/n\1# stop \1/'
	[ "$(px get acked10)" = x ]
	holds health 'all(.findings[]; .trouble != "forked-history")'
	px fsck --repair
}
test_a_replaced_member_keeps_its_copy() {
	lose_writes 30
	forget_acks
	go_on
	join 4
	px nodes replace 2
	soon all_on '1, 3, 4'
	serve 2
	soon has_stopped 2
	is_forked 2
	exits 1 '^0' grep -c 'is deleted' "$T/data/n2.log"
	discard_both
	for group in 0 1; do soon grep "group=$group: its replica on this node is deleted" "$T/data/n2.log"; done
	px nodes resume 2
	soon px groups members 1 1,2,3
	soon holds groups '.groups[1].members == [1, 2, 3]'
	soon px groups lead 1 2
	[ "$(px get later)" = y ]
}
move_the_root() { soon px groups add && soon px shards move 0000 2 --wait; }
test_a_rescue_mends_the_shard_map_of_the_other_history() {
	lose_writes 10 move_the_root
	forget_acks
	go_on
	serve 2
	soon has_stopped 2
	soon exits 1 'shard map.*paxfs rescue --dead 2' px groups discard 1 2 --yes
	stop 2
	px rescue --dead 2 --yes
	[ "$(px get first)$(px get later)" = xy ]
	px fsck
}
shrink_group_1() { soon px groups members 1 2 --yes && soon holds groups '.groups[1] | .members == [2] and .move == "steady"'; }
test_a_rescue_mends_the_members_of_the_other_history() {
	lose_writes 10 shrink_group_1
	forget_acks
	go_on
	serve 2
	soon is_forked 2
	stop 2
	px rescue --dead 2 --yes
	[ "$(px get first)$(px get later)" = xy ]
	px fsck
}

run_tests
