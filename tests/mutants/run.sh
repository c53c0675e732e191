#!/bin/bash
# Seeded bugs: applies each patch of this folder to a copy of the sources, builds the simulator from it
# and runs seeds until one fails. A mutant that survives LIMIT seconds of one core is a failure of the
# tests. run.sh [NAME...] runs those; PICK=n runs n of them, picked afresh. --quick (`make test-full`): all patches must
# apply, and those in QUICK be caught by the first QUICK_SEEDS seeds, whatever time they take.
# Ends in `N passed, N failed`.
set -euo pipefail
cd "$(dirname "$0")/../.."

BUILD=${BUILD:-build}
LIMIT=${LIMIT:-600}
PICK=${PICK:-0}
QUICK="ack-before-sync log-recycled vote-without-locks reply-forgotten lock-no-recall watch-not-told"
QUICK+=" grant-deposed-votes grant-while-queued grant-stale-model"
QUICK+=" view-lost-update view-write-skew view-phantom close-unlock-own-file claim-write-overtakes"
QUICK_SEEDS=40
seeds=1000000
SIM_JOBS=${SIM_JOBS:-1}
root=$PWD
work=$root/$BUILD/mutants
passed=0
failed=0
declare -A sound_units=()

fail() {
	echo "mutants: $*" >&2
	exit 2
}

# What a mutant leaves unused is no error.
build() {
	make -C "$work/tree" --no-print-directory -s BUILD=build WARN="-std=c11 -w" CONVERSION= OPT=-O2 "$1"
}

folders=(base net cell wal consensus txn kv fs admin observe serve mount libpaxfs tools)

# With what has been compiled already, if the names in it are the same there.
copy_tree() {
	rm -rf "$work/tree"
	mkdir -p "$work/tree/tests" "$work/tree/build"
	cp -a Makefile "${folders[@]}" "$work/tree/"
	cp -a tests/sim tests/check tests/lib tests/unit "$work/tree/tests/"
	if [ "$BUILD" = build ]; then
		{ env -C build find "${folders[@]}" tests/{sim,check,lib,unit} -name '*.[od]' -print0 2>/dev/null || true; } |
			tar -C build --null -T - -c | tar -C "$work/tree/build" -x
	fi
	build build/paxfs-sim >"$work/base.log" 2>&1 || fail "the copy does not build: $(tail -1 "$work/base.log")"
}

# The objects of the C files that the patch $1 changes.
objects_of() {
	sed -n 's|^+++ b/\([^[:space:]]*\)\.c\b.*|build/\1.o|p' "$1"
}

apply() {
	objects_of "$1" | tar -C "$work/tree" -T - -cf "$work/objects.tar"
	patch -d "$work/tree" -p1 -s -F 3 <"$1"
}

# Puts the objects back too, so that the next mutant compiles only its own files.
revert() {
	patch -d "$work/tree" -p1 -s -R -F 3 <"$1" >/dev/null
	tar -C "$work/tree" --touch -xf "$work/objects.tar"
}

# simulate NAME OPTION...: prints what caught the mutant, if anything did.
simulate() {
	local out=$work/$1.out err=$work/$1.err seed what

	timeout --signal=KILL "$LIMIT" "$work/tree/build/paxfs-sim" --quiet --first --jobs "$SIM_JOBS" \
		--limit 60 --seeds "$seeds" "${@:2}" >"$out" 2>"$err" || true
	seed=$(grep -am1 -oE '^seed [0-9]+: (FAILED|HANGS|DIED)' "$out") || return 0
	what=$(grep -am1 '^VIOLATION' "$err" | sed 's/^VIOLATION seed [0-9]* at [0-9.]* s, //' || true)
	echo "${seed%%:*}: ${what:-$seed}"
}

# system_test NAME FILE TEST: builds paxfs, and runs that test with the helper programs of this tree.
system_test() {
	build build/paxfs >"$work/$1.log" 2>&1 || fail "paxfs does not build with $1"
	PAXFS=$work/tree/build/paxfs BUILD=$BUILD ONLY="start $3" tests/system/run.sh "$2" >"$work/$1.out" 2>&1
}

