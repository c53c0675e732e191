#!/bin/bash
# Static analysis (`make lint-c`): cppcheck and clang-tidy over FILE..., or over all C files but those of
# old_files.list that have no new code since 0.4.0. Findings are mended, or left out with a reason: in .clang-tidy,
# cppcheck.suppress, or at the line (NOLINT, cppcheck-suppress). common.sh explains stamps and LINT_FILES.
#
#   analyse.sh [FILE...]
#   analyse.sh --clang FLAG...   `make lint-clang`: clang parses all C files, as if glibc were new
#
# TIDY_STEPS     how many states clang-tidy explores in each function (15000; its own default is 225000)
# CPPCHECK_ALL   if set, cppcheck gets the old files too
# CONVERSION     more flags of clang for the files outside tests/
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 1
# shellcheck source=tests/lint/common.sh
. tests/lint/common.sh
passed=0
failed=0
flawed=tests/lint/model/flawed.c

verdict() { # verdict STATUS TEXT
	if [ "$1" -eq 0 ]; then
		echo "ok   $2"
		passed=$((passed + 1))
	else
		echo "FAIL $2"
		failed=$((failed + 1))
	fi
}

run() { # run FINDING SETTINGS COMMAND... <FILES: first, the tool must report the finding in the flawed file
	local command=("${@:3}") out

	if out=$("${command[@]/#\{\}/$flawed}" 2>&1); then false; else grep -q "$1" <<<"$out"; fi
	verdict $? "$3 sees a flaw"
	out=$(analyse_each "${@:2}")
	verdict $? "$out"
}

for tool in cppcheck clang-tidy-22 clang-22; do
	command -v $tool >/dev/null || { echo "$tool is missing: run ./deps.sh"; echo "0 passed, 1 failed"; exit 1; }
done
all=$(c_files "${CODE_FOLDERS[@]}" | grep '\.c$' | grep -vxF $flawed)
flags=(-Itests/lint/model -I. -Ilibpaxfs -D_GNU_SOURCE -DFUSE_USE_VERSION=314 '-DROCKS_SONAME="librocksdb.so"')
read -ra foreign < <(pkg-config --cflags fuse3 | sed 's/-I/-isystem /g')
foreign+=(-isystem "${BUILD:-build}/csi") # the output of protoc-c

if [ "${1:-}" = --clang ]; then
	glibc=tests/lint/model/new_glibc.h
	read -ra conversion <<<"${CONVERSION:-}"
	clang=(clang-22 -fsyntax-only "${flags[@]:1}" "${foreign[@]}" -include "$glibc" "${@:2}" {})
	run array-bounds "$(<$glibc)" "${clang[@]}" "${conversion[@]}" < <(grep -v ^tests/ <<<"$all")
	run array-bounds "$(<$glibc)" "${clang[@]}" < <(grep ^tests/ <<<"$all")
else
	files=$(grep -xFf <(without_old_files <<<"$all" && new_code_since 11f7e6d7 2>/dev/null) <<<"$all")
	[ $# -eq 0 ] || files=$(printf '%s\n' "$@")
	[ -n "${CPPCHECK_ALL:-}" ] || all=$files
	# cppcheck is three times as fast as clang-tidy. It knows no newer standard than C11, but reads our C23.
	LINT_FILES=${LINT_FILES:+$((3 * LINT_FILES))} run arrayIndexOutOfBounds "$(cat tests/lint/cppcheck.*)" \
		cppcheck -q --std=c11 --error-exitcode=1 --inline-suppr --enable=warning,portability \
		--library=posix,gnu,tests/lint/cppcheck.cfg --suppressions-list=tests/lint/cppcheck.suppress \
		--template='{file}:{line}: {message} [{id}]' -DPAXFS_BASE_CHECK_H "${flags[@]}" {} <<<"$all"
	# The analyser does not know the va_start() of C23.
	run uninitialized.UndefReturn "$(cat .clang-tidy tests/.clang-tidy)" \
		clang-tidy-22 --quiet {} -- -std=c23 "${flags[@]}" "${foreign[@]}" \
		'-D__builtin_c23_va_start(ap,...)=__builtin_va_start(ap,0)' \
		-Xclang -analyzer-config -Xclang "max-nodes=${TIDY_STEPS:-15000}" <<<"$files"
fi
echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
