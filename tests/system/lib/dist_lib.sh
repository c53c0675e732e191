# shellcheck shell=bash
# The archive of `make dist`. Sourced after lib.sh.
TREE=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
BUILD=${PAXFS%/paxfs}

make_dist() { # make_dist DIR: the archive, in a new directory
	"$TREE/deps.sh" dist --check || die "run ./deps.sh full"
	mkdir "$1"
	flock "$BUILD/dist.lock" make -C "$TREE" --no-print-directory BUILD="$BUILD" DIST_DIR="$1" dist
}
