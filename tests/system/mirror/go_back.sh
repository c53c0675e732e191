#!/bin/bash
# The earlier states of a standby: who may read them, how long they stay, and the way back to one.
# shellcheck source=tests/system/lib/mirror_lib.sh
. "$(dirname "$0")/../lib/mirror_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"

at_prompt() { PATH=${PAXFS%/*}:$PATH PAXFS_KEY_DIR=$T/${1%1}/keys PAXFS_ENDPOINTS=$(endpoints_of "${1%1}") eval "$2"; }
listed() { at b snapshot ls -o json | jq -e "$1"; }
as_user() { PAXFS_KEY_FILE=$T/user.key at b "$@"; }
inode_count() { echo $(($(stat -c %i "$1") & (1 << 32) - 1)); }
new_sites() {
	sites_down
	rm -rf "$T"/[ab]
	sites_up
	mkdir "$A/projects"
	echo 'the good plan' >"$A/projects/plan"
	step
}

test_a_new_standby_keeps_private_states() {
	new_sites
	step
	listed '.schedule | .hourly == 24 and .daily == 7'
	listed '.snapshots | .[0].kind == "daily" and map(.published) == [false, true]'
}
test_an_explicit_keep_outlasts_a_new_interval() {
	step --keep 1h # which is also the default
	start_follower b --foreground --every 10s
	until_true 30 mirror_is b '.every_seconds == 10'
	stop_follower
	mirror_is b '.keep_seconds == 3600'
}
test_bad_input_changes_nothing() {
	at a snapshot create plain
	refuses 2 'its new name' at b mirror keep latest
	refuses 2 'another one' at b mirror keep latest latest
	refuses 1 'cannot name' at b mirror keep latest a/b
	refuses 1 'no snapshot is named' at b mirror keep none name
	refuses 1 'no step' at a mirror keep plain name
	refuses 1 'no snapshot is named' at b mirror promote --at '' --force --yes
	refuses 1 'not demoted' at b mirror promote --at "$(latest_step)"
	refuses 1 'no standby' at a mirror promote --at plain --force --yes
	mirror_is b '.state == "standby"'
}
test_the_role_user_reads_steps_and_later_the_live_tree() {
	local plain
	at b snapshot schedule --hourly 0 --daily 0
	at b access close --yes
	at b access grant user app --uid 1000 --gid 1000 --make-key "$T/user.key"
	step
	plain=$(latest_step)
	step
	listed ".snapshots[] | select(.name == \"$plain\").published | not"
	refuses 1 'no published snapshot' as_user get projects/plan --at "$plain"
	as_user get projects/plan --at latest | grep good
	as_user get projects/plan --at "$(latest_step)" | grep good
	refuses 1 'name a step with --at' as_user get projects/plan
	at b mirror keep "$plain" kept
	refuses 1 'no published snapshot' as_user get projects/plan --at kept
	at b mirror promote --force --yes
	as_user get projects/plan | grep good
}

test_the_page_brings_the_good_state_back() {
	local good bad
	new_sites
	at b snapshot schedule --hourly 0 --daily 0
	scatter lost 8
	step
	good=$(latest_step)
	tree_of "$A" >"$T/tree"
	site_down a # the next mount raises the inode counter
	site_up a
	echo encrypted | tee "$A/projects/plan" >"$A/ransom"
	rm -r "$A"/lost*
	at a volume create later
	step
	bad=$(latest_step)
	at b backup "$T/1.tar"
	scatter half 20
	cut_a_step
	type_page recover/ransomware 'Keep the last good state' '[23]' "s/step-[^ ]*09:41:00/BAD/; s/step-[^ ]*09:40:00/$good/; s/BAD/$bad/"
	type_page recover/ransomware 'Promote that state'
	listed ".snapshots[] | select(.name == \"$bad\").kind == \"manual\""
	[ "$(at b get ransom --at "$bad")" = encrypted ]
	site_down b
	site_up b
	tree_of "$B" | diff "$T/tree" -
	until_true 90 at b fsck
	echo recovered | tee "$B/projects/plan" >"$B/new" # the data version of "encrypted" recurs
	[ "$(inode_count "$B/new")" -gt $(($(inode_count "$A/ransom") + (1 << 26))) ]
	at b snapshot create after
	[ "$(number_of_standby)" = 1 ]
	at b backup "$T/2.tar" --base "$T/1.tar"
	tar -xOf "$T/2.tar" projects/plan | cmp - "$B/projects/plan"
}
test_the_old_source_follows_the_earlier_state() {
	at a mirror demote --force
	at a mirror follow --once --from "$(endpoints_of b)"
	at a mirror verify
	[ "$(at a get projects/plan --at "$(latest_step a)")" = recovered ]
}
test_a_newest_state_without_its_step_is_kept() {
	new_sites
	at b mirror keep latest before-promotion # as an earlier promotion leaves it
	echo newest >"$A/projects/plan"
	step
	at b snapshot rm --force "$(latest_step)"
	at b mirror promote --at before-promotion --force --yes
	at b get projects/plan | grep good
	at b get projects/plan --at before-promotion.2 | grep newest
}
test_a_killed_promotion_keeps_both_states() {
	local real=$PAXFS good bad nth status=137 refused=
	new_sites
	good=$(latest_step)
	echo encrypted >"$A/projects/plan"
	step
	bad=$(latest_step)
	for ((nth = 10; status == 137; nth += 13)); do
		status=0
		PAXFS=strace at b -o /dev/null -e trace=write,writev -e "inject=write,writev:signal=KILL:when=$nth" \
			"$real" mirror promote --at "$good" --force --yes --timeout 5s 2>"$T/said" || status=$?
		if [ -z "$refused" ] && mirror_is b '.state == "promoting"'; then
			refuses 1 'the same --at' at b mirror promote
			refused=yes
		fi
	done
	[ "$refused" ]
	[ $status = 0 ] || grep 'promoted already' "$T/said"
	[ "$nth" -gt 50 ]
	until_true 30 at b put projects/new text
	at b get projects/plan | grep good
	at b get projects/plan --at "$bad" | grep encrypted
}

test_a_fail_back_lists_a_late_commit() {
	local view date
	new_sites
	view=$(at a txn begin --mount "$A")
	echo late | tee "$view/projects/plan" >"$view/projects/new"
	step
	at a txn commit "$view"
	at b mirror promote --force --yes
	at a mirror demote --force
	date=$(at a mirror follow --once --from "$(endpoints_of b)" 2>&1 | sed -n 's/.* common-\(.*\)\.$/\1/p')
	at a mirror follow --once --keep 0s
	type_page operate/second-site 'Fail back' 4 "/ diff /!d; s/2027-[^ ]*/$date/g"
	[ "$(grep -cxE 'A projects/new|M projects/plan' "$T/said")" = 2 ]
}
run_tests
