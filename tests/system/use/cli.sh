#!/bin/bash
# Keys without a mount, what the commands print, exit codes.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"

rc_of() { local rc=0; "$@" >/dev/null 2>&1 || rc=$?; echo $rc; }

test_start() { "$PAXFS" local up --data "$T/data" --nodes 3 --groups 4; }
test_local_up_prints_what_it_did() {
	store_up 3 4 | tee "$T/up"
	grep -q 'paxfs is up: 3 nodes, 4 data groups' "$T/up"
	grep -q "mounted at $MNT" "$T/up"
	grep -q 'paxfs local down' "$T/up"
	"$PAXFS" local status --data "$T/data" -o json | grep -q '"pid": [0-9]'
	[ "$("$PAXFS" local status --data "$T/data" | wc -l)" -eq 5 ]
}
test_up_again_changes_nothing() {
	EP=$(store_endpoints)
	before=$(node_pid 1)
	"$PAXFS" local up --data "$T/data" --mount "$MNT"
	[ "$(node_pid 1)" = "$before" ]
	[ "$(store_endpoints)" = "$EP" ]
}
export PAXFS_ENDPOINTS=
use_store() { PAXFS_ENDPOINTS=$(store_endpoints); export PAXFS_ENDPOINTS; }

test_put_and_get() {
	use_store
	"$PAXFS" put app/conf 'hello world'
	[ "$("$PAXFS" get app/conf)" = 'hello world' ]
	head -c 300000 /dev/urandom >"$T/blob"
	"$PAXFS" put app/blob -f "$T/blob"
	"$PAXFS" get app/blob | cmp - "$T/blob"
	"$PAXFS" put app/blob2 <"$T/blob"
	"$PAXFS" get app/blob2 | cmp - "$T/blob"
	"$PAXFS" get app/conf -o json | grep -q '"value": *"hello world"'
}
test_keys_are_files() {
	use_store
	[ "$(cat "$MNT/app/conf")" = 'hello world' ]
	cmp "$MNT/app/blob2" "$T/blob"
	echo from-mount >"$MNT/app/other"
	[ "$("$PAXFS" get app/other)" = from-mount ]
	"$PAXFS" where "$MNT/app/conf" | grep -q 'group [1-4] (leader node [1-3], replicas'
	"$PAXFS" watch "$MNT/app/conf" -n 1 -o json | grep -q '"absent":false'
	"$PAXFS" del app/other
	[ ! -e "$MNT/app/other" ]
}
test_ls_and_del() {
	use_store
	"$PAXFS" ls app | sort | tr '\n' ' ' | grep -q 'blob blob2 conf '
	"$PAXFS" ls -l app | grep -q 'file *300000 .* blob$'
	"$PAXFS" del app/blob app/blob2
	[ "$(rc_of "$PAXFS" get app/blob)" = 1 ]
}
test_mput_is_atomic_over_groups() {
	use_store
	"$PAXFS" mput m1/a=1 m2/b=2 m3/c=3 m4/d=4
	[ "$("$PAXFS" mget m1/a m2/b m3/c m4/d m4/none | tr '\n' ' ')" = 'm1/a=1 m2/b=2 m3/c=3 m4/d=4 m4/none (absent) ' ]
	"$PAXFS" mput m1/a=x -- -m2/b
	[ "$("$PAXFS" mget m1/a m2/b | tr '\n' ' ')" = 'm1/a=x m2/b (absent) ' ]
}
test_cas() {
	use_store
	"$PAXFS" cas counter --absent 1
	[ "$(rc_of "$PAXFS" cas counter --absent 1)" = 1 ]
	"$PAXFS" cas counter --expect 1 2
	[ "$("$PAXFS" cas counter --expect 1 3 2>/dev/null || true)" = 2 ]
	[ "$("$PAXFS" get counter)" = 2 ]
}
test_swap() {
	use_store
	"$PAXFS" mput s1/x=left s2/y=right
	"$PAXFS" swap s1/x s2/y
	[ "$("$PAXFS" get s1/x)$("$PAXFS" get s2/y)" = rightleft ]
}
test_status_and_where() {
	use_store
	until_true 10 "$PAXFS" status
	"$PAXFS" status | tee "$T/status"
	[ "$(grep -c ' up ' "$T/status")" -eq 3 ]
	"$PAXFS" status -o json | grep -q '"serving": true'
	"$PAXFS" where app/conf -o json | grep -q '"replicas"'
}
test_watch_tells_of_changes() {
	use_store
	"$PAXFS" put w/key 1
	"$PAXFS" watch w/key -n 2 -t 20 >"$T/watch" &
	watcher=$!
	until_true 10 test -s "$T/watch"
	"$PAXFS" put w/key 2
	wait "$watcher"
	[ "$(sort -un "$T/watch" | wc -l)" -eq 2 ]
	"$PAXFS" del w/key
	[ "$("$PAXFS" watch w/key -n 1)" = absent ]
	[ "$(rc_of "$PAXFS" watch w/key -n 2 -t 0.5)" = 1 ]
	[ "$(rc_of "$PAXFS" watch)" = 2 ]
	[ "$(rc_of "$PAXFS" watch -k xyz)" = 2 ]
}
test_watch_tells_of_a_rename_once() {
	use_store
	"$PAXFS" mput w/old=1 w/new=2
	"$PAXFS" watch w/old -n 3 -t 20 >"$T/renamed" &
	watcher=$!
	until_true 10 test -s "$T/renamed"
	mv "$MNT/w/new" "$MNT/w/old"
	until_true 10 awk 'END { exit NR < 2 }' "$T/renamed"
	"$PAXFS" put w/old 3
	wait "$watcher"
	[ "$(sort -u "$T/renamed" | wc -l)" -eq 3 ]
}
test_json_of_names_that_are_not_utf8() {
	local odd c
	use_store
	odd=$'odd/k\xff'
	"$PAXFS" put "$odd" 1
	"$PAXFS" get "$odd" -o json | grep -qF '"key":"odd/k\\xff"'
	for c in get mget where 'watch -n 1'; do # a line each, whose bytes are whole
		# shellcheck disable=SC2086
		"$PAXFS" $c "$odd" -o json | grep -qE '"(key|path)_base16":"6f64642f6bff"'
	done
	"$PAXFS" ls odd -o json | grep -q '"name_base16":"6bff"'
	mkdir "$T/m"$'\xff'
	"$PAXFS" mount "$PAXFS_ENDPOINTS" "$T/m"$'\xff'
	"$PAXFS" clients -o json | jq -e '[.[] | select(.name_base16 // "" | endswith("2f6dff"))] | length == 1'
	umount "$T/m"$'\xff'
	for c in ls where; do
		! "$PAXFS" $c odd -o json >/dev/full || die "$c: what could not be written is no failure"
	done
	! "$PAXFS" get "$odd" >/dev/full || die "get: what could not be written is no failure"
}
# Before its exec, the child is a shell with a handler for SIGINT of its own. Only root may follow the `exe` of a
# process that is not dumpable.
catches_signals() { grep -q ^paxfs "/proc/$1/comm" && grep -q '^SigCgt:.*[2367abef]$' "/proc/$1/status"; }
# ends SIGNAL STATUS COMMAND...: while it waits; standard input is open and says nothing
ends() {
	local signal=$1 status=$2 rc=0 begin p
	shift 2
	"$PAXFS" "$@" <>"$T/silent" >"$T/ends.out" 2>&1 &
	p=$!
	until_true 30 "${READY:-catches_signals}" $p
	begin=$EPOCHREALTIME
	kill "-$signal" $p
	until_true 10 gone $p || kill -KILL $p
	wait $p || rc=$?
	[ $rc -eq "$status" ] || die "$*: status $rc after SIG$signal, not $status: $(cat "$T/ends.out")"
	[ $((${EPOCHREALTIME/./} - ${begin/./})) -lt 5000000 ] || die "$*: ended late after SIG$signal"
}
has_awaited_many_replies() { awk '$1 == "voluntary_ctxt_switches:" { exit $2 < 500 }' "/proc/$1/status"; }
test_signals_end_what_waits() {
	use_store
	mkfifo "$T/silent" "$T/fifo"
	"$PAXFS" put s/k 1
	ends INT 130 put s/k
	ends TERM 143 put s/k
	ends INT 130 put s/k -f "$T/fifo"
	ends INT 130 mput "s/k=@$T/fifo"
	ends TERM 143 get s/k -f "$T/fifo"
	ends INT 130 watch s/k
	ends INT 130 get s/k -e 127.0.0.1:1 -t 0
	ends TERM 32 fsck -e 127.0.0.1:1 -t 0
	READY=has_awaited_many_replies ends INT 0 bench -d 60 -k 9
	[ "$("$PAXFS" get s/k)" = 1 ]
}
server_catches_signals() { catches_signals "$(server_of "$1")"; }
test_signal_ends_a_mount_that_connects() {
	mkdir "$T/late"
	"$PAXFS" mount -t 0 127.0.0.1:1 "$T/late" &
	p=$!
	until_true 10 pgrep -P $p
	child=$(pgrep -P $p)
	kill $p
	wait $p || [ $? -eq 143 ]
	until_true 5 gone "$child"
	"$PAXFS" mount -f -t 0 127.0.0.1:1 "$T/late" 2>"$T/late.err" &
	p=$!
	until_true 10 server_catches_signals $p
	kill $p
	wait $p || [ $? -eq 1 ]
	grep -q 'interrupted before the store was mounted' "$T/late.err"
}
test_signal_ends_a_mount_before_its_loop_runs() { # it listens for metrics just before
	mkdir "$T/early"
	timeout -s KILL 60 strace -fo /dev/null -e trace=listen -e inject=listen:signal=TERM \
		"$PAXFS" mount -f -t 0 -o metrics=127.0.0.1:0 127.0.0.1:1 "$T/early" 2>"$T/early.err" || [ $? -eq 1 ]
	grep -q 'interrupted before the store was mounted' "$T/early.err"
}
test_bench_runs() {
	use_store
	"$PAXFS" bench -d 0.3 -c 4 -r 50 | grep -q 'p99'
}
test_bench_interrupted_leaves_no_keys() {
	use_store
	if timeout -s INT 2 "$PAXFS" bench -d 60 -c 8 -k 200 >"$T/bench.out"; then
		die "an interrupted bench says that all is well"
	fi
	"$PAXFS" fsck
}
bench_has_keys() { "$PAXFS" fsck -q | grep -q 'no kind'; }
test_a_signal_that_is_sent_twice_counts_once() { # as timeout(1) sends it
	use_store
	"$PAXFS" bench -d 60 -k 5 &
	pid=$!
	until_true 20 bench_has_keys
	for n in 1 2 3; do kill_node $n STOP; done # it cannot end between the two
	kill $pid
	until_true 5 grep -qE '^ShdPnd:\s0+$' /proc/$pid/status
	kill $pid
	for n in 1 2 3; do kill_node $n CONT; done
	wait $pid
	"$PAXFS" fsck
}
test_fsck_is_clean() {
	use_store
	"$PAXFS" fsck | grep -q ' 0 problems'
}
test_exit_codes() {
	use_store
	[ "$(rc_of "$PAXFS")" = 2 ]
	[ "$(rc_of "$PAXFS" nonsense)" = 2 ]
	[ "$(rc_of "$PAXFS" get --nonsense x)" = 2 ]
	[ "$(rc_of "$PAXFS" get)" = 2 ]
	[ "$(rc_of "$PAXFS" get no/such/key)" = 1 ]
	[ "$(rc_of "$PAXFS" get -e 127.0.0.1:1 -t 1 x)" = 3 ]
	[ "$(rc_of "$PAXFS" status -e 127.0.0.1:1 -t 1)" = 3 ]
}
test_every_command_has_help() {
	for c in local node init mount health bundle status nodes groups shards balance upgrade get put del ls mget mput cas swap \
		where watch backup restore fsck scrub bench txn snapshot mirror volume relocate; do
		"$PAXFS" $c --help | grep -q "^usage: paxfs $c"
	done
	"$PAXFS" --help | grep -q COMMAND
	[[ $("$PAXFS" --help | grep -m1 -A2 ':$' | xargs) == 'Get started: local up '*' setup '* ]]
	"$PAXFS" --version | grep -q '^paxfs [0-9]'
}
run_tests
