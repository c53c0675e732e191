# shellcheck shell=bash
# Sourced by run.sh: the section `shared`, two mounts that work in one directory (sharedir_main.c). With OTHER_PAXFS
# the two binaries take turns, each with a fresh store of its own.

SHARED_STATS=${SHARED_STATS:-1 4 32} # stats for each create

shared_down() {
	if grep -q " $T/second fuse" /proc/mounts; then
		umount "$T/second" || umount -l "$T/second"
	fi
}

second_up() { # second_up BINARY [OPTIONS]: another mount of the running peer
	mkdir -p "$T/second"
	"$1" mount "$(cat "$PEER_WORK/data/endpoints")" "$T/second" ${2:+-o "$2"} || die "the second mount failed"
}

shared_measure() { # shared_measure PEER BINARY [OPTIONS]
	local first=$PEER_WORK/mnt stats rate

	peer_up "$1"
	second_up "${@:2}"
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
	local stats
	local -a peers=(${OTHER_PAXFS:+paxfs-other} paxfs paxfs-fsync)

	head_line "shared: two mounts create and stat in one directory, $SECONDS_EACH s each, rounds: $REPS"
	prepare_mounts || return
	need_helper sharedir
	: >"$OUT/shared.txt"
	for _ in $(seq "$REPS"); do
		[ -z "$OTHER_PAXFS" ] || shared_measure paxfs-other "$OTHER_PAXFS"
		shared_measure paxfs "$PAXFS"
		shared_measure paxfs-fsync "$PAXFS" cache=fsync
	done
	{
		columns "calls/s of both mounts" "${peers[@]}"
		for stats in $SHARED_STATS; do
			row "$OUT/shared.txt" "stats$stats" "create : stat = 1 : $stats" "${peers[@]}"
		done
	} | tee "$OUT/shared.md"
}
