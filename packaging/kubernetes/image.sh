#!/bin/bash
# Makes the driver's container image (`make image`): this machine's release of Debian, with the given packages.
#
#   image.sh VERSION ARCHIVE DEB...
set -euo pipefail
here=$(dirname "$0")
# shellcheck source=packaging/bootstrap.sh
. "$here/../bootstrap.sh"

die() { echo "image: $*" >&2 && exit 1; }
[ "$(id -u)" = 0 ] || die "only root can install packages: run sudo make image"
command -v mmdebstrap >/dev/null || die "mmdebstrap is missing: run make deps"
[ -n "$(sources)" ] || die "apt knows no Debian sources of $VERSION_CODENAME: run apt-get update"
tmp=$(mktemp -d)
trap 'rm -rf --one-file-system "$tmp"' EXIT
chmod 755 "$tmp"
install -D -m 644 -t "$tmp/debs" "${@:3}"
debs=("$tmp"/debs/*)

sources | bootstrap "$VERSION_CODENAME" "$tmp/root" --variant=essential --include=curl,jq "${debs[@]/#/--include=}" \
	--setup-hook="cp -r --parents '$tmp/debs' '$tmp/root'" --customize-hook="rm -r '$tmp/root$tmp'" \
	--dpkgopt={force-unsafe-io,path-exclude=/usr/share/{doc,info,locale,man}/\*,path-include=\*/copyright} \
	>"$tmp/log" 2>&1 || { cat "$tmp/log" >&2 && exit 1; }
install "$here/paxfs-store.sh" "$tmp/root/usr/bin/paxfs-store"
# The settings of apt are this machine's, and may hold passwords.
tar -C "$tmp/root" --exclude=./{dev/\*,etc/{apt,hostname,resolv.conf},var/{cache,lib}/apt,var/log/\*} \
	--numeric-owner -cf "$tmp/layer.tar" .
"$here/archive.sh" "localhost/paxfs-csi:$1" '["paxfs-csi", "--help"]' "$tmp/layer.tar" >"$tmp/image.tar"
mv "$tmp/image.tar" "$2"
echo "$2"
