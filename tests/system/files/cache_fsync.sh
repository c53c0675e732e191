#!/bin/bash
# A mount with `-o cache=fsync` ($MNT2) beside a default one ($MNT): each part of the contract, on a real kernel.
# A look through $MNT ends the claim of that directory for a while, so a test looks last, or in a new directory.
#
# FSYNC_KILLS  rounds of `many_kills` (18), after the three of `kills`
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"
# shellcheck source=tests/system/lib/player_lib.sh
. "$(dirname "$0")/../lib/player_lib.sh"

LOG=$T/data/mount2.log
AFTER_A_DROP='Read-only file system|Input/output error|No such file|Stale file handle' # its new file may be gone

prefix() { perl "$SOURCES/tests/system/lib/prefix.pl" "$@"; }
figure_is() { test "$(mount_figure "$MNT2" "$1")" "$2" "$3"; }
signal_mount() { signal_now "$1" "$(pid_of mount2)"; }
kill_mount() { signal_mount KILL; }
newest_session() { px clients | awk -v m=":$MNT2" '$NF ~ m "$" {print $1}' | sort -n | tail -n 1; }
has_new_session() { [ "$(newest_session)" -gt "$SESSION" ]; }
evict() { px clients --evict "$SESSION"; }
remount() { # remount [MORE_OPTIONS]: sets SESSION
	if [ -e "$T/pid.mount2" ] && signal_mount TERM 2>/dev/null; then
		signal_mount CONT || true
		until_true 60 gone "$(pid_of mount2)"
	fi
	unmount_quietly "$MNT2"
	another_mount "cache=fsync${1:+,$1}"
	disown
	SESSION=$(newest_session)
}
new_dir() { # new_dir NAME: sets H and S to it, through $MNT2 and through $MNT. Its a/ and b/ lie in any groups
	H=$MNT2/$1
	S=$MNT/$1
	mkdir "$S"
	mkdir_anywhere "$S/a" "$S/b"
}
begin() { # begin [MORE_OPTIONS]
	endpoints
	for node in 1 2 3; do node_alive "$node" || serve "$node"; done # an earlier test may have failed
	remount "${1-session_timeout=60}"
	new_dir "${FUNCNAME[1]#test_}"
}

logged() { awk -v word="$1" '$1 == word {n = $2} END {print n + 0}' "$T/saves"; } # logged returned|synced
has_saved() { [ "$(logged returned)" -ge "$1" ]; }
saver_goes_on() { until_true 60 has_saved $(($(logged returned) + 5)) || die "$(cat "$T/saver.out")"; }
saver_start() { # saver_start [FSYNC_EVERY]: returns once it works under a claim
	rm -f "$T/saves.stop"
	: >"$T/saves"
	prefix save "$H" "$T/saves" "$@" >"$T/saver.out" 2>&1 3>&- 5>&- &
	SAVER=$!
	saver_goes_on
	until_true 30 figure_is claims -gt 0
}
saver_stop() {
	touch "$T/saves.stop"
	wait "$SAVER" || die "$(cat "$T/saver.out")"
}
has_version() { # has_version DIR LEAST: sets STORED
	STORED=$(prefix saved "$1")
	[ "$STORED" -ge "$2" ] || die "$1 has version $STORED, not $2"
}
no_save_is_lost() {
	saver_goes_on
	saver_stop
	has_version "$S" "$(logged returned)"
	sync "$H"
}
is_read_only() { # after it has dropped changes
	exits 1 'Input/output error' sync "$H"
	exits 1 'Read-only file system' mkdir "$H/later"
	exits 1 'Read-only file system' touch "$MNT2/later"
	exits 1 'Input/output error' sync "$MNT2"
	figure_is dropped_changes -gt 0
	until_true 30 grep -aq "/${H##*/}/[ab]" "$LOG"
	[ "$(prefix saved "$H")" = "$(prefix saved "$S")" ] || die "the mount shows changes that it has dropped"
}
is_clean() { # but for what any dead mount leaves
	px fsck >"$T/fsck" || [ $? -eq 4 ]
	if sed '$d' "$T/fsck" | grep -v 'since its mount died\|locks of mounts that ended'; then false; fi
}

