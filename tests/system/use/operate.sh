#!/bin/bash
# Running servers and mounts: addresses and names, log files, waiting, starts that fail.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"

test_start() { store_up 3 2; }

# fails, and says PATTERN
refuses() {
	local pattern=$1
	shift
	if "$@" >"$T/out" 2>&1; then
		die "succeeded: $*"
		return 1
	fi
	grep -qE -- "$pattern" "$T/out" || die "$*: said: $(cat "$T/out")"
}
node() { timeout 20 "$PAXFS" node "$@"; }
address() { cut -d, -f"$1" "$T/data/endpoints"; }

test_init_with_other_numbers_says_so() {
	local init=("$PAXFS" init --endpoints "$(store_endpoints)")
	"${init[@]}" --groups 3 --replicas 1 2>"$T/err"
	grep 'cluster has --groups 2, not 3' "$T/err"
	grep 'cluster has --replicas 3, not 1' "$T/err"
	"${init[@]}" --groups 2 --replicas 3 2>"$T/err"
	"${init[@]}" 2>>"$T/err"
	! grep 'cluster has' "$T/err"
}
# Port 0, a name: each leads to where the others look for it.
test_the_known_address_is_found() {
	local was port listen pid
	was=$(address 3)
	port=${was#*:}
	kill_node 3
	for listen in 127.0.0.1:0 "localhost:$port"; do
		: >"$T/ready"
		"$PAXFS" node --listen "$listen" --data "$T/data/n3" --ready-fd 9 9>"$T/ready" 2>>"$T/n3.log" &
		pid=$!
		until_true 20 grep -qx "$was" "$T/ready"
		until_true 20 "$PAXFS" status --endpoints "$(store_endpoints)"
		kill $pid
		wait $pid
	done
	restart_nodes
}
# In a network of its own: no address but loopback, one, two.
test_all_interfaces() {
	cat >"$T/interfaces" <<-'S'
		set -e
		cd "$1"
		run() { "$PAXFS" node --id 1 --listen "$1" --data "$2" --ready-fd 9 9>"$2.ready" 2>"$2.log" & }
		said() { until [ -s "$1.ready" ] || ! kill -0 $! 2>/dev/null; do sleep 0.05; done; cat "$1.ready"; }
		ip link set lo up
		run 0.0.0.0:7400 w0
		[ "$(said w0)" = 127.0.0.1:7400 ]
		kill $!; wait $!
		ip link add d0 type bridge
		ip link set d0 up
		ip addr add 10.9.8.7/24 dev d0
		run '[::]:7400' w1
		[ "$(said w1)" = 10.9.8.7:7400 ]
		kill $!; wait $!
		ip addr add 10.9.8.6/24 dev d0
		run 0.0.0.0:7400 w2
		wait $! && exit 1
		grep -q -- '--advertise (10.9.8.7:7400 or 10.9.8.6:7400)' w2.log
		[ ! -e w2 ]
	S
	mkdir "$T/if"
	PAXFS=$PAXFS unshare -n bash "$T/interfaces" "$T/if"
}
test_a_failed_start_claims_nothing() {
	local taken
	taken=$(address 1)
	refuses 'in use' node --id 9 --listen "$taken" --data "$T/fresh"
	[ ! -e "$T/fresh" ]
	mkdir "$T/fresh"
	refuses 'in use' node --id 9 --listen "$taken" --data "$T/fresh"
	refuses 'in use' node --id 8 --listen "$taken" --data "$T/fresh" # not "belongs to node 9"
}
test_sighup_opens_the_log_anew() {
	local pid
	"$PAXFS" node --id 1 --listen 127.0.0.1:0 --data "$T/hup" --log "$T/hup.log" --ready-fd 9 9>"$T/hup.at" &
	pid=$!
	until_true 20 grep -q : "$T/hup.at"
	mv "$T/hup.log" "$T/hup.log.1"
	kill -HUP $pid
	until_true 10 test -e "$T/hup.log"
	kill $pid
	wait $pid
	grep -q stopped "$T/hup.log"
	! grep -q stopped "$T/hup.log.1"
}
# What logrotate runs, with processes of its own alone; one does not catch the signal yet.
test_logrotate_script() {
	mkdir "$T/lr"
	sed -n '/postrotate/,/endscript/{//!p}' "$(dirname "$0")/../../../packaging/init/paxfs.logrotate" >"$T/lr/script"
	cat >"$T/rotate" <<-'S'
		set -e
		cd "$1"
		"$PAXFS" node --id 1 --listen 127.0.0.1:0 --data d --log n.log --ready-fd 9 9>at &
		node=$!
		(exec -a paxfs tail node -f /dev/null 2>/dev/null) &
		old=$!
		until [ -s at ] && [ "$(pgrep -cf '^paxfs node ')" = 1 ]; do sleep 0.05; done
		mv n.log n.log.1
		sh -e script
		kill -0 $old
		kill $old
		kill $node
		wait $node
		grep -q stopped n.log
		grep -q listens n.log.1
	S
	PAXFS=$PAXFS unshare -pf --mount-proc bash "$T/rotate" "$T/lr"
}
test_sighup_ends_neither_node_nor_mount() {
	local pid
	kill -HUP "$(node_pid 1)" "$(mount_pid)"
	mkdir -p "$MNT2"
	"$PAXFS" mount -L "$T/m.log" "$(store_endpoints)" "$MNT2"
	pid=$(pgrep -f "paxfs mount -L $T/m.log")
	mv "$T/m.log" "$T/m.log.1"
	kill -HUP "$pid"
	until_true 10 test -e "$T/m.log"
	echo x >"$MNT2/x"
	[ "$(cat "$MNT/x")" = x ]
	umount "$MNT2"
	all_serving
}
test_names_and_blanks_in_lists() {
	local list
	list="no-such-host.invalid:1, $(store_endpoints | sed 's/127.0.0.1/localhost/g; s/,/, /g')"
	"$PAXFS" status --endpoints "$list" 2>"$T/err" >"$T/out"
	[ "$(grep -c no-such-host "$T/err")" = 1 ]
	refuses 'not all addresses were found' "$PAXFS" init --endpoints "$list"
}
# `mount -a` knows what it has mounted by what stands in fstab.
test_fstab_with_names() {
	local helper=/sbin/mount.paxfs rc=0 made=
	[ -e $helper ] || { ln -s "$PAXFS" $helper; made=1; }
	mkdir -p "$MNT2"
	echo "$(store_endpoints | sed 's/127.0.0.1/localhost/g') $MNT2 paxfs _netdev 0 0" >"$T/fstab"
	mount -a -T "$T/fstab" && mount -a -T "$T/fstab" || rc=$?
	[ -z "$made" ] || rm $helper
	umount "$MNT2"
	[ "${rc:-0}" = 0 ]
}
# what answers there is told once; then what is waited for
test_a_wrong_port() {
	local pid port
	# shellcheck disable=SC2016 # perl expands it
	perl -MIO::Socket -e '
		$| = 1;
		$s = IO::Socket::INET->new(LocalAddr => "127.0.0.1", Listen => 9) or die;
		print $s->sockport, "\n";
		while ($c = $s->accept) {
			sysread $c, $in, 4096;
			print $c "HTTP/1.1 400 Bad Request\r\n\r\n";
			close $c;
		}' >"$T/http" &
	pid=$!
	until_true 10 grep -q . "$T/http"
	port=$(cat "$T/http")
	refuses 'an HTTP server answers there' "$PAXFS" status -t 3 --endpoints "127.0.0.1:$port"
	kill $pid
	wait $pid || true
	[ "$(grep -c 'HTTP server' "$T/out")" = 1 ]
	[ "$(wc -l <"$T/out")" -le 3 ]
	refuses 'no node answers at 127.0.0.1:1: connection refused' "$PAXFS" status --endpoints 127.0.0.1:1
	refuses 'still trying, for up to 2 s: node at 127.0.0.1:1: connection refused' \
		"$PAXFS" init -t 2 --endpoints 127.0.0.1:1
}
test_fsck_is_clean() { "$PAXFS" fsck --endpoints "$(store_endpoints)"; }
run_tests
