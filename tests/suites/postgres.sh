#!/bin/bash
# PostgreSQL with its data on the mount: initdb, pgbench while a node, a leader, is killed; PostgreSQL itself killed,
# and recovered (in mode two by a server on the other mount); sums, indexes and checksums at the end.
# shellcheck source=tests/suites/suite_lib.sh
. "$(dirname "$0")/suite_lib.sh"
# shellcheck source=tests/suites/postgres_lib.sh
. "$(dirname "$0")/postgres_lib.sh"
BENCH_SECONDS=${PGBENCH_SECONDS:-60}

bench() { # bench SECONDS: adds to what is acknowledged; no client may fail
	as_pg pgbench -h "$DISK" -c 4 -j 2 -T "$1" -n -M prepared bench >"$DISK/bench.log" 2>&1 || {
		cat "$DISK/bench.log"
		return 1
	}
	cat "$DISK/bench.log"
	fails grep -E 'aborted|ERROR|FATAL' "$DISK/bench.log"
	grep -q 'number of failed transactions: 0 ' "$DISK/bench.log"
	add_acked
}
add_acked() {
	local n
	n=$(sed -n 's/^number of transactions actually processed: \([0-9]*\).*/\1/p' "$DISK/bench.log")
	echo $(($(cat "$DISK/acked" 2>/dev/null || echo 0) + n)) >"$DISK/acked"
	echo "    note  $n transactions" >&3
}
while_a_leader_dies() {
	local node
	node=$(leader_of 1)
	in_background bench "$BENCH_SECONDS"
	pass_seconds $((BENCH_SECONDS / 3)) # in the midst of it
	kill_node "$node"
	echo "    note  node $node, leader of group 1, is killed" >&3
	pass_seconds $((BENCH_SECONDS / 3))
	restart_nodes
	wait_all
	until_true 60 all_serving
	sums
}
killed() { # its clients fail, what was acknowledged stays; recovered by a server at $1
	local n
	as_pg pgbench -h "$DISK" -c 4 -j 2 -T 600 -P 1 -n -M prepared bench >"$DISK/bench.log" 2>&1 &
	until_true 60 grep -q '^progress: 3' "$DISK/bench.log"
	kill_server
	wait || true
	start "$1"
	grep -q 'database system was not properly shut down' "$DISK/server.log"
	n=$(sql -c 'SELECT count(*) FROM pgbench_history')
	[ "$n" -ge "$(cat "$DISK/acked")" ]
	echo "$n" >"$DISK/acked"
	sums
}
second_is_refused() { # a server is there: one on the other mount, or here, must not start
	fails as_pg pg_ctl -D "$B/pg" -w -t 20 -l "$DISK/second.log" \
		-o "-c listen_addresses= -c unix_socket_directories=" start >/dev/null
	grep -q 'lock file "postmaster.pid" already exists' "$DISK/second.log"
}
checksums() {
	stop "$B"
	as_pg pg_checksums --check -D "$B/pg"
	as_pg pg_checksums --check -D "$A/pg" | grep -q 'Bad checksums:  0'
}
back() { # stopped there, started here, and all of it is there
	start "$A"
	sums
	stop "$A"
}

suite() {
	[ -x "$PGBIN/initdb" ] || {
		check "PostgreSQL is installed" false
		return
	}
	check "initdb, pgbench -i" init
	if [ "$MODE" = disk ]; then
		check "pgbench" bench 5
	else
		check "pgbench, $BENCH_SECONDS s, a leader killed" while_a_leader_dies
	fi
	check "a second server is refused" second_is_refused
	check "PostgreSQL killed, recovered" killed "$B"
	check "pgbench after that" bench 10
	check "sums" sums
	check "amcheck, pg_dumpall" indexes
	check "pg_checksums" checksums
	check "started again" back
	end_server
}
run_suite
