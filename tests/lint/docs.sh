#!/bin/bash
# The index lists each page of the manual, a test types each procedure, and the way to a first store stays short.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "${1:-$here/../..}"
# shellcheck source=tests/lint/common.sh
. "$here/common.sh"
shopt -s nullglob extglob

for page in docs/!(internals)/*.md; do
	grep -qs "^- .*](${page#docs/})" docs/README.md || problem "$page is not in the index, docs/README.md"
	while read -r heading; do
		grep -rqsF --include='*.sh' -e " '$heading'" -e " \"$heading\"" tests/system tests/kubernetes ||
			problem "$page: no test types \"$heading\""
	done < <(awk 'sub(/^#+ /, "") { heading = $0 } /^       ([a-z0-9]+#|\$) / { print heading }' "$page" | uniq)
done

words=$(cat /dev/null docs/*/{concepts,installing,three-servers,backups}.md | wc -w)
[ "$words" -lt 4000 ] || problem "from Concepts to Backups, a new user reads $words words: stay below 4000"
finish
