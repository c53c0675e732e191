#!/bin/bash
# fsbench.sh DIR: the file system benchmark on any directory. Prints lines "name value unit" (see README.md).
#
#   PARTS        the parts to run ("meta io dd tree sqlite git bulk"); there are also large, postgres and python
#   SCALE        multiplies counts and sizes (1)
#   FILEMB       MiB of the large file, before SCALE (512)
#   LARGEMB      MiB of the file of the part large, whatever SCALE is (2048)
#   COLD         1: drop the machine's page cache for the cold figures; 0: leave them out (1 if allowed)
#   PEER         the script of peers/ that has mounted DIR: cold figures then get a fresh mount
#   LIMIT        seconds after which a loop of meta or io ends early (25)
#   CMD_LIMIT    seconds after which a program such as cp counts as failed (120)
#   TREE_SRC     a directory that the part tree copies, instead of generated files
#   FSBENCH_BIN  the program fsbench (build/bench/fsbench of this tree); PAXFS: the binary (build/paxfs)
set -euo pipefail
export LC_ALL=C
build=$(dirname "$0")/../build
FSBENCH_BIN=${FSBENCH_BIN:-$build/bench/fsbench}
PAXFS=${PAXFS:-$build/paxfs}

die() {
	echo "fsbench.sh: $*" >&2
	exit 1
}

drop_caches() {
	[ "$COLD" = 1 ] || return
	[ -z "${PEER:-}" ] || "$PEER" remount || die "$PEER cannot mount again"
	sync
	echo 3 >/proc/sys/vm/drop_caches || die "cannot drop the page cache"
}

timed() { # timed FIGURE COMMAND...: the command's output goes to $tmp/out
	local TIMEFORMAT="$1 %R s"

	{ time timeout --foreground "${CMD_LIMIT:-120}" "${@:2}" >"$tmp/out" 2>"$tmp/err"; } 2>"$tmp/time" ||
		die "$1: exit status $? (124: over CMD_LIMIT) $(head -n 1 "$tmp/err")"
	cat "$tmp/time"
}

group_of() { "$PAXFS" where -o json "$1" | jq -e .group; }

# The figure rename_2dirs moves files from c0 to x0. On paxfs, measure the harder case: two groups.
separate_groups() {
	local from to

	mkdir "$1/c0"
	from=$(group_of "$1/c0")
	for _ in {1..400}; do # most directories stay near their parent, and a store may have only one group
		mkdir "$1/x0"
		to=$(group_of "$1/x0")
		[ "$to" = "$from" ] || break
		rmdir "$1/x0"
	done
	[ "$to" != "$from" ] || [ "$("$PAXFS" groups -e "$(findmnt -no SOURCE -T "$1")" -o json | jq '.groups | length')" -le 2 ] ||
		die "rename_2dirs: no new directory lies outside group $from"
	echo "rename_2dirs: from group $from to group $to" >&2
	# `where` is another client. If it has met a claim, the mount takes none there for up to 10 s.
	if getfattr -n paxfs.mount "$(findmnt -no TARGET -T "$1")" 2>&1 | grep -q 'claims_wanted [1-9]'; then sleep 10; fi
}

is_paxfs() { [ "$(findmnt -no FSTYPE -T "$1")" = fuse.paxfs ]; }

part_meta() {
	! is_paxfs "$1" || separate_groups "$1"
	"$FSBENCH_BIN" meta "$1"
}

part_io() {
	"$FSBENCH_BIN" io "$1"
}

part_large() {
	SCALE=1 FILEMB=${LARGEMB:-2048} "$FSBENCH_BIN" io "$1" | sed 's/^/large_/'
}

scaled() { awk -v count="$1" -v scale="${SCALE:-1}" 'BEGIN { print count * scale < 1 ? 1 : int(count * scale) }'; }

# Small writes may be a hundred times slower than large ones, so dd gets a few seconds, and the rate covers what it wrote.
part_dd() {
	local size begin micros bytes

	head -c "$(scaled "${FILEMB:-512}")M" /dev/urandom >"$tmp/noise"
	for size in 4k 1M; do
		sync
		begin=${EPOCHREALTIME/./}
		timeout --foreground "$(scaled 8)" dd if="$tmp/noise" of="$1/$size" bs=$size status=none ||
			[ $? -eq 124 ] || die "dd_$size failed"
		sync "$1/$size"
		micros=$((${EPOCHREALTIME/./} - begin))
		bytes=$(stat -c %s "$1/$size")
		cmp -n "$bytes" "$tmp/noise" "$1/$size" >&2 || die "dd_$size: the file differs"
		awk -v name="dd_$size" -v bytes="$bytes" -v micros=$micros 'BEGIN { printf "%s %.2f MB/s\n", name, bytes / micros }'
	done
	rm "$tmp/noise"
}

