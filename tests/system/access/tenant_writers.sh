#!/bin/bash
# A key that may write in its volumes, beside a trusted mount. The nodes refuse nothing that a mount sends.
# shellcheck source=tests/system/lib/access_lib.sh
. "$(dirname "$0")/../lib/access_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"

ip address add 192.0.2.1/32 dev lo
at() { echo "192.0.2.1:$((7400 + $1))"; }
as() { PAXFS_KEY_FILE=$T/$1.key "${@:2}"; }
EP=$(at 1),$(at 2),$(at 3)
export PAXFS_ENDPOINTS=$EP
mkdir "$MNT" "$MNT2"
V=$MNT/sites/shop

grant() { px access grant mount "$1" --volume /sites/shop --make-key "$T/$1.key" "${@:2}"; }
mount_as() { # mount_as KEY [OPTIONS]
	unmount_quietly "$MNT2"
	PAXFS_KEY_FILE=$T/$1.key "$PAXFS" mount -f "$EP" "$MNT2" -o "${2:-rw}" >>"$T/data/tenant.log" 2>&1 3>&- &
	remember tenant $!
	until_true 60 mountpoint -q "$MNT2"
}
no_refusals() { [ "$(px status -o json | jq '[.nodes[].refused | .role + .session] | add')" = 0 ]; }

has_data() { px fsck -o json | jq -e '.blocks > 0'; }
has_no_files() { px fsck -o json | jq -e '.files + .orphans + .blocks == 0'; }
janitors() { holds clients "map(select(.name | startswith(\"controller\"))) | length == $1"; }
next_controller() { px groups lead 0 $(($(px groups -o json | jq -e '.groups[0].leader') % 3 + 1)); }

test_start() {
	for node in 1 2 3; do serve $node --id $node; done
	px create -e "$EP" --groups 4
	px volume create --parents /sites/shop --quota 1G
	grant shop
	grant fast --cache-fsync
	px mount "$EP" "$MNT"
}

