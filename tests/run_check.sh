#!/bin/bash
# The tests for the edit loop (`make check`): no root, no mounts, under 3 minutes on two cores. The last line is
# the sum of all parts.
# shellcheck disable=SC2119 # parts_end gets no reasons: nothing is left out
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=tests/parts.sh
. tests/parts.sh

BUILD=${BUILD:-build}
JOBS=${JOBS:-2}
make_part=("${MAKE:-make}" --no-print-directory -j"$JOBS" BUILD="$BUILD" JOBS="$JOBS")

parts_begin "$BUILD/check-results.txt"
part build "${make_part[@]}" all tests "$BUILD/paxfs-sim" || { parts_end || exit 1; }

# Many unit tests wait for a disk or a timeout. The rest runs meanwhile.
lane_add beside lint tests/lint/run.sh
# Without the simulator's statistics, which would push a failed test off the screen.
lane_add beside sim bash -o pipefail -c '"$@" | grep -E "^seed |^[0-9]+ passed"' - \
	"$BUILD/paxfs-sim" --quiet --from 1 --seeds 20 --jobs "$JOBS"
lane_start beside nice -n 10
part unit "${make_part[@]}" test-unit || true
lanes_end
parts_end
