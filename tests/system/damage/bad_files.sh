#!/bin/bash
# Damages each kind of file of one node of three in each way, while it is stopped and while it runs.
# The node must heal with all data. Only the cases of may_refuse may stop its start.
# WAYS="flip cut" and STATES=running select damages; FILES=REGEX selects kinds of files.
# Every third of them runs. EVERY=1 runs all, which takes half an hour beside other tests.
# shellcheck source=tests/system/lib/elastic_lib.sh
. "$(dirname "$0")/../lib/elastic_lib.sh"
CLEANUP=fault_cleanup

WAYS=${WAYS:-flip zero cut remove}
STATES=${STATES:-stopped running}
NODE_OPTIONS=(--no-leases) # a new leader serves sooner
DIR=$T/data/n1
LOG=$T/data/n1.log

# ---- damage ----

path_of() { # path_of KIND: the largest table of table:FAMILY, or the last file that a pattern matches
	case $1 in
	table:*) grep -la "name${1#table:}" "$DIR"/engine/*.sst | xargs -r ls -S | head -n 1 ;;
	*) compgen -G "$DIR/$1" | sort | tail -n 1 ;;
	esac
}
middle_of() { # middle_of FILE: of the part before its trailing zeros
	head -c 4M "$1" | perl -0777 -ne '$_ = reverse; /^\0*/; $n = length() - $+[0]; END { print $n >> 1 }'
}
damage() { # damage FILE WAY
	local at
	[ -f "$1" ] || die "the node has no such file"
	at=$(middle_of "$1")
	[[ $1.$2 != *.sst.flip ]] || at=10 # among its records: the middle of a small table is metadata
	case $2 in
	flip) perl -e 'open F, "+<", $ARGV[0] or die; seek F, $ARGV[1], 0; read F, $_, 1;
		seek F, $ARGV[1], 0; print F $_ ^ "\1"' "$1" "$at" ;;
	zero) dd if="$1" bs=512 skip=$((at / 512)) count=1 status=none | tr -c '\0' '\0' |
		dd of="$1" bs=512 seek=$((at / 512)) conv=notrunc status=none ;;
	cut) truncate -s "$at" "$1" ;;
	remove) rm "$1" ;;
	*) die "no such damage: $2" ;;
	esac
}
# The key is the node's identity, and the end of the log may have held a promise or an entry.
may_refuse() { # may_refuse STATE KIND WAY
	case $* in
	'stopped key '* | 'stopped log/*1.wal cut' | 'stopped log/*1.wal remove') ;;
	*) return 1 ;;
	esac
}

# ---- the store ----

fill() { # cells, a blob and a value in a table
	for size in 800K 20K 3K; do
		head -c $size /dev/urandom >"$T/value.$size"
		px put "$size" -f "$T/value.$size"
	done
	"$PROG/replicasame" "$EP" 60
	"$PROG/replicasame" "$EP" 60 flush
}
intact() { for size in 800K 20K 3K; do px get $size | cmp - "$T/value.$size"; done; }
# shellcheck disable=SC2317 # called by until_true
has_decided() { [ -s "$T/ready" ] || ! node_alive 1; }
starts() { # as `serve 1`, but the node may refuse
	: >"$T/ready"
	"$PAXFS" node --data "$DIR" --listen "$(at 1)" --ready-fd 9 "${NODE_OPTIONS[@]}" \
		9>"$T/ready" </dev/null >>"$LOG" 2>&1 3>&- &
	remember n1 $!
	until_true 60 has_decided && [ -s "$T/ready" ]
}
# A node that meets the damage at its start writes BROKEN only when its turn has come.
# shellcheck disable=SC2317 # called by is_sound
awaits_rebuild() { [[ $(grep -E 'without compaction|rebuilt the engine' "$LOG" | tail -n 1) = *compaction* ]]; }
# shellcheck disable=SC2317 # called by soon
is_sound() {
	px status -t 2 && timeout 60 "$PAXFS" scrub --wait >"$T/scrub" && ! grep 'the copy' "$T/scrub" &&
		! awaits_rebuild && [ ! -e "$DIR/engine.damaged" ] && [ ! -e "$DIR/engine/BROKEN" ]
}
restarts_unharmed() {
	local lines
	node_kill 1
	lines=$(wc -l <"$LOG")
	starts
	"$PROG/replicasame" "$EP" 60
	if tail -n +$((lines + 1)) "$LOG" | grep -E 'damaged|rebuil|without compaction'; then die "the damage has stayed"; fi
}
# A repair in place may leave a bad table below a range delete. Only a rebuild removes it, once a start has met it.
has_replaced_table() { # has_replaced_table FILE
	[[ $1 = *.sst && -e $1 ]] && grep -q 'this replica is repaired$' "$LOG" && ! grep -q 'rebuilt the engine' "$LOG"
}

