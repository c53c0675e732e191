# shellcheck shell=bash
# Sourced first by the tests of shards that move: users on several mounts, whose work is checked.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/elastic_lib.sh"

shard_of() { px shards -o json | jq -er ".shards[$(px where -o json "$1" | jq -e .shard)].shard"; }
no_move() { holds shards 'all(.shards[]; .move == null)'; }

# ---- files that must stay as they are ----

digest() { (cd "$1" && find . -type f -print0 | sort -z | xargs -0 sha1sum | sha1sum); }
scatter() { # scatter DIR COUNT: files of 70 KiB in so many directories
	local i
	mkdir -p "$1"
	for i in $(seq "$2"); do
		[ -d "$1/$i" ] || mkdir_anywhere "$1/$i"
		head -c 70K /dev/urandom >"$1/$i/f"
	done
}
snapshot_take() { # snapshot_take NAME: of `still`, which changes then
	digest "$MNT/still" >"$T/snapshot.$1"
	px snapshot create "$1"
	scatter "$MNT/still" "$(sized 4 40)"
	rm -r "$(find "$MNT/still" -mindepth 1 -type d | sort -V | tail -n 1)"
	digest "$MNT/still" >"$T/still"
}
all_is_still_there() { # by a mount that has nothing cached
	local file rc=0
	mkdir -p "$T/view"
	PAXFS_KEY_FILE=$(mount_key) px mount "$EP" "$T/view"
	digest "$T/view/still" | cmp - "$T/still" || rc=1
	for file in "$T"/snapshot.*; do
		digest "$T/view/.paxfs/snapshots/${file##*.}/still" | cmp - "$file" || rc=1
	done
	umount "$T/view"
	return $rc
}

# ---- users who share files, one on each mount; each file has a directory, and so a place, of its own ----

count_under_a_lock() { # count_under_a_lock DIR
	local n lines
	flock 8
	read -r n <"$1/count/f"
	mapfile lines <"$1/turns/f"
	[ "$n" = ${#lines[@]} ] || die "$1: a stale read: the count is $n after ${#lines[@]} turns"
	echo $((n + 1)) >"$1/count/f"
	echo "$n" >>"$1/turns/f"
} 8>>"$1/lock/f"
read_at_once() { # read_at_once N FILE SAME_FILE...: on all mounts
	local file n
	echo "$1" >"$2"
	for file in "${@:3}"; do
		read -r n <"$file"
		[ "$n" = "$1" ] || die "$file: a stale read: $n after $1"
	done
}
transfer() { # transfer MOUNT
	# shellcheck disable=SC2016 # the inner shell expands it
	px txn -q --retry 1000 --mount "$1" -- sh -ec 'cd "$0/shared"; read a <from/f; read b <to/f
		echo $((a - 1)) >from/f; echo $((b + 1)) >to/f' "$1"
}
sharer() { # sharer MOUNT ALL_MOUNTS...
	local name=${1##*/} n=0 all=("${@:2}")
	mkdir_anywhere "$1/shared/$name"
	until [ $n -gt 0 ] && [ ! -e "$T/sharing" ]; do
		n=$((n + 1))
		count_under_a_lock "$1/shared"
		echo "$name $n" >>"$1/shared/appends/f"
		read_at_once $n "$1/shared/$name/f" "${all[@]/%//shared/$name/f}"
		if [ "$1" = "$MNT" ] || [ "$1" = "$MNT2" ]; then transfer "$1"; fi
		pass_seconds "$(sized 0.1 0.02)"
	done
	echo $n >"$T/rounds.$name"
}
sharers_start() { # sharers_start MOUNT...: only $MNT and $MNT2 run transactions
	local mount name
	mkdir "$1/shared"
	mkdir_anywhere "$1"/shared/{lock,count,turns,appends,from,to}
	for name in count from to; do echo 0 >"$1/shared/$name/f"; done
	touch "$1/shared/turns/f" "$T/sharing"
	for mount in "$@"; do
		sharer "$mount" "$@" >"$T/sharer.${mount##*/}" 2>&1 3>&- &
		remember "sharer.${mount##*/}" $!
	done
}
sharers_stop() { # sharers_stop MOUNT...: they met no error, and each write is there once
	local mount name n turns=0 transfers=0
	rm "$T/sharing"
	for mount in "$@"; do
		name=${mount##*/}
		until_true 120 gone "$(pid_of "sharer.$name")"
		rm "$T/pid.sharer.$name"
		n=$(cat "$T/rounds.$name") || die "$(cat "$T/sharer.$name")"
		awk -v name="$name" '$1 == name {print $2}' "$1/shared/appends/f" | cmp - <(seq "$n")
		turns=$((turns + n))
		if [ "$mount" = "$MNT" ] || [ "$mount" = "$MNT2" ]; then transfers=$((transfers + n)); fi
	done
	seq 0 $((turns - 1)) | cmp - "$1/shared/turns/f"
	[ "$(cat "$1"/shared/{from,to}/f | xargs)" = "-$transfers $transfers" ]
	note "$turns turns under a lock and appends, $transfers transactions"
	rm -r "$1/shared" "$T"/rounds.*
}
