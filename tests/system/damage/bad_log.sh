#!/bin/bash
# Damage to the log and the small files: a start or a scrub heals it, or the node names its replacement.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
# shellcheck source=tests/stores/nodes.sh
. "$STORES/nodes.sh"
CLEANUP=fault_cleanup

# shellcheck disable=SC2016 # Perl's variables
spoil() { # spoil N TEXT BITS: flips these bits wherever the log has TEXT
	perl -0777 -e '($text, $bits, @files) = @ARGV;
		for (@files) {
			open F, "+<", $_ or die;
			($at = index <F>, $text) < 0 and next;
			seek F, $at, 0; print F chr(ord($text) ^ $bits); close F; $found++
		} exit !$found' "$2" "$3" "$T/data/n$1"/log/*.wal
}
says() { grep -qE -- "$2" "$T/data/n$1.log" || die "node $1 does not say: $2"; }

test_a_bit_in_a_log_of_0_5_0() {
	unpack_nodes stopped-0.5.0
	spoil 1 APPLIED-LONG-AGO 1
	serve 1
	says 1 'wal is written anew'
	[ "$(px get kept)" = APPLIED-LONG-AGO ]
}
test_copies_that_0_5_0_has_outdated() {
	unpack_nodes returned-0.5.0
	mv "$T/data/n1/peers" "$T/peers"
	exits 1 'peers does not exist.*restore a backup' px node --data "$T/data/n1" --listen "$(at 1)"
	mv "$T/peers" "$T/data/n1/peers"
	serve 1
	node_kill 1 TERM
	truncate -s 20 "$T"/data/n1/{node,peers}
	serve 1
}
test_a_sound_node_is_not_replaced() {
	clear_away
	found 1 1
	node_kill 1 TERM
	touch "$T/data/n1/replace"
	serve 1
	[ ! -e "$T/data/n1/replace" ]
}
test_health_tells_of_damage_that_stays() {
	endpoints
	rm "$T/data/n1/cluster.copy"
	mkdir "$T/data/n1/cluster.copy.tmp"
	px scrub
	soon exits 1 'node 1 has damaged files' px health --all
}
test_the_only_copy_needs_a_backup() {
	clear_away
	found 1 1
	node_kill 1 TERM
	truncate -s 3 "$T"/data/n1/engine/{CURRENT,MANIFEST}*
	exits 1 'only copy of group 0: restore a backup' px node --data "$T/data/n1" --listen "$(at 1)"
}
test_a_start_heals() {
	clear_away
	found 3 1
	px put kept APPLIED-LONG-AGO
	px scrub --wait # all have applied it
	node_kill 2 TERM
	spoil 2 APPLIED-LONG-AGO 255
	rm "$T/data/n2/node"
	truncate -s 20 "$T"/data/n2/{roster,peers}
	serve 2
	says 2 'wal is written anew'
	soon exits 1 'disk of node 2 returns damaged data' px health
	soon exits 0 'no damage found' px scrub --wait
}
test_a_scrub_heals() {
	endpoints
	cp "$T/data/n3/key" "$T/key"
	rm "$T"/data/n3/{key,cluster,log/00000001.wal}
	exits 0 'node 3 has damage .*: 3 written anew, 0 still damaged' px scrub --wait
	px scrub --status -o json | jq -e '.files == [{node: 3, rewritten: 3, damaged: 0}]'
	cmp "$T/data/n3/key" "$T/key"
	node_kill 3
	: >"$T/data/n3.log"
	serve 3
	exits 1 0 grep -c damage "$T/data/n3.log"
}
test_a_follower_asks_for_a_damaged_entry() {
	endpoints
	node_kill 3
	px put first MISSED-BY-NODE-3
	px put second value
	for n in 1 2; do # only the disk has the entry afterwards
		node_kill $n TERM
		: >"$T/data/n$n.log"
		serve $n
		spoil $n MISSED-BY-NODE-3 255
		px put second again
	done
	serve 3
	soon grep 'wal is written anew' "$T"/data/n[12].log
	soon px scrub --wait
}
test_a_lost_key() {
	endpoints
	node_kill 2
	truncate -s 100 "$T/data/n2/key"
	exits 1 'does not hold its key' px node --data "$T/data/n2" --listen "$(at 2)"
	PATH=$(dirname "$PAXFS"):$PATH follow 'paxfs access grant node'
	serve 2
	soon px scrub --wait
	[ ! -e "$T/data/n2/token" ]
}
test_the_replacement() {
	endpoints
	node_kill 3
	rm -r "$T/data/n3/log"
	start=(px node --id 3 --data "$T/data/n3" --listen "$(at 3)")
	exits 1 'log is missing.*replace it' "${start[@]}"
	follow touch
	node_kill 2
	soon holds groups 'all(.groups[]; (.leader // 0) == 0)'
	exits 1 'the node is not replaced' "${start[@]}"
	[ -s "$T/data/n3/node" ]
	serve 2
	serve 3 --id 3
	soon all_on 1,2,4
	[ -s "$T/data/n3/replaced/engine/CURRENT" ]
	rm -r "$T/data/n3/replaced"
	node_kill 3
	serve 3 --id 3
	soon px scrub --wait
	[ "$(px get kept)" = APPLIED-LONG-AGO ]
}
test_a_replacement_that_0_6_0_has_begun() {
	unpack_nodes replacing-0.6.0
	for n in 1 2; do serve $n; done
	serve 3 --id 3
	soon all_on 1,2,4
	ls "$T"/data/n3/replaced/{node,cluster,key,engine/CURRENT}
	[ "$(px get key)" = value ]
}
run_tests
