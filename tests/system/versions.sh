#!/bin/bash
# Nodes, mounts and commands of the last release beside those of this tree: the nodes are replaced one by one,
# and back again, under a mount of each version. Builds the release from git, unless OLD names its binary.
# shellcheck source=tests/system/lib.sh
. "$(dirname "$0")/lib.sh"

RELEASE=e8a9d79
OLD=${OLD:-$T/old/build/paxfs}
top=$(cd "$(dirname "$0")/../.." && pwd)

test_build_the_release() {
	[ ! -x "$OLD" ] || return 0
	git -c safe.directory='*' -C "$top" archive -o "$T/old.tar" "$RELEASE" ||
		die "this test needs commit $RELEASE: use a clone with its whole history"
	mkdir "$T/old"
	tar -C "$T/old" -xf "$T/old.tar"
	make -s -C "$T/old" BUILD=build OPT=-O0 SAN= all
}
see_each_other() { # see_each_other WRITER READER
	local i
	for i in $(seq 6); do
		[ ! -e "$2/d/$i" ]
		mkdir "$1/d/$i"
		[ -z "$(ls -A "$2/d/$i")" ]
		echo "$i" >"$1/d/f"
		[ "$(cat "$2/d/f")" = "$i" ]
		mv "$1/d/f" "$1/d/$i/"
		[ ! -e "$2/d/f" ]
		[ "$(ls "$2/d/$i")" = f ]
		chmod 600 "$1/d/$i/f"
		[ "$(stat -c %a "$2/d/$i/f")" = 600 ]
	done
	dd if="$T/random" of="$1/d/large" bs=1M seek=63 status=none
	cmp -i 0:63M "$T/random" "$2/d/large"
	rm -r "${1:?}"/d/*
	[ -z "$(ls "$2/d")" ]
}
all_agree() {
	see_each_other "$MNT" "$MNT2"
	see_each_other "$MNT2" "$MNT"
	until_true 30 "$OLD" status --endpoints "$(store_endpoints)"
	until_true 30 all_serving
}
replace() { # replace NODE BINARY
	local pid
	pid=$(node_pid "$1")
	kill "$pid"
	until_true 30 gone "$pid"
	"$2" local up --data "$T/data"
	[ "/proc/$(node_pid "$1")/exe" -ef "$2" ]
	all_agree
}
leased() { stat "$MNT2/d" && [ "$(mount_figure "$MNT2" from_memory)" -gt 0 ]; }

test_old_nodes() {
	PAXFS=$OLD store_up 3 4
	second_mount
	head -c 4M /dev/urandom >"$T/random"
	mkdir "$MNT/d"
	all_agree
	[ "$(mount_figure "$MNT2" from_memory)" -eq 0 ]
}
test_one_new_node() { replace 1 "$PAXFS"; }
test_two_new_nodes() { replace 2 "$PAXFS"; }
test_new_nodes() {
	replace 3 "$PAXFS"
	until_true 30 leased
	all_agree
}
test_back_to_old_nodes() {
	for node in 1 2 3; do replace $node "$OLD"; done
}
test_both_find_it_clean() {
	"$OLD" fsck --endpoints "$(store_endpoints)"
	"$PAXFS" fsck --endpoints "$(store_endpoints)"
	"$PROG/replicasame" "$(store_endpoints)" 60
}
run_tests
