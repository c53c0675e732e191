# shellcheck shell=bash
# Sourced by run.sh: the sections `moves` and `shard`. What writers see while a small shard goes back and forth,
# and what it costs to move a large one. The balancer is off.

MOVES=${MOVES:-100}
SHARD_MIB=${SHARD_MIB:-2048}
shards_writers=()

shards_px() {
	PAXFS_ENDPOINTS=$(cat "$PEER_WORK/data/endpoints") "$PAXFS" "$@" 2>"$T/px.err" ||
		die "paxfs $* failed: $(tail -n 1 "$T/px.err")"
}
shards_up() {
	PAXFS_GROUPS=3 PAXFS_OPTIONS=nospread peer_up paxfs # files must lie in the shard of their directory
	shards_px balance --off >/dev/null
}
shards_down() { # ends the writers
	local pid

	for pid in "${shards_writers[@]}"; do
		kill "$pid" 2>/dev/null || problem "a writer has failed"
		wait "$pid"
	done
	shards_writers=()
}
shards_write() { # shards_write NAME DIRECTORY KIB
	"$BUILD/bench/rewrite" "$2/$1" "$3" >"$T/calls.$1" &
	shards_writers+=($!)
}
shards_id() { # of the shard that has a directory
	shards_px shards -o json | jq -er ".shards[$(shards_px where -o json "$1" | jq -e .shard)].shard"
}
shards_directory() { # shards_directory GROUP [SHARD]: prints the name of a new one there, but not in SHARD
	local dir

	for _ in $(seq 200); do
		dir=$(mktemp -d "$PEER_WORK/mnt/XXXXXX") || break
		[ "$(shards_px where -o json "$dir" | jq .group)" = "$1" ] || continue
		[ "$(shards_id "$dir")" != "${2:-}" ] || continue
		echo "${dir##*/}"
		return
	done
	die "no new directory lies in group $1"
}
quantile() { sort -g | awk -v q="$1" '{ v[NR] = $1 } END { print v[int((NR - 1) * q + 1.5)] + 0 }'; }

# ---- many moves ----

# $T/windows has lines "begin end kind", in order. Prints "window kind milliseconds" for the calls that overlap one.
moves_calls() { # moves_calls WRITER
	awk 'NR == FNR { begin[NR] = $1; end[NR] = $2; kind[NR] = $3; n = NR; next }
	{
		while (w <= n && end[w] < $1) w++
		if (w <= n && begin[w] <= $1 + $2 / 1000) print w, kind[w], $2
	}' "$T/windows" "$T/calls.$1"
}
moves_longest() { # moves_longest WRITER KIND: of each window
	moves_calls "$1" | awk -v kind="$2" '$2 ~ kind && $3 > most[$1] { most[$1] = $3 } END { for (w in most) print most[w] }'
}
moves_of() { moves_calls "$1" | awk -v kind="$2" '$2 ~ kind { print $3 }'; } # moves_of WRITER KIND

moves_figures() { # moves_figures KIND
	local writer

	for writer in this ${OTHER_PAXFS:+other}; do
		echo "${writer}_p50_$1 $(moves_longest "$writer" "$1" | quantile 0.5) ms"
		echo "${writer}_p99_$1 $(moves_longest "$writer" "$1" | quantile 0.99) ms"
		echo "${writer}_max_$1 $(moves_longest "$writer" "$1" | quantile 1) ms"
	done
	echo "source_$1 $({ moves_of group1 "$1-to2" && moves_of group2 "$1-to1"; } | quantile 0.99) ms"
	echo "target_$1 $({ moves_of group1 "$1-to1" && moves_of group2 "$1-to2"; } | quantile 0.99) ms"
	echo "third_$1 $(moves_of group3 "$1" | quantile 0.99) ms"
}

moves_run() { # moves_run SHARD: after each move comes a rest of the same length
	local i target begin end

	for i in $(seq "$MOVES"); do
		target=$((1 + i % 2))
		begin=$EPOCHREALTIME
		shards_px shards move "$1" $target --wait >/dev/null
		end=$EPOCHREALTIME
		echo "$begin $end move-to$target"
		sleep "$(awk -v a="$begin" -v b="$end" 'BEGIN { print b - a }')"
		echo "$end $EPOCHREALTIME rest-to$target"
	done >"$T/windows"
}

moves_row() { # moves_row TITLE FIGURE
	printf '| %s |' "$1"
	cell "$OUT/moves.txt" "$2_rest" "$2_rest"
	cell "$OUT/moves.txt" "$2_move" "$2_rest"
	echo
}

moves_table() {
	local writer

	columns ms "at rest" "during a move"
	for writer in this ${OTHER_PAXFS:+other}; do
		moves_row "longest write to the shard, $writer paxfs: median of the moves" "${writer}_p50"
		moves_row "the same, p99" "${writer}_p99"
		moves_row "the same, maximum" "${writer}_max"
	done
	moves_row "other writes to the source group, p99" source
	moves_row "to the target group, p99" target
	moves_row "to a third group, p99" third
}

