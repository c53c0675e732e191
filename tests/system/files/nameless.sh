#!/bin/bash
# Inodes without a name that the kernel still uses; O_TMPFILE; the return of their space. Each case mounts
# $M anew. $MNT is another client.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
# shellcheck source=tests/system/lib/view_lib.sh
. "$(dirname "$0")/../lib/view_lib.sh"
M=$MNT2
MODES=(rw cache=close cache=fsync)
declare -A held # paths below /proc
holders=()

is() { [ "$1" = "$2" ] || die "\"$1\" instead of \"$2\""; }
fails_with() { # fails_with TEXT COMMAND...
	if "${@:2}" >"$T/out" 2>&1; then die "it has worked: ${*:2}"; fi
	grep -q "$1" "$T/out" || die "${*:2}: $(<"$T/out")"
}
begin() { # begin OPTIONS: sets ANCHOR, and D to a new directory
	echo "options: $1"
	trap 'rc=$?; [ $rc -eq 0 ] || echo "FAILED at: $BASH_COMMAND"; let_go; exit $rc' EXIT
	unmount_quietly "$M"
	mkdir -p "$M"
	PAXFS_ENDPOINTS=$(store_endpoints)
	export PAXFS_ENDPOINTS
	PAXFS_KEY_FILE=$(mount_key) "$PAXFS" mount -f "$PAXFS_ENDPOINTS" "$M" -o "$1" >>"$T/data/second.log" 2>&1 3>&- &
	ANCHOR=$!
	until_true 60 mountpoint -q "$M"
	D=$(mktemp -d "$M/XXXXXX")
}
elsewhere() { echo "$MNT${1#"$M"}"; }
upgrade() { "$PAXFS" mount --upgrade "$M"; }
has_successor() { [ "$(server_of "$ANCHOR")" != "$1" ] && ls "$M"; }
crash() {
	local old
	sync "$D"
	old=$(server_of "$ANCHOR")
	kill -KILL "$old"
	until_true 60 has_successor "$old"
}

