#!/bin/bash
# Runs docs/connect/containers.md. Podman gets a network of its own, so that its firewall rules spare the cluster.
[ "${OWN_NETWORK:-}" ] || OWN_NETWORK=1 exec unshare --net --mount bash "$0"
# shellcheck source=tests/kubernetes/kube_lib.sh
. "$(dirname "$0")/kube_lib.sh"
PAGE=docs/connect/containers.md
HOME_DIR=/srv/paxfs
export CONTAINERS_CONF=$T/containers.conf PYTHONPATH=/tools/debian/usr/lib/python3/dist-packages PATH=$PATH:$T/bin
export DISABLE_HC_SYSTEMD=true

explain() { for name in store-{0,1,2} paxfs-mount; do podman logs --tail 8 "$name" || true; done; }
at_home() { typed "$1" env -C $HOME_DIR; }
addresses() { podman inspect store-{0,1,2} | jq -r '.[].NetworkSettings.Networks[].IPAddress'; }

prepare() {
	ip link set lo up
	mount --make-rshared /
	mkdir "$T/bin"
	for name in iptables ip6tables; do ln -s "$(type -P xtables-nft-multi)" "$T/bin/$name"; done
	XTABLES_LIBDIR=$(find /tools/debian/usr/lib /usr/lib -maxdepth 2 -name xtables -print -quit)
	export XTABLES_LIBDIR
	cat >"$CONTAINERS_CONF" <<-END
		[containers]
		pids_limit = 0
		default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
		log_driver = "k8s-file"
		[engine]
		cgroup_manager = "cgroupfs"
		events_logger = "none"
		runtime = "runc"
		lock_type = "file"
		helper_binaries_dir = ["/tools/debian/usr/lib/podman"]
		[network]
		network_backend = "netavark"
	END
}

test_start() {
	typed 'Start the servers'
	podman exec store-2 paxfs groups -o json | jq -e 'all(.groups[]; .members | length == 3)'
	fails 'the store is closed' podman exec -e PAXFS_KEY_FILE= store-2 paxfs get /greeting
}
test_mount() { at_home 'Mount the store'; }
test_all_addresses_change() {
	addresses >"$T/before"
	at_home 'Restart the servers'
	addresses >"$T/after"
	fails '' grep -Fxf "$T/before" "$T/after"
	prints again podman exec store-2 paxfs get -t 60 /greeting
	for n in 0 1 2; do soon podman healthcheck run store-$n; done
}
test_the_first_server_loses_its_disk() {
	at_home 'Replace a disk'
	podman stop store-1
	echo third >>$HOME_DIR/shared/files/greeting
	prints $'again\nthird' podman exec store-0 paxfs get -t 60 /greeting
}
test_removal() {
	at_home 'Delete the store'
	prints '' podman ps -aq
	prints '' podman volume ls -q
}
prepare
run_tests
