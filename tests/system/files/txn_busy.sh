#!/bin/bash
# Transactions beside busy writers: one consistent state, reservations, and --read-only.
#
#   COUNTERS (32) shells count COUNTS (8) times each
# shellcheck disable=SC2016 # the commands expand their own variables
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "$0")/../lib/namespace_lib.sh"
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
# shellcheck source=tests/system/lib/txn_lib.sh
. "$(dirname "$0")/../lib/txn_lib.sh"
THIRD=$T/view
AS_USER=(setpriv --reuid "$USER_ID" --regid "$USER_ID" --clear-groups)

now_ms() { echo $((${EPOCHREALTIME/./} / 1000)); }
px() { "$PAXFS" "$@" -e "$(store_endpoints)"; }
third_mount() { # third_mount OPTIONS
	unmount_quietly "$THIRD"
	mkdir -p "$THIRD"
	"$PAXFS" mount --foreground "$(store_endpoints)" "$THIRD" -o "$1" >>"$T/data/third.log" 2>&1 3>&- 8<&- &
	echo $! >"$T/third"
	disown
	until_true 60 grep -q " $THIRD fuse" /proc/mounts
}
writer_start() { # writer_start FILE
	(
		while [ ! -e "$OUT/stop" ]; do
			echo line >>"$1"
			echo >>"$OUT/lines"
			pass_seconds 0.01
		done
	) 3>&- &
	writer=$!
	until_true 30 test -s "$OUT/lines"
}
AWAIT_WRITE='l=$(wc -l <"$OUT/lines"); end=$(($(date +%s) + 30))
	until [ "$(wc -l <"$OUT/lines")" -gt $((l + 1)) ]; do [ "$(date +%s)" -lt $end ] || exit 99; sleep 0.01; done'
writer_stop() { # writer_stop FILE: no write has failed, or is lost
	: >"$OUT/stop"
	wait "$writer"
	is "$(grep -c line "$1")" "$(wc -l <"$OUT/lines")"
}
holder_start() { # holder_start OPTION...: it has read n, and goes on when $OUT/go exists
	rm -f "$OUT/held" "$OUT/go"
	start "$PAXFS" txn "$@" -- sh -ec 'v=$(cat n); : >"$OUT/held"
		until [ -e "$OUT/go" ]; do sleep 0.05; done; echo $((v + 1)) >n'
	until_true 30 test -e "$OUT/held"
}
write_waits() { px locks -o json | jq -e 'any(.kind == "txn" and .mode == "write")'; }

test_start() {
	store_up 3 4
	px balance --off # a new leader knows no reservations
	second_mount
}

test_a_lost_try_sees_one_state() { # in small views, and in those with horizons
	local files

	for files in 0 100; do
		fresh
		mkdir_anywhere "$HERE"/{a,b}
		echo 50 | tee a/n >b/n
		seq "$files" | xargs -r touch
		ends 75 conflict sh_txn 'ls -l >/dev/null; a=$(cat a/n); echo 40 >"$THERE/a/n"; echo 60 >"$THERE/b/n"
			echo $((a + $(cat b/n))) >"$OUT/sum"'
		[ ! -e "$OUT/sum" ] || die "with $files files, the command saw $(cat "$OUT/sum")"
		ends 0 '' sh_txn 'ls -l >/dev/null; echo 70 >"$THERE/b/n"; [ "$(cat b/n)" = 70 ]; echo 30 >a/n'
	done
}

deploy() { # deploy ITS_MOUNT THE_WRITERS
	fresh
	mkdir -p app "$T/build.d"
	echo "$NAME" >"$T/build.d/VERSION"
	writer_start "$2/$NAME/app/error.log"
	until_true 30 test -s app/error.log
	cd "$1/$NAME"
	ends 0 '' sh_txn "rsync -a --delete --exclude '*.log' $T/build.d/ app/; sleep 0.2; echo mine >>app/error.log" \
		--retry 1
	writer_stop "$2/$NAME/app/error.log"
	is "$(cat "$THERE/app/VERSION") $(grep -c mine "$THERE/app/error.log")" "$NAME 1"
	cd /
}
test_the_retry_commits_beside_a_writer() {
	deploy "$MNT" "$MNT2"
	deploy "$MNT" "$MNT"
}
test_also_in_each_caching_mode() {
	local mode

	for mode in close fsync; do
		third_mount cache=$mode
		deploy "$MNT" "$THIRD"
		deploy "$THIRD" "$MNT"
		deploy "$THIRD" "$THIRD"
	done
}