hold() { # hold KEY path|tmpfile|exclusive|fifo|cwd FILE: sets held[KEY]
	local fd
	read -r fd < <(exec perl -MFcntl -e '$| = 1; my ($how, $file) = @ARGV;
		my $tmpfile = 020000000 | O_DIRECTORY | O_RDWR;
		my %flags = (path => 010000000 | O_NOFOLLOW, fifo => O_RDWR, tmpfile => $tmpfile, exclusive => $tmpfile | O_EXCL);
		$how eq "cwd" ? chdir $file : sysopen F, $file, $flags{$how}, 0666 or die "$file: $!\n";
		print $how eq "cwd" ? "cwd" : "fd/" . fileno F, "\n";
		sleep' "$2" "$3" 3>&- 7>&-) || return
	holders+=($!)
	held[$1]=/proc/$!/$fd
}
let_go() {
	local pid
	unmount_quietly "$T/bound"
	for pid in "${holders[@]}"; do
		kill "$pid"
		until_true 20 test ! -e "/proc/$pid/cwd"
	done
	holders=()
}
orphans_are() { "$PAXFS" fsck -o json | jq -e ".orphans == $1 and .problems == 0"; }
only_these_stay() { # only_these_stay COUNT: a file that is deleted after them has gone
	echo last >"$D/last"
	rm "$D/last"
	until_true 60 orphans_are "$1"
}

# ---- inodes that are not open ----

delete_what_is_used() { # makes 7 orphans
	echo old >"$D/conf"
	echo text >"$D/file"
	mkfifo "$D/fifo"
	ln -s target "$D/symlink"
	mkdir -p "$D/parent/cwd" "$D/dir" "$D/next"
	touch "$T/bound"
	mount --bind "$D/conf" "$T/bound"
	hold file path "$D/file"
	hold fifo fifo "$D/fifo"
	hold symlink path "$D/symlink"
	hold cwd cwd "$D/parent/cwd"
	hold dir path "$D/dir"
	sed -i s/old/new/ "$D/conf"
	mv -T "$D/next" "$D/dir"
	rm -r "$D"/{file,fifo,symlink,parent}
}
all_are_usable() {
	only_these_stay 7
	is "$(cat "$T/bound" "$D/conf" | xargs)" "old new"
	is "$(head -n 1 "${held[file]}")" text
	echo more >>"${held[file]}"
	chmod 600 "${held[file]}"
	is "$(stat -L -c '%h %a' "${held[file]}")" "0 600"
	fails_with 'No such file' ln -L "${held[file]}" "$D/again"
	echo token >"${held[fifo]}"
	is "$(head -n 1 "${held[fifo]}")" token
	is "$(stat -L -c '%h %s' "${held[symlink]}")" "0 6"
	is "$(stat -L -c %h "${held[cwd]}" "${held[cwd]}/.." "${held[dir]}" | xargs)" "0 0 0"
	fails_with 'No such file' mkdir "${held[cwd]}/new"
}

test_start() { store_up 1 2; }
test_deleted_inodes_stay_usable() {
	local mode event
	for mode in "${MODES[@]}"; do
		begin "$mode"
		delete_what_is_used
		for event in true upgrade crash; do
			"$event"
			all_are_usable
		done
		let_go
		until_true 60 orphans_are 0
	done
}
test_an_outdated_name_keeps_no_space() {
	local options
	for options in rw noprune; do
		begin "$options"
		head -c 2M /dev/zero | tee "$D/used" >"$D/old"
		hold used path "$D/used"
		mv "$(elsewhere "$D/old")" "$(elsewhere "$D/new")"
		rm "$D/new" "$D/used"
		only_these_stay 1
		cmp -n 2M /dev/zero "${held[used]}"
		let_go
		until_true 60 orphans_are 0
	done
}
# The server cannot remount a mount that is covered.
test_without_a_remount_only_small_files_stay() {
	local dir
	begin noprune
	head -c 2M /dev/zero >"$D/old"
	echo text >"$D/small"
	hold small path "$D/small"
	mv "$(elsewhere "$D/old")" "$(elsewhere "$D/new")"
	exec {dir}<"$D"
	mount -t tmpfs cover "$M"
	rm "/proc/self/fd/$dir"/{new,small}
	until_true 60 orphans_are 1 || true
	umount "$M"
	orphans_are 1
	is "$(cat "${held[small]}")" text
}

# ---- O_TMPFILE ----

test_a_temporary_file_gets_a_name() {
	local mode event
	umask 027
	for mode in "${MODES[@]}"; do
		begin "$mode"
		for event in true upgrade crash; do
			hold named tmpfile "$D"
			hold unnamed exclusive "$D"
			echo "$event" | tee "${held[unnamed]}" >"${held[named]}"
			"$event"
			only_these_stay 2
			is "$(stat -L -c '%h %a' "${held[named]}")" "0 640"
			fails_with 'No such file' ln -L "${held[unnamed]}" "$D/never"
			ln -L "${held[named]}" "$D/$event"
			let_go
			only_these_stay 0
			is "$(cat "$(elsewhere "$D/$event")" "$D/$event" | xargs)" "$event $event"
		done
		is "$(cd "$D" && stat -c %n:%h -- * | xargs)" "crash:1 true:1 upgrade:1"
	done
}
test_in_a_transaction() {
	begin rw
	channel "$M"
	view_begin held
	echo text >"$V/file"
	hold file path "$V/file"
	hold named tmpfile "$V"
	hold unnamed tmpfile "$V"
	rm "$V/file"
	pass_seconds 3 # a transaction would have deleted the file by now
	cat "${held[file]}" >"${held[named]}"
	ln -L "${held[named]}" "$V/committed"
	let_go
	must commit "$ID"
	is "$(cat "$MNT/committed")" text
	until_true 60 orphans_are 0
}

# ---- volumes ----

available() { df -k --output="$1" "$2" | tail -n 1 | tr -d ' '; }
is_full() { [ "$(available "$1" "$2")" = 0 ]; }
counts_only_its_root() { [ "$(available avail "$1")" = 4092 ]; }
begin_in_volume() { # begin_in_volume OPTIONS QUOTA_OPTION...: also sets V to a new volume
	local name=v$SRANDOM
	if confined; then
		EP=$(store_endpoints)
		"$PAXFS" volume create "$name" -e "$EP" "${@:2}"
		confine_case "$name"
		begin "$1"
		rmdir "$D"
		D=$MNT V=$M
	else
		begin "$1"
		V=$D/v
		"$PAXFS" volume create "$V" "${@:2}"
	fi
}
test_df_shows_freed_space_at_once() {
	local mode
	for mode in "${MODES[@]}"; do
		begin_in_volume "$mode" --quota 8M
		head -c 2M /dev/zero >"$V/large"
		head -c 2M /dev/zero | split -b 128K - "$V/small"
		"$PAXFS" volume set "$V" --quota 4M
		until_true 20 is_full avail "$V"
		rm "$V"/*
		[ "$(available avail "$V")" -ge 4092 ] # reaped files may be subtracted twice for a moment
		until_true 20 counts_only_its_root "$V"
	done
}
test_a_temporary_file_counts_for_its_volume() {
	begin_in_volume rw --inodes 2
	hold first tmpfile "$V"
	until_true 20 is_full iavail "$V"
	until_true 20 fails_with 'quota exceeded' hold second tmpfile "$V"
	fails_with 'cross-device' ln -L "${held[first]}" "$D/outside"
	ln -L "${held[first]}" "$V/name"
}
test_the_store_is_whole() {
	begin rw
	until_true 60 orphans_are 0
}
run_tests
