#!/bin/bash
# Makes OUT/paxfs_VERSION_ARCH.deb (`make deb`) from what `make install` stages in a temporary directory.
# The same tree at the same path, compiler and SOURCE_DATE_EPOCH (default: the last commit's time) give the
# same bytes.
#
#   deb.sh VERSION OUT COMMAND...      COMMAND DESTDIR=dir installs there
set -euo pipefail
cd "$(dirname "$0")/.."

command -v dpkg-shlibdeps >/dev/null || { echo "deb: dpkg-shlibdeps is missing: run make deps" >&2; exit 1; }
MAINTAINER='paxfs maintainers <maintainers@paxfs.example>'
version=${1/-/\~} # a pre-release sorts before the release
out=$2
shift 2
arch=$(dpkg --print-architecture)
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || stat -c %Y CHANGELOG.md)}
export LC_ALL=C TZ=UTC0
umask 022
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
root=$tmp/root
doc=$root/usr/share/doc/paxfs

# CHANGELOG.md in Debian's form; its first section belongs to this version.
changelog() {
	awk -v version="$version" -v now="$(date -R -d "@$SOURCE_DATE_EPOCH")" -v by="$MAINTAINER" '
	function flush() { if (line) print line; line = "" }
	function end() { flush(); if (date) printf "\n -- %s  %s\n\n", by, date }
	/^## \[/ {
		end()
		name = date ? substr($2, 2, length($2) - 2) : version
		sub(/-/, "~", name)
		date = now
		if ($4 && ("date -R -d " $4) | getline date <= 0) exit 1
		printf "paxfs (%s) unstable; urgency=medium\n\n", name
		next
	}
	!date { next }
	!NF { flush(); next }
	sub(/^### /, "") { flush(); printf "  [ %s ]\n", $0; next }
	sub(/^- /, "") { flush(); line = "  *" }
	{
		for (i = 1; i <= NF; i++) {
			if (length(line " " $i) > 79) { print line; line = "" }
			line = (line ? line : "   ") " " $i
		}
	}
	END { end() }' CHANGELOG.md
}

depends() {
	mkdir -p "$tmp/debian"
	touch "$tmp/debian/control" # dpkg-shlibdeps wants a source package
	(cd "$tmp" && dpkg-shlibdeps -O "$root/usr/bin/paxfs") | sed -n 's/^shlibs:Depends=//p'
}

"$@" "DESTDIR=$root" >"$tmp/log" || { cat "$tmp/log"; exit 1; }
strip --strip-debug --remove-section=.comment --remove-section=.note "$root/usr/bin/paxfs"
install -D -m 644 packaging/lintian-overrides "$root/usr/share/lintian/overrides/paxfs"
install -D -m 644 packaging/copyright "$doc/copyright"
changelog >"$doc/changelog"
gzip -9n "$doc/changelog" "$root"/usr/share/man/man?/*.?
install -D -m 755 packaging/postinst "$root/DEBIAN/postinst"
(cd "$root" && find . -path './etc/*' -type f -printf '/%P\n' | sort) >"$root/DEBIAN/conffiles"
[ -s "$root/DEBIAN/conffiles" ] || rm "$root/DEBIAN/conffiles"
(cd "$root" && find usr sbin -type f -print0 | sort -z | xargs -0 md5sum) >"$root/DEBIAN/md5sums"
sed -e "s/@VERSION@/$version/; s/@ARCH@/$arch/; s/@MAINTAINER@/$MAINTAINER/; s/@DEPENDS@/$(depends)/" \
	-e "s/@SIZE@/$(find "$root" -type f -printf '%s\n' | awk '{ n += $1 } END { print int(n / 1024) + 1 }')/" \
	packaging/control >"$root/DEBIAN/control"
find "$root" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +
dpkg-deb --root-owner-group -Zxz --build "$root" "$out/paxfs_${version}_$arch.deb" >/dev/null
echo "$out/paxfs_${version}_$arch.deb"
