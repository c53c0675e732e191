# shellcheck shell=bash
# Sourced by run.sh: the sections `claims` and `far`, which measure -o cache=fsync beside another mount, and far from
# its nodes.

CLAIM_WAITS=${CLAIM_WAITS:-100}
FAR_MS=${FAR_MS:-10}

# A default mount spreads a tree over more places than one with claims does.
claims_remove() { # claims_remove PEER MAKER
	mkdir "$2/tree"
	"$BUILD/bench/fsbench" mktree "$2/tree" 4000 1 || die "$1: cannot make the tree"
	timed "$OUT/claims.txt" "$1_rm" rm -rf "$PEER_WORK/mnt/tree"
}

# A mount pauses its claims of a wanted place, so each wait has its own directory.
claims_wait() {
	local i wanted

	for i in $(seq "$CLAIM_WAITS"); do
		mkdir "$T/second/$i"
		"$BUILD/bench/claimwait" $((20 + i % 40)) "$PEER_WORK/mnt/$i" "$T/second/$i" >>"$T/waits" ||
			die "claimwait failed"
	done
	wanted=$(getfattr --absolute-names -n paxfs.mount "$PEER_WORK/mnt" | sed -n 's/.*claims_wanted \([0-9]*\).*/\1/p')
	[ "$wanted" -ge $((CLAIM_WAITS * 9 / 10)) ] || problem "only $wanted of $CLAIM_WAITS calls met a claim"
}

claims_measure() { # claims_measure PEER
	peer_up "$1"
	if [ "$1" = paxfs-fsync ]; then
		second_up "$PAXFS"
		claims_remove "$1" "$T/second"
		claims_wait
		shared_down
	else
		claims_remove "$1" "$PEER_WORK/mnt"
	fi
	peer_down
}

section_claims() {
	local peer rank
	local -a peers

	head_line "claims: cache=fsync beside a default mount, rounds: $REPS, scale: ${SCALE:-1}"
	prepare_mounts || return
	need_helper fsbench
	need_helper claimwait
	read -ra peers <<<"${PEERS:?}"
	[[ $PEERS == *paxfs-fsync* ]] || peers+=(paxfs-fsync)
	peers_install "${peers[@]}"
	rm -f "$OUT/claims.txt" "$T/waits"
	for _ in $(seq "$REPS"); do
		for peer in "${peers[@]}"; do claims_measure "$peer"; done
	done
	sort -g "$T/waits" | awk '{ v[NR] = $1 } END {
		printf "p50_wait %s ms\np99_wait %s ms\nmax_wait %s ms\n", v[int(NR / 2) + 1], v[int(NR * 0.99) + 1], v[NR]
	}' >>"$OUT/claims.txt"
	{
		columns seconds "${peers[@]}"
		row "$OUT/claims.txt" rm "rm -rf of a tree that a default mount made" "${peers[@]}"
		columns "stat in a directory that another mount has claimed" ms
		for rank in p50 p99 max; do row "$OUT/claims.txt" wait $rank $rank; done
	} | tee "$OUT/claims.md"
}

far_side() { nsenter --net --target "$far_pid" "$@"; }

far_link() {
	mkfifo "$T/link"
	"$BUILD/bench/farlink" "$FAR_MS" >"$T/link" &
	far_pid=$!
	access_pids+=("$far_pid")
	read -r _ <"$T/link" && ip link set lo up &&
		ip address add "$ACCESS_HOST/24" dev near && ip link set near up mtu 9000 &&
		far_side ip address add "${ACCESS_HOST%.*}.2/24" dev far && far_side ip link set far up mtu 9000
}

# shellcheck disable=SC2317 # called by timed
far_unpack() { tar -xf "$T/far.tar" -C "$1" && sync "$1"; }

# shellcheck disable=SC2317 # called by access_with
far_measure() { # far_measure CACHE
	local dir

	far_side "$PAXFS" mount "$PAXFS_ENDPOINTS" "$T/second" -o "cache=$1" || die "cache=$1: the mount failed"
	dir=$(mktemp -d -p "$T/second")
	timed "$OUT/far.txt" "$1_tar_x" far_unpack "$dir"
	shared_down
}

# Like `access`, it has a network namespace of its own.
section_far() {
	local cache

	prepare_mounts || return
	need_helper fsbench
	need_helper farlink
	if [ -z "${ACCESS_ALONE:-}" ]; then
		ACCESS_ALONE=1 unshare -n bash "$0" far || problem "far failed"
		return
	fi
	head_line "far: a round trip of $FAR_MS ms between mount and nodes, rounds: $REPS, scale: ${SCALE:-1}"
	far_link || die "cannot set up the network"
	access_with tcp access_up "$DATA_GROUPS"
	mkdir "$T/far" "$T/second"
	{ "$BUILD/bench/fsbench" mktree "$T/far" 1000 3 && tar -cf "$T/far.tar" -C "$T/far" .; } ||
		die "cannot make the archive"
	: >"$OUT/far.txt"
	for _ in $(seq "$REPS"); do
		for cache in fsync strict; do access_with tcp far_measure $cache; done
	done
	access_down
	{
		columns seconds cache=fsync default
		row "$OUT/far.txt" tar_x "tar -x, then fsync" fsync strict
	} | tee "$OUT/far.md"
}
