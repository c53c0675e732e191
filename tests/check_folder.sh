#!/bin/bash
# `make check-folder`: builds and runs the tests nearest to one folder of the product. Each choice below must stay
# under a minute on two cores, with the links that follow an edit.
#
#   check_folder.sh FOLDER
#   check_folder.sh --list    shows the choice for every folder; fails if one names a test that is gone
set -euo pipefail
shopt -s extglob
cd "$(dirname "$0")/.."
# shellcheck source=tests/folders.sh
. tests/folders.sh
# shellcheck source=tests/parts.sh
. tests/parts.sh

BUILD=${BUILD:-build}
JOBS=${JOBS:-2}

die() {
	echo "check-folder: $*" >&2
	exit 2
}

folders() { find "${PRODUCT_FOLDERS[@]}" csi -type d | sort; }

add() { # add PATTERN...: test binaries, below tests/ and without _test.c
	local pattern file

	for pattern; do
		for file in tests/${pattern}_test.c; do
			[ -f "$file" ] || die "$folder: there is no $file; add one, or change tests/check_folder.sh"
			binaries+=("$BUILD/${file%.c}")
		done
	done
}

choose_binaries() {
	case $folder in
	admin | libpaxfs) ;;
	admin/mirror) add unit/admin/admin_mirror_decide scenario/admin_mirror scenario/admin_promotion ;;
	consensus) add '@(unit/consensus|paper|scenario)/consensus_*' ;;
	@(fs|txn|wal)?(/*)) add "scenario/${folder%%/*}_*" "unit/${folder%%/*}/*" ;;
	kv) add 'unit/kv/*' 'unit/kv/@(client|catalog|node|replica)/*' ;;
	kv/access) add scenario/kv_node_{door,rotation} unit/kv/{roster/kv_access,node/kv_warrant} ;;
	kv/engine*) add 'unit/kv/engine/!(*_nth|*_scans|*_full)' ;; # these three take as long as the rest
	kv/lease) add 'unit/kv/replica/kv_@(lessor*|claims|waiver)' ;;
	kv/node/access) add scenario/kv_node_{door,rotation} 'unit/kv/node/*' ;;
	kv/node/membership) add scenario/kv_node_{members,births,rescue} 'unit/kv/node/*' ;;
	kv/node/repair) add scenario/kv_node_outvoted 'unit/kv/@(node|repair)/*' ;;
	kv/node*) add scenario/kv_node_{basic,failover,sessions,metrics,load} 'unit/kv/node/*' ;;
	kv/roster/*) add 'unit/kv/roster/*' ;;
	kv/*) add "unit/$folder/*" ;;
	*) add "unit/${folder%%/*}/*" ;;
	esac
}

# For code that only a whole store runs: options of the simulator, or files of quick.list.
choose_stores() {
	case $folder in
	admin) sim=(--door closing) ;;
	kv/lease) sim=(--load leases) ;;
	kv/node/repair) sim=(--attack rot) ;;
	kv/node/transfer) sim=(--patches) ;;
	csi*) system=(csi_node csi_handover) ;;
	libpaxfs) system=(library) ;;
	mount/dentries) system=(dentries) ;;
	mount/fence) system=(lost_locks) ;;
	mount/handover) system=(mount_upgrade mount_crash anchor) ;;
	mount/views | tools/txn) system=(txn) ;;
	mount*) system=(pages names cache_close) ;;
	observe/console/page) system=(console) ;;
	tools/backup | tools/commands/snapshots) system=(backup backup_dir snapshots) ;;
	tools/keys | tools/commands/access) system=(closed rotate) ;;
	tools/commands/cluster) system=(cli machines scrub) ;;
	tools/commands/mirror) system=(follow) ;;
	tools/commands/monitor) system=(cli health) ;;
	tools/commands/mounts) system=(anchor umount subdir) ;;
	tools*) system=(cli promise) ;;
	esac
}

choose() {
	local name

	binaries=() sim=() system=()
	choose_binaries
	choose_stores
	for name in "${system[@]}"; do
		grep -q "^$name\b" tests/system/quick.list || die "$folder: tests/system/quick.list lacks $name"
	done
}

if [ "${1:-}" = --list ]; then
	for folder in $(folders); do
		choose
		echo "$folder:" "${binaries[@]##*/}" ${sim:+paxfs-sim} "${sim[@]}" "${system[@]/%/.sh}"
	done
	exit 0
fi

folder=$(realpath -m --relative-to=. -- "${1:-.}")
grep -qxFe "$folder" <(folders) ||
	die "${1:+$1 is not a folder of the product. }Set F to one of these, or to a folder in it: ${PRODUCT_FOLDERS[*]} csi"
choose

parts_begin "$BUILD/check-folder.txt"
probe_machine
if part build "${MAKE:-make}" -s -j"$JOBS" BUILD="$BUILD" "${binaries[@]}" ${sim:+"$BUILD/paxfs-sim"} \
	${system:+all helpers}; then
	[ -z "${binaries:-}" ] ||
		part unit env SAMPLE=1 JOBS=$((2 * JOBS)) tests/run_units.sh "$BUILD" "${binaries[@]}" || true
	[ -z "${sim:-}" ] || part sim "$BUILD/paxfs-sim" --quiet --jobs "$JOBS" --seeds 8 --seconds 8 "${sim[@]}" || true
	for name in "${system[@]}"; do
		lane_add "$name" "$name" env BUILD="$BUILD" ONLY="$(sed -n "s/^$name //p" tests/system/quick.list)" \
			tests/system/run.sh "$name"
	done
	[ -z "${system:-}" ] || lanes_run
fi
# shellcheck disable=SC2119 # what cannot run is skipped
parts_end
[ "$passed" -gt 0 ] || die "no test of $folder can run on this machine"
