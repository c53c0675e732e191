#!/bin/bash
# Work on many small files, judged by counts of requests.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"

at_most() { [ "$1" -le "$2" ] || die "$1 $3, more than $2"; }
fresh_mount() { # fresh_mount OPTIONS
	unmount_quietly "$MNT2"
	MOUNT_OPTIONS=$1 second_mount
}
# Sets `reads`. A lease that lapses on a busy machine costs a read, so the cases leave a margin.
archive() { # archive TAR_ARGUMENT...
	reads=$(mount_figure "$MNT2" reads)
	tar -cf "$T/read.tar" -C "$MNT2/tree" "$@"
	reads=$(($(mount_figure "$MNT2" reads) - reads))
	echo "$reads reads"
	tar -df "$T/read.tar" -C "$T/tree"
}

test_start() {
	local dir
	store_up 3 2
	"$PAXFS" balance --off # leases end when it moves a leader
	for dir in "$T"/tree/{1..3}; do
		mkdir -p "$dir"
		head -c 400K /dev/urandom | split -b 4K - "$dir/"
	done
	cp -a "$T/tree" "$MNT"
}
test_a_cold_tar_fetches_files_together() {
	local options
	for options in lease cache=close cache=fsync; do
		fresh_mount $options
		archive .
		at_most "$reads" 60 "reads for 300 files with $options"
	done
}
test_so_does_one_in_the_order_of_names() {
	fresh_mount lease
	archive --sort=name .
	at_most "$reads" 60 "reads for 300 files"
}
test_no_read_ahead_fetches_each_file_alone() {
	fresh_mount readahead=0
	archive 1
	[ "$reads" -ge 100 ]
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
run_tests
