#!/bin/bash
# A key that is confined to volumes: its mount works, and the nodes refuse nothing.
# shellcheck source=tests/system/lib/access_lib.sh
. "$(dirname "$0")/../lib/access_lib.sh"

ip address add 192.0.2.1/32 dev lo
at() { echo "192.0.2.1:$((7400 + $1))"; }
as() { PAXFS_KEY_FILE=$T/$1.key "${@:2}"; }
EP=$(at 1),$(at 2),$(at 3)
export PAXFS_ENDPOINTS=$EP
mkdir "$MNT" "$MNT2"
V=$MNT/sites/shop

mount_as() { # mount_as KEY [OPTIONS]
	unmount_quietly "$MNT2"
	as "$1" px mount "$EP" "$MNT2" ${2:+-o "$2"} --log "$T/data/tenant.log"
}
refusals() { px status -o json | jq '[.nodes[].refused | .role + .session] | add'; }
same_tree() { diff -r --no-dereference "$1" "$2"; }

test_start() {
	for node in 1 2 3; do serve $node --id $node --metrics 127.0.0.1:$((9400 + node)); done
	px create -e "$EP" --groups 4
	px mount "$EP" "$MNT"
	px volume create --parents /sites/shop --quota 1G
	px volume create /docs
	px volume create /private
	mkdir -p "$V"/{a/b,many} "$MNT/plain"
	echo secret | tee "$MNT/secret" "$MNT/private/secret" "$MNT/docs/page"
	head -c 3M /dev/urandom >"$V/a/big"
	dd if=/dev/urandom of="$V/a/big" bs=64k seek=1100 count=2 status=none
	touch "$V"/many/{1..1500}
	ln -s a/big "$V/link"
	setfattr -n user.colour -v red "$V/a"
	setfacl -m u:7:r "$V/a/big"
	sqlite3 "$V/db" 'create table t(x); insert into t values (42)'
	px snapshot create first
	px access grant mount shop --volume /sites/shop --read-only --make-key "$T/shop.key"
	px access grant mount both --volume "$V" --volume docs --read-only --make-key "$T/both.key"
}

test_programs_read_in_each_mode() {
	local options
	for options in ro cache=close cache=fsync kernel_leases nolease exclusive; do
		mount_as shop $options
		same_tree "$V" "$MNT2"
		same_tree "$V" "$MNT2/.paxfs/snapshots/first"
		[ "$(sqlite3 -readonly "$MNT2/db" 'select x from t')" = 42 ]
		getfattr -n user.colour "$MNT2/a" | grep red
		getfacl "$MNT2/a/big" | grep 'user:.*:r--'
		[ "$(df --output=size -BM "$MNT2" | tail -n 1 | tr -d ' ')" = 1024M ]
		flock -s "$MNT2/db" true
		never touch "$MNT2/new"
	done
	mount_as shop snapshot=first
	same_tree "$V" "$MNT2"
	[ "$(refusals)" = 0 ]
}

