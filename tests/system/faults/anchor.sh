#!/bin/bash
# The processes of a mount: each dies at each step of an upgrade, and scripts still see one pid. The store has one node,
# so freezing that takes the majority.
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "$0")/../lib/namespace_lib.sh"
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
# shellcheck source=tests/system/lib/player_lib.sh
. "$(dirname "$0")/../lib/player_lib.sh"
LOG=$T/data/mount.log

lose_majority() { freeze "$(pid_of n1)"; }
regain_majority() { kill -CONT "$(pid_of n1)"; }
is_unmounted() { ! grep -q " $MNT fuse" /proc/mounts; }
has_ended() { ! grep -qs '^[0-9]* (.*) [^Z]' "/proc/$1/task"/*/stat; }
reset() {
	endpoints
	regain_majority
	[ -z "${PLAYER:-}" ] || player_end
	PLAYER=
	is_unmounted || umount -cl "$MNT"
	cd "$T/data" || return
	rm -f "$LOG" ready
}
begin() { # begin [OPTIONS]: sets ANCHOR, and lets a player open FILE. Key and log have relative paths.
	reset
	"$PAXFS" mount -fv -L mount.log -o "keyfile=mount.key,${1:-rw}" --ready-fd 9 "$EP" "$MNT" 9>ready 3>&- &
	ANCHOR=$!
	remember mount $ANCHOR
	until_true 60 test -s ready
	FILE=$MNT/f$SRANDOM
	player_start
	hear ok "open f $FILE"
}
still_works() {
	local word=$((1000 + RANDOM % 9000))
	hear ok "write f 0 $word"
	[ "$(cat "$FILE")" = $word ]
}
ends_with() { # ends_with STATUS PID
	local rc=0
	until_true 60 has_ended "$2"
	wait "$2" || rc=$?
	[ $rc = "$1" ] || die "process $2 has ended with $rc, not with $1"
}
crash() { # crash [SIGNAL]
	local server
	server=$(server_of "$ANCHOR")
	kill "-${1:-KILL}" "$server"
	until_true 60 has_ended "$server"
}
is_dead() { exits 1 'not connected|connection abort' timeout 20 mkdir "$MNT/late"; }

test_start() {
	mkdir "$MNT"
	found 1 2
}

test_an_upgrade_runs_the_commands_program() {
	begin
	px mount --upgrade --if-changed "$MNT" -o json | jq -en "input | .upgraded == false and .server_pid == $(server_of $ANCHOR)"
	cp "$PAXFS" "$T/next"
	exits 0 "^upgraded $MNT from" "$T/next" mount --upgrade --if-changed ../mnt/
	rm "$T/next"
	crash
	still_works
	[ "$(readlink "/proc/$(server_of $ANCHOR)/exe")" = "$T/next (deleted)" ]
	mv "$LOG" "$LOG.1"
	kill -HUP $ANCHOR
	kill -USR1 $ANCHOR
	until_true 20 grep ' inodes ' "$LOG"
	kill $ANCHOR
	ends_with 0 $ANCHOR
	is_unmounted
}
test_a_new_program_that_cannot_start() {
	local server
	begin
	server=$(server_of $ANCHOR)
	mv mount.key away.key
	exits 1 'new program has failed: the key file' px mount --upgrade "$MNT"
	mv away.key mount.key
	lose_majority
	exits 3 'not reached the store' px mount --upgrade -t 0.5 "$MNT"
	regain_majority
	cp "$PAXFS" "$MNT/paxfs"
	exits 1 'on the mount itself' "$MNT/paxfs" mount --upgrade "$MNT"
	exits 1 'outside this container' unshare -pf --mount-proc "$PAXFS" mount --upgrade "$MNT"
	still_works
	[ "$(server_of $ANCHOR)" = "$server" ]
}
test_a_listener_in_a_container_gets_nothing() {
	begin
	cat >listen.pl <<-'END'
		socket S, AF_UNIX, SOCK_SEQPACKET, 0;
		bind S, pack_sockaddr_un sprintf "\0paxfs-anchor/%d/%d", (stat shift)[0], 1 << 62 or die $!;
		listen S, 1 and open STDIN, "<&S" or die $!;
		exit !!system qw(unshare -m perl greet.pl);
	END
	cat >greet.pl <<-'END'
		alarm 60;
		$SIG{PIPE} = "IGNORE";
		open F, ">listens" and accept C, STDIN or die $!;
		syswrite C, "\0" x 1064;
		vec($readable, fileno C, 1) = 1;
		select $readable, undef, undef, undef;
		open F, "/proc/self/fdinfo/" . fileno C;
		exit !grep /^scm_fds: 0/, <F>;
	END
	for box in env 'unshare -m'; do # with env, its socket names a process outside, as after a pid's reuse
		rm -f listens
		$box perl -MSocket listen.pl "$MNT" 3>&- &
		until_true 60 test -e listens
		px mount --upgrade "$MNT" || [ "$box" = env ]
		wait $! || die "the listener has got descriptors"
	done
}
test_readiness_on_standard_error() { # no log line may land in the shared state
	reset
	"$PAXFS" mount -f -o keyfile=mount.key --ready-fd 2 "$EP" "$MNT" 2>ready 3>&- &
	ANCHOR=$!
	remember mount $ANCHOR
	until_true 60 test -s ready
	px mount --upgrade "$MNT"
	kill $ANCHOR
	ends_with 0 $ANCHOR
}

# ---- deaths ----

has_successor() { SUCCESSOR=$(server_of "$ANCHOR") && [ "$SUCCESSOR" != "$SERVER" ]; }
upgrade_until() { # upgrade_until connecting|pausing|loading: holds it there; sets SERVER, SUCCESSOR and COMMAND
	SERVER=$(server_of "$ANCHOR")
	if [ "$1" = connecting ]; then lose_majority; else freeze "$SERVER"; fi
	"$PAXFS" mount --upgrade "$MNT" 3>&- &
	COMMAND=$!
	until_true 60 has_successor
	[ "$1" != connecting ] || return 0
	until_true 60 grep "$SERVER must pause" "$LOG"
	[ "$1" != pausing ] || return 0
	freeze "$SUCCESSOR"
	kill -CONT "$SERVER"
	until_true 60 grep "$SUCCESSOR may take over" "$LOG"
}
dies_at() { # dies_at VICTIM STEP [outage]
	local pid children
	echo "--- $*"
	begin
	[ "$1" = SERVER ] || hear ok 'flock f x'
	upgrade_until "$2"
	children=$(pgrep -P $ANCHOR)
	[ -z "${3:-}" ] || lose_majority
	kill -KILL "${!1}"
	until_true 20 has_ended "${!1}"
	if [ "$1" = ANCHOR ]; then
		for pid in $children; do until_true 20 has_ended "$pid"; done
		is_dead
	else
		kill -CONT "$SERVER" "$SUCCESSOR" 2>/dev/null || true
		[ "$1" = COMMAND ] || until_true 20 has_ended $COMMAND
		regain_majority
		[ "$1" != COMMAND ] || until_true 60 grep ' upgraded ' "$LOG"
		px mount --upgrade --if-changed "$MNT" # waits until all is over
		still_works
		[ "$1" = SERVER ] || exits 1 '^locked' sh -c "flock -n $FILE true || ! echo locked"
	fi
	[ "$1" = COMMAND ] || ends_with 1 $COMMAND
}
dies_at_each_step() {
	dies_at "$1" connecting
	dies_at "$1" pausing
	dies_at "$1" pausing outage
	[ "$1" != SERVER ] || return 0 # it has gone by then
	dies_at "$1" loading
	dies_at "$1" loading outage
}
test_the_server_dies() { dies_at_each_step SERVER; }
test_the_successor_dies() { dies_at_each_step SUCCESSOR; }
test_the_command_dies() { dies_at_each_step COMMAND; }
test_the_anchor_dies() { dies_at_each_step ANCHOR; }

test_the_third_crash_aborts() {
	ulimit -c 0
	begin
	for signal in SEGV ABRT; do
		crash $signal
		exits 1 'has crashed' no_server_crashed
		still_works
	done
	crash
	ends_with 137 $ANCHOR
	is_dead
	exits 1 'has ended' px mount --upgrade "$MNT"
}
crash_in_an_outage() {
	lose_majority
	crash
	until_true 60 grep 'waits for the store' "$LOG"
}
test_a_crash_in_a_long_outage_keeps_the_mount() {
	for mode in strict close fsync; do
		begin "cache=$mode,session_timeout=5"
		hear ok fsync f
		crash_in_an_outage
		echo write f 0 late >&5
		pass_seconds 5
		regain_majority
		read -r -t 60 got <&6
		[ "$got" = ok ]
		px mount --upgrade "$MNT"
		still_works
	done
}
test_a_released_anchor_outlasts_an_outage() {
	need_release
	PAXFS=$RELEASE begin session_timeout=5
	px mount --upgrade "$MNT"
	crash_in_an_outage
	pass_seconds 5
	regain_majority
	still_works
}
test_calls_time_out_while_a_successor_waits() {
	begin session_timeout=5,timeout=1
	hear ok "open g $MNT/locked"
	hear ok lock g w
	crash_in_an_outage
	hear EIO write f 0 late
	ask close g
	pass_seconds 5
	regain_majority
	until_true 60 grep 'continues after a crash' "$LOG"
	until_true 20 cat "$MNT/locked"
	still_works
}
test_a_waiting_successor_lets_callers_and_the_mount_end() {
	local caller
	begin session_timeout=5
	lose_majority
	mkdir "$MNT/never" &
	caller=$!
	until_true 20 grep -q '^State:.[SD]' "/proc/$caller/status"
	stat "$MNT" # the server reads requests in order
	crash_in_an_outage
	kill $caller
	ends_with 143 $caller
	kill $ANCHOR
	ends_with 137 $ANCHOR
	is_unmounted
	begin session_timeout=5
	hear ok close f
	crash_in_an_outage
	umount -icl "$MNT"
	ends_with 1 $ANCHOR
}

# ---- signals ----

test_sigterm_unmounts_at_each_step() {
	for step in connecting pausing loading; do
		begin
		upgrade_until $step
		kill $ANCHOR
		kill -CONT "$SERVER" "$SUCCESSOR" 2>/dev/null || true
		regain_majority
		ends_with 0 $ANCHOR
		is_unmounted
	done
	begin
	lose_majority
	crash
	kill $ANCHOR
	ends_with 137 $ANCHOR
	is_unmounted
}
hangs() { exits 124 . sh -c "echo asking; timeout 1 stat $MNT/missing"; }
test_sigstop_freezes_the_mount() {
	begin
	kill -STOP $ANCHOR
	until_true 20 hangs
	kill -CONT $ANCHOR
	still_works
}

# ---- other mounts ----

as_user() { PAXFS_KEY_DIR=$T/user/keys setpriv --reuid daemon --regid daemon --clear-groups "$@"; }
test_an_ordinary_user() {
	begin
	chmod 755 "$T"
	install -d -o daemon "$T/user"
	install -m 600 -o daemon mount.key "$T/user/key"
	install -m 755 "$PAXFS" "$T/user/paxfs"
	install -m 700 "$PAXFS" "$T/private"
	exits 1 'another user' as_user "$T/user/paxfs" mount --upgrade "$MNT"
	reset
	chown daemon "$MNT"
	cd "$T/user"
	PAXFS_KEY_FILE=key as_user ./paxfs mount "$EP" "$MNT"
	ANCHOR=$(pgrep -f "^./paxfs mount $EP $MNT")
	remember mount "$ANCHOR"
	as_user ./paxfs mount --upgrade "$MNT"
	exits 1 'cannot run it: Permission denied' "$T/private" mount --upgrade "$MNT"
	./paxfs mount --upgrade "$MNT"
	crash
	as_user cat "$FILE"
	kill "$ANCHOR"
	until_true 60 has_ended "$ANCHOR"
	is_unmounted
}
test_the_helper_passes_its_options_on() {
	reset
	ln -s "$PAXFS" "$T/mount.paxfs"
	px put a,b/inside text
	"$T/mount.paxfs" "$EP" "$MNT" -s -o 'unknown,subdir="/a,b",_netdev,keyfile=mount.key'
	px mount --upgrade "$MNT"
	[ "$(ls "$MNT")" = inside ]
}
test_the_store_is_clean() {
	reset
	for session in $(px clients -o json | jq '.[].id'); do px clients --evict "$session" || true; done # it may just end
	px fsck --repair >"$T/fsck" || [ $? = 1 ]
	if sed '$d' "$T/fsck" | grep -v 'since its mount died\|locks of mounts that ended'; then false; fi
}
local_up() { PAXFS_KEY_DIR=$T/no-keys px local up --data "$T/local$1" --mount "$MNT" --nodes "$1" --groups 1; }
test_local_stores() {
	reset
	trap 'for n in 1 3; do px local down --force --data "$T/local$n" || true; done' EXIT
	exits 1 'not the mount point' px mount --upgrade "$MNT"
	exits 2 'need --upgrade' px mount --force "$EP" "$MNT"
	exits 2 'keeps the mount.s options' px mount --upgrade -o ro "$MNT"
	local_up 1
	exits 1 'restart that node' px mount --upgrade "$MNT"
	px local down --data "$T/local1"
	local_up 3
	px mount --upgrade "$MNT"
	exits 0 '^stopped 4 processes' px local down --data "$T/local3"
	is_unmounted
}
run_tests
