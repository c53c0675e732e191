#!/bin/bash
# A mount with a read-only key takes shared locks, and keeps deleted files open, within limits.
# shellcheck source=tests/system/lib/access_lib.sh
. "$(dirname "$0")/../lib/access_lib.sh"

ip address add 192.0.2.1/32 dev lo
at() { echo "192.0.2.1:$((7400 + $1))"; }
EP=$(at 1)
export PAXFS_ENDPOINTS=$EP
mkdir "$MNT" "$MNT2" "$T/view"
V=$MNT/site

grant() { px access grant mount "$1" --read-only --make-key "$T/$1.key" "${@:2}"; }
mount_at() { # mount_at DIR NAME OPTION...: remembers its process by that name
	unmount_quietly "$1"
	"$PAXFS" mount "$EP" "$1" -f --log "$T/data/$2.log" "${@:3}" 3>&- 7<&- 8<&- &
	remember "$2" $!
	until_true 30 mountpoint -q "$1"
}
mount_as() { mount_at "$MNT2" reader -o "keyfile=$T/$1.key,subdir=/site"; }
is_clean() { px fsck -o json | jq -e '.problems == 0 and .orphans == 0'; }
# Opens a new file of so many MiB as descriptor 7 of the reader, and replaces it.
open_and_replace() {
	head -c "$1"M /dev/urandom | tee "$T/old" >"$V/file"
	exec 7<"$MNT2/file"
	echo new >"$V/next"
	mv "$V/next" "$V/file"
}
reads_old() { dd if=/dev/fd/7 bs=1M iflag=direct status=none | cmp "$T/old" -; }
is_stale() { ! head -c 1 <&7 2>"$T/error" && grep -q Stale "$T/error"; }
# The store frees files in the order of their deletion.
a_later_file_is_freed() { # a_later_file_is_freed ORPHANS_THAT_STAY
	echo data >"$V/later"
	rm "$V/later"
	until_true 30 has_orphans "$1"
}
has_orphans() { px fsck -o json | jq -e ".orphans == $1"; }

