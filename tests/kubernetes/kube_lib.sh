# shellcheck shell=bash
# Sourced by the tests of this folder. They delete pods and volumes, so they refuse any other cluster.
[[ $HOSTNAME = control && -e /kubernetes-cluster.sh ]] || { echo "use tests/kubernetes/run.sh" >&2 && exit 1; }
cd /share/tree || exit
PAXFS=/sbin/paxfs
PROG=/sbin
# shellcheck source=tests/system/lib/lib.sh
. tests/system/lib/lib.sh
unset PAXFS_KEY_DIR # all files share one store, and root's key for it
export PAXFS_ENDPOINTS=10.0.0.1,10.0.0.2,10.0.0.3
IMAGE=registry.example:5000/paxfs-csi:1
WAIT_S=180
PAGE=docs/connect/kubernetes.md

soon() { # like until_true, but kubectl is too heavy to run more often
	local end=$((SECONDS + WAIT_S))
	until "$@" >/dev/null 2>&1; do
		[ $SECONDS -lt $end ] || { explain && "$@" && return; } || die "waited ${WAIT_S}s for: $*" || return
		pass_seconds 1
	done
}
explain() { kubectl events -A --types Warning | tail -n 6 && { driver logs --prefix --tail 4 -l app | sort -k 2 | tail -n 14 || true; }; }
awaits() { kubectl wait --timeout ${WAIT_S}s --for "$@" || ! explain; }
prints() { # prints TEXT COMMAND...
	local got
	got=$("${@:2}") || return
	[ "$got" = "$1" ] || die "${*:2}: \"$got\" instead of \"$1\""
}
shows() { "${@:2}" | grep -E -- "$1"; } # shows PATTERN COMMAND...
fails() { # fails PATTERN COMMAND...
	local got
	if got=$("${@:2}" 2>&1) || ! grep -q -- "$1" <<<"$got"; then die "${*:2}: \"$got\" instead of \"$1\""; fi
}

# typed HEADING [WRAPPER...]: runs the commands of that section of the manual, or only its STEPS, and checks their output.
typed() {
	perl tests/kubernetes/typed.pl script "$1" <"$PAGE" >"$T/typed"
	IMAGE=$IMAGE timeout $((4 * WAIT_S)) "${@:2}" bash -eo pipefail "$T/typed" || ! explain
}

# ---- the store ----

start_server() {
	paxfs node --id "$1" --listen "10.0.0.$1" --data "/var/store$1" </dev/null >>"/share/log/store$1" 2>&1 3>&- &
	echo $! >"/run/store$1.pid"
	disown
}
kill_server() { kill -KILL "$(<"/run/store$1.pid")" && soon gone "$(<"/run/store$1.pid")"; }
path_of() { kubectl get pvc "$1" -o 'jsonpath=/kubernetes/{.spec.volumeName}'; }

# The chart's store, through the manual's function.
use_chart() {
	eval "$(sed -n 's/^ *\$ \(paxfs() .*\)/\1/p' docs/connect/kubernetes.md)"
	export -f paxfs
}
add_disk() { # add_disk NODE: a local volume of the default class
	local name=$1-$SRANDOM
	mkdir "/nodes/$1/$name"
	kubectl apply -f - <<-END
		apiVersion: storage.k8s.io/v1
		kind: StorageClass
		metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
		provisioner: kubernetes.io/no-provisioner
		volumeBindingMode: WaitForFirstConsumer
		---
		apiVersion: v1
		kind: PersistentVolume
		metadata: {name: $name, labels: {disk: local}}
		spec:
		  storageClassName: local
		  local: {path: /var/$name}
		  accessModes: [ReadWriteOnce]
		  capacity: {storage: 10Gi}
		  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [$1]}]}]}}
	END
}

# ---- nodes and the driver ----

