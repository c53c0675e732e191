# shellcheck shell=bash disable=SC2317 # parts are called by name
# Sourced by run.sh: the section `large` (README.md, "Large files").

LARGE_MIB=${LARGE_MIB:-1024}
LARGE_PARTS=${LARGE_PARTS:-default cached four read far}

bigfile() { "$BUILD/bench/bigfile" "$@"; }

large_note() { # large_note FIGURE UNIT FORMULA
	awk "BEGIN { printf \"$1 %.4g $2\\n\", $3 }" | tee -a "$OUT/large.txt"
}

large_last() { awk -v name="$1" '$1 == name { v = $2 } END { print v }' "$OUT/large.txt"; }

large_rate() { # large_rate FIGURE MIB COMMAND...
	local begin=${EPOCHREALTIME/[.,]/}

	"${@:3}" || die "$1 failed"
	large_note "$1" MB/s "$2 * 1048576 / $((${EPOCHREALTIME/[.,]/} - begin))"
}

large_together() { # large_together COUNT COMMAND...: each has its number in place of {}
	seq "$1" | xargs -P "$1" -I {} "${@:2}"
}

# ---- counters of the running store ----

large_sum() { # large_sum FILE PROGRAM: over that file in /proc of nodes and mount
	pgrep -f "paxfs.* $PEER_WORK/" | sed "s|.*|/proc/&/$1|" | xargs awk "$2"' END { printf "%.0f", sum }'
}

# shellcheck disable=SC2016 # for awk
large_ticks() { large_sum stat '{ sum += $14 + $15 }'; }
large_io() { large_sum io "/^$1/ { sum += \$2 }"; }
large_device() { awk '{ printf "%.0f", $7 * 512 }' "/sys/dev/block/$(stat -c %Hd:%Ld "$T")/stat" 2>/dev/null || echo 0; }

large_cpu() { # large_cpu FIGURE TICKS_BEFORE
	large_note "$1" s/GiB "($(large_ticks) - $2) / $(getconf CLK_TCK) * 1024 / $LARGE_MIB"
}

# Work in the background counts too: waits for a second with less than 1 MiB of I/O.
large_settle() {
	local before now=-1048576

	while before=$now now=$(large_io '(read|write)_bytes') && [ $((now - before)) -ge 1048576 ]; do sleep 1; done
}

large_uncache() {
	{ echo "$file" && find "$PEER_WORK" -xdev -type f -size +64k; } |
		xargs -I {} dd of={} oflag=nocache conv=notrunc,nocreat,fdatasync count=0 status=none 2>/dev/null
}

# ---- parts ----

large_up() { # large_up PEER
	peer_up "$1"
	mkdir "$PEER_WORK/mnt/large" # cache=fsync writes through in the root
}

large_write() { # large_write NAME COMMAND...
	local ticks written device

	large_rate limit $((LARGE_MIB / 4)) large_together 3 dd if="$T/noise" of="$T/limit{}" bs=1M oflag=direct,dsync status=none
	ticks=$(large_ticks) written=$(large_io write_bytes) device=$(large_device)
	large_rate "$1_write" "$LARGE_MIB" "${@:2}"
	large_note "$1_of_limit" times "$(large_last "$1_write") / $(large_last limit)"
	large_settle
	large_cpu "$1_cpu" "$ticks"
	large_note "$1_node_bytes" times "($(large_io write_bytes) - $written) / $LARGE_MIB / 1048576"
	large_note "$1_device_bytes" times "($(large_device) - $device) / $LARGE_MIB / 1048576"
	rm "$T"/limit?
}

large_p99() { # large_p99 FIGURE COMMAND...: of small writes while it runs, three times
	local pid

	: >"$T/small"
	for _ in 1 2 3; do
		large_uncache
		"$BUILD/bench/rewrite" "$file.small" 4 >>"$T/small" &
		pid=$!
		"${@:2}" || problem "$1 failed"
		kill $pid || problem "$1: the writer ended early"
		wait $pid
	done
	large_note "$1" ms "$(sort -gk2 "$T/small" | awk '{ v[NR] = $2 } END { print v[int(NR * 0.99) + 1] + 0 }')"
}

large_reads_of() { # large_reads_of NAME COMMAND...
	local before

	large_uncache
	before=$(large_io read_bytes)
	"${@:2}" >"$T/large.log" 2>&1 || die "$1: $(tail -n 1 "$T/large.log")"
	large_settle
	large_note "$1_reads" times "($(large_io read_bytes) - $before) / $LARGE_MIB / 1048576"
}

large_commits() { "$PAXFS" status -e "$(cat "$PEER_WORK/data/endpoints")" -o json | jq '[.nodes[0].groups[1:][].commit] | add'; }