test_start() {
	local i
	new_store 4 tmpfs:1500 tmpfs:1500 tmpfs:1500
	mkdir -p "$T"/source/d{0..9}
	for i in {1..300}; do printf "%$((i * i * 31 % 9000 + (i % 50 ? 0 : 200000)))s" "$i" >"$T/source/d$((i % 10))/$i"; done
	touch -d yesterday "$T"/source/*/*
	tar -C "$T/source" -cvf "$T/source.tar" . >"$T/names"
}

# ---- what others see ----

test_others_see_each_call_that_has_returned() {
	local least
	begin
	tar -C "$H/a" -xf "$T/source.tar"
	tar -C "$S/a" -df "$T/source.tar"
	figure_is claims_taken -gt 0
	new_dir by_command
	saver_start
	least=$(logged returned)
	[ "$(px get by_command/b/f | tail -n 1)" -ge "$least" ]
	no_save_is_lost
	figure_is claims_wanted -gt 0
}
test_changes_become_durable_by_themselves() {
	begin
	saver_start
	saver_stop
	until_true 10 figure_is claims -eq 0
	kill_mount
	has_version "$S" "$(logged returned)"
}
test_each_barrier_covers_all_earlier_calls() {
	local barrier i
	begin
	for barrier in 'fsync b' 'write s 0 x' 'flock b u' 'lock b u' "open r $MNT2/in_the_root"; do
		new_dir "barrier$SRANDOM"
		touch "$S/b/s"
		player_start
		for i in "open a $H/a/f" "open b $H/b/f" "sync s $H/b/s" 'flock b x' 'lock b w'; do hear ok "$i"; done
		for i in {10..50}; do hear ok "write a 0 $i"; done
		hear ok "$barrier"
		kill_mount
		player_end
		evict
		[ "$(cat "$S/a/f")" = 50 ] || die "after \"$barrier\", the store has $(cat "$S/a/f")"
		remount
	done
}
test_an_ending_mount_stores_everything() {
	begin
	saver_start
	signal_mount TERM
	wait $SAVER || true
	until_true 60 gone "$(pid_of mount2)"
	holds locks 'all(.[]; .kind != "claim")'
	has_version "$S" "$(logged returned)"
}

# ---- the mount dies ----

# Each work_X runs until its mount dies, and prints the number of each step that is durable. check_X gets the last one.
work_tar() {
	local n=0
	while mkdir "$H/tar$((++n))" && tar -C "$H/tar$n" -xf "$T/source.tar" && sync "$H"; do echo $n; done
}
check_tar() {
	[ "$1" = 0 ] || tar -C "$S/tar$1" -df "$T/source.tar"
	prefix unpacked "$S/tar$(($1 + 1))" "$T/source" <"$T/names"
}
work_git() { # git itself calls no fsync
	local n=0 git=(git -C "$H/git" -c user.name=test -c user.email=test@example.org -c core.fsync=none -c maintenance.auto=0)
	git init -q --template= "$H/git" && sync "$H" && echo 0 || return
	while seq $((++n)) 2000 >"$H/git/f$((n % 5))" && "${git[@]}" add . && "${git[@]}" commit -qm $n; do
		if ((n % 3 == 0)) && sync "$H"; then echo $n; fi
	done
}
check_git() {
	git -C "$S/git" fsck --strict --full
	[ "$(git -C "$S/git" rev-list --count --all)" -ge "$1" ]
}
work_sqlite() {
	{
		echo "PRAGMA synchronous=$((SRANDOM % 2 * 2)); CREATE TABLE t(n INTEGER PRIMARY KEY, b UNIQUE);"
		yes 'INSERT INTO t(b) VALUES(randomblob(3000)); SELECT max(n) FROM t;'
	} | stdbuf -oL sqlite3 -bail "$H/db"
}
check_sqlite() { # it ignores a failed unlock, but the SELECT behind that would fail
	[ "$(sqlite3 "$S/db" "PRAGMA integrity_check; SELECT count(*) = max(n) AND max(n) >= $1 FROM t" | xargs)" = 'ok 1' ]
}
kill_under() { # kill_under tar|git|sqlite
	local worker seen=0
	new_dir "kill$SRANDOM"
	saver_start $((10 + SRANDOM % 100))
	: >"$T/steps"
	"work_$1" >>"$T/steps" 2>"$T/work.out" 3>&- &
	worker=$!
	[ "$1" = tar ] || until_true 60 test -s "$T/steps"
	pass_seconds "0.$((SRANDOM % 4))$((1 + SRANDOM % 9))"
	if gone $worker || gone $SAVER; then die "$1: $(cat "$T/work.out" "$T/saver.out")"; fi
	((SRANDOM % 4)) || read -r seen <"$S/b/f"
	kill_mount
	wait $worker $SAVER || true
	evict
	has_version "$S" "$(logged synced)"
	has_version "$S" "$seen"
	"check_$1" $(($(tail -n 1 "$T/steps") + 0))
}
kills() { # kills COUNT
	local programs=(tar git sqlite) round cut=0
	for round in $(seq "$1"); do
		kill_under "${programs[round % 3]}"
		[ "$STORED" -ge "$(logged returned)" ] || cut=$((cut + 1))
		remount session_timeout=60
	done
	note "$1 kills; $cut of them lost calls that had returned"
	is_clean
}
# A thread that waits in the kernel keeps /dev/fuse open. Here perl does, by pidfd_open and pidfd_getfd.
test_a_killed_mount_leaves_no_call_hanging() {
	local pid fd watchdog
	begin
	pid=$(pid_of mount2)
	fd=$(find "/proc/$pid/fd" -lname /dev/fuse -printf %f -quit)
	watchdog=$(pgrep -xP "$pid" sh) || true
	# shellcheck disable=SC2016 # for perl
	exits 1 'not connected|connection abort' timeout -s KILL 10 perl -e '($pid, $fd, $dir) = @ARGV;
		syscall(438, syscall(434, $pid + 0, 0), $fd + 0, 0) >= 0 or die $!;
		kill KILL => $pid, pop; exit(system("mkdir", $dir) >> 8)' "$pid" "$fd" "$H/late" "$(server_of "$pid")"
	until_true 10 gone "$watchdog"
	evict
}
test_kills() { begin; kills 3; }
test_many_kills() { begin; kills "${FSYNC_KILLS:-18}"; }

shows_claim() { # shows_claim PATH STUCK
	holds locks "any(.[]; .kind == \"claim\" and .path == \"$1\" and .session == $SESSION and .stuck == $2)"
}
test_an_operator_finds_the_dead_mount() {
	local reader lock dir=/blocked/a
	begin
	player_start
	hear ok "open l $H/a/lock"
	hear ok 'flock l x'
	saver_start
	lock="any(.[]; .kind == \"flock\" and .path == \"/${H##*/}/a/lock\")"
	soon shows_claim "/${H##*/}/a" false
	jq -e "$lock" "$T/json"
	no_save_is_lost
	new_dir blocked
	saver_start
	kill_mount
	wait $SAVER || true
	ls "$S/a" &
	reader=$!
	shows_claim "$dir" true
	jq -e "$lock" "$T/json"
	exits 0 "--evict $SESSION.*claim +exclusive +stuck .* $SESSION +[^ ]*$MNT2 +$dir " px locks "$MNT"
	soon exits 0 "claim.* session $SESSION" px slow
	echo elsewhere >"$MNT/d0/f"
	if gone $reader; then die "the reader has passed the claim"; fi
	evict
	until_true 10 gone $reader
	wait $reader
	soon holds locks 'all(.[]; .kind != "claim")'
}
test_claims_end_with_the_session() {
	local from
	begin ''
	saver_start 50
	kill_mount
	from=$SECONDS
	wait $SAVER || true
	timeout 40 ls "$S/a" "$S/b"
	note "another mount waited $((SECONDS - from)) s"
	has_version "$S" "$(logged synced)"
}

