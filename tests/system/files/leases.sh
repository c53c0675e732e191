#!/bin/bash
# Leases on real mounts (docs/internals/leases.md): answers come from memory, and are never stale.
# RENAMES=n renames under a reader (default 1000); LEASED=n files that each mount knows at a failover (320).
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"

mount_with() { # mount_with OPTIONS: MNT2, by a process whose pid is in $T/second.pid
	unmount_quietly "$MNT2"
	mkdir -p "$MNT2"
	"$PAXFS" mount -f -o "$1" "$(store_endpoints)" "$MNT2" </dev/null >>"$T/data/second.log" 2>&1 3>&- &
	echo $! >"$T/second.pid"
	until_true 20 grep -q " $MNT2 fuse" /proc/mounts
}
of_nodes() { "$PAXFS" status -o json --endpoints "$(store_endpoints)" | jq "[.nodes[].leases.$1] | add"; }
look() { find "$1" -printf '%P %s %m %n %T@ %C@ %l\n' | sort; }
same_views() { diff <(look "$MNT/$1") <(look "$MNT2/$1"); }
reads_for() { # reads_for MOUNT COMMAND...: how many reads the mount sent meanwhile
	local before
	before=$(mount_figure "$1" reads)
	"${@:2}" >/dev/null
	echo $(($(mount_figure "$1" reads) - before))
}
at_most() { [ "$1" -le "$2" ] || die "$1, more than $2"; }
answered_from_memory() { # ten looks at a directory cost fewer reads: leases may have lapsed before
	[ "$(reads_for "$MNT2" find "$MNT2/$1"{,,,,,,,,,} -ls)" -lt 10 ]
}

