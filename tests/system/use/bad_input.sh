#!/bin/bash
# Bad input: one clear line each, a non-zero exit, nothing lost.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"

test_start() {
	store_up 3 4
	echo keep >"$MNT/keep"
}
# says STATUS TEXT COMMAND...: its one line begins with that
says() {
	local status=$1 text=$2 rc=0 out
	shift 2
	out=$("$PAXFS" "$@" 2>&1 >/dev/null </dev/null) || rc=$?
	if [ $rc -ne "$status" ] || [[ $out != "paxfs$text"* || $out == *$'\n'* ]]; then
		die "paxfs $*: status $rc, not $status; says: $out"
	fi
}
prepare() {
	EP=$(store_endpoints)
	export PAXFS_ENDPOINTS=$EP
}
# refuses PATTERN COMMAND...: fails, and says PATTERN in one line
refuses() {
	local pattern=$1 rc=0
	shift
	"$@" >"$T/out" 2>&1 || rc=$?
	if [ $rc -eq 0 ]; then
		die "succeeded: $*"
		return 1
	fi
	if ! grep -qE -- "$pattern" "$T/out"; then
		die "$*: said: $(cat "$T/out")"
		return 1
	fi
	[ "$(wc -l <"$T/out")" -le 2 ] || die "$*: more than a line: $(cat "$T/out")"
}
node() { timeout 20 "$PAXFS" node "$@"; }
still_fine() {
	[ "$(cat "$MNT/keep")" = keep ]
	until_true 20 "$PAXFS" status
}

