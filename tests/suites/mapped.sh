#!/bin/bash
# Programs that map their files: SQLite, LMDB, a linker, git.
# shellcheck source=tests/suites/suite_lib.sh
. "$(dirname "$0")/suite_lib.sh"
export GIT_CONFIG_NOSYSTEM=1 GIT_CONFIG_GLOBAL=/dev/null

mapped_sql() { sqlite3 -batch -bail -cmd '.timeout 120000' -cmd 'PRAGMA mmap_size=100000000' "$@"; }
has_rows() { # has_rows DB N
	[ "$(sqlite3 "$1" 'PRAGMA integrity_check; SELECT count(*), max(n) FROM t' | xargs)" = "ok $2|$2" ]
}
NEXT_ROW='INSERT INTO t SELECT count(*) + 1, randomblob(300) FROM t;'

sqlite_in_turns() { # sqlite_in_turns COMMITS: one shell, with a connection on each mount
	local i
	sqlite3 "$A/turns.db" 'CREATE TABLE t(n, filler)'
	{
		printf '%s\n' '.connection 1' ".open $B/turns.db" 'PRAGMA mmap_size=100000000;'
		for i in $(seq "$1"); do
			printf '%s\n' ".connection $((i % 2))" "$NEXT_ROW" 'SELECT count(*) FROM t;'
		done
	} | mapped_sql "$A/turns.db" >"$DISK/counts"
	diff <(echo 100000000 && echo 100000000 && seq "$1") "$DISK/counts"
	has_rows "$B/turns.db" "$1"
}

stat_often() { exec perl -e 'stat $ARGV[0], select undef, undef, undef, 0.0005 while -e $ARGV[1]' "$1" "$DISK/busy"; }
repeat() { while [ -e "$DISK/busy" ]; do "$@"; done; }
writers_and_onlookers() { # writers_and_onlookers FILE READER: waits for the writers that were started
	local reader rc=0
	touch "$DISK/busy"
	stat_often "$1" &
	repeat "$2" "$1" >/dev/null &
	reader=$!
	wait_all || rc=$?
	rm "$DISK/busy"
	wait $reader || rc=$?
	wait
	return $rc
}

read_rows() { yes 'SELECT sum(n) FROM t;' | head -n 50 | mapped_sql "$1"; }
add_rows() { yes "BEGIN IMMEDIATE; $NEXT_ROW COMMIT;" | head -n "$2" | mapped_sql -cmd 'PRAGMA wal_autocheckpoint=4' "$1"; }
sqlite_at_once() { # sqlite_at_once JOURNAL_MODE COMMITS
	local db=$1.db dir
	sqlite3 "$A/$db" "PRAGMA journal_mode=$1; CREATE TABLE t(n, filler)"
	for dir in "$A" "$B" "$A"; do in_background add_rows "$dir/$db" "$2"; done
	writers_and_onlookers "$B/$db" read_rows
	has_rows "$B/$db" $((3 * $2))
}

lmdb_pairs() { seq -f "$1-%06g" "$2" | sed p; } # each key is its own value
lmdb_add() { lmdb_pairs "$2" "$3" | mdb_load -T -n "$1"; }
lmdb_read() { mdb_dump -n "$1"; }
lmdb_has() { # lmdb_has DB PAIRS WRITER...
	local writer
	diff <(for writer in "${@:3}"; do lmdb_pairs "$writer" "$2"; done) <(mdb_dump -n -p "$1" | sed -n 's/^ //p')
}
lmdb_create() { printf '%s\n' VERSION=3 format=print type=btree mapsize=104857600 HEADER=END DATA=END | mdb_load -n "$1"; }
lmdb_at_once() { # lmdb_at_once PAIRS: mdb_load commits after each hundred
	local writer
	lmdb_create "$A/once.mdb"
	for writer in a b c; do in_background lmdb_add "$A/once.mdb" $writer "$1"; done
	writers_and_onlookers "$A/once.mdb" lmdb_read
	lmdb_has "$B/once.mdb" "$1" a b c
}

link_and_run() { # gold writes its output through a mapping
	local i from=$A to=$B
	for i in $(seq "$1"); do
		gcc -c -x c -o "$DISK/prog.o" - <<-END
			__asm__(".pushsection .data; a: .fill 1000000, 1, $i; .popsection");
			extern char a[];
			int main(void) { return a[999999] != $i; }
		END
		gcc -fuse-ld=gold -Wl,--mmap-output-file -o "$from/prog" "$DISK/prog.o"
		"$to/prog"
		gcc -fuse-ld=gold -o "$DISK/prog" "$DISK/prog.o"
		cmp "$DISK/prog" "$to/prog"
		read -r from to <<<"$to $from"
	done
}

git_packs() { # git maps packs and their indexes; small windows make it map them again and again
	local git=(git -c core.packedGitWindowSize=8k -c core.packedGitLimit=32k -c user.name=a -c user.email=a@b)
	git init -q "$DISK/repo"
	cp -r /usr/include/linux/netfilter "$DISK/repo"
	git -C "$DISK/repo" add .
	"${git[@]}" -C "$DISK/repo" commit -qm first
	"${git[@]}" clone -q --bare --template= "file://$DISK/repo" "$A/repo.git"
	"${git[@]}" -C "$B/repo.git" repack -qadf
	"${git[@]}" -C "$A/repo.git" fsck --full --strict
	cmp <(git -C "$DISK/repo" archive HEAD) <("${git[@]}" -C "$A/repo.git" archive HEAD)
}

suite() {
	local n=100
	[ ! "$QUICK" ] || n=20
	check "SQLite, two connections in turn" sqlite_in_turns $((2 * n))
	check "SQLite, 3 writers, rollback journal" sqlite_at_once delete $((n / 2))
	if [ "$MODE" != two ]; then # these two keep their locks and indexes in shared memory
		check "SQLite, 3 writers, write-ahead log" sqlite_at_once wal $n
		check "LMDB, 3 writers" lmdb_at_once $((100 * n))
	fi
	check "link on one, run on the other" link_and_run $((n / 10))
	check "git packs" git_packs
}
run_suite
