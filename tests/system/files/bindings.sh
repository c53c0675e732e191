#!/bin/bash
# The installed files for Python and Node.js, and their examples in the manual.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
TREE=$(cd "$(dirname "$0")/../../.." && pwd)
THIRD=$T/view
export PYTHONPATH=$T/prefix/lib/python3/dist-packages PYTHONDONTWRITEBYTECODE=1 PAXFS_MJS=$T/prefix/share/nodejs/paxfs.mjs

example() { # example FIRST_LINE
	sed -n "/^    $1/,/^[^ ]/{s|/mnt/paxfs|$MNT|; s|/usr/share|$T/prefix/share|; s/^    //p}" "$TREE/docs/use/transactions.md"
}
cases() { # cases PROGRAM...: it gets a directory on both mounts, and on a read-only one
	local dir

	dir=$(mktemp -d "$MNT/d.XXX")
	"$@" "$dir" "$MNT2/${dir##*/}" "$THIRD/${dir##*/}"
	until_true 10 has_no_view
}
has_no_view() { [ "$("$PAXFS" txn ls -m "$MNT" -o json)" = '[]' ]; }

test_start() {
	store_up 3 4
	second_mount
	mkdir "$THIRD"
	"$PAXFS" mount "$(store_endpoints)" "$THIRD" -o ro 3>&-
	make -C "$TREE" -o all BUILD="${PAXFS%/*}" PREFIX="$T/prefix" install
}

test_python() {
	echo 1 >"$MNT/n"
	example 'import paxfs' | python3 -
	grep -x 2 "$MNT2/n"
	cases python3 "$TREE/tests/system/programs/binding_cases.py"
}

test_node() {
	echo 1 >"$MNT/n"
	example 'import { run }' | node --input-type=module
	grep -x 2 "$MNT2/n"
	cases node "$TREE/tests/system/programs/binding_cases.mjs"
}

run_tests
