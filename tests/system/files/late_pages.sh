#!/bin/bash
# A program changes a mapping on $MNT2 and ends. Before Linux 6.16, its pages then still wait in the kernel.
# No unmount loses them, and no later call of that machine overtakes them. `make test-kernels` runs such kernels.
# shellcheck disable=SC2016 # for perl and inner shells
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "$0")/../lib/namespace_lib.sh"
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
# shellcheck source=tests/system/lib/player_lib.sh
. "$(dirname "$0")/../lib/player_lib.sh"

AS=()
as_user() { AS=(setpriv --reuid daemon --regid daemon --clear-groups env PAXFS_CACHE_DIR="$T/user" PAXFS_KEY_FILE="$T/user/key"); }
is_unmounted() { ! grep -q " $MNT2 fuse" /proc/mounts; }
begin() { # mounts $MNT2 anew. H and S are a new directory, through $MNT2 and through $MNT
	local name=d$SRANDOM
	EP=$(store_endpoints)
	export PAXFS_ENDPOINTS=$EP
	kill -CONT "$(node_pid 1)" # an earlier test may have failed
	unmount_quietly "$MNT2"
	H=$MNT2/$name S=$MNT/$name
	mkdir -m 777 "$S"
	PAXFS_KEY_FILE=$(mount_key) "${AS[@]}" "$T/paxfs" mount -f "$EP" "$MNT2" ${MOUNT_OPTIONS:+-o "$MOUNT_OPTIONS"} >"$T/data/mount2.log" 2>&1 3>&- &
	MOUNT=$!
	until_true 30 "${AS[@]}" test -d "$H"
}
store() { "${AS[@]}" "$T/mapstore" once "$H/f"; }
is_whole() { cmp "$T/whole" "$@"; }
survives_kill() { # the mount may die as soon as the unmount has returned
	signal_now KILL "$MOUNT" 2>/dev/null || true
	is_unmounted
	is_whole "$S/f"
}
ends_whole() {
	until_true 120 is_unmounted
	wait "$MOUNT"
	is_whole "$S/f"
}
writes_late() { grep -q '^nr_writeback_temp' /proc/vmstat || { skip "munmap waits from Linux 6.16 on" && false; }; }
strand() { # the program stores and ends while the node is frozen
	local program bdi
	bdi=/sys/class/bdi/$(findmnt -rno MAJ:MIN "$MNT2")
	echo 10 >"$bdi/max_ratio" # otherwise the kernel would throttle the program until the node is back
	echo 10 >"$bdi/min_ratio"
	"${AS[@]}" "$T/mapstore" stop "$H/f" &
	program=$!
	until_true 60 is_frozen $program
	kill -STOP "$(node_pid 1)"
	kill -CONT $program
	wait $program
}

test_start() {
	chmod 755 "$T"
	install -d -o daemon "$T/user" "$MNT2"
	install "$PAXFS" "$T/paxfs"
	install "$PROG/mapstore" "$T/mapstore"
	install "$PROG/nouserns.so" "$T/nouserns.so"
	mkdir "$T/sbin"
	ln -s "$PAXFS" "$T/sbin/umount.fuse.paxfs"
	"$T/mapstore" once "$T/whole"
	"$PAXFS" local up --data "$T/data" --mount "$MNT" --nodes 1 --groups 2
	EP=$(store_endpoints)
	PAXFS_ENDPOINTS=$EP store_close
	install -m 600 -o daemon "$(mount_key)" "$T/user/key"
}

# ---- unmounts ----

test_paxfs_umount_waits() {
	begin
	store
	"$PAXFS" umount "$MNT2"
	survives_kill
}
test_umount_waits() {
	begin
	store
	umount -i "$MNT2"
	[ -n "${MOUNT_OPTIONS:-}" ] || survives_kill
	is_whole "$S/f"
}
test_the_helper_waits() {
	begin
	mount -t overlay -o "lowerdir=$T/sbin:/sbin" helper /sbin
	trap 'umount -l /sbin' EXIT
	store
	umount -l "$MNT2"
	survives_kill
}
test_the_system_call_loses_nothing() { # with -l, umount(8) asks the mount nothing
	begin
	store
	umount -icl "$MNT2"
	ends_whole
}
test_the_program_outlives_the_unmount() {
	local program
	begin
	"$T/mapstore" stop "$H/f" &
	program=$!
	until_true 60 is_frozen $program
	umount -icl "$MNT2"
	kill -CONT $program
	wait $program
	ends_whole
}
test_a_signal_loses_nothing() { # as at a shutdown, or at the end of a pod
	begin
	store
	kill "$MOUNT"
	ends_whole
}
test_a_shutdown_waits() { # as paxfs-flush.service does
	begin
	store
	umount -icl "$MNT2"
	"$PAXFS" umount --wait --timeout 90s --discard
	survives_kill
}
test_local_down_waits() {
	begin
	"$PAXFS" umount "$MNT2"
	H=$S store
	"$PAXFS" local down --data "$T/data"
	"$PAXFS" local up --data "$T/data"
	is_whole "$S/f"
}
test_a_user_loses_nothing() {
	as_user
	begin
	store
	"${AS[@]}" "$T/paxfs" umount "$MNT2"
	survives_kill
}
test_fusermount_loses_nothing() {
	as_user
	begin
	store
	"${AS[@]}" fusermount3 -u "$MNT2"
	ends_whole
}
test_a_users_program_outlives_the_unmount() {
	local program
	as_user
	begin
	"${AS[@]}" "$T/mapstore" stop "$H/f" &
	program=$!
	until_true 60 is_frozen $program
	"${AS[@]}" fusermount3 -uz "$MNT2"
	kill -CONT $program
	wait $program
	ends_whole
}

