# shellcheck shell=bash
# Sourced by run_all.sh and hunt.sh: runs parts, each with a log, and adds up what they say. A part ends with a
# line `N passed, N failed`; RESULTS gets `PART: N passed, N failed` for each. A line that begins with
# `skip ` counts as a skipped test, or as N if it says `: N cases: `. If it ends in `needs NEED` and the machine lacks
# that, the results only count it, and with FAIL_ON_LACK=1 it is a failure too.
# shellcheck source=tests/needs.sh
. "$(dirname "${BASH_SOURCE[0]}")/needs.sh"
passed=0
failed=0
skips=()
declare -A skips_for=()
times=()
build_began= # the value of SECONDS when the part `build` began, if that had to build everything
failures=()
TIMEFORMAT='%0R %0U %0S'

parts_begin() { # parts_begin RESULTS
	results=$1
	logs=$results.d
	rm -rf "$logs"
	mkdir -p "$logs"
	: >"$results"
}

# A part without a result line counts for nothing if it succeeds, and for one failure if not.
note() { # note NAME STATUS
	local name=$1 status=$2 line p=0 f=0 real user sys count

	line=$(grep -aE '^[0-9]+ passed, [0-9]+ failed$' "$logs/$name.log" | tail -1 || true)
	if [ -n "$line" ]; then
		p=${line%% *}
		f=$(cut -d' ' -f3 <<<"$line")
	fi
	if [ "$status" -ne 0 ] && [ "$f" -eq 0 ]; then
		f=1
	fi
	while read -r line; do
		if lacks "${line##*: needs }"; then
			count=1
			[[ ! $line =~ :\ ([0-9]+)\ cases: ]] || count=${BASH_REMATCH[1]}
			skips_for[$LACK]=$((${skips_for[$LACK]:-0} + count))
			[ "${FAIL_ON_LACK:-}" != 1 ] || f=$((f + count))
		else
			skips+=("skipped in $name: $line")
		fi
	done < <(sed -n 's/^ \{0,2\}skip  *//p' "$logs/$name.log")
	echo "$name: $p passed, $f failed" >>"$results"
	[ "$f" -eq 0 ] || failures+=("$name")
	passed=$((passed + p))
	failed=$((failed + f))
	read -r real user sys < <(tail -n 1 "$logs/$name.time")
	times+=("$name $real ($((user + sys)))")
}

part() { # part NAME COMMAND...
	local name=$1 status=0

	shift
	echo "==== $name"
	{ time "$@" 2>&1 | tee "$logs/$name.log"; } 2>"$logs/$name.time" || status=$?
	note "$name" "$status"
	return "$status"
}

# Parts that run side by side: each lane has some, one after the other.
lanes=()
lane_parts=()
behind=()
behind_parts=()
lane_add() { # lane_add LANE NAME COMMAND...
	echo "$2" >>"$logs/$1.lane"
	printf '%q ' "${@:3}" >"$logs/$2.cmd"
	lane_parts+=("$2")
}

lane_start() { # lane_start NAMES: of its parts, one a line
	local name status

	set -m
	(
		while read -r name; do
			status=0
			{ time bash "$logs/$name.cmd" >"$logs/$name.log" 2>&1 </dev/null; } \
				2>"$logs/$name.time" || status=$?
			echo "$status" >"$logs/$name.status"
			echo "($name: $(tail -n 1 "$logs/$name.log"))"
		done <<<"$1"
	) &
	lanes+=($!)
	set +m
}

lanes_kill() {
	local pid

	for pid in "${lanes[@]}" "${behind[@]}"; do
		kill -- -"$pid" 2>/dev/null || true
	done
}
trap 'lanes_kill; exit 1' INT TERM # ended early, it takes them along

lanes_start() {
	local lane

	for lane in "$logs"/*.lane; do
		lane_start "$(<"$lane")"
		rm "$lane"
	done
}

lanes_wait() {
	local name

	wait "${lanes[@]}" || true
	for name in "${lane_parts[@]}"; do
		echo "==== $name"
		cat "$logs/$name.log"
		note "$name" "$(cat "$logs/$name.status")"
	done
	lanes=()
	lane_parts=()
}

lanes_run() { # runs what lane_add has added, and waits for it
	echo "==== side by side: ${lane_parts[*]}"
	lanes_start
	lanes_wait
}

behind_start() { # starts what lane_add has added; other parts and lanes may run until behind_wait
	echo "==== in the background: ${lane_parts[*]}"
	lanes_start
	behind=("${lanes[@]}") behind_parts=("${lane_parts[@]}")
	lanes=() lane_parts=()
}

behind_wait() {
	[ ${#behind[@]} -gt 0 ] || return 0
	lanes=("${behind[@]}") lane_parts=("${behind_parts[@]}")
	behind=() behind_parts=()
	lanes_wait
}

parts_end() { # parts_end [REASON...]: what was not run, and why; then it is a failure
	local name reason need skipped=${#skips[@]}

	echo "==== results"
	cat "$results"
	grep -ahoE '[a-z-]+: [0-9]+ files analysed.*' "$logs"/*.log || true
	for need in $NEEDS; do
		[ -n "${skips_for[$need]:-}" ] || continue
		skips+=("${skips_for[$need]} skipped for lack of $need: $(remedy "$need")")
		skipped=$((skipped + ${skips_for[$need]}))
	done
	printf '%s\n' "${skips[@]}" "$skipped skipped"
	[ "${FAIL_ON_LACK:-}" != 1 ] || [ ${#skips_for[@]} -eq 0 ] ||
		echo "FAIL_ON_LACK=1: each test that was skipped for a lack counts as failed"
	printf 'seconds (of processors): %s\n' "$(printf '%s, ' "${times[@]}")in all $SECONDS"
	[ -z "$build_began" ] || awk -v all=$((SECONDS - build_began)) \
		'END { if ($1 > 0) printf "the run took %.1f times as long as its build\n", all / $1 }' "$logs/build.time"
	for name in "${failures[@]}"; do
		grep -a -m 3 FAIL "$logs/$name.log" | tr -s ' ' | sed "s/^ */$name: /" || true
	done
	for reason in "$@"; do
		echo "not run: $reason"
	done
	echo "$passed passed, $failed failed"
	[ "$failed" -eq 0 ] && [ $# -eq 0 ]
}
