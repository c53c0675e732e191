#!/bin/bash
# paxfs backup --dir: chains, their removal, and all that can go wrong in a night. Each case has its own directory, `d`.
# shellcheck source=tests/system/lib/mirror_lib.sh
. "$(dirname "$0")/../lib/mirror_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"
export TMPDIR=$T LC_ALL=C
end_all() {
	umount "$T"/case.*/d 2>/dev/null
	end_sites
}
CLEANUP=end_all

begin() {
	cd "$(mktemp -d "$T/case.XXXX")"
	mkdir d
	PAXFS_ENDPOINTS=$(endpoints_of a)
	export PAXFS_ENDPOINTS PAXFS_KEY_DIR=$T/a/keys
}
back_up() { "$PAXFS" backup --dir d "$@"; }
nights() { # nights COUNT OPTION...: each backup has another `night`
	for _ in $(seq "$1"); do
		echo "night $SRANDOM" >"$A/night"
		back_up "${@:2}"
	done
}
has() { # has CHAIN/ARCHIVE...: their numbers
	diff <(find d/ -name '*Z.tar*' | sort | sed -E 's|.*/chain-0*([0-9]+)/00?([0-9]+)-.*|\1/\2|' | xargs) <(echo "$*")
}
restores() { # restores EXPECTED_NIGHT ARGUMENT...
	"$PAXFS" restore "${@:2}" --into copy
	cmp "$1" "$A/copy/night"
	cmp "$A/old" "$A/copy/old"
	rm -r "$A/copy"
}
overwrite() { printf X | dd of="$1" bs=1 seek="$(grep -abom 1 UNCHANGED "$1" | cut -d: -f1)" conv=notrunc status=none; }
rot() { touch -r "$1" mtime && overwrite "$1" && touch -r mtime "$1"; }
with_fault() { # with_fault SYSTEM_CALLS FAULT OPTION...
	ASAN_OPTIONS=detect_leaks=0 strace -o trace -e "trace=$1" -e "inject=$1:$2" "$PAXFS" backup --dir d "${@:3}"
}

test_start() {
	site_up a --nodes 1 --groups 2
	begin
	back_up # an empty store may begin a directory
	echo UNCHANGED >"$A/old"
}

test_chains_begin_and_expire() {
	begin
	nights 2 --full-every 2 --keep 3
	cp "$A/night" second
	nights 2 --full-every 2 --keep 3 --compress zstd --blocks
	has 1/0 1/1 2/0 2/1
	restores "$A/night" d
	restores second d/*/chain-000001/001-*
	restores second d/*/chain-000001/
	back_up --full-every 2 --keep 3 -o json | jq -e '.kind == "full" and (.removed[0].chain | endswith("chain-000001"))'
	has 2/0 2/1 3/0
	"$PAXFS" backup --verify d -o json | jq -e '[.archives[].sequence] == [0, 1, 0]'
}

test_defaults_and_bad_input() {
	begin
	refuses 1 'no backups of' "$PAXFS" restore d
	refuses 1 'no backups of' "$PAXFS" backup --verify d
	refuses 1 'mount its disk' "$PAXFS" backup --dir d/missing
	refuses 1 'in the store itself' "$PAXFS" backup --dir "$A"
	refuses 2 'name a directory' "$PAXFS" backup file --keep 1
	refuses 2 'name a directory' "$PAXFS" backup --dir ''
	for bad in file --verify --base=x --snapshot=x --path=x --keep=0 --full-every=501; do refuses 2 -- back_up $bad; done
	nights 8
	has 1/{0..6} 2/0
	refuses 1 'cannot open' "$PAXFS" restore "$(echo d/*/chain-000001)/003-2000-01-01T0000Z.tar" --into copy
}

test_a_broken_chain_ends() {
	begin
	nights 3
	rm d/*/*1/001-*
	refuses 1 'lacks archive 001; --skip-damaged' "$PAXFS" restore d --into copy
	restores "$A/night" d --skip-damaged
	refuses 0 'lacks archive 001; this backup starts a new chain' back_up
	nights 1
	truncate -s 1000 d/*/*2/001-*
	refuses 1 'cut short.*earlier backup' "$PAXFS" restore d --into copy
	refuses 0 'cut short.*new chain' back_up
	touch -d '1 hour ago' d/*/*3{/*,} # the write must not fall into the same tick
	overwrite d/*/*3/000-*
	refuses 0 'wrong checksum.*new chain' back_up
	rot d/*/*4/000-*
	refuses 1 'chain-000004/.*damaged file: old' "$PAXFS" backup --verify d
	refuses 0 'failed a check.*new chain' back_up --keep 2
	has 1/0 1/2 2/0 2/1 3/0 4/0 5/0
	nights 1 --keep 2
	[ "$(ls d/*)" = chain-000005 ]
	restores "$A/night" d
}

test_silent_damage_removes_nothing() {
	begin
	nights 3 --full-every 2
	cp -a d/*/*2 intact
	rot d/*/*2/000-*
	refuses 1 'all old backups stay' back_up --keep 2
	has 1/0 1/1 2/0 2/1
	cp -a intact/* d/*/*2
	"$PAXFS" backup --verify d
	nights 1 --keep 2
	has 2/0 2/1 2/2
}

