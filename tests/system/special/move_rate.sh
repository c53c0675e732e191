#!/bin/bash
# What a move costs the calls to the same group: their p99 before and during it. It needs a quiet machine.
# RATES="32M 64M" measures these besides the default.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"

p99() { px bench -c 4 -r 50 -d 4 -o json | jq -c '[.writes.p99_ms, .reads.p99_ms]'; }
round() { # prints [[write, read], [write, read]]: before and during a move, which it then undoes
	local before job
	before=$(p99)
	px groups members 1 1,2,4 >&2 &
	job=$!
	soon copying
	echo "[$before, $(p99)]"
	copying
	px groups members 1 1,2,3 >&2
	wait $job || [ $? = 1 ]
}
measure() { # measure [RATE]: the medians of three rounds, in $T/p99
	serve 4 --token-file "$T/token.4" ${1:+--move-rate "$1"}
	soon px nodes resume 4
	for _ in 1 2 3; do round; done >"$T/rounds"
	node_kill 4 TERM
	jq -sc 'transpose | map(transpose | map(sort[1]))' "$T/rounds" >"$T/p99"
	note "rate ${1:-by default}: p99 of [writes,reads] in ms, before and during: $(cat "$T/p99")"
}

test_start() {
	found 3 1
	invite 4
	px balance --off
	head -c 64M /dev/urandom >"$T/random"
	for i in $(seq 8); do px put "$i" -f "$T/random" -t 120; done
	"$PROG/replicasame" "$EP" 60 flush
}
test_at_most_twice() {
	endpoints
	for rate in ${RATES:-} ''; do measure "$rate"; done
	jq -e 'transpose | all(.[1] <= 2 * .[0])' "$T/p99"
}
run_tests
