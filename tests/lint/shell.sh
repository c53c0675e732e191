#!/bin/bash
# Every shell script passes shellcheck: *.sh, *.bash, and files that begin with a shell's #! line.
# With SINCE=commit, only those that changed since then, and those that source one of them.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "${1:-$here/../..}"

tree() { # tree TEST...: its files, but for what is built
	find . \( -path ./.git -o -path './build*' -o -path ./run -o -name '*.[chod]' \) -prune \
		-o -type f -size -200k "$@" -print0
}
mapfile -t scripts < <({
	tree \( -name '*.sh' -o -name '*.bash' \) | tr '\0' '\n'
	tree ! -name '*.sh' ! -name '*.bash' |
		xargs -0r awk 'FNR == 1 && /^#!.*(\/|[ ])(ba|da)?sh([ ]|$)/ { print FILENAME } { nextfile }'
} | sort)

if [ -n "${SINCE:-}" ]; then
	# shellcheck source=tests/lint/common.sh
	. "$here/common.sh"
	changed=$(changed_since "$SINCE")
	mapfile -t scripts < <(for script in "${scripts[@]}"; do
		if grep -qxFf <(echo "${script#./}" && sed -n 's/.*# shellcheck source=//p' "$script") <<<"$changed"; then
			echo "$script"
		fi
	done)
fi

[ ${#scripts[@]} -gt 0 ] || exit 0
printf '%s\0' "${scripts[@]}" | xargs -0 -n 20 -P "${JOBS:-2}" shellcheck -x
