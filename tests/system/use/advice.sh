#!/bin/bash
# Messages name the true cause and a step that works. Each test causes a state, and types the steps that it reads.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
PATH=$(dirname "$PAXFS"):$PATH
cd "$T" || exit 1

listed_steps() { grep -E '^ +(mv|[^ ]*paxfs) ' "$T/said"; }
damage_log() { truncate -s 8K "$T/data/n$1"/log/*.wal; } # damage_log NODE: beyond healing

test_start() {
	store_up 3 1
	echo kept >"$MNT/f"
}
test_data_and_disk_use() {
	endpoints
	head -c 34M /dev/urandom >"$MNT/large"
	head -c 3M /dev/urandom | split -b 3000 -a 3 - "$MNT/small"
	px local down --data data # all is in the engine's files afterwards
	px local up --data data
	soon holds nodes 'all(.nodes[]; .bytes > 33 * 1048576)'
	holds nodes 'all(.nodes[]; .bytes < 41 * 1048576 and .disk_used_bytes > 37 * 1048576)'
}
test_frozen_node() {
	endpoints
	freeze "$(node_pid 2)"
	exits 3 'frozen or overloaded: resume it' px status -e "$(cut -d, -f2 <<<"$EP")"
	soon exits 1 'node 2 .* frozen or overloaded: resume it.*resume the frozen node 2' px health --all
	follow kill "s/PID/$(node_pid 2)/"
	soon px status
	freeze "$(node_pid 2)"
	exits 1 "process $(node_pid 2) is frozen" px local status --data data
	follow '[^`]*paxfs local up' | grep 'node 2 was frozen, and is resumed'
	px local status --data data
	soon px status
}
test_killed_mount() {
	endpoints
	dir="$T/it's here"
	mkdir "$dir"
	ln -s "$dir" link
	"$PAXFS" mount -f "$EP" "$dir" </dev/null >data/second.log 2>&1 3>&- &
	remember second $!
	until_true 20 test -e "$dir/f"
	freeze "$(pid_of second)"
	exits 1 'is busy' px mount "$EP" "$dir"
	kill -KILL "$(pid_of second)"
	wait "$(pid_of second)" || true
	dead="the process of the mount on $dir has ended"
	for path in "$dir" "$dir/" link; do exits 1 "$dead" px mount "$EP" "$path"; done
	for command in where watch locks slow; do exits 1 "$dead" px $command link/f; done
	exits 1 "$dead" px local up --data other --mount "$dir"
	follow fusermount3
	px mount "$EP" "$dir"
	[ "$(cat link/f)" = kept ]
	umount "$dir"
}
test_damaged_log_in_a_local_store() {
	endpoints
	kill_node 2
	damage_log 2
	exits 1 'add a node, or start node 2 if its data is intact' px nodes
	px local down --data data
	exits 1 'node 2: .* cut short.* replace it:' px local up --data data
	listed_steps >steps
	timeout 120 bash -e steps
	endpoints
	soon all_on 1,3,4
	[ "$(cat "$MNT/f")" = kept ]
	px local down --data data
	rm -r data
}
test_damaged_log_in_a_closed_store() {
	found 3 1
	px put f kept
	node_kill 3
	damage_log 3
	exits 1 'cut short.* replace it' px node --data data/n3 --listen "$(at 3)"
	follow touch
	serve 3
	soon all_on 1,2,4
}
test_steps_after_a_rescue() {
	node_kill 2
	node_kill 3
	exits 0 'make a token.*paxfs join' px rescue -e "$(at 1)" --dead 2,3,4 --yes
	listed_steps >steps
	grep fsck steps | timeout 120 bash -e
	for name in a b; do
		sed -n "/grant/ s/NAME/$name/gp" steps | timeout 120 bash -e
		sed -n "/--join/ { s/NAME/$name/; s,EMPTY_DIR,data/$name,; s/^/exec /p }" steps >"join.$name"
		bash "join.$name" </dev/null >"data/$name.log" 2>&1 3>&- &
		remember "$name" $!
	done
	endpoints
	soon holds groups 'all(.groups[]; .copies == 3)'
	[ "$(px get f)" = kept ]
}
end_all() {
	umount -l "$T/it's here" 2>/dev/null
	cd /
	fault_cleanup
}
CLEANUP=end_all
run_tests
