#!/bin/bash
# With the manual's recipe for fscrypt, a booted machine unlocks its node after a power cut. fscrypt.sh types the rest.
# shellcheck source=tests/system/lib/booted_lib.sh
. "$(dirname "$0")/../lib/booted_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"
CLEANUP=unplug
DISK=$T/n1/fs/data

at_prompt() { on "$@"; }
unplug() {
	umount -l "$DISK" 2>/dev/null
	switch_off
}
boot() { # a new mount has no key
	mount -o loop,noinit_itable "$T/image" "$DISK"
	[ ! -e "$DISK/paxfs/key" ]
	power_on n1
	booted n1
}
has_file() { on n1 'paxfs get bash | cmp - /usr/bin/bash'; }

test_start() {
	command -v fscrypt || die "fscrypt is missing: run ./deps.sh full"
	start_machines n1
	power_off n1
	cp "$(command -v fscrypt)" "$T/n1/fs/usr/bin/"
	rm "$T/n1/fs/etc/fstab"
	mkfs.ext4 -q -O encrypt "$T/image" 2G
	boot
}
test_the_service_unlocks_the_directory() {
	type_page deploy/encryption 'Make a key'
	on n1 FSCRYPT_ROOT_MNT=/data fscrypt setup --quiet # step 1 needs the device, and a root that is no overlay
	type_page deploy/encryption fscrypt '[23]'
	on n1 'systemctl start network-online.target; paxfs setup --data /data/paxfs; paxfs put bash </usr/bin/bash'
	cut_power n1
	xfs_io -x -c shutdown "$DISK"
	umount "$DISK"
	boot
	until_true 60 has_file
}
test_a_late_key_is_enough() {
	on n1 'systemctl stop paxfs-node@7400; fscrypt lock /data/paxfs; mv /etc/disk.key /etc/away'
	on n1 'systemctl start --no-block paxfs-node@7400'
	until_true 60 on n1 'journalctl -u paxfs-node@7400 | grep "/data/paxfs is encrypted and locked"'
	on n1 mv /etc/away /etc/disk.key
	until_true 60 has_file
}

run_tests
