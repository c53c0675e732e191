#!/bin/bash
# The simulator in `make test-full`: seeds that once showed something (seeds.txt), two runs of the same seeds that
# must be the same, and FIXED seeds from 1 on, views, and attacks on leases and on changes of members. No
# fresh ones: those are `make sim-fresh`. With --quick (`make test`), a few seeds of the main kinds.
# Ends in `N passed, N failed`.
set -euo pipefail
cd "$(dirname "$0")/../.."

BUILD=${BUILD:-build}
JOBS=${JOBS:-1}
FIXED=${FIXED:-150}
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

if [ "${1:-}" = --quick ]; then
	run --from 1 --seeds 20 --jobs "$JOBS"
	for kind in '--load leases' '--load views' '--load close' '--door closed' '--shards --snapshots' \
		'--disks small'; do
		# shellcheck disable=SC2086 # several words
		run $kind --from 1 --seeds 4 --seconds 8 --jobs "$JOBS"
	done
	run --load fsync --shards --snapshots --from 1 --seeds 6 --seconds 4 --jobs "$JOBS"
	run --cells --all-steps --from 1 --seeds 4 --seconds 8 --jobs "$JOBS"
	run --load volumes --shards --snapshots --from 1 --seeds 2 --seconds 4 --jobs "$JOBS"
	finish
fi

echo "seeds that once showed something"
while read -ra seed; do
	older=()
	[ "${seed[0]}" -ge $((1 << 45)) ] || older=(--members fixed --door open)
	run "${older[@]}" --seed "${seed[@]}"
done < <(grep -v '^#' tests/sim/seeds.txt | grep .)
echo "the same seed, the same run"
run --from 1 --seeds 4 --twice
echo "fixed seeds"
run --from 1 --seeds "$FIXED" --jobs "$JOBS"
echo "closed stores"
for door in closed closing; do
	run --door $door --from 1 --seeds 10 --seconds 15 --jobs "$JOBS"
done
echo "attacks on leases"
run --load leases --from 1 --seeds 20 --jobs "$JOBS"
echo "views"
run --load views --from 1 --seeds 24 --seconds 15 --jobs "$JOBS"
echo "cache=close"
run --load close --from 1 --seeds 20 --seconds 8 --jobs "$JOBS"
echo "cache=fsync"
run --load fsync --all-steps --from 1 --seeds 24 --seconds 8 --jobs "$JOBS"
run --load fsync --members fixed --all-steps --from $((1 << 47)) --seeds 24 --seconds 2 --jobs "$JOBS"
run --load fsync --from $((1 << 46)) --seeds 12 --seconds 8 --jobs "$JOBS"
echo "volumes"
run --load volumes --shards --snapshots --from 1 --seeds 12 --seconds 8 --jobs "$JOBS"
run --load volumes --shards --members rescued --from 1 --seeds 4 --seconds 3 --jobs "$JOBS"
echo "disks with a size"
run --disks huge --from 1 --seeds 10 --seconds 8 --jobs "$JOBS"
run --disks small --from 1 --seeds 24 --seconds 8 --jobs "$JOBS"
run --disks small --shards --snapshots --from 1 --seeds 8 --seconds 8 --jobs "$JOBS"
echo "cells"
run --cells --all-steps --from 1 --seeds 12 --seconds 10 --jobs "$JOBS"
for kind in '--attack rot' '--disks small' '--shards --snapshots'; do
	# shellcheck disable=SC2086 # several words
	run --cells $kind --from 1 --seeds 5 --seconds 8 --jobs "$JOBS"
done
echo "scrubs"
run --from 10000004 --seeds 4 --seconds 10 --jobs "$JOBS"
echo "repairs"
run --attack rot --from 1 --seeds 12 --seconds 15 --jobs "$JOBS"
echo "snapshots"
run --snapshots --from 1 --seeds 10 --seconds 8 --jobs "$JOBS"
run --snapshots --members rescued --door closed --from 1 --seeds 3 --seconds 3 --jobs "$JOBS"
echo "shards"
run --shards --snapshots --members fixed --all-steps --from 1 --seeds 34 --seconds 8 --jobs "$JOBS"
run --shards --members rescued --from 1 --seeds 5 --seconds 2 --jobs "$JOBS"
echo "the cost model"
count "$BUILD/paxfs-scale" --quick tests/sim/scale/measured.txt
echo "attacks on changes of members"
for attack in upgrade finish steps minority return target replace damage address churn decay; do
	run --attack "$attack" --from 1 --seeds 3 --seconds 15 --jobs "$JOBS"
done
run --attack crowd --seed 1 --seconds 8
finish
