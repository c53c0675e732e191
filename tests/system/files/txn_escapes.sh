#!/bin/bash
# Nothing gets past `paxfs txn` unnoticed: other mounts, paxfs commands, inherited input, the output and the
# processes of a lost try, background jobs, times and groups.
# shellcheck disable=SC2016 # the commands expand their own variables
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "$0")/../lib/namespace_lib.sh"
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
# shellcheck source=tests/system/lib/txn_lib.sh
. "$(dirname "$0")/../lib/txn_lib.sh"

export T
lib=$(cd "$(dirname "$0")/../lib" && pwd)
as_member() { as=(setpriv --reuid "$USER_ID" --regid "$USER_ID" --groups "$USER_ID,4010,4011,4020"); }
extra=()
drop_extra() {
	local place

	cd /
	for place in "${extra[@]}"; do "$PAXFS" umount "$place"; done
}
extra_mount() { # extra_mount NAME OPTIONS: at $T/NAME, until the test ends
	install -d -m 777 "$T/$1"
	run "$PAXFS" mount "$(store_endpoints)" "$T/$1" -o "$2"
	extra+=("$T/$1")
	trap drop_extra EXIT
}
dead() { ! grep -qs '^State:.[^Z]' "/proc/$1/status"; }
FIRST='[ ! -e "$OUT/ran" ] && : >"$OUT/ran"' # true in the first try
# After it, the view is doomed by its next read of n.
OVERTAKE='test -s n; touch n; echo 5 >"$THERE/n"'

test_start() {
	store_up 1 2
	second_mount
}

# ---- other mounts ----

second_is_covered() {
	ends 0 '^$' sh_txn 'rm "$MNT2/$NAME/n"; [ ! -e n ]' --dry-run
	is "$(cat "$T/stdout")" "D $NAME/n"
	unchanged
	(cd "$MNT2/$NAME" && ends 1 '' sh_txn 'echo 1 >n; false' -m "$MNT")
	unchanged
	ends 75 "changed +$NAME/n" sh_txn 'cat "$MNT2/$NAME/n" >copy; echo 1 >"$THERE/n"'
	sh_txn 'echo 2 >"$MNT2/$NAME/n"; cat n >copy; ls "$MNT2/.paxfs/snapshots"'
	is "$(cat "$THERE/copy")" 2
}
test_a_second_mount_is_covered() { both second_is_covered; }

test_mounts_of_directories() {
	fresh
	mkdir a b
	echo 0 | tee a/f b/f
	extra_mount a "fsname=elsewhere,subdir=/$NAME/a"
	extra_mount b "subdir=/$NAME/b"
	ends 0 '^$' sh_txn 'rm "$T/a/f" "$T/b/f"' --dry-run
	is "$(xargs <"$T/stdout")" "D $NAME/a/f D $NAME/b/f"
	ends 0 "$T/b is read-only in the transaction: it has files" sh_txn 'rm "$HERE/a/f"; [ ! -e "$T/a/f" ]
		for f in "$T/b/f" "$HERE/b/f" "$HERE/n"; do cat "$f"; if rm "$f"; then exit 1; fi; done' -n -m "$T/a"
	grep -q "$MNT is read-only in the transaction, except below $HERE/a" "$T/stderr"
	is "$(cat a/f b/f n | xargs)" '0 0 0'
}

test_another_store_is_left_alone() {
	local server

	fresh
	install -d "$T/other"
	trap 'signal_now CONT "${server:-$$}"; cd "$T/other" && "$PAXFS" local down --force' EXIT
	(cd "$T/other" && env -u PAXFS_ENDPOINTS "$PAXFS" local up --nodes 1 --groups 1)
	ends 0 '^$' sh_txn 'cd "$T/other"; echo 1 >run/mnt/a; env -u PAXFS_ENDPOINTS "$PAXFS" put b 2' -n
	is "$(cat "$T/other/run/mnt"/{a,b} | xargs)" '1 2'
	server=$(cut -d' ' -f1 "$T/other/run/data/n1.pid")
	signal_now STOP "$server"
	ends 0 'run/mnt is read-only in the transaction: it does not answer' timeout 60 "$PAXFS" txn -- touch made
	[ -e made ]
}

