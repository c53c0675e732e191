#!/bin/bash
# The troubles of docs/recover/troubleshooting.md. Each test causes one in a new store, checks that commands and page show the
# same, and applies the page's remedy. TROUBLES=all (`make hunt`) runs the long ones, too. SHOW=1 prints what they saw.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"

[ "${TROUBLES:-}" = all ] || ONLY=${ONLY:-clock lost_majority full_with_a_snapshot}

start() { # start ID [OPTION...]
	local NODE_OPTIONS=(--metrics "127.0.0.1:940$1" "${@:2}")
	node_start "$1" 3>&-
	until_true 20 metric "$1" paxfs_build_info
}
attach() { # attach PARTY DIR: a mount that the proxy can tell from others
	mkdir -p "$2"
	LD_PRELOAD=$FAULTIO FAULTIO_BIND=127.0.1.$1 "$PAXFS" mount -f "$EP" "$2" </dev/null >"$T/data/m$1.log" 2>&1 3>&- &
	remember "m$1" $!
	until_true 20 grep -q " $2 fuse" /proc/mounts
}
begin() { # begin HEADING: with empty disks
	local i
	HEADING=$1
	clear_away
	for i in 1 2 3 4; do
		mkdir -p "$T/data/n$i"
		mount -t tmpfs -o size=600m paxfs-test "$T/data/n$i"
	done
}
trouble() { # trouble HEADING [NODE_OPTION...]: a store behind the proxy that is well
	local i
	begin "$1"
	proxy_start 1 3>&-
	for i in 1 2 3; do start $i "${@:2}"; done
	endpoints
	px init --endpoints "$EP" --groups 2
	attach 21 "$MNT"
	well
}
well() { soon exits 0 '^OK: ' px health --window 2; }
metric() { curl -sS --noproxy '*' "http://127.0.0.1:940$1/metrics" | grep "^$2"; } # metric NODE PATTERN
section() {
	[ "$HEADING" != Full ] || cat "$MANUAL/recover/full-disk.md"
	sed -n "/^## $HEADING\$/,/^#/p" "$MANUAL/recover/troubleshooting.md"
}
shows() { # shows STATUS PATTERN COMMAND...
	soon exits "$@"
	[ -z "${SHOW:-}" ] || { echo "\$ ${*:3}"; cat "$T/said"; } >&3
	section | tr '\n' ' ' | grep -qE -- "$2" ||
		die "the section $HEADING does not show: $2"
}
meanwhile() { # meanwhile NAME COMMAND...
	"${@:2}" >"$T/$1.out" 2>&1 3>&- &
	remember "$1" $!
}
again() { while "$@"; do pass_seconds 0.05; done; }
write() { date >>"$MNT/notes"; }
is_quick() { timeout 1 touch "$MNT"/quick{1,2,3,4,5}; }
ends_well() { until_true 30 gone "$(pid_of "$1")" && wait "$(pid_of "$1")"; }
session_of() { px clients -o json | jq -e --arg at "$1" '.[] | select(.name | test($at + "\\b")).id'; }
lock_and_stay() { exec flock -F "$1" sleep infinity; }
is_locked() { ! flock -n "$1" true; }

