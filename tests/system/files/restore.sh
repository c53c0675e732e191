#!/bin/bash
# The ways back from one chain, in $T/d: with and without a store, in parts, and after interruptions.
# shellcheck source=tests/system/lib/mirror_lib.sh
. "$(dirname "$0")/../lib/mirror_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"
export TMPDIR=$T LC_ALL=C
unset PAXFS_ENDPOINTS # only `at a` has a store

begin() {
	cd "$(mktemp -d "$T/case.XXXX")"
	cp -a "$T/d" d
}
describe() ( # describe DIR
	cd "$1"
	find . -printf '%p %y %m %U:%G %T@ %l\n' ! -type d -printf '%p %n %s\n' | sort
	find . -type f -print0 | sort -z | xargs -0 cksum
	find . -print0 | sort -z | xargs -0 getfattr -h -d -m '^(user\.|system\.posix|security\.cap)'
)
is_exact() { describe "$1" | diff -a "$T/planted" -; }

test_start() {
	site_up a --nodes 1 --groups 2
	mkdir -p "$T"/{d,outside} "$A"/{projects,shut/in}
	cd "$A"
	echo gone >projects/gone.txt
	random_file image 3M
	echo middle | dd of=sparse bs=1M seek=2 status=none
	truncate -s 4M sparse
	echo tool | tee shut/in/$'odd\n\xff' >projects/tool
	chown 7:8 projects/tool
	chmod 4551 projects/tool
	setcap cap_net_raw+p projects/tool
	setfattr -n user.note -v 1 projects/tool projects
	ln projects/tool tool
	ln -s "$T/outside" link
	mknod null c 1 3
	mkfifo fifo
	setfacl -m u:9:rx,d:u:9:r . projects
	chmod 0 shut
	at a backup --dir "$T/d" --blocks
	rm projects/gone.txt
	echo changed | dd of=image bs=1M seek=1 conv=notrunc status=none
	at a backup --dir "$T/d" --blocks --compress zstd
	echo plan >projects/plan.txt
	at a backup --dir "$T/d" --blocks
	describe . >"$T/planted"
}

test_list_and_search() {
	found() { "$PAXFS" backup --list -o json "$@" | jq -r '(.archive | split("/")[-1][:4]) + .path' | xargs; }
	begin
	[ "$("$PAXFS" backup --list d -q | wc -l)" = "$(find "$A" -printf . | wc -c)" ]
	"$PAXFS" backup --list d | grep -E '^file +4551 +7 +8 +5 .* tool$'
	[ "$(found d --path /projects/)" = '002-projects 002-projects/plan.txt 002-projects/tool' ]
	[ "$(found d/*/*/001-* --path tool)" = 001-tool ]
	[ "$(found d --name '[gp]*.txt')" = '000-projects/gone.txt 002-projects/plan.txt' ]
	[ "$(found d/*/*/00[12]-* --name /tool)" = '001-tool 002-tool' ]
	[ "$(found d --name '*' --path projects/gone.txt)" = 000-projects/gone.txt ]
	refuses 1 'no name that matches' "$PAXFS" backup --list d --name none
	refuses 1 'none is not in' "$PAXFS" backup --list d --path none
	refuses 2 'needs --list' "$PAXFS" backup d --name x
	refuses 2 'takes only' "$PAXFS" backup --list --dir d
	truncate -s 1000 d/*/*/000-*
	refuses 1 'cut short' "$PAXFS" backup --list d --name plan.txt
	grep ' projects/plan.txt$' "$T/refusal"
}

killed_at() { # killed_at SYSTEM_CALL N: restores into `out`
	ASAN_OPTIONS=detect_leaks=0 strace -o trace -e "trace=$1,syncfs" -e "inject=$1:signal=KILL:when=$2" \
		-e inject=syncfs:retval=0 "$PAXFS" restore -q d --local out
}

