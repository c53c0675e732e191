# shellcheck shell=bash
# Sourced by run.sh: the section `fs`, fsbench.sh on each of PEERS. Each round visits every peer with a fresh store,
# so that a drift of the machine affects all of them.

compare_measure() { # compare_measure PEER ROUND
	local file=$OUT/fs/$1.$2 begin=$SECONDS binary=$PAXFS

	peer_up "$1"
	[ "$1" != paxfs-other ] || binary=$OTHER_PAXFS
	PEER=${running_peer:?} PAXFS=$binary FSBENCH_BIN=$BUILD/bench/fsbench \
		timeout --foreground -v -k 5 "${RUN_LIMIT:-900}" \
		"${here:?}/fsbench.sh" "$PEER_WORK/mnt" >"$file.txt" 2>"$file.err" ||
		problem "$1, round $2: $(tail -n 2 "$file.err")"
	peer_down
	sed "s/^/$1_/" "$file.txt" >>"$T/fs.txt"
	say "  round $2, $1: $((SECONDS - begin)) s"
}

compare_table() { # compare_table PEER...
	local figure unit peer

	columns figure unit "$@"
	awk '!seen[$1]++ { print $1, $3 }' "$OUT"/fs/*.txt | while read -r figure unit; do
		printf '| %s | %s |' "$figure" "$unit"
		for peer in "$@"; do cell "$T/fs.txt" "${peer}_$figure" "$1_$figure"; done
		echo
	done
}

# Without the setting, Debian's package would make a database cluster in /var/lib.
postgres_install() (
	local setting=/etc/postgresql-common/createcluster.d/paxfs-bench.conf

	[ -z "$(compgen -G '/usr/lib/postgresql/*/bin/initdb')" ] || return 0
	# shellcheck source=bench/peers/common.sh
	. "$here/peers/common.sh"
	packages=(postgresql)
	echo 'create_main_cluster = false' | install -D -m 644 /dev/stdin $setting
	(install_packages)
	set -- $?
	rm $setting
	return "$1"
)

section_fs() {
	local peer round
	local -a peers

	head_line "fs: peers: ${PEERS:?}, rounds: $REPS, scale: ${SCALE:-1}; paxfs: $NODES servers, $DATA_GROUPS groups"
	prepare_mounts || return
	need_helper fsbench
	read -ra peers <<<"$PEERS"
	peers_install "${peers[@]}"
	if [[ ${PARTS:-} == *postgres* ]]; then
		postgres_install >"$T/install.log" 2>&1 || die "PostgreSQL cannot be installed: $(tail -n 1 "$T/install.log")"
		chmod 711 "$T" # for its user
	fi
	mkdir -p "$OUT/fs"
	rm -f "$OUT"/fs/* "$T/fs.txt"
	for round in $(seq "$REPS"); do
		for peer in "${peers[@]}"; do compare_measure "$peer" "$round"; done
	done
	compare_table "${peers[@]}" | tee "$OUT/fs/table.md"
}
