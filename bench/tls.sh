# shellcheck shell=bash
# Sourced by run.sh: the section `tls`, the CPU time of each thread while a mount writes and reads a large file over TLS
# and TCP. It uses the stores of access.sh, with one data group.
TLS_MIB=${TLS_MIB:-512}

tls_leader() { "$PAXFS" groups -o json | jq '.groups[1].leader'; }

tls_threads() { # tls_threads LEADER: a line "role thread nanoseconds" for each thread
	local pid role

	for pid in "${access_pids[@]:?}"; do
		role=follower
		[ "$pid" != "${access_pids[$1 - 1]}" ] || role=leader
		thread_times $role "$pid"
	done
	thread_times mount "$(mount_server "$T/tls/mnt")"
}

tls_pass() { # tls_pass NAME write|read: on a new mount, which has nothing cached
	local leader begin us

	mount_up "$PAXFS_ENDPOINTS" "$T/tls/mnt"
	leader=$(tls_leader)
	tls_threads "$leader" >"$T/threads"
	begin=${EPOCHREALTIME/[.,]/}
	bigfile "$2" "$T/tls/mnt/file" 0 "$TLS_MIB" || die "tls: cannot $2"
	us=$((${EPOCHREALTIME/[.,]/} - begin))
	[ "$2" = read ] || sleep 1 # the nodes still apply and flush
	tls_threads "$leader" | awk -v name="$1_$2" -v mib="$TLS_MIB" -v us=$us '
	NR == FNR { before[$2] = $3; next }
	{
		s = ($3 - before[$2]) / 1e9 * 1024 / mib
		if (s > cpu[$1]) cpu[$1] = s
		if ($1 == "leader") cpu["leader_all"] += s
		cpu["all"] += s
	}
	END {
		for (figure in cpu) printf "%s_%s %.3f s/GiB\n", name, figure, cpu[figure]
		printf "%s_speed %.0f MB/s\n", name, mib * 1048576 / us
	}' "$T/threads" - >>"$OUT/tls.txt"
	[ "$(tls_leader)" = "$leader" ] || say "  $1: the leader changed during the $2, so its figures are too low"
	mounts_down
}

tls_round() { # tls_round NAME
	access_up 1
	"$PAXFS" balance --off >/dev/null || die "tls: cannot stop the balancer"
	measure "$OUT/tls.txt" "$1_put" 1 --keys 100 --duration "$ACCESS_SECONDS" >/dev/null
	measure "$OUT/tls.txt" "$1_get" 1 --keys 100 --duration "$ACCESS_SECONDS" --reads 100 >/dev/null
	tls_pass "$1" write
	tls_pass "$1" read
	access_down
	rm -rf "$T/tls"
}

tls_table() { # tls_table NAME...
	local verb

	columns "over TLS and TCP" "$@"
	for verb in write read; do
		row "$OUT/tls.txt" ${verb}_leader "$verb: the leader's busiest thread, CPU s/GiB" "$@"
		[ $verb = read ] || row "$OUT/tls.txt" ${verb}_follower "$verb: a follower's busiest thread" "$@"
		row "$OUT/tls.txt" ${verb}_mount "$verb: the mount's busiest thread" "$@"
		row "$OUT/tls.txt" ${verb}_leader_all "$verb: all threads of the leader" "$@"
		row "$OUT/tls.txt" ${verb}_all "$verb: all threads of nodes and mount" "$@"
		row "$OUT/tls.txt" ${verb}_speed "$verb: MB/s" "$@"
	done
	for verb in put get; do row "$OUT/tls.txt" ${verb}_c1 "small ${verb}s of one client, ops/s" "$@"; done
}

section_tls() {
	prepare_mounts || return
	need_helper bigfile
	access_enter tls || return 0
	head_line "tls: $NODES servers, 1 group, $TLS_MIB MiB, rounds: $REPS"
	: >"$OUT/tls.txt"
	for _ in $(seq "$REPS"); do
		[ -z "$OTHER_PAXFS" ] || PAXFS=$OTHER_PAXFS access_with tls tls_round paxfs-other
		access_with tls tls_round paxfs
	done
	tls_table ${OTHER_PAXFS:+paxfs-other} paxfs | tee "$OUT/tls.md"
}
