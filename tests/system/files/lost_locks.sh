#!/bin/bash
# A program that has lost a lock changes nothing, in any file.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
# shellcheck source=tests/system/lib/losing_lib.sh
. "$(dirname "$0")/../lib/losing_lib.sh"

test_start() { store_up 3 2; }

# ---- SQLite: a journal with old pages would undo the commits of others ----

sql() { echo "$1" >&5 && hear 'done' .print 'done'; }
sqlite_keeps_commits() { # OPTIONS FAULT
	begin "$1"
	sqlite3 "$S/db" 'CREATE TABLE t(who)'
	talk_to sqlite3 "$D/db"
	sql 'BEGIN EXCLUSIVE; SELECT * FROM t;'
	if [ "$2" = freeze ]; then
		FROZEN=$(server_of "$ANCHOR")
		trap 'kill -CONT "$FROZEN" || true' EXIT
		kill -STOP "$FROZEN"
	else
		"$2"
	fi
	for _ in {1..10}; do echo "INSERT INTO t VALUES ('other');"; done | sqlite3 -cmd '.timeout 60000' "$S/db"
	[ "$2" != freeze ] || kill -CONT "$FROZEN"
	sql "INSERT INTO t VALUES ('late');"
	sql 'COMMIT;'
	player_end || true
	[ "$(sqlite3 "$S/db" 'PRAGMA integrity_check; SELECT count(*) FROM t' | xargs)" = 'ok 10' ]
	sqlite3 -cmd '.timeout 60000' "$D/db" "INSERT INTO t VALUES ('restarted')"
	grep "process $PLAYER (sqlite3) has lost its lock" "$LOG"
}
test_sqlite_after_a_crash() { sqlite_keeps_commits rw crash; }
test_sqlite_after_a_freeze() { sqlite_keeps_commits session_timeout=5 freeze; }
test_sqlite_with_caches() {
	for mode in close fsync; do
		for fault in crash freeze; do sqlite_keeps_commits "cache=$mode,session_timeout=5" $fault; done
	done
}

# ---- who is fenced, and from what ----

picture() { find "$S" -printf '%p %m %s %n %T@ %C@\n' | sort; }
test_no_kind_of_change_gets_through() {
	local before
	for mode in strict close fsync; do
		begin cache=$mode
		mkdir "$S/dir"
		echo old >"$S/f"
		setfattr -n user.a -v 1 "$S/f"
		shell_with_lock
		hear ok "cd $D; exec 8<>f"
		lose
		before=$(picture)
		for change in 'echo x >&8' 'echo x >>f' ': >f' ': >new' 'mkdir new' 'rmdir dir' 'rm f' 'mv f new' \
			'ln f new' 'ln -s f new' 'mkfifo new' 'chmod 600 f' 'touch f' 'truncate -s 1 f' 'fallocate -l 9 f' \
			'setfattr -n user.b -v 1 f' 'setfattr -x user.a f' 'sh -c "mkdir new; exit \$?"'; do
			hear failed "$change"
		done
		hear ok 'grep old f'
		[ "$(picture)" = "$before" ]
		(exec 7<"$D/lock" && echo other >"$D/other")
		hear ok 'exec 9>&-; echo new >f'
		player_end
		[ "$(cat "$S/f" "$S/other" | xargs)" = 'new other' ]
	done
}
test_the_fence_outlives_servers_and_is_listed() {
	begin
	shell_with_lock
	"$PAXFS" mount --upgrade "$M"
	hear ok "mkdir $D/held"
	lose
	until_true 20 lost_are "$PLAYER bash"
	"$PAXFS" locks | grep -E "^flock +none +lost .* $PLAYER .*/lock \(restart bash\)"
	"$PAXFS" mount --upgrade "$M"
	hear failed "mkdir $D/late"
	crash
	hear failed "mkdir $D/late"
	until_true 20 lost_are "$PLAYER bash"
	hear ok "flock -u 9; mkdir $D/unlocked"
	until_true 20 lost_are ''
	player_end
}
test_a_lock_from_the_last_release() {
	need_release
	begin rw "$RELEASE"
	shell_with_lock
	"$PAXFS" mount --upgrade "$M"
	lose
	hear failed "mkdir $D/late"
	mkdir "$D/other"
	until_true 20 lost_are "$PLAYER bash"
	"$RELEASE" mount --upgrade "$M"
	hear ok "exec 9>&-; exec 9>$D/plain"
	"$PAXFS" mount --upgrade "$M"
	hear ok "mkdir $D/closed"
	until_true 20 lost_are ''
	player_end
}
test_a_daemon_inherits_the_fence() {
	begin
	talk_to flock "$D/lock" setsid -f bash -c "$OBEY"
	wait "$PLAYER"
	hear ok "echo \$\$ >$T/daemon"
	lose
	until_true 20 lost_are "$(<"$T/daemon") bash"
	hear failed "mkdir $D/late"
	flock "$D/lock" mkdir "$D/successor"
	hear failed "exec 8<$D/lock; mkdir $D/late"
	mkfifo "$T/orphaned" "$T/result"
	hear ok "( { read -r _ <$T/orphaned; mkdir $D/late; echo \$? >$T/result; } & )"
	echo >"$T/orphaned"
	[ "$(<"$T/result")" = 1 ]
}
become_daemon() { hear ok daemon a && wait "$PLAYER"; }
test_a_daemon_from_after_the_search_is_an_heir() {
	begin
	player_start
	hear ok open l "$D/lock"
	hear ok flock l x
	lose
	until_true 20 lost_are "$PLAYER fdplay"
	become_daemon
	hear EIO open n "$D/new"
	hear ok close l
	until_true 20 player_creates
}
test_a_mapping_hides_no_heir() {
	begin
	printf old >"$S/lock"
	player_start
	hear ok open l "$D/lock"
	hear ok flock l x
	become_daemon
	hear ok open m "$D/lock"
	hear 'ok old' peek m 3
	hear ok close m
	lose
	hear EIO open n "$D/new"
	hear ok close l
	until_true 20 player_creates
}
test_a_holder_in_a_container() {
	begin
	shell_with_lock unshare --pid --fork
	lose
	hear failed "mkdir $D/late"
	mkdir "$D/other"
	player_end
}
test_unknown_callers_fail_only_meanwhile() {
	WRAP=(unshare --pid --fork)
	begin
	shell_with_lock
	mkdir "$D/before"
	lose
	if mkdir "$D/meanwhile"; then die "an unknown caller has changed the store"; fi
	player_end
	mkdir "$D/after"
}
test_options_that_fence_only_the_file() {
	for option in filefence export; do
		begin $option
		shell_with_lock
		lose
		hear failed 'echo x >&9'
		hear ok "mkdir $D/late"
		player_end
	done
}

