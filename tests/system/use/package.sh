#!/bin/bash
# The Debian package, on a machine that has nothing of this tree: a root made by mmdebstrap, from the
# package sources of this machine (kept in BUILD/debian-root.tar). Stores run there in namespaces of
# their own, so nothing of them outlives the test.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
TREE=$(cd "$(dirname "$0")/../../.." && pwd)
BUILD=${PAXFS%/paxfs}
ROOT=$T/root
# shellcheck source=tests/system/lib/root_lib.sh
. "$TREE/tests/system/lib/root_lib.sh"

deb() { # deb DIR: the package, in a new directory
	mkdir "$1"
	make -C "$TREE" --no-print-directory BUILD="$BUILD" DEB_DIR="$1" deb
}

test_same_bytes_twice_and_no_complaint() {
	deb "$T/one"
	deb "$T/two"
	diff -r "$T/one" "$T/two"
	TMPDIR=$T lintian --fail-on error,warning "$T"/one/*.deb
}

test_the_driver_has_a_package_of_its_own() {
	make -C "$TREE" --no-print-directory BUILD="$BUILD" DEB_DIR="$T" deb-csi
	TMPDIR=$T lintian --fail-on error,warning "$T"/paxfs-csi_*.deb
	make -C "$TREE" --always-make --dry-run BUILD="$BUILD" all >"$T/commands"
	! grep -E 'protoc-c|-l(nghttp2|protobuf-c|curl)' "$T/commands"
}

test_the_installed_manual_has_no_broken_link() {
	local share=$T/stage/opt/share
	install -D "$TREE/docs/internals/engine.md" "$share/doc/paxfs/engine.md" # as 0.2.0-dev left it
	make -C "$TREE" BUILD="$BUILD" PREFIX=/opt DESTDIR="$T/stage" install install-csi
	grep 'See /opt/share/doc/paxfs/recover/troubleshooting.md#' "$share/paxfs/alerts.yml"
	ls "$share"/paxfs/{overview,node}.json
	mkdir "$T/manual"
	cp -r "$share/doc/paxfs" "$T/manual/docs"
	sed -n 's|.*See /opt/share/doc/paxfs/\(.*\)|[](docs/\1)|p' "$share/paxfs/alerts.yml" >"$T/manual/alerts.md"
	"$TREE/tests/lint/links.sh" "$T/manual"
	make -C "$TREE" BUILD="$BUILD" PREFIX=/opt DESTDIR="$T/stage" uninstall
	[ -z "$(find "$T/stage" ! -type d)" ]
}

test_the_program_is_hardened() {
	local sign
	readelf --wide --segments --dynamic --dyn-syms "$PAXFS" >"$T/elf"
	for sign in 'Flags:.* PIE' BIND_NOW GNU_RELRO 'GNU_STACK.* RW ' __stack_chk_fail __snprintf_chk; do
		grep -q "$sign" "$T/elf" || die "the program lacks $sign"
	done
}

test_installs_on_a_bare_system() {
	bare_root
	cp "$T"/one/*.deb "$ROOT/root/"
	in_root -- sh -c 'cd /root && apt-get install -y --no-install-recommends ./paxfs_*.deb'
	in_root -- paxfs --version | grep -q "^paxfs [0-9]"
	cmp "$TREE/libpaxfs/paxfs.py" "$ROOT/usr/lib/python3/dist-packages/paxfs.py"
	cmp "$TREE/libpaxfs/paxfs.mjs" "$ROOT/usr/share/nodejs/paxfs.mjs"
}

test_the_example_builds_with_the_packages() {
	in_root -- sh -c 'cd /root && apt-get install -y --no-install-recommends ./libpaxfs*.deb pkgconf'
	# shellcheck disable=SC2046 # several words
	cc --sysroot "$ROOT" -o "$ROOT/root/bank" "$ROOT/usr/share/doc/libpaxfs-dev/examples/bank.c" \
		$(in_root -- pkg-config --cflags --libs paxfs)
}

# The same package under the next version.
next_deb() {
	dpkg-deb -R "$T"/one/paxfs_*.deb "$T/next"
	sed -i 's/^Version: .*/&+next/' "$T/next/DEBIAN/control"
	dpkg-deb --root-owner-group -Zgzip -b "$T/next" "$ROOT/root/next.deb"
}

test_an_upgrade_leaves_nodes_and_mounts_alone() {
	next_deb
	cat >"$ROOT/root/play" <<-'END'
		set -eux
		cd /root
		paxfs local up
		grep 'serving http' run/data/n1.log # the package has brought the library
		mkdir /mnt/second
		mount -t paxfs "$(cat run/data/endpoints)" /mnt/second
		pids=$(pidof paxfs)
		touch run/mnt/lines
		(while echo line; do :; done >>run/mnt/lines) & # ends with the first error
		writer=$!
		lines() { stat -c %s /mnt/second/lines; }
		grows() {
			was=$(lines)
			for try in $(seq 600); do
				[ "$(lines)" -le "$was" ] || return 0
				kill -0 $writer
				sleep 0.05
			done
			return 1
		}
		grows
		apt-get install -y ./next.deb
		dpkg-query -W -f '${Version}\n' paxfs | grep -q '+next$'
		for pid in $pids; do
			readlink /proc/$pid/exe | grep -q '^/usr/bin/paxfs.*(deleted)$' # still the old program
		done
		grows
		echo 5 | tee run/mnt/ann >run/mnt/bob
		./bank run/mnt ann bob 2
		grep -x 7 /mnt/second/bob
		kill $writer
		umount /mnt/second
		paxfs local down
		paxfs local up # of the new one, on the same data
		grep -q line run/mnt/lines
		apt-get purge -y paxfs
		[ -d run/data/n1 ]
	END
	in_root --net -- --loopback bash /root/play
}

run_tests