test_a_bad_disk_removes_nothing() {
	begin
	nights 1
	for rule in "drop write $PWD/d/#* k=1" "fail=EIO sync $PWD/d/* k=1"; do
		echo "$rule" >rules
		refuses 1 unfinished env FAULTIO_CONTROL="$PWD/rules" LD_PRELOAD="$PROG/faultio.so" \
			"$PAXFS" backup --dir d --keep 1 --full-every 1
		has 1/0
	done
	refuses 1 'Input/output error' with_fault fsync error=EIO:when=2+ --keep 1 --full-every 1
	refuses 1 'Input/output error' with_fault fsync error=EIO --keep 1
	has 1/0 2/0
}

test_omissions_keep_the_last_complete_backup() {
	begin
	nights 1
	perl -e 'chdir shift; mkdir($_), chdir($_) for "deep", ("0" x 250) x 70' "$A"
	for _ in 1 2; do refuses 4 incomplete back_up --keep 1 --full-every 1; done
	rm -r "$A/deep"
	has 1/0 3/0
	refuses 4 'chain-000003.* is incomplete' "$PAXFS" backup --verify d
	nights 1 --keep 1
	has 3/0 3/1
}

test_an_unreadable_chain_stays() {
	local newest
	begin
	nights 2
	ASAN_OPTIONS=detect_leaks=0 refuses 0 'Input/output error; its chain stays' \
		strace -o trace -P d/*/*1/000-* -e inject=openat:error=EIO "$PAXFS" backup --dir d --keep 1
	has 1/0 1/1 2/0
	newest=$(sed -n 's/.*remove it only if .paxfs backup --verify \(.*\). succeeds/\1/p' "$T/refusal")
	"$PAXFS" backup --verify "$newest"
	cp -a d advised
	rm -r advised/*/*1
	restores "$A/night" advised
	nights 1 --keep 1
	has 2/0 2/1
}

test_foreign_files_stay() {
	local store
	begin
	nights 3 --full-every 1
	store=$(echo d/*)
	touch d/{notes,x.tar,store-00000000} "$store"/chain-00000{1/000-mine.tar,4}
	mv "$store/chain-000002" elsewhere
	ln -s "$PWD/elsewhere" "$store/chain-000002"
	nights 1 --full-every 1 --keep 1
	has 5/0
	ls d/{notes,x.tar,store-00000000} "$store"/chain-00000{1/000-mine.tar,4} elsewhere/000-*
	restores "$A/night" d
}

test_a_kill_at_each_step() {
	local calls n status
	begin
	nights 2
	mv d before
	for calls in linkat fsync '/^mkdir' '/^rename' '/^unlink' '/^(rmdir|unlinkat)$'; do
		for ((n = 1; ; n++)); do
			rm -rf d
			cp -a before d
			status=0
			with_fault "$calls" "signal=KILL:when=$n" --keep 1 --full-every 2 || status=$?
			[ $status = 137 ] || break
			"$PAXFS" backup --verify d
			restores "$A/night" d
			back_up --keep 1 --full-every 2
			has 2/0 || has 2/0 2/1
			[ ! -e d/.paxfs-unfinished ]
		done
		[[ $status = 0 && $n -gt 1 ]] || die "$calls: status $status at call $n"
	done
}

test_two_runs_at_once() {
	local first status=0
	begin
	kill -STOP "$(cut -d' ' -f1 "$T/a/data/n1.pid")"
	become a backup --dir d --timeout 5m &
	first=$!
	until_true 60 grep -r FLOCK "/proc/$first/fdinfo" && refuses 1 'another backup into d is running' back_up || status=1
	kill -CONT "$(cut -d' ' -f1 "$T/a/data/n1.pid")"
	wait $first
	has 1/0
	return $status
}

test_a_full_disk() {
	begin
	mount -t tmpfs -o size=1m none d
	nights 3 --full-every 1
	leave_free 0 d
	refuses 1 'No space left' back_up --keep 3
	has 1/0 2/0 3/0
	nights 1 --keep 1
	has 3/0 3/1
	restores "$A/night" d
}

test_a_new_store_leaves_the_lost_one_alone() {
	local lost new
	begin
	nights 2 --full-every 1
	lost=$(echo d/*)
	md5sum "$lost"/*/* >sums
	site_up c --nodes 1 --groups 1
	refuses 1 'this store is empty' at c backup --dir d --keep 1
	has 1/0 2/0
	at c restore d
	cmp "$A/night" "$T/c/mnt/night"
	at c del night
	for _ in 1 2 3; do new=$(at c backup --dir d --keep 1 --full-every 1 -o json | jq -er .file); done
	md5sum -c sums
	refuses 1 'several stores' at c restore d --into copy
	grep "^$new: full backup" "$T/refusal"
	restores "$A/night" "$lost"
	cp -a "$lost/chain-000001" "${new%/chain*}"
	at c backup --dir d --keep 1
	diff -r {"$lost","${new%/chain*}"}/chain-000001
}

test_a_copy_of_two_disks_needs_a_choice() {
	local later
	begin
	nights 2 --full-every 1 --keep 1
	mv d both
	mkdir d
	nights 2
	cp -a d/* both
	later=$(echo both/*/*1/001-*)
	refuses 1 'name one of the archives above' "$PAXFS" restore both --into copy
	grep "^$later: incremental" "$T/refusal"
	grep '^both/.*/chain-000002/000-.*: full' "$T/refusal"
	restores "$A/night" "$later"
	for n in 0 1; do touch "${later%/*}/00$n-2000-01-01T0000Z.tar"; done # these sort first
	refuses 1 "^$later: incremental" "$PAXFS" restore both --into copy
}

