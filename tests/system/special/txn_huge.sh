#!/bin/bash
# Very large transactions: their time, the mount's memory, and the pauses of other writers. Needs a quiet machine.
#
#   TXN_FILES (100000), TXN_GB (10), HUGE_NODES (1)
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"

FILES=${TXN_FILES:-100000}
GB=${TXN_GB:-10}
MOUNT_MIB=512
PAUSE_MS=100

now_ms() { echo $((${EPOCHREALTIME/./} / 1000)); }
at_most() { [ "$2" -le "$3" ] || die "$1: $2, at most $3"; } # at_most WHAT VALUE LIMIT

write_while() { # write_while PID DIR: prints the longest pause of each second
	while ! gone "$1"; do
		"$PROG/../../../bench/stall" "$(mktemp -d "$2/others.XXXXXX")" 1 | awk '$1 == "longest_stall" { print int($2) }'
	done
}

# commit_of COMMAND: runs it in a view, and commits beside a writer on each mount. Sets MS and PAUSE.
commit_of() {
	local view began ran commit peak

	began=$(now_ms)
	view=$("$PAXFS" txn begin --mount "$MNT2")
	(cd "$view" && bash -ec "$1")
	ran=$(now_ms)
	{ "$PAXFS" txn commit "$view" && now_ms >"$T/ended"; } &
	commit=$!
	write_while $commit "$MNT" >"$T/pauses.other" &
	write_while $commit "$MNT2" >"$T/pauses.own"
	wait $commit
	wait $!
	MS=$(($(cat "$T/ended") - began))
	PAUSE=$(sort -n "$T"/pauses.* | tail -n 1)
	peak=$(awk '$1 == "VmHWM:" { print int($2 / 1024) }' "/proc/$(server_of "$(cat "$T/worker")")/status")
	note "$MS ms, of which $((MS + began - ran)) for the commit; longest pause ${PAUSE:=0} ms; mount: at most $peak MiB"
	at_most "MiB of the mount" "$peak" $MOUNT_MIB
	echo "$PAUSE" >>"$T/pauses"
}

files_in() { # files_in DIR COUNT TEXT: a command that writes so many files, 100 to a directory
	echo "mkdir -p $1; cd $1; seq 0 $(($2 / 100 - 1)) | xargs mkdir -p
		for ((i = 0; i < $2; i++)); do echo $3 \$i >\$((i / 100))/\$i; done"
}
count_of() { grep -rl "^$2 " "$MNT/$1" | wc -l; } # count_of DIR TEXT

test_start() {
	store_up "${HUGE_NODES:-1}" 16
	mkdir "$MNT2"
	"$PAXFS" mount --foreground "$EP" "$MNT2" >"$T/data/worker.log" 2>&1 3>&- &
	echo $! >"$T/worker"
	disown
	until_true 60 grep -q " $MNT2 fuse" /proc/mounts
}
test_ten_times_the_files_take_at_most_twelve_times_the_time() {
	local small

	commit_of "$(files_in few $((FILES / 10)) new)"
	small=$MS
	commit_of "$(files_in many "$FILES" new)"
	at_most "ms for ten times the files" "$MS" $((12 * small))
}
test_all_files_change_beside_gigabytes_of_new_data() {
	commit_of "$PROG/hugeplay write big $((GB * 1000000000 / 1048576 * 1048576 + 1048576)); $(files_in many "$FILES" changed)"
	[ "$(count_of many changed)" -eq "$FILES" ]
	"$PROG/hugeplay" verify "$MNT/big" "$(stat -c %s "$MNT/big")"
}
test_all_files_go() {
	commit_of "rm -r many big"
	[ ! -e "$MNT/many" ]
}
test_other_writers_hardly_paused() { at_most "ms of the longest pause" "$(sort -n "$T/pauses" | tail -n 1)" $PAUSE_MS; }
test_the_store_is_whole() { "$PAXFS" fsck --endpoints "$(store_endpoints)"; }
run_tests
