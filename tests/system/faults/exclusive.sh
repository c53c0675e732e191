#!/bin/bash
# `-o exclusive`. The first owner, $A, is party 21 of the proxy, and $B is its rival. $S is their directory on a plain mount.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
NODES=1
# shellcheck source=tests/system/lib/fault_lib.sh
. "$(dirname "$0")/../lib/fault_lib.sh"
# shellcheck source=tests/system/lib/player_lib.sh
. "$(dirname "$0")/../lib/player_lib.sh"
A=$MNT2
B=$T/mnt3
LOG=$T/data/owner.log

begin() { # begin OPTIONS
	endpoints
	links 'heal * *'
	unmount_quietly "$A"
	unmount_quietly "$B"
	S=$(mktemp -d "$MNT/XXXXXX")
	echo old | tee "$S/f" >"$S/mapped"
	PAXFS_KEY_FILE=$(mount_key) LD_PRELOAD=$FAULTIO FAULTIO_BIND=127.0.1.21 \
		"$PAXFS" mount -f "$EP" "$A" -o "exclusive,subdir=$VOLUME/${S##*/},$1" </dev/null >"$LOG" 2>&1 3>&- &
	remember owner $!
	until_true 30 mountpoint -q "$A"
}
rival() { # rival SECONDS [OPTIONS]
	PAXFS_KEY_FILE=$(mount_key) "$PAXFS" mount --timeout "$1" "$EP" "$B" -o "exclusive,subdir=$VOLUME/${S##*/},${2:-rw}" 3>&- 5>&- 6>&-
}
rival_names_owner() { rival 1 2>&1 | grep "in exclusive use by .*:$A "; }
rival_is_refused() { until_true 30 rival_names_owner; } # a busy machine needs over a second to connect
cut_off() { links 'drop 21 1' 'drop 1 21'; }
evict() { "$PAXFS" clients --evict "$("$PAXFS" clients -o json | jq --arg m ":$A" '[.[] | select(.name | endswith($m)).id] | max')"; }
crash() { kill -KILL "$(server_of "$(pid_of owner)")" && until_true 60 grep 'after a crash' "$LOG"; }
picture() { find "$S" -printf '%p %m %s %T@ %C@\n' | sort && cat "$S"/{f,mapped}; }
refuses_changes() { LC_ALL=C mkdir "$A/late" 2>&1 | grep 'Read-only file system'; }

test_start() {
	faulty_store 1 2
	faulty_mount
	mkdir "$A" "$B"
}

test_one_owner_at_a_time() {
	begin rw
	rival_is_refused
	rival 30 ro
	"$PAXFS" umount "$B"
	"$PAXFS" umount "$A"
	rival 30
	touch "$B/new"
}

test_an_owner_that_nobody_replaced_goes_on() {
	begin cache=fsync
	cut_off
	evict
	links 'heal * *'
	until_true 60 grep 'closed session' "$LOG"
	mkdir "$A/after-cut"
	"$PAXFS" mount --upgrade "$A"
	rival_is_refused
	crash
	rival_is_refused
	mkdir "$A/after-crash"
}

# The proxy holds the requests of the cut back, and delivers them when it heals.
cut_heals_after_a_rival() { # OPTIONS END_OF_SESSION
	local before
	begin "$1"
	player_start
	hear ok open a "$A/f"
	hear ok open m "$A/mapped"
	hear ok poke m dirty
	for _ in 1 2 3; do hear ok write a 0 early; done
	cut_off
	echo write a 0 late >&5
	"$2"
	rival 60
	echo rival | tee "$B/f" 1<>"$B/mapped"
	"$PAXFS" umount "$B"
	before=$(picture)
	links 'heal * *'
	read -r -t 60 _ <&6
	until_true 60 grep 'lost the exclusive use' "$LOG"
	for call in 'write a 0 later' 'map m later' 'flock a s'; do
		ask "$call"
		[ "$got" != ok ] || die "$call succeeded"
	done
	player_end
	refuses_changes
	until_true 30 umount "$A"
	until_true 60 gone "$(pid_of owner)"
	diff <(echo "$before") <(picture)
}
test_a_cut_heals() { cut_heals_after_a_rival session_timeout=5 true; }
test_a_cut_heals_with_pending_changes() { cut_heals_after_a_rival cache=close evict; }
test_a_cut_heals_with_queued_changes() { cut_heals_after_a_rival cache=fsync evict; }

test_transactions_and_successors_stay_out() {
	local txn
	begin rw
	txn=$(cd "$A" && "$PAXFS" txn begin)
	mkdir "$txn/late"
	cut_off
	evict
	rival 60
	"$PAXFS" umount "$B"
	links 'heal * *'
	"$PAXFS" txn commit "$txn" 2>&1 | grep session
	crash
	refuses_changes
	"$PAXFS" mount --upgrade "$A"
	refuses_changes
	[ ! -e "$S/late" ]
}

test_end() {
	endpoints
	unmount_quietly "$A"
	until_true 60 "$PAXFS" fsck
}
run_tests
