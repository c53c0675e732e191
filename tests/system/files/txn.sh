#!/bin/bash
# `paxfs txn` on real mounts, as root and as an ordinary user.
# shellcheck disable=SC2016 # the commands expand their own variables
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "$0")/../lib/namespace_lib.sh"
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
# shellcheck source=tests/system/lib/txn_lib.sh
. "$(dirname "$0")/../lib/txn_lib.sh"

top=$(cd "$(dirname "$0")/../../.." && pwd)

test_start() {
	store_up 3 4
	cd "$MNT"
	ends 0 '^$' txn -- true # one mount: nothing to warn about
	second_mount
}

test_the_readme_as_typed() {
	mkdir -p "$T/run" "$T/docs"
	ln -s "$MNT" "$T/run/mnt"
	cp "$top"/docs/*.md "$T/docs"
	cd "$T"
	sed -n '/^Use `run/,/^Undo/s/^    //p' "$top/README.md" >typed
	[ -s typed ]
	sh -e typed
	diff -r docs "$MNT2/site"
	diff -r docs "$MNT2/live/docs"
	is "$(cat "$MNT2/VERSION")" 2
}

commits() {
	sh_txn 'mkdir d; echo 1 >d/a; echo 2 >"$HERE/b"; echo 3 >"../$NAME/n"
		[ "$(ls "$THERE")" = n ]; [ "$(cat "$THERE/n")" = 0 ]; stat -c "%i %y" b >"$OUT/b"'
	is "$(cat "$THERE"/{d/a,b,n} d/a b n | xargs)" '1 2 3 1 2 3'
	is "$(stat -c '%i %y' "$THERE/b")" "$(cat "$OUT/b")"
	cd /
	ends 0 '' sh_txn 'echo 4 >"$HERE/n"' --mount "$MNT" -o json
	json '. == {outcome: "committed", status: 0, attempts: 1}'
	is "$(cat "$THERE/n")" 4
	no_views
}
test_a_command_commits() { both commits; }

fails() {
	ends 7 'failed with status 7; nothing was changed' sh_txn 'echo 1 >n; mkdir d; exit 7' --retry 3 -o json
	json '. == {outcome: "failed", status: 7, attempts: 1}'
	ends 137 '^$' sh_txn 'echo 1 >n; kill -9 $$' -q
	ends 127 'no-such: command not found' env PATH=/usr/bin "${as[@]}" "$PAXFS" txn -- no-such
	ends 126 'n: Permission denied' txn -- ./n
	unchanged
	no_views
}
test_a_failed_command_changes_nothing() { both fails; }

conflicts() {
	local overtaken='v=$(cat n); echo $((v + 1)) >"$THERE/n"; echo mine >m'

	ends 75 "conflict.* changed +$NAME/n" sh_txn "$overtaken" -o json
	json '.outcome == "conflict" and .conflicts == [{why: "changed", path: (env.NAME + "/n")}]'
	ends 75 "changed +$NAME/n" sh_txn "$overtaken; exit 9"
	ends 9 'retry 1 of 1' sh_txn "if [ \$(cat n) = 2 ]; then $overtaken; fi; exit 9" --retry 1
	ends 75 "retry 1 of 1.* locked +$NAME/n" flock -o n "${as[@]}" "$PAXFS" txn --retry 1 -- flock n true
	ends 75 conflict sh_txn "$overtaken" --dry-run
	is "$(ls) $(cat n)" 'n 4'
	ends 0 "conflict on $NAME/n; retry 1 of 5" sh_txn 'v=$(cat n)
		[ "$v" != 4 ] || { echo 10 >"$THERE/n"; exit 1; }; echo $((v + 1)) >n' --retry 5 -o json
	json '.attempts == 2'
	is "$(cat n)" 11
}
test_conflicts_and_retries() { both conflicts; }

test_a_closed_session_is_retried() { # as after a suspend
	local rest evict='[ -e "$OUT/ran" ] || { : >"$OUT/ran"; "$PAXFS" clients --evict "$SESSION"; }'

	fresh
	cd "$THERE"
	PAXFS_ENDPOINTS=$(store_endpoints)
	export PAXFS_ENDPOINTS
	for rest in 'true' 'cat n'; do # the commit learns of it; the command fails
		rm -f "$OUT/ran"
		SESSION=$("$PAXFS" clients | awk -v m=":$MNT2" '$NF ~ m "$" {print $1}' | sort -n | tail -n 1) \
			ends 0 "session; retry 1 of 3" sh_txn "echo 1 >>new; $evict; $rest" --retry 3
	done
	is "$(xargs <"$HERE/new")" '1 1'
}

test_input_comes_again() {
	local once='cat n >got.n; [ -e "$OUT/ran" ] || { : >"$OUT/ran"; echo 1 >"$THERE/n"; }'

	fresh
	seq 20000 >"$T/numbers"
	{ read -r _; sh_txn "cat >got; $once" --retry 1; } <"$T/numbers"
	seq 2 20000 | cmp - got
	rm "$OUT/ran"
	seq 20000 | sh_txn "cat >got; $once" --retry 1
	cmp "$T/numbers" got
	rm "$OUT/ran"
	seq 3 | { sh_txn "read -r x; echo \$x >got; $once" --retry 1 && cat >rest; } # it takes no more than it reads
	is "$(cat got)/$(xargs <rest)" '1/2 3'
	rm "$OUT/ran"
	sh_txn "$once" --retry 1 <> <(:) # a pipe that stays silent
	rm "$OUT/ran"
	perl -MSocket -e 'socketpair(A, B, AF_UNIX, SOCK_STREAM, 0); syswrite(A, "said\n"); close(A);
		open(STDIN, "<&B"); exec @ARGV' "$PAXFS" txn --retry 1 -- sh -ec "cat >got; $once"
	is "$(cat got)" said
	rm "$OUT/ran"
	head -c 65M /dev/zero | ends 75 'no retry: .*64 MiB' sh_txn "cat >/dev/null; $once" --retry 1
}

dry() {
	run sh -c 'mkdir d; touch gone old'
	ends 0 '' sh_txn 'echo 1 >n; rm gone; mv old d/new; mkdir e; touch "$(printf "a\nb")"' --dry-run
	is "$(sed "s|$NAME/||g" "$T/stdout" | sort | xargs -d '\n')" 'A a\x0ab A e/ D gone M n R old -> d/new'
	ends 0 '' txn -n -o json -- mv old 'n w'
	json '.outcome == "dry-run" and
		.changes == [{change: "renamed", type: "file", path: (env.NAME + "/n w"), from: (env.NAME + "/old")}]'
	is "$(echo *) $(cat n)" 'd gone n old 0'
}
test_dry_run() { both dry; }

by_hand() {
	local d e

	d=$(txn begin)
	e=$(cd / && txn begin -m "$MNT" -o json | jq -r .id)
	run sh -c 'echo 1 >"$0/$NAME/n"' "$d"
	is "$(cd / && txn diff "$d")" "M $NAME/n"
	ends 0 '' txn diff "$d/$NAME/" -o json
	json 'map(.change) == ["modified"]'
	ends 0 '' txn ls -o json
	D=$d json 'length == 2 and any(.path == env.D and .state == "open" and .changed_keys > 0)'
	txn ls | grep -q "^$e .* open "
	(cd "$d" && ends 1 'do not nest' txn -- true)
	ends 1 'open for writing' txn commit "$d" 4>>"$d/$NAME/n"
	unchanged
	txn commit "$d"
	is "$(cat "$THERE/n")" 1
	ends 1 'no open transaction' txn commit "$d"
	txn abort "$e"
	ends 1 "no open transaction .$e" txn diff "$e"

	d=$(txn begin)
	run sh -c 'cat "$0/$NAME/n" >"$0/$NAME/m"; echo 2 >n' "$d"
	ends 75 "changed +$NAME/n" txn commit "$d"
	[ ! -e m ]
	no_views
}
test_begin_diff_commit_abort_ls() { both by_hand; }

# The shell is a script, and the answers are typed ahead.
at_terminal() { # at_terminal SCRIPT ANSWERS
	printf '#!/bin/sh\n%s\n' "$1" >"$T/shell"
	chmod 755 "$T/shell"
	printf '%b' "$2" | SHELL=/bin/sh script -qec "SHELL=$T/shell ${as[*]} $PAXFS txn" /dev/null >&2
}
shell() {
	ends 1 "M $NAME/n.*Commit 1 change\\?.*nothing was changed" at_terminal 'echo 1 >n' 'n\n'
	ends 0 'no changes' at_terminal false ''
	unchanged
	ends 0 '' at_terminal 'echo $(($(cat n) + 1)) >n; false' 'what\ns\ny\n'
	is "$(cat "$THERE/n")" 2
	ends 75 conflict at_terminal 'cat n >m; echo 3 >"$THERE/n"' 'y\n'
	ends 2 'needs a terminal' txn
}
test_the_shell_asks() { both shell; }

# It notes each signal, and exits with 0 at SIGUSR1.
LISTENER='sub note { open(my $f, ">>", "$ENV{OUT}/signals"); print $f "$_[0] "; close($f) }
	$SIG{$_} = \&note for qw(HUP INT TERM USR2); $SIG{USR1} = sub { exit 0 };
	mkdir "made"; note("up"); select(undef, undef, undef, 0.05) while 1'
heard() { [ "$(xargs <"$OUT/signals")" = "$1" ]; }
listen() {
	rm -f "$OUT/signals"
	start "$PAXFS" txn --retry 3 -- perl -e "$LISTENER"
	until_true 60 heard up
}
signals() {
	listen
	kill -TERM $job
	until_true 60 heard 'up TERM'
	kill -USR1 $job
	job_ends 143
	heard 'up TERM'

	listen
	kill -STOP $job # a second SIGINT would merge with the first one otherwise
	until_true 60 grep -q '^State:.T' /proc/$job/status
	kill -INT -- -$job
	until_true 60 heard 'up INT'
	kill -CONT $job
	kill -USR1 $job
	job_ends 130
	heard 'up INT' || die "$(cat "$OUT/signals")"

	listen
	command=$(pgrep -P $job perl)
	kill -KILL $job
	job_ends 137
	until_true 60 no_views
	until_true 60 sh -c "! grep -qs '^State:.[^Z]' /proc/$command/status"
	unchanged

	listen
	kill -USR2 $job # no interrupt
	until_true 60 heard 'up USR2'
	kill -USR1 $job
	job_ends 0
	[ -d made ]
}
test_signals_arrive_once_and_interrupt() { both signals; }

inherits() {
	# Without the signals from 29 on: glibc sets its own in a program with threads.
	local facts='id -u; id -g; umask; ls /proc/self/fd
		grep -E "^(Sig(Blk|Ign)|Cap(Inh|Prm|Eff|Amb))" /proc/self/status | sed -E "s/^(SigIgn:.).{9}/\1/"'

	is "$(sh_txn "$facts")" "$(run sh -c "$facts")"
	is "$(run nohup "$PAXFS" txn -- sh -c "$facts")" "$(run nohup sh -c "$facts")"
	sh_txn '[ ! -e /proc/self/fd/0 ] && echo 1 >n' <&- 2>&-
	is "$(cat n)" 1
}
test_the_command_inherits_nothing_of_ours() { both inherits; }

test_a_user_has_own_rights() {
	local d

	fresh
	install -m 600 n secret
	install -m 660 -g 4010 n shared
	d=$(txn begin)
	as=(setpriv --reuid "$USER_ID" --regid "$USER_ID" --groups 4010)
	ends 1 'Permission denied' txn -- cat secret
	ends 2 'Permission denied' sh_txn 'echo 1 >n'
	sh_txn 'echo 1 >shared; touch mine'
	is "$(cat shared) $(stat -c %u:%g mine)" "1 $USER_ID:$USER_ID"
	is "$(txn ls -o json)" '[]'
	ends 1 'no open transaction' txn commit "$d"
	"$PAXFS" txn abort "$d"
}

test_a_users_own_mount() {
	as=(setpriv --reuid daemon --regid daemon --clear-groups env PAXFS_KEY_DIR="$T/own/keys" PAXFS_CACHE_DIR=)
	install -d -o daemon "$T/own"
	cd "$T/own"
	trap 'cd "$T/own" && run "$PAXFS" local down --force' EXIT
	run "$PAXFS" local up --nodes 1 --groups 1
	sh_txn 'cd run/mnt; echo 1 >a; mkdir d; cp -a a d' --mount run/mnt
	is "$(run cat run/mnt/d/a)" 1
}

test_without_namespaces_nothing_runs() {
	fresh
	ends 1 'did not run.*paxfs txn begin' setpriv --bounding-set -sys_admin "$PAXFS" txn -- touch "$OUT/ran"
	ends 1 'user namespace.*did not run.*paxfs txn begin' strace -fo /dev/null -u daemon \
		-e inject=unshare:error=EPERM "$PAXFS" txn -- touch "$OUT/ran"
	[ ! -e "$OUT/ran" ]
}

binds() {
	local odd=$T/$'a b\\c\td\n,é'

	mkdir -p "$odd" "$T/ro" sub below
	chmod 777 sub
	mount --bind sub "$odd"
	mount --bind -o ro "$HERE" "$T/ro"
	mount --make-private "$T/ro"
	mount -t tmpfs tmpfs below
	mkdir below/again
	mount --bind sub below/again
	cd "$odd"
	ODD=$odd RO=$T/ro sh_txn 'echo 1 >a; echo 2 >"$ODD/b"; echo 3 >"$HERE/below/again/c"; echo 4 >"$HERE/below/t"
		[ "$(cat "$HERE"/sub/* "$RO/sub/a" | xargs)" = "1 2 3 1" ]; [ -z "$(ls "$THERE/sub")" ]
		! touch "$RO/x"'
	is "$(cat "$THERE"/sub/* "$HERE/below/t" | xargs)" '1 2 3 4'
	d=$(txn begin)
	is "$(cat "$d/a")" 1
	txn abort "$d"
	ends 1 'read-only' txn -m "$T/ro" -- true
	cd /
	# The kernel unmounts what covers a directory that has lost its name.
	mkfifo -m 666 "$OUT/fifo"
	{
		trap ': >"$OUT/fifo"' EXIT
		: <"$OUT/fifo"
		mv "$THERE/sub" "$THERE/moved"
		[ ! -e "$HERE/sub" ]
	} &
	ODD=$odd ends 75 conflict sh_txn ': >"$OUT/fifo"; : <"$OUT/fifo"; echo 1 >"$ODD/escaped"' -m "$odd"
	wait $!
	[ ! -e "$THERE/moved/escaped" ] || die "a write has escaped"
	umount -R "$HERE/below" "$odd" "$T/ro"
}
binds_of_both() {
	both binds
	if grep -F /.paxfs/ /proc/self/mountinfo; then die "a view has left its namespace"; fi
	mount --bind "$HERE" "$T/ro"
	umount "$MNT"
	ends 1 'needs the whole mount' txn -m "$T/ro" -- true
}
sees_moves_late() { mounts_buffer && skip "with cache=close, a mount sees the other's rename only later"; }
test_binds_and_mounts_below() { sees_moves_late || in_namespace binds_of_both; }

stale_binds() {
	local place

	mkdir -p "$T/site" "$T/deep" site up/deep below
	chmod 777 site up/deep
	touch "$T/conf" conf inner
	run sh -c 'echo old >site/page'
	mount --bind site "$T/site"
	mount --bind site below
	mount --bind up/deep "$T/deep"
	mount --bind conf "$T/conf"
	mount --bind conf inner
	(cd "$THERE" && mv site site.old && cp -a site.old site && echo new >site/page)
	(cd "$THERE" && mv up up.old && ln -s "$HERE/up.old" up)
	chmod 666 conf
	sed -i 1d conf
	export T
	ends 0 "bind mount on $T/site was moved.*cannot write there" sh_txn 'echo 1 >n
		[ "$(cat "$T/site/page")" = old ]
		for f in "$T/site/page" below/page "$T/deep/x" "$T/conf" inner; do
			if (echo mine >"$f"); then exit 1; fi
		done'
	is "$(cd "$THERE" && cat n site/page site.old/page conf inner | xargs)/$(ls "$THERE/up.old/deep")" '1 new old/'
	ends 0 '^$' txn -q -- true
	# By now, the kernel has followed the move.
	ends 1 '' txn -m "$T/site" -- sh -c 'echo aborted >"$T/site/page"; false'
	ends 0 '' txn -m "$T/site" -- sh -c 'echo mine >>"$T/site/page"'
	is "$(cd "$THERE" && cat site/page site.old/page | xargs)" 'new old mine'
	rm -r site.old
	ends 1 'was moved.*did not run' txn -m "$T/site" -- true
	ends 1 'was moved.*no view has a path' txn begin -m "$T/site"
	ends 1 'was moved.*no view has a path' txn ls -m "$T/site" -o json
	no_views
	for place in "$T/site" below "$T/deep" "$T/conf" inner; do umount "$place"; done
}
unreachable_bind() {
	fresh
	install -d -m 700 private
	install -d -m 777 private/open "$T/open"
	mount --bind private/open "$T/open"
	as=(setpriv --reuid "$USER_ID" --regid "$USER_ID" --clear-groups)
	ends 0 "$T/open .Permission denied.*Read-only" sh_txn "touch mine; ! touch $T/open/x"
	is "$(echo *)/$(ls private/open)" 'mine n private/'
}
test_binds_that_the_view_lacks_are_read_only() { sees_moves_late || in_namespace 'both stale_binds; unreachable_bind'; }

late_binds() { # one comes during the first run, and so before the second
	install -d -m 777 "$T/late"
	mkfifo -m 666 "$OUT/fifo"
	{
		trap ': >"$OUT/fifo"' EXIT
		: <"$OUT/fifo"
		mount --bind "$HERE" "$T/late"
		echo 1 >"$THERE/n"
	} &
	LATE=$T/late ends 0 'retry 1 of 1' sh_txn 'if [ "$(cat n)" = 0 ]; then : >"$OUT/fifo"; : <"$OUT/fifo"; fi
		echo 1 >"$LATE/x"' --dry-run --retry 1
	wait $!
	is "$(cat "$T/stdout") $(ls "$THERE")" "A $NAME/x n"
	umount "$T/late"
	rm "$T/late/x"
}
test_late_binds_do_not_escape() { in_namespace both late_binds; }

from_a_snapshot() {
	"$PAXFS" snapshot create "$NAME" -e "$(store_endpoints)"
	"$PAXFS" snapshot publish "$NAME" -e "$(store_endpoints)"
	export OLD=$MNT/.paxfs/snapshots/$NAME/$NAME
	echo damaged >n
	sh_txn 'cp -a "$OLD/n" n; [ "$(cat "$THERE/n")" = damaged ]; [ -z "$(ls -A .. | grep paxfs)" ]
		[ ! -w "$MNT/.paxfs/control" ]'
	is "$(cat "$THERE/n")" 0
	(cd "$OLD" && sh_txn 'cp n "$HERE/copy"')
	is "$(cat "$THERE/copy")" 0
	"$PAXFS" snapshot rm "$NAME" -e "$(store_endpoints)"
}
test_snapshots_can_be_read() { both from_a_snapshot; }

left_behind() { # as by `git commit`: a detached child holds a lock file
	local how
	mkfifo -m 666 "$OUT/go"
	for how in ':' 'exec 4<n; cd /'; do
		start "$PAXFS" txn --wait 2m -- sh -ec "touch lock; $how
			setsid -f sh -c 'cat \"\$OUT/go\"; rm \"\$HERE/lock\"; echo 1 >>\"\$HERE/done\"'"
		until_true 60 grep -q 'waiting for background .*: sh ([0-9]*), cat' "$T/stderr"
		: >"$OUT/go"
		job_ends 0
	done
	is "$(cd "$THERE" && echo * && xargs <'done')" $'done n\n1 1'

	ends 0 'outlive the transaction.*: cat' sh_txn 'echo 1 >n; cat "$OUT/go" &
		until [ "$(cat /proc/$!/comm)" = cat ]; do :; done' --wait 0
	: >"$OUT/go"
	is "$(cat "$THERE/n")" 1
	# This one has only an inherited output in the mount.
	run timeout 60 "$PAXFS" txn --wait 2m -- sh -c 'cd /; cat "$OUT/go" &' 4>>n
	: >"$OUT/go"
	start "$PAXFS" txn --wait 2m -- sh -c 'echo 2 >n; cat "$OUT/go" &'
	until_true 60 grep -q 'waiting for background' "$T/stderr"
	kill -TERM $job
	job_ends 143
	: >"$OUT/go"
	is "$(cat "$THERE/n")" 1
}
test_descendants_are_awaited() { both left_behind; }

test_touch_gives_the_time_of_the_commit() {
	local d

	fresh
	sh_txn 'echo 1 >n; seq 300 | xargs touch; touch "$THERE/stamp"' --touch # too large for one request
	is "$(find "$THERE" -type f -newer stamp -cnewer stamp | wc -l)" 301
	d=$(txn begin)
	echo 2 >"$d/$NAME/n"
	touch stamp
	txn commit --touch "$d"
	is "$(find . -type f -newer stamp)" ./n
}

test_what_escapes_is_named() {
	fresh
	ends 0 '^$' txn -- true 4<n 5<.
	ends 0 '^paxfs: the transaction does not cover writes through descriptor 4 $' txn -- true 4>>n
	ends 0 'through descriptor 4, descriptor 5' txn -- true 4>>"$MNT2/$NAME/n" 5<>n
	ends 0 'through standard output' sh -c '"$PAXFS" txn -- true >log'
	ends 0 '^$' txn -q -- true 4>>n
}

test_refusals() {
	local words

	fresh
	for words in '--' 'make' '--retry x -- true' '--retry 1 begin' '-n ls' 'commit' 'ls x' '-o xml ls' '--nope' \
		'--wait x -- true' '--wait 1 begin' '--touch begin'; do
		# shellcheck disable=SC2086 # words
		ends 2 'see paxfs txn --help' txn $words
	done
	ends 1 'do not nest' txn -- "$PAXFS" txn -- true
	ends 1 'is not a transaction' txn commit "$HERE"
	ends 1 "$T is not in a paxfs mount" txn -m "$T" -- true
	ends 1 'No such file' txn -m "$T/none" -- true
	ends 1 'No data available' strace -o /dev/null -e inject=getxattr:error=ENODATA "$PAXFS" txn -- true
	mkfifo "$OUT/hold"
	ends 1 'background processes.*nothing was changed' sh_txn 'exec 4>log; cat "$OUT/hold" >/dev/null 2>&1 &' --wait 0
	: >"$OUT/hold"
	unchanged
	cd "$T"
	ends 1 'not in a paxfs mount.*--mount' txn -- true
}

completes() { # completes WORD...: the last one is unfinished
	bash -c '. "$0"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _paxfs; echo "${COMPREPLY[*]}"' \
		"$top/tools/completion.bash" "$PAXFS" txn "$@"
}
test_completion() {
	local id

	fresh
	id=$(txn begin -o json | jq -r .id)
	is "$(completes co)/$(completes --dr)/$(completes abort '')/$(completes -- cat -o '')" "commit/--dry-run/$id/n"
	txn abort "$id"
}

test_another_mount_sees_old_or_new() {
	local v reader

	fresh
	mkdir "$T/v" site
	for v in $(seq 40); do echo 0 >"site/$v"; done
	# Versions only grow, so a reader that meets an older file after a newer one has seen a mix.
	perl -e 'my $last = 0; until (-e "$ENV{OUT}/stop") { for my $i (1 .. 40, reverse 1 .. 40) {
		open(my $f, "<", "$ENV{THERE}/site/$i") or die "$i: $!"; my $v = <$f>;
		die "$i: $v after $last" if $v !~ /^\d+$/ || $v < $last; $last = $v }
		open(my $f, ">", "$ENV{OUT}/saw$last" =~ s/\n//r); select(undef, undef, undef, 0.005) }' &
	reader=$!
	trap ': >"$OUT/stop"' EXIT
	for v in 1 2 3 4; do
		sh_txn "for i in \$(seq 40); do echo $v >site/\$i; done"
		until_true 60 sh -c "[ -e '$OUT/saw$v' ] || ! kill -0 $reader"
	done
	: >"$OUT/stop"
	wait $reader
}

eight() { # eight FUNCTION: at the same time, with the number as argument
	local i jobs=()
	for i in 1 2 3 4 5 6 7 8; do
		"$1" $i &
		jobs+=($!)
	done
	for i in "${jobs[@]}"; do wait "$i"; done
}
count() {
	[ $(($1 % 2)) = 0 ] || cd "$THERE"
	for _ in 1 2 3; do sh_txn 'v=$(cat n); echo $((v+1)) >n' -q --retry 100; done
}
test_eight_counters_all_finish() {
	fresh
	eight count
	is "$(cat n)" 24
}
own_name() { # all eight are under way before the first one commits
	[ $(($1 % 2)) = 0 ] || cd "$THERE"
	sh_txn "echo $1 >new$1; mkdir dir$1; rm old$1; : >\"\$OUT/$1\"
		timeout 120 sh -c 'until set -- \"\$OUT\"/?; [ \$# = 8 ]; do sleep 0.1; done'" -q
}
test_different_names_never_conflict() {
	fresh
	touch old{1..8}
	eight own_name
	is "$(echo *) $(stat -c %h .)" "$(echo dir{1..8} n new{1..8}) 10"
}

test_sqlite_in_use_outside_conflicts() {
	fresh
	sqlite3 db 'create table t(v); insert into t values (1)'
	mkfifo "$OUT/sql"
	sqlite3 "$THERE/db" <"$OUT/sql" >"$OUT/rows" &
	job=$!
	exec 4>"$OUT/sql"
	echo 'begin; select * from t;' >&4
	until_true 60 test -s "$OUT/rows"
	ends 75 "locked +$NAME/db" txn -- sqlite3 db 'insert into t values (2)'
	exec 4>&-
	wait $job
	txn -- sqlite3 db 'insert into t values (3)'
	is "$(sqlite3 "$THERE/db" 'pragma integrity_check; select * from t' | xargs)" 'ok 1 3'
}

stalled_commit() { # stalled_commit FILES: it waits for nodes that are stopped, and shows its progress
	NODES=$(cut -d' ' -f1 "$T"/data/n?.pid | xargs)
	trap 'xargs kill -CONT <<<"$NODES"' EXIT
	start env NODES="$NODES" FILES="$1" "$PAXFS" txn --retry 5 -- sh -c 'echo run >>"$OUT/runs"
		seq "$FILES" | xargs touch; kill -STOP $NODES
		for n in $NODES; do
			timeout 60 sh -c "while grep -q \"^State:.[^T]\" /proc/$n/task/*/status; do sleep 0.02; done" || exit
		done'
	cd /
	until_true 60 grep -q '^committing: ' "$T/stderr"
}
test_a_signal_stops_an_undecided_commit() {
	fresh
	stalled_commit 300
	kill -TERM $job
	until_true 60 grep -q 'stopping the commit' "$T/stderr"
	xargs kill -CONT <<<"$NODES"
	job_ends 143
	unchanged
}

test_fsck_is_clean() {
	no_views
	no_views "$MNT2"
	"$PAXFS" fsck -e "$(store_endpoints)"
}

test_an_unknown_outcome_is_not_retried() { # it ends the mount
	fresh
	stalled_commit 2
	signal_now KILL "$(mount_pid)"
	job_ends 3
	grep -q 'unknown outcome.*all changes' "$T/stderr"
	is "$(cat "$OUT/runs")" run
	ends 1 'has ended' txn -m "$MNT" -- true
}
run_tests
