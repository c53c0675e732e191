#!/bin/bash
# Mounts with `-o cache=close` ($C, $MNT2) beside a default one ($MNT): each part of the contract, on a real kernel.
# A test looks through $MNT for what the store has. Opening the file through $C would flush it.
#
# CLOSE_KILLS  rounds in which the mount, and in every second one all nodes, are killed under writers (2)
if [ -z "${CLOSE_ALONE:-}" ]; then # in a network namespace, the port for metrics is free
	CLOSE_ALONE=1 exec unshare -n bash "$0" "$@"
fi
ip link set lo up
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
# shellcheck source=tests/system/lib/player_lib.sh
. "$(dirname "$0")/../lib/player_lib.sh"

C=$T/close
LOG=$T/data/close.log
METRICS=127.0.0.1:7500
CLEANUP=close_cleanup

close_cleanup() {
	set +e
	nodes CONT 2>/dev/null
	[ ! -f "$T/close.pid" ] || close_signal CONT
	unmount_quietly "$C"
	unmount_quietly "$MNT2"
	[ ! -f "$T/data/local.json" ] || "$PAXFS" local down --force --data "$T/data" >/dev/null 2>&1
	unmount_quietly "$MNT"
	! grep -q " $T/data tmpfs" /proc/mounts || umount -l "$T/data"
	cleanup
}
nodes() { for n in 1 2 3; do kill_node $n "$1"; done; }
close_signal() { [ -s "$T/close.status" ] || signal_now "$1" "$(cat "$T/close.pid")" 2>/dev/null || true; }
close_status() { until_true 60 test -s "$T/close.status" && cat "$T/close.status"; }
port_is_free() { [ -z "$(ss -Hltn "src $METRICS")" ]; }
close_mount() { # close_mount [MORE_OPTIONS]: replaces the mount at $C
	if [ -f "$T/close.pid" ]; then
		close_signal TERM
		close_signal CONT
		close_status >/dev/null
		until_true 20 port_is_free # a killed anchor ends before its server
	fi
	unmount_quietly "$C"
	rm -f "$T/close.pid" "$T/close.status"
	(
		set +e
		"$PAXFS" mount -f --log "$LOG" -o "cache=close,metrics=$METRICS${1:+,$1}" "$EP" "$C" &
		echo $! >"$T/close.pid"
		wait $!
		echo $? >"$T/close.status"
	) </dev/null >/dev/null 2>&1 3>&- 5>&- 6<&- &
	disown
	until_true 20 grep -q " $C fuse" /proc/mounts
}
begin() { # begin [MORE_OPTIONS]: sets H and S to a new directory, through $C and through $MNT
	EP=$(store_endpoints)
	export PAXFS_ENDPOINTS=$EP
	nodes CONT # an earlier test may have failed
	close_mount "$@"
	H=$C/${FUNCNAME[1]}
	S=$MNT/${FUNCNAME[1]}
	mkdir "$H"
	[ "$(free_mib "$C")" -ge 128 ] || die "the store is nearly full: below 64 MiB, no write stays pending"
	player_start
}
holds() { [ "$(cat "$1")" = "$2" ] || die "$1 holds \"$(head -c 100 "$1")\", not \"$2\""; }
same() { [ "$1" = "$2" ] || die "\"$1\" instead of \"$2\""; }
metric() { curl -sSf --max-time 20 --noproxy '*' $METRICS/metrics | awk -v n="paxfs_fs_$1" '$1 == n {print $2}'; }
metric_is() { test "$(metric "$1")" "$2" "$3"; }
close_session() { "$PAXFS" clients | awk -v m=":$C" '$NF ~ m "$" {print $1}' | sort -n | tail -n 1; }
# Freezes the mount while a write through handle a waits in it. On a slow machine, the timer may be faster.
freeze_with_pending() { # freeze_with_pending NAME: the store has "old"
	local server
	server=$(server_of "$(cat "$T/close.pid")")
	for _ in 1 2 3 4 5; do
		hear ok "write a 0 old"
		hear ok "fsync a"
		hear ok "write a 0 new"
		kill -STOP "$server"
		[ "$(cat "$S/$1")" = new ] || return 0
		close_signal CONT
	done
	die "no write stays pending"
}

