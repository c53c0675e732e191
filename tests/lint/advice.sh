#!/bin/bash
# Each phrase, file and test case in docs/internals/advice.md exists, and each C string that advises deleting,
# replacing or forcing in the usual words has a row there.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "${1:-$here/../..}"
# shellcheck source=tests/lint/common.sh
. "$here/common.sh"

shopt -s globstar nullglob
mapfile -t sources < <(c_files "${PRODUCT_FOLDERS[@]}" csi | grep -vx -e base/failpoint.h -e tools/paxfs_main.c)
problems_from < <(perl "$here/advice.pl" "${sources[@]}" docs/**/*.md man/* packaging/**/*.{yml,yaml,tpl} 2>&1)
finish
