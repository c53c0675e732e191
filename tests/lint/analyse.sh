#!/bin/bash
# Static analysis (`make lint-c`): cppcheck over all C files, clang-tidy over those that the working tree or the
# commits of the last DAYS=3 changed (moves and #include lines aside), or over FILE... Findings are mended, or left
# out with a reason: in .clang-tidy, cppcheck.suppress, or at the line (NOLINT, cppcheck-suppress).
#
#   analyse.sh [FILE...]
#
# SINCE        a commit: both look only at the code that is new since then. If its settings have changed,
#              cppcheck looks at all files, and clang-tidy at all that were written since the checks began
# TIDY_STEPS   how many states clang-tidy explores in each function (225000, its own default)
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 1
# shellcheck source=tests/lint/common.sh
. tests/lint/common.sh
JOBS=${JOBS:-2}
passed=0
failed=0

verdict() { # verdict NAME OUTPUT STATUS
	if [ "$3" -eq 0 ]; then
		echo "ok   $1"
		passed=$((passed + 1))
	else
		echo "FAIL $1"
		printf '%s\n' "$2" | sed 's/^/     /'
		failed=$((failed + 1))
	fi
}

for tool in cppcheck clang-tidy; do
	command -v $tool >/dev/null || { echo "$tool is missing: run ./deps.sh"; echo "0 passed, 1 failed"; exit 1; }
done
flags="-Itests/lint/model -I. -Ilibpaxfs -D_GNU_SOURCE -DFUSE_USE_VERSION=314"

FLAGS="-std=c11 $flags $(pkg-config --cflags fuse3 | sed 's/-I/-isystem /g')"
FLAGS+=" -Xclang -analyzer-config -Xclang max-nodes=${TIDY_STEPS:-225000}"
export FLAGS

# Both read names of files from standard input.
run_cppcheck() {
	# shellcheck disable=SC2086 # several words
	cppcheck -q -j "$JOBS" --file-list=- --std=c11 --error-exitcode=1 --inline-suppr --enable=warning,portability \
		--library=posix,gnu,tests/lint/cppcheck.cfg --suppressions-list=tests/lint/cppcheck.suppress \
		--template='{file}:{line}: {message} [{id}]' -DPAXFS_BASE_CHECK_H $flags 2>&1
}

run_clang_tidy() {
	# shellcheck disable=SC2016 # expanded by the shells that xargs starts
	xargs -r -n 1 -P "$JOBS" bash -c 'out=$(clang-tidy --quiet "$0" -- $FLAGS 2>/dev/null) ||
		{ printf "%s\n" "$out"; exit 1; }' 2>&1
}

flawed=tests/lint/model/flawed.c
grep -q arrayIndexOutOfBounds <<<"$(run_cppcheck <<<$flawed)"
verdict "cppcheck sees a flaw" "" $?
grep -q uninitialized.UndefReturn <<<"$(run_clang_tidy <<<$flawed)"
verdict "clang-tidy sees a flaw" "" $?

if [ $# -gt 0 ]; then
	files=$(printf '%s\n' "$@")
else
	since=${SINCE:-$(git rev-list -n 1 --before="$(($(git log -1 --format=%ct) - ${DAYS:-3} * 86400))" HEAD)}
	: "${since:=$(git rev-list --max-parents=0 HEAD | tail -n 1)}"
	git rev-parse --verify "$since^{commit}" >/dev/null || verdict "find the commit $since" "" 1
	files=$(to_tidy_since "$since" | grep -vxF $flawed)
	checked=$(to_analyse_since "$since" | grep -vxF $flawed)
	if [ -z "${SINCE:-}" ] || [ -n "$(changed_since "$since" 'tests/lint/cppcheck.*')" ]; then
		checked=$(git ls-files '*.c' ":!$flawed")
	fi
	count=$(wc -w <<<"$checked")
	out=$([ "$count" -eq 0 ] || run_cppcheck <<<"$checked")
	verdict "cppcheck ($count files)" "$out" $?
fi
count=$(wc -w <<<"$files")
out=$(run_clang_tidy <<<"$files")
verdict "clang-tidy ($count files)" "$out" $?
echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
