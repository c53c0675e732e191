#!/bin/bash
# Tests mounts on Debian's kernels, in QEMU (README.md). Ends in `N passed, N failed`.
#
#   run.sh           on 6.1: all.list, the other system tests of `make test` that use a mount, and fast.list;
#                    on later kernels: features.list. It leaves out the lines that have passed before.
#   run.sh --quick   quick.list
#   run.sh LINE...   these lines, such as 'pages:cache=close start mixes'
#
# KERNELS="6.1 6.12" chooses the series.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "$here/../.."
# shellcheck source=tests/parts.sh
. tests/parts.sh
export BUILD=${BUILD:-build}

# A file that needs only namespaces uses no mount.
all_lines() {
	awk '!/^[a-z]/ { next }
		FILENAME ~ /(all|fast).list$/ { skipped[$1] }
		FILENAME ~ /all.list$/ { print }
		FILENAME ~ /needs.list$/ && $1 == "namespaces:" { for (i = 2; i <= NF; i++) skipped[$i] }
		FILENAME ~ /quick.list$/ && !($1 in skipped) { print $1, "quick" }' \
		"$here"/{all,fast}.list tests/system/needs.list tests/system/quick.list
}

lines_of() { grep '^[a-z]' "$here/$1.list"; }

deal() { # deal SERIES NAME SHIFT <LINES: two guests take the lines in turn, so that both lanes end together
	local lines lane i hand

	mapfile -t lines
	for lane in 1 2; do
		hand=()
		for ((i = lane - 1; i < ${#lines[@]}; i += 2)); do hand+=("${lines[i]}"); done
		[ ${#hand[@]} -eq 0 ] || lane_add $lane "$2-$lane" env GUEST_SHIFT="$3" \
			GUEST_LIMIT_S="${GUEST_LIMIT_S:-86400}" "$here/resume.sh" "$1" "${hand[@]}"
	done
}

add_whole_run() { # add_whole_run SERIES
	local chosen

	chosen=$(if [ "$1" = 6.1 ]; then all_lines && lines_of fast; else lines_of features; fi)
	deal "$1" "linux-$1" "${GUEST_SHIFT:-2}" < <(grep -vxFf <(lines_of fast) <<<"$chosen")
	deal "$1" "linux-$1-fast" 0 < <(grep -xFf <(lines_of fast) <<<"$chosen")
}

lines=("$@")
[ "$*" != --quick ] || mapfile -t lines < <(lines_of quick)
parts_begin "$BUILD/kernel-results.txt"
echo "The guests write their logs to $logs."
for series in ${KERNELS:-6.1 6.12}; do
	if [ $# -eq 0 ]; then
		add_whole_run "$series"
	else
		lane_add "$series" "linux-$series" "$here/guest.sh" "$series" tests/kernels/inside.sh "${lines[@]}"
	fi
done
lanes_run
# shellcheck disable=SC2119 # what cannot run is skipped
parts_end
