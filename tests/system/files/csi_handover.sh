#!/bin/bash
# Volumes outlive the pods of the Kubernetes driver. Here a pod is a cgroup, a mount namespace, and a mount that stands for
# its image. The end of its first process kills the cgroup.
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "$0")/../lib/namespace_lib.sh"
# shellcheck source=tests/system/lib/csi_lib.sh
. "$(dirname "$0")/../lib/csi_lib.sh"
# shellcheck source=tests/system/lib/player_lib.sh
. "$(dirname "$0")/../lib/player_lib.sh"
PODS=$(findmnt -fnt cgroup2 -o TARGET)$(sed -n 's/^0:://p' /proc/self/cgroup)/${T##*/}
IMAGE=$T/image
A=$K/pods/a
B=$K/pods/b
CLEANUP=remove_all

remove_pods() {
	local dir
	touch "$T/stop"
	for dir in "$K"/{pods,staging}/*; do umount -icfl "$dir" 2>/dev/null || true; done
	[ ! -d "$PODS" ] || { echo 1 >"$PODS/cgroup.kill" && until_true 30 find "$PODS" -depth -type d -delete; }
}
remove_all() {
	remove_pods
	umount -l "$K"
	cleanup
}

pod_run() { # pod_run NAME COMMAND OPTION...
	mkdir -p "$PODS/$1"
	(
		exec 3>&- 5>&- 6>&- 7>&- 8>"$PODS/$1/cgroup.kill"
		# shellcheck disable=SC2016 # expanded by the other shell
		unshare -m --propagation unchanged sh -ec 'echo $$ >"$1"; echo $$ >"$2"; mount --bind "$3" "$4"; shift 4; exec "$@"' \
			- "$PODS/$1/cgroup.procs" "$T/pod.$1.pid" "$PAXFS" "$IMAGE" \
			"$CSI" "$2" --state-dir "$T/csi" --ready-file "$T/pod.$1.ready" "${@:3}" || echo "exit status $?"
		echo 1 >&8
	) </dev/null >"$T/data/pod.$1.log" 2>&1 &
}
node_run() { pod_run "$1" node --paxfs "$IMAGE" -e "$(store_endpoints)" --node-id here --socket "$SOCKET" "${@:2}"; }
is_ready() { [ -e "$T/pod.$1.ready" ]; }
is_empty() { grep -q 'populated 0' "$PODS/$1/cgroup.events"; }
node_up() { node_run "$@" && until_true 60 is_ready "$1"; }
anchor_up() { pod_run "$1" anchor && until_true 60 is_ready "$1"; }
pod_term() { kill "$(<"$T/pod.$1.pid")"; }
pod_ends() { until_true 60 is_empty "$1" && ! grep 'exit status' "$T/data/pod.$1.log"; }
pod_delete() { pod_term "$1" && pod_ends "$1"; }
pod_kill() { echo 1 >"$PODS/$1/cgroup.kill"; }
logs() { until_true 60 grep -E "$2" "$T/data/pod.$1.log"; }                                         # logs POD PATTERN
server_in() { pgrep -f "^paxfs-server .* $K/staging/$2\$" | grep -Fxf "$PODS/$1/cgroup.procs"; } # server_in POD VOLUME

begin() { # begin [FLAG...]: the pods anchor1 and node1, and the volumes a with these flags, and b
	remove_pods
	rm -rf "$T"/pod.* "$T"/data/pod.* "$T/stop"
	V=/v$SRANDOM
	mkdir -p "$MNT$V"/{a,b}
	anchor_up anchor1
	node_up node1
	publish a $V/a a "$@"
	publish b $V/b b
}
writer_start() { # it appends numbers under a lock
	: >"$T/writer"
	flock "$A/log" "$PROG/steady" append "$A/log" "$T/stop" >"$T/writer" 3>&- &
	WRITER=$!
	until_true 60 test -s "$T/writer"
}
writer_end() {
	if flock -n "$MNT$V/a/log" true; then die "the lock is lost"; fi
	touch "$T/stop"
	wait "$WRITER"
	seq "$(awk 'NF == 2 {print $1}' "$T/writer")" | cmp - "$MNT$V/a/log"
}
transaction_start() { # in b
	rm -f "$T/begun" "$T/commit"
	(cd "$B" && exec "$PAXFS" txn -- sh -c "echo kept >kept && : >$T/begun &&
		until [ -e $T/commit ] || [ -e $T/stop ]; do sleep 0.1; done") 3>&- &
	TRANSACTION=$!
	until_true 60 test -e "$T/begun"
}
transaction_end() { touch "$T/commit" && wait "$TRANSACTION" && [ "$(<"$MNT$V/b/kept")" = kept ]; }
has_exited() { grep ') Z ' "/proc/$1/stat" || gone "$1"; }
is_dead() { timeout 30 mkdir "$1/late" 2>&1 | grep -E 'not connected|connection abort'; }

test_start() {
	store_up 3 2
	touch "$IMAGE"
	mount --bind "$K" "$K"
	mount --make-shared "$K"
}

restart_in_turn() {
	begin "$@"
	writer_start
	node_up node2
	server_in node2 a
	server_in node2 b
	pod_kill node1 # it has nothing left to lose
	pod_delete anchor1
	anchor_up anchor2
	pod_delete node2
	node_up node3
	pod_kill anchor2
	until_true 60 is_empty anchor2
	node_up node4 # an update needs no anchor
	anchor_up anchor3
	pod_delete node4 # the update is undone
	until_true 60 server_in node3 a
	logs node3 'listening at .* again'
	writer_end
	unpublish $V/a a
	unstage a $V/a
	if grep "$K/staging/a" /proc/mounts; then die "it is still mounted"; fi
}
test_a_writer_sees_no_restart() { restart_in_turn; }
test_nor_does_one_with_a_queue() { restart_in_turn cache=fsync; }

test_both_pods_are_deleted() {
	begin
	writer_start
	pod_delete anchor1
	pod_term node1
	logs node1 'waits for the anchor'
	mkdir "$A/served"
	pod_run anchor2 anchor
	pod_ends node1
	pod_term anchor2
	logs anchor2 'ends as soon as'
	node_up node2
	pod_ends anchor2
	writer_end
}
test_a_new_pod_that_cannot_serve() {
	local server
	begin
	writer_start
	server=$(server_in node1 a)
	node_run node2 --key-file "$T/missing"
	logs node2 'new program has failed: the key file'
	if is_ready node2; then die "it is ready"; fi
	pod_delete node2
	[ "$(server_in node1 a)" = "$server" ]
	pod_delete node1
	node_run node3 --key-file "$T/missing" # its failures are no crashes of the mount
	logs node3 'has failed: the key file'
	node_up node4
	writer_end
}
test_a_failed_takeover_is_repeated() {
	begin
	printf '#!/bin/sh\nsleep 0.3 &\n' >"$T/program" # it is reaped before its socket closes
	chmod +x "$T/program"
	node_run node2 --paxfs "$T/program"
	logs node2 'new program has failed'
	ln -sf "$PAXFS" "$T/program"
	until_true 30 is_ready node2
}
test_a_transaction_delays_an_update() {
	begin
	transaction_start
	node_run node2
	logs node2 'cannot upgrade .* transaction .* is open'
	if grep -e --force "$T/data/pod.node2.log"; then die "the driver has no such option"; fi
	if is_ready node2; then die "it is ready"; fi
	mkdir "$B/served"
	transaction_end
	until_true 60 is_ready node2
}
test_a_transaction_delays_the_end_but_no_other_volume() {
	begin
	writer_start
	transaction_start
	pod_term node1
	logs node1 "handed $V/a over"
	timeout 30 mkdir "$A/served"
	touch "$T/commit"
	pod_ends node1
	node_up node2
	transaction_end # its last calls may have waited for this pod
	writer_end
}
test_the_new_pod_dies_after_the_old_one_has_saved() {
	local old
	begin
	player_start
	hear ok "open f $B/f"
	hear ok 'flock f x'
	old=$(server_in node1 b)
	transaction_start
	node_run node2
	logs node1 'waits for transaction'
	kill -STOP "$(server_in node2 b)"
	touch "$T/commit"
	until_true 60 has_exited "$old"
	pod_kill anchor1
	pod_kill node2
	transaction_end
	hear ok 'write f 0 kept'
	if flock -n "$MNT$V/b/f" true; then die "the lock is lost"; fi
	player_end
}

test_an_open_file_survives_kills() {
	local pid
	begin
	player_start
	hear ok "open f $A/f"
	for field in pid ppid; do # the server, and then its supervisor
		pid=$(server_in node1 a)
		kill -KILL "$(($(ps -o $field= "$pid")))"
		until_true 60 gone "$pid"
		hear ok "write f 0 $field"
	done
	pod_kill node1
	node_up node2
	hear ok 'write f 0 last'
	[ "$(<"$MNT$V/a/f")" = last ]
	player_end
}
test_no_driver_comes_back() {
	begin session_timeout=5
	pod_delete node1
	is_dead "$A"
	node_up node2
	mkdir "$B/lives"
}
test_a_crash_while_no_name_resolves() {
	begin session_timeout=5
	echo 'hosts: files' >"$T/nsswitch.conf"
	echo '127.0.0.1 store' >"$T/hosts"
	mount --bind "$T/nsswitch.conf" /etc/nsswitch.conf
	mount --bind "$T/hosts" /etc/hosts
	PAXFS_CACHE_DIR='' node_up node2 -e "$(store_endpoints | sed 's/127.0.0.1/store/g')"
	: >"$T/hosts"
	kill -KILL "$(server_in node2 a)"
	logs node2 'waits for the store'
	echo '127.0.0.1 store' >"$T/hosts"
	timeout 60 mkdir "$A/lives"
	node_up node3 -e "$(store_endpoints | sed 's/127.0.0.1/store/g')" # it remembers the addresses
	publish b "$V/b" later
	: >"$T/hosts"
	pod_delete node2
	pod_delete node3
	node_up node4 -e "$(store_endpoints | sed 's/127.0.0.1/store/g')"
	timeout 60 mkdir "$B/lives"
	mkfifo "$T/silent"
	nsenter --mount --target "$(server_in node4 b)" mount --bind "$T/silent" /etc/hosts # now each lookup hangs
	kill -KILL "$(server_in node4 b)"
	timeout 60 mkdir -p "$B/still-lives"
	umount -l /etc/hosts /etc/nsswitch.conf
}
# Stands for a thread of a killed server that the kernel holds: it keeps the connection open until an abort.
hold_connection() { # hold_connection PID
	local fd
	fd=$(find "/proc/$1/fd" -lname '/dev/fuse*' -printf %f -quit)
	rm -f "$T/holds"
	perl -e 'syscall(438, syscall(434, 0 + shift, 0), 0 + shift, 0) >= 0 or die "pidfd_getfd: $!";
		open F, ">", shift; select undef, undef, undef, 0.1 until -e $ARGV[0]' "$1" "$fd" "$T/holds" "$T/stop" 3>&- &
	until_true 20 test -e "$T/holds"
}
test_both_pods_are_killed() {
	for first in anchor node; do
		begin
		hold_connection "$(server_in node1 a)"
		pod_kill .
		until_true 60 is_empty anchor1
		${first}_up again
		is_dead "$A"
		until_true 60 is_empty node1
		touch "$T/stop"
	done
	publish a "$V/a" new
	mkdir "$K/pods/new/works"
	[ -d "$MNT$V/a/works" ]
}
run_tests
