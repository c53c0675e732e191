# shellcheck shell=bash
# For the tests of file handles, -o subdir, NFS and SMB.
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/namespace_lib.sh"
# shellcheck source=tests/system/lib/access_lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/access_lib.sh"

gives() { # gives 'LINE;LINE' COMMAND...
	"${@:2}" >"$T/given"
	paste -sd';' "$T/given" | diff - <(echo "$1") || die "${*:2}"
}
mount_anew() { # mount_anew OPTIONS: at $MNT2
	unmount_quietly "$MNT2"
	EP=$(store_endpoints) MOUNT_OPTIONS=$1 second_mount 3>&-
}
knows_nothing() { mount -i -o remount --options-mode ignore "$1" && [ "$(mount_figure "$1" inodes)" = 0 ]; }
forget_all() { until_true 30 knows_nothing "$1"; } # forget_all MOUNT: the kernel drops its inodes
ask() { PAXFS_ENDPOINTS=$(store_endpoints) "$PAXFS" "$@" </dev/null; }
