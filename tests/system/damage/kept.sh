#!/bin/bash
# Two copies lack a record, and outvote the whole one on node 3. Only an operator removes any of them.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"
CLEANUP=fault_cleanup

logs() { grep -q "group=1: .*$2" "$T/data/n$1.log"; } # logs NODE PATTERN
never_logs() { ! logs "$@"; }
is_kept() { holds health 'any(.findings[]; .trouble == "kept-copy" and .node == 3)'; }
none_is_kept() { holds health 'all(.findings[]; .trouble != "kept-copy")'; }
members_are() { holds groups ".groups[$1] | .members == [$2] and .move == \"steady\""; }
is_whole() { soon px groups lead 1 "$1" && [ "$(px get key)" = value ]; } # is_whole NODE
outvote() {
	clear_away
	found 3 1
	px balance --off
	px put key value
	soon tallies_are_confirmed
	soon px scrub --wait # all copies have the key
	for n in 1 2 3; do node_kill $n TERM; done
	for n in 1 2; do "$PROG/diverge" "$T/data/n$n" 1 old; done
	for n in 1 2; do serve $n; done
	soon px groups lead 1 1
	serve 3
	soon px scrub
	soon is_kept
}

test_usage() {
	exits 2 'give a group and a node' px groups discard 1
	exits 2 'give a group and a node' px groups discard 1 2,3
}
test_no_scrub_replaces_it() {
	outvote
	exits 1 'node 3 differs from the majority: NOT repaired' px scrub --wait -t 60
	exits 1 'paxfs +groups +discard +1 +3' px health --all
	is_whole 3
}
test_no_move_drops_it() {
	endpoints
	join 4
	px groups add
	for members in 1,2,4 2,3,4; do exits 1 'node 3 differs' px groups members 1 $members; done
	exits 1 'node 3 differs' px shards move 0000 2
	px nodes drain 3
	soon members_are 0 '1, 2, 4'
	soon members_are 2 '1, 2, 4'
	px nodes resume 3
	soon members_are 1 '1, 2, 3'
	is_whole 3
}
test_it_outlasts_restarts_and_a_scrub_that_it_misses() {
	endpoints
	node_kill 3
	exits 1 'group 1: the copy on node 3 was not checked' px scrub --wait -t 60
	for n in 1 2; do node_kill $n TERM; done
	for n in 1 2; do serve $n; done
	soon is_kept
	exits 3 'node 3 does not answer' px groups discard 1 3 --yes
	soon exits 1 'node 3 differs' px groups members 1 1,2,4
}
test_a_former_member_keeps_it_until_the_command() {
	endpoints
	soon px groups members 1 1
	mkdir "$T/data/n3/engine.damaged" # it may have more of that copy
	echo data >"$T/data/n3/engine.damaged/old"
	serve 3
	soon is_kept
	soon exits 1 'node 3 differs' px groups members 1 1,2,3
	soon px groups members 1 1,2,4
	exits 1 'no group 9' px groups discard 9 3 --yes
	exits 1 'no node 9' px groups discard 1 9 --yes
	exits 1 'node 2 has no kept copy' px groups discard 1 2 --yes
	exits 1 'add --yes' px groups discard 1 3 </dev/null
	px access grant mount reader --make-key "$T/reader.key"
	PAXFS_KEY_FILE=$T/reader.key exits 1 'role mount, which may not' px groups discard 1 3 --yes
	px nodes drain 3 --wait >"$T/drain" 2>&1 &
	soon grep -q 'copies of group 1 differ' "$T/drain"
	never_logs 3 'is deleted'
	[ -d "$T/data/n3/engine.damaged" ]
	px groups discard 1 3 --yes -o json | jq -e '.group == 1 and .node == 3 and .member == false'
	soon logs 3 'is deleted'
	soon test ! -e "$T/data/n3/engine.damaged"
	wait $!
	soon none_is_kept
}
test_fewer_replicas_wait_for_the_choice() {
	outvote
	px balance --replicas 1 --yes
	soon holds groups '.groups[0] | (.members | length) == 1 and .move == "steady"'
	soon members_are 1 '1, 2, 3'
	soon px groups members 1 3
	soon px groups members 1 1,2,3
	is_whole 1
	soon none_is_kept
}
# As on a server of `paxfs join`, but systemctl does nothing.
leave_as_node_3() { # leave_as_node_3 OPTION...
	PATH=/etc/bin:$PATH unshare -m bash -ec "for dir in /etc /run; do mount -t tmpfs paxfs-test \$dir; done
		mkdir -p /run/systemd/system /etc/{bin,systemd/system/paxfs-node@7403.service.d}
		ln -s /bin/true /etc/bin/systemctl
		echo paxfs:x:0:0::/:/bin/false >/etc/passwd
		echo -e '\nExecStart=paxfs node --listen $(at 3) --data $T/data/n3' >/etc/systemd/system/paxfs-node@7403.service.d/setup.conf
		timeout 120 $PAXFS leave $*"
}
test_no_advice_deletes_its_directory() {
	outvote
	join 4
	node_kill 3
	soon is_kept
	exits 1 'node 3 differs.*systemctl start.*--force without --delete-data' leave_as_node_3 --delete-data
	exits 3 'give up all its copies' px groups discard 1 3 --yes
	exits 0 "keep that node's directory" px nodes replace 3
	soon all_on '1, 2, 4'
	serve 3
	soon is_kept
	exits 1 'node 3 differs.*keep its directory' px nodes forget 3
	node_kill 3
	soon exits 0 'is forgotten $' px nodes forget 3
	cp -a "$T/data/n3" "$T/n3"
	exits 1 'nothing is deleted: a copy in .* differs' leave_as_node_3 --delete-data
	diff -r -x paxfs-left "$T/n3" "$T/data/n3"
	exits 0 'deleted the data' leave_as_node_3 --delete-data --force
	cp -aT "$T/n3" "$T/data/n3"
	for n in 1 2 4; do node_kill $n; done
	serve 3
	px rescue --dead 1,2,4 --empty 0 --yes
	[ "$(px get key)" = value ]
}
test_both_choices_of_the_manual() {
	for steps in '[1235]' '[1245]'; do
		outvote
		type_page recover/damaged-data 'Copies that differ' "$steps"
		soon none_is_kept
	done
	is_whole 1
}
run_tests
