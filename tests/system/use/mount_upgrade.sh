#!/bin/bash
# Programs notice only a pause when their mount is upgraded (mount/handover/UPGRADE.md).
#
# UPGRADES        in each caching mode (50)
# UPGRADE_INODES  that the kernel knows while the pause is measured (2000); 1,000 other files are open
# KEEP_STATE      a file that gets the saved state of a_late_successor (tests/stores/README.md)
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
# shellcheck source=tests/system/lib/player_lib.sh
. "$(dirname "$0")/../lib/player_lib.sh"
# shellcheck source=tests/system/lib/view_lib.sh
. "$(dirname "$0")/../lib/view_lib.sh"

declare -A workers
leave() {
	touch "$T/stop"
	cleanup
}
CLEANUP=leave

is() { [ "$1" = "$2" ] || die "\"$1\" instead of \"$2\""; }
remount() { # remount OPTIONS: at $MNT2; sets ANCHOR
	unmount_quietly "$MNT2"
	rm -f "$T/stop"
	PAXFS_ENDPOINTS=$(store_endpoints)
	export PAXFS_ENDPOINTS
	PAXFS_KEY_FILE=$(mount_key) "$PAXFS" mount "$PAXFS_ENDPOINTS" "$MNT2" -f -o "$1" \
		>>"$T/data/second.log" 2>&1 3>&- &
	ANCHOR=$!
	until_true 60 grep -q " $MNT2 fuse" /proc/mounts
	ls "$MNT2" >/dev/null
}
upgrade() {
	local old
	old=$(server_of "$ANCHOR")
	"$PAXFS" mount --upgrade "$@" "$MNT2" 5>&- || return
	[ "$(server_of "$ANCHOR")" != "$old" ] || die "the old server still serves"
}
begin() { # begin NAME COMMAND...: of a worker, which prints "ready"
	: >"$T/$1.out"
	"${@:2}" >"$T/$1.out" 3>&- 5>&- &
	workers[$1]=$!
	until_true 120 grep -q ready "$T/$1.out"
}
steady() { "$PROG/steady" "$@" "$T/stop"; }
finish() {
	local name
	touch "$T/stop"
	for name in "${!workers[@]}"; do wait "${workers[$name]}" || die "$name has failed"; done
}
rounds_of() { awk 'END {print $1}' "$T/$1.out"; }
longest_of() { awk 'END {print $2}' "$T/$1.out"; }

insert_rows() { # insert_rows DATABASE: in one connection
	local rows=0
	coproc sqlite3 -bail -cmd '.timeout 120000' "$1"
	until [ -e "$T/stop" ]; do
		echo "insert into t values (randomblob(99)); select 1;" >&"${COPROC[1]}"
		read -r _ <&"${COPROC[0]}"
		[ $((++rows)) -gt 1 ] || echo ready
		pass_seconds 0.05
	done
	echo .quit >&"${COPROC[1]}"
	wait
	echo $rows
}
in_a_container() { # in_a_container DIR: it keeps no other mount alive than a bind mount of DIR
	mkdir -p "$T/inside"
	# shellcheck disable=SC2016 # the inner shell expands it
	unshare -m -p -f sh -ec 'mount --bind "$1" "$2"
		awk "/ fuse.paxfs/ {print \$2}" /proc/mounts | grep -vxF "$2" | xargs umount -cil || true
		exec "$3" names "$2" "$4"' sh "$1" "$T/inside" "$PROG/steady" "$T/stop"
}
waiters_are() { [ "$("$PAXFS" locks "$MNT" | grep -c "wait.*/$2\$\|/$2 .*wait")" = "$1" ]; }

