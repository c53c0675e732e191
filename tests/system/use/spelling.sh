#!/bin/bash
# One value in several spellings: units, case, blanks, and the names of loopback.
# shellcheck source=tests/system/lib/access_lib.sh
. "$(dirname "$0")/../lib/access_lib.sh"

mapped() { echo "[::ffff:127.0.0.1]:$((7400 + $1))"; }
# warnings OPTION...: those of a node on a machine that Debian has named "self"
warnings() {
	echo '127.0.0.1 localhost
127.0.1.1 self
192.0.2.1 public' >"$T/hosts"
	# shellcheck disable=SC2016 # the inner shell expands it
	unshare -m sh -c 'mount --bind "$0" /etc/hosts && exec "$@"' "$T/hosts" \
		"$PAXFS" node --id 1 --data /dev/null/ends-here "$@" 2>&1 | grep -c "$pattern" || true
}

test_units_case_and_blanks() {
	serve 1 --id 1 --memory 1GB --move-rate 1.5m --dead-after 10m --slow 250ms
	serve 2 --id 2 --memory '64 MiB'
	serve 3 --id 3 --memory 64m
	local -x PAXFS_ENDPOINTS
	PAXFS_ENDPOINTS="$(at 1) $(at 2), $(at 3)"
	px init -e "$PAXFS_ENDPOINTS" --groups 1 -t 1m
	px GROUPS -o JSON | jq -e '[.. | .members? // empty | length] | unique == [3]'
	px groups MEMBERS 1 '1, 2 3'
	px health --window 2m -o Json >"$T/json" || jq -e . "$T/json"
	px top --by GROUP --delay 100ms -n 1
	px bench --size 1k --duration 100ms --keys 2
	exits 1 'node 1' px rescue --dead '1, 2' --dry-run
	mkdir "$MNT"
	px mount "$PAXFS_ENDPOINTS" "$MNT" -t 1m -o 'RO, lease_cache=1G, timeout=2m'
	exits 1 Read-only touch "$MNT/new"
	umount "$MNT"
	end n1 n2 n3
}
test_errors_name_option_value_and_example() {
	exits 2 '--memory must be a size of at least 16M, not "1MB" .example: 1G' px node --memory 1MB
	exits 2 '--timeout must be a duration, not "soon" .example: 30s' px mount -t soon
	exits 3 '--window must be a duration from 1s to 5m, not "1h"' px health --window 1h
	exits 2 '--output must be text or json, not "xml"' px local status -o xml
	exits 2 '--by must be mount, call, directory, group or transaction, not "x"' px top --by x
	exits 2 '--dead must be a list of node ids, not "1;2" .example' px rescue --dead '1;2'
	exits 2 '--uid must be a number from 0 to .*, not "no-such"' px access grant user a --uid no-such
	PAXFS_ENDPOINTS=7400 exits 2 'PAXFS_ENDPOINTS: 7400: not an address' px status
}
test_the_own_name_gets_a_warning() {
	local pattern='self:7400 resolves to the loopback address 127.0.1.1:7400.*/etc/hosts'
	[ "$(warnings --listen self:7400)" = 1 ]
	[ "$(warnings --listen 0.0.0.0:7400 --advertise self:7400)" = 1 ]
	[ "$(warnings --join self:7400)" = 1 ]
	[ "$(warnings --listen 127.0.0.1:0 --metrics self:7400)" = 1 ]
	pattern=loopback
	[ "$(warnings --listen localhost:7400 --advertise public:7400)" = 0 ]
	[ "$(warnings --listen 127.0.1.1:7400 --advertise '[::1]:7400')" = 0 ]
}
test_mapped_loopback_names_its_users() {
	serve 4 --id 4 --listen "$(mapped 4)" --store-owner 0 --bootstrap 1
	px put secret 1 -e "$(mapped 4)"
	cp "$PAXFS" "$T/paxfs"
	chmod 755 "$T"
	for address in "$(mapped 4)" "$(at 4)"; do
		exits 1 denied setpriv --reuid 4711 --regid 4711 --clear-groups "$T/paxfs" put secret 2 -e "$address"
	done
}
# As docs/reference/threat-model.md says.
test_root_on_loopback_needs_no_key() {
	local -x PAXFS_ENDPOINTS
	PAXFS_ENDPOINTS=$(at 4)
	px access close --yes
	mkdir -p "$MNT"
	PAXFS_KEY_DIR=$T/keys.none px mount "$PAXFS_ENDPOINTS" "$MNT"
	px clients | grep -E " - +.*$MNT"
	echo 3 >"$MNT/secret"
	end n4
	serve 4 --listen 0.0.0.0:7404
	exits 1 'Permission denied' timeout 60 touch "$MNT/new"
	umount "$MNT"
	end n4
}
run_tests
