#!/bin/bash
# kill -9 of a mount's server: a successor goes on with the same kernel mount. Each case has a mount of
# its own, $M; $MNT is another client.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
# shellcheck source=tests/system/lib/player_lib.sh
. "$(dirname "$0")/../lib/player_lib.sh"
KILLS=${KILLS:-50}
M=$MNT2
LOG=$T/data/crashing.log

begin() { # begin [OPTIONS]
	end_mount
	export PAXFS_ENDPOINTS
	PAXFS_ENDPOINTS=$(store_endpoints)
	mkdir -p "$M"
	PAXFS_KEY_FILE=$(mount_key) "$PAXFS" mount --foreground "$PAXFS_ENDPOINTS" "$M" ${1:+-o "$1"} >"$LOG" 2>&1 3>&- &
	ANCHOR=$!
	echo "$ANCHOR" >"$T/anchor"
	until_true 20 mountpoint -q "$M"
}
end_mount() { # also after a case that has failed
	[ -f "$T/anchor" ] || return 0
	touch "$T/stop"
	nodes CONT
	umount -f "$M" 2>/dev/null || true
	! kill "$(<"$T/anchor")" 2>/dev/null || until_true 20 has_ended "$(<"$T/anchor")"
	unmount_quietly "$M"
	rm "$T/anchor"
}
end_all() { end_mount && cleanup; }
CLEANUP=end_all

ms_since() { echo $(((${EPOCHREALTIME/./} - $1) / 1000)); }
has_ended() { ! grep -qs '^State:.[^Z]' "/proc/$1/status"; }
nodes() { kill "-$1" "$(node_pid 1)" "$(node_pid 2)" "$(node_pid 3)"; }
recoveries() { grep -c 'continues after a crash' "$LOG" || true; }
has_recovered() { [ "$(recoveries)" -gt "$recovered" ]; }
kill_server() {
	recovered=$(recoveries)
	killed=$(server_of "$ANCHOR")
	kill -KILL "$killed"
	until_true 10 has_ended "$killed"
}
crash() { kill_server && until_true 20 has_recovered; }
fails_with() { # fails_with TEXT COMMAND...
	if "${@:2}" >"$T/out" 2>&1; then die "it has worked: ${*:2}"; fi
	grep -q "$1" "$T/out" || die "${*:2}: $(<"$T/out")"
}
# The server reads requests in order, and answers for the root without the store.
sleeps() { grep -q '^State:.[SD]' "/proc/$1/status"; }
await_receipt() { until_true 10 sleeps "$1" && stat "$M" "$M" "$M" >/dev/null; }
answer_is() { # of the last line that went to the player
	read -r -t 60 got <&6
	[ "$got" = "$1" ] || die "\"$got\" instead of \"$1\""
}

test_start() { store_up 3 4; }

test_open_files_go_on() {
	mkdir -p "$MNT/top/dir"
	begin "subdir=$VOLUME/top"
	player_start
	for key in a b c d; do
		hear ok open $key "$M/$key"
		hear ok write $key 0 "old-$key"
	done
	rm "$M/b"
	hear ok lock c w
	hear ok lock c u
	hear ok poke d new
	cd "$M/dir"
	mv "$MNT/top" "$MNT/moved"
	for round in 1 2; do
		(cd / && crash)
		for key in a b c; do
			hear ok write $key 0 "no$round"
			hear "ok no$round-$key" read $key 0 9
		done
		hear ok fsync d
		touch "made$round"
	done
	hear 'ok new-d' peek d 5
	hear ok write a 0 end
	player_end
	[ "$(cat "$MNT"/moved/{a,d,dir/made2})" = end-anew-d ]
	cd /
	kill "$ANCHOR"
	wait "$ANCHOR"
	if mountpoint -q "$M"; then die "the successor has not unmounted"; fi
}

reads_from_memory() { cat "$1" && [ "$(mount_figure "$M" from_memory)" -gt 0 ]; }
test_the_successor_takes_leases() {
	echo old >"$MNT/leased"
	begin
	crash
	until_true 10 reads_from_memory "$M/leased"
	echo newer >"$MNT/leased"
	[ "$(<"$M/leased")" = newer ]
}

