#!/bin/bash
# Every test that says whether a tree is right (`make test`): nothing in it is drawn by chance, that is
# hunt.sh's. The last line is the sum of all parts, and BUILD/test-results.txt has a line for each.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=tests/parts.sh
. tests/parts.sh

BUILD=${BUILD:-build}
JOBS=${JOBS:-2}
MAKE=${MAKE:-make}
not_run=()
make_part=("$MAKE" --no-print-directory -j"$JOBS" BUILD="$BUILD" JOBS="$JOBS")

# Analysers, shellcheck and spin say the same of the same file. So they get what changed since a commit that passed.
since=${SINCE-$(cat .ci/passed)}
unset SINCE
git rev-parse -q --verify "$since^{commit}" >/dev/null 2>&1 || since=

mkdir -p "$BUILD"
parts_begin "$BUILD/test-results.txt"
if [ "$(id -u)" -ne 0 ]; then
	echo "Not root: the system tests mount file systems and will not run; use: sudo make test"
	echo "(lint, unit, paper and scenario tests need no root, unless packages are missing.)"
fi
part deps ./deps.sh || { parts_end || exit 1; }
part build "${make_part[@]}" all tests helpers "$BUILD"/paxfs-{sim,scale} || { parts_end || exit 1; }

# Tests on mounts mostly wait. Beside them runs what needs processors: tests of the code, some of which have
# deadlines, before what may take any time.
lane_add code lint env SINCE="$since" "${make_part[@]}" lint
lane_add code unit "${make_part[@]}" test-unit
# Recording the callers of each allocation is slow. With fewer than two frames, ASan reports no leaks.
lane_add code asan env SAMPLE=1 ASAN_OPTIONS="malloc_context_size=2:${ASAN_OPTIONS:-}" "${make_part[@]}" asan
lane_add code fuzz-regress "${make_part[@]}" fuzz-regress
lane_add sim sim "${make_part[@]}" sim-test
lane_add sim mutants "${make_part[@]}" mutants-quick
lane_add models models env SINCE="$since" "${make_part[@]}" models
lane_add analysis failpoints-compile "${make_part[@]}" failpoints-compile
lane_add analysis lint-c env SINCE="$since" TIDY_STEPS="${TIDY_STEPS:-15000}" "${make_part[@]}" lint-c
lane_start code nice -n 10
for lane in sim models analysis; do # side by side, because some use only one processor
	lane_start $lane chrt --idle 0
done
if [ "$(id -u)" -ne 0 ]; then
	not_run+=("posix, suites, system: need root to mount; use: sudo make test")
else
	lane_add mounts posix "${make_part[@]}" test-posix
	lane_add mounts suites "${make_part[@]}" suites-quick
	lane_add mounts posix-close env MOUNT_OPTIONS=cache=close "${make_part[@]}" test-posix
	lane_add mounts suites-close env MOUNT_OPTIONS=cache=close "${make_part[@]}" suites-quick SUITES=editor
	lane_start mounts
	part system env NEMESIS_SEED="${NEMESIS_SEED:-1}" SPARE_AFTER="$logs/sim.status" \
		"${make_part[@]}" test-system || true
fi
lanes_end
parts_end "${not_run[@]}"
