# shellcheck shell=bash
# Plays kubelet for paxfs-csi, with curl. Messages are built here from the specification's field numbers, in
# hexadecimal, so that a wrong number in the driver's .proto shows.
# shellcheck source=tests/system/lib/share_lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/share_lib.sh"

CSI=${CSI:-${PROG%/tests/*}/paxfs-csi}
K=$T/kubelet
SOCKET=$K/csi.sock
CLEANUP=csi_cleanup
chmod 755 "$T"
mkdir -p "$K"/{staging,pods}

csi_spawn() { # csi_spawn COMMAND OPTION...
	"$CSI" "$1" --state-dir "$T/csi" "${@:2}" </dev/null >>"$T/data/csi-$1.log" 2>&1 3>&- &
	echo $! | tee "$T/csi-$1.pid" >>"$T/csi.pids"
}
anchor_start() {
	csi_spawn anchor
	export ANCHOR=$!
}
driver_spawn() { # driver_spawn [OPTION...]: $T/ready appears when it serves
	rm -f "$T/ready"
	PAXFS_KEY_DIR=$T/no-keys PAXFS_KEY_FILE=$(mount_key) PAXFS_ENDPOINTS=$([ -n "$(mount_key)" ] || store_endpoints) \
		csi_spawn node --paxfs "$PAXFS" --node-id here --socket "$SOCKET" --ready-file "$T/ready" "$@"
	export DRIVER=$!
}
driver_start() { driver_spawn "$@" && until_true 60 test -e "$T/ready"; }
family_of() { # family_of PID: the process and its descendants
	local child
	echo "$1"
	for child in $(pgrep -P "$1"); do family_of "$child"; done
}
csi_cleanup() {
	local dir pid
	for dir in "$K"/{pods,staging}/*; do umount -icfl "$dir" 2>/dev/null; done
	[ ! -e "$T/csi.pids" ] || while read -r pid; do
		! grep -qsF "$T/csi" "/proc/$pid/cmdline" || family_of "$pid"
	done <"$T/csi.pids" | xargs -r kill -KILL 2>/dev/null
	cleanup
}

varint() {
	local n
	for ((n = $1; n > 127; n >>= 7)); do printf %02x $((n & 127 | 128)); done
	printf %02x "$n"
}
number() { varint $(($1 << 3)) && varint "$2"; } # number FIELD VALUE
nested() { varint $(($1 << 3 | 2)) && varint $((${#2} / 2)) && printf %s "$2"; } # nested FIELD HEX
text() { # text FIELD STRING
	local LC_ALL=C hex='' i
	for ((i = 0; i < ${#2}; i++)); do printf -v hex %s%02x "$hex" "'${2:i:1}"; done
	nested "$1" "$hex"
}
unhex() { printf %s "${1^^}" | basenc -d --base16; }

# post PATH [CURL_OPTION...] <BODY: prints the reply in hexadecimal, or the error. Returns the status of gRPC.
post() {
	local head=$T/head.$BASHPID reply status
	reply=$(curl -sS --http2-prior-knowledge --noproxy '*' --unix-socket "$SOCKET" -m "${DEADLINE:-120}" -D "$head" \
		-H 'content-type: application/grpc' -H 'te: trailers' -H "grpc-timeout: ${DEADLINE:-120}S" \
		--data-binary @- "${@:2}" "http://localhost/$1" | basenc -w0 --base16)
	status=$(sed -n 's/^grpc-status: \([0-9]*\).*/\1/p' "$head")
	reply=${reply:10}
	if [ "$status" = 0 ]; then echo "${reply,,}"; else grep '^grpc-' "$head" >&2 || true; fi
	return "${status:-99}"
}
grpc() { unhex "00$(printf %08x $((${#2} / 2)))$2" | post "$1" "${@:3}"; } # grpc PATH HEX [CURL_OPTION...]
node_call() { grpc "csi.v1.Node/Node$1" "${2:-}${MORE:-}"; }

capability() { # capability FIELD FLAG...: with the group $FS_GROUP, and $ACCESS_MODE
	local flag
	nested "$1" "$(nested 2 "$(for flag in "${@:2}"; do text 2 "$flag"; done && text 3 "${FS_GROUP:-}")" && nested 3 "080${ACCESS_MODE:-5}")"
}
stage() { # stage NAME HANDLE [FLAG...]
	node_call StageVolume "$(text 1 "$2" && text 3 "$K/staging/$1" && capability 4 "${@:3}")"
}
publish() { # publish NAME HANDLE POD [FLAG...]: read-only with READ_ONLY=1
	node_call PublishVolume "$(text 1 "$2" && text 3 "$K/staging/$1" && text 4 "$K/pods/$3" &&
		capability 5 "${@:4}" && number 6 "${READ_ONLY:-0}")"
}
unpublish() { node_call UnpublishVolume "$(text 1 "$1" && text 2 "$K/pods/$2")"; } # unpublish HANDLE POD
unstage() { node_call UnstageVolume "$(text 1 "$2" && text 2 "$K/staging/$1")"; }  # unstage NAME HANDLE
volume_stats() { node_call GetVolumeStats "$(text 1 "$1" && text 2 "$K/pods/$2")"; } # volume_stats HANDLE POD
