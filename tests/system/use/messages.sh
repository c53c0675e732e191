#!/bin/bash
# What people type and read in a closed store: advice that works as typed, names, tokens, and the words of other tools.
# shellcheck source=tests/system/lib/access_lib.sh
. "$(dirname "$0")/../lib/access_lib.sh"

ip address add 192.0.2.1/32 dev lo # on loopback, root would need no key
at() { echo "192.0.2.1:$((7400 + $1))"; }
EP=$(at 1),$(at 2),$(at 3)
export PAXFS_ENDPOINTS=$EP HOME=$T LC_ALL=C
PATH=$(dirname "$PAXFS"):$PATH
cd "$T" || exit 1
mkdir "$MNT" .config

test_start() {
	for i in 1 2 3; do serve $i --id $i; done
	exits 1 "not initialised.*paxfs create --endpoints $EP" px mount "$EP" "$MNT"
	exits 1 'not initialised' px status
	follow 'paxfs create' 's/$/ --groups 2/'
	px mount "$EP" "$MNT"
}
test_words_of_other_tools() {
	[ "$(px version)" = "$(px --version)" ]
	for command in $(px help | sed -nE 's/^  ([a-z]+) .*/\1/p'); do
		[ "$(px help "$command")" = "$(px "$command" --help)" ]
	done
	exits 2 'did you mean .paxfs status' px help stats
	px put d/k 1
	[ "$(px list d)" = k ]
	px delete d/k
	[ -z "$(px ls d)" ]
	px snapshot create s -t 1w
	exits 0 '1 snapshot' px snapshot list
	px snapshot delete s
	exits 0 'no snapshots' px snapshot list
	for command in access nodes groups shards clients; do px $command list; done
	px txn list --mount "$MNT"
	exits 2 'unexpected argument' px scrub list
}
test_names_of_users() {
	px access grant user a --uid daemon
	px access grant user b --gid root --uid daemon --groups bin,77
	holds access '[.. | objects | select(.uid) | [.uid, .gid, .groups]] == [[1, 1, []], [1, 0, [2, 77]]]'
	exits 2 'give both' px access grant user c --uid 1
	exits 2 '--gid must be .* or a group of this machine' px access grant user c --uid 1 --gid no-such
}
test_names_are_printed_as_they_are() {
	local name=$'Gr\xc3\xbc\xc3\x9fe \xe6\x97\xa5\e[2J\xe2\x80\xae\xff'
	local shown=$'Gr\xc3\xbc\xc3\x9fe \xe6\x97\xa5\\\\x1b\\[2J\\\\xe2\\\\x80\\\\xae\\\\xff'
	px put n/old 1
	px snapshot create before
	exits 1 "$shown: no such key" px get "$name"
	px put "n/$name" 1
	exec 8<"$MNT/n/$name"
	flock 8 # only once: later locks fall under a delegation, and are listed up to 2 s late
	for command in 'ls n' 'ls -l n' "where 'n/$name'" locks; do
		exits 0 "$shown" script -qec "paxfs $command" /dev/null
		sh -c "paxfs $command" | grep -aF "$name"
	done
	exec 8<&-
	exits 0 "$shown" script -qec "paxfs mget 'n/$name'" /dev/null
	px mget "n/$name" | grep -aF "${name/$'\e'/\\x1b}"
	exits 0 "$shown" px snapshot diff before
	exits 0 "$shown" px snapshot restore before n --dry-run
	exits 0 "$shown" env -C "$MNT" paxfs txn --dry-run -- rm "n/$name"
	mkdir "$name"
	px mount "$EP" "$name"
	exits 0 "$shown" px clients
	umount "$name"
	px ls n -o json | jq -es 'any(.name_base16 // "" | endswith("e280aeff"))'
}
test_where_names_the_shard_to_move() {
	px put w/k 1
	read -r shard group < <(px where w/k | sed -E 's/[^:]*: inode [0-9]+, shard ([^,]*), group ([0-9]+).*/\1 \2/')
	[ "$shard" = "$(px where w/k -o json | jq -r .shard_id)" ]
	exits 0 "; shard id $shard \$" px where w/k
	px shards move "$shard" $((3 - group)) --wait
	[ "$(group_of w/k)" = $((3 - group)) ]
}
test_mput_names_the_limit_that_it_hit() {
	local -a items
	mapfile -t items < <(seq -f 'users/%g/name=x' 101)
	exits 1 'too big: 65 keys' px mput "${items[@]:0:65}"
	exits 2 'too big: 101 keys, and one call takes at most 64 $' px mput "${items[@]}"
	px mput "${items[@]:0:64}"
	exits 1 'too big: the keys need too many new directories; give' px mput {1..3}"$(printf '/d%.0s' {1..1400})=x"
	head -c 600K /dev/zero >value
	exits 1 'too big: the values have 1228800 bytes' px mput a=@value b=@value
	px put a -f value
	px put b -f value
	exits 1 'too big: the values have more than 1 MiB together; give' px mget a b
}
test_a_second_credential_needs_a_second_key() {
	px access grant mount second >TOKEN
	exits 1 'your key has the credential .*role admin.*still unused' px access use <TOKEN
	never grep revoke "$T/said"
	follow PAXFS_KEY_DIR | grep 'you are second'
	px access grant admin third >TOKEN
	PAXFS_KEY_DIR=$T/.config/paxfs-2 exits 1 'role mount' px access use <TOKEN
	follow 'paxfs access revoke'
	PAXFS_KEY_DIR=$T/.config/paxfs-2 exits 0 'you are third' px access use <TOKEN
}
test_tokens_as_editors_and_mail_leave_them() {
	local -x PAXFS_KEY_DIR=$T/keys
	px access grant mount mailed >token
	PAXFS_KEY_DIR=$T/keys.mailed
	{ printf '\xef\xbb\xbf\r\n\r\n'; fold -w 72 token | sed 's/^/  /; s/$/\r\n/'; } | px access use
	iconv -t UTF-16 token | px access use
	fold -w 72 token | sed '$d' | exits 1 'no token' px access use
}
test_a_frozen_node() {
	freeze "$(pid_of n2)"
	exits 3 'frozen or overloaded: resume it' px status -e "$(at 2)" -t 1
	soon exits 1 'node 2 .* frozen or overloaded: resume it' px health --all
	follow kill "s/PID/$(pid_of n2)/"
	soon px status
}
test_a_refused_join_leaves_its_token() {
	{ printf '\xef\xbb\xbf\n'; px access grant node spare | fold -w 72; } >token
	end n3
	rm -r data/n3
	exits 1 'an empty directory and without --id' px node --id 3 --listen "$(at 3)" --data data/n3 --token-file token
	holds access '.passes[] | select(.name == "spare") | .state == "offered"'
	rm -r data/n3
	serve 3 --token-file token
	until_true 60 grep -q 'joined the cluster as node 4' data/n3.log
	exits 1 'token is used' px node --listen "$(at 5)" --data data/n5 --token-file token
}
end_all() {
	cd /
	fault_cleanup
}
CLEANUP=end_all
run_tests
