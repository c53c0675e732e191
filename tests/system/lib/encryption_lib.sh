# shellcheck shell=bash
# Sourced first by the tests of docs/deploy/encryption.md: a store of one node on a loop device, and an /etc of their own.
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/namespace_lib.sh"
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/elastic_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/page_lib.sh"
CLEANUP=leave
DISK=$T/disk # the page's /data
IMAGE=$T/memory/image
MAPPING=paxfs${T##*.}

own_etc() {
	mount --mkdir -t tmpfs paxfs-test "$T/memory"
	mkdir "$T"/memory/{etc,work} "$DISK"
	mount -t overlay -o "lowerdir=/etc,upperdir=$T/memory/etc,workdir=$T/memory/work" overlay /etc
	rm -f /etc/{fstab,crypttab,fscrypt.conf,disk.key}
}
recipe() { # recipe HEADING [SED_SCRIPT]
	type_page deploy/encryption "$1" '' "s|/dev/disk/by-id/DISK|$T/device|; s| /data| $DISK|g; ${2:-}"
}
attach() { detach && ln -s "$(losetup --find --show "$IMAGE")" "$T/device"; }
new_disk() { detach && rm -f "$IMAGE" && truncate -s 600M "$IMAGE" && attach; }
detach() {
	! mountpoint -q "$DISK" || umount "$DISK"
	[ ! -e "/dev/mapper/$MAPPING" ] || cryptsetup close "$MAPPING"
	[ ! -L "$T/device" ] || { losetup --detach "$(readlink "$T/device")" && rm "$T/device"; }
}
cut_power() { # a file system that is shut down writes neither its cache nor its journal
	xfs_io -x -c shutdown "$DISK"
	node_kill 1
	detach
}
leave() {
	clear_away
	detach
	umount -l "$T/memory"
	cleanup
}

content() { seq -f "secret-content-$1-%05g" 20000; }
fill_store() { # fill_store DATA: the first large write goes to the engine, and makes the node prepare a block file
	local place
	clear_away
	NODE_OPTIONS=(--data "$1")
	found 1 1
	for place in engine blocks log; do
		"$PROG/replicasame" "$EP" 60 flush
		content $place | px put secret-name-$place
	done
	awk '$1 == "cluster-secret" {print $2}' "$1/key" | grep . >"$T/cluster.key"
}
store_returns() { # store_returns DATA
	local place
	serve 1 --data "$1"
	for place in engine blocks log; do px get secret-name-$place | cmp - <(content $place); done
	px fsck
}
image_reveals() { # image_reveals COUNT: so many of content, names and the cluster's key. tar skips the holes
	tar -cSPf - "$IMAGE" | tr -s '\0' '\n' |
		LC_ALL=C grep -aoF -e secret-content -e secret-name -f "$T/cluster.key" | sort -u >"$T/revealed"
	[ "$(wc -l <"$T/revealed")" = "$1" ] || die "the image reveals: $(<"$T/revealed")"
}
plain_disk_reveals_all() {
	new_disk
	mkfs.ext4 -q "$T/device"
	mount "$T/device" "$DISK"
	fill_store "$DISK"
	cut_power
	image_reveals 3
}
