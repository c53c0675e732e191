# shellcheck shell=bash
# Sourced by run.sh: the section `watchers` (README.md, "File watchers"). It uses the stores and loops of calls.sh.
# shellcheck disable=SC2154,SC2034 # calls_with sets mnt, new and peer; failover_down reads failover_frozen
WATCHERS_PARTS=${WATCHERS_PARTS:-delay failover idle writer}
WATCHERS_ENTRIES=${WATCHERS_ENTRIES:-1000 100000}
WATCHERS_MOUNTS=${WATCHERS_MOUNTS:-50}
watchers_pids=()

watchers_end_listeners() {
	[ ${#watchers_pids[@]} -gt 0 ] || return 0
	kill "${watchers_pids[@]}"
	wait "${watchers_pids[@]}"
	watchers_pids=()
}
watchers_down() {
	watchers_end_listeners
	failover_down
	calls_down
}

watchers_figure() { echo "paxfs_$1 $2 $3" >>"$OUT/watchers.txt"; }
watchers_cpu_us() { thread_times mount "$(mount_server "$new")" | awk '{ ns += $3 } END { printf "%d\n", ns / 1000 }'; }
watchers_kib() { awk '$1 == "VmRSS:" { print $2 }' "/proc/$(mount_server "$new")/status"; }
watchers_events() { # watchers_events FIGURE DIR COUNT
	"$BUILD/bench/eventwait" "$mnt/$2" "$new/$2" "$3" >"$T/delays" || die "watchers: an event is missing"
	sed 's/^/delay /' "$T/delays" >"$T/named"
	watchers_figure "$1" "$(median "$T/named" delay)" ms
}
calls_watchers_prepare() { mkdir "$mnt/tree"; }

watchers_delay() {
	local count before plain events

	events=$(scaled 100)
	for count in $WATCHERS_ENTRIES; do calls_fill "$count"; done
	for _ in $(seq "$REPS"); do
		calls_mount notify=/tree
		plain=$(watchers_kib)
		mounts_down "$new"
		for count in $WATCHERS_ENTRIES; do
			calls_mount "notify=/$count"
			[ "$count" != "${WATCHERS_ENTRIES##* }" ] ||
				watchers_figure memory_per_entry $((($(watchers_kib) - plain) * 1024 / count)) bytes
			before=$(watchers_cpu_us)
			watchers_events "delay_$count" "$count/c0" "$events"
			watchers_figure "change_cpu_$count" $((($(watchers_cpu_us) - before) / events)) us
			mounts_down "$new"
		done
	done
}

watchers_failover() {
	local how leader pid

	[ "$NODES" -ge 3 ] || die "watchers: a failover needs NODES=3 or more"
	calls_mount notify=/tree
	for _ in $(seq "$REPS"); do
		for how in kill stop; do
			leader=$(shards_px where -o json "$mnt/tree" | jq -e .leader) || die "watchers: no leader"
			read -r pid _ <"$PEER_WORK/data/n$leader.pid"
			[ $how = kill ] || failover_frozen=$pid
			kill -s "${how^^}" "$pid"
			watchers_events "delay_after_$how" tree 1
			failover_down
			"$PAXFS" local up --data "$PEER_WORK/data" >"$T/up.log" 2>&1 || die "$(tail -n 1 "$T/up.log")"
		done
	done
}

watchers_idle() {
	local cpu bytes i

	for i in $(seq $((4 * DATA_GROUPS))); do mkdir "$mnt/top$i"; done # they lie in all groups
	calls_mount notify
	for _ in $(seq "$REPS"); do
		cpu=$(watchers_cpu_us)
		sleep "$IDLE_SECONDS"
		watchers_figure idle_cpu "$(awk "BEGIN { print ($(watchers_cpu_us) - $cpu) / $IDLE_SECONDS / 1e4 }")" %_of_a_core
		timeout -s INT "$IDLE_SECONDS" strace -qy -e read,write,writev -o "$T/traffic" -p "$(mount_server "$new")"
		bytes=$(awk '/^[a-z]*\([0-9]*<socket/ { sum += $NF } END { print sum + 0 }' "$T/traffic")
		watchers_figure idle_traffic $((bytes / IDLE_SECONDS)) bytes/s
	done
}

# Subscribers on other machines would take no CPU time from the writer. So these get only what is left over.
watchers_crowd() {
	local n

	for n in $(seq "$WATCHERS_MOUNTS"); do
		new=$new$n calls_mount notify=/tree
		chrt --idle --all-tasks --pid 0 "$(mount_server "$new$n")"
	done
}
watchers_listen() { # watchers_listen DIR: on each subscriber
	local n

	for n in $(seq "$WATCHERS_MOUNTS"); do
		: >"$T/listener"
		chrt --idle 0 inotifywait -m -e create,close_write "$new$n/$1" >"$T/heard$n" 2>"$T/listener" &
		watchers_pids+=($!)
		until grep -q established "$T/listener"; do kill -0 $! || die "$(cat "$T/listener")"; done
	done
}
watchers_await() { # watchers_await FILES: until all subscribers have reported them
	local n end=$((SECONDS + 600))

	for n in $(seq "$WATCHERS_MOUNTS"); do
		until [ "$(grep -c CREATE "$T/heard$n")" -ge "$1" ]; do
			[ $SECONDS -lt $end ] || die "watchers: subscriber $n has missed events"
			sleep 0.2
		done
	done
	watchers_end_listeners
}
watchers_write() { # watchers_write OPTION FILES
	local dir=tree/$round.${1/=/_} begin

	calls_mount "$1"
	mkdir -p "$mnt/$dir/c0" "$new/warm.${dir#*/}"
	calls_loop create "$new/warm.${dir#*/}" "$(scaled 300)" 1 # an idle store starts slowly
	sync "$new/warm.${dir#*/}"
	[ "$peer" = paxfs ] || watchers_listen "$dir/c0"
	begin=$EPOCHREALTIME
	# shellcheck disable=SC2016 # perl expands it
	perl -e 'for (1 .. $ARGV[1]) { open my $f, ">", "$ARGV[0]/$_" or die $!; syswrite $f, "x" or die $! }' \
		"$new/$dir/c0" "$2" || die "watchers: the writer has failed"
	sync "$new/$dir/c0"
	awk "BEGIN { print \"${peer}_write_${1/=/_}\", $2 / ($EPOCHREALTIME - $begin), \"files/s\" }" >>"$OUT/watchers.txt"
	mounts_down "$new"
	[ "$peer" = paxfs ] || watchers_await "$2"
}
watchers_writer() {
	local round turn peers=(paxfs paxfs-watched)

	calls_with paxfs-watched calls_up watchers
	calls_with paxfs-watched watchers_crowd
	for round in $(seq "$REPS"); do
		for turn in 0 1; do
			calls_with "${peers[(turn + round) % 2]}" watchers_write rw "$(scaled 300)"
			calls_with "${peers[(turn + round) % 2]}" watchers_write cache=fsync "$(scaled 1000)"
		done
	done
}

section_watchers() {
	local part

	head_line "watchers: $NODES servers, $DATA_GROUPS groups, rounds: $REPS, scale: ${SCALE:-1}"
	prepare_mounts || return
	need_helper fsbench
	need_helper eventwait
	for part in $WATCHERS_PARTS; do
		[[ " delay failover idle writer " = *" $part "* ]] || die "watchers has no part $part"
	done
	: >"$OUT/watchers.txt"
	for part in $WATCHERS_PARTS; do
		calls_with paxfs calls_up watchers
		calls_with paxfs "watchers_$part"
		watchers_down
	done
	figures_table "$OUT/watchers.txt" paxfs paxfs-watched | tee "$OUT/watchers.md"
}