# ---- other failures ----

test_the_death_of_nodes_loses_nothing() {
	local node
	begin
	saver_start
	node=$(leader_of "$(group_of "$H/a")")
	node_kill "$node"
	sync "$H"
	saver_goes_on
	serve "$node"
	no_save_is_lost
	new_dir all_nodes
	saver_start
	kill -KILL "$(pid_of n1)" "$(pid_of n2)" "$(pid_of n3)"
	for node in 1 2 3; do node_kill $node; done
	for node in 1 2 3; do serve $node; done
	no_save_is_lost
}
test_a_lost_session_is_never_silent() {
	local returned
	begin
	for _ in {1..20}; do # the queue may happen to be empty
		saver_start
		freeze "$(pid_of mount2)"
		evict
		has_version "$S" 0
		returned=$(logged returned)
		signal_mount CONT
		[ "$STORED" -ge "$returned" ] || break
		saver_stop || true
		remount
		new_dir "lost$SRANDOM"
	done
	until_true 30 gone "$SAVER"
	grep -E "$AFTER_A_DROP" "$T/saver.out"
	is_read_only
	[ "$(prefix saved "$S")" = "$STORED" ] || die "a change has landed after a lost one"
	remount
	mkdir "$H/later"
}
test_a_suspend_with_nothing_queued_is_harmless() {
	begin
	saver_start
	saver_stop
	sync "$H"
	freeze "$(pid_of mount2)"
	evict
	echo theirs >"$S/a/f"
	signal_mount CONT
	until_true 30 has_new_session
	[ "$(cat "$H/a/f")" = theirs ]
	saver_start
	no_save_is_lost
}

