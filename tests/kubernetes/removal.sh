#!/bin/bash
# The driver goes, and the files stay.
# shellcheck source=tests/kubernetes/kube_lib.sh
. "$(dirname "$0")/kube_lib.sh"

test_removal() {
	clear_all
	soon fails '' pgrep -x paxfs-server
	claim kept
	pod last node1 kept sh -c 'echo text >/data/file'
	awaits 'jsonpath={.status.phase}=Succeeded' pod/last
	delete_pods last
	typed 'Remove without Helm'
	soon fails '' pgrep paxfs-
	prints '' mounts_on node1
	prints text paxfs get "$(path_of kept)/file"
}

test_the_chart_takes_over_with_the_outside_store() {
	typed 'Make the Secrets'
	fails 'belongs to an earlier store' helm install paxfs packaging/helm/paxfs --set image=$IMAGE
	typed 'Install with Helm'
	prints '' driver get statefulsets,pvc -o name
	pod again node2 kept grep text /data/file
	awaits 'jsonpath={.status.phase}=Succeeded' pod/again
	clear_all
	helm uninstall paxfs
	kubectl delete --timeout ${WAIT_S}s namespace paxfs
}

test_the_store_is_clean() {
	local id
	soon paxfs fsck
	for id in 1 2 3; do kill_server $id; done
}
run_tests
