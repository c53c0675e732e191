# shellcheck shell=bash
# Sourced after elastic_lib.sh: nodes of the failpoint build, which are started again when they have died.
# The caller lists their ids in `alive`.
alive=()
PAXFS=${PROG%/tests/*}/failpoints/paxfs
export PAXFS_FAILPOINT_DIR=$T/fp
mkdir -p "$T/fp" "$T/data"

points() { # points TRIGGER: its failpoints; with POINTS="...", only those named there
	"$PROG/fp_list" | awk -F'\t' -v t="$1" -v p="${POINTS:-}" \
		'$3 == t && (p == "" || index(" " p " ", " " $1 " ")) {print $1}'
}
deaths() { cat "$T"/fp/*.fired 2>/dev/null | grep -o "$1" | wc -l; }
launch() { # launch N OPTION...
	"$PAXFS" node --data "$T/data/n$1" --listen "$(at "$1")" --token-file "$T/token.$1" \
		"${NODE_OPTIONS[@]}" "${@:2}" </dev/null >>"$T/data/n$1.log" 2>&1 3>&- &
	remember "n$1" $!
}
start_again() { launch "$1" --join "$(at "${alive[0]}"),$(at "${alive[1]}")"; }
revive() { # only a failpoint may end a node
	local n
	for n in "${alive[@]}"; do
		gone "$(pid_of "n$n")" || continue
		[ -e "$T/fp/$(pid_of "n$n").fired" ] || die "node $n has died by itself" || return
		start_again "$n"
	done
}
reviving() { # reviving COMMAND...
	local pid
	"$@" &
	pid=$!
	until gone $pid; do
		revive
		pass_seconds 0.2
	done
	wait $pid
	revive
}
arm() { # arm POINT: the nodes of `alive`
	local n
	for n in "${alive[@]}"; do
		echo "$1" >"$T/fp/$(pid_of "n$n")"
		kill -USR2 "$(pid_of "n$n")"
	done
}
hit() { [ "$(deaths "$1")" -gt 0 ]; }
all_answer() { holds nodes "[.nodes[] | select(.up)] | length == ${#alive[@]}"; }
