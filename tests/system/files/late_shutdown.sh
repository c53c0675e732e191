#!/bin/bash
# systemd shuts a machine down while the pages of an ended program wait in a kernel before 6.16, and the store is silent.
# The machine has this one's /usr, so the guests of `make test-kernels` can boot it.
# shellcheck disable=SC2016 # the machine expands its commands
# shellcheck source=tests/system/lib/booted_lib.sh
. "$(dirname "$0")/../lib/booted_lib.sh"
ROOT=$T/root
NETWORK=()
export SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 # it looks for systemd before /usr is there

writes_late() { grep -q '^nr_writeback_temp' /proc/vmstat || { skip "munmap waits from Linux 6.16 on" && false; }; }
install_machine() {
	local usr=$T/usr etc=$ROOT/etc
	mkdir -p "$ROOT"/{usr,root,var,srv} "$etc/systemd/system"
	for dir in bin lib lib64 sbin; do ln -s usr/$dir "$ROOT/$dir"; done
	cp -L /etc/{os-release,passwd,group} "$etc/"
	ln -s /dev/null "$etc/systemd/system/getty.target"
	ln -s /dev/null "$etc/systemd/system/timers.target"
	install -Dt "$usr/bin" "$PAXFS" "$PROG/mapstore"
	install -Dt "$usr/lib/systemd/system-generators" "$TREE/packaging/init/paxfs-generator"
	install -Dm 644 -t "$usr/lib/systemd/system" "$TREE/packaging/init/paxfs-flush.service"
	mkdir "$usr/sbin"
	for name in mount.paxfs umount.fuse.paxfs; do ln -s ../bin/paxfs "$usr/sbin/$name"; done
	echo "$(store_endpoints) /srv paxfs _netdev,noauto,session_timeout=120${MOUNT_OPTIONS:+,$MOUNT_OPTIONS}" >"$etc/fstab"
	mkdir "$etc/systemd/system/srv.mount.d"
	printf '[Mount]\nTimeoutSec=10\n' >"$etc/systemd/system/srv.mount.d/short.conf"
	make_machine web
	touch "$T/net"
	mount --bind /proc/self/ns/net "$T/net"
	NSPAWN_OPTION=--overlay-ro=/usr:$usr:/usr
}
has_stopped() { on web 'grep -q "^State:.T" /proc/$(systemctl show -P MainPID writer)/status'; }
has_ended() { ! on web systemctl is-active writer; }

test_a_shutdown_waits_for_the_pages() {
	local bdi
	writes_late || return 0
	"$PROG/mapstore" once "$T/whole"
	"$PAXFS" local up --data "$T/data" --mount "$MNT" --nodes 1 --groups 2
	install_machine
	power_on web
	booted web
	on web 'systemctl start srv.mount; systemd-run -u writer mapstore stop /srv/f'
	bdi=/sys/class/bdi/$(on web findmnt -rno MAJ:MIN /srv)
	for ratio in max min; do echo 10 >"$bdi/${ratio}_ratio"; done # or the kernel throttles the program
	until_true 60 has_stopped
	kill -STOP "$(node_pid 1)"
	on web 'kill -CONT $(systemctl show -P MainPID writer)'
	until_true 60 has_ended
	(pass_seconds 35 && kill -CONT "$(node_pid 1)") & # after all of the mount unit's timeouts
	power_off web
	wait $!
	cmp "$T/whole" "$MNT/f"
}
run_tests
