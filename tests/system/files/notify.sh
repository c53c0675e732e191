#!/bin/bash
# -o notify: the events of another mount's changes equal those of a local disk, and harm no program.
# shellcheck source=tests/system/lib/notify_lib.sh
. "$(dirname "$0")/../lib/notify_lib.sh"

# The events of one step come in any order, and may be merged.
# inotifywait hears the MOVE_SELF of a directory that moves in only if it adds its watch amid the rename.
events_since() { tail -n +$(($2 + 1)) "$T/$1" | grep -v -e '/mark\.' -e '^MOVE_SELF ./guest/$' | sort -u; }
same_events() { [ "$(events_since local "$local_lines")" = "$(events_since events "$lines")" ]; }
local_heard() { grep -q "DELETE ./$1" "$T/local"; }
step() { # step COMMAND: runs in the local tree and in the writer's
	local mark=mark.$RANDOM$RANDOM
	local_lines=$(wc -l <"$T/local") lines=$(wc -l <"$T/events")
	(cd "$L" && eval "$1" && : >$mark && rm $mark)
	(cd "$W" && eval "$1")
	until_true 10 local_heard $mark
	until_true 10 same_events && catch_up && same_events && return
	diff <(events_since local "$local_lines") <(events_since events "$lines")
	die "other events than on a local disk after: $1"
}
exchange() { perl -e 'syscall($ARGV[0], -100, $ARGV[1], -100, $ARGV[2], 2) == 0 or die $!' "$RENAMEAT2" "$@"; }
RENAMEAT2=$([ "$(uname -m)" = x86_64 ] && echo 316 || echo 276)