# ---- paxfs commands ----

test_commands_refuse_to_bypass() {
	local words d

	fresh
	EP=$(store_endpoints)
	export PAXFS_ENDPOINTS=$EP
	"$PAXFS" snapshot create before
	"$PAXFS" backup --path "/$NAME" "$OUT/archive"
	mkdir "$T/third"
	echo 1 >n
	cd /
	for words in "put /$NAME/n 2" "del /$NAME/n" "mput /$NAME/n=2" "cas /$NAME/n 2 --expect 1" "swap /$NAME/n /x" \
		"get /$NAME/n" "mget /$NAME/n" "ls /$NAME" "restore $OUT/archive --into /$NAME/new" "backup $OUT/second" \
		"snapshot restore before /$NAME" 'snapshot diff before' 'snapshot rm before' 'snapshot create x' \
		"volume create /$NAME/v" "mount $EP $T/third"; do
		# shellcheck disable=SC2086 # words
		ends 1 'would bypass the transaction' txn -n -m "$MNT" -- env -i PAXFS_KEY_FILE="${PAXFS_KEY_FILE:-}" \
			PAXFS_ENDPOINTS="$EP" "$PAXFS" $words
	done
	is "$(ls "$HERE") $(cat "$HERE/n")" 'n 1'
	ends 0 '^$' sh_txn '[ "$("$PAXFS" get --at before "/$NAME/n")" = 0 ]; "$PAXFS" status; "$PAXFS" snapshot ls' -m "$MNT"

	d=$(txn begin -m "$MNT2")
	echo 2 >"$d/$NAME/n"
	ends 1 '' txn -n -m "$MNT" -- "$PAXFS" txn commit "$d"
	ends 1 'do not nest' txn -n -m "$MNT" -- "$PAXFS" txn begin -m "$MNT2"
	(cd "$d" && ends 1 'would bypass' "$PAXFS" del "/$NAME/n")
	mount --bind "$d" "$T/third" # whoever is outside a view notices none
	is "$("$PAXFS" get "/$NAME/n")" 1
	umount "$T/third"
	txn abort "$d"
	"$PAXFS" snapshot rm before
}

test_a_process_that_outlives_a_dry_run_is_refused() {
	fresh
	mkfifo "$OUT/go" "$OUT/done"
	PAXFS_ENDPOINTS=$(store_endpoints) sh_txn 'cd /; { cat "$OUT/go"; "$PAXFS" del "/$NAME/n" >"$OUT/done" 2>&1; } &' -n
	: >"$OUT/go"
	grep 'would bypass' "$OUT/done"
	unchanged
}

# ---- inherited input ----

# shellcheck disable=SC2094 # files are replaced while they are open
input_is_checked() {
	ends 75 "changed +$NAME/n" sh_txn 'cat >copy; echo 1 >"$THERE/n"' <n
	ends 75 "changed +$NAME/n" sh_txn 'cat <&4 >copy; echo 2 >"$THERE/n"' 4<"$MNT2/$NAME/n"
	{ # another commit replaces the file between the shell's open and the transaction
		run sed -i s/2/3/ n
		ends 0 '^$' sh_txn 'cat >copy'
	} <n
	is "$(cat copy)" 3
	ends 0 '^$' sh_txn 'echo x >&4; rm /proc/self/fd/5/copy' -n 4<>n 5<.
	is "$(cat n copy | xargs)" '3 3'

	seq 5 >list
	{
		read -r _
		sh_txn "read -r a; read -r b <&4; echo \$a \$b >got; if $FIRST; then $OVERTAKE; fi" --retry 1 4<&0
		is "$(cat got)/$(xargs)" '2 3/4 5'
	} <list
	{
		read -r _
		sed -i 1d list
		ends 0 'does not check what the command reads from standard input' sh_txn 'cat >got'
	} <list
	is "$(xargs <got)" '2 3 4 5'
	flock n "${as[@]}" "$PAXFS" txn -- sh -c 'echo 6 >n'
}
test_input_comes_from_the_view() { both input_is_checked; }

