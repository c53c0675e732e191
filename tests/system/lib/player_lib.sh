# shellcheck shell=bash
# A process with open files (fdplay_main.c).
# ask LINE: its answer in $got; hear ANSWER LINE: it must be that.
player_start() {
	mkfifo "$T/to" "$T/from"
	"$PROG/fdplay" <"$T/to" >"$T/from" &
	PLAYER=$!
	exec 5>"$T/to" 6<"$T/from"
	rm "$T/to" "$T/from" # both sides are open; if the test fails, the next one can make them again
}
ask() {
	echo "$*" >&5
	read -r -t 60 got <&6
}
hear() {
	local want=$1
	shift
	ask "$@"
	[ "$got" = "$want" ] || die "$*: \"$got\" instead of \"$want\""
}
player_end() {
	exec 5>&-
	wait "$PLAYER"
	exec 6<&-
}
