#!/bin/bash
# Texts for users have the field's words, not the names that the code gives to things. Checked are the
# users' manual without code spans, links and JSON strings, and C strings of more than one word.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "${1:-$here/../..}"
# shellcheck source=tests/lint/common.sh
. "$here/common.sh"
shopt -s nullglob extglob

WORDS='doors?=access mode;rosters?=membership;stewards?=controller;bur(y|ies|ied)=expire;room=free space'
WORDS+=';circles?=cycle;access lists?=ACL;patience=timeout;rubbish=garbage'
WORDS+=';(a|an?other|its|no|own|the|their|your) pass(es)?=credential'
WORDS+=";mount.s server=FUSE daemon"

# The texts of base/failpoint.h are for tests.
mapfile -t sources < <(c_files "${LIBRARY_FOLDERS[@]}" tools csi | grep -vx base/failpoint.h)

problems_from < <(awk -v words="$WORDS" '
function check(text,    i) {
	text = " " tolower(text) " "
	for (i = 1; i <= count; i++)
		if (match(text, pattern[i]))
			printf "%s:%d: \"%s\": write %s\n", FILENAME, FNR,
				substr(text, RSTART + 1, RLENGTH - 2), better[i]
}
BEGIN {
	count = split(words, pairs, ";")
	for (i = 1; i <= count; i++) {
		split(pairs[i], pair, "=")
		pattern[i] = "[^a-z_/]" pair[1] "[^a-z_/]"
		better[i] = pair[2]
	}
}
FILENAME !~ /\.[ch]$/ {
	gsub(/`[^`]*`|\]\([^)]*\)|"[a-z_]+"/, "")
	check($0)
	next
}
/"/ && !/^[ \t]*(\/?\*[ \t]|_?[Ss]tatic_assert)/ {
	gsub(/\\./, " ")
	n = split($0, parts, "\"")
	for (k = 2; k < n; k += 2)
		if (parts[k] ~ / /)
			check(parts[k])
}' README.md docs/*.md docs/!(internals)/*.md man/* csi/*.8 packaging/monitoring/*.{yml,json} "${sources[@]}")
finish