# The mount deletes the blocks in the background.
large_remove() {
	local before now=

	rm "$file" || return
	while before=$now now=$(large_commits) && [ "$now" != "$before" ]; do sleep 3; done
}

large_part_default() {
	large_up paxfs
	large_write default bigfile write "$file" 0 "$LARGE_MIB"
	large_p99 small_p99_alone sleep 1
	large_p99 small_p99_beside_read bigfile read "$file" 0 "$LARGE_MIB"
	large_note small_p99_ratio times "$(large_last small_p99_beside_read) / $(large_last small_p99_alone)"
	large_reads_of fsck "$PAXFS" fsck -e "$(cat "$PEER_WORK/data/endpoints")"
	large_reads_of overwrite bigfile write "$file" 0 "$LARGE_MIB"
	large_reads_of rm large_remove
	peer_down
}

large_part_cached() {
	local cache

	for cache in close fsync; do
		large_up paxfs-$cache
		large_write $cache bigfile write "$file" 0 "$LARGE_MIB"
		peer_down
	done
}

large_part_four() {
	large_up paxfs
	large_write four large_together 4 "$BUILD/bench/bigfile" write "$file{}" 0 $((LARGE_MIB / 4))
	peer_down
}

large_part_read() {
	local peer mib ticks sizes=("$LARGE_MIB" $((2 * LARGE_MIB)))

	peers_install moosefs
	for peer in paxfs moosefs; do
		large_up $peer
		for mib in "${sizes[@]}"; do
			bigfile write "$file" $((mib - LARGE_MIB)) "$mib" || die "$peer: cannot write"
			for _ in 1 2 3; do
				large_uncache
				[ $peer != paxfs ] || ticks=$(large_ticks)
				large_rate "${peer}_read_$mib" "$mib" bigfile read "$file" 0 "$mib"
				[ $peer != paxfs ] || LARGE_MIB=$mib large_cpu read_cpu "$ticks"
			done
		done
		peer_down
	done
	for mib in "${sizes[@]}"; do
		large_note "read_${mib}_of_moosefs" times \
			"$(median "$OUT/large.txt" "paxfs_read_$mib") / $(median "$OUT/large.txt" "moosefs_read_$mib")"
	done
}

large_requests() {
	getfattr --absolute-names --only-values -n paxfs.mount "$T/second" |
		awk '{ for (i = 1; i < NF; i++) if ($i == "reads" || $i == "writes") sum += $(i + 1); print sum }'
}

large_far_measure() { # large_far_measure CACHE
	local before mib=$((LARGE_MIB / 8))

	far_side "$PAXFS" mount "$PAXFS_ENDPOINTS" "$T/second" -o "cache=$1" || die "cache=$1: the mount failed"
	mkdir "$T/second/$1"
	before=$(large_requests)
	large_rate "far_$1_write" $mib bigfile write "$T/second/$1/file" 0 $mib
	large_note "far_$1_requests" /MiB "($(large_requests) - $before) / $mib"
	shared_down
}

large_part_far() {
	local cache

	if [ -z "${ACCESS_ALONE:-}" ]; then
		ACCESS_ALONE=1 unshare -n bash "$0" large || problem "large: far failed"
		return
	fi
	need_helper farlink
	far_link || die "cannot set up the network"
	access_with tcp access_up "$DATA_GROUPS"
	mkdir "$T/second"
	for cache in strict close fsync; do access_with tcp large_far_measure $cache; done
	access_down
}

section_large() {
	local part figure unit file=$T/peer/mnt/large/file

	prepare_mounts || return
	if [ -n "${ACCESS_ALONE:-}" ]; then
		large_part_far
		return
	fi
	[[ $LARGE_MIB =~ ^[1-9][0-9]*$ && $((LARGE_MIB % 8)) -eq 0 ]] || die "LARGE_MIB must be a multiple of 8"
	head_line "large: a file of $LARGE_MIB MiB, $NODES servers, $DATA_GROUPS groups, rounds: $REPS"
	need_helper bigfile
	need_helper rewrite
	bigfile write "$T/noise" 0 $((LARGE_MIB / 4)) || die "cannot write to $T"
	: >"$OUT/large.txt"
	for _ in $(seq "$REPS"); do
		for part in $LARGE_PARTS; do
			declare -F "large_part_$part" >/dev/null || die "LARGE_PARTS: there is no part $part"
			"large_part_$part"
		done
	done
	rm "$T/noise"
	{
		columns figure unit median
		awk '!seen[$1]++ { print $1, $3 }' "$OUT/large.txt" | while read -r figure unit; do
			echo "| $figure | $unit | $(median "$OUT/large.txt" "$figure") |"
		done
	} | tee "$OUT/large.md"
}
