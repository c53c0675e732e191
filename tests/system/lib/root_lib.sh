# shellcheck shell=bash
# Debian roots for tests: how to make one, and how to run commands in the one at $ROOT.
# shellcheck source=packaging/bootstrap.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../../packaging/bootstrap.sh"

bare_root() { # makes $ROOT from BUILD/debian-root.tar, and that archive if it is missing
	local base=$BUILD/debian-root.tar
	(
		flock 9
		[ ! -f "$base" ] || exit 0
		sources | grep -q . || die "apt knows no sources of $VERSION_CODENAME: run apt-get update"
		sources | bootstrap "$VERSION_CODENAME" "$base.tmp.tar"
		mv "$base.tmp.tar" "$base"
	) 9>"$base.lock"
	mkdir "$ROOT"
	tar -C "$ROOT" --exclude='./dev/*' -xf "$base"
	cp /etc/resolv.conf "$ROOT/etc/"
	echo force-unsafe-io >"$ROOT/etc/dpkg/dpkg.cfg.d/scratch"
}

# in_root OPTION... -- COMMAND...: runs it there, with options of unshare(1)
in_root() {
	local options=()
	while [ "$1" != -- ]; do
		options+=("$1")
		shift
	done
	shift
	# shellcheck disable=SC2016 # expanded inside
	unshare --mount --pid --fork --kill-child "${options[@]}" bash -ec '
		umount -acl -t fuse.paxfs,fuse.paxfs.subdir || true # copies, which would keep the mounts of other tests alive
		mount --rbind /dev "$0/dev"
		mount -t proc proc "$0/proc"
		! [ "$1" = --loopback ] || { ip link set lo up; shift; }
		exec env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive \
			chroot "$0" "$@"' "$ROOT" "$@"
}
