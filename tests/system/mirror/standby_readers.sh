#!/bin/bash
# Readers of a standby see no private snapshot, and cannot fill it.
# shellcheck source=tests/system/lib/mirror_lib.sh
. "$(dirname "$0")/../lib/mirror_lib.sh"

end_readers_test() {
	unmount_quietly "$T/exported"
	sites_down
	umount -l "$T/b/data"
	cleanup
}
CLEANUP=end_readers_test

test_start() {
	mkdir -p "$T/b/data" "$T/exported"
	mount -t tmpfs -o size=1G paxfs-test "$T/b/data"
	sites_up 1
	at b snapshot schedule --hourly 0 --daily 0
	random_file "$A/file" 16M
	step --keep 0s
}
test_a_full_standby_drops_the_step_of_a_stalled_backup() {
	local held unheld backup
	held=$(latest_step)
	mkfifo "$T/pipe"
	become b backup - >"$T/pipe" &
	backup=$!
	exec 7<"$T/pipe"
	head -c 1 <&7 >/dev/null
	step
	unheld=$(latest_step)
	step
	until_true 30 test ! -e "$B/$unheld"
	[ -d "$B/$held" ]
	leave_free 40 "$T/b/data"
	until_true 30 test ! -e "$B/$held"
	leave_free 800 "$T/b/data"
	exec 7<&-
	if wait $backup; then die 'the backup has succeeded'; fi
	standby_equals_source
}
test_an_export_hides_private_snapshots() {
	local private
	at b snapshot schedule --daily 2
	until_true 30 step
	private=$(latest_step)
	step
	at b mount -o export "$(endpoints_of b)" "$T/exported"
	cmp "$A/file" "$T/exported/latest/file"
	[ -d "$B/$private" ]
	[ ! -e "$T/exported/$private" ]
}
test_a_read_only_key_mounts_it() {
	unmount_quietly "$T/exported"
	at b access close --yes
	at b access grant mount reader --read-only --make-key "$T/reader.key"
	at b mount -o "keyfile=$T/reader.key" "$(endpoints_of b)" "$T/exported"
	flock "$T/exported/latest/file" cmp "$A/file" "$T/exported/latest/file"
	at b status -o json | jq -e 'all(.nodes[].refused; .role == 0)'
}
run_tests
