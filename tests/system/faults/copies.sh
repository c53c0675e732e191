#!/bin/bash
# Transfers and shard moves write whole blocks to block files, which the last release can take over. The rebuild
# of an engine leaves them where they are.
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"

STORED_MIB=${STORED_MIB:-320} # before a rebuild; more than the free space

says() { grep -q "$2" "$T/data/n$1.log"; }
flushed() { "$PROG/replicasame" "$EP" 60 flush; }
blobs_kib() { find "$T/data/n$1/engine" -name '*.blob' -printf '%k\n' | awk '{sum += $1} END {print sum + 0}'; }
blobs_below() { [ "$(blobs_kib "$1")" -lt "$2" ] || die "node $1 has $(blobs_kib "$1") KiB of blobs"; }
old() { PAXFS=$RELEASE "$@"; }
second_node() {
	make_disk 2 ext4:2000
	join 2 "$@"
}

test_a_transfer_and_a_shard_move() {
	local shard
	new_store 1 ext4:2000
	put "$MNT" d0/a 8
	px snapshot create before
	cp "$MNT/d0/a" "$T/before"
	dd if="$T/pool" of="$MNT/d0/a" bs=1M count=8 conv=notrunc status=none
	echo "d0/a 0 $((8 << 20))" >"$T/acked"
	second_node
	px groups add
	px groups members 2 2
	px groups members 1 2
	flushed
	blobs_below 2 32
	shard=$(px where -o json "$MNT/d0/a" | jq -r .shard_id)
	px shards move "$shard" 2 --wait
	flushed
	blobs_below 2 1024 # a log entry does not wait until the block files have grown
	node_kill 2
	serve 2
	nothing_lost
	px get --at before d0/a | cmp - "$T/before"
	px scrub --wait -t 120
}

tells_the_rest() { px "$1" | tr '\n' ' ' | grep -E '[0-9]M left to copy, about [0-9]+ (s|min)'; }
has_backlog() { px "$1" -o json | jq -e '.backlog | .bytes > 1e6 and .bytes < 5e7 and .seconds > 1'; }
test_commands_tell_what_is_left() {
	new_store 1 ext4:2000
	put "$MNT" d0/a 24
	px status -o json | jq -e '.backlog == {bytes: 0, seconds: 0}'
	second_node --move-rate 512K
	"$PAXFS" groups members 1 2 &
	for command in status health; do
		soon tells_the_rest $command
		soon has_backlog $command
	done
	kill $!
}

has_staged() { data_files 2 "$T/pool" 2000000 | grep /blocks/; }
test_the_last_release_takes_over() {
	need_release
	old new_store 1 ext4:2000
	put "$MNT" d0/a 24 0
	second_node --move-rate 2M
	px groups members 1 2 &
	soon has_staged
	node_kill 2 TERM # its engine flushes the staged references
	if says 2 'group=1: snapshot of slot .* installed'; then die "the transfer was not interrupted"; fi
	old serve 2 --move-rate 0
	soon px groups members 1 2
	put "$MNT" d0/b 8
	flushed
	px groups members 1 1
	node_kill 2 TERM
	serve 2 --move-rate 0
	px groups members 1 2
	node_kill 2
	old serve 2
	put "$MNT" d0/c 24
	nothing_lost
	px scrub --wait -t 120
}

damage_a_table() { # damage_a_table NODE TEXT
	local file at
	grep -HaboF "$2" "$T/data/n$1"/engine/*.sst >"$T/places"
	while IFS=: read -r file at _; do
		printf 0 | dd of="$file" bs=1 seek="$at" conv=notrunc,fsync status=none
	done <"$T/places"
}
test_a_rebuild_on_a_disk_that_is_four_fifths_full() {
	local mark i spare
	new_store 8 ext4:4000 ext4:4000 ext4:1400
	for i in $(seq $((STORED_MIB / 8))); do
		mkdir "$MNT/many$i"
		put "$MNT" "many$i/f" 8
	done
	mark=$(head -c 96 /dev/urandom | base64 | tr -dc A-Za-z)
	touch "$MNT/d0/$mark"
	seq -f "$MNT/d0/%0200g" 300 | xargs touch
	flushed
	node_kill 3 TERM
	spare=$(df -m --output=size,avail "$T/data/n3" | awk 'END {print int($2 - $1 / 5)}')
	[ "$spare" -le 0 ] || fallocate -l "${spare}M" "$T/data/n3/ballast"
	damage_a_table 3 "${mark:8:16}"
	echo >"$T/data/n3/engine/BROKEN" # as a compaction that has met the damage
	serve 3
	soon says 3 'removed the old engine\|a second engine needs'
	says 3 'removed the old engine' || die "$(grep engine "$T/data/n3.log"; du -sm "$T"/data/n3/*; df -m "$T/data/n3")"
	says 3 'this replica is repaired'
	flushed
	note "$STORED_MIB MiB stored, $spare MiB of ballast: the new engine has $(blobs_kib 3) KiB of blobs"
	blobs_below 3 $((STORED_MIB * 1024 / 2))
	lead_all 3
	put "$MNT" d0/later 32
	nothing_lost
	px scrub --wait -t 120
}
run_tests
