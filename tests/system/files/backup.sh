#!/bin/bash
# paxfs backup and paxfs restore: a chain into a store of another shape, two tars, bad archives, interruptions.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"

OTHER=$T/other
export TMPDIR=$T LC_ALL=C
# shellcheck source=tests/stores/tree.sh
. "$STORES/tree.sh"
restore() { "$PAXFS" restore --endpoints "$(cat "$OTHER/data/endpoints")" "$@"; }
snapshots() { "$PAXFS" snapshot ls -o json | jq -r '.snapshots[].name'; }
no_snapshot() { [ -z "$(snapshots)" ]; }
has_snapshot() { snapshots | grep -q '^backup-'; }
cleanup_both() {
	[ ! -d "$OTHER/data" ] || "$PAXFS" local down --force --data "$OTHER/data" >/dev/null 2>&1
	umount "$T/small" "$T/young" 2>/dev/null
	cleanup
}
CLEANUP=cleanup_both

refused() { # refused TEXT COMMAND...
	local rc=0

	"${@:2}" >"$T/out" 2>&1 || rc=$?
	[ $rc -eq "${STATUS:-1}" ] && grep -q "$1" "$T/out" && return
	die "${*:2}: status $rc, and not \"$1\": $(cat "$T/out")"
}

describe() ( # describe DIR: all that tar keeps too. A sparse file of 64 GiB is read only at its data
	cd "$1"
	names() { find . ! -name .paxfs-manifest ! -type s "$@" -print0 | sort -z; }
	names ! -type d | xargs -0 stat -c '%N %f %h %u:%g %t:%T %s %.9Y'
	names -type d | xargs -0 stat -c '%N %f %u:%g %.9Y'
	names ! -type l | xargs -0 getfattr -d -m - -e hex
	names -type f ! -name sparse | xargs -0 md5sum
	dd if=sparse bs=64K skip=$((1 << 19)) count=2 status=none | md5sum
	[ "$(du -ck sparse hole | tail -n 1 | cut -f1)" -lt 1024 ] || echo "the holes are filled"
)
same() { diff -a <(describe "$1") <(describe "$2"); }

test_start() {
	for tool in bsdtar zstd; do command -v $tool || die "$tool is missing: run ./deps.sh"; done
	! ldd "$PAXFS" | grep -E 'libarchive|librocksdb|libssl|libcrypto' || die "that library is linked, which slows the start of every command"
	"$PAXFS" local up --data "$OTHER/data" --mount "$OTHER/mnt" --nodes 1 --groups 2 &
	store_up 3 4
	wait $!
	cd "$MNT"
	mkdir -p acl/heir "d/$(printf 'long%.0s' {1..60})/deep"
	head -c 5000000 /dev/urandom >big
	truncate -s 64G sparse
	echo middle | dd of=sparse bs=64K seek=$((1 << 19)) conv=notrunc status=none
	truncate -s 3M hole
	for name in $'new\nline' $'\xff\xfe' 'é ü' -dash 'back\slash' empty; do echo "$name" >"d/$name"; done
	: >d/empty
	echo tool >tool
	chown 70000:3000000000 tool
	chmod 4751 tool
	setcap cap_net_raw+p tool
	setfattr -n user.binary -v 0x000aff tool
	for name in 'two words' 'é\012' 50% 'a%20b'; do setfattr -n "user.$name" -v 0x2532300a tool sparse; done
	ln tool d/second
	ln -s ../../nowhere d/symlink
	mknod d/null c 1 3
	mkfifo d/fifo
	perl -MSocket -e 'socket(S, AF_UNIX, SOCK_STREAM, 0); bind(S, pack_sockaddr_un("d/socket")) or die'
	echo old >acl/old
	setfacl -m u:1234:rw-,g:5678:r--,d:u:1234:rwx acl
	echo new >acl/new
	touch -d '1969-07-20 20:17:40 UTC' big
	touch -a -d '2001-02-03 04:05:06.789 UTC' d/empty
}
export_store() {
	PAXFS_ENDPOINTS=$(store_endpoints)
	export PAXFS_ENDPOINTS
}

