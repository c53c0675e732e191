#!/bin/bash
# Version 0.4.0 repeats an aborted transfer under the same generation, where only a range delete hides the
# keys of the first try. A node purges after an upgrade, and after a downgrade and back. RocksDB may have
# merged those keys away by then; kv_engine_scans_test makes sure that some remain.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
NODE_OPTIONS=(--no-leases)
PURGED='no range deletes of older versions are left'

old() { PAXFS=$LEVEL4 "$@"; }
stop() {
	node_kill 4 "$1"
	: >"$T/data/n4.log"
}
# shellcheck disable=SC2317 # called by until_true
has_staged() { data_files 4 "$T/value" 2000000 | grep .; }
transfer_twice() { # transfer_twice WRAPPER: node 4 runs the program that it chooses
	px groups members 1 1,2,3
	stop TERM
	"$1" serve 4 --memory 16M --move-rate 1M
	head -c 24M /dev/urandom >"$T/value"
	px put gone -f "$T/value"
	px groups members 1 1,2,4 &
	until_true 60 has_staged
	stop TERM
	px put gone short
	"$1" serve 4
	soon px groups members 1 1,2,4
}
new() { "$@"; }
same() { "$PROG/replicasame" "$EP" 30; }
upgrade() {
	stop TERM
	serve 4
	same
	soon grep "$PURGED" "$T/data/n4.log"
	same
}

test_start() {
	need_releases
	old found 3 1
	px balance --off
	old join 4
}
test_upgrade() {
	endpoints
	transfer_twice old
	upgrade
}
test_this_version_needs_no_purge() {
	endpoints
	transfer_twice new
	same
	if grep "$PURGED" "$T/data/n4.log"; then die "it has purged again"; fi
}
test_downgrade_and_back() {
	endpoints
	transfer_twice old
	upgrade
}
run_tests
