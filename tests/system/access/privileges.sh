#!/bin/bash
# The files of a confined writer give no privileges: not on other mounts, a standby, or after a restore.
# shellcheck source=tests/system/lib/mirror_lib.sh
. "$(dirname "$0")/../lib/mirror_lib.sh"
OWN=$T/own OTHER=$T/other

end_privileges_test() {
	unmount_quietly "$OWN"
	unmount_quietly "$OTHER"
	end_sites
}
CLEANUP=end_privileges_test

as_nobody() { setpriv --reuid 65534 --regid 65534 --clear-groups "$@"; }
grant() { at a access grant mount "$1" --volume "/$2" --make-key "$T/$1.key" "${@:3}"; }
mount_at() { # mount_at DIR OPTIONS
	unmount_quietly "$1"
	at a mount "$(endpoints_of a)" "$1" -o "$2"
}
plant() {
	install -m 4755 "$(command -v id)" "$1/suid"
	install -m 2755 "$(command -v id)" "$1/sgid"
	install -m 755 "$(command -v cat)" "$1/cap"
	setcap cap_dac_read_search=ep "$1/cap"
	mknod -m 666 "$1/zero" c 1 5
	mkdir -m 2777 "$1/team"
	chgrp 3000 "$1/team"
}
gains() { # gains DIR: what the planted files give to a user
	[ "$(as_nobody "$1/suid" -u)" = 65534 ] || echo -n u
	[ "$(as_nobody "$1/sgid" -g)" = 65534 ] || echo -n g
	as_nobody "$1/cap" /dev/null || echo -n 'no program'
	! as_nobody "$1/cap" "$T/secret" 2>/dev/null || echo -n c
	! as_nobody head -c 1 "$1/zero" >/dev/null 2>&1 || echo -n d
}
shows() { # shows DIR: the same by their attributes
	[ ! -u "$1/suid" ] || echo -n u
	[ ! -g "$1/sgid" ] || echo -n g
	[ -z "$(getcap "$1/cap")$(getfattr -m capability "$1/cap" 2>&1)" ] || echo -n c
	[ "$(stat -c %t:%T "$1/zero")" = 0:0 ] || echo -n d
	[ "$(stat -c %a:%g "$1/team")" = 2777:3000 ] || echo -n 'no directory'
}
is() { [ "$("$1" "$2")" = "$3" ] || die "$2 $1 '$("$1" "$2")', and not '$3'"; }
harmless() { is gains "$1" '' && is shows "$1" ''; }
privileged() { is gains "$1" ugcd && is shows "$1" ugcd; }
keeps_them_hidden() { # keeps_them_hidden VOLUME: the store has the bits
	harmless "$A/$1"
	grant "${1//\//-}-again" "$1"
	mount_at "$OWN" "keyfile=$T/${1//\//-}-again.key"
	is shows "$OWN" ugcd
}

