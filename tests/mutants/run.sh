#!/bin/bash
# Seeded bugs: applies each patch of this folder to a copy of the sources, builds the simulator from it
# and runs seeds until one fails. A mutant that survives LIMIT seconds of one core is a failure of the
# tests. run.sh [NAME...] runs those; PICK=n runs n of them, picked afresh. --quick (`make test-full`): all patches must
# apply, and those in QUICK be caught by the first QUICK_SEEDS seeds, whatever time they take.
# PART=k/n runs the k-th of n parts; runs may go side by side. NOTE=1 writes the seed that caught a mutant
# into its patch, and later runs try that seed first. SEEDS=n tries at most n further seeds.
# DONE=FILE skips the mutants that FILE names, and adds each one that is caught: such a run can resume.
# Ends in `N passed, N failed`.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=tests/folders.sh
. tests/folders.sh

BUILD=${BUILD:-build}
LIMIT=${LIMIT:-600}
PICK=${PICK:-0}
QUICK="ack-before-sync log-recycled vote-without-locks reply-forgotten lock-no-recall watch-not-told"
QUICK+=" grant-deposed-votes grant-while-queued grant-stale-model"
QUICK+=" view-lost-update view-write-skew view-phantom close-unlock-own-file claim-write-overtakes"
QUICK+=" crash-repeats-truncation csi-deletes-after-refusal tally-trusts-itself upgrade-drops-sync-error"
QUICK_SEEDS=40
seeds=${SEEDS:-1000000}
DONE=${DONE:-/dev/null}
SIM_JOBS=${SIM_JOBS:-1}
root=$PWD
work=$root/$BUILD/mutants
tree=$work/tree.$$
passed=0
failed=0
declare -A sound=() # tests and seeds that have passed without a mutant

fail() {
	echo "mutants: $*" >&2
	exit 2
}

build() {
	make -C "$tree" --no-print-directory -s BUILD=build "$@"
}

# With what has been compiled already, if the names in it are the same there.
copy_tree() {
	rm -rf "$tree"
	mkdir -p "$tree/tests" "$tree/build"
	cp -a Makefile "${PRODUCT_FOLDERS[@]}" csi "$tree/"
	cp -a tests/sim tests/check tests/lib tests/unit tests/scenario "$tree/tests/"
	cp -a --parents tests/stores/*.state "$tree/" # compiled into mount_saved_test
	if [ "$BUILD" = build ]; then
		{ env -C build find "${PRODUCT_FOLDERS[@]}" tests/{sim,check,lib,unit,scenario} -name '*.[od]' -print0 2>/dev/null || true; } |
			env -C build xargs -0r cp -a --parents -t "$tree/build"
	fi
	build build/paxfs-sim >"$tree/log" 2>&1 || fail "the copy does not build: $(tail -5 "$tree/log")"
	cp "$tree/build/paxfs-sim" "$tree/sound-sim"
}

# The objects of the C files that the patch $1 changes.
objects_of() {
	sed -n 's|^+++ b/\([^[:space:]]*\)\.c\b.*|build/\1.o|p' "$1"
}

# apply PATCH TARGET. What a mutant leaves unused is no error.
apply() {
	local objects

	mapfile -t objects < <(objects_of "$1")
	tar -C "$tree" -cf "$tree/objects.tar" "${objects[@]}" &&
		patch -d "$tree" -p1 -s -F 1 <"$1" &&
		build --eval "${objects[*]}: CFLAGS += -w" "$2"
}

# Puts the objects back too, so that the next mutant compiles only its own files.
revert() {
	patch -d "$tree" -p1 -s -R -F 1 <"$1" >/dev/null
	tar -C "$tree" --touch -xf "$tree/objects.tar"
}

field() { # field PATCH KEY
	sed -n "/^--- /q; 2,\$s/^$2: //p" "$1"
}

simulate() { # simulate PROGRAM OPTION...
	timeout --signal=KILL "$LIMIT" "$tree/$1" --quiet --first --jobs "$SIM_JOBS" --limit 60 "${@:2}"
}

# A seed that runs out of time has no verdict: a judge may merely be slow.
failing_seed() { # failing_seed NAME OPTION...
	simulate build/paxfs-sim "${@:2}" >"$work/$1.out" 2>&1 || true
	awk -F '[ :]' '/^seed [0-9]*: HANGS/ { late[$2] }
		/^seed [0-9]*: FAILED/ && !($2 in late) { print $2; exit }' "$work/$1.out"
}

is_sound() { # is_sound NAME COMMAND...
	local key=${*:2}

	[ -n "${sound[$key]:-}" ] || "${@:2}" >"$work/$1.log" 2>&1 || return
	sound[$key]=1
}

# search NAME PATCH: sets `by` if a seed fails with the mutant, and passes without it.
search() {
	local options seed

	read -ra options <<<"$(field "$2" options)"
	seed=$(field "$2" seed)
	[ -z "$seed" ] || seed=$(failing_seed "$1" "${options[@]}" --seed "$seed")
	[ -n "$seed" ] || seed=$(failing_seed "$1" --seeds "$seeds" "${options[@]}")
	if [ -z "$seed" ]; then
		! grep -q ': HANGS' "$work/$1.out" || verdict="a seed runs out of time: name another in the patch,"
		return 0
	fi
	if ! is_sound "$1" simulate sound-sim "${options[@]}" --seed "$seed"; then
		verdict="seed $seed fails without it,"
		return
	fi
	by=$(sed -n "s/^VIOLATION seed $seed at [0-9.]* s, //p" "$work/$1.out")
	by="seed $seed: ${by:-dies}"
	[ -z "${NOTE:-}" ] ||
		sed -i -E -e '/^seed: /d' -e "0,/^(diff .*|--- .*|)\$/s//seed: $seed\n&/" "$2"
}

# named_test TARGET [[FILE] CASE...]: a system test uses the helper programs of this tree.
named_test() {
	if [ $# -gt 2 ]; then
		PAXFS=$tree/$1 BUILD=$BUILD ONLY="$(sed -n 's/^test_start().*/start /p' tests/system/*/"$2.sh")${*:3}" \
			tests/system/run.sh "$2"
	else
		timeout --signal=KILL "$LIMIT" "$tree/$1" "${@:2}"
	fi
}

