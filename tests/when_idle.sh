#!/bin/bash
# when_idle.sh COMMAND...: runs the command on the processor time that other processes leave. It fails if the
# machine refuses that priority.
#
# With autogroups, Linux first shares the processors among sessions, and each node and mount has a session of its own.
# So the command gets one too, with the lowest share.
set -u

lower_and_run() {
	local tries=30 # an ordinary user can change an autogroup only ten times a second

	while [ -e /proc/self/autogroup ] && ! { echo 19 >/proc/self/autogroup; } 2>/dev/null; do
		((--tries > 0)) || { echo "when_idle.sh: cannot write /proc/self/autogroup" >&2 && exit 1; }
		sleep 0.1
	done
	exec chrt --idle 0 "$@"
}

setsid bash -c "$(declare -f lower_and_run)"'; lower_and_run "$@"' when_idle.sh "$@" &
leader=$!
trap 'kill -- -$leader "$leader" 2>/dev/null; exit 1' HUP INT TERM
wait "$leader"