test_tar_unpacks_a_full_backup() {
	export_store
	"$PAXFS" backup "$T/full" -o json | jq -e '.kind == "full" and .stored_bytes < 6000000'
	no_snapshot
	[ "$(stat -c %a "$T/full")" = 600 ]
	mkdir "$T/gnu" "$T/bsd"
	tar -xpf "$T/full" -C "$T/gnu" --numeric-owner --acls --xattrs --xattrs-include='*'
	LC_ALL=C.UTF-8 bsdtar -xpf "$T/full" -C "$T/bsd" --numeric-owner
	touch -r "$T/gnu" "$T/bsd" # bsdtar leaves the time of a directory that exists
	same "$MNT" "$T/gnu"
	same "$MNT" "$T/bsd"
}

test_a_chain_restores_into_another_shape() {
	export_store
	cd "$MNT"
	mv d moved
	touch -r tool "$T/time"
	echo TOOL | dd of=tool conv=notrunc status=none
	touch -r "$T/time" tool
	"$PAXFS" backup - --base "$T/full" 2>"$T/out" | cat >"$T/one"
	grep "incremental backup number 1 .* 1 changed file " "$T/out"
	rm acl/new
	chmod 600 big
	echo late >moved/late
	touch -a -d '2001-02-03 04:05:06.789 UTC' moved/empty
	"$PAXFS" snapshot create named
	tar -xOf "$T/one" .paxfs-manifest >"$T/one.manifest"
	"$PAXFS" backup "$T/two" --base "$T/one.manifest" --snapshot named
	"$PAXFS" snapshot rm named
	[ "$(stat -c %s "$T/two")" -lt 20000 ]

	PAXFS_ENDPOINTS='' "$PAXFS" backup --verify "$T"/{full,one,two} -o json | jq -e '.archives[2].sequence == 2'
	restore "$T/full" <(cat "$T/one") "$T/two"
	[ "$(stat -c %.3X "$OTHER/mnt/moved/empty")" = 981173106.789 ]
	[ -S "$OTHER/mnt/moved/socket" ]
	[ "$OTHER/mnt/tool" -ef "$OTHER/mnt/moved/second" ]
	same "$MNT" "$OTHER/mnt"
	restore "$T/full" --into /acl/first
	same "$T/bsd" "$OTHER/mnt/acl/first"
	"$PAXFS" fsck --endpoints "$(cat "$OTHER/data/endpoints")"
}

test_compressed_archives() {
	export_store
	cd "$T"
	setfattr -n 'user.a\075b %25 %3D' -v 1 "$MNT/acl" # only GNU tar can unpack this name
	"$PAXFS" backup full.tar.gz --compress gzip -o json 2>out | jq -e '.compression == "gzip"'
	[ ! -s out ]
	echo packed >"$MNT/packed"
	"$PAXFS" backup - --compress zstd --base full.tar.gz | cat >one.tar.zst
	gzip -t full.tar.gz
	[ "$(zstd -dc one.tar.zst | tar -xO packed)" = packed ]
	mkdir unpacked
	tar -xzpf full.tar.gz -C unpacked --xattrs acl
	diff <(cd "$MNT" && getfattr -d acl) <(cd unpacked && getfattr -d acl)
	"$PAXFS" backup --verify <(zstd <full) one <(gzip <two) -o json |
		jq -e '[.archives[].compression] == ["zstd", null, "gzip"]'
	"$PAXFS" backup --verify <(zstd <full.tar.gz) <(gzip <one.tar.zst | gzip) -o json |
		jq -e '[.archives[].compression] == ["zstd", "gzip"]'
	"$PAXFS" restore <(gzip <full.tar.gz | zstd | gzip) --local thrice
	"$PAXFS" restore full.tar.gz - --into "$OTHER/mnt/acl/packed" <one.tar.zst
	same "$MNT" "$OTHER/mnt/acl/packed"
	"$PAXFS" backup -q plain.tgz --base two 2>&1 | grep 'not compressed with gzip: use --compress gzip'
	"$PAXFS" backup -q odd.gz --base two --compress zstd 2>&1 | grep 'not compressed with gzip'
	"$PAXFS" backup odd --compress xz 2>&1 | grep 'takes gzip or zstd'
}

test_compressed_archives_need_no_temporary_copy() {
	export_store
	cd "$T"
	export TMPDIR=$T/missing
	"$PAXFS" backup --verify full.tar.gz one.tar.zst
	"$PAXFS" backup two.tar.zst --compress zstd --base one.tar.zst
	restore full.tar.gz {one,two}.tar.zst --path packed --into acl/single
	cmp "$MNT/packed" "$OTHER/mnt/acl/single"
	head -c 3000000 full.tar.gz >cut.gz
	refused "cut short" "$PAXFS" backup --verify cut.gz
}

