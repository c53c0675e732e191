# shellcheck shell=bash
# Sourced by run.sh: the section `snapshots`. What taking one costs, and what having them costs writers and readers.

SNAPSHOTS=${SNAPSHOTS:-100}

snap() { "$PAXFS" snapshot "$@" --endpoints "$(cat "$PEER_WORK/data/endpoints")" >/dev/null || die "snapshot $* failed"; }
snap_note() { echo "$*" >>"$OUT/snapshots.txt"; }
scaled() { awk -v n="$1" -v scale="${SCALE:-1}" 'BEGIN { printf "%d\n", n * scale < 2 ? 2 : n * scale }'; }

snap_rate() { # snap_rate FIGURE COUNT COMMAND...: COUNT a second
	local begin=$EPOCHREALTIME

	"${@:3}" || die "snapshots: $1 failed"
	snap_note "$1" "$(awk -v n="$2" -v a="$begin" -v b="$EPOCHREALTIME" 'BEGIN { print n / (b - a) }')" /s
}

snap_take() { # snap_take FIGURE PREFIX COUNT
	local i begin

	for i in $(seq "$3"); do
		begin=${EPOCHREALTIME/./}
		snap create "$2$i"
		snap_note "$1" $(((${EPOCHREALTIME/./} - begin) / 1000)) ms
	done
}

snap_stall() { # snap_stall NAME: a writer of small files
	mkdir "$PEER_WORK/mnt/$1"
	"$BUILD/bench/stall" "$PEER_WORK/mnt/$1" "$SECONDS_EACH" >"$T/stall" || die "snapshots: the writer failed"
	snap_note "small_$1" "$(awk -v s="$SECONDS_EACH" '$1 == "ops" { print $2 / s }' "$T/stall")" /s
	snap_note "pause_$1" "$(awk '$1 == "pause_p99" { print $2 }' "$T/stall")" ms
}

snap_dd() { dd if="$T/random" of="$PEER_WORK/mnt/$1" bs=1M conv=fsync,notrunc status=none; }

snap_writes() { # snap_writes NAME MIB
	snap_stall "$1"
	snap_rate "new_$1" "$2" snap_dd "$1.big"
	snap_rate "first_$1" "$2" snap_dd big
	snap_rate "again_$1" "$2" snap_dd big
}

snap_cat() { cat "$1" >/dev/null; }
snap_tar() { tar -C "$1" -cf - . | cat >/dev/null; } # tar reads nothing for /dev/null

snap_reads() { # snap_reads NAME DIRECTORY MIB: by a new mount
	mkdir -p "$T/second"
	"$PAXFS" mount "$(cat "$PEER_WORK/data/endpoints")" "$T/second" || die "the second mount failed"
	snap_rate "read_$1" "$3" snap_cat "$T/second/$2/none.big"
	snap_rate "tar_$1" "$(find "$PEER_WORK/mnt/none" -type f | wc -l)" snap_tar "$T/second/$2/none"
	shared_down
}

snap_round() {
	local mib writer i=0

	mib=$(scaled 128)
	head -c "${mib}M" /dev/urandom >"$T/random"
	peer_up paxfs
	snap_take create_empty empty 3
	for i in 1 2 3; do snap rm "empty$i"; done
	snap_dd big
	snap_writes none "$mib"
	snap_stall taking &
	writer=$!
	while kill -0 $writer 2>/dev/null; do # about ten a second
		snap_take create_busy "busy$((++i))-" 1
		sleep 0.08
	done
	wait $writer || exit 1
	snap_take create_filled filled $((SNAPSHOTS > i ? SNAPSHOTS - i + 3 : 3))
	snap_writes kept "$mib"
	snap_reads warming . "$mib" # the nodes' caches, for both
	snap_reads live . "$mib"
	snap_reads snapshot .paxfs/snapshots/filled1 "$mib"
	peer_down
}

snap_row() { # snap_row TITLE FIGURE COLUMN...: ratios are to the first
	local column

	printf '| %s |' "$1"
	for column in "${@:3}"; do cell "$OUT/snapshots.txt" "$2_$column" "$2_$3"; done
	echo
}

section_snapshots() {
	head_line "snapshots: taking, keeping and reading them, rounds: $REPS"
	prepare_mounts || return
	need_helper stall
	: >"$OUT/snapshots.txt"
	for _ in $(seq "$REPS"); do snap_round; done
	{
		columns ms "empty store" "filled store" "beside a writer"
		snap_row "snapshot create" create empty filled busy
		columns ms "no snapshot" "ten a second"
		snap_row "a writer's longest call in 100 ms, p99" pause none taking
		columns writes "no snapshot" "$SNAPSHOTS snapshots"
		snap_row "small files with fsync, a second" small none kept
		snap_row "a new file, MiB/s" new none kept
		snap_row "overwriting what a snapshot has, MiB/s" first none kept
		snap_row "overwriting it again, MiB/s" again none kept
		columns "reads by a new mount" live snapshot
		snap_row "a large file, MiB/s" read live snapshot
		snap_row "tar of small files, a second" tar live snapshot
	} | tee "$OUT/snapshots.md"
}
