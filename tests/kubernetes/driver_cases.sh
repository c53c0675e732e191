#!/bin/bash
# The driver while the cluster and the store change around it. One pod keeps its volume throughout.
# shellcheck source=tests/kubernetes/kube_lib.sh
. "$(dirname "$0")/kube_lib.sh"

new_claim_works() { # new_claim_works NAME NODE
	claim "$1"
	pod "$1" "$2" "$1" touch /data/file
	awaits 'jsonpath={.status.phase}=Succeeded' "pod/$1"
	within stays "touch $1"
}
node_pod() { driver get pods -l app=node --field-selector "spec.nodeName=$1" -o name; }
apply_manifest() {
	sed "s|@IMAGE@|$(driver get daemonset/node -o 'jsonpath={.spec..image}')|" "$1" | kubectl apply -f -
	driver rollout status --timeout ${WAIT_S}s daemonset/node deployment/controller
}

test_start() {
	clear_all
	claim stays
	pod stays node1 stays
	started stays
}

test_the_released_manifest_runs_this_image() {
	apply_manifest build/released/packaging/kubernetes/paxfs.yaml
	new_claim_works released node1
}

test_this_manifest_replaces_the_released_one() {
	apply_manifest packaging/kubernetes/paxfs.yaml
	await_driver
	within stays 'touch replaced'
}

lists() { kubectl get --raw /metrics | grep '^apiserver_request_total.*resource="persistentvolumes".*verb="LIST"'; }
test_a_new_fs_group_and_no_lists() {
	local before
	before=$(lists)
	claim group 1Gi paxfs ReadWriteOnce
	AS='runAsUser: 1000, fsGroup: 1000' pod old node2 group install -D -m 600 /dev/null /data/dir/file
	awaits 'jsonpath={.status.phase}=Succeeded' pod/old
	AS='runAsUser: 1001, fsGroup: 1001' pod new node2 group touch /data/new /data/dir/{new,file}
	awaits 'jsonpath={.status.phase}=Succeeded' pod/new
	prints "$before" lists
}

test_both_controllers_delete_a_rebound_volume() {
	local path uid
	claim prime
	pod populator node2 prime sh -c 'cd /data && seq 2000 | xargs touch'
	awaits 'jsonpath={.status.phase}=Succeeded' pod/populator
	delete_pods populator
	path=$(path_of prime)
	uid=$(
		kubectl create -o 'jsonpath={.metadata.uid}' -f - <<-END
			apiVersion: v1
			kind: PersistentVolumeClaim
			metadata: {name: restored}
			spec:
			  storageClassName: paxfs
			  accessModes: [ReadWriteMany]
			  resources: {requests: {storage: 1Gi}}
			  dataSourceRef: {apiGroup: backup.example, kind: Backup, name: b}
		END
	)
	kubectl patch "pv/${path##*/}" -p "spec: {claimRef: {name: restored, uid: $uid}}"
	awaits 'jsonpath={.status.phase}=Bound' pvc/restored
	kubectl delete pvc prime
	paxfs get "$path/1"
	kubectl delete pvc restored
	awaits delete "pv/${path##*/}"
	fails 'no such' paxfs ls "$path"
	prints '' kubectl get events --field-selector reason=VolumeFailedDelete -o 'jsonpath={..message}'
}

update_waits() { driver get pods -l app=node -o 'jsonpath={..conditions[*].message}' | grep 'Insufficient cpu.*Never'; }
test_an_update_evicts_nobody() {
	local cores used
	cores=$(kubectl get node node1 -o 'jsonpath={.status.allocatable.cpu}')
	used=$(kubectl describe node node1 | awk '$1 == "cpu" { print $2 + 0 }')
	kubectl create -f - <<-END
		apiVersion: v1
		kind: Pod
		metadata: {name: big}
		spec:
		  nodeSelector: {kubernetes.io/hostname: node1}
		  containers: [{name: main, image: "busybox:stable", resources: {requests: {cpu: $((cores * 1000 - used - 50))m}}}]
	END
	started big
	driver rollout restart daemonset/node
	soon update_waits
	prints Running phase_of big
	within stays 'touch waiting'
	delete_pods big
	await_driver
}

was_refused() { on node1 sh -c 'grep "refused the driver" /var/log/pods/paxfs_node-*/node/*.log'; }
test_kubelet_restarts_without_the_api_server() {
	local api command refused=true
	api=$(pgrep -x kube-apiserver)
	mapfile -d '' command <"/proc/$api/cmdline"
	kill -KILL "$api" "$(kubelet_of node1)"
	soon was_refused || refused=false
	(cd /etc/kube && setsid -f "${command[@]}" </dev/null >>/share/log/apiserver 2>&1 3>&-)
	soon kubectl get --raw /readyz
	$refused
	new_claim_works registered node1
	await_driver
}

is_shared() { driver get configmap/addresses -o 'jsonpath={.data}' | grep -F "$1"; }
move_servers() { # move_servers PORT
	local id
	for id in 1 2 3; do
		kill_server $id
		paxfs node --id $id --listen "10.0.0.$id:$1" --data /var/store$id </dev/null >>/share/log/store$id 2>&1 3>&- &
		echo $! >/run/store$id.pid
		disown
		soon is_shared "10.0.0.$id:$1"
		soon paxfs status -e "10.0.0.$id:$1"
	done
}
test_all_servers_move() {
	move_servers 7500
	within stays 'touch moved'
	driver delete --wait=false "$(node_pod node1)"
	driver delete pods -l app=controller
	await_driver
	on node2 sh -c 'rm /var/lib/kubelet/plugins/paxfs.csi/*' # as on a new machine
	new_claim_works found node2
}

test_end() {
	! is_shared :7500 || move_servers 7400
	clear_all
}
run_tests
