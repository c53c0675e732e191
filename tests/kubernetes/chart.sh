#!/bin/bash
# The chart with its own store, as the manual types it. From the claim to the uninstall, one pod writes under a lock,
# and a pod on another machine waits for that lock. It needs a cluster without the driver.
# shellcheck source=tests/kubernetes/kube_lib.sh
. "$(dirname "$0")/kube_lib.sh"
use_chart

CHART=packaging/helm/paxfs
servers() { driver get pods -l app=store -o "jsonpath={range .items[*]}{$1}{'\n'}{end}"; }
machine_of() { driver get pod "$1" -o 'jsonpath={.spec.nodeName}'; }
are_ready() { prints "$1" grep -c true < <(servers '.status.containerStatuses[0].ready'); }
identity() { paxfs nodes -o json | jq -er .cluster && driver get secrets -o 'jsonpath={..data}' | sha256sum; }
holders() { paxfs nodes -o json | jq -c '[.nodes[] | select(.replicas > 0).id]'; }
evict() { kubectl create --raw "/api/v1/namespaces/paxfs/pods/$1/eviction?dryRun=All" -f - <<<'{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "'"$1"'"}}'; }
lines() { within rival 'timeout 20 wc -l <log'; }
has_more_than() { [ "$(lines)" -gt "$1" ]; }
undisturbed() {
	local before
	soon lines
	before=$(lines)
	soon has_more_than $((before + 10))
	prints '' kubectl logs writer
	prints 'Running Running' kubectl get pods writer rival -o 'jsonpath={..status.phase}'
	soon prints "$(</run/identity)" identity
}

test_wrong_values() {
	fails 'set image' helm template $CHART
	fails 'at least 3' helm template $CHART --set image=i,store.servers=2
	fails 'their own store' helm template $CHART --set image=i,store.storageClass=paxfs
	fails 'outsde' helm template $CHART --set image=i,store.outsde=a
}

test_values_reach_the_pods() {
	helm template $CHART --set 'image=i,namespace=other,kubeletDir=/k,imagePullSecrets[0].name=pull' >"$T/all"
	fails '' grep -E '/var/lib/kubelet|namespace: paxfs|paxfs\.svc' "$T/all"
	prints 5 grep -c 'imagePullSecrets: .*"pull"' "$T/all"
}

test_install() {
	local node
	add_nodes 3
	for node in node{1..3}; do add_disk "$node"; done
	typed 'Install'
	identity >/run/identity
	prints 3 wc -l < <(servers .spec.nodeName | sort -u)
	paxfs nodes -o json | jq -e '[.nodes[].machine] | sort == ["node1", "node2", "node3"]'
	paxfs groups -o json | jq -e 'all(.groups[]; .copies == 3)'
	PAXFS_KEY_DIR=$T/none fails 'closed' command paxfs ls / -e "$(servers .status.podIP | paste -sd,)"
}

test_claim_and_snapshot() {
	typed 'Claim a volume'
	typed 'Snapshots and existing directories'
	delete_pods app
}

test_start_the_writer() {
	pod writer "$(machine_of store-0)" data perl -e "$(<tests/kubernetes/writer.pl)"
	soon within writer 'test -s log'
	pod rival "$(machine_of store-2)" data flock /data/log test -e /data/stop
	started rival
	undisturbed
}

test_all_servers_are_deleted_at_once() {
	local begin=$SECONDS
	servers .status.podIP >"$T/before"
	driver delete pods -l app=store
	soon are_ready 3
	fails '' grep -Fxf "$T/before" <(servers .status.podIP)
	undisturbed
	note "all is well after $((SECONDS - begin)) s"
}

test_update() {
	local watcher
	kubectl -n paxfs get statefulset/store --watch -o 'jsonpath={.status.availableReplicas}{"\n"}' >"$T/ready" 3>&- &
	watcher=$!
	typed 'Update'
	kill $watcher
	prints $'2\n3' sort -u "$T/ready"
	await_driver
	fails '' grep -v ':2$' <(driver get pods --no-headers -o 'custom-columns=:.spec.containers[0].image')
	undisturbed
}

