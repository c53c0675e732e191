#!/bin/bash
# Flipped bytes in the files of engines: the nodes repair themselves while a client writes.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
CLEANUP=fault_cleanup

KEYS=3
NODE_OPTIONS=(--no-leases) # a leader stops sooner

flip() { # flip FILE: 16 bytes in its middle
	local at=$(($(stat -c %s "$1") / 2))
	dd if="$1" bs=1 skip="$at" count=16 status=none | tr '\0-\377' '\200-\377\0-\177' |
		dd of="$1" bs=1 seek="$at" conv=notrunc status=none
}
largest() { find "$T/data/n$1/engine" -name "$2" -printf '%s %p\n' | sort -n | tail -n 1 | cut -d' ' -f2; }
stop() { # stop N: its log begins anew
	node_kill "$1" TERM
	: >"$T/data/n$1.log"
}
says() { grep -qE -- "$2" "$T/data/n$1.log" || die "node $1 does not say: $2"; }
# shellcheck disable=SC2317 # called by soon
healed() { px nodes -o json | jq -e 'all(.nodes[]; .up)' && ! px nodes | grep damaged && px status; }
intact() {
	local i
	for i in $(seq $KEYS); do px get "f$i" | cmp - "$T/value"; done
}
settled() {
	soon healed
	"$PROG/replicasame" "$EP" 60
	intact
}
# shellcheck disable=SC2317 # called by soon
reads_all() { # reads_all N: a checksum reads every record, and is the only reader
	"$PROG/replicasame" "$EP" 1 || true
	says "$1" "$2"
}

test_start() {
	found 3 1
	px balance --off
	head -c 800K /dev/urandom >"$T/value"
	for i in $(seq $KEYS); do px put "f$i" -f "$T/value"; done
	faulty_mount
	mkdir "$MNT/acked" "$MNT/small"
	split -b 3000 <(head -c 90K "$T/value") "$MNT/small/" # these lie in tables
	writer_start "$MNT/acked" 60
}
test_damaged_file_data() {
	endpoints
	stop 3
	flip_data 3 "$T/value" 400000
	serve 3
	soon reads_all 3 'this replica is repaired: [1-9]'
	settled
	if grep 'repairing this replica from' "$T/data/n3.log"; then die "it has copied the group"; fi
}
# shellcheck disable=SC2317 # called by soon
compacts() { # compacts N: each flush adds a table
	head -c 2000 /dev/urandom >"$MNT/more"
	"$PROG/replicasame" "$EP" 5 flush || true
	says "$1" 'removed the old engine'
}
test_a_compaction_meets_damage() {
	endpoints
	stop 2
	flip "$(largest 2 '*.sst')"
	serve 2
	soon compacts 2
	says 2 'the engine has stopped'
	node_alive 2
	settled
	cat "$MNT"/small/* | cmp - <(head -c 90K "$T/value")
}
test_a_damaged_manifest() {
	endpoints
	stop 1
	flip "$(largest 1 'MANIFEST-*')"
	serve 1
	soon says 1 'removed the old engine'
	[ ! -e "$T/data/n1/engine.damaged" ]
	settled
}
test_nothing_was_lost() {
	endpoints
	writer_stop "$MNT/acked"
	note "the longest pause of the writer: $PAUSE_MS ms"
}
# Node 1 has the only sound copy of a block, and is away at first.
test_two_damaged_copies() {
	endpoints
	for n in 1 2 3; do kill "$(pid_of n$n)"; done
	for n in 1 2 3; do stop $n; done
	flip_data 2 "$T/value" 300000
	flip_data 3 "$T/value" 300000
	serve 2
	serve 3
	soon reads_all 2 'serves what it can read'
	soon says 3 'serves what it can read'
	soon px put while-damaged yes
	exits 1 'no running node has the lost data' px health --all
	if grep rescue "$T/said"; then die "a rescue is not needed"; fi
	stop 3
	serve 3
	exits 1 'has a damaged copy of group 1' px nodes
	serve 1
	settled
	[ "$(px get while-damaged)" = yes ]
}
# Node 1 has not noted its bad keys, and gets a disk without space for a second copy.
test_a_repair_waits_for_space() {
	endpoints
	head -c 8M /dev/urandom >"$T/large"
	px put large -f "$T/large"
	"$PROG/replicasame" "$EP" 60
	for n in 1 2 3; do kill "$(pid_of n$n)"; done
	for n in 1 2 3; do stop $n; done
	mv "$T/data/n1" "$T/data/moved"
	mkdir "$T/data/n1"
	mount -t tmpfs -o size=1g paxfs-test "$T/data/n1"
	cp -a --sparse=always "$T/data/moved/." "$T/data/n1" # free cells would give it that space
	flip_data 1 "$T/large" 4000000
	serve 1
	soon reads_all 1 'serves what it can read'
	stop 1
	rm "$T/data/n1/bad-keys"
	serve 1
	soon says 1 'serves what it can read'
	shrink_disk 1
	for n in 2 3; do serve $n; done
	soon says 1 'too little free space'
	soon says 1 'serves what it can read'
	exits 1 'lacks free space to repair it' px nodes
	if grep 'repairing this replica' "$T/data/n1.log"; then die "it has begun all the same"; fi
}
test_a_rescue_keeps_the_last_copy() {
	endpoints
	for n in 2 3; do node_kill $n; done
	mount -o remount,size=1g "$T/data/n1"
	px rescue --dead 2,3 --yes
	soon intact
	exits 1 'has a damaged copy of group 1' px nodes
}
run_tests
