#!/bin/bash
# Programs beside one that has lost a lock: they go on, or they get errors, but they lose nothing. And no call
# searches /proc without need.
# shellcheck disable=SC2016,SC2119 # for inner shells; shell_with_lock needs no wrapper
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
# shellcheck source=tests/system/lib/losing_lib.sh
. "$(dirname "$0")/../lib/losing_lib.sh"

set_aside() { exec 7>&5 8<&6; } # the program that talk_to has started
aside() { "$@" 5>&7 6<&8; }
start_bystander() {
	talk_to "$PROG/bystander" "$@"
	read -r -t 600 got <&6
	[ "$got" = ok ] || die "bystander $*: $got"
}
start_server() { start_bystander server "$D" 400 10000 3000; }
trace_server() { # trace_server CALLS
	rm -f "$T/attached"
	strace -f -e trace="$1" -o "$T/strace" -p "$(server_of "$ANCHOR")" 2>"$T/attached" 5>&- 7>&- &
	TRACER=$!
	until_true 20 grep attached "$T/attached"
}
traced() { # traced PATTERN: ends the trace, and sets `count`
	kill "$TRACER"
	wait "$TRACER" || true
	count=$(grep -c "$1" "$T/strace" || true)
}

test_start() { store_up 1 2; }

# ---- SQLite in WAL mode ----

start_sqlite() { talk_to sh -c 'exec sqlite3 "$0" 2>&1' "$D/db"; }
insert() { # true: SQLite has acknowledged it
	ask "INSERT INTO t VALUES ($1); SELECT 'done';"
	[ "$got" = 'done' ]
}
wal_database() { sqlite3 "$S/db" 'PRAGMA journal_mode=wal; CREATE TABLE t(n)'; }
rows() { sqlite3 -cmd '.timeout 60000' "$D/db" 'PRAGMA integrity_check; SELECT count(*) FROM t' | xargs; }

test_sqlite_beside_a_later_reader() {
	for mode in strict close fsync; do
		begin cache=$mode
		wal_database
		shell_with_lock
		set_aside
		lose
		start_sqlite
		insert 0
		aside hear failed ": <>$D/db"
		aside hear ok "coproc sqlite3 $D/db 2>&1"
		aside hear ok 'echo "SELECT count(*) FROM t;" >&${COPROC[1]}; read -r n <&${COPROC[0]}; [ "$n" = 1 ]'
		for n in {1..20}; do insert "$n"; done
		aside hear ok 'echo .quit >&${COPROC[1]}; wait'
		player_end
		[ "$(rows)" = 'ok 21' ]
		exec 7>&- 8<&-
	done
}
test_sqlite_beside_an_earlier_reader() {
	local reader acknowledged
	for mode in strict close fsync; do
		begin cache=$mode
		wal_database
		start_sqlite
		reader=$PLAYER
		insert 0
		set_aside
		lose
		start_sqlite
		acknowledged=1
		! insert 1 || acknowledged=2 # SQLite tries a failing lock for 10 s
		player_end || true
		exec 7>&- 8<&-
		wait "$reader" || true
		[ "$(rows)" = "ok $acknowledged" ]
		grep 'shares the pages of .*db-shm' "$LOG"
		sqlite3 "$D/db" 'INSERT INTO t VALUES (0)'
	done
}

# ---- LMDB ----

test_lmdb_beside_a_fenced_job() {
	begin
	shell_with_lock
	set_aside
	lose
	start_bystander lmdb "$D"
	hear ok put
	aside hear failed "$PROG/bystander lmdb $D </dev/null"
	for _ in {1..20}; do hear ok put; done
	player_end
	start_bystander lmdb "$S"
	hear 21 count
}
test_lmdb_that_has_lost_its_lock() {
	begin
	start_bystander lmdb "$D"
	hear ok put
	lose
	hear 'Input/output error' put
	[ "$("$PROG/bystander" lmdb "$D" <<<put)" = 'Input/output error' ]
	player_end
	start_bystander lmdb "$D"
	hear ok put
	hear 2 count
}

# ---- daemons and servers ----

test_a_file_stays_free_when_its_opener_ends() {
	begin
	shell_with_lock
	set_aside
	printf old >"$S/f"
	player_start
	hear ok open a "$D/f"
	lose
	hear ok poke a new
	hear ok close a
	hear ok daemon a
	wait "$PLAYER"
	hear ok poke a end
	hear ok unmap a
	until_true 20 grep -x end "$S/f"
}
test_a_server_waits_for_one_search() {
	begin
	talk_to flock "$D/lock" setsid -f bash -c "$OBEY"
	wait "$PLAYER"
	set_aside
	start_server
	trace_server openat
	lose
	for _ in 1 2 3; do
		hear ok write
		echo note >"$D/note"
	done
	hear ok commit
	aside hear failed "mkdir $D/late"
	traced '"/proc",'
	[ "$count" -eq 1 ]
	[ "$(cat "$S"/log* | wc -l) $(logged 'does not show')" = '1200 0' ]
	player_end
}
test_the_threads_of_a_later_server_share_one_verdict() {
	begin
	talk_to flock "$D/lock" setsid -f bash -c "$OBEY"
	wait "$PLAYER"
	set_aside
	lose
	aside hear failed "mkdir $D/late"
	mkdir "$S"/{1..16}
	trace_server openat
	perl -Mthreads -MPOSIX -e 'dup 0 for 1 .. 900; pipe R, W;
		@all = map { threads->create(sub { sysread R, $byte, 1; mkdir "$ARGV[0]/$_[0]/made" }, $_) } 1 .. 16;
		syswrite W, "x" x 16; $_->join or die for @all' "$D"
	traced '/fd",'
	[ "$count" -eq 1 ]
}
test_commits_search_no_descriptors() {
	begin
	start_bystander server "$D" 1 10000 0
	trace_server getdents64,close_range
	for _ in {1..10}; do hear ok commit; done
	traced getdents64
	[ "$count" -le 2 ] # a caller may get no processor for a moment
	[ "$(grep -c close_range "$T/strace")" -ge 10 ]
	player_end
}
test_failed_lookups_share_a_search() {
	local probes=()
	begin timeout=2,nolease
	start_bystander server "$D" 1 0 3000
	trap 'kill_node 1 CONT' EXIT
	kill_node 1 STOP
	for n in {1..100}; do
		stat "$M/name$n" 2>"$T/probe$n" 5>&- &
		probes+=($!)
	done
	wait "${probes[@]}" || true
	kill_node 1 CONT
	[ "$(cat "$T"/probe* | grep -c 'Input/output error')" -eq 100 ]
	player_end
}

test_end() { drop_mount; }

run_tests
