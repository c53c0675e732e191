#!/bin/bash
# Types the manual's upgrade on four booted machines, while PostgreSQL and git work on two mounts. It begins with
# the package of the last release.
# shellcheck disable=SC2016 # the machines expand their commands
# shellcheck source=tests/system/lib/booted_lib.sh
. "$(dirname "$0")/../lib/booted_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"
MACHINES='n1 n2 n3 web'
NSPAWN_OPTION=--bind-ro=/usr:/host # for PostgreSQL and git
LOGS=$T/web/fs/var/tmp

offer() { for m in $MACHINES; do cp "$1" "$T/$m/fs/root/paxfs_next.deb"; done; }
step() { page_code operate/upgrading 'Rolling upgrade' "$1" | cut -d' ' -f2-; }
runs_installed() { # runs_installed MACHINE PROCESS
	on "$1" "for p in \$(pgrep -x $2); do readlink /proc/\$p/exe; done" | sort -u | diff - <(echo /usr/bin/paxfs)
}
sessions() { on n1 paxfs clients | awk '/web:/ { print $1 }' | sort; }

# ---- the load: it ends at its first failed call ----

write_load() {
	install /dev/stdin "$T/web/fs/load" <<-'END'
		#!/bin/bash -e
		if [ "$UID" = 0 ]; then # as in a container, which would not see a remount
			exec unshare --mount sh -ec 'mount --bind /host /usr
				exec setpriv --reuid nobody --regid nogroup --clear-groups /load "$0"' "$1" >>"/var/tmp/$1.log" 2>&1
		fi
		PATH=$(printf '%s:' /usr/lib/postgresql/*/bin)$PATH
		export HOME=/var/tmp PGHOST=/var/tmp PGDATABASE=postgres PGDATA=/srv/work/pg
		rounds=/var/tmp/$1.rounds
		repeat() { until [ -e /stop ]; do "$@"; echo >>"$rounds"; sleep 0.2; done; }
		commit() {
			date +%N >"file$((RANDOM % 20))"
			git add .
			git -c user.name=a -c user.email=a@example.org commit -qm more
			[ $((RANDOM % 20)) != 0 ] || git gc -q
		}
		start() { pg_ctl -t 120 -o '-k /var/tmp -c listen_addresses= -c max_wal_size=4MB' start; }
		trap 'echo $? >"/var/tmp/$1.status"' EXIT
		if [ "$1" = init ]; then # a small database, made on the local disk
			PGDATA=/var/tmp/pg
			initdb --data-checksums --auth=trust --no-locale --no-sync --wal-segsize=1
			start
			pgbench -i -I dtp
			psql -v ON_ERROR_STOP=1 <<<'INSERT INTO pgbench_branches VALUES (1, 0);
				INSERT INTO pgbench_accounts SELECT generate_series(1, 100000, 10), 1, 0;
				UPDATE pg_database SET datistemplate = false; DROP DATABASE template0; DROP DATABASE template1'
			pg_ctl -t 120 stop
			cp -a $PGDATA /fast/work/
		elif [ "$1" = git ]; then
			[ -e "$rounds" ] || git init -qb main --template= /fast/work/git
			cd /fast/work/git
			exec 5>../lock
			flock 5
			repeat commit
			git fsck --strict --no-dangling
			[ "$(git rev-list --count HEAD)" = "$(wc -l <"$rounds")" ]
		else
			start
			repeat pgbench -n -c 2 -t 10
			psql -Atc "SELECT count(*) = 20 * $(wc -l <"$rounds") AND sum(delta) = (SELECT bbalance FROM pgbench_branches)
				FROM pgbench_history" | grep -x t
			pg_ctl -t 120 stop
			pg_checksums
		fi
	END
}
has_ended() { [ -s "$LOGS/$1.status" ]; }
rounds() { grep -sc '' "$LOGS/$1.rounds" || echo 0; }
is_past() { [ "$(rounds "$1")" -gt "$2" ] || has_ended "$1"; }
load_advances() {
	for load in pg git; do
		until_true 300 is_past $load "$(rounds $load)"
		! has_ended $load || die "$(tail "$LOGS/$load.log")"
	done
}
start_load() {
	on web 'rm -f /stop /var/tmp/*.status; for load in pg git; do systemd-run /load $load; done'
	load_advances
}
stop_load() {
	load_advances
	on web touch /stop
	for load in pg git; do
		until_true 300 has_ended $load
		grep -x 0 "$LOGS/$load.status" || die "$(tail "$LOGS/$load.log")"
	done
	fails grep . "$LOGS/git.log"
	fails grep -E 'WARNING|ERROR|FATAL|PANIC|could not' "$LOGS/pg.log"
}

upgrade_servers() {
	for m in n1 n2 n3; do
		on $m "$(step 1)"
		on $m "$(step 2)"
		runs_installed $m paxfs
		load_advances
	done
}

test_start() {
	start_machines n1 n2 n3 web
	install_release n1 n2 n3 web
	on n1 paxfs setup --data /data >/dev/null
	for m in n2 n3; do on n1 paxfs access grant node $m | on $m paxfs join --data /data; done
	on n1 paxfs access grant mount web | on web paxfs mount --token-file - --persist /srv
	on web 'paxfs mount --persist /fast -o cache=fsync,session_timeout=60; install -d -o nobody /srv/work'
	write_load
	on web '/load init || ! cat /var/tmp/init.log'
	on n1 paxfs balance --wait
}
test_a_new_mount_beside_the_release() {
	on web 'dpkg -x /var/cache/paxfs.deb /opt; PATH=/opt/usr/bin:$PATH; paxfs mount 10.0.0.1 /mnt >/dev/null 2>&1
		seq 2 >/mnt/deleted; exec 5</mnt/deleted 6>/mnt/locked; flock 6; rm /srv/deleted
		paxfs mount --upgrade /mnt
		flock -n -E 7 /srv/locked false || [ $? = 7 ]
		read -r <&5
		kill -KILL $(pgrep -nx paxfs-server)
		flock -w 30 /srv/locked true
		grep -x 2 <&5
		if echo >&6; then false; fi'
	on web umount /mnt
}
test_the_upgrade_fails_no_call() {
	local before
	offer "$DEB"
	start_load
	before=$(sessions | grep .)
	until_true 60 on n1 "$(page_code operate/upgrading 'Before you begin' | cut -d' ' -f2-)"
	upgrade_servers
	on web "$(step 3)"
	on web paxfs mount --upgrade /fast
	runs_installed web paxfs-server
	on web 'flock -n -E 7 /srv/work/lock false || [ $? = 7 ]'
	on n1 paxfs upgrade --finish
	stop_load
	[ "$(sessions)" = "$before" ]
	on n1 paxfs fsck
}

run_tests
