#!/bin/bash
# Every shell script passes shellcheck. common.sh explains stamps and LINT_FILES.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "${1:-$here/../..}"
# shellcheck source=tests/lint/common.sh
. "$here/common.sh"

scripts=$(shell_files)
[ -z "$scripts" ] || analyse_each "" shellcheck -x {} <<<"$scripts"