begin_work() { # begin_work NAME: of a new directory
	local dir=$MNT2/$1
	mkdir -p "$dir"/{cwd,bound}
	head -c 8 /dev/zero >"$dir/counter"
	sqlite3 "$dir/db" 'pragma journal_mode = wal; create table t(x)'
	begin append steady append "$dir/log"
	begin sqlite1 insert_rows "$dir/db"
	begin sqlite2 insert_rows "$dir/db"
	begin count1 steady count "$dir/counter"
	begin count2 steady count "$dir/counter"
	begin count3 steady count "$MNT/$1/counter"
	begin deleted steady deleted "$dir/deleted"
	begin cwd steady names "$dir/cwd"
	begin list steady list "$MNT2/listed"
	begin snapshot steady reread "$MNT2/.paxfs/snapshots/first/past"
	begin snapshot_list steady list "$MNT2/.paxfs/snapshots/first/listed"
	begin container in_a_container "$dir/bound"
}
check_work() { # check_work DIR
	seq "$(rounds_of append)" | cmp - "$1/log"
	is $(($(od -An -td8 "$1/counter"))) $(($(rounds_of count1) + $(rounds_of count2) + $(rounds_of count3)))
	is "$(sqlite3 "$1/db" 'pragma integrity_check')" ok
	is "$(sqlite3 "$1/db" 'select count(*) from t')" $(($(rounds_of sqlite1) + $(rounds_of sqlite2)))
}
upgrades_under_work() { # upgrades_under_work NAME OPTIONS [COUNT [PROGRAM]]: PROGRAM mounts, and takes every other turn
	local mount turn programs=("${4:-$PAXFS}" "$PAXFS")
	PAXFS=${programs[0]} remount "$2"
	trap 'touch "$T/stop"' EXIT
	player_start
	hear ok open a "$MNT2/$1.lock"
	hear ok flock a x
	for mount in "$MNT" "$MNT2"; do
		flock "$mount/$1.lock" test -e "$T/$1.unlocked" 3>&- 5>&- &
		workers[waiter on $mount]=$!
	done
	begin_work "$1"
	for turn in $(seq "${3:-${UPGRADES:-50}}"); do
		PAXFS=${programs[turn % 2]} upgrade
		[ "/proc/$(server_of "$ANCHOR")/exe" -ef "${programs[turn % 2]}" ]
	done
	until_true 10 waiters_are 2 "$1.lock"
	touch "$T/$1.unlocked"
	hear ok close a
	finish
	player_end
	check_work "$MNT/$1"
	note "$1: $(rounds_of append) appends, the longest took $(longest_of append) ms; $(rounds_of count1) locks"
}

test_start() {
	store_up 1 4
	mkdir "$MNT2" "$MNT/listed"
	touch "$MNT"/listed/{1..20}
	echo "as it was" >"$MNT/past"
	"$PAXFS" snapshot create first
	echo "as it is" >"$MNT/past"
}
test_a_few() { upgrades_under_work few cache=fsync 3; }
test_default() { upgrades_under_work default rw; }
test_cache_close() { upgrades_under_work close cache=close; }
test_cache_fsync() { upgrades_under_work fsync cache=fsync; }
test_default_of_the_release() { upgrades_under_work default2 rw 5 "$RELEASE"; }
test_cache_close_of_the_release() { upgrades_under_work close2 cache=close 5 "$RELEASE"; }
test_cache_fsync_of_the_release() { upgrades_under_work fsync2 cache=fsync 5 "$RELEASE"; }

