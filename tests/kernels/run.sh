#!/bin/bash
# Tests mounts on Debian's kernels, with one guest for each (README.md). Ends in `N passed, N failed`.
#
#   run.sh           all.list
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

lines=("$@")
case $* in
'')
	mapfile -t lines < <(grep '^[a-z-]' "$here/all.list")
	export GUEST_SHIFT=${GUEST_SHIFT:-2} GUEST_LIMIT_S=${GUEST_LIMIT_S:-86400}
	;;
--quick) mapfile -t lines < <(grep '^[a-z-]' "$here/quick.list") ;;
esac
parts_begin "$BUILD/kernel-results.txt"
echo "The guests write their logs to $logs."
for series in ${KERNELS:-6.1 6.12}; do
	lane_add "$series" "linux-$series" "$here/guest.sh" "$series" tests/kernels/inside.sh "${lines[@]}"
done
lanes_run
# shellcheck disable=SC2119 # what cannot run is skipped
parts_end
