# shellcheck shell=bash
# Sourced by the suites that run PostgreSQL, with its data in $A/pg and its socket in $DISK.
SCALE=${PGBENCH_SCALE:-3}
PGBIN=$(dirname "$(find /usr/lib/postgresql -name initdb -path '*/bin/*' | sort -V | tail -1)" 2>/dev/null)

as_pg() { # whoever that is: not root
	setpriv --reuid nobody --regid nogroup --clear-groups env HOME="$DISK" PATH="$PGBIN:$PATH" "$@"
}
sql() { as_pg psql -X -q -A -t -v ON_ERROR_STOP=1 -h "$DISK" -d "${DB:-bench}" "$@"; }
start() { # start DIR: a socket on the disk, no port
	as_pg pg_ctl -D "$1/pg" -w -t 120 -l "$DISK/server.log" \
		-o "-c listen_addresses= -c unix_socket_directories=$DISK" start >/dev/null || {
		tail -n 20 "$DISK/server.log"
		return 1
	}
}
stop() { as_pg pg_ctl -D "$1/pg" -w -t 120 -m fast stop >/dev/null; }

kill_server() { # postmaster and all that it started, at once
	local pm children
	pm=$(head -1 "$A/pg/postmaster.pid")
	children=$(pgrep -P "$pm")
	# shellcheck disable=SC2086 # pids
	kill -KILL "$pm" $children
	for p in $pm $children; do until_true 20 gone "$p"; done
}
init() {
	chown nobody:nogroup "$DISK"
	mkdir "$A/pg"
	chown nobody:nogroup "$A/pg"
	chmod 700 "$A/pg"
	as_pg initdb -D "$A/pg" --data-checksums --auth=trust --no-locale -E UTF8 >"$DISK/initdb.log" 2>&1 || {
		tail -n 20 "$DISK/initdb.log"
		return 1
	}
	start "$A"
	DB=postgres sql -c 'CREATE DATABASE bench'
	sql -c 'CREATE EXTENSION amcheck'
	as_pg pgbench -h "$DISK" -i -s "$SCALE" -q bench 2>&1
}
sums() { # each transaction is there once, with all of its parts
	local n
	sql -c "SELECT (SELECT sum(abalance) FROM pgbench_accounts) = (SELECT sum(delta) FROM pgbench_history)
		AND (SELECT sum(bbalance) FROM pgbench_branches) = (SELECT sum(delta) FROM pgbench_history)
		AND (SELECT sum(tbalance) FROM pgbench_tellers) = (SELECT sum(delta) FROM pgbench_history)" |
		grep -qx t
	n=$(sql -c 'SELECT count(*) FROM pgbench_history')
	[ "$n" = "$(cat "$DISK/acked")" ] || {
		echo "$n transactions in the history, $(cat "$DISK/acked") acknowledged"
		return 1
	}
}
indexes() {
	sql -c "SELECT bt_index_check(c.oid, true) FROM pg_class c JOIN pg_index i ON i.indexrelid = c.oid
		JOIN pg_am a ON a.oid = c.relam
		WHERE a.amname = 'btree' AND c.relpersistence <> 't' AND i.indisready AND i.indisvalid" >/dev/null
	as_pg pg_dumpall -h "$DISK" >"$DISK/dump.sql"
	grep -q 'PostgreSQL database cluster dump complete' "$DISK/dump.sql"
}
end_server() { # after a failure
	[ ! -s "$A/pg/postmaster.pid" ] || kill_server >/dev/null 2>&1
	return 0
}
