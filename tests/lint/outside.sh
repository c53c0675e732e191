#!/bin/bash
# A clone is complete: no file names the folder `shared` beside the tree.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "${1:-$here/../..}"
# shellcheck source=tests/lint/common.sh
. "$here/common.sh"

problems_from < <(grep -rnIo --exclude-dir=.git --exclude-dir='build*' --exclude-dir=run '\.\./shared\b' . |
	sed 's/$/ is outside of the repository/')
finish