# ---- changes that wait ----

test_a_call_that_meets_the_closed_session() {
	begin
	shell_with_lock
	evict
	hear failed "mkdir $D/late"
	player_end
	[ ! -e "$S/late" ]
}
dirty_after_a_loss() { # [OPTIONS]: the player has lost its lock of l, and has stored to a mapping of a
	begin "$@"
	printf old | tee "$S/lock" "$S/other" >"$S/f"
	player_start
	hear ok open l "$D/lock"
	hear ok lock l w
	hear ok open a "$D/f"
	lose
	hear ok poke a bad
}
test_dirty_pages_never_land() {
	for last in 'EIO fsync a' 'EIO lock l u' 'ok close l'; do
		dirty_after_a_loss
		printf '%s\n' "open a $D/other" 'map a new' | "$PROG/fdplay"
		hear "${last%% *}" "${last#* }"
		player_end
		[ "$(cat "$S/f" "$D/f" "$S/other")" = oldoldnew ]
	done
}
test_a_close_without_flush() {
	dirty_after_a_loss
	ask read l 0 1
	hear ok poke l bad
	hear ok unmap l
	hear EIO close l
	until_true 20 player_creates
	player_end
	[ "$(cat "$S/f")" = old ]
}
player_creates() { hear ok open n "$D/new"; }
signal_nodes() { for n in 1 2 3; do kill_node $n "$1"; done; }
ask_in_outage() {
	trap 'signal_nodes CONT' EXIT
	signal_nodes STOP
	echo "$*" >&5
	until_true 20 grep -E 'request_wait|fuse' "/proc/$PLAYER/wchan"
}
test_a_kill_during_the_unlock() {
	dirty_after_a_loss nolease
	ask_in_outage lock l u
	kill -KILL "$PLAYER"
	until_true 20 gone "$PLAYER" # a page on its way to the store would keep it
	signal_nodes CONT
	[ "$(cat "$D/f" "$S/f")" = oldold ]
}
is_full() { ! head -c 1M /dev/urandom >>"$1/filler"; }
syncs_have_ended() { # their threads have descriptors of their own
	for task in "/proc/$(server_of "$ANCHOR")"/task/*; do [ "$task/fd/2" -ef "$LOG" ] || return 1; done
}
test_an_interrupted_unlock_keeps_the_write_error() {
	begin
	small_volume small 2
	truncate -s 4K "$MNT/small/sparse"
	until_true 30 is_full "$MNT/small"
	player_start
	hear ok open a "$M/small/sparse"
	hear ok lock a w
	hear ok poke a lost
	ask_in_outage lock a U
	kill -USR1 "$PLAYER"
	read -r -t 60 got <&6
	[ "$got" = EINTR ]
	signal_nodes CONT
	until_true 60 syncs_have_ended
	ask flush a
	[[ $got = E@(IO|DQUOT) ]] || die "the close has answered $got"
	hear ok flush a
	player_end
}
daemon_with_mapping() { # of $D/f, whose opener has ended
	printf old >"$S/f"
	player_start
	hear ok open a "$D/f"
	hear 'ok old' peek a 3
	become_daemon
}
test_pages_of_another_daemon_land() {
	begin
	shell_with_lock
	exec 7>&5 8<&6
	daemon_with_mapping
	lose
	hear ok poke a new
	hear ok close a
	[ "$(cat "$S/f")" = new ]
	hear ok poke a end
	hear ok 'exec 9>&-' 5>&7 6<&8
	hear ok unmap a
	[ "$(cat "$S/f")" = end ]
}
test_pages_of_a_fenced_daemon_do_not() {
	for step in flush close; do # after the close, /proc shows no user during the munmap
		begin
		daemon_with_mapping
		hear ok $step a
		hear ok open l "$D/lock"
		hear ok lock l w
		lose
		hear ok poke a bad
		hear ok unmap a
		[ "$(cat "$S/f")" = old ]
	done
}
test_refused_bytes_do_not_land_with_others() {
	dirty_after_a_loss
	exec 7>&5 8<&6
	player_start
	hear ok open a "$D/f"
	{
		hear ok poke a bad
		hear ok unmap a
		hear EIO close a
	} 5>&7 6<&8
	until_true 20 hear ok map a X
	[ "$(cat "$S/f")" = Xld ]
}
test_writers_of_dropped_pages_get_eio_until_they_close() {
	for mode in strict close fsync; do
		begin cache=$mode
		printf old >"$S/f"
		player_start
		hear ok open l "$D/lock"
		hear ok flock l x
		hear ok open a "$D/f"
		exec 7>&5 8<&6
		player_start
		hear ok open a "$D/f"
		lose
		hear ok lock a w # nothing is mapped yet
		hear ok lock a u
		hear ok poke a bad 5>&7 6<&8
		hear EIO map a new
		hear ok close l 5>&7 6<&8
		until_true 20 lost_are ''
		"$PAXFS" mount --upgrade "$M"
		for _ in 1 2; do
			hear EIO lock a r
			hear EIO write a 0 new
		done
		[ $mode = strict ] || hear EIO fsync a
		ask close a
		[ "$(cat "$S/f")" = old ]
		hear ok open a "$D/f"
		hear ok lock a w
		hear ok map a new
		hear ok close a
		[ "$(cat "$S/f")" = new ]
		exec 7>&- 8<&-
	done
}
# It can fail only on kernels that lock /proc/PID/stat while exec closes files.
test_an_exec_does_not_block_the_verdict() {
	dirty_after_a_loss
	hear ok exec a
	player_end
	[ "$(logged 'does not show') $(cat "$S/f")" = '0 old' ]
}
# It can fail only on kernels whose kcmp waits while exec writes pages back.
test_an_heir_in_exec_hides_no_other_process() {
	begin
	printf old | tee "$S/lock" >"$S/f"
	mkfifo "$T/linger"
	player_start
	hear ok open l "$D/lock"
	exec 7>&5 8<&6
	# shellcheck disable=SC2016 # A second heir keeps the fence up.
	talk_to bash -c 'exec 7>"$D/lock"; flock 7; setsid -f cat "$0"; exec "$1"' "$T/linger" "$PROG/fdplay"
	hear ok open a "$D/f"
	exec 9<>"$T/linger"
	lose
	hear 'ok old' peek a 3
	become_daemon
	hear ok poke a bad
	hear ok exec a
	hear ok open n "$D/free" 5>&7 6<&8
	[ "$(cat "$S/f")" = old ]
}
test_pending_writes_of_other_threads_land() {
	begin cache=close
	shell_with_lock
	exec 7>&5 8<&6
	player_start
	hear ok open a "$D/f"
	hear ok write a 0 old
	hear ok fsync a
	evict
	hear ok aside a 0 n
	hear ok aside a 1 ew
	hear ok close a
	[ "$(cat "$S/f")" = new ]
}
test_transactions() {
	local view
	begin
	shell_with_lock
	lose
	hear failed "cd $D; $PAXFS txn -- touch new 2>$T/said"
	grep 'has lost a file lock' "$T/said"
	view=$("$PAXFS" txn begin --mount "$M")
	touch "$view/${S##*/}/other"
	hear failed "touch $view/${S##*/}/late"
	hear failed "$PAXFS txn commit $view"
	"$PAXFS" txn commit "$view"
	player_end
	[ "$(cd "$S" && echo *)" = 'lock other probe' ]
}

test_end() { drop_mount; }

run_tests
