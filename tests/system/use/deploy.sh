#!/bin/bash
# Deploys a store as the manual says, on four booted machines. A fifth runs Debian's kernel as user-mode Linux, for autofs.
# shellcheck disable=SC2016 # the machines expand their commands
# shellcheck source=tests/system/lib/booted_lib.sh
. "$(dirname "$0")/../lib/booted_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"

at_prompt() { on "$@"; }
token() { sed -n "$1p" "$T/tokens"; }
has_files() { on "$1" "cmp /usr/bin/bash ${2:-/srv}/bash; date >${2:-/srv}/$1"; }
is_whole() { until_true 60 on n1 'paxfs status; paxfs nodes'; }

test_start() {
	start_machines n1 n2 n3 web
}

test_nodes_by_hand() {
	type_page deploy/by-hand 'With your own settings for systemd'
	is_whole
	refuses n2 'in use' paxfs setup
	[ ! -e "$T/n2/fs/var/lib/paxfs/7400" ]
	on n1 paxfs access grant node foreign >"$T/foreign"
	for i in 1 2 3; do on n$i "systemctl disable --now paxfs-node@$i"; done
	refuses n2 'has not joined the store at 10.0.0.1' paxfs join -t 1 --data /data <"$T/foreign"
	grep 'kept /data' "$T/said"
	for i in 1 2 3; do on n$i "rm -rf /etc/paxfs/{keys,node-$i.conf}"; done
}
test_files_of_root_get_advice() {
	local node='runuser -u paxfs -- paxfs node --id 1 --listen 127.0.0.1:0 --data /hand' files
	on n1 'install -d -o paxfs /hand; mkfifo /ready
		paxfs node --id 1 --listen 127.0.0.1:0 --data /hand --ready-fd 9 9>/ready &
		read -r _ </ready; kill $!; wait $!'
	for files in node 'engine/*'; do
		on n1 "chown -R paxfs: /hand; chown root /hand/$files; chmod 600 /hand/$files"
		refuses n1 'chown -R paxfs: /hand' "timeout 30 $node"
	done
	on n1 'rm -r /hand /ready'
}
test_mistakes_install_nothing() {
	refuses n1 'use sudo' runuser -u nobody paxfs setup
	refuses n1 'not an empty directory' paxfs setup --data /var/log
	refuses n1 'cannot keep data in /home' paxfs setup --data /home/d
	refuses n1 'port from 1024' paxfs setup --listen 10.0.0.1:80
	refuses n2 'no token' paxfs join <<<nonsense
	refuses n2 'standard input' paxfs join secret
	refuses web 'not empty' paxfs mount --token-file - --persist /var/log </dev/null
	refuses web 'no token' paxfs mount --token-file - --persist /srv/new </dev/null
	[ ! -e "$T/web/fs/srv/new" ]
	refuses n1 'another setup' flock /run/paxfs-setup.lock paxfs setup
	[ -z "$(find "$T"/*/upper/etc -name '*7400*' -o -name '*srv*')" ]
	[ ! -e "$T/n1/fs/home/d" ]
}
test_a_failed_setup_is_undone() {
	local before state='stat -c "%U %a" /data; find /data /etc/systemd/system; find /etc/paxfs -name "*.pin"'
	before=$(on n1 "touch /data/lost+found/file; $state")
	on n1 'echo OPTIONS=--nonsense >/etc/paxfs/node-7400.conf'
	refuses n1 'service failed' paxfs setup --data /data
	diff <(echo "$before") <(on n1 "rm /etc/paxfs/node-7400.conf; $state")
}
test_setup_mounts_the_disk_first() {
	on n1 'umount /data; mkdir /disk1/sub; touch /disk1/sub/precious; ln -s /data /link'
	for dir in /data /data/sub/ /link/sub; do
		refuses n1 'not an empty directory' paxfs setup --data $dir
		on n1 'umount /data; [ -z "$(ls -A /data)" ]'
	done
	on n1 'rm /disk1/sub/precious /link; rmdir /disk1/sub; mount /data; echo "/none /lost ext4 noauto" >>/etc/fstab'
	refuses n1 'cannot mount /lost' paxfs setup --data /lost/sub
	on n1 'sed -i /lost/d /etc/fstab; rmdir /lost'
}
# While the service starts, root adds a file, and mounts the disk of an old node.
test_a_failed_setup_removes_only_its_own_files() {
	local dir=/etc/systemd/system/paxfs-node@.service.d
	on n1 "install -d -o paxfs /old /old/log; mkdir $dir; cat >$dir/late.conf" <<-'END'
		[Service]
		Restart=no
		ExecStartPre=+nsenter -t 1 -m sh -c 'touch /new/note; mount --bind /old /new; false'
	END
	refuses n1 'still has files' paxfs setup --data /new
	on n1 "umount /new; rm -r $dir /new/note; rmdir /old/log /old /new"
}
test_four_commands() {
	on n1 'paxfs setup --data /data & until [ -e /data/cluster ]; do kill -0 $!; sleep 0.01; done; kill -9 $!'
	until_true 20 fails on n1 pgrep -f '^paxfs.node.*--id'
	on n1 paxfs setup --data /data -o json | jq -er .tokens.node2 >"$T/replaced"
	type_page deploy/three-servers 'Set up a store' '' 's/^made a closed store.*/revoked the unused token of node2/'
	on web cp /usr/bin/bash /srv/
	on n1 paxfs groups | awk '/^[0-9]/ { n += $3 == "1,2,3" } END { exit n != 17 }'
	on web paxfs ls | grep -x bash
	refuses web 'token is used' paxfs join <"$T/replaced"
	[ ! -e "$T/web/fs/var/lib/paxfs/7400" ]
	cut -c 87-150 "$T/tokens" >"$T/secrets"
	fails grep -rqFf "$T/secrets" "$T"/*/upper
}
test_commands_can_be_repeated() {
	local before
	before=$(on n1 pgrep paxfs && on n2 pgrep paxfs && on web pgrep paxfs)
	on n1 paxfs setup --data /data -o json | jq -e '.tokens == {}'
	token 1 | on n2 "script -qec 'paxfs join --data /data' /dev/null" | grep 'Paste the token'
	token 3 | on web paxfs mount --token-file - --persist /srv
	refuses n1 'other settings' paxfs setup
	refuses web 'other settings' paxfs mount --persist /srv -o ro
	[ ! -e "$T/foreign" ] || refuses n2 'another store' paxfs join --data /data <"$T/foreign"
	[ "$(on n1 pgrep paxfs && on n2 pgrep paxfs && on web pgrep paxfs)" = "$before" ]
}
test_more_mounts() {
	type_page deploy/clients 'Mount at boot'
	has_files n1
	on n2 findmnt /srv | grep noatime
	type_page deploy/clients 'Remove a mount'
	on n1 rmdir /srv
	type_page deploy/clients 'Mount from fstab'
	has_files n2 /mnt
	on n2 'cd /mnt; paxfs ls' | grep -x bash
	on web 'paxfs mount --persist "/mnt/a b-c%i/"; ls "/mnt/a b-c%i/bash"'
	on web 'mkdir -p "/srv/Smith, Ann/in"; paxfs mount --persist /mnt/ann -o "subdir=\"/Smith, Ann\""; ls /mnt/ann/in
		systemctl disable --now paxfs-mount@mnt-ann; rm -r /etc/paxfs/mount-mnt-ann.conf "/srv/Smith, Ann"'
	refuses web 'service failed' paxfs mount --persist /mnt/old -o snapshot=none
	on web '[ ! -e /mnt/old ]; [ ! -e /etc/paxfs/mount-mnt-old.conf ]'
}
test_a_lone_host_needs_no_port() {
	on web 'echo 10.0.0.2 n2 >>/etc/hosts; mkdir /lone; echo "n2 /lone paxfs defaults" >fstab
		mount -aT fstab; mount -aT fstab
		(cd /lone; paxfs ls | grep -x bash)
		umount /lone
		grep n2:7400 /etc/paxfs/keys/*.pin
		paxfs access forget -e n2
		! grep n2:7400 /etc/paxfs/keys/*.pin'
}

comes_back() { # comes_back MACHINE DIR UNIT: an open file survives upgrades and two crashes; the third one aborts
	on "$1" "crash() { kill -KILL \$(paxfs mount --upgrade --if-changed -o json $2 | grep -oP 'server_pid.:\K\d+'); }
		exec 5>>$2/open
		paxfs mount --upgrade $2
		for _ in 1 2; do crash; ls $2/bash; echo >&5; done
		crash
		while echo >&5; do :; done
		until [ -e $2/bash ]; do touch $2/stray || true; done 2>/dev/null
		! echo >&5"
	has_files "$1" "$2"
	until_true 10 on "$1" "systemctl is-active $3; journalctl -u $3 | grep 'pending changes may be lost'"
}
test_dead_mounts_come_back() {
	local m
	for m in 'web /srv paxfs-mount@srv' 'n2 /mnt mnt.mount'; do
		# shellcheck disable=SC2086 # three words
		set -- $m
		comes_back "$@"
		comes_back "$@"
		on "$1" "systemctl stop $3; [ ! -e $2/stray ]"
		until_true 10 fails on "$1" "pgrep -f '^[^ ]*paxfs .* $2( |\$)'"
		refuses "$1" 'not permitted' touch "$2/stray"
		on "$1" systemctl start "$3"
	done
}
test_mounts_outlive_their_machines_node() {
	on n2 systemctl stop paxfs-node@7400
	has_files n2
	has_files n2 /mnt
	on n2 systemctl start paxfs-node@7400
	is_whole
}
test_each_machine_reboots() {
	for m in n1 n2 n3; do
		power_off $m
		has_files web
		power_on $m
		booted $m
		is_whole
	done
	until_true 30 has_files n2 /mnt
	has_files n2
}
shuts_down_in_an_outage() { # shuts_down_in_an_outage OPTION: of systemd-run, for the writer in /queue
	local link=(nsenter --net="$T/net" ip link set vb-web)
	on web "rm -f /written; mkdir -p /queue/queue; systemd-run -p $1" \
		'sh -c "while echo \$\$((n += 1)); do echo \$\$n >>/written; done >/queue/queue/f"'
	until_true 30 grep -qx 500 "$T/web/fs/written"
	on web 'systemctl stop paxfs-mount@*'
	"${link[@]}" nomaster
	(pass_seconds 12 && "${link[@]}" master lan) &
	power_off web
	power_on web
	on n2 cat /srv/queue/f | cmp -n "$(stat -c %s "$T/web/fs/written")" - "$T/web/fs/written"
	booted web
}
# The mount unit and the login give up after 3 s, long before the link is back.
test_a_shutdown_waits_for_the_queue() {
	on web 'mkdir /queue; echo "10.0.0.1 /queue paxfs _netdev,noauto,cache=fsync,session_timeout=60" >>/etc/fstab
		systemctl daemon-reload; systemctl start queue.mount; mkdir /run/systemd/system/queue.mount.d
		printf "[Mount]\nTimeoutSec=3\n" >/run/systemd/system/queue.mount.d/short.conf; systemctl daemon-reload'
	shuts_down_in_an_outage After=queue.mount
}
test_a_shutdown_waits_for_a_mount_by_hand() {
	on web 'mkdir -p /queue; sed -i /queue/d /etc/fstab; systemctl daemon-reload; systemctl start network-online.target
		systemd-run --scope --slice user -p TimeoutStopSec=3 -p After=systemd-user-sessions.service \
			paxfs mount -o cache=fsync,session_timeout=60 10.0.0.1 /queue'
	shuts_down_in_an_outage After=systemd-user-sessions.service
}
test_a_client_boots_before_the_store() {
	for m in web n2 n3 n1; do power_off $m; done
	power_on web
	until_true 60 on web pgrep paxfs
	refuses web 'not permitted' touch /srv/stray
	power_on n2
	power_on n3
	until_true 90 has_files web # without the node that its token names
	power_on n1
	is_whole
}
test_a_new_disk() {
	on n1 'systemctl stop paxfs-node@7400; rm -r /disk1/*; sed -i s/disk1/disk2/ /etc/fstab'
	fails on n1 systemctl start paxfs-node@7400
	refuses n1 'replace that node with .paxfs join' paxfs setup --data /data
	type_page recover/dead-disk 'Replace a disk' '[1-4]'
	is_whole
	on n1 '[ -s /disk2/cluster ]'
	on n3 systemctl stop paxfs-node@7400
	has_files web
	on n3 systemctl start paxfs-node@7400
	is_whole
}
test_an_upgrade() {
	local before list_children='pgrep -aP $(systemctl show -P MainPID paxfs-mount@srv)'
	dpkg-deb -R "$DEB" "$T/next"
	sed -i 's/^Version: .*/&+next/' "$T/next/DEBIAN/control"
	sed -i 's/^Description=.*/& next/' "$T"/next/usr/lib/systemd/system/*.service
	for m in n2 web; do dpkg-deb -Znone -b "$T/next" "$T/$m/fs/root/paxfs_next.deb"; done
	before=$(on web "$list_children")
	on web systemctl reload paxfs-mount@srv
	diff <(echo "$before") <(on web "$list_children")
	type_page operate/upgrading 'Rolling upgrade'
	type_page operate/upgrading 'Finish the upgrade'
	on web 'readlink /proc/$(pgrep -nP $(systemctl show -P MainPID paxfs-mount@srv))/exe' | grep -x /usr/bin/paxfs
	on web 'readlink /proc/$(systemctl show -P MainPID paxfs-mount@srv)/exe' | grep deleted
	on n2 systemctl show -P Description paxfs-node@7400 | grep next
	on n2 'readlink /proc/$(systemctl show -P MainPID paxfs-node@7400)/exe' | grep -x /usr/bin/paxfs
	on n2 'readlink /proc/$(systemctl show -P MainPID paxfs-mount@srv)/exe' | grep deleted
	has_files n2
	has_files web
}
test_a_fourth_node() {
	on n1 paxfs access grant node n3b | on n3 paxfs join --listen 10.0.0.3:7401
	on n1 paxfs nodes | grep 10.0.0.3:7401
	# Orphans wait until the aborted mounts' sessions expire, a minute after the last change of leader.
	until_true 150 on n1 paxfs fsck
}
test_a_forgotten_node_needs_an_empty_directory() {
	local id
	id=$(on n1 paxfs nodes | awk '/10.0.0.3:7401/ { print $1 }')
	on n1 "paxfs nodes drain $id --wait; paxfs nodes forget $id"
	on n1 paxfs access grant node again >"$T/n3/fs/root/token"
	until_true 30 on n3 '! paxfs join --listen 10.0.0.3:7401 <token 2>said' # each node must have heard of it
	on n3 'grep "has forgotten the node" said'
	on n3 'systemctl stop paxfs-node@7401; mv /var/lib/paxfs/7401 aside; paxfs join --listen 10.0.0.3:7401 <token'
	on n3 'rm -r aside'
	has_files web
}
test_two_pins_name_no_store() {
	local file list='find /etc -name "*.conf" -o -name "*.pin"'
	on web "$list" >"$T/before"
	on web paxfs setup --listen 10.0.0.4 2>"$T/said"
	grep 'keeps its data in /var/lib/paxfs/7400' "$T/said"
	on web "$list" | grep -vxFf "$T/before" >"$T/written"
	grep pin$ "$T/written"
	while read -r file; do grep -F "$file" "$T/said" || die "setup does not name $file"; done <"$T/written"
	refuses web 'no store given' paxfs ls
	on web 'cd /srv; paxfs ls' | grep -x bash
	refuses web 'names another store' paxfs mount --persist 10.0.0.4 /srv
}

test_automount() {
	local fs=$T/uml/fs
	[ "$(uname -m)" = x86_64 ] || { skip "user-mode Linux needs x86-64" && return; }
	echo 1 >"$CGROUP/cgroup.kill" # the other machines
	[ -d "$ROOT/uml" ] ||
		in_root -- sh -c 'cd /tmp && apt-get download user-mode-linux && dpkg -x user-mode-linux*.deb /uml'
	make_machine uml
	# This kernel is slow, so systemd starts only what the mount needs.
	echo '127.0.0.1 /mnt paxfs _netdev,x-systemd.automount 0 0' >"$fs/etc/fstab"
	rm -r "$fs/etc/systemd/system/network-online.target.wants"
	find "$fs/lib/systemd/system-generators" ! -type d ! -name '*fstab*' -delete
	printf '[Unit]\nDefaultDependencies=no\n[Service]\nExecStart=/play\nStandardOutput=file:/play.log\n' \
		>"$fs/etc/systemd/system/play.service"
	install /dev/stdin "$fs/init" <<-'END'
		#!/bin/sh
		for module in fuse/fuse autofs/autofs4; do /sbin/insmod /uml/usr/lib/uml/modules/*/kernel/fs/$module.ko; done
		exec /sbin/init --unit=play.service
	END
	install /dev/stdin "$fs/play" <<-'END'
		#!/bin/bash -ex
		trap 'sync; systemctl -ff poweroff' EXIT
		unmounted() { while pgrep 'mount|anchor' || systemctl is-active mnt.mount; do sleep 0.2; done; }
		mount -t tmpfs disk /srv
		mkfifo /run/ready
		paxfs node --id 1 --bootstrap 1 --listen 127.0.0.1 --data /srv/data --ready-fd 9 9>/run/ready &
		read -r </run/ready
		systemctl start mnt.automount
		echo hello >/mnt/file
		crash() { kill -KILL "$(pgrep -nxP "$(pgrep -x paxfs-anchor)" mount.paxfs)"; }
		paxfs mount --upgrade /mnt
		for _ in 1 2; do crash && grep hello /mnt/file; done
		crash
		unmounted
		grep hello /mnt/file
		systemctl stop mnt.mount
		unmounted # it would wait for ever if the mount's end counted as a use
		touch /passed
	END
	(
		echo $BASHPID >"$CGROUP/uml/cgroup.procs"
		TMPDIR=/dev/shm exec unshare --net timeout 180 taskset -c "$(ps -o psr= $$ | xargs)" setsid -w \
			env LD_PRELOAD="$PROG/xstate.so" "$ROOT/uml/usr/bin/linux.uml" mem=1500M rw quiet \
			root=/dev/root rootfstype=hostfs rootflags="$fs" uml_dir="$T/uml" con=null con0=null,fd:1 \
			init=/init
	) </dev/null >"$T/data/uml.log" 2>&1 3>&- || true
	cat "$fs/play.log"
	[ -e "$fs/passed" ]
}

run_tests
