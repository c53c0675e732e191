#!/bin/bash
# Runs the lines of system/confined_runs.list on confined mounts, one after the other (README.md, "Confined mounts").
#
#   run_confined.sh [--quick] [FILE[/MODE]...]
#
# Without --quick, each line runs its whole file. Ends in a line for each run, and `N passed, N failed`.
set -u
here=$(cd "$(dirname "$0")" && pwd)
quick=false
[ "${1:-}" != --quick ] || { quick=true; shift; }
export DOOR=confined
log=$(mktemp)
trap 'rm -f "$log"' EXIT
passed=0
failed=0
results=()

run() { # run FILE CASES
	if [ "$1" = posix ]; then "$here/posix/run.sh" "$2"; else ONLY=$2 "$here/system/run.sh" "$1"; fi
}
while read -r name mode cases; do
	[[ $# -eq 0 || " $* " = *" $name "* || " $* " = *" $name/$mode "* ]] || continue
	$quick || cases=
	options=
	[[ $mode != @(close|fsync) ]] || options=cache=$mode
	echo "---- $name/$mode"
	begin=$SECONDS
	MOUNT_OPTIONS=$options run "$name" "$cases" </dev/null 2>&1 | tee "$log" | sed '$d'
	[[ $(tail -n 1 "$log") =~ ^([0-9]+)\ passed,\ ([0-9]+)\ failed$ ]] || tail -n 1 "$log"
	passed=$((passed + ${BASH_REMATCH[1]:-0}))
	failed=$((failed + ${BASH_REMATCH[2]:-1}))
	results+=("$name/$mode: ${BASH_REMATCH[0]:-no verdict} ($((SECONDS - begin)) s)")
done < <(grep '^[a-z]' "$here/system/confined_runs.list")
[ ${#results[@]} -gt 0 ] || { results=("no such run: $*"); failed=1; }
printf '%s\n' "${results[@]}" "$passed passed, $failed failed"
[ $failed -eq 0 ]