unit_test() { # unit_test NAME BINARY
	build "$2" >"$work/$1.log" 2>&1 || fail "$2 does not build: see $work/$1.log"
	timeout --signal=KILL "$LIMIT" "$work/tree/$2" >"$work/$1.out" 2>&1
}

# The bug's name is the patch's, its description the patch's first line. The second may be "options: " and
# what the simulator is to be told, for bugs that only a directed attack finds soon; or "system: FILE TEST",
# for those that need a kernel, and root; or "unit: TEST", a binary below tests/unit.
run_one() {
	local name=$1 patch=$root/tests/mutants/$1.patch text start by='' verdict=survived options test unit

	text=$(head -1 "$patch")
	read -ra options < <(sed -n '2s/^options: //p' "$patch") || options=()
	read -ra test < <(sed -n '2s/^system: //p' "$patch") || test=()
	unit=$(sed -n '2s|^unit: |build/tests/unit/|p' "$patch")
	if ! patch -d "$work/tree" -p1 -s -F 3 --dry-run <"$patch" >"$work/$name.log" 2>&1; then
		failed=$((failed + 1))
		echo "| $name | $text | **does not apply any more**: $(tail -1 "$work/$name.log") | |"
		return
	fi
	[ ${#test[@]} -eq 0 ] || system_test "$name" "${test[@]}" || fail "${test[*]} fails without $name"
	if [ -n "$unit" ] && [ -z "${sound_units[$unit]:-}" ]; then
		unit_test "$name" "$unit" || fail "$unit fails without $name"
		sound_units[$unit]=1
	fi
	apply "$patch" >"$work/$name.log" 2>&1
	start=$SECONDS
	if [ ${#test[@]} -gt 0 ]; then
		system_test "$name" "${test[@]}" || by=${test[*]}
	elif [ -n "$unit" ]; then
		unit_test "$name" "$unit" || by=${unit##*/}
	elif ! build build/paxfs-sim >"$work/$name.log" 2>&1; then
		verdict="does not build: $(grep -m1 error "$work/$name.log" || true),"
	else
		by=$(simulate "$name" "${options[@]}")
	fi
	revert "$patch"
	if [ -n "$by" ]; then
		passed=$((passed + 1))
		echo "| $name | $text | $((SECONDS - start)) s | $by |"
		rm -f "$work/$name".{out,err,log}
	else
		failed=$((failed + 1))
		echo "| $name | $text | **$verdict $((SECONDS - start)) s** | |"
	fi
}

apply_all() {
	local patch bad=0

	for patch in tests/mutants/*.patch; do
		patch -d "$work/tree" -p1 -s -F 3 --dry-run <"$patch" >"$work/apply.log" 2>&1 && continue
		echo "$(basename "$patch" .patch) does not apply any more: $(tail -1 "$work/apply.log")"
		bad=$((bad + 1))
	done
	failed=$((failed + bad))
	[ "$bad" -gt 0 ] || passed=$((passed + 1))
}

quick=
if [ "${1:-}" = --quick ]; then
	quick=1
	seeds=$QUICK_SEEDS
	LIMIT=0 # none
	read -ra names <<<"$QUICK"
	set -- "${names[@]}"
fi
names=("$@")
if [ ${#names[@]} -eq 0 ]; then
	for patch in tests/mutants/*.patch; do
		[ "$(id -u)" -eq 0 ] || ! grep -q '^system: ' "$patch" || continue
		names+=("$(basename "$patch" .patch)")
	done
fi
if [ "$PICK" -gt 0 ]; then
	mapfile -t names < <(printf '%s\n' "${names[@]}" | shuf -n "$PICK")
fi
copy_tree
[ -z "$quick" ] || apply_all
echo "| mutant | what is wrong | caught after | by |"
echo "| --- | --- | --- | --- |"
for name in "${names[@]}"; do
	run_one "$name"
done
echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