claims() { # claims [SUFFIX]: a sum of metrics. `paxfs locks` would read the claimed names
	curl -s 127.0.0.1:940{1,2,3}/metrics | awk -F '[{ ]' -v name="paxfs_group_claims${1:-}" '$1 == name { n += $NF } END { print n + 0 }'
}
has_one_claim() { [ "$(claims)" = 1 ]; }
test_a_read_only_transaction_ends_no_claim() {
	local writer granted

	px balance --off
	mount_as shop
	echo 1 >"$V/n"
	mkdir "$T/view"
	px mount "$EP" "$T/view" -o cache=fsync
	mkdir "$T/view/private/busy"
	while [ ! -e "$T/stop" ] && echo >>"$T/view/private/busy/log"; do pass_seconds 0.01; done &
	writer=$!
	until_true 30 test -s "$T/view/private/busy/log"
	until_true 30 has_one_claim
	granted=$(claims _granted_total)
	[ "$(px txn -m "$MNT2" --read-only -- sh -c "echo 2 >/proc/self/fd/8/${V#"$T/"}/n; cat $MNT2/n" 8<"$T")" = 1 ]
	has_one_claim
	diff <(echo "$granted 0") <(echo "$(claims _granted_total) $(refusals)")
	: >"$T/stop"
	wait $writer
	umount "$T/view"
	rm -r "$V/n" "$MNT/private/busy"
}

test_subdir_chooses_the_volume() {
	unmount_quietly "$MNT2"
	exits 1 'confined to /sites/shop,/docs: give -o subdir=' as both px mount "$EP" "$MNT2"
	for path in / /sites /sites/shopping /private; do
		exits 1 'confined to /sites/shop: give -o subdir=' as shop px mount "$EP" "$MNT2" -o "subdir=$path"
	done
	exits 1 '/sites/shop/none: no such directory' as shop px mount "$EP" "$MNT2" -o subdir=/sites/shop/none
	mount_as both subdir=docs/
	same_tree "$MNT/docs" "$MNT2"
	mount_as both subdir=/sites//shop/a
	same_tree "$V/a" "$MNT2"
	same_tree "$V/a" "$MNT2/.paxfs/snapshots/first"
	[ "$(refusals)" = 0 ]
}

test_it_follows_changes_upgrades_and_renames() {
	mount_as shop notify
	inotifywait -m -e close_write,move --format '%e %f' "$MNT2" >"$T/events" 2>"$T/listener" 3>&- &
	remember listener $!
	until_true 30 grep -q established "$T/listener"
	cd "$MNT2/a/b"
	echo one >"$V/new"
	until_true 20 grep 'CLOSE_WRITE,CLOSE new' "$T/events"
	px mount --upgrade "$MNT2"
	mv "$MNT/sites/shop" "$MNT/moved"
	mv "$MNT/moved/a/b" "$MNT/moved/b"
	mv "$MNT/moved/new" "$MNT/moved/many/"
	until_true 20 grep 'MOVED_FROM new' "$T/events"
	stat .
	[ "$(/bin/pwd -P)" = "$MNT2/b" ]
	mv "$MNT/moved" "$V"
	end listener
	[ "$(refusals)" = 0 ]
}

test_handles_open_its_files() {
	mount_as shop export
	"$PROG/byhandle" take "$MNT2/many" >"$T/handle"
	mount_as shop export
	[ "$("$PROG/byhandle" read "$MNT2" readlink /proc/self/fd/0 <"$T/handle")" = "$MNT2/many" ]
	[ "$(refusals)" = 0 ]
}

test_it_finds_the_next_leader() {
	local leader status=0
	mount_as shop notify
	leader=$(px where -o json "$V/a/big" | jq -e .leader)
	kill -STOP "$(pid_of "n$leader")"
	timeout 60 cmp "$V/a/big" "$MNT2/a/big" || status=$?
	kill -CONT "$(pid_of "n$leader")"
	[ $status = 0 ]
	[ "$(refusals)" = 0 ]
}

console_shows() { curl -sf --noproxy '*' http://127.0.0.1:9401/state.json | grep -F "\"confined_to\":\"$1\""; }
test_operators_see_the_volumes() {
	mount_as both subdir=/docs
	px access ls | grep -A 1 '^both  *read-only mount' | grep -x '  in /sites/shop, /docs'
	px access ls -o json | jq -e '.passes[] | select(.name == "both") | .volumes == ["/sites/shop", "/docs"]'
	px clients | grep -x '  confined to /sites/shop, /docs'
	holds clients 'any(.pass == "both" and .volumes == ["/sites/shop", "/docs"])'
	until_true 30 console_shows /sites/shop,/docs
	px access grant mount laptop --volume /docs --read-only | PAXFS_KEY_DIR=$T/laptop px access use | grep 'volumes  */docs'
	[ "$(refusals)" = 0 ]
}

grant() { px access grant mount other --read-only "$@"; }
test_wrong_grants_say_what_to_do() {
	exits 1 'plain is a plain directory.*paxfs volume create' grant --volume /plain
	exits 1 'lies inside a volume' grant --volume /sites/shop/a
	exits 1 'does not exist' grant --volume /none
	exits 2 'at most 8' grant --volume=/docs{,,,,,,,,}
	exits 2 'only the role mount' px access grant admin other --volume /docs
	never px access revoke other
}

test_commands_do_not_get_out() {
	for command in 'get secret' ls 'volume ls' 'watch -r private'; do
		# shellcheck disable=SC2086 # words
		exits 1 'confined to /sites/shop' as shop px $command
	done
	unmount_quietly "$MNT2"
	exits 1 'confined to /sites/shop, and this needs more' as shop px mount "$EP" "$MNT2" -o subdir=/sites/shop/..
	exits 1 'confined to /sites/shop, and this needs more' as shop px mirror
	[ "$(refusals)" -gt 0 ]
	exits 1 'needs the role mirror' as shop px backup "$T/archive"
	as shop px status
}

test_a_deleted_volume_needs_a_new_grant() {
	unmount_quietly "$MNT2"
	px volume rm --recursive /docs
	px volume create /docs
	exits 1 'volume is deleted: ask an admin' as both px mount "$EP" "$MNT2" -o subdir=/docs
}

test_revoking_ends_its_reads() {
	mount_as shop
	cat "$MNT2/db" >/dev/null
	px access revoke shop
	until_true 2 never cat "$MNT2/db"
}
run_tests
