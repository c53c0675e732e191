# shellcheck shell=bash
# Sourced by the system tests: a store of its own per test file, helpers, verdicts.
#
# A test file defines functions test_*; each runs in a subshell with `set -e` in the order of
# definition; its output is shown only when it fails. PAXFS is the binary, T the scratch directory.
# ONLY="start git" runs these alone. With DOOR=closed, store_up closes its store: all use keys and TLS.
# DOOR=confined also confines the key of the mounts to a volume (confined_lib.sh).
# MOUNT_OPTIONS=a,b go to the mounts of store_up and second_mount.
# If a file sets SEED, that seeds the $RANDOM of each test, though not of the test's own subshells.

set -u
PAXFS=${PAXFS:?set by run.sh}
PROG=${PROG:?set by run.sh}
T=$(mktemp -d "${TMPDIR:-/tmp}/paxfs-test.XXXXXX")
export PAXFS_CACHE_DIR=$T/cache PAXFS_KEY_DIR=$T/keys
unset PAXFS_KEY_FILE
export PAXFS_CRASH_FILE=$T/server.crashed ASAN_OPTIONS=abort_on_error=1:${ASAN_OPTIONS:-}
MNT=$T/mnt
MNT2=$T/mnt2
passed=0
failed=0
# shellcheck source=tests/system/lib/release_lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/release_lib.sh"
RELEASE=${RELEASE:-${PROG%/tests/*}/releases/$RELEASE_COMMIT/paxfs}
STORES=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../stores" && pwd)
export NEWEST_LEVEL=9
# shellcheck source=tests/system/lib/confined_lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/confined_lib.sh"

note() { echo "    $*" >&3; }
skip() { echo "$*" >"$T/skip.reason"; } # the test goes on, and counts as skipped unless it fails
die() {
	echo "FAILED: $*" >&2
	return 1
}
linux_is_at_least() { printf '%s\n%s\n' "$1" "$(uname -r)" | sort -CV; }

# Reads from a pipe that stays silent. It starts no process: so `$!` stays, and a killed caller leaves no child
# that holds a mount. The pipe is open only during the read.
pass_seconds() { read -r -d '' -t "$1" _ <<<'' <>/dev/stdin || [ $? -gt 128 ]; }

# until SECONDS COMMAND...: polls a condition, less often after the first second; fails with a clear line
until_true() {
	local seconds=$1 end tries=0
	shift
	end=$((SECONDS + seconds))
	until "$@" >/dev/null 2>&1; do
		if [ $SECONDS -ge $end ]; then
			die "waited ${seconds}s for: $*"
			return 1
		fi
		pass_seconds "0.$((++tries <= 15 ? 0 : 2))5"
	done
}

need_release() { [ -x "$RELEASE" ] || die "$RELEASE is not built: run make releases"; }
# Linux hands out no port below 32768, so the default address is free without a network namespace, too.
unpack_store() { # unpack_store NAME [PARENT [ADDRESS]]: a store of tests/stores with one node, as PARENT/data
	local data=${2:-$T}/data
	mkdir -p "$data"
	tar -C "${2:-$T}" -xJf "$STORES/$1.tar.xz"
	sed -i "s/$(<"$data/endpoints")/${3:-127.0.0.1:$((20000 + SRANDOM % 10000))}/" "$data"/{local.json,endpoints}
}
# Only a packed store still has version 2 of the file system. It gets three nodes, and its balancer is off.
version_2_up() {
	rm -f "$PAXFS_KEY_DIR"/*.pin # an earlier case may have closed the same store
	unpack_store level7
	"$PAXFS" local up --data "$T/data" --mount "$MNT"
	"$PAXFS" local grow --data "$T/data"
	"$PAXFS" local down --data "$T/data" # so the mount leaves the process of node 1
	"$PAXFS" local up --data "$T/data"
	EP=$(store_endpoints)
	export PAXFS_ENDPOINTS=$EP
	# Its mount has died with a deleted file open, which fsck would report for a moment.
	"$PAXFS" clients --evict "$("$PAXFS" locks -o json | jq -e '.[0].session')"
	until_true 60 has_no_orphan
}
has_no_orphan() { "$PAXFS" fsck --repair -o json | jq -e '.orphans == 0'; }
store_up() { # store_up [NODES [GROUPS]]
	local mount=(--mount "$MNT" ${MOUNT_OPTIONS:+--mount-options "$MOUNT_OPTIONS"})
	! confined || mount=()
	"$PAXFS" local up --data "$T/data" "${mount[@]}" --nodes "${1:-3}" --groups "${2:-4}"
	EP=$(cat "$T/data/endpoints")
	export PAXFS_ENDPOINTS=$EP
	[ "${DOOR:-}" != closed ] || store_close
	! confined || { store_close && refusals_begin && confined_mount; }
}
store_close() { # without the restart, root's mount would go on in plaintext
	"$PAXFS" access close --yes && grant_mounts &&
		"$PAXFS" local down --data "$T/data" && "$PAXFS" local up --data "$T/data"
}
store_create() { # store_create OPTION...: of the blank nodes at $EP
	rm -f "$PAXFS_KEY_DIR"/*.pin # an earlier store may have had the addresses
	"$PAXFS" create --endpoints "$EP" "$@" && grant_mounts
}
grant_mounts() {
	if [ -n "$VOLUME" ]; then
		"$PAXFS" volume create --parents "$VOLUME" --endpoints "$EP" && grant_confined mount "$VOLUME"
	else
		"$PAXFS" access grant mount mounts --endpoints "$EP" --make-key "$T/data/mount.key"
	fi
}
mount_key() { [ ! -e "$T/data/mount.key" ] || echo "$T/data/${MOUNT_KEY:-mount}.key"; }
store_endpoints() { cat "$T/data/endpoints"; }
node_pid() { cut -d' ' -f1 "$T/data/n$1.pid"; }
mount_pid() { cut -d' ' -f1 "$T/data/mount.pid"; }
gone() { ! kill -0 "$1" 2>/dev/null; }
# The pid of a mount is that of its anchor. A node is its own server.
server_of() { local server && find_server "$1" && echo "$server"; }
find_server() { # sets `server`. It starts no process, because a kill must come before the mount's next batch
	local children=() child name
	server=$1
	if [ -e "/proc/$1/task/$1/children" ]; then
		read -r -a children <"/proc/$1/task/$1/children" || true
	else
		mapfile -t children < <(pgrep -nxP "$1" paxfs-server)
	fi
	for child in "${children[@]}"; do
		if read -r name 2>/dev/null <"/proc/$child/comm" && [ "$name" = paxfs-server ]; then server=$child; fi
	done
}
# Since the last call. The anchor replaces a server that has failed a check, so programs may notice nothing.
no_server_crashed() { [ ! -e "$PAXFS_CRASH_FILE" ] || { rm "$PAXFS_CRASH_FILE" && die "a mount's server has crashed"; }; }
# The server follows its anchor's SIGSTOP or SIGKILL only a moment later. SIGCONT to the anchor wakes both.
signal_now() { # signal_now SIGNAL PID
	local server=$2
	[[ $1 != STOP && $1 != KILL ]] || find_server "$2"
	kill "-$1" "$2" || return
	[ "$server" = "$2" ] || kill "-$1" "$server" 2>/dev/null || true
}

kill_node() { # kill_node ID [SIGNAL]
	local pid
	pid=$(node_pid "$1")
	kill "-${2:-KILL}" "$pid"
	[ "${2:-KILL}" != KILL ] || until_true 10 gone "$pid"
	return 0
}
restart_nodes() { "$PAXFS" local up --data "$T/data" >/dev/null && { ! confined || confined_mount_revive; }; }
second_mount() {
	local options=${MOUNT_OPTIONS:-}
	! confined || options=suid,dev${options:+,$options}
	mkdir -p "$MNT2"
	PAXFS_KEY_FILE=$(mount_key) "$PAXFS" mount "$EP" "$MNT2" ${options:+-o "$options"}
}
mount_metrics() { # the address of $MNT's metrics
	if confined; then
		grep -o 'http://127[0-9.:]*' "$T/data/mount.log" | tail -n 1 | cut -d/ -f3
	else
		"$PAXFS" local status --data "$T/data" -o json | jq -r '.[-1].metrics'
	fi
}
mounts_buffer() { [[ ,${MOUNT_OPTIONS:-}, == *,cache=close,* ]]; }
mount_figure() { # mount_figure MOUNT NAME: one of its statistics
	getfattr --absolute-names -n paxfs.mount --only-values "$1" | sed "s/.*\\<$2 \\([0-9]*\\).*/\\1/"
}
all_serving() { "$PAXFS" status --endpoints "$(store_endpoints)"; }
leader_of() { # the node that leads a group; waits for the end of an election or a hand-over
	local leader
	until_true 30 find_leader "$1" && echo "$leader"
}
find_leader() {
	leader=$("$PAXFS" status | awk -v g="$1" '/^group/ {groups = 1} groups && $1 == g {print $2}')
	[[ $leader =~ ^[0-9]+$ ]]
}
log_entries() { # of all groups, so far
	"$PAXFS" status -e "$(store_endpoints)" -o json | jq '[.nodes[].groups[] | select(.role == "leader") | .commit] | add'
}
group_of() { # the group of a file's inode
	"$PAXFS" where -o json "$1" | sed 's/.*"group": *\([0-9]*\).*/\1/'
}
# A new directory mostly stays in its parent's group. One of the top level lies anywhere, and a move keeps its place.
mkdir_anywhere() { # mkdir_anywhere DIR...
	local dir top
	top=$(stat -c %m "${1%/*}")
	for dir in "$@"; do
		mkdir "$top/anywhere.$BASHPID"
		mv -T "$top/anywhere.$BASHPID" "$dir"
	done
}
spans_groups() { # spans_groups COUNT PATH...: they lie in at least so many groups
	local path found
	found=$(for path in "${@:2}"; do group_of "$path"; done | sort -u | wc -l)
	[ "$found" -ge "$1" ] || die "$2 and the others lie in $found groups, not in $1"
}
# two directories below $1 whose own inodes are in different groups: sets D1 D2
two_groups() {
	local i g first=
	mkdir -p "$1"
	for i in $(seq 40); do
		mkdir_anywhere "$1/d$i"
		g=$(group_of "$1/d$i")
		if [ -z "$first" ]; then
			first=$g
			export D1=$1/d$i
		elif [ "$g" != "$first" ]; then
			export D2=$1/d$i
			return 0
		fi
	done
	die "40 directories, all in group $first"
}

c_project() { # c_project DIR FILES: a program of so many C files, with a Makefile
	local i sum=0
	mkdir "$1"
	for i in $(seq "$2"); do
		printf 'int f%d(int x);\nint f%d(int x) { return x + %d; }\n' "$i" "$i" "$i" >"$1/f$i.c"
		sum=$((sum + i))
	done
	{
		for i in $(seq "$2"); do echo "int f$i(int);"; done
		echo 'int main(void) { int s = 0;'
		for i in $(seq "$2"); do echo "s = f$i(s);"; done
		echo "return s == $sum ? 0 : 1; }"
	} >"$1/main.c"
	# shellcheck disable=SC2016 # make expands it
	printf 'OBJ := $(patsubst %%.c,%%.o,$(wildcard *.c))\nprog: $(OBJ)\n\tgcc -o $@ $^\n' >"$1/Makefile"
}

free_mib() { df -m --output=avail "$1" | tail -n 1 | tr -d ' '; }
leave_free() { # leave_free MIB TMPFS: resizes it; with 0, this fails if somebody writes meanwhile
	mount -o "remount,size=$(($(df -k --output=used "$2" | tail -n 1) + $1 * 1024))k" "$2"
}

# stored_as EXPECTED FILE: compares what the store has, past all caches
stored_as() { dd if="$2" iflag=direct bs=1M status=none | cmp "$1" -; }
find_data() { perl "$(dirname "${BASH_SOURCE[0]}")/find_data.pl" "$1" "$3" "$4" "$T/data/n$2"/{engine/*.blob,blocks/*}; }
data_files() { find_data list "$@"; } # data_files NODE SOURCE OFFSET: its blob files and cells with these bytes
flip_data() { find_data flip "$@"; }

unmount_quietly() {
	! grep -q " $1 fuse" /proc/mounts || { umount "$1" || umount -l "$1"; } 2>/dev/null
	return 0
}
cleanup() {
	local p
	unmount_quietly "$T/view"
	unmount_quietly "$MNT2"
	for p in "$T"/data/n*.pid "$T"/data/mount.pid; do
		[ ! -f "$p" ] || kill -CONT "$(cut -d' ' -f1 "$p")" 2>/dev/null
	done
	! confined || confined_mount_end
	[ ! -f "$T/data/local.json" ] || "$PAXFS" local down --force --data "$T/data" >/dev/null 2>&1
	unmount_quietly "$MNT"
	if grep -q " $T/" /proc/mounts; then
		echo "    a mount is left below $T"
	else
		rm -rf "$T"
	fi
}

# bash seeds each subshell anew. With a sequence of its own, a test draws the same numbers under ONLY.
seed_random() { [ -z "${SEED:-}" ] || RANDOM=$(cksum <<<"$SEED $1" | cut -d' ' -f1); }

run_tests() {
	local name log rc why skipped=0
	exec 3>&1
	trap '"${CLEANUP:-cleanup}"' EXIT
	trap 'exit 1' INT TERM
	for name in ${ONLY:-}; do
		! declare -F "test_$name" >/dev/null || continue
		failed=$((failed + 1))
		echo "  FAIL  ${0##*/}: $name: no such case"
	done
	for name in $(declare -F | awk '{print $3}' | grep '^test_' |
		while read -r f; do
			shopt -s extdebug
			declare -F "$f"
			shopt -u extdebug
		done | sort -k2n | awk '{print $1}'); do
		case " ${ONLY:-${name#test_}} " in *" ${name#test_} "*) ;; *) continue ;; esac
		if why=$(left_out "${name#test_}"); then
			echo "  out   ${0##*/}: ${name#test_}: $why"
			continue
		fi
		log=$T/$name.log
		rm -f "$T/skip.reason"
		(
			set -e
			seed_random "$name"
			trap '[ $? -eq 0 ] || echo "FAILED at: $BASH_COMMAND"' EXIT
			"$name"
		) >"$log" 2>&1
		rc=$?
		no_server_crashed 2>>"$log" || rc=1
		confinement_holds >>"$log" 2>&1 || rc=1
		if [ $rc -eq 0 ] && [ -e "$T/skip.reason" ]; then
			skipped=$((skipped + 1))
			echo "  skip  ${0##*/}: ${name#test_}: $(<"$T/skip.reason")"
		elif [ $rc -eq 0 ]; then
			passed=$((passed + 1))
			echo "  ok    ${0##*/}: ${name#test_}"
		else
			failed=$((failed + 1))
			echo "  FAIL  ${0##*/}: ${name#test_} (exit $rc${SEED:+, seed $SEED})"
			tail -n 30 "$log" | sed 's/^/        /'
			for l in "$T"/data/*.log; do
				[ ! -f "$l" ] || { echo "        --- ${l##*/}"; tail -n 8 "$l" | sed 's/^/        /'; }
			done
		fi
	done
	[ $skipped -eq 0 ] || echo "  $skipped skipped"
	echo "$passed passed, $failed failed"
	[ $failed -eq 0 ]
}
