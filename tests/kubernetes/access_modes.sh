#!/bin/bash
# The classes of the chart and of the manifest enforce the access modes of their claims, unless they opt out.
# shellcheck source=tests/kubernetes/kube_lib.sh
. "$(dirname "$0")/kube_lib.sh"

# All nodes share the cluster's network namespace, so only the cgroup tells their sockets apart.
cut_rule() { # cut_rule --append|--delete: between node1 and the store
	XTABLES_LIBDIR=$(printf %s: {/tools/debian,}/usr/lib/*/xtables) \
		iptables-nft "$1" OUTPUT -p tcp --dport 7400 -m cgroup --path node1 -j DROP
}
seconds_to_start() {
	kubectl get pod "$1" -o json |
		jq '.status.conditions | map({(.type): (.lastTransitionTime | fromdate)}) | add | .Ready - .PodScheduled'
}
has_logged() { kubectl logs "$1" | grep "$2"; }

add_class() { # add_class NAME VALUE: the chart's class, under another name
	helm template packaging/helm/paxfs --show-only templates/classes.yaml \
		--set "image=$IMAGE,classes.paxfs.$2" | sed "s/name: paxfs\>/name: $1/" | kubectl apply -f -
}

test_start() {
	clear_all
	add_class enforcing 'mountOptions={idmap}'
	add_class lax parameters.enforceAccessModes=false
	claim once 1Gi enforcing ReadWriteOnce
}

test_other_claims_are_shared() {
	local name
	claim plain 1Gi lax ReadWriteOnce
	claim many 1Gi enforcing ReadWriteOnce,ReadWriteMany
	claim readers 1Gi enforcing ReadOnlyMany
	for name in {plain,many,readers}-node{1,2}; do pod "$name" "${name#*-}" "${name%-*}"; done
	started {plain,many,readers}-node{1,2}
	for name in {plain,many}-node{1,2}; do within "$name" 'touch file'; done
	for name in readers-node{1,2}; do fails Read-only within "$name" 'touch file'; done
	delete_pods --all
}

test_the_class_of_the_manifest_enforces() {
	claim default 1Gi paxfs ReadWriteOnce
	pod owner node1 default
	started owner
	pod rival node2 default
	is_kept_back rival 'in exclusive use by node1'
	delete_pods --all
}

test_one_machine_at_a_time() {
	pod first node2 once
	pod beside node2 once
	started first beside
	prints 'idmap exclusive' kubectl get pv "$(basename "$(path_of once)")" -o 'jsonpath={.spec.mountOptions[*]}'
	pod former node1 once sh -c 'while sleep 0.2; do echo former >>/data/log; done'
	is_kept_back former 'in exclusive use by node2'
	within beside 'touch file'
	delete_pods first beside
	started former
}

test_a_cut_heals() {
	local seconds
	soon within former 'test -s log'
	cut_rule --append
	trap 'cut_rule --delete' EXIT
	pod replacement node2 once
	started replacement
	within replacement 'echo replacement >log'
	trap - EXIT
	cut_rule --delete
	soon has_logged former Read-only
	prints replacement within replacement 'cat log'
	seconds=$(seconds_to_start replacement)
	note "the replacement started after $seconds s"
	[ "$seconds" -le 120 ]
}

test_only_a_new_pod_gets_the_claim_back() {
	delete_pods replacement
	pod returned node1 once
	started returned
	within returned 'touch file'
	fails Read-only within former 'touch file'
	prints replacement within returned 'cat log'
}

test_end() {
	clear_all
	kubectl delete storageclass enforcing lax
}
run_tests