test_a_view_sees_the_pending_writes_of_its_mount() {
	local view

	third_mount cache=close
	fresh
	cd "$THIRD/$NAME"
	echo 0 >m
	view=$(txn begin)
	perl -e 'open(N, "+<n") && syswrite(N, 1) && open(M, "+<m") && syswrite(M, 1) && close(M) or die;
		for (qw(m n)) { open(V, "$ARGV[0]/$_") or die; print <V> }' "$view/$NAME" >"$T/seen"
	is "$(xargs <"$T/seen")" '1 1'
	txn commit "$view"
}

count_up() { # count_up SCRIPT
	local places i pids=() total=$((${COUNTERS:-32} * ${COUNTS:-8}))

	fresh
	places=("$HERE" "$MNT2/$NAME")
	for i in $(seq "${COUNTERS:-32}"); do
		(cd "${places[i % 2]}" && for _ in $(seq "${COUNTS:-8}"); do sh_txn "$1" -q -r 2 -o json; done >"$OUT/$i") &
		pids+=($!)
	done
	for i in "${pids[@]}"; do wait "$i" || die "a transaction needed more than three tries"; done
	is "$(cat n)" $total
	note "tries: $(jq .attempts "$OUT"/* | sort | uniq -c | xargs)"
	jq -es "map(select(.attempts > 2)) | length <= $(((total + 99) / 100))" "$OUT"/*
}
test_shells_count_up_one_file() { count_up 'v=$(cat n); echo $((v + 1)) >n'; }
test_shells_replace_one_file() { count_up 'v=$(cat n); echo $((v + 1)) >n.new; mv n.new n'; }

test_only_writes_of_reserved_keys_wait() {
	fresh
	echo 1 >other
	holder_start --reserve
	echo 7 >>"$THERE/n" 3>&- &
	until_true 30 write_waits
	timeout 10 sh -ec 'echo 2 >other; mkdir d; mv other d/; [ "$(cat n)" = 0 ]'
	px locks | tee "$T/locks" | grep -E "txn +reserved +held .* $job .*/$NAME/n"
	grep -E "txn +write +waits .*/$NAME/n" "$T/locks"
	until_true 30 eval 'px slow | grep "reservation of"'
	: >"$OUT/go"
	job_ends 0
	wait
	is "$(xargs <n)" '1 7'
}

test_no_timeout_ends_the_wait() {
	local mode writers=()

	for mode in strict close; do
		fresh
		chmod 666 n
		third_mount cache=$mode,timeout=1
		holder_start --reserve
		echo 7 | dd of="$THIRD/$NAME/n" oflag=append conv=notrunc,fsync status=none 3>&- &
		writers=($!)
		until_true 30 write_waits
		if [ $mode = close ]; then # the default of a command is 10 s
			"${AS_USER[@]}" "$PAXFS" put -e "$(store_endpoints)" "/$NAME/n" 8 3>&- &
			writers+=($!)
		fi
		pass_seconds "$([ $mode = close ] && echo 11 || echo 2)"
		: >"$OUT/go"
		job_ends 0
		for job in "${writers[@]}"; do wait "$job"; done
	done
}

test_a_frozen_mount_delays_others_for_a_second() {
	local server began took

	fresh
	third_mount rw
	server=$(server_of "$(cat "$T/third")")
	cd "$THIRD/$NAME"
	holder_start --reserve
	cd /
	kill -STOP "$server"
	began=$(now_ms)
	echo 7 >"$HERE/n"
	took=$(($(now_ms) - began))
	kill -CONT "$server"
	: >"$OUT/go"
	job_ends 75
	note "the write took $took ms"
	[ $took -le 1500 ]
}

