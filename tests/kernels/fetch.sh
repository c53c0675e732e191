#!/bin/bash
# Unpacks Debian's newest kernel of a series into DIR, and makes its initramfs. It installs nothing.
#
#   fetch.sh SERIES DIR
set -euo pipefail
series=$1 dir=$2
PATH=$PATH:/usr/sbin:/sbin
MODULES=(virtio_pci virtio_blk 9pnet_virtio 9p crc32c_generic ext4 fuse loop overlay veth sch_tbf tcp_diag
	dm_crypt aesni_intel xts ecb cts sha512_generic algif_skcipher)

newest() {
	apt-cache search --names-only "^linux-image-${series//./\\.}\\.[0-9]+[-+][0-9deb+]+-amd64\$" |
		cut -d' ' -f1 | sort -V | tail -n 1
}
download() { package=$(newest) && [ -n "$package" ] && (cd "$work" && apt-get -qq download "$package" 2>/dev/null); }

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# Old package lists name kernels that the archive has dropped.
download || { apt-get -qq update && download; } || {
	echo "fetch.sh: apt has no kernel of the series $series for amd64; Debian 12 has 6.1 and 6.12" >&2
	exit 1
}
version=${package#linux-image-}
mkdir -p "$work"/{tree,ram/bin,ram/modules} "$dir"
dpkg-deb --fsys-tarfile "$work"/*.deb | tar -x -C "$work/tree" --exclude='*/drivers/gpu' --exclude='*/drivers/net/*/*'
[ -d "$work/tree/lib" ] || ln -s usr/lib "$work/tree/lib"
depmod -b "$work/tree" "$version" 2>/dev/null

count=100 # the names of the modules sort in the order of their loading
while read -r module; do
	count=$((count + 1))
	xz -dcf "$module" >"$work/ram/modules/$count.ko"
done < <(modprobe -d "$work/tree" -S "$version" -a --show-depends "${MODULES[@]}" 2>/dev/null |
	awk '$1 == "insmod" && !seen[$2]++ {print $2}')
cp /bin/busybox "$work/ram/bin/"
(cd "$work/ram" && find . | cpio -o -H newc --quiet) >"$dir/initramfs"
mv "$work/tree/boot/vmlinuz-$version" "$dir/vmlinuz"
touch "$dir/vmlinuz"
