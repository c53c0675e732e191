# shellcheck shell=bash
# Sourced by run.sh: the section `size`, the cost of repairs and maintenance in a large store (README.md).
# shellcheck disable=SC2317 # size_step and size_await call most functions

SIZE=${SIZE:-10} # percent of 10 GiB a node, 2 million files, 200 mounts and a million names
SIZE_ALL_STEPS="idle status restart replace damage scrub fsck backup compare history names"
SIZE_STEPS=${SIZE_STEPS:-$SIZE_ALL_STEPS}
SIZE_MISSED=${SIZE_MISSED:-128}

# shellcheck source=bench/size_store.sh
. "${BASH_SOURCE[0]%/*}/size_store.sh"

size_share() { awk -v full="$1" -v percent="$SIZE" 'BEGIN { printf "%.0f\n", int(full * percent / 100 + 0.999) }'; }

size_write() { # size_write FROM END: these directories, by four processes
	local i

	for i in 0 1 2 3; do echo $(($1 + ($2 - $1) * i / 4)) $(($1 + ($2 - $1) * (i + 1) / 4)); done |
		size_timed xargs -P 4 -n 2 "$BUILD/bench/sizetree" fill "$PAXFS_ENDPOINTS"
}

size_fill() { # a row for each GiB shows whether the cost grows with the store
	local from end

	while from=$(<"$size_dir/filled") && [ "$from" -lt "$size_dirs" ]; do
		end=$((from + 200 < size_dirs ? from + 200 : size_dirs))
		size_step "fill_${end}k" size_write "$from" $end || return
		echo $end >"$size_dir/filled"
	done
	size_catch_up
}

size_read_kib() { size_sample | awk '$3 == "read" { s += $4 } $3 == "received" { s -= $4 } END { printf "%.0f\n", s / 1024 }'; }

# Compactions would count for the next step.
size_settle() {
	local before

	for _ in {1..100}; do
		before=$(size_read_kib)
		sleep 3
		[ $(($(size_read_kib) - before)) -gt 512 ] || return 0
	done
	say "    the nodes still read their files"
}

size_mount_all() {
	local n

	for n in $(seq "$size_mount_count"); do size_mount "$n" noatime; done
}

size_quietly() { # size_quietly PAXFS_ARGUMENT...
	size_timed "$PAXFS" "$@" --timeout 0 >"$T/said" 2>&1 || ! tail "$T/said" >&2
}

size_do_idle() { size_step idle sleep "${SIZE_IDLE:-10}"; }
size_do_scrub() { size_step scrub size_quietly scrub --wait; }
size_do_fsck() { size_step fsck size_quietly fsck; }

size_do_status() {
	size_step status size_quietly status
	size_step plan size_quietly balance --dry-run
}

# ---- nodes ----

size_miss() { size_stop "$1" TERM && size_order burst "$SIZE_MISSED"; }
size_return() { size_start "$1" --join "$PAXFS_ENDPOINTS" && size_catch_up; }

size_do_restart() {
	local n

	for n in 1 2 3; do
		size_step "away_$n" size_miss $n
		size_step "return_$n" size_return $n
	done
}

size_forget() { size_ask nodes forget "$1" >/dev/null 2>&1; }

size_replace() { # size_replace ID: the store sees a new node at its address, and gives it up
	size_start 3 --join "$PAXFS_ENDPOINTS" && size_await size_forget "$1" && size_catch_up
}

size_lose() { size_stop 3 KILL && mv "$size_dir/n3" "$size_dir/lost" && rm -r "$size_dir/lost"; }

size_do_replace() {
	local id

	id=$(size_id 3)
	size_step lose size_lose && size_step replace size_replace "$id"
}

# ---- damage ----

size_is_repaired() { [ "$(size_metric 1 repairs_total)" -gt "$1" ] && [ "$(size_metric 1 replicas_damaged)" = 0 ]; }

size_meet_damage() { # size_meet_damage KEY: a cell that turns out to be free is no failure
	local failures repairs

	failures=$(size_metric 1 checksum_failures_total)
	repairs=$(size_metric 1 repairs_total)
	size_ask get "$1" >"$T/got" || return
	[ "$(size_metric 1 checksum_failures_total)" -gt "$failures" ] || return 0
	size_met=1
	size_await size_is_repaired "$repairs"
	size_catch_up
	size_ask get "$1" | cmp - "$T/got"
}

