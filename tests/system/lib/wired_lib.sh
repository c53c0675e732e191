# shellcheck shell=bash
# Sourced instead of lib.sh: five hosts, each with a full-duplex link to one switch. Hosts 1 to 3 are servers, and
# hosts 4 and 5 have $MNT and $MNT2. Commands run on the switch. The script starts again in namespaces of its own.
if [ -z "${PAXFS_WIRED:-}" ]; then
	PAXFS_WIRED=1 exec unshare -mnpf --mount-proc --kill-child bash "$0" "$@"
fi
umount -acl -t fuse.paxfs,fuse.paxfs.subdir # these copies would keep the mounts of other tests alive
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

NET=192.0.2
SWITCH=$NET.100
EP=$NET.1:7000,$NET.2:7000,$NET.3:7000
MOUNT_OF=([4]=$MNT [5]=$MNT2)
export PAXFS_ENDPOINTS=$EP
CLEANUP=unplug_all

on() { nsenter --net="$T/host$1" "${@:2}"; } # on HOST COMMAND...
start_on() {                                 # start_on HOST NAME COMMAND...
	nsenter --net="$T/host$1" "${@:3}" >>"$T/data/$2.log" 2>&1 3>&- &
	echo $! >"$T/data/$2.pid"
	disown $!
}
pids_on() { # pids_on HOST...
	local host process
	for host; do
		for process in /proc/[0-9]*; do
			if [ "$process/ns/net" -ef "$T/host$host" ]; then echo "${process#/proc/}"; fi
		done
	done
}

# ---- links ----

plug_all() {
	local host
	ip link set lo up
	ip link add switch up type bridge
	ip address add $SWITCH/24 dev switch
	for host in 1 2 3 4 5; do
		: >"$T/host$host"
		unshare --net="$T/host$host" ip link set lo up
		ip link add "port$host" up master switch type veth peer name eth0 netns "$T/host$host"
		on $host sh -ec "ip address add $NET.$host/24 dev eth0; ip link set eth0 up"
		[ -z "${WIRED_TCP:-}" ] || on $host ip route replace $NET.0/24 dev eth0 congctl "$WIRED_TCP"
	done
	mkdir "$MNT" "$MNT2"
}
limit_links() { # limit_links MBITS [HOST...]
	local host hosts=${*:2} shape=(root tbf rate "$1mbit" burst 128k latency 20ms)
	[ "$1" -ge 50 ] || shape=(root tbf rate "$1mbit" burst 32k latency 50ms)
	for host in ${hosts:-1 2 3 4 5}; do
		tc qdisc replace dev "port$host" "${shape[@]}"
		on "$host" tc qdisc replace dev eth0 "${shape[@]}"
	done
}
sent_by() { on "$1" tc -s qdisc show dev eth0 | awk '/Sent/ {print $2; exit}'; } # bytes, with packet headers
has_sent() { [ "$(sent_by "$1")" -ge "$2" ]; }

# Sets SENT[HOST] and BUSIEST, of the servers, in percent of MIB.
count_sent() { # count_sent MIB COMMAND...
	local host
	for host in 1 2 3 4; do SENT[host]=$(sent_by $host); done
	"${@:2}"
	for host in 1 2 3 4; do SENT[host]=$((($(sent_by $host) - SENT[host]) * 100 / ($1 << 20))); done
	BUSIEST=$(printf '%s\n' "${SENT[@]:1:3}" | sort -n | tail -n 1)
	export BUSIEST
}

# ---- hosts ----

kill_all_hosts() { # true once nothing runs there
	local pids
	mapfile -t pids < <(pids_on 1 2 3 4 5)
	[ ${#pids[@]} = 0 ] || { kill -KILL "${pids[@]}" && false; }
}
wipe_hosts() {
	until_true 60 kill_all_hosts
	umount -cl "$MNT" "$MNT2" 2>/dev/null || true
	rm -rf "$T/data" "$PAXFS_KEY_DIR" "$PAXFS_CACHE_DIR"
}
new_hosts() {
	[ -e "$T/host1" ] || plug_all
	wipe_hosts
	mkdir "$T/data"
	limit_links 10000
}
unplug_all() {
	wipe_hosts
	umount "$T"/host? 2>/dev/null
	cleanup
}

# Other tests must not take the processor from a leader for as long as an election timeout.
wired_node() { # wired_node ID
	start_on "$1" "n$1" nice -n "${NODE_NICE:--15}" "$PAXFS" node --id "$1" --listen "$NET.$1:7000" --join $EP \
		--data "$T/data/n$1"
}
wired_store() { # wired_store GROUPS: its leaders stay
	local id
	new_hosts
	for id in 1 2 3; do wired_node $id; done
	for id in 1 2 3; do until_true 60 listens $id 7000; done
	if [ "${DOOR:-}" = closed ]; then
		store_create --groups "$1"
	else
		"$PAXFS" init --endpoints "$EP" --groups "$1"
	fi
	until_true 60 "$PAXFS" balance --off
}
listens() { on "$1" ss -Hltn "sport = $2" | grep -q .; } # listens HOST PORT
wired_unmount() { ! grep -q " ${MOUNT_OF[$1]} " /proc/mounts || until_true 30 umount "${MOUNT_OF[$1]}"; }
wired_mount() { # wired_mount HOST CACHE: replaces the host's mount
	wired_unmount "$1"
	PAXFS_KEY_FILE=$(mount_key) start_on "$1" "mount$1" "$PAXFS" mount $EP "${MOUNT_OF[$1]}" -f -o "cache=$2"
	until_true 60 mountpoint -q "${MOUNT_OF[$1]}"
}

# ---- loads ----

start_writers() { # start_writers COUNT DIR: they write until their host is wiped
	local n before
	before=$(sent_by 4)
	for n in $(seq "$1"); do start_on 4 "writer$n" dd if=/dev/urandom of="$2/bulk$n" bs=1M count=4096; done
	until_true 120 has_sent 4 $((before + (3 << 20)))
}
# shellcheck disable=SC2016 # perl expands them
small_write_ms() { # small_write_ms FILE: opens, writes and syncs it; gives up after 40 s
	timeout -s KILL 40 perl -MIO::Handle -MTime::HiRes=time -e '$begin = time;
		open(F, "+<", $ARGV[0]) && syswrite(F, "x") && F->sync && close(F) or die "$ARGV[0]: $!\n";
		printf "%d\n", 1 + 1000 * (time - $begin)' "$1" || { [ $? = 137 ] && echo 40000; }
}
median_small_write_ms() { # median_small_write_ms FILE SECONDS
	local end=$((SECONDS + $2))
	while [ $SECONDS -lt $end ]; do
		small_write_ms "$1" || return
		pass_seconds 0.3
	done >"$T/times"
	sort -n "$T/times" | awk '{ ms[NR] = $1 } END { print ms[int(NR / 2) + 1] }'
}
