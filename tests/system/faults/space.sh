#!/bin/bash
# Users fill a store whose nodes have disks of different sizes, and empty it again. They get ENOSPC when `df` says so,
# the nodes keep their reserves, nothing acknowledged is lost, and the space returns. SPACE_ROUNDS=n: so often.
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"

ROUNDS=${SPACE_ROUNDS:-20}

fallocate_follows_df() {
	local free
	free=$(free_mib "$MNT")
	exits 1 'No space left' fallocate -l $((free + SLACK_MIB))M "$MNT/d0/sparse"
	[ "$free" -le $SLACK_MIB ] || fallocate -l $((free - SLACK_MIB))M "$MNT/d0/sparse"
	remove sparse
}
write_and_remove() { # write_and_remove MIB
	local turn
	for turn in $(seq 10); do
		put "$MNT" d0/again "$1" || die "turn $turn of writing and removing $1 MiB"
		remove again
	done
}

test_the_smallest_disk_is_the_limit() {
	new_store 3 tmpfs:360 tmpfs:600 tmpfs:800
	first=$(free_mib "$MNT")
	[ "$first" -le "$(free_mib "$T/data/n1")" ]
	fallocate_follows_df
	fill_as_offered "$MNT"
	note "df showed $first MiB, and $(stored_mib) MiB fitted"
	fallocate_follows_df
	not_overfilled
	nothing_lost
	empty
	space_returns "$first"
	put_many again $((first / 2))
}

# ---- ways to fill a store ----

with_plain_writes() { fill_as_offered "$MNT"; }
with_cache_close() {
	local i
	touch "$MNT2"/d{0..3}/late
	MNT=$MNT2 space_returns "$first" # each mount caches its own figure
	fill_as_offered "$MNT2"
	for i in 0 1 2 3; do # a write may fail, but one that succeeds is stored
		put "$MNT2" "d$i/late" 1 || no_space "$T/dd.out"
		if grep 'closing output' "$T/dd.out"; then die "a full store took a write, and dropped it"; fi
	done
}
overwrite_in_a_commit() { # overwrite_in_a_commit NAME: a file in each directory, all or none
	local offset i
	offset=$(some_offset 4)
	for i in 0 1 2 3; do put "$MNT" "d$i/$1" 4 || return; done
	# shellcheck disable=SC2016 # for the inner shell
	px txn --mount "$MNT" -- sh -ec 'for f in "$0"/d?/"$1"; do for to in "$f" "$f.new"; do
		dd if="$2" iflag=skip_bytes skip="$3" of="$to" bs=1M count=4 conv=notrunc status=none; done; done' \
		"$MNT" "$1" "$T/pool" "$offset" 2>"$T/dd.out" || return
	sed -i "\\|^d./$1 |d" "$T/acked"
	for i in d{0..3}/"$1"{,.new}; do acknowledged "$i" "$offset" $((4 << 20)); done
}
with_large_commits() {
	local n=0
	while overwrite_in_a_commit "commit$n"; do n=$((n + 1)); done
	no_space "$T/dd.out"
	[ $n -gt 0 ] || die "no commit fitted"
	if ls "$MNT"/d?/"commit$n.new"; then die "a part of the failed commit is there"; fi
	fill "$MNT"
}
with_a_snapshot() {
	put_many held 64
	px snapshot create hoard
	cp "$T/acked" "$T/held"
	remove held
	fill "$MNT"
	looks_full "$MNT"
	has_all "$MNT/.paxfs/snapshots/hoard" "$T/held"
	px snapshot rm hoard
	writes_again
}
with_a_shard_move() {
	local from shard move
	put "$MNT" d0/moved 24
	read -r shard from < <(px where -o json "$MNT/d0/moved" | jq -r '"\(.shard_id) \(.data_group)"')
	px shards move "$shard" $((from % 2 + 1)) --wait
	px shards move "$shard" "$from" --wait >"$T/move" 2>&1 &
	move=$!
	fill "$MNT"
	wait $move || grep -E 'free space|was full' "$T/move" || die "$(cat "$T/move")"
	if grep 'its move .* has failed' "$T"/data/n?.log | grep -v 'no space left'; then false; fi
}

test_fill_and_empty() {
	local ways=(plain_writes cache_close large_commits a_snapshot a_shard_move) round way began fitted
	new_store 2 tmpfs:520 ext4:420 xfs:700
	another_mount cache=close
	first=$(free_mib "$MNT")
	for ((round = 0; round < ROUNDS; round++)); do
		way=${ways[round % 5]} began=$SECONDS
		"with_$way"
		fitted=${fitted:-$(stored_mib)}
		echo "round $round, $way: $(stored_mib) MiB in $((SECONDS - began)) s"
		not_overfilled
		nothing_lost
		empty
		space_returns "$first"
	done
	fill_as_offered "$MNT"
	note "df showed $first MiB; $fitted MiB fitted at first, and $(stored_mib) MiB after $ROUNDS rounds"
	[ $(($(stored_mib) * 10)) -ge $((fitted * 9)) ]
	empty
	space_returns "$first"
	write_and_remove $((first / 3))
	not_overfilled
	same_and_clean
}

test_a_store_of_one_node() {
	new_store 2 ext4:420
	first=$(free_mib "$MNT")
	write_and_remove $((first / 3))
	space_returns "$first"
	fill_as_offered "$MNT"
	not_overfilled
	node_kill 1
	serve 1
	nothing_lost
	empty
	space_returns "$first"
	with_a_snapshot
	nothing_lost
	px fsck
}
run_tests
