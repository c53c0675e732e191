#!/bin/bash
# The simulator in `make test-full`: the regression seeds (seeds.sh), two runs of the same seeds that
# must be the same, FIXED seeds with all features mixed, and some for rare mixes and for attacks. No
# fresh ones: those are `make sim-fresh`. With --quick (`make test`), a few short seeds.
# Ends in `N passed, N failed`.
set -euo pipefail
cd "$(dirname "$0")/../.."

BUILD=${BUILD:-build}
JOBS=${JOBS:-1}
FIXED=${FIXED:-100}
passed=0
failed=0

# count COMMAND...: adds what it says to the sums; its lines are indented.
count() {
	local out line

	out=$("$@" 2>&1) || true
	line=$(tail -1 <<<"$out")
	sed '$d' <<<"$out" | sed 's/^/  /'
	if [[ $line =~ ^([0-9]+)\ passed,\ ([0-9]+)\ failed$ ]]; then
		passed=$((passed + BASH_REMATCH[1]))
		failed=$((failed + BASH_REMATCH[2]))
	else
		echo "  $line"
		failed=$((failed + 1))
	fi
}

run() {
	count "$BUILD/paxfs-sim" --quiet "$@"
}

finish() {
	echo "$passed passed, $failed failed"
	exit $((failed > 0))
}

# batch SEEDS OPTION...: each batch has seeds of its own, and so its own mixes of features.
next_seed=1001
batch() {
	run --from "$next_seed" --jobs "$JOBS" --seeds "$@"
	next_seed=$((next_seed + 100))
}

# shellcheck disable=SC2317 # count calls it
a_batch_fails_for_missing_kinds() {
	local out

	! out=$("$BUILD/paxfs-sim" --all-kinds --calm --level 8 --seeds 1 --seconds 1) &&
		[[ $out == *'lacks the load of cache=fsync'*'lacks nodes killed'*'lacks a majority'* ]] &&
		[[ $out != *'lacks the load of keys'* ]] && echo "1 passed, 0 failed" && return
	echo "FAILED: --all-kinds misjudges a calm seed"
}

# shellcheck disable=SC2317 # count calls it
a_seed_fails_without_its_mark() {
	local list=$BUILD/blind-seeds.txt calm='1 --calm --seconds 1' out

	printf '%s\n' "$calm" "blocked_commit_yields $calm" >"$list"
	! out=$(LIST=$list tests/sim/seeds.sh) && [[ $out == *'1 is no coverage mark'*'needs one seed'* ]] &&
		! out=$(LIST=$list tests/sim/seeds.sh blocked_commit_yields) && [[ $out == *'seed 1 misses'* ]] &&
		echo "1 passed, 0 failed" && return
	echo "FAILED: seeds.sh accepts a seed that proves nothing"
}

count a_batch_fails_for_missing_kinds
count a_seed_fails_without_its_mark
if [ "${1:-}" = --quick ]; then
	count tests/sim/seeds.sh --check
	run --seeds 20 --seconds 8 --jobs "$JOBS"
	batch 4 --load leases --seconds 8
	batch 4 --load kv --seconds 8
	run --cells --load kv --members fixed --disks huge --all-steps --seeds 4 --seconds 8 --jobs "$JOBS"
	finish
fi

echo "regression seeds"
count tests/sim/seeds.sh
echo "the same seed, the same run"
run --from 1 --seeds 5 --seconds 4 --twice
echo "fixed seeds"
run --from 1 --seeds "$FIXED" --jobs "$JOBS"
echo "attacks on leases"
batch 10 --load leases --seconds 60
echo "all steps of claims, cells and shards, with few other features in their way"
run --load fsync --members fixed --all-steps --from $((1 << 47)) --seeds 24 --seconds 2 --jobs "$JOBS"
run --cells --load kv --members fixed --disks huge --all-steps --seeds 12 --seconds 10 --jobs "$JOBS"
run --shards --snapshots --members fixed --all-steps --seeds 34 --seconds 8 --jobs "$JOBS"
echo "locks that guard other files"
batch 4 --load guarded --seconds 10
echo "rescues"
batch 3 --members rescued --shards --load volumes --seconds 3
batch 6 --members rescued --shards --snapshots --seconds 3
echo "repairs"
batch 10 --attack rot --seconds 15
run --attack rot --cells --snapshots --shards --from 100 --seeds 12 --seconds 8 --jobs "$JOBS"
run --attack rot --members rescued --seeds 4 --seconds 5 --jobs "$JOBS"
echo "patches"
run --patches --all-steps --from 100 --seeds 10 --seconds 10 --jobs "$JOBS"
run --patches --attack rot --cells --from 200 --seeds 5 --seconds 10 --jobs "$JOBS"
run --patches --members rescued --from 300 --seeds 5 --seconds 10 --jobs "$JOBS"
echo "the cost model"
count "$BUILD/paxfs-scale" --quick tests/sim/scale/measured.txt
echo "attacks on changes of members"
for attack in upgrade finish steps minority return target replace damage address churn decay; do
	batch 2 --attack "$attack" --seconds 15
done
run --attack crowd --seed 1 --seconds 8
echo "trackers"
batch 10 --load trackers --seconds 10
echo "a hostile tenant"
batch 10 --load tenant --seconds 10
batch 10 --load writer --seconds 5
finish