test_programs_write_in_each_mode() {
	local options
	for options in rw cache=close cache=fsync kernel_leases exclusive spreadall notify; do
		mount_as fast $options
		cp -a "$SOURCES/kv/access" "$MNT2/tree"
		mkdir -p "$MNT2/a/b"
		mv "$MNT2/tree" "$MNT2/a/b/"
		chmod 750 "$MNT2"
		setfattr -n user.mode -v $options "$MNT2"
		dd if=/dev/urandom of="$MNT2/big" bs=1M seek=62 count=4 status=none
		sqlite3 "$MNT2/db" 'create table t(x); insert into t values (42)'
		(cd "$MNT2" && px txn -- sh -c 'mv a/b b && touch b/1 b/2 b/3 && ln -s big link')
		px txn -m "$MNT2" --reserve -- mv "$MNT2/b/1" "$MNT2/one"
		sync "$MNT2"
		diff -r --no-dereference "$V" "$MNT2"
		rm -r "${MNT2:?}"/*
		no_refusals
	done
	px fsck
}

test_data_ends_at_16_tib() {
	local options
	for options in rw cache=close cache=fsync; do
		mount_as fast $options
		dd if=/dev/zero of="$MNT2/far" bs=1 count=1 seek=$((2 ** 44 - 1)) conv=fsync
		exits 1 'File too large' dd if=/dev/zero of="$MNT2/far" bs=1 count=1 seek=$((2 ** 44))
		rm "$MNT2/far"
	done
	no_refusals
}

test_cache_fsync_needs_its_right() {
	unmount_quietly "$MNT2"
	exits 1 'may not use cache=fsync.*--cache-fsync' as shop px mount "$EP" "$MNT2" -o cache=fsync
	exits 2 'only a mount with --volume' px access grant mount other --cache-fsync
	exits 2 'without --read-only' grant other --cache-fsync --read-only
	px access ls | grep -A 1 '^fast  *mount' | grep -x '  in /sites/shop; may use cache=fsync'
	px access ls -o json | jq -e '.passes[] | select(.name == "shop") | .read_only or .cache_fsync | not'
	exits 1 'confined to /sites/shop' as shop px put sites/shop/file text
}

# The remover leaves, so somebody else must finish its batch.
stays_open() { # stays_open DIRECTORY COMMAND...: the command removes `open` elsewhere, and unmounts
	head -c 300K /dev/urandom | tee "$T/open" >"$1/open"
	exec 5<"$1/open"
	next_controller
	"${@:2}" 5<&-
	next_controller
	soon janitors 1
	has_data
	cmp "$T/open" - <&5
	exec 5<&-
	soon has_no_files
}
remove_as_tenant() { mount_as shop && rm "$MNT2/open" && umount "$MNT2"; }
remove_as_admin() { px mount "$EP" "$MNT" && rm "$V/open" && umount "$MNT" && soon holds clients 'length == 2'; }
test_deleted_files_stay_open_in_both_directions() {
	stays_open "$V" remove_as_tenant
	umount "$MNT"
	mount_as shop
	stays_open "$MNT2" remove_as_admin
	no_refusals
}

test_the_files_of_the_only_mount_are_freed_after_its_death() {
	mount_as shop session_timeout=5
	head -c 3M /dev/zero >"$MNT2/open"
	exec 5<"$MNT2/open"
	rm "$MNT2/open"
	has_data
	signal_now KILL "$(pid_of tenant)"
	exec 5<&-
	umount -l "$MNT2"
	until_true 120 has_no_files
	no_refusals
}

test_locks_wait_for_trusted_mounts() {
	local play
	px mount "$EP" "$MNT"
	mount_as shop
	for play in ranges wake deadlock; do
		timeout 60 "$PROG/lockplay" "$V" "$MNT2" $play
		timeout 60 "$PROG/lockplay" "$MNT2" "$V" $play
	done
	no_refusals
}

claims_places() { [ "$(mount_figure "$MNT2" claims)" -gt 0 ]; }
test_revoking_ends_its_writes_and_claims() {
	local revoked
	mount_as fast cache=fsync
	mkdir "$MNT2/busy"
	(while : >"$MNT2/busy/$((RANDOM % 50))"; do :; done) 3>&- &
	remember writer $!
	until_true 20 claims_places
	freeze "$(pid_of tenant)" # it gives no claim back
	px access revoke fast
	revoked=$(now_ms)
	touch "$V/busy/trusted"
	note "a trusted mount waited $(($(now_ms) - revoked)) ms for the claim"
	[ $(($(now_ms) - revoked)) -lt 1000 ]
	stat -c '%n %y' "$V"/busy/* >"$T/before"
	pass_seconds 2 # it must then confirm its session before it answers from memory
	kill -CONT "$(pid_of tenant)"
	until_true 20 gone "$(pid_of writer)"
	stat -c '%n %y' "$V"/busy/* | diff "$T/before" -
	exits 1 'Permission denied' timeout 20 cat "$MNT2/busy/0"
	umount "$MNT2"
	until_true 30 gone "$(pid_of tenant)"
}

test_the_controller_leaves_after_the_last_writer() {
	janitors 1
	px access revoke shop
	soon janitors 0
	px fsck
}

test_remnants_of_its_deleted_volume_stay_out_of_the_store() {
	px volume create /gone
	px access grant mount gone --volume /gone
	px access revoke gone
	px volume set /gone --quota 1G
	echo remnant >"$MNT/gone/file"
	"$PROG/damage" "$EP" no-name /gone/file
	px volume rm /gone
	soon exits 4 'its volume is gone.*--adopt-all' px fsck --repair
	[ ! -e "$MNT/lost+found" ]
	exits 16 'needs --repair' px fsck --adopt-all
	exits 1 ': repaired' px fsck --repair --adopt-all
	grep -r remnant "$MNT/lost+found"
}

stores_files() { px backup "$T/$2" --path /later ${3:+--base "$T/$3"} -o json | jq -e ".stored_files == $1"; }
test_a_backup_gives_it_no_data_from_before_the_grant() {
	px volume create /later
	echo text >"$MNT/later/file"
	stores_files 1 full
	px access grant mount later --volume /later
	stores_files 1 first full
	stores_files 0 second first
	px access revoke later
}

at_prompt() {
	local PATH=${PAXFS%/*}:$PATH
	if [ "$1" = web1 ]; then PAXFS_KEY_DIR=$T/web1 PAXFS_ENDPOINTS='' eval "$2"; else eval "$2"; fi
}
test_the_manual() {
	type_page operate/access 'Confine a mount to volumes' '' "s|/srv|$MNT2|; s|/sites/shop|/sites/blog|"
	echo one >"$MNT2/file"
	[ "$(cat "$MNT/sites/blog/file")" = one ]
}

run_tests
