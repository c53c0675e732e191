#!/bin/bash
# SQLite and PostgreSQL grow until their volume, or the store, is full. Both then recover, and can be read.
# PostgreSQL also meets a pause of the store.
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"
# shellcheck source=tests/suites/postgres_lib.sh
. "$(dirname "$0")/../../suites/postgres_lib.sh"

DISK=$T/socket
A=$MNT2/v
! confined || A=$MNT2
confine_by_case
DB=postgres

begin() { # begin CACHE TYPE:MIB...: the volume $A in a new store
	MOUNT_KEY='' new_store 2 "${@:2}"
	px volume create v
	! confined || confine_case v
	another_mount "cache=$1"
}
fill_volume() { px volume set v --quota 100K; }
fill_store() {
	fill "$MNT"
	exits 1 'No space left' dd if="$T/pool" of="$MNT/d0/rest" bs=8K
}

# The writer dies when it has overwritten pages, so the reader must roll them back.
sqlite_rolls_back() { # sqlite_rolls_back FILL
	local sum
	sqlite3 "$A/db" 'CREATE TABLE t AS SELECT randomblob(3000) a FROM generate_series(1, 300)'
	sum=$(sqlite3 "$A/db" .sha3sum)
	# shellcheck disable=SC2016 # of the shell that sqlite3 starts
	sqlite3 "$A/db" 'PRAGMA cache_size = 5; BEGIN; UPDATE t SET a = randomblob(3000)' '.shell kill -9 $PPID' || true
	[ -s "$A/db-journal" ]
	"$1"
	[ "$(sqlite3 "$A/db" .sha3sum)" = "$sum" ]
}

test_sqlite_in_a_full_volume() {
	for cache in strict close fsync; do
		begin $cache tmpfs:600
		sqlite_rolls_back fill_volume
	done
}

test_sqlite_on_a_full_store() {
	begin strict ext4:380 tmpfs:330 tmpfs:330
	sqlite_rolls_back fill_store
	for cache in close fsync; do # more than the margin holds
		umount "$MNT2"
		another_mount cache=$cache
		for _ in {1..6}; do
			dd if="$T/pool" of="$(echo "$MNT2"/d0/fill*.0)" bs=1M count=$FILE_MIB conv=notrunc,fsync
		done
	done
	not_overfilled
}

# The mount is frozen with an overwrite in memory, while another one fills the store.
test_a_cached_overwrite_meets_a_full_store() {
	begin close,session_timeout=300 tmpfs:420
	head -c 512K /dev/zero >"$MNT2/f"
	trap 'kill -CONT "$(pid_of mount2)"' EXIT
	perl -e 'open F, "+<", shift; syswrite F, "x" x 524288; kill STOP => shift; close F or die $!' \
		"$MNT2/f" "$(server_of "$(pid_of mount2)")" &
	until_true 30 grep -q 'State:.T' "/proc/$(server_of "$(pid_of mount2)")/status"
	fill_store
	kill -CONT "$(pid_of mount2)"
	wait $!
	[ "$(tr -s x <"$MNT/f")" = x ]
}

postgres_begins() {
	[ -x "$PGBIN/initdb" ] || die "PostgreSQL is missing: run ./deps.sh full"
	rm -f "$DISK/server.log"
	chmod a+x "$T"
	install -d -o nobody -m 700 "$DISK" "$A/pg"
	cd /
	[ -d "$DISK/pg" ] || as_pg initdb -D "$DISK/pg" -N --data-checksums --auth=trust --no-locale
	cp -a "$DISK/pg" "$A"
	trap 'end_server; tail -n 30 "$DISK/server.log"' EXIT
	start "$A"
	sql -c 'CREATE TABLE t (a text); ALTER TABLE t ALTER a SET STORAGE PLAIN'
	sql -c 'SELECT pg_switch_wal()' -c CHECKPOINT # so that its log needs no further segment
}
postgres_fills_and_recovers() {
	local rows=0
	while sql -c "INSERT INTO t SELECT repeat(md5(random()::text), 200) FROM generate_series(1, 100)"; do
		rows=$((rows + 100))
	done
	grep -E 'quota exceeded|No space left' "$DISK/server.log"
	end_server
	start "$A"
	[ "$(sql -c 'SELECT count(*) FROM t')" = $rows ]
	sql -c 'DROP TABLE t'
	stop "$A"
	as_pg pg_checksums --check -D "$A/pg"
}

test_postgres_in_a_full_volume() {
	for cache in strict close fsync; do
		begin $cache tmpfs:600
		postgres_begins
		px volume set v --quota "$(px volume ls -o json | jq '.volumes[0].used_bytes + 500000')"
		postgres_fills_and_recovers
	done
}

test_postgres_on_a_full_store() {
	begin fsync ext4:420
	postgres_begins
	fill "$MNT"
	postgres_fills_and_recovers
}

# Each backend's timer signals it ten times a second, also while it waits in fdatasync.
test_postgres_outlasts_a_pause() {
	local bench
	begin fsync tmpfs:600
	postgres_begins
	echo "INSERT INTO t VALUES ('a')" >"$DISK/insert"
	as_pg env PGOPTIONS='-c client_connection_check_interval=100' \
		pgbench -h "$DISK" -n -c 4 -T 7 -f "$DISK/insert" postgres &
	bench=$!
	until_true 30 sql -c 'SELECT 1 / (count(*) / 100) FROM t'
	freeze "$(pid_of n1)"
	pass_seconds 4
	kill -CONT "$(pid_of n1)"
	wait $bench
	stop "$A"
	if grep PANIC "$DISK/server.log"; then die "PostgreSQL has panicked"; fi
}
run_tests
