#!/bin/bash
# Volumes and their quotas (docs/use/volumes.md), in a closed store of three nodes. $MNT is a default mount.
# shellcheck source=tests/system/lib/shards_lib.sh
. "$(dirname "$0")/../lib/shards_lib.sh"

EDQUOT='Disk quota exceeded'
confine_by_case

figure() { px volume ls -o json | jq -er ".volumes[] | select(.path == \"/$1\") | $2"; } # figure VOLUME JQ
begin() { # begin [OPTION...]: sets NAME and V to a new volume
	endpoints
	NAME=${FUNCNAME[1]#test_}
	V=$MNT/$NAME
	px volume create "$V" "$@"
	confined || return 0
	confine_case "$NAME"
	V=$T/view
	unmount_quietly "$V"
	MNT2=$V second_mount
}
volume_in() { if confined; then echo "$1"; else echo "$1/$NAME"; fi; } # volume_in MOUNT: its path to the case's volume
store_in() { if confined; then echo "$MNT"; else echo "$1"; fi; } # store_in MOUNT: it, if it has the whole store
mount2() { # mount2 PROGRAM [OPTION...]
	unmount_quietly "$MNT2"
	mkdir -p "$MNT2"
	PAXFS_KEY_FILE=$(mount_key) "$1" mount "$EP" "$MNT2" "${@:2}"
}
walk() { # what the manual says that a tree without holes and attributes costs: "BYTES INODES"
	find "$MNT/$1" -mindepth 1 -printf '%i %y %s %f\n' | awk '
		{bytes += 29 + length($4)}
		!seen[$1]++ {inodes++; bytes += 139 + ($2 == "d" ? 0 : $3)}
		END {print bytes + 139, inodes + 1}'
}
counted() { figure "$1" '"\(.used_bytes) \(.used_inodes)"'; }
is_exact() { [ "$(counted "$1")" = "$(walk "$1")" ] || die "$1 counts $(counted "$1"), and has $(walk "$1")"; }
is_clean() { holds fsck '.problems == 0 and .volumes > 0 and .volumes_busy == 0 and .foreign == 0'; }
equals_a_walk() { soon is_exact "$1" && soon is_clean; }
rename_call() { perl -e 'rename $ARGV[0], $ARGV[1] or print "$!\n" and exit 1' "$@"; }
as_mount() { PAXFS_KEY_FILE=$(mount_key) PAXFS_KEY_DIR=$T/none px "$@"; }

# Makes files of 32 KiB until a call fails. Prints the time in ms after each, then the time and the error.
fill() { # fill PREFIX
	perl -MTime::HiRes=time,sleep -e '$| = 1;
		for (1 .. 1500) {
			open(my $f, ">", "$ARGV[0]$_") or last;
			syswrite($f, "x" x 32768) and close($f) or last;
			printf "%d\n", 1000 * time;
			sleep 0.01;
		}
		printf "%d %s\n", 1000 * time, $!' "$1"
}
refused_in_time() { # refused_in_time OUTPUT_OF_FILL SINCE_MS
	local at error
	read -r at error < <(tail -n 1 "$1")
	[ "$error" = "$EDQUOT" ] || die "$1: $error"
	note "${1##*/}: EDQUOT after $((at - $2)) ms"
	[ $((at - $2)) -le 3000 ]
}
has_lines() { [ "$(wc -l <"$1")" -ge "$2" ]; }
churn() { # churn DIR: until $T/stop exists
	local n=0
	until [ -e "$T/stop" ]; do
		n=$((n + 1))
		head -c $((RANDOM * 2)) /dev/zero >"$1/new"
		mkdir -p "$1/d$((n % 40))"
		mv "$1/new" "$1/d$((n % 40))/f$((n % 3))"
		pass_seconds 0.02
	done
	rm "$T/stop"
}

test_start() {
	found 3 3
	px balance --off # its moves would refuse those of the tests
	faulty_mount
	exits 0 'no volumes' px volume ls
}

test_commands() {
	begin --quota 10M --inodes 100
	figure commands '.quota_bytes == 10485760 and .quota_inodes == 100 and .used_inodes == 1'
	px volume set commands --quota 20M
	[ "$(df -B1 --output=size,itotal,iused "$V" | tail -n 1 | xargs)" = '20971520 100 1' ]
	[ "$(df -B1 --output=size "$MNT" | tail -n 1)" -gt 20971520 ]
	mkdir "$V/d" "$MNT/plain"
	[ "$(px txn -q --mount "$MNT" -- df -B1 --output=size "$V/d" | tail -n 1)" -eq 20971520 ]
	[ "$(stat -c %i "$V/d")" -lt $((1 << 32)) ]
	exits 1 'do not nest' px volume create "$V/d/inner"
	exits 1 'already exists' px volume create "$MNT/plain"
	exits 1 'not a volume' px volume set "$V/d" --quota 1G
	exits 1 'not a volume' px volume rm "$MNT/plain"
	exits 1 'cannot be a volume' px volume create /
	exits 1 'not empty' px volume rm "$V"
	exits 2 'needs --quota' px volume set "$V"
	exits 2 quota px volume set "$V" --quota much
	exits 1 admin as_mount volume set commands --quota 1T
	exits 1 'not empty' as_mount volume rm commands # it is only an rmdir, which any mount may do
	rmdir "$V/d"
	mv "$V" "$MNT/plain/moved"
	as_mount volume ls | grep ' /plain/moved$'
	px volume rm "$MNT/plain/moved"
	holds volume '.volumes == []'
}

test_options_for_scripts() {
	endpoints
	exits 1 'no such' px volume create /above/a/v
	px volume rm /above/a/v --missing-ok
	px volume create /above/a/v --parents --quota 2M
	px volume set /above/a/v --no-shrink --quota 1M --inodes 5
	figure above/a/v '.quota_bytes == 2097152 and .quota_inodes == null'
	px volume set /above/a/v --no-shrink --quota 3M
	figure above/a/v '.quota_bytes == 3145728'
	exits 1 'not a volume' px volume rm /above --recursive --missing-ok
	exits 2 'does not take' px volume ls --recursive
	px volume rm /above/a/v
	exits 1 'no such' px volume rm /above/a/v --recursive
	px volume rm /above/a/v --missing-ok -o json | jq -e '.volumes == []'
}

test_recursive_removal() {
	local first
	begin
	mkdir -p "$MNT/beside" "$V"/{a,b}/{c,d}
	touch "$MNT/beside/kept" "$V"/{a,b}/{c,d}/{1..100}
	ln -s ../beside "$V/relative"
	ln -s /beside "$V/absolute"
	ln -s "$NAME" "$MNT/alias"
	px volume set "$V" --quota 4K
	exits 1 'not a volume' px volume rm --recursive /alias
	exits 1 'symbolic link' px volume rm --recursive "$MNT/alias/"
	exits 1 'not a volume' px volume rm --recursive "$V/a"
	exits 1 "volume's name" px volume rm --recursive "/$NAME/a/.."
	exits 1 admin as_mount volume rm --recursive "/$NAME"
	[ "$(find "$V" -type f | wc -l)" = 400 ]
	px volume rm --recursive --missing-ok "/$NAME" &
	first=$!
	px volume rm --recursive --missing-ok "/$NAME"
	wait $first
	[ ! -e "$V" ]
	rm "$MNT/alias" "$MNT/beside/kept"
	rmdir "$MNT/beside"
	soon holds fsck '.problems == 0'
}

test_no_removal_through_a_snapshot() {
	begin
	touch "$V/kept"
	px snapshot create mounted
	mount2 "$PAXFS" -o snapshot=mounted
	exits 1 'in a snapshot' px volume rm --recursive "$MNT2/$NAME"
	exits 1 'in a snapshot' px volume rm --recursive "$MNT/.paxfs/snapshots/mounted/$NAME"
	umount "$MNT2"
	px snapshot rm mounted
	[ -e "$V/kept" ]
	px volume rm --recursive "$V"
}

test_a_killed_removal_leaks_nothing() {
	local pid before
	begin
	seq -f "$V/%g" 1000 | xargs -n 125 -P 8 touch
	before=$(stat -c %y "$V")
	"$PAXFS" volume rm --recursive "/$NAME" &
	pid=$!
	while [ "$(stat -c %y "$V")" = "$before" ]; do kill -0 $pid; done
	kill -KILL $pid || note 'the removal has ended before the kill'
	px volume rm --recursive --missing-ok "/$NAME"
	until_true 90 holds fsck '.problems == 0 and .orphans == 0'
}

test_borders() {
	begin
	echo text >"$MNT/outside"
	exits 1 cross-device rename_call "$MNT/outside" "$V/f"
	exits 1 cross-device ln "$MNT/outside" "$V/f"
	px txn -q --mount "$MNT" -- mv "$MNT/outside" "$V/f"
	exits 1 cross-device ln "$V/f" "$MNT/outside"
	ln "$V/f" "$V/second"
	ln -s target "$V/symlink"
	head -c 5M /dev/zero | px put borders/staged -f -
	soon is_exact borders
	echo shorter >"$V/staged" # a new data id
	px put borders/small value
	equals_a_walk borders
}

test_each_kind_of_mount_is_refused_in_time() {
	local cache
	endpoints
	for cache in default close fsync; do
		px volume create "$cache" --quota 1M
		NAME=$cache
		! confined || confine_case "$cache"
		if [ $cache = default ]; then mount2 "$PAXFS"; else mount2 "$PAXFS" -o "cache=$cache"; fi
		fill "$(volume_in "$MNT2")/f" >"$T/$cache.out"
		has_lines "$T/$cache.out" 33
		refused_in_time "$T/$cache.out" "$(sed -n 32p "$T/$cache.out")"
		echo text >"$(store_in "$MNT2")/beside"
		rm "$(volume_in "$MNT2")"/f*
		cp "$(store_in "$MNT2")/beside" "$(volume_in "$MNT2")"
		sync "$(store_in "$MNT2")/beside" "$(volume_in "$MNT2")/beside"
		equals_a_walk "$cache"
	done
}

test_a_full_volume() {
	local top
	begin
	top=$(stat -c %m "$V")
	mkdir "$V/many"
	touch "$V"/many/{1..300}
	head -c 1M /dev/zero | tee "$V"/{f,g} >"$V/kept"
	setfacl -m u:1:r "$V/f"
	px volume set "$V" --quota 500K
	[ "$(df --output=avail "$V" | tail -n 1)" -eq 0 ]
	exits 1 "$EDQUOT" mkdir "$V/d"
	exits 1 "$EDQUOT" ln "$V/f" "$V/link"
	exits 1 "$EDQUOT" fallocate -l 2M "$V/f"
	exits 1 "$EDQUOT" setfattr -n user.a -v b "$V/f"
	exits 1 "$EDQUOT" setfacl -m u:1:r "$V/g"
	exits 1 'reached its quota' px put "$NAME/new" value
	exits 1 'reached its quota' px put "$NAME/new" -f <(head -c 2M /dev/zero)
	for last in 1 300; do # one request, and pieces
		# shellcheck disable=SC2046 # one word for each name
		exits 1 'reached its quota' px txn --mount "$top" -- touch "$top/half" $(seq -f "$V/new%g" $last)
		[ ! -e "$top/half" ]
	done
	chmod 600 "$V/f"
	getfacl "$V/f" | grep -x mask::---
	px swap "$NAME/g" "$NAME/kept"
	mv "$V/f" "$V/renamed"
	flock "$V/renamed" truncate -s 1000 "$V/renamed"
	rm "$V/renamed"
	px txn -q --mount "$top" -- sh -ec "touch -a $V/g; rm -r $V/g $V/many"
	px volume set "$V" --quota 0 --inodes 2
	echo more >>"$V/kept"
	exits 1 "$EDQUOT" touch "$V/third"
	equals_a_walk "$NAME"
	px volume set "$V" --inodes 0
	touch "$V/third"
}

test_a_full_volume_shrinks() {
	local dir script='truncate -s 40000 cut; : >emptied; chmod 600 acl; mv from onto; mv name longer_name
		fallocate -p -o 100 -l 65436 punched; setfattr -x user.a cut; rm link symlink; mv many/* old; rmdir many'
	begin
	for dir in "$T/model" "$V/plain" "$V/txn"; do
		mkdir -p "$dir"/{many,old}
		cd "$dir"
		seq 20000 | tee cut emptied acl from punched >name
		touch onto {many,old}/{1..100}
		setfacl -m "$(seq -s , -f u:%g:r 100)" acl
		setfattr -n user.a -v b cut
		ln acl link
		ln -s acl symlink
	done
	px txn -q -- sh -ec 'echo new 1<>name; truncate -s 4 name' # more than a cut
	echo new | tee "$T/model/name" >"$V/plain/name"
	px volume set "$V" --quota 4K --inodes 1
	px txn -- sh -c 'truncate -s 9 cut; seq 20000 >>cut' 2>&1 | grep 'reached its quota'
	px txn -q -- sh -ec "$script"
	for dir in "$T/model" "$V/plain"; do
		env -C "$dir" sh -ec "$script"
		diff -r "$dir" .
	done
	diff <(getfacl acl) <(env -C "$T/model" getfacl acl)
	getfacl acl | grep -x mask::---
	truncate -s 50000 cut
	cmp -i 40000 -n 10000 cut /dev/zero
	cd "$V"
	px txn -q -- rm -r plain txn
	equals_a_walk "$NAME"
}

overwrites_through() { # overwrites_through "PROGRAM [OPTION...]"...
	local how f
	f=$(volume_in "$MNT2")/f
	patch() { dd if="$T/new" of="$f" bs=200K count=1 seek="$1" oflag=seek_bytes conv=notrunc,fsync status=none; }
	dd if=/dev/zero of="$V/f" bs=1M seek=63 count=2 status=none # two stripes, behind a hole
	printf 12345 >"$V/f.mapped"
	setfattr -n user.a -v old "$V/f"
	px volume set "$V" --quota 1M
	for how in "$@"; do
		# shellcheck disable=SC2086 # a program and its options
		mount2 $how
		head -c 200K /dev/urandom >"$T/new"
		patch 65500K
		cmp -i 0:65500K -n 200K "$T/new" "$V/f"
		exits 1 "$EDQUOT" patch 0
		exits 1 "$EDQUOT" patch 66361K
		setfattr -n user.a -v new "$f"
		exits 1 "$EDQUOT" setfattr -n user.a -v more "$f"
		printf '%s\n' "open a $f.mapped" "poke a ${how: -5}" 'unmap a' 'close a' | "$PROG/fdplay"
		umount "$MNT2"
		[ "$(cat "$V/f.mapped")" = "${how: -5}" ]
	done
	rm "$V/f"
}

test_overwrites_in_a_full_volume() {
	begin
	overwrites_through "$PAXFS" "$PAXFS -o cache="{close,fsync}
}

test_net_changes_in_a_full_volume() {
	begin
	cd "$V"
	head -c 12M /dev/urandom | tee "$T/big" >big
	truncate -s 1G sparse
	touch old{1..300}
	px snapshot create good
	px volume set "$V" --quota 4M --inodes 100
	for script in 'cp big bag; echo >>bag; rm big' 'rm sparse; seq 999 >a' ': >big; rm big; head -c 13M /dev/zero >a' \
		'rm big; touch a b'; do
		px txn -- sh -ec "$script" 2>&1 | grep 'reached its quota'
	done
	px txn -- sh -ec 'cp big bag; rm big' 3<big 2>&1 | grep 'reached its quota' # it stays open
	px txn -q -- bash -ec 'cp big bag; rm big old*; touch new{1..300}'
	head -c 12M /dev/zero | px put "/$NAME/bag" -f -
	px snapshot restore good "$V" --yes
	cmp big "$T/big"
	px snapshot rm good
	px txn -- sh -c 'timeout 60 cat /dev/zero >sparse' 2>&1 | grep 'reached its quota' # staging has a limit
	rm sparse
	px volume set "$V" --quota 14M --inodes 0
	equals_a_walk "$NAME"
	# Its staged data fills the volume, but its result fits.
	px txn -q -- sh -ec "head -c 13M /dev/zero >big; until df --output=avail . | grep -qw 0; do sleep 0.1; done"
	rm ./*
}

test_grace_for_small_files_is_bounded() {
	begin
	head -c 33M /dev/zero >"$V/big"
	touch "$V/small"
	px volume set "$V" --quota 32M
	exits 1 "$EDQUOT" touch "$V/new"
	rm "$V/small"
	fill "$V/f" >"$T/grace.out"
	[ "$(wc -l <"$T/grace.out")" = 32 ] # 31 files, and the error
	exits 1 "$EDQUOT" dd if=/dev/zero of="$V/big" count=1 oflag=append conv=notrunc
	rm "$V"/*
}

mount_to_freeze() { # mount_to_freeze: on $T/$NAME; sets DELETER
	mkdir "$T/$NAME"
	PAXFS_KEY_FILE=$(mount_key) "$PAXFS" mount "$EP" "$T/$NAME" -f -o session_timeout=300 &
	DELETER=$!
	trap 'kill -CONT $DELETER; umount -l "$T/$NAME"' EXIT
	until_true 30 mountpoint -q "$T/$NAME"
}
stripes() { perl -e 'open F, ">", shift; sysseek F, $_ << 26, 0 and syswrite F, "x" x 1000 for 0 .. shift' "$@"; }
test_a_mount_falls_silent_after_a_delete() {
	begin
	mount_to_freeze
	stripes "$V/f" 3
	soon figure "$NAME" '.used_bytes > 4000'
	perl -e 'unlink shift and kill STOP => shift' "$(volume_in "$T/$NAME")/f" "$(server_of $DELETER)"
	soon is_exact "$NAME"
	kill -CONT $DELETER
	equals_a_walk "$NAME"
}
test_a_lone_mount_stops_while_it_reaps() {
	begin
	unmount_quietly "$MNT2"
	unmount_quietly "$T/view"
	px umount "$MNT"
	mount_to_freeze
	head -c 1M /dev/zero >"$(volume_in "$T/$NAME")/f"
	stripes "$(volume_in "$T/$NAME")/large" 1500
	soon figure "$NAME" '.used_bytes > 2548576'
	perl -e 'open F, $ARGV[0]; unlink shift' "$(volume_in "$T/$NAME")/large"
	until_true 30 figure "$NAME" '.used_inodes == 2'
	signal_now STOP $DELETER
	MOUNT_KEY='' faulty_mount
	soon is_exact "$NAME"
	kill -CONT $DELETER
	equals_a_walk "$NAME"
}

test_deleted_files_count_only_while_open() {
	local silent
	begin --quota 3M
	mount2 "$PAXFS"
	mkdir "$T/silent"
	PAXFS_KEY_FILE=$(mount_key) "$PAXFS" mount "$EP" "$T/silent" -f -o session_timeout=300 &
	silent=$!
	# shellcheck disable=SC2064 # the variable is local
	trap "kill -CONT $silent; umount -l $T/silent" EXIT
	until_true 30 mountpoint -q "$T/silent"
	head -c 2M /dev/urandom | tee "$T/text" >"$V/unknown"
	echo text >"$V/held"
	exec 3<"$(volume_in "$MNT2")/held"
	perl -e 'open F, shift; mkdir "$ARGV[0]/opened"; sleep 1 until -e "$ARGV[0]/woken" or time > $^T + 200; print <F>' \
		"$(volume_in "$T/silent")/unknown" "$T" 3<&- >"$T/read" &
	until_true 30 test -e "$T/opened"
	signal_now STOP $silent
	rm "$V"/{unknown,held}
	for _ in {1..6}; do
		cp "$T/text" "$(volume_in "$MNT2")/f"
		rm "$V/f"
	done
	soon figure "$NAME" '.used_bytes == 2 * 139 + 5'
	exec 3<&-
	soon is_exact "$NAME"
	kill -CONT $silent
	soon figure "$NAME" '.used_bytes == 2 * 139 + 2097152'
	touch "$T/woken"
	wait $!
	cmp "$T/read" "$T/text"
	equals_a_walk "$NAME"
}

test_a_transaction_gets_no_more_than_its_calls() {
	begin
	px volume create "$V.other"
	seq 2000 | tee "$V/f" >"$V.other/f"
	setfattr -n user.a -v "$(printf %04000d 1)" "$V/f"
	setfacl -m "$(seq -s , -f u:%g:r 100)" "$V/f"
	for dir in "$V" "$V.other"; do px volume set "$dir" --quota 4K; done
	px txn --mount "$MNT" -- setfacl -m u:50:w "$V/f"
	px txn --mount "$MNT" -- setfacl -m u:50:w,u:101:w "$V/f" 2>&1 | grep 'reached its quota'
	px txn --mount "$MNT" -- sh -ec "rm $V.other/f; ln $V/f $V/link" 2>&1 | grep 'reached its quota'
	px txn --mount "$MNT" -- setfattr -n user.a -v "$(printf %04001d 2)" "$V/f" 2>&1 | grep 'reached its quota'
}

test_a_link_is_not_judged_by_another_volumes_inode() {
	begin
	px volume create "$V.roomy"
	touch "$V/f"
	px volume set "$V" --inodes 1
	px txn --mount "$MNT" -- touch "$V/g" 2>&1 | grep 'reached its quota'
	px txn -q --mount "$MNT" -- sh -ec "ln $V/f $V/link; touch $V.roomy/new"
}

test_lowering_under_load() {
	local cache since writers neighbour
	begin
	px volume create neighbour --quota 1G
	for cache in close fsync; do
		px volume set "$V" --quota 10G
		mount2 "$PAXFS" -o "cache=$cache"
		mkdir "$V/$cache"
		churn "$(store_in "$MNT2")/neighbour" &
		neighbour=$!
		fill "$V/$cache." >"$T/default.out" &
		writers=($!)
		fill "$(volume_in "$MNT2")/$cache/f" >"$T/$cache.out" &
		writers+=($!)
		until_true 30 has_lines "$T/$cache.out" 20
		since=$(now_ms)
		px volume set "$V" --quota 100K
		wait "${writers[@]}"
		touch "$T/stop"
		wait $neighbour
		refused_in_time "$T/default.out" "$since"
		refused_in_time "$T/$cache.out" "$since"
		sync "$(store_in "$MNT2")/neighbour" "$(volume_in "$MNT2")"
		equals_a_walk "$NAME"
		rm -r "${V:?}"/*
		soon is_exact "$NAME" # else the next refusal waits for that space
	done
	umount "$MNT2"
	equals_a_walk neighbour
}

test_crashes_and_moves() {
	local node group writer
	begin --quota 1G
	px volume create stays_full --inodes 1
	churn "$V" &
	writer=$!
	until_true 60 test -e "$V/d10"
	px snapshot create held # so deleted blocks stay, hidden
	group=$(px groups add -o json | jq -e '.groups[0].group')
	px shards move "$(shard_of "$V")" "$group" --wait
	for node in 1 2 3; do node_kill $node; done
	for node in 1 2 3; do serve $node; done
	px shards move "$(shard_of "$V")" 1 --wait
	node=$(leader_of 0)
	node_kill "$node"
	exits 1 "$EDQUOT" touch "$MNT/stays_full/f"
	serve "$node"
	touch "$T/stop"
	wait $writer
	equals_a_walk "$NAME"
	px snapshot rm held
	px volume rm stays_full
}

test_restores() {
	local was
	begin
	mkdir "$V/d"
	head -c 100K /dev/urandom >"$V/d/f"
	ln "$V/d/f" "$V/link"
	px volume set "$V" --quota 50K --inodes 77 # less than it holds
	was=$(figure restores 'del(.id, .path)')
	px snapshot create before
	px backup --snapshot before "$T/archive"
	rm -r "$V"
	px snapshot restore before "$V"
	px restore "$T/archive" --into copy
	for name in restores copy/restores; do
		[ "$(figure $name 'del(.id, .path)')" = "$was" ]
		[ -z "$(getfattr -m - "$MNT/$name")" ]
		equals_a_walk $name
	done
	[ -z "$(px snapshot diff before --path "$V")" ]
	rm -r "$V" "$MNT/copy"
	px snapshot restore before "$V/d/f"
	figure restores '.quota_inodes == 77'
	px volume set "$V" --quota 0 --inodes 0
	exits 0 '/restores was a volume' px snapshot restore before restores
	figure restores '.quota_bytes == null'
	exits 0 '/restores/inner was a volume' px snapshot restore before restores --to restores/inner
	exits 0 '/unlimited was a volume' as_mount snapshot restore before restores --to unlimited
	equals_a_walk restores
	px snapshot rm before
}

test_a_rescue() {
	begin --inodes 2
	echo text >"$V/f"
	px scrub --wait # all copies have caught up
	node_kill 2
	node_kill 3
	px rescue --dead 2,3 --yes </dev/null
	px volume create after_the_rescue
	exits 1 "$EDQUOT" touch "$V/g"
	equals_a_walk a_rescue
}

test_fsck_finds_a_wrong_counter() { # after the rescue, node 1 has the only copy
	node_kill 1 TERM
	"$PROG/diverge" "$T/data/n1" 1 counter
	serve 1
	endpoints
	soon exits 4 'volume [0-9]+ counts .* but has' px fsck
}

# ---- beside other programs, on a new store ----

another_store() {
	clear_away
	found 3 3
	px balance --off
	faulty_mount
}

test_overwrites_by_the_release_in_a_full_volume() {
	need_release
	another_store
	begin
	overwrites_through "$RELEASE"
}

# Mounts of 0.3.0 and older knew no volumes, and stores still have the entries that they made.
test_foreign_entries() {
	damage() { "$PROG/damage" "$EP" "$@"; }
	another_store
	begin --quota 1M
	head -c 950K /dev/zero >"$V/counted"
	soon holds health "any(.findings[]; .text | test(\"volume $(figure "$NAME" .id) has used 92 %\"))"
	echo text >"$MNT/foreign"
	damage move /foreign "/$NAME"
	holds fsck ".problems == 0 and .foreign_found == [{path: \"/$NAME/foreign\"}]"
	rm "$V"/*
	px volume create outer
	px volume create guest
	touch "$MNT/guest/kept"
	damage move /guest /outer
	damage parent /outer/guest /outer
	px fsck --repair || [ $? = 1 ] # the link counts of both parents
	exits 1 'holds another volume' px volume rm --recursive outer
	rm "$MNT/outer/guest/kept"
	px volume rm outer/guest
	equals_a_walk "$NAME"
}
run_tests