section_moves() {
	local mnt dir other shard group

	head_line "moves: a shard of 4 MiB moves $MOVES times, under writers of 4 KiB with fdatasync"
	prepare_mounts || return
	need_helper rewrite
	shards_up
	mnt=$PEER_WORK/mnt
	dir=$(shards_directory 1) && shard=$(shards_id "$mnt/$dir") || exit 1
	head -c 4M /dev/urandom >"$mnt/$dir/data"
	for group in 1 2 3; do
		other=$(shards_directory $group "$shard") || exit 1
		shards_write "group$group" "$mnt/$other" 4
	done
	shards_write this "$mnt/$dir" 4
	if [ -n "$OTHER_PAXFS" ]; then
		mkdir -p "$T/second"
		"$OTHER_PAXFS" mount "$(cat "$PEER_WORK/data/endpoints")" "$T/second" || die "the second mount failed"
		shards_write other "$T/second/$dir" 4
	fi
	moves_run "$shard"
	shards_down
	shared_down
	peer_down
	{ moves_figures rest; moves_figures move; } >"$OUT/moves.txt"
	moves_table | tee "$OUT/moves.md"
}

# ---- one large shard ----

# Of the fullest node. Its log has a limit of its own, and keeps spare segments.
shard_disk() { du -sm --exclude log --exclude engine.reserve "$PEER_WORK"/data/n*/ 2>/dev/null | cut -f1 | quantile 1; }
shard_memory() { # the largest peak of a node since the last call
	local file pid

	for file in "$PEER_WORK"/data/n*.pid; do
		read -r pid _ <"$file"
		awk '$1 == "VmHWM:" { print int($2 / 1024) }' "/proc/$pid/status"
		echo 5 >"/proc/$pid/clear_refs"
	done | quantile 1
}
shard_writer() { # shard_writer NAME KIB WHEN BEGIN: since then
	awk -v name="$1" -v kib="$2" -v when="$3" -v begin="$4" -v end="$EPOCHREALTIME" '
	$1 + $2 / 1000 >= begin { n++; most = $2 > most ? $2 : most }
	END {
		printf "rate_%s_%s %f MiB/s\n", when, name, n * kib / 1024 / (end - begin)
		printf "longest_%s_%s %f ms\n", when, name, most
	}' "$T/calls.$1"
}

shard_round() { # shard_round NAME KIB: of the writer
	local dir shard i before begin

	shards_up
	dir=$PEER_WORK/mnt/$(shards_directory 1) && shard=$(shards_id "$dir") || exit 1
	for i in $(seq $((SHARD_MIB / 32))); do cp "$T/random" "$dir/$i" || die "cannot fill the shard"; done
	shards_write "$1" "$dir" "$2"
	begin=$EPOCHREALTIME
	sleep "$SECONDS_EACH"
	shard_writer "$1" "$2" rest "$begin"
	before=$(shard_disk)
	echo "disk_before_$1 $before MiB"
	echo "memory_before_$1 $(shard_memory) MiB"
	begin=$EPOCHREALTIME
	shards_px shards move "$shard" 2 --wait >/dev/null
	echo "time_$1 $((EPOCHSECONDS - ${begin%.*})) s"
	shard_writer "$1" "$2" move "$begin"
	echo "memory_move_$1 $(shard_memory) MiB"
	echo "disk_end_$1 $(shard_disk) MiB"
	shards_down
	begin=$SECONDS
	until [ "$(shard_disk)" -le $((before + SHARD_MIB / 8)) ] || [ $((SECONDS - begin)) -ge 300 ]; do sleep 1; done
	echo "disk_after_$1 $(shard_disk) MiB"
	echo "return_$1 $((SECONDS - begin)) s"
	for i in $(seq $((SHARD_MIB / 32))); do
		dd if="$dir/$i" iflag=direct bs=1M status=none | cmp -s - "$T/random" || problem "file $i has changed"
	done
	peer_down
}

shard_row() { # shard_row TITLE FIGURE [BASE]
	local writer

	printf '| %s |' "$1"
	for writer in steady full; do cell "$OUT/shard.txt" "$2_$writer" "${3:-$2}_$writer"; done
	echo
}

section_shard() {
	head_line "shard: a shard of $SHARD_MIB MiB moves under a writer"
	prepare_mounts || return
	need_helper rewrite
	head -c 32M /dev/urandom >"$T/random"
	shard_round steady 4 >"$OUT/shard.txt"
	shard_round full 1024 >>"$OUT/shard.txt"
	{
		columns "synced writes of" "4 KiB" "1 MiB"
		shard_row "the move, s" time
		shard_row "the writer before, MiB/s" rate_rest
		shard_row "during the move" rate_move rate_rest
		shard_row "its longest write before, ms" longest_rest
		shard_row "during the move" longest_move longest_rest
		shard_row "a node's peak memory before, MiB" memory_before
		shard_row "during the move" memory_move memory_before
		shard_row "a node's engine on disk before, MiB" disk_before
		shard_row "when the move ends" disk_end disk_before
		shard_row "when the space is back, or after 300 s" disk_after disk_before
		shard_row "that took, s" return
	} | tee "$OUT/shard.md"
}
