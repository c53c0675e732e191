#!/bin/bash
# -o notify: the events lead to the true tree through faults of nodes and mounts, and no writer waits for them.
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "$0")/../lib/namespace_lib.sh"
# shellcheck source=tests/system/lib/notify_lib.sh
. "$(dirname "$0")/../lib/notify_lib.sh"

# A writer makes, renames and removes files in four directories until `settles`.
churn() {
	rm -f "$T/stop"
	# shellcheck disable=SC2016 # perl expands it
	helper env -C "$W" perl -e 'sub name { sprintf "d%d/f%d", 1 + rand 4, rand 12 }
		until (-e $ARGV[0]) {
			my $draw = int rand 4;
			if ($draw < 2) { open my $f, ">>", name() or die $!; syswrite $f, "x" or die $! }
			elsif ($draw == 2) { rename name(), name() or $!{ENOENT} or die $! }
			else { unlink name() or $!{ENOENT} or die $! }
			select undef, undef, undef, 0.005;
		}' "$T/stop"
	WRITER=$!
	more_events
}
begin() {
	new_tree rw
	mkdir_anywhere "$W"/d{1..4}
	listen events "$S"
	churn
}
has_events() { [ "$(wc -l <"$T/events")" -ge "$1" ]; }
more_events() { until_true 60 has_events $(($(wc -l <"$T/events") + 40)); }
files_by_events() {
	awk '$1 == "CREATE" || $1 == "MOVED_TO" { has[$2] } $1 == "DELETE" || $1 == "MOVED_FROM" { delete has[$2] }
		END { for (name in has) print name }' "$T/events" | sort
}
events_are_true() { diff <(files_by_events) <(cd "$W" && find . -type f | sort); }
settles() {
	touch "$T/stop"
	wait "$WRITER"
	until_true 30 events_are_true || events_are_true
	no_replay_failed
}
upgrade() { "$PAXFS" mount --upgrade "$MNT2"; }
crashes_logged() { [ "$(grep -c 'after a crash' "$LOG")" -ge "$1" ]; }

test_start() { store_up 3 3; }

test_a_leader_dies() {
	begin
	kill_node "$(leader_of "$(group_of "$W/d1")")"
	more_events
	settles
	restart_nodes
}

test_a_leader_freezes() {
	local node
	begin
	node=$(leader_of "$(group_of "$W/d1")")
	kill_node "$node" STOP
	more_events
	settles
	kill_node "$node" CONT
}

test_all_nodes_die() {
	begin
	for node in 1 2 3; do kill_node $node; done
	restart_nodes
	more_events
	settles
}

test_shards_move() {
	local dir shard
	begin
	for dir in "$W"/d{1,2}; do
		shard=$("$PAXFS" shards -o json | jq -er ".shards[$("$PAXFS" where -o json "$dir" | jq -e .shard)].shard")
		"$PAXFS" shards move "$shard" $(($(group_of "$dir") % 3 + 1)) --wait
		more_events
	done
	settles
}

test_the_mount_is_upgraded() {
	begin
	for _ in 1 2 3 4 5; do
		upgrade
		more_events
	done
	settles
}

test_the_mount_crashes() {
	local round
	begin
	for round in 1 2; do
		kill -KILL "$(server_of "$ANCHOR")"
		until_true 30 crashes_logged $round
		more_events
	done
	settles
	"$PAXFS" fsck
}

test_changes_in_the_gap_of_a_crash_are_reported() {
	new_tree
	echo one | tee "$W"/{written,removed,renamed}
	listen events "$S"
	catch_up
	kill -STOP "$(server_of "$ANCHOR")"
	echo two | tee -a "$W"/{written,added}
	rm "$W/removed"
	mv "$W/renamed" "$W/other"
	kill -KILL "$(server_of "$ANCHOR")"
	hears 'MODIFY ./written' 'CREATE ./added' 'DELETE ./removed' 'MOVED_FROM ./renamed' 'MOVED_TO ./other'
}

# Only the watcher holds the mount's inodes, and it keeps no mount busy.
replays_grow() { [ "$(mount_figure "$MNT2" replays)" -gt 20 ]; }
ends_amid_replays() { # ends_amid_replays COMMAND...
	new_tree
	mkdir "$W"/d{1..4}
	listen events / -r "$S"
	churn
	until_true 30 replays_grow
	until_true 10 "$@"
	until_true 10 has_ended "$ANCHOR"
	wait "$ANCHOR"
}
terminate() { kill "$ANCHOR"; }
test_an_unmount_amid_replays() { ends_amid_replays timeout 5 umount "$MNT2"; }
test_sigterm_amid_replays() { ends_amid_replays terminate; }

