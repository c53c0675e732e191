#!/bin/bash
# `make help` lists every phony target: each has `## what it does` behind its rule. And every system test runs:
# the default list of tests/system/run.sh names it, or a target does. The cases of quick.list exist.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "${1:-$here/../..}"
# shellcheck source=tests/lint/common.sh
. "$here/common.sh"

listed=$(make -s --no-print-directory help)
for target in $(make -pn --no-print-directory help | sed -n 's/^\.PHONY://p'); do
	grep -q "^  $target " <<<"$listed" || problem "make help does not list $target: end its rule with ## TEXT"
done

if [ -d tests/system ]; then
	named=$(sed -n '/^\tset -- /,/^fi/p' tests/system/run.sh && sed -n 's/^\t.*tests\/system\///p' tests/system/*.mk)
	for script in tests/system/*.sh; do
		name=$(basename "$script" .sh)
		case $name in run | lib | *_lib) continue ;; esac
		grep -qw "$name" <<<"$named" || problem "$script is not in the list of tests/system/run.sh"
	done
	problems_from < <(grep -nE --exclude=lib.sh '(BUILD|PAXFS|PROG|build)[^ ]*/releases' tests/system/*.sh |
		sed 's/$/: use RELEASES_DIR, which run.sh --quick hides/')
	while read -r name cases; do
		for case in $cases; do
			grep -q "^test_$case()" "tests/system/$name.sh" ||
				problem "tests/system/quick.list: $name.sh has no case $case"
		done
	done < <(grep '^[a-z]' tests/system/quick.list)
fi
finish
