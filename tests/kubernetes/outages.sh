#!/bin/bash
# A pod never gets a bare directory: it waits for its volume, and its events say why.
# shellcheck source=tests/kubernetes/kube_lib.sh
. "$(dirname "$0")/kube_lib.sh"

finds_the_file() { started "$1" && prints text within "$1" 'cat file'; }

test_start() {
	clear_all
	claim data
	awaits 'jsonpath={.metadata.annotations.paxfs\.csi/created}' "pv/$(soon is_bound && basename "$(path_of data)")"
	paxfs put "$(path_of data)/file" text
}
is_bound() { prints Bound kubectl get pvc data -o 'jsonpath={.status.phase}'; }

test_wrong_key() {
	give_revoked_key
	await_driver
	pod refused node1 data
	is_kept_back refused 'FailedMount.*unknown or revoked'
	give_key mount-key
	await_driver
	finds_the_file refused
}

test_missing_directory() {
	local path=/missing-$EPOCHSECONDS
	static_claim missing "$path"
	pod early node1 missing
	is_kept_back early "FailedMount.*$path"
	paxfs put "$path/file" text
	finds_the_file early
}

test_stopped_store() {
	local id
	pod staying node1 data
	pod leaving node1 data
	started staying leaving
	for id in 1 2 3; do kill_server $id; done
	pod beside node1 data
	pod elsewhere node2 data
	delete_pods leaving
	is_kept_back beside 'FailedMount.*no node answers'
	is_kept_back elsewhere 'FailedMount.*no node answers'
}

test_the_store_returns() {
	local id name
	for id in 1 2 3; do start_server $id; done
	for name in staying beside elsewhere; do finds_the_file $name; done
}

test_somebody_unmounts_the_staged_volume() {
	on node2 umount -il "$(mounts_on node2 | awk '/globalmount/ { print $2 }')"
	pod later node2 data
	finds_the_file later
	finds_the_file elsewhere
}

test_end() { clear_all; }
run_tests
