# shellcheck shell=bash
# Sourced by the runners: finds what this machine lacks. A probe tries the thing, because a container may show a
# device or user 0 and still refuse. A test that cannot run prints `skip NAME: needs NEED`, which parts.sh counts.
NEEDS='root fuse namespaces loop systemd node micromamba'
PATH=$PATH:/usr/sbin:/sbin # Debian leaves them out for ordinary users

# An ordinary user gets the other namespaces inside a user namespace.
AS_NAMESPACE_OWNER=()
[ "$EUID" -eq 0 ] || AS_NAMESPACE_OWNER=(unshare --map-root-user --mount)

# Each probe has an empty directory as its argument.
probe_root() { [ "$EUID" -eq 0 ] && setpriv --reuid 65534 true && mknod "$1/null" c 1 3; }
probe_fuse() { # fusermount3 sends the connection to a socket, and the mount dies with that socket
	perl -MSocket -e '$^F = 1000; socketpair(my $ours, my $its, AF_UNIX, SOCK_STREAM, 0) or die;
		$ENV{_FUSE_COMMFD} = fileno $its; exec "fusermount3", @ARGV or die' "$1" && fusermount3 -uz "$1"
}
probe_namespaces() {
	# shellcheck disable=SC2016 # expanded by the other shell
	"${AS_NAMESPACE_OWNER[@]}" unshare --net --pid --fork --mount-proc \
		sh -c 'ip link set lo up && mount -t tmpfs probe "$0"' "$1"
}
probe_loop() {
	truncate -s 4M "$1/disk" && mkfs.ext4 -q "$1/disk" && unshare --mount mount -o loop "$1/disk" "$1"
}
probe_systemd() { # the tests boot their own, so the machine need not run one
	local top group status=0

	systemd-nspawn --version && unshare --cgroup true && top=$(findmnt -fnt cgroup2 -o TARGET) &&
		group=$(mktemp -d "$top$(sed -n 's/^0:://p' /proc/self/cgroup)/paxfs-probe.XXXXXX") || return
	[ -e "$group/cgroup.kill" ] || status=1
	rmdir "$group"
	return $status
}
probe_node() { node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)' && command -v npm; }
probe_micromamba() { command -v micromamba; }

remedy() { # remedy NEED
	case $1 in
	root) echo "use sudo, outside a user namespace" ;;
	fuse) echo "load the module fuse, or give a container /dev/fuse and the right to mount" ;;
	namespaces) echo "use sudo, or start a container with --privileged" ;;
	loop) echo "use sudo and load the module loop, or start a container with --privileged" ;;
	systemd) echo "systemd-nspawn needs root, Linux 5.14 and a writable cgroup2" ;;
	node) echo "install Node.js 26 or newer, with npm" ;;
	micromamba) echo "install micromamba, which fetches ruff and mypy" ;;
	esac
}

# Exports LACKS, unless a runner above or the user has set it.
probe_machine() {
	local need dir found=()

	[ ! -v LACKS ] || return 0
	for need in $NEEDS; do
		dir=$(mktemp -d "${TMPDIR:-/tmp}/paxfs-probe.XXXXXX") || exit
		"probe_$need" "$dir" >/dev/null 2>&1 || found+=("$need")
		rm -rf --one-file-system "$dir"
	done
	export LACKS=${found[*]}
}

lacks() { # lacks NEED...: true if the machine lacks one of them; LACK is then the first
	for LACK; do
		[[ " ${LACKS:-} " != *" $LACK "* ]] || return 0
	done
	return 1
}
