#!/bin/bash
# The benchmarks of paxfs (`make bench`): run.sh [SECTION...], see bench/README.md.
# Sections: kv txn paxos cost access tls fs shared busy claims far large calls watchers confined wired day backup failover snapshots moves shard idle disks size (default: all but size, or SECTIONS="kv txn").
set -u
here=$(cd "$(dirname "$0")" && pwd)
top=$(dirname "$here")

usage() {
	cat <<-E
		usage: bench/run.sh [SECTION...]        (default: all but size)

		kv        durable puts and linearizable gets, 1, 32 and 256 clients
		txn       transactions over 1 and 2 groups
		paxos     puts and gets with batching, pipelining, stable leader or leases switched off
		cost      CPU time and events for each call, on one and three nodes
		access    gets and puts over TCP, Unix sockets and TLS, with and without 1,000 strangers
		tls       CPU time of the busiest threads for a large file over TLS and TCP
		fs        the file system, beside the other PEERS
		shared    two mounts create and stat in one directory
		busy      paxfs txn: its fixed cost, shells that count up one file, the pause for --read-only
		claims    cache=fsync removes a default mount's tree; a default mount waits for its claims
		far       tar -x on a mount that is far from its nodes, with and without cache=fsync
		large     large files: speed against the disk and MooseFS, CPU time, bytes written and read
		calls     writes far into a file, deep paths, large directories, many mounts, slow syncs
		watchers  -o notify: the delay of events, and what subscribers cost
		confined  a mount that is confined to a volume, beside a trusted one
		wired     hosts with links of their own: share of the link, waits and CPU time, beside MooseFS and GlusterFS
		day       npm ci and dpkg -x, beside the other PEERS
		backup    paxfs backup and restore, beside tar over a mount
		failover  what a writer sees while a leader is killed, then frozen
		snapshots taking one; writes beside 100; reading one
		moves     what writers see while a shard moves back and forth
		shard     time, memory and disk space that the move of a large shard takes
		idle      CPU time, memory and file descriptors of nodes that nobody calls
		disks     the share of df that fits; rates of a modelled hard disk; writes of an idle node
		size      restarts, repairs, scrub, fsck and backup of a large store, beside a writer

		SECTIONS     sections, when none are named
		BUILD        build directory (build); PAXFS: the binary (BUILD/paxfs)
		WORK         where stores keep their data (a directory below \${TMPDIR:-/tmp}): a real disk
		OUT          where figures go, "name value unit" a line (BUILD/bench)
		SECONDS_EACH length of a kv, txn, paxos, cost or shared measurement (5)
		NODES        servers (3); DATA_GROUPS: Paxos groups for data (16)
		CLIENTS      "1 32 256"; VALUE_SIZE: bytes (256); KEYS: how many (10000)
		PEERS        "ext4 paxfs": any of bench/peers, which may install packages
		FSBENCH_DIR  a directory whose folder peers/ has further peers
		OTHER_PAXFS  another binary: the peer paxfs-other, and what shared, access, tls, calls, wired, moves and disks compare with
		REPS         rounds of paxos, cost, tls, fs, shared, claims, far, large, calls, watchers, wired, day, snapshots and disks (1); SCALE: of counts and sizes (1)
		RUN_LIMIT    seconds after which a round of fs on one peer fails (900); more in bench/fsbench.sh
		ACCESS_ROUNDS  rounds of access (9); ACCESS_SECONDS: length of each measurement (0.5)
		TLS_MIB      size of the file of tls (512)
		SHARED_STATS stats for each create ("1 4 32")
		CLAIM_WAITS  waits for a claim in each round (100); FAR_MS: the round trip of far (10)
		LARGE_MIB    size of the file of large (1024); LARGE_PARTS: "default cached four read far"
		CALLS_PARTS  "$CALLS_PARTS"; CALLS_MOUNTS: mounts of the crowd (60)
		CALLS_NAMES  sizes of the listed directories ("$CALLS_NAMES")
		WATCHERS_PARTS  "$WATCHERS_PARTS"; more settings in bench/README.md
		CONFINED_PAIRS  pairs of confined (200)
		WIRED_PARTS  "$WIRED_PARTS"; more settings in bench/README.md
		WIRED_PEERS  "$WIRED_PEERS"; WIRED_MBIT: of each link (100)
		DAY_CACHE    where day keeps the packages that it downloads (BUILD/bench-cache)
		DAY_PARTS    what day measures ("npm dpkg")
		BACKUP_FILES small files that backup makes (20000)
		FAILOVER_SECONDS  length of a failover run (20); the leader goes after a quarter
		SNAPSHOTS    how many the store keeps while writes are measured (100)
		MOVES        how often the shard moves (100); SHARD_MIB: size of the large one (2048)
		IDLE_GROUPS  data groups of the stores that idle measures ("16 256"); IDLE_SECONDS: for how long (20)
		DISKS_PARTS  "replace equal unequal grown pool write beside aged rest"; DISKS_MIB: scales the files on the hard disk (32)
		SIZE         percent of 10 GiB a node, 2 million files and 200 mounts (10)
		SIZE_DIR     keeps the store of size, and uses it again; more settings in bench/README.md
		SIZE_STEPS   "$SIZE_ALL_STEPS"
	E
}

