# Shared by the lints: sourced, after `cd` to the root of the tree to look at.
# shellcheck shell=bash disable=SC2034

# shellcheck source=tests/folders.sh
. "${BASH_SOURCE[0]%/*}/../folders.sh"

# Files of kv/ that drive the outside world; the rest of kv/ is deterministic (kv/node/README.md).
KV_DRIVERS='^kv/(engine/|datadir/|node/([a-z]+/)?(block_disk|node|snapshot_(source|fetch|kinds|cells)|patch_fetch))'
KV_PURE_NODES='^kv/node/node_wire'

ANALYSED=${BASH_SOURCE[0]%/*}/analysed.list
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

tree_files() { # tree_files TEST...: of find; without C files and what is built
	find . \( -path ./.git -o -path './build*' -o -path ./run -o -name '*.[chod]' \) -prune \
		-o -type f -size -200k "$@" -printf '%P\0'
}

# *.sh, *.bash, and files that begin with a shell's #! line.
shell_files() {
	{
		tree_files \( -name '*.sh' -o -name '*.bash' \) | tr '\0' '\n'
		tree_files ! -name '*.sh' ! -name '*.bash' |
			xargs -0r awk 'FNR == 1 && /^#!.*(\/|[ ])(ba|da)?sh([ ]|$)/ { print FILENAME } { nextfile }'
	} | sort
}

script_files() { tree_files \( -path './libpaxfs/*' -o -path './tests/*' \) \( -name '*.py' -o -name '*.mjs' \) | tr '\0' '\n'; }

record_analysed() {
	{
		echo '# Hashes of the C files and scripts at the last "make lint-record". "make test" analyses all others first.'
		{ c_files "${CODE_FOLDERS[@]}" | grep '\.c$' && shell_files && script_files; } | fingerprints | cut -d' ' -f1 |
			LC_ALL=C sort -u | xargs -n 13
	} >"$ANALYSED"
}

without_old_files() { # filters names of files
	awk 'NR == FNR { if (!/^#/) for (i = 1; i <= NF; i++) old[$i]; next } !($NF in old)' \
		"${BASH_SOURCE[0]%/*}/old_files.list" FS=/ -
}

# The .c files with new code since the commit $1: a move, an #include or an empty line is none.
new_code_since() {
	git diff --no-ext-diff --no-color --no-prefix -U0 -M30% -l0 --diff-filter=AMR "$1" -- '*.c' | awk '
	/^diff / { in_hunks = 0 }
	!in_hunks && /^\+\+\+ / { file = $2 }
	/^@@/ { in_hunks = 1 }
	in_hunks && /^\+./ && !/^.#include/ && !seen[file]++ { print file }'
}

fingerprints() { xargs -r sha1sum | sed -E 's/^(.{8})[^ ]* /\1/'; } # turns each line FILE into HASH FILE

# Sorts names of files. Those whose contents are not in analysed.list come first, which needs no history. Both
# halves have uncommitted files first, then go by the last commit, then by name. Of the second half, it prints
# at most LINT_RECORDED: these were clean when the list was made, but their headers may have changed.
newest_first() {
	local files

	files=$(LC_ALL=C sort)
	{
		{
			git ls-files --others --exclude-standard && git diff --name-only HEAD &&
				git log -n 300 --min-parents=1 --format= --name-only -M90% --diff-filter=AM
		} 2>/dev/null || true
		echo "$files"
	} | grep -xFf <(echo "$files") | awk '!seen[$0]++' | fingerprints |
		awk 'FILENAME == ARGV[1] { for (i = 1; i <= NF; i++) old[$i]; next } { print ($1 in old), $2 }' \
			"$ANALYSED" - | sort -s -k1,1 | awk -v most="${LINT_RECORDED:-}" '!$1 || !most || ++n <= most { print $2 }'
}

# analyse_each SETTINGS COMMAND... <FILES: runs the command for each file, which stands for {}, JOBS at a time.
# Prints a line of counts, then the findings.
#
# A clean file gets a stamp in STAMPS (BUILD/stamps), and is left out until its key changes (keys.pl). Each file
# has a process of its own, so its verdict does not depend on the others. With LINT_FILES=n, it takes only the
# newest n files that have no stamp.
analyse_each() (
	local files keys key file queue=() stamped=0 status=0 analysed
	export stamps=${STAMPS:-${BUILD:-build}/stamps}/$2 work

	work=$(mktemp -d) && mkdir -p "$stamps" || exit
	trap 'rm -rf "$work"' EXIT
	files=$(if [ -n "${LINT_FILES:-}" ]; then newest_first; else cat; fi)
	keys=$(perl "${BASH_SOURCE[0]%/*}/keys.pl" "$* $("$2" --version | grep '[0-9]\.[0-9]')" <<<"$files") || exit
	while read -r key file; do
		if [ -e "$stamps/$key" ]; then stamped=$((stamped + 1)); else queue+=("$key $file"); fi
	done <<<"$keys"
	# shellcheck disable=SC2016 # expanded by the shells that xargs starts
	printf '%s\n' "${queue[@]:0:${LINT_FILES:-${#queue[@]}}}" | xargs -r -P "${JOBS:-2}" -I @@ bash -c '
		key=${0%% *}
		"${@/#\{\}/${0#* }}" >"$work/$key" 2>&1 || exit 1
		: >"$work/$key" >"$stamps/$key"' @@ "${@:2}" || status=1
	analysed=$(find "$work" -type f | wc -l)
	echo "$2: $analysed files analysed, $stamped unchanged, $((${#queue[@]} - analysed)) left for later runs"
	find "$work" -type f -exec cat {} +
	exit $status
)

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
