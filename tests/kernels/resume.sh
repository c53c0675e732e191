#!/bin/bash
# Runs those lines in a guest that have no stamp, and stamps each that passes (README.md). A stamp holds the line's
# output, so the log and its last line, `N passed, N failed`, cover all lines.
#
#   resume.sh SERIES LINE...
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/../.."
BUILD=${BUILD:-build}
series=$1
shift
stamps=$BUILD/kernel-stamps
ending='^==== ([0-9]+) passed, ([0-9]+) failed: (.*)$'

# A hash of all that the lines share. The guest sees this machine's packages, and tests type pages of the tree.
# Each system test's own script counts only for its lines, and the lists only choose lines.
shared_hash() {
	{
		echo "$series ${GUEST_SHIFT:-0} ${GUEST_CPUS:-1}"
		sha1sum "$BUILD/kernels/$series"/{vmlinuz,initramfs} "$BUILD/paxfs" /var/lib/dpkg/status
		find "$BUILD" -regextype egrep -type f -perm -u+x -regex \
			'.*/(paxfs-csi|libpaxfs.so[.0-9]*|(releases/[^/]*|bench|tests/(check|posix|system/programs))/[^/]*)' \
			-exec sha1sum {} +
		find . \( -path ./.git -o -path './build*' -o -path ./run -o -samefile "$BUILD" \) -prune -o -type f \
			\( ! -path './tests/system/*/*.sh' -o -path './tests/system/lib/*' \) \
			! -path './tests/kernels/*.list' -exec sha1sum {} +
	} | LC_ALL=C sort | sha1sum
}

stamp_of() { # stamp_of SHARED_HASH LINE
	local name=${2%%[: ]*} script key

	script=$(if [ "$name" = posix ]; then echo tests/posix/run.sh; else ls tests/system/*/"$name.sh"; fi)
	key=$(perl tests/lint/keys.pl "$1 $2" <<<"$script")
	echo "$stamps/${key%% *}"
}

# Copies the guest's output. A line gets no stamp if its files have changed since the start.
stamp_passed_lines() {
	local text line

	while IFS= read -r text; do
		[[ $text != '==== Linux '* ]] || : >"$work/line"
		printf '%s\n' "$text" >>"$work/line"
		if [[ $text =~ $ending && ${BASH_REMATCH[2]} -eq 0 ]]; then
			line=${BASH_REMATCH[3]}
			[ "$(stamp_of "$(shared_hash)" "$line")" != "${stamp[$line]}" ] || mv "$work/line" "${stamp[$line]}"
		fi
		printf '%s\n' "$text"
	done
}

sum_up() { # sum_up STATUS LINE... <OUTPUT: a line that has not ended is a failure
	local text line passed=0 failed=0
	local -A ended=()

	while IFS= read -r text; do
		[[ $text =~ $ending ]] || continue
		passed=$((passed + BASH_REMATCH[1]))
		failed=$((failed + BASH_REMATCH[2]))
		ended[${BASH_REMATCH[3]}]=1
	done
	for line in "${@:2}"; do
		[ -z "${ended[$line]:-}" ] || continue
		echo "  FAIL  $line has not run to its end"
		failed=$((failed + 1))
	done
	if [ "$1" -ne 0 ] && [ $failed -eq 0 ]; then
		echo "  FAIL  the guest has ended with status $1"
		failed=1
	fi
	echo "$passed passed, $failed failed"
	[ $failed -eq 0 ]
}

mkdir -p "$stamps"
work=$(mktemp -d "$stamps/running.XXXXXX") # beside the stamps, so that each appears whole
trap 'rm -rf "$work"' EXIT
hash=$(shared_hash)
declare -A stamp=()
left=()
for line; do
	stamp[$line]=$(stamp_of "$hash" "$line")
	if [ -e "${stamp[$line]}" ]; then
		sed '1s/$/ (from an earlier run)/' "${stamp[$line]}"
	else
		left+=("$line")
	fi
done >"$work/output"
cat "$work/output"

status=0
[ ${#left[@]} -eq 0 ] || tests/kernels/guest.sh "$series" tests/kernels/inside.sh "${left[@]}" |
	grep --line-buffered -avE '^[0-9]+ passed, [0-9]+ failed$' | stamp_passed_lines | tee -a "$work/output" || status=$?
sum_up "$status" "$@" <"$work/output"