test_a_pipe_without_an_archive_is_refused_at_once() {
	export_store
	cd "$T"
	"$PAXFS" backup piped.base --base <(cat one.manifest)
	ulimit -f 4096
	for filter in cat gzip zstd; do
		for source in /dev/zero /dev/urandom; do
			refused "does not begin as a backup" "$PAXFS" backup --verify <($filter <$source)
		done
	done
}

test_messages_stay_out_of_the_archive() {
	export_store
	cd "$T"
	"$PAXFS" backup --base two /dev/stdout 2>out | cat >piped
	grep "incremental backup" out
	"$PAXFS" backup --base two /dev/fd/1 -o json >redirected
	"$PAXFS" backup --base two - 2>&1 | cat >joined
	for archive in piped redirected joined; do "$PAXFS" backup --verify $archive; done
}

test_bad_archives_change_nothing() {
	export_store
	head -c 3000000 "$T/full" >"$T/cut"
	cp "$T/one" "$T/flipped"
	echo x | dd of="$T/flipped" bs=1 seek=1536 conv=notrunc status=none
	refused "cut short" restore "$T/cut" --into new
	refused "flipped is damaged" restore "$T"/{full,flipped,two} --into new
	refused "flipped is damaged" "$PAXFS" backup --verify "$T/flipped"
	refused "number 1 must follow" restore "$T"/{full,two,one} --into new
	refused "name its full backup first" restore "$T/one" --into new
	refused "compressed" restore <(printf 'BZh91AY') --into new
	for method in gzip zstd; do refused "cut short" restore <($method <"$T/full" | head -c 3000000) --into new; done
	refused "only the manifest" restore "$T"/{full,one.manifest} --into new
	refused "parent does not exist" restore "$T/full" --into new/below
	[ ! -e "$OTHER/mnt/new" ]
	refused "store is not empty" restore "$T/full"
	refused "not a directory" restore "$T/full" --into big
	ln -s acl "$OTHER/mnt/planted"
	refused "planted is a symbolic link" restore "$T/full" --into planted/new
	rm "$OTHER/mnt/planted"
	for dir in "$T" "$T/"; do refused "is a directory: .* $T/backup.tar" "$PAXFS" backup "$dir"; done
	refused "full exists: choose another name" "$PAXFS" backup "$T/full"
	refused "cut short" "$PAXFS" backup "$T/no" --base "$T/cut"
	refused "another store" "$PAXFS" backup "$T/no" --base "$T/full" -e "$(cat "$OTHER/data/endpoints")"
	[ ! -e "$T/no" ]
}

test_one_path() {
	export_store
	cd "$T"
	mkdir -p "$MNT/team/sub"
	echo leaves >"$MNT/team/leaves"
	echo enters >"$MNT/enters"
	ln "$MNT/tool" "$MNT/team/sub/tool"
	PAXFS_ENDPOINTS='' "$PAXFS" backup team0 --path "$MNT/team" -o json | jq -e '.path == "/team" and .entries == 4'
	mv "$MNT/team/leaves" "$MNT"
	mv "$MNT/enters" "$MNT/team/sub"
	"$PAXFS" backup team1 --path ./team/ --base team0 | grep '(/team) .* 1 changed file '
	mv "$MNT/leaves" "$MNT/team/sub/returns"
	"$PAXFS" backup team2 --path team --base team1
	restore team{0,1,2}
	diff -r "$MNT/team" "$OTHER/mnt/team"
	rm -r "$OTHER/mnt/team/sub"
	restore team{0,1,2} --path sub/ | grep '^/team/sub: restored 4 entries'
	diff -r "$MNT/team" "$OTHER/mnt/team"
	restore full one two --path tool --into team/one -o json | jq -e '.entries == 1 and .damaged == []'
	cmp "$MNT/tool" "$OTHER/mnt/team/one"

	for into in team team/one; do refused "name a new file" restore full --path tool --into $into; done
	refused "leaves is not in team1, whose paths start below /team" restore team{0,1} --path leaves
	refused "team2 is a backup of /team, not of /:" "$PAXFS" backup no --base team2
	mv "$MNT/team" "$MNT/renamed"
	"$PAXFS" backup team3 --path renamed --base team2 | grep '0 changed files'
	refused "parent does not exist.*--into" restore team{0..3} --path sub
	refused "no such directory" "$PAXFS" backup no --path nowhere
	refused "not a directory" "$PAXFS" backup no --path tool
	restore full --path d/../tool 2>&1 | grep 'must not contain'
	[ ! -e no ]
	no_snapshot
}

