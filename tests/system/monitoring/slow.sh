#!/bin/bash
# `paxfs slow` names each kind of wait that is caused here, and `paxfs top` the load.
# shellcheck disable=SC2016 # jq and perl expand them
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
# shellcheck source=tests/system/lib/fault_lib.sh
. "$(dirname "$0")/../lib/fault_lib.sh"

NODE_OPTIONS=(--slow 0.3)
CLEANUP=end_all
end_all() {
	term kill-server 2>/dev/null
	[ ! -f "$T/pid.m22" ] || kill -CONT "$(pid_of m22)" 2>/dev/null
	fault_cleanup
}

mount_as() { # mount_as PARTY DIR OPTIONS
	mkdir "$2"
	LD_PRELOAD=$FAULTIO FAULTIO_BIND=127.0.1.$1 FAULTIO_CONTROL=$T/n$1.rules \
		"$PAXFS" mount -f -o "$3" "$EP" "$2" </dev/null >"$T/data/m$1.log" 2>&1 &
	remember "m$1" $!
	until_true 20 grep -q " $2 fuse" /proc/mounts
}
begin() { # all is well, and node 1 leads the group of A
	endpoints
	heal_all
	A=$(cat "$T/a") B=$(cat "$T/b")
	until_true 20 "$PAXFS" groups lead "$(group_of "$MNT$A")" 1
	touch "$MNT$A/warm"
}
slow_disks() { # slow_disks MS NODE...
	local id
	for id in "${@:2}"; do bad_disk "$id" "delay=$1 sync */n$id/log/* from=1"; done
}
holds() { # holds FILTER COMMAND...
	"$PAXFS" "${@:2}" -o json >"$T/last.json" &&
		jq -e --arg a "$A" --arg m2 "$(uname -n):$MNT2" "$1" "$T/last.json" && return
	pass_seconds 0.3
	return 1
}
shows() { until_true 15 holds "$@" || { "$PAXFS" "${@:2}" | tail -n 28; false; }; }
listed() { # listed NAME CONDITION [MOUNTPOINT]
	shows "any(.calls[]; (.path // \"\" | endswith(\"/$1\")) and ($2))" slow -v "${@:3}"
}
hold_lock() { # hold_lock FILE: until `end holder`
	flock -F "$1" sh -c 'touch "$0"; exec sleep 60' "$T/held" >/dev/null 2>&1 &
	remember holder $!
	until_true 10 rm "$T/held"
}
end() { kill "$(pid_of "$1")" && until_true 20 gone "$(pid_of "$1")" && rm "$T/pid.$1"; }
behind() {
	"$@" &
	job=$!
}

