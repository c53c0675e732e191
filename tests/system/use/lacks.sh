#!/bin/bash
# The probes of tests/needs.sh see each lack, and the runners run, skip and count accordingly.
# shellcheck disable=SC2016 # other shells expand the quoted scripts
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "$0")/../lib/namespace_lib.sh"
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
TESTS=$(cd "$(dirname "$0")/../.." && pwd)
unset FAIL_ON_LACK

finds() { # finds NEED COMMAND...: under this command, the probe fails
	"${@:2}" env -u LACKS TMPDIR=/tmp bash -c "$(<"$TESTS/needs.sh")"'
		NEEDS=$0; probe_machine; lacks "$0"' "$1" || die "no lack of $1 under: ${*:2}"
}
after() { unshare -m sh -c "$1"'; exec "$@"' - "${@:2}"; } # after SCRIPT COMMAND...

test_each_probe_sees_its_lack() {
	finds root setpriv --reuid 65534
	finds root setpriv --bounding-set -setuid --inh-caps -all
	for need in fuse namespaces loop systemd; do finds $need setpriv --bounding-set -sys_admin --inh-caps -all; done
	for need in fuse loop; do finds $need after 'mount -t tmpfs dev /dev'; done
	finds systemd after 'umount -al -t cgroup2'
}

runs() { # runs LACKS: prints the results of the tests in $T/tests
	LACKS=$1 ONLY='' BUILD=${PROG%/tests/*} bash -c '. "$0/parts.sh"; parts_begin "$1/results"
		part system "$1/tests/system/run.sh" --quick >&2; parts_end; echo "status $?"' "$TESTS" "$T" |
		sed -nE 's/^([0-9]+ skipped[^:]*).*/\1/p; /^([0-9]+ passed|status)/p' | paste -sd '|'
}
test_skips_are_counted_by_cause() {
	mkdir -p "$T/tests/system/use"
	cd "$T/tests/system"
	cp "$TESTS/needs.sh" ..
	cp "$TESTS/system/run.sh" .
	printf '%s\n' ". '$TESTS/system/lib/lib.sh'" test_{a,b,c}'() { true; }' run_tests | tee use/{listed,unlisted}.sh
	printf '%s\n' listed 'unlisted a b' >quick.list
	printf '%s\n' ': listed' 'loop: listed/b' >needs.list
	causes='2 skipped for lack of fuse|1 skipped for lack of loop|3 skipped'
	diff <(runs 'fuse loop') - <<<"$causes|2 passed, 0 failed|status 0"
	diff <(FAIL_ON_LACK=1 runs 'fuse loop') - <<<"$causes|2 passed, 3 failed|status 1"
	diff <(FAIL_ON_LACK=1 runs systemd) - <<<"0 skipped|5 passed, 0 failed|status 0"
}

test_the_list_names_real_needs_and_cases() {
	# shellcheck source=tests/needs.sh
	. "$TESTS/needs.sh"
	while IFS=: read -r needs names; do
		for need in $needs; do declare -F "probe_$need" || die "no such need: $need"; done
		for name in $names; do
			[[ $name = */* ]] || name+='/.*'
			grep -q "^test_${name#*/}()" "$TESTS"/system/*/"${name%/*}.sh" || die "no such test: $name"
		done
	done < <(grep -v '^#' "$TESTS/system/needs.list")
}
run_tests
