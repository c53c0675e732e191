#!/bin/bash
# Installs the Debian packages that paxfs needs to be built, run and tested: those that are missing.
#
#   deps.sh [build|dist|csi|all|full] [--check]
#
# build: without those for tests; dist: also those of `make dist`; csi: also those of the Kubernetes driver
# full: also those that only `make test-full` needs; --check: only says which
set -euo pipefail

packages=(
	# build
	gcc make pkg-config git
	libfuse3-dev libuv1-dev libmsgpack-dev librocksdb-dev libssl-dev libbsd-dev uthash-dev
	libjansson-dev libmicrohttpd-dev libarchive-dev
	# run
	fuse3
)
packages_dist=(g++ liblzma-dev libutf8proc-dev)
packages_csi=(libnghttp2-dev libprotobuf-c-dev protobuf-c-compiler libcurl4-openssl-dev dpkg-dev mmdebstrap)
packages_test=(
	clang-22 libclang-rt-22-dev clang-tidy-22 clang-format-22 cppcheck lintian tmux
	libcunit1-dev liblmdb-dev shellcheck spin sqlite3 jq acl attr libcap2-bin rsync iproute2 procps faketime strace
	chromium chromium-driver libarchive-tools zstd systemd-container
	inotify-tools curl prometheus e2fsprogs xfsprogs btrfs-progs time mkdocs
)
packages_full=(nfs-ganesha nfs-ganesha-vfs rpcbind libnfs-utils samba samba-vfs-modules smbclient postgresql
	busybox-static qemu-system-x86 kmod cpio xz-utils nodejs syncthing nginx-light cryptsetup-bin fscrypt)

die() {
	printf 'deps: %s\n' "$*" >&2
	exit 1
}

# paxfs needs GCC 16 or clang 22. Debian 12 and 13 offer only the second.
gcc_version=$(gcc -dumpversion 2>/dev/null) || gcc_version=0
[ "${gcc_version%%.*}" -ge 16 ] || packages+=(clang-22)
[[ ${1:-} != @(dist|full) ]] || packages+=("${packages_dist[@]}")
[[ ${1:-} = @(build|dist) ]] || packages+=("${packages_csi[@]}")
[[ ${1:-} = @(build|dist|csi) ]] || packages+=("${packages_test[@]}")
[ "${1:-}" != full ] || packages+=("${packages_full[@]}")
case ${1:-} in build | dist | csi | all | full) shift ;; esac

# msgpack-c 6 renamed its package. apt finds it by the old name too, but dpkg does not.
is_installed() {
	grep -qx installed < <(dpkg-query -W -f '${db:Status-Status}\n' "$1" "${1/libmsgpack-/libmsgpack-c-}" 2>/dev/null)
}

if ! command -v dpkg-query >/dev/null || ! command -v apt-get >/dev/null; then
	die "not a Debian system; install the counterparts of: ${packages[*]}"
fi

missing=()
for package in "${packages[@]}"; do
	is_installed "$package" || missing+=("$package")
done
if [ ${#missing[@]} -eq 0 ]; then
	exit 0
fi
if [ "${1:-}" = --check ]; then
	die "missing: ${missing[*]}"
fi

as_root=()
if [ "$(id -u)" -ne 0 ]; then
	command -v sudo >/dev/null ||
		die "root is needed to install packages; as root, run: apt-get install ${missing[*]}"
	as_root=(sudo)
fi

# Debian would start these as services, now and at each boot. The tests need only their programs.
services=()
for package in "${missing[@]}"; do
	case $package in
	prometheus | nfs-ganesha | postgresql) services+=("$package") ;;
	rpcbind) services+=(rpcbind rpcbind.socket nfs-common nfs-client.target) ;;
	nginx-light) services+=(nginx) ;;
	syncthing) services+=(syncthing-resume) ;;
	samba) services+=(smbd nmbd samba-ad-dc) ;;
	esac
done
policy=/usr/sbin/policy-rc.d
own_policy=false
leave_no_service() {
	! $own_policy || "${as_root[@]}" rm -f $policy
	for service in "${services[@]}"; do
		[ ! -e "/etc/init.d/$service" ] || "${as_root[@]}" update-rc.d "$service" disable
		"${as_root[@]}" systemctl --quiet disable "$service" 2>/dev/null || true # there may be no such unit
	done
}
if [ ${#services[@]} -gt 0 ]; then
	trap leave_no_service EXIT
	if [ ! -e $policy ]; then
		own_policy=true
		printf '#!/bin/sh\ncase "$*" in %s) exit 101 ;; esac\n' \
			'*prometheus* | *nfs* | *rpc* | *mbd* | *samba* | *postgres* | *nginx* | *syncthing*' |
			"${as_root[@]}" install /dev/stdin $policy
	fi
fi

echo "deps: installing ${missing[*]}"
"${as_root[@]}" apt-get update -q ||
	die "apt-get update failed: is the network up, are the package sources right?"
"${as_root[@]}" env DEBIAN_FRONTEND=noninteractive \
	apt-get install -q -y --no-install-recommends "${missing[@]}" ||
	die "apt-get could not install: ${missing[*]}"
