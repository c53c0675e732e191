# shellcheck shell=bash
# Debian machines that have the package. systemd-nspawn boots them on a bridge in a network namespace of the test's own.
# DEBIAN_ROOT=dir keeps their common root, with the package, for the next test.
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/namespace_lib.sh"
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
TREE=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
BUILD=${PAXFS%/paxfs}
ROOT=${DEBIAN_ROOT:-$T/memory/root}
# shellcheck source=tests/system/lib/root_lib.sh
. "$TREE/tests/system/lib/root_lib.sh"
CGROUP=$(findmnt -fnt cgroup2 -o TARGET)$(sed -n 's/^0:://p' /proc/self/cgroup)/${T##*/}
DEB=$ROOT/var/cache/paxfs.deb
NETWORK=(--network-bridge lan)
CLEANUP=switch_off

switch_off() {
	if [ -d "$CGROUP" ]; then
		echo 1 >"$CGROUP/cgroup.kill"
		until_true 30 find "$CGROUP" -depth -type d -delete
	fi
	umount -l "$T"/*/fs "$T/net" "$T/memory" 2>/dev/null
	cleanup
}

make_machine() { # its files are in $T/NAME/fs
	mkdir -p "$T/$1"/{fs,upper,work} "$T/data" "$CGROUP/$1"
	mount -t overlay -o "lowerdir=$ROOT,upperdir=$T/$1/upper,workdir=$T/$1/work" overlay "$T/$1/fs"
	echo "$1" >"$T/$1/fs/etc/hostname"
	systemd-id128 new >"$T/$1/fs/etc/machine-id"
}
power_on() { # with a /run and a tree of cgroups of its own, systemd-nspawn leaves nothing on this machine
	(
		echo $BASHPID >"$CGROUP/$1/cgroup.procs"
		exec nsenter --net="$T/net" unshare --cgroup --pid --fork --mount-proc sh -ec '
			mount -t tmpfs run /run && mount -t tmpfs sys /sys && mount -t sysfs sys /sys && mount -t cgroup2 cgroup /sys/fs/cgroup
			mknod -m 666 /run/fuse c 10 229
			exec "$@"' sh systemd-nspawn --boot --directory "$T/$1/fs" --machine "$1" --register no --keep-unit \
			--link-journal no --resolv-conf off "${NETWORK[@]}" --bind /run/fuse:/dev/fuse ${NSPAWN_OPTION:+"$NSPAWN_OPTION"}
	) </dev/null >"$T/data/$1.log" 2>&1 3>&- &
}
power_off() {
	on "$1" systemctl poweroff || true # may be ended itself
	until_true 60 grep -q 'populated 0' "$CGROUP/$1/cgroup.events"
	cut_power "$1"
}
cut_power() {
	echo 1 >"$CGROUP/$1/cgroup.kill"
	until_true 30 find "$CGROUP/$1" -depth -type d -delete
	mkdir "$CGROUP/$1"
	until_true 10 fails nsenter --net="$T/net" ip link show "vb-$1"
}
on() { # on MACHINE COMMAND...
	local init
	init=$(pgrep -xP "$(cat "$CGROUP/$1/supervisor/cgroup.procs")" systemd) || return
	timeout 300 nsenter --all --target "$init" env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin HOME=/root bash -ec "cd; ${*:2}" 3>&-
}
booted() { until_true 60 on "$1" systemctl is-active multi-user.target; }
fails() { if "$@"; then die "succeeded: $*"; fi; }
refuses() { # refuses MACHINE PATTERN COMMAND...
	fails on "$1" "${@:3}" >"$T/said" 2>&1
	grep -e "$2" "$T/said" || die "${*:3}: $(cat "$T/said")"
}

make_root() {
	mount --mkdir -t tmpfs root "$T/memory" # 600 MB of small files
	[ -d "$ROOT" ] || bare_root
	[ ! -x "$ROOT/usr/sbin/needrestart" ] || return 0
	in_root -- apt-get install -y --no-install-recommends systemd-sysv dbus e2fsprogs procps kmod iproute2 needrestart
	rm "$ROOT/etc/apt/apt.conf.d/99needrestart" # the test that needs it runs it
	in_root -- systemctl enable systemd-networkd
	in_root -- systemctl mask timers.target getty.target
}
install_package() {
	[ ! -f "$DEB" ] || [ -n "$(find "$PAXFS" "$TREE/packaging" -newer "$DEB")" ] || return 0
	DPKG_DEB_COMPRESSOR_LEVEL=0 make -C "$TREE" BUILD="$BUILD" DEB_DIR="$T" deb
	mv "$T"/paxfs_*.deb "$ROOT/tmp/paxfs.deb"
	in_root -- apt-get install -y --no-install-recommends --reinstall /tmp/paxfs.deb
	mv "$ROOT/tmp/paxfs.deb" "$DEB"
}
# The release's own scripts pack the program that `make releases` has built.
install_release() { # install_release MACHINE...: in place of this version
	local name version
	need_release
	version=$("$RELEASE" --version | cut -d' ' -f2)
	install -D "$RELEASE" "$T/release/build/paxfs"
	git -C "$TREE" -c safe.directory='*' archive "$RELEASE_COMMIT" | tar -C "$T/release" -x
	env -i PATH="$PATH" DPKG_DEB_COMPRESSOR_LEVEL=0 \
		"$T/release/packaging/deb.sh" "$version" "$T/release" make -o build/paxfs OPT=-O0 PREFIX=/usr install
	for name; do
		cp "$T"/release/paxfs_*.deb "$T/$name/fs/var/cache/release.deb"
		on "$name" 'dpkg --purge paxfs; dpkg -i /var/cache/release.deb; paxfs --version' | grep -x "paxfs $version"
	done
}
start_machines() { # start_machines NAME...: at 10.0.0.1 and up, each with /disk1 on /data, and a spare /disk2
	local name fs host=0
	make_root
	install_package
	touch "$T/net"
	unshare --net="$T/net" ip link add lan up type bridge
	for name; do
		make_machine "$name"
		fs=$T/$name/fs
		printf '[Match]\nName=host0\n[Network]\nLinkLocalAddressing=no\nAddress=10.0.0.%d/24\n' $((++host)) \
			>"$fs/etc/systemd/network/10-lan.network"
		mkdir -p "$fs"/disk{1,2}/lost+found "$fs/data"
		echo '/disk1 /data none bind,nofail 0 0' >"$fs/etc/fstab"
		power_on "$name"
	done
	for name; do
		booted "$name"
		on "$name" systemctl start network-online.target
	done
}
