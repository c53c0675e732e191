# shellcheck shell=bash
# Sourced by run.sh: the section `failover`. A writer (stall_main.c) makes small files in one directory. After a
# quarter of its time, the leader of that directory's group is killed or frozen. A frozen server resets no
# connection, like a machine that has lost its power.

FAILOVER_SECONDS=${FAILOVER_SECONDS:-20}
failover_writer=
failover_frozen=

failover_down() {
	[ -z "$failover_frozen" ] || kill -CONT "$failover_frozen"
	[ -z "$failover_writer" ] || kill "$failover_writer" 2>/dev/null
	failover_writer='' failover_frozen=''
}

failover_measure() { # failover_measure kill|stop
	local dir=$PEER_WORK/mnt/stall file=$OUT/failover.$DATA_GROUPS.$1.txt leader pid

	peer_up paxfs
	mkdir "$dir"
	timeout $((FAILOVER_SECONDS + 120)) "$BUILD/bench/stall" "$dir" "$FAILOVER_SECONDS" >"$file" &
	failover_writer=$!
	sleep $((FAILOVER_SECONDS / 4))
	leader=$("$PAXFS" where -o json "$dir" | jq -e .leader) || die "failover: $dir has no leader"
	read -r pid _ <"$PEER_WORK/data/n$leader.pid" || die "failover: node $leader has no pid file"
	[ "$1" = kill ] || failover_frozen=$pid
	kill -s "${1^^}" "$pid" || die "failover: cannot signal node $leader"
	wait $failover_writer || problem "failover, $1: the writer failed"
	failover_writer=
	failover_down
	peer_down
	say "  $1"
	sed 's/^/    /' "$file"
}

section_failover() {
	head_line "failover: a writer (create, 4 KiB, fsync, close) while its leader is killed or frozen"
	[[ $FAILOVER_SECONDS =~ ^[1-9][0-9]*$ ]] || die "FAILOVER_SECONDS is not a whole number: $FAILOVER_SECONDS"
	if [ "$NODES" -lt 3 ]; then
		skip "a failover needs NODES=3 or more"
		return
	fi
	prepare_mounts || return
	need_helper stall
	failover_measure kill
	failover_measure stop
}
