# shellcheck shell=bash
# Sourced by run.sh: mounts whose processes the sections `tls` and `calls` measure.
declare -A mount_pids=() # by mount point

mount_up() { # mount_up ENDPOINTS DIRECTORY [OPTIONS]
	mkdir -p "$2"
	"$PAXFS" mount --foreground "$1" "$2" ${3:+-o "$3"} 2>"$T/mount.log" &
	mount_pids[$2]=$!
	until mountpoint -q "$2"; do
		kill -0 $! || die "cannot mount: $(tail -n 1 "$T/mount.log")"
		sleep 0.02
	done
}

mounts_down() { # mounts_down [DIRECTORY]: one mount of mount_up, or all. Waits until their processes end
	local dir dirs=("$@")

	[ $# -gt 0 ] || dirs=("${!mount_pids[@]}")
	for dir in "${dirs[@]}"; do umount "$dir" || kill "${mount_pids[$dir]}"; done
	for dir in "${dirs[@]}"; do
		wait "${mount_pids[$dir]}"
		unset 'mount_pids[$dir]'
	done
}

mount_server() { pgrep -nxP "${mount_pids[$1]}" paxfs-server || echo "${mount_pids[$1]}"; } # its pid

thread_times() { # thread_times ROLE PID: a line "role thread nanoseconds" for each thread
	local thread ns

	for thread in /proc/"$2"/task/*; do
		if read -r ns _ <"$thread/schedstat"; then echo "$1 ${thread##*/} $ns"; fi
	done
}
