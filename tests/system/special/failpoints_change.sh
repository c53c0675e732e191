#!/bin/bash
# The failpoints of upgrades, moves and replacements. Every node that reaches the step dies there, and is started again.
# The change completes by itself, and users notice no error.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
# shellcheck source=tests/system/lib/failpoints_lib.sh
. "$(dirname "$0")/../lib/failpoints_lib.sh"

create() { # if a node takes seconds to return, the command leaves the upgrade to the user
	store_create --groups 2 --timeout 60 2>"$T/said" && return
	grep 'the store works, but needs .paxfs upgrade --finish.: node . is down' "$T/said" || die "$(<"$T/said")"
	soon px upgrade --finish
}
test_upgrades() {
	local point n alive=(1 2 3)
	for point in $(points upgrade); do
		EP=$(at 1),$(at 2),$(at 3)
		export PAXFS_ENDPOINTS=$EP
		for n in 1 2 3; do PAXFS_FAILPOINT=$point serve $n --id $n; done
		reviving create
		reviving soon all_answer
		reviving soon holds upgrade ".level == $NEWEST_LEVEL"
		hit "$point"
		note "$point: $(deaths "$point") died"
		for n in 1 2 3; do node_kill $n; done
		rm -rf "$T"/data/n? "$T/data/mount.key"
	done
}

# With each point, a new node takes the place of the oldest.
test_moves() {
	local point new=3 alive=(1 2 3)
	clear_away
	found 3 2
	px balance --off
	second_mount
	users_start "$MNT2" "$MNT2"
	for point in $(points move); do
		new=$((new + 1))
		PAXFS_ENDPOINTS=$(at "${alive[1]}"),$(at "${alive[2]}")
		invite $new
		arm "$point"
		PAXFS_FAILPOINT=$point launch $new --join "$PAXFS_ENDPOINTS"
		alive+=("$new")
		reviving soon all_answer
		reviving soon px nodes drain "${alive[0]}" --wait
		reviving soon hit "$point"
		reviving soon px nodes forget "${alive[0]}"
		node_kill "${alive[0]}"
		rm -rf "$T/data/n${alive[0]}" "$T/pid.n${alive[0]}"
		alive=("${alive[@]:1}")
		reviving soon all_answer
		all_on "${alive[0]},${alive[1]},${alive[2]}"
		note "$point: $(deaths "$point") died"
	done
	arm ''
	echo "$PAXFS_ENDPOINTS" >"$T/data/endpoints"
	endpoints
	users_stop "$MNT2"
}

files_of() { (cd "$1" && find . -type f ! -path ./LOCK ! -name 'replace' ! -name rejoin ! -name token -exec cksum {} + | sort); }
# With each point, a damaged node dies during its replacement. Its next start finishes that.
test_replacements() {
	local point id=3 dir=$T/data/n3 start=(--data "$T/data/n3" --listen "$(at 3)" --id 3)
	clear_away
	found 3 1
	for point in $(points replace); do
		px put "$point" kept
		node_kill 3
		rm -rf "$dir/log" "$dir/replaced"
		touch "$dir/replace"
		files_of "$dir" >"$T/before"
		# The fifth file leaves the directory half moved.
		PAXFS_FAILPOINT=${point/%moved_one/moved_one:5} exits 137 '' timeout 60 "$PAXFS" node "${start[@]}"
		hit "$point"
		serve 3 --id 3
		id=$((id + 1))
		soon all_on "1,2,$id"
		files_of "$dir/replaced" | diff "$T/before" -
		[ ! -e "$dir/replace" ]
		[ ! -e "$dir/replaced.tmp" ]
		[ "$(px get "$point")" = kept ]
		note "$point: node $id has taken over"
	done
	soon px scrub --wait
}
run_tests
