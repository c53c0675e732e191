#!/bin/bash
# Replays the regression seeds of seeds.txt (or of the file LIST). Each must pass, and reach its coverage mark.
#   seeds.sh [MARK...]     replays all lines, or those of these marks
#   seeds.sh --check       only checks that each seed has a mark in the product, and each mark a seed
#   seeds.sh --find MARK   tries up to SEEDS further seeds with the line's options, and writes the first good one there
# Ends in `N passed, N failed`.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=tests/folders.sh
. tests/folders.sh

BUILD=${BUILD:-build}
JOBS=${JOBS:-1}
LIST=${LIST:-tests/sim/seeds.txt}
SEEDS=${SEEDS:-5000}
passed=0
failed=0

fail() {
	echo "FAILED: $*"
	failed=$((failed + 1))
}

lines() {
	sed '/^#/d; /^$/d' "$LIST"
}

check_list() {
	local marks mark rest

	marks=$(grep -rhoP --include='*.c' '\bCOVER(_IF)?\(\K\w+' "${PRODUCT_FOLDERS[@]}")
	while read -r mark rest; do
		if ! grep -qxF -- "$mark" <<<"$marks"; then
			fail "$LIST: $mark is no coverage mark of the product"
		elif [[ ! $rest =~ ^[0-9]+(\ |$) ]]; then
			fail "$LIST: a seed must follow $mark"
		fi
	done < <(lines)
	for mark in $marks; do
		[ "$(grep -c "^$mark " "$LIST")" -eq 1 ] || fail "$LIST needs one seed for $mark"
	done
	passed=$((failed == 0))
}

# load_line MARK: sets `seed` and `options`.
load_line() {
	local rest

	read -r _ seed rest < <(grep "^$1 " "$LIST") || { echo "$LIST has no line for $1" >&2 && exit 2; }
	read -ra options <<<"$rest"
}

# simulate MARK FIRST COUNT: sets `found` to the lowest of these seeds that reaches MARK. Fails if a seed does.
simulate() {
	local out

	if ! out=$("$BUILD/paxfs-sim" --quiet --marks --from "$2" --seeds "$3" --jobs "$JOBS" "${options[@]}" 2>&1); then
		echo "$out"
		fail "a seed for $1 breaks a promise"
		return 1
	fi
	found=$(sed -n "s/^seed \([0-9]*\) reaches $1\$/\1/p" <<<"$out" | sort -n | sed -n 1p)
}

replay() {
	load_line "$1"
	simulate "$1" "$seed" 1 || return 0
	if [ -n "$found" ]; then
		passed=$((passed + 1))
	else
		fail "seed $seed misses $1. If the fix is still there, run: make sim-reseed MARK=$1"
	fi
}

find_seed() {
	local from

	load_line "$1"
	for ((from = seed; from < seed + SEEDS; from += JOBS)); do
		simulate "$1" "$from" "$JOBS" || return 0
		[ -n "$found" ] || continue
		sed -i "s/^$1 $seed /$1 $found /" "$LIST"
		echo "$LIST: seed $found reaches $1"
		passed=1
		return
	done
	fail "none of $SEEDS seeds reaches $1: check the fix, or change the options in $LIST"
}

case ${1:-} in
--check) check_list ;;
--find) find_seed "${2:?name a mark, as in: make sim-reseed MARK=name}" ;;
'')
	check_list
	[ "$failed" -gt 0 ] || for mark in $(lines | cut -d' ' -f1); do replay "$mark"; done
	;;
*) for mark; do replay "$mark"; done ;;
esac
echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
