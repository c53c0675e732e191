#!/bin/bash
# The days after `setup`, on two booted machines: more disks, new addresses, nodes that leave, and a rebuilt store.
# shellcheck disable=SC2016 # the machines expand their commands
# shellcheck source=tests/system/lib/booted_lib.sh
. "$(dirname "$0")/../lib/booted_lib.sh"

grant() { on n1 paxfs access grant "$@" >"$T/token"; }
node_at() { # node_at ADDRESS FIELD
	{ on n1 paxfs nodes -o json || true; } | jq -er --arg a "$1" ".nodes[] | select(.address == \$a) | .$2"
}
is_draining() { [ "$(node_at "$1" state)" = draining ]; }
is_whole() { until_true 60 on n1 'paxfs status; paxfs nodes'; }
has_files() { on n2 'cmp /usr/bin/bash /srv/bash; date >/srv/date'; }
advice() { grep -o '`[^`]*`' "$T/said" | tail -n 1 | tr -d '`'; }
obeys() { on "$1" "$(advice)"; }
has_no_service() { # has_no_service MACHINE PORT
	fails on "$1" "systemctl is-active paxfs-node@$2"
	[ -z "$(find "$T/$1/fs/etc" -name "*node[@-]$2*")" ]
}

test_start() {
	start_machines n1 n2
	on n1 paxfs setup --data /data --label rack=a | grep -e --as-node
	grant mount web
	on n2 'paxfs mount --token-file - --persist /srv; cp /usr/bin/bash /srv/' <"$T/token"
}
test_persist_keeps_quoted_options() {
	on n2 "mkdir '/srv/a, b'; paxfs mount --persist /mnt -o 'subdir=\"/a, b\"'; touch /mnt/f; rm '/srv/a, b/f'"
	on n2 systemctl disable --now paxfs-mount@mnt
}
test_the_only_node_stays() {
	refuses n1 'no majority' paxfs leave --delete-data
	refuses n2 'has no node' paxfs leave
	refuses n1 'no service' paxfs leave --data /disk2 --force
	refuses n1 'use sudo' runuser -u nobody paxfs leave
	has_files
}
test_join_checks_address_and_label() {
	grant node second
	refuses n2 'is a loopback address' 'echo 127.0.1.1 self >>/etc/hosts; paxfs join --listen self' <"$T/token"
	refuses n2 'like rack=a' paxfs join --label b <"$T/token"
	has_no_service n2 7400
	for _ in 1 2; do on n2 paxfs join --data /data --label rack=b <"$T/token"; done
	refuses n2 'into its OPTIONS' paxfs join --data /data --label rack=c <"$T/token"
	node_at 10.0.0.1:7400 label | grep -x rack=a
	node_at 10.0.0.2:7400 label | grep -x rack=b
}
test_a_second_disk_gets_a_free_port() {
	grant node third
	refuses n2 'finds a free port' paxfs join --data /disk2 --listen 10.0.0.2:7400 <"$T/token"
	for _ in 1 2; do on n2 paxfs join --data /disk2 -o json <"$T/token" | jq -e '.address == "10.0.0.2:7401"'; done
	on n1 paxfs balance --wait
}
signal_nodes() { # signal_nodes SIGNAL
	on n1 "systemctl kill -s $1 paxfs-node@7400"
	on n2 "systemctl kill -s $1 paxfs-node@7400 paxfs-node@7401"
}
outlasts_a_stall() { # outlasts_a_stall MACHINE COMMAND...: the stall lasts until another command has given up
	local pid
	signal_nodes STOP
	on "$@" --timeout 100s <"$T/token" >"$T/stalled" 2>&1 &
	pid=$!
	fails on n1 paxfs nodes --timeout 8s
	signal_nodes CONT
	wait $pid || die "$(cat "$T/stalled")"
}
test_the_commands_of_a_service_outlast_a_stall() {
	grant node passing
	outlasts_a_stall n2 paxfs join --data /disk3 --listen 10.0.0.2:7410
	outlasts_a_stall n2 paxfs readdress 10.0.0.2 --data /disk3
	outlasts_a_stall n2 paxfs leave --data /disk3 --delete-data
	outlasts_a_stall n1 paxfs setup --data /data --label rack=a
	is_whole
}
test_a_run_by_root_keeps_the_service_working() {
	on n1 'systemctl stop paxfs-node@7400; mkfifo ready
		paxfs node --data /data --listen 10.0.0.1 --ready-fd 9 9>ready & read <ready; kill $!; wait $!'
	[ "$(on n1 find /data -user root)" = /data/lost+found ]
	for more in '--mount /mnt' ''; do # the second run meets root's files
		on n1 "paxfs node --data /data --listen 10.0.0.1 $more" \
			'--ready-fd 9 9>ready & read <ready; kill $!; wait $!' 2>"$T/log"
		grep chown "$T/log" >"$T/said"
	done
	obeys n1
	refuses n1 chown 'chown root /data/roster; paxfs node --data /data --listen 10.0.0.1'
	obeys n1
	on n1 'chown root /data/lost+found; systemctl start paxfs-node@7400'
	is_whole
}
test_one_node_gets_another_address() {
	refuses n2 'data /data or --data /disk2' paxfs readdress 10.0.0.12
	refuses n2 'hostname -I' paxfs readdress 10.0.0.12 --data /disk2
	refuses n2 'is a loopback address' paxfs readdress 127.0.0.1 --data /disk2
	refuses n2 'another port' paxfs readdress 10.0.0.2:7400 --data /disk2
	on n2 'echo OPTIONS=--metrics 10.0.0.2:9400 >/etc/paxfs/node-7401.conf'
	refuses n2 'keeps the address' paxfs readdress 10.0.0.2:9400 --data /disk2
	is_whole
	refuses n2 'paxfs readdress' paxfs join --data /disk2 --listen 10.0.0.2:7500 <"$T/token"
	for _ in 1 2; do obeys n2; done
	on n2 'echo OPTIONS= >/etc/paxfs/node-7401.conf; paxfs join --data /disk2' <"$T/token"
	node_at 10.0.0.2:7500 up
	has_files
}
test_all_nodes_move_at_once() {
	for i in 1 2; do
		on n$i "sed -i s/10.0.0.$i/10.0.0.1$i/ /etc/systemd/network/10-lan.network; networkctl reload"
		until_true 30 on n$i "hostname -I | grep -x '10.0.0.1$i *'"
	done
	refuses n1 'ADDRESS --join 10.0.0.11:7400' paxfs readdress 10.0.0.11 -t 1
	for dir in /data /disk2; do on n2 paxfs readdress 10.0.0.12 --data $dir --join 10.0.0.11:7400; done
	is_whole
	refuses n2 'does not reach this store' paxfs mount --persist 10.0.0.11 /srv -t 3
	obeys n2
	has_files
}
test_leave_keeps_copies_and_majorities() {
	refuses n2 'add a node first' paxfs leave --data /data
	fails grep majority "$T/said"
	on n2 systemctl stop paxfs-node@7401
	refuses n2 'would have no majority' paxfs leave --data /data
	on n2 systemctl stop paxfs-node@7400
	refuses n2 'would have no majority' paxfs leave --data /data
	obeys n2
	on n2 systemctl start paxfs-node@7401
	is_whole
}
# Root has only a mount's key on n2. The lock stops the second run after the store has forgotten the node.
test_an_interrupted_leave_goes_on() {
	grant node fourth
	on n1 paxfs join --data /disk2 <"$T/token"
	on n2 'paxfs leave --data /disk2 --force 2>said & until grep -q draining said; do kill -0 $!; done; kill $!; ! wait $!'
	is_draining 10.0.0.12:7500
	refuses n2 'has forgotten node 3' flock /run/paxfs-setup.lock paxfs leave --data /disk2
	on n2 'rm /disk2/paxfs-left; systemctl is-active paxfs-node@7401; paxfs leave --data /disk2; [ -s /disk2/key ]'
	has_no_service n2 7401
	fails node_at 10.0.0.12:7500 id
	is_whole
	has_files
}
test_a_disk_that_has_left_joins_again() {
	grant node fifth
	refuses n2 'has left its store' paxfs join --data /disk2 <"$T/token"
	refuses n2 'still runs' flock /disk2/LOCK paxfs leave --data /disk2 --delete-data
	on n2 'paxfs leave --data /disk2 --delete-data; paxfs join --data /disk2' <"$T/token"
}
test_the_first_node_leaves_while_it_is_stopped() {
	on n1 'systemctl stop paxfs-node@7400; paxfs leave --data /data --delete-data -o json' | jq -e .deleted
	[ "$(on n1 ls -A /data)" = lost+found ]
	has_no_service n1 7400
	is_whole
	has_files
}
test_force_takes_the_store_apart() {
	on n2 'touch /data/note; systemctl stop paxfs-node@7401; rm -r /disk2'
	refuses n2 'disk mounted' paxfs leave --data /disk2
	refuses n2 'leave --force' paxfs join --data /disk2 --listen 10.0.0.12:7600 <"$T/token"
	obeys n2
	on n1 paxfs leave --force 2>"$T/said"
	on n1 "systemd-run -u by-hand $(advice)"
	until_true 60 on n1 paxfs put back again
	grant node sixth
	on n1 'systemctl stop by-hand; paxfs join --data /disk2' <"$T/token"
	has_files
	refuses n2 'still has files' paxfs leave --force --delete-data
	on n2 'rm /data/note; [ "$(ls /data)" = lost+found ]'
	refuses n1 'the service stays' paxfs leave
	on n1 'cp -a /etc/systemd/system/paxfs-node@*.d .; systemctl stop "paxfs-node@*"; mount -t tmpfs bare /disk2'
	refuses n1 'nothing is deleted' paxfs leave --force --delete-data
	on n1 'umount /disk2; mv paxfs-node@*.d /etc/systemd/system/'
	on n1 paxfs leave --force --delete-data
	for m in n1 n2; do has_no_service $m '74*'; done
}
test_persist_notices_a_rebuilt_store() {
	local persist='paxfs mount --token-file - --persist /srv -t 3' conf=$T/n2/fs/etc/paxfs/mount-srv.conf
	on n1 'rm /etc/paxfs/keys/*.pin; paxfs setup --data /data; paxfs put restored hello'
	grant mount web
	refuses n2 'access forget' "$persist" <"$T/token"
	obeys n2
	sed -i.new /^CLUSTER=/d "$conf" # as version 0.4.0 wrote it
	refuses n2 'does not reach this store' "$persist" <"$T/token"
	mv "$conf.new" "$conf"
	refuses n2 'names another store' "$persist" <"$T/token"
	obeys n2
	for _ in 1 2; do on n2 "$persist; grep hello /srv/restored" <"$T/token"; done
}

run_tests
