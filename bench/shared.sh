# shellcheck shell=bash
# Sourced by run.sh: the section `shared`, two mounts that work in one directory (sharedir_main.c). With OTHER_PAXFS
# the two binaries take turns, each with a fresh store of its own.

SHARED_STATS=${SHARED_STATS:-1 4 32} # stats for each create

shared_down() {
	if grep -q " $T/second fuse" /proc/mounts; then
		umount "$T/second" || umount -l "$T/second"
	fi
}

shared_measure() { # shared_measure PEER BINARY
	local first=$PEER_WORK/mnt stats rate

	peer_up "$1"
	mkdir -p "$T/second"
	"$2" mount "$(cat "$PEER_WORK/data/endpoints")" "$T/second" || die "$1: the second mount failed"
	for stats in $SHARED_STATS; do
		mkdir "$first/$stats"
		rate=$("$BUILD/bench/sharedir" "$SECONDS_EACH" "$stats" "$first/$stats" "$T/second/$stats") ||
			die "$1: sharedir failed"
		echo "$1_stats$stats $rate ops/s" >>"$OUT/shared.txt"
	done
	shared_down
	peer_down
}

section_shared() {
	local stats peer
	local -a peers=(${OTHER_PAXFS:+paxfs-other} paxfs)

	head_line "shared: two mounts create and stat in one directory, $SECONDS_EACH s each, rounds: $REPS"
	prepare_mounts || return
	need_helper sharedir
	: >"$OUT/shared.txt"
	for _ in $(seq "$REPS"); do
		[ -z "$OTHER_PAXFS" ] || shared_measure paxfs-other "$OTHER_PAXFS"
		shared_measure paxfs "$PAXFS"
	done
	{
		columns "calls/s of both mounts" "${peers[@]}"
		for stats in $SHARED_STATS; do
			printf '| create : stat = 1 : %s |' "$stats"
			for peer in "${peers[@]}"; do
				cell "$OUT/shared.txt" "${peer}_stats$stats" "${peers[0]}_stats$stats"
			done
			echo
		done
	} | tee "$OUT/shared.md"
}
