#!/bin/bash
# Large files over TLS and TCP, which the nodes' network workers carry. `make tsan-mounts` runs this too.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
export TSAN_OPTIONS="log_path=$T/race ignore_noninstrumented_modules=1 atexit_sleep_ms=0" # as in threads.sh
SIZE=4M
! grep -q __tsan_init "$PAXFS" || SIZE=320K # enough for each kind of job; more would stall the slow loops

at() { echo "192.0.2.1:$((7400 + $1))"; } # calls to a loopback address would take the Unix socket
export PAXFS_ENDPOINTS=192.0.2.1:7401,192.0.2.1:7402,192.0.2.1:7403
has_workers() { grep -qx net /proc/"$(pid_of "n$1")"/task/*/comm; }
copy_loop() {
	while [ -e "$T/copying" ]; do
		head -c "$SIZE" /dev/urandom >"$T/source$1"
		dd if="$T/source$1" of="$MNT/file$1" bs=1M conv=notrunc,fsync status=none
		stored_as "$T/source$1" "$MNT/file$1"
		echo >>"$T/copies"
	done
}
has_copied() { [ "$(wc -l <"$T/copies")" -ge "$1" ]; }
beside_copies() { # beside_copies COMMAND...
	local first second
	: >"$T/copies"
	touch "$T/copying"
	copy_loop 1 3>&- &
	first=$!
	copy_loop 2 3>&- &
	second=$!
	until_true 120 has_copied 1
	"$@"
	until_true 120 has_copied $(($(wc -l <"$T/copies") + 2))
	rm "$T/copying"
	wait $first
	wait $second
}
end_mount() {
	kill -KILL "$(pid_of mount)"
	until_true 20 gone "$(pid_of mount)"
	unmount_quietly "$MNT"
}
read_until_it_fails() { while stored_as "$T/source1" "$MNT/file1"; do echo >>"$T/copies"; done; }
beside_a_reader() { # beside_a_reader COMMAND...: that makes it fail
	local reader
	: >"$T/copies"
	read_until_it_fails >"$T/reader" 2>&1 3>&- &
	reader=$!
	until_true 120 has_copied 1
	"$@"
	until_true 120 gone $reader
	if grep differ "$T/reader"; then false; fi
}

test_start() {
	ip address add 192.0.2.1/32 dev lo
	ip link set lo mtu 1500 # with less than loopback's own, the nodes use send windows
	found 3 1
	faulty_mount
	echo small >"$MNT/small"
	if has_workers "$(leader_of 1)"; then die "small calls have started a worker"; fi
}
test_the_leader_is_killed() {
	local leader
	leader=$(leader_of 1)
	beside_copies node_kill "$leader"
	has_workers "$(leader_of 1)" # a follower may get its blocks in pieces too small for a worker
	serve "$leader" --id "$leader"
	soon all_serving
}
test_the_key_rotates() { beside_copies px access rotate --yes -t 100; }
test_a_reading_mount_is_killed() {
	beside_a_reader end_mount
	endpoints
	faulty_mount
	stored_as "$T/source2" "$MNT/file2"
}
test_a_reading_mount_is_revoked() {
	beside_a_reader px access revoke mounts
	end_mount
}
test_copies_are_equal_and_no_process_has_a_race() {
	local n
	px scrub --wait -t 100
	for n in 1 2 3; do
		node_alive $n
		node_kill $n TERM
	done
	if grep 'bad frame' "$T"/data/*.log; then false; fi
	! compgen -G "$T/race.*" || { cat "$T"/race.* >&3 && false; }
}
run_tests
