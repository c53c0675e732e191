#!/bin/bash
# Boots, shutdowns, a power cut and updates, on booted machines. The last release has set up the services of n1.
# shellcheck disable=SC2016 # the machines expand their commands
# shellcheck source=tests/system/lib/booted_lib.sh
. "$(dirname "$0")/../lib/booted_lib.sh"
ODD='/opt/a b-c' # units escape this name

add_user() { # add_user MACHINE NAME DIR DEPENDENCY: a service that notes in /NAME.log when it has written to the store
	cat >"$T/$1/fs/etc/systemd/system/$2.service" <<-END
		[Unit]
		$4
		[Service]
		Type=oneshot
		RemainAfterExit=yes
		ExecStart=sh -c 'date | dd conv=nocreat,fsync of="$3/file" && echo start >/$2.log'
		ExecStop=sh -c 'sleep 1; date | dd conv=nocreat,fsync of="$3/file" && echo stop >>/$2.log'
		TimeoutStopSec=20
		[Install]
		WantedBy=multi-user.target
	END
	on "$1" systemctl enable --now "$2"
}
found_the_store() { # found_the_store MACHINE NAME...: at their start and stop
	local name
	for name in "${@:2}"; do
		[ "$(xargs <"$T/$1/fs/$name.log")" = 'start stop' ] || die "$name has missed the store"
		rm "$T/$1/fs/$name.log"
	done
}
# stopped_in_order MACHINE UNIT...: in its last shutdown, each had stopped before the next began to
stopped_in_order() {
	diff <(printf '%s\n' "${@:2}" | sed p) <(journalctl -D "$T/$1/fs/var/log/journal" -o cat --output-fields UNIT \
		JOB_TYPE=stop | grep -xFf <(printf '%s\n' "${@:2}") | tail -n $((2 * $# - 2)))
}
has_no_cycle() { fails grep -a 'ordering cycle' "$T/data/$1.log" <(journalctl -D "$T/$1/fs/var/log/journal"); }
allows_logins() { booted "$1" && on "$1" '[ ! -e /run/nologin ]'; }
runs() { until_true 60 on "$1" "for unit in ${*:2}; do systemctl is-active \$unit; done"; }

test_start() {
	start_machines n1 n2 n3 web
	install_release n1
	on n1 "paxfs setup --data /data; paxfs mount --persist /srv; paxfs mount --persist '$ODD'
		touch /srv/file"
	add_user n1 remote /srv After=remote-fs.target
	add_user n1 needy "$ODD" "RequiresMountsFor=\"$ODD\""
}
test_an_update_restarts_nothing() {
	local before
	before=$(on n1 pgrep paxfs)
	on n1 'dpkg -i /var/cache/paxfs.deb; needrestart -l -r a' 2>&1 | tee "$T/said"
	grep paxfs-node@7400 "$T/said" # it has seen the old program
	grep paxfs-mount@srv "$T/said"
	[ "$(on n1 pgrep paxfs)" = "$before" ]
}
test_an_update_orders_the_next_shutdown() {
	power_off n1
	found_the_store n1 remote needy
	stopped_in_order n1 paxfs-flush.service paxfs-node@7400.service
}
test_a_boot_with_a_disk_on_the_network() {
	printf '/disk1 /data none bind,_netdev\n10.0.0.1 /mnt paxfs _netdev,nofail,cache=fsync\n' >"$T/n1/fs/etc/fstab"
	power_on n1
	runs n1 remote needy mnt.mount
	add_user n1 listed /mnt RequiresMountsFor=/mnt
	on n1 'systemctl disable listed; systemctl is-system-running --wait; systemd-analyze verify --man=no default.target'
	power_off n1
	found_the_store n1 remote needy listed
	stopped_in_order n1 mnt.mount paxfs-flush.service paxfs-node@7400.service data.mount
	has_no_cycle n1
}
test_more_machines() {
	local m
	power_on n1
	runs n1 remote
	for m in n2 n3; do on n1 paxfs access grant node $m | on $m paxfs join --data /data; done
	on n1 paxfs access grant mount web | on web paxfs mount --token-file - --persist /srv -o cache=fsync,session_timeout=60
	add_user web needy /srv RequiresMountsFor=/srv
	on n1 paxfs balance --wait
}
# n1 lacks free space, n2 its address, n3 its disk, and web a host name. They come after the first attempts have timed out.
test_a_power_cut() {
	local m disk=$T/n1/fs/disk1
	for m in n1 n2 n3 web; do cut_power $m; done
	mv "$disk" "$disk.old"
	mount --mkdir -t tmpfs -o "size=$(($(du -sm --apparent-size "$disk.old" | cut -f 1) + 64))m" disk "$disk"
	: >"$disk.old/engine.reserve"
	cp -aT "$disk.old" "$disk"
	fails cp /dev/zero "$disk/other"
	sed -i 's/10.0.0.2/10.0.0.22/' "$T/n2/fs/etc/systemd/network/10-lan.network"
	echo '/late/disk /data none bind,_netdev,nofail' >"$T/n3/fs/etc/fstab"
	touch "$T/n3/fs/late"
	echo 'store /mnt paxfs _netdev,nofail' >"$T/web/fs/etc/fstab"
	rm "$T/web/fs/needy.log"
	rm "$T"/n1/fs/etc/systemd/system/multi-user.target.wants/{remote,needy}.service
	for m in web n3 n2 n1; do power_on $m; done

	for m in n2 n3 n1; do allows_logins $m; done
	runs web systemd-user-sessions
	until_true 60 on web '[ "$(systemctl show -P NRestarts paxfs-mount@srv)" -gt 0 ]'
	until_true 60 on n2 '[ "$(systemctl show -P NRestarts paxfs-node@7400)" -gt 5 ]'
	on web 'systemctl list-jobs needy.service | grep waiting'
	for m in n1 n2 n3; do fails on $m systemctl is-active paxfs-node@7400; done

	on n2 ip address add 10.0.0.2/24 dev host0
	on n3 'mkdir /found; ln -s /disk1 /found/disk; ln -sfT found /late'
	on web 'echo 10.0.0.2 store >>/etc/hosts'
	runs web needy mnt.mount
	runs n1 paxfs-mount@srv mnt.mount # without its own node
	mount -o remount,size=8g "$disk"
	runs n1 paxfs-node@7400
	until_true 60 on n1 'paxfs status; paxfs nodes'
	for m in n1 n2 n3 web; do has_no_cycle $m; done
}
test_the_journal_has_priorities() {
	on n1 'journalctl -u paxfs-node@7400 -p err | grep "waiting for.* free space"'
	on n2 'journalctl -u paxfs-node@7400 -p err | grep "paxfs: .*10.0.0.2"'
	on n2 'journalctl -u paxfs-node@7400 -p info..info -o cat | grep "^2.*listens on"'
}
test_a_stop_ends_the_attempts() {
	on n3 'systemctl stop data.mount; ln -sfT /etc/fstab /late; systemctl start --no-block paxfs-retry@paxfs-node@7400.service.service'
	until_true 30 on n3 systemctl is-failed data.mount
	on n3 systemctl stop paxfs-node@7400
	until_true 30 fails on n3 'systemctl list-jobs | grep paxfs'
	on n3 'ln -sfT found /late; systemctl start paxfs-node@7400'
}
test_users_outlive_a_restart_of_the_mount() {
	local before
	before=$(on web systemctl show -P InvocationID needy)
	on web 'systemctl restart paxfs-mount@srv; kill -KILL $(systemctl show -P MainPID paxfs-mount@srv)'
	until_true 30 on web 'systemctl show -P NRestarts paxfs-mount@srv | grep -vx 0; systemctl is-active paxfs-mount@srv'
	[ "$(on web 'systemctl -q is-active needy; systemctl show -P InvocationID needy')" = "$before" ]
}
# The mount unit gives up after 5 s, before the link is back.
test_a_shutdown_waits_for_the_queue() {
	local link=(nsenter --net="$T/net" ip link set vb-web)
	on web 'systemctl stop needy mnt.mount; mkdir /srv/queue; systemd-run -p RequiresMountsFor=/srv' \
		'sh -c "while echo \$\$((n += 1)); do echo \$\$n >>/written; done >/srv/queue/f"'
	found_the_store web needy
	until_true 30 grep -qx 500 "$T/web/fs/written"
	"${link[@]}" nomaster
	(pass_seconds 12 && "${link[@]}" master lan) &
	power_off web
	on n1 cat /srv/queue/f | cmp -n "$(stat -c %s "$T/web/fs/written")" - "$T/web/fs/written"
}
test_removing_the_package_stops_its_services() {
	on n1 'systemctl stop mnt.mount; systemctl start needy; dpkg --purge paxfs'
	found_the_store n1 needy
	until_true 10 fails on n1 pgrep paxfs
	fails on n1 grep fuse.paxfs /proc/mounts
	fails on n1 'systemctl list-units "paxfs*" | grep paxfs'
	on n1 'dpkg -i /var/cache/paxfs.deb; systemctl start paxfs-node@7400 needy'
}

run_tests
