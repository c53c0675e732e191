#!/bin/bash
# `paxfs snapshot` and --at, on a closed store whose nodes have an address that is not loopback's, so that only keys count.
# shellcheck source=tests/system/lib/access_lib.sh
. "$(dirname "$0")/../lib/access_lib.sh"

ip address add 192.0.2.1/32 dev lo
at() { echo "192.0.2.1:$((7400 + $1))"; }
with() { PAXFS_KEY_FILE=$T/$1.key PAXFS_KEY_DIR=$T/keys.none "${@:2}"; } # with CREDENTIAL COMMAND...
snap() { px snapshot "$@" </dev/null; }
prints() { # prints 'LINE;LINE' COMMAND...
	local got
	got=$("${@:2}" | paste -sd';')
	[ "$got" = "$1" ] || die "${*:2}: $got"
}
describe() { # describe DIR: all that a restore brings back
	(
		cd "$1"
		find . -printf '%p %y %m %U:%G %n %T@ %l\n' | sort
		find . -type f -print0 | sort -z | xargs -0 cksum
		find . -print0 | sort -z | xargs -0 getfattr -h -d -m '^(user|system|security)\.'
	)
}
as_planted() { describe "$1" | diff "$T/planted" -; }
at_a_terminal() { script -qec "$PAXFS snapshot $*" /dev/null; }
EP=$(at 1),$(at 2),$(at 3)
export PAXFS_ENDPOINTS=$EP

