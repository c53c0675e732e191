#!/bin/bash
# The lints see what they are for: each is run on a tree with one flaw, and on one without.
# shellcheck disable=SC2016 # the flaws are quoted on purpose
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
failures=0
unset LINT_FILES LINT_RECORDED CPPCHECK_ALL
export STAMPS=$tmp/stamps

# A small tree without flaws.
fresh_tree() {
	rm -rf "${tmp:?}/tree"
	mkdir -p "$tmp/tree"/{base,consensus,fs,kv,tools}
	for folder in . base consensus fs kv tools; do
		echo "# x" >"$tmp/tree/$folder/README.md"
	done
	printf '#include "base/a.h"\nint a_f(void)\n{\n\treturn 0; /* time(NULL) */\n}\n' \
		>"$tmp/tree/base/a.c"
	printf 'int a_f(void);\n' >"$tmp/tree/base/a.h"
	printf 'int main(void)\n{\n\treturn 0;\n}\n' >"$tmp/tree/tools/x_main.c"
}

# sees LINT TEXT FILE CONTENT: the lint fails on the flaw and names it.
sees() {
	local lint=$1 text=$2 file=$3 content=$4 out

	fresh_tree
	mkdir -p "$(dirname "$tmp/tree/$file")"
	printf '%b' "$content" >"$tmp/tree/$file"
	if out=$("$here/$lint" "$tmp/tree" 2>&1); then
		echo "$lint: did not see: $text"
		failures=$((failures + 1))
	elif ! grep -qF -- "$text" <<<"$out"; then
		printf '%s: expected "%s", got: %s\n' "$lint" "$text" "$out"
		failures=$((failures + 1))
	fi
}

accepts() {
	local lint=$1 file=$2 content=$3

	fresh_tree
	mkdir -p "$(dirname "$tmp/tree/$file")"
	printf '%b' "$content" >"$tmp/tree/$file"
	if ! "$here/$lint" "$tmp/tree" >"$tmp/out"; then
		echo "$lint: refused a good tree: $(<"$tmp/out")"
		failures=$((failures + 1))
	fi
}

# Which files an analyser gets, and in which order. grep plays the analyser.
selects_files() (
	# shellcheck source=tests/lint/common.sh
	. "$here/common.sh"
	unset "${!GIT_@}" # a hook of git names its own repository there
	is() { [ "$2" = "$3" ] || problem "$1: got '$3', not '$2'"; }
	counts() { { printf '%s\n' *.c | analyse_each "${1:-}" grep good {} || echo 1; } | tr -c 0-9 ' ' | xargs; }
	order() { printf '%s\n' *.c | newest_first | xargs; }
	commit() { git add . && git -c user.name=t -c user.email=t@localhost commit -qm c; }

	mkdir "$tmp/repo" && cd "$tmp/repo" || exit
	echo good | tee a.c b.c c.c >inner.h
	echo '#include "outer.h"' >>a.c
	echo '#include "inner.h"' >outer.h
	is "one file" "1 0 2" "$(LINT_FILES=1 counts)"
	is "the rest" "2 1 0" "$(LINT_FILES=9 counts)"
	cp -r . ../copy && cd ../copy || exit
	is "a copy" "0 3 0" "$(counts)"
	is "other settings" "3 0 0" "$(counts other)"
	echo >>inner.h
	is "a changed header" "1 2 0" "$(counts)"
	echo bad >b.c
	is "a finding" "1 2 0 1" "$(counts)"
	is "the finding again" "1 2 0 1" "$(counts)"

	ANALYSED=$tmp/analysed CODE_FOLDERS=(.)
	record_analysed && echo new >>b.c && touch c.c || exit
	is "no history" "b.c a.c c.c" "$(order)"
	is "few recorded files" "b.c a.c" "$(LINT_RECORDED=1 order)"
	git init -q && commit && echo >>a.c && commit && echo >>c.c && touch b.c || exit
	is "history" "c.c a.c b.c" "$(order)"
	record_analysed && echo >>b.c && commit && git clone -q --depth 1 "file://$PWD" ../shallow || exit
	is "a shallow clone" "b.c a.c c.c" "$(cd ../shallow && order)"
	is "old files" base/young_buf.c "$(printf '%s\n' {base,moved}/buf.c base/young_buf.c | without_old_files)"
	finish
)
selects_files || failures=$((failures + 1))

