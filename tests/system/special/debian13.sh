#!/bin/bash
# paxfs on Debian 13, in a root made by mmdebstrap: deps.sh, the build, the unit tests, closed stores, mounts and
# the package. Ends in `N passed, N failed`.
#
#   DEBIAN_ROOT=dir   keeps the root and its build there for the next run (default: a scratch directory)
#   MIRROR=url        of Debian (default: the package sources of this machine)
set -uo pipefail
cd "$(dirname "$0")/../../.." || exit 1
# shellcheck source=tests/system/lib/root_lib.sh
. tests/system/lib/root_lib.sh
RELEASE=trixie

cannot() {
	echo "debian13: $*" >&2
	echo "0 passed, 1 failed"
	exit 1
}
[ "$(id -u)" -eq 0 ] || cannot "this test needs root: run as root, or with sudo"
for tool in mmdebstrap rsync ip; do
	command -v $tool >/dev/null || cannot "$tool is missing: run ./deps.sh"
done

work=$(mktemp -d "${TMPDIR:-/var/tmp}/paxfs-debian13.XXXXXX") || cannot "no scratch directory"
trap 'rm -rf --one-file-system "$work"' EXIT
trap 'exit 1' INT TERM
ROOT=$(realpath -m "${DEBIAN_ROOT:-$work/root}")

if [ ! -d "$ROOT/paxfs" ]; then
	[ -z "$(ls -A "$ROOT" 2>/dev/null)" ] || cannot "$ROOT is not empty, and no root of this test"
	if [ -n "${MIRROR:-}" ]; then
		echo "deb $MIRROR $RELEASE main"
	else
		sources | sed "s/ $VERSION_CODENAME/ $RELEASE/"
	fi >"$work/sources"
	[ -s "$work/sources" ] || cannot "apt knows no sources of Debian: run apt-get update, or set MIRROR"
	bootstrap $RELEASE "$ROOT" <"$work/sources" || cannot "mmdebstrap could not make $ROOT"
fi
cp /etc/resolv.conf "$ROOT/etc/"
printf '127.0.0.1 localhost\n::1 localhost\n' >"$ROOT/etc/hosts"
# By content, without times: make rebuilds only what differs from the last run.
rsync -rlp --checksum --delete --exclude=/.git --exclude-from=.gitignore ./ "$ROOT/paxfs/" ||
	cannot "cannot copy the tree to $ROOT/paxfs"

passed=0
failed=0
part() { # part NAME COMMAND: one test, unless COMMAND ends with a verdict
	local network=(--net -- --loopback) rc=0 p=1 f=0 last

	[ "$1" != deps ] || network=(--)
	echo "== $1"
	# `exit` keeps bash as process 1, which must reap the nodes that tests kill.
	in_root "${network[@]}" bash -ec "cd /paxfs; export JOBS=${JOBS:-2}; $2; exit" 2>&1 | tee "$work/out" || rc=$?
	[ $rc -eq 0 ] || p=0 f=1
	if last=$(grep -aE '^[0-9]+ passed, [0-9]+ failed$' "$work/out" | tail -n 1); then
		read -r p _ f _ <<<"$last"
	fi
	passed=$((passed + p))
	failed=$((failed + (f ? f : rc != 0)))
	return $rc
}

# Of the packages for tests, these parts need a few; apt must know the others.
# shellcheck disable=SC2016 # expanded inside
if part deps 'apt-get update -q; ./deps.sh csi
		apt-get install -qy --no-install-recommends libcunit1-dev liblmdb-dev dpkg-dev acl attr faketime iproute2 jq procps sqlite3
		apt-get install --simulate --no-install-recommends $(./deps.sh --check 2>&1 | sed "s/.*: //") >/dev/null' &&
	part build 'make -sk -j$JOBS OPT=-O2 all helpers tests >/dev/null'; then
	system='PAXFS=$PWD/build/paxfs PROG=$PWD/build/tests/system/programs timeout --foreground -k 60 600 bash tests/system'
	part unit 'make -s OPT=-O2 test-unit'
	part closed "$system/access/closed.sh"
	part mounts "DOOR=closed $system/files/two_mounts.sh"
	part coherence "$system/files/coherence.sh"
	part package 'rm -f /tmp/paxfs_*.deb; make -s OPT=-O2 DEB_DIR=/tmp deb
		apt-get install -qy --no-install-recommends /tmp/paxfs_*.deb; paxfs --version; apt-get purge -qy paxfs'
fi
echo "$passed passed, $failed failed"
[ $failed -eq 0 ]
