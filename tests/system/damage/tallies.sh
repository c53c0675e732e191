#!/bin/bash
# Copies that have lost a record without any error: they replace and outvote no sound copy.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"
# shellcheck source=tests/stores/nodes.sh
. "$STORES/nodes.sh"
CLEANUP=fault_cleanup

lose() { # lose HOW NODE...: their copies of group 1 lose the same key; all logs begin anew
	local n
	endpoints
	soon is_sound
	for n in 1 2 3; do : >"$T/data/n$n.log"; done
	for n in "${@:2}"; do
		node_kill "$n" TERM
		"$PROG/diverge" "$T/data/n$n" 1 "$1"
		serve "$n"
	done
}
is_sound() { all_serving && tallies_are_confirmed; }
logs() { grep -q "group=1: .*$2" "$T/data/n$1.log"; } # logs NODE PATTERN
never_logs() { ! logs "$@"; }
nothing_is_lost() {
	soon is_sound
	soon exits 0 'no damage found' px scrub --wait -t 60
	[ "$(px get key)" = value ]
}

test_usage() {
	exits 2 'either --recount or --status' px scrub --recount --status
	exits 2 'needs --recount' px scrub --yes
}
test_a_new_store_counts_by_itself() {
	found 3 1
	px put key value
	soon tallies_are_confirmed
	exits 0 '6 of 6 copies are counted, 6 confirmed.*no scrub has run yet' px scrub --status
	exits 0 '6 of 6 copies counted; no tally has changed' px scrub --recount
	px access grant mount reader --make-key "$T/reader.key"
	PAXFS_KEY_FILE=$T/reader.key exits 1 'role mount, which may not' px scrub --recount
}
test_the_first_count_of_a_short_copy_is_not_trusted() {
	lose old 2
	exits 1 'node 2 differs from the majority: NOT repaired' px scrub --wait -t 60
	soon px groups discard 1 2 --yes
	soon logs 2 'this replica is repaired'
	nothing_is_lost
}
test_two_short_copies_do_not_outvote_the_third() {
	lose short 1 2
	soon all_serving
	px scrub
	for n in 1 2; do soon logs $n 'this replica is repaired'; done
	never_logs 3 'this replica is damaged'
	nothing_is_lost
}
test_wrong_tallies_keep_no_sound_copy_in_dispute() {
	lose short 1 2
	soon all_serving
	soon px groups lead 1 3 # a short leader would refuse the put
	px put key value # two tallies now count this key twice
	px scrub
	for n in 1 2; do soon logs $n 'this replica is repaired'; done
	never_logs 3 'this replica is damaged'
	nothing_is_lost
}
test_a_recount_prefers_a_sound_copy() {
	lose short 1 2
	soon all_serving
	exits 0 'differed from its tally: repaired.*no tally has changed' px scrub --recount
	nothing_is_lost
}
test_the_recount_of_the_manual() {
	lose short 1 2 3
	soon all_serving
	type_page recover/damaged-data 'Count the records again'
}
test_only_a_recount_accepts_a_loss() {
	lose short 1 2 3
	soon all_serving
	px balance --off
	join 4
	exits 1 'the move was undone' px groups members 1 1,2,4
	for n in 1 2 3; do soon logs $n 'serves what it can read'; done
	for n in 1 2 3 4; do never_logs $n 'installed\|readable again'; done
	px scrub --recount -o json | jq -e '[.findings[].result] | index("changed")'
	soon is_sound
	soon px groups members 1 1,2,4
	exits 1 '' px get key
}
test_a_newborn_group_counts_by_itself() {
	endpoints
	px groups add
	soon exits 0 '9 of 9 copies are counted, 9 confirmed' px scrub --status
}
test_a_recount_wants_all_nodes() {
	endpoints
	px fsck --repair || [ $? = 1 ] # the cases above have lost records
	node_kill 2
	soon px put meanwhile value
	exits 1 'node 2 does not answer.*--yes' px scrub --recount
	exits 1 'the copy on node 2 was not counted' px scrub --recount --yes
	[ "$(px get meanwhile)" = value ]
}
third_copy_is_kept() {
	exits 1 'node 3 differs from the majority: NOT repaired.*only +whole +one' px scrub --wait -t 60
	never_logs 3 'this replica is damaged'
	soon px groups lead 1 3
	[ "$(px get key)" = value ]
}
old_store_loses() { # old_store_loses NAME NODE...: their copies of group 1 lose the key; all nodes are stopped
	local n
	unpack_nodes "$1"
	for n in "${@:2}"; do "$PROG/diverge" "$T/data/n$n" 1 old; done
}
the_third_copy_mends_the_others() {
	px groups members 1 3
	soon px groups members 1 1,2,3
	for n in 1 2; do
		soon px groups lead 1 $n
		nothing_is_lost
	done
}
test_short_copies_of_0_4_0_replace_no_whole_one() {
	old_store_loses stopped-0.4.0 1 2
	for n in 1 2 3; do serve $n; done
	soon exits 1 '6 of 6 copies are counted, 5 confirmed' px scrub --status
	third_copy_is_kept
	the_third_copy_mends_the_others
}
# The old program has left the balancer on, and amid the move that drops the only whole copy.
test_a_drain_of_0_4_0_drops_no_whole_copy() {
	old_store_loses draining-0.4.0 1 2
	for n in 1 2 3 4; do serve $n; done
	soon holds groups '.groups[1].move == "steady"'
	holds groups '.groups[1].members == [1, 2, 3]'
	soon is_at_level_8
	soon exits 1 'node 3 differs from the majority' px scrub --status
	soon exits 124 'node 3 waits: copies of group 1 differ' timeout 5 "$PAXFS" nodes drain 3 --wait
	never_logs 3 'its replica on this node is deleted'
	px nodes resume 3
	third_copy_is_kept
}
test_the_check_of_the_release_notes() {
	old_store_loses stopped-0.4.0 1 2
	for n in 1 2 3; do serve $n --scrub-interval 0; done
	soon is_at_level_8
	cd "$T"
	type_page reference/release-notes 'Check your data' '[12]'
	grep ' 1 problems' "$T/said"
	px groups lead 1 3
	px groups members 1 3
	for n in 1 2; do soon logs $n 'its replica on this node is deleted'; done
	soon px groups members 1 1,2,3
	type_page reference/release-notes 'Check your data' 4
	px upgrade --finish
	nothing_is_lost
}
test_a_kept_copy_moves_only_when_its_node_is_given_up() {
	old_store_loses stopped-0.4.0 1 2
	for n in 1 2 3; do serve $n; done
	soon all_serving
	px balance --off
	third_copy_is_kept
	soon px groups lead 1 1
	join 4
	node_kill 3
	exits 1 'node 3' px scrub --wait -t 60
	exits 1 'node 3 differs' px groups members 1 1,2,4
	never_logs 4 installed
	px nodes replace 3
	soon holds groups '.groups[1].members == [1, 2, 4]'
}
test_a_new_scrub_does_not_hide_the_damage() {
	old_store_loses stopped-0.4.0 1 2
	for n in 1 2 3; do serve $n; done
	soon all_serving
	head -c 4M /dev/urandom | px put ballast
	third_copy_is_kept
	for n in 1 2 3; do node_kill $n TERM; done
	for n in 1 2 3; do serve $n --scrub-rate 64K; done
	soon all_serving
	px scrub
	exits 1 'node 3 differs.*NOT repaired .last scrub.*still +runs?; +1 +copy +is +still +damaged' px scrub --status
}
test_a_kept_short_copy_stays_after_its_count() {
	old_store_loses stopped-0.4.0 2
	for n in 1 2 3; do serve $n; done
	soon all_serving
	soon exits 1 '6 of 6 copies are counted, 5 confirmed' px scrub --status
	exits 1 'node 2 differs from the majority: NOT repaired' px scrub --wait -t 60
	px groups discard 1 2 --yes
	soon logs 2 'this replica is repaired'
	nothing_is_lost
}
run_tests
