#!/bin/bash
# Faults at each step of a shard's move: the leader of the source, of the target or of meta dies; two nodes of
# three are lost for good. And a target's disk fills up. The move completes or is undone by itself.
# The stores are closed ones. Three steps are picked at random (SEED); ALL=1 takes all, POINTS="..." these.
# shellcheck source=tests/system/lib/shards_lib.sh
. "$(dirname "$0")/../lib/shards_lib.sh"
# shellcheck source=tests/system/lib/failpoints_lib.sh
. "$(dirname "$0")/../lib/failpoints_lib.sh"

SEED=${SEED:-$RANDOM}
NODE_OPTIONS=(--move-rate 4M)
alive=(1 2 3)
head -c 40M /dev/urandom >"$T/random"

pick() { # pick COUNT WORD...: so many lines of the input, the same ones for the same SEED and words
	sort -R --random-source=<(md5sum <<<"$SEED ${*:2}") | sed -n "1,$1p"
}
steps() { # steps WORD: another word picks other steps
	if [ -n "${POINTS:-}${ALL:-}" ]; then
		points shard
	else
		points shard | pick 3 "$1"
	fi
}
owner() { px shards -o json | jq -e ".shards[] | select(.shard == \"$1\").group"; }
amid_the_copy() {
	soon holds shards 'any(.shards[]; .move.stage == "copying")'
	pass_seconds 1
}
is_undone_at() { [[ $1 == *_abort || $1 == *_discard ]]; }
unleash() { rm -f "$T"/fp/*.fired; }

new_store() { # one of its shards takes 10 s to move
	clear_away
	found 3 2
	px balance --off
	faulty_mount
	mkdir "$MNT/large"
	cp "$T/random" "$MNT/large/f"
	scatter "$MNT/still" 24
	snapshot_take before
}
begin_move() { # begin_move POINT SHARD TARGET
	px shards move "$2" "$3"
	if is_undone_at "$1"; then
		amid_the_copy
		px shards move "$2" $((3 - $3))
	fi
}
choose() { # choose POINT [ROLE]: a shard
	if is_undone_at "$1"; then
		shard_of "$MNT/large/f"
	else
		px shards -o json | jq -r '.shards[].shard' | grep -vx "$(shard_of "$MNT/large/f")" | pick 1 "$@"
	fi
}
is_whole() {
	all_is_still_there
	stored_as "$T/random" "$MNT/large/f"
	same_and_clean
}
end_store() {
	local node
	unmount_quietly "$MNT2"
	umount "$MNT"
	for node in "$T"/pid.n*; do node_kill "${node##*.n}"; done
	! mountpoint -q "$T/data/n4" || umount -l "$T/data/n4"
	rm -rf "$T"/data/* "$T"/pid.* "$T"/snapshot.* "$PAXFS_CACHE_DIR"
}

# The mover's own steps happen on the source's leader only: it stands still while another leader dies.
die_at() { # die_at POINT NODE SHARD SOURCE
	local mover victim job
	mover=$(leader_of "$4")
	victim=$(pid_of "n$2")
	if [[ $1 == apply_* ]] || [ "$2" = "$mover" ]; then
		alive=("$2")
		arm "$1"
	else
		alive=("$mover")
		arm "$1:1:stop"
	fi
	alive=(1 2 3)
	begin_move "$1" "$3" $((3 - $4)) &
	job=$!
	soon hit "$1"
	touch "$T/fp/$victim.fired"
	node_kill "$2"
	node_kill "$mover" CONT
	reviving until_true 120 gone $job
}

test_leaders_die() {
	local point role group shard source
	note "SEED=$SEED"
	new_store
	second_mount
	users_start "$MNT" "$MNT2"
	sharers_start "$MNT" "$MNT2"
	for point in $(steps leaders); do
		for role in source target meta; do
			shard=$(choose "$point" $role)
			source=$(owner "$shard")
			case $role in source) group=$source ;; target) group=$((3 - source)) ;; meta) group=0 ;; esac
			echo "$point: the leader of $role dies"
			unleash
			die_at "$point" "$(leader_of "$group")" "$shard" "$source"
			soon all_answer
			soon no_move
			soon all_serving
			if is_undone_at "$point"; then [ "$(owner "$shard")" = "$source" ]; else [ "$(owner "$shard")" != "$source" ]; fi
		done
	done
	sharers_stop "$MNT" "$MNT2"
	users_stop "$MNT"
	is_whole
	end_store
}

test_the_target_fills_up() {
	local shard source job
	new_store
	shard=$(shard_of "$MNT/large/f")
	source=$(owner "$shard")
	mkdir "$T/data/n4"
	mount -t tmpfs -o size=1g paxfs-test "$T/data/n4"
	join 4
	px groups add
	px groups members 3 1,2,4
	sharers_start "$MNT"
	px shards move "$shard" 3 --wait >"$T/move" 2>&1 &
	job=$!
	amid_the_copy
	shrink_disk 4
	wait $job && die "the move succeeded"
	grep 'the move was undone.*node 4' "$T/move"
	[ "$(owner "$shard")" = "$source" ]
	soon no_move
	node_alive 4
	mount -o remount,size=1g "$T/data/n4"
	soon px shards move "$shard" 3 --wait
	sharers_stop "$MNT"
	is_whole
	end_store
}

test_rescue() {
	local point group shard source job
	for point in $(steps rescue); do
		new_store
		for group in 0 1 2; do px groups lead $group $((group + 1)); done
		shard=$(choose "$point")
		source=$(owner "$shard")
		"$PROG/replicasame" "$EP" 60
		unleash
		alive=(2 3)
		arm "$point"
		(PAXFS_ENDPOINTS=$(at 1) begin_move "$point" "$shard" $((3 - source))) &
		job=$!
		soon hit "$point"
		node_kill 2
		node_kill 3
		wait $job || true
		if ! px rescue --dead 2,3 --yes 2>"$T/said"; then # the survivor has executed more of its log
			grep 'would lose more than was shown' "$T/said"
			px rescue --dead 2,3 --yes
		fi
		soon no_move
		note "$point: group $source had it, group $(owner "$shard") has it"
		shard=$(choose other)
		px shards move "$shard" $((3 - $(owner "$shard"))) --wait
		px fsck --repair || true # the rescue has ended the mount's session
		is_whole
		end_store
	done
}
run_tests
