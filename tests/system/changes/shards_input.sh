#!/bin/bash
# What operators see of shards: the commands, their refusals, other commands on an uneven map, and fsck.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"

NODE_OPTIONS=(--move-rate 64K --metrics 127.0.0.1:9401)

refuses() { # refuses PATTERN ARGUMENT...: in one line
	exits 1 "$1" px "${@:2}"
	[ "$(wc -l <"$T/said")" = 1 ]
}
metric() { curl -sf --noproxy '*' 127.0.0.1:9401/metrics | grep -E "^paxfs_$1\$"; }
place_of() { px where -o json "$1" | jq -r '"\(.shard_id) \(.group)"'; } # shard and group
slow_shard() { # sets SHARD and GROUP: its move takes a minute
	px put large small # so that it stays in the first shard
	head -c 4M /dev/urandom | px put large
	read -r SHARD GROUP < <(place_of large)
}

test_usage() {
	exits 2 'give the id of one shard' px shards split
	exits 2 'give the id of one shard' px shards split 12345
	exits 2 'four hex digits' px shards split 0 --at x
	exits 2 'give two shards' px shards merge 1000 1000
	exits 2 'give a shard and a group' px shards move 1000 x
	exits 2 '--at works only with' px shards move 1000 1 --at 5
	exits 2 '--wait works only with' px shards --wait
	exits 2 'unexpected argument "join"' px shards join 0 1
	exits 2 'number of new groups, 1 to 1023' px groups add 0
	exits 2 'give the id of one group' px groups drain
	exits 2 '--wait works only with' px groups resume 1 --wait
}
test_refusals() {
	found 1 1
	px balance --off
	refuses 'no shard 0001: .paxfs shards' shards split 1
	refuses 'no shard 8000' shards move 8000 1
	refuses 'no shard 0001' shards merge 0 1
	refuses '0000 and 4000 are not neighbours: the one after 0000 is 2000' shards merge 0 4000
	refuses 'choose one of 2001 to 3fff' shards split 2000 --at 4000
	refuses 'no group 2: .*paxfs groups add' shards move 0 2
	refuses 'no group 2' groups drain 2
	refuses 'group 0 keeps' groups drain 0
	refuses 'last one that takes shards: run .paxfs groups add' groups drain 1
	refuses 'at most 1023 data groups' groups add 1023
	exits 0 'split into 0000 and 0001' px shards split 0 --at 1
	refuses 'single place and cannot be split' shards split 0
	holds shards '[.shards[] | [.shard, .to]][:2] == [["0000", 1], ["0001", 8192]]'
}
test_two_operators_add_groups() { # each success is a group of its own
	local i jobs=() added=0
	endpoints
	for i in 1 2; do
		px groups add >"$T/add.$i" 2>&1 &
		jobs[i]=$!
	done
	for i in 1 2; do
		if wait "${jobs[i]}"; then added=$((added + 1)); else grep 'has just added group 2' "$T/add.$i"; fi
	done
	holds groups "(.groups | length) == 2 + $added and .groups[2].shards == 0"
	[ $added = 2 ] || px groups add
}
test_moves_by_hand() {
	endpoints
	exits 0 'shard 0000 is in group 2' px shards move 0 2 --wait
	px shards move 2000 3 --wait
	px shards move 4000 2 --wait
	exits 0 'shard 0000 has the places 0000-1fff' px shards merge 1 0 --wait
	metric 'shard_moves_ended_total\{outcome="done"\} 4'
	metric 'shards 4'
	px health
	px fsck
}
test_two_operators_move_a_shard() {
	local job other
	endpoints
	slow_shard
	other=$((GROUP % 3 + 1))
	px shards move "$SHARD" $other --wait 2>"$T/first" &
	job=$!
	until_true 30 grep -q "shard $SHARD moves to group $other: [0-9.]*[BKM] of [0-9.]*M" "$T/first"
	soon metric 'shard_move_bytes_total [0-9]{6,}'
	metric 'shard_moves 1'
	exits 0 "receives shard $SHARD" px groups
	refuses "is moving from group $GROUP to group $other: try again when" shards move "$SHARD" $((other % 3 + 1))
	refuses 'is moving' shards split "$SHARD"
	px fsck
	exits 0 "is in group $GROUP" px shards move "$SHARD" "$GROUP" --wait
	wait $job && die "the first operator saw success"
	grep "undone, and shard $SHARD stays in group $GROUP: .*or another operator" "$T/first"
	metric 'shard_moves_ended_total\{outcome="aborted"\} 1'
	px del large
}
test_other_commands_on_an_uneven_map() {
	endpoints
	px groups add 2
	px shards move 2000 5 --wait
	exits 0 'group 5 is empty' px groups drain 5 --wait
	exits 0 '5 +1 .* 0 drained' px groups
	refuses 'draining: .*paxfs groups resume 5' shards move 2000 5
	px groups resume 5
	px bench -d 1 -k 40 -T 4 &
	px shards split 6000 --at 6001
	px shards move 6000 4 --wait
	wait $!
	px fsck # bench has deleted all its keys, although the map has changed
	px top -n 1 -d 0.1 -o json | jq -e '.groups | length == 6'
	px bundle "$T/bundle.tgz"
	tar -xzOf "$T/bundle.tgz" --wildcards '*/shards.json' | jq -e '.shards[0].shard == "0000"'
}
test_fsck_finds_a_wrong_map() {
	endpoints
	slow_shard
	px shards move "$SHARD" 4
	"$PROG/damage" "$EP" map "$SHARD"
	exits 4 "places $SHARD-.... to group 4, but group $GROUP owns them" px fsck --repair
	grep "to group 4, which does not own them (group 4): not repaired" "$T/said"
	holds fsck '.problems == 2 and .found[0].kind == "shard-map"'
}
test_bench_with_more_groups_than_a_transaction_has() {
	node_kill 1
	serve 7 --id 7 --bootstrap 33
	px bench -e "$(at 7)" -d 0.1 -k 300 -r 50
}
run_tests
