# shellcheck shell=bash
# Sourced by run.sh: the section `idle`. Each group owns shards, and no client calls. The CPU time comes from
# /proc, so waiting for a core does not count. Other programs still raise it: they empty the CPU's caches.

IDLE_GROUPS=${IDLE_GROUPS:-16 256}
IDLE_SECONDS=${IDLE_SECONDS:-20}

idle_sample() { # prints for each node: CPU time in ticks, resident KiB, file descriptors
	local node pid fds

	for node in $(seq "$NODES"); do
		read -r pid _ <"$T/data/n$node.pid"
		[ -d "/proc/${pid:-none}" ] || die "idle: node $node does not run"
		fds=("/proc/$pid/fd"/*)
		echo "$(sed 's/.*) //' "/proc/$pid/stat" | awk '{ print $12 + $13 }')" \
			"$(awk '/^VmRSS/ { print $2 }' "/proc/$pid/status") ${#fds[@]}"
	done
}

# Waits for elections, the balancer, the first flush and the return of freed memory: 10 s without a log line.
idle_settle() {
	local before

	for _ in $(seq 12); do
		before=$(cat "$T"/data/n*.log | wc -c)
		sleep 10
		[ "$(cat "$T"/data/n*.log | wc -c)" != "$before" ] || return 0
	done
	die "idle: the nodes still write to their logs after two minutes"
}

idle_measure() { # idle_measure GROUPS
	DATA_GROUPS=$1 store_up
	idle_settle
	idle_sample >"$T/idle.before"
	sleep "$IDLE_SECONDS"
	idle_sample >"$T/idle.after"
	paste "$T/idle.before" "$T/idle.after" |
		awk -v groups="$1" -v ticks="$(($(getconf CLK_TCK) * IDLE_SECONDS))" -v file="$OUT/idle.txt" '
		function max(a, b) { return a > b ? a : b }
		{ cpu = max(cpu, 100 * ($4 - $1) / ticks); mib = max(mib, $5 / 1024); fds = max(fds, $6) }
		END {
			printf "  %8d %12.2f %10.0f %12d\n", groups, cpu, mib, fds
			printf "idle_g%d_cpu %.2f %%\nidle_g%d_memory %.0f MiB\nidle_g%d_fds %d files\n",
				groups, cpu, groups, mib, groups, fds >> file
		}'
	store_down
}

section_idle() {
	local groups

	head_line "idle: the busiest of $NODES nodes, $IDLE_SECONDS s each"
	[[ $IDLE_SECONDS =~ ^[1-9][0-9]*$ ]] || die "IDLE_SECONDS is not a whole number: $IDLE_SECONDS"
	store_down
	: >"$OUT/idle.txt"
	printf '  %8s %12s %10s %12s\n' groups %_of_a_core MiB descriptors
	for groups in $IDLE_GROUPS; do idle_measure "$groups"; done
}