# tar would skip the reading if it wrote to /dev/null.
timed_tar() { # timed_tar FIGURE DIR BYTES
	# shellcheck disable=SC2016 # for the inner shell
	timed "$1" sh -c 'tar -cf - -C "$0" . | wc -c' "$2"
	[ "$(cat "$tmp/out")" = "$3" ] || die "$1: the archive has $(cat "$tmp/out") bytes, not $3"
}

part_tree() {
	local source=${TREE_SRC:-$tmp/tree} bytes

	[ -n "${TREE_SRC:-}" ] || { mkdir -p "$source"; "$FSBENCH_BIN" mktree "$source" 4000 1; }
	bytes=$(tar -cf - -C "$source" . | wc -c) # also brings the source into the page cache
	sync
	timed tree_copy cp -a "$source/." "$1"
	timed tree_sync sync "$1"
	if drop_caches; then timed_tar tree_tar_cold "$1" "$bytes"; fi
	timed_tar tree_tar_warm "$1" "$bytes"
	timed tree_find_warm find "$1" -type f -size +0
	timed tree_rm rm -rf "$1"
}

part_sqlite() {
	local rows

	rows=$(scaled 500)
	{
		echo "create table t(id integer primary key, v text);"
		seq -f "begin; insert into t(v) values('value number %g, and some padding to make a row'); commit;" "$rows"
		echo "select count(*) from t;"
	} >"$tmp/sql"
	sync
	timed sqlite sqlite3 "$1/db" <"$tmp/sql" | awk -v rows="$rows" '{ printf "sqlite_tx %.1f tx/s\n", rows / $2 }'
	[ "$(cat "$tmp/out")" = "$rows" ] || die "sqlite: the table has $(cat "$tmp/out") rows, not $rows"
}

