# shellcheck shell=bash
# For tests of `paxfs txn`, as root and as an ordinary user. Source it after lib.sh.
# shellcheck disable=SC2034 # the tests read these variables

USER_ID=4002
chmod 755 "$T"
install -D "$PAXFS" "$T/build/paxfs"
install -d -m 777 "$T/out"
export PAXFS=$T/build/paxfs OUT=$T/out MNT MNT2 LC_ALL=C
# A command provokes a conflict through descriptor 8, which leads out of its mount namespace.
exec </dev/null 8<"${MNT2%/*}"

as=()
run() { "${as[@]}" "$@"; }
txn() { run "$PAXFS" txn "$@"; }
sh_txn() { txn "${@:2}" -- sh -ec "$1"; } # sh_txn SCRIPT OPTION...
fresh() { # a new working directory; $THERE is the live one through the second mount
	HERE=$(mktemp -d "$MNT/d.XXXXXX")
	export HERE THERE=/proc/self/fd/8/${MNT2##*/}/${HERE##*/} NAME=${HERE##*/}
	chmod 777 "$HERE"
	cd "$HERE" || return
	rm -f "$OUT"/*
	run sh -c 'echo 0 >n'
}
both() { # both FUNCTION
	fresh
	"$1"
	as=(setpriv --reuid "$USER_ID" --regid "$USER_ID" --groups 4010)
	fresh
	"$1"
}
ends() { # ends STATUS PATTERN COMMAND...: the pattern is for standard error, as one line
	local rc=0
	"${@:3}" >"$T/stdout" 2>"$T/stderr" || rc=$?
	if [ $rc != "$1" ] || ! { tr '\n' ' ' <"$T/stderr" && echo; } | grep -qE -- "$2"; then
		die "${as[*]} ${*:3}: status $rc: $(cat "$T/stderr")"
	fi
}
is() { [ "$1" = "$2" ] || die "\"$1\" instead of \"$2\""; }
json() { jq -en "input | $1" <(tail -n 1 "$T/stdout") >/dev/null || die "not $1: $(cat "$T/stdout")"; }
unchanged() { is "$(ls "$THERE") $(cat "$THERE/n")" 'n 0'; }
no_views() { [ "$("$PAXFS" txn ls -m "${1:-$MNT}" -o json)" = '[]' ]; }
start() { # start COMMAND...: in the background, as the leader of a process group; sets $job
	: >"$T/stderr"
	env --default-signal setsid "${as[@]}" "$@" 2>>"$T/stderr" 3>&- &
	job=$!
}
job_ends() { # job_ends STATUS
	local rc=0
	wait "$job" || rc=$?
	[ $rc = "$1" ] || die "status $rc instead of $1: $(cat "$T/stderr")"
}
in_namespace() { # in_namespace FUNCTION...: its mounts are shared, but not with this machine
	T=$T USER_ID=$USER_ID unshare -m bash -ec "mount --make-rshared /; as=(); $(declare -f); $*"
}
