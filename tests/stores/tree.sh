# shellcheck shell=bash
# Sourced: the tree that a packed store holds, how it is listed, and the holes that packing leaves.

# fill_tree MNT [LINES]: every kind of record that a file system has.
fill_tree() {
	local m=$1 i

	mkdir -p "$m/docs/deep/er" "$m/many" "$m/empty"
	seq "${2:-200000}" >"$m/docs/numbers" # 1.3 MB: many blocks
	printf 'short\n' >"$m/docs/deep/short"
	for i in $(seq 60); do echo "$i" >"$m/many/file$i"; done
	printf head >"$m/sparse"
	printf tail | dd of="$m/sparse" bs=1 seek=$((65 << 20)) conv=notrunc status=none # another stripe
	ln "$m/docs/numbers" "$m/many/numbers.too"
	ln -s ../docs/deep/short "$m/many/link"
	mkfifo "$m/pipe"
	printf x >"$m/$(printf 'n%.0s' $(seq 255))"
	printf latin >"$m/$(printf 'caf\351')"
	chown 1000:100 "$m/docs/deep" "$m/docs/deep/short"
	chmod 2750 "$m/docs/deep"
	chmod 4711 "$m/many/file1"
	setfattr -n user.colour -v green "$m/docs/deep/short"
	touch -d '1999-12-31 23:59:59 UTC' "$m/many/file2"
	mv "$m/many/file3" "$m/docs/deep/er/moved"
	rm "$m/many/file4"
}

# list_tree MNT [TEST...]: names, attributes and contents, a line each, in one order. It hashes only the files
# that pass these tests of find.
list_tree() (
	cd "$1" || exit 1
	local -x LC_ALL=C
	find . -mindepth 1 \( -type d -printf '%P %y %m %U %G\n' -o -printf '%P %y %m %U %G %n %s %Ts %l\n' \) | sort
	find . -type f "${@:2}" -print0 | sort -z | xargs -0 sha256sum
	getfattr -R -h -d -m 'user\.' . | sed '/^$/d'
	getfacl -R -p -s . 2>/dev/null | sed '/^$/d'
)

# dig_holes DIR: tar and xz then skip the zeros of the reserves and the logs below it.
dig_holes() {
	find "$1" -name engine.reserve -exec fallocate --punch-hole -l 1G {} \;
	find "$1" -name '*.wal' -exec fallocate --dig-holes {} \;
}
# fill_holes NODE_DIR: allocates the log and the reserve, as they were before they were packed.
fill_holes() {
	local file
	for file in "$1"/{engine.reserve,log/*.wal}; do
		[ ! -s "$file" ] || fallocate -l "$(stat -c %s "$file")" "$file"
	done
}
