#!/bin/bash
# Version 3 of the file system: where the stripes of a file lie, and the step from version 2.
# mirror/site_version.sh has the standbys.
# shellcheck source=tests/system/lib/space_lib.sh
. "$(dirname "$0")/../lib/space_lib.sh"

unset DOOR MOUNT_OPTIONS
MNT3=$T/mnt3
WRITES=16 # of 4 KiB, at the start of each stripe
STRIPES=15

# ---- sparse files ----

write_stripes() { # write_stripes FILE [FIRST]: $STRIPES stripes, each with bytes of its own
	perl -MFcntl -e '($path, $first, $stripes, $writes) = @ARGV;
		sysopen(F, $path, O_WRONLY | O_CREAT) or die "$path: $!\n";
		for $stripe ($first .. $first + $stripes - 1) {
			sysseek(F, $stripe << 26, 0);
			syswrite(F, pack("NN", $stripe, $_) x 512) or die "$!\n" for 1 .. $writes;
		}
		close(F) or die "$path: $!\n"' "$1" "${2:-1}" $STRIPES $WRITES
}
stripe_of() { dd if="$1" bs=64K skip=$(($2 << 10)) count=1 status=none "${@:3}"; } # FILE STRIPE
is_whole() { # is_whole FILE...: as write_stripes has left them
	local file stripe
	[ -e "$T/model" ] || write_stripes "$T/model"
	for file in "$@"; do
		for stripe in $(seq $STRIPES); do
			stripe_of "$file" "$stripe" iflag=direct |
				cmp - <(stripe_of "$T/model" "$stripe") || return
		done
	done
}
commits() { # of each group but meta, in order
	px status -o json | jq -ce '[.nodes[].groups[]? | select(.group > 0)] | group_by(.group) |
		map(map(.commit | tonumber) | max)'
}
# Prints how many groups have logged the writes. A group logs a few entries of its own meanwhile.
groups_written() { # groups_written FILE [FIRST]
	local before
	touch "$1" && before=$(commits) && write_stripes "$@" || return
	commits | jq --argjson before "$before" --argjson least $WRITES \
		'[[., $before] | transpose[] | select(.[0] - .[1] >= $least)] | length'
}
lies_near() { [ "$(groups_written "$@")" = 1 ] || die "the writes to $1 did not stay in one group"; }
lies_far() { [ "$(groups_written "$@")" -gt 1 ] || die "the writes to $1 did not reach several groups"; }

mount_at() { # mount_at NAME PROGRAM [OPTIONS]: at $T/NAME
	mkdir -p "$T/$1"
	PAXFS_KEY_FILE=$(mount_key) "$2" mount -f -o "${3:-rw}" "$EP" "$T/$1" \
		</dev/null >"$T/data/$1.log" 2>&1 3>&- &
	remember "$1" $!
	until_true 20 grep -q " $T/$1 fuse" /proc/mounts
}
unmount() { # unmount NAME
	umount "$T/$1"
	until_true 60 gone "$(pid_of "$1")"
	rm "$T/pid.$1"
}

# ---- a new store ----

