#!/bin/bash
# A key that may only read, beside one that writes; and sessions that the nodes end.
# shellcheck source=tests/system/lib/access_lib.sh
. "$(dirname "$0")/../lib/access_lib.sh"

ip address add 192.0.2.1/32 dev lo
at() { echo "192.0.2.1:$((7400 + $1))"; }
as() { PAXFS_KEY_FILE=$T/$1.key "${@:2}"; }
session_of() { px clients -o json | jq -e --arg pass "$1" '.[] | select(.pass == $pass).id'; }
stamps() { stat -c '%n %x %y %z' "$MNT"/db "$MNT"/big "$MNT"/repo; }
EP=$(at 1)
export PAXFS_ENDPOINTS=$EP
mkdir "$MNT" "$MNT2"

test_it_mounts_read_only() {
	serve 1 --id 1
	px create -e "$EP" --groups 2
	px access grant mount writer --make-key "$T/writer.key"
	px access grant mount reader --read-only --make-key "$T/reader.key"
	as writer px mount "$EP" "$MNT"
	exits 0 'mounting read-only' as reader px mount "$EP" "$MNT2" -o strictatime --log "$T/data/reader.log"
	grep " $MNT2 fuse.paxfs ro," /proc/mounts
	exits 1 'ead-only' as reader px put key value
}
test_programs_read() {
	head -c 9M /dev/urandom | tee "$T/big" >"$MNT/big"
	sqlite3 "$MNT/db" 'create table t(x); insert into t values (42)'
	git init -q "$MNT/repo"
	git -C "$MNT/repo" -c user.name=a -c user.email=a@b commit -q --allow-empty -m first
	stamps >"$T/stamps"
	cmp "$T/big" "$MNT2/big"
	tar -C "$MNT2" -cf "$T/all.tar" .
	git -C "$MNT2/repo" log | grep first
	[ "$(sqlite3 -readonly "$MNT2/db" 'select x from t')" = 42 ]
	as reader px get big | cmp "$T/big"
	[ "$(as reader px get --max-stale 5s repo/.git/HEAD)" = "$(cat "$MNT/repo/.git/HEAD")" ]
	as reader px fsck
}
test_it_hears_of_changes() {
	mkdir "$T/view" "$MNT/heard"
	as reader px mount "$EP" "$T/view" -o notify=/heard
	inotifywait -t 30 -e close_write "$T/view/heard" 2>"$T/listener" &
	until_true 30 grep -q established "$T/listener"
	echo one >"$MNT/heard/file"
	wait $!
	grep " $T/view fuse.paxfs ro," /proc/mounts
	umount "$T/view"
}
test_it_leaves_no_trace() {
	px clients | grep " reader .*:$MNT2\$"
	as writer px clients -o json | jq -e 'all(has("pass") | not)'
	umount "$MNT2"
	until_true 5 never session_of reader
	stamps | diff "$T/stamps" -
	never grep -E ' (warn|error) ' "$T/data/reader.log"
	holds status 'all(.nodes[].refused; .role == 0 and .session == 0)'
}
test_revoking_frees_locks() {
	exits 1 'admin' as reader px clients --evict "$(session_of writer)"
	"$PAXFS" mount "$EP" "$MNT2" -f -o session_timeout=5 3>&- &
	remember mount $!
	until_true 10 test -e "$MNT2/db"
	exec 7<"$MNT/db"
	flock 7
	never flock -n "$MNT2/db" true
	px access revoke writer
	flock -w 5 "$MNT2/db" true
}
test_the_last_session_is_buried() {
	end mount
	px access revoke reader # the controller has a session for it
	until_true 30 holds clients 'length == 0'
}
run_tests
