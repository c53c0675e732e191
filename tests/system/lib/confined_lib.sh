# shellcheck shell=bash
# Sourced by lib.sh. With DOOR=confined, the store is closed, and the key of its mounts is confined to $VOLUME.
# Commands stay an admin's, so their paths in the store begin with $VOLUME. In other modes, that is empty.

CONFINED_LIST=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)/confined.list
TRUSTED= # a mount point that may show the whole store
VOLUME=
confined() { [ "${DOOR:-}" = confined ]; }
! confined || VOLUME=/sites/tenant

grant_confined() { # grant_confined KEY PATH: makes $T/data/KEY.key
	"$PAXFS" access grant mount "$1" --volume "$2" --cache-fsync --endpoints "$EP" --make-key "$T/data/$1.key"
}
# For files that make a volume in each case. $MNT stays trusted, and later mounts of this case get the volume's key.
confine_by_case() { VOLUME='' TRUSTED=$MNT; }
confine_case() { # confine_case VOLUME_NAME
	# shellcheck disable=SC2034 # for mount_key
	MOUNT_KEY=$1
	grant_confined "$1" "/$1"
}

# Volumes do not nest. So a confined mount gets a plain directory, and its volume gets a quota until the case ends.
small_volume() { # small_volume NAME MIB: in $MNT
	local used
	confined || { "$PAXFS" volume create "$1" --quota "$2M"; return; }
	mkdir "$MNT/$1"
	used=$("$PAXFS" volume ls -o json | jq -e --arg path "$VOLUME" '.volumes[] | select(.path == $path).used_bytes')
	touch "$T/quota"
	"$PAXFS" volume set "$VOLUME" --quota $((used + ($2 << 20)))
}
lift_quota() { [ ! -e "$T/quota" ] || { rm "$T/quota" && "$PAXFS" volume set "$VOLUME" --quota 0 -e "$(store_endpoints)"; }; }

# The mount of `local up` is always trusted. This one takes its place, with its log, pid file and flags.
confined_mount() {
	mkdir -p "$MNT"
	: >"$T/mounted"
	PAXFS_KEY_FILE=$(mount_key) setsid -f "$PAXFS" mount -f "$(store_endpoints)" "$MNT" --ready-fd 4 \
		-o "suid,dev,metrics=127.0.0.1:0${MOUNT_OPTIONS:+,$MOUNT_OPTIONS}" 4>"$T/mounted" \
		</dev/null >>"$T/data/mount.log" 2>&1 3>&- 5>&- 6>&- 7>&- 8>&- 9>&-
	until_true 60 test -s "$T/mounted"
	pgrep -of "^$PAXFS mount -f [^ ]* $MNT " >"$T/data/mount.pid"
}
confined_mount_revive() {
	gone "$(mount_pid)" || return 0
	unmount_quietly "$MNT"
	confined_mount
}
confined_mount_end() { # the mount namespace of another test may have a copy of the mount
	unmount_quietly "$MNT"
	[ -s "$T/data/mount.pid" ] || return 0
	gone "$(mount_pid)" || kill -TERM "$(mount_pid)" 2>/dev/null
	until_true 20 gone "$(mount_pid)" || signal_now KILL "$(mount_pid)"
}

left_out() { # left_out CASE: prints the reason
	confined && awk -v name="$(basename "$0" .sh)/$1" -v mode="${MOUNT_OPTIONS:-}" '
		/^[a-z].*:$/ {reason = substr($0, 1, length($0) - 1)}
		/^\t/ {for (i = 1; i <= NF; i++) if ($i == name || $i == name "/" mode) found = reason}
		END {print found; exit found == ""}' "$CONFINED_LIST"
}

# Root needs no key on a loopback node, so a mount that has missed its key would work, and test nothing.
mounts_are_confined() {
	"$PAXFS" clients -e "$(store_endpoints)" -o json >"$T/clients" || return
	jq -e --arg below ":$T/" --arg trusted ":$TRUSTED" '
		map(select(.name | contains($below) and (endswith($trusted) | not))) |
		all(.volumes | length == 1) and (length > 0 or $trusted != ":")' "$T/clients" >/dev/null ||
		die "a mount is not confined, or none is left: $(<"$T/clients")"
}
refusals() { # by the nodes' counters, and by their logs, which outlast a restart
	local counted
	counted=$({ "$PAXFS" status -e "$(store_endpoints)" -o json || true; } | jq -e '[.nodes[].refused[]] | add') ||
		die "a node does not tell its refusals" || return
	echo "$counted $(cat "$T"/data/n*.log | grep -c ' refused ')"
}
refusals_begin() { refusals >"$T/data/refusals"; } # the closing of a store refuses its plain connections
nothing_refused() { # since the last call
	local now before='0 0'
	[ ! -s "$T/data/refusals" ] || before=$(<"$T/data/refusals")
	refusals_begin || return
	now=$(<"$T/data/refusals")
	[[ ${now% *} -le ${before% *} && ${now#* } -le ${before#* } ]] ||
		die "the nodes have refused: $(grep -h ' refused ' "$T"/data/n*.log | sort | tail -n 3)"
}
confinement_holds() { ! confined || { lift_quota && nothing_refused && mounts_are_confined; }; } # after each case