# ---- the output of lost tries ----

test_only_the_last_output_is_written() {
	local twice="cat n; if $FIRST; then $OVERTAKE; fi; echo end"

	fresh
	ends 0 'retry 1 of 1' sh_txn "$twice" --retry 1 -o json
	is "$(head -n -1 "$T/stdout" | xargs)" '5 end'
	json '.attempts == 2'
	ends 0 '' sh_txn 'echo said; rm n' -n --retry 1
	is "$(xargs <"$T/stdout")" "said D $NAME/n"
	ends 7 '' sh_txn 'echo said; exit 7' --retry 1
	is "$(cat "$T/stdout")" said
	ends 4 'cannot write.*No space' sh -c '"$PAXFS" txn --retry 1 -- sh -c "echo 1 | tee made" >/dev/full'
	[ -e made ]

	ends 75 'no retry: .*64 MiB to standard output' sh_txn "head -c 65M /dev/zero; echo end; $OVERTAKE" --retry 1
	cmp "$T/stdout" <(head -c 65M /dev/zero && echo end)
	is "$(sh_txn 'seq 10000000' --retry 1 | cksum)" "$(seq 10000000 | cksum)"
	rm "$T/stdout" "$OUT/ran"
	sh_txn "head -c 65M /dev/zero; $twice" --retry 1 >/dev/null
}

test_other_output_flows() {
	fresh
	mkfifo "$OUT/go"
	sh_txn 'echo early; cat "$OUT/go"' | { read -r _ && : >"$OUT/go"; }
	script -qec "$PAXFS txn --retry 1 -- test -t 1" /dev/null
	sh_txn 'cd /; { cat "$OUT/go"; echo late; } &' --retry 1 >"$OUT/log" # a daemon keeps its log
	: >"$OUT/go"
	until_true 60 grep -q late "$OUT/log"
}

# ---- doomed tries ----

