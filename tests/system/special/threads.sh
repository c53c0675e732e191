#!/bin/bash
# Nodes, mounts and commands that are built with ThreadSanitizer (`make tsan-mounts`) use their threads.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
# RocksDB is not instrumented, so the sanitizer does not see how it orders its own calls of the C library.
export TSAN_OPTIONS="log_path=$T/race ignore_noninstrumented_modules=1 atexit_sleep_ms=0"

test_start() {
	grep -q __tsan_init "$PAXFS" || die "$PAXFS lacks the sanitizer: run make tsan-mounts"
	head -c 512K /dev/urandom >"$T/random"
	store_up 3 2
}
test_a_planted_race_is_reported() {
	gcc -fsanitize=thread -xc -o "$T/planted" - <<-'END'
		#include <pthread.h>
		int n, done;
		void *add(void *p) { n++; __atomic_store_n(&done, 1, __ATOMIC_RELAXED); return p; }
		int main(void) {
			pthread_t t;
			pthread_create(&t, 0, add, 0);
			while (!__atomic_load_n(&done, __ATOMIC_RELAXED));
			return pthread_join(t, add(0));
		}
	END
	TSAN_OPTIONS+=" log_path=$T/planted exitcode=0" "$T/planted"
	grep 'data race' "$T"/planted.*
}
work() { # work DIR NAME
	local i
	cp "$T/random" "$1/$2"
	for i in $(seq 5); do
		flock "$1/log" tee -a "$1/log" "$1/$2.new" <<<"$i"
		mv "$1/$2.new" "$1/$2.$i"
		cat "$1/log"
	done >/dev/null
	sync "$1/$2"
}
test_two_mounts_in_each_mode() {
	local mode
	EP=$(store_endpoints)
	for mode in rw cache=close cache=fsync; do
		mkdir "$MNT/$mode"
		touch "$MNT/$mode/log"
		MOUNT_OPTIONS=$mode second_mount
		work "$MNT/$mode" a &
		work "$MNT2/$mode" b
		wait $!
		cmp "$T/random" "$MNT/$mode/b"
		"$PAXFS" umount "$MNT2"
	done
}
test_a_transaction() { "$PAXFS" txn --mount "$MNT" -- cp "$T/random" "$MNT/copy"; }
test_a_node_catches_up() {
	kill_node 1
	work "$MNT" c
	restart_nodes
	until_true 60 all_serving
}
test_commands() {
	export PAXFS_ENDPOINTS
	PAXFS_ENDPOINTS=$(store_endpoints)
	"$PAXFS" scrub --wait -t 120
	"$PAXFS" backup -t 120 --compress zstd "$T/archive"
	"$PAXFS" restore "$T/archive" --path rw --into restored -t 120
	cmp "$T/random" "$MNT/restored/a"
}
test_no_process_has_a_race() {
	"$PAXFS" local down --data "$T/data"
	! compgen -G "$T/race.*" || { cat "$T"/race.* >&3 && false; }
}
run_tests
