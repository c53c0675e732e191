#!/bin/bash
# Programs on two mounts, and on one, find each other's changes at once; none hangs; options of a mount.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
MNT3=$T/mnt3

# run_case CASE DIR...: what hangs in the kernel is freed by cutting the mount off, and is a failure
run_case() {
	local rc=0
	timeout -k 1 $((60 << ${GUEST_SHIFT:-0})) "$PROG/coherence" "$@" || rc=$?
	[ $rc -eq 0 ] && return 0
	[ $rc -lt 124 ] || umount -f "$2"
	die "coherence $1: exit $rc"
}
on_two() { run_case "$1" "$MNT2" "$MNT"; }
mount3() { "$PAXFS" mount "$(store_endpoints)" "$MNT3" -o "$1"; }
remount() { "$T/mount.fuse.paxfs" "$(store_endpoints)" "$MNT3" -o "remount,user_id=0,group_id=0,$1"; }
fails() {
	if "$@"; then die "it should have failed: $*"; fi
}
shown() { awk -v m="$MNT3" '$2 == m {print $4}' /proc/mounts; }
clean_up_here() {
	unmount_quietly "$MNT3"
	cleanup
}
export CLEANUP=clean_up_here

test_start() {
	store_up 3 4
	chmod 1777 "$MNT"
	chmod 755 "$T" # other users come by
	mkdir "$MNT3"
	second_mount
	ln -s "$PAXFS" "$T/mount.fuse.paxfs"
}
test_the_end_moves_at_once() { on_two end_moves; }
test_same_size_and_time() { on_two forged; }
test_setattr_hides_nothing() { on_two hidden_by_setattr; }
test_truncation_of_mapped_pages() { on_two truncate_dirty; }
test_write_back_extends_nothing() { on_two write_back_extends_nothing; }
test_pages_of_two_mounts() { on_two both_pages; }
test_chmod_beside_appends() { on_two chmod_beside_appends; }
test_utimens_beside_an_append() { on_two utimens_beside_an_append; }
test_starved_utimens_beside_an_append() { on_two starved_utimens_beside_an_append; }
in_a_transaction() { # in_a_transaction CASE MOUNT
	local view
	view=$(cd "$2" && "$PAXFS" txn begin)
	run_case "$1" "$(mktemp -d -p "$view")"
	"$PAXFS" txn commit "$view"
}
on_one() { # on_one CASE: in each mode, and in a transaction
	local o
	for o in rw cache=close cache=fsync nodirectmmap; do
		mount3 $o
		run_case "$1" "$MNT3"
		[[ $o == cache=* ]] || in_a_transaction "$1" "$MNT3"
		umount "$MNT3"
	done
}
test_read_into_a_mapping() { on_one read_into_a_mapping; }
test_read_into_a_locked_page() { on_one read_into_a_locked_page; }
test_fault_overtakes_a_write() { on_one fault_overtakes_a_write; }
test_append_beside_a_busy_reader() { "$PROG/coherence" append_beside_a_busy_reader "$MNT2"; }
test_append_beside_a_busy_seeker() { # in a transaction, no disk takes time; user-mode Linux names no calls
	[ -e /proc/self/syscall ] || { skip "the kernel lacks /proc/PID/syscall" && return; }
	in_a_transaction append_beside_a_busy_seeker "$MNT2"
}
test_append_beside_write_back() { on_one append_beside_write_back; }
test_copy_beside_stores() { run_case copy_beside_stores "$MNT2"; }
test_append_beside_exec() { run_case append_beside_exec "$MNT2"; }
test_write_beside_truncations() { on_two write_beside_truncations; }
test_direct_writes_beside_stores() { on_one direct_writes_beside_stores; }
test_edges_of_a_hole() {
	on_one hole_beside_stores
	linux_is_at_least 6.16 || { skip "its second half needs Linux 6.16" && return; }
	on_one read_beside_a_hole
}
test_mappings_in_a_transaction() { in_a_transaction copy_beside_stores "$MNT2"; }
test_stat_beside_a_write_in_a_transaction() { in_a_transaction stat_beside_a_write "$MNT2"; }
test_unlock_keeps_a_lease() { # below the root, st_ino differs from the node id
	mkdir "$MNT/lease"
	run_case unlock_keeps_a_lease "$MNT2/lease" "$MNT/lease"
}
test_store_into_a_punched_end() { on_two store_into_a_punched_end; }
has_claims() { touch "$1" "$1" "$1" && [ "$(mount_figure "$MNT3" claims_taken)" -gt "$2" ]; }
from_a_claim() { # from_a_claim CASE MOUNT...: it begins in a directory that $MNT3 has claimed
	local dir mounts=("${@:2}")
	dir=$(basename "$(mktemp -d -p "$MNT")")
	chmod 1777 "$MNT/$dir"
	until_true 20 has_claims "$MNT3/$dir" "$(mount_figure "$MNT3" claims_taken)"
	run_case "$1" "${mounts[@]/%//$dir}"
}
test_with_cache_fsync() {
	local c
	mount3 cache=fsync
	for c in end_moves forged hidden_by_setattr truncate_dirty write_back_extends_nothing both_pages \
		chmod_beside_appends utimens_beside_an_append write_beside_truncations setid_from_afar; do
		from_a_claim $c "$MNT3" "$MNT"
		from_a_claim $c "$MNT" "$MNT3"
	done
	for c in append_beside_a_busy_reader copy_beside_stores append_beside_exec stat_beside_a_write noatime; do
		from_a_claim $c "$MNT3"
	done
	umount "$MNT3"
}
test_read_beside_a_lease() { run_case read_beside_a_lease "$MNT2"; }
test_without_file_handles() { # as an ordinary user's mount
	setpriv --bounding-set -dac_read_search "$PAXFS" mount "$(store_endpoints)" "$MNT3" -o strictatime
	setpriv --bounding-set -dac_read_search "$PROG/coherence" read_into_a_mapping "$MNT3"
	run_case read_into_a_mapping "$MNT3" # with more capabilities, its /proc/PID/fd is closed to the mount
	in_a_transaction read_into_a_mapping "$MNT3"
	run_case unlock_keeps_a_lease "$MNT3" "$MNT"
	umount "$MNT3"
}
test_libfuse_had_nothing_to_say() { fails grep 'fuse:' "$T/data/mount.log"; }
test_set_id_bits_as_elsewhere() {
	mkdir -m 1777 "$T/here"
	"$PROG/coherence" setid "$T/here" >"$T/expected"
	[ "$(wc -l <"$T/expected")" -eq 168 ]
	"$PROG/coherence" setid "$MNT2" >"$T/found"
	diff "$T/expected" "$T/found"
	note "set-id bits: $(wc -l <"$T/found") cases as on $(stat -f -c %T "$T/here")"
}
test_set_id_bits_from_afar() { on_two setid_from_afar; }
test_o_noatime() { "$PROG/coherence" noatime "$MNT2"; }
test_strictatime() {
	mount3 strictatime
	"$PROG/coherence" strictatime "$MNT3"
	umount "$MNT3"
	fails "$PROG/coherence" strictatime "$MNT2"
}
test_every_option_mounts() {
	local o
	for o in ro rw noatime relatime norelatime strictatime nostrictatime atime lazytime nolazytime \
		diratime nodiratime iversion silent loud sync async dirsync suid nosuid dev nodev exec noexec \
		timeout=5 max_background=9 fsname=x; do
		mount3 "$o" || die "option $o"
		ls "$MNT3" >"$T/ls"
		umount "$MNT3"
	done
}
test_remount() {
	local rc
	mount3 nosuid
	remount ro,nosuid
	[[ $(shown) == ro,nosuid,* ]]
	fails touch "$MNT3/f"
	remount rw,nosuid,noexec
	[[ $(shown) == rw,nosuid,noexec,* ]]
	exec 7>"$MNT3/f"
	rc=0
	remount ro 2>"$T/err" || rc=$?
	[ $rc -eq 32 ]
	grep -q 'open for writing' "$T/err"
	exec 7>&-
	umount "$MNT3"
	mount3 ro
	rc=0
	remount rw 2>"$T/err" || rc=$?
	[ $rc -eq 32 ]
	grep -q 'mounted read-only' "$T/err"
	[[ $(shown) == ro,* ]]
	umount "$MNT3"
	rc=0
	remount ro 2>"$T/err" || rc=$?
	[ $rc -eq 32 ] && grep -q 'is not a mount of paxfs' "$T/err"
}
map_appended() { printf 'append a %s\nmap a x\n' "$1/appended" | "$PROG/fdplay" | tail -n 1; }
test_nodirectmmap_is_as_before_linux_6_6() {
	local here=ok
	linux_is_at_least 6.6 || here=ENODEV
	echo text >"$MNT/appended"
	[ "$(map_appended "$MNT")" = $here ]
	mount3 nodirectmmap
	[ "$(map_appended "$MNT3")" = ENODEV ]
	umount "$MNT3"
}
test_a_libfuse_without_custom_io() { # as from 3.18.3 on; the kernel must still get the flags that libfuse 3.14 lacks
	printf '#include <errno.h>\nint fuse_session_custom_io(void) { return -ENOTSUP; }\n' |
		gcc -shared -fPIC -o "$T/refuse.so" -x c -
	echo text >"$MNT/appended"
	LD_PRELOAD=$T/refuse.so mount3 rw
	[ "$(map_appended "$MNT3")" = "$(map_appended "$MNT")" ]
	umount "$MNT3"
}
# Last: takes the store down. The process of the mount is held where only SIGKILL gets at it.
test_down_frees_who_waits_for_a_mount_that_hangs() {
	local pid waiting rc=0
	pid=$(server_of "$(mount_pid)")
	umount "$MNT2"
	"$PROG/coherence" hold "$pid" >"$T/hold" 2>&1 3>&- &
	until_true 10 grep held "$T/hold"
	stat "$MNT/unknown" >"$T/waited" 2>&1 3>&- &
	waiting=$!
	"$PAXFS" local down --data "$T/data" >"$T/down" || rc=$?
	cat "$T/down"
	[ $rc -eq 0 ]
	grep -q 'its connection to the kernel was cut' "$T/down"
	grep -q 'the mount did not stop in time and was killed' "$T/down"
	grep -q 'stopped 4 processes' "$T/down"
	until_true 10 gone "$waiting"
	[ ! -e "$T/data/mount.pid" ]
	fails grep " $MNT " /proc/mounts
}
run_tests
