#!/bin/sh
# Stops the services of paxfs, and removes what install.sh has put into /usr/local. Data, keys and settings stay.
set -eu
to=/usr/local
own=$to/share/paxfs
PATH=$to/bin:$PATH

die() {
	echo "uninstall.sh: $*" >&2
	exit 1
}

[ $# -eq 0 ] || die "this script takes no arguments; it removes paxfs from $to"
[ "$(id -u)" = 0 ] || die "run this as root"
[ -f $own/files ] || die "$to has no paxfs from an archive"

postrm=$(cat $own/postrm)
sh $own/prerm remove
for helper in /sbin/mount.paxfs /sbin/mount.fuse.paxfs /sbin/umount.fuse.paxfs; do
	[ "$(readlink $helper)" != $to/bin/paxfs ] || rm $helper
done
while read -r file; do rm -f "$to/$file"; done <$own/files
find $own $to/share/doc/paxfs -depth -type d -exec rmdir {} + 2>/dev/null || true
sh -c "$postrm" postrm remove
echo "removed paxfs from $to; data, keys and settings stay"
