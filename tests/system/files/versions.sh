#!/bin/bash
# Nodes, mounts and commands of earlier releases beside those of this tree: the nodes are replaced one by one,
# and back again, under load on a mount of each version. Then the upgrade is finished and the store closed.
# Stores of a release grow. Runs the builds of `make releases`, unless OLD (level 1), LAST (level 2), LEVEL3,
# LEVEL4, LEVEL5 and LEVEL6 name binaries.
# shellcheck source=tests/system/lib/rolling_lib.sh
. "$(dirname "$0")/../lib/rolling_lib.sh"

OLDEST=$OLD

test_the_releases_are_built() { need_releases; }
replace() {
	restart "$@"
	all_agree
}
leased() { stat "$MNT2/d" && [ "$(mount_figure "$MNT2" from_memory)" -gt 0 ]; }

test_old_nodes() {
	PAXFS=$OLD store_up 3 4
	second_mount
	head -c 4M /dev/urandom >"$T/random"
	mkdir "$MNT/d"
	all_agree
	[ "$(mount_figure "$MNT2" from_memory)" -eq 0 ]
	users_start "$MNT" "$MNT2"
	holds nodes 'all(.nodes[]; .state == "active" and .level == 1 and .replicas == 5)'
	exits 1 'nodes run an older paxfs' px top
	px put key value
	[ "$(px get --max-stale 5s key)" = value ]
	exits 1 'cannot join.*older paxfs' px node --join "$EP" --data "$T/early"
}
sees_older_nodes() {
	[ "$(curl -s --noproxy '*' "$(jq -r '.[0].targets[0]' "$T/data/targets.json")/metrics" |
		grep -c '^paxfs_peer_info.*version="older"')" = 2 ]
}
test_one_new_node() {
	replace 1 "$PAXFS"
	soon sees_older_nodes
	endpoints
	for option in --check --finish; do exits 1 'node 2 runs an older paxfs' px upgrade $option; done
	exits 0 'no data from node 2 .it runs an older paxfs' px slow
	exits 0 'node 2: missing all but its status: it runs an older paxfs' px bundle "$T/bundle"
	holds health 'any(.findings[]; .trouble == "versions")'
}
test_two_new_nodes() { replace 2 "$PAXFS"; }
test_new_nodes() {
	replace 3 "$PAXFS"
	until_true 30 leased
	all_agree
}
test_nothing_finishes_by_itself() {
	endpoints
	px init --endpoints "$EP"
	exits 0 'level 1 is in force' px upgrade --check
	exits 1 'upgrade --finish' px nodes drain 1
	exits 1 'upgrade --finish' px access close --yes
	exits 1 'cannot join.*upgrade --finish' px node --join "$EP" --data "$T/early"
	kill_node 3
	exits 1 "knows node 3 at ${EP##*,} and would not find it" px node --listen "$(at 3)" --data "$T/data/n3"
	restart_nodes
}
test_back_to_old_nodes() {
	for node in 1 2 3; do replace $node "$OLD"; done
}
tcp_opens() { awk '/^Tcp:/ {n = $6} END {print n}' /proc/net/snmp; }
test_finish_without_a_dead_node() {
	endpoints
	for node in 1 2; do restart $node "$PAXFS"; done
	kill_node 3
	exits 1 'add --without 3' px upgrade --finish
	exits 0 "level $NEWEST_LEVEL is in force" px upgrade --finish --without 3 -t 60
	opened=$(tcp_opens)
	PAXFS=$OLD serve 3 --listen "${EP##*,}"
	until_true 30 grep -q 'node 3 .*missed the upgrade' "$T/data/n1.log"
	pass_seconds 1
	node_kill 3
	[ $(($(tcp_opens) - opened)) -lt 800 ] || die "the nodes call the old one without a pause"
	restart_nodes
	all_agree
	kill_node 3
	exits 1 'n3/node' timeout 20 "$OLD" node --listen "${EP##*,}" --data "$T/data/n3"
}
test_an_old_mount_follows_all_members() {
	endpoints
	for node in 4 5 6; do join $node; done
	px nodes replace 3 --wait -t 60
	retire 1
	retire 2
	all_on 4,5,6
	at 4 >"$T/data/endpoints"
	[ "/proc/$(mount_pid)/exe" -ef "$OLD" ]
	all_agree
}
empty_a_group() { # empty_a_group ID: into one that the old mounts do not know
	local shard new
	px balance --off
	new=$(px groups add -o json | jq -e '.groups[0].group')
	for shard in $(px shards -o json | jq -er ".shards[] | select(.group == $1).shard"); do
		px shards move "$shard" "$new" --wait
	done
}
test_old_mounts_follow_shards() {
	endpoints
	mkdir "$T/mnt4"
	"$LAST" mount "$EP" "$T/mnt4"
	empty_a_group "$(group_of "$MNT2/d")" &
	job=$!
	until gone $job; do see_each_other "$T/mnt4" "$MNT"; done
	wait $job
	see_each_other "$MNT" "$T/mnt4"
	umount "$T/mnt4"
	users_stop "$MNT"
}
test_both_find_it_clean() {
	"$PROG/rawwipe" "$(store_endpoints)"
	"$OLD" fsck --endpoints "$(store_endpoints)"
	"$PAXFS" fsck --endpoints "$(store_endpoints)"
	"$PROG/replicasame" "$(store_endpoints)" 60
}
test_closing_cuts_off_only_the_old_programs() {
	endpoints
	px nodes forget 3
	mkdir "$MNT2/later"
	users_start "$MNT2/later" "$MNT2/later"
	exits 0 'mnt: CUT OFF.*mnt2: goes on' px access close --yes
	mkdir "$MNT2/closed"
	if "$OLD" ls -t 1; then die "the old command got in"; fi
	grep -m 1 "refused .* it shows no key" "$T/data/n4.log"
	if timeout 20 mkdir "$MNT/old"; then die "the old mount got in"; fi
	node_kill 6
	exits 1 'n6/node' timeout 20 "$OLD" node --listen "$(at 6)" --data "$T/data/n6"
	serve 6
	PAXFS=$OLD serve 7 --id 1 --bootstrap 1
	px put -e "$(at 7)" -t 2 works 'beside a pin'
	node_kill 7
}
test_grant_and_revoke_under_load() {
	endpoints
	px access grant mount guest | PAXFS_KEY_DIR=$T/guest px access use
	mkdir "$T/mnt3"
	PAXFS_KEY_DIR=$T/guest px mount "$EP" "$T/mnt3"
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
	users_stop "$MNT2/later"
	"$PROG/rawwipe" "$EP"
	"$PROG/replicasame" "$EP" 60
	px fsck >"$T/fsck" || [ $? -eq 4 ] # the revoked mount and the old one may have left these:
	if sed '$d' "$T/fsck" | grep -v 'since its mount died\|locks of mounts that ended'; then false; fi
}

