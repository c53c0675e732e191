#!/bin/bash
# Each link in Markdown, and each page of docs/ that another file names, leads to a file and a heading that
# exist. The manual (docs/ without internals/) is installed alone, so it links only to itself.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "${1:-$here/../..}"
# shellcheck source=tests/lint/common.sh
. "$here/common.sh"

files() { # files FIND_TEST...
	local folder

	find . -maxdepth 1 -type f "$@" -printf '%P\n'
	for folder in "${CODE_FOLDERS[@]}" docs man packaging; do
		[ ! -d "$folder" ] || find "$folder" -type f "$@"
	done
}

# Prints "anchor PAGE#NAME" and "link PAGE:LINE TARGET". Anchors are spelt as GitHub spells them.
# shellcheck disable=SC2016 # awk's program
read_pages() {
	files -name '*.md' | xargs -r awk '
	FNR == 1 { fenced = 0 }
	/^ *```/ { fenced = !fenced }
	fenced { next }
	/^#+ / {
		name = tolower($0)
		gsub(/^#+ +|\]\([^)]*\)|[^a-z0-9_ -]/, "", name)
		gsub(/ /, "-", name)
		n = seen[FILENAME, name]++
		print "anchor", FILENAME "#" name (n ? "-" n : "")
	}
	{
		gsub(/`[^`]*`/, "")
		for (; match($0, /\]\([^) ]+\)/); $0 = substr($0, RSTART + RLENGTH))
			print "link", FILENAME ":" FNR, substr($0, RSTART + 2, RLENGTH - 3)
	}'
}

in_manual() { [[ $1 == docs/* && $1 != docs/internals/* ]]; }

declare -A anchors
follow() { # follow WHERE PATH[#ANCHOR]
	if [ ! -e "${2%%#*}" ]; then
		problem "$1: no file ${2%%#*}"
	elif [[ $2 == *#* && -z ${anchors[$2]:-} ]]; then
		problem "$1: no heading $2"
	fi
}

found=$(read_pages)
while read -r _ anchor; do anchors[$anchor]=1; done < <(grep '^anchor' <<<"$found")
while read -r _ where target; do
	page=${where%:*}
	[[ $target != *://* ]] || continue
	[[ $target != \#* ]] || target=${page##*/}$target
	target=/$page/../$target # without realpath: a process for each link takes seconds
	while [[ $target =~ /[^/.][^/]*/\.\.(/|$) ]]; do target=${target/"${BASH_REMATCH[0]}"//}; done
	target=${target#/}
	! in_manual "$page" || in_manual "$target" || problem "$where: $target is not in the installed manual"
	follow "$where" "$target"
done < <(grep '^link' <<<"$found")
while IFS=: read -r file line target; do
	follow "$file:$line" "$target"
done < <(files ! -name '*.md' ! -name selftest.sh | xargs -r grep -HInoE '\bdocs/[A-Za-z/-]+\.md(#[a-z0-9-]+)?')
finish
