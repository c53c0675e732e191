#!/bin/bash
# `make help` lists every phony target: each has `## what it does` behind its rule. And every system test runs:
# tests/system/run.sh finds it in its folder, or a target names it. The cases of its lists exist.
# So do the tests that `make check-folder` chooses, for every folder.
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
	shopt -s globstar
	named=$(sed -n 's,^\(\t\|RUN_\).*tests/system/,,p' tests/system/*.mk)
	for script in tests/system/**/*.sh; do
		name=$(basename "$script" .sh)
		twins=(tests/system/*/"$name.sh")
		[ ${#twins[@]} -eq 1 ] || problem "$script: another folder has a file of that name"
		case ${script#tests/system/} in
		run.sh | lib/*lib.sh) ;;
		lib/* | */*/*) problem "$script: run.sh does not look for tests there" ;;
		special/*) grep -qw "$name" <<<"$named" || problem "$script: no target of tests/system/*.mk runs it" ;;
		*/*) ;;
		*) problem "$script belongs in one of the folders beside it" ;;
		esac
	done
	problems_from < <(grep -nE --exclude=lib.sh '(BUILD|PAXFS|PROG|build)[^ ]*/releases' tests/system/*/*.sh |
		sed 's/$/: use RELEASE, which run.sh --quick hides/')
	while read -r name cases; do
		for case in $cases; do
			grep -q "^test_$case()" tests/system/*/"$name.sh" ||
				problem "tests/system/quick.list: $name.sh has no case $case"
		done
	done < <(grep '^[a-z]' tests/system/quick.list)
	while read -r name case; do
		grep -q "^test_$case()" tests/system/*/"$name.sh" ||
			problem "tests/system/confined*.list: $name.sh has no case $case"
	done < <(awk '/^\t/ {for (i = 1; i <= NF; i++) {split($i, part, "/"); print part[1], part[2]}}
		/^[a-z]/ && !/:$/ {for (i = 3; i <= NF; i++) print $1, $i}' tests/system/confined*.list 2>/dev/null)
fi
[ ! -e tests/check_folder.sh ] || problems_from < <(tests/check_folder.sh --list 2>&1 >/dev/null)
finish
