#!/bin/bash
# `paxfs mirror`, `follow` and `verify` between two local stores.
# shellcheck source=tests/system/lib/mirror_lib.sh
. "$(dirname "$0")/../lib/mirror_lib.sh"

step_has() { step -o json | tee /dev/stderr | jq -es "$1"; } # step_has JQ-CONDITION: of the list of its steps

test_start() {
	sites_up
	at b snapshot schedule --hourly 0 --daily 0
}

test_refusals() {
	refuses 2 'no source yet' at b mirror follow --once
	refuses 1 'no token' at b mirror follow --once <<<nonsense
	refuses 1 'files of its own' at a mirror follow --once --from "$(endpoints_of b)"
	refuses 1 'follow itself' at b mirror follow --once --from "$(endpoints_of b)"
	refuses 3 'cannot reach the source' at b mirror follow --once --from "unix:$T/nobody" --timeout 2s
	refuses 2 'at most 1500 times' at b mirror follow --foreground --every 1s --keep 1h
	refuses 2 'excludes' step --every 1m
	refuses 2 'rate' at b mirror verify --rate 1M
	refuses 1 'no standby' at a mirror verify
	refuses 1 'no common snapshot' at b mirror verify --from "$(endpoints_of a)"
	mirror_is b '.state == "standby" and .source == null and .latest == null'
	mirror_is a '.state == "source" and .standbys == []'
}

test_all_kinds_of_files_arrive() {
	mkdir -p "$A/tree/below"
	random_file "$A/tree/first" 1M
	random_file "$A/tree/spread" 1M
	echo small >"$A/tree/below/small"
	ln "$A/tree/below/small" "$A/link"
	ln -s tree/first "$A/symlink"
	mkfifo "$A/fifo"
	echo end | dd of="$A/holes" bs=1M seek=3 status=none
	setfattr -n user.long -v "$(head -c 30000 /dev/urandom | base64 -w0 | tr 0 x)" "$A/link"
	setfacl -m u:1234:r "$A/tree/first"
	at a volume create "$A/volume" --quota 10M
	echo inside >"$A/volume/file"
	(flock 9 && step) 9<"$A/link"
	standby_equals_source
	[ "$B/latest/link" -ef "$B/latest/tree/below/small" ]
	[ "$(stat -c %b "$B/latest/holes")" = "$(stat -c %b "$A/holes")" ]
	mirror_is a '.standbys | length == 1 and .[0].has_base'
	at b mirror | grep "^latest *$(latest_step)"
}

test_a_step_copies_only_changes() {
	step
	mv "$A/tree" "$A/renamed"
	step_has '.[0].bytes < 4096'
	dd if=/dev/urandom of="$A/renamed/spread" bs=4K seek=100 count=1 conv=notrunc status=none
	step_has '.[0].bytes | . > 32768 and . < 36864'
	rm "$A/renamed/first"
	at b mirror follow --once # it remembers the source
	standby_equals_source
	[ "$(mirror_snapshots | wc -l)" = 1 ]
}

test_a_cut_step_resumes() {
	local before
	before=$(latest_step)
	scatter resumed 40
	cut_a_step
	[ "$(latest_step)" = "$before" ]
	echo later >"$A/later"
	step_has 'length == 2 and .[0].resumed and .[1].bytes < 65536'
	standby_equals_source
}

test_a_lost_snapshot_is_undone() {
	scatter stray 40
	cut_a_step
	rm -r "$A"/stray*
	at a snapshot rm --force "$(mirror_snapshots | tail -n 1)"
	step_has '.[0] | .undone > 0 and (.compared | not)'
	standby_equals_source
}

test_a_lost_base_is_compared() {
	local before
	before=$(latest_step)
	at a snapshot rm --force "$(mirror_snapshots)"
	refuses 1 'no common snapshot' at b mirror verify
	rm -r "$A/resumed1"
	random_file "$A/resumed2/f" 256K
	step_has '.[0] | .compared and .bytes < 400000'
	standby_equals_source
	[ -f "$B/$before/resumed1/f" ]
	[ "$(number_of_standby)" = 0 ]
}

test_a_source_goes_back_in_time() {
	site_down a
	cp -a --sparse=always "$T/a/data" "$T/image"
	site_up a
	echo lost >"$A/version"
	step
	site_down a
	rm -r "$T/a/data"
	mv "$T/image" "$T/a/data"
	site_up a
	echo kept >"$A/version"
	at a snapshot create with-the-id-of-the-base
	refuses 1 'no common snapshot' at b mirror verify
	refuses 0 "lost changes, so $(latest_step) stays" step
	standby_equals_source
	[ "$(number_of_standby)" = 1 ]
}

test_the_rate_holds() {
	random_file "$A/slow" 2M
	step --rate 1M -o json | jq -e '.seconds > 1.8'
	mirror_is b '.rate == 0'
}

test_another_source_is_refused() {
	site_up c --nodes 1 --groups 1
	refuses 1 'cannot follow store' at b mirror follow --once --from "$(endpoints_of c)"
	mirror_is c '.standbys == []'
	site_down c
	at b mirror follow --once
}

test_a_follower_outlives_its_source() {
	local first
	first=$(latest_step)
	start_follower b --foreground --every 1s --keep 2s --timeout 5s
	until_true 60 test ! -d "$B/$first"
	at b mirror verify
	step # it takes over for a moment
	kill_node_at a 1
	until_true 60 mirror_is b '.error | test("source")'
	site_up a
	echo back >"$A/back"
	until_true 60 test -f "$B/latest/back"
	mirror_is b '.error == null and .every_seconds == 1 and .keep_seconds == 2'
	stop_follower
}

test_a_token_serves_until_it_is_revoked() {
	at a access close --yes
	at b access close --yes
	at a access grant mirror site-b >"$T/token"
	at b mirror follow --once <"$T/token"
	at b mirror follow --once <"$T/token"
	at b mirror verify
	mirror_is a '[.standbys[].name] == ["site-b"]'
	PAXFS_KEY_DIR=$T/b/keys env -C / "$PAXFS" mirror | grep standby # its keyring still knows one store
	at a access revoke site-b
	refuses 1 'access grant mirror' at b mirror follow --once
	at a access grant mirror again --make-key "$T/mirror.key"
	at b mirror follow --once --from-key "$T/mirror.key"
	at b mirror verify
}

run_tests
