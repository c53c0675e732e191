# shellcheck shell=bash
# Sourced first by the tests of stores that change: nodes that join, and users whose work is checked.
# They run in a network namespace, where node N has port 7400 + N. ELASTIC=full chooses the long forms.
if [ "${ELASTIC_ALONE:-}" != 1 ]; then
	ELASTIC_ALONE=1 exec unshare -n bash "$0" "$@"
fi
ip link set lo up
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
# shellcheck source=tests/system/lib/fault_lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/fault_lib.sh"
SOURCES=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)

full() { [ "${ELASTIC:-}" = full ]; }
sized() { if full; then echo "$2"; else echo "$1"; fi; } # sized SHORT LONG
now_ms() { date +%s%3N; }
px() { timeout --foreground "$(sized 120 900)" "$PAXFS" "$@"; }
holds() { # holds COMMAND JQ_CONDITION
	px "$1" -o json >"$T/json" || true
	jq -en "input | $2" "$T/json" >/dev/null || die "not true of $1: $2: $(px "$1")"
}
soon() { # soon COMMAND...: until_true for conditions that are dear
	local end=$((SECONDS + $(sized 60 600)))
	until "$@" >/dev/null 2>&1 || [ $SECONDS -ge $end ]; do pass_seconds 0.4; done
	[ $SECONDS -lt $end ] || "$@"
}
exits() { # exits STATUS PATTERN COMMAND...
	local rc=0
	"${@:3}" >"$T/said" 2>&1 || rc=$?
	if [ $rc != "$1" ] || ! tr '\n' ' ' <"$T/said" | grep -qE -- "$2"; then
		die "${*:3}: status $rc: $(cat "$T/said")"
	fi
}
follow() { # follow PATTERN [SED_SCRIPT]: runs the first `command` of the last message that begins so
	local step
	step=$(tr '\n' ' ' <"$T/said" | grep -oE "\`$1[^\`]*\`" | head -n 1 | tr -d '`' | sed "${2:-}")
	timeout 120 bash -ec "${step:?no step begins with $1}"
}
is_frozen() { [ "$(cut -d' ' -f3 "/proc/$1/stat")" = T ]; }
freeze() { signal_now STOP "$1" && until_true 10 is_frozen "$(server_of "$1")"; }

# ---- nodes ----

at() { echo "127.0.0.1:$((7400 + $1))"; }
serve() { # serve N [OPTION...]: until it has an id
	mkdir -p "$T/data"
	: >"$T/ready"
	"$PAXFS" node --data "$T/data/n$1" --listen "$(at "$1")" --ready-fd 9 "${NODE_OPTIONS[@]}" "${@:2}" \
		9>"$T/ready" </dev/null >>"$T/data/n$1.log" 2>&1 3>&- &
	remember "n$1" $!
	until_true 60 test -s "$T/ready"
}
invite() { px access grant node "node$1" >"$T/token.$1"; } # invite N
join() { # join N [OPTION...]: it must get the id N
	if px access -o json | jq -e '.door == "closed"' >/dev/null; then
		invite "$1"
		serve "$1" --token-file "$T/token.$1" "${@:2}"
	else
		serve "$1" --join "$(px nodes -o json | jq -r 'first(.nodes[] | select(.up)).address')" "${@:2}"
	fi
	until_true 10 grep -q "node=$1 joined the cluster as node $1" "$T/data/n$1.log"
}
found() { # found NODES GROUPS: a new cluster
	local i
	for i in $(seq "$1"); do serve "$i" --id "$i"; done
	for i in $(seq "$1"); do at "$i"; done | paste -sd, >"$T/data/endpoints"
	endpoints
	store_create --groups "$2"
}
retire() { # retire N: it is killed and loses its disk as soon as the command allows that
	exits 0 "node $1 holds nothing any more: switch it off" px nodes drain "$1" --wait
	if [ -e "$T/pid.n$1" ]; then node_kill "$1"; else kill_node "$1"; fi
	rm -rf "$T/data/n$1" "$T/pid.n$1"
	px nodes forget "$1"
}
clear_away() { # the processes, mounts and disks of the last store
	local f pid
	[ ! -f "$T/data/local.json" ] || px local down --force --data "$T/data" || true
	for f in "$T"/pid.*; do
		[ -f "$f" ] || continue
		pid=$(cat "$f")
		kill -KILL "$pid" 2>/dev/null || true
		until_true 20 gone "$pid"
	done
	for f in "$MNT" "$MNT2" "$T"/data/n?; do umount -l "$f" 2>/dev/null || true; done
	rm -rf "$T"/{data,pid.*,n?.*,proxy.*,cache}
}
shrink_disk() { leave_free 4 "$T/data/n$1"; }
tallies_are_confirmed() {
	px scrub --status -o json >"$T/json" || true
	jq -en 'input.tallies | .copies > 0 and .confirmed == .copies' "$T/json"
}
version_is() { # version_is LEVEL VERSION_OF_THE_FILE_SYSTEM
	{ px upgrade --file-system --check -o json || true; } | jq -en "input | .level == $1 and .file_system == $2"
}
copying() { holds groups 'any(.groups[]; .move == "copying")'; }
all_on() { holds groups "all(.groups[]; .members == [$1] and .move == \"steady\")"; }