# ---- from level 2 to the newest ----

afresh() {
	unmount_quietly "$MNT2"
	px local down --force --data "$T/data" || true
	for node in 4 5 6; do [ ! -e "$T/pid.n$node" ] || node_kill $node; done
	rm -rf "$T/data" "$T/keys" "$T"/pid.n*
	mkdir -p "$T/data"
}
many_files() { # many_files NAME COUNT: as one transaction
	px txn --mount "$MNT2" -- sh -c "mkdir '$MNT2/$1' && cd '$MNT2/$1' && seq $2 | xargs touch"
}
as_nobody() { # a node runs his calls
	chmod 755 "$T"
	install "$PAXFS" "$T/paxfs"
	PAXFS_KEY_DIR=$T/none PAXFS_CACHE_DIR='' setpriv --reuid 65534 --regid 65534 --clear-groups "$T/paxfs" "$@"
}
has_files() { [ "$(find "$MNT/$1" -type f | wc -l)" = "$2" ]; }
shards_are_fixed() {
	local words
	holds shards '[.shards[].group] == [1, 2, 1, 2, 1, 2, 1, 2]'
	for words in 'shards split 0' 'shards merge 0 1000' 'shards move 0 2' 'groups add' 'groups drain 1'; do
		# shellcheck disable=SC2086 # several words
		exits 1 'needs a finished upgrade' px $words
	done
	holds fsck '.files > 0 and all(.found[]; .kind != "shard-map")'
}
unfinished='upgrade is unfinished.*large +transactions'
test_level_2_changes_in_a_mixed_store() {
	afresh
	PAXFS=$LAST store_up 3 2
	second_mount
	head -c 1M /dev/urandom >"$T/random"
	mkdir "$MNT/d"
	users_start "$MNT" "$MNT2"
	px put key live
	[ "$(as_nobody get key)" = live ]
	exits 1 'older paxfs' as_nobody get --at none key
	exits 1 'upgrade --finish' px snapshot create early
	exits 0 'no snapshots' px snapshot
	shards_are_fixed
	roll "$PAXFS" 1
	for option in --check --finish; do exits 1 'node 2 runs an older paxfs' px upgrade $option; done
	px balance --off
	join 4
	px groups lead 1 1
	px groups members 1 1,2,4
	px nodes drain 4 --wait
	px nodes forget 4
	node_kill 4
}
test_level_2_stays_until_it_is_asked() {
	endpoints
	roll "$PAXFS" 2 3
	px init --endpoints "$EP"
	exits 0 'level 2 is in force' "$LAST" upgrade --finish
	exits 0 "level 2 is in force.*goes +to +level +$NEWEST_LEVEL" px upgrade --check
	holds status ".upgrade | test(\"$unfinished\")"
	exits 0 "$unfinished" px local up --data "$T/data"
	exits 1 'upgrade --finish' many_files large 2000
	[ ! -e "$MNT/large" ]
	exits 1 'upgrade --finish' px snapshot create early
	exits 1 'upgrade --finish' px snapshot schedule --daily 1
	shards_are_fixed
	exits 1 'no published snapshot' as_nobody get --at early key
	many_files small 3
	has_files small 3
}
test_back_to_level_2_nodes() {
	endpoints
	roll "$LAST" 1 2 3
	all_agree
}
test_the_newest_level_cuts_off_a_node_that_was_dead() {
	endpoints
	roll "$PAXFS" 1 2
	kill_node 3
	exits 1 'add --without 3' px upgrade --finish
	exits 0 "level $NEWEST_LEVEL is in force" px upgrade --finish --without 3 -t 60
	"$LAST" local up --data "$T/data"
	[ "/proc/$(node_pid 3)/exe" -ef "$LAST" ]
	many_files large 2000
	has_files large 2000
	until_true 30 grep -q 'node 3 has missed the upgrade' "$T/data/n1.log"
	exits 1 'restart node 3 with a newer paxfs' px status
	exits 0 "level $NEWEST_LEVEL is in force.*node +3 +runs" px upgrade
	holds health 'any(.findings[]; .trouble == "versions" and .node == 3)'
	exits 1 "cannot join.*level $NEWEST_LEVEL" "$LAST" node --join "${EP%%,*}" --listen "$(at 5)" --data "$T/late"
	roll "$PAXFS" 3
	until_true 30 grep -q "marked for level $NEWEST_LEVEL" "$T/data/n3.log"
	kill_node 3
	exits 1 "needs a newer paxfs, of level $NEWEST_LEVEL" timeout 20 "$LAST" node --listen "${EP##*,}" --data "$T/data/n3"
	restart_nodes
}
test_level_2_programs_use_the_newest() {
	endpoints
	[ "/proc/$(mount_pid)/exe" -ef "$LAST" ]
	all_agree
	for command in status nodes groups access upgrade 'groups lead 1 2'; do
		# shellcheck disable=SC2086 # it has words
		until_true 30 "$LAST" $command
	done
	users_stop "$MNT"
	same_and_clean
	"$LAST" fsck
	"$LAST" access close --yes
	kill_node 2
	kill_node 3
	"$LAST" rescue --dead 2,3 --yes
	holds upgrade ".level == $NEWEST_LEVEL"
}

