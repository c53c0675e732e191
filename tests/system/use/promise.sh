#!/bin/bash
# What programs rely on: each command, option, mount option, exit status and JSON field of the last release is still
# there. Rows are added to these tables, never taken away or changed. The last cases ask the release itself.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"

client='-e 127.0.0.1:1 --endpoints 127.0.0.1:1 -t 1 --timeout 0.5 -o json --output text'

# --help comes last: whatever is wrong before it ends the command with another status.
test_options() {
	local command args wrong=0

	while read -r command args; do
		# shellcheck disable=SC2086 # words
		"$PAXFS" "$command" $args -h >/dev/null || wrong=1
		# shellcheck disable=SC2086
		"$PAXFS" "$command" $args --help | grep -q "^usage: paxfs $command" || wrong=1
	done <<-ROWS
		local -n 3 --nodes 3 -g 4 --groups 4 -d x --data x -m y --mount y -o json --output text
		node -i 1 --id 1 -l 127.0.0.1:0 --listen 127.0.0.1:0 -a 127.0.0.1:1 --advertise 127.0.0.1:1 -d x --data x
		node -j 127.0.0.1:1 --join 127.0.0.1:1 -m 96M --memory 1G -L /dev/null --log /dev/null -v --verbose
		node --no-leases --ready-fd 9 --bootstrap 4 --mount y --mount-options ro
		init -g 4 --groups 4 -r 3 --replicas 3 $client
		mount -o ro --options noatime -f --foreground -t 5 --timeout 5 -L /dev/null --log /dev/null --ready-fd 9 -v --verbose
		status $client
		get -f x --file x $client
		put -f x --file x $client
		del $client
		ls -l --long $client
		mget $client
		mput $client
		cas -x 1 --expect 1 -a --absent $client
		swap $client
		where $client
		watch -n 1 --count 1 -k 00ff $client
		watch --stored-key 00ff $client
		locks $client
		clients -E 1 --evict 1 $client
		fsck -R --repair -q --quiet -P --progress $client
		bench -c 1 --clients 1 -s 256 --size 256 -r 50 --reads 50 -d 1 --duration 1 -k 9 --keys 9 -T 2 --transaction 2 $client
	ROWS
	return $wrong
}

test_mount_options() { # as mount(8) hands them on; -f: nothing is mounted
	local o wrong=0

	for o in ro rw allow_other default_permissions suid nosuid dev nodev exec noexec locallocks noprune debug \
		sync async dirsync noatime relatime strictatime atime norelatime nostrictatime lazytime nolazytime \
		diratime nodiratime iversion noiversion silent loud timeout=5 session_timeout=30 max_background=9 \
		max_inodes=5000 readahead=8 fsname=x defaults auto noauto user nouser users owner noowner group nogroup nofail \
		_netdev x-systemd.automount comment=x remount cache={strict,fsync,close} snapshot=x subdir=/x export slow=1s \
		lease nolease lease_cache=8M kernel_leases notify notify=/x notify_max=1000 entry_timeout=1 attr_timeout=1 \
		filefence exclusive idmap keyfile=/x store_owner=0 data_cache=8M metrics=127.0.0.1:0 txn_memory=64M txn_max=9 \
		control_dir=.x nospread spreadall nodirectmmap; do
		(exec -a mount.paxfs "$PAXFS" 127.0.0.1:1 /mnt -n -v -t paxfs -N 1 -f -o "$o") || wrong=1
	done
	return $wrong
}

