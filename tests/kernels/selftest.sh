#!/bin/bash
# Checks that the lists name real tests, and runs run.sh in a small tree whose guest is a mock. It needs no QEMU.
set -euo pipefail
cd "$(dirname "$0")/../.."
unset KERNELS GUEST_SHIFT GUEST_CPUS FAIL_ON_LACK MOUNT_OPTIONS
failed=0

expect() { # expect WHAT WANTED FOUND
	if [ "$2" = "$3" ]; then
		echo "ok   $1"
	else
		printf 'FAIL %s\n     wanted: %s\n     found:  %s\n' "$@"
		failed=1
	fi
}

unknown_names() {
	local name cases one

	while read -r name cases; do
		name=${name%%:*}
		[ "$name" = posix ] || compgen -G "tests/system/*/$name.sh" >/dev/null || echo "$name"
		for one in $cases; do
			[ "$one" = quick ] || grep -qs "^test_$one()" tests/system/*/"$name.sh" || echo "$name/$one"
		done
	done < <(grep -h '^[a-z]' tests/kernels/*.list)
}
expect 'the lists name real tests and cases' '' "$(unknown_names)"
expect 'Linux 6.1 runs each line of features.list' '' \
	"$(grep '^[a-z]' tests/kernels/features.list | grep -vxFf <(cat tests/kernels/{all,fast}.list))"

# ---- the small tree. Files in $MOCK tell its tests what to do, so that no stamp depends on them. ----

export MOCK BUILD=build LACKS=loop
MOCK=$(mktemp -d)
trap 'rm -rf "$MOCK"' EXIT
mkdir -p "$MOCK"/{bin,tree/tests/system/{files,lib},tree/build/{kernels/{6.1,6.12},tests/system/programs}}
cp --parents tests/{parts.sh,needs.sh,lint/keys.pl,kernels/{run,resume,inside}.sh} "$MOCK/tree"
cd "$MOCK/tree"
script() { { echo '#!/bin/bash' && cat; } >"$1" && chmod +x "$1"; }
touch build/kernels/{6.1,6.12}/{vmlinuz,initramfs} build/paxfs tests/system/{files/{a,b,c,d}.sh,lib/lib.sh,needs.list}
script build/tests/system/programs/helper </dev/null
echo '# shellcheck source=tests/system/files/a.sh' >tests/system/files/c.sh
echo 'd one' >tests/system/quick.list
printf '%s\n' a a:mode b >tests/kernels/all.list
echo c >tests/kernels/fast.list
printf '%s\n' b c >tests/kernels/features.list
echo a >tests/kernels/quick.list
script tests/kernels/guest.sh <<'EOF'
TMPDIR=$(mktemp -d -p "$MOCK") SERIES=$1 PATH=$MOCK/bin:$PATH GUEST=$$ exec "${@:2}"
EOF
script "$MOCK/bin/dmesg" <<'EOF'
[ ! -e "$TMPDIR/dmesg" ] || { cat "$TMPDIR/dmesg" && rm "$TMPDIR/dmesg"; }
EOF
script tests/system/run.sh <<'EOF'
name=$SERIES/$1${MOUNT_OPTIONS:+:$MOUNT_OPTIONS}
echo "$name@${GUEST_SHIFT:-0}" >>"$MOCK/ran"
[ "$1" != b ] || echo '  skip  b.sh: one: needs loop'
case $(<"$MOCK/fate") in
"$name fails") echo '1 passed, 1 failed' && exit 1 ;;
"$name is silent") exit 0 ;;
"$name meets a bug") echo 'BUG: in fuse' >"$TMPDIR/dmesg" ;;
"$name ends the guest") kill -KILL "$GUEST" && exit 1 ;;
"$name is edited") echo >>"tests/system/files/$1.sh" ;;
esac
echo '2 passed, 0 failed'
EOF

run() { # run FATE [ARGUMENT...]: prints the lines that ran, the counts and the status
	local status=0

	echo "$1" >"$MOCK/fate"
	: >"$MOCK/ran"
	tests/kernels/run.sh "${@:2}" >"$MOCK/out" 2>&1 || status=$?
	echo "$(LC_ALL=C sort "$MOCK/ran" | xargs) | $(grep -E '^[0-9]+ skipped$' "$MOCK/out") |" \
		"$(tail -n 1 "$MOCK/out") | $status"
}
run_anew() { rm -rf build/kernel-stamps && run "$1" | cut -d'|' -f3-; }
run_after_change() { echo >>"$1" && run ''; }

old='6.1/a:mode@2 6.1/a@2 6.1/b@2 6.1/c@0 6.1/d@2' new='6.12/b@2 6.12/c@0'
whole='| 2 skipped | 14 passed, 0 failed | 0'
expect 'each kernel runs its lines' "$old $new $whole" "$(run '')"
expect 'a second run only counts them' " $whole" "$(run '')"
expect 'quick.list ignores stamps' '6.1/a@0 6.12/a@0 | 0 skipped | 4 passed, 0 failed | 0' "$(run '' --quick)"

expect 'a new program voids all stamps' "$old $new $whole" "$(run_after_change build/paxfs)"
expect 'a new helper voids all' "$old $new $whole" "$(run_after_change build/tests/system/programs/helper)"
expect 'a new library of the tests voids all' "$old $new $whole" "$(run_after_change tests/system/lib/lib.sh)"
expect 'a new kernel voids its own' "$new $whole" "$(run_after_change build/kernels/6.12/vmlinuz)"
expect 'a new test voids its own, and those of tests that source it' \
	"6.1/a:mode@2 6.1/a@2 6.1/c@0 6.12/c@0 $whole" "$(run_after_change tests/system/files/a.sh)"
expect 'another clock voids those of its guests' "6.12/b@1 | 1 skipped | 4 passed, 0 failed | 0" \
	"$(KERNELS=6.12 GUEST_SHIFT=1 run '')"

expect 'a failure counts' ' 13 passed, 1 failed | 1' "$(run_anew '6.1/a fails')"
expect 'and its line runs again' "6.1/a@2 $whole" "$(run '')"
expect 'a line without a verdict fails' ' 12 passed, 1 failed | 1' "$(run_anew '6.1/a is silent')"
expect 'and runs again' "6.1/a@2 $whole" "$(run '')"
expect 'a bug of the kernel fails its line' ' 14 passed, 1 failed | 1' "$(run_anew '6.1/a meets a bug')"
expect 'and that runs again' "6.1/a@2 $whole" "$(run '')"
expect 'a guest that dies fails its open lines' ' 12 passed, 1 failed | 1' "$(run_anew '6.1/b ends the guest')"
expect 'and the run resumes there' "6.1/b@2 $whole" "$(run '')"
run_anew '6.1/d is edited' >/dev/null
: >tests/system/files/d.sh
expect 'a test that changes while it runs gets no stamp' "6.1/d@2 $whole" "$(run '')"
exit $failed
