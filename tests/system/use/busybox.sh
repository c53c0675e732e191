#!/bin/bash
# The archive of `make dist`, in a root that has only BusyBox: no libc, locale, fusermount3 or getent.
# shellcheck disable=SC2016 # the root expands its commands
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "$0")/../lib/namespace_lib.sh"
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "$0")/../lib/lib.sh"
# shellcheck source=tests/system/lib/dist_lib.sh
. "$(dirname "$0")/../lib/dist_lib.sh"
ROOT=$T/root
CLEANUP=end_root

init() { pgrep -P "$(<"$T/unshare.pid")"; }
end_root() {
	local pid
	if [ -f "$T/unshare.pid" ] && pid=$(init); then
		kill -KILL "$pid"
		until_true 30 gone "$pid"
	fi
	cleanup
}
box() { timeout 120 nsenter --all --target "$(init)" /bin/env -i PATH=/usr/local/bin:/bin HOME=/root sh -ec "cd; $*" 3>&-; }
refuses() { # refuses PATTERN COMMAND...
	if box "${@:2}" >"$T/said" 2>&1; then die "succeeded: ${*:2}"; fi
	grep -e "$1" "$T/said" || die "${*:2}: $(<"$T/said")"
}
files() { (cd "$ROOT" && find bin etc sbin usr ! -type d | sort); }
shows_three_nodes() { box "wget -qO- http://$1/state.json" | jq -en 'input.view.nodes | length == 3'; }
port() { box 'cut -d, -f1 run/data/endpoints | cut -d: -f2'; }

