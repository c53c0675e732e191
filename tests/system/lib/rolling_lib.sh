# shellcheck shell=bash
# Sourced first by the tests that replace the programs of a local store while it serves $MNT and $MNT2.
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/space_lib.sh"

unset DOOR

see_each_other() { # see_each_other WRITER READER
	local i
	for i in $(seq 6); do
		[ ! -e "$2/d/$i" ]
		mkdir_anywhere "$1/d/$i"
		[ -z "$(ls -A "$2/d/$i")" ]
		echo "$i" >"$1/d/f"
		[ "$(cat "$2/d/f")" = "$i" ]
		mv "$1/d/f" "$1/d/$i/"
		[ ! -e "$2/d/f" ]
		[ "$(ls "$2/d/$i")" = f ]
		chmod 600 "$1/d/$i/f"
		[ "$(stat -c %a "$2/d/$i/f")" = 600 ]
	done
	dd if="$T/random" of="$1/d/large" bs=1M seek=63 status=none
	cmp -i 0:63M "$T/random" "$2/d/large"
	rm -r "${1:?}"/d/*
	[ -z "$(ls "$2/d")" ]
}
all_agree() {
	see_each_other "$MNT" "$MNT2"
	see_each_other "$MNT2" "$MNT"
	until_true 30 "${OLDEST:?the oldest release of the test}" status --endpoints "$(store_endpoints)"
	until_true 30 all_serving
}
restart() { # restart NODE BINARY
	local pid
	pid=$(node_pid "$1")
	kill "$pid"
	until_true 30 gone "$pid"
	"$2" local up --data "$T/data"
	[ "/proc/$(node_pid "$1")/exe" -ef "$2" ]
}
roll() { # roll BINARY NODE...
	local node
	for node in "${@:2}"; do
		restart "$node" "$1"
		until_true 30 all_serving
	done
}
no_node_doubts_its_data() {
	if grep -E 'AMNESIA|in its tally|tallies .* differ|replica is damaged' "$T"/data/n?.log; then return 1; fi
	soon holds health '.status != "critical"'
}
arrives_under_load() { # arrives_under_load RELEASE: which all nodes run
	endpoints
	roll "$PAXFS" 1 2
	kill_node 3
	exits 0 "level $NEWEST_LEVEL is in force" px upgrade --finish --without 3 -t 60
	"$1" local up --data "$T/data"
	until_true 30 grep -q 'node 3 has missed the upgrade' "$T/data/n1.log"
	exits 1 'restart node 3 with a newer paxfs' px status
	roll "$PAXFS" 3
	until_true 30 grep -q "marked for level $NEWEST_LEVEL" "$T/data/n3.log"
	kill_node 3
	exits 1 "needs a newer paxfs, of level $NEWEST_LEVEL" timeout 20 "$1" node --listen "${EP##*,}" --data "$T/data/n3"
	restart_nodes
	soon all_serving
	lead_all 3
	px scrub --wait
	no_node_doubts_its_data
}
takes_over() { # takes_over BINARY: the mount at $MNT
	exec 7>"$MNT/locked"
	flock 7
	PAXFS=$1 px mount --upgrade "$MNT"
	[ "/proc/$(server_of "$(mount_pid)")/exe" -ef "$1" ]
	if flock -n "$MNT2/locked" true; then die "the lock is lost"; fi
	echo held >&7
	exec 7>&-
	all_agree
}
