#!/bin/bash
# Snapshots below the control directory, and -o snapshot (mount/views/README.md, "Snapshots").
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"

ALL=$MNT/.paxfs/snapshots
S=$ALL/first
snapshot() { "$PAXFS" snapshot "$@" --endpoints "$(store_endpoints)"; }
fails_with() { # fails_with TEXT COMMAND...
	if "${@:2}" >"$T/said" 2>&1 || ! grep -q "$1" "$T/said"; then die "${*:2}: $(cat "$T/said")"; fi
}
is() { [ "$1" = "$2" ] || die "\"$1\" instead of \"$2\""; }
as() { setpriv --reuid "$1" --regid "$1" --clear-groups "${@:2}"; }
mount2() { # mount2 OPTIONS: its process is $SERVER
	unmount_quietly "$MNT2"
	PAXFS_KEY_FILE=$(mount_key) "$PAXFS" mount "$(store_endpoints)" "$MNT2" -f -o "$1" \
		>>"$T/data/second.log" 2>&1 3>&- &
	SERVER=$!
	until_true 60 grep -q " $MNT2 fuse" /proc/mounts
}
# shellcheck disable=SC2016 # perl expands it
reread() { perl -e 'sysseek STDIN, 0, 0; defined sysread STDIN, $_, 3 or die $!; print' <&"$1"; }
is_refused() { ! as 1001 cat "$1"; }
resident_kib() { awk '$1 == "VmRSS:" {print $2}' "/proc/$(server_of "$SERVER")/status"; }

test_start() {
	chmod 755 "$T"
	store_up 1 2
	mkdir -p "$MNT2" "$T/tree/dir"
	cd "$T/tree"
	echo old | tee report dir/note >secret
	chmod 600 secret
	ln report dir/hard
	ln -s ../report dir/soft
	setfattr -n user.colour -v red report
	setfacl -m u:1002:r secret
	head -c 3M /dev/urandom >big
	echo end | dd of=sparse bs=1M seek=9 status=none
	sqlite3 db 'create table t(x); insert into t values (42)'
	git init -q --template= repo
	git -C repo -c user.name=a -c user.email=a@b commit -q --allow-empty -m first
	cp -a "$T/tree" "$MNT/tree"
	cd "$MNT"
	install -m 6755 /usr/bin/id id
	cp /bin/cat capable
	setcap cap_net_admin+ep capable
	mknod -m 666 zero c 1 5
	is "$(ls "$ALL")" ""
	[ ! -e "$S" ]
	snapshot create first
	is "$(ls "$ALL")" first
	echo new >tree/report
	rm -r tree/big tree/dir tree/repo tree/db
}

test_programs_read_it() {
	diff -r "$T/tree" "$S/tree"
	cp -a "$S/tree" "$MNT/copy"
	is "$(rsync -naicHAX "$T/tree/" "$MNT/copy/")" ""
	is "$(rsync -naicHAX "$S/tree/" "$T/tree/")" ""
	tar -C "$S" -cf - tree | tar -C "$T" -df -
	[ "$(stat -c %b "$S/tree/sparse")" -lt 1000 ]
	git -C "$S/tree/repo" fsck
	git -C "$S/tree/repo" status
	is "$(sqlite3 "$S/tree/db" 'pragma mmap_size=65536; select x from t' | xargs)" "65536 42"
	is "$("$S/id" -u)" 0
	flock -s "$S/tree/report" true
	is "$(stat -c '%a %u' "$S")" "$(stat -c '%a %u' "$MNT")" # rsync copies them
}

test_inode_numbers_differ() {
	snapshot create second
	fails_with '^> old' diff "$MNT/tree/report" "$S/tree/report"
	fails_with '^> old' diff "$ALL/second/tree/report" "$S/tree/report"
	cp "$S/tree/report" "$MNT/tree/report"
	is "$(cat "$MNT/tree/report")" old
	is "$(stat -c %i "$S/tree/dir/hard")" "$(stat -c %i "$S/tree/report")"
	is "$(find "$ALL" -maxdepth 3 -printf '%i\n')" "$(find "$ALL" -maxdepth 3 -exec stat -c %i {} +)"
}

test_nothing_changes_it() {
	local change
	cd "$S/tree"
	for change in 'echo >>report' ': >report' 'touch report' 'touch new' 'chmod 0 report' 'rm report' \
		'mkdir new' 'rmdir dir' 'mv report new' 'ln report new' 'ln -s a new' 'mkfifo new' \
		'setfattr -n user.a report' 'setfattr -x user.colour report' 'flock report true' \
		"mkdir $ALL/new" "rmdir $S" "mv $S $ALL/new"; do
		fails_with 'Read-only' bash -c "$change"
	done
	fails_with cross-device link report "$MNT/linked"
}

