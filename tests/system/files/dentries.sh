#!/bin/bash
# The kernel's tree of names, in every caching mode: failed calls detach no nested mount, working directories follow
# the moves of another mount ($MNT), and the log warns of locked directories.
# shellcheck disable=SC2016 # for perl and inner shells
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "$0")/../lib/namespace_lib.sh"
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
LOG=$T/data/second.log
CLEANUP=leave

end_mount() {
	kill_node 1 CONT
	unmount_quietly "$MNT2"
}
leave() {
	end_mount
	cleanup
}
begin() { # begin OPTIONS: sets HERE and THERE to a new directory, through $MNT2 and through $MNT
	end_mount
	rm -f "$LOG"
	THERE=$(mktemp -d -p "$MNT")
	HERE=$MNT2/${THERE##*/}
	"$PAXFS" mount "$(store_endpoints)" "$MNT2" -L "$LOG" -o "$1" 3>&-
}
in_each_mode() { # in_each_mode FUNCTION [OPTIONS]
	for MODE in rw cache=close cache=fsync; do
		echo "mode $MODE"
		begin "$MODE${2:+,$2}"
		("$1")
	done
}
outwait_timeouts() { [ "$MODE" != cache=close ] || pass_seconds 1.1; }
nest() { mount --mkdir -t tmpfs nested "$1"; }
is_nested() { grep -q " $1 " "/proc/${2:-self}/mountinfo" || die "nothing is mounted on $1"; }
fails_with() { # fails_with TEXT COMMAND...
	local said
	if said=$("${@:2}" 2>&1); then die "${*:2} works"; fi
	[[ $said == *"$1"* ]] || die "${*:2}: $said"
}
times_out() { ! stat "$1"; }
cwd_is() { [ "$(readlink /proc/self/cwd)" = "$1" ] || die "the working directory is $(readlink /proc/self/cwd), not $1"; }
says() { [ "$(<"$1")" = "$2" ] || die "$1 does not say $2"; }
enter_job() {
	mkdir -p "$THERE"/{new/job/sub,running}
	echo new >"$THERE/new/state"
	echo running >"$THERE/running/state"
	cd "$HERE/new/job" || return
	says ../state new
}

test_start() {
	store_up 1 2
	mkdir "$MNT2"
}

# ---- failed calls ----

timeouts() {
	local holder name probes=()
	mkdir "$THERE".{cwd,hidden,unused}
	touch "$THERE.file"
	nest "$HERE/deep"
	mount --bind /dev/null "$HERE.file"
	exec 5> >(exec unshare -m sh -c 'mount -t tmpfs nested "$0" && exec cat' "$HERE.hidden")
	holder=$!
	until_true 30 is_nested "$HERE.hidden" $holder
	cd "$HERE.cwd" || return
	kill_node 1 STOP
	for name in "$HERE"{,.file,.hidden,.cwd}; do
		(until_true 60 times_out "$name" && fails_with 'Cannot allocate memory' stat "$name") &
		probes+=($!)
	done
	until_true 60 times_out "$HERE.unused"
	fails_with 'Input/output error' stat "$HERE.unused"
	for name in "${probes[@]}"; do wait "$name"; done
	is_nested "$HERE/deep"
	is_nested "$HERE.file"
	is_nested "$HERE.hidden" $holder
	cwd_is "$HERE.cwd"
	grep -q 'The program gets ENOMEM' "$LOG"
}
test_timeouts_detach_nothing() { in_each_mode timeouts timeout=3; }

test_equal_names_elsewhere_keep_eio() {
	local name probes=()
	begin timeout=3
	nest "$HERE/work/inner"
	cd "$HERE/work" || return
	kill_node 1 STOP
	for name in work inner "${MNT2##*/}"; do
		until_true 20 fails_with 'Input/output error' stat "$MNT2/$name" &
		probes+=($!)
	done
	for name in "${probes[@]}"; do wait "$name"; done
}

# Leases answer the lookups, so the signal meets the change. If they have ended, the call gives EINTR.
interrupt_change() { # interrupt_change PERL: it can never succeed
	local said
	stat "$HERE"/{a,b}/inner{,,,}
	said=$(perl -e '$SIG{TERM} = sub {}; chdir shift or die; kill STOP => shift;
		fork or select(undef, undef, undef, 0.3), kill(TERM => getppid), exit;
		eval shift; print $!; wait' "$HERE" "$(node_pid 1)" "$1")
	kill_node 1 CONT
	[ "$said" = 'Input/output error' ]
}
test_interrupted_changes_detach_nothing() {
	begin rw
	nest "$HERE/a/inner"
	nest "$HERE/b/inner"
	until_true 30 interrupt_change 'rmdir "a"'
	until_true 30 interrupt_change 'rename "a", "b"'
	is_nested "$HERE/a/inner"
	is_nested "$HERE/b/inner"
}

root_changes() {
	nest "$HERE/inner"
	chmod 751 "$MNT"
	kill_node 1 STOP
	outwait_timeouts
	stat "$MNT2" # from memory, with the old mode
	stat "$HERE" &
	pass_seconds 1 # the length of the outage
	kill_node 1 CONT
	wait $! || stat "$HERE"
	chmod 755 "$MNT"
	is_nested "$HERE/inner"
}
test_a_new_mode_of_the_root_detaches_nothing() { in_each_mode root_changes; }

# Only the root's group is away, so the lookups succeed, and then wait to check the root again.
test_interrupted_lookups_detach_nothing() {
	local -x PAXFS_ENDPOINTS=127.0.0.11,127.0.0.12
	local id mode dir nodes=() dirs=() callers=()
	for id in 1 2; do
		"$PAXFS" node --id $id --listen 127.0.0.1$id --data "$T/split$id" 3>&- &
		nodes[id]=$!
	done
	# shellcheck disable=SC2064 # the variable is local
	trap "umount -icfl $T/side-* || true; kill -KILL ${nodes[*]}" EXIT
	"$PAXFS" create -e $PAXFS_ENDPOINTS --groups 2 --replicas 1
	for mode in rw cache=close cache=fsync; do
		mkdir "$T/side-$mode"
		"$PAXFS" mount $PAXFS_ENDPOINTS "$T/side-$mode" -o $mode 3>&-
		dirs+=("$T/side-$mode"/inner{1..12})
	done
	mkdir "$T"/side-rw/inner{1..12}
	spans_groups 2 "$T"/side-rw/inner{1..12}
	for dir in "${dirs[@]}"; do nest "$dir"; done
	id=$(leader_of "$(group_of "$T/side-rw")")
	kill -STOP "${nodes[id]}"
	pass_seconds 5 # the leases end
	stat "$T"/side-*
	for dir in "${dirs[@]}"; do
		timeout 3 ls "$dir" &
		callers+=($!)
	done
	wait "${callers[@]}" || true
	kill -CONT "${nodes[id]}"
	for dir in "${dirs[@]}"; do is_nested "$dir"; done
}

renames_into_removed() {
	nest "$HERE/source/inner"
	mkdir "$THERE/target"
	exec 5<"$HERE/target"
	rmdir "$THERE/target"
	fails_with '' perl -e 'rename shift, "/proc/self/fd/5/x" or die' "$HERE/source"
	is_nested "$HERE/source/inner"
}
test_a_failed_rename_detaches_nothing() { in_each_mode renames_into_removed; }

# ---- moved directories ----

parent_follows() {
	enter_job
	nest "$HERE/new/job/inner"
	mv "$THERE/new/job" "$THERE/running/"
	outwait_timeouts
	says ../state running
	cwd_is "$HERE/running/job"
	is_nested "$HERE/running/job/inner"
	mv "$THERE/running/job" "$THERE/running/renamed"
	outwait_timeouts
	stat .
	cwd_is "$HERE/running/renamed"
	exec 5<sub
	cd /
	mv "$THERE/running/renamed" "$THERE/new/job"
	outwait_timeouts
	says /proc/self/fd/5/../../state new
}
test_the_parent_follows() { in_each_mode parent_follows; }

old_name_is_used() {
	enter_job
	mv "$THERE/new/job" "$THERE/running/"
	outwait_timeouts
	[ ! -e "$HERE/new/job" ]
	cwd_is "$HERE/running/job"
	mv "$THERE/running" "$THERE/old"
	mkdir "$THERE/running"
	outwait_timeouts
	[ -e "$HERE/running" ]
	cwd_is "$HERE/old/job"
	says ../state running
	! grep 'was locked' "$LOG" || die "the kernel runs only one lookup at a time in a directory"
	mv "$THERE/old/job" "$THERE/old/job.1"
	perl -e 'mkdir shift or die' "$HERE/old/job" # it holds a lock that the walk needs
	until_true 30 cwd_is "$HERE/old/job.1"
}
test_getcwd_outlives_the_old_name() { in_each_mode old_name_is_used; }

test_no_call_sees_the_old_parent() {
	for MODE in rw cache=fsync; do
		begin $MODE
		enter_job
		perl -e 'my ($there, $from, $to) = (shift, "new", "running");
			for my $round (1 .. 100) {
				rename "$there/$from/job", "$there/$to/job" or die $!;
				for (1 .. 10) { open F, "../state" or die $!; <F> eq "$to\n" or die "round $round" }
				($from, $to) = ($to, $from);
			}' "$THERE"
		cd /
	done
}
# The walk passes through an outer mount, which stands still as a thread on a busy machine does.
keep_busy() { # keep_busy PERL: repeats it in $HERE, until the case ends
	perl -e 'chdir shift or die; $step = shift; eval $step for 1 .. 1e9' "$HERE" "$1" 3>&- &
	BUSY=$!
	trap 'kill "$BUSY"; wait "$BUSY" || true' EXIT
}
reads_under_new_paths() {
	local n
	mkdir -p "$THERE"/{inbox,other,archive,tmp,elsewhere/1}
	for n in {1..10}; do
		mkdir "$THERE"/{inbox,other}/"$n"
		echo "$n" | tee "$THERE"/{inbox,other}/"$n/file" >/dev/null
		says "$HERE/inbox/$n/file" "$n"
		says "$HERE/other/$n/file" "$n"
	done
	cd "$HERE/elsewhere/1" || return # an equal name is in use
	keep_busy "$STEP"
	for n in {1..10}; do
		mv "$THERE/inbox/$n" "$THERE/archive/"
		mv "$THERE/other/$n" "$THERE/archive/$n/inner"
		says "$HERE/archive/$n/inner/file" "$n"
	done
}
test_the_new_path_works_beside_busy_programs() {
	for STEP in 'open F, ">tmp/m"; rename "tmp/m", "m"' 'open F, ">inbox/m$_"' \
		'open F, ">inbox/m"; rename "inbox/m", "archive/m"'; do
		in_each_mode reads_under_new_paths
	done
}
test_a_failed_move_detaches_nothing() {
	begin rw
	mkdir -p "$THERE"/{inbox/job/inner,archive,tmp}
	nest "$HERE/inbox/job/inner"
	keep_busy 'open F, ">tmp/m"; rename "tmp/m", "m"'
	for n in {1..10}; do
		mv "$THERE/inbox/job" "$THERE/archive/"
		until_true 20 stat "$HERE/archive/job/inner"
		mv "$THERE/archive/job" "$THERE/inbox/"
		until_true 20 stat "$HERE/inbox/job/inner"
	done
	is_nested "$HERE/inbox/job/inner"
}

test_a_slow_walk_is_awaited() {
	local outer
	begin nolease
	outer=$(server_of "$(pgrep -of " $MNT2 ")")
	MNT2=$HERE
	# shellcheck disable=SC2064 # the variable is local
	trap "kill -CONT $outer; cd /; end_mount" EXIT
	begin rw
	enter_job
	mv "$THERE/new/job" "$THERE/running/"
	kill -STOP "$outer"
	(pass_seconds 4 && kill -CONT "$outer") &
	says ../state running
	wait $!
}
test_a_successor_follows() {
	begin rw
	enter_job
	"$PAXFS" mount --upgrade "$MNT2"
	mv "$THERE/new/job" "$THERE/running/"
	says ../state running
}
test_cached_names_cause_no_endless_walks() {
	local io before
	begin entry_timeout=600
	enter_job
	"$PAXFS" mount --upgrade "$MNT2"
	io=/proc/$(server_of "$(pgrep -of " $MNT2 ")")/io
	before=$(awk '/^syscw/ {print $2}' "$io")
	perl -e 'stat "." or die for 1 .. 100'
	[ $(($(awk '/^syscw/ {print $2}' "$io") - before)) -lt 1000 ] # 200 answers; 800 walks would add 3,000
}
test_a_move_out_of_the_mount_is_logged() {
	mkdir "$MNT"/{top,topmost}
	begin subdir=/top
	THERE=$MNT/top HERE=$MNT2 enter_job
	mv "$MNT/top/new/job" "$MNT/top/running/"
	says ../state running
	mv "$MNT/top/running/job" "$MNT/topmost/"
	stat sub
	until_true 30 grep -q 'cannot reach its new path (it is outside' "$LOG"
}

# ---- locks ----

locks_are_logged() {
	mkdir "$HERE"/{open,first,second}
	exec 5<"$HERE/open" 6>"$HERE/file"
	flock 6
	exec 7> >(exec flock "$HERE/first" cat)
	until_true 30 grep -q "process $! has locked the directory .*/first" "$LOG"
	fails_with '' flock -n "$HERE/first" true
	flock -n "$THERE/first" true || die "this kernel passes the lock on: correct limits.md"
	exec 8> >(exec flock -s "$HERE/second" cat)
	until_true 30 grep -q 'has locked the directory .*/second' "$LOG"
	[ "$(grep -c 'has locked the directory' "$LOG")" -eq 2 ]
}
test_a_locked_directory_is_logged() { in_each_mode locks_are_logged; }
run_tests
