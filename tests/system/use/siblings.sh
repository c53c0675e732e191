#!/bin/bash
# `setup --nodes` and `join --nodes`, on booted machines: their nodes come, restart, die and leave together.
# shellcheck disable=SC2016 # the machines expand their commands
# shellcheck source=tests/system/lib/booted_lib.sh
. "$(dirname "$0")/../lib/booted_lib.sh"

shows() { { on n1 paxfs "$1" -o json || true; } | jq -en "input | $2"; } # shows COMMAND FILTER
token() { jq -r ".tokens.$1" "$T/setup"; }
has_files() { on n1 'paxfs get bash | cmp - /usr/bin/bash; date | paxfs put date'; }
copies_lie_apart() {
	on n1 'paxfs nodes -o json; paxfs groups -o json' | jq -es '(.[0].nodes | INDEX(.id)) as $nodes |
		all(.[1].groups[]; [$nodes[.members[] | tostring].machine] | unique | length == 3)'
}

test_start() {
	start_machines n1 n2 n3 n4
	refuses n1 'nodes' paxfs setup --nodes 17
	for _ in 1 2; do on n1 paxfs setup --data /data --nodes 2 -o json >"$T/setup"; done
	jq -e '[.nodes[] | .address, .data] == ["10.0.0.1:7400", "/data/1", "10.0.0.1:7401", "/data/2"]' "$T/setup"
	shows groups '.groups | length == 19'
	on n1 'paxfs put bash </usr/bin/bash'
}
test_one_token_admits_a_machine() {
	token node2 | on n2 paxfs join --nodes 2
	on n2 'test -s /var/lib/paxfs/7401/key; systemctl is-enabled paxfs-node@7401'
	token node3 | on n3 paxfs join --data /data --nodes 2
	token node3 | refuses n3 'give --nodes' paxfs join --data /data
	token node3 | refuses n3 'owner root' 'install -d -o paxfs /theirs; paxfs join --data /theirs --nodes 2'
	token node3 | refuses n3 'leave out --nodes' paxfs join --data /data/1 --nodes 2
	on n1 paxfs access ls -o json | jq -e '[.passes[] | select(.name | startswith("node@10.0.0."))] | length == 3'
	on n1 paxfs balance --wait
	shows nodes '.nodes | length == 6 and all(.leaders > 0)'
	copies_lie_apart
}
test_a_machine_restarts_as_one() {
	on n2 "systemctl stop 'paxfs-node@*'"
	has_files
	refuses n1 'all 2 nodes of the machine 10.0.0.2 are down' paxfs health
	on n1 paxfs upgrade --check --without 10.0.0.2
	refuses n1 'no node has the id or the machine' paxfs upgrade --check --without 10.0.0.9
	on n2 'systemctl start paxfs-node@7400 paxfs-node@7401'
	on n3 "until paxfs status >/dev/null; do sleep 0.2; done; systemctl restart 'paxfs-node@*'"
	until_true 60 on n1 paxfs status
}
test_three_machines_stay() {
	refuses n2 'give --all or --data' paxfs leave
	refuses n2 'add a machine first' paxfs leave --all
	refuses n1 'add a machine first' paxfs nodes drain 10.0.0.2
	shows nodes 'all(.nodes[]; .state == "active")'
}
test_a_large_machine_is_told() {
	on n1 paxfs access grant node n4 >"$T/token"
	on n4 'echo 0-15 >online; mount --bind online /sys/devices/system/cpu/online'
	on n4 paxfs join <"$T/token" 2>&1 | grep '16 cores, enough for 2 nodes'
	on n4 paxfs join --nodes 2 <"$T/token" >"$T/said" 2>&1
	fails grep cores "$T/said"
	shows groups '.groups | length == 25'
}
test_a_machine_is_drained_and_leaves_as_one() {
	on n1 paxfs nodes drain 10.0.0.2 -o json | jq -e '[.nodes[].state] == ["draining", "draining"]'
	on n1 paxfs nodes resume 10.0.0.2 | grep '2 nodes of 10.0.0.2 are active'
	refuses n1 'no node that is silent' paxfs nodes replace 10.0.0.2
	refuses n1 'no node that was drained' paxfs nodes forget 10.0.0.2
	on n3 paxfs leave --all --delete-data -o json | jq -e '[.nodes[].data] == ["/data/1", "/data/2"]'
	refuses n3 'has no node' paxfs leave --all
	shows nodes '[.nodes[].machine] | unique == ["10.0.0.1", "10.0.0.2", "10.0.0.4"]'
	copies_lie_apart
	has_files
}
test_a_dead_machine_is_replaced_as_one() {
	on n1 paxfs access grant node again | on n3 paxfs join --data /data --nodes 2
	cut_power n4
	on n1 paxfs nodes replace 10.0.0.4 --wait
	until_true 60 on n1 paxfs nodes forget 10.0.0.4
	copies_lie_apart
	has_files
}
test_a_new_disk_gets_new_nodes() {
	on n2 "systemctl stop 'paxfs-node@*'; rm -r /var/lib/paxfs/*"
	on n1 paxfs access grant node disk | on n2 paxfs join --nodes 2
	on n1 paxfs nodes replace 10.0.0.2 --wait | grep '^2 nodes'
	until_true 60 on n1 paxfs nodes forget 10.0.0.2
	shows nodes '.nodes | length == 6 and all(.up)'
	copies_lie_apart
	has_files
}

run_tests