test_others_enter_only_while_it_is_published() {
	cd "$S/tree"
	cat report # the kernel has the whole path now
	is "$(as 1001 ls "$ALL" | xargs)" "first second"
	fails_with denied as 1001 stat "$S/tree/report"
	fails_with denied as 1001 cat report
	is "$(/bin/pwd)" "$S/tree"
	snapshot publish first
	is "$(as 1001 cat "$S/tree/report")" old
	fails_with denied as 1001 cat secret
	is "$(as 1002 cat secret)" old
	snapshot publish first --revoke
	until_true 60 is_refused report # no path has led through the name since
	fails_with denied as 1001 stat "$S/tree/report"
}

test_it_grants_no_privileges() {
	snapshot publish first
	is "$(as 1001 "$MNT/id" -u) $(as 1001 "$S/id" -u) $(as 1001 "$S/id" -g)" "0 1001 1001"
	as 1001 "$MNT/capable" /proc/self/status | grep '^CapEff:.*1000$'
	as 1001 "$S/capable" /proc/self/status | grep '^CapEff:.0*$'
	is "$(getfattr -d -m - "$S/capable" 2>&1)" ""
	head -c 1 "$MNT/zero"
	fails_with 'No such device' head -c 1 "$S/zero"
}

test_a_deleted_one_is_stale() {
	echo one >"$MNT/again"
	head -c 1M /dev/urandom >"$MNT/unread"
	snapshot create again
	cd "$ALL/again"
	exec 7<again 8<unread
	is "$(reread 7)" one
	snapshot rm again
	fails_with Stale reread 8
	until_true 60 fails_with Stale reread 7
	fails_with Stale cat again
	[ ! -e "$ALL/again" ]
	cd /
	for text in two six; do
		echo $text >"$MNT/again"
		snapshot create again
		is "$(cat "$ALL/again/again")" $text
		snapshot rm again
	done
	is "$(cd "$ALL" && echo *)" "first second"
}

test_many_need_little_memory() {
	local before i
	for i in $(seq "${SNAPSHOTS:-60}"); do
		snapshot create "n$i"
	done
	MALLOC_PERTURB_=1 mount2 ro # calloc then touches all pages
	cat "$MNT2/.paxfs/snapshots/first/tree/report"
	before=$(resident_kib)
	cat "$MNT2"/.paxfs/snapshots/n*/tree/report | uniq -c | grep " $i old"
	note "$i snapshots: $(($(resident_kib) - before)) KiB"
	[ $(($(resident_kib) - before)) -lt 30000 ]
	stat -c %i "$MNT2"/{.,.paxfs/snapshots/*}/tree/report | sort -nu >"$T/numbers"
	is "$(wc -l <"$T/numbers")" $((i + 3))
	[ "$(tail -n 1 "$T/numbers")" -lt $((1 << 53)) ]
	snapshot rm n1
	[ ! -e "$MNT2/.paxfs/snapshots/n1" ]
	exec 7<"$MNT2/.paxfs/snapshots/n2/tree/report"
	kill "$SERVER"
	wait "$SERVER"
}

test_mount_one() {
	ln -s "$PAXFS" "$T/mount.paxfs"
	PAXFS_KEY_FILE=$(mount_key) fails_with 'snapshot.*nosuch' "$T/mount.paxfs" "$(store_endpoints)" "$MNT2" -o snapshot=nosuch
	PAXFS_KEY_FILE=$(mount_key) "$T/mount.paxfs" "$(store_endpoints)" "$MNT2" -o snapshot=first,rw,suid,dev
	grep " $MNT2 fuse.paxfs${VOLUME:+.subdir} ro,nosuid,nodev," /proc/mounts
	diff -r "$T/tree" "$MNT2/tree"
	is "$(sqlite3 "$MNT2/tree/db" 'select x from t')" 42
	is "$(stat -c '%a %t:%T' "$MNT2/id" "$MNT2/zero" | xargs)" "6755 0:0 666 1:5"
	getcap "$MNT2/capable" | grep cap_net_admin
	is "$(as 1001 "$MNT2/id" -u)" 1001
	[ ! -e "$MNT2/.paxfs" ]
	df "$MNT2"
	snapshot publish first --revoke
	until_true 60 is_refused "$MNT2/tree/report"
	snapshot rm first
	snapshot create first
	until_true 60 fails_with Stale ls "$MNT2"
	umount "$MNT2"
}

test_a_read_only_key_is_enough() {
	local key=keyfile=$T/reader.key
	PAXFS_ENDPOINTS=$(store_endpoints) EP=$(store_endpoints) store_close
	"$PAXFS" access grant mount reader --read-only --make-key "$T/reader.key" -e "$(store_endpoints)"
	mount2 "$key"
	is "$(cat "$MNT2/.paxfs/snapshots/second/tree/report")" new
	mount2 "$key,snapshot=second"
	is "$(cat "$MNT2/tree/report")" new
	snapshot rm second
	until_true 60 fails_with Stale ls "$MNT2"
}
run_tests
