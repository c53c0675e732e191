# shellcheck shell=bash
# Sourced by run.sh: the section `wired` (README.md, "Wired hosts").
WIRED_PARTS=${WIRED_PARTS:-copy rival gigabit tls unlimited loopback beside slow tar}
WIRED_PEERS=${WIRED_PEERS:-paxfs paxfs-fsync moosefs gluster}

wired_part() { # wired_part PART PEER BINARY
	PAXFS=$3 PROG=$BUILD/tests/system/programs ONLY=$1 "${here:?}/wired_parts.sh" "$2" "$OUT/wired.txt" >"$T/wired.log" 2>&1 ||
		problem "wired: $1 has failed on $2"
	grep -vE '^  ok |^[0-9]+ passed' "$T/wired.log"
}

wired_pair() { # wired_pair PART PEER ROUND: the two binaries take turns in going first
	local turn

	for turn in $(($3 % 2)) $((1 - $3 % 2)); do
		if [ "$turn" = 0 ]; then
			wired_part "$1" "$2" "$PAXFS"
		elif [[ -n $OTHER_PAXFS && $2 = paxfs* ]]; then
			wired_part "$1" "paxfs-other${2#paxfs}" "$OTHER_PAXFS"
		fi
	done
}

section_wired() {
	local round part peer peers

	read -ra peers <<<"$WIRED_PEERS"
	head_line "wired: three servers and two clients, each with a link of ${WIRED_MBIT:-100} Mbit/s; rounds: $REPS"
	prepare_mounts || return
	for peer in "${peers[@]}"; do
		[[ $peer =~ ^(paxfs(-close|-fsync)?|moosefs|gluster)$ ]] || die "wired cannot measure the peer $peer"
	done
	peers_install "${peers[@]}"
	: >"$OUT/wired.txt"
	for round in $(seq "$REPS"); do
		for part in $WIRED_PARTS; do
			for peer in "${peers[@]}"; do wired_pair "$part" "$peer" "$round"; done
		done
	done
	{
		figures_table "$OUT/wired.txt" "${peers[@]}"
		for peer in ${OTHER_PAXFS:+"${peers[@]}"}; do
			[[ $peer != paxfs* ]] ||
				figures_table "$OUT/wired.txt" "paxfs-other${peer#paxfs}" "$peer"
		done
	} | tee "$OUT/wired.md"
}
