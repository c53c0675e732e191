#!/bin/bash
# What crosses the link between the sites, with the headers of TCP and TLS: 20 Mbit/s, and a round trip of 100 ms.
# The source and its mount have a network namespace of their own.
# Other tests run beside this one, so all that a step needs has priority, and the stores are in memory.
if [ -z "${PAXFS_NETNS:-}" ]; then
	PAXFS_NETNS=1 exec unshare -n -- bash "$0" "$@"
fi
# shellcheck source=tests/system/lib/mirror_lib.sh
. "$(dirname "$0")/../lib/mirror_lib.sh"
SOURCE=10.79.0.2:7000
MIB=$((1 << 20))

end_all() {
	unmount_quietly "$A"
	cat "$T"/{link,source}.pid 2>/dev/null | xargs -r kill -KILL
	sites_down
	umount -l "$T/a" "$T/b" 2>/dev/null
	cleanup
}
CLEANUP=end_all

far() { PAXFS_KEY_DIR=$T/a/keys PAXFS_ENDPOINTS=$SOURCE nsenter -n -t "$(<"$T/link.pid")" "$@"; }
urgently() { # urgently COMMAND...
	(
		renice -n -15 -p $BASHPID >/dev/null || true
		"$@"
	)
}
limit() { # limit MBITS
	tc qdisc replace dev near root tbf rate "$1mbit" burst 64k latency 100ms
	far tc qdisc replace dev far root tbf rate "$1mbit" burst 64k latency 100ms
}
traffic() { awk '$1 == "near:" {print $2 + $10}' /proc/net/dev; } # in both directions
has_sent() { [ "$(traffic)" -ge "$1" ]; }
measure() { # measure ARGUMENT...: of `paxfs mirror`; sets sent, and leaves the first line of JSON in $T/out
	sent=$(traffic)
	urgently at b mirror "$@" -o json >"$T/all"
	head -n 1 "$T/all" >"$T/out"
	sent=$(($(traffic) - sent))
}
# Other tests may take the processors, so the best of three counts for the speed.
fills_the_link() { # fills_the_link COMMAND [SECONDS]: it takes a new name; the seconds do not count
	local try bytes use
	for try in 1 2 3; do
		"$1" "$A/$1$try"
		sync "$A"
		measure follow --once
		bytes=$(jq .bytes "$T/out") use=$(jq ".bytes * 8 / (.seconds - ${2:-0}) / 200000 | floor" "$T/out")
		note "$1: $((bytes / MIB)) MiB; traffic $((sent * 100 / bytes)) %; records took $use % of the link"
		[ $((sent * 100)) -le $((bytes * 125)) ]
		[ "$use" -lt 80 ] || return 0
	done
	return 1
}

test_start() {
	mount --mkdir -t tmpfs -o size=4g a "$T/a"
	mount --mkdir -t tmpfs -o size=4g b "$T/b"
	mkdir "$A"
	nice -n -19 "$PROG/../../../bench/farlink" 100 >"$T/link" 3>&- &
	echo $! >"$T/link.pid"
	until_true 10 test -s "$T/link"
	sh -ec 'ip link set lo up; ip address add 10.79.0.1/24 dev near; ip link set near up'
	far sh -ec "ip link set lo up; ip address add ${SOURCE%:*}/24 dev far; ip link set far up"
	limit 20
	nice -n -15 nsenter -n -t "$(<"$T/link.pid")" "$PAXFS" node --id 1 --listen $SOURCE --join $SOURCE \
		--data "$T/a/n1" 2>"$T/a/n1.log" 3>&- &
	echo $! >"$T/source.pid"
	far "$PAXFS" create --endpoints $SOURCE --replicas 1
	far "$PAXFS" mount $SOURCE "$A" -o cache=fsync,noatime
	urgently site_up b --nodes 1 --groups 2 --standby
	far "$PAXFS" access grant mirror site-b | at b mirror follow --once
}

large_file() { random_file "$1" 80M; }
test_a_large_file() { fills_the_link large_file; }

small_files() {
	local size
	mkdir "$1"
	for size in 1000 2000 4000 6000 20000; do
		mkdir "$1/$size"
		head -c 12M /dev/urandom | split -a 4 -b $size - "$1/$size/"
	done
}
test_small_files() { fills_the_link small_files; }

# Their data comes with the pages of changes. One directory is one range, which only its node can split.
tiny_files() {
	local dir
	mkdir "$1" "$1".{1..12}
	head -c 8M /dev/urandom | split -a 4 -b 500 - "$1/"
	for dir in "$1".*; do head -c 200K /dev/urandom | split -a 4 -b 300 - "$dir/"; done
}
# Enough files to hide the round trips of an empty step would take minutes to make.
test_tiny_files() {
	measure follow --once
	note "an empty step: $sent bytes in $(jq '.seconds * 1000 | floor' "$T/out") ms"
	fills_the_link tiny_files "$(jq '[.seconds, 2] | min' "$T/out")"
}

test_a_rename_sends_no_data() {
	mkdir "$A/tree"
	random_file "$A/tree/file" 4M
	at b mirror follow --once
	mv "$A/tree" "$A/renamed"
	measure follow --once
	note "$sent bytes in $(jq '.seconds * 1000 | floor' "$T/out") ms"
	[ "$sent" -lt 65536 ]
}

test_a_slow_link_causes_no_timeout() {
	limit 2
	random_file "$A/slow" 5M
	at b mirror follow --once --timeout 12s
}

test_a_cut_repeats_little() {
	local before repeated
	limit 200
	random_file "$A/cut" 96M
	before=$(traffic)
	start_follower b --once
	until_true 120 has_sent $((before + 48 * MIB))
	stop_follower KILL
	measure follow --once
	jq -e .resumed "$T/out"
	repeated=$((($(traffic) - before) / MIB - 96))
	note "$repeated MiB more than the file, with all headers"
	[ $repeated -le 16 ]
}

test_verify_sends_a_thousandth() {
	measure verify
	note "$sent bytes for $(($(jq .bytes "$T/out") / MIB)) MiB"
	jq -e ".equal and .bytes > 1000 * $sent" "$T/out"
}

if ! true 2>/dev/null <>/dev/net/tun; then
	ONLY=start
	test_start() { skip 'needs /dev/net/tun'; }
fi
run_tests
