#!/bin/bash
# Views on real mounts, through the control file (mount/views/README.md, "Views").
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
# shellcheck source=tests/system/lib/player_lib.sh
. "$(dirname "$0")/../lib/player_lib.sh"
# shellcheck source=tests/system/lib/view_lib.sh
. "$(dirname "$0")/../lib/view_lib.sh"

refused() { # refused TEXT REQUEST...
	if request "${@:2}" || [[ $records != *"$1"* ]]; then die "${*:2}: $records"; fi
}
fails_with() { # fails_with TEXT COMMAND...
	if "${@:2}" >"$T/said" 2>&1 || ! grep -q "$1" "$T/said"; then die "${*:2}: $(cat "$T/said")"; fi
}
is() { [ "$1" = "$2" ] || die "\"$1\" instead of \"$2\""; }
as() { setpriv --reuid "$1" --regid "$1" --clear-groups "${@:2}"; }
channel_of() { # channel_of UID COMMANDS: they run with a channel of that user
	as "$1" bash -c "$(declare -f); channel '$MNT' && $2"
}
absent() { [ ! -e "$1" ]; }
remount() { # remount OPTIONS: MNT2, with its log in $T/log and its process in $SERVER
	unmount_quietly "$MNT2"
	mkdir -p "$MNT2"
	rm -f "$T/log" # the last mount may still write it
	PAXFS_KEY_FILE=$(mount_key) "$PAXFS" mount "$(store_endpoints)" "$MNT2" -f -o "$1" >"$T/log" 2>&1 3>&- 7>&- &
	SERVER=$!
	until_true 60 mountpoint -q "$MNT2"
}
metric() { # metric LINE_BEGINNING: of MNT
	curl -sf "http://$(cat "$T/metrics")/metrics" | awk -v name="$1" '$1 == name {print $2}'
}
calls() { metric "paxfs_fs_calls_total{call=\"$1\"}"; }
one_call_runs() { [ "$(metric paxfs_fs_calls_running)" = 1 ]; }
few_inodes() { [ "$(mount_figure "$MNT2" inodes)" -le 100 ]; }
none_open() { [ "$(metric paxfs_txn_open)" = 0 ]; }
top_shows_them() { "$PAXFS" top -d 0.1 --by transaction | grep -E "^ +0 +4 +1 .*:$MNT\$"; }
session_of() { # session_of MOUNT: the newest
	"$PAXFS" clients --endpoints "$(store_endpoints)" | awk -v m=":$1\$" '$0 ~ m {print $1}' | sort -n | tail -n 1
}
look_costs_no_lookup() {
	local before
	before="$(calls lookup) $(calls getattr) $(calls read)"
	cat f && stat f && absent missing && is "$(calls lookup) $(calls getattr) $(calls read)" "$before"
}

test_start() {
	chmod 755 "$T"
	store_up 1 2
	second_mount
	mount_metrics >"$T/metrics"
	chmod 777 "$MNT"
}

test_a_view_is_private_until_its_commit() {
	local ino
	mkdir "$MNT/p"
	echo old >"$MNT/p/kept"
	echo old >"$MNT/p/gone"
	channel "$MNT"
	view_begin
	is "$(stat -c %i "$V/p/kept")" "$(stat -c %i "$MNT/p/kept")"
	echo more >>"$V/p/kept"
	mv "$V/p/gone" "$V/p/moved"
	echo new >"$V/p/new"
	ino=$(stat -c %i "$V/p/new")
	is "$(cat "$MNT"/p/* | xargs)" "old old"
	must diff "$ID"
	is "$(xargs <<<"$records")" "change M f p/kept from p/gone change R f p/moved change A f p/new end 0"
	must commit "$ID"
	is "$(cat "$MNT2"/p/* | xargs)" "old more old new"
	is "$(stat -c %i "$MNT2/p/new")" "$ino"
	refused "no open transaction" commit "$ID"
}

test_a_conflict_names_its_path() {
	echo 1 >"$MNT/counter"
	channel "$MNT"
	view_begin
	cp "$V/counter" "$V/copy"
	must validate "$ID"
	echo 2 >"$MNT2/counter"
	refused $'conflict changed counter\nend 89 others have changed' commit "$ID"
	absent "$MNT/copy"
	absent "$V"
}

test_nothing_crosses_between_trees() {
	local first
	mkdir "$MNT/x"
	echo live >"$MNT/x/f"
	channel "$MNT"
	view_begin
	first=$V
	view_begin
	for to in "$first/x/g" "$MNT/x/g" "$CONTROL/txn/g"; do
		fails_with 'cross-device\|not permitted' link "$V/x/f" "$to"
		fails_with 'cross-device\|not permitted' perl -e 'rename shift, shift or die $!' "$V/x/f" "$to"
	done
	fails_with cross-device link "$MNT/x/f" "$V/x/g"
	echo view >"$V/x/own"
	cp "$V/x/own" "$MNT/x/out" # copy_file_range: the kernel copies instead
	cp "$V/x/own" "$first/x/own"
	is "$(cat "$MNT/x/out" "$first/x/own" | xargs)" "view view"
	absent "$MNT/x/own"
}

