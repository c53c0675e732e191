# shellcheck shell=bash
# Two local stores, the sites a and b. Each has its data, keyring and mount below $T/SITE.
# shellcheck source=tests/system/lib/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
export A=$T/a/mnt B=$T/b/mnt
exec </dev/null # `follow` looks there for a token

endpoints_of() { cat "$T/$1/data/endpoints"; }
# become SITE ARGUMENT...: replaces the subshell, so `become ... &` leaves the command's own pid in $!
become() { PAXFS_KEY_DIR=$T/$1/keys PAXFS_ENDPOINTS=$(endpoints_of "$1") exec "$PAXFS" "${@:2}"; }
at() { (become "$@"); } # at SITE ARGUMENT...: paxfs
site_up() {             # site_up SITE [OPTION...]: also restarts killed nodes
	mkdir -p "$T/$1"
	PAXFS_KEY_DIR=$T/$1/keys "$PAXFS" local up --data "$T/$1/data" --mount "$T/$1/mnt" "${@:2}" >/dev/null
}
site_down() { PAXFS_KEY_DIR=$T/$1/keys "$PAXFS" local down --force --data "$T/$1/data" >/dev/null; }
# shellcheck disable=SC2120 # its arguments are optional
sites_up() { # sites_up [NODES]: a is the source. Their shards differ
	site_up a --nodes "${1:-1}" --groups 3 ${MOUNT_OPTIONS:+--mount-options "$MOUNT_OPTIONS"}
	site_up b --nodes "${1:-1}" --groups 2 --standby
}
kill_node_at() { # kill_node_at SITE ID
	local pid
	pid=$(cut -d' ' -f1 "$T/$1/data/n$2.pid")
	kill -KILL "$pid"
	until_true 10 gone "$pid"
}

# shellcheck disable=SC2120 # its arguments are optional
step() { at b mirror follow --once --from "$(endpoints_of a)" "$@"; }
start_follower() { # start_follower SITE OPTION...: its output goes to $T/follower.log
	become "$1" mirror follow "${@:2}" >>"$T/follower.log" 2>&1 &
	echo $! >"$T/follower.pid"
}
stop_follower() { # stop_follower [SIGNAL]
	local pid
	[ -e "$T/follower.pid" ] || return 0
	pid=$(<"$T/follower.pid")
	rm "$T/follower.pid"
	kill "-${1:-TERM}" "$pid" 2>/dev/null || true
	until_true 30 gone "$pid"
}
mirror_is() { at "$1" mirror -o json | jq -e "$2" >/dev/null; } # mirror_is SITE JQ-CONDITION
# shellcheck disable=SC2120 # its arguments are optional
latest_step() { at "${1:-b}" mirror -o json | jq -r .latest; }
number_of_standby() { at b snapshot ls -o json | jq '.snapshots[-1].id / 4294967296 | floor'; }
has_stepped_since() { [ "$(latest_step)" != "$1" ]; }
mirror_snapshots() { at a snapshot ls -o json | jq -r '.snapshots[] | select(.state == "ready") | .name'; } # oldest first
# Leaves half a step. Its changes must lie in many places, and take some seconds at 1 MiB a second.
cut_a_step() {
	start_follower b --once --from "$(endpoints_of a)" --rate 1M
	until_true 120 mirror_is b '.phase == "copying" and .percent > 15'
	stop_follower KILL
	mirror_is b '.phase == "copying"'
}
random_file() { dd if=/dev/urandom of="$1" bs=1M count="$2" iflag=count_bytes,fullblock status=none; } # PATH SIZE
scatter() { # scatter NAME COUNT: so many directories of 256 KiB, in any places
	local i
	for i in $(seq "$2"); do mkdir -p "$A/$1$i" && random_file "$A/$1$i/f" 256K || return; done
}
refuses() { # refuses STATUS TEXT COMMAND...
	local status=0
	"${@:3}" >"$T/refusal" 2>&1 || status=$?
	{ [ $status = "$1" ] && grep -q -- "$2" "$T/refusal"; } || die "status $status, and not $1 with \"$2\": $(<"$T/refusal")"
}

tree_of() { # tree_of DIR: names, attributes and contents
	(
		cd "$1" || exit
		find . -mindepth 1 -printf '%p %y %m %U:%G %n %s %T@ %l\n' | sort
		find . -type f -print0 | sort -z | xargs -0r md5sum
		find . -mindepth 1 -print0 | sort -z | xargs -0r getfattr -h -d -m '^(user|system)\.'
	)
}
same_trees() { [ -d "$1" ] && [ -d "$2" ] && diff <(tree_of "$1") <(tree_of "$2"); }
standby_equals_source() { # by the mounts, and by the nodes' digests
	local name
	name=$(latest_step)
	until_true 10 test -d "$B/$name" && same_trees "$A" "$B/$name" && at b mirror verify
}

sites_down() {
	local site
	stop_follower KILL
	for site in a b c; do
		[ ! -f "$T/$site/data/local.json" ] || site_down $site 2>/dev/null
		unmount_quietly "$T/$site/mnt"
	done
}
end_sites() {
	sites_down
	cleanup
}
CLEANUP=end_sites
