#!/bin/bash
# The life of credentials: their log, tokens that expire or stay unused, the guard of majorities, and root on a server.
# shellcheck source=tests/system/lib/access_lib.sh
. "$(dirname "$0")/../lib/access_lib.sh"

ip address add 192.0.2.1/32 dev lo
at() { echo "192.0.2.1:$((7400 + $1))"; }
on() { PAXFS_KEY_DIR=$T/keys.$1 "${@:2}"; } # on MACHINE COMMAND...
logged() { until_true 20 grep -q "access: $2" "$T/data/n$1.log"; }
field() { px access ls -o json | jq -r "[.passes[] | select(.name == \"$1\")][-1].$2"; }
is() { [ "$(field "$1" state)" = "$2" ]; }
server() { # server ID COMMAND...: as root without a key, on a machine whose service has the data of that node
	# shellcheck disable=SC2016
	PAXFS_ENDPOINTS='' PAXFS_CACHE_DIR='' on "server$1" unshare -m sh -ec 'mount -t tmpfs units /etc/systemd
		units=/etc/systemd/system/paxfs-node@7400.service.d
		mkdir -p $units
		printf "[Service]\nExecStart=paxfs node --listen 192.0.2.1:7400 --data %s\n" "$0" >$units/setup.conf
		cd "$0/.."
		exec "$@"' "$T/data/n$1" "$PAXFS" "${@:2}"
}
PAXFS_ENDPOINTS=$(at 1)
export PAXFS_ENDPOINTS

test_start() {
	serve 1 --id 1
	px create -e "$(at 1)" --groups 1 --replicas 1
	for i in 2 3; do
		px access grant node node$i >"$T/token$i"
		serve $i --token-file "$T/token$i"
	done
	px balance --wait
}
test_every_node_logs_each_step() {
	grep -q "access: handed the cluster's key to node3 (ed25519:.* at 192.0.2.1" "$T"/data/n?.log
	px access grant mount web | on web px access use
	key=$(field web key)
	px access revoke web
	for i in 1 2 3; do
		logged $i 'granted web (credential 4, role mount, a token)'
		logged $i "redeemed web .*$key"
		logged $i "revoked web .*$key"
	done
	grep -q 'access: root@.* at 192.0.2.1:.* asks to grant web' "$T"/data/n?.log
	never grep 'granted node2' "$T/data/n3.log" # that was before its time
}
test_tokens_expire() {
	exits 2 'only a token' px access grant mount box --expires 1h --make-key "$T/box.key"
	px access grant mount long --expires 2d >"$T/long"
	px access grant mount brief --expires 4s >"$T/brief"
	[ $(($(field long expires_at) - $(field long offered_at))) = 172800 ]
	exits 0 'long .*offered .*until 2' px access ls
	logged 2 'expired brief'
	is brief revoked
	exits 1 expired on late px access use <"$T/brief"
	on late px access use <"$T/long"
	[ "$(field long expires_at)" = null ]
}
test_revoking_an_admin_names_unused_tokens() {
	px access grant admin anna --make-key "$T/anna.key"
	(umask 077 && fold -w 30 "$T/anna.key" | sed 's/.*/  & \r\n/' | iconv -t UTF-16 >"$T/pasted.key")
	PAXFS_KEY_FILE=$T/pasted.key px access grant admin spare >/dev/null
	exits 0 'unused tokens.*spare .role admin' px access revoke anna
	on bert px access key | sed 's/ .*/ bert/' | iconv -t UTF-16 >"$T/list"
	px access grant admin --keys "$T/list"
	px access revoke bert -o json | jq -e '.unused_tokens == ["spare"]'
}
test_root_on_a_server_needs_no_key() {
	exits 1 'ask an admin.*grant admin NAME --as-node' on stranger px status
	exits 1 'ask an admin.*grant admin NAME --as-node' on late px access ls
	exits 1 PAXFS_KEY_FILE px access ls --as-node
	exits 0 'access: closed' server 2 status
	exits 0 'spare .*offered' server 2 access ls
	exits 0 "$(at 3)" server 2 nodes -e "$(at 1)"
	{ server 2 health -o json || :; } | jq -e '.status != "unknown"'
	exits 1 'you have no key' server 2 put -e "$(at 1)" key value
	[ ! -e "$T/keys.server2" ]
	server 2 access grant admin second --as-node | exits 0 'role admin' server 2 access use
	px access revoke second
	until_true 20 server 2 nodes # once node 2 has saved that
}
test_revoke_keeps_majorities() {
	exits 1 'without nodes 2,3, group 0 .*--force' px access revoke node2 node3
	end n3
	exits 1 'without node 2,' px access revoke node2
	{ server 3 health || :; } | grep 'node 3' # root finds the other nodes
	serve 3
	px access revoke node3
	exits 1 'without node 2,' px access revoke node2 # node 3 still answers
	px put key value
	is node2 valid
}
test_a_rescue_keeps_the_dates() {
	px access grant mount dated --expires 1h >"$T/dated"
	date=$(field dated expires_at)
	exits 0 'dated .*offered' px access ls
	px access grant mount plain >/dev/null
	[ "$(field plain offered_at)" != null ]
	px access revoke node2 --force || : # the answer may need the lost majority
	until_true 20 grep -q 'access: revoked node2' "$T"/data/n[12].log
	end n2 n3
	px rescue --dead 2,3 --yes
	[ "$(field dated expires_at)" = "$date" ]
	on later px access use <"$T/dated"
}
test_health_notes_a_token_of_yesterday() {
	PAXFS_ENDPOINTS=$(at 4)
	serve 4 --id 1
	px create -e "$(at 4)" --groups 1
	px access grant mount early >/dev/null
	holds access '.passes[-1] | .offered_at and (.expires_at | not)'
	holds health 'all(.notes[]; contains("token") | not)'
	end n4
	ln -s 86500 "$T/clock"
	LD_PRELOAD=$PROG/wallclock.so WALLCLOCK_LINK=$T/clock serve 4
	soon holds health 'any(.notes[]; contains("1 token has stayed unused"))'
}

run_tests
