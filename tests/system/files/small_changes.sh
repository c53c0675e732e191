#!/bin/bash
# `backup --blocks` and `snapshot diff` cost what has changed.
# shellcheck source=tests/system/lib/shards_lib.sh
. "$(dirname "$0")/../lib/shards_lib.sh"

unset DOOR
SEED=${SEED:-1}

scribble() { dd if=/dev/urandom of="$1" bs=4k seek="$2" count="${3:-1}" conv=notrunc,fsync status=none; }
backup() { px backup --blocks --path vm "$T/$1" ${2:+--base "$T/$2"} "${@:3}"; } # backup NAME [BASE [OPTION...]]
is_small() { [ "$(stat -c %s "$T/$1")" -lt 150000 ]; }
restores() { # restores FILE ARCHIVE...
	(cd "$T" && px restore "${@:2}" --into "$MNT/back")
	cmp "$1" "$MNT/back/image"
	rm -r "$MNT/back"
}
move_away() { px shards move "$(shard_of "$1")" $(($(group_of "$1") % 4 + 1)) --wait; }
traffic() {
	local url
	url=$(px local status --data "$T/data" -o json | jq -r 'first(.. | .metrics? // empty)')
	curl -sf --noproxy '*' "${url%/metrics}/metrics" | awk '/^paxfs_network_bytes_total/ {n += $2} END {printf "%d", n}'
}

test_start() {
	store_up 1 4
	px balance --off
	mkdir "$MNT/vm"
	scribble "$MNT/vm/image" 0 2048
	scribble "$MNT/vm/image" 16000 1024 # into the second stripe
}

test_one_block_changes() {
	endpoints
	backup full
	px snapshot create before
	scribble "$MNT/vm/image" 1000
	px snapshot create after
	backup one full -o json | jq -e '.blocks and .stored_bytes == 32768'
	restores "$MNT/vm/image" full one
	[ "$(px snapshot diff before)" = "M vm/image" ]
	[ "$(px snapshot diff before after)" = "M vm/image" ]
	px snapshot rm --with-older after
}

test_a_chain_of_blocks_outlasts_a_move() {
	endpoints
	scribble "$MNT/vm/image" 7
	move_away "$MNT/vm/image"
	scribble "$MNT/vm/image" 16500
	fallocate -p -o 2M -l 1M "$MNT/vm/image"
	backup two one --compress zstd
	is_small two
	px txn --mount "$MNT" -- dd if=/dev/urandom of="$MNT/vm/image" bs=4k seek=1001 count=1 conv=notrunc
	backup three two
	is_small three
	px backup --verify "$T"/{full,one,two,three}
	restores "$MNT/vm/image" full one two three
	[ "$(tar -tf "$T/three" | xargs)" = ".paxfs-blocks/image .paxfs-manifest" ]
}

test_another_base_gives_whole_files() {
	endpoints
	px snapshot create earlier
	px backup --path vm "$T/plain"
	scribble "$MNT/vm/image" 9
	exits 0 'as a whole, because .* without --blocks' backup later plain
	exits 0 'as a whole, because .* not of an earlier snapshot' backup earlier later --snapshot earlier
	restores "$MNT/.paxfs/snapshots/earlier/vm/image" plain later earlier
}

change_at_random() { # many calls fail
	local names dirs from to
	mapfile -t names < <(find "$MNT/t/r" -mindepth 1 | sort)
	mapfile -t dirs < <(find "$MNT/t/r" -type d | sort)
	from=${names[RANDOM % ${#names[@]}]} to=${dirs[RANDOM % ${#dirs[@]}]}/$((RANDOM % 5))
	case $((RANDOM % 9)) in
	0) mkdir "$to" ;;
	1) head -c 600K /dev/zero | px put "${to#"$MNT"}" ;; # it spreads
	2 | 3) mv -T "$from" "$to" ;;
	4 | 5) echo more >>"$from" ;;
	6) setfattr -n user.a -v $RANDOM "$from" ;;
	7) chown $RANDOM "$from" ;;
	8) rm -d "$from" ;;
	esac || true
}

