#!/bin/bash
# What a standby shows and refuses, and what a mirror may do to its source.
# shellcheck source=tests/system/lib/mirror_lib.sh
. "$(dirname "$0")/../lib/mirror_lib.sh"
OTHER=$T/other

refuses() { # refuses PATTERN COMMAND...
	if "${@:2}" >"$T/said" 2>&1 || ! grep -qiE -- "$1" "$T/said"; then die "${*:2}: $(cat "$T/said")"; fi
}
bases() { at a snapshot ls -o json | jq -r '.snapshots[] | select(.kind == "mirror" and .state == "ready").name'; }
has_no_base() { [ -z "$(bases)" ]; }
as_mirror() { PAXFS_KEY_FILE=$T/mirror.key at a "$@"; }
mount_other() { # mount_other SITE OPTIONS: until the case ends; sets `other` to its pid
	become "$1" mount -f -o "$2" "$(endpoints_of "$1")" "$OTHER" >"$T/other.log" 2>&1 3>&- &
	other=$!
	trap 'signal_now CONT $other; unmount_quietly "$OTHER"' EXIT
	until_true 30 grep -q " $OTHER fuse" /proc/mounts
}
end_standby_test() {
	sites_down
	umount -l "$T/a/data"
	cleanup
}
CLEANUP=end_standby_test

test_start() {
	mkdir -p "$T/a/data" "$OTHER"
	mount -t tmpfs -o size=1G paxfs-test "$T/a/data"
	sites_up 1
	echo first >"$A/file"
	[ -z "$(ls -A "$B")" ]
	refuses 'no finished step' at b backup "$T/none.tar"
	refuses 'of its own' site_up a --standby
	step
}
test_an_early_mount_finds_the_names() {
	[ "$(cat "$B/latest/file")" = first ]
	[ "$(readlink "$B/latest")" = "$(latest_step b)" ]
	cd "$B/latest"
	echo second >"$A/file"
	step
	[ "$(cat file "$B/latest/file" ../latest/file | xargs)" = 'first second second' ]
	[ "$(find "$B" -mindepth 1 -maxdepth 1 -printf '%y\n' | sort | xargs)" = 'd d l' ]
	df "$B"
}
test_nobody_changes_it() {
	refuses read-only touch "$B/new"
	refuses read-only touch "$B/latest/new"
	refuses standby at b put key value
	refuses standby at b get file
	refuses standby at b snapshot create torn
	refuses standby at b fsck --repair
	refuses 'mirror needs' at b snapshot rm "$(latest_step b)"
	site_down b
	site_up b
	standby_equals_source
}
test_a_new_group_refuses_too() {
	at b balance --off
	at b groups add 1
	until_true 60 at b shards move 0000 3 --wait
	refuses standby at b get file
	echo moved >"$A/file"
	step
	standby_equals_source
}
test_a_mount_outlives_an_upgrade_and_a_crash() {
	mount_other b cache=fsync
	exec 7<"$OTHER/latest/file"
	at b mount --upgrade "$OTHER"
	cmp - "$A/file" <&7
	exec 7<&-
	same_trees "$A" "$OTHER/latest/"
	kill -KILL "$(server_of $other)"
	echo third >"$A/file"
	step
	same_trees "$A" "$OTHER/latest/"
	rm -f "$PAXFS_CRASH_FILE"
	at b umount "$OTHER"
	mount_other b "snapshot=$(latest_step b)"
	[ "$(stat -c %i "$OTHER/file")" = "$(stat -c %i "$A/file")" ]
}
test_backups_and_fsck_use_the_latest_step() {
	echo orphan >"$A/doomed"
	exec 7<"$A/doomed"
	rm "$A/doomed"
	at a volume create limited --quota 1M
	at a volume set limited --quota 0
	head -c 3M /dev/urandom >"$A/limited/data"
	at a volume set limited --quota 1M
	step
	df "$B/latest/limited"
	at b fsck
	at b backup "$T/standby.tar"
	tar -xOf "$T/standby.tar" --wildcards '*limited/data' | cmp - "$A/limited/data"
}
test_quotas_do_not_stop_a_step() {
	at a volume set limited --quota 0
	head -c 3M /dev/urandom >"$A/limited/more"
	at a volume set limited --quota 1M
	step
	cmp "$A/limited/more" "$B/latest/limited/more"
}
test_a_base_goes_only_by_force() {
	at a snapshot create diverged-once
	at a snapshot create newer
	at a snapshot rm --with-older newer
	at a snapshot rm diverged-once
	refuses 'mirror needs' at a snapshot rm "$(bases)"
	at a snapshot rm --force "$(bases)"
	has_no_base
	step
	standby_equals_source
}
is_overdue() { at a clients -o json | jq -e 'any(.[]; (.name | endswith("/other")) and .renewed >= 10)'; }
test_a_step_waits_for_a_silent_mount() {
	local lines=0 stepper
	mount_other a cache=fsync
	mkdir "$OTHER/busy"
	until [ "$(mount_figure "$OTHER" claims)" -gt 0 ]; do
		for _ in {1..20}; do echo $((++lines)) >>"$OTHER/busy/log"; done
	done
	echo $((++lines)) >>"$OTHER/busy/log"
	signal_now STOP $other
	step &
	stepper=$!
	until_true 30 is_overdue
	kill -0 $stepper
	signal_now CONT $other
	wait $stepper
	touch "$OTHER/busy/later"
	seq $lines | cmp - "$B/latest/busy/log"
}
test_a_full_source_drops_the_base() {
	[ -n "$(bases)" ]
	leave_free 40 "$T/a/data"
	until_true 30 has_no_base
	refuses "too little space" step
	leave_free 800 "$T/a/data"
	grep 'of a mirror must go' "$T"/a/data/n1.log
	until_true 30 step
	standby_equals_source
}
test_the_role_makes_backups_and_changes_no_file() {
	at a access close --yes
	at a access grant mirror nightly --make-key "$T/mirror.key"
	at a access ls | grep -E '^nightly +mirror +valid'
	as_mirror backup "$T/nightly.tar" 2>"$T/warnings"
	if grep -E 'warning|later' "$T/warnings"; then die 'the backup has warned'; fi
	tar -xOf "$T/nightly.tar" --wildcards '*file' | cmp - "$A/file"
	at a snapshot create theirs
	refuses 'role mirror' as_mirror put key value
	refuses 'role mirror' as_mirror get file
	refuses 'role mirror' as_mirror snapshot create manual
	refuses 'role mirror' as_mirror snapshot rm theirs
	refuses 'role mirror' as_mirror snapshot schedule --daily 1
	at a snapshot rm --force "$(bases)"
	step --from-key "$T/mirror.key"
	[ -n "$(bases)" ]
	at a access revoke nightly
	until_true 30 has_no_base
}
run_tests
