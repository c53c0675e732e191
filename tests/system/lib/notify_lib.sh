# shellcheck shell=bash
# For the tests of -o notify. Programs write on $MNT, and watchers wait on $MNT2, whose log is $LOG.
# shellcheck disable=SC2034 # the tests use ANCHOR and S
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"

LOG=$T/notify.log
EVENTS=create,delete,modify,attrib,close_write,move,move_self,delete_self
CLEANUP=notify_cleanup

end_helpers() {
	local pid
	[ ! -e "$T/helpers" ] || while read -r pid; do
		kill -KILL "$pid" 2>/dev/null || continue
		until_true 10 has_ended "$pid"
	done <"$T/helpers"
	rm -f "$T/helpers"
}
has_ended() { gone "$1" || [ "$(cut -d' ' -f3 "/proc/$1/stat")" = Z ]; }
notify_cleanup() {
	end_helpers
	unmount_quietly "$T/writer"
	cleanup
}
helper() { # helper COMMAND...: it runs until the next `subscribe`
	"$@" 3>&- &
	echo $! >>"$T/helpers"
}

subscribe() { # subscribe OPTIONS: mounts anew, and sets ANCHOR
	end_helpers
	unmount_quietly "$MNT2"
	mkdir -p "$MNT2"
	PAXFS_ENDPOINTS=$(store_endpoints)
	export PAXFS_ENDPOINTS
	PAXFS_KEY_FILE=$(mount_key) "$PAXFS" mount -f "$PAXFS_ENDPOINTS" "$MNT2" -o "$1" >"$LOG" 2>&1 3>&- &
	ANCHOR=$!
	until_true 60 mountpoint -q "$MNT2"
}
new_tree() { # new_tree [OPTIONS]: $W is a new tree on $MNT, and $S the same on a new subscriber
	W=$(mktemp -d "$MNT/XXXXXX")
	chmod 755 "$W"
	S=$MNT2/${W##*/}
	subscribe "notify=/${W##*/}${1:+,$1}"
}

listen() { # listen NAME DIR [ARGUMENT...]: inotifywait in DIR, by default for all below; writes $T/NAME
	local name=$1 dir=$2
	shift 2
	[ $# -gt 0 ] || set -- -r .
	: >"$T/$name.err"
	helper env -C "$dir" inotifywait -m -e "$EVENTS" --format '%e %w%f' "$@" >"$T/$name" 2>"$T/$name.err"
	until_true 30 grep -q 'Watches established' "$T/$name.err"
}
heard() { grep -qxF "$1" "$T/events"; }
hears() { # hears LINE...
	local line
	for line in "$@"; do
		until_true "${PATIENCE:-20}" heard "$line" || die "no event \"$line\" in: $(cat "$T/events" "$LOG")"
	done
}
never_heard() { ! grep -E "$1" "$T/events" || die "an event matches $1"; }
catch_up() { # the subscriber has told all changes so far
	local mark=mark.$RANDOM$RANDOM
	mkdir "$W/$mark"
	hears "CREATE,ISDIR ./$mark"
	rmdir "$W/$mark"
	hears "DELETE,ISDIR ./$mark"
}
no_replay_failed() { [ "$(mount_figure "$MNT2" failed_replays)" = 0 ] || die "$(cat "$LOG")"; }
listing() { (cd "$1" && find . -mindepth 1 -printf '%y %p\n' | sort); }
