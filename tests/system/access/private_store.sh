#!/bin/bash
# A local store serves another user only if that user can reach its data directory or its mount.
# shellcheck source=tests/system/lib/access_lib.sh
. "$(dirname "$0")/../lib/access_lib.sh"

chmod 755 "$T"
install "$PAXFS" "$T/paxfs"
PAXFS=$T/paxfs
home=$T/home
mkdir -m 700 "$home"
cd "$T" || exit 1

other() { PAXFS_KEY_DIR=/none PAXFS_CACHE_DIR='' setpriv --reuid 4002 --regid 4002 --groups 4100 "$@"; }
user() { other "$PAXFS" "$1" -e "$(cat "$home/data/endpoints")" "${@:2}"; }
is_admitted() { [ "$(user get diary)" = dear ]; }
is_refused() { exits 1 'this local store is private' user get diary; }
as_the_kernel() { if other test -e "$home/data/endpoints"; then is_admitted; else is_refused; fi; }
up() { px local up --data "$home/data" --nodes 1 --groups 1 --mount "$@"; }
down() { px local down --data "$home/data"; }
end_all() { down >/dev/null 2>&1; cleanup; }
CLEANUP=end_all

test_start() {
	up "$home/mnt"
	echo dear >"$home/mnt/diary"
	chmod 777 "$home/mnt"
	px snapshot create past -e "$(cat "$home/data/endpoints")"
	px snapshot publish past -e "$(cat "$home/data/endpoints")"
}
test_a_private_home_keeps_others_out() {
	for words in 'get diary' 'get --at past diary' 'mget diary' ls 'put k v' 'del diary' 'where diary' 'watch -n 1 diary'; do
		# shellcheck disable=SC2086 # they are words
		exits 1 'this local store is private' user $words
	done
	[ "$(ls "$home/mnt")" = diary ]
}
test_monitoring_goes_on_without_names() {
	local port
	user status
	px volume create "$home/mnt/memoirs"
	port=$(jq '.nodes[0].metrics_port' "$home/data/local.json")
	other curl -fsS "http://127.0.0.1:$port/metrics" >"$T/seen"
	grep -q ^paxfs_ "$T/seen"
	for command in health clients locks slow 'volume ls' 'snapshot ls'; do
		# shellcheck disable=SC2086 # some have two words
		other "$PAXFS" $command -e "$(cat "$home/data/endpoints")" >>"$T/seen" 2>&1 || true
	done
	never grep -E 'diary|memoirs' "$T/seen"
}
test_groups_and_acls_count_as_for_the_kernel() {
	local state owner mode list
	for state in '0:0 711' '0:4100 710' '0:4002 750' '0:4100 705' '4002:0 100' '4002:0 077' '0:0 744' \
		'0:0 700 u:4002:x' '0:0 755 u:4002:r' '0:0 700 g:4100:x' '0:0 711 g:4100:r' '0:0 700 u:4002:x,m::r' \
		'0:4002 700 g:4100:x' '0:0 701 u:4002:-,m::-' '0:0 711 u:4003:r' '0:4100 710 u:4003:r' '0:0 700'; do
		read -r owner mode list <<<"$state"
		echo "$state"
		setfacl -b "$home"
		chown "$owner" "$home"
		chmod "$mode" "$home"
		[ -z "$list" ] || setfacl -m "$list" "$home"
		as_the_kernel
	done
}
test_the_data_directory_itself_counts() {
	down
	mkdir -m 700 "$T/hidden"
	up "$T/hidden/mnt"
	chmod 755 "$home"
	is_admitted
	chmod 700 "$home/data"
	is_refused
}
test_a_shared_mount_admits_its_users() {
	chmod 755 "$T/hidden"
	[ "$(other cat "$T/hidden/mnt/diary")" = dear ]
	is_admitted
	down
	up "$T/hidden/mnt" --mount-options subdir=/memoirs
	is_refused
}

run_tests