# ---- users ----

tools_round() { # tools_round DIR N
	cp -r "$SOURCES/packaging/init" "$1/git/$2"
	diff -r "$SOURCES/packaging/init" "$1/git/$2"
	git -C "$1/git" add "$2"
	git -C "$1/git" -c user.name=test -c user.email=test@example.org -c gc.auto=0 commit -qm "$2"
	sqlite3 "$1/db" "insert into t values ($2, randomblob(20000))"
}
tools_loop() { # tools_loop DIR
	local n=0
	git init -q "$1/git"
	sqlite3 "$1/db" 'create table t (n integer primary key, b)'
	until [ $n -gt 0 ] && [ ! -e "$T/working" ]; do
		n=$((n + 1))
		tools_round "$1" $n
		pass_seconds "$(sized 1.5 0.2)"
	done
	echo $n >"$T/rounds"
}
writer_start() { # writer_start DIR [PAUSE_MS]: it ends with its standard input
	rm -f "$T/acks" "$T/hold"
	mkfifo "$T/hold"
	sleep infinity >"$T/hold" 2>&1 3>&- &
	remember hold $!
	"$PROG/ackwriter" write "$1" "$T/acks" 100000 "${2:-0}" <"$T/hold" >"$T/writer.out" 2>&1 3>&- &
	remember writer $!
	until_true 30 test -s "$T/acks"
}
writer_stop() { # writer_stop DIR: sets PAUSE_MS
	kill "$(pid_of hold)"
	until_true 60 gone "$(pid_of writer)"
	rm "$T/pid.hold" "$T/pid.writer"
	grep -q '^writes' "$T/writer.out" || die "$(cat "$T/writer.out")"
	"$PROG/ackwriter" check "$1" "$T/acks"
	PAUSE_MS=$(awk '{print $4}' "$T/writer.out")
}
users_start() { # users_start MOUNT_OF_TOOLS MOUNT_OF_WRITER
	mkdir "$1/tools" "$2/acked"
	touch "$T/working"
	tools_loop "$1/tools" >"$T/tools.out" 2>&1 3>&- &
	remember tools $!
	writer_start "$2/acked" "$(sized 60 5)"
	load_start 1 1 0 1 60 "$(sized 200 20)"
	until_true 30 load_reached 1 1
}
users_stop() { # users_stop MOUNT: they met no error, and all their work is there
	local rounds
	rm "$T/working"
	until_true 60 gone "$(pid_of tools)"
	rounds=$(cat "$T/rounds") || die "$(cat "$T/tools.out")"
	load_stop 1
	rm "$T/pid.tools" "$T/pid.load1"
	writer_stop "$1/acked"
	git -C "$1/tools/git" fsck --strict
	[ "$(git -C "$1/tools/git" rev-list --count HEAD)" = "$rounds" ]
	[ "$(sqlite3 "$1/tools/db" 'pragma integrity_check; select count(*) from t' | xargs)" = "ok $rounds" ]
	grep '^done.* unknown 0 ' "$T/load.1.out"
	judge "$rounds rounds of cp, git, sqlite3; $(wc -l <"$T/acks") files, longest $PAUSE_MS ms;"
}