doomed_stops() {
	local acts='cat n >/dev/null || : >"$OUT/saw-error"; test -e other || : >"$OUT/saw-absence"'

	touch other
	mkfifo -m 666 "$OUT/never"
	ends 0 "conflict on $NAME/n; retry 1 of 1" sh_txn "if $FIRST; then
		setsid -f sh -c 'cd /; echo \$\$ >\"\$OUT/pid\"; cat \"\$OUT/never\"; : >\"\$OUT/saw-death\"'
		until [ -s \"\$OUT/pid\" ]; do :; done; $OVERTAKE; fi; ($acts) | cat; echo 6 >n" --retry 1
	dead "$(cat "$OUT/pid")"
	ends 75 "changed +$NAME/n" sh_txn "($OVERTAKE; $acts) &"
	is "$(cd "$OUT" && echo *)" 'never pid ran'
	no_views
}
test_a_doomed_command_sees_no_error() { both doomed_stops; }

test_a_limit_stops_the_command() {
	fresh
	extra_mount small txn_memory=1
	cd "$T/small/$NAME"
	ends 1 "more than 1 MiB of the mount's memory" sh_txn 'i=0; while touch "f$i"; do i=$((i + 1)); done; : >"$OUT/saw"'
	[ ! -e "$OUT/saw" ]
}

test_an_abort_stops_the_command() {
	fresh
	start "$PAXFS" txn --retry 3 -- sh -c 'echo $PAXFS_TXN >"$OUT/id"; while [ -e n ]; do :; done; : >"$OUT/saw"'
	until_true 60 test -s "$OUT/id"
	txn abort "$(cat "$OUT/id")"
	job_ends 1
	grep 'has aborted the transaction' "$T/stderr"
	[ ! -e "$OUT/saw" ]
}

test_a_lost_try_spares_others() {
	local d

	fresh
	mkfifo "$OUT/go"
	# The reader of `>(...)` is a child of paxfs, but none of the command.
	ends 75 conflict bash -c 'exec "$PAXFS" txn -- sh -c "$0; cat n" > >(cat "$OUT/go"; : >"$OUT/spared")' "$OVERTAKE"
	until_true 60 sh -c ': 1<>"$OUT/go"; [ -e "$OUT/spared" ]'
	d=$(txn begin)
	test -s "$d/$NAME/n"
	echo 6 >n
	ends 1 Stale cat "$d/$NAME/n"
	txn abort "$d"
	ends 0 '^$' sh_txn '! cat absent 2>/dev/null' # errors of a healthy view pass
}

test_a_stopped_supervisor_holds_no_call_for_ever() {
	fresh
	start "$PAXFS" txn -- sh -c "kill -STOP \$PPID; $OVERTAKE; cat n 2>\"\$OUT/said\""
	until_true 60 grep -q Stale "$OUT/said"
	kill -CONT $job
	job_ends 75
}

# ---- background jobs ----

JOB='{ echo 1 >first; cat "$OUT/go"; echo 2 >second; } &'
test_a_job_is_awaited_without_limit() {
	fresh
	mkfifo "$OUT/go"
	start "$PAXFS" txn -- sh -c "$JOB"
	until_true 60 grep -q 'waiting for background .*: sh ([0-9]*), cat' "$T/stderr"
	pass_seconds 11
	unchanged
	: >"$OUT/go"
	job_ends 0
	is "$(echo *)" 'first n second'
}

job_is_awaited() { # of the command that `start` has begun
	until_true 60 grep -q 'background processes' "$T/stderr"
	grep 'waiting for background' "$T/stderr"
	: >"$OUT/go"
	job_ends 0
	[ -e second ]
}

test_a_job_without_its_main_thread_is_awaited() {
	fresh
	mkfifo "$OUT/go"
	start "$PAXFS" txn --wait 60s -- sh -c '"$0" "$OUT/go" second &
		until grep -q "^State:.Z" /proc/$!/status; do :; done' "$PROG/mainexit"
	trap ': 1<>"$OUT/go"' EXIT
	job_is_awaited
}

# The mounts of the retry get the ids of mounts that were there when `paxfs txn` began.
test_a_job_is_awaited_after_other_mounts_have_gone() {
	local i

	fresh
	mkfifo "$OUT/go" "$OUT/gone"
	for i in {1..300}; do mount -m -t tmpfs tmpfs "$T/passing/$i"; done
	start "$PAXFS" txn --retry 1 -- sh -c "if $FIRST; then cat \"\$OUT/gone\"; $OVERTAKE; exit; fi; $JOB"
	trap ': 1<>"$OUT/go"' EXIT
	until_true 60 test -e "$OUT/ran"
	umount "$T"/passing/*
	: >"$OUT/gone"
	job_is_awaited
}

half_a_job() {
	mkfifo -m 666 "$OUT/go"
	ends 1 'killing background .*: sh .*did not finish within --wait; nothing was changed' \
		sh_txn "$JOB echo \$! >\"\$OUT/pid\"" --wait 200ms
	unchanged
	until_true 60 dead "$(cat "$OUT/pid")"
	ends 0 'outlive the transaction.*: cat \([0-9]+\) $' sh_txn 'echo 1 >n; cd /; cat "$OUT/go" &
		until [ "$(cat /proc/$!/comm)" = cat ]; do :; done'
	is "$(cat "$THERE/n")" 1
	: >"$OUT/go" # it lives
}
test_a_timeout_commits_nothing_and_an_agent_is_named() { both half_a_job; }

test_ctrl_c_ends_a_shells_wait_but_not_its_work() {
	fresh
	mkfifo "$OUT/go"
	printf '#!/bin/sh\necho 1 >n; setsid -f cat "$OUT/go"\n' >"$OUT/shell"
	chmod 755 "$OUT/shell"
	: >"$OUT/screen"
	# shellcheck disable=SC2094 # the keys follow the screen
	{
		until_true 60 grep -q 'waiting for background' "$OUT/screen"
		printf '\3'
		until_true 60 grep -q 'Commit 1 change' "$OUT/screen"
		echo y
	} | SHELL=/bin/sh script -qec "SHELL=$OUT/shell exec env --default-signal $PAXFS txn" /dev/null >>"$OUT/screen"
	: >"$OUT/go"
	grep 'unfinished work of background processes: cat' "$OUT/screen"
	is "$(cat "$THERE/n")" 1
}

# ---- times, modes and groups ----

test_incremental_tar_saves_a_commit() {
	local d mtime

	fresh
	echo 0 >source
	d=$(txn begin)
	cat "$d/$NAME/source" "$d/$NAME/source" >"$d/$NAME/n"
	mtime=$(stat -c %y "$d/$NAME/n")
	pass_seconds 0.1
	tar -g "$OUT/state" -cf "$OUT/0.tar" .
	pass_seconds 0.1
	txn commit "$d"
	tar -g "$OUT/state" -cf "$OUT/1.tar" .
	is "$(tar tf "$OUT/1.tar" | xargs) $(stat -c %y n)" "./ ./n $mtime"
}

test_the_same_permissions_are_no_conflict() {
	local same='cp -a "$OUT/new/." "$THERE"; chmod 775 "$THERE"; chown 0:0 "$THERE"' change

	fresh
	install -d -m 775 "$OUT/new"
	trap 'rm -r "$OUT/new"' EXIT
	touch "$OUT/new/b"
	chmod 775 .
	sh_txn "echo 1 >n; $same"
	setfacl -m u:7:rx,d:u:7:rx . "$OUT/new"
	sh_txn "echo 2 >n; $same"
	for change in 'chmod 755' 'chown 1' 'chgrp 1' 'setfacl -m u:7:r' 'setfacl -m d:u:7:r' 'setfacl -k'; do
		ends 75 conflict sh_txn "echo 3 >n; $change \"\$THERE\""
	done
}

team_files() { # team_files MODE FILE...
	local f

	for f in "${@:2}"; do install -m "$1" -o "$USER_ID" -g 4010 n "$f"; done
}
test_a_user_keeps_groups() {
	fresh
	team_files 640 a
	install -m 660 -o 4003 -g 4020 n theirs
	as_member
	ends 0 '^$' sh_txn 'sed -i s/0/1/ a theirs; cp -a a copy; touch new'
	is "$(stat -c %g:%a a theirs copy new | xargs)" "4010:640 4020:660 4010:640 $USER_ID:644"
	is "$(txn -- cat /proc/self/gid_map /proc/self/setgroups | xargs)" "$USER_ID $USER_ID 1 4010 4010 2 4020 4020 1 deny"
	ends 1 '' txn -- chgrp 4012 a
	ends 127 'not permitted' txn -- setpriv --clear-groups true
}

test_a_lost_acl_opens_no_file() {
	fresh
	team_files 600 private mine
	team_files 660 shared
	setfacl -m u:7:rw private shared
	setfacl -m g:4020:r mine
	as_member
	ends 1 'private would lose the ACL.*nothing was changed' txn -q -- sed -i s/0/1/ private
	txn -- sed -i s/0/1/ mine shared
	is "$(cat private mine shared | xargs)" '0 1 1'
	getfacl -n mine | grep group:4020:r--
}

test_an_inherited_acl_opens_no_file() {
	fresh
	team_files 660 private alike
	setfacl -m u:8:rw private
	setfacl -m u:7:rw alike
	setfacl -m d:u:7:rw,d:g::rw .
	as_member
	ends 1 'private would lose the ACL' txn -q -- sed -i s/0/1/ private
	txn -- sed -i s/0/1/ alike
	sh_txn 'getfacl -n private >/dev/null; echo 1 >new; chmod 660 new; setfacl --set u::rw,g::-,g:4020:rw,o::- new
		mv new private'
	is "$(cat private alike | xargs)" '1 1'
}

# The command could copy this ACL, so the namespace is not why tar drops it.
test_an_acl_of_own_groups_may_go() {
	fresh
	team_files 664 a
	tar cf "$OUT/a.tar" a
	setfacl -m g::r,g:4020:rw a
	as_member
	ends 0 '^$' sh_txn 'getfacl -n a; tar xpf "$OUT/a.tar"'
}

# A request of its own, from a user namespace that `paxfs txn` has not prepared.
test_only_the_callers_groups_are_mapped() {
	local ask='. "$0"; channel "$MNT"; view_begin; request groups "$ID" || echo refused; cat /proc/$$/gid_map'

	fresh
	install -m 644 "$lib/view_lib.sh" "$OUT/lib"
	as_member
	is "$(run unshare -U bash -c "echo deny >/proc/\$\$/setgroups; $ask" "$OUT/lib" 2>/dev/null | xargs)" refused
	is "$(run bash -c "$ask" "$OUT/lib" | xargs)" "refused $(xargs </proc/self/gid_map)"
}

# With a second gid in the map, setgid() would open a file whose mode excludes the primary group.
test_the_primary_group_cannot_be_dropped() {
	fresh
	as=(setpriv --reuid "$USER_ID" --regid "$USER_ID" --groups 4010)
	is "$(txn -- cat /proc/self/gid_map | xargs)" "$USER_ID $USER_ID 1"
}

test_a_users_own_mount_refuses_to_leak() {
	local d

	as=(setpriv --reuid daemon --regid daemon --groups 4010 env -u PAXFS_ENDPOINTS -u PAXFS_KEY_FILE
		PAXFS_KEY_DIR="$T/own/keys" PAXFS_CACHE_DIR=)
	install -d -o daemon "$T/own"
	cd "$T/own"
	trap 'cd "$T/own" && run "$PAXFS" local down --force' EXIT
	run "$PAXFS" local up --nodes 1 --groups 1
	run sh -c 'cd run/mnt; echo 0 | tee secret public kept; chgrp 4010 *; chmod 640 secret kept'
	ends 1 'secret would lose the group 4010, and become open' txn -q -m run/mnt -- sed -i s/0/1/ run/mnt/secret
	ends 0 'public will lose the group 4010' txn -m run/mnt -- sed -i s/0/1/ run/mnt/public
	ends 0 '^$' sh_txn 'echo 1 >run/mnt/kept' -m run/mnt
	is "$(run cat run/mnt/{secret,public,kept} | xargs)" '0 1 1'
	d=$(txn begin -m run/mnt)
	run sed -i s/0/1/ "$d/secret"
	txn commit "$d"
	is "$(run stat -c %g run/mnt/secret)" 4010
}

# ---- the last release ----

test_old_and_new_programs_work_together() {
	local twice="echo try; if $FIRST; then $OVERTAKE; fi; cat n; echo 7 >n"

	[ -x "$RELEASE" ] || { skip "no release in $RELEASE" && return; }
	fresh
	install "$RELEASE" "$T/build/old"
	as_member
	chmod 666 n
	ends 0 'Stale.*retry 1 of 1' run "$T/build/old" txn --retry 1 -- sh -ec "$twice"
	is "$(cat n)" 7

	as=()
	rm "$OUT/ran"
	mkdir "$T/old"
	trap 'cd "$T/old" && "$RELEASE" local down --force' EXIT
	cd "$T/old"
	env -u PAXFS_ENDPOINTS "$RELEASE" local up --nodes 1 --groups 1
	chmod 777 run/mnt
	echo 0 >run/mnt/n
	chmod 666 run/mnt/n
	exec 9<.
	as_member
	(cd run/mnt && THERE=/proc/self/fd/9/run/mnt ends 0 'Stale.*retry 1 of 1' sh_txn "$twice" --retry 1)
	is "$(cat "$T/stdout" run/mnt/n | xargs)" 'try 5 7'
}

test_fsck_is_clean() {
	no_views
	no_views "$MNT2"
	"$PAXFS" fsck -e "$(store_endpoints)"
}
run_tests
