#!/bin/bash
# The balancer spreads the load of one group's directories, rests, and merges cold shards. It runs with the
# product's own thresholds and takes five minutes, so `make test-full` leaves it out.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"

GROUP_COUNT=${SPREAD_GROUPS:-8}
DIRS=32
WRITERS=16

px() { "$PAXFS" "$@" --endpoints "$(store_endpoints)"; }
map() { px shards -o json | jq -cn '[input.shards[] | [.shard, .group, .move != null]]'; }
loads() { px groups -o json | jq -cn '[input.groups[1:][].load]'; }
is_even() { loads | jq -en 'input | add > 0 and max <= 2 * add / length'; }
fewer_shards() { [ "$(map | jq length)" -lt "$1" ]; }
within() { # within SECONDS COMMAND...
	local end=$((SECONDS + $1))
	until "${@:2}" >/dev/null; do
		[ $SECONDS -lt $end ] || die "not after $1 s: ${*:2}: loads $(loads): $(px balance -n)"
		pass_seconds 2
	done
}

write_to() { # write_to DIR...: until the file `busy` goes
	local dir n=0
	while [ -e "$T/busy" ]; do
		for dir in "$@"; do echo $((n += 1)) >>"$dir/f"; done
	done
	cat "${@/%//f}" | sort -n | cmp - <(seq $n)
}

test_start() {
	local i=0 found=0
	store_up 3 "$GROUP_COUNT"
	while [ $found -lt $DIRS ]; do
		mkdir "$MNT/d$((i += 1))"
		[ "$(group_of "$MNT/d$i")" = 1 ] || continue
		mv "$MNT/d$i" "$MNT/hot$i"
		found=$((found + 1))
	done
}

test_one_caller_moves_nothing() {
	local before
	before=$(map)
	touch "$T/busy"
	write_to "$MNT"/hot* &
	job=$!
	pass_seconds 45
	note "one caller: loads $(loads)"
	rm "$T/busy"
	wait $job
	[ "$(map)" = "$before" ] || die "shards have moved: $(px shards)"
	rm "$MNT"/hot*/f
}

stays_for() { # stays_for SECONDS
	local before
	before=$(map)
	pass_seconds "$1"
	[ "$(map)" = "$before" ]
}

test_load_spreads_and_rests() {
	local dirs=("$MNT"/hot*) each=$((DIRS / WRITERS)) begin=$SECONDS pids=() i
	touch "$T/busy"
	trap 'rm -f "$T/busy"' EXIT
	for i in $(seq 0 $((WRITERS - 1))); do
		write_to "${dirs[@]:i*each:each}" &
		pids+=($!)
	done
	pass_seconds 10
	if is_even; then die "the load is even from the start: $(loads)"; fi
	note "at first: loads $(loads)"
	within 110 is_even
	note "even after $((SECONDS - begin)) s: loads $(loads)"
	within 90 stays_for 40 # a group that has just got a shard may pass a part on after 15 s
	is_even || die "uneven at rest: loads $(loads): $(px balance -n)"
	note "at rest after $((SECONDS - begin - 40)) s: loads $(loads), $(map | jq length) shards"
	rm "$T/busy"
	for i in "${pids[@]}"; do wait "$i"; done
}

test_cold_neighbours_merge() {
	local count begin=$SECONDS
	count=$(map | jq length)
	within 180 fewer_shards "$count"
	note "of $count shards, the first two merge after $((SECONDS - begin)) s"
	px fsck
}

run_tests
