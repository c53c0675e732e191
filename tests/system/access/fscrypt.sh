#!/bin/bash
# The manual's recipe for fscrypt, and nodes whose directory is locked or not mounted.
# shellcheck source=tests/system/lib/encryption_lib.sh
. "$(dirname "$0")/../lib/encryption_lib.sh"
export FSCRYPT_ROOT_MNT=$T/memory/system # keeps /.fscrypt off this machine
DATA=$DISK/paxfs

refuses() { exits 1 "$1" timeout 20 "$PAXFS" node --id 1 --listen "$(at 1)" "${@:2}"; } # refuses PATTERN OPTION...
unlock() { # as the service does
	sed -n 's/^ExecStartPre=-+//p' /etc/systemd/system/paxfs-node@.service.d/unlock.conf >"$T/unlock"
	setsid -w sh "$T/unlock" </dev/null
}
damage_image() { # damage_image PLACE: the page cache keeps the sound bytes
	local text=secret-content-$1-10000 file offset block
	IFS=: read -r file offset _ < <(grep -raboH -m 1 "$text" "$DATA/$1")
	block=$(debugfs -R "bmap <$(stat -c %i "$file")> $((offset / 4096))" "$IMAGE")
	dd if=/dev/urandom of="$IMAGE" bs=4096 seek="$block" count=1 conv=notrunc
	grep -q "$text" "$file"
}

test_start() {
	command -v fscrypt || die "fscrypt is missing: run ./deps.sh full"
	[ -e /sys/fs/ext4/features/encryption ] || die "this kernel lacks fscrypt: use tests/kernels"
	own_etc
	mkfs.ext4 -q "$FSCRYPT_ROOT_MNT.image" 8M
	mount --mkdir -o loop "$FSCRYPT_ROOT_MNT.image" "$FSCRYPT_ROOT_MNT"
}
test_a_plain_disk_reveals_all() { plain_disk_reveals_all; }
test_the_recipe_reveals_nothing() {
	new_disk
	mkfs.ext4 -q -b 4096 "$T/device"
	echo "$T/device $DISK/ ext4 nofail 0 2" >/etc/fstab
	mount "$DISK"
	recipe 'Make a key'
	recipe 'fscrypt'
	fill_store "$DATA"
	cut_power
	image_reveals 0
}
test_no_node_starts_on_a_locked_directory() {
	attach
	mount "$DISK"
	refuses "$DATA is encrypted and locked" --data "$DATA"
	refuses "$DATA is encrypted and locked" --data "$DATA/below"
	refuses "$DATA is encrypted and locked" --data "$T/new" --blocks "$DATA"
	[ ! -e "$T/new" ]
	ln -s "$DATA/paxfs-0123456789abcdef" "$T/blocks"
	refuses "$DATA is encrypted and locked" --data "$T"
	detach
}
test_the_store_returns() {
	endpoints
	attach
	mount -a
	unlock
	store_returns "$DATA"
}
test_a_scrub_finds_damage_below_the_cache() {
	endpoints
	px scrub --wait -t 60
	fsfreeze -f "$DISK" # empties the journal
	fsfreeze -u "$DISK"
	damage_image engine
	damage_image blocks
	exits 1 secret-name-engine px scrub --wait -t 60
	grep secret-name-blocks "$T/said"
}

run_tests
