#!/bin/bash
# System tests: real processes, a real FUSE mount. run.sh NAME... runs tests/system/*/NAME.sh, three at a time.
# Without names it runs every file outside lib/ and special/; run.sh --quick runs the cases of quick.list.
# It skips the cases whose needs (needs.list) the machine lacks.
# Ends in `N passed, N failed`; leaves nothing behind.
set -u
here=$(cd "$(dirname "$0")" && pwd)
top=$(cd "$here/../.." && pwd)
BUILD=${BUILD:-build}
case $BUILD in /*) ;; *) BUILD=$top/$BUILD ;; esac
export PAXFS=${PAXFS:-$BUILD/paxfs}
passed=0
failed=0
unset MAKEFLAGS MFLAGS # those of the make that started this are not for the makes that are tested

cannot() {
	echo "system tests: $*" >&2
	echo "0 passed, 1 failed"
	exit 1
}
[ -x "$PAXFS" ] || cannot "$PAXFS is not built: run make"
# shellcheck source=tests/needs.sh
. "$top/tests/needs.sh"
probe_machine
for tool in sqlite3 jq git setfattr getfattr setfacl setcap rsync mkfs.ext4 gcc make curl prometheus; do
	command -v "$tool" >/dev/null || cannot "$tool is missing: run ./deps.sh"
done

export PROG=$BUILD/tests/system/programs
for program in lockplay damage fdplay ackwriter coherence hugeplay renamewatch badframes histload faultproxy \
	aioburst attrrace namerace replayrace byhandle pagerace pathswap diverge guest steady faultio.so latejobs.so wallclock.so xstate.so mapplay ../../check/histcheck; do
	[ -x "$PROG/$program" ] || cannot "$PROG/$program is not built: run make helpers"
done

declare -A cases=() file_of=()
for file in "$here"/*/*.sh; do
	name=${file##*/}
	[[ $file = "$here"/lib/* ]] || file_of[${name%.sh}]=$file
done
if [ "$*" = --quick ]; then
	# `make test` builds no release, so a case that needs it must fail in every tree.
	export RELEASE=/no-release-for-quick.list
	set --
	while read -r name only; do
		set -- "$@" "$name"
		cases[$name]=$only
	done < <(grep '^[a-z]' "$here/quick.list")
elif [ $# -eq 0 ]; then # the long ones first
	set -- bad_files versions space kill_nodes tools pages mount_upgrade mount_crash huge outage cache_close \
		cache_fsync umount silent_mounts fsck nemesis locks clocks full_disk full_databases cells copies room \
		balance_space txn_faults bad_disk partition slow_links slow unlinked acl coherence benchmark capacity \
		two_disks one_directory switch volumes tallies
	for name in $(printf '%s\n' "${!file_of[@]}" | sort); do
		[[ ${file_of[$name]} = "$here"/special/* || " $* " = *" $name "* ]] || set -- "$@" "$name"
	done
fi
for name in "$@"; do
	[ -n "${file_of[$name]:-}" ] || cannot "no such test: $name"
done

# They mostly wait, for disks and for timeouts: LANES at a time. Each has a store, mounts and ports of its own.
# `package` runs after the others, because compressors and lintian would take their processors.
BOOTED='deploy boot download fscrypt_boot leave lost_site procedures rolling second_site services siblings' # in a lane of their own, on one Debian root
LANES=${LANES:-3}
work=$(mktemp -d "${TMPDIR:-/tmp}/paxfs-system.XXXXXX") || cannot "no scratch directory"
trap 'umount -l "$work/memory" 2>/dev/null; rm -rf "$work"' EXIT
trap 'exit 1' INT TERM

declare -A needs_of=()
while IFS=: read -r needs names; do
	for name in $names; do needs_of[$name]=$needs; done
done < <(grep -v '^#' "$here/needs.list")

run_possible() { # run_possible NAME: runs the chosen cases that this machine can run, and skips the others
	local name=$1 only=${cases[$1]:-${ONLY:-}} all one needs possible=() owner=() whole=true

	all=$(sed -n 's/^test_\([[:alnum:]_]*\)().*/\1/p' "${file_of[$name]}")
	for one in ${only:-${all:-all}}; do
		read -ra needs <<<"${needs_of[$name/$one]-${needs_of[$name]-root fuse namespaces}}"
		if lacks "${needs[@]}"; then
			echo "  skip  $name.sh: $one: needs $LACK"
			whole=false
		else
			possible+=("$one")
			[[ ${needs[*]} != *namespaces* ]] || owner=("${AS_NAMESPACE_OWNER[@]}")
		fi
	done
	[ ${#possible[@]} -gt 0 ] || { echo "0 passed, 0 failed" && return; }
	$whole || only=${possible[*]}
	# A test that hangs is a failure.
	timeout -k 60 "${LIMIT_S:-2400}" "${owner[@]}" env ONLY="$only" \
		${LATE_JOBS:+"LD_PRELOAD=$PROG/latejobs.so"} bash "${file_of[$name]}"
}
report() { # report NAME: prints its output, and keeps its verdict for the sum
	local name=$1 last begin=$SECONDS verdict='^[0-9]+ passed, [0-9]+ failed$'

	echo "$name"
	run_possible "$name" 2>&1 | tee "$work/$name.all" | grep --line-buffered -avE "$verdict"
	echo "  ($((SECONDS - begin)) s)"
	last=$(tail -n 1 "$work/$name.all")
	if [[ ! $last =~ $verdict ]]; then
		echo "  FAIL  $name ended without a verdict: $last"
		last="0 passed, 1 failed"
	fi
	echo "$last" >"$work/$name.verdict"
}
file_count=$#
run_one() { # A single file shows each case as it ends. Several files must not mix their lines.
	if [ "$file_count" -eq 1 ]; then
		report "$1" | tee "$work/$1.out"
	else
		report "$1" >"$work/$1.out"
		flock "$work" cat "$work/$1.out"
	fi
}
lane() {
	for name in "$@"; do
		if [[ " package $BOOTED " != *" $name "* ]] && mkdir "$work/$name.taken" 2>/dev/null; then run_one "$name"; fi
	done
}
for _ in $(seq "$LANES"); do lane "$@" & done
for name in $BOOTED; do
	[[ " $* " = *" $name "* ]] || continue
	[ -d "$work/memory" ] || lacks systemd || mount --mkdir -t tmpfs root "$work/memory"
	DEBIAN_ROOT=${DEBIAN_ROOT:-$work/memory/root} run_one "$name"
done
wait
[[ " $* " != *" package "* ]] || run_one package

for name in "$@"; do
	read -r p _ f _ <"$work/$name.verdict" || f=1
	passed=$((passed + ${p:-0}))
	failed=$((failed + f))
done
skipped=$(cat "$work"/*.out | grep -ac '^  skip ')
[ "$skipped" -eq 0 ] || echo "$skipped skipped"
echo "$passed passed, $failed failed"
[ $failed -eq 0 ]
