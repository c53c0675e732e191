#!/bin/bash
# A file that serves as shared memory has lockers on one mount at a time (fs/lock/README.md).
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
# shellcheck source=tests/system/lib/actors_lib.sh
. "$(dirname "$0")/../lib/actors_lib.sh"

MNT3=$T/mnt3

mapper() { actor "$1" "$PROG/mapplay" "$2" 8192; } # mapper NAME FILE
lmdb() { actor "$1" "$PROG/bystander" lmdb "$2"; } # lmdb NAME DIR: it says "ok" when it has opened it
is_logged() { grep -q "locks of /$1 wait or fail: the file is shared memory" "${2:-$LOG}"; }
acts_as_lmdb() { does "$1" 'w 0 1' "store 100 $RANDOM" 'r 0 1'; }
second_locker_gets() { # second_locker_gets ANSWER FILE [MOUNT]
	mapper first "${3:-$MNT}/$2"
	mapper second "$MNT2/$2"
	does first 'r 5000 1'
	says second "$1" 'r 6000 1'
	ends first second
}
is_marked() { second_locker_gets EAGAIN "$@"; }
is_unmarked() { second_locker_gets ok "$@"; }

test_start() {
	store_up 3 4
	mount2
}

# ---- the databases ----

lmdb_takes_turns() { # lmdb_takes_turns DIR
	lmdb a "$MNT2/$1"
	answers a ok
	lmdb b "$MNT/$1"
	until_true 30 waits_or_runs b
	is_silent b || die "LMDB is open on two mounts"
	does a put put put
	ends a
	answers b ok
	lmdb c "$MNT2/$1" # neither it nor b has had an exclusive lock
	until_true 30 is_logged "$1/lock.mdb"
	does b put put
	is_silent c
	ends b
	answers c ok
	does c put
	says c 6 count
	ends c
}
waits_or_runs() { ! is_silent "$1" || grep -q 'file is shared memory' "$T/data/mount.log"; }
lmdb_in() { # lmdb_in DIR
	: >"$T/data/mount.log"
	mkdir -p "$MNT/$1"
	lmdb_takes_turns "$1"
}
test_lmdb() { lmdb_in lmdb; }
test_lmdb_with_a_copied_lock_file() { # the first opener stores what is there already
	mkdir "$T/copy"
	"$PROG/bystander" lmdb "$T/copy" </dev/null
	cp -r "$T/copy" "$MNT"
	lmdb_in copy
}
test_lmdb_in_each_caching_mode() {
	local mode
	for mode in close fsync; do
		mount2 "cache=$mode"
		lmdb_in "$mode"
	done
	mount2
}
test_wal_mode_refuses_a_second_mount() {
	sqlite3 "$MNT/wal.db" 'PRAGMA journal_mode=WAL; CREATE TABLE t(x)'
	actor a sqlite3 "$MNT/wal.db"
	says a ok "INSERT INTO t VALUES(1); SELECT 'ok';"
	! sqlite3 "$MNT2/wal.db" 'INSERT INTO t VALUES(2)' || die "a second mount has written"
	is_logged wal.db-shm
	[ "$(grep -c 'file is shared memory' "$LOG")" = 1 ]
	sqlite3 "$MNT/wal.db" 'INSERT INTO t VALUES(4)'
	says a 5 'SELECT sum(x) FROM t;'
	ends a
}

# ---- innocent patterns ----

counts_on_both() { # counts_on_both FILE LINES: in turns, 40 times on each mount
	local mount pids=()
	truncate -s 8192 "$MNT/$1"
	for mount in "$MNT" "$MNT2"; do
		for _ in $(seq 40); do tr , '\n' <<<"$2"; done | "$PROG/mapplay" "$mount/$1" 8192 >"$T/${#pids[@]}.out" &
		pids+=($!)
	done
	wait "${pids[0]}"
	wait "${pids[1]}"
	! grep -v '^ok' "$T"/[01].out || die "a call has failed"
	[ "$(od -An -td4 -j100 -N4 "$MNT/$1" | xargs)" = 80 ]
	is_unmarked "$1"
}
test_flock_guards_a_mapping() { counts_on_both flock 'flock x,add 100,flock s,load 0 0,flock u'; }
test_a_byte_is_a_mutex() { counts_on_both mutex 'W 0 1,add 100,u 0 1,R 0 1,load 0 0,u 0 1'; }
test_record_locks_beside_a_shared_lock() { counts_on_both records 'R 0 1,W 100 4,add 100,R 100 4,u 100 4'; }
test_neighbouring_records_of_two_processes() {
	mapper a "$MNT/neighbours"
	mapper b "$MNT/neighbours"
	does a 'r 0 1' 'w 10 2' 'store 10 aa'
	does b 'r 0 1' 'w 12 2' 'store 12 bb' 'u 12 2'
	does a 'store 10 aa' 'r 10 2' # it changes nothing
	ends a b
	is_unmarked neighbours
}
test_a_record_of_one_byte_gets_its_old_value() {
	mapper a "$MNT/flags"
	does a 'w 10 1' 'store 10 y' 'r 10 1' 'w 10 1' 'store 10 y' 'r 10 1'
	ends a
	is_unmarked flags
}
test_a_mutex_beside_the_shared_lock_of_another_process() {
	mapper a "$MNT/beside"
	mapper b "$MNT/beside"
	does a 'r 1 1'
	does b 'w 0 1' 'store 100 b' 'u 0 1'
	ends a b
	is_unmarked beside
}
test_stores_without_an_exclusive_lock() {
	mapper a "$MNT/free"
	does a 'store 10 a' msync 'r 0 1' 'store 20 a' msync 'w 30 1' 'u 30 1'
	ends a
	is_unmarked free
}
add_rows() { yes 'BEGIN IMMEDIATE; INSERT INTO t SELECT count(*) FROM t; COMMIT;' | head -n 20 | sql "$1"; }
sql() { sqlite3 -bail -cmd '.timeout 60000' -cmd 'PRAGMA mmap_size=10000000' "$@" | tail -n 1; }
test_rollback_journal_with_mmap_size() {
	sql "$MNT/journal.db" 'CREATE TABLE t(x)'
	add_rows "$MNT/journal.db" &
	add_rows "$MNT2/journal.db"
	wait $!
	[ "$(sql "$MNT/journal.db" 'SELECT count(DISTINCT x) FROM t')" = 40 ]
	is_unmarked journal.db
}
test_wal_mode_on_mounts_in_turn() {
	local mount
	sql "$MNT/turns.db" 'PRAGMA journal_mode=WAL; CREATE TABLE t(x)'
	for mount in "$MNT" "$MNT2" "$MNT" "$MNT2"; do add_rows "$mount/turns.db"; done
	[ "$(sql "$MNT/turns.db" 'SELECT count(DISTINCT x) FROM t')" = 80 ]
}