test_start() {
	found 3 4
	px balance --off
	faulty_mount
}
test_a_new_store_has_version_3() {
	endpoints
	version_is "$NEWEST_LEVEL" 3
	exits 0 "level $NEWEST_LEVEL is in force; there is no newer level" px upgrade
	exits 0 "level $NEWEST_LEVEL is in force" px upgrade --file-system
	mkdir "$MNT/small"
	touch "$MNT"/small/{1..20}
	stat -c %i "$MNT"/small/* | sort -nu >"$T/numbers"
	[ "$(wc -l <"$T/numbers")" = 20 ]
	[ "$(tail -n 1 "$T/numbers")" -lt 1000000 ]
	px where -o json "$MNT/small/1" | jq -e ".ino == $(stat -c %i "$MNT/small/1")"
}
test_later_stripes_stay_in_one_group() {
	endpoints
	lies_near "$MNT/image"
	lies_near "$MNT/huge" 1000
	is_whole "$MNT/image"
	px fsck
}
# The directories of a tree lie within 64 places of each other. The near stripes must lie elsewhere.
test_later_stripes_end_no_claim() {
	local i dir wanted dirs=(work{1..8})
	endpoints
	mkdir -p "$MNT"/tree/{images,work{1..8}}
	touch "$MNT/tree/images/disk"
	mount_at mnt2 "$PAXFS" cache=fsync
	exec 7<>"$MNT/tree/images/disk"
	for i in {1..20}; do
		for dir in "${dirs[@]}"; do echo "$i" >"$MNT2/tree/$dir/f"; done
	done
	[ "$(mount_figure "$MNT2" claims_taken)" -gt 0 ]
	echo first >&7 # a sibling may share the place of the inode by chance
	wanted=$(mount_figure "$MNT2" claims_wanted)
	for i in $(seq 64); do
		for dir in "${dirs[@]}"; do echo "$i" >"$MNT2/tree/$dir/f"; done
		[ "$(mount_figure "$MNT2" claims)" -gt 0 ]
		perl -e 'sysseek(STDOUT, $ARGV[0] << 26, 0); syswrite(STDOUT, "x") or die' "$i" >&7
	done
	[ "$(mount_figure "$MNT2" claims_wanted)" = "$wanted" ]
	exec 7>&-
	unmount mnt2
}

# ---- the step from version 2 ----

test_a_rescue_keeps_version_2() {
	clear_away
	version_2_up
	soon version_is 8 2
	write_stripes "$MNT/old"
	px scrub --wait # all copies have caught up
	kill_node 2
	kill_node 3
	px rescue --dead 2,3 --yes </dev/null
	version_is 8 2
	mount_at mnt3 "$PAXFS"
	lies_far "$MNT3/rescued"
	is_whole "$MNT3"/{old,rescued}
	unmount mnt3
	px fsck
}
test_a_confined_mount_writes_far_stripes() {
	endpoints
	px access close --yes
	px volume create /tenant
	px access grant mount tenant --volume /tenant --make-key "$T/data/mount.key"
	mount_at mnt3 "$PAXFS"
	lies_far "$MNT3/tenant"
	is_whole "$MNT3/tenant" "$MNT/tenant/tenant"
	unmount mnt3
	holds status '[.nodes[].refused | .role + .session] | add == 0'
}
test_the_step_keeps_both_mounts_working() {
	need_release
	clear_away
	version_2_up
	soon version_is 8 2
	mount_at mnt3 "$RELEASE"
	write_stripes "$MNT3/old"
	lies_far "$MNT/before"
	exits 0 "level $NEWEST_LEVEL is in force" px upgrade --finish -t 60
	version_is "$NEWEST_LEVEL" 3
	write_stripes "$MNT3/later"
	is_whole {"$MNT","$MNT3"}/{old,before,later}
}
# A mount first uses up the numbers that it has reserved.
has_near_files() { # has_near_files MOUNT
	local dir
	dir=$(mktemp -d "$1/XXXXXX")
	(cd "$dir" && seq 600 | xargs touch) && lies_near "$dir/file" &&
		mv "$dir/file" "$1/near.${1##*/}"
}
test_running_mounts_write_near_files() {
	endpoints
	soon has_near_files "$MNT"
	soon has_near_files "$MNT3"
	is_whole {"$MNT","$MNT3"}/{old,before,later,near.mnt,near.mnt3}
	[ "$(stat -c %i "$MNT/near.mnt")" -lt 1000000 ]
	lies_far "$MNT/old"
	unmount mnt3
}
test_a_rescue_keeps_version_3() {
	endpoints
	px scrub --wait # all copies have caught up
	kill_node 2
	kill_node 3
	px rescue --dead 2,3 --yes </dev/null
	version_is "$NEWEST_LEVEL" 3
	mount_at mnt3 "$PAXFS"
	lies_near "$MNT3/rescued"
	is_whole {"$MNT","$MNT3"}/{old,near.mnt,rescued}
	unmount mnt3
	px fsck
}

# ---- stores with more nodes than copies ----

test_a_wide_store_keeps_only_the_first_gib_near() {
	new_store 4 tmpfs:200000{,,,} # on smaller disks, no stripe is near
	until_true 30 offers 100000
	lies_near "$MNT/image"
	lies_far "$MNT/image" 16
	is_whole "$MNT/image"
	px fsck
}

# The file has 4 MiB of each stripe, so that small disks hold as many stripes as real ones.
piece_at() { echo $(($1 % 39 * 4)); } # in the pool, in MiB
add_piece() {                         # add_piece STRIPE
	dd if="$T/pool" of="$MNT/d0/one" bs=1M skip="$(piece_at "$1")" seek=$(($1 * 64)) count=4 \
		conv=notrunc 2>"$T/dd.out"
}
# A write may fail until a part of the file has moved. Fast retries would move it for their load.
add_patiently() {
	for _ in {1..20}; do
		if add_piece "$1"; then return; fi
		pass_seconds 3
	done
	false
}
has_piece() {
	dd if="$MNT/d0/one" iflag=direct bs=1M skip=$(($1 * 64)) count=4 status=none |
		cmp -n 4M -i "0:$(piece_at "$1")M" - "$T/pool"
}
leaders_of_data() { # of the groups that have more than a stripe
	holds groups "[.groups[] | select(.bytes > 8000000).leader] | unique | length >= $1"
}
test_one_file_fills_a_grown_store() {
	local i pieces=0 promised
	new_store 16 ext4:420{,,}
	for (( ; pieces < 20; pieces++)); do add_piece $pieces; done
	for i in 4 5 6; do
		make_disk $i ext4:420
		join $i
	done
	NODES=6
	px balance --on --wait
	promised=$(($(free_mib "$MNT") + pieces * 4))
	while add_patiently $pieces; do pieces=$((pieces + 1)); done
	no_space "$T/dd.out"
	note "df promised $promised MiB, and $((pieces * 4)) MiB fitted"
	[ $((pieces * 400 / promised)) -ge 75 ] || die "$(px groups; px nodes)"
	not_overfilled
	soon leaders_of_data 2
	for ((i = 0; i < pieces; i++)); do has_piece $i; done
}

run_tests