test_start() {
	store_up 3 4
	"$PAXFS" balance --off # leases end when it moves a leader, and the cases count them
	mount_with lease
	mkdir "$MNT/many"
}
test_own_changes_cost_no_reads() {
	at_most "$(reads_for "$MNT" "$PROG/hugeplay" create 1000 1 "$MNT/many")" 200
}
test_a_listing_brings_inodes_along() {
	at_most "$(reads_for "$MNT2" ls -l "$MNT2/many")" 100
	[ "$(mount_figure "$MNT2" leased)" -ge 1000 ]
	[ "$(of_nodes grants)" -ge 1000 ]
}
has_no_orphans() { "$PAXFS" fsck -o json --endpoints "$(store_endpoints)" | jq -e '.orphans == 0'; }
test_a_removal_ends_no_other_lease() {
	local leased
	echo data >"$MNT/many/small"
	head -c 1M /dev/zero >"$MNT/many/large"
	ls -l "$MNT2/many" >/dev/null
	leased=$(mount_figure "$MNT2" leased)
	[ "$leased" -ge 1000 ]
	rm "$MNT"/many/{small,large}
	until_true 30 has_no_orphans
	[ ! -e "$MNT2/many/small" ]
	at_most $((leased - $(mount_figure "$MNT2" leased))) 10
	at_most "$(reads_for "$MNT2" ls -l "$MNT2/many")" 10
}
test_each_kind_of_change_shows_at_once() {
	local change
	mkdir "$MNT/c"
	for change in 'touch a' 'chmod 600 a' 'echo more >>a' 'ln a b' 'mkdir d' 'mv a d/' 'ln -s d s' \
		'truncate -s 1 b' 'touch -d 2001-01-01 b' 'setfacl -m u:7:rw b' 'mv d e' 'rm b' 'rm -r e'; do
		until_true 20 answered_from_memory c
		(cd "$MNT/c" && eval "$change")
		same_views c
	done
	[ "$(of_nodes recalls)" -gt 0 ]
}
test_commands_recall_too() {
	until_true 20 answered_from_memory c
	"$PAXFS" put --endpoints "$(store_endpoints)" c/key value
	[ "$(cat "$MNT2/c/key")" = value ]
}
test_one_appends_while_the_other_tails() {
	local i line
	: >"$MNT/log"
	exec 5<"$MNT2/log" 6>>"$MNT/log"
	for i in $(seq 200); do
		echo "$i" >&6
		read -r line <&5
		[ "$line" = "$i" ]
	done
	seq 201 1000 | while read -r i; do echo "$i" >&6; done &
	tail -n +1 -s 0.01 -f --pid $! "$MNT2/log" | diff - <(seq 1000)
}
test_renames_under_a_reader() {
	local n=${RENAMES:-1000}
	PAXFS_ENDPOINTS=$(store_endpoints) two_groups "$MNT/renames"
	(cd "$D1" && seq 0 $((n - 1)) | xargs truncate -s 0)
	ls -l "${D1/$MNT/$MNT2}" "${D2/$MNT/$MNT2}" >/dev/null
	"$PROG/renamewatch" watch "${D1/$MNT/$MNT2}" "${D2/$MNT/$MNT2}" "$n" >"$T/watch" &
	"$PROG/renamewatch" move "$D1" "$D2" "$n"
	wait $!
	note "$(cat "$T/watch")"
	same_views renames
}
test_own_renames_across_groups_need_no_recall() {
	local before
	PAXFS_ENDPOINTS=$(store_endpoints) two_groups "$MNT/waived"
	(cd "$D1" && seq 0 99 | xargs truncate -s 0)
	before=$(mount_figure "$MNT" recalls)
	"$PROG/renamewatch" move "$D1" "$D2" 100
	at_most $(($(mount_figure "$MNT" recalls) - before)) 30 # news may cross a waiver
	same_views waived
}
test_a_frozen_mount_delays_nobody_for_long() {
	local rc=0
	until_true 20 answered_from_memory c
	signal_now STOP "$(cat "$T/second.pid")"
	timeout 5 mv "$MNT/c/key" "$MNT/c/moved" || rc=$?
	kill -CONT "$(cat "$T/second.pid")"
	[ $rc -eq 0 ]
	same_views c
}
test_leases_end_with_their_leader() {
	local signal
	PAXFS_ENDPOINTS=$(store_endpoints)
	export PAXFS_ENDPOINTS
	for signal in KILL TERM; do
		node=$(leader_of "$(group_of "$MNT/c")")
		pid=$(node_pid "$node")
		until_true 20 answered_from_memory c
		kill "-$signal" "$pid"
		touch "$MNT/c/$signal"
		same_views c
		until_true 20 gone "$pid"
		restart_nodes
		until_true 30 all_serving
	done
}
writes_go_on() { # writes_go_on LOG: a hundred more
	until_true 30 grep -qx $(($(wc -l <"$1") + 100)) "$1"
}
test_failover_under_many_grants() {
	local n=${LEASED:-320} signal
	PAXFS_ENDPOINTS=$(store_endpoints)
	export PAXFS_ENDPOINTS
	mkdir "$MNT/held"
	mkdir_anywhere "$MNT"/held/{1..16}
	spans_groups 2 "$MNT"/held/*
	printf '%s\n' "$MNT"/held/* | xargs -P 16 -n 1 "$PROG/hugeplay" create $((n / 16)) 1
	mkfifo "$T/hold"
	for signal in STOP KILL; do
		mkdir "$MNT/$signal"
		: >"$T/acks"
		same_views held
		note "$(of_nodes grants) grants in $(of_nodes bytes) bytes;" \
			"a mount knows $(mount_figure "$MNT2" leased) in $(mount_figure "$MNT2" lease_memory)"
		node=$(leader_of "$(group_of "$MNT/$signal")")
		"$PROG/ackwriter" write "$MNT/$signal" "$T/acks" 120 <"$T/hold" >"$T/writer" &
		writer=$!
		exec 6>"$T/hold"
		writes_go_on "$T/acks"
		kill_node "$node" $signal
		writes_go_on "$T/acks"
		exec 6>&-
		wait $writer
		note "$signal of its leader: $(cat "$T/writer")"
		if [ $signal = STOP ]; then kill_node "$node" CONT; else restart_nodes; fi
		"$PROG/ackwriter" check "$MNT2/$signal" "$T/acks"
		until_true 30 all_serving
	done
}
test_memory_is_bounded() {
	local long i
	long=$(printf 'x%.0s' $(seq 4000))
	mkdir "$MNT/links"
	for i in $(seq 400); do echo "$long/$i"; done | xargs ln -s -t "$MNT/links"
	mount_with lease_cache=1
	same_views links
	at_most "$(mount_figure "$MNT2" lease_memory)" 1048576
}
test_nolease_asks_for_everything() {
	mount_with nolease
	same_views many
	[ "$(mount_figure "$MNT2" reads)" -ge 1000 ]
	[ "$(mount_figure "$MNT2" from_memory)" -eq 0 ]
	chmod 700 "$MNT2/many"
	[ "$(stat -c %a "$MNT/many")" = 700 ]
}
test_kernel_timeouts_keep_old_answers() {
	mount_with entry_timeout=3600,attr_timeout=3600
	chmod 600 "$MNT/log"
	exec 5>>"$MNT2/log" # the kernel keeps the inode, whoever drops caches
	chmod 640 "$MNT/log"
	[ "$(stat -c %a "$MNT2/log")" = 600 ]
	chmod 644 "$MNT2/log"
	[ "$(stat -c %a "$MNT2/log" "$MNT/log" | sort -u)" = 644 ]
	truncate -s 1G "$MNT/hole"
	[ "$(stat -c %b "$MNT2/hole")" = 0 ]
}
test_fsck_is_clean() { "$PAXFS" fsck --endpoints "$(store_endpoints)"; }
run_tests