# The runners count a skipped case apart, and fail an unknown one. A skip hides no failure.
counts_cases() (
	# shellcheck source=/dev/null
	. "$here/../parts.sh"
	parts_begin "$tmp/results"
	part cases env PAXFS=false PROG=. ONLY="a b c unknown" bash -c '. "$0"
		test_a() { skip why; }
		test_b() { true; }
		test_c() { skip why; false; }
		run_tests' "$here/../system/lib/lib.sh" >/dev/null
	parts_end
)
if out=$(counts_cases) || [[ $out != *$'\n1 skipped\n'*$'\n1 passed, 2 failed' ]]; then
	echo "the runners count wrongly: $out"
	failures=$((failures + 1))
fi

# A finding reaches the exit status. `make check` does without the analysers.
if ! command -v clang-tidy-22 >/dev/null; then
	echo "skip analyse.sh: clang-tidy is missing"
elif "$here/analyse.sh" tests/lint/model/flawed.c >/dev/null; then
	echo "analyse.sh: accepted a flawed file"
	failures=$((failures + 1))
fi

many_lines=$(printf '%0.s\\tx = 1;\\n' $(seq 71))

sees layering.sh 'base may not include "kv/k.h"' base/b.c '#include "kv/k.h"\n'
sees layering.sh 'consensus may not include "kv/k.h"' consensus/c.c '#include "kv/k.h"\n'
sees layering.sh 'fs may not include "kv/k.h"' fs/f.c '#include "kv/k.h"\n'
sees layering.sh 'kv/client may not include "kv/node/k.h"' kv/client/c.c '#include "kv/node/k.h"\n'
sees layering.sh 'kv/engine may not include "kv/k.h"' kv/engine/e.c '#include "kv/k.h"\n'
sees layering.sh 'tools/keys may not include "tools/cli/c.h"' tools/keys/k.c '#include "tools/cli/c.h"\n'
sees layering.sh 'observe/health may not include' observe/health/h.c '#include "observe/console/c.h"\n'
sees layering.sh 'tests/sim/world may not include' tests/sim/world/w.c '#include "tests/sim/faults/f.h"\n'
sees layering.sh 'kv/replica may not include "kv/node/k.h"' kv/replica/r.c '#include "kv/node/k.h"\n'
sees layering.sh 'kv/replica may not include "net/loop.h"' kv/replica/r.c '#include "net/loop.h"\n'
sees layering.sh 'kv/lease may not include "kv/node/k.h"' kv/lease/l.c '#include "kv/node/k.h"\n'
sees layering.sh 'kv/space may not include "kv/node/k.h"' kv/space/l.c '#include "kv/node/k.h"\n'
sees layering.sh 'kv/lease may not include "kv/replica/k.h"' kv/lease/l.c '#include "kv/replica/k.h"\n'
sees layering.sh 'is internal to its folder' tools/t.c '#include "kv/k_internal.h"\n'
sees layering.sh 'is not a file of this tree' base/b.c '#include "a.h"\n'
sees layering.sh '<uv.h> does not belong here' kv/k.c '#include <uv.h>\n'
sees layering.sh '<rocksdb/c.h> does not belong here' kv/k.c '#include <rocksdb/c.h>\n'
sees layering.sh '<fuse_lowlevel.h> does not belong here' fs/f.c '#include <fuse_lowlevel.h>\n'
sees layering.sh '<pthread.h> does not belong here' consensus/c.c '#include <pthread.h>\n'
accepts layering.sh kv/engine/rocks/engine_rocks.c '#include <rocksdb/c.h>\n#include "base/a.h"\n'
sees sizes.sh 'long_one: 71 lines, at most 70' base/b.c \
	"static int long_one(int a,\n\t\tint b)\n{\n$many_lines}\n"
