#!/bin/bash
# Packs the data directories that a release has left: make_nodes.sh NAME PAXFS... writes NAME.tar.xz beside this file.
# README.md lists the names, and the programs that each one needs.
# As root, in a network namespace of its own. Node N has port 7400 + N, as in tests/system/lib/elastic_lib.sh.
set -euo pipefail
if [ "${STORES_ALONE:-}" != 1 ]; then
	STORES_ALONE=1 exec unshare -n bash "$0" "$@"
fi
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/stores/tree.sh
. "$here/tree.sh"

# ---- stores ----

await() { # await COMMAND...
	local end=$((SECONDS + 300))
	until "$@" >/dev/null 2>&1; do
		[ $SECONDS -lt $end ] || { echo "waited in vain for: $*" >&2 && return 1; }
		sleep 0.1
	done
}
at() { echo "127.0.0.1:$((7400 + $1))"; }
serve() { # serve NODE [OPTION...]
	: >ready
	"$paxfs" node --data "data/n$1" --listen "$(at "$1")" --ready-fd 9 "${@:2}" 9>ready 2>>"n$1.log" &
	pids[$1]=$!
	await test -s ready
}
stop() { # stop SIGNAL NODE...: the mount is node 0
	local n chosen=()
	for n in "${@:2}"; do
		chosen+=("${pids[n]}")
		unset 'pids[n]'
	done
	kill "-$1" "${chosen[@]}"
	wait "${chosen[@]}" 2>/dev/null || [ "$1" = KILL ]
}
found() { # found init|create NODES GROUPS
	local n
	for n in $(seq "$2"); do serve "$n" --id "$n"; done
	for n in $(seq "$2"); do at "$n"; done | paste -sd, >data/endpoints
	PAXFS_ENDPOINTS=$(<data/endpoints)
	export PAXFS_ENDPOINTS
	"$paxfs" "$1" --endpoints "$PAXFS_ENDPOINTS" --groups "$3"
}
mount_it() {
	"$paxfs" mount -f "$PAXFS_ENDPOINTS" mnt 2>>mount.log &
	pids[0]=$!
	await mountpoint -q mnt
}
unmount_it() {
	umount mnt
	wait "${pids[0]}"
	unset 'pids[0]'
}
holds() { "$paxfs" "$1" -t 1 -o json | jq -en "input | $2" || [ "${PIPESTATUS[1]}" = 0 ]; } # holds COMMAND CONDITION
is_copying() { holds groups '.groups[1].move == "copying"'; }
fill_small_tree() { fill_tree "$1" 15000 && rm "$1/sparse"; } # it packs and hashes quickly
with_a_tree() { # with_a_tree init|create GROUPS
	found "$1" 3 "$2"
	mount_it
	mkdir mnt/tree mnt/busy
	fill_small_tree mnt/tree
	list_tree mnt/tree >list
}

# ---- load ----

# Each file holds its own name. It is written in one directory, and renamed into another.
writer() { # writer NAME
	local n=0 file
	while file=busy/$((++n % 8))/$1$n; do
		echo "$file" >"mnt/busy/new.$1" && mv "mnt/busy/new.$1" "mnt/$file" || return 0
		echo "$file" >>acked
	done
}
has_acked() { [ "$(wc -l <acked)" -ge "$1" ]; }
load_goes_on() { await has_acked $(($(wc -l <acked) + $1)); } # load_goes_on FILES
load_start() {
	local name
	mkdir mnt/busy/{0..7}
	: >acked
	for name in a b c; do writer $name 2>/dev/null & done
	load_goes_on 20
}
is_in_doubt() { # leaves nodes 2 and 3 frozen if node 1 has a prepared transaction
	kill -STOP "${pids[@]:2:2}"
	holds status 'any(.nodes[].groups[]?; .prepared > 0)' && return
	kill -CONT "${pids[@]:2:2}"
	load_goes_on 3
	false
}
kill_all() {
	stop KILL "${!pids[@]}"
	umount -l mnt
	wait
}

# ---- recipes ----