has_one_session() {
	"$PAXFS" clients -o json --endpoints "$(store_endpoints)" |
		jq -e --arg at ":$MNT2" 'map(select(.name | endswith($at))) | length == 1'
}
test_locked_files_are_fenced() {
	begin
	player_start
	hear ok open a "$M/posix"
	hear ok open b "$M/posix"
	hear ok open c "$M/flock"
	hear ok write a 0 before
	hear 'ok before' read b 0 9
	hear ok lock a w
	hear ok flock c x
	crash
	! confined || until_true 2 has_one_session # a node deletes the record of a tenant's session
	flock -w 2 "$MNT/flock" true
	for key in a a b c; do
		hear EIO write $key 0 late
		hear EIO read $key 0 9
		hear EIO lock $key w
	done
	hear ok close a
	crash
	hear EIO write b 0 late
	hear EIO open a "$M/posix"
	fails_with 'Input/output' perl -e 'truncate(shift, 0) or die $!' "$M/posix"
	hear ok close b
	hear EIO open a "$M/posix" # its other lock still fences the program
	hear ok close c
	until_true 20 hear ok open a "$M/posix"
	hear ok lock a w
	hear 'ok before' read a 0 9
	player_end
}

has_no_mapping() { ! ask peek a 1; }
test_a_locked_mapping_gets_sigbus() {
	local rc=0
	begin
	ulimit -c 0
	player_start
	hear ok open a "$M/mapped"
	hear ok write a 0 before
	hear ok lock a w
	hear ok poke a late
	crash
	until_true 10 has_no_mapping
	wait "$PLAYER" || rc=$?
	[ "$(kill -l $rc)" = BUS ]
	[ "$(cat "$MNT/mapped" "$M/mapped")" = beforebefore ]
}

test_requests_in_flight() {
	local reader
	touch "$MNT/log"
	echo steady >"$MNT/unread"
	begin
	player_start
	hear ok append a "$M/log"
	hear ok write a 0 1
	nodes STOP
	echo write a 0 2 >&5
	cat "$M/unread" >"$T/read" &
	reader=$!
	await_receipt "$PLAYER"
	await_receipt "$reader"
	kill_server
	nodes CONT
	answer_is EIO
	wait "$reader"
	[ "$(<"$T/read")" = steady ]
	hear ok write a 0 3
	player_end
	[[ $(<"$MNT/log") == 1?(2)3 ]]
}

test_a_lost_write_back_fences_its_file() {
	begin
	player_start
	hear ok open a "$M/dirty"
	hear ok write a 0 before
	hear ok poke a lost
	nodes STOP
	echo fsync a >&5
	await_receipt "$PLAYER"
	kill_server
	nodes CONT
	answer_is EIO
	hear EIO write a 0 later
	player_end
}

# The unlock has the kernel write the page back, and takes its error.
is_full() { ! head -c 1M /dev/urandom >>"$MNT/small/filler"; }
test_a_write_error_outlives_the_server() {
	begin
	small_volume small 2
	truncate -s 4K "$MNT/small/sparse"
	until_true 30 is_full
	for mode in strict close fsync; do
		begin "cache=$mode"
		player_start
		hear ok open a "$M/small/sparse"
		hear ok flock a x
		hear ok poke a lost
		hear ok flock a u
		crash
		hear EIO flush a
		crash
		hear ok flush a
		player_end
	done
}

