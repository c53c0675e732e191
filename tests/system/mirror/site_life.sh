#!/bin/bash
# A mirror through the life of its stores: an upgraded source, sites of two versions, `init` and `create`, and new keys.
# shellcheck source=tests/system/lib/mirror_lib.sh
. "$(dirname "$0")/../lib/mirror_lib.sh"

remove_sites() { sites_down && rm -rf "$T"/[abc]; }
has_arrived() { [ "$(at b get file --at "$(latest_step)")" = "$1" ]; }
arrives() { at a put file "$1" && until_true 60 has_arrived "$1"; }

# The files and snapshots of this store are older than its change marks.
test_an_upgraded_source() {
	unpack_store level5 "$T/a"
	site_up a
	at a clients --evict "$(at a locks -o json | jq -e '.[0].session')" # the dead mount of the packed store
	at a local grow --data "$T/a/data"
	site_down a # so the mount leaves the process of node 1
	site_up a
	chmod u-s "$A/many/file1" # the mount of a standby would hide this bit
	site_up b --nodes 1 --groups 1 --standby
	refuses 1 'of its own' at a init -e "$(endpoints_of a)" --standby
	at a access close --yes
	mirror_is a '.state == "source" and .standbys == []'
	at a access grant mirror site-b | at b mirror follow --once
	standby_equals_source
	at a umount "$A"
	at a mount "$(endpoints_of a)" "$A" -o cache=close
	echo patch | dd of="$A/many/numbers.too" conv=notrunc
	rm -r "$A/docs/deep"
	tree_of "$A" >"$T/tree"
	refuses 1 'still mounted' at a mirror demote
	at a umount "$A"
	at a mirror demote
	at b mirror promote
	at b mount "$(endpoints_of b)" "$A"
	tree_of "$A" | diff "$T/tree" -
	touch "$A/new"
	at b umount "$A"
	at a mirror follow --once --from "$(endpoints_of b)" -o json | jq -e '.compared | not'
	at a mirror verify
}

# Each site runs its own version, also for its commands. The standby has a credential from the release.
test_the_sites_are_upgraded_in_turn() {
	need_release
	remove_sites
	PAXFS=$RELEASE sites_up
	for site in a b; do PAXFS=$RELEASE at $site access close --yes; done
	PAXFS=$RELEASE at a access grant mirror site-b | PAXFS=$RELEASE at b mirror follow --once
	site_down b
	site_up b
	scatter old 3
	at b mirror follow --once -o json | jq -e '.written > 0 and (.compared | not)'
	at b upgrade --finish -t 60
	scatter newer 3
	PAXFS=$RELEASE at b mirror follow --once -o json | jq -e '.written > 0 and (.compared | not)'
	standby_equals_source
	PAXFS=$RELEASE at a mirror demote --force
	at b mirror promote
	at b access grant mirror site-a | PAXFS=$RELEASE at a mirror follow --once
	at b put file new
	PAXFS=$RELEASE at a mirror follow --once -o json | jq -e '.written > 0 and (.compared | not)'
	PAXFS=$RELEASE at a mirror verify
	site_down a
	site_up a
	at b mirror demote --force
	at a mirror promote
	[ "$(at a get file)" = new ]
}

# Blank nodes on the ports that a local store has just had.
made_by() { # made_by init|create
	local address id=0
	remove_sites
	site_up a --nodes 1 --groups 1
	site_up b --nodes 3 --groups 1
	site_down b
	rm "$T/b/data/local.json"
	trap 'jobs -p | xargs -r kill; wait' EXIT
	for address in $(endpoints_of b | tr , ' '); do
		id=$((id + 1))
		become b node --id $id --data "$T/b/$address" --listen "$address" &
	done
	for _ in 1 2; do at b "$1" -e "$(endpoints_of b)" --groups 2 --standby; done
	at b "$1" -e "$(endpoints_of b)"
	refuses 1 standby at b put file own
	at a put file first
	step
	at b mirror promote --force --yes
	refuses 1 'of its own' at b "$1" -e "$(endpoints_of b)" --standby
	[ "$(at b get file)" = first ]
}
test_init_makes_a_standby() { made_by init; }
test_create_makes_a_standby() { made_by create; }

test_both_sites_get_new_keys() {
	remove_sites
	sites_up 3
	for site in a b; do at $site access close --yes; done
	at a access grant mirror site-b | at b mirror follow --once
	start_follower b --foreground --every 1s
	for site in b a; do
		at $site access rotate --yes
		arrives $site
		at $site access rotate --finish --yes
		arrives "$site finished"
	done
	stop_follower
	at a access rotate --yes # the mirror misses this one
	at a put file last
	at a mirror demote --force
	at b mirror promote
	[ "$(at b get file)" = last ]
	at b access grant mirror site-a | at a mirror follow --once
	at a mirror verify
}

run_tests