test_start() {
	chmod 755 "$T"
	mkdir "$OWN" "$OTHER"
	install -m 600 /dev/null "$T/secret"
	sites_up
	step
	at a access close --yes
	site_down a
	site_up a
	for volume in shop honest; do at a volume create /$volume; done
	mkdir "$A/plain"
	plant "$A/plain"
	plant "$A/honest"
	grant shop shop
	mount_at "$OWN" "keyfile=$T/shop.key"
	plant "$OWN"
}
test_other_mounts_hide_the_privileges() {
	local options
	harmless "$A/shop"
	for options in cache=close cache=fsync kernel_leases attr_timeout=60s,entry_timeout=60s notify suid,dev; do
		mount_at "$OTHER" $options
		harmless "$OTHER/shop"
		privileged "$OTHER/honest"
	done
	mount_at "$OTHER" subdir=/shop
	harmless "$OTHER"
	(cd "$A" && at a txn -- sh -c '[ ! -u shop/suid ] && [ -u honest/suid ]')
}
test_other_files_keep_their_privileges() {
	privileged "$A/plain"
	privileged "$A/honest"
	as_nobody mkdir "$A/shop/team/new"
	[ "$(stat -c %g "$A/shop/team/new")" = 3000 ]
	[ -g "$A/shop/team/new" ]
	mknod -m 0 "$A/shop/whiteout" c 0 0
	rm "$A/shop/whiteout"
}
test_confined_mounts() {
	is shows "$OWN" ugcd
	is gains "$OWN" ''
	ln -s "$PAXFS" "$T/mount.paxfs"
	"$T/mount.paxfs" "$(endpoints_of a)" "$OWN" -o remount,rw
	is gains "$OWN" ''
	mount_at "$OTHER" "keyfile=$T/shop.key,suid,dev"
	privileged "$OTHER"
	grant web shop --read-only
	mount_at "$OTHER" "keyfile=$T/web.key"
	harmless "$OTHER"
	grant tools honest --read-only
	mount_at "$OTHER" "keyfile=$T/tools.key"
	privileged "$OTHER"
}
test_a_remount_of_a_confined_part_keeps_nosuid() {
	unmount_quietly "$OTHER"
	mkdir "$OWN/part"
	plant "$OWN/part"
	mount --bind "$OWN/part" "$OTHER"
	ln -sf "$PAXFS" "$T/mount.paxfs"
	"$T/mount.paxfs" "$(endpoints_of a)" "$OTHER" -o remount,rw
	is gains "$OTHER" ''
	umount "$OTHER"
	rm -r "$OWN/part"
}
# mount(8) turns `-o remount,suid,dev` into these options.
test_a_remount_of_another_subdirectory_lifts_nosuid() {
	mount_at "$OTHER" subdir=/plain,nosuid,nodev
	is gains "$OTHER" ''
	ln -sf "$PAXFS" "$T/mount.paxfs"
	"$T/mount.paxfs" "$(endpoints_of a)" "$OTHER" -o rw,relatime,remount
	privileged "$OTHER"
}
test_a_change_of_owner_removes_hidden_bits() {
	mkdir -m 2775 "$OWN/given"
	install -m 6755 -o 7 /dev/null "$OWN/given/owner"
	install -m 6755 -o 7 /dev/null "$OWN/given/group"
	chown 0 "$A/shop/given/owner"
	chgrp 5 "$A/shop/given/group" "$A/shop/given"
	[ "$(stat -c %a "$OWN/given"{,/owner,/group} | xargs)" = '2775 755 755' ]
	rm -r "$OWN/given"
}
test_a_grant_counts_at_once_and_for_ever() {
	at a volume create /late
	plant "$A/late"
	mount_at "$OTHER" attr_timeout=60s,entry_timeout=60s
	privileged "$OTHER/late"
	grant late late
	is gains "$OTHER/late" ''
	at a access revoke late
	at a volume set /late --quota 1G
	mv "$A/late" "$A/later"
	is gains "$A/later" ''
	mount_at "$OTHER" rw
	harmless "$OTHER/later"
}
test_files_leave_without_them() {
	refuses 1 cross-device ln "$A/shop/suid" "$A/plain/link"
	mount_at "$OTHER" nosuid,nodev
	cp -a "$OTHER/shop" "$OTHER/copy"
	harmless "$A/copy"
	chmod u+s "$A/copy/suid"
	is gains "$A/copy" u
}
test_snapshots() {
	at a snapshot create before
	mount_at "$OTHER" snapshot=before
	is shows "$OTHER/shop" ''
	is shows "$OTHER/honest" ugcd
	at a snapshot restore before /shop --to /honest/shop 2>&1 | grep 'restored 4 files without'
	harmless "$A/honest/shop"
	rm -r "$A/honest/shop"
	at a snapshot restore before /shop/suid --to /plain/single
	[ ! -u "$A/plain/single" ]
	at a snapshot restore before /honest --to /honest2
	privileged "$A/honest2"
	rm "$OWN"/{suid,zero}
	chmod 755 "$OWN/sgid"
	at a snapshot restore before /shop --yes
	is shows "$OWN" ugcd
	at a snapshot restore before /shop --to /second
	keeps_them_hidden second
}
test_a_removed_volume_in_a_snapshot() {
	at a volume create /gone
	plant "$A/gone"
	grant gone gone
	at a snapshot create gone
	cp -a "$A/gone" "$A/same"
	at a access revoke gone
	at a volume rm /gone --recursive
	at a snapshot restore gone /gone/suid
	[ "$(as_nobody "$A/gone/suid" -u)" = 65534 ]
	at a volume rm /gone --recursive
	mv "$A/same" "$A/gone" # a plain directory with equal contents, so only attributes change
	at a snapshot restore gone /gone --yes
	harmless "$A/gone"
}
restores() { # restores ARCHIVE NAME
	at a restore "$1" --into "/$2"
	keeps_them_hidden "$2/shop"
	privileged "$A/$2/honest"
	privileged "$A/$2/plain"
	at a restore "$1" --path shop --into "/honest/$2" 2>&1 | grep 'restored 4 files without'
	harmless "$A/honest/$2"
	at a restore "$1" --path shop/zero --into "/$2-zero"
	[ -z "$(find "$A/$2-zero" -type c -perm /777)" ]
	at a restore "$1" --local "$T/$2"
	is shows "$T/$2/shop" ''
	is shows "$T/$2/honest" ugcd
	rm -r "${A:?}/honest/$2"
}
test_backups() {
	at a volume create /devices
	mknod "$A/devices/zero" c 1 5
	at a backup "$T/all.tar"
	restores "$T/all.tar" restored
	[ "$(stat -c %t:%T "$A/restored/devices/zero")" = 1:5 ]
	mkdir "$T/untarred"
	tar -xf "$T/all.tar" --xattrs --xattrs-include='security.*' -C "$T/untarred"
	is shows "$T/untarred/shop" ''
	is shows "$T/untarred/honest" ugcd
}
test_what_the_last_release_has_made() {
	[ -x "$RELEASE" ] || { skip 'it needs the last release' && return; }
	PAXFS=$RELEASE at a restore "$T/all.tar" --local "$T/by-release"
	PAXFS=$RELEASE at a backup "$T/old.tar"
	restores "$T/old.tar" old
	at a volume create /old-shop
	PAXFS=$RELEASE grant old-shop old-shop
	PAXFS=$RELEASE mount_at "$OWN" "keyfile=$T/old-shop.key"
	plant "$OWN"
	privileged "$OWN"
	at a mount --upgrade "$OWN"
	is gains "$OWN" ''
	unmount_quietly "$OWN"
	PAXFS=$RELEASE at a access revoke old-shop
	harmless "$A/old-shop"
}
test_a_standby_and_its_promotion() {
	at a access grant mirror site --make-key "$T/site.key"
	step --from-key "$T/site.key"
	harmless "$B/latest/shop"
	at b mirror promote --force --yes
	unmount_quietly "$OTHER"
	at b mount "$(endpoints_of b)" "$OTHER"
	harmless "$OTHER/shop"
	privileged "$OTHER/honest"
}
# Both sites give the next id to a volume, and the fail-back replaces the tenant's record.
test_a_snapshot_from_before_a_fail_back() {
	at a volume create /diverged
	plant "$A/diverged"
	grant diverged diverged
	at a snapshot create diverged
	at a access revoke diverged
	at b volume create /fresh
	plant "$OTHER/fresh"
	unmount_quietly "$OWN"
	at a mirror demote --force
	at a mirror follow --once --from "$(endpoints_of b)"
	at b mirror demote --force
	at a mirror promote
	mount_at "$OTHER" rw
	privileged "$OTHER/fresh"
	at a snapshot restore diverged /diverged --to /fresh/back
	harmless "$OTHER/fresh/back"
	at a backup --snapshot diverged "$T/diverged.tar"
	at a restore "$T/diverged.tar" --local "$T/diverged"
	is shows "$T/diverged/diverged" ''
}
run_tests
