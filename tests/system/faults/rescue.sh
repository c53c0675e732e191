#!/bin/bash
# Two nodes of three die with changes that the third has missed, under a mount that lives through the rescue.
# Then a store with one copy of each group loses whole groups.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"

EP=$(at 3),$(at 2),$(at 1)
export PAXFS_ENDPOINTS=$EP

# A zombie without threads has let go of its port and directory, and init may take seconds to reap it.
gone() { [ ! -e "/proc/$1" ] || [ "$(cut -d' ' -f3,20 "/proc/$1/stat")" = "Z 1" ]; }
three_nodes() { # three_nodes REPLICAS
	for node in 1 2 3; do serve $node --id $node; done
	store_create --groups 2 --replicas "$1"
	mkdir -p "$MNT"
	px mount "$EP" "$MNT"
}
rescue() { px rescue "$@" </dev/null; }
overwrite() { # the same size and time: only the mount can know that cached pages are wrong
	printf %s "$2" | dd of="$1" conv=notrunc status=none
	touch -d @1000000000 "$1"
}
is_only_snapshot() { # the second one waits for a round of the keeper, which would adopt a reader's pin
	px snapshot create probe
	px snapshot rm probe
	px snapshot ls | tee "$T/snapshots" | grep "$1"
	! grep found- "$T/snapshots" || die "a reader's pin has become a snapshot"
}
repaired() {
	px fsck --repair || true
	px fsck
}

