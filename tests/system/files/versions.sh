#!/bin/bash
# The upgrade from the last release, under load on a mount of each version. Until the last step, the nodes can go
# back. Mounts and commands of the release outlive that step.
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"

unset DOOR

see_each_other() { # see_each_other WRITER READER
	local i
	for i in $(seq 6); do
		[ ! -e "$2/d/$i" ]
		mkdir_anywhere "$1/d/$i"
		[ -z "$(ls -A "$2/d/$i")" ]
		echo "$i" >"$1/d/f"
		[ "$(cat "$2/d/f")" = "$i" ]
		mv "$1/d/f" "$1/d/$i/"
		[ ! -e "$2/d/f" ]
		[ "$(ls "$2/d/$i")" = f ]
		chmod 600 "$1/d/$i/f"
		[ "$(stat -c %a "$2/d/$i/f")" = 600 ]
	done
	dd if="$T/random" of="$1/d/large" bs=1M seek=63 status=none
	cmp -i 0:63M "$T/random" "$2/d/large"
	rm -r "${1:?}"/d/*
	[ -z "$(ls "$2/d")" ]
}
all_agree() {
	see_each_other "$MNT" "$MNT2"
	see_each_other "$MNT2" "$MNT"
	until_true 30 "$RELEASE" status --endpoints "$(store_endpoints)"
	until_true 30 all_serving
}
roll() { # roll BINARY NODE...
	local node pid
	for node in "${@:2}"; do
		pid=$(node_pid "$node")
		kill "$pid"
		until_true 30 gone "$pid"
		"$1" local up --data "$T/data"
		[ "/proc/$(node_pid "$node")/exe" -ef "$1" ]
		until_true 30 all_serving
	done
}
no_node_doubts_its_data() {
	if grep -E 'AMNESIA|in its tally|tallies .* differ|replica is damaged' "$T"/data/n?.log; then return 1; fi
	soon holds health '.status != "critical"'
}
transactions_lack_the_level() {
	exits 1 'upgrade --finish' px txn -m "$MNT2" --read-only -- true
	px txn -m "$MNT2" --reserve -- sh -c "mkdir $MNT2/reserved && rmdir $MNT2/reserved"
	exits 1 'lacks the mode reserve' px txn -m "$MNT" --reserve -- true
}
level_is() { holds upgrade ".level == $1"; }
mount_runs() { [ "/proc/$(server_of "$(mount_pid)")/exe" -ef "$1" ]; }
begin_load() {
	MOUNT_OPTIONS=cache=fsync second_mount
	head -c 1M /dev/urandom >"$T/random"
	mkdir "$MNT/d"
	users_start "$MNT" "$MNT2"
}
afresh() {
	need_release
	unmount_quietly "$T/mnt3"
	unmount_quietly "$MNT2"
	clear_away
	rm -rf "$T/keys"
}

# ---- a store that the release has made ----

test_start() {
	need_release
	PAXFS=$RELEASE store_up 3 2
	"$RELEASE" volume create "$MNT/volume" --quota 10M
	begin_load
}
sees_released_nodes() {
	[ "$(curl -s --noproxy '*' "$(jq -r '.[0].targets[0]' "$T/data/targets.json")/metrics" |
		grep -c "^paxfs_peer_info.*version=\"$("$RELEASE" --version | cut -d' ' -f2)\"")" = 2 ]
}
test_a_mixed_store_serves() {
	local option leader
	endpoints
	roll "$PAXFS" 1
	for option in --check --finish; do exits 1 'node 2 runs an older paxfs' px upgrade $option; done
	holds health 'any(.findings[]; .trouble == "versions")'
	soon sees_released_nodes
	px slow
	px bundle "$T/bundle"
	cp "$T/random" "$MNT2/volume/kept"
	for leader in 1 2; do
		lead_all $leader
		all_agree
		px scrub --wait
	done
	if grep -E 'refused |malformed' "$T"/data/n?.log; then die "a node did not understand a program"; fi
}
test_a_mixed_store_changes_its_members() {
	endpoints
	px balance --off
	join 4
	px groups lead 1 1
	px groups members 1 1,2,4
	retire 4
	all_on 1,2,3
}
test_nothing_finishes_by_itself() {
	endpoints
	roll "$PAXFS" 2 3
	px init --endpoints "$EP"
	exits 0 'level 8 is in force' "$RELEASE" upgrade --finish
	exits 0 "level 8 is in force.*level +$NEWEST_LEVEL" px upgrade --check
	holds status ".upgrade | test(\"level 8 of $NEWEST_LEVEL\")"
	exits 0 'upgrade is unfinished' px local up --data "$T/data"
	px groups add
	transactions_lack_the_level
	soon level_is 8 # also in the new group
}
test_the_way_back() {
	endpoints
	kill_node 1 # the release must also read what a crash has left
	"$RELEASE" local up --data "$T/data"
	soon all_serving
	roll "$RELEASE" 2 3
	all_agree
	"$RELEASE" scrub --wait
	no_node_doubts_its_data
}
tcp_opens() { awk '/^Tcp:/ {n = $6} END {print n}' /proc/net/snmp; }
test_finish_cuts_off_a_node_that_was_dead() {
	local opened
	endpoints
	roll "$PAXFS" 1 2
	kill_node 3
	exits 1 'add --without 3' px upgrade --finish
	exits 0 "level $NEWEST_LEVEL is in force" px upgrade --finish --without 3 -t 60
	"$RELEASE" local up --data "$T/data"
	until_true 30 grep -q 'node 3 has missed the upgrade' "$T/data/n1.log"
	opened=$(tcp_opens)
	pass_seconds 1
	[ $(($(tcp_opens) - opened)) -lt 800 ] || die "the nodes call the old one without a pause"
	exits 1 'restart node 3 with a newer paxfs' px status
	exits 0 "level $NEWEST_LEVEL is in force.*node +3 +runs" px upgrade
	holds health 'any(.findings[]; .trouble == "versions" and .node == 3)'
	exits 1 "cannot join.*level $NEWEST_LEVEL" \
		timeout 60 "$RELEASE" node --join "${EP%%,*}" --listen "$(at 5)" --data "$T/late"
	roll "$PAXFS" 3
	until_true 30 grep -q "marked for level $NEWEST_LEVEL" "$T/data/n3.log"
	kill_node 3
	exits 1 "needs a newer paxfs, of level $NEWEST_LEVEL" \
		timeout 20 "$RELEASE" node --listen "${EP##*,}" --data "$T/data/n3"
	restart_nodes
	soon all_serving
	lead_all 3
	px scrub --wait
	exits 0 'no tally has changed' px scrub --recount
	no_node_doubts_its_data
}
test_released_commands_go_on() {
	local command
	endpoints
	holds status '.upgrade == null'
	for command in status nodes groups shards access upgrade locks clients slow mirror 'scrub --wait' 'volume ls' \
		'groups lead 1 2' 'snapshot create late' "backup $T/released.tar"; do
		# shellcheck disable=SC2086 # it has words
		until_true 30 "$RELEASE" $command
	done
	px backup --verify "$T/released.tar"
	PAXFS=$RELEASE level_is "$NEWEST_LEVEL"
	PAXFS=$RELEASE no_node_doubts_its_data
}
empty_a_group() { # empty_a_group ID: into one that the mounts do not know
	local shard new
	new=$("$RELEASE" groups add -o json | jq -e '.groups[0].group')
	for shard in $(px shards -o json | jq -er ".shards[] | select(.group == $1).shard"); do
		px shards move "$shard" "$new" --wait
	done
}
test_a_released_mount_follows_shards() {
	endpoints
	mount_runs "$RELEASE"
	empty_a_group "$(group_of "$MNT/d")" &
	until gone $!; do see_each_other "$MNT2" "$MNT"; done
	wait $!
	soon level_is "$NEWEST_LEVEL" # also in the new group
	cmp "$T/random" "$MNT/volume/kept"
	all_agree
}
test_a_released_mount_is_taken_over_and_back() {
	local program
	endpoints
	for program in "$PAXFS" "$RELEASE" "$PAXFS" "$RELEASE"; do
		exec 7>"$MNT/locked"
		flock 7
		PAXFS=$program px mount --upgrade "$MNT"
		mount_runs "$program"
		if flock -n "$MNT2/locked" true; then die "the lock is lost"; fi
		echo held >&7
		exec 7>&-
		all_agree
	done
}
test_close_grant_and_revoke_under_load() {
	endpoints
	"$RELEASE" access close --yes
	px access grant mount guest | PAXFS_KEY_DIR=$T/guest "$RELEASE" access use
	mkdir "$T/mnt3"
	PAXFS_KEY_DIR=$T/guest "$RELEASE" mount "$EP" "$T/mnt3"
	see_each_other "$T/mnt3" "$MNT2"
	see_each_other "$MNT2" "$T/mnt3"
	exec 7>"$T/mnt3/lock"
	flock 7
	if flock -n "$MNT2/lock" true; then die "two hold the lock"; fi
	px access revoke guest
	flock -w 20 "$MNT2/lock" true
	exits 1 'Permission denied' timeout 20 mkdir "$T/mnt3/revoked"
	exec 7>&-
	umount "$T/mnt3"
	load_goes_on 1 10
}
test_users_met_no_error() {
	local program
	endpoints
	users_stop "$MNT"
	"$PROG/rawwipe" "$EP"
	"$PROG/replicasame" "$EP" 60
	for program in "$PAXFS" "$RELEASE"; do
		"$program" fsck >"$T/fsck" || [ $? -eq 4 ] # the revoked mount may have left these:
		if sed '$d' "$T/fsck" | grep -v 'since its mount died\|locks of mounts that ended\| 0 foreign'; then false; fi
	done
}
claim() { # claim DIR
	local taken i
	taken=$(mount_figure "$MNT2" claims_taken)
	for i in {1..20}; do echo "$i" >"$MNT2/$1/f"; done
	[ "$(mount_figure "$MNT2" claims_taken)" -gt "$taken" ]
}
test_the_release_sees_each_call_under_a_claim() {
	local reader dir line
	endpoints
	mount_runs "$RELEASE"
	for reader in mount command; do # a directory that was wanted is not claimed again so soon
		dir=claimed$SRANDOM
		mkdir "$MNT/$dir"
		[ ! -e "$MNT/$dir/f" ]
		until_true 20 claim $dir
		echo last >"$MNT2/$dir/f"
		if [ $reader = mount ]; then read -r line <"$MNT/$dir/f"; else line=$("$RELEASE" get "$dir/f"); fi
		[ "$line" = last ]
	done
}
in_both_roles() { # in_both_roles PROGRAM ARG...: each run begins in a claimed directory
	local first dir mounts=("$MNT" "$MNT2")
	for first in 0 1; do
		dir=raced$SRANDOM
		mkdir -m 1777 "$MNT/$dir"
		until_true 20 claim $dir
		timeout -k 1 90 "$PROG/$1" "${@:2}" "${mounts[first]}/$dir" "${mounts[1 - first]}/$dir" ||
			die "$* with ${mounts[first]} first: exit $?"
	done
}
test_page_cache_of_cache_fsync_beside_the_release() {
	local name
	chmod 755 "$T" # other users come by
	for name in end_moves forged hidden_by_setattr truncate_dirty write_back_extends_nothing both_pages \
		setid_from_afar; do
		in_both_roles coherence $name
	done
	for name in extend follow locked-write locked-msync sendfile-rdwr same-page; do
		in_both_roles pagerace --mix $name --seconds 1 --round-ms 500
	done
	in_both_roles pagerace --mix all --seconds 3 --round-ms 500
}
test_only_this_command_rescues_the_newest_level() {
	endpoints
	kill_node 2
	kill_node 3
	exits 1 'not supported' "$RELEASE" rescue --dead 2,3 --yes
	px rescue --dead 2,3 --yes
	level_is "$NEWEST_LEVEL"
	no_node_doubts_its_data
}

# ---- a store that the release has kept at level 7, with version 2 of the file system ----

test_level_7_rolls_forth_and_back() {
	afresh
	PAXFS=$RELEASE version_2_up
	version_is 7 2
	begin_load
	roll "$PAXFS" 1
	all_agree
	roll "$PAXFS" 2 3
	soon version_is 8 2
	all_agree
	roll "$RELEASE" 1 2 3
	all_agree
	"$RELEASE" scrub --wait
	no_node_doubts_its_data
}
test_finish_is_killed_at_each_request() {
	local nth=0 status=137
	endpoints
	roll "$PAXFS" 1 2 3
	while [ $status = 137 ]; do
		status=0
		strace -o /dev/null -e trace=write,writev -e "inject=write,writev:signal=KILL:when=$((++nth))" \
			"$PAXFS" upgrade --finish -t 60 || status=$?
	done
	note "it was killed $((nth - 1)) times"
	[[ $status = 0 && $nth -gt 5 ]]
	version_is "$NEWEST_LEVEL" 3
	holds status '.upgrade == null'
	mount_runs "$RELEASE"
	all_agree
	users_stop "$MNT"
	same_and_clean
	"$RELEASE" fsck
}
log_is_cut_behind() { # log_is_cut_behind GROUP SLOT: writes some more
	px bench -c 16 -s 30000 -k 200 -d 2
	holds status "[.nodes[].groups[]? | select(.group == $1).log_start | tonumber] | min > $2 + 1"
}
test_a_restarted_node_gets_a_patch() {
	local slot lines
	endpoints
	soon tallies_are_confirmed
	kill_node 3
	holds status .nodes
	slot=$(jq '[.nodes[].groups[]? | select(.group == 2).commit] | max' "$T/json")
	lines=$(wc -l <"$T/data/n3.log")
	until_true 300 log_is_cut_behind 2 "$slot"
	restart_nodes
	soon all_serving
	tail -n "+$((lines + 1))" "$T/data/n3.log" >"$T/since"
	grep 'group=2: patch of slot .* installed' "$T/since"
	if grep 'snapshot of slot' "$T/since"; then return 1; fi
	soon tallies_are_confirmed
}

# ---- stores as the release may leave them ----

grows() { # with the files of init/ in it
	px local grow --data "$T/data"
	endpoints
	all_on 1,2,3
	diff -r "$SOURCES/packaging/init" "$MNT/init"
}
in_doubt() { # leaves a node frozen if the other waits for it with a prepared transaction
	local node
	for node in 1 2; do
		kill_node $node STOP
		px status -t 0.2 -o json | jq -en 'input | any(.nodes[].groups[]?; .prepared > 0)' && return
		kill_node $node CONT
	done
	false
}
test_killed_with_prepared_transactions() {
	afresh
	PAXFS=$RELEASE store_up 2 2
	cp -r "$SOURCES/packaging/init" "$MNT"
	load_start 1 1 0 4 60 1
	until_true 30 load_reached 1 50
	soon in_doubt
	kill_node 1
	kill_node 2
	restart_nodes
	exits 0 "level $NEWEST_LEVEL is in force" px upgrade --finish -t 60
	load_stop 1
	grows
	judge "killed in doubt:"
	same_and_clean
}
is_rescued() {
	version_is 8 3
	diff -r "$SOURCES/packaging/init" "$MNT/init"
	px fsck --repair || px fsck
}
test_this_command_rescues_a_released_node() {
	afresh
	PAXFS=$RELEASE store_up 3 2
	kill_node 3
	cp -r "$SOURCES/packaging/init" "$MNT"
	kill_node 2
	px rescue --dead 2,3 --yes
	serve 2 --id 2 --listen "$(cut -d, -f2 <<<"$EP")"
	until_true 30 test -e "$T/data/n2/fenced"
	node_kill 2
	is_rescued
}
test_a_rescue_with_survivors_of_both_versions() {
	local node
	afresh
	PAXFS=$RELEASE store_up 5 2
	px balance --replicas 5 --wait
	all_on 1,2,3,4,5
	roll "$PAXFS" 1
	cp -r "$SOURCES/packaging/init" "$MNT"
	px scrub --wait # all copies have caught up
	for node in 3 4 5; do kill_node $node; done
	px rescue --dead 3,4,5 --yes
	holds nodes '[.nodes[] | select(.up).id] == [1, 2]'
	is_rescued
}
test_killed_with_a_full_log() {
	local written
	afresh
	make_disk 1 tmpfs:352
	PAXFS=$RELEASE store_up 1 2
	cp -r "$SOURCES/packaging/init" "$MNT"
	head -c 256M /dev/urandom >"$T/random"
	exits 1 'No space left' dd if="$T/random" of="$MNT/full" bs=1M oflag=sync
	written=$(awk '/ copied/ {print $1}' "$T/said")
	[ "$written" -gt 0 ]
	kill_node 1
	restart_nodes
	mount -o remount,size=1g "$T/data/n1"
	grows
	cmp -n "$written" "$T/random" "$MNT/full"
	same_and_clean
}
run_tests