test_start() {
	mkdir -p "$T/data" "$C"
	chmod 755 "$T"
	mount -t tmpfs -o size=3g paxfs-test "$T/data"
	store_up 3 2
	MOUNT_OPTIONS=cache=close second_mount
}

# ---- when data leaves ----

test_small_writes_gather() {
	begin
	hear ok "open a $H/f"
	hear ok "fill a 4096"
	hear ok "close a"
	note "1,024 writes of 4 KiB: $(metric flushes_total) flushes"
	metric_is flushes_total -ge 4
	metric_is flushes_total -le 40
	metric_is pending_bytes -eq 0
	head -c 4M /dev/zero | tr '\0' x | cmp - "$S/f"
}
test_data_leaves_after_a_second() {
	local from
	begin
	hear ok "open a $H/f"
	from=${EPOCHREALTIME/./}
	hear ok "write a 0 late"
	until_true 5 holds "$S/f" late
	[ $((${EPOCHREALTIME/./} - from)) -ge 900000 ] || die "the write did not wait"
}
test_close_and_fsync_flush_every_handle() { # the kernel would never ask again after one ENOSYS
	local i
	begin locallocks
	hear ok "open a $H/f"
	hear ok "open b $H/f"
	for i in 1 2 3; do
		hear ok "write a 0 fsync$i"
		hear ok "fsync b"
		holds "$S/f" fsync$i
		hear ok "write a 0 close$i"
		hear ok "flush b"
		holds "$S/f" close$i
	done
}
test_appends_and_synchronous_writes_do_not_wait() {
	begin
	hear ok "open a $H/f"
	hear ok "append b $H/f"
	hear ok "sync c $H/f"
	hear ok "write a 0 11"
	hear ok "write b 0 22"
	holds "$S/f" 1122
	hear ok "write a 0 33"
	hear ok "write c 1 4"
	holds "$S/f" 3422
}
test_an_open_sees_the_last_close() {
	local i other
	begin
	other=$MNT2/${H##*/}
	for i in $(seq 10); do
		[ ! -e "$other/f" ]
		echo "made $i" >"$H/f"
		holds "$other/f" "made $i"
		echo "MADE $i" 1<>"$H/f"
		holds "$other/f" "MADE $i"
		echo "replaced $i" >"$H/new"
		mv "$H/new" "$H/f"
		holds "$other/f" "replaced $i"
		echo "$i" >"$S/f"
		holds "$other/f" "$i"
		rm "$H/f"
	done
}

# ---- what the writing mount shows ----

test_own_calls_see_pending_changes() {
	begin
	hear ok "open a $H/f"
	hear ok "write a 0 0123456789"
	chmod 640 "$H/f"
	hear "ok 10" "size a"
	same "$(stat -c '%s %a' "$H/f")" "10 640"
	same "$(find "$H" -type f -printf '%s %m')" "10 640"
	hear ok "write a 10 ab"
	hear "ok 0123456789ab" "read a 0 99"
	hear ok "write a 12 cd"
	hear "ok 14" "size a"
	truncate -s 4 "$H/f"
	hear ok "write a 4 ef"
	fallocate -p -o 5 -l 1 "$H/f"
	hear ok "write a 0 g"
	cp "$H/f" "$H/copy"
	hear ok "close a"
	printf 'g123e\0' | cmp - "$S/f"
	cmp "$S/f" "$S/copy"
}
foreign_writes() { # a pending write is no new version of the data, but the other mount's is
	local i
	echo -n ...... >"$H/f"
	hear ok "open a $H/f"
	hear ok "open b $S/f"
	for i in {a..z}; do
		ask "peek a 6"
		printf '%s\n' "write a 0 $i$i$i" "write b 3 $i$i$i" >&5 # in most rounds, no refresh comes between them
		for _ in a b; do
			read -r -t 60 got <&6
			same "$got" ok
		done
		until_true 10 hear "ok $i$i$i$i$i$i" "peek a 6" # a read would drop the page for its new mtime
		hear "ok $i$i$i$i$i$i" "read a 0 9"
		hear ok "fsync a"
		holds "$H/f" "$i$i$i$i$i$i"
	done
}
mapping() { # it changes bytes behind the end that the store knows
	hear ok "open a $H/f"
	hear ok "write a 0 written"
	hear "ok written" "peek a 7"
	hear ok "poke a W"
	hear ok "write a 7 -more"
	hear "ok Written-more" "peek a 12"
	hear ok "write a 12 -end"
	hear ok "poke a WRITTEN-MORE-END"
	hear ok "unmap a"
	hear ok "close a"
	holds "$S/f" WRITTEN-MORE-END
}
# With and without nodirectmmap (as before Linux 6.6), writes stay in the kernel's pages. No read flushes them.
test_writes_hide_no_foreign_write() { begin; foreign_writes; }
test_cached_writes_hide_no_foreign_write() { begin nodirectmmap; foreign_writes; }
test_a_mapping_beside_writes() { begin; mapping; }
test_a_mapping_beside_cached_writes() { begin nodirectmmap; mapping; }
race() { "$PROG/pagerace" --cache-close --seconds 2 --round-ms 400 "$@" >"$T/out" || die "$(cat "$T/out")"; }
test_races_in_the_page_cache() { # the long form is pages.sh with MOUNT_OPTIONS
	begin
	race "$C"
	player_end
	close_mount nodirectmmap
	race "$C" "$MNT2" "$MNT"
}
test_times_stay_as_they_were_shown() {
	local shown
	begin
	hear ok "open a $H/f"
	hear ok "write a 0 first"
	touch -h -d @1000000000.5 "$H/f"
	shown=$(stat -c '%.9Y %.9Z' "$H/f")
	same "${shown% *}" 1000000000.500000000
	hear ok "fsync a"
	same "$(stat -c '%.9Y %.9Z' "$S/f")" "$shown"
	touch -h -d @1000000000 "$H/f"
	hear ok "write a 0 later"
	shown=$(stat -c '%.9Y %.9Z' "$H/f")
	[ "${shown%%.*}" -gt 1000000000 ]
	hear ok "close a"
	same "$(stat -c '%.9Y %.9Z' "$S/f")" "$shown"
}
test_tar_and_git_find_nothing_changed() {
	begin
	c_project "$T/project" 10
	tar -C "$T" --format=posix -cf "$T/project.tar" project
	tar -C "$H" -xf "$T/project.tar"
	tar -C "$S" -df "$T/project.tar"
	git -C "$H/project" init -q
	git -C "$H/project" add .
	rm "$H"/project/*.c
	git -C "$H/project" checkout-index -a -u -f # notes the times that fstat shows before close
	git -C "$H/project" diff-files --exit-code --name-only
	git -C "$S/project" diff-files --exit-code --name-only
}
test_permissions_never_lag_behind_data() {
	begin
	hear ok "open a $H/f"
	chmod 600 "$H/f"
	hear ok "write a 0 secret"
	until_true 5 holds "$S/f" secret
	same "$(stat -c %a "$S/f")" 600
	chmod 4777 "$H/f"
	same "$(stat -c %a "$S/f")" 4777
	# shellcheck disable=SC2016 # Perl's variables
	setpriv --reuid 1000 --regid 1000 --clear-groups perl -e '
		open(my $f, "+<", $ARGV[0]) or die; syswrite($f, "public") or die;
		open(my $g, "<", $ARGV[1]) or die; printf("%o %s", (stat $g)[2] & 07777, <$g>)' "$H/f" "$S/f" >"$T/out"
	holds "$T/out" "777 public"
}

# ---- locks ----

test_a_lock_guards_other_files() {
	local how i=0
	begin
	hear ok "open a $H/f"
	for how in "flock l x:flock l u" "flock l x:flock l s" "lock l w:lock l u" "lock l w:lock l r" \
		"lock l w:close l" "flock l x:close l"; do
		hear ok "open l $H/lock$((++i))"
		hear ok "${how%:*}"
		hear ok "write a 0 $i"
		hear ok "${how#*:}"
		flock -s -w 20 "$S/lock$i" cat "$S/f" >"$T/out" # close does not wait for the end of a flock
		holds "$T/out" $i
	done
}
test_sqlite_on_both_kinds_of_mount() { # it never calls fsync, so only its locks flush
	local m pids=()
	begin
	sqlite3 "$H/db" 'CREATE TABLE c(n); INSERT INTO c VALUES(0); CREATE TABLE log(n INTEGER PRIMARY KEY, filler);'
	for m in "$C" "$MNT2" "$MNT"; do
		for _ in $(seq 15); do
			echo 'BEGIN IMMEDIATE; UPDATE c SET n = n + 1; INSERT INTO log SELECT n, randomblob(3000) FROM c; COMMIT;'
		done | sqlite3 -bail -cmd '.timeout 60000' -cmd 'PRAGMA synchronous=OFF' "$m/${H##*/}/db" &
		pids+=($!)
	done
	for m in "${pids[@]}"; do wait "$m"; done
	same "$(sqlite3 "$S/db" 'PRAGMA integrity_check; SELECT n FROM c; SELECT count(*) FROM log' | xargs)" "ok 45 45"
}

