#!/bin/bash
# The files of one directory spread over the groups, and the last release works with them.
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"

unset DOOR MOUNT_OPTIONS

upload() { # upload DIR COUNT: as web servers do, through a directory of temporary files
	local i
	mkdir -p "$1" "$1.tmp"
	for i in $(seq "$2"); do
		cp "$T/random" "$1.tmp/part"
		mv "$1.tmp/part" "$1/$i"
	done
}
all_whole() {
	local file
	for file in "$@"; do cmp "$T/random" "$file"; done
}
share_a_group() { ! spans_groups 2 "$@" >/dev/null 2>&1 || die "$1 and the others lie in several groups"; }
touch_many() { (cd "$1" && seq "$2" | xargs timeout 60 touch); } # touch_many DIR COUNT

test_start() {
	found 1 16
	faulty_mount
	head -c 4M /dev/urandom >"$T/random"
}
test_large_files_spread_and_small_ones_stay() {
	endpoints
	cp -r "$SOURCES/packaging/init" "$MNT/small"
	share_a_group "$MNT/small" "$MNT"/small/*.service
	upload "$MNT/photos" 6
	spans_groups 3 "$MNT"/photos/*
	all_whole "$MNT"/photos/*
}
test_each_cache_mode_spreads_unless_nospread() {
	local options
	endpoints
	for options in cache=close cache=fsync,spreadall nospread; do
		MOUNT_OPTIONS=$options second_mount
		upload "$MNT2/$options" 6
		umount "$MNT2"
		all_whole "$MNT/$options"/*
		[ $options = nospread ] || spans_groups 3 "$MNT/$options"/*
	done
	share_a_group "$MNT/nospread.tmp" "$MNT"/nospread/*
	exits 2 'exclude each other' px mount "$EP" "$MNT2" -o nospread,spreadall
}
test_commands_spread() {
	local i
	endpoints
	for i in $(seq 7); do px put "values/$i" <"$T/random"; done
	spans_groups 2 "$MNT"/values/*
	px txn --mount "$MNT" -- cp -r "$MNT/nospread" "$MNT/copied"
	spans_groups 3 "$MNT"/copied/*
	px backup --path /nospread "$T/archive"
	px restore --into /restored "$T/archive"
	spans_groups 3 "$MNT"/restored/*
	all_whole "$MNT"/{values,copied,restored}/*
}
# fs_spread_test counts the requests. Here, leases that lapse on a busy machine would add some.
test_lookups_after_a_listing_lease_ahead() {
	local order leased
	endpoints
	MOUNT_OPTIONS=spreadall second_mount
	mkdir "$MNT2/many"
	touch_many "$MNT2/many" 400
	umount "$MNT2"
	spans_groups 5 "$MNT"/many/1?
	for order in cat sort; do
		second_mount
		find "$MNT2/many" -mindepth 1 | $order | sed -n 1,100p | xargs stat >/dev/null
		leased=$(mount_figure "$MNT2" leased)
		umount "$MNT2"
		note "$order: $leased inodes are leased after 100 lookups"
		[ "$leased" -gt 250 ]
	done
}
test_a_released_mount_reads_changes_and_deletes() {
	local file
	need_release
	endpoints
	upload "$MNT/shared" 4
	spans_groups 2 "$MNT"/shared/*
	PAXFS=$RELEASE second_mount
	all_whole "$MNT2"/shared/*
	for file in 1 2 3 4; do
		"$RELEASE" get "shared/$file" | cmp - "$T/random"
		echo new >"$MNT2/shared/$file"
		mv "$MNT2/shared/$file" "$MNT2/shared/last"
		[ "$(cat "$MNT/shared/last")" = new ]
	done
	rm -r "$MNT2/shared"
	umount "$MNT2"
	"$RELEASE" fsck
	px fsck --repair
	all_whole "$MNT"/photos/*
}
test_mget_and_mput_reach_all_files_of_a_directory() {
	clear_away
	found 1 64
	another_mount spreadall
	mkdir "$MNT2/d"
	for i in $(seq 60); do head -c 40K "$T/random" >"$MNT2/d/$i"; done
	spans_groups 33 "$MNT2"/d/*
	px mput d/{1..64}=value
	[ "$(px mget d/{1..64} | grep -c value)" = 64 ]
	[ "$(cat "$MNT2"/d/* | wc -c)" = $((64 * 5)) ]
	perl -e 'open(F, "+<", $ARGV[0]) or die; while (sysseek(F, 0, 0)) { syswrite(F, "value") }' "$MNT2/d/1" 3>&- &
	remember writer $!
	timeout 60 "$PAXFS" mget d/{1..64} >"$T/values" || true
	kill $!
	[ "$(grep -c value "$T/values")" = 64 ] || die "a writer has starved mget"
	px mput -- -d/{1..64}
	rmdir "$MNT2/d"
	px fsck
}

# Node 2 has the only copy of one group. It is not that of the root or of the directory.
test_a_lost_group_takes_only_its_own_files() {
	local group lost file kept=()
	clear_away
	found 2 4
	px balance --off
	faulty_mount
	mkdir "$MNT/d"
	lost=$(($(group_of "$MNT/d") == 4 ? 3 : 4))
	for group in 0 1 2 3 4; do soon px groups members "$group" $((group == lost ? 2 : 1)) --yes; done
	soon holds groups 'all(.groups[]; .move == "steady")'
	another_mount spreadall
	touch_many "$MNT2/d" 20
	for file in "$MNT"/d/*; do [ "$(group_of "$file")" = $lost ] || kept+=("$file"); done
	[ ${#kept[@]} -lt 20 ]
	node_kill 2
	pass_seconds 0.3 # an answer counts for 200 ms
	timeout -s KILL 30 touch "$MNT2"/d/new{1..20}
	timeout -s KILL 30 ls "$MNT/d"
	px rescue --dead 2 --empty $lost --yes
	px fsck --repair || true
	px fsck
	cat "${kept[@]}" "$MNT"/d/new{1..20}
	[ "$(find "$MNT/d" -type f | wc -l)" = $((${#kept[@]} + 20)) ]
}

run_tests
