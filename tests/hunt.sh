#!/bin/bash
# Looks for bugs with fresh numbers (`make hunt`): what it finds is real, and may be old. Each failure says how
# to replay it. PARTS="sim fuzz ..." runs some. The last line is the sum.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=tests/parts.sh
. tests/parts.sh

BUILD=${BUILD:-build}
JOBS=${JOBS:-2}
MAKE=${MAKE:-make}
PARTS=${PARTS:-sim shards seeds fuzz mutants asan lint lint-c models nemesis pages differ cache-close cache-fsync txn-faults troubles closed spread growth failpoints late-jobs}
make_part=("$MAKE" --no-print-directory -j"$JOBS" BUILD="$BUILD" JOBS="$JOBS")
seeded=(unit/check/check_elle unit/check/check_sums unit/check/check_wgl scenario/consensus_random scenario/txn_bank
	scenario/kv_node_door)

mkdir -p "$BUILD"
parts_begin "$BUILD/hunt-results.txt"
not_run=()
part build "${make_part[@]}" all helpers releases "$BUILD/paxfs-sim" || { parts_end || exit 1; }
for name in $PARTS; do
	case $name in
	sim) part sim "${make_part[@]}" sim-fresh || true ;;
	shards)
		part shards "$BUILD/paxfs-sim" --quiet --jobs "$JOBS" --fresh --seeds 200 --shards \
			--all-steps || true
		part shards-rescued "$BUILD/paxfs-sim" --quiet --jobs "$JOBS" --fresh --seeds 100 --shards \
			--snapshots --members rescued --seconds 4 || true
		;;
	seeds) part seeds env FRESH=1 PAXFS_ALL_FRAMES=1 "${make_part[@]}" test-unit \
		TEST_BIN="$(printf "$BUILD/tests/%s_test " "${seeded[@]}")" || true ;;
	fuzz) part fuzz "${make_part[@]}" fuzz-smoke || true ;;
	lint-c) part lint-c "${make_part[@]}" TIDY_STEPS=225000 CPPCHECK_ALL=1 LINT_FILES=500 lint-c || true ;;
	asan | lint | models) part "$name" "${make_part[@]}" "$name" || true ;;
	mutants) part mutants env PICK="${PICK:-5}" "${make_part[@]}" mutants || true ;;
	nemesis | pages | differ | cache-close | cache-fsync | txn-faults | troubles | closed | spread | growth | failpoints | late-jobs)
		if [ "$(id -u)" -ne 0 ]; then
			not_run+=("$name: needs root to mount; use: sudo make hunt")
		elif [ "$name" = nemesis ] || [ "$name" = spread ]; then
			part "$name" env BUILD="$BUILD" tests/system/run.sh "$name" || true
		elif [ "$name" = pages ]; then
			seconds=${PAGES_SECONDS:-120}
			part pages env BUILD="$BUILD" PAGES_SECONDS="$seconds" PAGES_SEED="${PAGES_SEED:-$SRANDOM}" \
				PAGES_KILL=1 LIMIT_S=$((2 * seconds + 1200)) tests/system/run.sh pages || true
		elif [ "$name" = cache-close ] || [ "$name" = cache-fsync ]; then
			mode=${name#cache-}
			part "$mode-kills" env BUILD="$BUILD" CLOSE_KILLS=30 FSYNC_KILLS=200 \
				tests/system/run.sh "cache_$mode" || true
			MOUNT_OPTIONS=cache=$mode part "$mode-pages" env BUILD="$BUILD" PAGES_SECONDS=60 \
				PAGES_SEED="${PAGES_SEED:-$SRANDOM}" PAGES_KILL=1 tests/system/run.sh pages || true
			MOUNT_OPTIONS=cache=$mode part "$mode-suites" "${make_part[@]}" suites || true
		elif [ "$name" = differ ]; then
			part differ env BUILD="$BUILD" DIFFER_SEED="${DIFFER_SEED:-$SRANDOM}" \
				DIFFER_SEEDS="${DIFFER_SEEDS:-1000}" tests/system/run.sh differ || true
		elif [ "$name" = txn-faults ]; then
			part txn-faults env BUILD="$BUILD" TXN_SEED="${TXN_SEED:-$SRANDOM}" \
				tests/system/run.sh txn_faults || true
		elif [ "$name" = troubles ]; then
			part troubles env BUILD="$BUILD" TROUBLES=all tests/system/run.sh troubles || true
		elif [ "$name" = late-jobs ]; then
			part late-jobs env -u PARTS BUILD="$BUILD" LATE_JOBS=1 tests/system/run.sh || true
		elif [ "$name" = closed ]; then
			DOOR=closed part closed-posix "${make_part[@]}" test-posix || true
			DOOR=closed part closed-suites "${make_part[@]}" suites-quick || true
			DOOR=closed part closed-system env BUILD="$BUILD" KILLS=15 tests/system/run.sh \
				kill_nodes kill_mount locks two_mounts || true
		elif [ "$name" = growth ]; then
			for door in open closed; do
				part growth-$door env BUILD="$BUILD" DOOR=$door ELASTIC=full LIMIT_S=3600 \
					tests/system/run.sh shards || true
			done
		else
			part failpoints "${make_part[@]}" failpoints || true
		fi
		;;
	*)
		echo "hunt: no such part: $name" >&2
		exit 2
		;;
	esac
done
parts_end "${not_run[@]}"
