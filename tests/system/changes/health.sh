#!/bin/bash
# A store in its first days: what `health` says of one copy, moves and backups; the mounts' versions; a shared btrfs.
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"

one_copy='any(.notes[]; test("only one copy"))'
backup_age() { px health --backup-age 1h -o json | jq .backup_age_seconds; }
warns_of_backup() { # warns_of_backup LIMIT
	{ px health --backup-age "$1" -o json || true; } | jq -e 'any(.findings[]; .trouble == "backup")'
}
# The leader reads the catalog before it takes a snapshot.
catalog_is_read() { px snapshot create "read-$1"; }

test_one_copy() {
	found 1 2
	join 2
	soon exits 0 '^OK: .*note: .*only one copy.*add 1 node' px health --window 2
}
grow_and_hand_over() {
	local i
	px balance --on --wait
	for i in $(seq 12); do px groups lead $((i % 2)) $((1 + i % 3)); done
	px groups add
}
test_moves_are_not_critical() {
	local mover
	endpoints
	px balance --off
	join 3
	grow_and_hand_over &
	mover=$!
	until gone $mover; do px health || true; done >"$T/checks"
	wait $mover
	! grep -E '^(CRITICAL|UNKNOWN)' "$T/checks" || die "a move raised an alarm"
	note "$(wc -l <"$T/checks") checks"
	soon all_on 1,2,3
	holds health "$one_copy | not"
}
test_age_of_the_last_backup() {
	local began
	endpoints
	faulty_mount
	mkdir "$MNT/part"
	px snapshot create early
	px backup --path part "$T/part.tar"
	exits 1 . px backup /dev/full
	catalog_is_read 1
	exits 1 'no backup of the whole store' px health --all --backup-age 1h
	holds health '.backup_age_seconds == null and all(.findings[]; .trouble != "backup")'
	px backup --snapshot early "$T/early.tar"
	soon holds health '.backup_age_seconds >= 4'
	warns_of_backup 3s
	began=$SECONDS
	px backup "$T/full.tar"
	px backup --snapshot early "$T/again.tar" # does not hide the newer one
	px groups lead 0 $((1 + $(leader_of 0) % 3))
	[ "$(backup_age)" -le $((SECONDS - began + 1)) ]
	! warns_of_backup 1h || die "the backup is fresh"
}
test_versions_of_mounts() {
	local own released both
	endpoints
	need_release
	own=$(px --version | awk '{print $2}')
	released=$("$RELEASE" --version | awk '{print $2}')
	PAXFS=$RELEASE another_mount rw
	both="map(select(.name | test(\"/mnt\"))) | sort_by(.name) | map(.version) == [\"$own\", \"$released\"]"
	soon holds clients "$both"
	holds upgrade ".mounts | $both"
	exits 0 " $released +[^ ]*:$MNT2" px clients
	exits 0 " $released +[^ ]*:$MNT2" px upgrade
	PAXFS_KEY_FILE=$(mount_key) holds clients 'length >= 2 and all(.version == null)'
	PAXFS_KEY_FILE=$(mount_key) holds upgrade '.mounts == null'
	PAXFS=$RELEASE px snapshot ls # the time of the backup lies beside the catalog
	umount "$MNT2"
	soon holds upgrade '.mounts | length == 1'
}
offers_a_third() {
	local offered free
	read -r offered free < <(df -m --output=avail "$MNT" "$T/data/n9" | tail -n 2 | xargs)
	echo "df offers $offered MiB of $free"
	[ "$offered" -gt 0 ] && [ "$offered" -le $((free / 3)) ]
}
test_subvolumes_of_btrfs_are_one_disk() {
	local i
	clear_away
	make_disk 9 btrfs:1500
	for i in 1 2 3; do
		btrfs -q subvolume create "$T/data/n9/$i"
		mkdir "$T/data/n$i"
		mount --bind "$T/data/n9/$i" "$T/data/n$i"
	done
	found 3 1
	faulty_mount
	soon offers_a_third
	note "$(offers_a_third)"
	clear_away
}
run_tests
