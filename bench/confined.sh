# shellcheck shell=bash
# Sourced by run.sh: the section `confined`, a mount whose key is confined to a volume beside a trusted mount of that
# volume. It uses the closed store of access.sh.
CONFINED_ROUNDS=${CONFINED_ROUNDS:-11}
CONFINED_PAIRS=${CONFINED_PAIRS:-20}

# Two equal mounts can differ by a tenth as long as they live. So each round has new ones, in alternating order.
confined_round() { # confined_round OPTION NUMBER
	local key keys='trusted confined' dir=$T/tls/mnt

	(($2 % 2)) || keys='confined trusted'
	for key in $keys; do
		PAXFS_KEY_FILE=$T/tls/$key.key mount_up "$PAXFS_ENDPOINTS" "$dir.$key" "subdir=/volume,$1"
		mkdir "$dir.$key/$key.$1.$2"
	done
	"${here:?}/pairs.pl" "$dir.confined/confined.$1.$2" "$dir.trusted/trusted.$1.$2" "$CONFINED_PAIRS" >>"$T/pairs" ||
		die "confined: a call has failed"
	mounts_down
}

confined_mode() { # confined_mode OPTION
	local round

	: >"$T/pairs"
	for round in $(seq "$CONFINED_ROUNDS"); do confined_round "$1" "$round"; done
	sed 's/ (.*//' "$T/pairs" | LC_ALL=C sort | awk -v mode="$1" -v n="$CONFINED_ROUNDS" '
		{ratio[(NR - 1) % n] = $NF}
		NR % n == 0 {printf "%-12s%s %s (%s to %s)\n", mode, substr($0, 1, 10), ratio[int(n / 2)], ratio[0], $NF}' |
		tee -a "$OUT/confined.txt"
}

confined_all() {
	local mode

	access_up "$DATA_GROUPS"
	{
		"$PAXFS" balance --off && "$PAXFS" volume create /volume &&
			"$PAXFS" access grant mount trusted --make-key "$T/tls/trusted.key" &&
			"$PAXFS" access grant mount confined --volume /volume --cache-fsync --make-key "$T/tls/confined.key"
	} >"$T/up.log" 2>&1 || die "confined: $(tail -n 1 "$T/up.log")"
	for mode in rw cache=close cache=fsync; do confined_mode $mode; done
	access_down
}

section_confined() {
	prepare_mounts || return
	access_enter confined || return 0
	head_line "confined: speed against a trusted mount; median and range of $CONFINED_ROUNDS rounds"
	: >"$OUT/confined.txt"
	access_with tls confined_all
}
