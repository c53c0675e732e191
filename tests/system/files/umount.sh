#!/bin/bash
# The end of a mount that has queued changes ($MNT2): each way to unmount, signals during fsync, and reports of a loss.
# shellcheck disable=SC2016 # for perl and inner shells
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "$0")/../lib/namespace_lib.sh"
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"

# Connections to a loopback address would bypass the shaped link.
ip address add 192.0.2.1/32 dev lo
at() { echo "192.0.2.1:$((7400 + $1))"; }

nodes() { kill "-$1" "$(pid_of n1)" "$(pid_of n2)" "$(pid_of n3)"; }
signal_mount() { signal_now "$1" "$(pid_of mount2)"; }
is_unmounted() { ! grep -q " $MNT2 fuse" /proc/mounts; }
new_dir() { # new_dir NAME: sets H and S to it, through $MNT2 and through $MNT
	endpoints
	nodes CONT # an earlier test may have failed
	unmount_quietly "$MNT2"
	H=$MNT2/$1
	S=$MNT/$1
	mkdir "$S"
}
begin() { # begin [OPTIONS]
	new_dir "d$SRANDOM"
	another_mount "${1:-cache=fsync}"
}
with_helper() { # with_helper COMMAND...: as if paxfs were installed
	local rc=0
	mount -t overlay -o "lowerdir=$T/sbin:/sbin" helper /sbin
	"$@" || rc=$?
	umount -l /sbin
	return $rc
}

has_queue() { px umount --wait -t 1 -o json | jq -e '.queued_bytes > 0'; }
has_written() { [ "$(wc -l <"$T/written")" -ge 200 ]; }
strand() { # freezes the nodes while the mount has changes of $H/f; $T/written has those that returned
	local writer
	for _ in {1..10}; do
		: >"$T/written"
		perl -e 'open F, ">", shift or die; $| = 1; print "$n\n" while syswrite F, ++$n . "\n"' "$H/f" >>"$T/written" 3>&- &
		writer=$!
		until_true 60 has_written
		nodes STOP
		kill -KILL $writer
		wait $writer || true
		if has_queue; then return; fi
		nodes CONT
	done
	die "the queue was always empty"
}
is_stored() { cmp -n "$(stat -c %s "$T/written")" "$T/written" "$S/f"; }
outwaits() { # outwaits SECONDS COMMAND...: it lasts until the nodes are back, and the mount may die right after it
	local waiter
	("${@:2}" && { signal_mount KILL 2>/dev/null || true; }) >"$T/said" 2>&1 3>&- &
	waiter=$!
	pass_seconds "$1"
	if gone $waiter; then die "${*:2} did not wait: $(cat "$T/said")"; fi
	nodes CONT
	wait $waiter || die "${*:2}: $(cat "$T/said")"
	is_unmounted
	is_stored
}

test_start() {
	new_store 2 tmpfs:1000 tmpfs:1000 tmpfs:1000
	mkdir "$T/sbin" "$MNT2"
	ln -s "$PAXFS" "$T/sbin/umount.fuse.paxfs"
}

# This comes first: the losses of later tests would show, too.
has_claims() { [ "$(mount_figure "$MNT2" claims)" -gt 0 ]; }
counts_a_loss() { px bundle "$T/bundle.tar.gz" && tar -xOf "$T/bundle.tar.gz" | grep -a '^paxfs_mounts_with_lost_changes 1'; }
test_a_loss_shows_in_syslog_health_and_metrics() {
	local writer session
	new_dir loss
	mount --mkdir -t tmpfs dev "$T/dev" # a /dev with the test's own syslog daemon
	cp -a /dev/{fuse,null,urandom,stdin,fd} "$T/dev"
	mount --move "$T/dev" /dev
	trap 'umount -l /dev' EXIT
	perl -MSocket -e 'socket S, AF_UNIX, SOCK_DGRAM, 0; bind S, pack_sockaddr_un "/dev/log" or die; $| = 1;
		print "$_\n" while defined recv S, $_, 4096, 0' >"$T/syslog" 3>&- &
	remember syslog $!
	until_true 10 test -S /dev/log
	MOUNT_OPTIONS=cache=fsync second_mount
	remember mount2 "$(pgrep -of "mount $EP $MNT2")"
	perl -e 'open F, ">", shift or die; 1 while syswrite F, "x"' "$H/f" 3>&- &
	writer=$!
	for _ in {1..20}; do # the queue may happen to be empty
		session=$(px clients | awk -v m=":$MNT2" '$NF ~ m "$" {print $1}' | sort -n | tail -n 1)
		until_true 30 has_claims
		px clients --evict "$session"
		if until_true 5 gone $writer; then break; fi
	done
	until_true 30 grep -E "^<27>paxfs\[$(server_of "$(pid_of mount2)")\]: lost recent changes of /loss/f$" "$T/syslog"
	soon holds health 'any(.findings[]; .trouble == "lost-changes")'
	counts_a_loss
	exits 1 'has lost [0-9]+ change' px umount "$MNT2"
	is_unmounted
}

