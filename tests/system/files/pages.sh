#!/bin/bash
# Processes race through the kernel's page cache on one, two and three mounts, and pagerace checks every byte
# (tests/README.md, "Races in the page cache").
#
# PAGES_SECONDS  of the four runs that mix everything, together (20); the fixed patterns take as long again
# PAGES_SEED     of the choices (1)
# PAGES_KILL=1   kills and restarts one node after the other meanwhile
# PAGES_UPGRADE=1  upgrades each mount every second meanwhile
# MOUNT_OPTIONS  of all mounts; with cache=close, pagerace judges by that contract
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"

TOTAL=${PAGES_SECONDS:-20}
SEED=${PAGES_SEED:-1}
MNT3=$T/mnt3
OLD=$T/old
OLD2=$T/old2
FSYNC=$T/fsync
FSYNC2=$T/fsync2
CLOSE=$T/close

leave() {
	local m
	for m in "$MNT3" "$OLD" "$OLD2" "$FSYNC" "$FSYNC2" "$CLOSE"; do unmount_quietly "$m"; done
	cleanup
}
CLEANUP=leave

mount_at() { # mount_at DIR [OPTION...]
	mkdir -p "$1"
	PAXFS_KEY_FILE=$(mount_key) "$PAXFS" mount "$(store_endpoints)" "$@" ${MOUNT_OPTIONS:+-o "$MOUNT_OPTIONS"}
}
kill_until_gone() { # kill_until_gone PID: counts in `kills`
	until gone "$1"; do
		kills=$((kills + 1))
		kill_node $((RANDOM % 3 + 1))
		restart_nodes
		until_true 60 all_serving
		until_true $((RANDOM % 4 + 1)) gone "$1" 2>/dev/null || true
	done
}
upgrade_until_gone() { # upgrade_until_gone PID DIR...: the mounts among them; counts in `upgrades`
	local dir
	while pass_seconds 0.4 && ! gone "$1"; do
		for dir in "${@:2}"; do
			grep -q " $dir fuse" /proc/mounts || continue
			"$PAXFS" mount --upgrade "$dir"
			upgrades=$((upgrades + 1))
		done
		pass_seconds 0.4
	done
}
race() { # race MIX SHARE_OF_TOTAL DIR...
	local mix=$1 seconds=$(((TOTAL + $2 - 1) / $2)) round_ms=500 kills=0 upgrades=0 pid
	shift 2
	[ -z "${PAGES_KILL:-}" ] || round_ms=3000 # files must outlive an election
	! mounts_buffer || set -- --cache-close "$@"
	"$PROG/pagerace" --seed "$SEED" --mix "$mix" --seconds $seconds --round-ms $round_ms \
		${PAGES_KILL:+--faults} ${PAGES_UPGRADE:+--faults} "$@" >"$T/out" &
	pid=$!
	[ -z "${PAGES_KILL:-}" ] || kill_until_gone $pid
	[ -z "${PAGES_UPGRADE:-}" ] || upgrade_until_gone $pid "$@"
	wait $pid || die "$(cat "$T/out")"
	[ "$mix" != all ] || note "$kills kills, $upgrades upgrades; $(cat "$T/out")"
}

test_local_disk_passes() {
	mkdir "$T/disk"
	"$PROG/pagerace" --seed "$SEED" --seconds 2 --round-ms 100 "$T/disk" "$T/disk" "$T/disk"
}
caught() { # caught FAULT PATTERN OPTION...
	local rc=0
	"$PROG/pagerace" --plant "$1" --seconds 30 --round-ms 100 "${@:3}" "$T/planted" >"$T/out" || rc=$?
	[ $rc = 1 ] || die "$1: exit $rc: $(cat "$T/out")"
	grep -q -E "$2" "$T/out" || die "$1: $(cat "$T/out")"
}
test_checker_catches_planted_faults() {
	mkdir "$T/planted"
	caught lost-write '(sendfile|splice).*saw version .*allowed: versions' --mix sendfile-rdwr
	caught lost-write 'final read with O_DIRECT.*saw (zeros|the end)' --mix extend
	caught lost-store 'load.*saw version .*allowed: versions' --mix locked-store
	caught zeros 'read.*saw the torn or foreign word' --mix follow
	caught short-read 'saw the end after' --mix follow
	caught old-size 'saw size' --mix own-mapping
	caught double-append 'final read.*allowed: (its record|nothing beyond)' --mix follow --without read
	caught old-bytes 'allowed: states' --mix cut
	caught no-lock 'got the lock that|allowed: versions' --mix locked-store
	caught stuck '^STUCK.*read' --mix follow --stuck 1
}
test_a_stall_excuses_only_its_own_time() { # each round of both runs has a stall
	mkdir -p "$T/planted"
	caught stale-page '(sendfile|splice).*saw version .*allowed: versions' --mix sendfile-rdwr --round-ms 500 \
		"$T/planted"
	"$PROG/pagerace" --plant late-page --seconds 1 --round-ms 2000 --mix sendfile-rdwr "$T/planted" "$T/planted" |
		tee "$T/out"
	grep -q '^ok: .* lagged [1-9]' "$T/out"
}