# Before an unlock, a thread of the server has the kernel write pages back. It cannot die until that
# is answered, and a core dump waits for it.
has_waiting_thread() { grep -qs '^State:.D' "/proc/$1"/task/*/status; }
has_other_server() { [ "$(server_of "$ANCHOR")" -ne "$1" ]; }
# The thread first opens the file. Without leases, that waits for the store too, so this tries again.
stall_write_back() { # stall_write_back SERVER
	for _ in {1..10}; do
		hear ok lock a w
		hear ok poke a "late$RANDOM"
		nodes STOP
		echo lock a u >&5
		! until_true 2 has_waiting_thread "$1" || return 0
		nodes CONT
		answer_is ok
	done
	die "no thread has waited for its write-back"
}
test_a_thread_outlives_its_server() {
	local old
	ulimit -c 0
	begin
	player_start
	for signal in KILL ABRT; do
		old=$(server_of "$ANCHOR")
		hear ok open a "$M/$signal"
		hear ok write a 0 before
		stall_write_back "$old"
		kill "-$signal" "$old"
		until_true 10 has_other_server "$old"
		nodes CONT
		answer_is EIO
		until_true 10 gone "$old"
		hear ok unmap a
		ask close a # until then, it may create no file
	done
	rm "$PAXFS_CRASH_FILE"
	player_end
}

test_a_dirty_page_undoes_no_write() {
	begin
	player_start
	for key in a b; do
		hear ok open $key "$M/page-$key"
		hear ok fill $key 4
		hear ok write $key 0 old-old
		hear ok poke $key own
	done
	kill -STOP "$(server_of "$ANCHOR")"
	printf new | dd of="$MNT/page-a" bs=4 seek=1 conv=notrunc
	crash
	ask fsync a
	[[ $got:$(head -c 7 "$MNT/page-a") == @(EIO:old|*:own)-new ]] # the kernel may write back early
	hear ok fsync b
	[ "$(head -c 7 "$MNT/page-b")" = own-old ]
	player_end
}

sees() { ask peek "$1" 3 && [ "$got" = "ok $2" ]; }
test_no_stale_page_is_trusted() {
	for name in closed open cut grown; do printf old-text >"$MNT/$name"; done
	begin
	player_start
	touch -r "$M/closed" "$T/time"
	cat "$M/closed"
	hear ok open a "$M/open"
	hear ok open b "$M/cut"
	hear ok open c "$M/grown"
	for key in a b c; do sees $key old; done
	kill -STOP "$(server_of "$ANCHOR")"
	printf new 1<>"$MNT/closed"
	touch -r "$T/time" "$MNT/closed" # the kernel drops pages for another mtime
	printf new 1<>"$MNT/open"
	truncate -s 2 "$MNT/cut"
	printf +more >>"$MNT/grown"
	crash
	[ "$(<"$M/closed")" = new-text ]
	until_true 5 sees a new
	hear 'ok ol' read b 0 20
	hear 'ok old-text+more' read c 0 20
	printf end 1<>"$MNT/open"
	until_true 5 sees a end
	player_end
}

test_views_are_stale() {
	local view
	mkdir "$MNT/tree"
	echo 'then' >"$MNT/tree/file"
	begin
	"$PAXFS" snapshot create before
	view=$(cd "$M" && "$PAXFS" txn begin)
	echo never >"$view/tree/file"
	exec 5<"$view/tree" 6<>"$M/.paxfs/control" 7<"$M/.paxfs/snapshots/before/tree/file" 8<"$view/tree/file"
	cat "$view/tree/file" "$M/.paxfs/snapshots/before/tree/file"
	crash
	until_true 5 test ! -e "$view"
	# New views must not revive the old descriptors.
	[ "$(<"$M/.paxfs/snapshots/before/tree/file")" = 'then' ]
	(cd "$M" && "$PAXFS" txn -- sh -c 'echo now >>tree/file')
	for fd in 6 7 8; do fails_with 'Stale file handle' head -c 9 <&$fd; done
	exec 5<&- 6<&- 7<&- 8<&-
	[ "$(xargs <"$M/tree/file")" = 'then now' ]
	[ "$(recoveries)" = 1 ]
	begin snapshot=before
	cat "$M/tree/file"
	crash
	[ "$(<"$M/tree/file")" = 'then' ]
}

test_a_listing_fails_until_it_is_rewound() {
	mkdir "$MNT/list"
	touch "$MNT"/list/{1..5}
	begin
	"$PAXFS" snapshot create listed
	for dir in list .paxfs/snapshots; do
		perl -e 'opendir(my $d, shift) or die $!;
			my @all = readdir $d;
			rewinddir $d;
			readdir $d for 1 .. 3;
			seekdir $d, telldir $d;
			kill KILL => shift;
			$! = 0;
			!defined readdir $d && $!{EIO} or die "the listing goes on: $!";
			rewinddir $d;
			"@{[readdir $d]}" eq "@all" or die "the new listing differs"' "$M/$dir" "$(server_of "$ANCHOR")"
	done
}

# Both tables need a second chunk.
test_many_files_and_requests() {
	mkdir "$MNT/many"
	begin
	ulimit -n 4096
	exec 7>"$MNT/many/lock"
	flock 7
	# shellcheck disable=SC2016 # perl expands them
	timeout 60 perl -e 'use Fcntl ":flock";
		my ($dir, $server, $paxfs) = @ARGV;
		for (1 .. 130) {
			next if fork;
			open(my $f, "<", "$dir/lock") or die $!;
			exit(flock($f, LOCK_SH) || !$!{EIO});
		}
		select undef, undef, undef, 0.1 until 130 <= grep { /waits/ } `$paxfs locks`;
		my @files = map { open(my $f, "+>>", "$dir/" . $_ % 100) or die $!; $f } 1 .. 2100;
		kill KILL => $server;
		syswrite($_, "x") or die $! for @files[-100 .. -1];
		$? and die "a waiter has not got EIO" while wait > 0' "$M/many" "$(server_of "$ANCHOR")" "$PAXFS" 7>&-
	[ "$(cat "$MNT"/many/* | wc -c)" = 100 ]
}

load() { # load ROLE FILE NAME [COMMAND...]
	touch "$T/done.$1.$3"
	"${@:4}" perl "$(dirname "$0")/crash_load.pl" "$1" "$2" "$3" "$T/stop" >"$T/done.$1.$3" &
	loads+=($!)
}
contained() { # runs a command where only a private bind mount leads to the mount
	# shellcheck disable=SC2016 # the inner shell expands them
	unshare -m sh -c 'mount --bind "$0/load" "$1" && umount -l "$0" && shift && exec "$@"' "$M" "$T/bind" "$@"
}
progress() { stat -c '%n %s' "$T"/done.*; }
all_went_on() { ! progress | grep -xFf "$T/progress"; }
await_progress() { progress >"$T/progress" && until_true 30 all_went_on; }
has_each_line_once() { # has_each_line_once ROLE
	sort "$MNT/load/$1" >"$T/stored"
	! uniq -d "$T/stored" | grep . || die "$1: these lines are there twice"
	! sort "$T/done.$1".* | comm -23 - "$T/stored" | grep . || die "$1: these lines are lost"
}
test_kills_under_load() {
	local loads=() start pid
	mkdir "$MNT/load" "$T/bind"
	touch "$MNT"/load/{append,lock}
	echo steady >"$MNT/load/read"
	begin
	rm -f "$T/stop"
	for role in append lock; do
		load $role "$M/load/$role" here
		load $role "$MNT/load/$role" there
	done
	load append "$T/bind/append" inside contained
	load read "$T/bind/read" inside contained
	await_progress
	for round in $(seq "$KILLS"); do
		start=${EPOCHREALTIME/./}
		kill_server
		cat "$M/load/read" >/dev/null
		ms_since "$start" >>"$T/times"
		await_progress
		[ $((round % 2)) = 1 ] || "$PAXFS" mount --upgrade "$M" # or the third crash would abort it
	done
	touch "$T/stop"
	for pid in "${loads[@]}"; do wait "$pid"; done
	[ "$(recoveries)" = "$KILLS" ]
	has_each_line_once append
	has_each_line_once lock
	mapfile -t times < <(sort -n "$T/times")
	note "back after ${times[KILLS / 2]} ms, at most ${times[-1]} ms; $(cat "$T"/done.{append,lock}.* | wc -l) writes"
	[ "${times[KILLS * 9 / 10]}" -lt 2000 ] # the other tests may starve a few rounds
}

test_nothing_is_left() {
	begin
	flock "$M/delegated" true
	crash
	until_true 20 "$PAXFS" fsck || "$PAXFS" fsck
}

has_claimed() { touch "$1/$RANDOM" && [ "$(mount_figure "$M" claims)" -gt 0 ]; }
# It comes last, because the aborted mounts leave their sessions.
test_caching_modes() {
	for mode in close fsync; do
		begin "cache=$mode"
		mkdir "$M/$mode"
		player_start
		hear ok open a "$M/$mode/file"
		hear ok write a 0 stored
		hear ok fsync a
		start=${EPOCHREALTIME/./}
		crash
		hear ok write a 6 +more
		hear ok fsync a
		note "cache=$mode: the next write is stored after $(ms_since "$start") ms"
		hear 'ok stored+more' read a 0 20
		[ $mode = close ] || until_true 30 has_claimed "$M/$mode"
		hear ok open b "$M/$mode/new"
		hear ok write b 0 first
		nodes STOP
		hear ok write b 0 unstored
		kill_server
		ask write a 0 later
		[[ $got == @(ENOTCONN|ECONNABORTED) ]] || die "$mode: a write after a loss gives $got"
		nodes CONT
		player_end
		[ "$(<"$MNT/$mode/file")" = stored+more ]
	done
}
run_tests
