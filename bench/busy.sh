# shellcheck shell=bash
# Sourced by run.sh: the section `busy`. What `paxfs txn` adds to a command, how it fares under contention, and how long
# --read-only pauses a writer.
# shellcheck disable=SC2016 # the commands expand their own variables

BUSY_SHELLS=${BUSY_SHELLS:-2 8 32}

busy_note() { echo "$*" >>"$OUT/busy.txt"; }

busy_fixed() { # busy_fixed PEER BINARY: each figure is the difference within a pair
	local two=(sh -c 'echo 1 >a; echo 2 >b') t0 t1

	for _ in $(seq "$(scaled 100)"); do
		t0=${EPOCHREALTIME/./}
		"${two[@]}" || die "busy: a write failed"
		t1=${EPOCHREALTIME/./}
		"$2" txn -- "${two[@]}" || die "busy: a transaction failed"
		busy_note "$1_added" $((${EPOCHREALTIME/./} - t1 - (t1 - t0))) us
	done
}

busy_count() { # busy_count PEER BINARY SHELLS: on two mounts
	local places=("$PEER_WORK/mnt" "$T/second") i pids=() began=$EPOCHREALTIME end=$((SECONDS + SECONDS_EACH + 1))

	echo 0 >n
	for i in $(seq "$3"); do
		while cd "${places[i % 2]}" && [ $SECONDS -lt $end ]; do
			"$2" txn -q -o json --retry 50 -- sh -c 'v=$(cat n); echo $((v + 1)) >n'
		done >"$T/tries.$i" &
		pids+=($!)
	done
	wait "${pids[@]}"
	jq -rs --arg p "$1" --arg n "$3" --argjson began "$began" --argjson count "$(cat n)" '
		if length != $count then error("\(length) transactions have counted \($count)") else . end |
		"\($p)_rate\($n) \(length / (now - $began)) /s", "\($p)_most\($n) \(map(.attempts) | max) tries",
		"\($p)_second\($n) \(100 * (map(select(.attempts <= 2)) | length) / length) %"' "$T"/tries.* \
		>>"$OUT/busy.txt" || die "busy: $1 has failed"
	rm "$T"/tries.*
}

busy_pause() { # busy_pause NAME COMMAND...: it runs again and again beside a writer
	local writer

	mkdir "$1"
	"$BUILD/bench/stall" "$1" "$SECONDS_EACH" >"$T/stall" &
	writer=$!
	while kill -0 $writer 2>/dev/null; do "${@:2}" || die "busy: $1 failed"; done
	wait $writer || die "busy: the writer failed"
	busy_note "pause_$1" "$(awk '$1 == "pause_median" { print $2 }' "$T/stall")" ms
}

busy_beside_commit() { # busy_beside_commit COMMAND...: it runs while a large commit does
	local view commit

	view=$("$PAXFS" txn begin) && (cd "$(mktemp -d "$view/large.XXXXXX")" && seq "$(scaled 5000)" | xargs touch) || return
	"$PAXFS" txn -q commit "$view" &
	commit=$!
	while kill -0 $commit 2>/dev/null; do "$@" || return; done
	wait $commit
}

busy_measure() { # busy_measure PEER BINARY
	local shells

	peer_up "$1"
	(cd "$PEER_WORK/mnt" && busy_fixed "$@") || exit 1
	second_up "$2"
	for shells in $BUSY_SHELLS; do (cd "$PEER_WORK/mnt" && busy_count "$@" "$shells") || exit 1; done
	shared_down
	[ "$1" != paxfs ] || (
		cd "$PEER_WORK/mnt" || exit
		busy_pause plain "$PAXFS" txn -- sleep 0.05
		busy_pause pinned "$PAXFS" txn --read-only -- sleep 0.05
		busy_pause large busy_beside_commit "$PAXFS" txn -- sleep 0.05
		busy_pause both busy_beside_commit "$PAXFS" txn --read-only -- sleep 0.05
	) || exit 1
	peer_down
}

section_busy() {
	local shells
	local -a peers=(${OTHER_PAXFS:+paxfs-other} paxfs)

	head_line "busy: the fixed cost of paxfs txn, contention, and readers, rounds: $REPS"
	prepare_mounts || return
	need_helper stall
	: >"$OUT/busy.txt"
	for _ in $(seq "$REPS"); do
		[ -z "$OTHER_PAXFS" ] || busy_measure paxfs-other "$OTHER_PAXFS"
		busy_measure paxfs "$PAXFS"
	done
	{
		columns "paxfs txn" "${peers[@]}"
		row "$OUT/busy.txt" added "adds to a write of two files, us" "${peers[@]}"
		for shells in $BUSY_SHELLS; do
			row "$OUT/busy.txt" "rate$shells" "$shells shells count up one file: commits/s" "${peers[@]}"
			row "$OUT/busy.txt" "second$shells" "per cent that commit by the second try" "${peers[@]}"
			row "$OUT/busy.txt" "most$shells" "most tries" "${peers[@]}"
		done
		columns "a writer's longest call in 100 ms, median, ms" "beside txn" "beside txn --read-only"
		printf '| alone |%s%s\n' "$(cell "$OUT/busy.txt" pause_plain pause_plain)" "$(cell "$OUT/busy.txt" pause_pinned pause_plain)"
		printf '| with large commits |%s%s\n' "$(cell "$OUT/busy.txt" pause_large pause_large)" \
			"$(cell "$OUT/busy.txt" pause_both pause_large)"
	} | tee "$OUT/busy.md"
}