test_the_control_directory_is_no_file() {
	channel "$MNT"
	view_begin
	is "$(find "$V" -maxdepth 1 -name .paxfs)/$(ls -A "$V/.paxfs")" /
	fails_with 'not permitted' touch "$V/.paxfs/f"
	fails_with 'not permitted' rmdir "$V/.paxfs"
	must abort "$ID"
	view_begin kept
	is "$(find "$MNT" "$V" -maxdepth 1 -name .paxfs)" ""
	is "$(cd "$CONTROL" && echo * "txn/$ID"/*)" "control snapshots txn txn/$ID/root"
	[ "$V/.paxfs/snapshots" -ef "$CONTROL/snapshots" ]
	touch "$V/f"
	fails_with 'not permitted' rmdir "$CONTROL"
	fails_with 'not permitted' mv "$CONTROL" "$MNT/elsewhere"
	fails_with 'not permitted' rm "$V/.paxfs"
	fails_with 'not permitted' mv -T "$V/f" "$V/.paxfs"
	fails_with 'exists' ln -T "$V/f" "$V/.paxfs"
	fails_with 'not permitted' chmod 777 "$CONTROL/txn/$ID"
	fails_with 'not permitted' rm "$CONTROL/control"
	fails_with 'Invalid argument' dd of="$CONTROL/control" conv=notrunc <<<list
	refused "does not know" frobnicate
	refused "no open transaction" abort "${ID}x"
	must abort "$ID"
}

test_a_view_belongs_to_its_user() {
	channel "$MNT"
	view_begin
	fails_with 'Permission denied' as 4001 ls "$V"
	channel_of 4001 "refused 'no open transaction' abort $ID && must list && is \"\$records\" $'end 0 \n'"
	# shellcheck disable=SC2016 # the other shell expands it
	ID=$(channel_of 4001 'view_begin kept && touch "$V/theirs" && ! touch "$V/p/no" && echo "$ID"')
	is "$(stat -c '%a %u' "$CONTROL/txn/$ID")" "700 4001"
	must commit "$ID"
	is "$(stat -c %u "$MNT/theirs")" 4001
}

test_open_writers_hold_a_commit_up() {
	echo 12345 >"$MNT/mapped"
	channel "$MNT"
	view_begin
	player_start
	hear ok "open a $V/mapped"
	hear ok "poke a dirty"
	hear ok "close a"
	refused "end 3 1 file is still open for writing" commit "$ID"
	send commit "$ID"
	hear ok "unmap a"
	receive || must commit "$ID" # on a slow machine, the wait may have ended
	is "$(cat "$MNT2/mapped")" dirty
	player_end
}

test_an_ended_view_is_stale() {
	local waiter
	mkdir "$MNT/e"
	echo cached >"$MNT/e/f"
	channel "$MNT"
	for end in commit abort; do
		view_begin
		cd "$V/e"
		exec 8<f
		cat f
		absent missing
		flock 8
		flock f true 2>"$T/waiter" 8<&- &
		waiter=$!
		until_true 60 one_call_runs
		must $end "$ID"
		fails_with Stale stat -c %a f
		fails_with Stale cat <&8
		fails_with Stale stat missing
		fails_with Stale touch new
		if wait $waiter; then die "it got the lock"; fi
		grep Stale "$T/waiter"
		exec 8<&-
	done
}

test_closing_the_channel_aborts() {
	local kept
	channel "$MNT"
	view_begin kept
	kept=$ID
	view_begin held
	head -c 20M /dev/zero | tr '\0' x >"$V/staged"
	exec 7>&-
	until_true 60 absent "$V"
	absent "$MNT/staged"
	channel "$MNT"
	must abort "$kept"
}

test_the_kernel_caches_a_view() {
	mkdir "$MNT/c"
	echo text >"$MNT/c/f"
	channel "$MNT"
	view_begin
	cd "$V/c"
	until_true 20 look_costs_no_lookup # other tests drop the caches
}

test_what_the_kernel_cannot_know() {
	mkdir -m 777 "$MNT/k"
	truncate -s 1M "$MNT/k/sparse"
	channel "$MNT"
	view_begin
	cd "$V/k"
	is "$(stat -c %b sparse)" 0
	for change in 'echo x >>f' ': >f' 'echo x 1<>f' 'fallocate -l 9 f'; do
		echo text >f
		chmod 2666 f # the kernel leaves set-group-id to the mount
		as 4001 sh -c "$change"
		is "$change $(stat -c %a f)" "$change 666"
	done
	player_start
	hear ok "open a f"
	hear "ok text" "peek a 4"
	printf NE | dd of=f conv=notrunc
	hear "ok NExt" "peek a 4"
	player_end
}

test_a_commit_refreshes_its_own_kernel() {
	remount attr_timeout=1000,entry_timeout=1000
	cd "$MNT2"
	echo before | tee open closed removed
	player_start
	hear ok "open a open"
	hear "ok before" "peek a 6"
	stat closed removed
	channel "$MNT2"
	view_begin
	echo 'after the commit' | tee "$V/open" "$V/closed"
	chmod 600 "$V/open" "$V/closed"
	mv "$V/removed" "$V/renamed"
	must commit "$ID"
	is "$(stat --cached=always -c '%s %a' open)" "17 600"
	hear "ok after the" "peek a 9"
	is "$(stat -c '%s %a' closed) $(cat closed)" "17 600 after the commit"
	absent removed
	player_end
}

