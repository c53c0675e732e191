# shellcheck shell=bash
# Sourced after tests/system/lib/elastic_lib.sh: opens and checks what make_nodes.sh has packed.
# shellcheck source=tests/stores/tree.sh
. "$STORES/tree.sh"

unpack_nodes() { # unpack_nodes NAME: in place of the last store
	local dir
	clear_away
	rm -rf "$T"/{keys,list,acked}
	tar -C "$T" -xJf "$STORES/$1.tar.xz"
	for dir in "$T"/data/n?; do fill_holes "$dir"; done
	endpoints
}
is_at_level_8() { holds upgrade '.level == 8'; }
has_the_tree() { list_tree "$MNT/tree" | diff -au "$T/list" -; }
has_all_acked() { (cd "$MNT" && xargs -a "$T/acked" cat) | diff -au "$T/acked" -; } # each file holds its name
copies_agree() {
	soon tallies_are_confirmed
	px scrub --wait -t 120 -o json | jq -e '.findings == []'
	"$PROG/replicasame" "$EP" 60
	if grep 'is damaged\|differs from' "$T"/data/n?.log; then return 1; fi
}
is_whole() { # it also mounts the store
	soon is_at_level_8
	faulty_mount
	has_the_tree
	has_all_acked
}
takes_writes() { # takes_writes NAME
	cp -a "$MNT/tree/docs" "$MNT/busy/$1"
	diff -r "$MNT/tree/docs" "$MNT/busy/$1"
}
is_sound_and_writable() {
	takes_writes copy
	copies_agree
	px fsck
}
