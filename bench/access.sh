# shellcheck shell=bash
# Sourced by run.sh: the section `access`, the same calls over each kind of connection, with and without a crowd of
# strangers. It has a network namespace of its own, because its open stores listen on all addresses.
ACCESS_ROUNDS=${ACCESS_ROUNDS:-9}
ACCESS_SECONDS=${ACCESS_SECONDS:-0.5}
ACCESS_HOST=192.0.2.1 # calls to a loopback address would take the Unix socket
ACCESS_FIGURES='get_c1 get_c32 put_c1 put_c32'
CROWD_FIGURES='get_c32 put_c32'
CROWD_ROUNDS=5
CROWD_SECONDS=5 # a stranger's life: the crowd costs most while it connects again
access_pids=()
crowd_pid=
declare -A access_port=([tcp]=7410 [unix]=7420 [tls]=7430 [other]=7440) # plus the node's id

access_enter() { # access_enter SECTION: runs it again in a network namespace, and is true only there
	if [ -z "${ACCESS_ALONE:-}" ]; then
		ACCESS_ALONE=1 unshare -n bash "$0" "$1" || problem "$1 failed"
		return 1
	fi
	{ ip link set lo up && ip address add $ACCESS_HOST/32 dev lo; } || die "cannot set up the network"
}

access_with() { # access_with KIND COMMAND...: with the binary, keyring and addresses of that store
	local kind=$1 host=$ACCESS_HOST PAXFS=$PAXFS port=${access_port[$1]}

	[ "$kind" != unix ] || host=127.0.0.1
	[ "$kind" != other ] || PAXFS=$OTHER_PAXFS
	PAXFS_KEY_DIR=$T/$kind/keys PAXFS_ENDPOINTS=$(seq -s, -f "$host:%g" $((port + 1)) $((port + NODES))) "${@:2}"
}

access_up() { # access_up GROUPS
	local id options verb=init

	mkdir "$T/$kind"
	for id in $(seq "$NODES"); do
		options=(--listen "0.0.0.0:$((port + id))" --advertise "$host:$((port + id))")
		[ "$kind" != unix ] || options=(--listen "$host:$((port + id))" --store-owner 0)
		mkfifo "$T/$kind/ready$id"
		"$PAXFS" node --id "$id" "${options[@]}" --data "$T/$kind/n$id" --ready-fd 3 \
			3>"$T/$kind/ready$id" 2>"$T/$kind/n$id.log" &
		access_pids+=($!)
		read -r _ <"$T/$kind/ready$id" || die "$kind: $(tail -n 1 "$T/$kind/n$id.log")"
	done
	[ "$kind" != tls ] || verb=create
	"$PAXFS" $verb --endpoints "$PAXFS_ENDPOINTS" --groups "$1" >"$T/up.log" 2>&1 ||
		die "$kind: $(tail -n 1 "$T/up.log")"
}

access_down() {
	[ ${#access_pids[@]} -gt 0 ] || return 0
	kill "${access_pids[@]}" ${crowd_pid:+"$crowd_pid"}
	wait
	access_pids=()
}

access_calls() { # access_calls NAME FIGURE SECONDS
	local options=(--keys 1000 --duration "$3")

	[ "${2%_c*}" = put ] || options+=(--reads 100)
	measure "$OUT/access.txt" "$1_${2%_c*}" "${2#*_c}" "${options[@]}" >/dev/null
}

access_crowded() { # access_crowded FIGURE
	local leader

	leader=$("$PAXFS" status 2>/dev/null | awk '/^group/ {groups = 1} groups && $1 == 1 {print $2}')
	"$BUILD/tests/system/programs/crowd" $((port + leader)) 1000 3600 >"$T/crowd" &
	crowd_pid=$!
	read -r -t 30 _ <"$T/crowd" || die "$kind: the crowd did not connect"
	access_calls crowd "$1" $CROWD_SECONDS
	kill $crowd_pid || problem "$kind: the crowd left early"
	wait $crowd_pid
	crowd_pid=
}

access_table() { # access_table TITLE FIGURES BASE NAME...
	local figures figure name

	read -ra figures <<<"$2"
	columns "$1" "${figures[@]/_c/, }"
	for name in "${@:3}"; do
		printf '| %s |' "$name"
		for figure in "${figures[@]}"; do cell "$OUT/access.txt" "${name}_$figure" "$3_$figure"; done
		echo
	done
}

section_access() {
	local each figure kinds=(tcp unix tls ${OTHER_PAXFS:+other})

	if [ "$(id -u)" -ne 0 ] || [ ! -x "$BUILD/tests/system/programs/crowd" ]; then
		skip "access needs root and the test programs; use: sudo make bench"
		return
	fi
	store_down
	access_enter access || return 0
	head_line "access: $NODES servers, 1 group, $ACCESS_SECONDS s each, rounds: $ACCESS_ROUNDS"
	: >"$OUT/access.txt"
	mkfifo "$T/crowd"
	for each in "${kinds[@]}"; do access_with "$each" access_up 1; done
	for figure in $ACCESS_FIGURES; do
		for _ in $(seq "$ACCESS_ROUNDS"); do
			for each in "${kinds[@]}"; do
				access_with "$each" access_calls "$each" "$figure" "$ACCESS_SECONDS"
			done
		done
	done
	for figure in $CROWD_FIGURES; do
		for _ in $(seq $CROWD_ROUNDS); do
			access_with tls access_calls alone "$figure" $CROWD_SECONDS
			access_with tls access_crowded "$figure"
		done
	done
	access_down
	{
		access_table "ops/s (times tcp)" "$ACCESS_FIGURES" "${kinds[@]}"
		access_table "ops/s by tls (times alone)" "$CROWD_FIGURES" alone crowd
	} | tee "$OUT/access.md"
}
