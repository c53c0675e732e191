#!/bin/bash
# Threads that write into one file share log entries, and each call stays whole.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"

overlap() { timeout -s KILL 300 "$PROG/overlap" "$1" "$MNT/$1"; }
shares_entries() { # shares_entries CASE: it makes 1,600 writes
	local before entries
	before=$(log_entries)
	overlap "$1"
	entries=$(($(log_entries) - before))
	note "$1: $entries log entries for 1600 writes"
	linux_is_at_least 6.9 || { skip "before Linux 6.9, the kernel sends one write at a time" && return; }
	[ $entries -lt 800 ]
}

test_start() { store_up 3 2; }
test_plain_writes_share_entries() { shares_entries pages; }
test_direct_writes_share_entries() { shares_entries direct; }
test_a_mapping_under_a_lock_sees_them() { overlap mapped; }
test_mmap_during_a_write_does_not_hang() { overlap map_direct; }
test_split_calls_do_not_mix() { overlap split; }
test_a_call_that_ends_early_holds_up_nobody() { overlap ends_early; }
test_fsck_is_clean() { "$PAXFS" fsck -e "$(store_endpoints)"; }

run_tests
