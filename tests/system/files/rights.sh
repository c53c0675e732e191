#!/bin/bash
# File calls of users: the same answers as their system calls on the mount, and the same output as root
# gets. MODES=512 runs the matrix with every mode.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
POSIX=$(cd "$(dirname "$0")/../../posix" && pwd)
umask 022
chmod 755 "$T"
cp "$PAXFS" "$T/paxfs" # the user may not reach the build directory
mkdir "$T/data"
mount -t tmpfs -o mode=755 paxfs-test "$T/data" # thousands of changes, one after another
store_up 1 2 >/dev/null

user() { setpriv --reuid 1000 --regid 1000 --clear-groups "$T/paxfs" "$@"; }
denied() { # denied TEXT COMMAND...
	local out rc=0
	out=$("${@:2}" 2>&1) || rc=$?
	[[ $rc == 1 && $out == *"$1"* ]] || die "${*:2}: exit $rc: $out"
}
compare() { # compare FUNCTION, which fills a directory
	local out
	cd "$MNT" || return
	mkdir -m 777 "$1.a" "$1.b"
	"$1" "$MNT/$1.a" &
	"$1" "$MNT/$1.b"
	wait $!
	out=$("$PROG/rights" compare "$1.a" "$1.b") || die "$out"
	note "$1: $out"
}

matrix() {
	"$PROG/rights" matrix "$1" "${MODES:-8}"
	install -m 777 /dev/null "$1/capable"
	setcap cap_net_raw+p "$1/capable"
}
test_matrix_as_on_the_mount() { compare matrix; }

# The files of each case that changes its user: as they are at that moment, and at the end.
posix_cases() {
	local name
	mkdir "$1/set" "$1/end"
	awk -F '[ (]' '/^static (void|long) / { f = $3 } /^\t.*(become|setresuid)\([0-9]/ {
		s = FILENAME; gsub(/.*probe_|\.c$/, "", s); print s "/" f }' "$POSIX"/probe_*.c | uniq |
		while read -r name; do
			"$PROG/../../posix/posix_probe" -s -o "$name" "$1/set" | grep -E '^1 passed, 0 failed$|^  skip '
			"$PROG/../../posix/posix_probe" -o "$name" "$1/end" | grep -E '^1 passed, 0 failed$|^  skip '
		done
}
test_posix_cases_as_on_the_mount() { compare posix_cases; }

transcript() { # transcript COMMAND LINE...
	local line
	for line in "${@:2}"; do
		# shellcheck disable=SC2086 # its words
		"$1" $line 2>&1 || echo "exit $?"
	done
}
test_commands_print_what_they_print_for_root() {
	local changes=("put k/a 1" "put k/a/b 1" "mput k/b=2 k/c=3 -k/x" "mput k/b=1 k/b=2" "cas k/a -x 0 2"
		"cas k/a -x 1 2" "cas k/a -a 3" "cas k/x -x 1 2" "swap k/a k/c" "swap k/a k/x" "swap / k/a"
		"mget k/a k/c k/x" "mget k/a k" "del k/a k/b k/c k/x" "mget $(seq -s ' ' 65)")
	local reads=("get k/1" "get -o json k/1" "get k" "get k/x" "ls k" "ls -l" "ls -o json k" "ls k/1"
		"where k/1 /" "where -o json k" "watch -n 1 k/1" "watch -n 2 -t 0.2 k/x")
	mkdir -m 777 "$MNT/k"
	transcript "$PAXFS" "${changes[@]}" >"$T/root"
	transcript user "${changes[@]}" | diff "$T/root" -
	seq -f 'k/%g=x' 750 | xargs -n 50 "$PAXFS" mput
	[ "$(user ls k | sort -u | wc -l)" = 750 ]
	transcript "$PAXFS" "${reads[@]}" >"$T/root"
	transcript user "${reads[@]}" | diff "$T/root" -
	chmod 600 "$MNT/k/2"
	denied "k/2: permission denied" user mget k/1 k/2
	denied "role" user clients
	denied "role" user watch -k 00
}

test_largest_values() {
	mkdir -m 777 "$MNT/big"
	head -c 64M /dev/urandom >"$T/big"
	user put big/f <"$T/big"
	user get big/f | cmp - "$T/big"
	truncate -s 256M "$MNT/big/holes"
	[ "$(user get big/holes | wc -c)" = $((256 << 20)) ]
	truncate -s +1 "$MNT/big/holes"
	denied "larger than 256 MiB" user get big/holes
}

test_a_user_gets_only_his_share() { "$PROG/rights" crowd; }

has_lines() { [ "$(wc -l <"$1")" -ge "$2" ]; }
test_a_watch_outlives_its_node_but_not_its_right() {
	local watcher pid
	"$PAXFS" put watched 1
	user watch -t 20 watched >"$T/versions" 2>&1 &
	watcher=$!
	until_true 10 has_lines "$T/versions" 1
	pid=$(node_pid 1)
	kill "$pid"
	until_true 5 gone "$pid"
	tail -n 1 "$T/data/n1.log" | grep stopped
	store_up 1 2
	"$PAXFS" put watched 2
	until_true 10 has_lines "$T/versions" 2
	chmod 600 "$MNT/watched"
	if wait "$watcher"; then die "the watch went on"; fi
	sed -n 3p "$T/versions" | grep "permission denied"
}

test_a_silent_node_is_passed_over() {
	local T=$T/three
	mkdir "$T"
	ln "$T/../paxfs" "$T/paxfs"
	# shellcheck disable=SC2064 # T is local
	trap "'$PAXFS' local down --force --data '$T/data'" EXIT
	MNT=$T/mnt store_up 3 1
	chmod 777 "$T/mnt"
	user put a 1
	kill_node 1 STOP
	user put a 2
	kill_node 1
	[ "$(user get a)" = 2 ]
}

with_key() { PAXFS_KEY_FILE=$T/$1.key "${@:2}"; }
grant() { "$PAXFS" access grant user "$1" --make-key "$T/$1.key" --prefix /part "${@:2}"; }
test_keys_with_prefix_and_root_squash() {
	mkdir -m 777 "$MNT/part"
	echo outside >"$MNT/f"
	echo inside >"$MNT/part/f"
	chmod 640 "$MNT/part/f"
	ln -s / "$MNT/part/top"
	"$PAXFS" access close --yes
	grant squashed --any-user
	grant trusted --any-user --no-root-squash
	grant reader --uid 5 --gid 5 --groups 0 --read-only
	[ "$(with_key trusted "$PAXFS" get ../top/../f)" = inside ]
	[ "$(with_key reader "$PAXFS" get f)" = inside ]
	denied "read-only" with_key reader "$PAXFS" put new 1
	denied "permission denied" with_key squashed "$PAXFS" get f
	head -c 3M /dev/urandom | tee "$T/big" | with_key squashed "$PAXFS" put by_root
	with_key squashed "$PAXFS" get by_root | cmp - "$T/big"
	chown 1000 "$T/squashed.key"
	with_key squashed user put by_user 1
	[ "$(stat -c %u:%g "$MNT"/part/by_{root,user} | xargs)" = "65534:65534 1000:1000" ]
	[ "$(user get f)" = outside ]
}

test_fsck_is_clean() { "$PAXFS" fsck; }

leave() {
	"$PAXFS" local down --force --data "$T/data" >/dev/null 2>&1
	umount -l "$T/data"
	cleanup
}
CLEANUP=leave
run_tests