test_start() {
	for i in 1 2 3; do
		mkdir -p "$T/data/n$i"
		mount -t tmpfs -o size=1g,mode=700 paxfs-test "$T/data/n$i"
	done
	found 3 2
	faulty_mount
	px access grant mount writer --make-key "$T/writer.key"
	px access grant mount reader --read-only --make-key "$T/reader.key"
	px access grant user ann --uid 7 --gid 7 --make-key "$T/ann.key"
	px access grant user jailed --uid 7 --gid 7 --prefix /p/src --make-key "$T/jailed.key"
	prints 'no snapshots' snap
	mkdir -p "$MNT/p/src/deep" "$MNT/p/empty"
	cd "$MNT/p"
	echo old >report
	echo secret >private
	chmod 600 private
	head -c 2500k /dev/urandom | tee "$T/large" >src/large
	echo odd >src/deep/$'\xff\n'
	ln report src/link
	ln -s ../report src/symlink
	setfattr -n user.note -v 1 report
	setfacl -m u:9:rx -m d:u:9:r src
	chown 7:8 src/deep
	describe . >"$T/planted"
	snap create one -o json | jq -e '.name == "one" and .state == "ready" and .kind == "manual" and (.published | not)'
}
test_reading_and_comparing() {
	cd "$MNT/p"
	prints '' snap diff one
	echo new >report
	chmod 644 private
	mv src/deep moved
	rm src/large
	touch later
	exits 0 'created snapshot two' snap create two
	rmdir empty
	prints old px get --at one ./report
	prints '/p/report=new\n;./src/large (absent)' px mget --at two /p/report ./src/large
	px get --at one /p/src/large | cmp - "$T/large"
	px ls --at one /p/src -o json | jq -se 'map(.name) | sort == ["deep", "large", "link", "symlink"]'
	prints 'A p/later;R p/src/deep/ -> p/moved/;M p/private;M p/report;D p/src/large;M p/src/link' snap diff one two
	prints 'D p/empty/' snap diff two
	prints 'M p/report' snap diff one --path report
	snap diff two one --path /p/later -o json | jq -e '.changes == [{change: "deleted", type: "file", path: "p/later"}]'
	soon holds snapshot '(.snapshots | map(.name) == ["one", "two"]) and .bytes > 2500000 and .bytes < 2700000'
	exits 0 'one .* ready +manual +private .*2 snapshots hold about 2\.[45]M' snap ls
}
test_only_admins_change_the_list() {
	for change in 'create mine' 'rm one' 'publish one' 'schedule --daily 1'; do
		# shellcheck disable=SC2086 # several words
		exits 1 'needs the role admin' with writer snap $change
	done
	for who in reader ann; do exits 1 'needs the role admin' with $who snap rm one; done
	with reader holds snapshot '(.snapshots | length == 2 and all(.published | not)) and .schedule.daily == 0'
	prints old with reader px get --at one p/report
	prints 'D p/empty/' with reader snap diff two
	exits 1 'needs the role mount' with reader snap restore one /p
	exits 1 'needs the role mount' with ann snap diff one
}
test_users_read_only_what_is_published() {
	for name in one none; do exits 1 "no published snapshot $name" with ann px get --at $name p/report; done
	exits 1 'no published snapshot' with ann px ls --at one
	exits 1 'no published snapshot' with ann px mget --at one p/report
	snap publish one
	prints 'p/report=old\n' with ann px mget --at one p/report
	with jailed px get --at one large | cmp - "$T/large"
	exits 1 'no such key in snapshot one' with jailed px get --at one ../report
	exits 0 large with ann px ls --at one p/src
	prints secret with ann px get p/private
	exits 1 denied with ann px get --at one p/private
	snap publish one --revoke -o json | jq -e '.published == false'
	exits 1 'no published snapshot' with ann px get --at one p/report
}
test_all_nodes_restart() {
	snap publish two
	prints 'schedule: keep 2 daily' snap schedule --daily 2
	prints 'schedule: keep 1 hourly and 2 daily' snap schedule --hourly 1
	kill -KILL "$(pid_of n1)" "$(pid_of n2)" "$(pid_of n3)"
	for i in 1 2 3; do node_kill $i; done
	exits 3 . snap ls -t 0.2
	for i in 1 2 3; do serve $i; done
	soon holds snapshot '.schedule == {hourly: 1, daily: 2, weekly: 0, monthly: 0, publish: false} and
		.snapshots[1].published and
		([.snapshots[] | select(.state == "ready").kind] | unique == ["daily", "hourly", "manual"])'
	prints 'schedule: none; publish new ones' snap schedule --hourly 0 --daily 0 --publish
	prints 'schedule: none' snap schedule --no-publish
	px get --at one /p/src/large | cmp - "$T/large"
}
test_restoring_beside_and_in_place() {
	cd "$MNT/p"
	with writer snap restore one . --to ../copies/p
	as_planted "$MNT/copies/p"
	exits 1 'exists already' snap restore one . --to ../copies/p
	prints 'A p/empty/' snap restore two /p --dry-run
	echo no | exits 1 'overwrites 3 and deletes 3.*nothing was changed' at_a_terminal restore one .
	exits 1 'too large for one transaction.*nothing was changed.*--memory' snap restore one / --memory 64K
	prints 'D p/empty/' snap diff two --path .
	echo yes | exits 0 'restored /p from snapshot one: 4 added, 3 modified, 3 deleted' at_a_terminal restore one .
	as_planted .
	prints '' snap diff one --path .
}
test_restoring_after_everything_was_deleted() {
	rm -r "${MNT:?}"/*
	snap restore one "$MNT/p/src/deep/" -o json | jq -e '.outcome == "committed" and .path == "p/src/deep" and .added == 2'
	[ "$(ls "$MNT/p/src")" = deep ]
	[ "$(stat -c %y "$MNT/p/src")" = "$(stat -c %y "$MNT/.paxfs/snapshots/one/p/src")" ]
	mkdir "$T/view"
	mount --bind "$MNT/p" "$T/view"
	snap restore one "$T/view/report"
	umount "$T/view"
	[ "$(cat "$MNT/p/report")" = old ]
	mv "$MNT/p/src" "$MNT/elsewhere"
	ln -s ../elsewhere "$MNT/p/src"
	for top in '' "$MNT"; do exits 1 'src is a symbolic link' snap restore one "$top/p/src/large"; done
	snap restore one "$MNT/p/src/large" --to "$MNT/large"
	exits 2 'must lie in one mount' snap restore one "$MNT/p" --to "$T/local"
	touch "$MNT/elsewhere/newer"
	exits 1 'src is a symbolic link' snap restore one "$MNT/p/src/"
	snap restore one "$MNT/p/src"
	[ ! -L "$MNT/p/src" ]
	[ -e "$MNT/elsewhere/newer" ]
	chown 1000 "$MNT/p/report"
	inode=$(stat -c %i "$MNT/p/report")
	(cd "$MNT/p/src" && snap restore one ../report)
	[ "$(stat -c %i "$MNT/p/report")" != "$inode" ]
	snap restore one /
	prints '' snap diff one
	snap rm one two
	as_planted "$MNT/p"
	px fsck
}
test_paths_mean_what_they_mean_to_the_shell() {
	mkdir -p "$MNT"/{src,q/src,q/gone/src,q/far/src,q/near/src} "$T/bound" "$T/gone" "$MNT2"
	for dir in src q/src; do echo old >"$MNT/$dir/f"; done
	ln -s "$MNT/q/src" "$MNT/link"
	snap create paths
	for dir in src q/src; do echo new >"$MNT/$dir/f"; done
	PAXFS_KEY_FILE=$(mount_key) px mount "$EP" "$MNT2"
	all_refuse() { # all_refuse STATUS TEXT PATH
		exits "$1" "$2" snap restore paths "$3"
		exits "$1" "$2" snap restore paths /src --to "$3/new"
		exits "$1" "$2" snap diff paths --path "$3"
		exits 1 "$2.* /src/f: inode" px where "$3" /src/f
		exits "$1" "$2" px watch -n 1 "$3"
	}
	for dir in "$T/gone" "$MNT/q/gone"; do (cd "$dir" && rm -r "$dir" && all_refuse 1 'was removed' src); done
	(cd "$MNT/q/far" && rm -r "$MNT2/q/far" && all_refuse 1 'was removed' src)
	(cd "$MNT/q/near" && mv "$MNT2/q/near" "$MNT2/q/away" && mkdir -p "$MNT2/q/near/src" &&
		exits 1 'has no /q/away/src' snap restore paths src &&
		exits 0 "inode $(stat -c %i "$MNT2/q/away/src")," px where src)
	(cd "$MNT/q" && all_refuse 2 'out of one' ../../src)
	(cd "$MNT2/q" && umount -l "$MNT2" && all_refuse 1 detached src)
	all_refuse 1 'f is not a directory' "$MNT/src/f/"
	all_refuse 1 'No such file' "$MNT/q/none/../src"
	all_refuse 1 'lies in a snapshot' "$MNT/.paxfs/snapshots/paths/src"
	exits 1 'link is a symbolic link' snap restore paths "$MNT/link/"
	exits 1 'not a directory in snapshot' snap restore paths "$MNT/src/f" --to "$MNT/new/"

	mount --bind "$MNT/q" "$T/bound"
	for path in "$T/bound/src/f" "$MNT/link/f" "$MNT/link/../src/./f"; do
		exits 0 "inode $(stat -c %i "$path")," px where "$path"
		prints "$(px watch -n 1 /q/src/f)" px watch -n 1 "$path"
		prints 'M q/src/f' snap diff paths --path "$path"
	done
	umount "$T/bound"
	prints 'M q/src/f' snap diff paths --path "$MNT/link/"
	exits 0 "inode $(stat -c %i "$MNT/link")," px where "$MNT/link"
	(cd "$MNT/q" && exits 0 "inode $(stat -c %i src/f)," px txn -- "$PAXFS" where src/f)
	rm -r "$MNT/q/src"
	ln -s "$MNT/q/src" "$T/src"
	(cd "$T" && exits 0 'restored /q/src' snap restore paths src)
	prints 'new;old' cat "$MNT/src/f" "$MNT/q/src/f"
	snap rm paths
}
test_a_restore_costs_what_it_changes() {
	entries() { px status -o json | jq '[.nodes[].groups[].commit] | add / 3 | floor'; }
	mkdir "$MNT/many"
	(cd "$MNT/many" && px txn -- sh -c 'seq 8000 | xargs touch')
	snap create many
	echo new >"$MNT/many/1"
	before=$(entries)
	exits 0 '0 added, 1 modified, 0 deleted' snap restore many "$MNT/many"
	cost=$(($(entries) - before))
	note "$cost log entries"
	[ $cost -lt 100 ]
	[ ! -s "$MNT/many/1" ]
	snap rm many
}
test_bad_input() {
	snap create there
	exits 1 'exists already' snap create there
	for name in '' a/b .. 'a b' "$(printf 'n%.0s' {1..129})"; do exits 1 'cannot name a snapshot' snap create "$name"; done
	for command in 'rm gone there' 'publish gone' 'diff gone' 'restore gone /p'; do
		# shellcheck disable=SC2086 # several words
		exits 1 'no snapshot is named "gone"' snap $command
	done
	exits 1 'no snapshot is named "there"' px ls --at there
	snap create there
	exits 1 'there has no /p/none' snap restore there /p/none
	exits 1 'neither tree' snap diff there --path /p/report/x
	exits 1 'at most' snap schedule --hourly 1000 --daily 1000
	cd "$T"
	exits 2 'leads into no mount' snap restore there .
	exits 2 'path is empty' snap restore there ''
	exits 2 'takes the name of a snapshot, and a path' snap restore there
	exits 2 'takes one name' snap create
	exits 2 'must be ls, create' snap destroy there
	exits 2 'does not take --revoke' snap rm there --revoke
	exits 2 'exclude each other' snap schedule --publish --no-publish
	exits 2 '--hourly.*-1' snap schedule --hourly -1
	exits 2 'name of a snapshot' px get --at '' p/report
	exits 2 'not both' px get --at there --max-stale 1 p/report
	exits 2 'unknown option --at' px put --at there p/report new
}
test_completion() {
	# shellcheck source=tools/completion.bash
	. "$SOURCES/tools/completion.bash"
	for line in 'snapshot rm th' 'snapshot restore th' 'get --at th'; do
		read -ra COMP_WORDS <<<"$PAXFS $line"
		COMP_CWORD=3
		_paxfs
		[ "${COMPREPLY[*]}" = there ]
	done
}
test_deleting_older_snapshots_too() {
	snap rm --with-older "$(snap ls -o json | jq -r '.snapshots[-1].name')"
	for name in c a b; do snap create $name; done
	exits 1 'no snapshot is named' snap rm --with-older absent
	prints '{"deleted":["c","a"]}' snap rm --with-older a -o json
	holds snapshot '[.snapshots[].name] == ["b"]'
	snap rm b
}
follow_advice() { # follow_advice FILE: runs its last advice as typed
	local words
	read -ra words < <(grep -o 'paxfs snapshot rm [^`]*' "$1" | tail -n 1)
	px "${words[@]:1}"
}
fill_store() { never dd if=/dev/urandom of="$MNT/$1" bs=1M oflag=append conv=notrunc status=none; }
# A full store may regain some space when its nodes cut their logs or compact.
when_full() { "$@" || { fill_store filler && "$@"; }; }
test_a_full_store_names_its_snapshots() {
	head -c 60M /dev/urandom | tee "$T/shared" >"$MNT/shared"
	snap create early
	snap create hoard
	rm "$MNT/shared"
	soon holds snapshot '.snapshots[-1].bytes > 60000000'
	snap create late
	for i in 1 2 3; do leave_free 200 "$T/data/n$i"; done
	fill_store filler
	advice='data: hoard .[56][0-9]\..M.*paxfs snapshot rm --with-older hoard.* deletes 2 snapshots and frees'
	soon when_full exits 1 "no space left.*$advice" px put more -f "$T/large"
	soon when_full exits 2 "is full.*$advice" px health
	soon when_full with ann exits 2 . px health
	tr '\n' ' ' <"$T/said" | grep 'is full'
	never grep hoard "$T/said"
	exits 1 'no space left.*backup --snapshot hoard FILE' snap restore hoard /shared
	never grep 'snapshot rm' "$T/said"
	px backup --snapshot hoard "$T/hoard"
	exits 1 "no space left.*$advice" px restore "$T/hoard" --path shared
	soon grep -E "no space left.*$advice" "$T/data/mount.log"
	(cd "$MNT" && soon when_full exits 1 . px txn -- cp "$T/large" copy)
	tr '\n' ' ' <"$T/said" | grep -E "no space for the transaction.*$advice"
	PAXFS_ENDPOINTS='' follow_advice "$T/said"
	soon px put more -f "$T/large"
	px restore "$T/hoard" --path shared --local "$T/saved"
	cmp "$T"/{,saved/}shared
}
test_a_full_store_lets_users_in_and_frees_its_files() {
	snap create last
	fill_store rest
	mkdir -p "$MNT2"
	PAXFS_KEY_FILE=$(mount_key) px mount "$EP" "$MNT2"
	ls -l "$MNT2"
	cmp "$MNT2/more" "$T/large"
	soon when_full exits 2 'with-older last. deletes 2 snapshots and lets you free space by deleting files' px health
	follow_advice "$T/said"
	rm "$MNT2/filler"
	px del rest
	umount "$MNT2"
	soon px put again -f "$T/large"
}

run_tests
