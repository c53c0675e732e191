# shellcheck shell=bash
# Sourced by run.sh: the section `disks` (README.md, "Use of the disks").

section_disks() {
	local who binaries=(${OTHER_PAXFS:+other} paxfs) programs=$BUILD/tests/system/programs
	local -A binary=([other]=$OTHER_PAXFS [paxfs]=$PAXFS)

	head_line "disks: how well nodes use them; hard disks are a model; rounds: $REPS"
	prepare_mounts || return
	if [ ! -e /dev/loop-control ] || [ ! -x "$programs/harddisk" ]; then
		skip "disks needs loop devices and the test programs; use: sudo make bench"
		return
	fi
	: >"$OUT/disks.txt"
	for _ in $(seq "$REPS"); do
		for who in "${binaries[@]}"; do
			PAXFS=${binary[$who]} PROG=$programs ONLY=${DISKS_PARTS:-} "${here:?}/disks_parts.sh" "$who" "$OUT/disks.txt" ||
				problem "disks: a part has failed with ${binary[$who]}"
		done
	done
	figures_table "$OUT/disks.txt" "${binaries[@]}" | tee "$OUT/disks.md"
}
