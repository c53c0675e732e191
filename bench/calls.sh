# shellcheck shell=bash
# Sourced by run.sh: the section `calls` (README.md, "Writes, paths and listings").
# Each binary runs calls_PART_prepare once, and calls_PART in each round.
CALLS_PARTS=${CALLS_PARTS:-write stat list crowd slow cpu}
CALLS_NAMES=${CALLS_NAMES:-1000 10000 40000}
CALLS_MOUNTS=${CALLS_MOUNTS:-60}
CALLS_PATH=d/d/d/d/d/d/f

calls_with() { # calls_with PEER COMMAND...: with the binary and store of that peer
	local peer=$1 PAXFS=$PAXFS PEER_WORK=$T/calls.$1 mnt=$T/calls.$1/mnt new=$T/calls.$1/new

	[ "$peer" != paxfs-other ] || PAXFS=$OTHER_PAXFS
	export PAXFS PEER_WORK
	PAXFS_KEY_DIR=$PEER_WORK/keys PAXFS_CACHE_DIR=$PEER_WORK/cache "${@:2}"
}

calls_up() { # calls_up PART
	local slow=() library=$BUILD/tests/system/programs/faultio.so

	[ "$1" != slow ] || slow=(LD_PRELOAD="$library" FAULTIO_CONTROL="$PEER_WORK/rules")
	env "${slow[@]}" "${here:?}/peers/paxfs" up >"$T/peer.log" 2>&1 ||
		die "$peer did not start: $(tail -n 1 "$T/peer.log")"
	shards_px balance --off >/dev/null
	"calls_$1_prepare"
}

calls_down() {
	local store

	mounts_down
	for store in "$T"/calls.paxfs{,-other,-watched}; do
		[ -d "$store" ] || continue
		calls_with "${store##*.}" "$here/peers/paxfs" down >"$T/peer.log" 2>&1 ||
			problem "a store did not stop: $(tail -n 1 "$T/peer.log")"
	done
}

calls_mount() { mount_up "$(cat "$PEER_WORK/data/endpoints")" "$new" "$@"; } # calls_mount [OPTIONS]

calls_loop() { # calls_loop ARGUMENT...: of fsbench. It makes all calls, unless the caller sets `limit`
	LIMIT=${limit:-1000000} "$BUILD/bench/fsbench" "$@" >"$T/loop" || die "$peer: fsbench $* failed"
}

calls_time() { # calls_time SUFFIX ARGUMENT...: the same, and keeps the figures
	calls_loop "${@:2}"
	sed -E "/_p(50|99) /d; s/^[^ ]*/${peer}_&$1/" "$T/loop" >>"$OUT/calls.txt"
}

calls_fill() { # calls_fill COUNT: makes so many names in the directory COUNT/c0
	calls_mount cache=fsync
	mkdir "$new/$1"
	calls_loop create "$new/$1" "$1" 1
	sync "$new/$1/c0" || die "$peer: cannot fill a directory"
	mounts_down "$new"
}

# ---- the parts ----

calls_write_prepare() { :; }
calls_write() { # creates come first, because large writes make the next files spread
	calls_mount
	mkdir "$new/$round"
	calls_time "" create "$new/$round" "$(scaled 300)" 1
	calls_time _near near "$new/$round" "$(scaled 32)" "$(scaled 300)"
	calls_time _far far "$new/$round" "$(scaled 32)" "$(scaled 300)"
	mounts_down "$new"
}

calls_stat_prepare() { mkdir -p "$mnt/${CALLS_PATH%/*}" && : >"$mnt/$CALLS_PATH"; }
calls_stat() {
	local option count limit=0.25

	count=$(scaled 20000)
	for option in "" kernel_leases; do
		if grep -qaF kernel_leases "$PAXFS"; then calls_mount $option; else calls_mount; fi
		calls_time "${option:+_$option}" stat "$new" "$count" 1 $CALLS_PATH
		calls_time "_not_owner${option:+_$option}" stat "$new" "$count" 1 $CALLS_PATH 65534
		mounts_down "$new"
	done
}

calls_list_prepare() {
	local count

	for count in $CALLS_NAMES; do calls_fill "$count"; done
}
calls_list() {
	local count kind kib

	for count in $CALLS_NAMES; do
		for kind in list ls_l; do
			calls_mount
			calls_time "_$count" $kind "$new/$count/c0" "$count"
			kib=$(awk '$1 == "VmHWM:" { print $2 }' "/proc/$(mount_server "$new")/status")
			echo "${peer}_${kind}_${count}_peak $((kib / 1024)) MiB" >>"$OUT/calls.txt"
			mounts_down "$new"
		done
	done
}

