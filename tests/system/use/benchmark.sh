#!/bin/bash
# The file system sections of `make bench` work in a clone, at a tiny scale.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"

BENCH=$(dirname "$0")/../../../bench

# COLD=0 leaves the page cache to the tests that run beside this one.
bench() { # bench SECTION...
	BUILD=$(realpath -m "$PROG/../../..") WORK=$T OUT=$T/out SCALE=0.01 COLD=0 DATA_GROUPS=2 "$BENCH/run.sh" "$@"
}

left_nothing() {
	[ -z "$(find "$T" -maxdepth 1 -name 'paxfs-bench.*')" ]
}

test_fs_has_each_figure_for_each_peer() {
	PEERS="ext4 paxfs" bench fs
	for figure in create_8proc rename_2dirs seqwrite_fsync dd_4k dd_1M tree_rm sqlite_tx git_fsck; do
		grep -E "^\| $figure \| [a-zA-Z/]+ \| [0-9.]+ \| [0-9.]+ \(" "$T/out/fs/table.md"
	done
	grep -E 'from group (1 to group 2|2 to group 1)' "$T/out/fs/paxfs.1.err"
	left_nothing
}
test_busy_counts_each_commit() {
	BUSY_SHELLS=2 SECONDS_EACH=1 bench busy
	[ "$(grep -cE '^\| .* \| +[0-9]' "$T/out/busy.md")" = 6 ]
	left_nothing
}
test_failover_hits_the_leader_of_the_writer() {
	FAILOVER_SECONDS=4 bench failover
	for how in kill stop; do # no election ends before the old leader's lease
		[ "$(awk '$1 == "longest_stall" { print $2 }' "$T/out/failover.2.$how.txt")" -ge 100 ]
	done
	left_nothing
}
test_claims_and_far_have_their_figures() {
	PEERS=ext4 CLAIM_WAITS=3 bench claims far
	grep -E '^p99_wait [0-9.]+ ms' "$T/out/claims.txt"
	# Ten files, with three round trips or more for each.
	awk '$1 == "strict_tar_x" && $2 >= 0.3' "$T/out/far.txt" | grep .
	left_nothing
}
test_tls_has_its_rows_for_both_binaries() {
	TLS_MIB=8 ACCESS_SECONDS=0.1 OTHER_PAXFS=$PAXFS bench tls
	[ "$(grep -cE "leader's busiest thread.* \| [0-9.]+ \| [0-9.]+ \(" "$T/out/tls.md")" = 2 ]
	left_nothing
}
test_calls_has_its_rows_for_both_binaries() {
	CALLS_NAMES=20 CALLS_MOUNTS=2 OTHER_PAXFS=$PAXFS bench calls
	for figure in create write_{1m,4k}_{near,far} stat{,_not_owner}{,_kernel_leases} \
		{list,ls_l}_20{,_peak} ls_l_second_half_20 crowd_stat \
		{create,rename,write_1m}_slow_sync {stat,create}_mount_thread {create,mib}_node_thread; do
		grep -E "^\| $figure, [a-zA-Z/]+ \| [0-9.]+ \| [0-9.]+ \(" "$T/out/calls.md"
	done
	# Each create waits for a sync of 8 ms.
	awk '$1 == "paxfs_create_slow_sync" && $2 <= 125' "$T/out/calls.txt" | grep .
	if CALLS_PARTS=nothing bench calls; then false; fi
	left_nothing
}
test_watchers_has_its_rows() {
	WATCHERS_ENTRIES="10 20" WATCHERS_MOUNTS=2 IDLE_SECONDS=1 bench watchers
	for figure in {delay,change_cpu}_{10,20} delay_after_{kill,stop} memory_per_entry idle_{cpu,traffic}; do
		grep "^paxfs_$figure " "$T/out/watchers.txt"
	done
	[ "$(grep -cE '^\| write_.* \| [0-9.]+ \| [0-9.]+ \(' "$T/out/watchers.md")" = 2 ]
	left_nothing
}
test_confined_has_its_rows() {
	CONFINED_ROUNDS=2 CONFINED_PAIRS=4 bench confined
	[ "$(grep -cE '^(rw|cache=close|cache=fsync) +(create 4K|read 1M) +[0-9.]+ \(' "$T/out/confined.txt")" = 6 ]
	left_nothing
}
test_size_runs_each_step_and_finds_a_wrong_byte() {
	case $(df --output=fstype "$T") in
	*ext4 | *xfs) ;;
	*) skip "block files need TMPDIR on ext4 or XFS" && return ;;
	esac
	SIZE=0.05 SIZE_DIR=$T/size SIZE_MISSED=1 SIZE_IDLE=1 SIZE_STEPS=fill bench size
	SIZE=0.2 SIZE_DIR=$T/size SIZE_MISSED=1 SIZE_IDLE=1 SIZE_NAMES=100 bench size
	for step in fill_4k return_3 damage scrub fsck compare history_rm_9 names_remove; do
		grep "^${step}_stall " "$T/out/size.txt"
	done
	awk '$1 == "replace_fetched" && $2 >= 20' "$T/out/size.txt" | grep .
	left_nothing
	mkdir "$T/d0000000"
	head -c 5M /dev/zero >"$T/d0000000/f000"
	if "$PROG/../../../bench/sizetree" read "$T" 0 1 2>"$T/err"; then false; fi
	grep 'f000 has wrong bytes' "$T/err"
	if "$PROG/../../../bench/sizetree" check 1 </dev/null; then false; fi
}
test_disks_models_a_hard_disk() {
	DISKS_MIB=4 DISKS_PARTS="write beside" OTHER_PAXFS=$PAXFS bench disks
	grep -E '^\| write, MiB/s \| [0-9.]+ \| [0-9.]+ \(' "$T/out/disks.md"
	# Free seeks, or reads from a cache, would give 171 MiB/s, or 180 MB/s, or more.
	for figure in write write_ext4 beside_ahead_128; do
		awk -v name="paxfs_$figure" '$1 == name && $2 > 15 && $2 < 160' "$T/out/disks.txt" | grep .
	done
	if DISKS_PARTS=nothing bench disks; then false; fi
	left_nothing
}
test_wired_stays_below_the_rate_of_its_links() {
	WIRED_PEERS=paxfs WIRED_PARTS="copy tls" WIRED_MBIT=40 WIRED_MIB=4 WIRED_FAST_MIB=4 OTHER_PAXFS=$PAXFS bench wired
	grep -E '^\| gigabit_tls_busiest_thread, s/GiB \| [0-9.]+ \| [0-9.]+ \(' "$T/out/wired.md"
	[ "$(awk '$3 == "of_link" && $2 > 0 && $2 < 1' "$T/out/wired.txt" | wc -l)" = 12 ]
	left_nothing
}
test_a_failed_round_fails_the_run() {
	if PEERS=ext4 PARTS=io FILEMB=many bench fs 2>"$T/err"; then false; fi
	grep 'ext4, round 1: .*' "$T/err"
	grep 'FILEMB must be a number' "$T/err"
	left_nothing
}
run_tests