build_and_test() {
	build "$1" && named_test "$@"
}

try_test() { # try_test NAME TARGET [[FILE] CASE...]: sets `by` if the test gives the verdict that it has failed
	local status=0

	named_test "${@:2}" >"$work/$1.out" 2>&1 || status=$?
	if [ "$status" -eq 137 ] || grep -q 'ended without a verdict' "$work/$1.out"; then
		verdict="its test ends without a verdict: see $work/$1.out,"
	elif [ "$status" -ne 0 ]; then
		by=${*:3}
		by=${by:-${2##*/}}
	fi
}

# The bug's name is the patch's, its description the patch's first line. The next may be "options: " and
# what the simulator is to be told, for bugs that only a directed attack finds soon; or "system: FILE TEST...",
# for those that need a kernel, and root; or "unit: TEST", a binary below tests/unit; or "scenario: TEST".
# These two may add a word of the cases to run. "seed: N" may follow.
run_one() {
	local name=$1 patch=$root/tests/mutants/$1.patch start=$SECONDS by='' verdict=survived text test target

	text=$(head -1 "$patch")
	read -ra test <<<"$(field "$patch" system)"
	target=$(field "$patch" unit | sed 's|^|build/tests/unit/|')
	target+=$(field "$patch" scenario | sed 's|^|build/tests/scenario/|')
	[ ${#test[@]} -eq 0 ] || target=build/paxfs
	[[ $target != *' '* ]] || read -r target 'test[0]' <<<"$target"
	if ! patch -d "$tree" -p1 -s -F 1 --dry-run <"$patch" >"$work/$name.log" 2>&1; then
		verdict="does not apply any more: $(tail -1 "$work/$name.log"),"
	elif [ -n "$target" ] && ! is_sound "$name" build_and_test "$target" "${test[@]}"; then
		verdict="its test fails without it: see $work/$name.log,"
	else
		if ! apply "$patch" "${target:-build/paxfs-sim}" >"$work/$name.log" 2>&1; then
			verdict="does not build: $(grep -m1 error "$work/$name.log" || true),"
		elif [ -z "$target" ]; then
			search "$name" "$patch"
		else
			try_test "$name" "$target" "${test[@]}"
		fi
		revert "$patch"
	fi
	if [ -n "$by" ]; then
		passed=$((passed + 1))
		echo "| $name | $text | $((SECONDS - start)) s | $by |"
		rm -f "$work/$name".{out,log}
		echo "$name" >>"$DONE"
	else
		failed=$((failed + 1))
		echo "| $name | $text | **$verdict $((SECONDS - start)) s** | |"
	fi
}

apply_all() {
	local patch bad=0

	for patch in tests/mutants/*.patch; do
		patch -d "$tree" -p1 -s -F 1 --dry-run <"$patch" >"$tree/log" 2>&1 && continue
		echo "$(basename "$patch" .patch) does not apply any more: $(tail -1 "$tree/log")"
		bad=$((bad + 1))
	done
	failed=$((failed + bad))
	[ "$bad" -gt 0 ] || passed=$((passed + 1))
}

time_is_no_catch() {
	local by='' verdict=''

	printf '%s\n' 'no bug' 'options: --seconds 3000 --limit 1' >"$tree/slow"
	seeds=1 search slow "$tree/slow"
	if [[ -z $by && $verdict == 'a seed runs out of time'* ]]; then
		passed=$((passed + 1))
	else
		echo "a seed that runs out of time must catch no mutant: $by$verdict"
		failed=$((failed + 1))
	fi
	rm -f "$work"/slow.{out,log}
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
		name=$(basename "$patch" .patch)
		if [ "$EUID" -ne 0 ] && grep -q '^system: ' "$patch"; then
			echo "skip $name: needs root"
		else
			names+=("$name")
		fi
	done
fi
if [ "$PICK" -gt 0 ]; then
	mapfile -t names < <(printf '%s\n' "${names[@]}" | shuf -n "$PICK")
fi
if [ -n "${PART:-}" ]; then
	part=$(printf '%s\n' "${names[@]}" | split -n "r/$PART")
	mapfile -t names < <(printf %s "$part")
fi
trap 'rm -rf "$tree"' EXIT
copy_tree
[ -z "$quick" ] || apply_all
[ -z "$quick" ] || time_is_no_catch
echo "| mutant | what is wrong | caught after | by |"
echo "| --- | --- | --- | --- |"
for name in "${names[@]}"; do
	grep -qsxF "$name" "$DONE" || run_one "$name"
done
echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