test_a_mount_of_a_renamed_directory() {
	export_store
	mkdir -p "$MNT/before/mine" "$MNT/after/theirs"
	EP=$PAXFS_ENDPOINTS MOUNT_OPTIONS=subdir=/before second_mount
	"$PAXFS" snapshot create earlier
	rm -r "$MNT/after"
	mv "$MNT/before" "$MNT/after"
	"$PAXFS" backup "$T/subdir" --snapshot earlier --path "$MNT2"
	"$PAXFS" snapshot rm earlier
	"$PAXFS" restore "$T/subdir" --into "$MNT2/copy"
	[ -d "$MNT/after/copy/mine" ]
}

spoil() { # spoil ARCHIVE OFFSET|TEXT: makes the copy `bad`
	local at=$2

	[[ $at == [0-9]* ]] || at=$(grep -abo "$2" "$1" | head -n 1 | cut -d: -f1)
	cp "$1" bad
	printf '%s' '~#~#' | dd of=bad bs=1 seek="$at" conv=notrunc status=none
}
lacks() { # lacks DIR NAME...: but for these names, it equals `hurt`
	diff <(diff -r "$MNT/hurt" "$OTHER/mnt/$1" | sed "s|Only in $MNT/hurt: ||" | xargs) <(echo "${*:2}")
	rm -r "${OTHER:?}/mnt/$1"
}

test_damage_costs_only_the_damaged_files() {
	export_store
	cd "$T"
	mkdir "$MNT/hurt"
	echo FIRST >"$MNT/hurt/a"
	ln "$MNT/hurt/a" "$MNT/hurt/link"
	seq 400000 >"$MNT/hurt/numbers"
	echo LAST >"$MNT/hurt/z"
	"$PAXFS" backup hurt0 --path hurt

	spoil hurt0 FIRST
	refused "bad: damaged file: a$" "$PAXFS" backup --verify bad
	refused "bad: damaged file: link$" restore bad
	refused "bad: damaged file: link$" restore bad --path link --into hurt
	[ ! -e "$OTHER/mnt/hurt" ]
	restore bad --path z --into hurt.z
	refused "left out 2 damaged files" restore bad --skip-damaged -o json
	grep '^{' out | jq -e '[.damaged[].path] == ["a", "link"]'
	lacks hurt a link

	spoil hurt0 numbers
	refused "only headers are damaged" "$PAXFS" backup --verify bad
	refused "skip-damaged restores all files" restore bad
	restore bad --skip-damaged
	lacks hurt

	for method in gzip zstd; do
		"$PAXFS" backup hurt.$method --path hurt --compress $method
		bsdtar -xOf hurt.$method numbers | cmp - "$MNT/hurt/numbers"
		spoil hurt.$method 0
		refused "bad: damaged file: numbers$" "$PAXFS" backup --verify bad
		refused "left out 3" restore bad --skip-damaged
		lacks hurt a link numbers
		refused "does not begin as a backup.*skip-damaged" restore <(cat bad)
		refused "left out 3" restore <(cat bad) --skip-damaged
		lacks hurt a link numbers
		"$PAXFS" backup small.$method --path hurt --base hurt0 --compress $method
		spoil small.$method 12 # nothing proves now that the manifest is its own
		refused "skip-damaged restores all files" restore hurt0 bad --path numbers --into lone
		spoil hurt.$method $(($(stat -c %s hurt.$method) - 4))
		refused "make a full backup" "$PAXFS" backup no --base bad
	done

	echo new >"$MNT/hurt/new"
	"$PAXFS" backup hurt1 --path hurt --base hurt0
	head -c 100000 hurt0 >bad
	refused "cut short.*skip-damaged" restore bad hurt1
	refused "end the chain with another archive" restore bad --skip-damaged
	refused "left out 2" restore bad hurt1 --skip-damaged
	lacks hurt numbers z
	refused "left out 4" restore /dev/null hurt1 --skip-damaged
	lacks hurt a link numbers z

	echo replaced >"$MNT/hurt/z"
	"$PAXFS" backup hurt2 --path hurt --base hurt1
	spoil hurt0 LAST
	restore bad hurt{1,2} --skip-damaged
	lacks hurt
}

