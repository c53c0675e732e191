#!/bin/bash
# After a wrong value, the right one mends the chart's installation. It needs at most three nodes, and no driver.
# shellcheck source=tests/kubernetes/kube_lib.sh
. "$(dirname "$0")/kube_lib.sh"
use_chart

CHART=packaging/helm/paxfs
DEFAULT='annotations.storageclass\.kubernetes\.io/is-default-class'
upgrade() { helm upgrade --install paxfs $CHART --set "image=$IMAGE${1:+,$1}" "${@:2}"; } # all other values are the defaults
is_sound() {
	driver get statefulsets,daemonsets,deployments -o json | jq -e '.items | length == 5 and all(
		(.spec.replicas // 3) as $wanted | .metadata.generation == .status.observedGeneration and $wanted > 0 and
		(.status | [.replicas // .currentNumberScheduled, .readyReplicas // .numberReady,
			.updatedReplicas // .updatedNumberScheduled] | all(. == $wanted)))'
}
has_stuck() { shows "$2" driver get pods -l "app=$1"; } # has_stuck APP STATUS
versions() { kubectl get -n paxfs statefulsets,daemonsets,deployments,storageclasses -o 'jsonpath={..generation} {..uid}' && helm history paxfs; }
is_refused() { # is_refused PATTERN VALUES
	local before
	before=$(versions)
	fails "$1" upgrade "$2"
	prints "$before" versions
}
follow_the_refusal() { # follow_the_refusal VALUES
	fails 'upgrade again' upgrade "$1"
	# shellcheck disable=SC2016 # the message quotes its commands
	{ upgrade "$1" 2>&1 || true; } | grep -o '`kubectl [^`]*`' | tr -d '`' | bash -e
	upgrade "$1"
}
start_app() {
	claim data
	pod app node1 data
	started app
	within app 'echo first >file'
}
has_the_file() { prints first within app 'touch file && cat file'; }
remove_all() {
	delete_pods --all
	kubectl delete --timeout ${WAIT_S}s pvc --all
	kubectl delete --timeout ${WAIT_S}s pv -l '!disk'
	helm uninstall paxfs
	kubectl delete --timeout ${WAIT_S}s --ignore-not-found namespace paxfs other
	kubectl delete --timeout ${WAIT_S}s pv --all
}
add_disks() { for node in node{1..3}; do add_disk "$node"; done; }
add_network_disks() { # Kubernetes binds these at once, and each node can use them
	kubectl apply -f - <<<'{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: network}, provisioner: none}'
	for name in disk-{1..4}-$SRANDOM; do
		kubectl apply -f - <<-END
			apiVersion: v1
			kind: PersistentVolume
			metadata: {name: $name, labels: {disk: network}}
			spec:
			  storageClassName: network
			  hostPath: {path: /tmp/$name, type: DirectoryOrCreate}
			  accessModes: [ReadWriteOnce]
			  capacity: {storage: 10Gi}
		END
	done
}

test_start() {
	add_nodes 3
	STEPS=1 typed 'Install'
}

test_unknown_values() {
	local value
	for value in imag node.resource anchor.nodeSelector controller.replica store.resources.request \
		'store.tolerations[0].efect' 'imagePullSecrets[0].nam' classes.paxfs.reclaimpolicy classes.new.parameters.enforce; do
		fails "'${value##*.}' not allowed" helm template $CHART --set "image=i,$value=Retain"
	done
	fails reclaimPolicy helm template $CHART --set image=i,classes.paxfs.reclaimPolicy=retain
}

# ---- the first install ----

test_a_wrong_image() {
	add_disks
	upgrade "image=$IMAGE-typo"
	soon has_stuck anchor Image
	upgrade
	soon shows 'waiting until store-0 starts' driver logs store-2
	soon is_sound
	remove_all
}

test_a_wrong_namespace_store_and_disk() {
	add_disks
	upgrade namespace=other,store.outside=10.0.0.9
	upgrade store.storageClass=typo,store.size=11Gi
	soon driver get pvc data-store-{0,1,2}
	follow_the_refusal store.size=11Gi
	soon prints 'local local local' driver get pvc -o 'jsonpath={..storageClassName}'
	follow_the_refusal ''
	soon is_sound
	remove_all
}

test_more_servers_than_machines() {
	add_network_disks
	upgrade store.storageClass=network,store.servers=4
	soon prints 'empty empty empty' driver get pvc -o 'jsonpath={..annotations.paxfs\.csi/disk}'
	upgrade store.storageClass=network,store.servers=3
	soon is_sound
	upgrade store.storageClass=network,store.servers=4
	soon has_stuck store Pending
	upgrade store.storageClass=network
	soon is_sound
	remove_all
}

test_one_machine_without_shareMachines() {
	local values='store.storageClass=network,store.nodeSelector.kubernetes\.io/hostname=node1'
	add_network_disks
	upgrade "$values"
	soon has_stuck store Running
	upgrade "$values,store.shareMachines=true"
	soon is_sound
	remove_all
}

test_the_notes_name_the_label_for_pod_security() {
	add_disks
	upgrade '' -n paxfs --create-namespace >"$T/notes"
	soon shows 'violates PodSecurity' driver events
	grep 'kubectl label' "$T/notes" | bash -e
	soon is_sound
	HELM_NAMESPACE=paxfs remove_all
}

test_a_second_install_on_the_same_disks() {
	add_disks
	upgrade
	start_app
	delete_pods app
	typed Uninstall
	upgrade 'store.options={--memory=much},kubeletDir=/nowhere'
	for n in 0 1 2; do soon shows 'Error|Crash' driver get pod store-$n; done
	upgrade
	soon is_sound
	pod app node1 data
	started app
	has_the_file
}

# ---- a running store ----

# A row has a wrong value, and what shows it: a refusal, or a pod in that state. The others show nothing at once.
WRONG="image=$IMAGE-typo has_stuck store Image
imagePullSecrets[0].name=typo
namespace=other is_refused has.a.store.already
kubeletDir=/nowhere has_stuck node Creating
store.outside=10.0.0.9 is_refused has.the.disks
store.servers=4 has_stuck store Pending
store.storageClass=typo is_refused cascade=orphan
store.size=20Gi is_refused cascade=orphan
store.shareMachines=true
store.options={--memory=much} has_stuck store Error|Crash
store.nodeSelector.typo=a has_stuck store Pending
store.tolerations[0].key=typo
store.resources.requests.cpu=999 has_stuck store Pending
node.nodeSelector.typo=a is_refused end.all.mounts
node.resources.requests.cpu=999 has_stuck node Pending
anchor.resources.requests.cpu=999 restart_an_anchor
controller.replicas=0
controller.nodeSelector.typo=a has_stuck controller Pending
controller.resources.requests.cpu=999 has_stuck controller Pending
classes.paxfs.reclaimPolicy=Retain is_refused delete.storageclass
classes.paxfs.parameters.enforceAccessModes=false is_refused delete.storageclass
classes.paxfs.mountOptions={typo}"
restart_an_anchor() { has_stuck anchor Pending || { driver delete pods -l app=anchor --field-selector spec.nodeName=node3 && false; }; }

test_each_value_has_a_row() {
	local value
	awk -F: '/^ *[a-zA-Z]+:/ { depth = (match($0, /[^ ]/) - 1) / 2; path[depth] = path[depth - 1] substr($1, 2 * depth + 1) "."
		if ($2 != "") print path[depth] }' $CHART/values.yaml >"$T/values"
	[ "$(wc -l <"$T/values")" -ge 22 ]
	while read -r value; do grep "^${value%.}[.=[]" <<<"$WRONG" || die "no row has $value"; done <"$T/values"
}

test_each_wrong_value() {
	local row
	while read -r -u 4 -a row; do
		echo "${row[0]}"
		if [ "${row[1]:-}" = is_refused ]; then
			"${row[@]:1}" "${row[0]}"
			continue
		fi
		upgrade "${row[0]}"
		soon "${row[1]:-true}" "${row[@]:2}"
		has_the_file
		upgrade
		soon is_sound
	done 4<<<"$WRONG"
	has_the_file
	prints '[1,2,3]' jq -c '[.nodes[].id]' < <(paxfs nodes -o json)
}

test_the_steps_of_a_refusal_disturb_nothing() {
	local pods
	pods=$(driver get pods -o 'jsonpath={..metadata.uid}')
	upgrade store.size=10240Mi
	follow_the_refusal store.size=9Gi
	follow_the_refusal store.size=9Gi,classes.paxfs.reclaimPolicy=Retain
	soon is_sound
	prints 'Retain' kubectl get storageclass paxfs -o 'jsonpath={.reclaimPolicy}'
	prints "$pods" driver get pods -o 'jsonpath={..metadata.uid}'
	has_the_file
}

test_a_new_disk_is_not_of_a_later_default_class() {
	upgrade "classes.paxfs.$DEFAULT=true" --reset-then-reuse-values
	prints local driver get statefulset/store -o 'jsonpath={..storageClassName}'
	remove_all
}

# ---- an installation of 0.6.0 ----

keys() { driver get secrets admin-key mount-key -o json | jq -e '[.items[].data.key // error]'; }
enforces() { kubectl get storageclass "$1" -o 'jsonpath={.parameters.enforceAccessModes}'; }
CLASSES=classes.old.reclaimPolicy=Retain,classes.new.reclaimPolicy=Retain

test_released_classes_stay() {
	add_disks
	helm install paxfs build/released/$CHART --set image=$IMAGE,classes.old.reclaimPolicy=Retain
	start_app
	keys >/run/keys
	upgrade $CLASSES
	soon is_sound
	prints '' enforces old
	prints true enforces new
	prints "$(</run/keys)" keys
}

test_the_way_back_keeps_the_keys() {
	helm upgrade paxfs build/released/$CHART --set image=$IMAGE,classes.old.reclaimPolicy=Retain
	prints "$(</run/keys)" keys
	upgrade $CLASSES
	helm rollback paxfs 1
	prints "$(</run/keys)" keys
	upgrade $CLASSES
	soon is_sound
}

test_a_forced_upgrade_keeps_the_keys() {
	local before
	before=$(driver get secrets -o 'jsonpath={.items[*].metadata.resourceVersion}')
	upgrade $CLASSES --server-side=false --force-replace
	prints "$before" driver get secrets -o 'jsonpath={.items[*].metadata.resourceVersion}'
	soon is_sound
}

test_lost_secrets_come_back() {
	driver patch secret mount-key -p 'stringData: {key: damaged}'
	for n in 0 1 2; do soon shows 'paxfs: .*mount-key' driver logs store-$n; done
	driver delete secrets admin-key mount-key
	soon prints "$(</run/keys)" keys
	helm template $CHART --set "image=$IMAGE" -s templates/store.yaml | kubectl create --dry-run=client -o json -f - |
		jq 'select(.kind == "Secret")' | kubectl replace -f -
	soon prints "$(</run/keys)" keys
	has_the_file
}

test_a_server_gets_no_disk_in_its_own_store() {
	local machine
	machine=$(driver get pod store-0 -o 'jsonpath={.spec.nodeName}')
	add_disk "$machine"
	kubectl annotate storageclass local storageclass.kubernetes.io/is-default-class-
	kubectl annotate storageclass paxfs storageclass.kubernetes.io/is-default-class=true
	STEPS=2 typed 'Replace a disk'
	soon shows 'its own store' driver events --for pvc/data-store-0
	follow_the_refusal $CLASSES,store.storageClass=local
	soon is_sound
	paxfs groups -o json | jq -e 'all(.groups[]; .copies == 3)'
	has_the_file
}

test_end() {
	remove_all
	kubectl delete storageclass local network
}
run_tests
