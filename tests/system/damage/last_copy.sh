#!/bin/bash
# Each case follows advice to delete, replace or force, and then reads the data (docs/internals/advice.md).
# shellcheck source=tests/system/lib/access_lib.sh
. "$(dirname "$0")/../lib/access_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"
PATH=$(dirname "$PAXFS"):$PATH

begin() { # begin NODES
	clear_away
	found "$1" 1
	px put kept value
	"$PROG/replicasame" "$EP" 60
}
logs() { until_true 60 grep -q "$2" "$T/data/n$1.log"; } # logs NODE PATTERN
is_kept() { soon px get kept && [ "$(px get kept)" = value ]; }
is_sound() { soon exits 0 'no damage found' px scrub --wait -t 60 && is_kept; }
join_again() { # join_again N: with its files moved aside, under a new id
	node_kill "$1"
	mv "$T/data/n$1" "$T/data/aside$1"
	invite "$1.again"
	serve "$1" --token-file "$T/token.$1.again"
}
has_three_copies() { soon holds groups 'all(.groups[]; .copies == 3 and (.members | length) == 3 and .move == "steady")'; }

test_a_replaced_node_keeps_the_only_copy() {
	begin 3
	px balance --off
	join 4
	soon px groups members 1 3 --yes
	node_kill 3
	soon exits 1 'does not answer' px nodes resume 3 # the controller has noticed
	exits 1 'give it up with' px nodes drain 3
	follow 'paxfs nodes replace'
	soon holds groups '.groups[0] | .members == [1, 2, 4] and .move == "steady"'
	exits 1 'still holds replicas' px nodes forget 3
	exits 1 'bring back a node that has one' px rescue --dead 3 --yes
	serve 3
	is_sound
}
test_health_replaces_a_node_only_beside_a_majority() {
	begin 3
	px balance --off
	join 4
	for n in 2 3; do node_kill $n; done
	soon exits 2 'start the missing nodes' px health --all
	if grep replace "$T/said"; then die "it advises a replacement"; fi
	serve 2
	soon exits 1 'run +.paxfs +nodes +replace +3.' px health --all
	follow 'paxfs +nodes +replace'
	soon all_on '1, 2, 4'
	is_sound
}
test_nodes_that_a_rescue_gave_up_keep_the_lost_changes() {
	begin 3
	node_kill 1
	px put lost value
	for n in 2 3; do soon px groups lead 1 $n; done # both have it
	for n in 2 3; do node_kill $n; done
	serve 1
	exits 0 'move these aside before they boot' px rescue --dead 2,3 --yes
	exits 0 'is forgotten $' px nodes forget 3
	serve 2 # too early
	logs 2 'given this node up; move its files aside'
	for n in 2 3; do join_again $n; done
	has_three_copies
	is_sound
	exits 1 lost px get lost
	end n1 n2 n3
	rm -r "$T/data/n3" "$PAXFS_CACHE_DIR"
	mv "$T/data/aside3" "$T/data/n3"
	serve 3
	px rescue --dead 1,2 --yes
	[ "$(px get lost)" = value ]
}
test_a_drained_node_may_go() {
	begin 3
	join 4
	px nodes drain 3 --wait
	soon exits 0 'holds nothing any more' px nodes
	soon exits 0 'you may delete its directory' px nodes forget 3
	logs 3 'has forgotten node 3.*move the files of .* aside'
	join_again 3
	rm -r "$T/data/aside3"
	is_sound
}
test_a_node_that_a_rotation_left_out() {
	begin 3
	node_kill 3
	exits 1 'give it up with --without 3' px access rotate --yes
	exits 0 'left out: stop it, add an empty node' px access rotate --without 3 --yes
	cp "$T/said" "$T/advice"
	serve 3
	logs 3 'without it: stop it, or move the files of .* aside'
	node_kill 3
	invite 3.early
	mv "$T/data/n3/key" "$T/data/key3" # a node that has lost its key takes a token
	exits 1 'aside and join with a new one' px node --data "$T/data/n3" --listen "$(at 3)" --token-file "$T/token.3.early"
	mv "$T/data/key3" "$T/data/n3/key"
	serve 3
	join_again 3
	mv "$T/advice" "$T/said"
	soon follow 'paxfs nodes replace'
	has_three_copies
	is_sound
}
test_a_forced_revocation_deletes_nothing() {
	begin 3
	for n in 4 5; do join $n; done
	px balance --off
	soon px groups members 0 1,2,3
	soon px groups members 1 1,4,5
	soon px groups lead 1 1
	exits 1 'With --force, the store may stop until a rescue' px access revoke node4 node5
	px access revoke node4 node5 --force
	end n4 n5
	soon px rescue --dead 4,5 --yes
	is_kept
}
test_a_close_needs_all_nodes() {
	clear_away
	rm -f "$PAXFS_KEY_DIR"/*.pin
	for n in 1 2 3; do serve $n --id $n; done
	export PAXFS_ENDPOINTS
	PAXFS_ENDPOINTS=$(at 1),$(at 2),$(at 3)
	px init --endpoints "$PAXFS_ENDPOINTS" --groups 1
	px put kept value
	node_kill 3
	join 4
	exits 1 'closing needs all nodes' px access close --yes
	soon follow 'paxfs nodes replace' s/ID/3/
	soon follow 'paxfs nodes forget' s/ID/3/
	soon px access close --yes
	is_sound
}
test_the_page_replaces_a_node_that_cannot_start() {
	local page=(recover/damaged-data 'Replace a node that cannot start')
	begin 3
	node_kill 3
	rm -r "$T/data/n3/log"
	exits 1 'replace it' px node --data "$T/data/n3" --listen "$(at 3)"
	type_page "${page[@]}" 1 "s| /data| $T/data/n3|"
	serve 3
	logs 3 'remove .*/replaced once'
	type_page "${page[@]}" '[23]' "s| /data| $T/data/n3|"
	end n1 n2
	px rescue --dead 1,2 --yes
	is_kept
}
test_the_only_copy_stays_beside_its_backup() {
	begin 1
	px backup "$T/data/backup.tar"
	px put newer value
	node_kill 1 TERM
	mv "$T/data/n1/log" "$T/data/log"
	touch "$T/data/n1/replace"
	exits 1 'only copy of group 0: restore a backup elsewhere, and keep' px node --data "$T/data/n1" --listen "$(at 1)"
	px restore "$T/data/backup.tar" --local "$T/data/elsewhere"
	[ "$(<"$T/data/elsewhere/kept")" = value ]
	mv "$T/data/log" "$T/data/n1/log"
	serve 1
	[ "$(px get newer)" = value ]
}
test_the_only_copy_lacks_its_engine() {
	begin 1
	for n in 1 2 3 4 5 6; do head -c 30M /dev/urandom | px put large; done # the log loses its start
	"$PROG/replicasame" "$EP" 60 flush
	node_kill 1 TERM
	mv "$T/data/n1/engine" "$T/data/engine"
	exits 1 'entries are missing[^;]*; it has the only copy.*keep' px node --data "$T/data/n1" --listen "$(at 1)"
	rm -r "$T"/data/n1/engine{,.damaged}
	mv "$T/data/engine" "$T/data/n1/engine"
	serve 1
	is_sound
}
test_a_clone_is_emptied_after_a_scrub() {
	begin 3
	freeze "$(pid_of n1)"
	cp -a --sparse=always "$T/data/n1" "$T/data/n4"
	node_kill 1 CONT
	serve 4
	soon exits 1 'runs twice' px health --all
	end n4
	is_sound
	rm -r "$T/data/n4"
	join 4
	is_sound
}
# The replay of the write needs a block that the disk returns wrongly, until its cable is mended.
test_a_damaged_last_copy_is_saved_before_it_is_emptied() {
	begin 3
	px balance --off
	join 4
	head -c 20K /dev/urandom >"$T/data/file"
	px put file -f "$T/data/file"
	"$PROG/replicasame" "$EP" 60 flush
	faulty_mount
	soon px groups lead 1 1
	dd if=/dev/zero of="$MNT/file" bs=1 count=1 conv=notrunc,fsync
	"$PROG/replicasame" "$EP" 60
	end n1 n2 n3 mount
	umount -l "$MNT"
	cp -a "$T/data/n1/engine" "$T/data/readable"
	flip_data 1 "$T/data/file" 10000
	serve 1
	soon exits 1 "copy that node's directory, and give up the group with --empty 1" px rescue --dead 2,3 --yes
	end n1 n4
	mkdir "$T/data/saved"
	cp -a --sparse=always "$T"/data/n[14] "$T/data/saved"
	for n in 1 4; do serve $n; done
	soon px rescue --dead 2,3 --empty 1 --yes
	end n1 n4
	rm -r "$T"/data/n[14] "$PAXFS_CACHE_DIR"
	mv "$T"/data/saved/n[14] "$T/data"
	for blob in "$T"/data/readable/*.blob; do cp "$blob" "$T/data/n1/engine/"; done
	for n in 1 4; do serve $n; done
	soon px rescue --dead 2,3 --yes
	is_kept
}
has_written() { [ "$(stat -c %s "$MNT/log")" -ge 1000 ]; }
strand() { # freezes the nodes while the mount has queued changes
	local writer n
	perl -e 'open F, ">>", shift or die; 1 while syswrite F, "x"' "$MNT/log" 3>&- &
	writer=$!
	until_true 60 has_written
	for n in 1 2 3; do kill_node $n STOP; done
	kill -KILL $writer
	wait $writer || true
	px umount --wait -t 1 -o json | jq -e '.queued_bytes > 0' && return
	for n in 1 2 3; do kill_node $n CONT; done
	return 1
}
test_a_forced_stop_drops_only_the_queue() {
	clear_away
	MOUNT_OPTIONS=cache=fsync store_up 3 1
	echo value | dd of="$MNT/kept" conv=fsync
	until_true 120 strand
	exits 1 'drop the changes with --force' px local down --data "$T/data"
	px local down --data "$T/data" --force
	restart_nodes
	[ "$(<"$MNT/kept")" = value ]
}
test_an_eviction_drops_only_the_queue() {
	local writer
	clear_away
	MOUNT_OPTIONS=cache=fsync store_up 3 1
	echo value | dd of="$MNT/kept" conv=fsync
	perl -e 'open F, ">>", shift or die; 1 while syswrite F, "x"' "$MNT/log" 3>&- &
	writer=$!
	until_true 60 has_written
	freeze "$(mount_pid)"
	soon exits 1 'has been silent.*clients +--evict' px health --all
	follow 'paxfs +clients +--evict'
	[ "$(px get kept)" = value ]
	signal_now CONT "$(mount_pid)"
	kill -KILL $writer || true # a write may have failed
	wait $writer || true
}
run_tests