test_slow() {
	trouble Slow
	links 'delay 21 * 1100'
	meanwhile writer again write
	shows 1 'WARNING: at least [0-9]+ calls were slow in 60 s; the longest wait: network' px health
	shows 0 'write .*network' px slow
	links 'heal * *'
	soon is_quick
	well
}
test_stuck() {
	trouble Stuck
	write
	links "drop 21 $(leader_of "$(group_of "$MNT/notes")")"
	meanwhile writer write
	shows 1 'WARNING: a call has waited for [0-9]+ s: network' px health
	px status
	links 'heal * *'
	ends_well writer
	attach 22 "$MNT2"
	meanwhile holder lock_and_stay "$MNT2/notes"
	soon is_locked "$MNT/notes"
	meanwhile waiter flock "$MNT/notes" true
	shows 0 'lock of .*/mnt2' px slow
	well
	px locks | grep -w "$(pid_of holder)"
	kill "$(pid_of holder)"
	ends_well waiter
}
test_stuck_behind_inode_numbers() {
	trouble Stuck
	meta=$(($(leader_of "$(group_of "$MNT")") % 3 + 1))
	px groups lead 0 $meta
	links "drop 21 $meta"
	meanwhile writer write
	soon exits 0 "reserve_inodes .*no answer from node $meta" px slow
	links 'heal * *'
	ends_well writer
}
fill_up() { exits 1 'No space' dd if=/dev/urandom of="$MNT/big" bs=1k oflag=append conv=notrunc status=none; }
test_full() {
	trouble Full
	shows 1 'No space left on device' dd if=/dev/urandom of="$MNT/big" bs=1M status=none
	shows 2 'CRITICAL: the disk of node . is full: .* writes to its groups fail: ' px health
	holds nodes 'any(.nodes[]; .disk_writable_bytes < 8 * 1048576 and (.why | test("disk is full")))'
	fill_up
	: >"$MNT/big"
	soon write
	well
}
test_full_with_a_snapshot() {
	trouble Full
	exits 1 'No space left on device' dd if=/dev/urandom of="$MNT/big" bs=1M status=none
	px snapshot create monday
	type_page recover/full-disk 'Free some space' '' "s|/srv|$MNT|g"
}
test_nearly_full() {
	trouble Full
	mount -o remount,size=4g "$T/data/n3"
	fallocate -l "$(($(free_mib "$T/data/n3") - 550))M" "$T/data/n3/other"
	shows 1 'WARNING: the disk of node 3 is nearly full: .* enlarge the disk' px health
	exits 0 ' 87% +[0-9.]+M' px nodes
	mount -o remount,size=5g "$T/data/n3"
	well
}
test_filled_from_outside() {
	trouble Full
	exits 1 'No space' dd if=/dev/zero of="$T/data/n3/other" bs=1M status=none
	shows 1 'WARNING: the disk of node 3 is full: .* counts as down: free space outside the store' px health
	exits 1 '2 of 3 copies: free space on node 3' px nodes
	shows 0 'paxfs_disk_exhausted 1' metric 3 paxfs_disk_exhausted
	write
	exits 1 'No space' dd if=/dev/zero of="$T/data/n2/other" bs=1M status=none
	soon exits 2 'the disk of node 2 is full: .* writes to groups 0-2 fail' px health --all
	rm "$T"/data/n{2,3}/other
	soon write
	well
}
test_lagging() {
	trouble Lagging
	links 'drop 1 3' 'drop 2 3'
	touch "$MNT"/f{1..200}
	shows 1 'WARNING: node 3 lags by [0-9]+ slots in group .: it has no contact with the leader' px health
	shows 0 'paxfs_group_member_lag_entries.group=".",peer="3". [1-9]' \
		metric "$(leader_of "$(group_of "$MNT/f1")")" 'paxfs_group_member_lag.*peer="3"'
	links 'heal * *'
	well
	"$PROG/replicasame" "$EP" 60
}
test_clock() {
	trouble Clock
	node_kill 3 TERM
	echo +90 >"$T/clock"
	NODE_PRELOAD=$(echo /usr/lib/*/faketime/libfaketimeMT.so.1) FAKETIME_TIMESTAMP_FILE=$T/clock FAKETIME_NO_CACHE=1 \
		NO_FAKE_STAT=1 DONT_FAKE_MONOTONIC=1 start 3
	unlink_faketime 3
	shows 1 'WARNING: the clock of node 3 is 90 s ahead of the others' px health --all
	shows 0 'paxfs_clock_offset_seconds.peer="3". (89|90)' metric 1 paxfs_clock_offset
	echo +0 >"$T/clock.new"
	mv "$T/clock.new" "$T/clock"
	well
}
freeze() { node_kill "$1" STOP && pass_seconds 2 && node_kill "$1" CONT && pass_seconds 2; }
takeovers() { for i in 1 3; do metric $i 'paxfs_leader_changes.*silent'; done; }
test_flapping_leader() {
	trouble 'Flapping leader'
	for _ in 1 2 3; do
		px groups lead 1 2
		freeze 2
	done
	shows 1 'WARNING: leaders failed [0-9]+ times in 60 s: node 2 stalled' px health
	shows 0 'paxfs_leader_changes_total.reason="silent". [1-9]' takeovers
	for group in 0 1 2; do px groups lead $group 1; done
	before=$(takeovers)
	freeze 2
	[ "$(takeovers)" = "$before" ]
	well
}
test_one_bad_disk() {
	trouble 'One bad disk'
	bad_disk 2 'delay=400 sync * from=1'
	meanwhile writer again write
	shows 1 'WARNING: the disk of node 2 is slow: a write takes [0-9]+ ms' px health
	shows 0 ' 2 +[0-9.:]+ +up( +[^ ]+){4} +4[0-9][0-9]\.' px status
	join 4
	px nodes drain 2 --wait
	node_kill 2
	px nodes forget 2
	soon is_quick
	well
}
test_one_bad_mount() {
	trouble 'One bad mount'
	attach 22 "$MNT2"
	write
	meanwhile holder lock_and_stay "$MNT2/notes"
	soon is_locked "$MNT/notes"
	meanwhile reader again cat "$MNT2/notes"
	soon exits 0 mnt2 px top -o json
	session=$(session_of "$MNT2")
	signal_now STOP "$(pid_of m22)"
	meanwhile waiter flock "$MNT/notes" true
	shows 1 'WARNING: the mount of session [0-9]+ has been silent' px health
	grep "session $session " "$T/said"
	shows 0 'silent for [^/]*/[^ ]*mnt2' px top
	kill -0 "$(pid_of waiter)"
	px clients --evict "$session"
	ends_well waiter
	kill -CONT "$(pid_of m22)"
	well
}
test_a_mount_that_answers_late() {
	trouble 'One bad mount'
	attach 22 "$MNT2"
	write
	links 'delay 22 * 400'
	meanwhile reader again cat "$MNT2/notes"
	meanwhile writer again write
	shows 1 'WARNING: the mount of session [0-9]+ answers late' px health
	grep "session $(session_of "$MNT2") " "$T/said"
	links 'heal * *'
	well
}
test_lost_majority() {
	begin 'Lost majority'
	found 3 2
	attach 21 "$MNT"
	node_kill 2
	node_kill 3
	meanwhile writer mkdir "$MNT/new"
	shows 2 'CRITICAL: no majority: 1 of 3 nodes answers for groups 0-2' px health
	shows 0 'no majority' px slow
	serve 2
	ends_well writer
	soon holds health '.status == "warning" and ([.findings[].trouble] | contains(["node-down", "copies"]))'
	serve 3
	well
}
walk() { find "$MNT" -size +1; }
test_too_many_files() {
	trouble 'Too many files' --max-grants 1000
	mkdir "$MNT"/d{1..6}
	touch "$MNT"/d{1..6}/f{1..500}
	meanwhile walker again walk
	shows 1 'WARNING: mounts use more files than node . may lease out' px health
	soon exits 1 'may lease out' px health --window 2
	for i in 1 2 3; do
		node_kill $i TERM
		start $i --max-grants 100000
		soon all_serving
	done
	walk
	well
	kill "$(pid_of walker)"
	files=("/proc/$(pid_of n1)/fd"/*)
	prlimit --pid "$(pid_of n1)" --nofile=$((${#files[@]} + 4)):
	shows 1 'WARNING: node 1 has [0-9]+ files and sockets open' px health --window 2
	prlimit --pid "$(pid_of n1)" --nofile=1024:
	well
}
end_all() { clear_away && fault_cleanup; }
CLEANUP=end_all
run_tests