test_a_machine_is_drained() {
	local machine
	machine=$(machine_of store-1)
	soon evict store-2
	STEPS=1 typed 'Drain a machine'
	undisturbed
	soon are_ready 2
	fails 'disruption budget' evict store-2
	MACHINE=$machine STEPS='2 3' typed 'Drain a machine'
	undisturbed
}

test_the_first_server_loses_its_disk() {
	add_disk "$(machine_of store-0)"
	typed 'Replace a disk'
	prints '[2,3,4]' holders
	undisturbed
}

test_growth_to_five() {
	servers .metadata.uid >"$T/before"
	add_nodes 4 5
	add_disk node4
	add_disk node5
	typed 'Add servers'
	prints '[2,3,4,5,6]' holders
	prints 3 grep -cFxf "$T/before" <(servers .metadata.uid)
	undisturbed
}

test_only_a_drained_server_leaves() {
	fails 'store-4 still has its disk' helm upgrade paxfs $CHART --reuse-values --set store.servers=4
	fails 'has the disks of a store' helm upgrade paxfs $CHART --reuse-values --set store.outside=10.0.0.1
	typed 'Remove a server'
	awaits delete -n paxfs pvc/data-store-4
	undisturbed
}

# As under Argo CD, no check of the chart runs.
test_a_server_with_data_comes_back() {
	driver scale statefulset/store --replicas 3
	soon prints 4 driver get statefulset/store -o 'jsonpath={.spec.replicas}'
	soon are_ready 4
	undisturbed
	helm upgrade paxfs $CHART --reuse-values --force-conflicts --set store.servers=5
	helm upgrade paxfs $CHART --reuse-values --set store.servers=4
}

test_nothing_is_lost() {
	paxfs put "$(path_of data)/stop" now
	awaits 'jsonpath={.status.phase}=Succeeded' pod/{writer,rival}
	seq "$(kubectl logs writer)" >/run/written
	paxfs get "$(path_of data)/log" | cmp - /run/written
	note "$(wc -l </run/written) lines"
}

test_a_second_install_finds_data_and_keys() {
	delete_pods --all
	typed 'Uninstall'
	soon prints '' driver get pods -o name
	fails 'has a store already' helm install paxfs $CHART --set image=$IMAGE,namespace=other
	STEPS='2 3' typed 'Install'
	soon are_ready 4
	prints "$(</run/identity)" identity
	pod reader node1 data
	started reader
	within reader 'cat log' | cmp - /run/written
	delete_pods reader
}

test_the_secrets_and_the_first_disk_are_lost() {
	add_disk "$(machine_of store-0)"
	driver scale statefulset/store --replicas 0
	awaits delete -n paxfs pods -l app=store
	driver delete secret/{admin,mount}-key pvc/data-store-0
	driver scale statefulset/store --replicas 4
	soon are_ready 4
	soon shows . driver get secret mount-key -o 'jsonpath={.data.key}'
	driver get secret mount-key -o 'jsonpath={.data.key}' | base64 -d | install -m 600 /dev/stdin "$T/key"
	PAXFS_KEY_FILE=$T/key command paxfs get -e "$(servers .status.podIP | paste -sd,)" "$(path_of data)/log" | cmp - /run/written
}

test_the_store_is_clean() { soon paxfs fsck; }

test_retained_disks_prevent_a_new_store() {
	clear_all
	helm uninstall paxfs
	driver delete --timeout ${WAIT_S}s pvc,secrets --all
	soon fails 'a disk of an earlier store' helm install paxfs $CHART --set image=$IMAGE --dry-run=server
	for node in node{1..3}; do add_disk "$node"; done
	helm template $CHART --set image=$IMAGE | kubectl apply -f -
	soon shows 'belongs to an earlier store' driver logs store-0
}
run_tests