test_a_copy_of_two_disks_keeps_the_latest_data() {
	begin
	nights 2 --full-every 1 --keep 1
	nights 1
	mv d first
	mkdir d
	nights 1
	cp -a first/* d
	refuses 0 'chain-000001/000-.* has a later time.*its chain stays' back_up --keep 2
	has 1/0 2/0 2/1 2/2
	nights 1 --keep 2
	has 2/{0..3}
}

test_a_standby() {
	begin
	site_up b --nodes 1 --groups 1 --standby
	refuses 1 step at b backup --dir d
	for night in 1 2; do
		echo $night >"$A/night"
		step
		at b backup --dir d
	done
	refuses 1 'no newer step' at b backup --dir d --keep 1 --full-every 2
	has 1/0 1/1
	restores "$A/night" d
	at b mirror promote --force --yes
	at b backup --dir d
	restores "$A/night" d
}

test_the_reference_page() {
	begin
	type_page reference/archives 'Single archives'
	type_page reference/archives 'Unpacking with tar'
	cmp unpacked/old "$A/restored/old"
	rm -r "$A/restored"
}

# The image's clock is also ten years behind that of the first chain's end.
test_old_disks_and_a_wrong_clock() {
	begin
	nights 1
	site_down a
	cp -a "$T/a/data" image
	ln -s 315360000 offset
	(
		export WALLCLOCK_LINK=$PWD/offset LD_PRELOAD=$PROG/wallclock.so
		site_up a
		nights 1 --keep 2
	)
	ls d/*/*/001-"$(date -ud '3650 days' +%Y)"-*
	site_down a
	rm -r "$T/a/data"
	mv image "$T/a/data"
	site_up a
	nights 1 --keep 2
	has 1/0 1/1 2/0
	refuses 1 'a clock was wrong' "$PAXFS" restore d --into copy
	restores "$A/night" d/*/*2
	refuses 0 'its chain stays: a clock was wrong' back_up --keep 2
	has 1/0 1/1 2/0 2/1
	nights 1 --keep 1 --full-every 1
	has 1/0 1/1 3/0
}

test_the_role_mirror_is_enough() {
	begin
	"$PAXFS" access close --yes
	for role in mirror mount; do "$PAXFS" access grant $role $role --make-key "$PWD/$role"; done
	"$PAXFS" access grant user user --any-user --make-key "$PWD/user"
	for role in mount user; do PAXFS_KEY_FILE=$PWD/$role refuses 1 'needs the role mirror or admin' back_up; done
	PAXFS_KEY_FILE=$PWD/mirror nights 4 --keep 2 --full-every 2
	has 2/0 2/1
}

test_forget_keeps_the_pin_of_a_silent_store() {
	local port
	begin
	port=${PAXFS_ENDPOINTS##*:}
	"$PAXFS" access close --yes
	"$PAXFS" ls -e "localhost:$port,127.0.0.2:$port,127.0.0.3:$port"
	site_down a
	refuses 0 'forget --lost -e .*127.0.0.3' "$PAXFS" access forget -e "127.0.0.2:$port"
	grep -F "$PAXFS_ENDPOINTS" "$PAXFS_KEY_DIR"/*.pin
	refuses 0 '^removed' "$PAXFS" access forget --lost -e "$PAXFS_ENDPOINTS"
	[ -z "$(find "$PAXFS_KEY_DIR" -name '*.pin')" ]
}

run_tests
