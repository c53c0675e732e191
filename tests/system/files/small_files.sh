#!/bin/bash
# Work on many small files, judged by counts of requests.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"

at_most() { [ "$1" -le "$2" ] || die "$1 $3, more than $2"; }
fresh_mount() { # fresh_mount OPTIONS
	unmount_quietly "$MNT2"
	EP=$(store_endpoints) MOUNT_OPTIONS=$1 second_mount
}
# Sets `reads`. A lease that lapses on a busy machine costs a read, so the cases leave a margin.
archive() { # archive TAR_ARGUMENT...
	reads=$(mount_figure "$MNT2" reads)
	tar -cf "$T/read.tar" -C "$MNT2/tree" "$@"
	reads=$(($(mount_figure "$MNT2" reads) - reads))
	echo "$reads reads"
	tar -df "$T/read.tar" -C "$T/tree"
}
few_reads() { # few_reads OPTIONS TAR_ARGUMENT...: in the best of three tries, for the same reason
	for _ in 1 2 3; do
		fresh_mount "$1"
		archive "${@:2}"
		[ "$reads" -gt 60 ] || break
	done
	at_most "$reads" 60 "reads for 300 files with $1"
}
kernel_requests() { # to MNT, without those that no caller waits for
	curl -sf "http://$("$PAXFS" local status --data "$T/data" -o json | jq -r '.[-1].metrics')/metrics" |
		awk '/^paxfs_fs_calls_total/ && !/"(forget|release)"/ { sum += $2 } END { print sum }'
}
store_requests() { echo $(($(mount_figure "$MNT" reads) + $(mount_figure "$MNT" writes))); }
costs() { # costs KERNEL_REQUESTS STORE_REQUESTS COMMAND...
	local store kernel
	store=$(store_requests)
	kernel=$(kernel_requests)
	"${@:3}"
	kernel=$(($(kernel_requests) - kernel))
	store=$(($(store_requests) - store))
	echo "$3: $kernel requests of the kernel, $store to the store"
	[ "$kernel" -ge 100 ]
	at_most "$kernel" "$1" "requests of the kernel"
	at_most "$store" "$2" "requests to the store"
}

test_start() {
	local dir
	MOUNT_OPTIONS=cache=fsync store_up 3 2
	"$PAXFS" balance --off # leases end when it moves a leader
	for dir in "$T"/tree/{1..3}; do
		mkdir -p "$dir"
		head -c 400K /dev/urandom | split -b 4K - "$dir/"
	done
	cp -a "$T/tree" "$MNT"
	sync "$MNT/tree"
}
test_a_cold_tar_fetches_files_together() {
	local options
	for options in lease cache=close cache=fsync; do few_reads $options .; done
}
test_so_does_one_in_the_order_of_names() { few_reads lease --sort=name .; }
test_no_read_ahead_fetches_each_file_alone() {
	fresh_mount readahead=0
	archive 1
	[ "$reads" -ge 100 ]
}
test_two_files_lease_few_names_of_a_large_directory() {
	local names
	mkdir "$MNT/large"
	head -c 500 /dev/zero | split -b 1 - "$MNT/large/"
	mapfile -t names < <(find "$MNT/large" -type f -printf 'large/%f\n')
	fresh_mount lease
	env -C "$MNT2" cat "${names[@]:200:2}" >/dev/null
	cat "$MNT2/${names[202]}" >/dev/null # waits for the batch
	at_most "$(mount_figure "$MNT2" leased)" 300 "leased inodes"
}
test_a_prefetched_file_shows_a_later_write() {
	local names name
	fresh_mount lease
	mapfile -t names < <(find "$MNT2/tree/1" -type f -printf '1/%f\n')
	archive "${names[@]:0:60}"
	at_most "$reads" 30 "reads for 60 files"
	for name in "${names[@]:60:10}"; do
		head -c 4K /dev/urandom | tee "$T/new" 1<>"$MNT/tree/$name"
		touch -r "$T/tree/$name" "$MNT/tree/$name"
		cmp "$T/new" "$MNT2/tree/$name"
	done
}
# One more request for each of the 100 files, or one wait for the store, exceeds a limit.
test_unpacking_and_deleting_return_from_memory() {
	tar -cf "$T/flat.tar" -C "$T/tree/2" .
	mkdir "$MNT/flat"
	costs 1320 90 tar -xf "$T/flat.tar" -C "$MNT/flat" --strip-components=1
	costs 490 90 rm -rf "$MNT/flat"
}
run_tests
