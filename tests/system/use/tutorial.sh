#!/bin/bash
# Types the pages that need only one machine, and builds the manual's site.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"
CLEANUP=stop_store

stop_store() {
	"$PAXFS" local down --force --data "$T/run/data" >/dev/null 2>&1
	cleanup
}
shows() { page_matches <(echo "$1") <(echo "$2"); } # shows EXPECTED OUTPUT
differs() { ! shows "$@"; }

test_wrong_output_is_noticed() {
	shows $'1.5G in 17 groups\nOK: ...' $'20K  in 2 groups\nmore\nOK: fine'
	differs $'a\nb' $'b\na'
	differs 'OK: ...' 'NOT OK: bad'
	differs 'status 1' 'status 0'
	differs '... 0 problems, 0 repaired' 'files: 10 problems, 0 repaired'
}
test_start() { type_page start/tutorial 'Start a store'; }
test_files() {
	type_page start/tutorial 'Use it like a disk'
	type_page start/tutorial 'Change several files at once'
	type_page start/tutorial 'Undo a mistake'
}
test_keys() {
	type_page use/keys-and-values 'Read and write'
	type_page use/keys-and-values 'Stale reads'
}
test_failure_drill() { type_page start/tutorial 'Failure drill'; }
test_stop() { type_page start/tutorial 'Stop the store'; }
test_the_site() {
	make -C "$MANUAL/.." docs BUILD="$T/build"
	jq -e 'any(.docs[]; .location == "start/tutorial.html#failure-drill")' "$T/build/site/search/search_index.json"
}

cd "$T" || exit
run_tests
