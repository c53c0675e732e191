#!/bin/bash
# Types the manual's procedures on five booted machines, from the installation to the removal. deploy.sh types those for
# mounts and upgrades, and adds mistakes and reboots.
# shellcheck source=tests/system/lib/booted_lib.sh
. "$(dirname "$0")/../lib/booted_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"
NSPAWN_OPTION=--bind-ro=/usr:/host
BOTH_CLIENTS='/^web# paxfs ls/ { p; s/web/n2/ }'

at_prompt() {
	case $1 in
	app? | adm) on n4 "export PAXFS_KEY_DIR=/root/$1; $2" ;;
	*) on "$@" ;;
	esac
}
borrow() { # borrow MACHINE PROGRAM: from this machine
	install /dev/stdin "$T/$1/fs/usr/sbin/$2" <<-END
		#!/bin/sh
		exec unshare --mount sh -ec 'mount --bind /host /usr; exec $2 "\$@"' sh "\$@"
	END
}
send() { cp -p "$T/$2/fs/root/$1" "$T/$3/fs/root/"; } # send FILE FROM TO
lose_disk() { on "$1" 'systemctl stop paxfs-node@7400; rm -r /data/*; mkdir /data/lost+found'; }
has_files() { on web 'cmp /usr/bin/bash /srv/projects/bash; date >/srv/date'; }
forget_store() {
	for m in n1 n2 n3 web; do on $m 'rm -rf /etc/paxfs/keys /var/cache/paxfs /data/*; mkdir /data/lost+found'; done
	: >"$T/tokens"
}
end_nodes() {
	for m in n1 n2 n3; do
		on $m "kill \$(<pid)"
		until_true 60 fails on $m "kill -0 \$(<pid)"
	done
	forget_store
}

test_start() {
	start_machines n1 n2 n3 web n4
	for m in n1 n2 web; do for program in rsync sqlite3 curl; do borrow $m $program; done; done
	cp "$DEB" "$T/n1/fs/root/paxfs_1.deb"
	on n1 dpkg --purge paxfs
	type_page start/installing 'Install the package'
}
test_without_systemd() {
	type_page deploy/by-hand 'Start the nodes yourself' '' 's/&$/& echo $! >pid/'
	end_nodes
}
test_an_open_store_closes() {
	type_page deploy/by-hand 'Start the nodes yourself' 1 's/&$/& echo $! >pid/'
	on n1 paxfs init -e 10.0.0.1,10.0.0.2,10.0.0.3
	on web paxfs mount 10.0.0.1 /mnt
	type_page operate/access 'Close an open store'
	on web 'touch /mnt/file; paxfs umount /mnt'
	end_nodes
}
test_three_servers() {
	type_page deploy/three-servers 'Set up a store'
	type_page deploy/three-servers 'Failure drill'
	type_page deploy/clients 'Mount at boot'
}
test_import() {
	on n1 'mkdir -p /old/projects; cd /old/projects; cp -a /etc/apt /usr/bin/bash .; ln bash twin; truncate -s 9M sparse'
	type_page deploy/importing 'Copy a directory'
	has_files
}
test_use() {
	type_page use/volumes 'Create a volume'
	type_page use/databases 'Share an SQLite database'
	type_page deploy/clients "Change a mount's options"
	type_page deploy/clients 'Remove a mount'
}
test_snapshots() {
	on web 'mkdir /srv/site; date >/srv/site/report.txt'
	type_page use/snapshots 'Take snapshots'
	on web rm /srv/site/report.txt
	type_page use/snapshots 'I deleted the wrong thing'
}
test_monitoring() {
	type_page operate/monitoring 'Turn on metrics'
	type_page operate/monitoring 'Health'
	page_code operate/monitoring 'Alerts and dashboards' | sed "s|/usr/|$ROOT&|" >"$T/prometheus.yml"
	promtool check config "$T/prometheus.yml"
}
test_nodes() {
	type_page operate/nodes 'Check the store'
	type_page operate/nodes 'Add a node'
	on n4 ip address add 10.0.0.9/24 dev host0
	type_page operate/nodes 'Give a node another address'
	type_page operate/nodes 'Remove a node'
	has_files
}
test_access() {
	type_page operate/access 'Let a machine in'
	type_page operate/access 'A hundred machines' 1
	send keys n4 n1
	type_page operate/access 'A hundred machines' 2
	send pin n1 n4
	type_page operate/access 'A hundred machines' '[34]'
	on n1 paxfs put app/color blue
	type_page operate/access 'Key files' 1
	send app.key n1 n4
	type_page operate/access 'Key files' 3
	type_page operate/access 'List and revoke'
	type_page operate/access "Change the cluster's key" '' "$BOTH_CLIENTS"
	has_files
}
test_a_dead_disk() {
	lose_disk n1
	on n1 sed -i s/disk1/disk2/ /etc/fstab
	type_page recover/dead-disk 'Replace a disk' '' "$BOTH_CLIENTS"
	has_files
}
test_a_node_that_cannot_start() {
	on n3 'systemctl stop paxfs-node@7400; rm -r /data/log'
	fails on n3 systemctl start paxfs-node@7400
	type_page recover/damaged-data 'Replace a node that cannot start'
}
test_a_lost_majority() {
	local dead
	until_true 60 on n1 'paxfs nodes -o json >nodes'
	dead=$(jq -r '[.nodes[] | select(.address != "10.0.0.1:7400").id] | join(",")' "$T/n1/fs/root/nodes")
	lose_disk n2
	lose_disk n3
	type_page recover/lost-majority 'Rescue the store' '' "s/--dead 2,3/--dead $dead/"
	has_files
}
test_a_lost_admin_key() {
	type_page operate/access 'Lost keys'
	at_prompt adm 'paxfs access grant admin again' | on n1 'rm -r /etc/paxfs/keys; paxfs access use'
}
test_uninstall() {
	on n2 systemctl disable --now paxfs-mount@srv
	type_page operate/uninstalling 'Remove a whole store'
	on n1 'tar -xOf /var/backups/last.tar projects/bash projects/twin | cmp - /usr/bin/bash'
	type_page start/installing 'Install the package'
	forget_store
}
test_hard_disks() {
	for m in n1 n2 n3; do
		power_off $m
		for disk in hdd1 hdd2; do
			mkfs.ext4 -q -O ^has_journal "$T/$m/$disk" 2G
			mount --mkdir -o loop,noinit_itable "$T/$m/$disk" "$T/$m/fs/$disk"
		done
		power_on $m
		booted $m
		on $m 'mkdir /ssd; systemctl start network-online.target'
	done
	type_page deploy/hard-disks 'Set it up'
	on n1 'paxfs balance --wait; paxfs put bash </usr/bin/bash'
	type_page deploy/hard-disks 'Move the block files'
	on n1 'ls /hdd2/paxfs-*/*; paxfs get bash | cmp - /usr/bin/bash'
}

run_tests