# The third waiter gets a bell when the first leaves.
test_the_release_takes_over_a_rung_waiter() {
	local mount waiters=()
	remount rw
	exec 5>"$MNT/rung.lock"
	flock 5
	for mount in "$MNT" "$MNT" "$MNT2"; do
		flock "$mount/rung.lock" true 3>&- 5>&- &
		waiters+=($!)
		until_true 10 waiters_are ${#waiters[@]} rung.lock
	done
	kill "${waiters[0]}"
	until_true 10 waiters_are 2 rung.lock
	PAXFS=$RELEASE upgrade
	exec 5>&-
	wait "${waiters[1]}"
	wait "${waiters[2]}"
	"$PAXFS" fsck
	"$RELEASE" fsck
}

shows() { ask peek a ${#1} && [ "$got" = "ok $1" ]; }
test_a_dirty_page_undoes_no_write() {
	remount rw
	printf ........ >"$MNT/page"
	player_start
	hear ok open a "$MNT2/page"
	hear ok poke a mine
	upgrade
	printf ours | dd of="$MNT/page" bs=4 seek=1 conv=notrunc status=none
	until_true 10 shows mineours # no call asks the mount
	player_end
	is "$(<"$MNT/page")" mineours
}
test_pages_of_a_closed_file_are_checked() {
	remount rw
	echo old >"$MNT/closed"
	touch -d @1 "$MNT/closed"
	is "$(<"$MNT2/closed")" old
	upgrade
	echo new 1<>"$MNT/closed"
	touch -d @1 "$MNT/closed"
	is "$(<"$MNT2/closed")" new
}
test_a_waiter_can_be_killed_afterwards() {
	local waiter
	remount rw
	player_start
	hear ok open a "$MNT/wanted"
	hear ok flock a x
	flock "$MNT2/wanted" true 3>&- 5>&- &
	waiter=$!
	until_true 10 waiters_are 1 wanted
	upgrade
	kill $waiter
	until_true 10 gone $waiter
	player_end
	flock -w 10 "$MNT/wanted" true
}
test_a_mounted_snapshot() {
	remount snapshot=first
	begin reader steady reread "$MNT2/past"
	upgrade
	upgrade
	finish
	is "$(<"$MNT2/past")" "as it was"
}
test_a_snapshot_is_deleted_between_upgrades() {
	"$PAXFS" snapshot create second --endpoints "$(store_endpoints)"
	remount rw
	exec 8<"$MNT2/.paxfs/snapshots/second/past" 9<"$MNT2/.paxfs/snapshots/second/listed"
	upgrade
	stat -L /dev/fd/8
	"$PAXFS" snapshot rm second --endpoints "$(store_endpoints)"
	until_true 10 sh -c '! stat -L /dev/fd/8'
	upgrade
	exec 8<&- 9<&-
	is "$(ls "$MNT2/.paxfs/snapshots")" first
}

test_an_open_transaction_delays_it() {
	remount rw
	channel "$MNT2"
	view_begin
	echo kept >"$V/kept"
	begin append steady append "$MNT2/beside"
	if upgrade 2>"$T/said"; then die "it did not wait"; fi
	grep "transaction $ID .*--force" "$T/said"
	finish
	[ "$(longest_of append)" -lt 5000 ] || die "the mount has paused"
	must commit "$ID"
	is "$(<"$MNT/kept")" kept
}
test_force_aborts_a_transaction() {
	local aborted
	remount rw
	channel "$MNT2"
	view_begin
	aborted=$ID
	exec 8>"$V/aborted" 9<"$V"
	upgrade --force
	if echo late >&8 || request commit "$ID"; then die "the transaction lives"; fi
	exec 8>&- 9<&-
	view_begin
	[ "$ID" -gt "$aborted" ]
	echo next >"$V/next"
	must commit "$ID"
	[ -e "$MNT/next" ]
	[ ! -e "$MNT/aborted" ]
}

# A transaction keeps the server from pausing, after its successor has reached the store.
begin_upgrade() { # sets SERVER, SUCCESSOR and COMMAND
	SERVER=$(server_of "$ANCHOR")
	channel "$MNT2"
	view_begin
	: >"$T/data/second.log"
	upgrade 2>"$T/said" 7>&- 8>&- 9>&- &
	COMMAND=$!
	until_true 30 grep "waits for transaction $ID" "$T/data/second.log"
	SUCCESSOR=$(server_of "$ANCHOR")
}
abort_in_background() { # each close of the channel waits for the pause, so this shell closes it first
	rm -f "$T/closed"
	(until_true 30 test -e "$T/closed" && send abort "$ID" && until_true 120 gone "$COMMAND") 3>&- 5>&- &
	exec 7>&-
	touch "$T/closed"
}
save_without_successor() {
	begin_upgrade
	kill -STOP "$SUCCESSOR"
	abort_in_background
	until_true 30 gone "$SERVER"
}
test_the_result_of_a_commit_arrives() {
	remount rw
	begin_upgrade
	echo kept >"$V/committed"
	send commit "$ID"
	wait "$COMMAND"
	receive
	is "$(<"$MNT/committed")" kept
}
test_a_late_successor() { # mount_saved_test.c expects this state
	remount cache=fsync,session_timeout=60
	printf ........ >"$MNT/late"
	begin list steady list "$MNT2/listed"
	player_start
	hear ok open a "$MNT2/late"
	hear ok flock a x
	hear ok lock a w
	hear "ok ." read a 0 1
	flock "$MNT2/late" true 3>&- 5>&- &
	workers[waiter]=$!
	hear ok open b "$MNT2/nameless"
	hear ok write b 0 kept
	rm "$MNT2/nameless"
	begin snapshot steady reread "$MNT2/.paxfs/snapshots/first/past"
	until_true 10 waiters_are 1 late
	hear ok poke a mine
	save_without_successor
	[ -z "${KEEP_STATE:-}" ] || cat "$(find "/proc/$ANCHOR/fd" -lname '/memfd:paxfs-state*')" >"$KEEP_STATE"
	printf ours | dd of="$MNT/late" bs=4 seek=1 conv=notrunc status=none
	if flock -w 1 "$MNT/late" true; then die "the lock is lost"; fi
	kill -CONT "$SUCCESSOR"
	wait "$COMMAND"
	until_true 10 shows mineours
	hear "ok kept" read b 0 4
	player_end
	finish
}
test_a_session_that_ends_meanwhile_fences_locked_files() {
	remount rw
	printf ........ | tee "$MNT/fenced" >"$MNT/free"
	player_start
	hear ok open a "$MNT2/fenced"
	hear ok open b "$MNT2/free"
	hear ok lock a w
	hear ok poke a mine
	save_without_successor
	"$PAXFS" clients --evict "$("$PAXFS" clients | awk -v m=":$MNT2" '$NF ~ m "$" {print $1}' | tail -n 1)"
	kill -CONT "$SUCCESSOR"
	wait "$COMMAND"
	hear EIO write a 0 late
	hear EIO write a 0 late
	hear EIO write b 0 free
	echo other >"$MNT2/free"
	until_true 10 eval '! ask peek a 4'
	wait "$PLAYER" || is "$(kill -l $?)" BUS
	is "$(<"$MNT/fenced")" ........
}
test_it_serves_on_if_the_store_goes_away() {
	remount rw
	begin append steady append "$MNT2/outage"
	begin_upgrade
	kill_node 1 STOP
	trap 'kill_node 1 CONT' EXIT
	pass_seconds 1 # the next append is under way
	abort_in_background
	if wait "$COMMAND"; then die "it saved during a write"; fi
	kill_node 1 CONT
	grep 'a call does not end' "$T/said"
	finish
	seq "$(rounds_of append)" | cmp - "$MNT/outage"
	is "$(server_of "$ANCHOR")" "$SERVER"
	upgrade
}
test_a_refresh_needs_a_parked_read() { # an append must drop the page that a fault has locked
	remount rw
	{
		printf a
		until [ -e "$T/append" ] || [ -e "$T/stop" ]; do pass_seconds 0.01; done
		printf b
	} >>"$MNT2/faulted" 3>&- &
	workers[append]=$!
	until_true 10 test -s "$MNT/faulted"
	player_start
	hear ok open a "$MNT2/faulted"
	hear "ok a" read a 0 1
	begin_upgrade
	dd if="$MNT2/faulted" iflag=nocache count=0
	kill_node 1 STOP
	trap 'kill_node 1 CONT' EXIT
	touch "$T/append"
	pass_seconds 0.5 # these three waits only make the order likely
	abort_in_background
	pass_seconds 0.5
	echo peek a 1 >&5
	pass_seconds 0.5
	kill_node 1 CONT
	wait "$COMMAND" || die "$(<"$T/said")"
	read -r _ <&6
	finish
	shows ab
	player_end
}
test_a_refresh_writes_many_pages_back() { # the kernel sends each page after the last one's answer
	remount rw
	trap 'touch "$T/stop"' EXIT
	truncate -s 1M "$MNT/dirty"
	begin dirty steady dirty "$MNT2/dirty"
	begin append steady append "$MNT/dirty"
	for _ in {1..8}; do upgrade; done
	finish
	seq "$(rounds_of append)" | cmp -i 0:1M - "$MNT/dirty"
	note "the longest round took $(longest_of dirty) ms"
}
test_it_carries_what_a_crash_has_left() {
	local server
	remount rw
	mkdir "$MNT2/removed"
	channel "$MNT2"
	view_begin
	exec 5<>"$MNT2/locked" 6<"$V" 8<"$MNT2/removed" 9<"$MNT2/.paxfs/snapshots/first/past"
	flock 5
	rmdir "$MNT2/removed"
	kill -KILL "$(server_of "$ANCHOR")"
	ls "$MNT2/.paxfs/snapshots/first"
	upgrade
	server=$(server_of "$ANCHOR")
	if echo late >&5 || send list || head -c 1 <&9; then die "a lost descriptor works"; fi
	is "$(stat -L -c %h /dev/fd/8)" 0
	exec 5>&- 6<&- 7>&- 8<&- 9<&-
	until_true 10 cat "$MNT2/locked"
	is "$(server_of "$ANCHOR")" "$server"
	until_true 90 "$PAXFS" fsck # the successor goes on with the cleanup
}
test_sigterm_ends_the_wait() {
	remount rw
	begin_upgrade
	kill "$ANCHOR"
	wait "$ANCHOR"
	if wait "$COMMAND"; then die "the command has succeeded"; fi
	grep 'is ending' "$T/said"
}

test_the_pause_is_short() { # other tests may take the processors, so the best of five counts
	local i inodes=${UPGRADE_INODES:-2000} limit_ms=$((1000 << ${GUEST_SHIFT:-0}))
	ulimit -n 2048
	remount cache=fsync
	mkdir "$MNT2"/{open,known}
	for i in {1..1000}; do echo x >"$MNT2/open/$i"; done
	"$PROG/hugeplay" create "$inodes" 1 "$MNT2/known"
	for i in {1..5}; do
		rm -f "$T/stop"
		begin crowd steady crowd "$MNT2/open"
		upgrade
		finish
		[ "$(mount_figure "$MNT2" inodes)" -gt "$inodes" ]
		note "1000 open files, $(mount_figure "$MNT2" inodes) inodes: $(longest_of crowd) ms"
		[ "$(longest_of crowd)" -ge $limit_ms ] || return 0
	done
	die "each pause took $limit_ms ms or more"
}
test_fsck_is_clean() {
	unmount_quietly "$MNT2"
	"$PAXFS" fsck --endpoints "$(store_endpoints)"
}
run_tests
