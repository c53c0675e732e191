#!/bin/bash
# The failpoints of cells and claims. Each node or mount that reaches the step dies there, and no acknowledged
# data is lost.
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"
# shellcheck source=tests/system/lib/failpoints_lib.sh
. "$(dirname "$0")/../lib/failpoints_lib.sh"

start_again() { serve "$1"; } # for `revive`
until_hit() {                 # until_hit POINT COMMAND...
	local end=$((SECONDS + 60))
	until hit "$1"; do
		[ $SECONDS -lt $end ] || die "$1 was not reached"
		"${@:2}"
	done
}
no_node_is_dying() {
	local n
	for n in "${alive[@]}"; do [ ! -e "$T/fp/$(pid_of "n$n").fired" ] || return; done
}
recover() { # recover POINT
	arm '' || true
	until no_node_is_dying; do reviving pass_seconds 0.1; done
	note "$1: $(deaths "$1") died"
}

# ---- cells: a single node has no replica that could hide a loss ----

churn() { # churn MIB: deletes so much between two files that stay
	put "$MNT" "d0/before$SRANDOM" 1
	put "$MNT" d1/junk "$1"
	put "$MNT" "d0/after$SRANDOM" 1
	remove junk
}
churn_and_flush() {
	churn 8
	"$PROG/replicasame" "$EP" 60 flush || true # the node may die in it
}
cells_are_sound() {
	put "$MNT" "d2/new$SRANDOM" 2 # it would overwrite cells that are wrongly free
	nothing_lost
	if grep damaged "$T/data/n1.log"; then false; fi
}
test_cells() {
	local point alive=(1)
	export PAXFS_RETAIN_BYTES=1048576
	new_store 1 ext4:2000
	churn 1
	for point in $(points cells); do
		arm "$point"
		reviving until_hit "$point" churn_and_flush
		recover "$point"
		cells_are_sound
	done
	for point in $(points trim); do
		arm "$point"
		reviving churn 150 # covers a whole block file
		soon hit "$point"
		recover "$point"
		cells_are_sound
	done
	px scrub --wait -t 120
}

# ---- claims: a program saves versions of a file through $MNT2, and syncs some ----

prefix() { perl "$SOURCES/tests/system/lib/prefix.pl" "$@"; }
logged() { awk -v word="$1" '$1 == word {n = $2} END {print n + 0}' "$T/saves"; } # logged returned|synced
has_claims() { [ "$(mount_figure "$MNT2" claims)" -gt 0 ]; }
holder_start() { # holder_start DIR
	mkdir "$MNT/$1"
	mkdir_anywhere "$MNT/$1"/{a,b}
	another_mount cache=fsync,session_timeout=120
	rm -f "$T"/saves{,.stop}
	prefix save "$MNT2/$1" "$T/saves" 5 >"$T/saver.out" 2>&1 3>&- &
	saver=$!
	until_true 60 grep -q synced "$T/saves"
	until_true 30 has_claims
}
end_holder() { # a successor may have taken over, with a session of its own
	local session
	signal_now KILL "$(pid_of mount2)" || true
	wait "$(pid_of mount2)" "$saver" || true
	unmount_quietly "$MNT2"
	for session in $(px clients | awk -v m=":$MNT2" '$NF ~ m "$" {print $1}'); do
		reviving px clients --evict "$session"
	done
}
has_saves() { # has_saves DIR returned|synced: the store has a prefix of the calls, with all of these
	local stored
	stored=$(prefix saved "$MNT/$1")
	[ "$stored" -ge "$(logged "$2")" ] || die "$1 has version $stored, but $(logged "$2") has $2"
}
claim_anew() { mkdir "$MNT2/$1" && touch "$MNT2/$1"/{1..8}; } # claim_anew DIR
claim_and_recall() {
	local dir=recalled$SRANDOM
	claim_anew "$dir"
	stat "$MNT/$dir"/{8..1} >/dev/null
}
claim_and_rest() {
	claim_anew "idle$SRANDOM" || true
	pass_seconds 0.3
}

test_nodes_die_under_claims() {
	local point saver alive=(1 2 3)
	new_store 2 tmpfs:1500 tmpfs:1500 tmpfs:1500
	for point in $(points claims); do
		holder_start "$point"
		arm "$point"
		reviving until_hit "$point" claim_and_recall
		recover "$point"
		touch "$T/saves.stop"
		wait "$saver" || die "$(cat "$T/saver.out")"
		has_saves "$point" returned
		umount "$MNT2"
		wait "$(pid_of mount2)"
	done
	same_and_clean
	for point in $(points evict); do
		holder_start "$point"
		arm "$point"
		end_holder
		reviving has_saves "$point" synced
		hit "$point"
		recover "$point"
	done
	"$PROG/replicasame" "$EP" 60
}
test_the_holder_dies() {
	local point saver alive=(1)
	new_store 2 tmpfs:1500
	for point in $(points holder); do
		holder_start "$point"
		echo "$point" >"$T/fp/$(server_of "$(pid_of mount2)")"
		kill -USR2 "$(server_of "$(pid_of mount2)")"
		until_hit "$point" claim_and_rest
		end_holder
		has_saves "$point" synced
		note "$point: $(logged synced) saves were synced, $(logged returned) had returned"
	done
	px fsck >"$T/fsck" || [ $? -eq 4 ]
	if sed '$d' "$T/fsck" | grep -v 'since its mount died\|locks of mounts that ended'; then false; fi
}
run_tests
