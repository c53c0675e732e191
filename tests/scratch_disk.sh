#!/bin/bash
# scratch_disk.sh COMMAND...: runs the command with a TMPDIR where fsync waits for no disk. That is an ext4 without
# barriers in a sparse file, because a tmpfs gets no block files. A killed process leaves there what it would leave
# on a disk. With REAL_DISK=1, or without the right to use a loop device, TMPDIR is an ordinary directory.
set -euo pipefail
[ -z "${REAL_DISK:-}" ] || exec "$@"

dir=$(mktemp -d "${TMPDIR:-/tmp}/paxfs.XXX") # short, for the paths of sockets
trap 'umount -l "$dir" 2>/dev/null || true; rm -rf --one-file-system "$dir" "$dir.image"' EXIT
trap 'exit 1' INT TERM
if ! why=$({
	(umask 077 && set -C && : >"$dir.image") && truncate -s 64G "$dir.image" &&
		mkfs.ext4 -q -m 0 -O ^has_journal,^resize_inode -E lazy_itable_init "$dir.image" &&
		mount -o loop,nobarrier,discard,noinit_itable "$dir.image" "$dir"
} 2>&1); then
	echo "no scratch disk, so the tests take longer: ${why%%$'\n'*}"
fi
rm -f "$dir.image"
chmod 1777 "$dir"
TMPDIR=$dir "$@"
