#!/bin/bash
# A check in a script of tests/ or bench/ can fail. `set -e` ignores a failure of A in `A && B` and in `! A`.
# Such a statement is fine as a condition, before `||`, and at the end of a function, a subshell or a script.
# So is `A && return`, and the same with exit, break, continue and die.
# Scripts inside of quotes and here-documents are not read.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "${1:-$here/../..}"
# shellcheck source=tests/lint/common.sh
. "$here/common.sh"

shopt -s globstar nullglob
problems_from < <(perl "$here/errexit.pl" {tests,bench}/**/*.sh 2>&1)
finish
