# Shared by the lints: sourced, after `cd` to the root of the tree to look at.
# shellcheck shell=bash disable=SC2034

# shellcheck source=tests/folders.sh
. "${BASH_SOURCE[0]%/*}/../folders.sh"

# Files of kv/ that drive the outside world; the rest of kv/ is deterministic (kv/node/README.md).
KV_DRIVERS='^kv/(engine/|node/([a-z]+/)?(datadir|node|snapshot_source|snapshot_fetch))'
KV_PURE_NODES='^kv/node/node_wire'

problems=0

# problem FILE:LINE: TEXT...
problem() {
	printf '%s\n' "$*"
	problems=$((problems + 1))
}

# The C files below the given folders, those that exist.
c_files() {
	local folder

	for folder in "$@"; do
		[ ! -d "$folder" ] || find "$folder" -name '*.[ch]' -type f
	done | sort
}

# The .c files with new code since the commit $1: a move, an #include or an empty line is none.
new_code_since() {
	git diff --no-ext-diff --no-color --no-prefix -U0 -M30% -l0 --diff-filter=AMR "$1" -- '*.c' | awk '
	/^diff / { in_hunks = 0 }
	!in_hunks && /^\+\+\+ / { file = $2 }
	/^@@/ { in_hunks = 1 }
	in_hunks && /^[-+]./ && !/^.#include/ && !seen[file]++ { print file }'
}

# changed_since COMMIT PATTERN...: the files that differ from that commit, and new ones that git does not know yet.
changed_since() {
	git diff --no-ext-diff --name-only --no-renames --diff-filter=d "$1" -- "${@:2}" &&
		git ls-files --others --exclude-standard -- "${@:2}"
}

# The .c files that show an analyser all new code since the commit $1. For a header, that is its own .c file, or
# else the first that includes it.
to_analyse_since() {
	local header

	{
		new_code_since "$1"
		git ls-files --others --exclude-standard -- '*.c'
		for header in $(changed_since "$1" '*.h'); do
			ls "${header%h}c" 2>/dev/null || git grep -lF "#include \"$header\"" -- '*.c' | sed -n 1p
		done
	} | sort -u
}

# The .c files that were written since the commit that brought .clang-tidy. Older ones get no lint pass.
written_since_the_checks() {
	local first

	first=$(git log --format=%H --diff-filter=A -- .clang-tidy | tail -n 1)
	git diff --no-ext-diff --name-only -M30% -l0 --diff-filter=A "$first" -- '*.c'
}

# The .c files for clang-tidy: new code since the commit $1, and more if its settings have changed since.
to_tidy_since() {
	{
		to_analyse_since "$1"
		[ -z "$(changed_since "$1" .clang-tidy)" ] || written_since_the_checks
	} | sort -u
}

# Reads lines of problems.
problems_from() {
	local line

	while IFS= read -r line; do
		problem "$line"
	done
}

# C files with comments and string literals blanked and their lines kept, each as FILE:LINE:TEXT.
code_only() {
	[ $# -gt 0 ] || return 0
	awk '
	FNR == 1 { in_comment = in_string = 0 }
	!in_comment && !in_string && !/[\/"\047]/ { print FILENAME ":" FNR ":" $0; next }
	{
		out = ""
		n = length($0)
		for (i = 1; i <= n; i++) {
			two = substr($0, i, 2)
			c = substr($0, i, 1)
			if (in_comment) {
				if (two == "*/") { in_comment = 0; i++ }
			} else if (two == "/*") {
				in_comment = 1; i++
			} else if (two == "//") {
				break
			} else if (in_string) {
				if (c == "\\") i++
				else if (c == quote) { in_string = 0; out = out c }
			} else if (c == "\"" || c == "\047") {
				in_string = 1; quote = c; out = out c
			} else {
				out = out c
			}
		}
		in_string = 0
		print FILENAME ":" FNR ":" out
	}' "$@"
}

finish() {
	[ "$problems" -eq 0 ]
}
