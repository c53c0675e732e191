# shellcheck shell=bash
# Types the procedures of the manual. A test with several machines redefines at_prompt.
#
# A command follows a prompt, `n1# ` or `$ `. The lines below it must appear in its output, in their order. There, `...`
# matches any text. In a line of three words or more, a figure matches any figure, except in "0 problems" and the like.
# A command must succeed, unless the page shows a complaint. Commands that only look are repeated until they match,
# and so are those that gave up because the machine stalled.
# A command that asks for a token gets the oldest unused one, and a question gets a yes. SHOW=1 prints all output.
MANUAL=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../../docs" && pwd)
LOOKING='^(paxfs (health|nodes$|status$|upgrade$|ls$|where|snapshot ls|get --max-stale|scrub --wait)|df |pgrep )'
STALLED='^paxfs: .*accepts connections, but does not answer'

at_prompt() { # at_prompt MACHINE COMMAND
	local PATH=${PAXFS%/*}:$PATH
	eval "$2"
}

page_code() { # page_code PAGE HEADING [STEPS]: the code below a heading; STEPS is a pattern such as [1-3]
	awk -v heading="$2" -v steps="^${3:-.*}\$" '
		/^#/ { here = substr($0, length($1) + 2) == heading }
		/^[^ ]/ { step = /^[0-9]+\. / ? $1 + 0 : 0 }
		here && step ~ steps && /^    / { print substr($0, step ? 8 : 5); found = in_code = 1; next }
		in_code { print ""; in_code = 0 }
		END { exit !found }' "$MANUAL/$1.md" || die "$1.md has no code in: ${*:2}"
}

page_matches() { # page_matches EXPECTED_FILE OUTPUT_FILE
	perl -e 'open my $expected, "<", shift or die; open my $output, "<", shift or die;
		LINE: while (my $line = <$expected>) {
			my $is_loose = split(" ", $line) > 2;
			my $pattern = join "", map { $_ eq "..." ? ".*" : $is_loose && /^\d\S*$/ ? "\\d[\\w.]*" : quotemeta }
				join(" ", split " ", $line) =~ /\.\.\.|0 [a-z]|\d\w*(?:\.\w+)*|./g;
			$pattern .= "(; note: .*)?";
			while (<$output>) { next LINE if join(" ", split) =~ /^$pattern$/ }
			die "the output lacks: $line";
		}' "$@"
}
page_try() { # page_try MACHINE COMMAND
	at_prompt "$1" "$2" <"$T/token" >"$T/said" 2>&1 3>&- 4<&- ||
		grep -qE '^(WARNING|CRITICAL|paxfs): | silent ' "$T/expected" || return
	page_matches "$T/expected" "$T/said"
}
page_command() { # page_command MACHINE COMMAND
	local command=$2 status=0
	: >"$T/token"
	touch "$T"/{tokens,pasted}
	[[ ! $2 =~ paxfs\ join|--token-file\ -|access\ use$ ]] || grep -m 1 -vFf "$T/pasted" "$T/tokens" >"$T/token"
	cat "$T/token" >>"$T/pasted"
	[[ ! $2 =~ ^paxfs\ (rescue|access\ (rotate|close)|groups\ discard) || $2 = *--dry-run* ]] || command+=' --yes'
	[[ $2 != 'paxfs health'* || $2 = *--window* ]] || command+=' --window 5s' # tests beside this one cause slow calls
	if [[ $2 =~ $LOOKING ]]; then
		until_true 180 page_try "$1" "$command" || status=1
	elif ! page_try "$1" "$command"; then
		grep "$STALLED" "$T/said" && until_true 30 page_try "$1" "$command" || status=1
	fi
	echo "$1 $2" | cat - "$T/said"
	[ -z "${SHOW:-}" ] || echo "$1 $2" | cat - "$T/said" >&3
	[[ ! $2 =~ paxfs\ (setup|access\ grant) ]] || grep -E '^[^ ]{100,}$' "$T/said" >>"$T/tokens" || true
	[ $status = 0 ] || die "\`$2\` fails, or does not print: $(<"$T/expected")"
}

type_page() { # type_page PAGE HEADING [STEPS [SED_SCRIPT]]: the last output stays in $T/said
	local line prompt='^([a-z0-9]+#|\$) ' last='' count=0
	page_code "${@:1:3}" >"$T/code"
	{ sed -E "${4:-}" "$T/code"; echo; } >"$T/lines"
	while IFS= read -r -u 4 line; do
		if [[ -n $line && ! $line =~ $prompt ]]; then
			echo "$line" >>"$T/expected"
			continue
		fi
		if [ -n "$last" ]; then
			page_command "${last%%[# ]*}" "${last#* }"
			count=$((count + 1))
		fi
		last=$line
		: >"$T/expected"
	done 4<"$T/lines"
	[ $count -gt 0 ] || die "$1.md has no command in: ${*:2}"
}