test_start() {
	mkdir -p "$T/data/n1"
	mount -t tmpfs -o size=2G none "$T/data/n1"
	serve 1 --id 1
	px create -e "$EP" --groups 2
	px mount "$EP" "$MNT"
	px volume create /site
	grant plain
	grant confined --volume /site
	touch "$V/lock"
	mount_as plain
}
test_shared_locks_hold_between_mounts() {
	for key in plain confined; do
		mount_as $key
		exec 7<"$MNT2/lock" 8<"$V/lock"
		flock -s 7
		never flock -n 8
		flock -sn 8
		flock -u 7
		flock -n 8
		never flock -sn 7
		flock -s 7 &
		until_true 10 eval 'px locks | grep -q wait'
		flock -u 8
		wait $!
		exits 65 'Read-only' flock -n 7
		never flock -n 8
		exec 7<&- 8<&-
	done
}
test_sqlite_shows_no_half_commit() {
	local end=$((SECONDS + 5))
	sqlite3 "$V/db" 'create table t(id integer primary key, n, pad);
		insert into t select value, 0, zeroblob(900) from generate_series(1, 400)'
	while [ $SECONDS -lt $end ]; do
		echo "begin immediate; update t set n = n - 1 where id <= 200; update t set n = n + 1 where id > 200; commit;"
		pass_seconds 0.1
	done | sqlite3 -bail -cmd '.timeout 30000' "$V/db" &
	while [ $SECONDS -lt $end ]; do
		[ "$(sqlite3 -readonly -cmd '.timeout 30000' "$MNT2/db" 'select sum(n) from t')" = 0 ]
	done
	wait $!
}
test_sqlite_waits_for_a_reader() {
	mkfifo "$T/sql"
	sqlite3 -readonly "$MNT2/db" <"$T/sql" >"$T/rows" &
	exec 8>"$T/sql"
	echo 'begin; select count(*) from t;' >&8
	until_true 10 grep -q 400 "$T/rows"
	exits 5 locked sqlite3 "$V/db" 'delete from t'
	exec 8>&-
	wait $!
	sqlite3 "$V/db" 'delete from t'
}
test_it_shuts_nobody_out_of_shared_memory() {
	local keep='.filectrl persist_wal 1'
	mount_at "$T/view" writer
	sqlite3 "$V/wal" "$keep" 'pragma journal_mode=wal; create table t(x)'
	sqlite3 -cmd "$keep" "$V/wal" <"$T/sql" >"$T/rows" &
	exec 8>"$T/sql"
	echo "insert into t values (1); select 'stored';" >&8
	until_true 10 grep -q stored "$T/rows"
	never flock -sn "$T/view/site/wal-shm" true
	exec 7<"$MNT2/wal-shm"
	never flock -sn 7
	exec 8>&-
	wait $!
	flock -sw 10 7
	sqlite3 "$T/view/site/wal" "$keep" 'insert into t values (2)'
	never flock -n "$V/wal-shm" true
	umount "$T/view"
}
test_it_keeps_a_replaced_file_until_the_close() {
	for key in plain confined; do
		mount_as $key
		open_and_replace 9
		a_later_file_is_freed 1
		reads_old
		exec 7<&-
		until_true 30 is_clean
	done
}
test_it_passes_the_locks_of_dead_mounts() {
	mount_at "$T/view" writer -o session_timeout=5
	exec 7<"$T/view/site/lock"
	flock 7
	never flock -sn "$MNT2/lock" true
	signal_now KILL "$(pid_of writer)"
	flock -sw 30 "$MNT2/lock" true
	exec 7<&-
	umount -l "$T/view"
	until_true 60 is_clean
}
test_an_upgrade_of_the_mount_keeps_both() {
	open_and_replace 1
	exec 8<"$MNT2/lock"
	flock -s 8
	px mount --upgrade "$MNT2"
	a_later_file_is_freed 1
	reads_old
	never flock -n "$V/lock" true
	exec 7<&- 8<&-
	flock -w 10 "$V/lock" true
	until_true 30 is_clean
}
test_the_nodes_have_refused_nothing() {
	holds status 'all(.nodes[].refused; .role == 0 and .session == 0)'
	never grep -E ' (warn|error) ' <(grep -v 'is shared memory' "$T/data/reader.log")
}
test_a_mount_that_lags_loses_its_files() {
	open_and_replace 1
	a_later_file_is_freed 1
	sleep 600 3>&- &
	remember holder $!
	exec 7<&- # each command's close would wait for the frozen mount
	freeze "$(pid_of reader)"
	a_later_file_is_freed 0
	signal_now CONT "$(pid_of reader)"
	exits 1 Stale cat "/proc/$(pid_of holder)/fd/7"
	end holder
	open_and_replace 1
	a_later_file_is_freed 1
	reads_old
}
test_a_full_volume_takes_the_files() {
	open_and_replace 30
	a_later_file_is_freed 1
	reads_old
	px volume set /site --quota 32M
	until_true 30 has_orphans 0
	is_stale
	px volume set /site --quota 0
}
test_a_full_store_takes_the_files() {
	open_and_replace 30
	a_later_file_is_freed 1
	reads_old
	head -c 1600M /dev/zero >"$T/data/n1/ballast"
	until_true 30 has_orphans 0
	is_stale
	rm "$T/data/n1/ballast"
}
test_a_grant_withholds_both() {
	exits 2 'only a mount with --read-only' px access grant mount wrong --no-holds
	grant without --no-holds
	px access ls | grep -A1 ^without | grep 'no locks'
	mount_as without
	exec 8<"$MNT2/lock"
	flock 8
	never flock -n "$MNT2/lock" true
	flock -n "$V/lock" true
	open_and_replace 1
	a_later_file_is_freed 0
	is_stale
}
test_revoking_frees_both() {
	mount_as confined
	open_and_replace 1
	exec 8<"$MNT2/lock"
	flock -s 8
	a_later_file_is_freed 1
	px access revoke confined
	flock -w 10 "$V/lock" true
	until_true 60 is_clean
}
test_programs_of_the_last_release_obey() {
	[ -x "$RELEASE" ] || { skip "needs release 0.7.0" && return; }
	"$RELEASE" access ls | grep '^without .* valid'
	PAXFS=$RELEASE mount_at "$T/view" writer
	mount_as plain
	exec 8<"$MNT2/lock"
	flock -s 8
	never flock -n "$T/view/site/lock" true
	V=$T/view/site
	open_and_replace 1
	a_later_file_is_freed 1
	reads_old
	"$RELEASE" fsck
	exec 7<&- 8<&-
	umount "$T/view"
}
test_a_mount_of_the_last_release_keeps_its_kind() {
	[ -x "$RELEASE" ] || { skip "needs release 0.7.0" && return; }
	PAXFS=$RELEASE mount_as plain
	exec 8<"$MNT2/lock"
	flock 8
	px mount --upgrade "$MNT2"
	never flock -n "$MNT2/lock" true
	flock -n "$V/lock" true
}
run_tests