like_a_local_disk() { # like_a_local_disk WRITER_OPTIONS [SUBSCRIBER_OPTIONS]
	local top
	unmount_quietly "$T/writer"
	mkdir -p "$T/writer"
	PAXFS_KEY_FILE=$(mount_key) "$PAXFS" mount "$(store_endpoints)" "$T/writer" -o "$1" 3>&-
	top=$(mktemp -d "$T/writer/XXXXXX")
	W=$top/tree L=$T/disk/${top##*/}/tree
	mkdir -p "$W" "$top/outside" "$L" "$L/../outside"
	mkdir_anywhere "$W"/far{1,2,3}
	mkdir "$L"/far{1,2,3}
	subscribe "notify=/${top##*/}/tree${2:+,$2}"
	listen local "$L"
	listen events "$MNT2/${top##*/}/tree"
	step 'echo one >file'
	step 'echo two >>file'
	step 'chmod 600 file'
	step 'touch -c -d 2020-01-01 file'
	step 'setfattr -n user.colour -v red file'
	step 'mv file renamed'
	step 'mkdir dir'
	step 'chmod 700 dir'
	step 'mv renamed dir/'
	step 'mv dir moved'
	step 'echo three >moved/renamed'
	step 'mv moved/renamed far1/'
	step 'mv far1/renamed far2/'
	step 'mv far2/renamed far3/other'
	step 'mv moved far2/'
	step 'ln far3/other link'
	step 'rm link'
	step 'ln -s one current'
	step 'ln -s two next'
	step 'mv -T next current'
	step 'mkfifo pipe'
	step 'echo new >new'
	step 'exchange new far3/other'
	step 'mv new far3/other'
	step 'echo in >../outside/in && mkdir -p ../outside/guest/sub && echo in >../outside/guest/sub/file'
	step 'mv ../outside/in .'
	step 'mv ../outside/guest .'
	step 'mv in ../outside/'
	step 'cat /bin/true >program'
	step 'rm -r guest'
	step 'rm far3/other pipe current program'
	step 'rmdir far2/moved'
	no_replay_failed
	umount "$T/writer"
}

test_start() { store_up 3 3; }
test_events_of_a_default_writer() { like_a_local_disk rw; }
test_events_of_cache_close() { like_a_local_disk cache=close cache=close; }
test_events_of_cache_fsync() { like_a_local_disk cache=fsync cache=fsync; }
test_events_of_spread_files() { like_a_local_disk spreadall kernel_leases; }
test_events_on_a_read_only_mount() { like_a_local_disk rw ro; }

test_a_read_only_mount_refuses_changes() {
	new_tree ro
	findmnt -no VFS-OPTIONS "$MNT2" | grep '^ro'
	! touch "$S/file" || die "a read-only mount has made a file"
	mount -i -o remount,bind,rw "$MNT2"
	! touch "$S/file" || die "the server has made a file"
}

test_a_remount_keeps_the_events() {
	new_tree
	listen events "$S"
	ln -sf "$PAXFS" "$T/mount.paxfs"
	"$T/mount.paxfs" "$PAXFS_ENDPOINTS" "$MNT2" -o remount,ro 2>&1 | grep 'only .* is read-only now'
	! touch "$S/file" || die "a read-only mount has made a file"
	catch_up
}

test_the_watcher_of_a_file_hears_of_it() {
	new_tree
	echo one >"$W/file"
	listen events "$S" file .
	echo two >>"$W/file"
	hears 'MODIFY file' 'CLOSE_WRITE,CLOSE file'
	chmod 600 "$W/file"
	hears 'ATTRIB file'
	mv "$W/file" "$W/renamed"
	hears 'MOVE_SELF file' 'MOVED_TO ./renamed'
	[ "$(grep -o '^MOVE[A-Z_]*' "$T/events" | xargs)" = 'MOVED_FROM MOVED_TO MOVE_SELF' ]
	rm "$W/renamed"
	hears 'DELETE_SELF file'
}

test_close_write_waits_for_the_close() {
	new_tree
	listen events "$S"
	exec 5>"$W/upload"
	echo part >&5
	hears 'MODIFY ./upload'
	catch_up
	never_heard CLOSE_WRITE
	exec 5>&-
	PATIENCE=5 hears 'CLOSE_WRITE,CLOSE ./upload'
}

test_commands_and_commits_are_closed_at_once() {
	new_tree
	listen events "$S"
	"$PAXFS" put "$VOLUME/${W##*/}/put" one
	PATIENCE=5 hears 'CREATE ./put' 'MODIFY ./put' 'CLOSE_WRITE,CLOSE ./put'
	(cd "$W" && "$PAXFS" txn -- sh -c 'echo a >a; mv put b')
	PATIENCE=5 hears 'CREATE ./a' 'CLOSE_WRITE,CLOSE ./a' 'MOVED_FROM ./put' 'MOVED_TO ./b'
	(cd "$S" && "$PAXFS" txn -- sh -c 'echo own >own')
	PATIENCE=5 hears 'CREATE ./own' 'CLOSE_WRITE,CLOSE ./own'
}

test_a_new_directory_has_its_closes() {
	local i
	new_tree spreadall
	listen events "$S"
	for i in 1 2 3 4; do
		mkdir_anywhere "$W/dir$i"
		echo one >"$W/dir$i/file"
	done
	catch_up
	for i in 1 2 3 4; do
		echo two >"$W/dir$i/file"
		PATIENCE=5 hears "CLOSE_WRITE,CLOSE ./dir$i/file"
	done
}

own_calls() { # own_calls OPTIONS
	new_tree "$1"
	L=$T/disk/${W##*/}
	mkdir -p "$L"
	listen local "$L"
	listen events "$S"
	for call in 'echo one >file' 'chmod 600 file' 'mkdir dir' 'mv file dir/' 'ln dir/file link' 'rm -r dir' 'rm link'; do
		(cd "$L" && eval "$call")
		(cd "$S" && eval "$call")
		catch_up
	done
	diff "$T/local" <(grep -v '/mark\.' "$T/events")
}
test_own_calls_come_once() { own_calls rw && own_calls cache=close && own_calls cache=fsync; }

test_a_missing_directory_is_followed() {
	subscribe notify=/later/conf
	listen top "$MNT2" .
	mkdir -p "$MNT/later/conf"
	until_true 20 grep -q 'CREATE,ISDIR ./later' "$T/top"
	W=$MNT/later/conf
	listen events "$MNT2/later/conf"
	catch_up
	mkdir "$MNT/later/next" "$MNT/unwatched"
	mv "$MNT/later/conf" "$MNT/later/old"
	mv "$MNT/later/next" "$MNT/later/conf"
	end_helpers
	listen events "$MNT2/later/conf"
	catch_up
}

has_finding() { "$PAXFS" health -o json | jq -e 'any(.findings[]; .text | test("notify_max"))'; }
lacks_finding() { ! has_finding; }
test_a_tree_beyond_the_limit_warns() {
	new_tree notify_max=50
	listen events "$S"
	touch "$W"/file{1..80}
	until_true 20 grep -q "limit of 50 entries in the tree /${W##*/}/ " "$LOG"
	until_true 30 has_finding
	[ "$(listing "$S")" = "$(listing "$W")" ]
	rm "$W"/file{1..70}
	until_true 20 grep -q 'within their limit again' "$LOG"
	hears 'CREATE ./file80'
	until_true 30 lacks_finding
}

test_programs_survive() {
	local sleeper
	new_tree
	mkdir -p "$W/a/work" "$W/a/point" "$W/../out.$$"
	cp /bin/sleep "$W/a/program"
	echo text >"$W/a/open"
	listen events "$S"
	mount -t tmpfs none "$S/a/point"
	echo nested >"$S/a/point/file"
	exec 5<"$S/a/open"
	helper env -C "$S/a/work" "$S/a/program" 600 5<&-
	sleeper=$!
	until_true 10 test "/proc/$sleeper/exe" -ef "$S/a/program"
	mv "$W/a" "$W/b"
	hears 'MOVED_FROM,ISDIR ./a' 'MOVED_TO,ISDIR ./b'
	chmod 750 "$W/b/program"
	echo more >>"$W/b/open"
	catch_up
	[ "$(readlink "/proc/$sleeper/cwd")" = "$S/b/work" ]
	[ "$(readlink "/proc/$sleeper/exe")" = "$S/b/program" ]
	[ "$(readlink /proc/self/fd/5)" = "$S/b/open" ]
	[ "$(cat "$S/b/point/file")" = nested ]
	[ "$(tr '\n' ' ' <&5)" = 'text more ' ]
	mv "$W/b" "$W/../out.$$/"
	catch_up
	grep -q " $S/b/point tmpfs" /proc/mounts || die "a replay has detached a mount"
	ls "/proc/$sleeper/cwd/"
	[ "$(cat "$MNT2/out.$$/b/point/file")" = nested ]
	umount "$MNT2/out.$$/b/point"
	no_replay_failed
}

test_a_directory_that_left_keeps_its_entries() {
	new_tree
	mkdir -p "$W/dir/sub" "$W.out"
	listen events "$S"
	mv "$W/dir" "$W.out/"
	hears 'MOVED_FROM,ISDIR ./dir'
	[ "$(ls "$S.out/dir")" = sub ]
	mkdir "$S.out/dir/new"
}

test_execve_never_fails() {
	local i
	new_tree
	cp /bin/readlink "$W/program"
	listen events "$S"
	helper bash -c "while :; do : >>'$W/program'; done"
	until_true 20 grep -q 'ATTRIB ./program' "$T/events"
	for i in $(seq 500); do
		[ "$("$S/program" /proc/self/exe)" = "$S/program" ]
	done
}

renames_beside_replays() { # renames_beside_replays OPTIONS
	new_tree "$1"
	mkdir -p "$W/a/work"
	listen events "$S"
	helper env -C "$W/a/work" bash -c 'while :; do echo line >>log; done'
	hears 'MODIFY ./a/work/log'
	# shellcheck disable=SC2016 # perl expands it
	env -C "$S/a/work" perl -MPOSIX -e '($from, $to) = qw(a b);
		for (1 .. 300) {
			rename "$ARGV[0]/$from", "$ARGV[0]/$to" or die $!;
			select undef, undef, undef, 0.005;
			getcwd eq "$ARGV[0]/$to/work" or die "the working directory is ", getcwd;
			($from, $to) = ($to, $from);
		}' "$S"
}
test_a_replay_undoes_no_rename() { renames_beside_replays rw; }

calls_beside_replays() { # calls_beside_replays files|directories
	new_tree
	"$PROG/replayrace" "$1" 4 "$W" "$S" "$(server_of "$ANCHOR")" >&3
	no_replay_failed
}
test_no_call_finds_a_files_old_name() { calls_beside_replays files; }
test_no_call_finds_a_directorys_old_name() { calls_beside_replays directories; }

test_a_limit_on_file_sizes_ends_no_mount() {
	ulimit -f 1048576
	new_tree
	listen events "$S"
	catch_up
}

test_a_log_rotates_while_it_is_open() {
	new_tree
	echo line >"$W/log"
	listen events "$S"
	exec 5<"$S/log"
	mv "$W/log" "$W/log.1"
	hears 'MOVED_FROM ./log' 'MOVED_TO ./log.1'
	[ "$(cat <&5)" = line ]
	linux_is_at_least 6.14 || { skip "the new name in /proc needs Linux 6.14" && return; }
	[ "$(readlink /proc/self/fd/5)" = "$S/log.1" ]
}

test_bad_options_are_refused() {
	local options
	mkdir -p "$T/writer"
	for options in notify=/a/../b notify= notify,snapshot=x notify,entry_timeout=1 notify_max=0; do
		! "$PAXFS" mount "$(store_endpoints)" "$T/writer" -o $options 2>"$T/said" || die "$options works"
		grep notify "$T/said"
	done
}

run_tests
