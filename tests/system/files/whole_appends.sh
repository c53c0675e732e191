#!/bin/bash
# Appends that the kernel hides or splits stay whole between two mounts, in every caching mode.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
MODES=(rw cache=close cache=fsync)
CLEANUP=leave

leave() {
	local point
	for point in "$T"/side-*; do unmount_quietly "$point"; done
	cleanup
}
play() { # play CASE: of appendplay, in each mode
	local mode dir
	for mode in "${MODES[@]}"; do
		echo "mode $mode"
		dir=$(mktemp -d -p "$T/side-a-$mode")
		"$PROG/appendplay" "$1" "$dir" "$T/side-b-$mode/${dir##*/}"
	done
}
reads_on_threads() {
	grep -lx kernel-calls "/proc/$1"/task/*/comm | sed 's/comm$/io/' | xargs -r cat |
		awk '/^syscr/ { sum += $2 } END { print sum + 0 }' || true
}
has_state() { grep -q "^State:.$2" "/proc/$1/status"; }
sleeps_in_exec() { has_state "$1" D && ! grep -q appendplay "/proc/$1/cmdline"; }

test_start() {
	local side
	store_up 3 2
	for side in "${MODES[@]/#/a-}" "${MODES[@]/#/b-}"; do
		mkdir "$T/side-$side"
		PAXFS_KEY_FILE=$(mount_key) "$PAXFS" mount --log "$T/data/$side.log" -o "${side#?-}" \
			"$EP" "$T/side-$side"
	done
}
test_flags() { play flags; }
test_flags_after_a_truncation() { play rotation; }
test_a_rotated_log_gets_cheap_looks_again() {
	local server before
	server=$(server_of "$(mount_pid)")
	exec 5>>"$MNT/rotated"
	truncate -s 1M "$MNT/rotated"
	truncate -s 0 "$MNT/rotated"
	before=$(reads_on_threads "$server")
	dd if=/dev/zero bs=256 count=100 >&5
	[ "$(reads_on_threads "$server")" -gt $((before + 100)) ]
	before=$(reads_on_threads "$server")
	dd if=/dev/zero bs=256 count=100 >&5
	[ "$(reads_on_threads "$server")" -lt $((before + 100)) ]
	exec 5>&-
}
test_flags_after_many_plain_writes() { play series; }
test_other_writes_stay_in_place() { play no_appends; }
test_other_writes_in_a_transaction() {
	"$PAXFS" txn --mount "$MNT" -- "$PROG/appendplay" no_appends "$MNT" "$MNT"
}
test_vectors() { play vectors; }
test_direct_parts_keep_their_order() { play direct_order; }
test_large_writes() { play large; }
test_a_busy_mount_lets_others_in() { play fairness; }
test_a_loop_of_short_calls_lets_others_in() { play short_calls; }
test_aio_keeps_its_order() { play aio_order; }
test_aio_takes_no_later_flag() { play aio_then_flag; }
test_exec_waits_for_aio() {
	local caller server was_in_exec=true
	server=$(server_of "$(mount_pid)")
	mkdir "$MNT/exec"
	"$PROG/appendplay" aio_exec "$MNT/exec" "$T/side-b-rw/exec" &
	caller=$!
	until_true 60 has_state "$caller" T
	kill -STOP "$server"
	kill -CONT "$caller"
	until_true 30 sleeps_in_exec "$caller" || was_in_exec=false
	kill -CONT "$server"
	if ! until_true 30 gone "$caller"; then
		umount -cf "$MNT" # the caller ignores signals
		false
	fi
	wait "$caller"
	$was_in_exec
}
test_only_unseen_calls_get_warnings() {
	local mode
	[ "$(cat "$T"/data/[ab]-*.log | grep -ci 'warn.*append')" = 0 ]
	play aio_unseen
	play aio_unseen
	for mode in "${MODES[@]}"; do
		until_true 30 grep -q 'warn.*may be parts of one call' "$T/data/b-$mode.log"
		until_true 30 grep -q 'warn.*If it uses RWF_APPEND' "$T/data/b-$mode.log"
		[ "$(grep -ci 'warn.*append' "$T/data/b-$mode.log")" = 2 ]
	done
}
# shellcheck disable=SC2016 # the inner shell expands them
looks_under_yama() { # looks_under_yama SCOPE CAPABILITY: prints the mount's reads of system calls
	mkdir -p "$T/yama"
	PAXFS_KEY_FILE=$(mount_key) unshare -m --propagation private bash -ec '
		umount -acil -t fuse.paxfs || true # these copies would keep other mounts alive
		mkdir -p "$3.sys/yama"
		echo "$1" >"$3.sys/yama/ptrace_scope"
		mount --bind "$3.sys" /proc/sys/kernel
		strace -Dfy -o "$3.calls" -e trace=read,pread64 \
			setpriv --inh-caps -all --bounding-set "$2" "$4" mount "$5" "$3"
		trap "umount $3" EXIT
		exec 5>>"$3/traced"
		seq 200 >&5
		cat "$3/traced" >/dev/null
		exec 5>&-' - "$1" "$2" "$T/yama" "$PAXFS" "$(store_endpoints)" 2>&1 | cat >&2 # until strace ends
	grep -c '/syscall>' "$T/yama.calls" || true
}
test_yama_is_not_provoked() {
	[ "$(looks_under_yama 0 -sys_ptrace)" -gt 0 ]
	[ "$(looks_under_yama 1 +sys_ptrace)" -gt 0 ]
	[ "$(looks_under_yama 1 -sys_ptrace)" = 0 ]
	[ "$(looks_under_yama 3 +sys_ptrace)" = 0 ]
}
run_tests
