# shellcheck shell=bash
# Views without `paxfs txn`: mount/control_protocol.h on descriptor 7.

channel() { # channel MOUNT
	CONTROL=$1/$(getfattr --absolute-names --only-values -n paxfs.control "$1")
	exec 7<>"$CONTROL/control"
}
send() { printf '%s\0' "$*" >&7; }
receive() { # all records up to "end", a line each in $records; fails unless the request succeeded
	local more
	records=
	until [[ $'\n'$records == *$'\nend '* ]]; do
		more=$(timeout 120 dd bs=16k count=1 status=none <&7 | tr '\0' '\n')
		[ -n "$more" ] || return 2
		records+=$more$'\n'
	done
	[[ $'\n'$records == *$'\nend 0 '* ]]
}
request() { send "$@" && receive; }
must() { request "$@" || die "$*: $records"; }
view_begin() { # view_begin [held|kept]: sets ID, and V to the view's root
	must begin "${1:-held}" "a test"
	read -r _ ID _ <<<"$records"
	export V=$CONTROL/txn/$ID/root
}

# Other users cannot pass the view's own directory, so suites get it at $T/view.
bound_begin() { channel "$MNT" && view_begin held && mkdir -p "$T/view" && mount --bind "$V" "$T/view"; }
bound_commit() { must commit "$ID" && umount "$T/view"; }
