#!/bin/bash
# Each case follows a mirror's advice to delete or force, and then reads the data (docs/internals/advice.md).
# shellcheck source=tests/system/lib/mirror_lib.sh
. "$(dirname "$0")/../lib/mirror_lib.sh"

source_alone() {
	sites_down
	rm -rf "$T"/{a,b}
	site_up a --nodes 1 --groups 1
	random_file "$T/good" 20K
	cp "$T/good" "$A/file"
}
begin() {
	source_alone
	site_up b --nodes 1 --groups 1 --standby
	step
}
is_good() { at "$1" get file "${@:2}" | cmp - "$T/good"; } # is_good SITE [OPTION...]

test_a_repair_from_a_wrong_source_keeps_the_good_step() {
	begin
	site_down a
	"$PROG/diverge" "$T/a/data/n1" 1
	site_up a
	refuses 1 'mirror keep latest NAME.*verify --repair' at b mirror verify
	at b mirror keep latest good
	for site in a b; do at $site scrub --wait; done # one copy cannot differ
	at b mirror verify --repair
	refuses 1 differ is_good b --at "$(latest_step)"
	is_good b --at good
}
test_the_step_of_lost_changes_goes_after_the_copying() {
	local step
	begin
	site_down a
	cp -a --sparse=always "$T/a/data" "$T/a/image"
	site_up a
	echo lost >"$A/lost"
	step
	step=$(latest_step)
	site_down a
	rm -r "$T/a/data"
	mv "$T/a/image" "$T/a/data"
	site_up a
	refuses 0 "$step stays until you remove it" step
	at b get lost --at "$step" >"$A/lost"
	at b snapshot rm "$step"
	step
	[ "$(at b get lost --at "$(latest_step)")" = lost ]
	is_good b --at "$(latest_step)"
}
test_a_forced_promotion_and_the_retirement_of_the_source() {
	local step
	begin
	echo unsent >"$A/unsent"
	refuses 1 'still mounted.*With --force' at a mirror demote
	site_down a
	refuses 3 '--force promotes' at b mirror promote -t 2
	step=$(latest_step)
	at b mirror promote --force --yes
	refuses 1 'deletes it anyway' at b snapshot rm "$step"
	at b snapshot rm --force "$step"
	is_good b
	site_up a
	at a mirror demote --force
	[ "$(at a get unsent)" = unsent ]
}
test_a_source_without_a_standby_is_demoted_by_force() {
	source_alone
	refuses 1 'no standby has a copy.*--force' at a mirror demote
	at a mirror demote --force
	is_good a
}
test_a_fail_back_goes_on_without_a_dead_node() {
	sites_down
	rm -rf "$T"/{a,b}
	site_up a --nodes 4 --groups 1
	site_up b --nodes 1 --groups 1 --standby
	cp "$T/good" "$A/file"
	step
	at b mirror promote --force --yes
	at a put unsent text
	kill_node_at a 2
	at a mirror demote --force
	refuses 1 'replace and forget it' at a mirror follow --once --from "$(endpoints_of b)"
	until_true 60 at a nodes replace 2 --wait
	at a nodes forget 2
	at a mirror follow --once --from "$(endpoints_of b)"
	is_good a --at "$(latest_step a)"
	[ "$(at a get unsent --at "$(at a snapshot ls | grep -o '^diverged-[^ ]*')")" = text ]
}
run_tests