test_garbage_on_every_port() {
	prepare
	pids="$(node_pid 1) $(node_pid 2) $(node_pid 3)"
	for a in ${EP//,/ }; do
		"$PROG/badframes" "${a%:*}" "${a#*:}" "${GARBAGE_SEED:-1}" 300 >"$T/bf"
		note "$(cat "$T/bf") to $a"
	done
	[ "$pids" = "$(node_pid 1) $(node_pid 2) $(node_pid 3)" ]
	still_fine
	"$PAXFS" status -o json | tr -d ' ' | grep -q '"bad_frames":[1-9]'
}
test_unknown_options() {
	prepare
	refuses 'unknown' "$PAXFS" node --frobnicate
	refuses 'unknown mount option "frob"' "$PAXFS" mount "$EP" "$T/x" -o frob
	refuses '--id must be a number from 1 to 1023' "$PAXFS" node --id 0 --listen 127.0.0.1:0 --data "$T/x"
	refuses 'give --listen and --data' "$PAXFS" node --id 1
}
test_other_node_id_or_cluster() {
	prepare
	kill_node 3
	refuses 'node' node --id 2 --listen 127.0.0.1:0 --data "$T/data/n3"
	cp -a "$T/data/n3" "$T/foreign"
	rm -rf "$T/foreign/cluster"
	restart_nodes
	still_fine
}
test_data_directory_in_use() {
	prepare
	refuses 'in use' node --id 1 --listen 127.0.0.1:0 --data "$T/data/n1"
	still_fine
}
test_port_in_use() {
	prepare
	refuses 'in use' node --id 9 --listen "${EP%%,*}" --data "$T/new"
	still_fine
}
test_mount_points() {
	prepare
	refuses 'nowhere: no such directory' "$PAXFS" mount "$EP" "$T/nowhere"
	touch "$T/file"
	refuses 'not a directory' "$PAXFS" mount "$EP" "$T/file"
	mkdir -p "$T/full"
	touch "$T/full/x"
	refuses 'not empty' "$PAXFS" mount "$EP" "$T/full"
	refuses 'busy' "$PAXFS" mount "$EP" "$MNT"
	mkdir -p "$T/empty"
	refuses 'reach|reachable|refused|timed out' "$PAXFS" mount -t 1 127.0.0.1:1 "$T/empty"
	still_fine
}
test_no_dev_fuse() {
	prepare
	mkdir -p "$T/empty"
	cat >"$T/nofuse" <<-S
		mount -t tmpfs none /dev && exec "$PAXFS" mount "$EP" "$T/empty"
	S
	refuses '/dev/fuse' unshare -m sh "$T/nofuse"
}
test_mistakes_with_words() {
	local see='; see paxfs'
	prepare
	says 2 ": there is no command \"stats\"; did you mean \`paxfs status\`?" stats
	says 2 ": there is no command \"rm\"; did you mean \`paxfs del\`?" rm x
	says 2 ': there is no command "frobnicate"; see paxfs --help' frobnicate
	says 2 ': options come after the command: paxfs COMMAND --endpoints ...' --endpoints "$EP" status
	says 2 " get: unknown option --outptu (did you mean --output?)$see" get --outptu json k
	says 2 " put: unknown option -100; if it is a key or a value, put -- before it$see" put k -100
	says 2 " get: too few arguments: paxfs get KEY [-f FILE]$see" get
	says 2 ' get: unexpected argument "b": paxfs get KEY' get a b
	says 2 ' cas: give the value that k must have now: --expect OLD, or --absent' cas k 1 2
	says 2 " status: to give addresses, use --endpoints: paxfs status --endpoints $EP" status "$EP"
	says 2 ' bench: --clients must be a number from 1 to 10000, not "0"' bench -c 0
	says 16 ' fsck: unexpected argument "x"' fsck x
	says 2 " mount: addresses come first: paxfs mount $EP $T" mount "$T" "$EP"
	says 2 " mount: the directory is missing: $EP MNT" mount "$EP"
	says 2 " mount: the addresses of the store's nodes are missing: A,B,C $T;" mount "$T"
}
test_mistakes_with_keys() {
	prepare
	"$PAXFS" mput m/a=80 m/dir/k=1
	says 1 ': m/none: no such key' get m/none
	says 1 ': m/dir is a directory, not a key' get m/dir
	says 1 ': m/a/b/c: m/a is a file, not a directory' get m/a/b/c
	says 1 ': the key is empty' get ''
	says 1 ": $T/none: no such file" put m/a -f "$T/none"
	says 1 ": $T: is a directory" put m/a -f "$T"
	says 1 ': m/dir is a directory, not a key' put m/dir 1
	says 1 ': m/a/b: m/a is a file, not a directory' put m/a/b 1
	says 1 ': nnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnn...: a name in this key is longer than 255 bytes' \
		put "$(printf 'n%.0s' {1..300})" 1
	says 1 ': m/dir is a directory, not a key' mget m/a m/dir
	says 1 ': m/a appears twice' mput m/a=1 m/a=2
	says 1 ': m/a is 80, not 90' cas m/a --expect 90 1
	says 1 ': m/a is 80, not "9 0\n"' cas m/a --expect $'9 0\n' 1
	says 1 ': m/a exists already' cas m/a --absent 1
	says 1 ': m/none does not exist' cas m/none --expect 90 1
	says 1 ': m/none: no such key' swap m/a m/none
	says 1 ': cannot exchange m and m/a: one contains the other' swap m m/a
	says 1 ': m/none: no such file or key' where m/none
	says 1 ": $T is not a mount of paxfs" locks "$T"
	says 1 ': there is no session 99999' clients --evict 99999
	truncate -s 65M "$T/large"
	says 1 ": $T/large is larger than 64 MiB: copy it onto a mount" put m/large -f "$T/large"
}
test_nobody_answers() {
	prepare
	mkdir -p "$T/empty"
	says 3 ': no node answers at 127.0.0.1:1: connection refused' status -e 127.0.0.1:1
	says 3 ': no node answers at 127.0.0.1:1: connection refused' get k -e 127.0.0.1:1 -t 0.3
	says 3 ': no node answers at 127.0.0.1:1: connection refused' mount -t 0.3 127.0.0.1:1 "$T/empty"
	says 8 ': no node answers at 127.0.0.1:1: connection refused' fsck -e 127.0.0.1:1 -t 0.3
}
test_no_majority() {
	local lack=': no majority: 1 of 3 nodes answers for groups 0-4; node 2 at ' jobs=() j
	prepare
	mkdir -p "$T/empty"
	kill_node 2
	kill_node 3
	says 3 "$lack" get keep -t 1 &
	jobs+=($!)
	says 3 "$lack" put keep 2 -t 1 &
	jobs+=($!)
	says 3 "$lack" mount -t 1 "$EP" "$T/empty" &
	jobs+=($!)
	says 8 "$lack" fsck -t 1 &
	jobs+=($!)
	timeout 10 "$PAXFS" status >"$T/status" || [ $? -eq 1 ]
	tr '\n' ' ' <"$T/status" | grep -q "${lack#: }"
	for j in "${jobs[@]}"; do wait "$j"; done
	restart_nodes
	still_fine
}
test_uninitialised_store() {
	prepare
	node --id 7 --listen 127.0.0.1:0 --data "$T/fresh" --ready-fd 9 9>"$T/addr" 2>/dev/null &
	p=$!
	until_true 10 grep -q : "$T/addr"
	refuses 'not initialised' "$PAXFS" get -e "$(cat "$T/addr")" x
	mkdir -p "$T/empty"
	refuses 'not initialised' "$PAXFS" mount "$(cat "$T/addr")" "$T/empty"
	kill $p
	wait $p || true
}
test_damaged_log_is_refused() {
	prepare
	kill_node 2
	cp -a "$T/data/n2" "$T/n2.good"
	truncate -s 8K "$T"/data/n2/log/*.wal
	refuses 'cut short' node --id 2 --listen 127.0.0.1:0 --data "$T/data/n2"
	still_fine_without_2=$(cat "$MNT/keep")
	[ "$still_fine_without_2" = keep ]
	rm -rf "$T/data/n2"
	mv "$T/n2.good" "$T/data/n2"
	restart_nodes
	still_fine
}
test_empty_directory_under_a_known_id() {
	prepare
	kill_node 2
	mv "$T/data/n2" "$T/n2.good"
	"$PAXFS" local up --data "$T/data" >"$T/up.out" 2>&1
	grep 'node 2 has lost its directory' "$T/up.out"
	timeout 60 "$PAXFS" node --id 2 --data "$T/data/n2" --join "$(store_endpoints)" \
		--listen "$(store_endpoints | cut -d, -f2)" 2>"$T/up.out" || [ $? = 1 ]
	grep 'another data directory: restore that one' "$T/up.out"
	[ "$(cat "$MNT/keep")" = keep ]
	rm -rf "$T/data/n2"
	mv "$T/n2.good" "$T/data/n2"
	restart_nodes
	still_fine
}
test_fsck_is_clean() {
	prepare
	"$PAXFS" fsck
}
run_tests
