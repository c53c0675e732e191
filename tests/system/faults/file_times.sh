#!/bin/bash
# File times beside wrong wall clocks: a minority of nodes cannot move them, and in a store that is
# ahead they advance at half speed, on each kind of mount.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"

YEAR=31536000

set_clock() { ln -sfn -- "$2" "$T/clock$1"; } # set_clock NODE SECONDS
serve_with_clock() { LD_PRELOAD=$PROG/wallclock.so WALLCLOCK_LINK=$T/clock$1 serve "$1" --id "$1"; }
restart() { # restart NODE...
	local id
	for id; do node_kill "$id"; done
	for id; do serve_with_clock "$id"; done
}
leads_all() { # leads_all NODE
	local group
	for group in 0 1 2; do soon px groups lead $group "$1"; done
}
ahead_by() { # ahead_by SECONDS: so are the times of new directories, within a minute
	local dir=$MNT/d$SRANDOM time
	mkdir "$dir"-{1..8} || return
	for time in $(stat -c %Y "$dir"-*); do
		time=$((time - EPOCHSECONDS - $1))
		[ "${time#-}" -lt 60 ] || die "a new directory is off by $time s" || return
	done
}
now_ms() { date +%s%3N; }
mtime_ms() { date -r "$1" +%s%3N; }
append() { echo x >>"$1"; }
append_in_transaction() { (cd "${1%/*}" && px txn -- sh -c "echo x >>${1##*/}"); }
runs_at_half_speed() { # runs_at_half_speed FUNCTION FILE
	local begin first passed
	begin=$(now_ms)
	"$@"
	first=$(mtime_ms "$2")
	pass_seconds 2
	"$@"
	passed=$(($(mtime_ms "$2") - first))
	[ $passed -ge 500 ] || die "$*: the mtime advanced by $passed ms in 2 s"
	[ $passed -le $((($(now_ms) - begin) * 3 / 4)) ] || die "$*: the mtime advanced by $passed ms"
}

test_start() {
	for id in 1 2 3; do serve_with_clock $id; done
	echo "$(at 1),$(at 2),$(at 3)" >"$T/data/endpoints"
	endpoints
	px init --endpoints "$EP" --groups 2
	px balance --off
	mkdir "$MNT" "$MNT2"
	px mount "$EP" "$MNT"
	ahead_by 0
}
test_a_leaders_clock_jumps() {
	endpoints
	leads_all 3
	set_clock 3 $YEAR
	ahead_by 0
	soon exits 1 'clock +of +node +3 +is +31536... +s +ahead' px health
	soon grep 'clock differs from those of the other nodes' "$T/data/n3.log"
	ahead_by 0
}
test_a_node_starts_with_a_wrong_clock_beside_only_one_other() {
	endpoints
	node_kill 1
	restart 3 2
	ahead_by 0
	leads_all 3
	ahead_by 0
	serve_with_clock 1
}
test_two_of_five_nodes_start_with_wrong_clocks() {
	endpoints
	for id in 4 5; do join $id; done
	for id in 2 3; do soon grep -F "$(at 5)" "$T/data/n$id/roster"; done
	for id in 1 2 3 4 5; do node_kill $id; done
	for id in 2 3; do set_clock $id $YEAR; done
	for id in 2 3; do serve_with_clock $id; done
	ahead_by 0
	set_clock 2 0
	serve_with_clock 1
	for id in 4 5; do soon px nodes forget $id; done
}
test_a_majority_moves_the_time() {
	endpoints
	set_clock 2 $YEAR
	soon ahead_by $YEAR
}
test_a_store_that_is_ahead_runs_at_half_speed() {
	endpoints
	for id in 2 3; do set_clock $id 0; done
	restart 1 2 3
	soon exits 1 'file +times +are +365.0 +days +ahead.*half +speed' px health
	ahead_by $YEAR
	runs_at_half_speed append "$MNT/f"
	for way in close:append fsync:append strict:append_in_transaction; do
		px mount -o "cache=${way%:*}" "$EP" "$MNT2"
		runs_at_half_speed "${way#*:}" "$MNT2/f"
		umount "$MNT2"
	done
	px fsck
}
run_tests
