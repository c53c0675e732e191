#!/bin/bash
# wired_parts.sh PEER FILE: appends the figures of the section `wired` to FILE. The parts use the network of the
# system tests, and run as their cases do. A part fails if it cannot measure, never for a bad figure.
# shellcheck source=tests/system/lib/wired_lib.sh
. "$(dirname "$0")/../tests/system/lib/wired_lib.sh"

PEER=$1 FIGURES=$2
KIND=${PEER%%-*}
MBIT=${WIRED_MBIT:-100}
MIB=${WIRED_MIB:-48}
FAST_MIB=${WIRED_FAST_MIB:-256}
NODE_NICE=0
DIR=$MNT/w
case $PEER in *-close | *-fsync) CACHE=${PEER##*-} ;; *) CACHE=strict ;; esac

figure() { # figure NAME UNIT FORMULA
	awk "BEGIN { print \"${PEER}_$1\", $3, \"$2\" }" >>"$FIGURES"
	note "$(tail -n 1 "$FIGURES")"
}

# ---- the file systems ----

paxfs_up() { wired_store 6; }
paxfs_mount() { wired_mount "$1" "$CACHE"; }

moosefs_server() { # moosefs_server HOST NAME PROGRAM SETTING...
	printf '%s\n' WORKING_{USER,GROUP}=root "DATA_PATH=$T/data/$2" "${@:4}" >"$T/data/$2.cfg"
	start_on "$1" "$2" "$3" -f -c "$T/data/$2.cfg" start
}
moosefs_up() {
	local host
	new_hosts
	mkdir "$T"/data/{master,{chunks,disk}{1,2,3}}
	printf 'MFSM NEW' >"$T/data/master/metadata.mfs"
	echo '* / rw,alldirs,admin,maproot=0:0' >"$T/data/exports"
	moosefs_server 1 master mfsmaster "EXPORTS_FILENAME=$T/data/exports"
	until_true 60 listens 1 9421
	for host in 1 2 3; do
		echo "$T/data/disk$host" >"$T/data/disks$host"
		moosefs_server $host "chunks$host" mfschunkserver "HDD_CONF_FILENAME=$T/data/disks$host" "MASTER_HOST=$NET.1"
	done
}
moosefs_makes_three_copies() {
	local probe=${MOUNT_OF[$1]}/probe
	timeout 10 dd if=/dev/zero of="$probe" bs=64k count=1 conv=fsync && on "$1" mfscheckfile "$probe" | grep 'with 3 copies'
}
moosefs_mount() {
	wired_unmount "$1"
	start_on "$1" "mount$1" mfsmount "${MOUNT_OF[$1]}" -f -H "$NET.1"
	until_true 60 on "$1" mfssetgoal 3 "${MOUNT_OF[$1]}"
	until_true 60 moosefs_makes_three_copies "$1"
}

gluster_cli() { on 1 gluster --mode=script --timeout=60 --glusterd-sock="$T/data/g1/socket" --log-file="$T/data/cli.log" "$@"; }
gluster_up() {
	local host home bricks=()
	new_hosts
	mount --mkdir -t tmpfs sockets /run/gluster
	for host in 1 2 3; do
		home=$T/data/g$host
		mkdir -p "$home"/{working,run,logging}
		printf '%s\n' 'volume management' 'type mgmt/glusterd' 'option transport-type socket' \
			"option working-directory $home/working" "option run-directory $home/run" \
			"option logging-directory $home/logging" "option glusterd-sockfile $home/socket" \
			"option transport.socket.bind-address $NET.$host" 'option transport.socket.listen-port 24007' \
			'option transport.socket.keepalive-'{'time 10','interval 2'} 'option ping-timeout 0' \
			'option transport.tcp-user-timeout 0' end-volume >"$home/volume"
		start_on $host "g$host" glusterd -N -f "$home/volume" -l "$home.log" -p "$home/pid"
		until_true 120 grep "Final graph" "$home.log"
		until_true 60 gluster_cli peer probe "$NET.$host"
		bricks+=("$NET.$host:$home/brick")
	done
	until_true 60 gluster_cli volume create v replica 3 "${bricks[@]}" force
	gluster_cli volume start v
}
gluster_has_three_bricks() { [ "$(grep -lx 'connected = 1' "$1"/.meta/graphs/active/v-client-?/private | wc -l)" = 3 ]; }
gluster_mount() {
	wired_unmount "$1"
	start_on "$1" "mount$1" glusterfs -N --volfile-server="$NET.1" --volfile-id=v -l "$T/data/mount$1.log" "${MOUNT_OF[$1]}"
	until_true 60 gluster_has_three_bricks "${MOUNT_OF[$1]}"
}

begin() {
	"${KIND}_up"
	"${KIND}_mount" 4
	mkdir "$DIR"
	limit_links "$MBIT"
	head -c "${MIB}M" /dev/urandom >"$T/source"
}

# ---- large files ----

share() { # share FIGURE COMMAND...: that moves MIB
	local from=${EPOCHREALTIME/[.,]/}
	"${@:2}"
	figure "$1" of_link "$MIB * 8 * 2^20 / $MBIT / $((${EPOCHREALTIME/[.,]/} - from))"
}
copy() { cp "$1" "$2" && sync "$2"; }
copy_by_four() { printf '%s\0' "$T"/data/piece* | xargs -0 -P4 -n1 cp -t "$DIR" && sync "$DIR"/piece*; }

make_dir_of_another_leader() { # than that of FILE; sets `dir`
	dir=$(mktemp -d "$MNT/XXXXXX") &&
		[ "$(leader_of "$(group_of "$dir")")" != "$(leader_of "$(group_of "$1")")" ]
}

test_copy() {
	local dir
	begin
	count_sent "$MIB" share cp copy "$T/source" "$DIR/one"
	figure cp_busiest_server times_the_data "$BUSIEST / 100"
	split -b "$((MIB < 12 ? 1 : 3))M" "$T/source" "$T/data/piece"
	share cp_by_four copy_by_four
	"${KIND}_mount" 4
	share read cmp "$T/source" "$DIR/one"
	"${KIND}_mount" 4
	share cp_inside copy "$DIR/one" "$DIR/two"
	if [ "$KIND" = paxfs ]; then
		until_true 60 make_dir_of_another_leader "$DIR/one"
		paxfs_mount 4 # a new mount spreads no file, so the copy lies with its directory
		share cp_between_leaders copy "$DIR/one" "$dir/three"
	fi
	limit_links 10000
	cmp "$T/source" "$DIR/two"
	[ "$KIND" != paxfs ] || cmp "$T/source" "$dir/three"
	cat "$DIR"/piece* | cmp "$T/source"
}

# shellcheck disable=SC2016 # perl expands them
test_rival() {
	local host sink
	begin
	perl -MIO::Socket -e '$l = IO::Socket::INET->new(LocalAddr => $ARGV[0], Listen => 3, ReuseAddr => 1) or die;
		for (1 .. 3) { $s = $l->accept; if (!fork) { 1 while sysread($s, $_, 1 << 20); exit } }' "$SWITCH:9000" 3>&- &
	sink=$!
	for host in 1 2 3; do
		start_on $host "rival$host" perl -MIO::Socket -MSocket=IPPROTO_TCP,TCP_CONGESTION -e '
			sleep 1 until $s = IO::Socket::INET->new($ARGV[0]);
			setsockopt($s, IPPROTO_TCP, TCP_CONGESTION, "cubic") or die "cubic: $!";
			$bytes = "x" x 65536; 1 while syswrite($s, $bytes)' "$SWITCH:9000"
	done
	wait $sink
	until_true 60 has_sent 1 $(($(sent_by 1) + (MBIT << 17)))
	share cp_beside_a_stream copy "$T/source" "$DIR/one"
}

# ---- CPU time ----

thread_times() { # a line "thread nanoseconds host" for each
	local host pid thread ns
	for host in 1 2 3 4; do
		for pid in $(pids_on $host); do
			for thread in /proc/"$pid"/task/*; do
				if read -r ns _ <"$thread/schedstat"; then echo "${thread##*/} $ns $host"; fi
			done
		done
	done
}
cost() { # cost FIGURE [MBITS]
	local MBIT=${2:-1000} MIB=$FAST_MIB all client most
	begin
	thread_times >"$T/threads"
	share "$1" copy "$T/source" "$DIR/one"
	pass_seconds 1 # the servers still apply and flush
	read -r all client most < <(thread_times | awk 'NR == FNR { before[$1] = $2; next }
		{ s = ($2 - before[$1]) / 1e9; all += s; client += s * ($3 == 4); if (s > most) most = s }
		END { print all, client, most }' "$T/threads" -)
	figure "$1_cpu" s/GiB "$all * 1024 / $MIB"
	figure "$1_cpu_of_client" s/GiB "$client * 1024 / $MIB"
	figure "$1_busiest_thread" s/GiB "$most * 1024 / $MIB"
}
test_gigabit() { cost gigabit; }
test_tls() { [ "$KIND" != paxfs ] || DOOR=closed cost gigabit_tls; }
test_unlimited() { [ "$KIND" != paxfs ] || DOOR=closed cost unlimited_tls 10000; }

test_loopback() {
	local from
	[ "$KIND" = paxfs ] || return 0
	new_hosts
	head -c "${FAST_MIB}M" /dev/urandom >"$T/source"
	on 1 "$PAXFS" local up --data "$T/data" --mount "$MNT" --groups 6 --mount-options "cache=$CACHE" 3>&-
	mkdir "$DIR"
	from=${EPOCHREALTIME/[.,]/}
	copy "$T/source" "$DIR/one"
	figure loopback MB/s "$FAST_MIB * 2^20 / $((${EPOCHREALTIME/[.,]/} - from))"
}

# ---- small calls ----

beside_writers() { # beside_writers FIGURE
	begin
	CACHE=strict "${KIND}_mount" 5
	: >"$MNT2/w/small"
	[ "$KIND" != paxfs ] || group=$(group_of "$MNT2/w/small")
	start_writers 4 "$DIR"
	ms=$(median_small_write_ms "$MNT2/w/small" "${WIRED_SECONDS:-15}")
	figure "$1" ms "$ms"
}
test_beside() { beside_writers small_write; }
test_slow() {
	MBIT=5 beside_writers small_write_5mbit
	[ "$KIND" = paxfs ] || return 0
	kill_node "$(leader_of "$group")" STOP
	ms=$(small_write_ms "$MNT2/w/small")
	figure failover_5mbit ms "$ms"
}

test_tar() {
	local n from reads
	begin
	for n in 1 2 3 4 5; do
		mkdir "$DIR/$n"
		head -c 400K "$T/source" | split -b 4K - "$DIR/$n/"
	done
	"${KIND}_mount" 4
	[ "$KIND" != paxfs ] || reads=$(mount_figure "$MNT" reads)
	from=${EPOCHREALTIME/[.,]/}
	tar -cf "$T/data/tar" -C "$DIR" . # to /dev/null, it would read nothing
	figure cold_tar ms "$((${EPOCHREALTIME/[.,]/} - from)) / 1000"
	[ "$KIND" != paxfs ] || figure cold_tar_requests requests "$(mount_figure "$MNT" reads) - $reads"
}

run_tests
