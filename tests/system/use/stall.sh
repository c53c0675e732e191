#!/bin/bash
# While no node answers, a command tries for its whole --timeout. One silent node delays nobody.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
CLEANUP=fault_cleanup
cd "$T" || exit 1

# One line for each form of each command. They run at once, so none may disturb another: most name things that
# do not exist.
forms() {
	cat <<-EOF
		mount $EP $MNT
		snapshot ls
		snapshot create made
		snapshot rm none
		snapshot publish none
		snapshot schedule
		snapshot diff none
		snapshot restore none key --dry-run
		backup later.tar
		restore first.tar --into restored
		mirror status
		mirror follow --once --from $(at 9)
		mirror verify
		mirror demote --to none
		mirror promote
		mirror keep none name
		mirror forget none
		get key
		put other value
		del none
		ls
		mget key
		mput a=1 b=2
		cas new --absent value
		swap none neither
		watch -n 1 key
		health
		status
		top -n 1
		slow
		clients
		locks
		where key
		bench -c 1 -d 0.1 -k 1
		access ls
		access grant user somebody --any-user
		access use
		access revoke nobody --yes
		access close --yes
		access rotate --revoke nobody --yes
		volume ls
		volume create made
		volume set none --quota 1G
		volume rm none
		nodes
		nodes drain 9
		nodes replace 9
		nodes resume 9
		nodes forget 9
		nodes ready 1
		groups
		groups add
		groups drain 9
		groups resume 9
		groups lead 9 1
		groups members 9 1,2,3
		groups discard 9 1
		shards
		shards split 999
		shards merge 998 999
		shards move 999 9
		balance
		upgrade
		fsck
		scrub --status
		rescue --dead none --dry-run
		bundle bundle.tar.gz
		create --endpoints $EP
		init --endpoints $EP
	EOF
}
untried() { # these ask no node, or belong to a service of the machine (leave.sh stalls those)
	printf '%s\n' umount 'access key' 'access forget' setup join leave readdress
}
usage_forms() { # usage_forms COMMAND: the command, and each verb of its usage lines
	echo "$1"
	"$PAXFS" help "$1" | sed -n '/^$/q; s/^.* paxfs //p' | perl -nE '
		my $c = (split)[0];
		if (/^\w+ \[?([a-z|]+)(\]| |$)/) { say "$c $_" for split /\|/, $1 }
		say "$c $1" while / \| ([a-z]+)\b/g'
}
signal_nodes() { kill "-$1" "$(pid_of n1)" "$(pid_of n2)" "$(pid_of n3)"; }
ends_within() { # ends_within SECONDS STATUS PATTERN ARGUMENT...
	exits "$2" "$3" timeout "$1" "$PAXFS" "${@:4}"
}

test_start() {
	found 3 2
	mkdir "$MNT"
	px put key value
	px backup first.tar
	px access grant user second --any-user >token
}
test_each_command_has_a_line() {
	local command form count=0
	endpoints
	{ forms; untried; } >known
	for command in $("$PAXFS" help | awk '/^  [a-z]/ {print $1}'); do
		"$PAXFS" help "$command" | grep -q -e '--timeout TIME' || continue
		while read -r form; do
			grep -qE "^$form( |$)" known || die "add \`$form\` to forms()"
			count=$((count + 1))
		done < <(usage_forms "$command")
	done
	[ $count -ge "$(forms | wc -l)" ] || die "the help yields only $count forms"
}
test_all_commands_outlast_a_stall() {
	local lines words pids=() i rc began wrong=
	endpoints
	mapfile -t lines < <(forms)
	for i in 1 2 3; do freeze "$(pid_of "n$i")"; done
	for i in "${!lines[@]}"; do
		read -ra words <<<"${lines[i]}"
		case ${words[0]} in
		mput) words=(mput --timeout 100s "${words[@]:1}") ;; # its options go before the items
		*) words+=(--timeout 100s) ;;
		esac
		px "${words[@]}" <token >"out.$i" 2>&1 3>&- &
		pids+=($!)
	done
	ends_within 8 3 'no node answers' status
	ends_within 8 3 'no node answers' health
	began=$(now_ms)
	ends_within 20 3 'no node answers.*accepts connections, but does not answer' nodes --timeout 4s
	[ $(($(now_ms) - began)) -ge 4000 ] || wrong=$'\n`nodes --timeout 4s` has given up early'
	for i in "${!lines[@]}"; do
		! gone "${pids[i]}" || wrong+=$'\n'"\`${lines[i]}\` has not waited: $(cat "out.$i")"
	done
	signal_nodes CONT
	for i in "${!lines[@]}"; do
		rc=0
		wait "${pids[i]}" || rc=$?
		# fsck may count the keys of bench as problems, and exit with 4.
		if [[ $rc != [0124] ]] || grep -qE 'no node answers|or has lost its data' "out.$i"; then
			wrong+=$'\n'"\`${lines[i]}\` has ended with $rc: $(cat "out.$i")"
		fi
	done
	unmount_quietly "$MNT"
	[ -z "$wrong" ] || die "$wrong"
}
test_one_frozen_node_has_one_description_and_delays_nobody() {
	local frozen='accepts connections, but does not answer'
	endpoints
	soon px status
	freeze "$(pid_of n2)"
	soon ends_within 20 1 "node 2 .* is down: $frozen" health --all --timeout 100s
	ends_within 20 1 "$frozen" status --timeout 100s
	ends_within 20 0 "no data from node 2 \\($frozen\\)" slow --timeout 100s
	ends_within 20 0 "no data from node 2 \\($frozen\\)" top -n 1 --timeout 100s
	ends_within 20 3 "$frozen" init --endpoints "$EP" --timeout 1s
	ends_within 20 3 "$frozen" create --endpoints "$EP" --timeout 1s
	signal_nodes CONT
}
run_tests