pg() { # pg PROGRAM ARGUMENT...: PostgreSQL refuses to run as root
	local programs=(/usr/lib/postgresql/*/bin/"$1") user=()

	[ -x "${programs[-1]}" ] || die "$1 is missing: install the package postgresql"
	[ "$(id -u)" -ne 0 ] || user=(setpriv --reuid postgres --regid postgres --clear-groups)
	PGHOST=$tmp/pg "${user[@]}" env -C / timeout --foreground "${CMD_LIMIT:-120}" "${programs[-1]}" "${@:2}" \
		>"$tmp/out" 2>&1 || die "$1: exit status $? $(tail -n 1 "$tmp/out")"
}

stop_postgres() {
	[ ! -e "$dir/postgres/postmaster.pid" ] || pg pg_ctl stop -D "$dir/postgres" -m immediate
}

# The server listens only on a Unix socket, in a directory that only its user can enter.
part_postgres() {
	local clients

	mkdir -m 700 "$tmp/pg"
	chmod 711 "$dir" "$tmp"
	[ "$(id -u)" -ne 0 ] || chown postgres: "$1" "$tmp/pg"
	pg initdb --no-sync -A trust "$1"
	pg pg_ctl start -D "$1" -l "$tmp/pg/log" -o "-c listen_addresses= -k '$tmp/pg'"
	pg pgbench -i -s "$(scaled 4)" postgres
	for clients in 1 4; do
		sync
		pg pgbench -c $clients -T "$(scaled 8)" postgres
		awk -v name="pgbench_c$clients" '$1 == "tps" { printf "%s %.1f tx/s\n", name, $3 }' "$tmp/out"
	done
	stop_postgres
}

part_git() {
	local git=(git -C "$1" -c user.name=bench -c user.email=bench@localhost)

	export GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_SYSTEM=/dev/null
	"$FSBENCH_BIN" mktree "$1" 1500 2
	sync
	timed git_init "${git[@]}" init -q
	timed git_add "${git[@]}" add -A
	timed git_commit "${git[@]}" commit -q -m one
	timed git_status_warm "${git[@]}" status --short
	if drop_caches; then timed git_status_cold "${git[@]}" status --short; fi
	timed git_fsck "${git[@]}" fsck --no-progress
}

bulk_commands() { # bulk_commands DIR SUFFIX [PREFIX...]
	local dir=$1 suffix=$2

	shift 2
	mkdir "$dir" "$dir/tar"
	sync
	timed "bulk_tar_x$suffix" "$@" tar -xf "$tmp/bulk.tar" -C "$dir/tar"
	timed "bulk_cp_a$suffix" "$@" cp -a "$tmp/bulk" "$dir/cp"
	diff -r "$tmp/bulk" "$dir/tar" >&2 || die "bulk_tar_x$suffix: the tree differs"
	diff -r "$tmp/bulk" "$dir/cp" >&2 || die "bulk_cp_a$suffix: the tree differs"
	git -C "$dir/cp" init -q
	sync
	timed "bulk_git_add$suffix" "$@" git -C "$dir/cp" add -A
	git -C "$dir/cp" diff --quiet || die "bulk_git_add$suffix: the index differs from the tree"
}

median_ms() { # median_ms COMMAND...: of 21 runs
	local begin

	for _ in {1..21}; do
		begin=${EPOCHREALTIME/./}
		"$@" || die "$*: exit status $?"
		echo $((${EPOCHREALTIME/./} - begin))
	done | sort -n | awk 'NR == 11 { printf "%.1f ms\n", $1 / 1000 }'
}

part_bulk() {
	# shellcheck disable=SC2016 # for the inner shell
	local two=(sh -c 'echo 1 >"$0/a"; echo 2 >"$0/b"' "$1") txn

	export GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_SYSTEM=/dev/null
	mkdir "$tmp/bulk"
	"$FSBENCH_BIN" mktree "$tmp/bulk" 1000 3
	tar -cf "$tmp/bulk.tar" -C "$tmp/bulk" .
	bulk_commands "$1/plain" ""
	echo "two_files $(median_ms "${two[@]}")"
	is_paxfs "$1" || return 0
	txn=("$PAXFS" txn --mount "$(findmnt -no TARGET -T "$1")" --)
	bulk_commands "$1/txn" _txn "${txn[@]}"
	echo "two_files_txn $(median_ms "${txn[@]}" "${two[@]}")"
}

part_python() {
	local python=/usr/bin/python3 library start

	[ -x $python ] || die "$python is missing: install the package python3"
	library=$($python -I -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')
	mkdir "$1/lib"
	tar -c -C "${library%/*}" --exclude 'config-*' --exclude test "${library##*/}" | tar -x -C "$1/lib"
	start=(env -i PYTHONHOME="$1" "$python" -s -c 'import argparse, asyncio, http.client, json, sys, unittest
assert json.__file__.startswith(sys.argv[1]), json.__file__' "$1")
	"${start[@]}" || die "Python does not start with its library in $1"
	sync "$1"
	median_ms "${start[@]}" | sed 's/^/python_start_warm /'
}

if [ $# -ne 1 ] || [ ! -d "$1" ]; then
	echo "usage: fsbench.sh DIR" >&2
	exit 2
fi
[ -x "$FSBENCH_BIN" ] || die "$FSBENCH_BIN is missing: run make helpers"
read -ra parts <<<"${PARTS:-meta io dd tree sqlite git bulk}"
for part in "${parts[@]}"; do
	declare -F "part_$part" >/dev/null || die "PARTS: there is no part $part (meta io dd tree sqlite git bulk large postgres python)"
done
if [ -z "${COLD:-}" ] && [ ! -w /proc/sys/vm/drop_caches ]; then
	echo "fsbench.sh: cannot drop the page cache, so no cold figures" >&2
	COLD=0
fi
export COLD=${COLD:-1}
[[ $COLD == [01] ]] || die "COLD must be 0 or 1: $COLD"
dir=$(mktemp -d "$(realpath "$1")/fsbench.XXXXXX")
tmp=$(mktemp -d)
trap '(stop_postgres) || true; rm -rf "$dir" "$tmp"' EXIT
trap 'exit 1' INT TERM
for part in "${parts[@]}"; do
	mkdir "$dir/$part"
	"part_$part" "$dir/$part"
	rm -rf "${dir:?}/$part"
done