accepts sizes.sh base/b.c "static int long_one(int a)\n{\n${many_lines#*n}}\n"
sees sizes.sh 'lines, at most 800' base/b.c "$(printf '%0.sx\\n' $(seq 801))"
sees sizes.sh '106 columns' base/b.c "$(printf '%0.sx' $(seq 106))\n"
sees sizes.sh '112 columns' base/b.c "$(printf '%0.s\\t' $(seq 14))\n"
sees names.sh 'basename a.c occurs more than once' kv/a.c '\n'
sees names.sh 'main() outside' tools/b.c 'int main(void)\n'
sees names.sh 'typedef of a struct' base/b.c 'typedef struct x x_t;\n'
sees names.sh 'belongs in the subfolder' tests/unit/base_b_test.c '\n'
sees names.sh 'name this entry in' kv/node/b.c '\tdatadir_has(&n->dir, "new");\n'
sees names.sh 'TODO' base/b.c '/* TODO: later */\n'
sees purity.sh 'time() in deterministic code' consensus/c.c '\tx = time(NULL);\n'
sees purity.sh 'rand() in deterministic code' fs/f.c '\treturn rand();\n'
sees purity.sh 'socket() in deterministic code' kv/client/client.c '\tfd = socket(1, 2, 3);\n'
sees purity.sh 'socket() in deterministic code' kv/node/node_wire.c '\tfd = socket(1, 2, 3);\n'
sees purity.sh 'time() in deterministic code' kv/replica/r.c '\tx = time(NULL);\n'
sees purity.sh 'time() in deterministic code' kv/lease/l.c '\tx = time(NULL);\n'
sees purity.sh 'time() in deterministic code' kv/space/l.c '\tx = time(NULL);\n'
sees purity.sh 'printf() in deterministic code' admin/a.c '\tprintf("x");\n'
sees purity.sh 'fputc() in deterministic code' admin/a.c '\tfputc(c, stderr);\n'
sees layering.sh 'admin may not include "tools/cli/c.h"' admin/a.c '#include "tools/cli/c.h"\n'
sees purity.sh 'errno, where' consensus/c.c '#include <errno.h>\n'
sees purity.sh 'errno, where' base/b.c '\treturn errno;\n'
accepts purity.sh kv/node/node.c '\tfd = socket(1, 2, 3);\n\treturn errno;\n'
accepts purity.sh consensus/c.c '\te->time(e);\n\tmy_time(1);\n\tf("time(");\n\t/* errno */\n'
sees processes.sh 'use child_start()' csi/c.c '\t*pid = fork();\n'
sees processes.sh 'use thread_start()' kv/k.c '\tpthread_create(&t, NULL, f, NULL);\n'
sees processes.sh 'use mount_scan_next()' tools/t.c '\tf = fopen("/proc/self/mountinfo", "re");\n'
sees processes.sh 'use base/proc.h' mount/m.c '\tsnprintf(p, n, "/proc/%d/stat", pid);\n'
sees processes.sh 'use base/proc.h' tools/t.c '\td = opendir("/proc");\n'
accepts processes.sh base/child.c '\tpid = fork();\n'
accepts processes.sh kv/k.c '/* fork() */\n\tis_fork(x);\n'
sees links.sh 'README.md:2: no file base/b.md' README.md '# x\n[a](base/a.c) [b](base/b.md)\n'
sees links.sh 'no heading base/README.md#y' kv/README.md '[y](../base/README.md#y)\n'
sees links.sh 'no heading kv/README.md#x' kv/README.md '```\n# x\n```\n[x](#x)\n'
sees links.sh 'base/b.c:1: no file docs/b.md' base/b.c '/* docs/b.md */\n'
sees links.sh 'not in the installed manual' docs/a.md '[a](../README.md)\n'
sees links.sh 'not in the installed manual' docs/use/a.md '[a](../internals/b.md)\n'
sees docs.sh 'use/a.md is not in the index' docs/use/a.md '# A\n'
sees docs.sh 'no test types "Fly"' docs/use/a.md '## Fly\n\n1. Go.\n\n       n1# true\n'
sees docs.sh '4000 words' docs/start/installing.md "$(seq 4000)"
accepts links.sh docs/a.md '## 1. A `b`\n[a](#1-a-b) [c](a.md#1-a-b) `f[1](x)` [d](https://d.example/)\n'
sees outside.sh 'outside of the repository' tools/README.md '..\x2fshared/bench\n'
accepts outside.sh tools/README.md '../bench/shared.sh\n'
sees readmes.sh 'net/README.md is missing' net/n.c '\n'
accepts readmes.sh base/b.c '\n'
help_rule='.PHONY: a help\nhelp:\n\t@echo "  help x"'
sees targets.sh 'make help does not list a:' Makefile "$help_rule\n"
accepts targets.sh Makefile "$help_rule; echo '  a x'\n"
sees words.sh 'docs/a.md:1: "roster": write membership' docs/a.md 'The roster lists them.\n'
sees words.sh '"a pass": write credential' man/a.1 'Makes a pass.\n'
sees words.sh '"room": write free space' tools/b.c '\t"usage:\\nroom is short"\n'
accepts words.sh docs/a.md 'The field `door` of [it](../kv/roster/README.md). Tests pass.\n'
accepts words.sh docs/internals/a.md 'The roster lists them.\n'
accepts words.sh tools/b.c '\tput(o, "door", door, "a b"); /* the door */\n'
sees advice.sh 'b.c:2: this advice has no row' tools/b.c '\n\tf("%s is bad: "\n\t  "delete it");\n'
sees advice.sh 'this advice has no row' kv/k.c '\tf("run `paxfs rescue`");\n'
accepts advice.sh tools/b.c '\tf("cannot delete %s"); /* "or delete it" */\n'
sees advice.sh 'no file of this row says "gone"' docs/internals/advice.md '| "gone" | `a.c` | none |\n'
sees advice.sh 'no test case a/b' docs/internals/advice.md '| "base/a.h" | `a.c` | `a/b` |\n'
sees advice.sh 'name a test' docs/internals/advice.md '| "base/a.h" | `a.c` | |\n'
accepts advice.sh docs/internals/advice.md '| "base/a.h" | `a.c` | none |\n'
lost='set -e ignores the failure of'
sees errexit.sh "t.sh:2: $lost A in" tests/system/t.sh 'f() {\n\t[ a ] && b\n\tc\n}\n'
sees errexit.sh "t.sh:1: $lost A in" bench/t.sh 'a "$(b)" && [ c ]; d\n'
sees errexit.sh "t.sh:1: $lost A in" tests/t.sh '[[ a || b ]] && # why\n\tc \\\n\td\ne\n'
sees errexit.sh "t.sh:1: $lost A in" tests/t.sh 'a || b && c\nd\n'
sees errexit.sh "t.sh:1: $lost A in" tests/t.sh 'a || { b && c; } >d\ne\n'
sees errexit.sh "t.sh:1: $lost A in" tests/t.sh 'f() { for a in b; do c && d; done; }\n'
sees errexit.sh "t.sh:1: $lost A in" tests/t.sh 'if a; then b && c; else d; fi\ne\n'
sees errexit.sh "t.sh:2: $lost A in" tests/t.sh 'case a in\nb | c) d && e ;;\nesac\nf\n'
sees errexit.sh "t.sh:1: $lost A in" tests/t.sh 'a=$(b && c; d)\n'
sees errexit.sh "t.sh:4: $lost A in" tests/t.sh 'a <<-"END"\n\tit\047s\n\tEND\nb && c\nd\n'
sees errexit.sh "t.sh:1: $lost \`! A" tests/t.sh '! a | b\nc\n'
sees errexit.sh "t.sh:1: $lost \`! A" tests/t.sh 'a || ! b\nc\n'
sees errexit.sh 't.sh:1: cannot parse' tests/t.sh 'a; fi\n'
accepts errexit.sh tests/t.sh 'f() { a && b; }\ng() { if a; then ! b; else c && d; fi; }\n(a && b)\nc\n'
accepts errexit.sh tests/t.sh 'a && b ||\n\tdie c\n! a || b\n{ a && b; } || c\na && b &\na && return 0\nc\n'
accepts errexit.sh tests/t.sh 'if a && ! b; then c; fi\nwhile ! a && b; do c; done\n[[ a && ! b ]]\n((a && b))\nc\n'
accepts errexit.sh tests/t.sh 'a "b && c" \047d && e\047 ${#f} $((g && h)) # i && j\na <<END\nb && c\nd\nEND\ne\n'
sees shell.sh 'SC2086' tools/s.sh '#!/bin/bash\necho $1\n'
accepts shell.sh tools/s.sh '#!/bin/bash\necho "$1"\n'
[ "$failures" -eq 0 ]
