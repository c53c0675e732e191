#!/bin/bash
# `mirror demote`, `promote` and the fail-back between two local stores. SWITCH_STRIDE=1 kills them at every request.
# shellcheck source=tests/system/lib/mirror_lib.sh
. "$(dirname "$0")/../lib/mirror_lib.sh"
SEED=${SEED:-$RANDOM}
STRIDE=${SWITCH_STRIDE:-9}
PAGE=$(realpath "$(dirname "$0")/../../../docs/operate/second-site.md")

remove_sites() {
	unmount_quietly "$MNT2"
	sites_down
	! mountpoint -q "$T/b" || umount -l "$T/b"
	rm -rf "$T"/[abc]
}
end_all() {
	remove_sites
	cleanup
}
CLEANUP=end_all

new_sites() { # new_sites [NODES]
	remove_sites
	sites_up "$@"
	echo first >"$A/file"
	step
}
restart() { site_down "$1" && site_up "$1"; } # its mount then fits its state
step_back() { at a mirror follow --once --from "$(endpoints_of b)" "$@"; }
demote() { at "$1" mirror demote --force "${@:2}"; } # beside its mount
force() { at "$1" mirror promote --force --yes; }
diverged() { at "$1" snapshot ls -o json | jq -r '.snapshots[].name | select(startswith("diverged-"))'; }
file_is() { [ "$(at "$1" get file ${3:+--at "$3"})" = "$2" ] || die "$*"; } # file_is SITE TEXT [SNAPSHOT]
health_says() { at "$1" health --all | grep -- "$2"; }

