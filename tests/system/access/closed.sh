#!/bin/bash
# Closed stores, as their admins and users meet them. The nodes have an address that is not loopback's, so the kernel
# vouches for nobody; each "machine" is a keyring. versions.sh tries the programs of the last release.
# shellcheck source=tests/system/lib/access_lib.sh
. "$(dirname "$0")/../lib/access_lib.sh"

ip address add 192.0.2.1/32 dev lo
at() { echo "192.0.2.1:$((7400 + $1))"; }
on() { PAXFS_KEY_DIR=$T/keys.$1 "${@:2}"; } # on MACHINE COMMAND...
node_key() { grep -o "node's key: [^;]*" "$T/data/n$1.log" | tail -n 1 | cut -d' ' -f3; }
only_tls() { [ "$(sort -u "$T/forwarded" | xargs)" = '1603 ready' ] || die "$(cat "$T/forwarded")"; }
sessions() { px clients -o json | jq -c '[.[] | select(.name | contains("/mnt")).id]'; }
EP=$(at 1),$(at 2),$(at 3)
export PAXFS_ENDPOINTS=$EP
mkdir "$MNT" "$MNT2"

test_create_checks_keys_and_can_be_run_again() {
	for i in 1 2 3; do serve $i --id $i; done
	exits 1 "has the key $(node_key 3)" px create -e "$EP" --expect "$(node_key 1),$(node_key 2)"
	never grep cluster "$T"/data/n?/key
	exits 1 replicas px create -e "$(at 1)" --replicas 3 # ends when one node has the cluster's key
	exits 1 'store is closed' on rival px create -e "$EP"
	rm "$T"/keys/*.pin # an interrupted run has none yet
	exits 0 "node 3 *$(node_key 3)" px create -e "$EP" --groups 2 --expect "$(node_key 1),$(node_key 2),$(node_key 3)"
	px create -e "$EP" -o json | jq -e '.existed and .unconfirmed == []'
	sed -n 's/^cluster-secret //p' "$T/data/n1/key" | grep . >"$T/secrets"
	never grep -rf "$T/secrets" "$T/keys"
	px put greeting hello
}
test_strangers_are_told_what_to_type() {
	exits 1 'you have no key.*paxfs access use' on stranger px get greeting
	exits 1 'key is unknown.*paxfs access use' on stranger px mount "$EP" "$MNT"
	exits 1 'paxfs access use' on stranger px status
	[ "$(ls "$T/keys.stranger")" = key ]
	holds status '.door == "closed" and all(.nodes[].refused; .no_key > 0 and .unknown_key > 0)'
}
test_a_token_serves_one_key() {
	px access grant mount web >"$T/token"
	cut -c 87-150 "$T/token" >>"$T/secrets"
	cut -c -160 "$T/token" | exits 1 'no token' on web px access use
	exits 0 'you are web' on web px access use <"$T/token"
	on web px access use <"$T/token"
	exits 1 'token is used' on stranger px access use <"$T/token"
	[ -z "$(on web px mount "$EP" "$MNT" --log "$T/data/mount.log" 2>&1)" ]
	[ "$(cat "$MNT/greeting")" = hello ]
	exits 1 'role mount' on web px access grant admin me
	exits 1 'role mount' on web px nodes drain 1
}
test_commands_find_their_store() {
	cd "$T"
	unset PAXFS_ENDPOINTS
	[ "$(on web px get greeting)" = hello ] # by the only pin
	mkdir -m 700 keys.unpinned
	cp keys.web/key keys.unpinned/
	exits 2 'no store given' on unpinned px get greeting
	[ "$(cd "$MNT" && on unpinned px get greeting)" = hello ]
	on web px mount "$MNT2" -o fsname=other
	(cd "$MNT2" && exits 2 'this mount has the name' on web px get greeting)
	umount "$MNT2"
	on web px mount --token-file token "$MNT2"
	umount "$MNT2"
	mkdir -p project/run/data
	cd project
	exits 2 'no store given' on web px get greeting
	at 9 >run/data/endpoints
	exits 3 'paxfs local up' on web px get -t 1 greeting
}
test_many_public_keys_read_only() {
	for m in a b; do on $m px access key | sed "s/ .*/ $m # a comment\r\n/"; done >"$T/list"
	px access grant mount --read-only --keys "$T/list" >"$T/token"
	exits 1 'key is unknown' on stranger px access use <"$T/token"
	on a px access use <"$T/token"
	exits 0 'mounting read-only' on b px mount "$EP" "$MNT2" # it trusts on first use
	[ "$(cat "$MNT2/greeting")" = hello ]
	exits 1 'Read-only' touch "$MNT2/new"
	exits 1 'read-only' on a px put new 1
	umount "$MNT2"
	cmp "$T"/keys.[ab]/*.pin
}
test_a_machine_of_users() {
	exits 2 'give --uid USER, or --any-user' px access grant user lab
	exits 2 'takes no --uid' px access grant user lab --any-user --uid 7 --gid 7
	px access grant user lab --any-user | exits 0 'role user' on lab px access use
	[ "$(on lab px get greeting)" = hello ]
	exits 1 denied on lab px put greeting 'of root'
	exits 1 'role user' on lab px mount "$EP" "$MNT2"
}
test_a_key_file_needs_nothing_else() {
	px access grant user app --uid 7 --gid 7 --prefix /app --make-key "$T/app.key"
	install -d -o 7 "$MNT/app"
	px access grant mount box --make-key "$T/box.key"
	on none px mount "$EP" "$MNT2" -o "keyfile=$T/box.key"
	export PAXFS_KEY_FILE=$T/app.key PAXFS_KEY_DIR=$T/keys.none PAXFS_ENDPOINTS=
	px put mine 1
	[ "$(stat -c %u "$MNT2/app/mine")" = 7 ]
	umount "$MNT2"
	for command in status nodes groups; do px $command; done
	exits 8 'role user' px fsck
	exits 1 'role user' px watch -r -t 10 .
	chmod 644 "$T/app.key"
	exits 1 'chmod 600' px get mine
	chown 7 "$T/box.key"
	PAXFS_KEY_FILE=$T/box.key exits 1 'another user' px ls
	[ ! -e "$T/keys.none" ]
}
test_clocks_do_not_matter() {
	for year in 1971 2200; do
		faketime "$year-01-01" "$PAXFS" get greeting | grep hello
	done
}
test_a_forwarded_port_carries_tls_and_no_rights() {
	forward 127.0.0.1:7500 "$(at 1)"
	[ "$(on a px get -e 127.0.0.1:7500 greeting)" = hello ]
	only_tls
	exits 1 'no key' on none px get -e 127.0.0.1:7500 greeting
	end forward
}
test_no_downgrade_and_no_other_cluster() {
	PAXFS_CACHE_DIR= # else it finds the true nodes
	serve 9 --id 1 --bootstrap 1
	on a px put -e "$(at 9)" greeting forged
	forward 127.0.0.1:7500 "$(at 9)"
	exits 1 'no node of the cluster.*access forget' on a px get -e 127.0.0.1:7500 greeting
	on rival px access close -e "$(at 9)" --yes
	exits 1 'no node of the cluster' on a px mount 127.0.0.1:7500 "$MNT2"
	px access grant mount late | exits 1 'another cluster' on late px access use -e 127.0.0.1:7500
	sed -i s/7500/7501/ "$T"/keys.a/*.pin
	exits 1 damaged on a px get -e 127.0.0.1:7500 greeting
	only_tls
	end forward n9
}
test_revoke_with_a_node_down() {
	node_kill 3
	echo before >"$MNT/file"
	begin=$(now_ms)
	exits 0 'node 3 .* has not confirmed' px access revoke web
	note "revoke took $(($(now_ms) - begin)) ms"
	[ $(($(now_ms) - begin)) -lt 1000 ]
	exits 1 'Permission denied' timeout 20 mkdir "$MNT/after"
	[ "$(sessions)" = '[]' ]
	serve 3 --id 3
	exits 1 revoked on web px get -e "$(at 3)" file
	until_true 5 exits 1 'Permission denied' timeout 20 cat "$MNT/file" # its leases run out
	grep revoked "$T/data/mount.log"
	umount "$MNT"
}
test_a_node_that_missed_a_grant_says_try_again() {
	node_kill 3
	px access grant mount missed | on missed px access use
	node_kill 1
	node_kill 2
	serve 3 --id 3
	exits 3 'does not know your key.*try again' on missed px status
	exits 3 'does not know your key.*try again' on missed px get -t 1 -e "$(at 3)" greeting
	for i in 1 2; do serve $i --id $i; done
	[ "$(on missed px get -e "$(at 3)" greeting)" = hello ]
}
test_a_lost_admin_key() {
	admin=$(px access key -o json | jq -r .name)
	exits 1 'last admin' px access revoke "$admin"
	rm -r "$T/keys"
	PAXFS_KEY_FILE=$T/data/n2/key px access grant admin second | px access use
	px access revoke "$admin"
	holds access '[.passes[] | select(.role == "admin").state] == ["revoked", "valid"]'
}
test_a_node_joins_with_a_token() {
	px access grant node fourth >"$T/token"
	cut -c 87-150 "$T/token" >>"$T/secrets"
	serve 4 --token-file "$T/token"
	until_true 20 holds nodes '[.nodes[] | select(.up)] | length == 4'
	grep "$(at 4)" "$T"/keys/*.pin
}
dumps_core() { # dumps_core COMMAND...: if it is aborted after its first output
	perl -e '$pid = fork or exec @ARGV; select undef, undef, undef, 0.05 until -s "ready";
		kill ABRT => $pid; wait; exit !($? & 128)' "$@" >ready
}
test_no_secret_lies_about() {
	sed -n 's/^secret //p' "$T"/keys*/key "$T"/data/n?/key >>"$T/secrets"
	never grep -f "$T/secrets" "$T"/data/*.log "$T"/keys*/*.pin "/proc/$(pid_of n4)"/{cmdline,environ}
	[ -z "$(find "$T"/keys* "$T"/data/n?/key -perm /077)" ]
	cd "$T"
	ulimit -c hard
	dumps_core sh -c 'echo; exec sleep 60' || skip "this machine writes no core files"
	never dumps_core "$PAXFS" watch greeting
}
test_a_new_cluster_at_pinned_addresses() {
	end n1 n2 n3 n4
	rm -r "$T"/data/n?
	for i in 1 2 3; do serve $i --id $i; done
	exits 1 'access forget' px create -e "$EP"
	px access forget "$(grep -o 'ed25519:[-_A-Za-z0-9]*' "$T/said")"
	on web px access forget -e "$EP"
	exits 0 'open to everybody' px init -e "$EP" --groups 2
	exits 0 'open to everybody' px status
	exits 1 'paxfs access close' px create -e "$EP"
}
test_close_under_load() {
	exits 0 'open to everybody' on web px mount "$EP" "$MNT" --log "$T/data/mount.log"
	on guest px mount "$EP" "$MNT2"
	mkdir "$T/mnt3"
	on viewer px mount "$EP" "$T/mnt3" -o ro
	node_kill 3
	cp -a "$T/data/n3" "$T/data/n8"
	exits 1 'needs all nodes' px access close --yes
	serve 3 --id 3
	px clients --evict "$(sessions | jq '.[0]')" # the mount must present its next session
	until_true 20 mkdir -p "$MNT/acked"
	writer_start "$MNT/acked" 2
	exec 7>"$MNT/lock"
	flock 7
	before=$(sessions | jq -c '[max]')
	guest=$(on guest px access key | cut -d' ' -f1)
	exits 1 'no mount' px access close --yes --without nobody
	echo no | exits 1 "$guest.*nothing was changed" px access close
	echo yes | exits 0 'mnt2: CUT OFF.*mnt: goes on' px access close --without "$guest"
	exits 1 'Permission denied' timeout 20 mkdir "$MNT2/after"
	umount "$MNT2"
	px mount "$EP" "$MNT2"
	never flock -n "$MNT2/lock" true
	echo held >&7
	exec 7>&-
	flock -w 20 "$MNT2/lock" true
	flock -w 20 "$T/mnt3/lock" true
	umount "$T/mnt3"
	writer_stop "$MNT2/acked"
	note "$(wc -l <"$T/acks") files, longest $PAUSE_MS ms"
	sessions | jq -e "contains($before)"
	grep "$(at 1)" "$T"/keys.web/*.pin
	exits 0 'closed already' px access close
	umount "$MNT" "$MNT2"
}
test_an_open_copy_of_a_pinned_cluster_is_refused() {
	end n1 n2 n3
	serve 8 --id 3 --advertise "$(at 3)"
	exits 1 'no node of the cluster' on web px status -e "$(at 8)"
}
test_close_takes_no_cluster_key_of_a_stranger() {
	serve 7 --id 1 --bootstrap 1
	on thief px access key
	PAXFS_KEY_FILE=$T/keys.thief/key PAXFS_KEY_DIR=/dev/null/keys exits 1 'cannot write' px access close -e "$(at 7)" --yes
	exits 1 '' on boss px access close -e "$(at 7)" --yes
	[ "$(ls "$T/keys.boss")" = key ]
	grep 'only the user who gave it' "$T/said"
	end n7
}
test_closing_keeps_mounts_without_a_keyring() {
	serve 5 --id 1 --bootstrap 1 --mount "$MNT"
	exec 7>"$MNT/a" 8>"$MNT/b"
	PAXFS_KEY_DIR=/dev/null/keys px mount "$(at 5)" "$MNT2" -o ro
	exec 8<"$MNT2/b"
	flock 7
	flock -s 8
	: >"$T/said"
	{
		until_true 20 grep -q 'Type "yes"' "$T/said"
		serve 6 --join "$(at 5)" 7>&- 8<&-
		echo yes
	} | exits 1 'nodes have changed' px access close -e "$(at 5)"
	px access close -e "$(at 5)" --yes -o json | jq -e '.cut_off == [] and (.passes | length) == 2'
	echo held >&7
	never flock -n "$MNT2/a" true
	never flock -n "$MNT/b" true
	exec 7>&- 8<&-
	flock -w 20 "$MNT/b" flock -w 20 "$MNT2/a" grep held "$MNT2/a"
}
test_a_node_without_its_token_does_not_start() {
	exits 1 'token-file is missing' timeout 5 "$PAXFS" node --id 1 --listen "$(at 10)" --data "$T/data/n10" --token-file "$T/none"
}
test_a_close_that_another_key_has_begun() {
	export PAXFS_ENDPOINTS PAXFS_KEY_DIR=$T/keys.heir
	PAXFS_ENDPOINTS=$(at 10)
	serve 10 --id 1 --bootstrap 1
	px put kept 1
	end n10
	lost=$(on lost px access key | cut -d' ' -f1)
	sed -n "s/^secret /cluster $lost\ncreator $lost\ncluster-&/p" "$T/keys.lost/key" >>"$T/data/n10/key"
	serve 10
	exits 1 'remove the file' px access close --yes
	never grep -r -- "$lost" "$PAXFS_KEY_DIR"
	PAXFS_KEY_FILE=$T/data/n10/key exits 1 'remove the file' px access close --yes
	end n10
	rm "$T/data/n10/key"
	serve 10
	echo yes | exits 0 "node 1 at $(at 10) *$(node_key 10).*Type" px access close
	never grep -- "$lost" "$T/said"
	end n10
	serve 10 --token-file "$T/none"
	[ "$(px get kept)" = 1 ]
}

run_tests