test_refusals() {
	three_nodes 3
	exits 2 'name the lost nodes' rescue
	exits 2 dead rescue --dead 2,,3
	exits 1 'nothing to rescue' rescue --dead none --dry-run
	exits 1 'know no node 9' rescue --dead 9
	exits 1 'node 3 is not dead' rescue --dead 3 --yes
	node_kill 3
	exits 1 'still has a majority' rescue --dead 3 --yes
	mkdir "$MNT/d" # node 1 must take part in these
	overwrite "$MNT/page" old
	head -c 300K /dev/urandom | tee "$T/random" >"$MNT/d/kept"
	px snapshot create before
	px txn begin --read-only -m "$MNT"
	serve 3
}
test_fewer_copies_by_mistake() {
	for command in 'groups members 0 2' 'balance --replicas 1'; do
		exits 1 'from 3 copies to 1.*nothing was changed' script -qec "$PAXFS $command" /dev/null <<<no
	done
	exits 0 'groups members 0 1,2,3. undoes' px groups members 0 1
	exits 1 '1 of 3 copies: unpin' px groups
	px groups members 0 1,2,3
}
test_loss() {
	node_kill 1
	overwrite "$MNT/page" bad
	[ "$(cat "$MNT/page")" = bad ]
	px put d/lost value
	stat -c %i "$MNT/d/lost" >"$T/lost.ino"
	node_kill 2
	node_kill 3
	exits 3 'no survivor answers' rescue --dead 2,3
	serve 1
	exits 1 'node 2 does not answer' rescue --dead 3 --yes
	exits 1 'changes after slot.*UTC.*add --yes' rescue --dead 2,3
	rescue --dead 2,3 --dry-run -o json |
		jq -en 'input | .needed and (.rescued | not) and all(.groups[]; .fate == "cut" and .members == [1])'
	[ ! -e "$T/data/n1/rescue" ]
}
test_killed_and_run_again() {
	"$PAXFS" rescue --dead 2,3 --yes -o json 2>"$T/plan" &
	job=$!
	until_true 30 test -e "$T/data/n1/rescue"
	kill -KILL $job || true
	grep 'cut .*changes after slot' "$T/plan"
	node_kill 1
	serve 1
	exits 0 'paxfs fsck --repair' rescue --dead 2,3 --yes
	rescue --dead 2,3 -o json | jq -en 'input | .rescued and (.needed | not)'
	for command in nodes groups; do exits 1 '1 of 3 copies: add 2 nodes' px $command; done
	exits 0 '1 of 3 copies' px status
}
test_the_mount_goes_on() {
	EP=$(at 1) second_mount
	[ "$(cat "$MNT2/page")" = old ]
	overwrite "$MNT2/page" new
	[ "$(cat "$MNT/page")" = new ]
	[ ! -e "$MNT/d/lost" ]
	[ "$(px get --at before page)" = old ]
	is_only_snapshot before
	cmp "$T/random" "$MNT2/d/kept"
	touch "$MNT/d/f"
	[ "$(stat -c %i "$MNT/d/f")" -gt $(($(cat "$T/lost.ino") + 1000000)) ]
	[ "$(stat -c %i "$MNT/d/f")" -lt $((1 << 31)) ]
	repaired
	umount "$MNT2"
}
test_the_dead_return() {
	node_kill 1
	serve 2
	serve 3
	exits 3 "before a rescue.*remove $PAXFS_CACHE_DIR/" px nodes
	exits 3 'before a rescue' px get -t 0.3 page
	serve 1
	until_true 30 test -e "$T/data/n2/fenced" -a -e "$T/data/n3/fenced"
	[ "$(px get page)" = new ]
	holds groups 'all(.groups[]; .members == [1])'
}
test_the_copies_come_back() {
	for node in 2 3; do
		node_kill $node
		rm -r "$T/data/n$node"
		invite $node
		serve $node --token-file "$T/token.$node"
	done
	# If the killed rescue got far enough, it has skipped 16 ids too.
	soon holds groups 'all(.groups[]; (.members | IN([1, 20, 21], [1, 36, 37])) and .move == "steady")'
	px nodes -e "$(at 1)"
	node_kill 1
	exits 0 'remembered in' px get -e "$(at 1)" page
	exits 1 'remembered in' px nodes -e "$(at 1)"
	stored_as "$T/random" "$MNT/d/kept"
	umount "$MNT"
}
test_groups_without_a_survivor() {
	node_kill 2
	node_kill 3
	rm -r "$T/data"
	three_nodes 1
	[ -z "$(ls "$PAXFS_CACHE_DIR")" ]
	mkdir "$MNT"/d{1..12}
	echo kept | tee "$MNT"/d{1..12}/f
	px snapshot create doomed
	dead=$(leader_of 0),$(leader_of 1) # meta, and the root directory
	for node in ${dead/,/ }; do node_kill "$node"; done
	exits 1 'ALL ITS DATA.*with --empty 0,1' rescue --dead "$dead" --empty 1 --yes
	exits 0 'root directory was lost' rescue --dead "$dead" --empty 0,1 --yes
	exits 1 'Stale file handle' timeout 30 mkdir "$MNT/new"
	umount "$MNT"
	repaired
	px mount "$EP" "$MNT"
	grep -r kept "$MNT/lost+found"
	soon holds snapshot '[.snapshots[] | .name[:6], .state] == ["found-", "broken"]'
	soon exits 1 'a rescue has broken 1 snapshot' px health --all
	px snapshot rm "$(px snapshot ls -o json | jq -r '.snapshots[].name')"
	px get "$(cd "$MNT" && grep -rl kept lost+found | head -n 1)" | grep kept
}
test_a_local_store_twice() {
	umount "$MNT"
	for node in 1 2 3; do node_kill $node || true; done
	rm -r "$T/data"
	store_up 3 1
	echo kept >"$MNT/f"
	for dead in '1 2' '3 20'; do
		for node in $dead; do kill_node "$node"; done
		rm -r "$T/data/n${dead% *}" # the other one returns
		rescue -e "$EP" --dead "${dead/ /,}" --yes
		[ "$dead" != '1 2' ] || exits 0 'is up: 1 node' px local up --data "$T/data"
		exits 0 'is up: 3 nodes' px local grow --data "$T/data"
		endpoints
	done
	PAXFS_ENDPOINTS=$EP all_on 21,38,39
	[ "$(cat "$MNT/f")" = kept ]
}
run_tests
