#!/bin/bash
# What one mount wrote and closed, the other reads at once.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"

test_start() {
	store_up 3 4
	mkdir "$MNT2"
	PAXFS_KEY_FILE=$(mount_key) "$PAXFS" mount --log "$T/data/mount2.log" "$EP" "$MNT2"
}
test_read_after_close() {
	for i in $(seq 300); do
		echo "value $i" >"$MNT/f"
		[ "$(cat "$MNT2/f")" = "value $i" ]
		echo "back $i" >"$MNT2/f"
		[ "$(cat "$MNT/f")" = "back $i" ]
	done
}
test_stat_and_names_at_once() {
	for i in $(seq 100); do
		mkdir "$MNT/d$i"
		[ -d "$MNT2/d$i" ]
		touch "$MNT2/d$i/x"
		[ "$(ls "$MNT/d$i")" = x ]
		mv "$MNT/d$i/x" "$MNT/d$i/y"
		[ ! -e "$MNT2/d$i/x" ]
		[ -e "$MNT2/d$i/y" ]
		rm "$MNT2/d$i/y"
		rmdir "$MNT/d$i"
		[ ! -e "$MNT2/d$i" ]
	done
}
test_same_size_same_time_is_seen() {
	echo aaaa >"$MNT/s"
	touch -d 2020-01-01 "$MNT/s"
	exec 5<"$MNT2/s"
	[ "$(cat "$MNT2/s")" = aaaa ]
	echo bbbb >"$MNT/s"
	touch -d 2020-01-01 "$MNT/s"
	[ "$(cat <&5)" = bbbb ]
	exec 5<&-
}
test_appends_from_two_mounts_lose_nothing() {
	for m in "$MNT" "$MNT2"; do
		(for i in $(seq 300); do echo "$m $i" >>"$m/log"; done) &
	done
	wait
	[ "$(wc -l <"$MNT/log")" -eq 600 ]
	[ "$(sort -u "$MNT2/log" | wc -l)" -eq 600 ]
}
test_exclusive_create_has_one_winner() {
	for i in $(seq 50); do
		(set -C; : >"$MNT/lock$i") 2>/dev/null && echo one >>"$T/winners" &
		if (set -C; : >"$MNT2/lock$i") 2>/dev/null; then echo two >>"$T/winners"; fi
		wait || true
	done
	note "exclusive creates won: $(sort "$T/winners" | uniq -c | tr '\n' ' ')"
	[ "$(wc -l <"$T/winners")" -eq 50 ]
}
# The numbers that commands print are those that programs see, and small.
test_inode_numbers_as_printed() {
	local n
	PAXFS_ENDPOINTS=$(store_endpoints)
	export PAXFS_ENDPOINTS
	mkdir "$MNT/numbers"
	touch "$MNT/numbers/a b"
	n=$(stat -c %i "$MNT/numbers/a b")
	[ "$n" -lt 4294967296 ]
	[ "$(find "$MNT2" -inum "$n")" = "$MNT2/numbers/a b" ]
	"$PAXFS" where "$MNT/numbers/a b" | grep -q "inode $n,"
	"$PAXFS" where -o json "$MNT/numbers/a b" | grep -q "\"ino\":$n,"
	"$PAXFS" ls -o json numbers | grep -q "\"ino\":$n,"
	exec 5<"$MNT/numbers/a b"
	flock -s 5
	"$PAXFS" locks -o json | grep -q "\"ino\":$n,"
	exec 5<&-
}
test_clone_on_one_read_on_the_other() {
	mkdir "$T/origin"
	git -C "$T/origin" init -q
	for i in $(seq 30); do echo "file $i" >"$T/origin/f$i"; done
	git -C "$T/origin" add -A
	git -C "$T/origin" -c user.name=t -c user.email=t@localhost commit -qm one
	git clone -q "$T/origin" "$MNT/clone"
	git -c safe.directory='*' -C "$MNT2/clone" fsck --strict
	[ -z "$(git -c safe.directory='*' -C "$MNT2/clone" status --short)" ]
}
mapping_findings() {
	"$PAXFS" health --endpoints "$(store_endpoints)" -o json | jq -r '.findings[].text' | grep 'shared mappings'
}
store_to() { printf '%s\n' "store $2 x" msync | "$PROG/mapplay" "$1" 4096; }
test_mappings_on_two_mounts_are_reported() {
	store_to "$MNT/alone" 0
	store_to "$MNT/both" 0
	store_to "$MNT2/both" 1
	until_true 30 mapping_findings
	mapping_findings | grep "both write inode $(stat -c %i "$MNT/both") .*Berkeley DB"
	[ "$(mapping_findings | wc -l)" = 1 ]
	for log in "$T"/data/mount{,2}.log; do
		until_true 30 grep -q 'warn.* both write /both .*Berkeley DB' "$log"
		[ "$(grep -c 'shared mappings' "$log")" = 1 ]
	done
}
heap_below() { [ "$(awk '/^RssAnon/ {print $2}' "/proc/$(server_of "$(mount_pid)")/status")" -lt "$1" ]; } # KiB
test_an_idle_mount_returns_memory() {
	"$PROG/aioburst" "$MNT/burst"
	until_true 20 heap_below 40000
	note "$(grep -E 'HWM|RssAnon' "/proc/$(server_of "$(mount_pid)")/status" | xargs)"
}
run_tests
