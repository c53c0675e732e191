#!/bin/bash
# Version 0.4.0 repeats an aborted transfer under the same generation, where only a range delete hides the keys of
# the first try. Node 3 of the packed store has such range deletes, and purges them once. RocksDB has merged the keys
# away by then; kv_engine_scans_test makes sure that some remain.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
# shellcheck source=tests/stores/nodes.sh
. "$STORES/nodes.sh"
NODE_OPTIONS=(--no-leases)
PURGED='no range deletes of older versions are left'

stop() {
	node_kill 3 TERM
	: >"$T/data/n3.log"
}
# shellcheck disable=SC2317 # called by until_true
has_staged() { data_files 3 "$T/value" 2000000 | grep .; }
same() { "$PROG/replicasame" "$EP" 30; }
has_range_deletes() { grep -qF rocksdb.range_del "$T"/data/n3/engine/*.sst; }
is_purged() { ! has_range_deletes; }

test_upgrade() {
	unpack_nodes killed-0.4.0
	has_range_deletes
	for n in 1 2 3; do serve $n; done
	same
	soon grep "$PURGED" "$T/data/n3.log"
	soon is_purged
	same
}
test_this_version_needs_no_purge() {
	endpoints
	soon is_at_level_8
	soon px groups members 1 1 --yes
	soon grep 'its replica on this node is deleted' "$T/data/n3.log"
	stop
	serve 3 --memory 16M --move-rate 1M
	head -c 24M /dev/urandom >"$T/value"
	px put gone -f "$T/value"
	px groups members 1 1,2,3 &
	until_true 60 has_staged
	stop
	px put gone short
	serve 3
	soon px groups members 1 1,2,3
	same
	if grep "$PURGED" "$T/data/n3.log"; then die "it has purged again"; fi
}
run_tests