test_the_example_of_the_manual() {
	local status=0
	mkdir "$T/example"
	cd "$T/example"
	sed -n '/^## Try it/,/^## /s/^    //p' "$PAGE" >typed
	PATH=${PAXFS%/*}:$PATH bash -e typed >said || status=$?
	for site in a b; do "$PAXFS" local down --data $site; done
	[ "$status $(tail -n 1 said)" = '0 hello' ]
}

test_refusals() {
	sites_up
	refuses 1 'no standby has a copy' at a mirror demote
	refuses 1 'no complete copy' force b
	refuses 1 'demote its source' at b mirror demote --force
	step
	refuses 1 'not demoted' at b mirror promote
	refuses 1 'add --yes' at b mirror promote --force
	grep 'lacks all changes since' "$T/refusal"
	demote a
	until_true 30 health_says a 'is demoted'
	refuses 1 'still a standby' step_back
	site_up c --nodes 1 --groups 1
	refuses 1 'no mirror of them' at a mirror follow --once --from "$(endpoints_of c)"
	step
	mirror_is b .final
	refuses 1 'its standby may take writes' at a mirror promote
	force a
	echo again >"$A/file"
	refuses 1 'not demoted' at b mirror promote
	site_down a
	refuses 3 '--force promotes' at b mirror promote --timeout 2s
	mirror_is b '.state == "standby"'
}

test_a_forgotten_standby() {
	new_sites
	refuses 2 'name the standby' at a mirror forget
	refuses 1 'no standby' at a mirror forget ''
	at a mirror forget "$(at a mirror -o json | jq -r '.standbys[0].store[:8]')"
	until_true 30 refuses 1 'no common snapshot' at b mirror verify
	mirror_is a '.standbys == []'
}

test_a_planned_switch_loses_no_queued_change() {
	local inode n=0 begin
	MOUNT_OPTIONS=cache=fsync new_sites
	at a volume create "$A/volume" --quota 1M
	mkdir "$A/queue"
	inode=$(stat -c %i "$A/file")
	while echo $((++n)) >"$A/queue/$n"; do echo $n; done >"$T/written" 2>"$T/error" &
	until_true 60 grep -x 50 "$T/written"
	demote a
	wait $!
	grep Read-only "$T/error"
	begin=$SECONDS
	at b mirror promote
	[ $((SECONDS - begin)) -lt 10 ]
	restart b
	(cd "$B/queue" && xargs -a "$T/written" cat) | cmp - "$T/written"
	same_trees "$A" "$B"
	[ "$(stat -c %i "$B/file")" = "$inode" ]
	touch "$B/new"
	[ $(($(stat -c %i "$B/new") & (1 << 32) - 1)) -gt $((1 << 26)) ]
	until_true 30 refuses 1 quota dd if=/dev/urandom of="$B/volume/f" bs=1M count=1 oflag=append conv=notrunc
	step_back
	[ -z "$(diverged a)" ]
	at a mirror verify
}

test_a_planned_switch_waits_for_open_files() {
	MOUNT_OPTIONS=cache=close new_sites 3
	exec 9>"$A/file"
	echo open >&9
	refuses 1 "still mounted at .*:$A" at a mirror demote
	printf more >&9
	exec 9>&-
	umount "$A"
	at a mirror demote
	at b mirror promote
	file_is b $'open\nmore'
}

test_a_forced_demotion_fails_the_close() {
	MOUNT_OPTIONS=cache=close new_sites
	echo late >"$T/late"
	demote a
	refuses 1 closing dd if="$T/late" of="$A/file" conv=notrunc
}

has_claims() { [ "$(mount_figure "$MNT2" claims)" -gt 0 ]; } # `paxfs locks` would end them
test_a_demotion_waits_for_a_silent_mount() {
	local n=0 mount writer state
	new_sites
	mkdir -p "$MNT2" "$A/queue"
	become a mount -f "$(endpoints_of a)" "$MNT2" -o cache=fsync,session_timeout=60 &
	mount=$!
	until_true 30 test -d "$MNT2/queue"
	while echo $((++n)) >"$MNT2/queue/$n"; do echo $n; done >"$T/written" &
	writer=$!
	until_true 60 has_claims
	signal_now STOP $mount
	demote a &
	pass_seconds 20 # twice the default timeout of its session
	state=$(at a mirror | head -n 1)
	kill -CONT $mount
	[[ $state = *demoting ]]
	wait $writer $!
	(cd "$A/queue" && xargs -a "$T/written" cat) | cmp - "$T/written"
}

test_a_killed_mount_delays_a_demotion_only_for_its_timeout() {
	local mount begin
	new_sites
	mkdir -p "$MNT2" "$A/queue"
	become a mount -f "$(endpoints_of a)" "$MNT2" -o cache=fsync &
	mount=$!
	until_true 30 test -d "$MNT2/queue"
	while echo line >>"$MNT2/queue/log"; do :; done &
	until_true 60 has_claims
	signal_now KILL $mount
	begin=$SECONDS
	demote a
	[ $((SECONDS - begin)) -lt 60 ]
}

test_a_promotion_ends_a_waiting_demotion() {
	local mount demotion
	new_sites
	mkdir -p "$MNT2" "$A/queue"
	become a mount -f "$(endpoints_of a)" "$MNT2" -o cache=fsync,session_timeout=60 &
	mount=$!
	until_true 30 test -d "$MNT2/queue"
	while [ ! -e "$T/enough" ] && echo line >>"$MNT2/queue/log"; do :; done &
	until_true 60 has_claims
	signal_now STOP $mount
	touch "$T/enough"
	refuses 1 'has ended this demotion' demote a &
	demotion=$!
	{ until_true 60 mirror_is a '.state == "demoting"' && at a mirror promote; } || demotion=
	kill -CONT $mount
	wait "$demotion"
	mirror_is a '.state == "source"'
}

test_a_second_standby_is_left_behind() {
	local b c
	new_sites
	site_up c --nodes 1 --groups 1 --standby
	b=$(at a mirror -o json | jq -r '.standbys[0].store[:8]')
	at c mirror follow --once --from "$(endpoints_of a)"
	c=$(at a mirror -o json | jq -r '.standbys[].store[:8]' | grep -v "$b")
	refuses 1 '--to must name' at a mirror demote
	refuses 1 '--to must name' demote a --to nobody
	demote a
	refuses 1 "demote --to $c" at c mirror promote
	at a mirror demote --to "$c"
	refuses 1 "demoted for the standby $c" at a mirror demote --to "$b"
	at c mirror follow --once
	mirror_is c .final
	refuses 1 'not chosen' at b mirror promote
	mirror_is b '.final | not'
	force b
	file_is b first
	step_back
	refuses 1 'standby, too' at c mirror follow --once
	mirror_is c '.final | not'
	refuses 1 'standby of another site' at c mirror promote
}

test_a_demoted_source_may_be_off() {
	new_sites
	demote a
	step
	site_down a
	at b mirror promote
	file_is b first
}

test_a_promotion_undoes_half_a_step_and_reaps_orphans() {
	new_sites
	random_file "$A/orphan" 1M
	exec 9<"$A/orphan"
	rm "$A/orphan"
	step
	exec 9<&-
	tree_of "$A" >"$T/tree"
	echo second >"$A/file"
	scatter stray 40
	cut_a_step
	force b
	refuses 4 . at b fsck
	restart b
	tree_of "$B" | diff "$T/tree" -
	until_true 90 at b fsck
}

overwrite() { dd if=/dev/urandom of="$1" bs=32K seek="$2" count=4 conv=notrunc status=none; }
test_a_fail_back_keeps_unsent_changes() {
	new_sites
	random_file "$A/large" 8M
	step
	force b
	restart b
	overwrite "$A/large" 0
	echo unsent | tee "$A/file" >"$A/stray"
	overwrite "$B/large" 100
	refuses 1 'mirror demote' step_back
	demote a
	step_back -o json | jq -e '.bytes <= 2 * 4 * 32768 and (.compared | not)'
	file_is a unsent "$(diverged a)"
	demote b
	at a mirror promote
	until_true 30 same_trees "$A" "$B" # the first mount of a has seen both histories
	at a snapshot create later
	at a snapshot rm --with-older later
	file_is a unsent "$(diverged a)"
}

# Both sites write once, so the file has one data version for two contents.
test_a_backup_after_a_fail_back_is_right() {
	new_sites
	random_file "$A/large" 256K
	step
	force b
	restart b
	overwrite "$A/large" 0
	overwrite "$B/large" 0
	at a backup "$T/1.tar"
	demote a
	step_back
	at a backup "$T/2.tar" --base "$T/1.tar"
	tar -xOf "$T/2.tar" large | cmp - "$B/large"
}

test_a_fail_back_without_a_common_snapshot() {
	new_sites
	random_file "$A/large" 4M
	step
	force b
	at a snapshot rm --force "$(mirror_snapshots)"
	at a put file unsent
	demote a
	step_back -o json | jq -e '.compared and .bytes < 65536'
	file_is a unsent "$(diverged a)"
	file_is a first "$(latest_step a)"
}

test_a_needless_promotion_is_taken_back() {
	new_sites
	force b
	at b put file drill
	demote b
	step -o json | jq -e '.compared | not'
	file_is b drill "$(diverged b)"
	at b mirror verify
}

test_a_fail_back_needs_all_nodes() {
	new_sites 3
	force b
	at a put file unsent
	kill_node_at a 3
	demote a
	refuses 1 'node 3 does not answer' step_back
	force a
	file_is a unsent
	at a snapshot rm "$(diverged a)"
	at a put file again
	demote a
	site_up a
	step_back
	file_is a again "$(diverged a)"
	at a mirror verify
}

test_a_promotion_needs_no_new_number() {
	new_sites 3
	at a mirror forget "$(at a mirror -o json | jq -r '.standbys[0].store')" # as if it had gone back in time
	until_true 30 refuses 1 'no common snapshot' at b mirror verify
	kill_node_at b 1
	refuses 1 'node 1 does not answer' step
	force b
	file_is b first
}

small_standby() {
	remove_sites
	mount --mkdir -t tmpfs -o size=400m b "$T/b"
	sites_up
	scatter old 40
	step
}
fill_standby() {
	until_true 30 leave_free 0 "$T/b"
	until_true 60 health_says b 'CRITICAL.*full'
}
test_a_full_standby_between_steps_is_promoted() {
	small_standby
	fill_standby
	force b
	at b get old1/f | cmp - "$A/old1/f"
}
test_a_full_standby_does_not_begin_to_go_back() {
	local good
	small_standby
	good=$(latest_step)
	scatter old 40
	step
	fill_standby
	refuses 1 'needs up to 1[01] MiB' at b mirror promote --at "$good" --force --yes
	mirror_is b '.state == "standby" and .phase == "idle"'
	force b
	at b get old1/f | cmp - "$A/old1/f"
}
test_a_full_standby_undoes_half_a_step() {
	small_standby
	tree_of "$A" >"$T/tree"
	scatter old 40
	cut_a_step
	fill_standby
	force b
	leave_free 400 "$T/b"
	restart b
	tree_of "$B" | diff "$T/tree" -
}

killed_and_repeated() { # killed_and_repeated NTH-WRITE SITE ARGUMENT...: counts `kills`
	local status=0 real=$PAXFS
	PAXFS=strace at "$2" -o /dev/null -e trace=write,writev -e "inject=write,writev:signal=KILL:when=$1" \
		"$real" mirror "${@:3}" || status=$?
	[[ $status = 0 || $status = 137 ]]
	kills=$((kills + (status != 0)))
	at "$2" mirror "${@:3}"
}
test_kills_at_any_request() {
	local nth=$((RANDOM % STRIDE + 1)) kills=1
	new_sites "${SWITCH_NODES:-3}"
	for ((; kills > 0; nth += STRIDE)); do
		echo "at write $nth"
		kills=0
		at a put file "planned $nth"
		killed_and_repeated $nth a demote --force
		killed_and_repeated $nth b promote
		file_is b "planned $nth"
		step_back
		[ -z "$(diverged a)" ]

		at b put file "unsent $nth"
		killed_and_repeated $nth a promote --force --yes
		demote b
		killed_and_repeated $nth b follow --once --from "$(endpoints_of a)"
		file_is b "planned $nth" "$(latest_step)"
		file_is b "unsent $nth" "$(diverged b)"
		at b snapshot rm "$(diverged b)"
		at b mirror verify
	done
	note "the longest command has under $nth writes"
	[ "$nth" -gt 50 ]
}

# The fourth write asks for the record. The command stops at the fifth, and goes on after RIVAL.
overtaken() { # overtaken RIVAL SITE ARGUMENT...
	local real=$PAXFS command
	: >"$T/writes"
	PAXFS=strace at "$2" -f -o "$T/writes" -e trace=write -e inject=write:signal=STOP:when=5 \
		"$real" mirror "${@:3}" --timeout 5m &
	command=$!
	until_true 120 grep 'stopped by' "$T/writes"
	"$1" || command=
	kill -CONT "$(awk '{ print $1; exit }' "$T/writes")"
	wait "$command"
}
demote_a_anew() { force a && demote a; }
end_the_fail_back() { step_back && until_true 60 at b snapshot rm "$common"; } # meta's leader gives it up
test_a_command_is_overtaken() {
	local common
	new_sites
	demote a
	overtaken demote_a_anew a promote --force --yes
	mirror_is a '.state == "source"'
	demote a
	at b mirror promote
	common=$(at b snapshot ls -o json | jq -r '[.snapshots[].name | select(startswith("step-"))][-1]')
	overtaken end_the_fail_back b demote --force
	mirror_is b '.state == "demoted"'

	new_sites
	demote a
	at b mirror promote
	overtaken demote_a_anew a follow --once --from "$(endpoints_of b)"
	at a mirror verify
}

# `local up` waits in vain while the store is halted, but leaves the nodes running.
start_nodes() { # start_nodes SITE
	local pid id
	become "$1" local up --data "$T/$1/data" >/dev/null &
	pid=$!
	for id in 1 2 3; do until_true 60 node_listens "$1" $id; done
	kill -KILL $pid || true
	wait $pid || true
}
node_listens() { (: <>"/dev/tcp/$(endpoints_of "$1" | cut -d, -f"$2" | tr : /)"); }

# Kills one node of a random site, or all three. A lone one may stay dead until the command has ended.
nodes_die_during() { # nodes_die_during WRITES SITE ARGUMENT...: at one of the command's first WRITES
	local sites=("$2" a b) choices=(1 2 3 '1 2 3') nth=$((RANDOM % $1 + 1)) real=$PAXFS site ids id command
	site=${sites[RANDOM % 3]} ids=${choices[RANDOM % 4]}
	echo "${*:2}: nodes $ids of $site die at write $nth"
	: >"$T/writes"
	PAXFS=strace at "$2" -o "$T/writes" -e trace=write,writev -e "inject=write,writev:delay_exit=400ms:when=$nth" \
		"$real" mirror "${@:3}" --timeout 3s &
	command=$!
	until_true 120 grep -E 'DELAYED|^[+]' "$T/writes"
	for id in $ids; do kill_node_at "$site" "$id"; done
	((${#ids} == 1 && RANDOM % 2)) || start_nodes "$site"
	wait $command || [ $? -le 3 ]
	start_nodes "$site"
	at "$2" mirror "${@:3}"
}
test_kills_of_nodes() {
	local round
	new_sites 3
	for round in $(seq "${SWITCH_ROUNDS:-1}"); do
		at a put file "planned $round"
		nodes_die_during 50 a demote --force
		refuses 1 . at a put file late
		nodes_die_during 130 b promote
		file_is b "planned $round"
		step_back
		[ -z "$(diverged a)" ]

		at b put file "unsent $round"
		nodes_die_during 60 a promote --force --yes
		demote b
		nodes_die_during 220 b follow --once --from "$(endpoints_of a)"
		file_is b "planned $round" "$(latest_step)"
		file_is b "unsent $round" "$(diverged b)"
		at b snapshot rm "$(diverged b)"
		at b mirror verify
	done
}

is_halted() { [ -e "$T/$1/data/n$2/rescue" ]; }
halt_for_a_fail_back() { # leaves all nodes of a halted, and node 3 dead
	local real=$PAXFS
	new_sites 3
	force b
	at a put file unsent
	demote a
	PAXFS=strace become a -D -o /dev/null -e trace=write,writev -e inject=write,writev:delay_exit=50ms \
		"$real" mirror follow --once --from "$(endpoints_of b)" & # so the halt lasts for seconds
	echo $! >"$T/follower.pid"
	until_true 60 is_halted a 3
	kill_node_at a 3
	stop_follower KILL
}
test_a_halted_node_returns() {
	halt_for_a_fail_back
	start_nodes a
	step_back --timeout 5s
	file_is a unsent "$(diverged a)"
	at a mirror verify
}
test_a_halted_node_is_lost() {
	halt_for_a_fail_back
	refuses 1 'paxfs rescue --dead 3' at a mirror promote --force --yes --timeout 2s
	at a rescue --dead 3 --yes
	force a 2>"$T/said"
	grep -z 'lacks all changes since.*only in the snapshot diverged' "$T/said"
	file_is a first
	file_is a unsent "$(diverged a)"
}

run_tests
