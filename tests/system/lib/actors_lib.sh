# shellcheck shell=bash
# Several programs that answer each line of their input, each under a name.
declare -A actor_in actor_out actor_pid

actor() { # actor NAME COMMAND...
	local fd
	mkfifo "$T/to" "$T/from"
	(
		for fd in "${actor_in[@]}"; do exec {fd}>&-; done
		exec "${@:2}" <"$T/to" >"$T/from"
	) &
	actor_pid[$1]=$!
	exec {fd}>"$T/to"
	actor_in[$1]=$fd
	exec {fd}<"$T/from"
	actor_out[$1]=$fd
	rm "$T/to" "$T/from"
}
tell() { echo "$2" >&"${actor_in[$1]}"; } # tell NAME LINE
answers() { # answers NAME TEXT: its next line
	local got=
	read -r -t 120 got <&"${actor_out[$1]}" || true
	[ "$got" = "$2" ] || die "$1: \"$got\" instead of \"$2\""
}
says() { tell "$1" "$3" && answers "$1" "$2"; } # says NAME TEXT LINE
does() { # does NAME LINE...: it answers each with "ok"
	local line
	for line in "${@:2}"; do says "$1" ok "$line"; done
}
is_silent() { ! read -r -t 0 <&"${actor_out[$1]}"; }
ends() { # ends NAME...
	local name fd
	for name; do
		fd=${actor_in[$name]}
		exec {fd}>&-
		unset "actor_in[$name]"
		wait "${actor_pid[$name]}"
	done
}

# ---- a second mount with a log ----

LOG=$T/data/mount2.log
mount2() { # mount2 [OPTIONS]: $MNT2 anew, with an empty $LOG
	! mountpoint -q "$MNT2" || "$PAXFS" umount "$MNT2"
	mkdir -p "$MNT2"
	: >"$LOG"
	PAXFS_KEY_FILE=$(mount_key) "${PROGRAM:-$PAXFS}" mount -f "$(store_endpoints)" "$MNT2" \
		-o "${1:-rw}${MOUNT_OPTIONS:+,$MOUNT_OPTIONS}" >>"$LOG" 2>&1 3>&- &
	echo $! >"$T/anchor2"
	until_true 60 mountpoint -q "$MNT2"
}
