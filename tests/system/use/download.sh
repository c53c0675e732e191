#!/bin/bash
# The archive of `make dist` on booted machines that have neither the package nor its libraries, nor fusermount3.
# shellcheck disable=SC2016 # the machines expand their commands
# shellcheck source=tests/system/lib/booted_lib.sh
. "$(dirname "$0")/../lib/booted_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"
# shellcheck source=tests/system/lib/dist_lib.sh
. "$(dirname "$0")/../lib/dist_lib.sh"
MACHINES=(n1 n2 n3 web)

at_prompt() { on "$@"; }
runs() { # runs MACHINE UNIT PROGRAM
	[ "$(on "$1" "readlink /proc/\$(systemctl show -P MainPID $2)/exe")" = "$3" ]
}
grows() { [ "$(on web stat -c %s /srv/lines)" -gt "$1" ]; }
writer_goes_on() { until_true 60 grows "$(on web stat -c %s /srv/lines)" && on web systemctl is-active writer; }
reboot_machine() { power_off "$1" && power_on "$1" && booted "$1"; }

test_start() {
	make_dist "$T/dist"
	# Modules for the test of names. Their packages would change the root that other tests share.
	(cd "$T" && apt-get download libnss-myhostname libnss-systemd)
	for deb in "$T"/libnss-*.deb; do dpkg-deb -x "$deb" "$T/nss"; done
	start_machines "${MACHINES[@]}"
	for m in "${MACHINES[@]}"; do
		on "$m" '[ $HOSTNAME = n3 ] || apt-get purge -y --autoremove paxfs; dpkg --purge paxfs; userdel paxfs'
		printf '10.0.0.%d n%d\n' 1 1 2 2 3 3 >>"$T/$m/fs/etc/hosts"
		cp "$T"/dist/*.tar.gz "$T/$m/fs/root/"
		type_page start/installing 'Install the archive' '' "s/^n1#/$m#/"
	done
	fails on web 'command -v fusermount3 || ldconfig -p | grep -E "rocksdb|libfuse"'
}
test_setup_join_and_mount() {
	type_page deploy/three-servers 'Set up a store' '' 's/paxfs setup/& --listen n1/'
	runs n1 paxfs-node@7400 /usr/local/bin/paxfs
	on web 'cp /usr/bin/bash /srv/'
}
test_the_helpers_of_mount() {
	on web 'mount -t paxfs n2 /mnt; cmp /usr/bin/bash /mnt/bash; mount -o remount /mnt; umount /mnt; [ ! -e /mnt/bash ]'
}
test_a_reboot() {
	reboot_machine n2
	reboot_machine web
	until_true 60 on n1 paxfs status
	on web 'systemctl start srv.mount; grep paxfs-generator /run/systemd/generator.late/srv.mount; cmp /usr/bin/bash /srv/bash'
}
test_names_from_modules() {
	local grant='paxfs access grant user ann --uid ann --groups crew --make-key ann.key'
	mkdir -p "$T/n1/fs/etc/userdb"
	echo '{"userName": "ann", "uid": 61234, "gid": 62345}' >"$T/n1/fs/etc/userdb/ann.user"
	echo '{"groupName": "crew", "gid": 63456}' >"$T/n1/fs/etc/userdb/crew.group"
	on n1 'printf "%s: files\n" passwd group hosts >/etc/nsswitch.conf; hostname unlisted'
	refuses n1 'of this machine' "$grant"
	refuses n1 unlisted paxfs status -t 2 -e unlisted
	find "$T/nss" -name "libnss_*.so.2" -exec cp -t "$T/n1/fs/usr/lib" {} +
	on n1 'sed -i "/^hosts/s/$/ myhostname/; /^hosts/!s/$/ systemd/" /etc/nsswitch.conf'
	on n1 "$grant; paxfs status -e unlisted; hostname n1; paxfs access list -o json" >"$T/said"
	for id in 61234 62345 63456; do grep -w $id "$T/said"; done
}
test_an_upgrade_under_a_writer() {
	on web 'touch /srv/lines; systemd-run --unit writer sh -ec "while :; do echo line; sleep 0.01; done >>/srv/lines"'
	for m in n1 n2 n3; do
		on $m 'paxfs-*/install.sh'
		fails runs $m paxfs-node@7400 /usr/local/bin/paxfs
		on $m systemctl restart paxfs-node@7400
		runs $m paxfs-node@7400 /usr/local/bin/paxfs
		until_true 60 on $m paxfs status
		writer_goes_on
	done
	on web 'paxfs-*/install.sh; readlink /proc/$(pgrep -x paxfs-server)/exe | grep deleted; systemctl reload paxfs-mount@srv'
	until_true 20 on web '[ "$(readlink /proc/$(pgrep -x paxfs-server)/exe)" = /usr/local/bin/paxfs ]'
	writer_goes_on
}
test_a_server_changes_to_the_package() {
	on n3 /usr/local/share/paxfs/uninstall.sh
	fails on n3 pgrep paxfs
	on n3 'dpkg -i /var/cache/paxfs.deb; systemctl start paxfs-node@7400'
	refuses n3 'remove the package' 'paxfs-*/install.sh'
	reboot_machine n3
	until_true 60 runs n3 paxfs-node@7400 /usr/bin/paxfs
	until_true 60 on n1 paxfs status
	writer_goes_on
}
test_uninstall_stops_the_mount() {
	on web 'systemctl stop writer; /usr/local/share/paxfs/uninstall.sh'
	fails on web 'findmnt /srv || pgrep paxfs || ls /sbin/*paxfs'
	[ -z "$(on web find /usr/local -type f)" ]
	on n1 paxfs get lines | grep -q line
}

run_tests
