#!/bin/bash
# Scrubs find flipped bytes that nobody reads, and a copy that differs; the nodes heal while calls go on.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
CLEANUP=fault_cleanup

largest() { # largest N SUFFIX: of node N's engine
	find "$T/data/n$1/engine" -name "*.$2" -printf '%s %p\n' | sort -n | tail -n 1 | cut -d' ' -f2
}
flip() { # flip FILE PERCENT
	local at=$(($(stat -c %s "$1") * $2 / 100))
	dd if="$1" bs=1 skip=$at count=16 status=none | tr '\000-\377' '\001-\377\000' >"$T/flipped"
	dd if="$T/flipped" of="$1" bs=1 seek=$at conv=notrunc status=none
}
stop_all() { # stop_all SIGNAL
	local f
	for f in "$T"/pid.n*; do [ ! -e "$f" ] || kill "-$1" "$(cat "$f")"; done
	for f in "$T"/pid.n*; do [ ! -e "$f" ] || until_true 60 ended "$(cat "$f")"; done
	rm -f "$T"/pid.n*
}
ended() { ! grep -qs '^[0-9]* (.*) [^Z]' "/proc/$1/task"/*/stat; }
# Estimates of sizes read some data too. After a status, the next one is usually seconds away.
no_reader() { soon all_serving; }
restart() { # restart N [OPTION...]: until its groups serve. Its engine is flushed then
	stop_all TERM
	serve "$@"
	px scrub --status -t 60 || [ $? = 1 ]
}
scrubbed() { # scrubbed STATUS JQ_CONDITION
	local rc=0
	px scrub --wait -t 60 -o json >"$T/json" || rc=$?
	jq -en "input | $rc == $1 and ($2)" "$T/json" >/dev/null || die "scrub: status $rc: $(cat "$T/json")"
}
all_clean() { scrubbed 0 '.findings == [] and .checked_bytes > 2000000 and all(.groups[]; .last_complete)'; }
found_on() { echo "[.findings[] | [.node, .fault, .outcome]] | unique == [$1]"; }
calls_start() { # they touch no damaged data
	touch "$T/working"
	while [ -e "$T/working" ] && px put -t 60 beat "$RANDOM" && px get -t 60 beat; do
		pass_seconds 0.1
	done >"$T/calls" 2>&1 3>&- &
	remember calls $!
}
calls_stop() {
	kill -0 "$(pid_of calls)" || die "a call failed: $(tail -n 1 "$T/calls")"
	rm "$T/working"
	until_true 60 gone "$(pid_of calls)"
	rm "$T/pid.calls"
}
health_says() { px health --all | tr -s '\n ' ' ' | grep -q "$1"; }
data_is_whole() { px get large | cmp - "$T/large"; }

test_usage() {
	exits 2 'either --wait or --status' px scrub --wait --status
	exits 2 'unexpected argument "now"' px scrub now
}
test_a_sound_store() {
	found 3 1
	exits 0 'never.*no scrub has run yet' px scrub --status
	head -c 2M /dev/urandom >"$T/large"
	px put large -f "$T/large"
	exits 0 'the scrub has begun' px scrub
	all_clean
	px scrub --status -o json | jq -c .groups >"$T/before"
	stop_all TERM
	for n in 1 2 3; do serve $n; done
	soon all_serving
	px scrub --status -t 60 -o json | jq -c .groups | cmp - "$T/before"
	px access grant mount reader --make-key "$T/reader.key"
	PAXFS_KEY_FILE=$T/reader.key exits 1 'role mount, which may not' px scrub
}
test_flipped_bytes_on_two_nodes() {
	endpoints
	calls_start
	no_reader
	flip_data 2 "$T/large" 600000
	flip_data 3 "$T/large" 1500000
	scrubbed 0 'all(.findings[]; .fault == "unreadable" and .outcome == "repaired")'
	for n in 2 3; do # an estimate, or the repair of the other node, may meet the damage before the scrub
		jq -e "any(.findings[]; .node == $n)" "$T/json" ||
			grep 'this replica is damaged' "$T/data/n$n.log" | grep -v '(scrub'
	done
	for n in 2 3; do soon grep -q 'this replica is repaired' "$T/data/n$n.log"; done
	calls_stop
	all_clean
	data_is_whole
}
test_a_flipped_table_that_is_in_the_cache() {
	endpoints
	no_reader
	flip "$(largest 1 sst)" 5
	scrubbed 0 "$(found_on '[1, "unreadable", "repaired"]')"
	all_clean
}
test_a_copy_that_differs() {
	endpoints
	node_kill 2 TERM
	"$PROG/diverge" "$T/data/n2" 1
	serve 2
	soon all_serving
	calls_start
	scrubbed 1 "$(found_on '[2, "diverged", "unrepaired"]')"
	: >"$T/data/n2.log"
	soon px groups discard 1 2 --yes
	soon grep -q 'this replica is repaired' "$T/data/n2.log"
	soon holds health 'all(.findings[]; .trouble != "kept-copy")'
	calls_stop
	all_clean
	data_is_whole
}
test_one_node_finds_damage_by_itself() {
	stop_all KILL
	rm -rf "$T/data"
	head -c 2M /dev/urandom >"$T/large"
	found 1 1
	px put large -f "$T/large"
	restart 1 --scrub-interval 1s --metrics 127.0.0.1:7500
	flip_data 1 "$T/large" 1500000
	soon health_says 'scrub found the copy of group 1 on node 1 damaged'
	curl -s http://127.0.0.1:7500/metrics | grep -x 'paxfs_group_scrub_damaged{group="1"} 1'
	node_kill 1 TERM
	serve 1
	soon px put small value
	exits 1 'group 1: the copy on node 1 has damaged data on its disk: NOT repaired.*no other copy.*backup' \
		px scrub --wait -t 60
	px put small value
	exits 1 'damaged' px get large
	soon exits 1 'serves what it can read.*no sound copy is left' px health --all
}
test_unrepaired_files_are_named() {
	stop_all KILL
	rm -rf "$T/data"
	found 1 1
	for name in first sound last; do
		head -c 2M /dev/urandom >"$T/$name"
		px put "d/$name" -f "$T/$name"
	done
	restart 1
	flip_data 1 "$T/first" 100000
	for offset in 100000 1900000; do flip_data 1 "$T/last" $offset; done
	scrubbed 1 '.unreadable == {blocks_without_path: 0, partial: false,
		files: [{path: "d/first", blocks: 1}, {path: "d/last", blocks: 2}]}'
	exits 1 'no running node can read 2 blocks of d/last' px scrub --status
	for name in first last; do px del "d/$name"; done
	restart 1
	soon exits 0 'no damage found' px scrub --wait -t 60
	px get d/sound | cmp - "$T/sound"
}
run_tests
