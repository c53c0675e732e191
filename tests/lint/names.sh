#!/bin/bash
# Basenames are unique over the tree, main() stands in X_main.c (or comes from CHECK_MAIN), structs
# are not hidden behind typedefs, unit tests lie in subfolders, and nothing is left to be done.
# The entries of a data directory get their names from one table.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "${1:-$here/../..}"
# shellcheck source=tests/lint/common.sh
. "$here/common.sh"

# The test layer is called like the checks that it resembles.
MAY_REPEAT='^check\.[ch]$'

while IFS= read -r name; do
	[[ $name =~ $MAY_REPEAT ]] ||
		problem "basename $name occurs more than once:" \
			"$(c_files "${CODE_FOLDERS[@]}" | grep "/$name\$" | tr '\n' ' ')"
done < <(c_files "${CODE_FOLDERS[@]}" | sed 's|.*/||' | sort | uniq -d)

mapfile -t files < <(c_files "${CODE_FOLDERS[@]}")
problems_from < <(code_only "${files[@]}" | sed -nE '
	/^([^:]*_(main|test)\.c|tests\/lib\/[^:]*):/!s/^([^:]*:[0-9]+):int main\(.*/\1: main() outside of X_main.c/p
	s/^([^:]*:[0-9]+):.*\btypedef (struct|union|enum)\b.*/\1: typedef of a \2/p')
[ ${#files[@]} -eq 0 ] || problems_from < <(grep -HnE '\b(TODO|FIXME)\b' "${files[@]}" || true)
mapfile -t files < <(c_files "${PRODUCT_FOLDERS[@]}")
[ ${#files[@]} -eq 0 ] || problems_from < <(
	grep -HnE '\b(datadir_(read|write|has|holds|path)(_secret)?|kv__(dir|file)_write)\([^,]*, "' "${files[@]}" |
		sed -E 's|^([^:]*:[0-9]+):.*|\1: name this entry in kv/datadir/datadir_entry.h|')
for file in tests/unit/*_test.c; do
	[ ! -e "$file" ] || problem "$file belongs in the subfolder of what it tests"
done
finish
