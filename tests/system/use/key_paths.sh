#!/bin/bash
# What the words of the key commands mean in and beside mounts; their umask; what a failure leaves.
# shellcheck source=tests/system/lib/access_lib.sh
. "$(dirname "$0")/../lib/access_lib.sh"

chmod 755 "$T"
install "$PAXFS" "$T/paxfs"
PAXFS=$T/paxfs
mkdir "$MNT2" "$T/view"
cd "$T" || exit 1
store_up 1 2 >/dev/null || exit 1

has() { [ "$(px get "$1")" = "$2" ] || die "$1 is not $2"; }
mount_with() { px mount "$EP" "$MNT2" -o "$1"; }
leave() { cd "$T" && umount "$1"; }
other() { PAXFS_KEY_DIR=/none PAXFS_CACHE_DIR='' setpriv --reuid 4002 --regid 4002 --clear-groups "$PAXFS" "$@"; }
namesakes() { px mput /x=top /app/x=app; }
untouched() { has /x top && has /app/x app; }

test_start() {
	namesakes
}
test_a_bare_name_with_two_meanings_is_refused() {
	cd "$MNT/app"
	for words in 'del x' 'put x 1' 'get x' 'ls x' 'mget /x x' 'mput ./x=1 x=2' 'mput -- -x' 'cas x -x top 1' 'swap ./x x'; do
		# shellcheck disable=SC2086 # they are words
		exits 2 'x is ambiguous.* write \./x for the first, or /x for' px $words
	done
	cd "$T"
	exits 2 'shell means /app/x, but the key means /mnt/app/x' px put mnt/app/x 1
	cd /
	exits 2 'another directory' px put "${MNT#/}/app/x" 1
	untouched
}
test_a_path_means_the_file_of_the_shell() {
	px put "$MNT/app/new/color" blue
	[ "$(cat "$MNT/app/new/color")" = blue ]
	[ ! -e "$MNT$MNT" ]
	cd "$MNT/app"
	[ "$(px mget ./x ../x /x | xargs)" = './x=app ../x=top /x=top' ]
	[ "$(px get -o json ./x | jq -r .key)" = ./x ]
	[ "$(px ls ./new)" = color ]
	px swap ./x ./new/color
	px cas ./x --expect blue green
	has /app/x green
	exits 1 'not a directory' px put ./x/ 1
	px mput ./a=1 -./new/color
	px del ./x ./a
	[ "$(find . | sort | xargs)" = '. ./new' ]
	has /x top
	exits 2 'out of one' px put ../../outside 1
	mkdir a=b
	(cd a=b && px mput ./k=v)
	has /app/a=b/k v
	namesakes
}
test_keys_work_as_ever_where_they_have_one_meaning() {
	mkdir "$T/plain" "$T/plain/app"
	ln -s app "$MNT/current"
	for place in "$T/plain" "$MNT"; do
		cd "$place"
		px put app/deep/k "$place"
		has current/deep/k "$place"
		has app/../x top
		px ls | grep -x app/
	done
	cd "$T/plain/app"
	rmdir "$PWD"
	has app/x app
	exits 1 'key is empty' px get ''
}
test_links() {
	ln -s "$MNT/app/x" "$MNT/absolute"
	ln -s "$T/outside" "$MNT/out"
	ln -s "$MNT/app" "$T/shortcut"
	px put "$MNT/absolute" through
	has "$T/shortcut/x" through
	exits 2 'out of one' px put "$MNT/out" 1
	exits 2 ambiguous px del shortcut/x
	cd "$MNT"
	exits 2 ambiguous px put absolute 1
	px del absolute "$MNT/out"
	[ ! -L absolute ]
	[ ! -L out ]
	[ ! -e "$MNT$MNT" ]
	has /app/x through
	namesakes
}
test_subdirectories_and_bind_mounts() {
	mount_with subdir=/app
	mount --bind "$MNT/app" "$T/view"
	for place in "$MNT2" "$T/view"; do
		cd "$place"
		exits 2 ambiguous px del x
		has ./x app
		has "$place/x" app
		leave "$place"
	done
	untouched
}
test_a_moved_directory_is_refused() {
	px put /old/k mine
	second_mount
	cd "$MNT/old"
	mv "$MNT2/old" "$MNT2/moved"
	px put /old/k stranger
	px del ./k || true # the kernel may have learnt the new name
	has /old/k stranger
	other get ./k >"$T/seen" || true
	never grep stranger "$T/seen"
	leave "$MNT2"
}
test_snapshots_are_not_the_live_tree() {
	px snapshot create past
	px snapshot publish past
	px put /app/x later
	[ "$(px get --at past "$MNT/app/x")" = app ]
	[ "$(other get --at past "$MNT/app/x")" = app ]
	exits 2 'lies in a snapshot' px del "$MNT/.paxfs/snapshots/past/app/x"
	exits 2 'lies in a snapshot' other get "$MNT/.paxfs/snapshots/past/app/x"
	exits 2 'control directory' px put "$MNT/.paxfs/k" 1
	(cd "$MNT" && never px put .paxfs/k 1)
	mount_with snapshot=past
	exits 2 'lies in a snapshot' px del "$MNT2/app/x"
	cd "$MNT2"
	exits 2 'a file of a snapshot' px del x
	leave "$MNT2"
	has /app/x later
	namesakes
}
test_a_mount_of_another_store() {
	local second
	px local up --data "$T/second" --mount "$T/view" --nodes 1 --groups 1
	trap 'cd "$T" && px local down --data "$T/second"' EXIT
	second=$(cat "$T/second/endpoints")
	px put "$T/view/x" second
	[ "$(cat "$T/view/x")" = second ]
	exits 2 'lies in another store' px del -e "$EP" "$T/view/x"
	exits 2 'lies in another store' px swap "$MNT/x" "$T/view/x"
	exits 2 'lies in another store' px mput "$T/view/x=1" /x=2
	cd "$T/view"
	exits 2 'a file of another store' px del x
	[ "$(px get -e "$second" x)" = second ]
	[ "$(PAXFS_ENDPOINTS='' px get x)" = second ]
	untouched
}
test_a_hung_mount() {
	local inside
	"$PAXFS" mount "$EP" "$MNT2" -f &
	hung=$!
	until_true 30 test -e "$MNT2/x"
	# A shell would hang there itself.
	perl -e 'chdir shift or die; kill STOP => $$; exec @ARGV' "$MNT2/app" "$PAXFS" get -t 30 /x >"$T/seen" &
	inside=$!
	until_true 10 is_frozen $inside
	trap 'signal_now CONT $hung; umount -l "$MNT2"' EXIT
	freeze $hung
	kill -CONT $inside
	until_true 20 grep -qx top "$T/seen"
	has "$MNT/app/x" app
	has app/x app
	exits 3 'a mount on this path gave no answer within 0.5 s' px get -t 0.5 "$MNT2/app/x"
}
test_the_umask_counts() {
	mkdir -m 777 "$MNT/open"
	for who in px other; do
		(
			umask 027
			$who put "open/$who/put/k" 1
			$who mput "open/$who/mput/k=1"
			$who cas "open/$who/cas/k" --absent 1
		)
		[ "$(find "$MNT/open/$who" -printf '%y%m\n' | sort -u | xargs)" = 'd750 f640' ]
	done
	(umask 077 && px put /x top && px put /secret 1)
	[ "$(stat -c %a "$MNT/x" "$MNT/secret" | xargs)" = '644 600' ]
	exits 1 denied other get /secret
}
test_a_failure_leaves_nothing() {
	mkdir -m 777 "$MNT/empty"
	for who in px other; do
		exits 1 'x is a file' $who mput empty/new/deep/k=1 x/below=2
		exits 1 'is a directory' $who put empty/new/dir/ 1
	done
	exits 1 denied other mput empty/new/k=1 secret=2
	[ -z "$(ls "$MNT/empty")" ]
}
test_full_mputs_race_for_new_directories() {
	for who in px other; do
		local jobs=()
		for i in 1 2 3; do
			$who mput "empty/$who/"{1..64}"/deep/k$i=v" &
			jobs+=($!)
		done
		for i in "${jobs[@]}"; do wait "$i"; done
		[ "$(find "$MNT/empty/$who" -type f | wc -l)" = 192 ]
	done
	px fsck
}
test_a_key_with_a_prefix() {
	px access close --yes
	px access grant user app --uid 0 --gid 0 --no-root-squash --prefix /app --make-key "$T/app.key"
	px put /app/app/x inner
	export PAXFS_KEY_FILE=$T/app.key
	has x app
	has "$MNT/app/x" app
	exits 1 'covers only /app' px del "$MNT/x"
	cd "$MNT/app"
	has x app
	cd "$MNT"
	exits 2 'shell means /app/x, but the key means /app/app/x' px del app/x
}

run_tests
