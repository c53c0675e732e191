#!/bin/bash
# Makes the archive for any distribution in OUT (`make dist`), from what `make install` stages. Like the packages, it
# has the same bytes for the same tree, path, libraries and SOURCE_DATE_EPOCH.
#
#   dist.sh VERSION OUT PROGRAM COMMAND...      COMMAND DESTDIR=dir installs there; PROGRAM.map is the linker's map
set -euo pipefail
cd "$(dirname "$0")/../.."

name=paxfs-$1-linux-$(uname -m)
archive=$2/$name.tar.gz
program=$3
shift 3
export LC_ALL=C
umask 022
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
root=$tmp/$name
licenses=$root/share/doc/paxfs/licenses

# The packages whose archives gave code to the program. uthash consists of headers, so no map shows it.
bundled() {
	local file

	echo uthash-dev
	sed -n 's/^\(\/[^( ]*\.a\)(.*/\1/p' "$program.map" | sort -u | xargs realpath | while read -r file; do
		[[ $file != "$(realpath "${program%/dist/*}")"/* ]] || continue
		dpkg-query -S "$file" 2>/dev/null || dpkg-query -S "${file#/usr}" || exit
	done | sed 's/: .*//'
}

add_licenses() {
	local packages package source common

	packages=$(bundled | sort -u)
	install -D -m 644 LICENSE "$licenses/paxfs"
	install -m 644 packaging/dist/NOTICE "$licenses/NOTICE"
	for package in $packages; do
		# shellcheck disable=SC2016 # expanded by dpkg
		source=$(dpkg-query -W -f '${source:Package}=${source:Version}' "$package")
		cp -L "/usr/share/doc/${package%:*}/copyright" "$licenses/${source%%=*}.copyright"
		echo "$source"
	done | sort -u >"$licenses/SOURCES"
	for common in /usr/share/common-licenses/*; do
		! grep -qF "$common" "$licenses"/*.copyright || cp -L "$common" "$licenses/"
	done
}

"$@" "DESTDIR=$tmp/stage" >"$tmp/log" || { cat "$tmp/log"; exit 1; }
mv "$tmp/stage/usr/local" "$root"
mv "$tmp/stage/etc" "$root/"
rm -r "$root"/{include,lib/{libpaxfs.*,pkgconfig},share/{man/man3,doc/libpaxfs-dev}} # libpaxfs needs a libc
strip --strip-debug --remove-section=.comment -o "$root/bin/paxfs" "$program"
add_licenses

install -m 755 packaging/dist/install.sh "$root/"
install -m 755 packaging/dist/uninstall.sh "$root/share/paxfs/"
for script in postinst prerm postrm; do
	sed s/deb-systemd-invoke/systemctl/ "packaging/$script" >"$root/share/paxfs/$script"
done
touch "$root/share/paxfs/files"
(cd "$root" && find bin lib share ! -type d | sort >"$tmp/files")
cp "$tmp/files" "$root/share/paxfs/files"

tar -C "$tmp" --sort=name --owner=0 --group=0 --numeric-owner --format=ustar -cf - "$name" \
	--mtime="@${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || stat -c %Y CHANGELOG.md)}" |
	gzip -n >"$tmp/archive"
mv "$tmp/archive" "$archive"
echo "$archive"
