#!/bin/bash
# A store of one group grows to 4 and drains back to two, under users on two mounts. In the long form it grows to
# 64, and a mount of the last release works on it too, unless the store is closed.
# shellcheck source=tests/system/lib/shards_lib.sh
. "$(dirname "$0")/../lib/shards_lib.sh"

GROUP_COUNT=$(sized 4 64)
MOUNTS=("$MNT" "$MNT2")
if full && [ "${DOOR:-}" != closed ]; then MOUNTS+=("$T/mnt3"); fi

sessions() { px clients -o json | jq -c '[.[] | select(.name | test("mnt")).id] | sort'; }
many_groups_at_once() { # many_groups_at_once MOUNT: it closes 100 removed files together
	local i fd fds=() dir=wide.${1##*/}
	px txn -q --mount "$MNT" -- sh -ec "cd '$MNT'; mkdir $dir
		seq -f $dir.%g 100 | xargs mkdir; seq -f $dir.%g/f 100 | xargs touch; mv $dir.* $dir"
	spans_groups $((GROUP_COUNT / 2 + 1)) "$MNT/$dir"/*
	for i in {1..100}; do
		exec {fd}<"$1/$dir/$dir.$i/f"
		fds+=("$fd")
	done
	[ "$(find "$1/$dir" -type f -ls | wc -l)" = 100 ]
	rm -r "${MNT:?}/$dir"
	for fd in "${fds[@]}"; do exec {fd}<&-; done
}

test_start() {
	store_up 3 1
	px balance --off
	second_mount
	if [ ${#MOUNTS[@]} -gt 2 ]; then
		need_release
		mkdir "$T/mnt3"
		"$RELEASE" mount "$EP" "$T/mnt3"
	fi
	scatter "$MNT/still" "$(sized 8 200)"
	snapshot_take before
	users_start "${MOUNTS[-1]}" "${MOUNTS[-2]}"
	sharers_start "${MOUNTS[@]}"
	sessions >"$T/sessions"
}
test_grow() {
	local group place
	endpoints
	px groups add $((GROUP_COUNT - 1))
	for group in $(seq "$GROUP_COUNT" -1 2); do
		place=$(printf %04x $(((group - 1) * 0x8000 / GROUP_COUNT)))
		((0x$place % 0x2000 == 0)) || px shards split "$(printf %04x $((0x$place / 0x2000 * 0x2000)))" --at "$place"
		px shards move "$place" "$group" --wait
		((group % 16 != 2)) || snapshot_take "group$group"
	done
	holds shards "[.shards[].group] == [range(1; $GROUP_COUNT + 1)]"
	if full; then
		for mount in "${MOUNTS[@]:1}"; do many_groups_at_once "$mount"; done
		all_is_still_there
	fi
}
test_drain() {
	local group
	endpoints
	for group in $(seq $((GROUP_COUNT - 2))); do px groups drain "$group"; done
	snapshot_take draining
	for group in $(seq $((GROUP_COUNT - 2))); do px groups drain "$group" --wait; done
	holds shards "[.shards[].group] | unique == [$GROUP_COUNT - 1, $GROUP_COUNT]"
}
test_users_met_no_error() {
	endpoints
	sharers_stop "${MOUNTS[@]}"
	users_stop "$MNT"
	[ "$(sessions)" = "$(cat "$T/sessions")" ]
}
test_snapshots_read_the_same() {
	endpoints
	all_is_still_there
}
test_a_move_outruns_writers_at_full_speed() {
	local i group jobs=()
	full || { skip "needs ELASTIC=full" && return; }
	endpoints
	mkdir "$MNT/fast"
	head -c 16M /dev/urandom >"$T/random"
	group=$(px groups add -o json | jq -e '.groups[0].group')
	for i in 1 2 3; do px put "fast/$i" small; done # so that they do not spread
	touch "$T/working"
	for i in 1 2 3; do
		while [ -e "$T/working" ]; do dd if="$T/random" of="$MNT/fast/$i" bs=1M conv=notrunc status=none; done &
		jobs+=($!)
	done
	timeout 120 "$PAXFS" shards move "$(shard_of "$MNT/fast")" "$group" --wait || i=late
	rm "$T/working"
	[ "$i" != late ] || die "the move has not ended"
	for i in 1 2 3; do
		wait "${jobs[i - 1]}"
		stored_as "$T/random" "$MNT/fast/$i"
	done
}
test_the_store_is_clean() {
	endpoints
	same_and_clean
}
run_tests
