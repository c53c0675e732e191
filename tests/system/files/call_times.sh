#!/bin/bash
# In each caching mode: a closed file's locks are free, long calls hold up no upgrade, and programs
# get buffers that suit them.
# shellcheck disable=SC2016 # perl expands it
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
NODES=1
# shellcheck source=tests/system/lib/fault_lib.sh
. "$(dirname "$0")/../lib/fault_lib.sh"

MODES=${MODES:-rw cache=close cache=fsync}
LOG=$T/data/second.log
STRIPES=${STRIPES:-400}
COPY_MIB=${COPY_MIB:-32}
MIB=$((1 << 20))

is() { [ "$1" = "$2" ] || die "\"$1\" instead of \"$2\""; }
in_each_mode() { # in_each_mode FUNCTION: with a new directory, as $HERE and through a default mount as $THERE
	local mode
	for mode in $MODES; do
		echo "$mode"
		unmount_quietly "$MNT2"
		PAXFS_KEY_FILE=$(mount_key) "$PAXFS" mount "$(store_endpoints)" "$MNT2" --log "$LOG" -o "$mode"
		HERE=$MNT2/$1.$mode THERE=$MNT/$1.$mode
		mkdir "$HERE"
		"$1"
	done
}

test_start() {
	faulty_store 1 2
	faulty_mount
	mkdir "$MNT2"
}

# ---- locks ----

# A notice lasts 100 ms. A busy machine may delay a few releases for longer, so a late refusal is no fault.
lock_in_turn() {
	perl -MPOSIX=EAGAIN -MFcntl=:DEFAULT,:flock -e '
		my $F_OFD_SETLK = 37;
		sub take {
			my ($file, $kind) = @_;
			return flock($file, $kind | LOCK_NB) if $kind;
			return fcntl($file, $F_OFD_SETLK, my $range = pack("s x30", F_WRLCK));
		}
		sub now_ms { (POSIX::times())[0] * 10 }
		my ($closed_ms, %late) = now_ms();
		sub hand_over { $closed_ms = now_ms(); close(shift) or die $! }
		sub must_take {
			my ($file, $kind, $case) = @_;
			return if take($file, $kind);
			$! == EAGAIN && now_ms() - $closed_ms >= 100 && ++$late{$case} <= 3 or die "$case: $!";
			now_ms() - $closed_ms < 30000 or die "$case: $!" until take($file, $kind);
		}
		open(my $other, ">", "$ARGV[0]/other") or die $!;
		for my $kind ((LOCK_EX, LOCK_SH, 0) x 10) {
			sysopen(my $here, "$ARGV[0]/f", O_RDWR | O_CREAT) or die $!;
			sysopen(my $there, "$ARGV[1]/f", O_RDWR) or die $!;
			must_take($here, $kind, "here, kind $kind");
			take($there, $kind && LOCK_EX) and die "two holders";
			syswrite($other, "x" x 100000) or die $! for 1 .. 3;
			hand_over($here);
			must_take($there, $kind && LOCK_EX, "there, kind $kind");
			-s "$ARGV[1]/other" == -s $other or die "the lock has passed a write";
			hand_over($there);
		}' "$HERE" "$THERE"
}
test_a_closed_file_is_unlocked() { in_each_mode lock_in_turn; }

# ---- upgrades ----

# With late answers, a small file stands in for a huge one. A busy machine only makes its calls longer.
slow_down() { # slow_down RULE: one of faultproxy
	trap 'rc=$?; [ $rc -eq 0 ] || echo "FAILED at: $BASH_COMMAND"; speed_up; exit $rc' EXIT
	links "$1"
}
speed_up() { links "heal * *"; }

upgrade_beside_a_copy() {
	local copy
	head -c "$COPY_MIB"M /dev/urandom | dd of="$THERE/image" bs=1M iflag=fullblock conv=fsync status=none
	slow_down "slow 1 0 $MIB"
	cp "$HERE/image" "$HERE/copy" &
	copy=$!
	until_true 60 test -s "$HERE/copy"
	"$PAXFS" mount --upgrade "$MNT2"
	[ "$(stat -c %s "$HERE/copy")" -lt $((COPY_MIB * MIB)) ] || die "the upgrade has waited for the copy"
	speed_up
	wait $copy
	cmp "$THERE/image" "$THERE/copy"
	rm "$HERE"/{image,copy}
}
test_a_copy_yields_to_an_upgrade() { in_each_mode upgrade_beside_a_copy; }

waits_logged() { grep -c 'upgrade waits for a long call' "$LOG" || true; }
more_waits_than() { [ "$(waits_logged)" -gt "$1" ]; }
is_touched() { [ "$(stat -c %Y "$THERE/sparse")" != 0 ]; }
upgrade_beside() { # upgrade_beside SECONDS COMMAND...: its call lasts so much longer than the first pause
	local call upgrade end waits
	waits=$(waits_logged)
	touch -d @0 "$THERE/sparse"
	slow_down "delay 1 0 250"
	"${@:2}" &
	call=$!
	until_true 60 is_touched
	"$PAXFS" mount --upgrade "$MNT2" &
	upgrade=$!
	until_true 60 more_waits_than "$waits"
	for ((end = SECONDS + $1; SECONDS <= end; )); do timeout 5 stat "$MNT2/.paxfs" >/dev/null; done
	kill -0 $call || die "the call was too short"
	speed_up
	wait $call
	wait $upgrade
}
upgrade_beside_cuts() {
	perl -e 'open(my $f, ">", $ARGV[0]) or die $!;
		sysseek($f, $_ << 26, 0) && syswrite($f, "ab") or die $! for 0 .. $ARGV[1];
		close($f) or die $!' "$HERE/sparse" "$STRIPES"
	upgrade_beside 1 fallocate -p -o 1 -l $((STRIPES << 26)) "$HERE/sparse"
	is "$(tail -c 2 "$THERE/sparse" | tr '\0' 0)" 0b
	upgrade_beside 11 truncate -s 1 "$HERE/sparse"
	is "$(<"$THERE/sparse")" a
}
test_an_upgrade_serves_during_a_long_call() { in_each_mode upgrade_beside_cuts; }

# ---- st_blksize ----

blksize() { perl -e 'open(my $f, $ARGV[0], $ARGV[1]) or die $!; print((stat $f)[11])' "$@"; }
is_small() { [ "$(blksize '<' "$1")" = 65536 ]; }
reads_of() { sh -ec '"$@" >/dev/null; sed -n "s/syscr: //p" /proc/$$/io' sh "$@"; }
size_buffers() {
	is "$(blksize '>' "$HERE/f")" $MIB
	head -c 16M /dev/urandom | dd of="$HERE/f" bs=1M iflag=fullblock status=none
	is "$(blksize '>>' "$HERE/f")" $MIB
	is "$(blksize '+<' "$HERE/f")" $MIB
	until_true 10 is_small "$HERE/f" # close does not wait for RELEASE
	is "$(stat -c %o "$HERE")" $MIB
	[ "$(reads_of cat "$HERE/f")" -lt 64 ]
	[ "$(reads_of cp "$HERE/f" "$T/f")" -lt 64 ]
	is_small "$HERE/f"
}
test_only_streams_get_large_buffers() { in_each_mode size_buffers; }

test_fsck_is_clean() {
	unmount_quietly "$MNT2"
	until_true 60 "$PAXFS" fsck --endpoints "$(store_endpoints)"
}
run_tests