test_start() {
	faulty_store 1 2
	mount_as 21 "$MNT" slow=0.1,nospread # the cases choose a group by the directory
	mount_as 22 "$MNT2" rw
	two_groups "$MNT"
	echo "${D1#"$MNT"}" >"$T/a"
	echo "${D2#"$MNT"}" >"$T/b"
}
test_file_lock_while_it_runs_and_afterwards() {
	local id
	begin
	hold_lock "$MNT2$A/lock"
	behind flock "$MNT$A/lock" true
	listed lock '.running and .seconds > 1 and .where == "file_lock" and .holder_mount == $m2 and
		.waits[0].pid == '"$(pid_of holder)"
	end holder
	wait "$job"
	listed lock '.call == "setlkw" and .seconds > 1 and (.running | not)'
	id=$(jq -r '.calls[] | select(.where == "file_lock") | .id' "$T/last.json")
	[ "$(grep -c "slow call $id: setlkw.*file lock of session" "$T/data/m21.log")" -eq 1 ]
	# Its watch has waited in a node all that time.
	shows '.calls | length == 1 and all(.[0].records[]; .mount or .seconds < 1)' slow -i "$id"
}
test_disks_of_followers() {
	local id
	begin
	touch "$MNT$A/disk"
	slow_disks 1000 2 3
	chmod 600 "$MNT$A/disk"
	listed disk '.call == "setattr" and .where == "disk" and .waits[0].node > 1 and
		([.records[1:][] | [.call, .node]] | unique) == [["accept", 2], ["accept", 3], ["write", 1]]'
	id=$(jq -r 'first(.calls[] | select(.call == "setattr")) | .id' "$T/last.json")
	for log in m21 n1 n2 n3; do until_true 10 grep "slow call $id:.*disk of node" "$T/data/$log.log"; done
}
test_queue_behind_another_call() {
	begin
	touch "$MNT$A/turn"
	slow_disks 700 2 3
	behind flock -s "$MNT$A/turn" true
	flock -s "$MNT$A/turn" true
	wait "$job"
	listed turn '.where == "queue"' "$MNT"
}
test_network_of_a_mount_that_is_cut_off() {
	begin
	links "drop 21 *"
	behind mkdir "$MNT$A/cut"
	shows 'any(.calls[]; .running and .seconds > 1 and .where == "network")' slow "$MNT"
	shows '[.mounts[] | .silent] == [true, false]' top
	"$PAXFS" slow | grep "$MNT has been silent"
	links "heal * *"
	wait "$job"
}
test_no_majority() {
	begin
	node_kill 2 STOP
	node_kill 3 STOP
	behind mkdir "$MNT$A/few"
	shows '[.missing[].node] == [2, 3] and any(.calls[]; .running and .where == "no_majority")' slow
	heal_all
	wait "$job"
}
test_no_leader() {
	begin
	slow_disks 700 2 3
	node_kill 1
	behind mkdir "$MNT$A/leaderless"
	shows 'any(.calls[]; .seconds > 1 and .where == "no_leader")' slow "$MNT"
	heal_all
	wait "$job"
}
test_frozen_mount() {
	begin
	hold_lock "$MNT$A/frozen"
	behind flock "$MNT2$A/frozen" true
	listed frozen .running "$MNT2"
	signal_now STOP "$(pid_of m22)"
	"$PAXFS" slow -t 1 "$MNT2" >"$T/out" 2>&1 || true
	kill -CONT "$(pid_of m22)"
	grep "process does not answer" "$T/out"
	listed frozen 'any(.waits[]; .where == "mount" and .seconds > 0.9)' "$MNT2"
	end holder
	wait "$job"
}
recalled() { # a lease lasts 250 ms, and a busy machine may miss it
	local name=$A/leased$RANDOM
	perl -e 'my ($mine, $theirs, $pid) = @ARGV; open(F, ">", $mine); close(F); stat($theirs) for 1 .. 20;
		kill("STOP", $pid); chmod(0600, $mine); kill("CONT", $pid)' "$MNT$name" "$MNT2$name" \
		"$(server_of "$(pid_of m22)")"
	holds 'any(.calls[]; .where == "lease" and .holder_mount == $m2)' slow
}
test_lease() {
	begin
	until_true 20 recalled
}
test_kernel() { # an open file grows: the mount has to tell the kernel
	begin
	echo old >"$MNT$A/pages"
	echo "delay=3000 write /dev/fuse k=1" >"$T/rule"
	perl -e 'open(F, "<", shift) or die; system(shift); stat(F) or die' \
		"$MNT2$A/pages" "mv $T/rule $T/n22.rules; echo new >>$MNT$A/pages"
	listed pages '.where == "kernel"' "$MNT2"
}
test_other_group_and_transaction_lock() {
	local group
	begin
	group=$(group_of "$MNT$B")
	"$PAXFS" groups lead 0 1
	"$PAXFS" groups members "$group" 3 --yes -t 60
	touch "$MNT2$B/moved"
	behind perl -e 'alarm 60; open(F, ">", shift); select(undef, undef, undef, 0.05) until -e $ARGV[0]' \
		"$T/looking" "$MNT$A/moved"
	until_true 10 test -e "$T/looking"
	slow_disks 2500 3
	mv "$MNT2$B/moved" "$MNT2$A/"
	bad_disk 3
	wait "$job"
	listed moved '.where == "other_group" and .text == "the vote of group '"$group"': disk of node 3" and
		[.records[1, 2] | [.call, .node]] == [["write", 1], ["prepare", 3]]'
	shows 'any(.calls[]; .where == "transaction_lock" and .holder_mount == $m2)' slow
}
test_frozen_node() {
	begin
	touch "$MNT$B/stopped"
	slow_disks 3000 3
	behind chmod 600 "$MNT$B/stopped"
	listed stopped .running "$MNT"
	node_kill 3 STOP
	pass_seconds 3.5
	heal_all
	wait "$job"
	listed stopped '.text == "the process of node 3"'
}
test_queue_of_a_node() { # large entries go to its apply thread
	local thread
	begin
	touch "$MNT$B/large"
	thread=$(grep -l apply /proc/"$(pid_of n3)"/task/*/comm | cut -d/ -f5)
	strace -p "$thread" -e trace=futex -e inject=futex:delay_exit=800000 >"$T/strace" 2>&1 &
	remember strace $!
	until_true 10 grep futex "$T/strace"
	dd if=/dev/urandom of="$MNT$B/large" bs=1M count=1 conv=notrunc
	end strace
	listed large '.text == "queue of node 3"' "$MNT"
}
test_network_between_nodes() {
	begin
	touch "$MNT$A/far"
	for ms in 80 160 240; do # the leader must not seem dead
		links "delay 1 2 $ms" "delay 1 3 $ms" "delay 2 1 $((ms / 2))" "delay 3 1 $((ms / 2))"
		chmod "$((ms / 80))00" "$MNT$A/far"
	done
	listed far 'any(.waits[]; .where == "followers") and any(.waits[]; .where == "network")' "$MNT"
}
as_user() { setpriv --reuid 4711 --regid 4711 --clear-groups /proc/self/fd/7 "$@" 7<"$PAXFS"; }
test_users_have_their_calls_listed_but_may_not_ask() {
	begin
	chmod 755 "$T"
	as_user slow "$MNT" 2>&1 | grep 'only root and the user'
	"$PAXFS" slow "$T" 2>&1 | grep 'is no mount point'
	"$PAXFS" node --id 1 --listen 127.0.0.1:0 --data "$T/local" --bootstrap 1 --store-owner 0 --slow 0 \
		--ready-fd 1 >"$T/ready" 2>"$T/data/local.log" &
	remember local $!
	until_true 20 test -s "$T/ready"
	PAXFS_ENDPOINTS=$(cat "$T/ready")
	"$PAXFS" put /key value
	as_user get /key
	listed key '.call == "get" and .node == 1 and any(.records[]; .call == "read")'
	for command in top slow; do as_user $command 2>&1 | grep "only root and the store's owner"; done
}

term() { tmux -f /dev/null -S "$T/tmux" "$@"; }
on_screen() { term capture-pane -p | tee "$T/screen" | grep -qE "$1"; }
sees() { until_true 15 on_screen "$1" || { cat "$T/screen"; false; }; }
test_top() {
	begin
	A=$A/$'a-directory-with-a-long-name\e[2J'
	mkdir "$MNT$A"
	perl -e 'open(F, ">", shift); select(undef, undef, undef, 0.03) while syswrite(F, "x" x 4096)' \
		"$MNT2$A/f" >/dev/null 2>&1 &
	remember writer $!
	shows '.directories[0].path == $a and .mounts[0].calls_per_second == 0 and
		(.calls[] | select(.call == "write") | .written_bytes_per_second / .calls_per_second | round) == 4096 and
		(.groups | max_by(.writes_per_second).group) == '"$(group_of "$MNT$A")" top
	"$PAXFS" top -d 0.1 --by directory | tee "$T/out" | grep -F 'name\x1b[2J'
	[ "$(grep -c -e $'\e' -e MOUNT "$T/out")" -eq 0 ]
}
test_top_at_a_terminal() {
	local key
	endpoints
	term new-session -d -x 80 -y 24 "trap : INT; a=\$(stty -g); for i in q C-c; do $PAXFS top;
		[ \$a = \$(stty -g) ] && echo restored \$i; read -r b; done"
	sees 'long-name\\x1b\[2J$'
	sees 'node 3$'
	term send-keys d s p
	sees 'sort: mean  p PAUSED'
	[ "$(grep -c CALLS "$T/screen")" -eq 1 ]
	term resize-window -x 56 -y 10
	sees ' \.\.\..*name\\x1b\[2J$'
	for key in q C-c; do
		sees DIRECTORY
		term send-keys "$key"
		sees "restored $key"
		[ "$(term display -p '#{alternate_on}#{cursor_flag}#{wrap_flag}')" = 011 ]
		term send-keys Enter
	done
}
test_a_mount_that_has_left_is_not_listed() {
	begin
	end writer
	end m22
	shows '.mounts | length == 1' top -d 0.1
}

run_tests
