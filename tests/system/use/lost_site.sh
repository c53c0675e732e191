#!/bin/bash
# Types the manual's pages on backups and the lost site, on five booted machines.
# shellcheck source=tests/system/lib/booted_lib.sh
. "$(dirname "$0")/../lib/booted_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"
UNIT=paxfs-backup@backup-paxfs

at_prompt() { on "$@"; }
has_logged() { on "$1" journalctl -o cat -u $UNIT | grep "$2"; }

test_start() {
	start_machines n1 n2 n3 web vault
	type_page deploy/three-servers 'Set up a store'
	for m in n1 vault; do
		on $m 'echo /disk2 /backup none bind 0 0 >>/etc/fstab; systemctl daemon-reload; mount --mkdir /backup'
	done
}
test_backups() {
	on web 'mkdir /srv/projects; echo first draft >/srv/projects/plan.txt'
	type_page operate/backups 'Back up every night' '[1-5]'
	on web 'echo second draft >/srv/projects/plan.txt'
	type_page operate/backups 'Back up every night' 0
	type_page operate/backups 'Restore a file' '' 's/2027-.*Z/...Z/'
}
test_the_role_mirror() {
	type_page operate/backups 'Back up from another machine'
	type_page operate/backups 'Back up every night' '[1-5]' '/health/!s/^n1/vault/; s/--keep 14/& --blocks --compress zstd/'
	on vault 'ls /backup/paxfs/*/*/000-*.zst'
}
test_the_timer_makes_up_for_a_night_and_mounts_its_disk() {
	on web cp /usr/bin/bash /srv/projects/
	type_page operate/backups 'Change or stop the backups'
	on n1 "umount /backup; touch -d '2 days ago' /var/lib/systemd/timers/stamp-$UNIT.timer; systemctl enable --now $UNIT.timer"
	until_true 120 has_logged n1 'incremental backup number 2'
}
test_a_node_moves_and_the_site_is_lost() {
	on n3 'ip address add 10.0.0.9/24 dev host0; paxfs readdress 10.0.0.9'
	until_true 60 on n1 'paxfs status; grep 10.0.0.9 /etc/paxfs/keys/*.pin'
	for m in n1 n2 n3; do on $m 'systemctl stop paxfs-node@7400; rm -r /data/*; mkdir /data/lost+found'; done
}
test_the_service_waits_for_the_store() {
	on n1 systemctl start $UNIT
	until_true 120 on n1 "systemctl show -P SubState $UNIT | grep auto-restart"
}
test_recovery() {
	local lost before
	lost=$(on n1 ls /backup/paxfs)
	before=$(on n1 "cd /backup/paxfs; md5sum $lost/*/*")
	type_page recover/lost-site 'Recover a whole site' '[1-3]' "s/store-5f3a9c01/$lost/"
	fails on n1 systemctl start --wait $UNIT
	until_true 30 has_logged n1 'this store is empty'
	type_page recover/lost-site 'Recover a whole site' '[4-9]' "s/store-5f3a9c01/$lost/"
	on n1 'cd /backup; md5sum -c' <<<"$before"
	on n1 paxfs restore /backup/paxfs --path projects/bash --into again
	on web 'cmp /usr/bin/bash /srv/projects/bash; cmp /usr/bin/bash /srv/again'
}
test_removal_of_the_package_stops_the_timer() {
	on vault "systemctl is-active $UNIT.timer; dpkg --remove paxfs"
	[ "$(on vault systemctl show -P ActiveState $UNIT.timer)" = inactive ]
}

run_tests