try_damage() { # try_damage STATE KIND WAY
	local file
	clear_away
	cp -a "$T/sound" "$T/data"
	for n in 2 3; do serve $n; done
	if [ "$1" = running ]; then
		serve 1
		for n in 1 2; do px put "early$n" -f "$T/value.800K"; done # the second one opens a block file
		"$PROG/replicasame" "$EP" 60
		freeze "$(pid_of n1)" # or a compaction may remove the chosen table
	fi
	file=$(path_of "$2") || true # damage says why
	damage "$file" "$3"
	if [ "$1" = running ]; then node_kill 1 CONT; fi
	if [ "$1" = stopped ] && ! starts; then
		may_refuse "$@" || die "the node does not start"
		grep 'run `' "$LOG" || die "the refusal names no command"
		echo "$*" >>"$T/refusals"
		intact
		return
	fi
	px put later -f "$T/value.800K"
	soon is_sound
	if has_replaced_table "$file"; then
		node_kill 1
		starts
		soon is_sound
	fi
	restarts_unharmed
	node_kill 2 TERM
	px put 'node 1 votes' yes
	px get later | cmp - "$T/value.800K"
	intact
}
try_kinds() { # try_kinds KIND...: goes on after a failure
	local kind state way failures=0 turn=0
	endpoints
	for kind; do
		[[ $kind =~ ${FILES:-.} ]] || continue
		for state in $STATES; do
			for way in $WAYS; do
				[ $((turn++ % ${EVERY:-3})) = 0 ] || continue
				echo "$state $kind $way" >>"$T/damages"
				try_damage "$state" "$kind" "$way" >"$T/out" 2>&1 &
				if wait $!; then continue; fi
				failures=$((failures + 1))
				note "FAILED: $state $kind $way"
				tail -q -n 8 "$T/out" "$LOG" | sed 's/^/        /' >&3
			done
		done
	done
	[ $failures = 0 ]
}

test_start() {
	found 3 1
	px balance --off
	px put 800K -f <(head -c 800K /dev/urandom) # makes the block files grow
	fill
	soon tallies_are_confirmed
	for n in 1 2 3; do kill "$(pid_of n$n)"; done
	for n in 1 2 3; do node_kill $n TERM; done
	rm "$T"/data/n?.log
	cp -a --sparse=always "$T/data" "$T/sound"
	touch "$T/damages" "$T/refusals"
}
test_the_manifest() { try_kinds 'engine/MANIFEST-*' engine/CURRENT; }
test_tables() { try_kinds table:{default,data,block,reply,state} 'engine/*.blob'; }
test_other_files_of_the_engine() { try_kinds engine/{'OPTIONS-*',IDENTITY,SEAL,LOCK,LOG,'*.log'} engine.reserve; }
test_block_files() {
	if [ -d "$T/sound/n1/blocks" ]; then try_kinds blocks/0; else skip "only ext4 and XFS get block files"; fi
}
test_the_log() { try_kinds 'log/*1.wal' 'log/*2.wal'; } # the active segment, and the spare one
test_small_files() {
	local names
	mapfile -t names < <(find "$T/sound/n1" -maxdepth 1 -type f ! -name engine.reserve -printf '%f\n' | sort)
	try_kinds "${names[@]}"
	note "$(wc -l <"$T/damages") damages, $(wc -l <"$T/refusals") refusals: $(paste -sd, "$T/refusals")"
}
test_a_single_node_mends_its_manifest() {
	clear_away
	found 1 1
	fill
	for kind in 'engine/MANIFEST-*' engine/CURRENT; do
		damage "$(path_of "$kind")" flip
		is_sound
		px put "after-${kind##*/}" yes
		"$PROG/replicasame" "$EP" 60 flush
		restarts_unharmed
		damage "$(path_of "$kind")" remove
		node_kill 1 TERM
		starts
		[ "$(px get "after-${kind##*/}")" = yes ]
	done
	[ "$(grep -c 'was damaged, and is written anew' "$LOG")" = 4 ]
	intact
}
run_tests
