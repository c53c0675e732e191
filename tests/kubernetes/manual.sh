#!/bin/bash
# The examples of docs/connect/kubernetes.md, as typed.
# shellcheck source=tests/kubernetes/kube_lib.sh
. "$(dirname "$0")/kube_lib.sh"

size_in_app() { kubectl exec app -- df -Pk /data | awk 'END { print $2 }'; }

test_each_section_with_commands_has_a_test() {
	local heading
	awk 'sub(/^##+ /, "") { heading = $0 } /^    / { print heading }' docs/connect/kubernetes.md | uniq | while read -r heading; do
		grep -q "typed '$heading'" tests/kubernetes/*.sh || die "no test types \"$heading\""
	done
}

test_claim() {
	typed 'Claim a volume'
	prints hello paxfs get "$(path_of data)/greeting"
	soon prints $((2 << 20)) size_in_app
}

test_snapshot_and_static_volume() {
	typed 'Snapshots and existing directories'
	within app 'echo changed >greeting'
	pod restored node2 monday
	started restored
	prints hello within restored 'cat greeting'
	paxfs volume ls | grep /monday
}

test_only_the_provisioned_volume_goes_with_its_claim() {
	local path
	path=$(path_of data)
	delete_pods --all
	kubectl delete pvc data monday
	awaits delete "pv/${path##*/}"
	clear_all
	prints hello paxfs get /monday/greeting
}

test_podman() {
	cat >/etc/containers/containers.conf <<-END
		[containers]
		netns = "none"
		pids_limit = 0
		default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]
		[engine]
		cgroup_manager = "cgroupfs"
		events_logger = "none"
		runtime = "runc"
		[network]
		cni_plugin_dirs = ["/tools/debian/usr/lib/cni"]
	END
	on node1 podman load -i /busybox.tar
	PAGE=docs/connect/containers.md typed 'Volumes for Podman' nsenter --mount --pid --target "$(kubelet_of node1)"
	soon prints '' mounts_on node1
	on node1 podman volume rm web
	prints hello paxfs get /web/index.html
}
run_tests
