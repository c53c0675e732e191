# shellcheck shell=bash
# Sourced by run.sh: the section `confined`, a mount whose key is confined to a volume beside a trusted mount of that
# volume. It uses the closed store of access.sh.
CONFINED_PAIRS=${CONFINED_PAIRS:-200}

confined_mode() { # confined_mode OPTION
	local key dir=$T/tls/mnt

	for key in trusted confined; do
		PAXFS_KEY_FILE=$T/tls/$key.key mount_up "$PAXFS_ENDPOINTS" "$dir.$key" "subdir=/volume,$1"
		mkdir "$dir.$key/$key.$1"
	done
	"${here:?}/pairs.pl" "$dir.confined/confined.$1" "$dir.trusted/trusted.$1" "$CONFINED_PAIRS" >"$T/pairs" ||
		die "confined: a call has failed"
	sed "s/^/$(printf '%-12s' "$1")/" "$T/pairs" | tee -a "$OUT/confined.txt"
	mounts_down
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
	head_line "confined: speed against a trusted mount; median and quartiles of $CONFINED_PAIRS pairs"
	: >"$OUT/confined.txt"
	access_with tls confined_all
}
