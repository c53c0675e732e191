#!/bin/bash
# Every shell script passes shellcheck: *.sh, *.bash, and files that begin with a shell's #! line.
# common.sh explains stamps and LINT_SECONDS.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "${1:-$here/../..}"
# shellcheck source=tests/lint/common.sh
. "$here/common.sh"

tree() { # tree TEST...: its files, but for what is built
	find . \( -path ./.git -o -path './build*' -o -path ./run -o -name '*.[chod]' \) -prune \
		-o -type f -size -200k "$@" -print0
}
mapfile -t scripts < <({
	tree \( -name '*.sh' -o -name '*.bash' \) | tr '\0' '\n'
	tree ! -name '*.sh' ! -name '*.bash' |
		xargs -0r awk 'FNR == 1 && /^#!.*(\/|[ ])(ba|da)?sh([ ]|$)/ { print FILENAME } { nextfile }'
} | sort)

[ ${#scripts[@]} -gt 0 ] || exit 0
printf '%s\n' "${scripts[@]#./}" | analyse_each "" shellcheck -x {}