BUILD=${BUILD:-build}
case $BUILD in /*) ;; *) BUILD=$top/$BUILD ;; esac
PAXFS=${PAXFS:-$BUILD/paxfs}
OUT=${OUT:-$BUILD/bench}
SECONDS_EACH=${SECONDS_EACH:-5}
NODES=${NODES:-3}
DATA_GROUPS=${DATA_GROUPS:-16}
CLIENTS=${CLIENTS:-1 32 256}
VALUE_SIZE=${VALUE_SIZE:-256}
KEYS=${KEYS:-10000}
PEERS=${PEERS:-ext4 paxfs}
OTHER_PAXFS=${OTHER_PAXFS:-}
REPS=${REPS:-1}
T=
running_peer=
failed=0
asked=0 # sections were named

say() { echo "$*"; }
head_line() {
	echo
	echo "$*"
}
problem() {
	printf 'bench: %s\n' "$*" >&2
	failed=1
}
die() {
	problem "$*"
	exit 1
}

# shellcheck disable=SC2317 # called by the trap
cleanup() {
	[ -n "$T" ] || return 0
	store_down
	paxos_down
	watchers_down
	access_down
	shards_down
	shared_down
	failover_down
	size_down
	[ -z "$running_peer" ] || "$running_peer" down # interrupted
	if grep -q " $T/" /proc/mounts; then
		problem "something is still mounted below $T: left as it is"
	else
		rm -rf "$T"
	fi
}

need_binary() {
	[ -x "$PAXFS" ] || make -C "$top" --no-print-directory BUILD="$BUILD" all ||
		die "cannot build $PAXFS"
}

need_helper() { # need_helper NAME
	[ -x "$BUILD/bench/$1" ] || make -s -C "$top" BUILD="$BUILD" "$BUILD/bench/$1" || die "cannot build $1"
}

describe_machine() {
	local fs

	fs=$(df --output=fstype "$T" | tail -n 1)
	say "machine   $(nproc) CPUs, $(awk '/^MemTotal/ {printf "%.1f", $2 / 1048576}' /proc/meminfo)" \
		"GiB, $(uname -sr), load $(cut -d' ' -f1 /proc/loadavg)"
	say "binary    $("$PAXFS" --version)$(commit_of_tree)"
	say "data      $T ($fs)"
	case $fs in
	tmpfs | ramfs) say "          NOT A DISK: a sync costs nothing here; set WORK to a real disk" ;;
	esac
	say "figures   $OUT"
}

commit_of_tree() {
	git -C "$top" rev-parse HEAD >/dev/null 2>&1 || return 0
	printf ', commit %s' "$(git -C "$top" describe --always --dirty)"
}

# What was asked for by name and cannot be done is a failure.
skip() {
	say "  not measured: $*"
	[ $asked -eq 0 ] || failed=1
}

timed() { # timed FILE FIGURE COMMAND...
	local TIMEFORMAT="$2 %R s"

	sync -f "$T"
	{ time "${@:3}" >"$T/timed.log" 2>&1; } 2>>"$1" || die "$2: $(tail -n 3 "$T/timed.log")"
}

# ---- Markdown tables ----

median() { # median FILE FIGURE: over the rounds
	awk -v name="$2" '$1 == name { print $2 }' "$1" | sort -g |
		awk '{ v[NR] = $1 } END { print (v[int((NR + 1) / 2)] + v[int(NR / 2) + 1]) / 2 }'
}

cell() { # cell FILE FIGURE BASE: the figure, and its ratio to the figure BASE
	awk -v x="$(median "$1" "$2")" -v base="$(median "$1" "$3")" -v name="$2" -v base_name="$3" '
	function text(v) { return sprintf(v >= 100 ? "%.0f" : "%.3g", v) }
	BEGIN {
		ratio = name != base_name && x > 0 && base > 0 ? " (" text(x / base) ")" : ""
		printf " %s%s |", (x > 0 ? text(x) : "-"), ratio
	}'
}

row() { # row FILE FIGURE TITLE PEER...
	local peer

	printf '| %s |' "$3"
	for peer in "${@:4}"; do cell "$1" "${peer}_$2" "$4_$2"; done
	echo
}

columns() { # columns TITLE...
	printf '\n|'
	printf ' %s |' "$@"
	printf '\n| --- |'
	printf ' ---: |%.0s' "${@:2}"
	echo
}

figures_table() { # figures_table FILE PEER...: a row for each figure
	local figure unit

	columns figure "${@:2}"
	sed 's/^[^_]*_//' "$1" | awk '!seen[$1]++' | while read -r figure _ unit; do
		row "$1" "$figure" "$figure, ${unit//_/ }" "${@:2}"
	done
}

# ---- kv, txn ----

store_up() {
	[ -f "$T/data/local.json" ] && return 0
	"$PAXFS" local up --data "$T/data" --nodes "$NODES" --groups "$DATA_GROUPS" >"$T/up.log" 2>&1 ||
		die "the store did not start: $(tail -n 1 "$T/up.log")"
	PAXFS_ENDPOINTS=$(cat "$T/data/endpoints")
	export PAXFS_ENDPOINTS
}

table_head() {
	printf '  %-12s %8s %12s %10s %10s %10s\n' "" clients per_second p50_ms p99_ms max_ms
}

# measure FILE NAME CLIENTS OPTION...: one run of `paxfs bench`; figures to FILE, too.
measure() {
	local file=$1 name=$2 clients=$3 line

	shift 3
	if ! line=$("$PAXFS" bench --clients "$clients" --size "$VALUE_SIZE" --keys "$KEYS" \
		--duration "$SECONDS_EACH" "$@" 2>"$T/bench.err"); then
		problem "$name, $clients clients: $(tail -n 1 "$T/bench.err")"
		return
	fi
	awk -v name="$name" -v c="$clients" -v file="$file" '
	$3 == "p50" {
		sub("/s", "", $2)
		printf "  %-12s %8d %12d %10s %10s %10s\n", name, c, $2, $4, $7, $10
		n = name "_c" c
		printf "%s %d ops/s\n%s_p50 %s ms\n%s_p99 %s ms\n%s_max %s ms\n",
			n, $2, n, $4, n, $7, n, $10 >> file
		found = 1
	}
	END { exit !found }' <<<"$line" || problem "$name: cannot read \"$line\""
}

section_kv() {
	local c

	store_up
	: >"$OUT/kv.txt"
	head_line "kv: $NODES servers, $DATA_GROUPS groups, $VALUE_SIZE-byte values, $KEYS keys," \
		"$SECONDS_EACH s each"
	table_head
	for c in $CLIENTS; do measure "$OUT/kv.txt" put "$c"; done
	for c in $CLIENTS; do measure "$OUT/kv.txt" get "$c" --reads 100; done
}

section_txn() {
	local c n

	store_up
	: >"$OUT/txn.txt"
	head_line "txn: one transaction over N keys in N groups, else as kv"
	table_head
	for n in 1 2; do
		for c in $CLIENTS; do
			measure "$OUT/txn.txt" "txn_${n}_group" "$c" --transaction "$n"
		done
	done
}

# ---- the file system ----

prepare_mounts() {
	if [ "$(id -u)" -ne 0 ]; then
		skip "mounting needs root; use: sudo make bench"
		return 1
	fi
	store_down
	export PAXFS OTHER_PAXFS PAXFS_NODES=$NODES PAXFS_GROUPS=$DATA_GROUPS TMPDIR=$T PEER_WORK=$T/peer
}

peer_script() {
	local dir

	for dir in "$here" ${FSBENCH_DIR:+"$FSBENCH_DIR"}; do
		if [ -f "$dir/peers/$1" ] && [ -x "$dir/peers/$1" ]; then
			echo "$dir/peers/$1"
			return
		fi
	done
	die "there is no peer $1 in $here/peers"
}

peers_install() {
	local peer script

	for peer in "$@"; do
		script=$(peer_script "$peer") || exit 1
		"$script" install >"$T/install.log" 2>&1 ||
			die "peer $peer cannot be installed: $(tail -n 1 "$T/install.log")"
		say "  $peer: $("$script" versions 2>/dev/null)"
	done
}

peer_up() { # mounts it at $PEER_WORK/mnt
	running_peer=$(peer_script "$1") || exit 1
	"$running_peer" up >"$T/peer.log" 2>&1 || die "peer $1 did not start: $(tail -n 1 "$T/peer.log")"
}

peer_down() {
	"$running_peer" down >"$T/peer.log" 2>&1 || die "$running_peer did not stop: $(tail -n 1 "$T/peer.log")"
	running_peer=
}

store_down() { # the file system is measured without a second store beside it
	[ -f "$T/data/local.json" ] || return 0
	"$PAXFS" local down --data "$T/data" >/dev/null
	rm -rf "$T/data"
}

# ---- main ----

# shellcheck source=bench/own_mounts.sh
. "$here/own_mounts.sh"
# shellcheck source=bench/paxos.sh
. "$here/paxos.sh"
# shellcheck source=bench/cost.sh
. "$here/cost.sh"
# shellcheck source=bench/access.sh
. "$here/access.sh"
# shellcheck source=bench/tls.sh
. "$here/tls.sh"
# shellcheck source=bench/shared.sh
. "$here/shared.sh"
# shellcheck source=bench/busy.sh
. "$here/busy.sh"
# shellcheck source=bench/claims.sh
. "$here/claims.sh"
# shellcheck source=bench/large.sh
. "$here/large.sh"
# shellcheck source=bench/calls.sh
. "$here/calls.sh"
# shellcheck source=bench/watchers.sh
. "$here/watchers.sh"
# shellcheck source=bench/confined.sh
. "$here/confined.sh"
# shellcheck source=bench/wired.sh
. "$here/wired.sh"
# shellcheck source=bench/day.sh
. "$here/day.sh"
# shellcheck source=bench/backup.sh
. "$here/backup.sh"
# shellcheck source=bench/compare.sh
. "$here/compare.sh"
# shellcheck source=bench/failover.sh
. "$here/failover.sh"
# shellcheck source=bench/snapshots.sh
. "$here/snapshots.sh"
# shellcheck source=bench/shards.sh
. "$here/shards.sh"
# shellcheck source=bench/idle.sh
. "$here/idle.sh"
# shellcheck source=bench/disks.sh
. "$here/disks.sh"
# shellcheck source=bench/size.sh
. "$here/size.sh"

sections=("$@")
if [ ${#sections[@]} -eq 0 ] && [ -n "${SECTIONS:-}" ]; then
	read -ra sections <<<"$SECTIONS"
fi
if [ ${#sections[@]} -gt 0 ]; then
	asked=1
else
	sections=(kv txn paxos cost access tls fs shared busy claims far large calls watchers confined wired day backup failover snapshots moves shard idle disks)
fi
for s in "${sections[@]}"; do
	case $s in
	kv | txn | paxos | cost | access | tls | fs | shared | busy | claims | far | large | calls | watchers | confined | wired | day | backup | failover | snapshots | moves | shard | idle | disks | size) ;;
	-h | --help)
		usage
		exit 0
		;;
	*)
		usage >&2
		exit 2
		;;
	esac
done
need_binary
T=$(mktemp -d "${WORK:-${TMPDIR:-/tmp}}/paxfs-bench.XXXXXX") || exit 1
T=$(realpath "$T")
export PAXFS_KEY_DIR=$T/keys PAXFS_CACHE_DIR=$T/cache PAXFS_CRASH_FILE=$T/server.crashed
trap cleanup EXIT
trap 'exit 1' INT TERM
mkdir -p "$OUT" || exit 1
OUT=$(cd "$OUT" && pwd)
[ -n "${ACCESS_ALONE:-}" ] || describe_machine
for s in "${sections[@]}"; do
	case $s in
	kv) section_kv ;;
	txn) section_txn ;;
	paxos) section_paxos ;;
	cost) section_cost ;;
	access) section_access ;;
	tls) section_tls ;;
	fs) section_fs ;;
	shared) section_shared ;;
	busy) section_busy ;;
	claims) section_claims ;;
	far) section_far ;;
	large) section_large ;;
	calls) section_calls ;;
	watchers) section_watchers ;;
	confined) section_confined ;;
	wired) section_wired ;;
	day) section_day ;;
	backup) section_backup ;;
	failover) section_failover ;;
	snapshots) section_snapshots ;;
	moves) section_moves ;;
	shard) section_shard ;;
	idle) section_idle ;;
	disks) section_disks ;;
	size) section_size ;;
	esac
done
[ ! -e "$PAXFS_CRASH_FILE" ] || problem "a mount's server has crashed"
exit $failed
