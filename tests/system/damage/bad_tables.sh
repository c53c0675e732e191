#!/bin/bash
# One flipped bit in a table of the leader. Each kind of scan is the first to meet it, and must still give
# the whole result. ELASTIC=full tries each kind with the first, a middle and the last block on each level;
# otherwise the levels take turns.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
CLEANUP=leave
NODE_OPTIONS=(--no-leases --move-rate 0)

leave() {
	clear_away
	umount -l "$T/disk"
	fault_cleanup
}
extents() { # extents FILE: by SEEK_DATA and SEEK_HOLE
	perl -e 'open(my $f, "<", $ARGV[0]) or die $!; my $at = 0;
		while ($at = sysseek($f, $at, 3)) { print $at + 0, "\n"; $at = sysseek($f, $at, 4) or die $! }
		$!{ENXIO} or die $!' "$1"
}
names() { find "$1" -mindepth 1 -printf '%f\n' | sort; }
shard_of() { px where -o json "$1" | jq -r .shard_id; }
is_whole() { names "$1" | cmp - "$T/names" && cmp "$1/sparse" "$T/sparse"; }
counts() { px fsck -o json | jq -c '[.files, .dentries, .blocks, .problems]'; }

# The estimates of a node read the first 128 KiB of each shard's tables, and must not meet the damage.
make_dir_behind_ballast() {
	for i in 1 2 3 4; do setfattr -n "user.$i" -v "$(printf %060000d 0)" "$MNT"; done
	until mkdir "$MNT/dir" && [ "$(shard_of "$MNT/dir")" = 0000 ]; do rmdir "$MNT/dir"; done
}
test_start() {
	mkdir "$T/disk"
	mount -t tmpfs paxfs-test "$T/disk"
	mkdir "$T/disk/data"
	ln -s disk/data "$T/data"
	found 3 1
	px balance --off
	join 4
	px groups add
	faulty_mount
	make_dir_behind_ballast
	perl -e 'chdir $ARGV[0] or die $!; open(my $f, ">", "sparse") or die $!; open(my $e, ">", "empty") or die $!;
		for (1 .. 300) {
			sysseek($f, $_ << 16, 0) && syswrite($f, "block $_ " x 350) or die $!;
			link("empty", "name-$_-" x 20) or die $!;
		}' "$MNT/dir"
	names "$MNT/dir" >"$T/names"
	extents "$MNT/dir/sparse" >"$T/extents"
	[ "$(wc -l <"$T/extents")" = 300 ]
	cp "$MNT/dir/sparse" "$T/sparse"
	umount "$MNT"
	counts >"$T/counts"
	"$PROG/replicasame" "$EP" 60 flush
	for n in 1 2 3 4; do kill "$(pid_of n$n)"; done
	for n in 1 2 3 4; do node_kill $n TERM; done
	for n in 1 2 3; do "$PROG/spread_tables" "$T/data/n$n/engine" >"$T/tables.$n"; done
	rm "$T"/data/*.log "$T"/data/n?/engine.reserve
	cp -a --sparse=always "$T/disk/data" "$T/disk/sound"
}

round() { # round COMMAND FAMILY LEVEL BLOCK [TRY]
	local file at n
	echo "round $*"
	clear_away 2>/dev/null
	rm -r "$T/disk/data"
	cp -a "$T/disk/sound" "$T/disk/data"
	ln -s disk/data "$T/data"
	for n in 1 2 3 4; do serve $n; done
	endpoints
	faulty_mount
	LEADER=$(leader_of 1)
	read -r file at < <(awk -v row="^$2 $3 " -v block="$4" '$0 ~ row {print $3, $(4 + block)}' "$T/tables.$LEADER")
	perl -e 'open(my $f, "+<", $ARGV[0]) or die $!; sysseek($f, $ARGV[1], 0); sysread($f, my $byte, 1);
		sysseek($f, -1, 1); syswrite($f, $byte ^ "\1") or die $!' "$file" "$at"
	"$1"
	if until_true 10 grep -q 'replica is damaged' "$T/data/n$LEADER.log"; then return; fi
	[ "${5:-1}" -lt 3 ] # the leader may have changed before the scan
	round "${@:1:4}" $((${5:-1} + 1))
}
rounds() { # rounds COMMAND FIRST_LEVEL FAMILY FAMILY
	local block level families=("${@:3}")
	for block in 0 1 2; do
		for level in $(sized $((($2 + 2 * block) % 7)) "0 1 2 3 4 5 6"); do
			# The start has read and cached the first block of each table on level 0.
			[ "$level$block" != 00 ] || continue
			round "$1" "${families[(level + block) % 2]}" "$level" $block
		done
	done
}

listing() { names "$MNT/dir" | cmp - "$T/names"; }
holes() { extents "$MNT/dir/sparse" | cmp - "$T/extents"; }
backup() {
	px backup "$T/data/tar"
	mkdir "$T/data/out"
	tar -C "$T/data/out" -xf "$T/data/tar"
	is_whole "$T/data/out/dir"
}
transfer() {
	px groups members 1 "$LEADER,$((LEADER % 3 + 1)),4"
	soon px groups lead 1 4
	is_whole "$MNT/dir"
}
shard_move() {
	# Only the replacement of the damaged replica may undo the move.
	if ! px shards move 0000 2 --wait; then
		grep 'has a damaged replica' "$T"/data/n?.log
		grep 'is undone: group 1 changes its members' "$T"/data/n?.log
		soon px shards move 0000 2 --wait
	fi
	[ "$(group_of "$MNT/dir")" = 2 ]
	is_whole "$MNT/dir"
}
fsck() { counts | cmp - "$T/counts"; }

test_listing() { rounds listing 6 data data; }
test_holes() { rounds holes 5 block block; }
test_backup() { rounds backup 4 data block; }
test_transfer() { rounds transfer 3 data block; }
test_shard_move() { rounds shard_move 2 data block; }
test_fsck() { rounds fsck 1 data block; }
run_tests
