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

run_tests