# ---- the option, and the life of the mark ----

test_the_option_lifts_the_rule() { # as Samba's TDB: a shared lock while it is open, and a byte as a mutex
	local name
	mount2 sharedmaps
	mkdir "$MNT3"
	PAXFS_KEY_FILE=$(mount_key) "$PAXFS" mount "$(store_endpoints)" "$MNT3" -o sharedmaps
	trap 'umount -l "$MNT3"' EXIT
	MNT=$MNT3 counts_on_both tdb 'R 4 1,W 8 1,add 100,u 8 1'
	mapper a "$MNT/marked"
	acts_as_lmdb a
	ends a
	for name in tdb marked; do is_unmarked "$name" "$MNT3"; done
	is_unmarked marked
	mount2
	is_unmarked tdb
	is_marked marked
}
test_the_mark_goes_with_the_file() {
	mapper a "$MNT/file"
	mapper b "$MNT2/file"
	acts_as_lmdb a
	says b 'ok w' 'test 7000 1'
	ends a b
	mv "$MNT/file" "$MNT/moved"
	is_marked moved
	PAXFS_ENDPOINTS=$(store_endpoints) "$PAXFS" fsck
	rm "$MNT/moved"
	is_unmarked moved
}
test_a_page_without_a_copy_is_evidence() {
	mount2 data_cache=4
	head -c 4096 /dev/urandom >"$MNT/large"
	actor a "$PROG/mapplay" "$MNT2/large" $((16 << 20))
	does a 'w 0 2' 'store 100 changed' sweep 'r 0 2'
	ends a
	is_marked large
}
test_the_evidence_survives_an_upgrade() {
	mapper a "$MNT2/upgraded"
	does a 'w 0 1' 'store 100 a' msync
	"$PAXFS" mount --upgrade "$MNT2"
	does a 'r 0 1'
	ends a
	is_marked upgraded
}
evict() { # evict MOUNT
	local session
	session=$("$PAXFS" clients -e "$(store_endpoints)" | awk -v m=":$1" '$NF ~ m "$" {print $1}')
	"$PAXFS" clients -e "$(store_endpoints)" --evict "$session"
}
has_shared_waiter() { "$PAXFS" locks -e "$(store_endpoints)" | grep "shared  *waits.*/$1" >/dev/null; }
waiter_fails_after() { # waiter_fails_after DIR HOME OTHER LOG COMMAND...: the log is that of the mount OTHER
	mkdir "$2/$1"
	lmdb a "$2/$1"
	answers a ok
	does a put put put
	lmdb b "$3/$1"
	until_true 30 has_shared_waiter "$1/lock.mdb"
	"${@:5}"
	answers b 'Input/output error'
	grep "a wait for a lock of /$1/lock.mdb fails" "$4"
	kill -9 "${actor_pid[a]}"
	lmdb c "$3/$1"
	answers c ok
	says c 3 count
	ends c
}
test_a_waiter_does_not_attach_to_the_memory_of_a_dead_mount() {
	waiter_fails_after dead "$MNT" "$MNT2" "$LOG" evict "$MNT"
}
test_a_waiter_does_not_attach_after_the_end_of_a_busy_mount() {
	waiter_fails_after ended "$MNT2" "$MNT" "$T/data/mount.log" kill "$(cat "$T/anchor2")"
	mount2
}
end_both_sessions() { # the record is gone before the waiter's mount notices
	signal_now STOP "$(cat "$T/anchor2")"
	trap 'signal_now CONT "$(cat "$T/anchor2")"' EXIT
	evict "$MNT2"
	evict "$MNT"
	PAXFS_ENDPOINTS=$(store_endpoints) "$PAXFS" fsck --repair || [ $? = 1 ] # a mount may be faster
	signal_now CONT "$(cat "$T/anchor2")"
}
test_a_waiter_does_not_attach_after_the_end_of_both_sessions() {
	waiter_fails_after both "$MNT" "$MNT2" "$LOG" end_both_sessions
}
test_programs_of_0_7_0_read_the_records() {
	[ -x "$RELEASE" ] || { skip "no program of 0.7.0" && return; }
	PROGRAM=$RELEASE mount2
	mapper a "$MNT/old"
	mapper old "$MNT2/old"
	acts_as_lmdb a
	does old 'r 1 1' # it has no protection
	says old EAGAIN 'w 0 1'
	PAXFS_ENDPOINTS=$(store_endpoints) "$RELEASE" fsck
	ends a old
	PAXFS_ENDPOINTS=$(store_endpoints) "$RELEASE" fsck --repair
	mount2
	is_marked old
}
run_tests
