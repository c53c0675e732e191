#!/bin/bash
# -o notify: unchanged programs react to the changes of another mount. The test's network has only a loopback device.
# shellcheck disable=SC2016 # other shells and Node expand their code
[ "${OWN_NETWORK:-}" = 1 ] || OWN_NETWORK=1 exec unshare -n bash "$0" "$@"
# shellcheck source=tests/system/lib/namespace_lib.sh
. "$(dirname "$0")/../lib/namespace_lib.sh"
# shellcheck source=tests/system/lib/notify_lib.sh
. "$(dirname "$0")/../lib/notify_lib.sh"
# shellcheck source=tests/system/lib/page_lib.sh
. "$(dirname "$0")/../lib/page_lib.sh"
CGROUP=$(findmnt -fnt cgroup2 -o TARGET)$(sed -n 's/^0:://p' /proc/self/cgroup)/${T##*/}
RECIPE=(use/watchers 'Reload nginx on all web servers')
CLEANUP=switch_off

switch_off() {
	if [ -d "$CGROUP" ]; then
		echo 1 >"$CGROUP/cgroup.kill"
		until_true 30 find "$CGROUP" -depth -type d -delete
	fi
	notify_cleanup
}
in_both_modes() { # in_both_modes FUNCTION: with a new tree on a writable mount, then on a read-only one
	local mode
	for mode in rw ro; do
		echo "on a mount with $mode"
		new_tree $mode
		: >"$T/events"
		"$1" $mode
	done
}

test_start() {
	local tool
	for tool in node syncthing nginx; do command -v $tool || die "$tool is missing: run ./deps.sh full"; done
	ip link set lo up
	store_up 1 2
}

node_reacts() {
	helper node -e 'fs.watch(process.argv[1], (type, name) => console.log(type, name)); console.log("ready")' "$S" >"$T/events"
	PATIENCE=60 hears ready
	echo one >"$W/file"
	hears 'rename file' 'change file'
	mv "$W/file" "$W/renamed"
	hears 'rename renamed'
}
test_node() { in_both_modes node_reacts; }

# The container sees only the tree, and its program has no capabilities.
a_container_reacts() {
	mkdir -p "$T/box" "$W/dir"
	helper unshare -mnipf --kill-child --mount-proc sh -ec 'mount --bind "$1" "$2"; umount -l "$3" "$4"; cd "$2"
		exec setpriv --reuid 1000 --bounding-set -all --pdeathsig keep inotifywait -mr -e "$5" --format "%e %w%f" .' \
		sh "$S" "$T/box" "$MNT" "$MNT2" "$EVENTS" >"$T/events" 2>&1
	hears 'Watches established.'
	echo one >"$W/dir/file"
	hears 'CREATE ./dir/file' 'MODIFY ./dir/file' 'CLOSE_WRITE,CLOSE ./dir/file'
	mv "$W/dir/file" "$W/moved"
	hears 'MOVED_FROM ./dir/file' 'MOVED_TO ./moved'
	rm "$W/moved"
	hears 'DELETE ./moved'
}
test_inotifywait_in_a_container() { in_both_modes a_container_reacts; }

# Without rescans, only the watcher can find a change.
configure_syncthing() { # configure_syncthing DIR
	mkdir -p "$1"
	cat >"$1/config.xml" <<-END
		<configuration version="36">
		<folder id="tree" path="$S" type="sendonly" rescanIntervalS="0" fsWatcherEnabled="true" fsWatcherDelayS="1"/>
		<gui enabled="true" tls="false"><address>127.0.0.1:8384</address><apikey>test</apikey></gui>
		<options>
		<listenAddress>tcp://127.0.0.1:22000</listenAddress>
		<globalAnnounceEnabled>false</globalAnnounceEnabled>
		<localAnnounceEnabled>false</localAnnounceEnabled>
		<relaysEnabled>false</relaysEnabled>
		<natEnabled>false</natEnabled>
		<urAccepted>-1</urAccepted>
		<autoUpgradeIntervalH>0</autoUpgradeIntervalH>
		<crashReportingEnabled>false</crashReportingEnabled>
		<startBrowser>false</startBrowser>
		</options>
		</configuration>
	END
}
answers() { curl -fsS --noproxy '*' -m 10 -H 'X-API-Key: test' "http://127.0.0.1:8384/rest/$1" | jq -en "input | $2"; }
indexes() { until_true 60 answers "db/file?folder=tree&file=$1" ".local | $2"; } # indexes FILE CONDITION
watches() { grep -qs "^inotify .* ino:$(printf %x "$(stat -c %i "$2")") " "/proc/$1"/fdinfo/*; } # watches PID DIR
syncthing_reacts() {
	mkdir "$W/.stfolder" "$W/dir"
	echo one >"$W/dir/old"
	configure_syncthing "$T/syncthing-$1"
	HOME=$T STMONITORED=yes helper syncthing serve --home "$T/syncthing-$1" --no-upgrade >"$T/data/syncthing.log" 2>&1
	until_true 120 watches $! "$S/dir"
	indexes dir/old '.size == 4'
	until_true 60 answers 'db/status?folder=tree' '.state == "idle"'
	echo new >"$W/new"
	indexes new '.size == 4'
	echo two >>"$W/dir/old"
	indexes dir/old '.size == 8'
	mv "$W/new" "$W/dir/moved"
	indexes dir/moved '.size == 4'
	indexes new .deleted
}
test_syncthing() { in_both_modes syncthing_reacts; }

# A machine has its own network, processes, /srv and units. It runs this machine's systemd as a manager for root, which
# changes no setting of the kernel. With /run as the runtime directory, systemctl takes it for the system's manager.
power_on() { # power_on MACHINE
	mkdir -p "$CGROUP/$1"
	: >"$T/data/$1.log"
	(
		echo $BASHPID >"$CGROUP/$1/cgroup.procs"
		exec unshare -Cmnpf --mount-proc bash -ec '
			umount -acl -t fuse.paxfs,fuse.paxfs.subdir
			mount -t tmpfs none /sys/fs/cgroup
			mount -t cgroup2 cgroup /sys/fs/cgroup
			for dir in /run /srv /etc/{nginx,systemd} /var/{lib,log}/nginx; do mount --mkdir -t tmpfs -o mode=755 none $dir; done
			mkdir -p /{etc,run}/systemd/system /etc/nginx/conf.d
			for unit in basic default paths; do echo [Unit] >/etc/systemd/system/$unit.target; done
			ip link set lo up
			echo isolated
			env -i PATH=/usr/sbin:/usr/bin HOME=/run XDG_RUNTIME_DIR=/run SYSTEMD_LOG_TARGET=console \
				SYSTEMD_UNIT_PATH=/etc/systemd/system:/run/.config/systemd/user /lib/systemd/systemd --user &
			wait'
	) </dev/null >"$T/data/$1.log" 2>&1 3>&- &
	echo $! >"$T/$1.pid"
	until_true 60 grep -x isolated "$T/data/$1.log"
	until_true 60 on "$1" 'systemctl is-active default.target'
}
enter() { nsenter --mount --pid --target "$(pgrep -P "$(<"$T/$1.pid")")" "${@:2}" 3>&-; } # enter MACHINE COMMAND...
on() { enter "$1" --net bash -ec "$2"; }
mount_on() { # mount_on MACHINE DIR OPTION...: the mount stays in the network of the store
	enter "$1" mkdir "$2" && enter "$1" "$PAXFS" mount "$(store_endpoints)" "${@:2}"
}

has_seen() { on "$1" "grep -x $2 /run/seen && systemctl show -p SubState seen.path | grep =waiting"; }
test_a_path_unit() {
	local mode word
	for mode in rw ro; do
		mkdir "$MNT/$mode"
		power_on $mode
		mount_on $mode /srv/conf -o subdir=/$mode,$mode,notify
		on $mode 'cd /etc/systemd/system
			printf "[Path]\nPathChanged=/srv/conf/file\n" >seen.path
			printf "[Unit]\nStartLimitIntervalSec=0\n[Service]\nType=oneshot\nExecStart=cp /srv/conf/file /run/seen\n" >seen.service
			systemctl start seen.path'
		for word in created replaced; do
			echo $word >"$MNT/next"
			mv "$MNT/next" "$MNT/$mode/file"
			until_true 30 has_seen $mode $word
		done
		echo appended >>"$MNT/$mode/file"
		until_true 30 has_seen $mode appended
	done
}

at_prompt() {
	local PATH=${PAXFS%/*}:$PATH
	case $1:$2 in
	n1:*) eval "$2" ;;
	*:'paxfs mount --persist '*) eval "mount_on $1 ${2#*--persist }" ;;
	*) on "$1" "$2" ;;
	esac
}
serves() { [ "$(on "$1" "curl -fsS --noproxy '*' -m 10 http://127.0.0.1/")" = "$2" ]; }
refused_a_reload() { on "$1" 'systemctl show -p ReloadResult nginx | grep =exit-code'; }
all_are() { until_true 60 "$1" web1 "${@:2}" && until_true 60 "$1" web2 "${@:2}"; }
test_the_recipe_reloads_nginx() {
	local web
	mkdir "$MNT/nginx"
	# nginx would refuse a mix of an old and a new file.
	printf 'upstream blue { server 127.0.0.1:81; }\nserver { listen 127.0.0.1:81; return 200 blue; }\n' >"$MNT/nginx/backend.conf"
	echo 'server { listen 127.0.0.1:80; location / { proxy_pass http://blue; } }' >"$MNT/nginx/site.conf"
	for web in web1 web2; do
		power_on $web
		on $web 'echo "user root; pid /run/nginx.pid; events {} http { include conf.d/*.conf; }" >/etc/nginx/nginx.conf
			cp /lib/systemd/system/nginx.service /etc/systemd/system/
			systemctl start nginx'
		type_page "${RECIPE[@]}" 1 s/^web1/$web/
		page_code "${RECIPE[@]}" 2 | on $web 'cat >/etc/systemd/system/nginx-watch.service'
		type_page "${RECIPE[@]}" 3 s/^web1/$web/
	done
	all_are serves blue
	type_page "${RECIPE[@]}" 4 "s|/mnt/paxfs|$MNT|"
	all_are serves green
	echo nonsense >"$MNT/nginx/wrong.conf"
	all_are refused_a_reload
	all_are serves green
	env -C "$MNT/nginx" "$PAXFS" txn -- sh -c 'rm wrong.conf; sed -i s/green/red/ backend.conf site.conf'
	all_are serves red
}

run_tests
