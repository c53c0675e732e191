#!/bin/bash
# `make lint-scripts`: ruff and mypy check the Python below libpaxfs/ and tests/, and ESLint the JavaScript modules.
# Debian lacks ruff, and its ESLint cannot read today's JavaScript. So all three go into BUILD/linters.
# With LINT_FILES, as in `make test`, they run only if a script is new since `make lint-record`.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 1
# shellcheck source=tests/needs.sh
. tests/needs.sh
# shellcheck source=tests/lint/common.sh
. tests/lint/common.sh
probe_machine
linters=$(realpath -m "${BUILD:-build}/linters")
passed=0
failed=0

check() { # check NAME COMMAND...
	if "${@:2}"; then
		echo "ok   $1"
		passed=$((passed + 1))
	else
		echo "FAIL $1"
		failed=$((failed + 1))
	fi
}

if [ -n "${LINT_FILES:-}" ] && ! script_files | fingerprints | grep -qvFf <(grep -v '^#' "$ANALYSED" | xargs -n 1); then
	echo "all scripts are as in $ANALYSED"
	echo "0 passed, 0 failed"
	exit
fi
mapfile -t python < <(script_files | grep '\.py$')
mapfile -t modules < <(script_files | grep '\.mjs$')
if lacks micromamba; then
	echo "skip ruff and mypy: needs $LACK"
else
	[ -x "$linters/python/bin/mypy" ] || micromamba create -qy -p "$linters/python" -c conda-forge ruff mypy
	check ruff "$linters/python/bin/ruff" check -q --no-cache --target-version py311 --line-length 120 \
		--select E,F,W,B,I,UP,ANN --config 'lint.isort.known-first-party = ["paxfs"]' "${python[@]}"
	check mypy "$linters/python/bin/mypy" --strict --no-error-summary --python-version 3.11 \
		--cache-dir "$linters/mypy" "${python[@]}"
fi
if lacks node; then
	echo "skip ESLint: needs $LACK"
else
	[ -e "$linters/node_modules/.bin/eslint" ] || npm install -s --no-audit --prefix "$linters" eslint@10 @eslint/js@10
	echo "module.exports = [require('@eslint/js').configs.recommended, { languageOptions: { globals: { performance: false } } }];" \
		>"$linters/eslint.config.cjs"
	check ESLint "$linters/node_modules/.bin/eslint" -c "$linters/eslint.config.cjs" "${modules[@]}"
fi
echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