size_do_damage() {
	local file key size_met='' tries=0

	for file in "$size_dir"/n1/blocks/*; do
		while key=$("$BUILD/bench/sizetree" damage "$file" "$size_dirs"); do
			size_quietly groups lead "$(size_ask where -o json "$key" | jq .group)" "$(size_id 1)"
			size_step damage size_meet_damage "$key"
			size_quietly balance --on
			[ -z "$size_met" ] || return 0
			[ $((++tries)) -lt 5 ] || ! problem "no read has met any of five damaged cells" || return
			say "    node 1 has not read that cell; trying another"
		done
	done
	problem "node 1 has no large file in its block files: they need ext4 or XFS"
}

# ---- contents ----

size_backup() (
	set -o pipefail
	size_timed "$PAXFS" backup - --quiet --timeout 0 | "$BUILD/bench/sizetree" check "$size_dirs"
)

size_do_backup() { size_step backup size_backup; }

size_compare() { # each mount reads in another directory
	local n dir

	[ "$size_last_step" = backup ] || size_backup || return
	for n in "${!size_mounts[@]}"; do
		dir=$(((n - 1) * size_dirs / size_mount_count))
		"$BUILD/bench/sizetree" read "$T/m$n" $dir $((dir + 1)) || return
	done
	size_order check "$T/m$size_mount_count"
}

size_do_compare() { size_step compare size_compare && say "    all contents are right"; }

# ---- snapshots ----

size_make_history() { # after each of ten snapshots, another hundredth of the tree is written again
	local i each=$(((size_dirs + 99) / 100)) from

	for i in {0..9}; do
		from=$((i * each % size_dirs))
		size_quietly snapshot create "size-$$-$i" && size_write $from $((from + each)) || return
	done
}

size_is_swept() { size_ask snapshot ls -o json | jq -e '.measured and .freeing_bytes == 0' >/dev/null; }
size_drop() { size_quietly snapshot rm --with-older "size-$$-$1" && size_await size_is_swept; }

size_do_history() {
	size_step history_make size_make_history &&
		size_step history_rm_1 size_drop 0 &&
		size_step history_rm_9 size_drop 9
}

# ---- one large directory ----

size_names_fill() { size_timed "$BUILD/bench/sizetree" names "$PAXFS_ENDPOINTS" "${1##*/}" "$2"; }
size_names_list() { [ "$(size_timed ls -U "$1" | wc -l)" = "$2" ]; }
size_names_lookup() { shuf -n 2000 -i "0-$(($2 - 1))" | sed s/^/name-/ | size_timed env -C "$1" xargs stat -t >/dev/null; }
size_names_create() { seq "$(($2 < 2000 ? $2 : 2000))" | size_timed env -C "$1" xargs touch; }
size_names_remove() { size_timed rm -r "$1" && sync "${1%/*}"; }

size_do_names() { # each row has a new mount, which knows no name yet
	local count part

	count=${SIZE_NAMES:-$(size_share 1000000)}
	for part in fill list lookup create remove; do
		case $part in
		remove) size_mount 0 cache=fsync,session_timeout=600 ;;
		*) size_mount 0 defaults ;;
		esac
		size_step "names_$part" "size_names_$part" "$T/m0/names-$$" "$count"
		size_unmount 0
	done
}

# ---- the section ----

size_check_settings() {
	local step name

	[[ $SIZE =~ ^[0-9]*\.?[0-9]+$ && $SIZE =~ [1-9] ]] || die "SIZE is not a positive number of percent: $SIZE"
	for name in SIZE_MISSED SIZE_WRITER SIZE_MOUNTS SIZE_NAMES SIZE_IDLE; do
		[[ ${!name:-1} =~ ^[1-9][0-9]*$ ]] || die "$name is not a positive whole number: ${!name}"
	done
	for step in $SIZE_STEPS; do
		[[ " fill $SIZE_ALL_STEPS " == *" $step "* ]] || die "there is no step $step; choose from: fill $SIZE_ALL_STEPS"
	done
	size_dirs=$(size_share 2000)
	size_mount_count=${SIZE_MOUNTS:-$(size_share 200)}
	size_dir=${SIZE_DIR:-$T/size}
	[ -e "$size_dir/net" ] || [ -z "$(ls -A "$size_dir" 2>/dev/null)" ] ||
		die "$size_dir is neither empty nor a store of this benchmark"
	[ ! -e "$size_dir/filled" ] || [ "$(<"$size_dir/filled")" -le "$size_dirs" ] ||
		die "the store in $size_dir is larger than SIZE=$SIZE"
}

section_size() {
	local step size_last_step=

	size_check_settings
	head_line "size: $(size_share 10240) MiB a node, ${size_dirs}000 files, $size_mount_count mounts, in $size_dir"
	prepare_mounts || return
	need_helper sizetree
	need_helper sizewriter
	mkdir -p "$size_dir" || exit 1
	: >"$OUT/size.txt"
	size_head
	{ size_step start size_up && size_fill; } || exit 1
	if [ "$SIZE_STEPS" != fill ]; then
		size_step settle size_settle
		size_step mount size_mount_all
		size_writer_start || exit 1
	fi
	for step in ${SIZE_STEPS//fill/}; do
		"size_do_$step"
		size_last_step=$step
	done
	size_down
}
