#!/bin/bash
# Snapshots are taken while SQLite, and in the long form PostgreSQL, commit. Both recover from a copy of each, with all
# that they had acknowledged before it.
# shellcheck source=tests/suites/suite_lib.sh
. "$(dirname "$0")/suite_lib.sh"
# shellcheck source=tests/suites/postgres_lib.sh
. "$(dirname "$0")/postgres_lib.sh"
[ "$QUICK" ] && COUNT=5 || COUNT=20
JOURNALS="delete wal"

lite() { sqlite3 -batch -bail -cmd '.timeout 120000' "$@"; }
lite_writer() { # lite_writer JOURNAL: prints the number of each transaction after its commit
	local line
	coproc lite "$A/$1.db"
	until [ -e "$DISK/stop" ]; do
		echo "BEGIN IMMEDIATE; UPDATE account SET n = n + 7 * (id % 2 * 2 - 1), filler = randomblob(3000);
		      INSERT INTO log VALUES(NULL); COMMIT; SELECT max(n) FROM log;" >&"${COPROC[1]}"
		read -r line <&"${COPROC[0]}"
		echo "$line"
	done >>"$DISK/$1.acked"
	echo .quit >&"${COPROC[1]}"
	wait
}
acked() { tail -n 1 "$DISK/$1.acked" | grep . || echo 0; }
is_past() { [ "$(acked "$1")" -gt "$2" ]; }

take_under_load() {
	local journal i
	for journal in $JOURNALS; do
		lite "$A/$journal.db" "PRAGMA journal_mode=$journal; CREATE TABLE log(n INTEGER PRIMARY KEY);
			CREATE TABLE account(id INTEGER PRIMARY KEY, n, filler);
			INSERT INTO account SELECT value, 100, '' FROM generate_series(1, 10);"
		: >"$DISK/$journal.acked"
		in_background lite_writer "$journal"
	done
	[ "$QUICK" ] || as_pg pgbench -h "$DISK" -c 4 -j 2 -T 900 -n bench >"$DISK/bench.log" 2>&1 &
	for i in $(seq "$COUNT"); do
		for journal in $JOURNALS; do
			until_true 60 is_past "$journal" $(($(acked "$journal") + 3))
			acked "$journal" >"$DISK/$journal.before.$i"
		done
		[ "$QUICK" ] || sql -c 'SELECT count(*) FROM pgbench_history' >"$DISK/pg.before.$i"
		"$PAXFS" snapshot create "$MODE-$i"
	done
	touch "$DISK/stop"
	wait_all
}
sqlite_recovers() {
	local journal i
	for i in $(seq "$COUNT"); do
		rm -rf "$DISK/copy"
		mkdir "$DISK/copy"
		cp -a "$(dirname "$B")/.paxfs/snapshots/$MODE-$i/$MODE"/*.db* "$DISK/copy"
		for journal in $JOURNALS; do
			lite "$DISK/copy/$journal.db" "PRAGMA integrity_check; SELECT sum(n) FROM account;
				SELECT count(*) >= $(cat "$DISK/$journal.before.$i") FROM log;
				SELECT n = 100 + 7 * (SELECT count(*) FROM log) FROM account WHERE id = 1;" |
				paste -sd' ' | grep -x 'ok 1000 1 1'
		done
	done
}
postgres_recovers() {
	local i
	for i in $(seq "$COUNT"); do
		rm -rf "$DISK/copy" "$DISK/server.log"
		mkdir "$DISK/copy"
		cp -a "$(dirname "$B")/.paxfs/snapshots/$MODE-$i/$MODE/pg" "$DISK/copy"
		rm "$DISK/copy/pg/postmaster.pid"
		start "$DISK/copy"
		grep -q 'automatic recovery in progress' "$DISK/server.log"
		sql -c 'SELECT count(*) FROM pgbench_history' >"$DISK/acked"
		[ "$(cat "$DISK/acked")" -ge "$(cat "$DISK/pg.before.$i")" ]
		sums
		indexes
		stop "$DISK/copy"
		as_pg pg_checksums --check -D "$DISK/copy/pg"
	done
	[ "$(cat "$DISK/acked")" -gt "$(cat "$DISK/pg.before.1")" ] # it was under load
}

suite() {
	if [ "$MODE" != two ]; then
		skip "one mount writes, and the other reads the snapshots"
		return
	fi
	[ "$QUICK" ] || check "initdb, pgbench -i" init
	check "$COUNT snapshots under load" take_under_load
	touch "$DISK/stop"
	[ "$QUICK" ] || check "PostgreSQL stops" stop "$A"
	check "SQLite recovers from each" sqlite_recovers
	[ "$QUICK" ] || check "PostgreSQL recovers from each" postgres_recovers
	A=$DISK/copy end_server
	end_server
}
run_suite