test_a_local_restore() {
	begin
	setfacl -m d:u:5:rwx .
	"$PAXFS" restore d --local out -o json | jq -e '.into == "out" and .refused == 0'
	is_exact out
	[ "$(stat -c %t:%T out/null)" = 1:3 ]
	[ "$(stat -c %b out/sparse)" -lt 256 ]
	refuses 1 'out is not empty' "$PAXFS" restore d --local out
	is_exact out
	"$PAXFS" restore d --local one --path tool
	[ "$(ls -A one) $(stat -c %h:%a one/tool)" = 'tool 1:4551' ]
	type_page operate/backups 'Get files without a store' '' 's|/backup/paxfs|d|'
	refuses 2 'takes no --into' "$PAXFS" restore d --local new --into new
	refuses 1 'Not a directory' "$PAXFS" restore d --local one/tool
	refuses 1 'cannot create' "$PAXFS" restore d --local new/below
	printf damage | dd of="$(echo d/*/*/000-*)" bs=1M seek=2 conv=notrunc status=none
	refuses 1 'damaged file: image' "$PAXFS" restore d --local new
	[ ! -e new ]
	refuses 1 'left out 1 damaged file' "$PAXFS" restore d --local new --skip-damaged
	cmp new/sparse "$A/sparse"
}

test_a_local_restore_without_privileges() {
	begin
	killed_at unlinkat 2 || [ $? = 137 ]
	chown -hR 0:0 out
	for dir in out new; do
		refuses 4 'stays private' setpriv --bounding-set=-all "$PAXFS" restore d --local $dir
		[ "$(stat -c %a $dir $dir/{tool,shut} | xargs)" = '700 551 0' ]
		cmp $dir/image "$A/image"
	done
	grep 'null: cannot restore the device' "$T/refusal"
}

test_a_local_restore_resumes_after_each_kill() {
	local call n
	begin
	for call in write mkdirat ftruncate linkat unlinkat; do
		for ((n = 1; ; n++)); do
			rm -rf out
			if killed_at $call $n; then break; else [ $? = 137 ]; fi
			killed_at $call 1000
			is_exact out
		done
		[ $n -gt 1 ]
	done
}

test_a_local_restore_spares_other_files() {
	begin
	(ulimit -f 1500 && refuses 1 'resumes it: image: File too large' "$PAXFS" restore d --local out)
	refuses 1 'marks another restore' "$PAXFS" restore d/*/*/001-* --local out
	refuses 1 'is running' flock out "$PAXFS" restore d --local out
	chown 7 out
	refuses 1 'marker does not count' "$PAXFS" restore d --local out
	chown 0 out
	chmod 777 out
	refuses 1 'marker does not count' "$PAXFS" restore d --local out
	chmod 700 out
	mkdir aside
	touch empty
	echo mine >out/image
	ln -s "$T/outside" out/projects
	ln empty out/sparse
	for name in image projects sparse; do
		refuses 1 "$name: .*move it aside" "$PAXFS" restore d --local out
		mv out/$name aside
	done
	"$PAXFS" restore d --local out
	is_exact out
	[ "$(cat aside/image empty && ls -A "$T/outside")" = mine ]
}

test_a_local_restore_compares_holes() {
	begin
	killed_at unlinkat 2 || [ $? = 137 ]
	for mib in 0 3; do
		cp "$A/sparse" out
		echo mine | dd of=out/sparse bs=1M seek=$mib conv=notrunc status=none
		refuses 1 'sparse: .*move it aside' killed_at write 1000
	done
	cp --sparse=never "$A/sparse" out
	killed_at write 1000
	is_exact out
}

test_a_skipped_file_may_be_half_written() {
	begin
	(ulimit -f 1500 && refuses 1 'image: File too large' "$PAXFS" restore d --local out)
	rm d/*/*/001-*
	refuses 1 'may be incomplete or wrong' "$PAXFS" restore d --local out --skip-damaged
	[ -s out/image ]
}

test_invalid_archives_stay_inside() {
	local link="1 2 120777 2 a $T/outside" before
	begin
	before=$(stat -c '%a %y %z' "$T/outside")
	for entries in '1 2 100644 1 ../../outside/f' '1 2 40755 2 ..' "$link;2 3 100644 1 f" \
		"$link;1 3 40755 2 a;2 4 100644 1 f" "$link;1 2 40755 0 b;2 4 100644 1 f" '1 2 100644 0 unknown'; do
		tr ';' '\n' <<<"$entries" | "$PROG/synthetic_backup" >archive
		refuses 1 'nvalid\|unknown: No such' "$PAXFS" restore archive --local out
		rm -rf out
	done
	[ "$(stat -c '%a %y %z' "$T/outside")" = "$before" ]
}

test_a_deep_tree_needs_few_descriptors() {
	begin
	seq 300 | sed "s/.*/& & 40755 2 $(printf %050d 0)/" | "$PROG/synthetic_backup" >archive
	(ulimit -n 32 && "$PAXFS" restore archive --local out)
	[ "$(find out -mindepth 300 -printf %m)" = 755 ]
}

