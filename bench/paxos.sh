# shellcheck shell=bash
# Sourced by run.sh: the section `paxos`, the same store with each of its ideas switched off. One data group, so that
# all clients share one log, as in the textbook.

# Name, then the options of `paxfs node`. The first is the one that the others are compared with.
PAXOS_VARIANTS=(
	"textbook --no-batching --no-pipelining --no-stable-leader --no-leases"
	"no_batching --no-batching"
	"no_pipelining --no-pipelining"
	"no_stable_leader --no-stable-leader"
	"no_leases --no-leases"
	"paxfs"
)
PAXOS_READERS=(textbook no_leases paxfs) # the other ideas do not concern reads
paxos_pids=()

paxos_up() { # paxos_up OPTION...
	local id address endpoints=

	mkdir "$T/paxos"
	for id in $(seq "$NODES"); do
		mkfifo "$T/paxos/ready$id"
		"$PAXFS" node --id "$id" --listen 127.0.0.1:0 --data "$T/paxos/n$id" --ready-fd 3 "$@" \
			3>"$T/paxos/ready$id" 2>"$T/paxos/n$id.log" &
		paxos_pids+=($!)
		read -r address <"$T/paxos/ready$id" ||
			die "node $id did not start: $(tail -n 1 "$T/paxos/n$id.log")"
		endpoints+=${endpoints:+,}$address
	done
	export PAXFS_ENDPOINTS=$endpoints
	"$PAXFS" init --endpoints "$endpoints" --groups 1 >/dev/null || die "paxfs init failed"
}

paxos_down() {
	[ ${#paxos_pids[@]} -gt 0 ] || return 0
	kill "${paxos_pids[@]}"
	wait "${paxos_pids[@]}"
	paxos_pids=()
	rm -rf "$T/paxos"
}

paxos_table() { # paxos_table put|get VARIANT...
	local c variant figure

	printf '\n| %s |' "$1"
	for c in $CLIENTS; do printf ' %s at once: ops/s | p50 ms |' "$c"; done
	printf '\n| --- |'
	for c in $CLIENTS; do printf ' ---: | ---: |'; done
	echo
	for variant in "${@:2}"; do
		printf '| %s |' "${variant//_/ }"
		for c in $CLIENTS; do
			for figure in "$1_c$c" "$1_c${c}_p50"; do
				cell "$OUT/paxos.txt" "${variant}_$figure" "textbook_$figure"
			done
		done
		echo
	done
}

section_paxos() {
	local variant c
	local -a words

	head_line "paxos: $NODES servers, 1 group, $SECONDS_EACH s each, rounds: $REPS; in brackets: times the textbook"
	store_down
	: >"$OUT/paxos.txt"
	for _ in $(seq "$REPS"); do
		for variant in "${PAXOS_VARIANTS[@]}"; do
			read -ra words <<<"$variant"
			paxos_up "${words[@]:1}"
			for c in $CLIENTS; do measure "$OUT/paxos.txt" "${words[0]}_put" "$c"; done
			if [[ " ${PAXOS_READERS[*]} " == *" ${words[0]} "* ]]; then
				for c in $CLIENTS; do measure "$OUT/paxos.txt" "${words[0]}_get" "$c" --reads 100; done
			fi
			paxos_down
		done
	done >/dev/null
	{
		paxos_table put "${PAXOS_VARIANTS[@]%% *}"
		paxos_table get "${PAXOS_READERS[@]}"
	} | tee "$OUT/paxos.md"
}