# ---- later calls ----

test_a_new_name_shows_the_whole_file() {
	begin
	store
	mv "$H/f" "$H/moved"
	is_whole "$S/moved"
	store
	ln "$H/f" "$H/linked"
	is_whole "$S/linked"
	mkdir "$H/draft"
	H=$H/draft store
	mv "$H/draft" "$H/live"
	is_whole "$S/live/f"
	rm "$H/f"
	touch "$H/old"
	store
	perl -e 'require "syscall.ph"; syscall(&SYS_renameat2, -100, $ARGV[0], -100, $ARGV[1], 2) == 0 or die $!' "$H/old" "$H/f"
	is_whole "$S/old"
}
test_no_page_follows_a_change_of_the_file() {
	begin
	store
	perl -e 'utime 1e9, 1e9, shift or die' "$H/f"
	sync "$H/f"
	[ "$(stat -c %Y "$S/f")" = 1000000000 ]
	rm "$H/f"
	store
	perl -e 'open F, ">", shift or die; sysseek F, 4 << 20, 0; syswrite F, "\0" or die; close F or die' "$H/f"
	cmp -n 4M /dev/zero "$S/f"
}
begin_slowly() { MOUNT_OPTIONS=${MOUNT_OPTIONS:+$MOUNT_OPTIONS,}max_background=1 begin; }
test_the_last_page_is_no_hole() { # behind the pages of another file
	local program
	begin_slowly
	"$T/mapstore" stop "$H/f" &
	program=$!
	until_true 60 is_frozen $program
	"$T/mapstore" once "$H/other"
	kill -CONT $program
	wait $program
	perl -e 'open F, shift or die; my $last = (4 << 20) - 8192; exit(sysseek(F, $last, 3) != $last)' "$H/f"
}
test_no_store_undoes_a_later_write() { # though no background slot is free for a wait
	begin_slowly
	printf old >"$S/f"
	player_start
	hear ok open a "$H/f"
	hear ok poke a map
	perl -MFcntl -e 'sysopen F, shift, O_WRONLY and syswrite F, "new" or die $!' "$H/f" # a close before it would write back
	hear ok fsync a
	player_end
	[ "$(<"$S/f")" = new ]
}
test_a_snapshot_has_the_pages() {
	begin_slowly
	store
	"$PAXFS" snapshot create late
	is_whole "$MNT/.paxfs/snapshots/late/${S##*/}/f"
}
test_a_transaction_has_the_pages() {
	begin
	"$PAXFS" txn --mount "$MNT2" -- "$T/mapstore" once "$H/f"
	is_whole "$S/f"
}
test_an_upgrade_stores_the_pages() {
	begin
	store
	"$PAXFS" mount --upgrade "$MNT2"
	is_whole "$S/f"
}

# ---- outages, and programs that the wait does not concern ----

test_an_outage_keeps_the_pages() {
	writes_late || return 0
	begin
	strand
	exits 3 'stays mounted' "$PAXFS" umount -t 1 "$MNT2"
	kill "$MOUNT"
	until_true 30 grep 'a second signal drops' "$T/data/mount2.log"
	exits 3 'storing changes of mapped files' "$PAXFS" umount --wait -t 2
	kill -CONT "$(node_pid 1)"
	ends_whole
}
test_a_loss_is_never_silent() {
	writes_late || return 0
	[[ ${MOUNT_OPTIONS:-} != *cache=fsync* ]] || { skip "umount.sh tests the loss of a queue" && return; }
	begin
	strand
	exits 1 'has lost [0-9]+ change' "$PAXFS" umount -t 1 --discard "$MNT2"
	as_user
	AS=(env LD_PRELOAD="$T/nouserns.so" "${AS[@]}")
	begin
	strand
	"${AS[@]}" fusermount3 -u "$MNT2"
	kill -CONT "$(node_pid 1)"
	if wait "$MOUNT"; then die "the mount has reported success"; fi
	grep 'allows no user namespace' "$T/data/mount2.log"
	grep 'changes of mapped files may be lost' "$T/data/mount2.log"
}
test_a_full_queue_starves_nobody() {
	local program
	begin
	"$T/mapstore" churn "$H/busy" 2>/dev/null 3>&- &
	program=$!
	until_true 60 grep -q b "$S/busy"
	timeout 120 perl -e 'my $f = shift; open F, "+>", $f or die; syswrite F, "x" x 5000; rename $f, "$f.new" or die' "$H/other"
	exits 1 busy timeout 120 "$PAXFS" umount "$MNT2"
	kill "$MOUNT"
	until_true 120 is_unmounted
	kill $program 2>/dev/null || true
}
test_an_idle_mapper_delays_no_unmount() {
	local program
	begin
	"$T/mapstore" stop "$H/f" &
	program=$!
	until_true 60 is_frozen $program
	sync "$H"
	kill -STOP "$(node_pid 1)"
	kill "$MOUNT"
	until_true 10 is_unmounted
	kill -KILL $program
	kill -CONT "$(node_pid 1)"
	wait "$MOUNT"
}
run_tests