replayers() { cat /proc/"$(server_of "$ANCHOR")"/task/*/comm | grep -c replayer; }
no_replayer() { ! replayers; }
test_an_outage_ends_a_batch() {
	local status=0
	new_tree
	mkdir -p "$W.out/top/$(printf 'd/%.0s' {1..300})"
	# shellcheck disable=SC2016 # the inner shell expands it
	helper bash -c 'inotifywait -e moved_to "$0" && kill -STOP "$@"' "$S" "$(node_pid 1)" "$(node_pid 2)" \
		"$(node_pid 3)" 2>"$T/events.err"
	until_true 30 grep -q 'Watches established' "$T/events.err"
	mv "$W.out/top" "$W/" 3>&- &
	wait "$(tail -n 1 "$T/helpers")"
	until_true 5 no_replayer || status=$?
	for node in 1 2 3; do kill_node $node CONT; done
	wait $!
	return $status
}

overrun_the_ring() {
	# shellcheck disable=SC2016 # perl expands it
	timeout 60 perl -e 'for (1 .. 20000) { open my $f, ">", sprintf "%s/d2/%0200d", $ARGV[0], $_ or die $! }' "$W" &&
		timeout 60 sync "$W/d2"
}
# A writer could only wait for a recall of the subscriber's leases, or lose a claim to its reads.
test_no_writer_waits_for_a_frozen_subscriber() {
	local sessions recalls status=0
	mkdir -p "$T/writer"
	"$PAXFS" mount "$(store_endpoints)" "$T/writer" -o cache=fsync 3>&-
	new_tree
	mkdir "$W"/d{1..4}
	sessions=$("$PAXFS" clients -o json | jq -c '[.. | .session? // empty] | sort')
	recalls=$(mount_figure "$MNT2" recalls)
	W=$T/writer/${W##*/}
	for i in $(seq 100); do echo one >"$W/d1/running$i"; done
	sync "$W/d1"
	until_true 20 entries_exceed 100
	signal_now STOP "$ANCHOR"
	overrun_the_ring || status=$?
	kill -CONT "$ANCHOR"
	[ $status = 0 ]
	until_true 60 entries_exceed 20100
	[ "$(mount_figure "$T/writer" claims_taken)" -gt 0 ]
	[ "$(mount_figure "$T/writer" claims_wanted) $(mount_figure "$T/writer" claims_refused)" = '0 0' ]
	[ "$(mount_figure "$MNT2" recalls)" = "$recalls" ]
	[ "$("$PAXFS" clients -o json | jq -c '[.. | .session? // empty] | sort')" = "$sessions" ]
	umount "$T/writer"
}
entries_exceed() { [ "$(mount_figure "$MNT2" notify_entries)" -gt "$1" ]; }

test_only_a_dead_writers_file_closes_by_itself() {
	local writer
	mkdir -p "$T/writer"
	new_tree
	listen events "$S"
	"$PAXFS" mount -f "$(store_endpoints)" "$T/writer" 3>&- &
	writer=$!
	until_true 30 mountpoint -q "$T/writer"
	exec 5>"$W/living" 6>"$T/writer/${W##*/}/dead"
	echo part >&5
	hears 'MODIFY ./living'
	echo part >&6
	hears 'MODIFY ./dead'
	signal_now KILL $writer
	PATIENCE=60 hears 'CLOSE_WRITE,CLOSE ./dead'
	catch_up
	never_heard 'CLOSE.*living'
	exec 5>&- 6>&-
	PATIENCE=5 hears 'CLOSE_WRITE,CLOSE ./living'
}

test_a_mount_of_another_user() {
	local as=(setpriv --reuid daemon --regid daemon --clear-groups env PAXFS_CACHE_DIR="$T/user" PAXFS_KEY_FILE="$T/user/key")
	new_tree
	unmount_quietly "$MNT2"
	chmod 755 "$T"
	install -d -o daemon "$T/user" "$MNT2" "$W"
	install "$PAXFS" "$T/paxfs"
	EP=$PAXFS_ENDPOINTS store_close
	install -m 600 -o daemon "$(mount_key)" "$T/user/key"
	! "${as[@]}" "$T/paxfs" mount "$PAXFS_ENDPOINTS" "$MNT2" -o notify,ro 2>"$T/said" || die "ro works"
	grep 'needs root on a read-only mount' "$T/said"
	"${as[@]}" "$T/paxfs" mount "$PAXFS_ENDPOINTS" "$MNT2" -o notify 3>&-
	helper "${as[@]}" inotifywait -m --format '%e ./%f' "$S" >"$T/events" 2>"$T/events.err"
	until_true 30 grep -q 'Watches established' "$T/events.err"
	echo one >"$W/file"
	chown daemon "$W/file"
	echo two >>"$W/file"
	hears 'CREATE ./file' 'MODIFY ./file' 'CLOSE_WRITE,CLOSE ./file'
	rm "$W/file"
	hears 'DELETE ./file'
}

run_tests
