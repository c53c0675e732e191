#!/bin/bash
# Types docs/operate/second-site.md on three booted machines, beside PostgreSQL and `paxfs txn`: the loss of the source, the
# fail-back, and planned switches in both directions.
# shellcheck disable=SC2016 # the machines expand their commands
# shellcheck source=tests/system/lib/booted_lib.sh
. "$(dirname "$0")/../lib/booted_lib.sh"
PAGE=$TREE/docs/operate/second-site.md
NSPAWN_OPTION=--bind-ro=/usr:/host # for PostgreSQL
ACKED=$T/web/fs/var/tmp/acked
EXCHANGE='s/^a1#/b1#/; t; s/^b1#/a1#/; s/10.0.0.2/10.0.0.1/'

# ---- the page ----

without_figures() { sed -E 's/mirror-.*conf//; s/[0-9][0-9a-zA-Z.]*/N/g'; }
answers() { # answers MACHINE COMMAND: its output ends as $T/expected does
	on "$1" "$2" <"$T/token" >"$T/said" 2>&1 || ! cat "$T/said" || return
	diff <(without_figures <"$T/expected") <(tail -n "$(wc -l <"$T/expected")" "$T/said" | without_figures)
}
type_line() { # type_line MACHINE COMMAND: a token goes to the next command
	echo "$1# $2"
	{ [ "$2" = 'paxfs mirror' ] && until_true 120 answers "$@"; } || answers "$@"
	cat "$T/said" >>"$T/all"
	[[ $2 = *'access grant'* ]] || : >"$T/said"
	grep -E '^[^ ]{100,}$' "$T/said" >"$T/token" || true
}
type_steps() { # type_steps HEADING [STEPS [SED-SCRIPT]]
	local line last=
	awk -v heading="## $1" -v steps="${2:-.}" '/^#/ { here = $0 == heading; step = 0 } /^[0-9]\./ { step++ }
		here && step ~ steps && sub(/^     */, "")' "$PAGE" | tee -a "$T/typed" |
		sed 's/10\.0\.1\.1/10.0.0.2/' | sed -E "${3:-}" | grep . >"$T/lines"
	echo 'end# ' >>"$T/lines"
	while IFS= read -r -u 4 line; do
		if [[ $line =~ ^[a-z0-9]+#\  ]]; then
			[ -z "$last" ] || type_line "${last%%#*}" "${last#*# }"
			last=$line
			: >"$T/expected"
		else
			echo "$line" >>"$T/expected"
		fi
	done 4<"$T/lines"
}

# ---- the load: round N commits row N to the database, then N to two files in one transaction, and notes N on web ----

write_load() {
	install /dev/stdin "$T/web/fs/pg" <<-'END'
		#!/bin/bash
		PATH=$(printf '%s:' /host/lib/postgresql/*/bin | sed 's|/host|/usr|g')$PATH
		export PGHOST=/var/tmp PGDATABASE=postgres PGDATA=${PGDATA:-/srv/pg}
		cd / && exec unshare --mount sh -ec 'mount --bind /host /usr
			exec setpriv --reuid nobody --regid nogroup --clear-groups "$@"' sh "$@"
	END
	install /dev/stdin "$T/web/fs/app" <<-'END'
		#!/bin/bash -e
		trap exit TERM
		cd /srv
		while sleep 0.2; do
			n=$(/pg psql -qAtc 'INSERT INTO rounds SELECT count(*) + 1 FROM rounds RETURNING n')
			paxfs txn -- sh -ec "echo $n >left/count; echo $n >right/new; mv right/new right/count"
			echo "$n" >>/var/tmp/acked
		done
	END
	cat >"$T/web/fs/etc/systemd/system/postgresql.service" <<-'END'
		[Unit]
		RequiresMountsFor=/srv
		[Service]
		Type=notify
		ExecStart=/pg postgres -k /var/tmp -c listen_addresses= -c max_wal_size=4MB -c recovery_init_sync_method=syncfs
		KillMode=mixed
		KillSignal=SIGINT
	END
	cat >"$T/web/fs/etc/systemd/system/app.service" <<-'END'
		[Unit]
		RequiresMountsFor=/srv
		After=postgresql.service
		[Service]
		ExecStart=/app
		KillMode=mixed
		StandardError=append:/var/tmp/app.log
	END
}
acked() { tail -n 1 "$ACKED"; }
has_more_rounds() { [ "$(wc -l <"$ACKED")" -gt "$1" ]; }
load_advances() { until_true 120 has_more_rounds $(($(wc -l <"$ACKED") + 2)) || die "$(<"$T/web/fs/var/tmp/app.log")"; }
count_in() { on "$1" "cd -P $2; cmp left/count right/count >&2; cat left/count"; } # count_in MACHINE DIR
rows() { on web "systemctl start postgresql; /pg pg_amcheck -t rounds --heapallindexed; /pg psql -Atc 'SELECT count(*) FROM rounds'"; }

test_start() {
	start_machines a1 b1 web
	touch "$T/token" "$ACKED"
	on a1 paxfs setup --data /data >/dev/null
	on a1 paxfs access grant mount web | on web paxfs mount --token-file - --persist /srv
	write_load
	on web 'export PGDATA=/var/tmp/pg
		/pg initdb --data-checksums --auth=trust --no-locale --no-sync --wal-segsize=1
		/pg postgres --single -F -c exit_on_error=on postgres
		cp -a $PGDATA /srv/; mkdir /srv/{left,right}; systemctl daemon-reload; systemctl start postgresql app' <<-'END'
		CREATE TABLE rounds (n int PRIMARY KEY); CREATE EXTENSION amcheck; UPDATE pg_database SET datistemplate = false
		DROP DATABASE template0
		DROP DATABASE template1
	END
	load_advances
}
test_a_standby() {
	type_steps 'Set up a standby'
	type_steps 'Read the standby'
	on b1 paxfs mirror follow --every 2s </dev/null
}
lag_warns() { # lag_warns MACHINE true|false
	on "$1" paxfs health -o json | jq -en "input | .mirror_lag_seconds and any(.findings[]; .trouble == \"mirror\") == $2"
}
test_a_dead_service_shows_until_a_reboot() {
	on b1 'systemctl stop "paxfs-mirror@*"'
	for m in a1 b1; do until_true 60 lag_warns $m true; done
	power_off b1
	power_on b1
	for m in b1 a1; do until_true 120 lag_warns $m false; done
}
has_mirrored() { [ "$(count_in b1 /mnt/latest)" -ge "$1" ]; }
test_the_loss_of_the_source() {
	local link=(nsenter --net="$T/net" ip link set vb-b1) safe count
	safe=$(acked)
	on b1 'paxfs mount 10.0.0.2 /mnt >/dev/null 2>&1'
	until_true 120 has_mirrored "$safe"
	on b1 umount /mnt
	"${link[@]}" nomaster
	load_advances
	cut_power a1
	"${link[@]}" master lan
	type_steps 'After the loss of the source' '[1-3]'
	acked >"$T/unsent"
	count=$(count_in web /srv)
	((safe <= count && count < $(acked)))
	[[ $(($(rows) - count)) = [01] ]] # both are of one moment
	: >"$T/web/fs/var/tmp/app.log"
	type_steps 'After the loss of the source' 4
	load_advances
	fails on b1 'systemctl list-units --all "paxfs-mirror@*" | grep mirror@'
}
test_the_fail_back() {
	local date
	power_on a1
	until_true 120 on a1 paxfs status
	type_steps 'Fail back' '[1-3]'
	date=$(sed -n 's/^The snapshot diverged-\(.*\) keeps the unsent changes.*/\1/p' "$T/all")
	type_steps 'Fail back' 4 "s/2027-[^ ]*/$date/g; s|umount|cp -r /mnt/{left,right} .; &|"
	grep -x 'M left/count' "$T/all"
	[ "$(count_in a1 /root)" -ge "$(<"$T/unsent")" ]
	on a1 'journalctl -o cat -u "paxfs-mirror@*"' | grep copied | fails grep compared
}
switch_loses_nothing() { # switch_loses_nothing SED-SCRIPT
	load_advances
	type_steps 'Switch sites' '[1-4]' "/systemctl start/d; $1"
	[ "$(count_in web /srv)" -ge "$(acked)" ]
	on web /pg pg_checksums
	[ "$(rows)" -ge "$(acked)" ]
	type_steps 'Switch sites' 4 '/systemctl start/!d'
	: >"$T/all"
	type_steps 'Switch sites' '[56]' "/access grant/d; $1"
	grep 'has all changes' "$T/all"
	load_advances
	fails grep . "$T/web/fs/var/tmp/app.log"
}
test_the_switch_back() { switch_loses_nothing "$EXCHANGE"; }
test_another_switch() {
	switch_loses_nothing ''
	until_true 120 on b1 paxfs fsck
}
test_the_whole_page_was_typed() { sed -nE 's/^ +([a-z0-9]+# )/\1/p' "$PAGE" | fails grep -vxFf "$T/typed"; }

run_tests
