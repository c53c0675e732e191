# shellcheck shell=bash
# Sourced by each peer. A peer sets `packages`, defines up(), and ends with `main "$@"` (see ../README.md).
#
# Servers and clients run in a network namespace that has only a loopback device. The processes in that namespace
# are the peer's own, and `down` signals no others.
set -u
name=$(basename "$0")
PATH=$PATH:/usr/sbin:/sbin
HOST=192.0.2.1 # MooseFS and GlusterFS refuse 127.0.0.1
packages=()

die() {
	echo "$name: $*" >&2
	exit 1
}

# ---- packages ----

enabled_services() {
	find /etc/systemd/system /etc/rc2.d -type l \( -path '*.wants/*' -o -name 'S[0-9]*' \) 2>/dev/null
}

disable_new_services() {
	local link

	! $own_policy || rm -f "$policy"
	for link in $(enabled_services | grep -vxF "$enabled_before"); do
		case $link in
		/etc/rc2.d/*) update-rc.d "${link#/etc/rc2.d/S??}" disable ;;
		*) rm -f "$link" ;;
		esac
	done
}

# Debian would start the servers, now and at each boot. The benchmark needs only their programs.
install_packages() {
	local package missing=()

	for package in "${packages[@]}"; do
		[ "$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null)" = installed ] ||
			missing+=("$package")
	done
	[ ${#missing[@]} -gt 0 ] || return 0
	policy=/usr/sbin/policy-rc.d own_policy=false enabled_before=$(enabled_services)
	trap disable_new_services EXIT
	if [ ! -e $policy ]; then
		own_policy=true
		printf '#!/bin/sh\nexit 101\n' | install /dev/stdin $policy
	fi
	$policy "${missing[0]}" start
	[ $? -eq 101 ] || die "$policy would let services start; install these yourself: ${missing[*]}"
	DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends "${missing[@]}" ||
		die "apt-get could not install: ${missing[*]}"
}

versions() {
	dpkg-query -W -f '${Package} ${Version}\n' "${packages[0]}"
}

# ---- processes ----

inside() { # inside COMMAND...
	nsenter --net="$W/netns" "$@"
}

make_network() {
	touch "$W/netns"
	unshare --net="$W/netns" ip link set lo up
	inside ip address add $HOST/32 dev lo
}

spawn() { # spawn NAME COMMAND...
	inside setsid -f "${@:2}" >>"$W/log/$1.log" 2>&1 </dev/null
}

wait_for() { # wait_for SECONDS COMMAND...
	local end=$((SECONDS + $1))

	until "${@:2}" >/dev/null 2>&1; do
		[ $SECONDS -lt $end ] || die "waited $1 s for: ${*:2}"
		sleep 0.2
	done
}

own_pids() {
	local process

	for process in /proc/[0-9]*; do
		if [ "$process/ns/net" -ef "$W/netns" ]; then echo "${process#/proc/}"; fi
	done
}

# The data is thrown away, so no server needs to stop in good order.
kill_all_own() {
	local pids

	mapfile -t pids < <(own_pids)
	[ ${#pids[@]} -gt 0 ] || return 0
	kill -KILL "${pids[@]}"
	return 1
}

stop() {
	local sockets

	mountpoint -q "$W/netns" || return 0
	mapfile -t sockets < <(inside ss -Hxl | awk '$5 ~ /^\// { print $5 }') # GlusterFS has some in /run
	wait_for 60 kill_all_own
	rm -f "${sockets[@]}"
	umount "$W/netns"
}

# A peer with a client defines start_client(), which mounts.
remount() {
	declare -F start_client >/dev/null || return 0
	wait_for 10 umount "$W/mnt"
	start_client
}

# Never looks at the mount point, because that blocks when the servers are gone.
down() {
	stop
	! grep -qF " $W/mnt " /proc/mounts || umount --no-canonicalize --lazy "$W/mnt"
	! grep -qF " $W/" /proc/mounts || die "something is still mounted below $W: left as it is"
	rm -rf "$W"
}

main() {
	case ${1:-} in
	install) install_packages ;;
	versions) versions ;;
	up)
		W=$(realpath -m "${PEER_WORK:?set it to a new directory}")
		set -e
		mkdir "$W" "$W/log" "$W/mnt"
		echo "$name" >"$W/peer"
		up >&2
		echo "$W/mnt"
		;;
	down | remount)
		W=$(realpath -m "${PEER_WORK:?set it to the directory of up}")
		grep -qsx "$name" "$W/peer" || die "not up in $W"
		"$1" >&2
		;;
	*)
		echo "usage: PEER_WORK=DIR $name install|versions|up|remount|down" >&2
		exit 2
		;;
	esac
}