# The limit is 200 MiB for a million files. Hard links cost the most, so each file has a name elsewhere.
test_memory_for_many_files() {
	local files=${FILES:-100000} command peaks
	! ldd "$PAXFS" | grep 'lib.san' || skip 'a sanitizer takes memory of its own'
	begin
	for count in 1 "$files"; do seq -w "$count" | sed 's/.*/1 & 100644 2 &/' | "$PROG/synthetic_backup" >"$count.tar"; done
	mkdir out
	for command in 'backup --list' 'restore --local out'; do
		peaks=()
		for count in 1 "$files"; do
			unshare -m sh -c "mount -t tmpfs -o nr_inodes=0 none out && /usr/bin/time -f %M -o peak $PAXFS $command $count.tar" >/dev/null
			peaks+=("$(<peak)")
		done
		note "$command: ${peaks[1]} KiB for $files files"
		[ $((peaks[0] + (peaks[1] - peaks[0]) * 1000000 / files)) -lt $((200 * 1024)) ]
	done
}

plant_home() { # plant_home NAME: and its `archive`
	mkdir "$A/$1"
	at a volume create "$1/v" --inodes 77
	random_file "$A/$1/v/f" 20M
	touch "$A/$1/z"
	at a backup archive --path "$1"
}
traced() { # traced INTO PATH STRACE_OPTION...
	PAXFS_KEY_DIR=$T/a/keys ASAN_OPTIONS=detect_leaks=0 strace -o trace -P "$PWD/archive" -e trace=pread64 "${@:3}" \
		"$PAXFS" restore -e "$(endpoints_of a)" archive --into "$1" ${2:+--path "$2"}
}
# A restore queues only 16 MiB, so it has written a part of the file before its last read.
cut_short() { # cut_short INTO [PATH]
	traced "$1" "${2:-}"
	rm -r "${A:?}/$1"
	traced "$1" "${2:-}" -e "inject=pread64:signal=KILL:when=$(grep -c ^pread trace)" || [ $? = 137 ]
}

test_a_single_file_resumes() {
	begin
	plant_home lone
	cut_short lone/copy v/f
	refuses 1 'name a new file' at a restore archive --path v/f --into lone/z
	at a restore archive --path v/f --into lone/copy
	cmp "$A"/lone/{v/f,copy}
	[ "$(ls -A "$A/lone")" = $'copy\nv\nz' ]
}

test_a_restore_into_a_store_resumes() {
	local inode
	begin
	plant_home home
	at a backup other --path home
	cut_short killed
	inode=$(stat -c %i "$A/killed/v/f")
	refuses 1 'not empty.*marks another restore' at a restore other --into killed
	refuses 1 'not empty.*marks another restore' at a restore archive --path v --into killed
	chown 7 "$A"/killed/.paxfs-restore-*
	refuses 1 'not empty' at a restore archive --into killed
	chown 0 "$A"/killed/.paxfs-restore-*
	echo mine >"$A/killed/z"
	refuses 1 'resumes it: z: .*move it aside' at a restore archive --into killed
	mv "$A/killed/z" aside
	at a restore archive --into killed
	diff <(describe "$A/home") <(describe "$A/killed")
	[ "$(stat -c %i "$A/killed/v/f") $(<aside)" = "$inode mine" ]
	refuses 1 'not empty' at a restore archive --into killed
	at a volume ls | grep -E 'killed/v .*77|77 .*killed/v'
}

test_a_path_needs_only_its_archives() {
	gives() { "$PAXFS" restore --local out --path "$@" && cmp "out/${1##*/}" "$A/$1" && rm -r out; }
	begin
	cp d/*/*/000-* full
	cp d/*/*/002-* last
	gives projects/plan.txt last
	gives tool full last
	gives tool full unplugged last
	refuses 1 'needs archive 000 of its chain: tool' gives tool last
	refuses 1 'name no other one before it' gives tool last full
	truncate -s 100 d/*/*/001-*
	gives tool d
	rm d/*/*/001-*
	refuses 1 'needs archive 001 of its chain: image' gives image d
	at a backup foreign --path projects
	refuses 1 'damaged' gives tool foreign last
	[ ! -e out ]
	at a restore d --path tool --into single
	cmp "$A"/{tool,single}
}

run_tests