calls_crowd_prepare() {
	local n

	calls_fill "$(scaled 1000)"
	for n in $(seq "$CALLS_MOUNTS"); do new=$new$n calls_mount; done
	calls_crowd_pass
}
calls_crowd_pass() {
	local n files

	files=$(scaled 1000)
	for n in $(seq "$CALLS_MOUNTS"); do
		calls_loop ls_l "$new$n/$files/c0" "$files"
		head -n 1 "$T/loop"
	done >"$T/rates"
}
calls_crowd() {
	calls_crowd_pass
	awk -v name="${peer}_crowd_stat" '{ s += 1 / $2 } END { print name, NR / s, "ops/s" }' \
		"$T/rates" >>"$OUT/calls.txt"
}

calls_slow_prepare() { echo 'delay=8 sync * from=1' >"$T/rules" && mv "$T/rules" "$PEER_WORK/rules"; }
calls_group() { shards_px where -o json "$1" | jq -e .group; }
calls_slow() {
	local dir=$new/$round group other

	calls_mount
	mkdir "$dir"
	calls_time _slow_sync create "$dir" "$(scaled 30)" 1
	group=$(calls_group "$dir/c0") || exit 1
	for _ in $(seq 30); do # a directory of the top level lies anywhere, and a rename keeps its place
		other=$(mktemp -d "$new/XXXXXX") || exit 1
		[ "$(calls_group "$other")" = "$group" ] || break
	done
	mv "$other" "$dir/x0"
	[ "$(calls_group "$dir/x0")" != "$group" ] || die "$peer: all directories lie in one group"
	calls_time _slow_sync rename "$dir" "$(scaled 12)"
	calls_time _slow_sync near "$dir" "$(scaled 12)"
	[ -s "$PEER_WORK/rules.hits" ] || die "$peer: no sync was delayed"
	mounts_down "$new"
}

calls_threads() {
	local file pid

	thread_times mount "$(mount_server "$new")"
	for file in "$PEER_WORK"/data/n*.pid; do
		read -r pid _ <"$file"
		thread_times node "$pid"
	done
}
calls_busiest() { # calls_busiest FIGURE CALLS ROLES ARGUMENT...: of fsbench
	calls_threads >"$T/threads"
	calls_loop "${@:4}"
	[ "$3" = mount ] || sleep 0.2 # the nodes still apply
	calls_threads | awk -v name="${peer}_$1" -v calls="$2" -v roles="$3" '
	NR == FNR { before[$2] = $3; next }
	$1 ~ roles && $3 - before[$2] > most[$1] { most[$1] = $3 - before[$2] }
	END { for (role in most) print name "_" role "_thread", most[role] / 1000 / calls, "us" }' \
		"$T/threads" - >>"$OUT/calls.txt"
}
calls_cpu_prepare() { calls_stat_prepare && : >"$mnt/d/d/f"; }
calls_cpu() { # with eight callers, the mount's loop seldom polls in vain
	local stats creates mib

	stats=$(scaled 500) creates=$(scaled 120) mib=$(scaled 32)
	calls_mount
	mkdir "$new/$round"
	calls_busiest stat $((8 * stats)) mount stat "$new" "$stats" 8 d/d/f
	calls_busiest create $((8 * creates)) "mount|node" create "$new/$round" "$creates" 8
	calls_busiest mib "$mib" node near "$new/$round" "$mib"
	mounts_down "$new"
}

section_calls() {
	local part round turn peers=(${OTHER_PAXFS:+paxfs-other} paxfs)

	head_line "calls: $NODES servers, $DATA_GROUPS groups, rounds: $REPS, scale: ${SCALE:-1}"
	prepare_mounts || return
	need_helper fsbench
	for part in $CALLS_PARTS; do
		declare -F "calls_${part}_prepare" >/dev/null || die "calls has no part $part"
	done
	: >"$OUT/calls.txt"
	for part in $CALLS_PARTS; do
		for turn in "${peers[@]}"; do calls_with "$turn" calls_up "$part"; done
		for round in $(seq "$REPS"); do # the binaries take turns in going first
			for turn in "${!peers[@]}"; do
				calls_with "${peers[(turn + round) % ${#peers[@]}]}" "calls_$part"
			done
		done
		calls_down
	done
	figures_table "$OUT/calls.txt" "${peers[@]}" | tee "$OUT/calls.md"
}
