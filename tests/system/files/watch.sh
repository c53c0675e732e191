#!/bin/bash
# paxfs watch follows its path.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"

begin() { # begin PATH [SECONDS]
	lines=0
	: >"$T/seen"
	"$PAXFS" watch -t "${2:-60}" "$1" >"$T/seen" 2>"$T/errors" &
	watcher=$!
}
reports() { # reports KEY: exactly one more line, with the version of that file
	until_true 8 awk "END { exit NR <= $lines }" "$T/seen"
	[ "$(tail -n +$((lines + 1)) "$T/seen")" = "$("$PAXFS" watch -n 1 "$1")" ] || die "not $1: $(cat "$T/seen")"
	lines=$((lines + 1))
}
end() {
	kill "$watcher"
	wait "$watcher" || true
}
switch() { ln -s "$1" "$2.next" && mv -T "$2.next" "$2"; }
releases() { # all files get the same version
	PAXFS_ENDPOINTS=$(store_endpoints)
	export PAXFS_ENDPOINTS
	"$PAXFS" mput "$1"/r{1,2}/conf=text
	D=$MNT/$1
	ln -s r1 "$D/current"
}

test_start() { store_up 3 2; }

test_a_link_is_switched() {
	releases a
	begin "$D/current/conf"
	reports a/r1/conf
	switch "$D/r2" "$D/current"
	rm -r "$D/r1"
	reports a/r2/conf
	"$PAXFS" put a/r2/conf new
	reports a/r2/conf
	end
}

test_a_link_leads_nowhere_for_a_while() {
	releases b
	for path in "$D/current/conf" b/current/conf; do
		begin "$path"
		reports b/r1/conf
		for target in current r2/conf "$T/nowhere"; do
			switch "$target" "$D/current"
			reports absent
			switch r1 "$D/current"
			reports b/r1/conf
		done
		end
	done
}

test_a_directory_is_replaced() {
	releases c
	begin c/r1/conf
	reports c/r1/conf
	mv "$D/r1" "$D/old"
	reports absent
	mv "$D/r2" "$D/r1"
	reports c/r1/conf
	end
}

test_a_link_outside_the_mount() {
	releases d
	ln -s "$D/r1" "$T/link"
	begin "$T/link/conf"
	reports d/r1/conf
	rm "$T/link"
	reports absent
	ln -s "$D/r2" "$T/link"
	reports d/r2/conf
	touch "$T/conf"
	switch "$T" "$T/link"
	if wait "$watcher"; then die "the watch went on"; fi
	grep 'leads out of the store' "$T/errors"
}

test_a_watch_outlives_its_mount() {
	releases e
	EP=$PAXFS_ENDPOINTS second_mount
	begin "$MNT2/e/current/conf"
	reports e/r1/conf
	umount -l "$MNT2"
	until_true 8 grep -q 'its mount has ended' "$T/errors"
	"$PAXFS" put e/r1/conf new
	reports e/r1/conf
	end
}

test_a_watch_leaves_its_mount_alone() {
	releases f
	begin "$D/current/conf"
	reports f/r1/conf
	"$PAXFS" put f/r1/conf first
	reports f/r1/conf
	signal_now STOP "$(mount_pid)" # a walk would now block
	trap 'kill -CONT "$(mount_pid)"' EXIT
	"$PAXFS" put f/r1/conf second
	reports f/r1/conf
	if readlink "/proc/$watcher/fd/"* | grep -F "$MNT"; then die "it keeps the mount busy"; fi
	kill -CONT "$(mount_pid)"
	switch r2 "$D/current"
	reports f/r2/conf
	end
}

test_the_timeout_holds_in_an_outage() {
	releases g
	begin "$D/current/conf" 6
	reports g/r1/conf
	SECONDS=0
	pass_seconds 4
	kill -STOP "$(node_pid 1)" "$(node_pid 2)"
	trap 'kill -CONT "$(node_pid 1)" "$(node_pid 2)"' EXIT
	wait "$watcher"
	[ "$SECONDS" -le 8 ] || die "it took $SECONDS s"
}

follow() { # follow OPTION... PATH
	PAXFS_ENDPOINTS=$(store_endpoints)
	export PAXFS_ENDPOINTS
	: >"$T/errors"
	"$PAXFS" watch -r -t 60 "$@" >"$T/seen" 2>"$T/errors" &
	watcher=$!
	until_true 20 grep -q '^paxfs: watching' "$T/errors"
}
last_line_is() { [ "$(tail -n 1 "$T/seen")" = "$1" ]; }
prints() { until_true 20 last_line_is "$1" || die "$(cat "$T/seen")"; }

test_a_tree_shows_its_changes() {
	until_true 60 all_serving
	two_groups "$MNT/tree"
	for path in tree "$MNT/tree"; do
		follow "$path"
		[ ! -s "$T/seen" ]
		: >"$D1/new"
		prints "A ${D1#"$MNT/"}/new"
		echo one >>"$D1/new"
		prints "M ${D1#"$MNT/"}/new"
		mv "$D1/new" "$D2/moved"
		prints "R ${D1#"$MNT/"}/new -> ${D2#"$MNT/"}/moved"
		mkdir "$MNT/tree/dir"
		prints 'A tree/dir/'
		rm "$D2/moved"
		prints "D ${D2#"$MNT/"}/moved"
		rmdir "$MNT/tree/dir"
		prints 'D tree/dir/'
		end
	done
}

test_a_missing_tree_shows_as_json() {
	follow -o json -n 2 later/conf
	grep 'does not exist yet' "$T/errors"
	"$PAXFS" put later/conf/app.conf text
	wait "$watcher"
	cat "$T/seen"
	jq -se 'map([.change, .path]) == [["added", "later/conf"], ["added", "later/conf/app.conf"]]' "$T/seen"
}

test_a_tree_beyond_the_limit_warns() {
	mkdir "$MNT/large"
	touch "$MNT"/large/{1..20}
	follow --max-entries 10 large
	grep 'large has more than 10 entries' "$T/errors"
	end
}

test_a_tree_behind_a_link_is_refused() {
	releases h
	! "$PAXFS" watch -r -t 10 h/current 2>"$T/errors" || die "it watches"
	grep 'h/current: -r follows neither symlinks' "$T/errors"
}

run_tests
