#!/bin/sh
# Installs this archive in /usr/local, or replaces the version there. It starts and restarts no service.
set -eu
to=/usr/local
list=share/paxfs/files
PATH=$to/bin:$PATH:/usr/sbin:/sbin
umask 022

die() {
	echo "install.sh: $*" >&2
	exit 1
}

# The rename leaves running nodes and mounts their old program.
put() { # put FILE TARGET
	mkdir -p "${2%/*}"
	rm -f "$2.new"
	cp -P "$1" "$2.new"
	[ -L "$1" ] || chmod go=rX "$2.new"
	mv -f "$2.new" "$2"
}

[ $# -eq 0 ] || die "this script takes no arguments; it installs paxfs in $to"
[ "$(id -u)" = 0 ] || die "run this as root; bin/paxfs also works without an installation"
[ ! -e /usr/bin/paxfs ] || [ -L /usr/bin/paxfs ] || die "/usr/bin/paxfs exists: remove the package paxfs first"
cd "$(dirname "$0")"
[ -f $list ] || die "$list is missing: unpack the whole archive"
while read -r file; do
	[ -e "$file" ] || die "$file is missing: unpack the whole archive"
done <$list
version=$(bin/paxfs --version) || die "bin/paxfs does not run on this machine ($(uname -m))"

if [ -f $to/$list ]; then
	grep -vxFf $list $to/$list | while read -r file; do rm -f "$to/$file"; done
fi
while read -r file; do put "$file" "$to/$file"; done <$list
find etc -type f | while read -r file; do
	[ -e "/$file" ] || put "$file" "/$file"
done
# mount(8) and umount(8) look only in /sbin.
for helper in mount.paxfs mount.fuse.paxfs umount.fuse.paxfs; do
	{ mkdir -p /sbin && ln -sf $to/bin/paxfs /sbin/$helper; } ||
		echo "install.sh: without /sbin/$helper, use paxfs mount and paxfs umount" >&2
done
sh $to/share/paxfs/postinst configure

echo "installed $version in $to; $to/share/paxfs/uninstall.sh removes it"
command -v fusermount3 >/dev/null || echo "only root can mount until you install fusermount3 (package fuse3)"