test_a_living_one_for_30_s() {
	local began

	fresh
	began=$(now_ms)
	ends 75 'delayed others for 30 s' sh_txn 'cat n; echo 7 >"$THERE/n"; echo 1 >m' --reserve --retry 3 -o json
	json '.attempts == 1 and (.cause | test("outside writer"))'
	[ $((($(now_ms) - began) / 2000)) = 15 ]
}

test_a_waiting_move_stops_no_view() {
	fresh
	mkdir a b c
	touch a/f c/g
	start "$PAXFS" txn --reserve -- sh -ec 'ls a; : >"$OUT/held"
		until [ -e "$OUT/go" ]; do sleep 0.05; done; mv c/g b/'
	until_true 30 test -e "$OUT/held"
	timeout 10 mv a/f b/
	: >"$OUT/go"
	job_ends 75
	grep 'a move between directories waited' "$T/stderr"
}

test_a_user_reserves_only_what_it_may_write() {
	fresh
	as=("${AS_USER[@]}")
	chmod +t .
	holder_start --reserve
	timeout 10 sh -c 'echo 7 >"$THERE/n"; echo 8 >m; mv m n'
	: >"$OUT/go"
	job_ends 75
	grep 'you may not write' "$T/stderr"
	writer_start "$THERE/n"
	ends 0 '' sh_txn "cat n; $AWAIT_WRITE"'; ls -l; echo 1 >"$OUT/x"' --retry 2
	ends 75 'retry 2 of 2.*you may not write' sh_txn "cat n; $AWAIT_WRITE; ls -l; echo 1 >x" --retry 2
	writer_stop n
}

reads_one_moment() { # in the working directory
	ends 0 '^$' sh_txn 'a=$(cat a/n); echo 40 >"$THERE/a/n"; echo 60 >"$THERE/b/n"; rm "$THERE/n"
		echo "$a $(cat b/n n | xargs)"' --read-only
	is "$(cat "$T/stdout")" '50 50 0'
	ends 2 'Read-only file system' sh_txn 'echo 1 >a/n' --read-only
}
accounts() {
	mkdir_anywhere "$HERE"/{a,b}
	echo 50 | tee a/n >b/n
	chmod 666 a/n b/n
}
read_only() {
	accounts
	reads_one_moment
	ends 1 'asked for a file lock' txn --read-only -- flock -s a/n true
}
test_read_only_sees_one_moment() {
	both read_only
	is "$(px snapshot ls -o json | jq -c '[.. | objects | .name | strings]')" '[]'
}
test_also_on_a_read_only_mount() {
	third_mount ro
	fresh
	accounts
	cd "$THIRD/$NAME"
	ends 1 'need --read-only' txn -- true
	as=("${AS_USER[@]}")
	reads_one_moment
}

test_also_beside_a_mount_with_cache_fsync() {
	third_mount cache=fsync
	fresh
	cd "$THIRD/$NAME"
	mkdir d
	touch d/{1..100}
	writer_start "$THIRD/$NAME/d/log"
	cd "$HERE"
	for _ in {1..20}; do ends 0 '' sh_txn '[ -e d/100 ]; tar cf "$OUT/tar" d' --read-only; done
	writer_stop d/log
}

test_a_commit_without_changes_asks_nobody() {
	local view status

	fresh
	view=$(txn begin)
	cat "$view/$NAME/n"
	kill -STOP "$(node_pid 1)" "$(node_pid 2)" "$(node_pid 3)"
	timeout 10 "$PAXFS" txn commit "$view" && status=0 || status=$?
	kill -CONT "$(node_pid 1)" "$(node_pid 2)" "$(node_pid 3)"
	is "$status" 0
}

test_a_forgotten_view_expires() {
	local view

	fresh
	ends 2 'goes with begin' txn --expire 1s -- true
	view=$(txn begin --expire 1s)
	echo 1 >"$view/$NAME/n"
	until_true 10 no_views
	unchanged
	view=$(txn begin --expire 1h)
	txn commit "$view"
}

test_fsck_is_clean() {
	unmount_quietly "$THIRD"
	px fsck
}

run_tests