test_a_damaged_manifest_costs_nothing() {
	export_store
	cd "$T"
	"$PAXFS" backup twice --base full
	"$PAXFS" backup twice.zst --base full --compress zstd
	for damage in 'twice:paxfs backup' "twice:$(($(stat -c %s twice) - 1040))" "twice.zst:$(($(stat -c %s twice.zst) - 200))"; do
		spoil "${damage%:*}" "${damage#*:}"
		refused "bad .*damaged" "$PAXFS" backup --verify bad
		restore full bad --skip-damaged --into salvaged
		same "$MNT" "$OTHER/mnt/salvaged"
		rm -r "$OTHER/mnt/salvaged"
	done
}

restores_as_listed() { # restores_as_listed VERSION ARCHIVE...
	restore "${@:2}" --into released
	list_tree "$OTHER/mnt/released" | diff -a "$1/list" -
	rm -r "$OTHER/mnt/released"
}
test_archives_of_the_releases() { # old_clusters.sh uses them as bases
	mkdir "$T/released"
	cd "$T/released"
	tar -xJf "$STORES/archives.tar.xz" --exclude data
	for version in 0.{3,4,5}.0; do
		"$PAXFS" backup --verify "$version"/{full,next}.tar
		restores_as_listed "$version" <(gzip -1 <"$version"/full.tar) "$version"/next.tar
		restore "$version"/{full,next}.tar --path many/numbers.too --into link."$version"
		seq 15000 | cmp - "$OTHER/mnt/link.$version"
	done
	for version in 0.{4,5}.0; do
		restores_as_listed "$version" 0.3.0/{full,next}.tar "$version"/mixed.tar
		restore "$version"/docs.tar.zst --into part."$version"
		diff <(cd "$OTHER/mnt/part.$version" && grep -r . | sort) <(printf 'er/moved:3\nshort:short\n')
	done
	STATUS=4 refused 'omits a directory whose path exceeds' restore 0.5.0/omits.tar --into omits
	grep -x short "$OTHER/mnt/omits/short"

	spoil 0.3.0/next.tar 'new in 0.3.0' # that version has no checksum for each file
	refused "possibly damaged file .*: docs/0.3.0$" restore 0.3.0/full.tar bad --path docs --into rest --skip-damaged
	[ ! -e "$OTHER/mnt/rest/0.3.0" ]
	seq 15000 | cmp - "$OTHER/mnt/rest/numbers"
}

test_a_deep_directory_is_omitted_and_reported() {
	local long

	omits() { STATUS=4 refused "omits a directory whose path exceeds 16 KiB: alice/000" "$@"; }
	at_the_bottom() { # at_the_bottom FROM TO: renames
		perl -e 'chdir shift; $n = shift; mkdir($n), chdir($n) for 1 .. 70;
			rename $ARGV[0], $ARGV[1] or die' "$MNT/homes/alice" "$long" "$@"
	}
	export_store
	cd "$T"
	long=$(printf %0250d 0)
	mkdir -p "$MNT/homes/alice"
	echo hers | tee "$MNT/homes/zoe" >"$MNT/homes/file"
	"$PAXFS" backup deep0 --path homes
	at_the_bottom "$MNT/homes/file" file
	omits "$PAXFS" backup deep1 --path homes --base deep0 --quiet
	omits "$PAXFS" backup deep2 --path homes --base deep1 -o json
	grep '^{' out | jq -e '.omissions == 1 and .omitted[0].reason == "too_deep"'
	omits "$PAXFS" backup --verify deep{0,1,2}
	omits restore deep{0,1,2}
	cmp "$MNT/homes/zoe" "$OTHER/mnt/homes/zoe"
	restore deep{0,1,2} --path zoe --into homes/zoe2
	omits "$PAXFS" backup deep.gz --path homes --compress gzip
	[ "$(tar -xOf deep.gz zoe)" = hers ]

	at_the_bottom file "$MNT/homes/back"
	rm -r "$MNT/homes/alice"
	"$PAXFS" backup deep3 --path homes --base deep2
	"$PAXFS" backup --verify deep{0..3} | grep 'deep2: .*INCOMPLETE'
	restore deep{0..3} --into homes/whole
	diff -r "$MNT/homes" "$OTHER/mnt/homes/whole"
}

