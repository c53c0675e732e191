#!/bin/bash
# paxfs for arm64: a cross compiler builds the program, and qemu-user runs it and the unit tests of checksums and
# fibers. Ends in `N passed, N failed`. BUILD-arm64 keeps the build, and Debian's libraries for arm64.
set -uo pipefail
cd "$(dirname "$0")/../../.." || exit 1
# shellcheck source=tests/system/lib/root_lib.sh
. tests/system/lib/root_lib.sh
ARCH=aarch64-linux-gnu
OUT=$(realpath -m "${BUILD:-build}-arm64")
ROOT=$OUT/root
LIBRARIES=libfuse3-dev,libuv1-dev,libmsgpack-dev,librocksdb-dev,libssl-dev,libbsd-dev,uthash-dev
LIBRARIES+=,libjansson-dev,libmicrohttpd-dev,libarchive-dev,libcunit1-dev
TESTS=("$OUT"/build/tests/unit/{base/base_crc32c,base/base_fiber,kv/engine/kv_engine_crc}_test)

cannot() {
	echo "arm64: $*" >&2
	echo "0 passed, 1 failed"
	exit 1
}
[ "$(id -u)" -eq 0 ] || cannot "this test needs root: run as root, or with sudo"
for tool in clang-22 $ARCH-gcc qemu-aarch64 mmdebstrap; do
	command -v "$tool" >/dev/null ||
		cannot "$tool is missing: apt-get install clang-22 gcc-$ARCH libc6-dev-arm64-cross qemu-user mmdebstrap"
done

if [ ! -d "$ROOT" ]; then
	rm -rf "$ROOT.tmp"
	mkdir -p "$OUT"
	sources | bootstrap "$VERSION_CODENAME" "$ROOT.tmp" --variant=extract --architectures=arm64 \
		--include=$LIBRARIES || cannot "mmdebstrap could not fetch the libraries for arm64"
	find "$ROOT.tmp" -lname '/*' -name '*.so*' -printf '%l %p\n' |
		while read -r target link; do ln -sfr "$ROOT.tmp$target" "$link"; done
	mv "$ROOT.tmp" "$ROOT"
fi

export PKG_CONFIG_SYSROOT_DIR=$ROOT PKG_CONFIG_LIBDIR=$ROOT/usr/lib/$ARCH/pkgconfig QEMU_LD_PREFIX=$ROOT
make -s -j"${JOBS:-2}" BUILD="$OUT/build" OPT=-O2 TEST_LINKER= CC="clang-22 --target=$ARCH --sysroot=$ROOT" \
	all "${TESTS[@]}" >/dev/null || cannot "the build failed"

passed=0
failed=0
check() { # check NAME COMMAND...
	if "${@:2}" >"$OUT/log" 2>&1; then
		passed=$((passed + 1))
		echo "ok   $1"
	else
		failed=$((failed + 1))
		echo "FAIL $1"
		tail -n 30 "$OUT/log"
	fi
}
uses_crc_instructions() { qemu-aarch64 -d in_asm -D "$OUT/trace" "$1" && grep -q crc32cx "$OUT/trace"; }

check "the program starts" qemu-aarch64 "$OUT/build/paxfs" --version
for test in "${TESTS[@]}"; do check "${test##*/}" qemu-aarch64 "$test"; done
check "checksums use the CRC instructions" uses_crc_instructions "${TESTS[0]}"
echo "$passed passed, $failed failed"
[ $failed -eq 0 ]