test_umount_waits_and_df_does_not() {
	begin
	strand
	timeout 3 df "$MNT2"
	outwaits 3 umount -i "$MNT2"
}
test_the_helper_waits() {
	begin cache=fsync,subdir=d0
	H=$MNT2 S=$MNT/d0
	strand
	outwaits 1 with_helper umount -c "$MNT2"
}
test_paxfs_umount_shows_progress() {
	begin
	strand
	cd "$T"
	outwaits 3 px umount mnt2/ -o json
	grep 'storing changes: .* left' "$T/said"
	tail -n 1 "$T/said" | jq -e '.stored and .lost_changes == 0'
}
test_an_ending_mount_outlasts_an_outage() {
	local cache
	for cache in fsync close; do
		begin cache=$cache,session_timeout=10
		strand
		signal_mount TERM
		outwaits 11 px umount --wait
	done
}
test_a_signal_to_both_processes_counts_once() { # as from Ctrl-C, or from systemd
	begin cache=fsync,session_timeout=60
	strand
	signal_mount TERM
	until_true 30 grep 'a second signal drops' "$T/data/mount2.log"
	kill "$(server_of "$(pid_of mount2)")"
	outwaits 1 px umount --wait
}
test_a_closed_terminal_loses_nothing() {
	new_dir terminal
	PAXFS_KEY_FILE=$(mount_key) script -qc "exec $PAXFS mount -f -o cache=fsync $EP $MNT2" /dev/null </dev/null 3>&- &
	until_true 20 test -d "$H"
	remember mount2 "$(pgrep -P $!)"
	strand
	signal_mount HUP
	until_true 10 is_unmounted
	signal_mount TERM
	outwaits 1 px umount --wait
}
test_a_timeout_spares_a_queue_that_shrinks() {
	local writer
	begin cache=close,timeout=4
	perl -e 'open $f[$_], ">", "$ARGV[0]/$_" or die for 1 .. 40; kill STOP => $$;
		syswrite $f[$_], "x" x 100000 or die for 1 .. 40; open G, ">", $ARGV[1]; sleep 60' "$H" "$T/queued" 3>&- &
	writer=$!
	until_true 30 is_frozen $writer
	tc qdisc add dev lo root tbf rate 14mbit burst 256k latency 50ms # three copies take 7 s
	trap 'tc qdisc del dev lo root' EXIT
	kill -CONT $writer
	until_true 60 test -e "$T/queued"
	signal_mount TERM
	wait "$(pid_of mount2)"
	kill $writer
	[ "$(stat -c %s "$S"/* | sort -u)" = 100000 ]
}
test_an_upgrade_drains_before_it_pauses() {
	local writer server command answered longest=0 began
	begin cache=close
	perl -e 'open $f[$_], ">", "$ARGV[0]/$_" or die for 1 .. 30; kill STOP => $$;
		syswrite $_, "x" x 400000 or die for @f[1 .. 30]; open G, ">", $ARGV[1]; sleep 120' "$H" "$T/pending" 3>&- &
	writer=$!
	until_true 30 is_frozen $writer
	server=$(server_of "$(pid_of mount2)")
	kill -CONT $writer
	until_true 60 test -e "$T/pending"
	kill -STOP "$server" # on the full link, its successor would reach the store only after the last flush
	"$PAXFS" mount --upgrade "$MNT2" &
	command=$!
	pass_seconds 2
	tc qdisc add dev lo root tbf rate 24mbit burst 256k latency 20ms # three copies take 12 s
	trap 'tc qdisc del dev lo root' EXIT
	kill -CONT "$server"
	began=$SECONDS
	until gone $command; do
		answered=$SECONDS
		mount_figure "$MNT2" inodes >/dev/null
		((SECONDS - answered < longest)) || longest=$((SECONDS - answered))
		pass_seconds 0.1
	done
	wait $command
	note "the upgrade took $((SECONDS - began)) s, and the longest call $longest s"
	[ "$longest" -le 4 ]
	[ "$(stat -c %s "$S"/* | sort -u)" = 400000 ]
	kill $writer
}
test_a_container_ends_after_umount() {
	new_dir container
	tc qdisc add dev lo root tbf rate 100mbit burst 256k latency 50ms
	PAXFS_KEY_FILE=$(mount_key) unshare -mpf --mount-proc sh -ec '"$PAXFS" mount "$PAXFS_ENDPOINTS" "$0" -o cache=fsync
		dd if="$1" of="$0/container/f" bs=64k count=96; umount -i "$0"' "$MNT2" "$T/pool"
	tc qdisc del dev lo root
	cmp -n 6M "$T/pool" "$S/f"
}
test_only_a_timeout_or_a_second_signal_drops_the_queue() {
	begin cache=fsync,timeout=3
	strand
	exits 32 'has lost [0-9]+ change' with_helper umount "$MNT2"
	begin
	echo synced | dd of="$H/kept" conv=fsync
	strand
	exits 3 'process goes on' px umount -t 1 "$MNT2"
	exits 1 'has lost [0-9]+ change' px umount --wait -t 1 --discard
	nodes CONT
	[ "$(<"$S/kept")" = synced ]
	grep "lost recent changes of .*/f" "$T/data/mount2.log"
}
test_mounts_that_are_busy_bound_or_dead() {
	begin
	exits 1 'not the mount point' px umount "$H"
	(cd "$H" && exits 1 busy px umount "$MNT2")
	mount --mkdir --bind "$H" "$T/mnt3"
	seq 1000 | tee "$T/written" >"$T/mnt3/f"
	px umount "$T/mnt3"
	is_stored
	signal_mount KILL
	until_true 10 gone "$(pid_of mount2)"
	exits 1 'had died' px umount "$MNT2"
	is_unmounted
}