test_start() {
	store_up 3 4
	second_mount
	mount_at "$MNT3"
}
test_two_mounts_extend_a_file() { race extend 4 "$MNT" "$MNT2"; }
test_mapping_shows_own_write() { race own-mapping 20 "$MNT"; }
test_read_follows_a_log() { race follow 20 "$MNT" "$MNT2"; }
test_old_mapping_shows_a_locked_write() { race locked-write 20 "$MNT" "$MNT2"; }
test_counters_with_msync() { race locked-msync 10 "$MNT" "$MNT2" "$MNT3"; }
test_counters_without_msync() { race locked-store 20 "$MNT" "$MNT2" "$MNT3"; }
test_sendfile_from_a_writable_descriptor() { race sendfile-rdwr 20 "$MNT" "$MNT2"; }
test_sendfile_among_many_open_files() { race sendfile-crowd 20 "$MNT" "$MNT2"; }
test_stores_beside_writes() { race same-page 20 "$MNT" "$MNT2"; }
test_nothing_undoes_a_truncation() { race cut 4 "$MNT"; }

test_everything_on_one_mount() { race all 4 "$MNT"; }
test_everything_in_a_transaction() {
	local view
	view=$(cd "$MNT" && "$PAXFS" txn begin)
	race follow 20 "$view"
	race same-page 20 "$view"
	race all 4 "$view"
	"$PAXFS" txn abort "$view"
}
test_everything_on_two_mounts() { race all 4 "$MNT" "$MNT2"; }
test_everything_on_three_mounts() { race all 4 "$MNT" "$MNT2" "$MNT3"; }

test_without_direct_mmap() { # as before Linux 6.6
	local mix
	mount_at "$OLD" -o nodirectmmap
	mount_at "$OLD2" -o nodirectmmap
	for mix in extend own-mapping follow locked-store sendfile-rdwr same-page; do
		race $mix 20 "$OLD" "$OLD2"
	done
	race all 4 "$OLD" "$OLD2" "$MNT"
}
# With few background slots, only the first part of such a call could wait for dirty pages.
test_parts_of_a_direct_append_keep_their_order() {
	mkdir "$T/ordered"
	"$PAXFS" mount "$(store_endpoints)" "$T/ordered" -o nodirectmmap,max_background=3 3>&-
	trap 'umount "$T/ordered"' EXIT
	# shellcheck disable=SC2016 # for perl
	perl -MFcntl -e 'require "syscall.ph";
		@parts = map { sprintf "%033d\n", $_ } 1 .. 600;
		$vector = join "", map { pack "PQ", $_, length } @parts;
		for $path (map "$ARGV[0]/ordered$_", 1 .. 10) {
			sysopen F, $path, O_RDWR | O_CREAT | O_DIRECT and syswrite F, "start\n" or die $!;
			open G, "<", $path and <G> or die $!;
			syscall(&SYS_pwritev2, fileno F, $vector, 600, 0, 0, 16) == 20400 or die $!; # RWF_APPEND
			join("", <G>) eq join("", @parts) or die "the parts are mixed up";
		}' "$T/ordered"
}
# Without file handles, the mount cannot tell whether the kernel has taken a smaller size.
test_a_direct_append_keeps_its_order_after_a_truncation() {
	mkdir "$T/unsure"
	setpriv --bounding-set -dac_read_search \
		"$PAXFS" mount "$(store_endpoints)" "$T/unsure" -o nodirectmmap,max_background=3 3>&-
	trap 'umount "$T/unsure"' EXIT
	# shellcheck disable=SC2016 # for perl
	perl -MFcntl -e 'require "syscall.ph";
		@parts = map { sprintf "%033d\n", $_ } 1 .. 600;
		$vector = join "", map { pack "PQ", $_, length } @parts;
		pipe R, W;
		for $round (1 .. 10) {
			($here, $there) = map "$_/unsure$round", @ARGV;
			open G, "+>", $there and syswrite G, "start\n" x 10 and close G or die $!;
			sysopen F, $here, O_RDWR | O_DIRECT and open G, "<", $here and truncate $there, 6 or die $!;
			syscall(&SYS_sendfile, fileno W, fileno G, 0, 100) == 6 or die $!; # a short READ
			syscall(&SYS_pwritev2, fileno F, $vector, 600, 0, 0, 16) == 20400 or die $!; # RWF_APPEND
			join("", <G>) eq join("", @parts) or die "the parts are mixed up";
		}' "$T/unsure" "$MNT"
}
test_with_cache_fsync() { # alone it keeps its claims; beside others it releases them under open files
	local mix
	MOUNT_OPTIONS=cache=fsync mount_at "$FSYNC"
	MOUNT_OPTIONS=cache=fsync mount_at "$FSYNC2"
	MOUNT_OPTIONS=cache=close mount_at "$CLOSE"
	for mix in own-mapping follow same-page cut; do race $mix 20 "$FSYNC"; done
	race all 4 "$FSYNC"
	[ "$(mount_figure "$FSYNC" claim_batches)" -gt 0 ]
	race all 4 "$FSYNC" "$FSYNC2" "$MNT"
	MOUNT_OPTIONS=cache=close race all 10 "$FSYNC" "$CLOSE"
}
test_with_upgrades() { # mappings may lag during a pause, as during an election
	local mix PAGES_KILL='' # kills would take the place of the upgrades
	for mix in same-page locked-store extend all; do PAGES_UPGRADE=1 race $mix 7 "$MNT2" "$MNT3"; done
}
test_fsck_is_clean() { "$PAXFS" fsck --endpoints "$(store_endpoints)"; }
run_tests
