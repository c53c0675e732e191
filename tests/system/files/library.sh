#!/bin/bash
# libpaxfs: the installed files, the example, and the library as a guest in a program.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
TREE=$(cd "$(dirname "$0")/../../.." && pwd)
# shellcheck source=tests/system/lib/view_lib.sh
. "$TREE/tests/system/lib/view_lib.sh"
THIRD=$T/view
export PKG_CONFIG_PATH=$T/prefix/lib/pkgconfig LC_ALL=C

installer() { # installer TARGET: while /etc is read-only
	unshare -m sh -ec 'mount --bind -o ro /etc /etc; exec "$@"' - \
		make -C "$TREE" -o all BUILD="${PAXFS%/*}" PREFIX="$T/prefix" "$1"
}
views_are() { "$PAXFS" txn ls -m "${2:-$MNT}" -o json | jq -e "map(.state) == [$1]"; }
says() { # says TEXT COMMAND...
	"${@:2}" >"$T/said" 2>&1 || true
	grep "$1" "$T/said" || die "${*:2}: $(cat "$T/said")"
}
guest() { # guest MOUNT THE_SAME_ELSEWHERE CASE...: each is silent, and leaves no view
	local name dir

	for name in "${@:3}"; do
		dir=$(mktemp -d "$1/$name.XXX")
		"$PROG/guest" "$name" "$dir" "$2/${dir##*/}" </dev/null >"$T/out" 2>&1 || die "$name: $(cat "$T/out")"
		[ ! -s "$T/out" ] || die "$name is not silent: $(cat "$T/out")"
		views_are '' "$1"
	done
}
third_mount() { # third_mount PROGRAM [OPTION...]
	unmount_quietly "$THIRD"
	PAXFS_KEY_FILE=$(mount_key) "$1" mount "$(store_endpoints)" "$THIRD" "${@:2}"
}

test_start() {
	chmod 755 "$T"
	store_up 3 4
	second_mount
	mkdir "$THIRD" "$MNT/bank"
	installer install
	cd "$T"
	cp prefix/share/doc/libpaxfs-dev/examples/bank.c .
	# shellcheck disable=SC2046 # several words
	cc -Wall -Wextra -Werror -o bank bank.c $(pkg-config --cflags --libs paxfs)
	for i in 0 1 2 3; do echo 1000 >"$MNT/bank/$i"; done
}

test_the_installed_interface() {
	local so=$T/prefix/lib/libpaxfs.so

	readelf -d "$T/bank" | grep -F '[libpaxfs.so.1]'
	[ "$(readelf -d "$so" | awk '/NEEDED/ && !/ld-linux/ {print $NF}')" = '[libc.so.6]' ]
	sed -n 's/^[a-z].*[ *]\(paxfs_[a-z_]*\)(.*/\1/p' "$T/prefix/include/paxfs.h" | sort >"$T/declared"
	nm -D --defined-only "$so" | awk '$2 != "A" {print $3}' | diff - <(sed 's/$/@@PAXFS_0.4/; /_with/s/4$/8/' "$T/declared")
	while read -r name; do [ -s "$T/prefix/share/man/man3/$name.3" ]; done <"$T/declared"
	! nm -Du "$so" | grep -E ' _*(abort|exit|assert|sigaction|signal|std(out|err)|v?[fd]?printf|puts|pthread_create)' ||
		die "a guest does not call that"
	cc -std=c89 -pedantic -Werror -fsyntax-only "$T/prefix/include/paxfs.h"
}

