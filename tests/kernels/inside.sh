#!/bin/bash
# Runs the lines of a list (README.md) in a guest, one after the other. Ends in `N passed, N failed`.
# The output of each line ends in `==== N passed, N failed: LINE`, which resume.sh reads.
#
#   inside.sh LINE...
set -u
cd "$(dirname "$0")/../.." || exit 1
# shellcheck source=tests/needs.sh
. tests/needs.sh
probe_machine
passed=0
failed=0
output=${TMPDIR:-/tmp}/output
verdict='^([0-9]+) passed, ([0-9]+) failed$'

run_line() { # run_line TEST[:MOUNT_OPTIONS] [CASE...]
	local name=${1%%:*} cases=${*:2}

	[[ $1 != *:* ]] || local -x MOUNT_OPTIONS=${1#*:}
	[ "$cases" != quick ] || cases=$(sed -n "s/^$name //p" tests/system/quick.list)
	if [ "$name" = posix ]; then
		tests/posix/run.sh "$cases"
	else
		ONLY=$cases LANES=1 tests/system/run.sh "$name"
	fi
}

for line; do
	echo "==== Linux $(uname -r): $line"
	# shellcheck disable=SC2086 # its words
	run_line $line 2>&1 | tee "$output" | grep --line-buffered -avE "$verdict"
	if [[ $(tail -n 1 "$output") =~ $verdict ]]; then
		p=${BASH_REMATCH[1]} f=${BASH_REMATCH[2]}
	else
		echo "  FAIL  $line ended without a verdict: $(tail -n 1 "$output")"
		p=0 f=1
	fi
	if dmesg --read-clear | grep -A 30 -E 'WARNING: CPU|BUG[: ]'; then
		echo "  FAIL  the kernel has reported a bug"
		f=$((f + 1))
	fi
	echo "==== $p passed, $f failed: $line"
	passed=$((passed + p))
	failed=$((failed + f))
done
echo "$passed passed, $failed failed"
[ $failed -eq 0 ]