make_killed-0.1.0() {
	with_a_tree init 2
	load_start
	stop TERM 1 # its engine is then ahead of the others
	serve 1 --id 1
	load_goes_on 20
	await is_in_doubt
	kill_all
}
make_killed-0.2.0() {
	with_a_tree create 2
	"$paxfs" access grant mount mounts --make-key data/mount.key
	"$paxfs" balance --off
	head -c 8M <(yes ballast) >mnt/busy/ballast # its group takes two minutes to move
	"$paxfs" access grant node node4 >token
	serve 4 --token-file token --move-rate 64K
	load_start
	"$paxfs" groups members "$("$paxfs" where -o json mnt/busy/ballast | jq -e .group)" 1,2,4 &
	pids[9]=$!
	await holds groups 'any(.groups[]; .move == "copying")'
	load_goes_on 20
	holds groups 'any(.groups[]; .move == "copying")'
	kill_all
}
# That version repeats an aborted transfer under the same generation, which it first deletes by range.
make_killed-0.4.0() {
	with_a_tree init 1
	"$paxfs" balance --off
	"$paxfs" groups members 1 1 --yes
	await grep 'its replica on this node is deleted' n3.log
	stop TERM 3
	serve 3 --memory 16M --move-rate 1M
	head -c 24M <(yes 'the first try') | "$paxfs" put gone
	"$paxfs" groups members 1 1,2,3 &
	pids[9]=$!
	await grep -rq 'the first try' data/n3/engine data/n3/blocks
	stop KILL 9
	stop TERM 3
	"$paxfs" put gone short
	serve 3
	await "$paxfs" groups members 1 1,2,3
	load_start
	kill_all
}
make_killed-0.5.0() {
	with_a_tree init 2
	rmdir mnt/busy
	"$paxfs" volume create mnt/busy --quota 10M
	load_start
	"$paxfs" snapshot create amid
	load_goes_on 20
	stop TERM 1 # it flushes, while the others have the snapshot and all later changes only in their logs
	serve 1
	load_goes_on 20
	kill_all
}
make_full-0.1.0() { # the engine has a full disk of its own, so the log keeps all entries until it is full, too
	mount --mkdir -t tmpfs -o size=352m,mode=700 paxfs data/n1
	found init 1 2
	mount_it
	mkdir mnt/tree mnt/busy
	fill_small_tree mnt/tree
	list_tree mnt/tree >list
	stop TERM 1
	mv data/n1/engine engine
	mount --mkdir -t tmpfs -o size=2m,mode=700 paxfs data/n1/engine
	mv engine/* data/n1/engine
	serve 1 --id 1
	if yes | dd of=mnt/busy/full bs=1M iflag=fullblock oflag=sync 2>dd.log; then return 1; fi
	grep 'No space left' dd.log
	awk '/ copied/ {print $1}' dd.log >written
	kill_all
	cp -a data/n1 n1
	umount -R data/n1
	mv -T n1 data/n1
	rmdir engine
}
with_a_key() { # with_a_key init|create
	found "$1" 3 1
	"$paxfs" put key value
	await "$paxfs" scrub --wait # all copies have the key
}
make_stopped-0.4.0() {
	with_a_key init
	stop TERM 1 2 3
}
make_draining-0.4.0() {
	found init 3 1
	head -c 8M <(yes ballast) | "$paxfs" put ballast
	"$paxfs" put key value
	await "$paxfs" scrub --wait
	serve 4 --join "$(at 1)" --move-rate 64K
	"$paxfs" nodes drain 3
	await is_copying
	stop TERM 1 2 3 4
}
make_stopped-0.5.0() {
	found init 1 1
	"$paxfs" put kept APPLIED-LONG-AGO
	stop TERM 1
}
make_returned-0.5.0() { # the second program makes copies of the small files, and the first one outdates them
	make_stopped-0.5.0
	paxfs=${programs[1]} serve 1
	stop TERM 1
	serve 1
	"$paxfs" put later value
	stop TERM 1
}
make_replacing-0.6.0() { # node 3 is killed while it clears its directory for a successor
	with_a_key create
	stop KILL 3
	rm -r data/n3/log
	touch data/n3/replace
	strace -o /dev/null -e 'inject=/^renameat:signal=KILL:when=6' \
		"$paxfs" node --id 3 --data data/n3 --listen "$(at 3)" || [ $? = 137 ]
	[ "$(find data/n3/replaced.tmp -mindepth 1 -maxdepth 1 | wc -l)" -gt 1 ]
	stop TERM 1 2
}

back_up() { # back_up VERSION: a full and an incremental archive, and the listing of the latter
	mkdir "$1"
	echo 'only in the full backup' >mnt/early
	"$paxfs" backup "$1/full.tar"
	rm mnt/early
	echo "new in $1" >"mnt/docs/$1"
	"$paxfs" backup "$1/next.tar" --base "$1/full.tar"
	list_tree mnt >"$1/list"
}
make_archives() {
	local i name
	found init 1 2
	mount_it
	fill_tree mnt 15000
	truncate -s 1M mnt/sparse
	back_up 0.3.0
	for i in 1 2; do
		unmount_it
		stop TERM 1
		paxfs=${programs[i]}
		serve 1
		await "$paxfs" upgrade --finish
		mount_it
		back_up "0.$((3 + i)).0"
		"$paxfs" backup "0.$((3 + i)).0/mixed.tar" --base 0.3.0/next.tar
		"$paxfs" backup "0.$((3 + i)).0/docs.tar.zst" --path docs/deep --compress zstd
	done
	name=$(printf %0250d 0)
	perl -e 'chdir shift; $n = shift; mkdir($n), chdir($n) for 1 .. 70' mnt/docs/deep "$name"
	"$paxfs" backup 0.5.0/omits.tar --path docs/deep || [ $? = 4 ]
	rm -r "mnt/docs/deep/$name"
	unmount_it
	stop TERM 1
}

# ---- packing ----

pack() { # pack NAME
	rm -rf ./*.log ready token mnt cache data/n?/engine/LOG*
	dig_holes data
	tar --sort=name --owner=0 --group=0 --numeric-owner -S -cf - -- * | xz -8 >"$here/$1.tar.xz"
	ls -l "$here/$1.tar.xz"
}
leave() {
	[ $? = 0 ] || tail -n 5 ./*.log
	[ ${#pids[@]} = 0 ] || kill -KILL "${pids[@]}" || true
	umount -l mnt data/n1 2>/dev/null || true
	wait
	rm -rf "$t"
}

if [ $# -lt 2 ] || ! declare -F "make_$1" >/dev/null; then
	echo 'usage: make_nodes.sh NAME PAXFS...' >&2
	exit 2
fi
mapfile -t programs < <(readlink -f "${@:2}")
paxfs=${programs[0]}
pids=()
ip link set lo up
t=$(mktemp -d)
cd "$t"
trap leave EXIT
export PAXFS_KEY_DIR=$t/keys PAXFS_CACHE_DIR=$t/cache
mkdir data mnt
"make_$1"
pack "$1"
