#!/bin/bash
# The manual's recipe for LUKS. It needs dm-crypt, so tests/kernels runs it.
# shellcheck source=tests/system/lib/encryption_lib.sh
. "$(dirname "$0")/../lib/encryption_lib.sh"

systemctl() { # systemd's own generator reads /etc/crypttab, and the command of its unit opens the disk
	if [ "$1" = daemon-reload ]; then
		rm -rf "$T/units"
		mkdir "$T/units"
		/lib/systemd/system-generators/systemd-cryptsetup-generator "$T/units"
	else
		sed -n 's/^ExecStart=//p' "$T/units/${2%.service}.service" >"$T/open"
		setsid -w sh "$T/open" </dev/null
	fi
}

test_start() {
	command -v cryptsetup || die "cryptsetup is missing: run ./deps.sh full"
	own_etc
}
test_a_plain_disk_reveals_all() { plain_disk_reveals_all; }
test_the_recipe_reveals_nothing() {
	new_disk
	recipe 'Make a key'
	# An emulator would spend minutes on the default key derivation.
	recipe 'LUKS' "s/(['@]|mapper.)paxfs/\\1$MAPPING/; s/luksFormat/& --pbkdf pbkdf2 --pbkdf-force-iterations 1000/"
	fill_store "$DISK"
	cut_power
	image_reveals 0
}
test_the_store_returns() {
	endpoints
	attach
	systemctl daemon-reload
	systemctl start "$(ls "$T/units/cryptsetup.target.wants")"
	mount -a
	store_returns "$DISK"
}

run_tests
