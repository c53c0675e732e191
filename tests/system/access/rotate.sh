#!/bin/bash
# `paxfs access rotate`. As in closed.sh, the kernel vouches for nobody, and each "machine" is a keyring.
# shellcheck source=tests/system/lib/access_lib.sh
. "$(dirname "$0")/../lib/access_lib.sh"

ip address add 192.0.2.1/32 dev lo
at() { echo "192.0.2.1:$((7400 + $1))"; }
on() { PAXFS_KEY_DIR=$T/keys.$1 "${@:2}"; } # on MACHINE COMMAND...
rotate() { px access rotate --yes -t 60 "$@"; }
cluster_key() { px access -o json | jq -r .cluster_key; }
is_pinned() { [ "$(head -qn 1 "$T/keys.$1"/*.pin)" = "$(cluster_key)" ]; } # is_pinned MACHINE
sessions() { px clients -o json | jq -c '[.[] | select(.name | contains("/mnt")).id] | sort'; }
bounce() { node_kill "$1" && serve "$1" 7>&- 8>&-; }
is_refused() { # is_refused KEY_FILE NODE
	PAXFS_KEY_FILE=$1 soon exits 1 'unknown or revoked' px access ls -e "$(at "$2")"
}
dies_at() { # dies_at N OPTION...: the command is killed as it reports its Nth step; the first output is its plan
	: >"$T/steps"
	# shellcheck disable=SC2094 # strace only compares the name
	never strace -o /dev/null -P "$T/steps" -e trace=write -e "inject=write:signal=KILL:when=$(($1 + 1))" \
		"$PAXFS" access rotate --yes -t 60 "${@:2}" >"$T/steps"
	[ "$(grep -cE '^(the|node) ' "$T/steps")" = $(($1 - 1)) ] || die "$(cat "$T/steps")"
}
work_start() { # work_start NAME MOUNT: a writer, and a lock of each mount
	mkdir "$2/$1"
	writer_start "$2/$1" 20
	exec 7>"$MNT/a" 8>"$MNT2/b"
	flock 7
	flock 8
	SESSIONS=$(sessions)
}
work_stop() { # work_stop NAME
	echo held >&7
	echo held >&8
	never flock -n "$MNT2/a" true
	never flock -n "$MNT/b" true
	exec 7>&- 8>&-
	flock -w 20 "$MNT2/a" flock -w 20 "$MNT/b" true
	writer_stop "$MNT/$1"
	[ "$(sessions)" = "$SESSIONS" ]
	note "$(wc -l <"$T/acks") files, longest $PAUSE_MS ms"
}
EP=$(at 1),$(at 2),$(at 3)
export PAXFS_ENDPOINTS=$EP
mkdir "$MNT" "$MNT2"

