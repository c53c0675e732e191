#!/bin/bash
# A mirror under kills, shard moves, rescues and full disks. FOLLOW_ROUNDS=n: so many kills.
# shellcheck source=tests/system/lib/mirror_lib.sh
. "$(dirname "$0")/../lib/mirror_lib.sh"
SEED=${SEED:-$RANDOM}
ROUNDS=${FOLLOW_ROUNDS:-18}

remove_sites() {
	local site
	sites_down
	for site in a b; do
		[ ! -e "$T/$site/survivor.pid" ] || kill -KILL "$(<"$T/$site/survivor.pid")" 2>/dev/null || true
		! mountpoint -q "$T/$site" || umount -l "$T/$site"
		rm -rf "${T:?}/$site"
	done
}
end_all() {
	remove_sites
	cleanup
}
CLEANUP=end_all

# At each moment, the files `count` are equal, and one directory has `token`.
keep_changing() {
	local n=0
	while [ -e "$T/changing" ]; do
		n=$((n + 1))
		at a mput d{1..4}/count=$n || true
		mv "$A"/d?/token "$A/d$((n % 4 + 1))/"
		random_file "$A/d$((n % 4 + 1))/f$((n % 7))" $((RANDOM * 16))
		pass_seconds 0.1
	done
}
shows_one_moment() { # shows_one_moment DIR
	[[ $(grep -h '' "$1"/d[1-4]/count | uniq -c | xargs) =~ ^4\ [0-9]+$ && $(find "$1/" -name token | wc -l) = 1 ]] ||
		die "$1 is torn"
}
move_a_shard() { # move_a_shard SITE GROUPS
	local shard group
	read -r shard group < <(at "$1" shards -o json |
		jq -r "[.shards[] | select(.group > 0)] | .[$RANDOM % length] | \"\(.shard) \(.group)\"")
	at "$1" shards move "$shard" $((group % $2 + 1)) --wait
}
follow_a() { start_follower b --foreground --from "$(endpoints_of a)" --every 1s --keep 20m --rate 2M; }

test_kills_and_moves() {
	local round writer dir
	sites_up 3
	mkdir "$A"/d{1..4}
	touch "$A/d1/token" "$T/changing"
	at a mput d{1..4}/count=0
	keep_changing &
	writer=$!
	follow_a
	for round in $(seq "$ROUNDS"); do
		pass_seconds "0.$RANDOM"
		case $((round % 6)) in
		1) kill_node_at a $((RANDOM % 3 + 1)) ;;
		2) kill_node_at b $((RANDOM % 3 + 1)) ;;
		3) move_a_shard a 3 ;;
		4) move_a_shard b 2 ;;
		5)
			for dir in 1 2 3; do kill_node_at b $dir; done
			site_up b
			;;
		0)
			stop_follower KILL
			follow_a
			;;
		esac
		until_true 120 has_stepped_since "$(latest_step)"
		at b mirror verify
		site_up a
		site_up b
	done
	rm "$T/changing"
	wait $writer
	stop_follower
	if grep compared "$T/follower.log"; then die "the sites have lost their common snapshot"; fi
	for dir in "$B"/step-*; do shows_one_moment "$dir"; done
	note "$(grep -c ^step "$T/follower.log") steps, $(grep -c resumed "$T/follower.log") of them resumed"
	step
	standby_equals_source
}

# Node 1 has missed what the others stored, and is all that is left.
rescue_from_the_past() { # rescue_from_the_past SITE
	kill_node_at "$1" 1
	scatter "missed-by-$1" 8
	step
	kill_node_at "$1" 2
	kill_node_at "$1" 3
	"$PAXFS" node --id 1 --data "$T/$1/data/n1" --listen "$(endpoints_of "$1" | cut -d, -f1)" --store-owner "$UID" \
		>>"$T/$1/data/n1.log" 2>&1 3>&- &
	echo $! >"$T/$1/survivor.pid"
	until_true 60 at "$1" rescue --dead 2,3 --yes
}

test_rescues() {
	local site number
	rm -f "$T/changing"
	remove_sites
	sites_up 3
	scatter old 8
	step
	for site in b a; do
		number=$(number_of_standby)
		rescue_from_the_past $site
		at a put "after-$site" rescued
		step
		standby_equals_source
		[ "$(number_of_standby)" -gt "$number" ]
	done
}

small_sites() { # small_sites MIB-OF-A MIB-OF-B
	remove_sites
	mount --mkdir -t tmpfs -o "size=$1m" a "$T/a"
	mount --mkdir -t tmpfs -o "size=$2m" b "$T/b"
	sites_up
	echo first >"$A/first"
	step
}

# The source deletes the data of a file in the background, so its next snapshot may still have all of it.
step_as_advised() {
	local name
	name=$(sed -n 's/.*snapshot rm --force \(.*\).$/\1/p' "$T/refusal")
	[ -z "$name" ] || at a snapshot rm --force "$name"
	step 2>"$T/refusal"
}

health_names() { [[ $(at b health) = *"$1"* ]]; }
test_a_full_standby() {
	local older before
	small_sites 900 260
	older=$(latest_step)
	echo changed >"$A/first"
	step
	before=$(latest_step)
	random_file "$A/large" $(($(free_mib "$T/b") + 1))M
	refuses 1 'standby is full' step
	mirror_is b ".latest == \"$before\" and (.error | test(\"full\"))"
	[ "$(ls "$B/latest/")" = first ]
	[ "$(at b get first --at "$older")" = first ]
	until_true 30 health_names "$older"
	rm "$A/large"
	until_true 180 step_as_advised
	standby_equals_source
}

test_a_full_source() {
	local mib
	small_sites 520 1200
	mib=$(($(free_mib "$A") * 6 / 10))
	random_file "$A/old" ${mib}M
	step
	rm "$A/old"
	until_true 180 dd if=/dev/urandom of="$A/new" bs=1M count=$mib conv=notrunc
	mirror_is a '.standbys[0].has_base | not'
	until_true 180 step
	standby_equals_source
}

run_tests
