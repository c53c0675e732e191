#!/bin/bash
# Mounts with `-o cache=fsync` or with locks that fall silent: each keeps its session until it obstructs somebody.
# All of a test's mounts are silent together, so each obstruction must also spare the others.
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"

session_of() { cat "$T/session.$1"; }
lives() { holds clients "any(.[]; .id == $(session_of "$1"))"; }
is_over() { holds clients "all(.[]; .id != $(session_of "$1"))"; }
is_silent_for() { holds clients "any(.[]; .id == $(session_of "$1") and .renewed >= $2)"; }
expires() { until_true 30 is_over "$1"; }

end_mounts() {
	local dir
	for dir in "$T"/silent/*; do
		[ -e "$T/pid.${dir##*/}" ] || continue
		kill -KILL "$(pid_of "${dir##*/}")" || true
		rm "$T/pid.${dir##*/}"
		umount -l "$dir" || true
	done
	# shellcheck disable=SC2046 # one word for each job
	kill $(cat "$T/holders") 2>/dev/null || true
}
begin() { # begin DISK_MIB
	new_store 2 "tmpfs:$1"
	another_mount rw
	: >"$T/holders"
	trap end_mounts EXIT
}
mount_as() { # mount_as NAME [MORE_OPTIONS]: sets D to its directory /NAME
	mkdir -p "$T/silent/$1" "$MNT/$1"
	PAXFS_KEY_FILE=$(mount_key) "$PAXFS" mount -f -o "cache=fsync${2:+,$2}" "$EP" "$T/silent/$1" \
		</dev/null >"$T/data/$1.log" 2>&1 3>&- &
	remember "$1" $!
	disown
	until_true 20 grep -q " $T/silent/$1 fuse" /proc/mounts
	px clients -o json | jq -e ".[] | select(.name | endswith(\"/silent/$1\")) | .id" >"$T/session.$1"
	D=$T/silent/$1/$1
}
silence() { freeze "$(pid_of "$1")"; }
resume() { kill -CONT "$(pid_of "$1")"; }
append_lines() { # append_lines NAME
	local i
	for i in {1..20}; do echo "$i" >>"$D/log"; done
	printf '%s\n' {1..20} >>"$T/lines.$1"
}
silence_with_claim() { # silence_with_claim NAME: its file `log` has as many lines as $T/lines.NAME
	mount_as "$1"
	until [ "$(mount_figure "$T/silent/$1" claims)" -gt 0 ]; do append_lines "$1"; done
	append_lines "$1"
	silence "$1"
}
hold() { # hold FILE [lock]: a process keeps it open
	rm -f "$T/held"
	# shellcheck disable=SC2016 # for perl
	perl -e 'open F, ">>", $ARGV[1] or die $!; !$ARGV[2] or flock F, 2 or die $!; open G, ">", $ARGV[0]; sleep 600' \
		"$T/held" "$@" 3>&- &
	echo $! >>"$T/holders"
	until_true 20 test -e "$T/held"
}
has_no_claim() { [ "$(mount_figure "$T/silent/$1" claims)" = 0 ]; }
silence_without_claim() { until_true 20 has_no_claim "$1" && silence "$1"; }
has_lost_nothing() { # has_lost_nothing NAME
	resume "$1"
	sync "$T/silent/$1"
	touch "$T/silent/$1/$1/later"
	lives "$1"
	cmp "$T/lines.$1" "$MNT/$1/log"
}

test_calls_locks_and_evictions() {
	local name
	begin 1000
	for name in blocking trying asked_early; do
		mount_as $name
		hold "$D/lock" lock
		silence_without_claim $name
	done
	mount_as evicted
	mount_as explicit session_timeout=10
	mount_as stale
	silence evicted
	silence explicit
	until_true 20 is_silent_for asked_early 4
	exits 1 'failed to get lock' flock --verbose -n "$MNT2/asked_early/lock" true
	# A sweep of that mount must not meet the claims.
	freeze "$(pid_of mount2)"
	for name in by_mount by_command; do silence_with_claim $name; done
	for name in {1..50}; do echo ours >"$T/silent/stale/stale/f"; done
	sync "$T/silent/stale"
	silence stale
	until_true 40 is_silent_for stale 14
	expires explicit
	expires asked_early
	for name in blocking trying evicted by_mount by_command stale; do lives $name; done
	px get by_command/log || true # the file may have been in the queue
	expires by_command
	resume mount2
	timeout 30 ls "$MNT2/by_mount"
	expires by_mount
	timeout 30 flock -n "$MNT2/trying/lock" true
	lives blocking
	timeout 30 flock "$MNT2/blocking/lock" true
	px clients --evict "$(session_of evicted)"
	echo theirs | timeout 30 tee "$MNT2/stale/f"
	cat "$T/silent/stale/stale/f" >"$T/seen" &
	resume stale
	wait $!
	[ "$(cat "$T/seen")" = theirs ]
}