# ---- failures ----

test_nothing_lands_after_a_lost_lock() {
	begin
	hear ok "open a $H/f"
	hear ok "open b $H/f"
	hear ok "open l $H/lock"
	hear ok "flock l x"
	freeze_with_pending f
	"$PAXFS" clients --evict "$(close_session)"
	flock -w 60 "$S/lock" dd of="$S/f" status=none <<<thief
	close_signal CONT
	hear EIO "fsync a"
	hear EIO "write a 0 again"
	hear EIO "close a"
	hear EIO "close b"
	holds "$S/f" thief
	holds "$H/f" thief
	metric_is lost_files_total -eq 1
	grep 'nothing_lands_after_a_lost_lock/f .*a lock on this or another file' "$LOG"
}
test_a_lost_session_is_never_silent() {
	begin
	hear ok "open a $H/f"
	freeze_with_pending f
	"$PAXFS" clients --evict "$(close_session)"
	close_signal CONT
	ask "close a"
	[ "$got" = EIO ] || holds "$S/f" new
}
test_a_flush_outlives_its_caller_and_the_timeout() {
	begin timeout=3
	hear ok "open a $H/f"
	freeze_with_pending f
	nodes STOP
	close_signal CONT
	hear EIO "fsync a"
	kill -KILL "$PLAYER"
	wait "$PLAYER" || true
	nodes CONT
	until_true 30 holds "$S/f" new
	metric_is lost_files_total -eq 0
}
test_pending_data_is_bounded() {
	local i most=0 now
	begin
	# shellcheck disable=SC2016 # Perl's variables
	perl -e 'for (1 .. 100) { open($f[$_], ">", "$ARGV[0]/$_") or die } $| = 1; print "open\n"; <STDIN>;
		for (1 .. 100) { syswrite($f[$_], "x" x 900000) == 900000 or die } for (1 .. 100) { close($f[$_]) or die }' \
		"$H" < <(until_true 60 test -e "$T/go") >"$T/opened" &
	i=$!
	until_true 60 test -s "$T/opened"
	touch "$T/go"
	until gone $i; do
		now=$(metric pending_bytes)
		most=$((now > most ? now : most))
	done
	wait $i
	note "90 MB in 100 open files: at most $((most >> 20)) MiB pending"
	((most > 0 && most <= 64 << 20)) || die "$most bytes were pending"
	metric_is pending_files -eq 0
	same "$(cat "$S"/* | wc -c)" 90000000
	rm -r "$H"
}
test_names_flush_first() { # all files are still open when the mount dies
	begin
	mkdir "$H/dir"
	hear ok "open a $H/dir/f"
	hear ok "open b $H/new"
	hear ok "open c $H/first"
	hear ok "open d $H/deleted"
	hear ok "write d 0 nameless"
	rm "$H/deleted"
	hear "ok nameless" "read d 0 99"
	hear ok "write a 0 inside"
	mv "$H/dir" "$H/moved"
	hear ok "write b 0 renamed"
	mv "$H/new" "$H/renamed"
	hear ok "write c 0 linked"
	ln "$H/first" "$H/linked"
	close_signal KILL
	holds "$S/moved/f" inside
	holds "$S/renamed" renamed
	holds "$S/linked" linked
}
test_an_ending_mount_flushes() {
	begin
	hear ok "open a $H/f"
	freeze_with_pending f
	close_signal TERM
	close_signal CONT
	same "$(close_status)" 0
	holds "$S/f" new
}
test_an_ending_mount_tells_what_it_lost() {
	begin timeout=3
	hear ok "open a $H/f"
	freeze_with_pending f
	nodes STOP
	: >"$LOG"
	close_signal TERM
	close_signal CONT
	[ "$(close_status)" != 0 ] || die "the mount ended without a failure"
	nodes CONT
	grep -a "lost.*\\<$(stat -c %i "$S/f")\\>" "$LOG"
}
test_an_ending_mount_with_locks_does_not_outwait_an_outage() {
	local f
	begin
	for f in a b; do
		hear ok "open $f $H/$f"
		hear ok "flock $f s"
		flock -s "$S/$f" true # the mount no longer decides alone about this lock
	done
	nodes STOP
	close_signal TERM
	until_true 30 test -s "$T/close.status"
	nodes CONT
}
logged() { [ "$(wc -l <"$1")" -ge 10 ]; }
test_acknowledged_data_survives_kills() {
	local round how
	begin
	player_end
	for round in $(seq "${CLOSE_KILLS:-2}"); do
		for how in write save; do
			mkdir "$H/$how$round"
			"$PROG/ackwriter" $how "$H/$how$round" "$T/$how$round" 600 < <(until_true 600 test -s "$T/close.status") &
		done
		for how in write save; do until_true 60 logged "$T/$how$round"; done
		if [ $((round % 2)) = 0 ]; then
			kill -KILL "$(cat "$T/close.pid")" "$(node_pid 1)" "$(node_pid 2)" "$(node_pid 3)"
			for how in 1 2 3; do until_true 10 gone "$(node_pid $how)"; done
			restart_nodes
		fi
		close_signal KILL
		close_status >/dev/null
		wait
		close_mount
		for how in write save; do "$PROG/ackwriter" check "$S/$how$round" "$T/$how$round"; done
		same "$(find "$S/save$round" -name 'f*' -empty)" ""
	done
}
test_fsck_finds_only_what_dead_mounts_leave() {
	begin
	"$PAXFS" fsck >"$T/out" || true
	grep 'repaired$' "$T/out"
	! grep -v -E 'waits to be removed|repaired$' "$T/out" || die "fsck found more"
}
test_a_full_disk_is_never_silent() {
	local i=0 answers=
	begin
	hear ok "open a $H/f"
	hear ok "fill a 4"
	hear ok "fsync a"
	leave_free 256 "$T/data" # the ballast takes memory
	dd if=/dev/zero of="$T/data/ballast" bs=1M status=none || true
	until [[ $answers == *ENOSPC* ]]; do
		[ $((++i)) -le 600 ] || die "600 MiB went into nothing"
		ask "fill a 1000"
		answers=$got
		ask "fsync a"
		answers+=" $got"
		[[ $answers =~ ^(ok|ENOSPC)\ (ok|ENOSPC)$ ]] || die "$answers"
	done
	note "full after $i MiB; write and fsync: $answers"
	[ "$(stat -c %s "$S/f")" -ge $((4096 + (i - 1) * 1024000)) ]
	[ "$answers" != "ok ENOSPC" ] || hear ENOSPC "close a"
	rm "$T/data/ballast"
	until_true 60 dd if=/dev/zero of="$H/g" bs=1k count=1 conv=fsync
}
run_tests
