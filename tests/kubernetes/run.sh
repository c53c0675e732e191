#!/bin/bash
# Runs the tests of this folder on a cluster of two to five nodes, after `make image`. Needs root.
#
#   run.sh [NAME...]         runs these files (default: all), in the cluster of --up or else in a new one
#   run.sh --up              starts a cluster that stays until Ctrl-C
#   run.sh --do COMMAND...   runs a command in it, or a function of kube_lib.sh such as reload
set -euo pipefail
cd "$(dirname "$0")/../.."
BUILD=${BUILD:-build}
TOOLS=${TOOLS:-$BUILD/kubernetes-tools}
SHARE=${SHARE:-$BUILD/kubernetes}
cluster=tests/kubernetes/cluster.sh
[ "$(id -u)" = 0 ] || { echo "${0##*/}: needs root" >&2 && exit 1; }

share() { # the cluster sees nothing else of this tree
	install -CD -t "$SHARE/bin" "$BUILD"/paxfs{,-csi}
	install -C packaging/kubernetes/paxfs-store.sh "$SHARE/bin/paxfs-store"
	ln -sf paxfs "$SHARE/bin/mount.paxfs"
	mkdir -p "$SHARE/tree/build/released"
	git archive 9d566dbf packaging/kubernetes/paxfs.yaml | tar -x -C "$SHARE/tree/build/released"
	git archive a3c23f6a packaging/helm | tar -x -C "$SHARE/tree/build/released"
	cp -r --remove-destination --parents docs/connect/{kubernetes,containers}.md {packaging,tests}/kubernetes packaging/{helm,compose.yaml} \
		tests/system/lib/{,confined_}lib.sh "$SHARE/tree"
}
inside() {
	"$cluster" inside "$SHARE" ONLY="${ONLY:-}" "$@" 9>&-
}
is_up() { inside test -e /up 2>/dev/null; }
down() {
	kill "$started" 2>/dev/null || true
	wait "$started" || true
	rm -rf "${SHARE:?}"/{bin,tree}
}
up() {
	cp "$BUILD/paxfs-csi.tar" "$SHARE/tree/build" || return
	"$cluster" tools "$TOOLS" || return
	NODES=${NODES:-2} "$cluster" run "$TOOLS" "$SHARE" sh -c 'touch /up && exec sleep infinity' 9>&- &
	started=$!
	trap down EXIT
	trap 'exit 130' INT TERM HUP
	until is_up; do
		kill -0 "$started" 2>/dev/null || return
		sleep 1
	done
}

mkdir -p "$SHARE"
if [ "${1:-}" = --do ]; then
	[ "${2:-}" != reload ] || share
	# shellcheck disable=SC2016 # expanded inside
	inside bash -ec '. "$0"; trap cleanup EXIT; "$@"' /share/tree/tests/kubernetes/kube_lib.sh "${@:2}"
	exit
fi
exec 9<"$SHARE"
flock 9
share
is_up || up || { printf 'the cluster did not start: see %s/log\n0 passed, 1 failed\n' "$SHARE" && exit 1; }
if [ "${1:-}" = --up ]; then
	exec 9>&-
	echo "the cluster is up"
	wait
	exit
fi

[ $# -gt 0 ] || set -- install manual pods restarts outages access_modes driver_cases controller_cases removal compose first_start slips chart
passed=0
failed=0
for name; do
	inside timeout -k 10 "${LIMIT_S:-3600}" bash "/share/tree/tests/kubernetes/$name.sh" </dev/null 2>&1 | tee "$SHARE/log/$name.txt" |
		grep --line-buffered -v '^[0-9]* passed, ' || true
	if [[ $(tail -n 1 "$SHARE/log/$name.txt") =~ ^([0-9]+)\ passed,\ ([0-9]+)\ failed$ ]]; then
		passed=$((passed + BASH_REMATCH[1]))
		failed=$((failed + BASH_REMATCH[2]))
	else
		echo "  FAIL  $name.sh did not finish"
		failed=$((failed + 1))
	fi
	[ "$name" != install ] || [ $failed -eq 0 ] || break
done
echo "$passed passed, $failed failed"
[ $failed -eq 0 ]
