#!/bin/bash
# Links with little bandwidth: data travels once, sessions live, and leaders stay.
# SLOW_LINKS="MBITS:PROGRAMS:KIB ..." replaces the loads of the writers and readers.
#
# Each node has a network namespace, on a bridge in a fourth one. The mounts reach that by the link near-far.
if [ -z "${PAXFS_NETNS:-}" ]; then
	PAXFS_NETNS=1 exec unshare -n -- bash "$0" "$@"
fi
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
EP=10.78.0.1:7000,10.78.0.2:7000,10.78.0.3:7000
export PAXFS_ENDPOINTS=$EP
LOADS=${SLOW_LINKS:-100:32:1024 5:32:64 1:1:1024}
mkdir "$T/data" "$MNT" "$MNT2"

inside() { nsenter -n -t "$(cat "$T/ns$1")" "${@:2}"; } # inside NODE COMMAND...; 0 has the bridge
has_namespace() { [ "$(readlink "/proc/$1/ns/net")" != "$(readlink /proc/self/ns/net)" ]; }
plug() { # plug PORT DEVICE PID HOST
	inside 0 ip link add "$1" up master bridge0 type veth peer name "$2" netns "$3"
	nsenter -n -t "$3" sh -ec "ip link set lo up; ip addr add 10.78.0.$4/24 dev $2; ip link set $2 up"
}
end_all() {
	local file
	unmount_quietly "$MNT"
	unmount_quietly "$MNT2"
	for file in "$T"/data/*.pid "$T"/ns?; do kill -KILL "$(cat "$file")" 2>/dev/null; done
	cleanup
}
CLEANUP=end_all

limit() { # limit MBITS: of the mounts' link, in both directions
	tc qdisc replace dev near root tbf rate "$1mbit" burst 64k latency 50ms
	inside 0 tc qdisc replace dev far root tbf rate "$1mbit" burst 64k latency 50ms
}
limit_nodes() { # limit_nodes MBITS: that each node sends
	local n
	for n in 1 2 3; do inside "$n" tc qdisc replace dev eth0 root tbf rate "$1mbit" burst 64k latency 50ms; done
}
bytes_of() { awk '/Sent/ {print $2; exit}'; }
sent() { tc -s qdisc show dev near | bytes_of; }
received() { inside 0 tc -s qdisc show dev far | bytes_of; }
replicated() { for n in 1 2 3; do inside "$n" tc -s qdisc show dev eth0 | bytes_of; done | jq -s add; }
has_replicated() { [ "$(replicated)" -ge "$1" ]; }

is_balanced() { # until then, the store moves leaders
	[ "$("$PAXFS" status | awk '/^group/ {groups = 1} groups && $1 ~ /^[1-3]$/ {print $2}' | sort | xargs)" = "1 2 3" ]
}
mount_anew() { # mount_anew OPTIONS
	limit 10000
	limit_nodes 10000
	until_true 120 is_balanced
	if [ -e "$T/data/mount.pid" ]; then
		kill "$(mount_pid)"
		until_true 30 gone "$(mount_pid)"
	fi
	PAXFS_KEY_FILE=$(mount_key) "$PAXFS" mount "$EP" "$MNT" -f -o "$1" 2>"$T/data/mount.log" &
	echo $! >"$T/data/mount.pid"
	until_true 30 mountpoint -q "$MNT"
}
write_all() { # write_all PROGRAMS KIB
	seq "$1" | xargs -P0 -I{} timeout 900 dd if="$T/source" of="$MNT/d{}/f" bs=1M count="$2K" \
		iflag=count_bytes conv=fsync status=none
}
read_all() { seq "$1" | xargs -P0 -I{} timeout 900 dd if="$MNT/d{}/f" of="$T/read{}" bs=1M status=none; }
sessions() { inside 0 "$PAXFS" clients --timeout 60 | awk '{print $1}'; }
deposed() { awk '/no longer leads/ {n++} END {print n + 0}' "$T"/data/n["${1:-123}"].log; } # deposed [NODE]
# A stalled machine may depose a leader, whose successor needs the data again. Only that voids a measurement.
travels_once() { # travels_once COUNTER KIB COMMAND...
	local before ids percent begin changes
	ids=$(sessions)
	for _ in 1 2 3; do
		before=$($1) begin=$SECONDS changes=$(deposed)
		"${@:3}"
		percent=$((($($1) - before) * 100 / ($2 * 1024))) changes=$(($(deposed) - changes))
		note "${*:3}: $percent % $1 in $((SECONDS - begin)) s; $changes changes of leaders"
		if [[ $percent -le 125 || $changes = 0 ]]; then break; fi
		until_true 120 is_balanced
	done
	[ $percent -le 125 ]
	[ "$(sessions)" = "$ids" ] || die "the session has ended"
}

test_start() {
	local n
	for n in 0 1 2 3; do
		unshare -n tail -f /dev/null &
		echo $! >"$T/ns$n"
		until_true 10 has_namespace $!
	done
	inside 0 ip link add bridge0 up type bridge
	inside 0 ip addr add 10.78.0.101/24 dev bridge0
	plug far near $$ 100
	for n in 1 2 3; do
		plug "port$n" eth0 "$(cat "$T/ns$n")" $n
		# Other tests must not take the processor from a leader for as long as an election timeout.
		nice -n -15 nsenter -n -t "$(cat "$T/ns$n")" "$PAXFS" node --id $n --listen 10.78.0.$n:7000 --join $EP \
			--data "$T/data/n$n" 2>"$T/data/n$n.log" &
		echo $! >"$T/data/n$n.pid"
	done
	if [ "${DOOR:-}" = closed ]; then store_create --groups 3; else "$PAXFS" init --endpoints $EP --groups 3; fi
	PAXFS_KEY_FILE=$(mount_key) nsenter -n -t "$(cat "$T/ns0")" "$PAXFS" mount $EP "$MNT2" -f 2>"$T/data/far.log" &
	echo $! >"$T/data/far.pid"
	until_true 30 mountpoint -q "$MNT2"
	mkdir "$MNT2"/d{1..32}
	touch "$MNT2"/d1/{f,small} # before large files, so that they share a group
	head -c 32M /dev/urandom >"$T/source"
}

test_writers_and_readers() {
	local load rate programs kib
	for load in $LOADS; do
		IFS=: read -r rate programs kib <<<"$load"
		mount_anew "${MOUNT_OPTIONS:-session_timeout=5}"
		limit "$rate"
		travels_once sent $((programs * kib)) write_all "$programs" "$kib"
		mount_anew "${MOUNT_OPTIONS:-session_timeout=5}"
		limit "$rate"
		travels_once received $((programs * kib)) read_all "$programs"
		head -c "${kib}K" "$T/source" | cmp - "$T/read$programs"
	done
}

test_a_queue_holds_up_others_briefly() {
	local begin
	mount_anew cache=fsync
	limit 20
	head -c 20M "$T/source" >"$T/part"
	cp "$T/part" "$MNT/d1/queued"
	begin=${EPOCHREALTIME/./}
	ls -l "$MNT2/d1"
	note "another mount waited $(((${EPOCHREALTIME/./} - begin) / 1000)) ms"
	[ $((${EPOCHREALTIME/./} - begin)) -lt 5000000 ]
	cmp "$T/part" "$MNT2/d1/queued"
}

test_a_large_write_leaves_a_frozen_leader() {
	local node begin ms
	mount_anew cache=strict
	limit 100
	exec 4>"$MNT/d1/frozen"
	dd if="$T/source" bs=1M count=1 status=none >&4
	node=$(leader_of "$(group_of "$MNT/d1/frozen")")
	kill_node "$node" STOP
	begin=${EPOCHREALTIME/./}
	timeout 20 dd if="$T/source" bs=1M count=1 status=none >&4 || begin=0
	ms=$(((${EPOCHREALTIME/./} - begin) / 1000))
	kill_node "$node" CONT
	note "the write took $ms ms"
	[ $ms -lt 4000 ] # after 5 s, the request would count as lost
	until_true 30 "$PAXFS" status
}

# After EINTR a program repeats its call, so the data must not arrive later.
interrupt_append() { # interrupt_append COMMAND...: that slows a link down
	mount_anew cache=strict
	: >"$MNT/d1/log"
	"$@"
	perl -e 'open(F, ">>", $ARGV[0]) or die; $SIG{INT} = sub {}; $writer = $$;
		if (!fork) { sleep 1; kill INT => $writer; exit }
		print syswrite(F, "x" x 800000) // ($!{EINTR} ? 0 : "unknown")' "$MNT/d1/log" >"$T/written"
	limit 10000
	limit_nodes 10000
	echo >>"$MNT/d1/log"
	note "$*: write returned $(cat "$T/written")"
	grep -q unknown "$T/written" || [ "$(stat -c %s "$MNT2/d1/log")" = $(($(cat "$T/written") + 1)) ]
}
test_an_interrupted_append_happens_once() {
	interrupt_append limit 1
	interrupt_append limit_nodes 2
}

replicate_all() { # replicate_all PROGRAMS KIB MBITS: also to the followers that lag
	local end=$(($(replicated) + 2 * $1 * $2 * 1024))
	limit_nodes "$3"
	write_all "$1" "$2"
	limit_nodes 10000
	until_true 30 has_replicated $end
}
test_between_nodes() {
	local load rate programs kib
	for load in ${SLOW_LINKS:-10:4:1024 50:16:1024}; do
		IFS=: read -r rate programs kib <<<"$load"
		mount_anew "${MOUNT_OPTIONS:-cache=strict}"
		travels_once replicated $((2 * programs * kib)) replicate_all "$programs" "$kib" "$rate"
		head -c "${kib}K" "$T/source" | cmp - "$MNT2/d$programs/f"
	done
}

# The leader freezes amid a large entry. Another mount then changes a file of the same group.
fail_over() { # fail_over RATE: sets ms; to nothing if the node has lost its group before it froze
	local node before begin changes
	mount_anew cache=strict
	: >"$MNT/d1/f"
	exec 4>"$MNT2/d1/small"
	until_true 120 is_balanced
	node=$(leader_of "$(group_of "$MNT/d1/f")")
	changes=$(deposed "$node")
	limit_nodes "$1"
	write_all 1 $(($1 < 16 ? $1 * 64 : 1024)) # the send windows adapt
	before=$(replicated)
	write_all 1 1024 &
	until_true 30 has_replicated $((before + 400000))
	signal_now STOP "$(mount_pid)" # or the small write would wait behind the repeated large one
	kill_node "$node" STOP
	begin=${EPOCHREALTIME/./} ms=
	if [ "$(deposed "$node")" = "$changes" ]; then
		timeout 20 echo small >&4 || begin=0
		ms=$(((${EPOCHREALTIME/./} - begin) / 1000))
	fi
	kill_node "$node" CONT
	kill -CONT "$(mount_pid)"
	limit_nodes 10000
	wait $!
	exec 4>&-
	head -c 1M "$T/source" | cmp - "$MNT2/d1/f"
}
test_failover_on_slow_links() {
	local rate ms try
	for rate in ${SLOW_LINKS:-2}; do
		for try in 1 2 3 4; do
			fail_over "${rate%%:*}"
			[ -z "$ms" ] || break
		done
		[ -n "$ms" ] || die "the slow link has deposed the leader in each try"
		note "${rate%%:*} Mbit/s: failover took $ms ms, in try $try"
		[ "$ms" -lt 2500 ]
	done
}

# A failover leaves one node with two groups. The balancer begins while that node's links are full.
test_balancing_waits_for_full_links() {
	local node before changes
	mount_anew cache=strict
	: >"$MNT/d1/f"
	"$PAXFS" balance --off
	node=$(leader_of "$(group_of "$MNT/d1/f")")
	kill_node "$node" STOP
	write_all 1 1
	kill_node "$node" CONT
	limit_nodes 10
	write_all 1 1024 # the send windows adapt
	node=$(leader_of "$(group_of "$MNT/d1/f")")
	before=$(replicated) changes=$(deposed "$node")
	write_all 1 6144 &
	until_true 30 has_replicated $((before + 1000000))
	"$PAXFS" balance --on --timeout 60
	wait $!
	changes=$(($(deposed "$node") - changes))
	note "$changes changes of leaders, $((($(replicated) - before) >> 20)) MiB between nodes"
	[ $changes = 0 ]
	limit_nodes 10000
	until_true 120 is_balanced
}

# The new leader must collect a large entry, and then send it.
test_an_election_ends_on_slow_links() {
	local before begin=$SECONDS node mib
	mount_anew cache=strict
	: >"$MNT/d1/f"
	node=$(leader_of "$(group_of "$MNT/d1/f")")
	limit_nodes 5
	before=$(replicated)
	timeout 90 dd if="$T/source" of="$MNT/d1/f" bs=1M count=2 status=none &
	until_true 30 has_replicated $((before + 300000))
	kill_node "$node" STOP
	until_true 30 has_replicated $((before + 2000000))
	kill_node "$node" CONT
	wait $!
	mib=$((($(replicated) - before) >> 20))
	note "2 MiB took $((SECONDS - begin)) s, and $mib MiB between nodes"
	[ $mib -le 10 ] # two followers need 4; the old leader, the election and the mount may each repeat an entry
	limit_nodes 10000
	head -c 2M "$T/source" | cmp - "$MNT2/d1/f"
}

run_tests
