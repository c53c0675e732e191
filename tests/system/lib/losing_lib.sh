# shellcheck shell=bash
# A mount that loses its locks. Each case has one of its own, $M, and works in $D; $S is the same directory on a
# healthy mount.
# shellcheck source=tests/system/lib/player_lib.sh
. "$(dirname "$0")/../lib/player_lib.sh"
M=$MNT2
LOG=$T/data/losing.log
WRAP=()

begin() { # begin [OPTIONS [PROGRAM]]
	drop_mount
	PAXFS_ENDPOINTS=$(store_endpoints)
	S=$(mktemp -d "$MNT/XXXXXX")
	D=$M/${S##*/}
	export PAXFS_ENDPOINTS D
	PAXFS_KEY_FILE=$(mount_key) "${WRAP[@]}" "${2:-$PAXFS}" mount -f "$PAXFS_ENDPOINTS" "$M" -o "${1:-rw}" \
		>"$LOG" 2>&1 3>&- &
	ANCHOR=$!
	until_true 20 mountpoint -q "$M"
}
drop_mount() {
	mkdir -p "$M"
	umount -cf "$M" 2>/dev/null || true
	unmount_quietly "$M"
}

newest_session() { "$PAXFS" clients -o json | jq --arg m ":$M" '[.[] | select(.name | endswith($m)).id] | max'; }
evict() { "$PAXFS" clients --evict "$(newest_session)"; }
logged() { grep -c "$1" "$LOG" || true; }
logged_more() { [ "$(logged "$1")" -gt "$2" ]; }
crash() {
	local before
	before=$(logged 'after a crash')
	kill -KILL "$(server_of "$ANCHOR")"
	until_true 30 logged_more 'after a crash' "$before"
}
lose() { # the mount knows of it afterwards
	local before
	before=$(logged 'closed session')
	sync "$D"
	evict
	flock "$D/probe" true || true
	until_true 30 logged_more 'closed session' "$before"
}
lost_are() { [ "$("$PAXFS" locks -o json | jq -r '.[] | select(.lost) | "\(.pid) \(.process)"')" = "$1" ]; }

# Instead of the player: a program that reads lines, and answers each one.
talk_to() {
	mkfifo "$T/in" "$T/out"
	"$@" <"$T/in" >"$T/out" &
	PLAYER=$!
	exec 5>"$T/in" 6<"$T/out"
	rm "$T/in" "$T/out"
}
# shellcheck disable=SC2016
OBEY='while read -r line; do if eval "$line" >&2; then echo ok; else echo failed; fi; done'
# shellcheck disable=SC2016
shell_with_lock() { talk_to "$@" bash -c "$OBEY" && hear ok 'exec 9>$D/lock; flock 9'; }
