#!/bin/bash
# Packs a small store of a released version: make.sh PAXFS NAME writes NAME.tar.xz and NAME.list beside this file.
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

ip link set lo up
t=$(mktemp -d)
export PAXFS_KEY_DIR=$t/keys
trap 'umount -l "$t/mnt" 2>/dev/null; rm -rf "$t"' EXIT
"$paxfs" local up --data "$t/data" --mount "$t/mnt" --nodes 1 --groups 2
fill_tree "$t/mnt"
setfacl -m u:7:rwx "$t/mnt/many/file5" 2>/dev/null || echo "this version has no access lists"
"$paxfs" mput --endpoints "$(cat "$t/data/endpoints")" accounts/a=90 accounts/b=110
if "$paxfs" snapshot --help >/dev/null 2>&1; then PAXFS_ENDPOINTS=$(cat "$t/data/endpoints") make_past; fi
if "$paxfs" volume --help >/dev/null 2>&1; then make_volume; fi
list_tree "$t/mnt" >"$here/$name.list"

# Killed in mid-work: the log holds what the engine has not, an orphan is open, a lock is held.
exec 8>"$t/mnt/gone" 9<"$t/mnt/docs/numbers"
seq 5000 >&8
rm "$t/mnt/gone"
flock -s 9
kill -9 "$(cut -d' ' -f1 "$t/data/n1.pid")"
umount -l "$t/mnt"
exec 8>&- 9<&-
rm -f "$t"/data/*.log "$t"/data/*.pid "$t"/data/n1/engine/LOG*
tar -C "$t" --sort=name --owner=0 --group=0 --numeric-owner -S -cf - data | xz -9e >"$here/$name.tar.xz"
ls -l "$here/$name.tar.xz"
