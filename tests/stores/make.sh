#!/bin/bash
# Packs a small store of a released version: make.sh PAXFS NAME writes NAME.tar.xz and NAME.list beside this file.
# From 0.6.0 on, it also writes NAME-standby.tar.xz and NAME-backups.tar.xz, which have the same files.
# With FOUNDER=PROGRAM, that older release creates the store, and PAXFS upgrades it.
# Each format that a release has written keeps one (README.md). As root, in a network namespace of its own.
set -euo pipefail
if [ "${STORES_ALONE:-}" != 1 ]; then
	STORES_ALONE=1 exec unshare -n bash "$0" "$@"
fi
[ $# -eq 2 ] || { echo "usage: make.sh PAXFS NAME" >&2; exit 2; }
here=$(cd "$(dirname "$0")" && pwd)
paxfs=$(readlink -f "$1")
name=$2
# shellcheck source=tests/stores/tree.sh
. "$here/tree.sh"

make_past() { # the shards of the group of docs/ move to a new group, between two snapshots
	local group shard
	"$paxfs" balance --off
	echo 'before the move' >"$t/mnt/docs/past"
	"$paxfs" snapshot create before
	echo 'after the move' >"$t/mnt/docs/past"
	"$paxfs" groups add
	group=$("$paxfs" where -o json "$t/mnt/docs" | jq -e .group)
	for shard in $("$paxfs" shards -o json | jq -er ".shards[] | select(.group == $group).shard"); do
		"$paxfs" shards move "$shard" 3 --wait
	done
	"$paxfs" snapshot create after
	rm "$t/mnt/docs/past"
}

write_cells() { # write_cells NAME: a node that has just started may have no free cells yet
	for _ in $(seq 50); do
		dd if=<(yes "a $1 cell") of="$t/mnt/volume/$1" bs=256K count=1 iflag=fullblock status=none
		if grep -qs "a $1 cell" "$t"/data/n1/blocks/*; then return; fi
	done
	echo 'the node writes no cells: TMPDIR must lie on ext4 or XFS' >&2
	return 1
}
make_volume() { # with cells that the engine has flushed, and cells that only the log names
	"$paxfs" volume create "$t/mnt/volume" --quota 10M --inodes 100
	write_cells flushed
	"$paxfs" local down --data "$t/data"
	"$paxfs" local up --data "$t/data"
	write_cells logged
}

back_up() { "$paxfs" backup --dir "$t/backups" --blocks "$@"; }
make_backups() { # a chain of three, whose last two have changed blocks of the same file
	mkdir "$t/backups"
	head -c 2M <(yes layers) >"$t/mnt/layers"
	echo 'only in the full backup' >"$t/mnt/early"
	back_up
	rm "$t/mnt/early"
	printf first | dd of="$t/mnt/layers" bs=32K seek=1 conv=notrunc status=none
	back_up --compress zstd
	printf second | dd of="$t/mnt/layers" bs=32K seek=2 conv=notrunc status=none
	back_up --compress gzip
}
make_standby() { # killed in its second step, whose files the source then deletes
	local at follow follower i
	"$paxfs" local up --data "$t/standby/data" --nodes 1 --groups 1 --standby
	at=$(cat "$t/standby/data/endpoints")
	follow=("$paxfs" mirror follow --once --endpoints "$at" --from "$PAXFS_ENDPOINTS")
	"${follow[@]}" </dev/null
	for i in $(seq 20); do
		mkdir "$t/mnt/unfinished$i"
		head -c 256K <(yes unfinished) >"$t/mnt/unfinished$i/f"
	done
	"${follow[@]}" --rate 1M &
	follower=$!
	until "$paxfs" mirror --endpoints "$at" -o json | jq -e '.phase == "copying" and .percent > 15'; do
		kill -0 $follower
	done >/dev/null
	kill -9 $follower "$(cut -d' ' -f1 "$t/standby/data/n1.pid")"
	rm -r "$t"/mnt/unfinished*
}
pack() { # pack NAME PARENT DIR
	rm -f "$2/$3"/*.log "$2/$3"/*.pid "$2/$3"/n1/engine/LOG*
	dig_holes "$2/$3"
	tar -C "$2" --sort=name --owner=0 --group=0 --numeric-owner -S -cf - "$3" | xz -9e >"$here/$1.tar.xz"
	ls -l "$here/$1.tar.xz"
}

ip link set lo up
t=$(mktemp -d)
export PAXFS_KEY_DIR=$t/keys
trap 'umount -l "$t/mnt" 2>/dev/null; rm -rf "$t"' EXIT
if [ -n "${FOUNDER:-}" ]; then
	"$FOUNDER" local up --data "$t/data" --nodes 1 --groups 2
	"$FOUNDER" local down --data "$t/data"
fi
"$paxfs" local up --data "$t/data" --mount "$t/mnt" --nodes 1 --groups 2
PAXFS_ENDPOINTS=$(cat "$t/data/endpoints")
export PAXFS_ENDPOINTS
[ -z "${FOUNDER:-}" ] || "$paxfs" upgrade --finish
fill_tree "$t/mnt"
setfacl -m u:7:rwx "$t/mnt/many/file5" 2>/dev/null || echo "this version has no access lists"
"$paxfs" mput accounts/a=90 accounts/b=110
if "$paxfs" snapshot --help >/dev/null 2>&1; then make_past; fi
if "$paxfs" volume --help >/dev/null 2>&1; then make_volume; fi
if "$paxfs" mirror --help >/dev/null 2>&1; then
	make_backups
	make_standby
	"$paxfs" scrub --wait
	pack "$name-backups" "$t" backups
	pack "$name-standby" "$t/standby" data
fi
list_tree "$t/mnt" >"$here/$name.list"

# Killed in mid-work: the log holds what the engine has not, an orphan is open, a lock is held.
exec 8>"$t/mnt/gone" 9<"$t/mnt/docs/numbers"
seq 5000 >&8
rm "$t/mnt/gone"
flock -s 9
kill -9 "$(cut -d' ' -f1 "$t/data/n1.pid")"
umount -l "$t/mnt"
exec 8>&- 9<&-
pack "$name" "$t" data