# Calls fsync or mkdir, or writes with O_SYNC, after SIGCONT. It handles SIGINT, and a timer fires a second later.
syncer() {
	exec perl -MFcntl -MIO::Handle -e '($path, $how) = @ARGV; $SIG{ALRM} = $SIG{INT} = sub {};
		sysopen F, $path, O_CREAT | O_WRONLY | ($how eq "write" ? O_SYNC : 0) or die;
		syswrite F, "x"; chdir $ARGV[2] or die; kill STOP => $$; alarm 1;
		($how eq "write" ? syswrite F, "x" : $how =~ /mkdir/ ? mkdir "d" : F->sync) or die "$how: $!"' \
		"$H/$1" "$1" "$(mktemp -d -p "$MNT")" 3>&-
}
test_only_a_fatal_signal_interrupts_fsync() {
	local how pids=()
	begin
	for how in fsync write killed mkdir ended_mkdir; do
		syncer $how &
		pids+=($!)
		until_true 30 is_frozen $!
	done
	strand
	kill -CONT "${pids[@]}"
	pass_seconds 2
	kill -INT "${pids[0]}" "${pids[1]}" "${pids[4]}"
	pass_seconds 3
	until_true 7 gone "${pids[4]}"
	kill -KILL "${pids[2]}"
	until_true 10 gone "${pids[2]}"
	nodes CONT
	wait "${pids[0]}"
	wait "${pids[1]}"
	wait "${pids[3]}"
}
run_tests
