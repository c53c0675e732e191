#!/bin/bash
# Runs a command as root on one of Debian's kernels, in QEMU, without a network device (README.md).
#
#   guest.sh SERIES COMMAND...
#
# The command starts in this tree, which the guest sees as /tree; BUILD is /build. Both are read-only.
# The exit status is the command's, or 125 if the guest ends without one.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
top=$(cd "$here/../.." && pwd)
BUILD=${BUILD:-build}
case $BUILD in /*) ;; *) BUILD=$top/$BUILD ;; esac
PATH=$PATH:/usr/sbin:/sbin

cannot() {
	echo "guest.sh: $*" >&2
	exit 125
}
[ $# -ge 2 ] || cannot "usage: guest.sh SERIES COMMAND..."
kernel=$BUILD/kernels/$1
[ -e "$kernel/vmlinuz" ] || cannot "$kernel/vmlinuz is missing: run make kernels"
command -v qemu-system-x86_64 >/dev/null || cannot "QEMU is missing: run ./deps.sh full"
shift

work=$(mktemp -d "${TMPDIR:-/tmp}/paxfs-guest.XXXXXX")
qemu=
trap '[ -z "$qemu" ] || kill "$qemu"; rm -rf "$work"' EXIT
trap 'exit 125' INT TERM
mkdir -p "$work/ram/job"
cp "$here/init.sh" "$work/ram/init"
echo "BUILD=/build GUEST_SHIFT=${GUEST_SHIFT:-0} exec ${*@Q}" >"$work/ram/job/command"
tar -cf "$work/ram/job/settings.tar" -C / --ignore-failed-read var/lib/dpkg/status \
	etc/{alternatives,chromium.d,fonts,fuse.conf,group,ld.so.cache,mke2fs.conf,nsswitch.conf,os-release,passwd,ssl/openssl.cnf} 2>/dev/null
cp "$kernel/initramfs" "$work/"
(cd "$work/ram" && find . | cpio -o -H newc -R 0:0 --quiet) >>"$work/initramfs"
truncate -s 32G "$work/disk"
mkfs.ext4 -q -E lazy_itable_init=1,lazy_journal_init=1,assume_storage_prezeroed=1 "$work/disk"

# With one processor, the guest's clock counts instructions. A busy host then causes no timeouts.
machine=(-accel tcg -cpu Westmere -icount "shift=${GUEST_SHIFT:-0}")
[ "${GUEST_CPUS:-1}" -eq 1 ] || machine=(-accel kvm -accel tcg -cpu Westmere -smp "$GUEST_CPUS")
share() { echo "local,mount_tag=$1,path=$2,security_model=none,readonly=on,multidevs=remap"; }
timeout "${GUEST_LIMIT_S:-14400}" qemu-system-x86_64 "${machine[@]}" -m 4G -nodefaults -nic none -display none -no-reboot \
	-kernel "$kernel/vmlinuz" -initrd "$work/initramfs" \
	-append 'console=ttyS0 loglevel=5 panic=-1 preempt=full norandmaps mitigations=off init_on_alloc=0 cryptomgr.notests tsc=reliable no_timer_check' \
	-drive "file=$work/disk,format=raw,if=virtio,cache=unsafe" \
	-virtfs "$(share usr /usr)" -virtfs "$(share tree "$top")" -virtfs "$(share build "$BUILD")" \
	-serial "file:$work/console" -serial stdio -serial "file:$work/status" </dev/null &
qemu=$!
wait "$qemu" || true
qemu=
status=$(tr -dc 0-9 <"$work/status")
[ -n "$status" ] || cannot "the guest has ended without a status. Its console said:"$'\n'"$(tail -n 30 "$work/console")"
exit "$status"
