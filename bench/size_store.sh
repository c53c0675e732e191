# shellcheck shell=bash
# Sourced by size.sh: its three nodes, mounts and writer, and the figures of a step. `paxfs local` takes no options
# for nodes, and limits the time of a start. Nothing here has a time limit.

SIZE_WRITER=${SIZE_WRITER:-2}
SIZE_NODE_OPTIONS=${SIZE_NODE_OPTIONS---move-rate 0 --scrub-rate 0}

size_dir=
size_nodes=()  # pids, by position 1 to 3. A replacement gets the position and address of the old node
size_mounts=() # pids, by number
size_writer=

size_ask() { "$PAXFS" "$@" --timeout 0; }

size_start() { # size_start POSITION OPTION...: returns when the node listens
	local options

	read -ra options <<<"$SIZE_NODE_OPTIONS"
	: >"$T/ready$1"
	"$PAXFS" node --data "$size_dir/n$1" --listen "$size_net.$1:17400" --metrics "$size_net.$1:17401" --store-owner 0 \
		--ready-fd 3 "${options[@]}" "${@:2}" 3>"$T/ready$1" >>"$size_dir/n$1.log" 2>&1 &
	size_nodes[$1]=$!
	size_await test -s "$T/ready$1"
}

size_stop() { # size_stop POSITION SIGNAL
	kill "-$2" "${size_nodes[$1]}"
	wait "${size_nodes[$1]}" 2>/dev/null
	unset "size_nodes[$1]"
}

size_id() { size_metrics "$1" | sed -n 's/^paxfs_node_info.*node="\([0-9]*\)".*/\1/p'; }
size_metrics() { curl -s --noproxy '*' "$size_net.$1:17401/metrics"; }
size_metric() { size_metrics "$1" | awk -v p="^paxfs_$2" '$1 ~ p { s += $2 } END { printf "%.0f\n", s }'; }

size_await() { # size_await COMMAND...: repeats it until it succeeds, and shows the store's health each minute
	local began=$SECONDS told=$SECONDS n

	until "$@"; do
		for n in "${!size_nodes[@]}"; do
			kill -0 "${size_nodes[n]}" 2>/dev/null || die "node $n has ended: $(tail -n 3 "$size_dir/n$n.log")"
		done
		if [ $((SECONDS - told)) -ge 60 ]; then
			say "    after $((SECONDS - began)) s: $("$PAXFS" health 2>&1 | head -n 1)"
			told=$SECONDS
		fi
		if [ $((SECONDS - began)) -lt 5 ]; then sleep 0.2; else sleep 1; fi
	done
}

