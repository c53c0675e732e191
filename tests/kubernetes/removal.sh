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
	typed 'Remove the driver'
	soon fails '' pgrep paxfs-
	prints '' mounts_on node1
	prints text paxfs get "$(path_of kept)/file"
}

test_the_store_is_clean() { soon paxfs fsck; }
run_tests