stalled_backup() { # its reader takes one byte and no more: sets pid
	rm -f "$T/fifo"
	mkfifo "$T/fifo"
	env --default-signal=INT "$PAXFS" backup "$T/fifo" &
	pid=$!
	exec 5<"$T/fifo"
	timeout 60 head -c 1 <&5 >/dev/null
	has_snapshot
}
ends_with() {
	local rc=0

	wait "$pid" || rc=$?
	[ $rc -eq "$1" ] || die "status $rc, not $1"
}

test_an_interrupted_backup_leaves_nothing() {
	export_store
	for signal in INT TERM; do
		stalled_backup
		kill -$signal "$pid"
		ends_with $((128 + $(kill -l $signal)))
		no_snapshot
	done
	stalled_backup
	exec 5<&-
	ends_with 1
	no_snapshot

	mkdir "$T/small"
	mount -t tmpfs -o size=2m none "$T/small"
	refused "No space left" "$PAXFS" backup "$T/small/b"
	[ -z "$(ls -A "$T/small")" ]
	no_snapshot
	# A mount has no files without names.
	(ulimit -f 2048 && refused "File too large" "$PAXFS" backup "$OTHER/mnt/acl/heir/b")
	"$PAXFS" backup "$OTHER/mnt/acl/heir/c"
	[ "$(ls -A "$OTHER/mnt/acl/heir")" = c ]

	stalled_backup
	kill -KILL "$pid"
	ends_with 137
	has_snapshot
	# This spares the minute until the session expires.
	"$PAXFS" clients --evict "$("$PAXFS" clients -o json | jq -r '.[] | select(.name == "paxfs command").id')"
	until_true 60 no_snapshot
}

test_only_a_lost_snapshot_is_called_deleted() {
	export_store
	cd "$T"
	head -c 24M /dev/zero >"$MNT/ahead" # more than the backup reads ahead
	"$PAXFS" snapshot create doomed
	rm "$MNT/ahead"
	mkdir "$MNT/young" young
	"$PAXFS" mount "$PAXFS_ENDPOINTS" young -o subdir=/young
	refused "no such directory" "$PAXFS" backup no --snapshot doomed --path "$T/young"
	refused "does not have the mount's directory" "$PAXFS" snapshot diff doomed --path "$T/young"
	umount young
	mkfifo slow
	refused "deleted or broken meanwhile" "$PAXFS" backup slow --snapshot doomed &
	{ head -c 1; "$PAXFS" snapshot rm doomed; cat; } <slow >/dev/null
	wait $!
}

other_down() { "$PAXFS" local down --force --data "$OTHER/data"; }
other_up() { "$PAXFS" local up --data "$OTHER/data" --mount "$OTHER/mnt"; }
other_backup() { "$PAXFS" backup --endpoints "$(cat "$OTHER/data/endpoints")" --path /reset "$@"; }
overwrite() { # overwrite FILE BLOCK TEXT: the mtime does not show it
	echo "$3" | dd of="$OTHER/mnt/reset/$1" bs=32k seek="$2" conv=notrunc,fsync status=none
	touch -d @1 "$OTHER/mnt/reset/$1"
}

# The small file gets the same data version twice. Block 1 of the large one goes back without a write.
test_a_store_from_old_disk_images() {
	local wrong=

	cd "$T"
	mkdir "$OTHER/mnt/reset"
	head -c 2M /dev/urandom >"$OTHER/mnt/reset/large"
	overwrite small 0 AAAA
	other_backup common --blocks
	other_down
	cp -a "$OTHER/data" image
	other_up
	overwrite small 0 BBBB
	overwrite large 1 BBBB
	for how in --quiet --blocks; do other_backup lost$how $how; done
	other_down
	rm -r "$OTHER/data"
	mv image "$OTHER/data"
	other_up
	overwrite small 0 CCCC
	for block in 2 3; do overwrite large $block CCCC; done
	for n in 1 2; do # these take the snapshot ids of the lost backups
		other_backup next$n --blocks --base common -o json | jq -e '.stored_bytes == 65536 + 5'
	done
	for how in --quiet --blocks; do
		other_backup after$how $how --base lost$how 2>out
		restore {lost,after}$how --into back$how
		diff -r "$OTHER/mnt"/{reset,back$how} && grep 'no record of lost' out || wrong+=" $how"
	done
	[ -z "$wrong" ] || die "wrong with$wrong"
	touch "$OTHER/mnt/reset"/*
	other_backup touched --base after--quiet | grep '0 changed files'
}

run_tests
