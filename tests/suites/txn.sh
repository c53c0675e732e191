#!/bin/bash
# Programs leave the same tree inside a transaction as outside. Each step runs in $DISK as it is, and in $A
# through `paxfs txn`; $B is compared.
# shellcheck disable=SC2016 # the steps expand their own variables
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "$0")/../system/lib/namespace_lib.sh"
# shellcheck source=tests/suites/suite_lib.sh
. "$(dirname "$0")/suite_lib.sh"
export GIT_CONFIG_NOSYSTEM=1 GIT_CONFIG_GLOBAL=/dev/null
export GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a@b GIT_COMMITTER_NAME=a GIT_COMMITTER_EMAIL=a@b
export SOURCE=$T/source
[ -z "$QUICK" ] || MODES=${MODES#one }

sources() { # sources HEADERS C_FILES
	mkdir -p "$SOURCE/tree"
	cd "$SOURCE/tree"
	cp -a "$1" include
	head -c 3000000 /dev/urandom >large
	truncate -s 5M holes
	echo end >>holes
	ln large second-name
	ln -s include/none dangling
	mkfifo fifo
	install -d -m 2750 -o 12 -g 34 private
	install -m 4711 -o 12 large private/setuid
	setfattr -n user.note -v hello large
	setfacl -m u:56:r holes
	tar --xattrs --acls -cf ../tree.tar .
	c_project ../project "$2"
	git init -q -b one ../repo
	cd ../repo
	cp -r "$1" a
	git add .
	git commit -qm one
	git checkout -qb two
	git mv a b
	find b -name '[a-m]*.h' -exec sed -i '1i/* two */' {} +
	find b -name '[n-p]*.h' -delete
	git add . && git commit -qm two
}

# Without times, which differ between two runs, and without git's own files, which hold times.
listing() {
	cd "$1"
	find . -name .git -prune -o -type f -printf '%p %m %U %G %s %n\n' -o -printf '%p %y %m %U %G %l\n' | sort
	find . -name .git -prune -o -type f -print0 | sort -z | xargs -0r sha256sum
	find . -name .git -prune -o ! -type l -print0 | sort -z | xargs -0r getfattr -hdm '^(user|system)\.'
}
in_txn() {
	if [ "$MODE" = disk ]; then sh -ec "$1"; else "$PAXFS" txn -q -- sh -ec "$1"; fi
}
step() { # step DIR SCRIPT: DIR is compared afterwards
	(cd "$DISK" && sh -ec "$2")
	(cd "$A" && in_txn "$2")
	diff <(listing "$DISK/$1") <(listing "$B/$1")
}
step_with_times() {
	step "$@"
	diff <(tree_list "$DISK/$1") <(tree_list "$B/$1")
}

checkout() {
	step repo 'git clone -q -b one "$SOURCE/repo" repo'
	step repo 'git -C repo checkout -q two'
	git -C "$B/repo" fsck --full --strict
}
status_hashes_nothing() { # once the first one has noted the ctimes of the commit
	cd "$B/repo"
	[ -z "$(git status --porcelain)" ]
	git diff-files --quiet
	# git itself reads files again that are as new as its index.
	touch -d '+1 minute' .git/index
	strace -fo "$T/opened" -e trace=openat git status --porcelain >"$T/status"
	[ ! -s "$T/status" ]
	grep -q '\.git/index' "$T/opened"
	fails grep '\.h"' "$T/opened"
}
build() {
	step project 'cp -r "$SOURCE/project" .; make -s -j2 -C project'
	make -q -C "$B/project"
	"$B/project/prog"
	step project 'cd project; echo "int more;" >>f1.c; rm f1.o; make -s'
	make -q -C "$B/project"
}
database() {
	step db 'mkdir db; sqlite3 db/a "create table t(k integer primary key, v);
		insert into t select value, hex(zeroblob(200)) from generate_series(1, 2000)"'
	step db 'sqlite3 db/a "update t set v = k where k % 7 = 0; delete from t where k > 1500; vacuum"'
	[ "$(sqlite3 "$B/db/a" 'pragma integrity_check; select count(*) from t' | xargs)" = 'ok 1500' ]
}
packages() { # from local tarballs, without a registry
	local name

	export npm_config_cache=$T/npm npm_config_offline=true npm_config_audit=false npm_config_fund=false
	export npm_config_update_notifier=false
	mkdir -p "$SOURCE/app"
	cd "$SOURCE/app"
	echo '{"name": "app", "version": "1.0.0"}' >package.json
	for name in one two three; do
		mkdir -p "../$name/package"
		cp -r ../tree/include "../$name/package"
		printf '#!/usr/bin/env node\nconsole.log("%s")\n' $name >"../$name/package/main.js"
		printf '{"name": "%s", "version": "1.0.0", "bin": "main.js"}' $name >"../$name/package/package.json"
		tar -C "../$name" -czf $name.tgz package
	done
	npm install ./*.tgz
	step app 'cp -r "$SOURCE/app" .; cd app; npm ci'
	step app 'cd app; npm ci' # removes node_modules first
	[ "$("$B/app/node_modules/.bin/two")" = two ]
}

suite() {
	local headers=/usr/include/linux files=40

	if [ "$MODE" = view ]; then
		skip "transactions do not nest"
		return
	fi
	[ ! "$QUICK" ] || headers=/usr/include/linux/netfilter_bridge files=2
	[ -d "$SOURCE" ] || check "sources" sources $headers $files
	check "tar -x" step_with_times x 'mkdir x; tar --xattrs --acls -C x -xf "$SOURCE/tree.tar"'
	check "cp -a" step_with_times copy 'cp -a x copy'
	check "sed -i" step copy 'find copy -name "*.h" -exec sed -i s/define/DEFINE/ {} +'
	check "rsync" step_with_times copy 'touch copy/surplus; rsync -aHAX --delete "$SOURCE/tree/" copy/'
	check "rm -r" step . 'rm -r x copy/include'
	check "git checkout" checkout
	check "git status hashes nothing" status_hashes_nothing
	check "make" build
	check "sqlite3" database
	[ "$QUICK" ] || check "npm ci" packages
}
run_suite
