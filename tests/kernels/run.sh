#!/bin/bash
# Tests mounts on Debian's kernels, with one guest for each (README.md). Ends in `N passed, N failed`.
#
#   run.sh           all.list, the other system tests of `make test` that use a mount, and fast.list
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

lines=("$@")
fast_lines=()
case $* in
'')
	mapfile -t lines < <(all_lines)
	mapfile -t fast_lines < <(grep '^[a-z]' "$here/fast.list")
	export GUEST_SHIFT=${GUEST_SHIFT:-2} GUEST_LIMIT_S=${GUEST_LIMIT_S:-86400}
	;;
--quick) mapfile -t lines < <(grep '^[a-z]' "$here/quick.list") ;;
esac
parts_begin "$BUILD/kernel-results.txt"
echo "The guests write their logs to $logs."
for series in ${KERNELS:-6.1 6.12}; do
	lane_add "$series" "linux-$series" "$here/guest.sh" "$series" tests/kernels/inside.sh "${lines[@]}"
	[ ${#fast_lines[@]} -eq 0 ] || lane_add "$series" "linux-$series-fast" \
		env GUEST_SHIFT=0 "$here/guest.sh" "$series" tests/kernels/inside.sh "${fast_lines[@]}"
done
lanes_run
# shellcheck disable=SC2119 # what cannot run is skipped
parts_end