# ---- beside other features ----

test_transactions() {
	local mount
	begin
	for mount in "$MNT2" "$MNT"; do
		new_dir "txn$SRANDOM"
		saver_start
		# shellcheck disable=SC2016 # for the inner shell
		px txn --mount "$mount" --retry 20 -- sh -c 'echo 1 >"$0/a/t" && echo 1 >"$0/b/t"' "$mount/${H##*/}"
		[ "$(cat "$H"/[ab]/t "$S"/[ab]/t | xargs)" = '1 1 1 1' ]
		no_save_is_lost
		new_dir "txn$SRANDOM"
		saver_start
		saver_stop
		px txn --mount "$mount" -- cp "$mount/${H##*/}/b/f" "$mount/${H##*/}/a/copy"
		[ "$(tail -n 1 "$H/a/copy")" = "$(logged returned)" ]
	done
}
test_a_snapshot_has_all_earlier_calls() {
	local least
	begin
	saver_start
	least=$(logged returned)
	px snapshot create busy
	no_save_is_lost
	has_version "$MNT2/.paxfs/snapshots/busy/${H##*/}" "$least"
	[ "$STORED" -lt "$(logged returned)" ]
	px snapshot rm busy
}
test_a_claimed_shard_moves() {
	local shard group
	begin
	shard=$(px where -o json "$S/a" | jq -er .shard_id)
	group=$(px groups add -o json | jq -e '.groups[0].group')
	saver_start
	px shards move "$shard" "$group" --wait --timeout 60s # on a slow processor, the saver delays answers
	no_save_is_lost
	[ "$(group_of "$S/a")" = "$group" ]
	remount
	saver_start
	soon shows_claim "/${H##*/}/a" false
	no_save_is_lost
}

# ---- limits ----

peak_mib() { awk '/^VmHWM/ {print int($2 / 1024)}' "/proc/$(server_of "$(pid_of mount2)")/status"; }
test_memory_is_bounded() { # each part is larger than the bound
	begin
	yes | dd of="$H/a/large" bs=1M count=256 iflag=fullblock conv=fsync
	note "a file of 256 MiB: at most $(peak_mib) MiB"
	yes | head -c 256M | split -b 128K -a 4 - "$H/b/"
	sync "$H"
	note "and 2,048 files of 128 KiB: at most $(peak_mib) MiB"
	[ "$(peak_mib)" -lt 220 ]
	[ "$(stat -c %s "$S/a/large")" = $((256 << 20)) ]
	rm -r "$H"
}
test_deleted_files_count_until_they_are_freed() {
	begin
	seq 300 | split -l 1 - "$H/a/"
	exec 7<"$H/a/aa"
	rm -r "$H/a"
	until_true 60 figure_is deleted_files -eq 2 # the kernel keeps the directory of an open file
	[ "$(cat <&7)" = 1 ]
	exec 7<&-
	until_true 60 figure_is deleted_files -eq 0
}
test_fsck_is_clean() {
	begin
	is_clean
	"$PROG/replicasame" "$EP" 60
}
test_a_store_that_fills_refuses_the_write() {
	new_store 2 tmpfs:440 tmpfs:440 tmpfs:440
	begin
	fill "$MNT2"
	sync "$H"
	nothing_lost
	rm "$MNT2"/d?/fill*
	until_true 60 put "$MNT2" d0/again 1
}
test_disks_that_fill_at_once_are_never_silent() {
	local node
	new_store 2 tmpfs:440 tmpfs:440 tmpfs:440
	begin
	saver_start
	for node in 1 2 3; do leave_free 1 "$T/data/n$node"; done
	until_true 60 gone $SAVER
	grep -E "No space left|$AFTER_A_DROP" "$T/saver.out"
	for node in 1 2 3; do leave_free 400 "$T/data/n$node"; done
	if sync "$H"; then has_version "$S" "$(logged returned)"; else is_read_only; fi
	note "$(sed 's/.*: //' "$T/saver.out"); $(mount_figure "$MNT2" dropped_changes) changes dropped"
	is_clean
}
run_tests
