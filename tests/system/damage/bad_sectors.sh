#!/bin/bash
# Sectors whose reads fail with EIO, and missing block files: the node says so, and repairs itself.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
CLEANUP=leave
NODE_OPTIONS=(--no-leases)

leave() {
	unmount_quietly "$MNT"
	umount -l "$T/data" 2>/dev/null
	fault_cleanup
}
says() { grep -qE -- "$2" "$T/data/n$1.log" || die "node $1 does not say: $2"; }
stop() {
	endpoints
	node_kill "$1" TERM
	: >"$T/data/n$1.log"
}
serve_with_bad_sector() { # serve_with_bad_sector N FILE BYTE
	ln -f "$2" "$T/data/bad$1" # no other file gets its inode
	LD_PRELOAD=$FAULTIO FAULTIO_SECTOR=$3:$T/data/bad$1 serve "$1"
}
# shellcheck disable=SC2317 # called by soon
reads_all() { # reads_all N PATTERN: and adds a table to each engine
	px put more yes
	"$PROG/replicasame" "$EP" 1 || true
	"$PROG/replicasame" "$EP" 1 flush || true
	says "$@"
}
healed() {
	local name
	soon px status
	"$PROG/replicasame" "$EP" 60
	for name in blob cells; do px get $name | cmp - "$T/$name"; done
}
# shellcheck disable=SC2317 # called by soon
has_cells() {
	local n
	head -c 512K /dev/urandom >"$T/cells"
	dd if="$T/cells" of="$MNT/cells" bs=1M conv=fsync status=none
	"$PROG/replicasame" "$EP" 60
	for n in 1 2 3; do data_files $n "$T/cells" 0 | grep /blocks/ || return 1; done
}
unreadable_data() { # unreadable_data N NAME
	local file
	stop "$1"
	file=$(data_files "$1" "$T/$2" 0 | tail -n 1)
	serve_with_bad_sector "$1" "$file" "$(perl -0777 -e 'my $data = <>; print index(<>, substr($data, 0, 16))' "$T/$2" "$file")"
	soon reads_all "$1" 'this replica is repaired'
	healed
}

test_start() {
	mkdir "$T/data"
	truncate -s 4G "$T/disk"
	mkfs.ext4 -q "$T/disk"
	mount -o loop "$T/disk" "$T/data"
	found 3 1
	px balance --off
	head -c 20K /dev/urandom >"$T/blob"
	px put blob -f "$T/blob"
	faulty_mount
	soon has_cells
}
test_a_cell() { unreadable_data 1 cells; }
test_a_blob() { unreadable_data 1 blob; }
# Nobody reads a file here.
test_missing_block_files() {
	for n in 2 3; do
		stop $n
		if [ $n = 2 ]; then rm -r "$T/data/n2/blocks"; else truncate -s 32K "$T/data/n3/blocks/0"; fi
		serve $n
		says $n 'blocks/0 is missing or cut short'
		soon says $n 'this replica is repaired'
		healed
	done
}
test_a_table() {
	endpoints
	for i in $(seq 30); do
		touch "$MNT/$i"
		setfattr -n user.x -v "0s$(head -c 60000 /dev/urandom | base64 -w 0)" "$MNT/$i"
	done
	"$PROG/replicasame" "$EP" 60
	stop 2
	serve_with_bad_sector 2 "$(find "$T/data/n2/engine" -name '*.sst' -size +1500k | sort | head -n 1)" 500000
	soon reads_all 2 'removed the old engine'
	says 2 'Input/output error'
	healed
}
test_the_unused_end_of_the_log() {
	stop 3
	log=$T/data/n3/log/00000001.wal
	serve_with_bad_sector 3 "$log" $(($(stat -c %s "$log") - 1))
	says 3 'wal cannot be read at byte'
	healed
}
run_tests
