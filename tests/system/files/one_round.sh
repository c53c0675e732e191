#!/bin/bash
# A rename between groups costs each group one log entry, and is safe once it has returned.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"

A=$MNT/d1
B=$MNT/other # in another group
BATCH=10

there_and_back() {
	perl -e '($from, $to, $count) = @ARGV;
		for (1 .. $count) { rename "$from/f", "$to/f" or die "$!\n"; ($from, $to) = ($to, $from) }' "$A" "$B" $BATCH
}
# A call that comes 5 ms late shares no entry, so a busy machine needs several tries. Four entries wind up the last rename.
# Without the early answer, each rename takes at least three.
batch_shares_entries() {
	local before entries
	before=$(log_entries)
	there_and_back
	entries=$(($(log_entries) - before))
	echo "$entries log entries for $BATCH renames" >"$T/entries.log"
	[ $entries -le $((2 * BATCH + 4)) ]
}

test_start() {
	local dir
	store_up 3 4
	"$PAXFS" balance --off -e "$(store_endpoints)"
	mkdir "$MNT"/d{1..24}
	for dir in "$MNT"/d*; do [ "$(group_of "$dir")" = "$(group_of "$A")" ] || break; done
	mv "$dir" "$B"
	[ "$(group_of "$B")" != "$(group_of "$A")" ]
	echo data >"$A/f"
}
test_a_rename_takes_two_entries() {
	until_true 60 batch_shares_entries
}
test_also_beside_open_files() {
	echo x | tee "$A/open" >"$B/open"
	exec 4<"$A/open" 5<"$B/open"
	until_true 60 batch_shares_entries
}
test_it_survives_the_death_of_all_nodes() {
	local from=$A to=$B pids pid
	for _ in 1 2 3 4; do
		pids=("$(node_pid 1)" "$(node_pid 2)" "$(node_pid 3)")
		perl -e 'rename shift, shift or die "$!\n"; kill KILL => @ARGV' "$from/f" "$to/f" "${pids[@]}"
		for pid in "${pids[@]}"; do until_true 10 gone "$pid"; done
		restart_nodes
		[ "$(cat "$to/f")" = data ]
		[ ! -e "$from/f" ]
		read -r from to <<<"$to $from"
	done
	"$PAXFS" fsck -e "$(store_endpoints)"
}

run_tests