test_limits_say_what_to_raise() {
	local i
	remount txn_memory=1,txn_max=2,max_inodes=100
	channel "$MNT2"
	view_begin
	view_begin
	refused "raise the mount option txn_max" begin held third
	for i in $(seq 300); do : >"$V/n$i"; done
	until_true 60 few_inodes
	fails_with 'quota exceeded' sh -c "cd $V && seq 3000 | xargs touch"
	must list
	[[ $records == *" open "*" doomed "* ]]
	refused "more than 1 MiB" commit "$ID"
	is "$(grep -c 'raise the mount option txn_memory' "$T/log")" 1
	absent "$MNT/n1"
	view_begin
}

test_the_views_of_a_user_share_a_limit() {
	local i
	remount txn_memory=1
	channel "$MNT2"
	for i in $(seq 20); do # each stays below its own limit
		view_begin
		(cd "$V" && seq -f "u%g" 700 | xargs touch) 2>"$T/said" || break
	done
	[ "$i" -gt 4 ]
	grep 'quota exceeded' "$T/said"
	refused "together need more than 4 MiB" commit "$ID"
}

test_a_real_entry_stays_reachable() {
	remount control_dir=.other
	echo real >"$MNT2/.paxfs"
	is "$(find "$MNT" -maxdepth 1 -name .paxfs)" ""
	grep 'control directory hides' "$T"/data/*.log
	remount rw
	is "$(cat "$MNT2/.paxfs")" real
	grep 'the control directory is .paxfs_' "$T/log"
	channel "$MNT2"
	view_begin
	rm "$V/.paxfs"
	must commit "$ID"
}

test_a_closed_session_dooms_a_view() {
	remount rw
	channel "$MNT2"
	view_begin
	echo x >"$V/lost"
	"$PAXFS" clients --endpoints "$(store_endpoints)" --evict "$(session_of "$MNT2")"
	until_true 60 touch "$MNT2/noticed"
	refused "end 84 the store closed the mount's session" commit "$ID"
	absent "$MNT/lost"
}

test_an_abort_waits_for_a_diff() {
	remount rw
	channel "$MNT2"
	view_begin kept
	(cd "$V" && seq -f 'n%g' 4000 | xargs touch)
	exec 8<>"$CONTROL/control"
	# shellcheck disable=SC2016 # for perl
	perl -e 'open D, ">&=8"; open A, ">&=7"; syswrite D, "diff $ARGV[0]\0"; syswrite A, "abort $ARGV[0]\0"' "$ID"
	receive
	receive 7<&8
	must list
}

test_only_its_holder_commits_a_view() {
	channel "$MNT"
	view_begin held
	(channel "$MNT" && refused "belongs to process" commit "$ID" && must abort "$ID")
}

test_asynchronous_writes_pass_readers() {
	local i readers=()
	channel "$MNT"
	view_begin
	: >"$V/aio"
	for i in 1 2 3; do
		# shellcheck disable=SC2016 # for perl
		perl -e 'open F, shift; sysseek F, 0, 0 and sysread F, $_, 8192 until -e $ARGV[0]' "$V/aio" "$T/written" &
		readers+=($!)
	done
	timeout -s KILL 60 "$PROG/aioburst" "$V/aio" small || i=hung
	touch "$T/written"
	[ "$i" != hung ]
	wait "${readers[@]}"
}

test_unfit_mounts_refuse() {
	remount ro
	fails_with Read-only channel "$MNT2"
	remount locallocks
	channel "$MNT2"
	refused "without the option locallocks" begin held
}

test_figures_and_fsck() {
	[ "$(metric 'paxfs_txn_ended_total{outcome="conflict"}')" = 1 ]
	is "$(metric paxfs_txn_commit_seconds_count)" 4
	[ "$(metric paxfs_txn_staged_bytes_total)" -gt 0 ]
	until_true 60 none_open
	export PAXFS_ENDPOINTS
	PAXFS_ENDPOINTS=$(store_endpoints)
	until_true 60 top_shows_them
	until_true 60 "$PAXFS" fsck
}

test_sigterm_ends_views_while_the_store_is_away() {
	remount rw
	channel "$MNT2"
	view_begin kept
	exec 8>"$V/unfinished"
	head -c 12M /dev/zero | tr '\0' x >&8
	view_begin
	echo x >"$V/undecided"
	kill_node 1 STOP
	trap 'kill_node 1 CONT' EXIT
	head -c 12M /dev/zero | tr '\0' x >&8 2>/dev/null & # its staging waits
	send commit "$ID"
	timeout 0.3 dd bs=16k count=1 <&7 || is $? 124 # a signal ends the read
	kill -TERM "$SERVER"
	until_true 90 gone "$SERVER"
	kill_node 1 CONT
	wait "$SERVER"
	absent "$MNT/unfinished"
}

run_tests
