#!/bin/bash
# Makes the packages of packaging/control in OUT (`make deb`), from what `make install` stages.
# The same tree at the same path, compiler and SOURCE_DATE_EPOCH (default: the last commit's time) give the
# same bytes.
#
#   deb.sh [--csi] VERSION OUT COMMAND...      COMMAND DESTDIR=dir LIBDIR=dir installs there
#
# --csi makes paxfs-csi in place of the others.
set -euo pipefail
cd "$(dirname "$0")/.."

command -v dpkg-shlibdeps >/dev/null || { echo "deb: dpkg-shlibdeps is missing: run make deps" >&2; exit 1; }
MAINTAINER='paxfs maintainers <maintainers@paxfs.example>'
main=paxfs
[ "$1" != --csi ] || { main=paxfs-csi && shift; }
version=${1/-/\~} # a pre-release sorts before the release
out=$2
shift 2
arch=$(dpkg --print-architecture)
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || stat -c %Y CHANGELOG.md)}
export LC_ALL=C TZ=UTC0
umask 022
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
root=$tmp/$main
libdir=usr/lib/$(dpkg-architecture -qDEB_HOST_MULTIARCH)
library=$tmp/libpaxfs1/$libdir/libpaxfs.so.1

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

depends() { # depends BINARY
	local loaded=()

	mkdir -p "$tmp/debian"
	touch "$tmp/debian/control" # dpkg-shlibdeps wants a source package
	if [ "${1##*/}" = paxfs ]; then # it loads RocksDB and OpenSSL at run time
		loaded=("$tmp/loaded")
		/usr/bin/gcc -x c - -o "$tmp/loaded" -Wl,--no-as-needed -lrocksdb -lssl <<<'int main(void) {}'
	fi
	(cd "$tmp" && dpkg-shlibdeps --warnings=1 -O "$1" "${loaded[@]}") | sed -n 's/^shlibs:Depends=//p'
}

split_off() { # split_off PACKAGE PATH...
	local path

	for path in "${@:2}"; do
		mkdir -p "$tmp/$1/${path%/*}"
		mv "$root/$path" "$tmp/$1/$path"
	done
}

pack() { # pack PACKAGE [BINARY]
	local root=$tmp/$1 deb=$out/$1_${version}_$arch.deb needs=

	mkdir -p "$root/DEBIAN"
	[ $# -eq 1 ] || needs=$(depends "$2")
	install -D -m 644 -t "$root/usr/share/doc/$1" packaging/copyright "$tmp/changelog.gz"
	(cd "$root" && find . -path './etc/*' -type f -printf '/%P\n' | sort) >"$root/DEBIAN/conffiles"
	[ -s "$root/DEBIAN/conffiles" ] || rm "$root/DEBIAN/conffiles"
	(cd "$root" && find usr -type f -print0 | sort -z | xargs -0 md5sum) >"$root/DEBIAN/md5sums"
	sed -e "/^Package: $1\$/,/^\$/!d; /^\$/d" \
		-e "s/@VERSION@/$version/; s/@ARCH@/$arch/; s/@MAINTAINER@/$MAINTAINER/; s/@DEPENDS@/$needs/" \
		-e "s/@SIZE@/$(find "$root" -type f -printf '%s\n' | awk '{ n += $1 } END { print int(n / 1024) + 1 }')/" \
		packaging/control >"$root/DEBIAN/control"
	find "$root" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +
	dpkg-deb --root-owner-group -Zxz --build "$root" "$deb" >/dev/null
	echo "$deb"
}

"$@" "DESTDIR=$root" "LIBDIR=/$libdir" >"$tmp/log" || { cat "$tmp/log"; exit 1; }
changelog >"$tmp/changelog"
gzip -9n "$tmp/changelog" "$root"/usr/share/man/man?/*.?
if [ $main = paxfs-csi ]; then
	strip --remove-section=.comment --remove-section=.note "$root/usr/bin/$main"
	install -D -m 644 -t "$root/usr/share/$main" packaging/kubernetes/paxfs.yaml
	pack $main "$root/usr/bin/$main"
	exit
fi
split_off libpaxfs1 "$libdir/libpaxfs.so.1"
split_off libpaxfs-dev "$libdir" usr/include usr/share/man/man3 usr/share/doc/libpaxfs-dev

strip --strip-debug --remove-section=.comment --remove-section=.note "$root/usr/bin/paxfs"
install -D -m 644 packaging/lintian-overrides "$root/usr/share/lintian/overrides/paxfs"
install -D -m 755 -t "$root/DEBIAN" packaging/{postinst,prerm,postrm}
pack paxfs "$root/usr/bin/paxfs"

strip --strip-unneeded --remove-section=.comment --remove-section=.note "$library"
mkdir "$tmp/libpaxfs1/DEBIAN"
echo "libpaxfs 1 libpaxfs1 (>= $version)" >"$tmp/libpaxfs1/DEBIAN/shlibs"
echo 'activate-noawait ldconfig' >"$tmp/libpaxfs1/DEBIAN/triggers"
pack libpaxfs1 "$library"
pack libpaxfs-dev