test_the_archive_is_small_and_reproducible() {
	make_dist "$T/one"
	make_dist "$T/two"
	diff -r "$T/one" "$T/two"
	[ "$(stat -c %s "$T"/one/*.tar.gz)" -le 30000000 ]
	tar -C "$T/two" --strip-components 1 -xf "$T"/one/*.tar.gz
}
test_the_program_is_static_and_hardened() {
	local sign
	readelf --wide --segments --dynamic "$T/two/bin/paxfs" >"$T/elf"
	for sign in 'Flags:.* PIE' GNU_RELRO 'GNU_STACK.* RW '; do grep "$sign" "$T/elf"; done
	! grep -E 'INTERP|NEEDED' "$T/elf"
}
# A definition in glibc could silently take the place of these weak ones.
test_the_engine_keeps_its_hooks() {
	local name
	nm "$BUILD/dist/paxfs" >"$T/symbols"
	for name in $(nm "$BUILD/kv/engine/rocks/engine_rocks_calls.o" | awk '$2 == "W" { print $3 }'); do
		awk -v name="$name" '$3 == name { print $1 }' "$T/symbols"
	done | addr2line -e "$BUILD/dist/paxfs" >"$T/places"
	[ "$(wc -l <"$T/places")" -ge 9 ]
	! grep -v engine_rocks_calls.c "$T/places"
}
test_the_licences_are_there() {
	local name
	cd "$T/two/share/doc/paxfs/licenses"
	for name in glibc rocksdb openssl fuse3 libarchive libmicrohttpd libzstd uthash; do grep "^$name=[0-9]" SOURCES; done
	while IFS='=' read -r name _; do grep -qi copyright "$name.copyright"; done <SOURCES
	ls NOTICE paxfs LGPL-2.1 Apache-2.0
}

test_start() {
	local name
	if ! command -v busybox || ldd "$(command -v busybox)"; then die "a static BusyBox is missing: run ./deps.sh full"; fi
	mkdir -p "$ROOT"/{bin,dev,etc,home/ann,old,proc,root,sbin,tmp,usr}
	cp "$(command -v busybox)" "$ROOT/bin/"
	for name in $(busybox --list | grep -vx busybox); do ln -s busybox "$ROOT/bin/$name"; done
	printf '%s\n' root:x:0:0::/root:/bin/sh ann:x:1234:2345::/home/ann:/bin/sh >"$ROOT/etc/passwd"
	printf '%s\n' root:x:0: ann:x:2345: staff:x:3456: >"$ROOT/etc/group"
	chown 1234 "$ROOT/home/ann"
	chmod 1777 "$ROOT/tmp"
	cp "$T"/one/*.tar.gz "$ROOT/tmp/"
	files >"$T/before"
	unshare --mount --net --pid --fork sh -ec 'mount --bind "$0" "$0"; cd "$0"; ip link set lo up
		mount --rbind /dev dev; mount -t proc proc proc; pivot_root . old
		exec /bin/sh -ec "/bin/umount -l /old; : >/tmp/up; while :; do /bin/sleep 1000; done"' "$ROOT" 3>&- &
	echo $! >"$T/unshare.pid"
	until_true 20 test -e "$ROOT/tmp/up"
	box 'cd /tmp; tar -xzf paxfs-*.tar.gz; mv paxfs-*/ unpacked'
}
test_the_installer_refuses() {
	refuses 'takes no arguments' /tmp/unpacked/install.sh --prefix /opt
	refuses 'as root' su ann -c /tmp/unpacked/install.sh
	refuses 'share/man/man1/paxfs.1 is missing' 'cp -a /tmp/unpacked part; rm part/share/man/man1/*; part/install.sh'
	refuses 'remove the package' 'mkdir /usr/bin; touch /usr/bin/paxfs; trap "rm -r /usr/bin" EXIT; /tmp/unpacked/install.sh'
	files | diff "$T/before" -
}
test_install() {
	box 'chmod -R go= /tmp/unpacked; chown -R ann /tmp/unpacked; umask 077; /tmp/unpacked/install.sh' | grep 'only root can mount'
	box 'su ann -c "/usr/local/bin/paxfs --version && cat /usr/local/share/man/man1/paxfs.1" >/dev/null'
	[ -z "$(find "$ROOT/usr" ! -user 0)" ]
}
test_a_store_and_a_mount() {
	box 'paxfs local up --groups 2; cp /bin/busybox run/mnt/größe; paxfs get größe | cmp /bin/busybox -'
	box 'mkdir /mnt; /sbin/mount.paxfs "$(cat run/data/endpoints)" /mnt
		cmp /bin/busybox /mnt/größe; paxfs umount /mnt; [ ! -e /mnt/größe ]'
}
test_a_transaction() {
	box 'cd run/mnt; paxfs txn -- sh -c "echo 1 >a; echo 2 >b"; cat a b' | paste -s | grep -xP '1\t2'
	refuses ^failing 'cd run/mnt; paxfs txn -- sh -c "echo 3 >a; echo failing; exit 1"'
	box 'grep -x 1 run/mnt/a'
}
test_compressed_backups() {
	local method
	for method in gzip zstd; do
		box "paxfs backup $method.tar --compress $method; paxfs restore $method.tar --into run/mnt/$method
			cmp /bin/busybox run/mnt/$method/größe"
		"$method" -dc <"$ROOT/root/$method.tar" >"$T/plain.tar"
		LC_ALL=C.UTF-8 tar -tf "$T/plain.tar" | grep größe
		if grep -a hdrcharset=BINARY "$T/plain.tar"; then die "a name in UTF-8 is marked as binary"; fi
	done
}
test_the_console() {
	local address
	address=$(box 'paxfs local status -o json' | grep -oP '"metrics": *"(http://)?\K[^"/]*' | head -n 1)
	box "wget -qO- http://$address/" | grep -i '<title>'
	until_true 20 shows_three_nodes "$address"
	box "wget -qO- http://$address/metrics" | grep ^paxfs_node_info
}
test_stacks_have_names() {
	box 'paxfs bundle bundle.tar.gz; tar -xzOf bundle.tar.gz' | grep -a ' work_main$'
}
test_host_names() {
	local server
	echo '127.0.0.1 in-hosts' >"$ROOT/etc/hosts"
	box "paxfs status -e in-hosts:$(port)"
	refuses in-dns.test "paxfs status -t 2 -e in-dns.test:$(port)"
	echo 'nameserver 127.0.0.1' >"$ROOT/etc/resolv.conf"
	# It answers each query for an IPv4 address with 127.0.0.1.
	nsenter --net --target "$(init)" timeout 60 perl -MIO::Socket -e '
		my $s = IO::Socket::INET->new(LocalAddr => "127.0.0.1:53", Proto => "udp") or die;
		while ($s->recv(my $q, 512)) {
			my $is_a = $q =~ /\0\0\x01\0\x01\z/ ? 1 : 0;
			$s->send(substr($q, 0, 2) . pack("n5", 0x8180, 1, $is_a, 0, 0) . substr($q, 12) .
				pack("n3NnN", 0xc00c, 1, 1, 60, 4, 0x7f000001) x $is_a);
		}' 3>&- &
	server=$!
	until_true 20 box "paxfs status -e in-dns.test:$(port)"
	kill $server
	rm "$ROOT"/etc/{hosts,resolv.conf}
}
test_user_names() {
	box 'paxfs access close --yes; paxfs local down; paxfs local up'
	box 'paxfs access grant user ann --uid ann --groups staff --make-key ann.key; paxfs access list -o json' >"$T/said"
	for id in 1234 2345 3456; do grep -w $id "$T/said"; done
	refuses 'a user of this machine' paxfs access grant user bob --uid bob
}
# Modules would come from another glibc or OpenSSL, and crash the program. The store is closed, so it uses TLS.
test_no_module_is_loaded() {
	printf '%s: other files\n' passwd group hosts >"$ROOT/etc/nsswitch.conf"
	echo '127.0.0.1 in-hosts' >"$ROOT/etc/hosts"
	printf '%s\n' config_diagnostics=1 openssl_conf=init '[init]' providers=list '[list]' fips=fips '[fips]' activate=1 \
		>"$ROOT/tmp/openssl.cnf"
	strace -f -o "$T/calls" -e trace=%file nsenter --all --target "$(init)" \
		/bin/env -i PATH=/usr/local/bin LANG=de_DE.UTF-8 OPENSSL_CONF=/tmp/openssl.cnf /bin/sh -ec "cd /root
			paxfs access grant user ann2 --uid ann --make-key ann2.key; paxfs backup traced.tar -e in-hosts:$(port)"
	rm "$ROOT"/etc/{hosts,nsswitch.conf}
	sed -i '1,\|execve("/bin/env"|d' "$T/calls"
	grep nsswitch.conf "$T/calls"
	! grep -E '\.so|/locale|openssl.cnf' "$T/calls"
}
test_a_user_needs_fusermount() {
	local paxfs='cd; /usr/local/bin/paxfs'
	box "su ann -c '$paxfs local up --nodes 1 --groups 1 --try-mount'" | grep fusermount3
	refuses fusermount3 "su ann -c 'mkdir ~/own; $paxfs mount \$(cat run/data/endpoints) own'"
	box "su ann -c '$paxfs put key value && $paxfs local down'"
}
test_an_upgrade_drops_old_files_and_keeps_settings() {
	box 'cd /usr/local; touch share/paxfs/old; echo share/paxfs/old >>share/paxfs/files; echo "# mine" >>/etc/logrotate.d/paxfs'
	box 'exec 5>run/mnt/open; /tmp/unpacked/install.sh; paxfs mount --upgrade run/mnt 5>&-; echo still >&5; grep still run/mnt/open'
	[ ! -e "$ROOT/usr/local/share/paxfs/old" ]
	grep mine "$ROOT/etc/logrotate.d/paxfs"
}
test_uninstall() {
	box 'paxfs local down; /usr/local/share/paxfs/uninstall.sh'
	files | grep -vE '^etc/(logrotate.d|needrestart|paxfs)/' | diff "$T/before" -
	[ ! -e "$ROOT/usr/local/share/doc/paxfs" ]
	refuses 'has no paxfs' /tmp/unpacked/share/paxfs/uninstall.sh
}

run_tests
