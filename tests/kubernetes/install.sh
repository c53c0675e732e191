#!/bin/bash
# Makes a closed store and installs the manifest. The files up to removal.sh need both.
# shellcheck source=tests/kubernetes/kube_lib.sh
. "$(dirname "$0")/kube_lib.sh"

test_store() {
	local id
	for id in 1 2 3; do start_server $id; done
	paxfs create --endpoints $PAXFS_ENDPOINTS --groups 4 --timeout ${WAIT_S}s
}

test_driver() {
	STEPS=1 typed 'Install'
	typed 'Make the Secrets'
	typed 'Install without Helm'
	await_driver
	soon prints 'paxfs.csi paxfs.csi' kubectl get csinodes -o 'jsonpath={..drivers[*].name}'
}

test_the_manifest_is_generated() { packaging/kubernetes/manifest.sh | diff - packaging/kubernetes/paxfs.yaml; }

test_the_chart_has_this_version() { paxfs --version | grep -w "$(sed -n 's/^version: //p' packaging/helm/paxfs/Chart.yaml)"; }

test_the_image_has_no_settings_of_this_machine() {
	tar -xOf build/paxfs-csi.tar --wildcards '*.tar' | tar -t >"$T/files"
	grep -x ./usr/share/paxfs-csi/paxfs.yaml "$T/files"
	fails '' grep -E '^./(etc/(apt|hostname|resolv.conf)|var/lib/apt|tmp/.)' "$T/files"
}
run_tests