# The dead mount leaves a deleted file that only a sweep of the whole store finds.
# `paxfs locks` and `health` look on, too.
test_onlookers_spare_a_queue_but_moves_and_snapshots_do_not() {
	local shard group free
	begin 1000
	umount "$MNT2"
	mount_as dead
	free=$(free_mib "$MNT")
	put "$T/silent/dead" dead/f 96
	hold "$D/f"
	rm "$D/f"
	silence_without_claim dead
	mkdir "$MNT/moved"
	shard=$(px where -o json "$MNT/moved" | jq -er .shard_id)
	until mkdir "$MNT/snapped" && [ "$(group_of "$MNT/snapped")" != "$(group_of "$MNT/moved")" ]; do
		rmdir "$MNT/snapped"
	done
	group=$(px groups add -o json | jq -e '.groups[0].group')
	silence_with_claim moved
	silence_with_claim snapped
	silence_with_claim spared
	px clients --evict "$(session_of dead)"
	holds locks '[.[] | select(.kind == "claim" and .stuck) | .session] | unique | length == 3'
	px health || true
	until_true 60 is_silent_for spared 25 # a sweep begins within 20 s
	has_lost_nothing spared
	lives moved
	px shards move "$shard" "$group" --wait
	expires moved
	lives snapped
	px snapshot create now
	expires snapped
	px snapshot rm now
	until_true 90 offers $((free - 48))
}

test_needed_space() {
	local name
	begin 700
	for name in reader deleter allocated; do
		px volume create "$MNT/$name" --quota 16M
		put "$MNT" $name/f 12
		mount_as $name
		hold "$D/f"
	done
	mount_as bystander
	rm "$MNT/reader/f" "$T/silent/deleter/deleter/f" "$MNT/allocated/f"
	pass_seconds 3 # the holders hear of it
	for name in reader deleter allocated bystander; do silence_without_claim $name; done
	put "$MNT" d0/large 64
	remove large
	until_true 40 is_silent_for bystander 14
	for name in reader deleter; do
		lives $name
		put "$MNT2" $name/more 8 || true
		expires $name
	done
	lives allocated
	exits 1 'quota exceeded' fallocate -l 8M "$MNT/allocated/more"
	expires allocated
	lives bystander
	while offers 130; do put "$MNT2" "d1/fill$SRANDOM" 8; done
	expires bystander
	for name in reader deleter; do until_true 90 put "$MNT2" $name/again 4; done
}

# All wait out one minute together. The mount `unlocked` falls silent last, so its end shows that all are overdue.
test_default_mounts_keep_their_locks() {
	local name holders=(spared upgraded blocking trying deleter)
	need_release
	begin 1000
	mount_as unlocked cache=strict
	flock "$D/lock" true
	px volume create "$MNT/deleter" --quota 16M
	put "$MNT" deleter/f 12
	for name in "${holders[@]}"; do
		case $name in
		upgraded) PAXFS=$RELEASE mount_as "$name" cache=strict ;;
		trying) mount_as "$name" cache=close ;;
		*) mount_as "$name" cache=strict ;;
		esac
		if [ "$name" = deleter ]; then
			hold "$D/f"
			rm "$D/f"
		fi
		hold "$D/lock" lock
	done
	"$PAXFS" mount --upgrade "$T/silent/upgraded"
	mount_as explicit cache=strict,session_timeout=60
	hold "$D/lock" lock
	pass_seconds 15
	for name in "${holders[@]}" explicit; do silence "$name"; done
	pass_seconds 15 # a delegation and two renewals have passed since the unlock
	silence unlocked
	until_true 100 is_over unlocked
	is_over explicit
	px locks
	px health || true
	echo unguarded >"$MNT2/spared/lock"
	for name in "${holders[@]}"; do lives "$name"; done
	timeout 30 flock -n "$MNT2/trying/lock" true
	timeout 30 flock "$MNT/blocking/lock" true
	lives deleter
	put "$MNT2" deleter/more 8 || true
	expires deleter
	for name in spared upgraded; do
		resume "$name"
		touch "$T/silent/$name/$name/later"
		exits 1 'failed to get lock' flock --verbose -n "$MNT2/$name/lock" true
		lives "$name"
	done
}

run_tests