# fields "PATH:TYPE ..." COMMAND...: all of them are in what it prints
fields() {
	local want=$1 have f

	shift
	have=$("$@" | jq -r 'def name: map(if type == "number" then "[]" else . end) | join(".");
		paths as $p | ($p | name) + ":" + (getpath($p) | type)')
	for f in $want; do
		grep -qxF -- "$f" <<<"$have" || die "$*: no field $f" || return 1
	done
}

test_json_fields() {
	local node_numbers=(pid uptime_s rss_bytes log_bytes engine_disk_bytes engine_memory_bytes sync_us_last
		sync_us_max frames_in frames_out bytes_in bytes_out bad_frames disk_total_bytes disk_free_bytes)
	local group_numbers=(group leader ballot commit applied last log_start keys bytes prepared waiting locks commands
		conflicts deadlocks) counts=(directories files symlinks others dentries blocks xattrs bytes orphans problems
		repaired)

	store_up 3 2
	printf 'a\xff' >"$T/binary"
	"$PAXFS" put d/k 1
	"$PAXFS" put d/b -f "$T/binary"
	fields 'key:string version:number value:string' "$PAXFS" get d/k -o json
	fields 'value.base16:string' "$PAXFS" get d/b -o json
	fields 'key:string value:string value:null' "$PAXFS" mget d/k d/none -o json
	fields 'name:string type:string ino:number size:number mtime_ns:number' "$PAXFS" ls d -o json
	fields 'cluster:string map_version:number shards:number nodes.[].id:number nodes.[].address:string
		nodes.[].up:boolean nodes.[].version:string nodes.[].groups.[].role:string
		nodes.[].groups.[].serving:boolean nodes.[].groups.[].note:string
		nodes.[].groups.[].members.[].node:number nodes.[].groups.[].members.[].accepted:number
		nodes.[].groups.[].members.[].silent_ms:number'"$(printf ' nodes.[].%s:number' "${node_numbers[@]}")
		$(printf ' nodes.[].groups.[].%s:number' "${group_numbers[@]}")" "$PAXFS" status -o json
	fields 'path:string ino:number shard:number group:number dentry_group:number data_group:number leader:number
		replicas:string' "$PAXFS" where d/k -o json
	fields 'version:number absent:boolean path:string' "$PAXFS" watch d/k -n 1 -o json
	fields '[].id:number [].name:string [].age:number [].renewed:number' "$PAXFS" clients -o json
	fields "$(printf '%s:number ' "${counts[@]}") found:array" "$PAXFS" fsck -o json
	fields 'clients:number writes.per_second:number writes.p50_ms:number writes.p99_ms:number writes.max_ms:number
		reads.per_second:number' "$PAXFS" bench -d 0.2 -r 50 -c 4 -k 10 -o json
	fields 'cluster:string nodes:number groups:number shards:number existed:boolean' \
		"$PAXFS" init -e "$EP" -g 2 -o json
	fields '[].kind:string [].id:number [].id:null [].pid:number [].address:string [].data:string [].log:string' \
		"$PAXFS" local status --data "$T/data" -o json
}
test_json_of_locks() {
	EP=$(store_endpoints)
	export PAXFS_ENDPOINTS=$EP
	exec 8>"$MNT/locked"
	flock 8
	fields '[].path:string [].ino:number [].kind:string [].mode:string [].start:number [].end:null
		[].session:number [].client:string [].pid:number [].waits:boolean' "$PAXFS" locks -o json
}
finds_no_kind() { "$PAXFS" fsck -q | grep -q 'no kind'; }
test_json_of_what_is_not_well() {
	EP=$(store_endpoints)
	export PAXFS_ENDPOINTS=$EP
	"$PAXFS" bench -d 60 -k 5 & # killed, it leaves its keys, which are no file's
	p=$!
	until_true 10 finds_no_kind
	kill -KILL $p
	wait $p || true
	kill_node 3
	fields 'found.[].kind:string found.[].ino:number found.[].group:number found.[].text:string
		found.[].repaired:boolean' "$PAXFS" fsck -q -o json
	fields 'nodes.[].up:boolean nodes.[].error:string' "$PAXFS" status -o json
}

# ---- beside the last release ----

names_of() { # names_of PROGRAM: a line for each command, and for each of its verbs and options
	local command
	for command in $("$1" --help | sed -n 's/^  \([a-z]\+\) .*/\1/p'); do
		"$1" "$command" --help | perl -ne 'BEGIN { $c = shift; print "$c\n" }
			print "$c $1\n" if /^(?:usage:)? +paxfs $c \[?([a-z]+)/;
			print "$c $_\n" for /^  (?:(-\w), | {4})(--[\w-]+)/' "$command"
	done | sort -u
}
nothing_is_missing() { # nothing_is_missing LEAST_LINES: of $T/released, in $T/present
	[ "$(wc -l <"$T/released")" -ge "$1" ]
	if comm -23 "$T/released" "$T/present" | grep .; then die "the release had these"; fi
}
test_names_of_the_release() {
	need_release
	names_of "$RELEASE" >"$T/released"
	names_of "$PAXFS" >"$T/present"
	nothing_is_missing 400
}
answers_of() { # answers_of PROGRAM: on a store of its own, the exit status and the fields of each command
	local args status
	local -x PAXFS=$1 PAXFS_ENDPOINTS
	[ ! -e "$T/data" ] || "$PAXFS" local down --force --data "$T/data" >&2
	rm -rf "$T/data" "$T"/archive*
	store_up 1 2 >&2
	while read -r args; do
		status=0
		# shellcheck disable=SC2086 # words
		"$PAXFS" $args -o json </dev/null >"$T/answer" || status=$?
		echo "$args: status $status"
		jq -r --arg args "$args" 'paths | map(numbers = "[]") | "\($args): \(join("."))"' "$T/answer"
	done <<-ROWS
		put d/k 1
		get d/k
		get d/none
		cas d/k 3 --expect 2
		mget d/k d/none
		ls d
		where d/k
		nodes
		groups
		shards
		balance
		balance --off
		groups add
		upgrade
		upgrade --check
		upgrade --finish
		upgrade --file-system
		upgrade --file-system --check
		upgrade --check --finish
		clients
		access
		mirror
		volume create v --quota 1M
		volume ls
		snapshot create s
		put d/k 2
		snapshot ls
		snapshot diff s
		snapshot schedule
		snapshot restore s d --dry-run
		backup $T/archive
		backup --verify $T/archive
		restore $T/archive --into back
		scrub --wait
		scrub --status
		fsck
		status
		status -e unix:$T/nobody -t 1
		local status --data $T/data
	ROWS
}
test_answers_of_the_release() {
	need_release
	answers_of "$RELEASE" >"$T/answers"
	sort -u "$T/answers" >"$T/released"
	answers_of "$PAXFS" >"$T/answers"
	sort -u "$T/answers" >"$T/present"
	nothing_is_missing 300
}
run_tests
