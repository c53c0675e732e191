#!/bin/bash
# Measures 200 mounts on one node: run.sh install cost
# shellcheck source=tests/kubernetes/kube_lib.sh
. "$(dirname "$0")/kube_lib.sh"

COUNT=200
WAIT_S=600

driver_processes() { pgrep 'paxfs-(csi|server)'; }
sum_of() { sed "s|.*|/proc/&/$1|" | xargs cat 2>/dev/null | awk "$2"' END { print int(n) }'; } # sum_of FILE RULE <PIDS
# shellcheck disable=SC2016 # for awk
ticks() { sum_of stat '{ n += $14 + $15 + $16 + $17 }'; }
# shellcheck disable=SC2016
mib() { sum_of smaps_rollup '/^Pss:/ { n += $2 / 1024 }'; }
report() {
	local driver store
	driver=$(driver_processes | ticks)
	store=$(cat /run/store?.pid | ticks)
	pass_seconds 20
	driver=$((($(driver_processes | ticks) - driver) / 20))
	store=$((($(cat /run/store?.pid | ticks) - store) / 20))
	note "$1: the driver takes $(driver_processes | mib) MiB and $driver % of a core, the store $store %"
}

test_mounts() {
	clear_all
	report 'no mount'
	seq -f '"v%g"' $COUNT | jq '{apiVersion: "v1", kind: "PersistentVolumeClaim", metadata: {name: .},
		spec: {storageClassName: "paxfs", accessModes: ["ReadWriteMany"], resources: {requests: {storage: "1Gi"}}}}' |
		kubectl create -f -
	seq -f '"v%g"' $COUNT | jq -s '{apiVersion: "v1", kind: "Pod", metadata: {name: "many"},
		spec: {nodeSelector: {"kubernetes.io/hostname": "node1"}, volumes: map({name: ., persistentVolumeClaim: {claimName: .}}),
			containers: [{name: "main", image: "busybox:stable", volumeMounts: map({name: ., mountPath: "/data/\(.)"})}]}}' |
		kubectl create -f -
	started many
	within many "for dir in *; do echo \$dir >\$dir/file; done"
}

test_idle() { report "$COUNT idle mounts"; }

count_old() { pgrep -x paxfs-server | grep -cFxf "$T/old" || true; }
test_takeover() {
	local begin
	pgrep -x paxfs-server >"$T/old"
	driver rollout restart daemonset/node
	soon fails '' prints $COUNT count_old
	begin=$SECONDS
	soon prints 0 count_old
	note "a new pod takes them over in $((SECONDS - begin)) s"
	await_driver
	prints $COUNT within many 'cat */file | sort -u | wc -l'
}

test_end() { clear_all; }
run_tests
