# shellcheck shell=bash
# Sourced by run.sh: the section `cost`, CPU time and counted events for each call. The simulator's cost model takes
# its constants from these rows (docs/internals/balancing.md).

COST_KEYS=1000 # few, so that filling and deleting them does not count
COST_COLUMNS="nodes groups call clients bytes per_second client_us loop_us apply_us log_us other_us"
COST_COLUMNS+=" loop_writes apply_runs log_writes frames entries foreign_cores"

# Prints the sums so far, from loop_us on. All threads of no other kind count for the log.
cost_counters() {
	local status pid files=()

	status=$("$PAXFS" status -o json)
	for pid in $(jq '.nodes[].pid' <<<"$status"); do
		files+=("/proc/$pid"/task/*/{comm,schedstat,io})
	done
	awk '
	{ split(FILENAME, path, "/"); thread = path[5] }
	path[6] == "comm" {
		kind[thread] = thread == path[3] ? "loop" : $1 == "apply" ? $1 : $1 ~ /^(rocks|back)/ ? "other" : "log"
	}
	path[6] == "schedstat" { us[kind[thread]] += $1 / 1000; runs[kind[thread]] += $3 }
	$1 == "syscw:" { writes[kind[thread]] += $2 }
	END {
		printf "%.0f %.0f %.0f %.0f %.0f %.0f %.0f ", us["loop"], us["apply"], us["log"], us["other"],
			writes["loop"], runs["apply"], writes["log"]
	}' "${files[@]}"
	jq -r '"\([.nodes[] | .frames_in + .frames_out] | add) \([.nodes[].groups[].commit] | add)"' <<<"$status"
}

cost_busy_ms() {
	awk -v tick="$(getconf CLK_TCK)" '$1 == "cpu" { printf "%.0f", ($2 + $3 + $4) * 1000 / tick }' /proc/stat
}

# The last column is the CPU time of other programs: a row with more than 0.2 cores is disturbed.
cost_row() { # cost_row put|get CLIENTS BYTES
	local before busy cpu reads=0 TIMEFORMAT='%U %S'

	[ "$1" = put ] || reads=100
	before=$(cost_counters)
	busy=$(cost_busy_ms)
	cpu=$({ time "$PAXFS" bench --clients "$2" --size "$3" --keys $COST_KEYS --reads $reads \
		--duration "$SECONDS_EACH" >"$T/cost.out"; } 2>&1) || die "cost: $cpu"
	busy=$(($(cost_busy_ms) - busy))
	awk -v row="$NODES $DATA_GROUPS $*" -v seconds="$SECONDS_EACH" -v before="0 0 $before" \
		-v busy="$busy" -v after="$cpu $(cost_counters)" '{
		split(before, a)
		count = split(after, b)
		calls = $2 * seconds
		printf "%s %d %.2f", row, $2, (b[1] + b[2]) * 1e6 / calls
		for (i = 3; i <= count; i++)
			printf " %.3f", (b[i] - a[i]) / calls
		own = b[1] + b[2]
		for (i = 3; i <= 6; i++)
			own += (b[i] - a[i]) / 1e6
		printf " %.2f\n", (busy / 1000 - own) / seconds
	}' "$T/cost.out" | tee -a "$OUT/cost.txt"
}

section_cost() {
	local NODES DATA_GROUPS shape round c

	head_line "cost: CPU time and events for each call, all nodes together"
	echo "$COST_COLUMNS" | tee "$OUT/cost.txt"
	store_down
	for shape in "1 4" "3 4" "3 16"; do
		read -r NODES DATA_GROUPS <<<"$shape"
		store_up
		for ((round = 0; round < REPS; round++)); do
			for c in $CLIENTS; do cost_row put "$c" "$VALUE_SIZE"; done
			[ "$DATA_GROUPS" = 4 ] || continue
			for c in $CLIENTS; do cost_row get "$c" "$VALUE_SIZE"; done
			cost_row put 32 2048
		done
		store_down
	done
}
