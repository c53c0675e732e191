# shellcheck shell=bash
# Sourced first by the tests of full disks: stores whose nodes have a small file system each, writers that note what
# was acknowledged, and programs that take the space from outside.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/elastic_lib.sh"

POOL_MIB=160 # of random bytes: the engine would compress others
FILE_MIB=8
SLACK_MIB=16 # by so much, or by a tenth, `df` may be wrong

# ---- stores ----

make_disk() { # make_disk NODE TYPE:MIB. The type hdd is ext4 on the model of a hard disk
	local dir=$T/data/n$1 size=${2#*:}M
	mkdir -p "$dir" "$T/images"
	if [ "${2%:*}" = tmpfs ]; then
		mount -t tmpfs -o "size=$size,mode=700" paxfs-test "$dir"
		return
	fi
	mount -t tmpfs paxfs-test "$T/images" # a sync then costs nothing
	truncate -s "$size" "$T/images/disk"
	if [[ $2 = ext4:* || $2 = hdd:* ]]; then
		mkfs.ext4 -q -m 0 -b 4096 -N 4096 -J size=4 "$T/images/disk"
	else
		"mkfs.${2%:*}" -q "$T/images/disk"
	fi
	[[ $2 != hdd:* ]] || "$PROG/harddisk" "$T/images/disk" "$dir.times" 3>&-
	mount -o loop "$T/images/disk" "$dir" || true
	umount -l "$T/images" # it goes with the loop device
	mountpoint -q "$dir" || die "${2%:*} needs a loop device"
}
new_store() { # new_store GROUPS TYPE:MIB...: a node on each disk, and $MNT with the directories d0 to d3
	local i
	clear_away
	for i in $(seq $(($# - 1))); do make_disk "$i" "${*:i+1:1}"; done
	start_store $(($# - 1)) "$1"
}
start_store() { # start_store NODES GROUPS: the same, on disks that exist
	[ -e "$T/pool" ] || head -c "${POOL_MIB}M" /dev/urandom >"$T/pool"
	NODES=$1
	found "$@"
	px balance --off
	faulty_mount
	mkdir_anywhere "$MNT"/d{0..3}
	: >"$T/acked"
}
another_mount() { # another_mount OPTIONS: at $MNT2
	mkdir -p "$MNT2"
	PAXFS_KEY_FILE=$(mount_key) "$PAXFS" mount -f -o "$1" "$EP" "$MNT2" </dev/null >"$T/data/mount2.log" 2>&1 3>&- &
	remember mount2 $!
	until_true 20 grep -q " $MNT2 fuse" /proc/mounts
}
all_alive() {
	local i
	for i in $(seq "$NODES"); do node_alive "$i" || die "node $i has ended"; done
}
lead_all() { # lead_all NODE: after its restart, the controller may not have heard from it yet
	local group
	for group in $(px groups -o json | jq '.groups[].group'); do soon px groups lead "$group" "$1"; done
}
leads_nothing() { holds groups "all(.groups[]; .leader > 0 and .leader != $1)"; }
counts_as_down() { holds health "any(.findings[]; .node == $1 and (.text | test(\"counts as down\")))"; }
all_count() { holds health 'all(.findings[]; .text | test("counts as down") | not)'; }
has_reserve() { [ "$(stat -c %s "$T/data/n$1/engine.reserve")" -ge $((128 << 20)) ]; }
not_overfilled() {
	local i
	all_alive
	for i in $(seq "$NODES"); do has_reserve "$i" || die "the store's own writes took the reserve of node $i"; done
	all_count
}

# ---- writers ----

# $T/acked has a line "NAME OFFSET BYTES" for each file: so many bytes of the pool were acknowledged.
acknowledged() { echo "$1 $2 $3" >>"$T/acked"; }
some_offset() { echo $((SRANDOM % ((POOL_MIB - $1) << 20))); } # some_offset MIB
no_space() { grep -qEi 'no space (left|for)' "$1" || die "a failure, and not for lack of space: $(cat "$1")"; }

put() { # put MOUNT NAME MIB [OFFSET]: fails as dd does, whose output is in $T/dd.out
	local offset bytes rc=0
	offset=${4:-$(some_offset "$3")}
	timeout -s KILL 60 dd if="$T/pool" iflag=skip_bytes skip="$offset" of="$1/$2" bs=1M count="$3" 2>"$T/dd.out" ||
		rc=$?
	bytes=$(awk '/ copied/ {print $1}' "$T/dd.out")
	# With cache=close, only a close acknowledges.
	if [ -n "$bytes" ] && ! grep -q 'closing output' "$T/dd.out"; then acknowledged "$2" "$offset" "$bytes"; fi
	[ $rc = 0 ] || cat "$T/dd.out"
	return $rc
}
put_many() { # put_many NAME MIB: in files of $FILE_MIB
	local i
	for ((i = 0; i < $2 / FILE_MIB; i++)); do put "$MNT" "d$((i % 4))/$1$i" "$FILE_MIB" || return; done
}
fill() { # fill MOUNT: until the first ENOSPC
	local i=0 name=fill$SRANDOM
	while put "$1" "d$((i % 4))/$name.$i" "$FILE_MIB"; do i=$((i + 1)); done
	no_space "$T/dd.out"
}
stored_mib() { awk '{sum += $3} END {print int(sum / 1048576)}' "$T/acked"; }
has_all() { # has_all ROOT LIST: reads past all caches
	local name offset bytes
	while read -r name offset bytes; do
		timeout -s KILL 60 dd if="$1/$name" iflag=direct bs=1M status=none |
			cmp -n "$bytes" -i "0:$offset" - "$T/pool" ||
			die "$name lacks acknowledged data, or dd failed (status ${PIPESTATUS[0]}; 137: too slow)" || return
	done <"$2"
}
nothing_lost() { has_all "$MNT" "$T/acked"; }
remove() { # remove PREFIX: the files of that name in all directories
	timeout -s KILL 60 rm -f "$MNT"/d?/"$1"*
	sed -i "\\|^d./$1|d" "$T/acked"
}
empty() { remove ''; }
writes_again() { until_true 60 put "$MNT" d0/probe 1 && remove probe; }

# ---- df ----

is_near() { # is_near MIB EXPECTED_MIB
	local off=$(($1 > $2 ? $1 - $2 : $2 - $1))
	[ $off -le $SLACK_MIB ] || [ $((off * 10)) -le "$2" ]
}
offers() { [ "$(free_mib "$MNT")" -ge "$1" ]; } # offers MIB
looks_full() { [ "$(free_mib "$1")" -le $SLACK_MIB ] || die "writes fail, and df shows $(free_mib "$1") MiB"; }
space_returns() { # space_returns FIRST_MIB
	until_true 30 offers $(($1 - $1 / 10)) || die "df shows $(free_mib "$MNT") MiB, and $1 at first"
}
is_trimmed() { [ "$(du -sm "$1" | cut -f1)" -lt 48 ]; }
df_counts_a_trim_once() { # df_counts_a_trim_once BLOCKS_DIR FAULTIO_RULES: on an empty store
	local first end i
	first=$(free_mib "$MNT")
	for i in {1..6}; do put "$MNT" "d0/old$i" 16; done
	echo "delay=4000 allocate $1/* from=1" >"$2.new"
	mv "$2.new" "$2"
	empty
	until_true 60 is_trimmed "$1"
	for ((end = SECONDS + 4; SECONDS < end; )); do # the node has yet to learn that the space is free
		[ "$(free_mib "$MNT")" -le $((first + SLACK_MIB)) ] || die "df shows $(free_mib "$MNT") MiB, and $first at first"
		pass_seconds 0.1
	done
	rm "$2"
	space_returns "$first"
}
fill_as_offered() { # fill_as_offered MOUNT: an empty store takes what df shows
	local offered
	offered=$(free_mib "$1")
	fill "$1"
	is_near "$offered" "$(stored_mib)" || die "df showed $offered MiB, and $(stored_mib) MiB fitted"
	looks_full "$1"
}

# ---- scenarios that bench/disks_parts.sh measures too ----

flat() { put "$MNT" "d0/f$1" 4; }
fill_with() { # fill_with WRITER: it adds 4 MiB a call. Sets PERCENT, of what df promised
	local promised i=0
	promised=$(free_mib "$MNT")
	while "$1" $i; do i=$((i + 1)); done
	no_space "$T/dd.out"
	PERCENT=$((i * 400 / promised))
	note "df promised $promised MiB, and $((i * 4)) MiB fitted: $PERCENT %"
}
six_are_balanced() {
	holds groups 'all(.groups[]; .move == "steady")' && holds nodes 'all(.nodes[]; .replicas >= 7)'
}
grown_store() {
	local i
	new_store 16 ext4:420{,,}
	for i in $(seq 20); do put "$MNT" "d0/old$i" 4; done
	for i in 4 5 6; do
		make_disk $i ext4:420
		join $i
	done
	NODES=6
	px balance --on
	until_true 180 six_are_balanced
}

sizes_are_known() { holds groups "[.groups[].bytes] | add >= $(stored_mib) * 1000000"; }
swap_a_full_disk() { # swap_a_full_disk GROUPS: node 3 dies at 90 %, and node 4 joins with an equal disk
	local offered
	new_store "$1" ext4:450{,,}
	offered=$(free_mib "$MNT")
	head -c 4M "$T/pool" >"$MNT/d0/busy"
	FILE_MIB=4 put_many old $((offered * 9 / 10))
	soon sizes_are_known
	node_kill 3
	make_disk 4 ext4:450
	join 4
}
beside_a_writer() { # beside_a_writer COMMAND...: it overwrites at full speed, and adds data until the store is full
	local i=0 rc=0
	touch "$T/working"
	while [ -e "$T/working" ]; do
		# A transfer holds replaced data. So overwrites may fail, too, but only while new data does.
		if ! dd if="$T/pool" of="$MNT/d0/busy" bs=1M count=4 conv=notrunc 2>"$T/busy.out"; then
			no_space "$T/busy.out" || exit
			no_space "$T/dd.out" || put "$MNT" d0/more$((i += 1)) 1 || true
			no_space "$T/dd.out" || exit
		fi
		put "$MNT" d0/more$((i += 1)) 1 || no_space "$T/dd.out"
	done &
	"$@" || rc=$?
	rm "$T/working"
	wait $!
	return $rc
}

# ---- other programs on the disks ----

take_disk() { ! cat /dev/zero >>"$T/data/n$1/ballast" 2>/dev/null; } # take_disk NODE: to its last byte
keep_taking() { # keep_taking NODE: also each byte that the node gives up
	take_disk "$1"
	while take_disk "$1"; do pass_seconds 0.02; done >/dev/null 2>&1 3>&- &
	remember "taker$1" $!
}
give_back() { # give_back NODE
	if [ -e "$T/pid.taker$1" ]; then
		kill "$(pid_of "taker$1")"
		wait "$(pid_of "taker$1")" || true
		rm "$T/pid.taker$1"
	fi
	rm "$T/data/n$1/ballast"
}