test_eight_processes_on_two_mounts() {
	local mounts=("$MNT" "$MNT2") expected=(1000 1000 1000 1000) pids=() p

	for p in {1..8}; do
		(for _ in {1..10}; do "$T/bank" "${mounts[p % 2]}/bank" $((p % 4)) $(((p + 1) % 4)) "$p"; done) &
		pids+=($!)
		: $((expected[p % 4] -= 10 * p, expected[(p + 1) % 4] += 10 * p))
	done
	for _ in 1 2 3; do
		# shellcheck disable=SC2016 # for awk
		"$PAXFS" txn -q -m "$MNT" -r 100 -- awk '{sum += $1} END {exit sum != 4000}' "$MNT"/bank/*
	done
	for p in "${pids[@]}"; do wait "$p"; done
	says "0 has less than 5000" "$T/bank" "$MNT/bank" 0 1 5000
	diff <(cat "$MNT2"/bank/*) <(printf '%s\n' "${expected[@]}")
}

test_the_example_of_the_manual() {
	# shellcheck disable=SC2046
	sed -n "/^    #include <paxfs.h>/,/^[^ ]/{s|/mnt/paxfs|$MNT|; /^ /p}" "$TREE/docs/use/transactions.md" |
		cc -o "$T/app" -xc - $(pkg-config --cflags --libs paxfs)
	mkdir "$MNT/site"
	says "program has aborted" "$T/app"
	mkdir -p "$MNT/new/page"
	"$T/app"
	rmdir "$MNT2/old" "$MNT2/site/page"
}

test_calls() { guest "$MNT" "$MNT2" steps conflicts retries modes touch refusals; }
test_files_that_stay_open() { guest "$MNT" "$MNT2" writers; }
test_threads_and_children() { guest "$MNT" "$MNT2" threads cancel forks; }

test_places() {
	ln -s "$MNT/bank" "$T/link"
	"$T/bank" "$T/link" 0 1 1
	"$T/bank" "$MNT/" bank/0 bank/1 1
	says "Not a paxfs mount" "$T/bank" "$T" 0 1 1
	says "No such file" "$T/bank" "$MNT/absent" 0 1 1
	says "Not a directory" "$T/bank" "$MNT/bank/0" 0 1 1
	says "Not a paxfs mount" "$PAXFS" txn -m "$MNT" -- "$T/bank" "$MNT/bank" 0 1 1
	view=$("$PAXFS" txn begin -m "$MNT")
	says "Not a paxfs mount" "$T/bank" "$view/bank" 0 1 1
	"$PAXFS" txn abort "$view"
	third_mount "$PAXFS" -o ro
	says "Read-only" "$T/bank" "$THIRD/bank" 0 1 1
	third_mount "$PAXFS" -o control_dir=.other,cache=fsync
	guest "$THIRD" "$MNT2" retries

	cp -r "$MNT/bank" "$MNT/branch"
	cd "$MNT/branch"
	chmod 711 .
	chown 1234 0 1
	setpriv --reuid 1234 --regid 1234 --clear-groups "$T/bank" . 0 1 1
	says "cannot update" setpriv --reuid 1234 --regid 1234 --clear-groups "$T/bank" . 0 2 1
	mv "$MNT2/branch" "$MNT2/moved"
	cp -r "$MNT2/bank" "$MNT2/branch"
	says "Stale" "$T/bank" . 0 1 1
	diff -r "$MNT2/bank" "$MNT2/branch"
}

lengthen_an_account() { "$T/bank" "$THIRD" bob ann 1000 && "$T/bank" "$THIRD" ann bob 1000; }
test_a_volume_that_is_mounted_alone() {
	"$PAXFS" volume create "$MNT/team"
	third_mount "$PAXFS" -o subdir=/team
	guest "$THIRD" "$MNT2/team" steps conflicts
	mv "$MNT2/team" "$MNT2/crew"
	echo 9 | tee "$THIRD/ann" >"$THIRD/bob"
	"$T/bank" "$THIRD" ann bob 1
	grep -x 10 "$MNT2/crew/bob"
	echo 9000 >"$THIRD/bob"
	head -c 2M /dev/urandom >"$THIRD/ballast"
	"$PAXFS" volume set "$MNT/crew" --quota 1M
	until_true 30 says quota lengthen_an_account
	"$T/bank" "$THIRD" ann bob 1
}

hold() { # hold HOW: sets pid. A line on descriptor 8 lets it go on; its child lives until the next hold
	rm -f "$T"/{go,alive,held}
	mkfifo "$T"/{go,alive}
	: >"$MNT/n"
	exec 8<>"$T/go" 9<>"$T/alive"
	"$PROG/guest" hold "$MNT" "$1" <"$T/go" 5<"$T/alive" >"$T/held" 8>&- 9>&- &
	pid=$!
	until_true 60 grep holding "$T/held"
	views_are '"open"'
}
ends_with() { echo >&8 && wait "$pid" && says "$1" cat "$T/held"; }

test_death_and_exec_abort_though_a_child_lives() {
	hold commit
	kill -KILL "$pid"
	until_true 30 views_are ''
	[ ! -s "$MNT2/n" ]
	hold exec
	echo >&8
	until_true 30 views_are ''
	kill "$pid"
	[ ! -s "$MNT2/n" ]
	hold commit
	"$PAXFS" txn abort -m "$MNT" "$("$PAXFS" txn ls -m "$MNT" -o json | jq -r '.[] | select(.command == "guest").id')"
	ends_with "was aborted"
}

test_versions_of_the_protocol() {
	channel "$MNT"
	must version 99
	[[ $records == 'version 2'$'\n'* ]]
	must version 1
	[[ $records == 'version 1'$'\n'* ]]
	! request version x || die "x is no version"
	exec 7>&-

	need_release
	third_mount "$RELEASE"
	guest "$THIRD" "$MNT2" steps conflicts retries forks
	"$PAXFS" txn -m "$THIRD" -- mkdir "$THIRD/new"
	"$RELEASE" txn -m "$MNT" -- mkdir "$MNT/new/old"
	view=$("$RELEASE" txn begin -m "$MNT")
	mkdir "$view/new/old/kept"
	"$RELEASE" txn commit "$view"
	[ -d "$MNT2/new/old/kept" ]
}

test_a_closed_session_is_retried() {
	third_mount "$PAXFS"
	id=$("$PAXFS" clients -e "$(store_endpoints)" -o json | jq -er --arg at "$THIRD" 'map(select(.name | endswith($at)).id | tonumber) | max')
	PAXFS_ENDPOINTS=$(store_endpoints) SESSION=$id guest "$THIRD" "$MNT2" evicted
}

is_committing() { request list && [[ $records == *committing* ]]; }

test_the_mount_dies() {
	hold commit
	kill -KILL "$(mount_pid)"
	until_true 10 gone "$(mount_pid)"
	ends_with "process has ended"
	exec 8>&- 9>&-
	restart_nodes

	hold commit
	channel "$MNT"
	for node in 1 2 3; do kill_node $node STOP; done
	echo >&8
	until_true 30 is_committing
	signal_now KILL "$(mount_pid)"
	for node in 1 2 3; do kill_node $node CONT; done
	ends_with "outcome of the commit is unknown"
}

test_uninstall() {
	installer uninstall
	[ -z "$(find "$T/prefix" ! -type d)" ]
}

run_tests
