#!/bin/bash
# On each node, a pod writes under a lock, and a pod on the other node waits for that lock. None may notice a restart.
# shellcheck disable=SC2016 # expanded in the pods
# shellcheck source=tests/kubernetes/kube_lib.sh
. "$(dirname "$0")/kube_lib.sh"

has_more_than() { [ "$(paxfs get "$2" | wc -l)" -gt "$1" ]; }
start_writer() { # start_writer CLAIM CLASS NODE RIVAL_NODE
	claim "$1" 1Gi "$2"
	pod "writer-$1" "$3" "$1" perl -e "$(<tests/kubernetes/writer.pl)"
	started "writer-$1"
	soon within "writer-$1" 'test -s log'
	pod "rival-$1" "$4" "$1" flock /data/log test -e /data/stop
	started "rival-$1"
	path_of "$1" >"$T/writer.$1"
}
finish_writer() {
	rm "$T/writer.$1"
	paxfs put "$(path_of "$1")/stop" now
	awaits 'jsonpath={.status.phase}=Succeeded' pod/{writer,rival}-"$1"
	paxfs get "$(path_of "$1")/log" | cmp - <(seq "$(kubectl logs "writer-$1")")
}
undisturbed() {
	local file log
	for file in "$T"/writer.*; do
		prints '' kubectl logs "writer-${file##*.}"
		log=$(<"$file")/log
		soon has_more_than $(($(paxfs get "$log" | wc -l) + 10)) "$log"
		prints 'Running Running' kubectl get pods {writer,rival}-"${file##*.}" -o 'jsonpath={..status.phase}'
	done
}
new_pod_works() { # new_pod_works NAME
	pod "$1" node1 plain test -s /data/log
	awaits 'jsonpath={.status.phase}=Succeeded' "pod/$1"
}
node_logs() { driver logs -l app=node --tail 50 | grep -- "$1"; }
is_replaced() { local now && now=$(container_of node1 "$1") && [ "${now:-$2}" != "$2" ]; }
crash() { # crash anchor|node...: on node1, at once
	local name
	local -A ids
	for name; do ids[$name]=$(container_of node1 "$name"); done
	for name; do signal_container node1 STOP "${ids[$name]}"; done
	for name; do signal_container node1 KILL "${ids[$name]}"; done
	for name; do soon is_replaced "$name" "${ids[$name]}"; done
	await_driver
}

test_start() {
	clear_all
	class cached cache=fsync
	start_writer plain paxfs node1 node2
	start_writer cached cached node2 node1
	undisturbed
}

figures_of() { # figures_of CLAIM: of its mount on node2
	on node2 getfattr -n paxfs.mount "$(mounts_on node2 | grep "$(basename "$(path_of "$1")")/mount" | cut -d' ' -f2)"
}
test_mount_options_apply() {
	figures_of cached | grep 'claims_taken [1-9]'
	figures_of plain | grep ' reads ' | grep -v 'claims_taken [1-9]'
}

test_update() {
	STEPS=2 typed 'Update'
	IMAGE=${IMAGE%:*}:2 typed 'Update without Helm'
	await_driver
	prints 7 grep -c ':2$' < <(driver get pods -o 'custom-columns=:.spec.containers[0].image')
	undisturbed
	new_pod_works after-update
}

test_an_update_waits_for_a_transaction() {
	local view
	view=$(within writer-plain 'paxfs txn begin')
	driver rollout restart daemonset/node
	soon node_logs transaction
	within writer-plain "echo kept >$view/file; paxfs txn commit $view"
	await_driver
	prints kept within rival-plain 'cat file'
	undisturbed
}

test_an_update_with_a_wrong_key() {
	give_revoked_key
	soon node_logs 'unknown or revoked'
	undisturbed
	new_pod_works beside-wrong-key
	give_key mount-key
	await_driver
	undisturbed
}

test_kubelet_restarts() {
	kill -KILL "$(kubelet_of node1)" "$(kubelet_of node2)"
	new_pod_works after-kubelet
	soon within rival-plain true
	await_driver
	undisturbed
}

test_each_server_of_the_store_dies() {
	local id
	for id in 1 2 3; do
		kill_server $id
		undisturbed
		start_server $id
		soon paxfs status
	done
}

# A deleted pod may need longer to return than the usual session of cache=fsync lasts.
test_change_to_a_longer_session() {
	finish_writer cached
	class lasting 'cache=fsync, session_timeout=60'
	start_writer lasting lasting node2 node1
}

test_node_is_deleted_without_a_successor() {
	driver get daemonset/node -o json >"$T/node.json"
	driver delete daemonset/node
	awaits delete -n paxfs pods -l app=node
	kubectl create -f "$T/node.json"
	await_driver
	undisturbed
}

test_anchor_crashes_and_node_is_deleted() {
	crash anchor
	driver delete pods -l app=node
	await_driver
	undisturbed
}

test_nothing_is_lost() {
	finish_writer plain
	finish_writer lasting
}

test_an_open_file_survives_a_crash_of_node() {
	pod survivor node1 plain sh -ec 'exec >/data/open; echo before; until [ -e /tmp/go ]; do sleep 1; done; echo after; sleep 1d'
	soon prints before within survivor 'cat open'
	crash node
	within survivor 'touch /tmp/go'
	soon prints $'before\nafter' paxfs get "$(path_of plain)/open"
}

test_new_pods_work_after_a_crash_of_both() {
	crash anchor node
	fails 'not connected' kubectl exec survivor -- touch /data/lost
	new_pod_works after-both
}

test_end() { clear_all; }
run_tests
