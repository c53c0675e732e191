#!/bin/bash
# On one booted machine: a late network, edited settings, and what a lost disk and `leave` tell the operator.
# shellcheck disable=SC2016 # the machine expands its commands
# shellcheck source=tests/system/lib/booted_lib.sh
. "$(dirname "$0")/../lib/booted_lib.sh"

ETC=$T/n1/fs/etc
says() { # says PATTERN COMMAND...
	on n1 "${@:2}" >"$T/said" 2>&1 || die "${*:2} fails: $(<"$T/said")"
	grep -e "$1" "$T/said" || die "${*:2}: $(<"$T/said")"
}
needs_no_restart() { [[ $(on n1 "$@" 2>&1 || echo restart) != *restart* ]]; }
obey() { on n1 "$(grep -o "\`$1[^\`]*" "$T/said" | tail -n 1 | tr -d '`')"; }
logs() { on n1 "journalctl -o cat -p warning -u $1" | grep -e "$2" >"$T/said"; }
annotate() { sed -i -e "1i # it's edited\r\n\r" -e 's/$/\r/' -e '$a\\r\n#OPTIONS=old\r' "$@"; }

test_start() { start_machines n1; }
test_setup_names_what_it_waits_for() {
	printf '[Unit]\nBefore=network-online.target\n[Service]\nType=oneshot\nExecStart=sleep infinity\n' \
		>"$ETC/systemd/system/late.service"
	on n1 'systemctl stop network-online.target; systemctl --no-block start late'
	refuses n1 'not started in time.*late.service' 'trap "systemctl stop late" EXIT; timeout 60 paxfs setup --data /data -t 10'
	grep 'waiting for paxfs-node@7400.*late.service' "$T/said"
	[ "$(on n1 ls /data)" = lost+found ]
}
test_set_up() { on n1 'paxfs setup --data /data; paxfs mount --persist /srv'; }
test_files_may_have_comments() {
	annotate "$ETC"/paxfs/*.conf "$ETC"/systemd/system/paxfs-node@*.d/setup.conf
	on n1 'systemctl daemon-reload; systemctl restart paxfs-node@7400 paxfs-mount@srv'
	needs_no_restart 'paxfs setup --data /data; paxfs mount --persist /srv; paxfs mount --upgrade --if-changed /srv'
	on n1 paxfs mount --persist 10.0.0.1,10.0.0.1:7401 /srv
	grep -z "edited.*:7401.*old" "$ETC/paxfs/mount-srv.conf"
}
test_a_mount_says_how_it_gets_new_options() {
	says 'apply cache=fsync: .*mount-srv.conf.*systemctl restart' mount -o remount,cache=fsync /srv
	[ "$(wc -l <"$T/said")" = 1 ]
	refuses n1 "write OPTIONS='ro' there" paxfs mount --persist /srv -o ro
}
test_an_edited_mount_needs_a_restart() {
	echo "OPTIONS='ro'" >>"$ETC/paxfs/mount-srv.conf"
	on n1 systemctl reload paxfs-mount@srv
	refuses n1 'still runs with' paxfs mount --persist /srv -o ro
	obey systemctl
	on n1 paxfs mount --persist /srv -o ro
	refuses n1 Read-only touch /srv/file
	until_true 20 on n1 'journalctl -u paxfs-mount@srv | grep "still runs with"'
}
test_an_edited_node_needs_a_restart() {
	on n1 'systemctl reload paxfs-node@7400; journalctl --sync'
	fails logs paxfs-node@7400 'new OPTIONS'
	echo 'OPTIONS=--label rack=a' >>"$ETC/paxfs/node-7400.conf"
	says 'still runs with' 'systemctl reload paxfs-node@7400; paxfs setup --data /data --label rack=a'
	obey systemctl
	needs_no_restart paxfs setup --data /data
	until_true 20 logs paxfs-node@7400 'new OPTIONS: run systemctl restart paxfs-node@7400'
}
test_the_journal_leads_from_a_new_disk_to_a_node() {
	on n1 'paxfs access grant node second | paxfs join --data /disk2
		systemctl stop paxfs-node@7401; rm -r /disk2; mkdir -p /disk2/lost+found'
	fails on n1 systemctl start paxfs-node@7401
	until_true 20 on n1 'journalctl -u paxfs-node@7401 | grep dead-disk.md'
	says dead-disk.md journalctl -u paxfs-node@7401
	obey 'paxfs access' | obey 'paxfs join'
	on n1 systemctl is-active paxfs-node@7401
}
test_leave_names_the_key_that_stays() {
	says 'kept /etc/paxfs/keys/key, which has the role admin' \
		'systemctl stop paxfs-mount@srv; paxfs leave --data /disk2 --force --delete-data'
	grep 'access revoke root@n1' "$T/said"
	says 'may have the role admin' 'systemctl stop paxfs-node@7400; paxfs leave --force --delete-data -t 1'
}

run_tests
