#!/bin/bash
# `make up` on a machine that allows no mount: the store runs, and the advice works as typed.
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "$0")/../lib/namespace_lib.sh"
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
mkdir "$T/build"
ln -s "$PAXFS" "$T/build/paxfs"

without_device() {
	# shellcheck disable=SC2016 # expanded by the other shell
	unshare -m sh -ec 'mount --mkdir -t tmpfs dev "$0"; cp -a /dev/null /dev/urandom /dev/fd "$0"
		mount --move "$0" /dev; exec "$@"' "$T/dev" "$@"
}
with_forbidden_device() { # as in a container whose cgroup denies it, open() fails
	without_device sh -ec 'mkdir /dev/fuse; exec "$@"' - "$@"
}
without_right() { setpriv --bounding-set -sys_admin --inh-caps -all "$@"; }

make_up() { # make_up LACK VARIABLE...: builds nothing
	"$1" make -sC "$(dirname "$0")/../../.." up MAKE=true BUILD="$T/build" GROUPS=1 DATA="$T/data" MNT="$MNT" \
		"${@:2}" >"$T/said"
	cat "$T/said"
}
fails() { # fails LACK OPTION...: `local up` itself insists on its mount
	local status=0
	"$1" "$PAXFS" local up --data "$T/data" --mount "$MNT" "${@:2}" || status=$?
	[ $status = 1 ]
}
serves_keys() { # serves_keys REASON
	grep 'runs without a mount' "$T/said"
	grep "reason .*$1" "$T/said"
	eval "$(sed '1,/^Files are also keys/d' "$T/said")" >"$T/typed"
	[ "$(cat "$T/typed") $("$PAXFS" get app/port)" = 'hello 5432' ]
	curl -fsS --noproxy '*' -o /dev/null "$(sed -n 's/^  console *//p' "$T/said")"
	"$PAXFS" local status --data "$T/data"
}
mounts_as_advised() {
	eval "$(sed -n 's/^  mount it *\(sudo \)\?//p' "$T/said")"
	[ "$(cat "$MNT/greeting")" = hello ]
}
restarts_nothing() { # restarts_nothing LACK
	local before
	before=$(node_pid 1)
	make_up "$1"
	grep 'runs without a mount' "$T/said"
	[ "$(node_pid 1)" = "$before" ] || die "node 1 was restarted"
}
down() { "$PAXFS" local down --data "$T/data"; }

test_without_the_device() {
	trap 'down; rm -r "$T/data"' EXIT
	fails without_device
	make_up without_device NODES=1 MOUNT_OPTIONS=ro
	serves_keys '/dev/fuse is missing'
	mounts_as_advised
	grep " $MNT fuse.paxfs ro" /proc/mounts
	down
	make_up with_forbidden_device
	serves_keys 'cannot open /dev/fuse'
	restarts_nothing without_device
	make_up env
	[ "$(cat "$MNT/greeting")" = hello ]
	[ ! -e "$T/data/mount.pid" ]
}
lacks_the_right() { # lacks_the_right NODES
	trap 'down; rm -r "$T/data"' EXIT
	make_up without_right NODES="$1"
	serves_keys 'cannot mount on'
	restarts_nothing without_right
	fails without_right
	mounts_as_advised
}
test_three_nodes_without_the_right() { lacks_the_right 3; }
test_one_node_without_the_right() { lacks_the_right 1; }
test_a_bad_mount_point_still_fails() {
	mkdir -p "$MNT/taken"
	fails env --try-mount
}
run_tests