test_start() {
	found 3 2
	px put greeting hello
	for machine in web away; do px access grant mount $machine | tee "$T/token.$machine" | on $machine px access use; done
	on web px mount "$EP" "$MNT" --log "$T/data/mount.log"
	second_mount
}
test_refusals_change_nothing() {
	before=$(cat "$T"/data/n?/key)
	exits 1 'role mount' on web rotate
	exits 1 'no node has the id 9' rotate --without 9
	exits 1 'no credential "nobody"' rotate --revoke nobody
	exits 1 'your own credential' rotate --revoke "$(px access key -o json | jq -r .key)"
	exits 1 'no majority.*--force' rotate --without 2,3
	exits 1 'at least one node' rotate --without 1,2,3 --force
	exits 1 'expect does not list' rotate --expect "$(cluster_key)"
	exits 2 neither rotate --finish --revoke web
	exits 0 'nothing was changed' rotate --finish
	echo no | exits 1 'web .mount.: REVOKED.*nothing was changed' px access rotate --revoke web
	: >"$T/said"
	{
		until_true 20 grep -q 'Type "yes"' "$T/said"
		px access grant admin unseen >/dev/null
		echo yes
	} | exits 1 'credentials have changed' px access rotate
	[ "$(cat "$T"/data/n?/key)" = "$before" ]
}
test_the_old_key_grants_nothing_and_clients_follow() {
	cp "$T/data/n2/key" "$T/backup.key"
	px access grant admin unused >"$T/token"
	px access grant admin gone | on gone px access use
	old=$(cluster_key)
	work_start plain "$MNT"
	rotate --revoke gone -o json | jq -e ".cluster_key != \"$old\" and .revoked[-2:] == [\"unused\", \"gone\"]"
	for i in 1 2 3; do is_refused "$T/backup.key" $i; done
	exits 1 'token is used or revoked' on late px access use <"$T/token"
	exits 1 revoked on gone px get greeting
	until_true 20 is_pinned web
	exits 0 "$(cluster_key)" on web px access use <"$T/token.web" # a script may repeat this
	is_pinned web
	px access grant user new --any-user | on new px access use
	exits 1 'rotated already.*--finish' rotate
	[[ $(px health --all) = *'rotation is unfinished'*--finish* ]]

	pin=$(rotate --finish -o json | jq -r .pin)
	[[ $(px health --all) != *rotation* ]]
	never grep -e "$old" "$T"/data/n?/key
	exits 1 "rotated its key.*access forget $old" on away px get greeting
	on away px access forget "$old"
	on away px access use <<<"$pin"
	PAXFS_KEY_FILE=$T/data/mount.key exits 1 'line .cluster. of your key file' px get greeting
	sed -i "s/^cluster .*/cluster $(cluster_key)/" "$T/data/mount.key"
	[ "$(PAXFS_KEY_FILE=$T/data/mount.key px get greeting)" = hello ]
	work_stop plain
}
test_a_restored_key_file_stays_worthless() {
	cp "$T/data/n2/key" "$T/backup.key"
	rotate
	mkdir "$MNT/r" "$MNT2/r/followed"
	invite 2
	node_kill 2
	cp "$T/backup.key" "$T/data/n2/key"
	serve 2 --token-file "$T/token.2"
	until_true 30 grep -q ^next-secret "$T/data/n2/key"
	for i in 1 2 3; do is_refused "$T/backup.key" $i; done
	exits 0 'node 2 +skipped, but it has the new key' rotate --finish --without 2
	rotate --finish
}
# Steps: 1 begins, 2 to 4 hand the key out, 5 switches, 6 to 8 confirm. With --finish, 4 to 6 drop the old key.
test_the_command_and_a_node_die_at_each_step() {
	work_start kills "$MNT2"
	old=$(cluster_key)
	for step in 1 2 3 4; do
		dies_at $step
		bounce $(((step + 1) % 3 + 1))
		[ "$(cluster_key)" = "$old" ]
	done
	exits 1 'old key is still in force' rotate --finish
	[[ $(px health --all) = *'rotation is incomplete'* ]]
	for step in 5 6 7; do
		cp "$T/data/n1/key" "$T/backup.key"
		dies_at $step
		bounce $((step % 3 + 1))
		exits 0 'Completing an interrupted' rotate
		is_refused "$T/backup.key" $((step % 3 + 1))
		mkdir "$MNT/$step" "$MNT2/$step/followed"
		dies_at $((step - 1)) --finish
		bounce $((step - 4))
		rotate --finish
	done
	work_stop kills
}
test_a_mount_inside_a_node_and_a_nodes_key() {
	umount "$MNT2"
	node_kill 3
	exits 1 'node 3 .* does not answer.*--without 3' rotate
	serve 3 --mount "$MNT2"
	work_start inside "$MNT2"
	PAXFS_KEY_FILE=$T/data/n1/key rotate
	mkdir "$MNT/i" "$MNT2/i/followed"
	rotate --finish
	bounce 1
	work_stop inside
	kill "$(pid_of n3)"
	until_true 60 gone "$(pid_of n3)"
	serve 3
}
test_a_released_mount_goes_on_while_a_lost_node_is_replaced() {
	need_release
	px access grant mount released | on released "$RELEASE" access use
	on released "$RELEASE" mount "$EP" "$MNT2"
	work_start released "$MNT2"
	px access grant node spare >"$T/token.spare"
	node_kill 3
	exits 0 'node 3 .* LEFT OUT.*nodes replace 3' rotate --without 3
	serve 3 7>&- 8>&-
	until_true 30 grep "rotated the cluster's key without it" "$T/data/n3.log"
	end n3
	join 4 7>&- 8>&-
	px nodes replace 3 --wait
	bounce 1
	[ "$(PAXFS_CACHE_DIR='' on released "$RELEASE" get -e "$(at 4)" greeting)" = hello ]
	work_stop released
	on released "$RELEASE" nodes
	umount "$MNT2" "$MNT"
}
test_a_rescue_keeps_the_old_key_out() {
	end n1 n2
	export PAXFS_ENDPOINTS
	PAXFS_ENDPOINTS=$(at 4)
	px rescue --dead 1,2,3 --yes
	bounce 4
	[ "$(px get greeting)" = hello ]
	is_refused "$T/data/n3/key" 4
	exits 1 'token is used or revoked' px node --data "$T/data/n5" --listen "$(at 5)" --token-file "$T/token.spare" --join "$(at 4)"
	invite 6
	rm "$T/data/n3/key"
	exits 1 'changed its key without this node' px node --data "$T/data/n3" --listen "$(at 3)" --token-file "$T/token.6"
	rotate --finish
	cp "$T/data/n4/key" "$T/backup.key" # this node has a credential
	rotate
	is_refused "$T/backup.key" 4
	holds access '.passes[] | select(.name == "node4").state == "valid"'
}
test_force_takes_the_majority() {
	clear_away
	found 3 1
	px put greeting hello
	leader=$(leader_of 0)
	other=$((leader % 3 + 1))
	kept=$((other % 3 + 1))
	rotate --without "$leader,$other" --force
	is_refused "$T/data/n$leader/key" $kept
	end "n$leader" n$other
	px rescue --dead "$leader,$other" --yes
	[ "$(px get greeting)" = hello ]
	end n$kept
	sed -i /^next-/d "$T/data/n$kept/key" # as a node that is left out, and has seen the switch
	exits 1 'changed its key without this node' px node --data "$T/data/n$kept" --listen "$(at $kept)"
}
test_a_rescue_warns_of_a_missed_rotation() {
	clear_away
	found 3 1
	px access grant mount thief --make-key "$T/thief.key"
	PAXFS_KEY_FILE=$T/thief.key soon px put -e "$(at 3)" greeting hello
	retired=$(cluster_key)
	cp "$T/data/n3/key" "$T/retired.key"
	soon grep -q thief "$T/data/n3/roster"
	node_kill 3 TERM
	rotate --without 3 --revoke thief
	rotate --finish --without 3
	end n1 n2
	serve 3
	exits 3 'missed a +change +of +keys' px rescue --dead 1,2 --dry-run
	export PAXFS_KEY_FILE=$T/data/n3/key
	exits 0 'WORK AGAIN.*"access_check_required":true' px rescue --dead 1,2 --dry-run -o json
	grep -F -- "$retired" "$T/said"
	exits 0 'WORK AGAIN.*Retired keys may work' px rescue --dead 1,2 --yes
	read -ra step < <(grep 'paxfs access rotate' "$T/said")
	px access grant admin anna >"$T/token.anna"
	unset PAXFS_KEY_FILE
	on anna px access use <"$T/token.anna"
	PAXFS_KEY_FILE=$T/retired.key px access ls
	on anna px "${step[@]:1}" --revoke thief --yes
	is_refused "$T/retired.key" 3
	is_refused "$T/thief.key" 3
	px access forget --endpoints "$EP" # the first admin has pinned the key that is lost
	px access ls
}
test_a_rescue_warns_of_a_missed_close() {
	clear_away
	export PAXFS_KEY_DIR=$T/keys.opener
	for n in 1 2 3; do serve $n --id $n; done
	px init -e "$EP" --groups 1
	node_kill 3 TERM
	cp -a --sparse=always "$T/data/n3" "$T/open"
	serve 3
	soon px status
	px access close --yes
	end n1 n2 n3
	rm -r "$T/data/n3"
	mv "$T/open" "$T/data/n3"
	serve 3
	px access forget --endpoints "$EP"
	exits 0 'NO LONGER CLOSED' px rescue --dead 1,2 --yes
	read -ra step < <(grep 'paxfs access close' "$T/said")
	on stranger px ls
	px "${step[@]:1}" --yes
	never on stranger px ls
}

run_tests