# ---- stores as the release of level 1 may leave them ----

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
	PAXFS=$OLD store_up 2 2
	cp -r "$SOURCES/packaging/init" "$MNT"
	exits 1 'still runs an older paxfs' px local grow --data "$T/data"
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
test_two_of_three_lost() {
	afresh
	PAXFS=$OLD store_up 3 2
	kill_node 3
	cp -r "$SOURCES/packaging/init" "$MNT"
	kill_node 2
	exits 1 'runs an older paxfs' px rescue --dead 2,3 --yes
	kill_node 1
	serve 1 --listen "${EP%%,*}"
	px rescue --dead 2,3 --yes
	PAXFS=$OLD serve 2 --id 2 --listen "$(cut -d, -f2 <<<"$EP")"
	until_true 30 test -e "$T/data/n2/fenced"
	node_kill 2
	exits 0 'level 2 is in force' px upgrade
	diff -r "$SOURCES/packaging/init" "$MNT/init"
	px fsck --repair || px fsck
	umount "$MNT"
	node_kill 1
}
test_killed_with_a_full_log() {
	afresh
	mkdir "$T/data/n1"
	mount -t tmpfs -o size=352m paxfs-test "$T/data/n1"
	PAXFS=$OLD store_up 1 2
	cp -r "$SOURCES/packaging/init" "$MNT"
	head -c 128M /dev/urandom >"$T/random"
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

# ---- beside the release of level 3, whose nodes tell nobody how much they can take ----

switch() { # switch NODE BINARY
	node_kill "$1" TERM
	PAXFS=$2 serve "$1"
	until_true 30 all_serving
}
both_versions_serve() { # the mount at $MNT is of the release, that at $MNT2 of this tree
	local program mount
	see_each_other "$MNT" "$MNT2"
	see_each_other "$MNT2" "$MNT"
	for program in "$LEVEL3" "$PAXFS"; do
		PAXFS=$program soon holds health '.status != "critical" and all(.findings[]; .trouble != "full")'
		for command in status nodes groups; do until_true 30 "$program" $command; done
	done
	for mount in "$MNT" "$MNT2"; do
		put "$mount" "d0/$SRANDOM" 4
		[ "$(free_mib "$mount")" -gt 64 ]
		[ "$(free_mib "$mount")" -lt 900 ]
	done
	nothing_lost
	has_all "$MNT2" "$T/acked"
}
test_level_3_in_every_mix() {
	px local down --force --data "$T/data" || true
	PAXFS=$LEVEL3 new_store 2 tmpfs:440 tmpfs:800 tmpfs:900
	another_mount rw
	head -c 1M /dev/urandom >"$T/random"
	mkdir "$MNT/d"
	users_start "$MNT" "$MNT2"
	both_versions_serve
	switch 1 "$PAXFS"
	for leader in 1 2; do
		lead_all $leader
		both_versions_serve
	done
	for node in 2 3; do switch $node "$PAXFS"; done
	both_versions_serve
	for node in 2 3; do switch $node "$LEVEL3"; done
	users_stop "$MNT"
}
test_a_new_leader_keeps_its_small_disk_from_overfilling() {
	endpoints
	lead_all 1
	fill "$MNT"
	not_overfilled
	until_true 10 looks_full "$MNT2"
	nothing_lost
	empty
	writes_again
}
refusals() { # refusals GROUP: the seconds at which node 1 had no space for its state
	awk "/group=$1: snapshot from node .: no space left/ {print \$1}" "$T/data/n1.log" | date -f - +%s
}
refused_twice() { # it writes more if node 1 has found space again
	counts_as_down 1 || { lead_all 2 && put_many "more$SRANDOM." 32; } || return
	[ "$(refusals 1 | wc -l)" -ge 2 ] || [ "$(refusals 2 | wc -l)" -ge 2 ]
}
test_an_old_leader_overfills_a_new_node_which_stays() {
	endpoints
	# Old nodes free space late.
	for node in 2 3; do mount -o remount,size=2G "$T/data/n$node"; done
	for round in $(seq 12); do
		lead_all 2
		if ! put_many "much$round." 32; then # on a busy machine, node 1 may win an election, and refuse
			no_space "$T/dd.out"
		fi
		if counts_as_down 1 2>/dev/null; then break; fi
	done
	soon counts_as_down 1
	put_many more 32
	until_true 120 refused_twice
	for group in 1 2; do
		refusals $group | awk '$1 - last < 5 {exit 1} {last = $1}' ||
			die "node 1 asks an old node for the state of group $group too often"
	done
	all_alive
	nothing_lost
	empty
	soon all_count
	"$PROG/replicasame" "$EP" 60
	all_alive
	switch 1 "$LEVEL3"
	same_and_clean
	"$LEVEL3" fsck
}

# ---- from level 3 to the newest ----

fsync_mount() { mkdir -p "$T/mnt3" && px mount -o cache=fsync "$EP" "$T/mnt3"; }
refuses_cache_fsync() {
	exits 1 'cache=fsync.*upgrade +--finish' fsync_mount
	if mountpoint -q "$T/mnt3"; then die "it is mounted all the same"; fi
}
test_level_3_rolls_forth_and_back() {
	clear_away
	afresh
	PAXFS=$LEVEL3 store_up 3 2
	second_mount
	head -c 1M /dev/urandom >"$T/random"
	mkdir "$MNT/d"
	users_start "$MNT" "$MNT2"
	refuses_cache_fsync
	roll "$PAXFS" 1
	exits 1 'node 2 runs an older paxfs' px upgrade --finish
	roll "$PAXFS" 2 3
	refuses_cache_fsync
	exits 0 'level 3 is in force' "$LEVEL3" upgrade --finish
	exits 0 "level 3 is in force.*goes +to +level +$NEWEST_LEVEL.*cache=fsync" px upgrade --check
	holds status '.upgrade | test("level 3 of .*enables cache=fsync")'
	px snapshot create early
	exits 1 'upgrade +--finish' px snapshot schedule --weekly 1
	px groups add
	roll "$LEVEL3" 1 2 3
	all_agree
}
test_the_newest_level_cuts_off_a_node_of_level_3() {
	endpoints
	roll "$PAXFS" 1 2
	kill_node 3
	exits 0 "level $NEWEST_LEVEL is in force" px upgrade --finish --without 3 -t 60
	"$LEVEL3" local up --data "$T/data"
	until_true 30 grep -q 'node 3 has missed the upgrade' "$T/data/n1.log"
	exits 1 'restart node 3 with a newer paxfs' px status
	exits 1 "cannot join.*level $NEWEST_LEVEL" "$LEVEL3" node --join "${EP%%,*}" --listen "$(at 5)" --data "$T/late3"
	kill_node 2
	exits 1 'node 3 runs an older paxfs' px rescue --dead 2 --yes
	exits 1 'not supported' "$LEVEL3" rescue --dead 2 --yes
	roll "$PAXFS" 3
	until_true 30 grep -q "marked for level $NEWEST_LEVEL" "$T/data/n3.log"
	kill_node 3
	exits 1 "needs a newer paxfs, of level $NEWEST_LEVEL" timeout 20 "$LEVEL3" node --listen "${EP##*,}" --data "$T/data/n3"
	restart_nodes
	users_stop "$MNT"
}
claim() { # claim DIR
	local taken i
	taken=$(mount_figure "$T/mnt3" claims_taken)
	for i in {1..20}; do echo "$i" >"$T/mnt3/$1/f"; done
	[ "$(mount_figure "$T/mnt3" claims_taken)" -gt "$taken" ]
}
test_releases_see_each_call_under_a_claim() {
	local release dir i
	endpoints
	fsync_mount
	mkdir -p "$T/mnt4"
	for release in "$OLD" "$LAST" "$LEVEL3" "$LEVEL4" "$LEVEL5" "$LEVEL6"; do
		"$release" mount "$EP" "$T/mnt4"
		for reader in mount command; do # a directory that was wanted is not claimed again so soon
			dir=claimed$SRANDOM
			mkdir "$T/mnt4/$dir"
			[ ! -e "$T/mnt4/$dir/f" ]
			claim $dir
			echo last >"$T/mnt3/$dir/f"
			if [ $reader = mount ]; then read -r i <"$T/mnt4/$dir/f"; else i=$("$release" get "$dir/f"); fi
			[ "$i" = last ]
		done
		see_each_other "$T/mnt3" "$T/mnt4"
		see_each_other "$T/mnt4" "$T/mnt3"
		umount "$T/mnt4"
	done
	umount "$T/mnt3"
}
in_both_roles() { # in_both_roles PROGRAM ARG...: each run begins in a claimed directory
	local first dir
	for first in 3 4; do
		dir=raced$SRANDOM
		mkdir -m 1777 "$T/mnt4/$dir"
		until_true 20 claim $dir
		timeout -k 1 90 "$PROG/$1" "${@:2}" "$T/mnt$first/$dir" "$T/mnt$((7 - first))/$dir" ||
			die "$* with mnt$first first: exit $?"
	done
}
test_page_cache_of_cache_fsync_beside_level_3() {
	local name
	endpoints
	chmod 755 "$T" # other users come by
	fsync_mount
	mkdir -p "$T/mnt4"
	"$LEVEL3" mount "$EP" "$T/mnt4"
	for name in end_moves forged hidden_by_setattr truncate_dirty write_back_extends_nothing both_pages \
		setid_from_afar; do
		in_both_roles coherence $name
	done
	for name in extend follow locked-write locked-msync sendfile-rdwr same-page; do
		in_both_roles pagerace --mix $name --seconds 1 --round-ms 500
	done
	in_both_roles pagerace --mix all --seconds 3 --round-ms 500
	umount "$T/mnt3" "$T/mnt4"
}
test_releases_tell_who_holds_a_claim() {
	local holder release
	endpoints
	"$PAXFS" mount -f -o cache=fsync,session_timeout=300 "$EP" "$T/mnt3" 3>&- &
	holder=$!
	remember holder $holder
	until_true 20 mountpoint "$T/mnt3"
	mkdir "$MNT/held"
	claim held
	echo last >"$T/mnt3/held/f"
	freeze $holder
	cat "$MNT/held/f" >"$T/read" &
	for release in "$LAST" "$LEVEL3"; do soon exits 0 'RUNNING[^:]*: claim of session' "$release" slow; done
	kill -CONT $holder
	wait $!
	grep -x last "$T/read"
	umount "$T/mnt3"
}
test_level_3_programs_use_the_newest() {
	endpoints
	[ "/proc/$(mount_pid)/exe" -ef "$LEVEL3" ]
	px snapshot schedule --weekly 1 --publish
	"$LEVEL3" snapshot schedule --daily 1
	soon holds snapshot '.schedule.weekly == 1 and any(.snapshots[]; .kind == "weekly" and .state == "ready")'
	ls "$MNT"/.paxfs/snapshots/weekly-*
	for command in status nodes groups shards access upgrade locks slow scrub 'snapshot create late' 'groups add'; do
		# shellcheck disable=SC2086 # it has words
		until_true 30 "$LEVEL3" $command
	done
	soon holds upgrade ".level == $NEWEST_LEVEL" # also in the new group
	PAXFS=$LEVEL3 soon holds health '.status != "critical"'
	all_agree
	same_and_clean
	"$LEVEL3" fsck
	kill_node 2
	kill_node 3
	"$LEVEL3" rescue --dead 2,3 --yes
	holds upgrade ".level == $NEWEST_LEVEL"
}

# ---- from level 4 to the newest ----

test_level_4_rolls_forth_and_back() {
	afresh
	PAXFS=$LEVEL4 MOUNT_OPTIONS=cache=fsync store_up 3 2
	MOUNT_OPTIONS=cache=fsync second_mount
	head -c 1M /dev/urandom >"$T/random"
	mkdir "$MNT/d"
	"$LEVEL4" volume create "$MNT/volume" --quota 10M
	users_start "$MNT" "$MNT2"
	roll "$PAXFS" 1
	exits 1 'node 2 runs an older paxfs' px upgrade --finish
	cp "$T/random" "$MNT2/volume/kept"
	cp "$T/random" "$MNT2/volume/deleted"
	rm "$MNT2/volume/deleted"
	all_agree
	px scrub --wait
	roll "$PAXFS" 2 3
	exits 0 'level 4 is in force' "$LEVEL4" upgrade --finish
	holds status '.upgrade | test("level 4 of .*full volumes.*upgrade --help")'
	exits 0 'Check your data first' px upgrade
	px groups add
	exits 1 'upgrade' px scrub --recount
	roll "$LEVEL4" 1 2 3
	all_agree
	"$LEVEL4" scrub --wait
}
test_the_newest_level_cuts_off_a_node_of_level_4() {
	endpoints
	roll "$PAXFS" 1 2
	kill_node 3
	exits 0 "level $NEWEST_LEVEL is in force" px upgrade --finish --without 3 -t 60
	"$LEVEL4" local up --data "$T/data"
	until_true 30 grep -q 'node 3 has missed the upgrade' "$T/data/n1.log"
	exits 1 'restart node 3 with a newer paxfs' px status
	roll "$PAXFS" 3
	until_true 30 grep -q "marked for level $NEWEST_LEVEL" "$T/data/n3.log"
	kill_node 3
	exits 1 "needs a newer paxfs, of level $NEWEST_LEVEL" timeout 20 "$LEVEL4" node --listen "${EP##*,}" --data "$T/data/n3"
	restart_nodes
	soon tallies_are_confirmed
	exits 0 '^12 of 12 copies counted; no tally has changed' px scrub --recount
	users_stop "$MNT"
	if grep -E 'in its tally|tallies .* differ|replica is damaged' "$T"/data/n?.log; then return 1; fi
}
log_is_cut_behind() { # log_is_cut_behind SLOT: writes some more to group 1
	px bench -c 16 -s 30000 -k 200 -d 2
	holds status "[.nodes[].groups[]? | select(.group == 1).log_start | tonumber] | min > $1 + 1"
}
test_the_newest_level_gives_a_restarted_node_a_patch() {
	local slot lines
	endpoints
	kill_node 3
	holds status .nodes
	slot=$(jq '[.nodes[].groups[]? | select(.group == 1).commit] | max' "$T/json")
	lines=$(wc -l <"$T/data/n3.log")
	until_true 300 log_is_cut_behind "$slot"
	restart_nodes
	soon all_serving
	tail -n "+$((lines + 1))" "$T/data/n3.log" >"$T/since"
	grep 'group=1: patch of slot .* installed' "$T/since"
	if grep 'snapshot of slot' "$T/since"; then return 1; fi
	soon tallies_are_confirmed
}
test_level_4_programs_use_the_newest() {
	endpoints
	[ "/proc/$(mount_pid)/exe" -ef "$LEVEL4" ]
	for command in status nodes groups shards access upgrade locks clients slow scrub 'volume ls' 'snapshot create late'; do
		# shellcheck disable=SC2086 # it has words
		until_true 30 "$LEVEL4" $command
	done
	PAXFS=$LEVEL4 holds nodes 'all(.nodes[]; .disk_writable_bytes > 0)'
	PAXFS=$LEVEL4 holds upgrade ".level == $NEWEST_LEVEL"
	PAXFS=$LEVEL4 soon holds health '.status != "critical"'
	cmp "$T/random" "$MNT/volume/kept"
	all_agree
	same_and_clean
	"$LEVEL4" fsck
}

# ---- from level 5 to the newest ----

test_level_5_rolls_forth_and_back() {
	afresh
	PAXFS=$LEVEL5 store_up 3 2
	MOUNT_OPTIONS=cache=fsync second_mount
	head -c 1M /dev/urandom >"$T/random"
	mkdir "$MNT/d"
	users_start "$MNT" "$MNT2"
	roll "$PAXFS" 1
	exits 1 'node 2 runs an older paxfs' px upgrade --finish
	for leader in 1 2; do
		lead_all $leader
		px scrub --wait
	done
	all_agree
	roll "$PAXFS" 2 3
	exits 0 'level 5 is in force' "$LEVEL5" upgrade --finish
	holds status '.upgrade | test("level 5 of .*forked histories")'
	exits 0 "Level +$NEWEST_LEVEL +enables" px upgrade
	if grep Check "$T/said"; then die "only stores below level 5 need that check"; fi
	px groups add
	px scrub --wait
	kill_node 1 # the release must also read what a crash has left
	"$LEVEL5" local up --data "$T/data"
	soon all_serving
	roll "$LEVEL5" 2 3
	all_agree
	"$LEVEL5" scrub --wait
	no_node_doubts_its_data
}
test_the_newest_level_cuts_off_a_node_of_level_5() { arrives_under_load "$LEVEL5"; }
test_level_5_programs_use_the_newest() {
	endpoints
	[ "/proc/$(server_of "$(mount_pid)")/exe" -ef "$LEVEL5" ]
	for command in status nodes groups shards access upgrade locks clients slow 'scrub --wait' 'snapshot create late'; do
		# shellcheck disable=SC2086 # it has words
		until_true 30 "$LEVEL5" $command
	done
	PAXFS=$LEVEL5 holds upgrade ".level == $NEWEST_LEVEL"
	PAXFS=$LEVEL5 soon holds health '.status != "critical"'
	all_agree
}
test_a_mount_of_level_5_is_taken_over_under_load() {
	endpoints
	takes_over "$PAXFS"
	users_stop "$MNT"
	same_and_clean
	"$LEVEL5" fsck
}
rescues_the_newest() { # rescues_the_newest RELEASE
	endpoints
	kill_node 2
	kill_node 3
	"$1" rescue --dead 2,3 --yes
	holds upgrade ".level == $NEWEST_LEVEL"
	no_node_doubts_its_data
}
test_a_command_of_level_5_rescues_the_newest() { rescues_the_newest "$LEVEL5"; }

# ---- from level 6 to the newest ----

test_level_6_rolls_forth_and_back() {
	afresh
	PAXFS=$LEVEL6 store_up 3 2
	MOUNT_OPTIONS=cache=fsync second_mount
	head -c 1M /dev/urandom >"$T/random"
	mkdir "$MNT/d"
	users_start "$MNT" "$MNT2"
	roll "$PAXFS" 1
	holds health 'any(.findings[]; .trouble == "versions")'
	exits 1 'node 2 runs an older paxfs' px upgrade --finish
	for leader in 1 2; do
		lead_all $leader
		all_agree
		px scrub --wait
	done
	roll "$PAXFS" 2 3
	exits 0 'level 6 is in force' "$LEVEL6" upgrade --finish
	holds status '.upgrade | test("level 6 of .*full standby")'
	px groups add
	px scrub --wait
	kill_node 1 # the release must also read what a crash has left
	"$LEVEL6" local up --data "$T/data"
	soon all_serving
	roll "$LEVEL6" 2 3
	all_agree
	"$LEVEL6" scrub --wait
	no_node_doubts_its_data
}
test_the_newest_level_cuts_off_a_node_of_level_6() { arrives_under_load "$LEVEL6"; }
test_level_6_programs_use_the_newest() {
	endpoints
	[ "/proc/$(server_of "$(mount_pid)")/exe" -ef "$LEVEL6" ]
	for command in status nodes groups shards access upgrade locks clients slow mirror 'scrub --wait' \
		'snapshot create late' "backup $T/level6.tar"; do
		# shellcheck disable=SC2086 # it has words
		until_true 30 "$LEVEL6" $command
	done
	px backup --verify "$T/level6.tar"
	PAXFS=$LEVEL6 no_node_doubts_its_data
	all_agree
}
test_a_mount_of_level_6_is_taken_over_and_back_under_load() {
	endpoints
	for program in "$PAXFS" "$LEVEL6" "$PAXFS"; do takes_over "$program"; done
	users_stop "$MNT"
	same_and_clean
	"$LEVEL6" fsck
}
test_a_command_of_level_6_rescues_the_newest() { rescues_the_newest "$LEVEL6"; }
run_tests