add_nodes() { # add_nodes NUMBER...
	local n
	for n; do [ -d "/nodes/node$n" ] || /kubernetes-cluster.sh add_node "$n" 3>&-; done
	for n; do soon kubectl wait --for condition=Ready "node/node$n"; done
}
kubelet_of() { pgrep -x kubelet | grep -Fxf "/sys/fs/cgroup/$1/cgroup.procs"; }
on() { nsenter --mount --pid --uts --target "$(kubelet_of "$1")" "${@:2}"; }
mounts_on() { on "$1" sed -n '/ fuse\.paxfs/p' /proc/mounts; }
driver() { kubectl -n paxfs "$@"; }
driver_is_steady() {
	driver get pods -l 'app notin (store,updater)' -o json |
		jq -e --argjson nodes "$(kubectl get nodes -o name | wc -l)" \
			'[.items[] | .status.containerStatuses[0].ready and .metadata.deletionTimestamp == null] | all and length == 2 * $nodes + 2'
}
await_driver() { { driver rollout status --timeout $((2 * WAIT_S))s daemonset/node || ! explain; } && soon driver_is_steady; }
container_of() { # container_of NODE anchor|node
	driver get pods -l "app=$2" --field-selector "spec.nodeName=$1" -o 'jsonpath={..containerStatuses[0].containerID}' | sed 's|.*/||'
}
signal_container() { on "$1" ctr -n k8s.io tasks kill --all --signal "$2" "$3"; } # signal_container NODE SIGNAL ID
give_key() { # give_key SECRET: to `node`
	driver patch daemonset/node -p "spec: {template: {spec: {volumes: [{name: key, secret: {secretName: $1}}]}}}"
}
give_revoked_key() {
	local name=revoked-$EPOCHSECONDS
	paxfs access grant mount "$name" --make-key "$T/$name"
	paxfs access revoke "$name"
	driver create secret generic "$name" --from-file "key=$T/$name"
	give_key "$name"
}
repack() { # adds the programs that were built last to the cluster's copy of the image
	tar -C "$T" -xf build/paxfs-csi.tar
	tar -C /sbin --transform 's|^|usr/bin/|' -cf "$T/programs" paxfs paxfs-csi paxfs-store
	/archive.sh $IMAGE [] "$T/$(jq -r '.[0].Layers[0]' "$T/manifest.json")" "$T/programs" >build/paxfs-csi.tar
}
reload() {
	local image=${IMAGE%:*}:$EPOCHSECONDS
	repack
	skopeo copy --quiet docker-archive:build/paxfs-csi.tar "docker://$image"
	sed "s|@IMAGE@|$image|" packaging/kubernetes/paxfs.yaml | kubectl apply -f -
	await_driver
	driver delete pods -l app=anchor
	await_driver
}

# ---- claims and pods ----

claim() { # claim NAME [SIZE [CLASS [MODE]]]
	kubectl apply -f - <<-END
		apiVersion: v1
		kind: PersistentVolumeClaim
		metadata: {name: $1}
		spec: {storageClassName: ${3:-paxfs}, accessModes: [${4:-ReadWriteMany}], resources: {requests: {storage: ${2:-1Gi}}}}
	END
}
class() { # class NAME MOUNT_OPTIONS
	kubectl apply -f - <<-END
		apiVersion: storage.k8s.io/v1
		kind: StorageClass
		metadata: {name: $1}
		provisioner: paxfs.csi
		mountOptions: [$2]
	END
}
static_claim() { # static_claim NAME PATH
	kubectl apply -f - <<-END
		apiVersion: v1
		kind: PersistentVolume
		metadata: {name: $1}
		spec: {csi: {driver: paxfs.csi, volumeHandle: "$2"}, storageClassName: $1, accessModes: [ReadWriteMany], capacity: {storage: 1Gi}}
	END
	awaits 'jsonpath={.status.phase}=Available' "pv/$1"
	claim "$1" 1Gi "$1"
}
# pod NAME NODE CLAIM [COMMAND...]: has the claim at /data. AS, SOURCE and MOUNT add fields.
pod() {
	local word
	[ $# -gt 3 ] || set -- "$@" sleep 1d
	kubectl create -f - <<-END
		apiVersion: v1
		kind: Pod
		metadata: {name: $1}
		spec:
		  nodeSelector: {kubernetes.io/hostname: $2}
		  restartPolicy: Never
		  terminationGracePeriodSeconds: 1
		  securityContext: {seccompProfile: {type: RuntimeDefault}, ${AS:-}}
		  volumes: [{name: data, persistentVolumeClaim: {claimName: $3, ${SOURCE:-}}}]
		  containers:
		    - name: main
		      image: $IMAGE
		      command: [$(for word in "${@:4}"; do printf '%s,' "$(printf %s "$word" | jq -Rs .)"; done)]
		      volumeMounts: [{name: data, mountPath: /data, ${MOUNT:-}}]
	END
}
started() { awaits condition=Ready "${@/#/pod/}"; }
within() { kubectl exec "$1" -- sh -ec "cd /data; $2"; }
phase_of() { kubectl get pod "$1" -o 'jsonpath={.status.phase}'; }
has_event() { kubectl events --for "pod/$1" | grep -- "$2"; }
is_kept_back() { soon has_event "$1" "$2" && prints Pending phase_of "$1"; } # is_kept_back POD REASON
delete_pods() { kubectl delete pods --timeout ${WAIT_S}s --now "$@" || ! explain; }
clear_all() { # also checks that no mount and no provisioned volume stays
	delete_pods --all
	kubectl delete --timeout ${WAIT_S}s pvc --all
	kubectl delete --timeout ${WAIT_S}s pv -l '!disk'
	kubectl delete --raw /api/v1/namespaces/default/events >/dev/null
	soon prints '' mounts_on node1
	soon prints '' mounts_on node2
	prints 0 jq '[.volumes[].path | select(startswith("/kubernetes/"))] | length' < <(paxfs volume ls -o json)
}