# The writer keeps followers a little behind, so they must only reach what the first answer showed.
size_has_caught_up() {
	"$PAXFS" status -o json >"$T/status" 2>/dev/null || return
	[ -s "$T/goal" ] || cp "$T/status" "$T/goal"
	jq -es 'map([.nodes[].groups[]?] | group_by(.group) | map(map(.applied))) | transpose |
		all((.[0] // [0] | max) <= (.[1] | min))' "$T/goal" "$T/status" >/dev/null
}

size_catch_up() {
	rm -f "$T/goal"
	size_await size_has_caught_up
}

# Each store has loopback addresses of its own, so no connection takes the port of a stopped node.
size_up() {
	local n

	[ -s "$size_dir/net" ] || echo "127.$((1 + RANDOM % 254)).$((RANDOM % 256))" >"$size_dir/net"
	size_net=$(<"$size_dir/net")
	export PAXFS_ENDPOINTS=$size_net.1:17400,$size_net.2:17400,$size_net.3:17400
	if [ -e "$size_dir/filled" ]; then
		for n in 1 2 3; do size_start $n --join "$PAXFS_ENDPOINTS"; done
	else
		for n in 1 2 3; do size_start $n --id $n; done
		size_ask init --endpoints "$PAXFS_ENDPOINTS" --groups "$DATA_GROUPS" >/dev/null || return
		echo 0 >"$size_dir/filled"
	fi
	size_catch_up
}

size_mount() { # size_mount NUMBER OPTIONS
	mkdir -p "$T/m$1"
	mkfifo "$T/mounted"
	"$PAXFS" mount -f -t 0 -o "$2" --ready-fd 3 "$PAXFS_ENDPOINTS" "$T/m$1" 3>"$T/mounted" >>"$size_dir/mounts.log" 2>&1 &
	size_mounts[$1]=$!
	read -r <"$T/mounted" || die "mount $1: $(tail -n 1 "$size_dir/mounts.log")"
	rm "$T/mounted"
}

size_servers() { for n in "${size_mounts[@]}"; do pgrep -nxP "$n" paxfs-server || echo "$n"; done; }

size_unmount() { # size_unmount NUMBER...
	local n

	for n in "$@"; do kill "${size_mounts[n]}"; done
	for n in "$@"; do
		wait "${size_mounts[n]}"
		unset "size_mounts[n]"
	done
}

size_writer_start() {
	mkfifo "$T/orders" "$T/answers"
	"$BUILD/bench/sizewriter" "$T/m1" "$SIZE_WRITER" <"$T/orders" >"$T/answers" &
	size_writer=$!
	exec {size_orders}<>"$T/orders" {size_answers}<"$T/answers"
	size_order report
}

size_order() { # size_order WORD...: the writer's answer is in REPLY
	echo "$*" >&"$size_orders"
	read -r -u "$size_answers" || ! problem "the writer has failed"
}

size_down() {
	local n

	[ -z "$size_writer" ] || kill "$size_writer" 2>/dev/null
	size_writer=
	size_unmount "${!size_mounts[@]}"
	for n in "${!size_nodes[@]}"; do size_stop "$n" TERM; done
}

# ---- figures ----

size_timed() { # size_timed COMMAND...: counts as the command of the present step
	command time -q -a -o "$T/commands" -f 'command %U %S %M' "$@"
}

# Prints "KIND PID FIGURE VALUE" for each process.
size_sample() {
	local n files=()

	for n in "${!size_nodes[@]}"; do
		size_metrics "$n" | awk -v who="node ${size_nodes[n]}" '
		/^paxfs_network_bytes_total.*"(in|received)"/ { print who, "received", $2 }
		/^paxfs_snapshot_bytes_total.*"received"/ { print who, "fetched", $2 }'
		files+=(kind=node "/proc/${size_nodes[n]}"/{stat,status,io})
	done
	for n in $(size_servers); do [ ! -d "/proc/$n" ] || files+=(kind=mount "/proc/$n"/{stat,status}); done
	awk 'FNR == 1 { split(FILENAME, path, "/"); who = kind " " path[3] }
		path[4] == "stat" { print who, "ticks", $14 + $15 }
		$1 == "VmHWM:" { print who, "peak", $2 }
		$1 == "rchar:" { print who, "read", $2 }' "${files[@]}" /dev/null
}

size_head() {
	printf '  %-16s %8s %26s %23s %20s %17s\n' "" "" "MiB of the nodes" "CPU seconds" "peak MiB" writer
	printf '  %-16s %8s %8s %8s %8s %7s %7s %7s %6s %6s %6s %8s %8s\n' step seconds received fetched read \
		nodes mounts tool node mount tool MiB/s stall_ms
}

size_row() { # size_row NAME SECONDS MIB_WRITTEN STALL_MS
	awk -v step="$1" -v seconds="$2" -v written="$3" -v stall="$4" -v hz="$(getconf CLK_TCK)" -v file="$OUT/size.txt" '
	function max(a, b) { return a > b ? a : b }
	function put(name, format, value, unit) {
		printf " " format, value
		printf "%s_%s %.2f %s\n", step, name, value, unit >> file
	}
	FILENAME ~ /before$/ { if ($3 != "peak") before[$2, $3] = $4; next }
	$1 == "command" { cpu += $2 + $3; peak = max(peak, $4); next }
	{ v = $4 - before[$2, $3]; sum[$1, $3] += v; most[$1, $3] = max(most[$1, $3], v) }
	END {
		printf "  %-16s", step
		put("time", "%8.1f", seconds, "s")
		put("received", "%8.1f", most["node", "received"] / 2^20, "MiB")
		put("fetched", "%8.1f", sum["node", "fetched"] / 2^20, "MiB")
		put("read", "%8.0f", max(0, sum["node", "read"] - sum["node", "received"]) / 2^20, "MiB")
		put("cpu_nodes", "%7.1f", sum["node", "ticks"] / hz, "s")
		put("cpu_mounts", "%7.1f", sum["mount", "ticks"] / hz, "s")
		put("cpu_tool", "%7.1f", cpu, "s")
		put("peak_node", "%6.0f", most["node", "peak"] / 1024, "MiB")
		put("peak_mount", "%6.0f", most["mount", "peak"] / 1024, "MiB")
		put("peak_tool", "%6.0f", peak / 1024, "MiB")
		put("writer", "%8.1f", written / seconds, "MiB/s")
		put("stall", "%8.0f", stall, "ms")
		print ""
	}' "$T/before" "$T/after" "$T/commands"
}

size_step() { # size_step NAME COMMAND...: a failure fails the run, but later steps still give their figures
	local n began us status=0

	: >"$T/commands"
	for n in "${size_nodes[@]}" $(size_servers); do echo 5 >"/proc/$n/clear_refs"; done # resets the peaks
	size_sample >"$T/before"
	[ -z "$size_writer" ] || size_order report
	began=${EPOCHREALTIME/[.,]/}
	"${@:2}" || status=$?
	{ [ -n "$size_writer" ] && size_order report; } || REPLY="0 0"
	us=$((${EPOCHREALTIME/[.,]/} - began))
	size_sample >"$T/after"
	size_row "$1" "${us}e-6" "${REPLY% *}" "${REPLY#* }"
	[ $status -eq 0 ] || ! problem "the step $1 has failed"
}
