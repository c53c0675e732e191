#!/bin/bash
# On hosts with links of their own, written data crosses each link once: in all modes, over TLS, and beside the last release.
# shellcheck source=tests/system/lib/wired_lib.sh
. "$(dirname "$0")/../lib/wired_lib.sh"
MBIT=${MBIT:-50}
MIB=8
ONCE=130 # percent, with packet headers and heartbeats. Two copies take 210
FILE=$MNT/w/f

begin() { # begin CACHE: on a new store
	wired_mount 4 "$1"
	wired_mount 5 strict
	mkdir "$MNT/w"
	limit_links "$MBIT"
}
new_source() { head -c ${MIB}M /dev/urandom >"$T/source"; }
write_at() { dd if="$T/source" of="$FILE" bs=1M seek="$1" conv=fsync status=none; } # write_at MIB
is_stored() { # is_stored [MIB]
	limit_links 10000
	cmp "$T/source" "$MNT2/w/f" 0 "${1:-0}M"
	limit_links "$MBIT"
}
# On a stalled machine, a leader takes its relay for slow, and sends blocks twice. A fault does so in each try.
travels_once() { # travels_once COMMAND...
	for _ in 1 2 3 4; do
		new_source
		count_sent $MIB "$@"
		note "$*: the servers and the mount sent ${SENT[*]} %"
		if [[ $BUSIEST -le $ONCE && ${SENT[4]} -le $ONCE ]]; then return; fi
	done
	die "a link has carried the data twice"
}
leader_of_file() { : >"$FILE" && leader_of "$(group_of "$FILE")"; }
start_writing() { # start_writing MIB: returns once so much has left the mount
	local before
	new_source
	before=$(sent_by 4)
	write_at 0 &
	until_true 60 has_sent 4 $((before + ($1 << 20)))
}

# Without pushes, the leader would have nothing to forward before the whole request has arrived.
forwards_early() {
	local leader mount node
	leader=$(leader_of_file)
	new_source
	limit_links 1 4
	mount=$(sent_by 4) node=$(sent_by "$leader")
	dd if="$T/source" of="$FILE" bs=1M count=1 status=none &
	until_true 60 has_sent 4 $((mount + 300000))
	node=$(($(sent_by "$leader") - node)) mount=$(($(sent_by 4) - mount))
	limit_links "$MBIT" 4
	wait $!
	echo "of $mount bytes, the leader had forwarded $node"
	[[ $mount -lt 1000000 && $node -gt $((mount / 2)) ]]
}

test_each_mode() {
	local cache
	wired_store 2
	begin strict
	until_true 60 forwards_early
	for cache in strict close fsync; do
		wired_mount 4 $cache
		travels_once write_at 0
		is_stored
	done
}

test_tls() {
	DOOR=closed wired_store 2
	begin strict
	until_true 60 forwards_early
	wired_mount 4 fsync
	travels_once write_at 0
	is_stored
}

later_stripes_and_copies() {
	local mib
	begin close
	for mib in 60 128 192; do
		travels_once write_at $mib
		is_stored $mib
	done
	write_at 0
	mv "$FILE" "$FILE.old"
	wired_mount 4 strict
	count_sent $MIB cp "$FILE.old" "$FILE"
	note "cp: the servers and the mount sent ${SENT[*]} %"
	[ "$BUSIEST" -le $((2 * ONCE)) ] # one node may lead both files
	is_stored
}
test_later_stripes_and_copies() {
	wired_store 6
	later_stripes_and_copies
}
# In version 2 of the file system, the blocks from 64 MiB on may lie in another group than the inode.
test_far_stripes_and_copies() {
	local id
	new_hosts
	unpack_store level7
	"$PAXFS" local up --data "$T/data" --mount "$MNT"
	"$PAXFS" access close --yes -e "$(store_endpoints)" # a local store stays on loopback
	EP=$(store_endpoints) grant_mounts
	"$PAXFS" local down --data "$T/data"
	rm "$T/data/local.json"
	wired_node 1
	until_true 60 "$PAXFS" status
	for id in 2 3; do
		"$PAXFS" access grant node n$id >"$T/token"
		start_on $id n$id "$PAXFS" node --listen "$NET.$id:7000" --token-file "$T/token" --data "$T/data/n$id"
		until_true 60 grep "as node $id" "$T/data/n$id.log"
	done
	"$PAXFS" balance --on --wait
	"$PAXFS" balance --off
	later_stripes_and_copies
}

test_the_leader_is_killed() {
	local cache leader
	wired_store 1
	begin strict
	for cache in strict close fsync; do
		wired_mount 4 $cache
		leader=$(leader_of_file)
		start_writing 4
		kill_node "$leader"
		wait $!
		is_stored
		wired_node "$leader"
		until_true 60 "$PAXFS" status
	done
}

test_a_follower_is_frozen() {
	local leader follower
	wired_store 1
	begin fsync
	leader=$(leader_of_file)
	for follower in $((leader % 3 + 1)) $(((leader + 1) % 3 + 1)); do
		start_writing 2
		kill_node $follower STOP
		wait $!
		is_stored
		kill_node $follower CONT
		until_true 60 "$PAXFS" status
	done
}

test_a_released_mount() {
	need_release
	wired_store 2
	PAXFS=$RELEASE begin strict
	travels_once write_at 0
	is_stored
}

# The mount stays while its nodes are upgraded. A closed store would count unknown frames as refusals.
test_released_nodes() {
	local id
	need_release
	PAXFS=$RELEASE DOOR=closed wired_store 2
	begin strict
	for id in 1 2 3; do
		new_source
		write_at 0
		is_stored
		kill_node $id
		wired_node $id
		until_true 60 "$PAXFS" status
	done
	if grep -i refused "$T"/data/n?.log | grep -F "$NET.4"; then false; fi
	until_true 60 forwards_early
	travels_once write_at 0
	is_stored
}

# Behind one request of each writer, it would wait 13 s.
test_a_small_write_passes_bulk_writers() {
	local ms
	wired_store 2
	MBIT=5 begin strict
	: >"$MNT2/w/small"
	start_writers 4 "$MNT/w"
	ms=$(median_small_write_ms "$MNT2/w/small" 5)
	note "it took $ms ms"
	[ "$ms" -lt 1500 ]
}

run_tests
