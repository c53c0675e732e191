#!/bin/bash
# Runs the tests that say whether a tree is right, in one of three sizes (docs/internals/testing.md):
#
#   run_all.sh check    `make check`: needs no root
#   run_all.sh quick    `make test`
#   run_all.sh full     `make test-full`
#
# Nothing here is drawn by chance; that is hunt.sh's. The last line is the sum of all parts, and
# BUILD/test-results.txt has a line for each.
#
# Unit tests and tests on mounts have deadlines. So they start only after the build, and analysers and
# simulators run before them. In `make test`, those run beside them instead, on idle processors only.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=tests/parts.sh
. tests/parts.sh

size=${1:-}
case $size in
check | quick | full) ;;
*) echo "usage: run_all.sh check|quick|full" >&2 && exit 2 ;;
esac
BUILD=${BUILD:-build}
JOBS=${JOBS:-2}
make_part=("${MAKE:-make}" --no-print-directory -j"$JOBS" BUILD="$BUILD" JOBS="$JOBS")

# The analysers take so many of the newest files (tests/lint/common.sh); in a full run, they take all.
lint_scripts=${LINT_FILES:-12}
lint_sources=${LINT_FILES:-30}
[ "$size" != full ] || lint_scripts='' lint_sources=''
export LINT_RECORDED=${LINT_RECORDED:-3}
sampled=(tests/scratch_disk.sh env SAMPLE=1)

build() {
	local targets=(all tests-quick "$BUILD/paxfs-sim")

	if [ "$size" != check ]; then
		part deps ./deps.sh "${size/quick/all}" || return
		targets+=(helpers)
	fi
	probe_machine # with the programs of those packages
	[ "$size" = check ] || echo "Probed for ${NEEDS// /, }. This machine lacks: ${LACKS:-nothing}."
	[ "$size" != full ] || targets+=(tests "$BUILD/paxfs-scale" releases asan-build tsan-build failpoints-build)
	[ -e "$BUILD/libbase.a" ] || build_began=$SECONDS
	part build "${make_part[@]}" "${targets[@]}"
}

# In lanes side by side, because some of these use only one processor.
add_lanes_without_deadlines() { # add_lanes_without_deadlines [WRAPPER]
	local make=("$@" "${make_part[@]}")

	lane_add lint lint "${make[@]}" LINT_FILES="$lint_scripts" lint
	[ "$size" = check ] || lane_add lint-c lint-c "${make[@]}" LINT_FILES="$lint_sources" lint-c
	[ "$size" = check ] || lane_add lint lint-scripts "${make[@]}" LINT_FILES="$lint_scripts" lint-scripts
	if [ "$size" = full ]; then
		lane_add sim sim "${make[@]}" sim-test
		lane_add sim mutants "${make[@]}" mutants-quick
		lane_add sim models "${make[@]}" models
		lane_add lint lint-clang "${make[@]}" lint-clang
		lane_add lint fuzz-regress "${make[@]}" fuzz-regress
	else
		lane_add sim sim "${make[@]}" sim-quick
	fi
}

unit_tests() {
	if [ "$size" != full ]; then
		part unit "${sampled[@]}" "${make_part[@]}" test-unit-quick || true
		return
	fi
	part unit "${make_part[@]}" test-unit || true
	# Recording the callers of each allocation is slow. With fewer than two frames, ASan reports no leaks.
	part asan "${sampled[@]}" ASAN_OPTIONS="malloc_context_size=2:${ASAN_OPTIONS:-}" "${make_part[@]}" asan || true
	part tsan-units "${make_part[@]}" tsan-units || true
}

# These mostly wait for disks and timeouts, so two lanes share the processors.
on_mounts() {
	if [ "$size" = full ]; then
		lane_add mounts posix "${make_part[@]}" test-posix
		lane_add mounts suites "${make_part[@]}" suites-quick
		lane_add mounts posix-close env MOUNT_OPTIONS=cache=close "${make_part[@]}" test-posix
		lane_add mounts suites-close env MOUNT_OPTIONS=cache=close "${make_part[@]}" suites-quick SUITES=editor
		lane_add mounts posix-fsync env MOUNT_OPTIONS=cache=fsync "${make_part[@]}" test-posix
		lane_add mounts suites-fsync env MOUNT_OPTIONS=cache=fsync "${make_part[@]}" suites-quick SUITES=editor
		lane_add mounts posix-spread env MOUNT_OPTIONS=spreadall "${make_part[@]}" test-posix
		lane_add mounts posix-notify env MOUNT_OPTIONS=notify "${make_part[@]}" test-posix
		lane_add mounts confined "${make_part[@]}" test-confined-quick
		lane_add system system env LANES="${LANES:-4}" NEMESIS_SEED="${NEMESIS_SEED:-1}" "${make_part[@]}" test-system
	else
		lane_add mounts posix tests/scratch_disk.sh "${make_part[@]}" test-posix
		lane_add system system tests/scratch_disk.sh env LANES="${LANES:-4}" "${make_part[@]}" test-system-quick
	fi
	lanes_run
	# Beside the system tests, its slow nodes would miss the commands' time limits.
	[ "$size" != full ] || part tsan-mounts "${make_part[@]}" tsan-mounts || true
	[ "$size" != full ] || part failpoints tests/scratch_disk.sh "${make_part[@]}" failpoints-quick || true
	[ "$size" != full ] || part kernels "${make_part[@]}" test-kernels-quick || true
}

mkdir -p "$BUILD"
parts_begin "$BUILD/test-results.txt"
if build; then
	if [ "$size" = quick ] && tests/when_idle.sh true; then
		add_lanes_without_deadlines tests/when_idle.sh
		behind_start
	else
		add_lanes_without_deadlines
		lanes_run
	fi
	unit_tests
	[ "$size" = check ] || on_mounts
	behind_wait
fi
# shellcheck disable=SC2119 # what cannot run is skipped
parts_end
