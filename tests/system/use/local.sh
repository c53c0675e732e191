#!/bin/bash
# `paxfs local`: whose the store is, who uses it when it is stopped, what an interrupt leaves.
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "$0")/../lib/namespace_lib.sh"
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"

user=$(id -u nobody)
group=$(id -g nobody)
home=$T/home # of that user
mkdir "$home"
chmod 755 "$T"
chown "$user:$group" "$home"
as_user() { setpriv --reuid "$user" --regid "$group" --clear-groups "$@"; }
as_sudo() { SUDO_UID=$user SUDO_GID=$group "$@"; }
says() { # says PATTERN COMMAND...: fails, and says so
	local pattern=$1
	shift
	if "$@" >"$T/out" 2>&1; then die "succeeded: $*"; fi
	grep -q -- "$pattern" "$T/out" || die "$* said: $(cat "$T/out")"
}
mounted() { grep -q " $MNT fuse" /proc/mounts; }
hint() { sed -n "s/^ *$1 *//p" "$T/up"; } # what `up` says to type

test_through_sudo_it_belongs_to_who_called_it() {
	as_sudo "$PAXFS" local up --data "$home/run/data" --mount "$home/run/mnt" --groups 1 | tee "$T/up"
	as_user mkdir "$home/run/mnt/mine"
	(cd / && eval "$(hint look)")
	stop=$(hint stop)
	[[ $stop == "sudo "* ]]
	says 'sudo' as_user "$PAXFS" local down --data "$home/run/data"
	(cd / && as_sudo eval "${stop#sudo }")
	as_user "$PAXFS" local up --data "$home/run/data"
	as_user test -d "$home/run/mnt/mine"
	as_user "$PAXFS" local down --data "$home/run/data"
	as_user rm -r "$home/run"
}
test_a_top_directory_of_root_can_be_taken_over() {
	store_up 1 1 >"$T/up"
	if grep chown "$T/up"; then die "told to root"; fi
	says 'denied' as_user touch "$MNT/file"
	as_sudo "$PAXFS" local up --data "$T/data" >"$T/up"
	as_sudo eval "$(sed -n 's/^ *sudo //p' "$T/up")"
	as_user touch "$MNT/file"
	as_sudo "$PAXFS" local up --data "$T/data" >"$T/up"
	if grep chown "$T/up"; then die "told again"; fi
}
test_a_new_store_overwrites_no_file() {
	mkdir "$T/project"
	echo mine >"$T/project/targets.json"
	says 'would overwrite .*/targets.json' "$PAXFS" local up --data "$T/project" --nodes 1
	grep -x mine "$T/project/targets.json"
}
test_make_clean_spares_other_directories() {
	mkdir "$T/shared"
	says 'may hold other files' make -C "$(dirname "$0")/../../.." clean BUILD="$T/shared"
	[ -d "$T/shared" ]
}
test_other_numbers_and_mount_points_are_refused() {
	says 'has 1 nodes, not 3' "$PAXFS" local up --data "$T/data" --nodes 3
	says 'began with 1 groups, not 4' "$PAXFS" local up --data "$T/data" --groups 4
	says "mounted at $MNT" "$PAXFS" local up --data "$T/data" --mount "$T/other"
	"$PAXFS" local down --data "$T/data"
	mkdir "$T/full"
	touch "$T/full/x"
	says 'not empty' "$PAXFS" local up --data "$T/data" --mount "$T/full"
	"$PAXFS" local up --data "$T/data" | grep "mounted at $MNT"
}
options_on() { # options_on NODES
	local data=$T/options$1 at=$T/options$1.mnt
	local up=("$PAXFS" local up --data "$data" --mount "$at" --nodes "$1" --groups 1)
	local down=("$PAXFS" local down --data "$data")

	says 'unknown mount option "nonsense"' "${up[@]}" --mount-options noexec,nonsense
	says 'chooses the mount options metrics' "${up[@]}" --mount-options metrics=127.0.0.1:0
	[ ! -e "$data" ]
	says 'add --mount' "$PAXFS" local up --data "$data" --mount-options noexec
	"${up[@]}" --mount-options noexec,noatime | grep 'mounted at .* with noexec,noatime$'
	"${up[@]}" --mount-options noexec,noatime
	says 'with the options "noexec,noatime".*local down' "${up[@]}" --mount-options ro
	"${down[@]}"
	says 'snapshot.*missing' "${up[@]}" --mount-options snapshot=missing
	if ls "$data"/*.pid; then die "left a process behind"; fi
	"${up[@]}"
	findmnt -no OPTIONS "$at" | grep '^rw.*noexec,noatime'
	"${down[@]}"
	"${up[@]}" --mount-options defaults
	findmnt -no OPTIONS "$at" | grep -v noexec
	"${down[@]}"
	rm -r "$data"
}
test_mount_options_last_until_others_replace_them() {
	options_on 1
	options_on 2
}
in_new_directory() { # whose store ends with the test
	mkdir "$T/$1"
	cd "$T/$1" || return
	trap '"$PAXFS" local down --force; rm -r run' EXIT
}
test_without_options_it_mounts_also_after_an_interrupt() {
	in_new_directory bare
	says interrupted strace -o /dev/null -e trace=clone -e inject=clone:signal=TERM:when=2 "$PAXFS" local up
	"$PAXFS" local up
	echo 1 >run/mnt/k
	[ "$("$PAXFS" get k)" = 1 ]
}
test_without_a_mount_it_starts_and_says_how_to_get_one() {
	in_new_directory 'no mount'
	mkdir -p run/mnt/taken
	"$PAXFS" local up --nodes 1 >"$T/up" 2>&1
	grep 'not empty.*starting without a mount' "$T/up"
	"$PAXFS" put k 1
	(cd / && eval "$(hint 'mount it')")
	[ "$(cat run/data.mnt/k)" = 1 ]
}
slow_writer() { # writes for two seconds
	exec >"$MNT/slow"
	for _ in $(seq 20); do
		echo line || exit 1
		pass_seconds 0.1
	done
}
test_down_waits_for_programs_and_names_them() {
	slow_writer &
	writer=$!
	until_true 10 test -s "$MNT/slow"
	"$PAXFS" local down --data "$T/data" 2>"$T/err"
	wait "$writer"
	grep "in use by.*($writer)" "$T/err"
	"$PAXFS" local up --data "$T/data"
	[ "$(wc -l <"$MNT/slow")" -eq 20 ]
}
test_at_a_terminal_down_asks() {
	exec 7>"$MNT/open"
	says 'in use by' script -qec "$PAXFS local down --data $T/data" /dev/null <<<n
	mounted
	began=$SECONDS
	"$PAXFS" local down --force --data "$T/data"
	[ $((SECONDS - began)) -lt 9 ]
	exec 7>&-
	if mounted; then die "still mounted"; fi
}

# A first `up` gets a signal at its COUNTth call of SYSCALL; then the same command works.
interrupt() { # interrupt NODES SIGNAL SYSCALL COUNT
	local up=("$PAXFS" local up --data "$T/cut" --mount "$T/cutmnt" --nodes "$1" --groups 1)
	strace -o /dev/null -e "trace=$3" -e "inject=$3:signal=$2:when=$4" "${up[@]}" || true
	if [ "$2" = TERM ] && grep -q " $T/cutmnt fuse" /proc/mounts; then
		touch "$T/cutmnt/late" # this start needed fewer calls than the counted one, and was complete
	elif [ "$2" != KILL ] && ls "$T"/cut/*.pid; then
		die "$*: left a process behind"
	fi
	"${up[@]}" || die "$*: the next one fails"
	touch "$T/cutmnt/file"
	"$PAXFS" local down --data "$T/cut"
	rm -r "$T/cut"
}
CLEANUP=cleanup_disk
cleanup_disk() {
	if grep -q " $T/disk tmpfs" /proc/mounts; then
		"$PAXFS" local down --force --data "$T/disk/data" >/dev/null
		umount "$T/disk"
	fi
	cleanup
}
test_a_store_starts_on_a_disk_without_a_free_byte() {
	local disk=$T/disk up
	up=(env "PAXFS_KEY_DIR=$disk/keys" "PAXFS_CACHE_DIR=$disk/cache" "$PAXFS" local up --data "$disk/data")
	mkdir "$disk"
	mount -t tmpfs -o size=2g paxfs-test "$disk"
	"${up[@]}" --mount "$T/diskmnt" --nodes 3 --groups 1
	echo kept >"$T/diskmnt/file"
	"$PAXFS" local down --data "$disk/data"
	rm -rf "$disk"/{keys,cache,data/mount.log}
	leave_free 0 "$disk"
	"${up[@]}" --mount-options noatime
	grep " $T/diskmnt fuse.*noatime" /proc/mounts
	jq -e '.mount_options == "noatime"' "$disk/data/local.json"
	[ "$(cat "$T/diskmnt/file")" = kept ]
	"${up[@]}" # finds all processes, and starts none twice
	rm "$T/diskmnt/file"
	"$PAXFS" local down --data "$disk/data"
	says 'refused' "$PAXFS" status --endpoints "$(cat "$disk/data/endpoints")"
}
test_a_node_starts_without_its_log_file() {
	local pid
	mkdir "$T/logs"
	mount -t tmpfs -o nr_inodes=1 paxfs-test "$T/logs"
	"$PAXFS" node --id 1 --listen 127.0.0.1:0 --data "$T/lone" --log "$T/logs/log" --ready-fd 9 \
		9>"$T/ready" 2>"$T/stderr" 3>&- &
	pid=$!
	until_true 20 test -s "$T/ready"
	mount -o remount,nr_inodes=9 "$T/logs"
	kill -HUP $pid
	until_true 20 test -e "$T/logs/log"
	kill $pid
	wait $pid
	grep 'no space for the log file' "$T/stderr"
	grep stopped "$T/logs/log"
	umount "$T/logs"
}
test_an_interrupted_start_can_be_repeated() {
	local at
	strace -o "$T/calls" "$PAXFS" local up --data "$T/cut" --mount "$T/cutmnt" --nodes 3 --groups 1
	"$PAXFS" local down --data "$T/cut"
	rm -r "$T/cut"
	interrupt 1 KILL clone 1
	interrupt 1 INT poll 2
	# evenly over all that a start of three nodes does
	awk -F'(' '/^[a-z]/ {n[$1]++; print $1, n[$1]}' "$T/calls" | sed -n '/^geteuid 1$/,$p' |
		grep -v exit >"$T/points"
	for at in 1 2 3 4; do
		# shellcheck disable=SC2046 # two words
		interrupt 3 "$([ $((at % 2)) = 0 ] && echo KILL || echo TERM)" \
			$(sed -n "$(($(wc -l <"$T/points") * at / 5))p" "$T/points")
	done
}
has_level_8() { "$PAXFS" upgrade -e "$1" -o json | jq -e '.level >= 8'; }
test_a_killed_init_reaches_level_8_when_repeated() {
	local nth=0 status=137 at # the trap needs node
	trap 'kill $node 2>/dev/null || true' EXIT
	while [ $status = 137 ]; do
		: >"$T/address"
		"$PAXFS" node --id 1 --listen 127.0.0.1:0 --data "$T/blank" --ready-fd 9 9>"$T/address" 3>&- &
		node=$!
		until_true 60 test -s "$T/address"
		at=$(<"$T/address") status=0
		strace -o /dev/null -e trace=write,writev -e "inject=write,writev:signal=KILL:when=$((++nth))" \
			"$PAXFS" init -e "$at" --groups 1 -t 60 || status=$?
		"$PAXFS" init -e "$at" --groups 1 -t 60
		until_true 30 has_level_8 "$at" || die "after a kill at write $nth"
		kill $node
		wait $node
		rm -r "$T/blank"
	done
	note "it was killed $((nth - 1)) times"
	[[ $status = 0 && $nth -gt 5 ]]
}
# A stopping node no longer answers, but its process lasts for a while. Here, tail plays that process.
test_up_starts_a_node_that_was_just_stopping() {
	local data=$T/stopping node pid up
	"$PAXFS" local up --data "$data" --nodes 3 --groups 1
	"$PAXFS" put --endpoints "$(cat "$data/endpoints")" key kept
	for node in 2 3; do
		pid=$(cut -d' ' -f1 "$data/n$node.pid")
		kill "$pid"
		until_true 30 gone "$pid"
	done
	timeout 120 tail -f /dev/null 3>&- &
	pid=$!
	echo "$pid $(cut -d' ' -f22 "/proc/$pid/stat")" >"$data/n2.pid"
	: >"$data/n3.log"
	"$PAXFS" local up --data "$data" &
	up=$!
	until_true 30 grep 'node 3 listens' "$data/n3.log" # so `up` has passed node 2
	until_true 30 "$PAXFS" get --endpoints "$(cat "$data/endpoints")" key
	kill "$pid"
	wait "$up"
	[ "$(grep -c 'node 2 listens' "$data/n2.log")" = 2 ]
	"$PAXFS" local down --data "$data"
}
test_a_node_without_its_identity_keeps_no_other_down() {
	local data=$T/nameless
	"$PAXFS" local up --data "$data" --nodes 3 --groups 1
	"$PAXFS" local down --data "$data"
	rm "$data"/n2/node{,.copy}
	"$PAXFS" local up --data "$data" 2>"$T/nameless.err"
	grep 'node 2 has lost its directory' "$T/nameless.err"
	"$PAXFS" put --endpoints "$(cat "$data/endpoints")" key value
	"$PAXFS" local down --data "$data"
}
waits_for_a_process() { find "/proc/$1/fd" -lname '*pidfd*' | grep -q .; }
# The kernel gives the number of a finished connection to the next mount.
test_down_cuts_no_other_mount() {
	local down rc=0
	"$PAXFS" local up --data "$T/slow/data" --mount "$T/slow/mnt" --groups 1
	"$PROG/coherence" hold "$(server_of "$(cut -d' ' -f1 "$T/slow/data/mount.pid")")" >"$T/hold" 2>&1 3>&- &
	until_true 10 grep held "$T/hold"
	"$PAXFS" local down --force --data "$T/slow/data" >"$T/down" &
	down=$!
	until_true 10 waits_for_a_process $down
	umount -cil "$T/slow/mnt"
	"$PAXFS" local up --data "$T/next/data" --mount "$T/next/mnt" --groups 1
	wait $down && mkdir "$T/next/mnt/works" || rc=$?
	"$PAXFS" local down --force --data "$T/next/data"
	grep 'did not react' "$T/down"
	[ $rc = 0 ]
}

run_tests