# A diff of the whole store asks the nodes for the changes. A diff of a small tree walks it.
test_a_diff_prints_what_a_walk_finds() {
	local n pair
	endpoints
	mkdir -p "$MNT"/t/r/{0,1,2}/{0,1}
	touch "$MNT"/t/r/{0,1,2}/{0,1}/{2,3}
	for n in 0 1 2; do ln "$MNT/t/r/$n/0/2" "$MNT/t/link$n"; done
	for n in 0 1 2 3 4; do
		for _ in {1..12}; do change_at_random; done
		[ "$n" != 2 ] || move_away "$MNT/t/r"
		px snapshot create "r$n"
	done
	for pair in 01 12 23 34 04 41; do
		px snapshot diff "r${pair:0:1}" "r${pair:1}" >"$T/diff"
		[ -s "$T/diff" ]
		px snapshot diff "r${pair:0:1}" "r${pair:1}" --path t | diff - "$T/diff"
		[ "${pair:1}" != 4 ] || px snapshot diff "r${pair:0:1}" | diff - "$T/diff"
	done
}

test_the_traffic_of_a_diff_follows_the_changes() {
	local start pruned walked
	endpoints
	mkdir "$MNT/many"
	(cd "$MNT/many" && touch {1..3000})
	head -c 600K /dev/zero | px put many/spread
	px snapshot create a
	echo more | tee -a "$MNT"/many/{7,spread}
	mv "$MNT/many" "$MNT/moved"
	px snapshot create b
	start=$(traffic)
	px snapshot diff a b >"$T/diff"
	pruned=$(($(traffic) - start))
	px snapshot restore b / --dry-run # it walks both trees
	walked=$(($(traffic) - start - pruned))
	note "$pruned bytes; the full walk needs $walked"
	[ "$(wc -l <"$T/diff")" = 3 ]
	[ $((pruned * 10)) -lt "$walked" ]
	start=$(traffic)
	px snapshot diff a | diff - "$T/diff"
	pruned=$(($(traffic) - start))
	note "$pruned bytes with the live tree"
	[ $((pruned * 10)) -lt "$walked" ]
}

test_a_diff_sees_what_a_mount_has_not_sent() {
	local n
	endpoints
	EP=$PAXFS_ENDPOINTS MOUNT_OPTIONS=cache=fsync second_mount
	for n in 1 2 3; do
		mkdir -p "$MNT2/queued$n/below"
		touch "$MNT2/queued$n/below"/{1..100}
		[ "$(px snapshot diff b | grep -c "^A queued$n/")" = 102 ]
		chmod 600 "$MNT2/moved/$n"{00..99}
		[ "$(px snapshot diff b | grep -c "^M moved/$n")" = 100 ]
	done
	echo more >>"$MNT2/moved/9"
	px snapshot diff b --path moved | grep -x 'M moved/9'
}

# The first snapshots of this store are older than its change marks.
test_a_diff_reaches_behind_an_upgrade() {
	unmount_quietly "$MNT2"
	px local down --force --data "$T/data"
	rm -r "$T/data"
	unpack_store level5
	px local up --data "$T/data" --mount "$MNT"
	endpoints
	soon holds upgrade '.level >= 8'
	[ "$(px snapshot diff before after)" = "M docs/past" ]
	px backup --blocks --path docs --snapshot after "$T/old"
	scribble "$MNT/docs/numbers" 100
	px snapshot diff after >"$T/diff"
	grep -x 'M docs/numbers' "$T/diff"
	grep -x 'D docs/past' "$T/diff"
	px backup --blocks --path docs "$T/new" --base "$T/old" -o json | jq -e '.blocks and .stored_bytes == 32768'
	px restore "$T"/{old,new} --into back
	cmp "$MNT/docs/numbers" "$MNT/back/numbers"
}

run_tests
