#!/bin/bash
# usage: paxfs-store run [OPTIONS OF `paxfs node`]
#        paxfs-store ready
#        paxfs-store update anchors|all
#
# `run` is one server of a store in containers. With an empty disk, it joins the store, or creates it.
# `ready` exits with 0 once that server has caught up.
# `update` is the pod `updater` of the Helm chart.
#
#   PAXFS_SERVERS     the host names of all servers, separated by spaces; the first one creates the store
#   PAXFS_ENDPOINTS   the names under which the servers are found, separated by commas
#   PAXFS_SECRETS     a directory for the keys, which all servers share (default: Secrets of Kubernetes)
#   PAXFS_ADDRESS     this server's IP address (default: that of its host name)
#   PAXFS_MACHINE     the machine that runs the container (default: each server counts as one)
#   PAXFS_DISK        this server's disk (default: /data)
#   PAXFS_CLAIM       that disk's PersistentVolumeClaim, in Kubernetes
set -euo pipefail
umask 077
DISK=${PAXFS_DISK:-/data}
WORK=${TMPDIR:-/tmp}/paxfs-store
ACCOUNT=/var/run/secrets/kubernetes.io/serviceaccount
LABEL=server=$HOSTNAME
MARK=paxfs.csi/disk
export PAXFS_KEY_FILE=$DISK/node/key PAXFS_KEY_DIR=$WORK/keyring PAXFS_CACHE_DIR=$WORK/cache

say() { echo "paxfs-store: $*" >&2; }
later() { say "$*" && exit 1; }
as_host() { if [[ $1 = *:* ]]; then echo "[$1]"; else echo "$1"; fi; }
save() { cp "$1" "$2.tmp" && sync "$2.tmp" && mv "$2.tmp" "$2" && sync "${2%/*}"; } # save FROM TO
unique() { echo "$1-$(od -An -N4 -tx4 /dev/urandom | tr -d ' ')"; }

# ---- Kubernetes ----

# request API PATH [CURL_OPTION...]: a PATH that starts with a slash is outside this pod's namespace.
request() {
	[[ $2 = /* ]] || set -- "$1" "/namespaces/$(<$ACCOUNT/namespace)/$2" "${@:3}"
	curl --silent --show-error --fail --max-time 30 --noproxy '*' --cacert $ACCOUNT/ca.crt \
		--header @<(echo "Authorization: Bearer $(<$ACCOUNT/token)") "${@:3}" \
		"https://$(as_host "$KUBERNETES_SERVICE_HOST"):$KUBERNETES_SERVICE_PORT/$1$2"
}
patch() { # patch API PATH [merge-patch+json|apply-patch+yaml] <BODY
	request "$1" "$2" --request PATCH --header "Content-Type: application/${3:-merge-patch+json}" --data-binary @-
}

# ---- the shared records admin-key and mount-key (FIRST_START.md) ----

fetch() { # fetch RECORD: each field becomes a file in the directory RECORD
	local field value
	rm -rf "$1"
	if [ "${PAXFS_SECRETS:-}" ]; then
		mkdir -p "$PAXFS_SECRETS/$1"
		flock "$PAXFS_SECRETS" cp -r "$PAXFS_SECRETS/$1" .
		return
	fi
	mkdir "$1"
	request api/v1 "secrets/$1" >"$1.json" 2>/dev/null ||
		patch api/v1 "secrets/$1?fieldManager=paxfs-store" apply-patch+yaml >"$1.json" \
			<<<"{apiVersion: v1, kind: Secret, metadata: {name: $1}}" ||
		later "cannot read the Secret $1, or create it"
	jq -r '.data // {} | to_entries[] | "\(.key) \(.value)"' "$1.json" |
		while read -r field value; do base64 -d <<<"$value" >"$1/$field"; done
}

# put RECORD FIELD FILE: fails if the record has changed since `fetch`. A key ends the reports of the disks.
put() {
	[ ! -e "$1/key" ]
	if [ "${PAXFS_SECRETS:-}" ]; then
		{
			flock 9
			diff -r "$1" "$PAXFS_SECRETS/$1" >/dev/null || later "another server has changed $1"
			[ "$2" != key ] || rm -f "$PAXFS_SECRETS/$1"/disk.*
			save "$3" "$PAXFS_SECRETS/$1/$2"
		} 9<"$PAXFS_SECRETS"
		sync "$PAXFS_SECRETS"
	else
		jq --arg field "$2" --rawfile value "$3" '{metadata: {resourceVersion: .metadata.resourceVersion},
			data: (.data // {} | if $field == "key" then map_values(null) else . end | .[$field] = ($value | @base64))}' "$1.json" |
			patch api/v1 "secrets/$1" >/dev/null ||
			later "cannot write the Secret $1; with status 409, another server was faster"
	fi
	fetch "$1"
}

mark_claim() {
	patch api/v1 "persistentvolumeclaims/$PAXFS_CLAIM" <<<"{\"metadata\": {\"annotations\": {\"$MARK\": \"$1\"}}}" >/dev/null &&
		echo "$1" >marked
}

report_disk() { # report_disk empty|used
	echo "$1" >report
	[ -z "${PAXFS_CLAIM:-}" ] || cmp -s report marked || mark_claim "$1" || say "cannot annotate the claim $PAXFS_CLAIM"
	[ -e admin-key/key ] || cmp -s report "admin-key/disk.$HOSTNAME" || put admin-key "disk.$HOSTNAME" report
}

# The addresses of containers do not last, so the file gets only the names.
make_key() { # make_key ROLE NAME FILE [OPTION...]
	rm -f granted
	paxfs access grant "$1" "$2" --make-key granted "${@:4}" >/dev/null
	sed -i "s|^endpoints .*|endpoints $PAXFS_ENDPOINTS|" granted
	save granted "$3"
}

# ---- an empty disk ----

make_draft() { # a closed store of one node, which nobody else can reach
	local socket=unix:$WORK/socket
	rm -rf "$DISK/draft.key" "$DISK/draft" "$PAXFS_KEY_DIR" "$PAXFS_CACHE_DIR"
	exec 8< <(exec paxfs node --id 1 --listen "$socket" --data "$DISK/draft" --label "$LABEL" --bootstrap 16 --ready-fd 3 3>&1 >&2)
	draft=$!
	trap 'kill $draft; wait $draft' EXIT
	read -r -u 8
	PAXFS_KEY_FILE='' paxfs access close --yes -e "$socket" >/dev/null
	PAXFS_KEY_FILE=$DISK/draft/key paxfs access revoke --yes -e "$socket" "$(PAXFS_KEY_FILE='' paxfs access key | cut -d' ' -f1)"
	PAXFS_KEY_FILE=$DISK/draft/key make_key admin "$(unique admin-key)" "$WORK/draft.key" -e "$socket"
	trap - EXIT
	kill $draft
	wait $draft
	save draft.key "$DISK/draft.key"
}

earlier_volume() { # prints a volume or a released disk of an earlier store
	request api/v1 /persistentvolumes | jq -r --arg disk "$(<$ACCOUNT/namespace)/data-store-" 'first(.items[] |
		select(.spec.csi.driver == "paxfs.csi" or
			.status.phase == "Released" and (.spec.claimRef | "\(.namespace)/\(.name)" | startswith($disk)))).metadata.name'
}

create() {
	local servers server volume
	[ -z "${PAXFS_CLAIM:-}" ] || PAXFS_SERVERS=$(request api/v1 configmaps/store | jq -er .data.PAXFS_SERVERS) # it may have shrunk
	read -r -a servers <<<"$PAXFS_SERVERS"
	! grep -qx used admin-key/disk.* || later "admin-key is empty, but a server has data: waiting until a majority restores it"
	for server in "${servers[@]}"; do
		[ -e "admin-key/disk.$server" ] || later "waiting until $server starts: a new store needs all its servers"
	done
	fetch mount-key
	[ ! -e mount-key/key ] || later "mount-key belongs to an earlier store, so no new one is created"
	[ "$HOSTNAME" = "${servers[0]}" ] || later "waiting until ${servers[0]} has created the store"
	[ -z "${PAXFS_CLAIM:-}" ] || volume=$(earlier_volume)
	[ -z "${volume:-}" ] || later "the PersistentVolume $volume belongs to an earlier store, so no new one is created"
	[[ -e $DISK/draft.key && -d $DISK/draft ]] || make_draft
	put admin-key key "$DISK/draft.key"
}

get_token() {
	export PAXFS_KEY_FILE=$WORK/admin-key/key
	paxfs access ls -o json >credentials || later "admin-key belongs to an existing store: waiting to join it"
	jq -r --arg own "^$HOSTNAME-[0-9a-f]{8}\$" '.passes[] | select(.state == "offered") | .name | select(test($own))' credentials |
		xargs -r paxfs access revoke
	paxfs access grant node "$(unique "$HOSTNAME")" >token || later "waiting until the store has a majority"
	save token "$DISK/token"
}

enter() {
	fetch admin-key
	report_disk empty
	[ -e admin-key/key ] || create
	if [ -d "$DISK/draft" ] && cmp -s admin-key/key "$DISK/draft.key"; then
		mv -T "$DISK/draft" "$DISK/node"
		sync "$DISK"
		say "created the store"
		touch created
	else
		get_token
	fi
	rm -rf "$DISK/draft.key" "$DISK/draft"
}

# ---- beside the running node ----

# The nodes that this server was before it lost its disk have its label, and lower ids.
settle() {
	local former id wanted
	[ -e "$DISK/node/cluster" ]
	paxfs nodes -o json >nodes.json 2>/dev/null || [ -s nodes.json ]
	former=$(jq -r --arg own "$LABEL" '[.nodes[] | select(.label == $own)] | (map(select(.up).id) | max // ("" | halt_error)) as $id |
		.[] | select(.id < $id and (.up | not)).id' nodes.json)
	for id in $former; do paxfs nodes replace "$id"; done
	for id in $former; do
		paxfs nodes replace "$id" --wait
		paxfs nodes forget "$id"
	done
	wanted=$(paxfs balance -o json | jq -e '[.replicas, 3] | min')
	paxfs groups -o json >groups.json 2>/dev/null || [ -s groups.json ]
	jq -e --argjson wanted "$wanted" 'all(.groups[]; .members | length >= $wanted)' groups.json >/dev/null ||
		later "waiting until all data has $wanted copies"
	touch settled
}

# A mount cannot change its key, so a lost record gets the same one again, unless an admin has ended it.
restore_key() { # restore_key ROLE
	local key
	paxfs access ls -o json >credentials
	key=$(PAXFS_KEY_FILE=$WORK/$1.copy paxfs access key)
	if jq -r --arg key "${key%% *}" 'select(any(.passes[]; .key == $key and .state == "valid")) | "cluster \(.cluster_key)"' credentials |
		grep -qFxf - "$1.copy"; then
		put "$1-key" key "$1.copy"
		say "restored $1-key"
	fi
}

publish_key() { # publish_key ROLE, after `fetch`
	[[ -e $1-key/key || ! -e $1.copy ]] || restore_key "$1"
	if [ ! -e "$1-key/key" ]; then
		[ -e "$1.missed" ] || touch "$1.missed"
		[[ -e created || -e $1.copy || $(find "$1.missed" -mmin +0.5) ]] || exit 1 # another server may have a copy
		[ -e "$1.offer" ] || unique "$1-key" >"$1.name"
		[ -e "$1.offer" ] || make_key "$1" "$(<"$1.name")" "$WORK/$1.offer"
		put "$1-key" key "$1.offer"
	fi
	if ! cmp -s "$1-key/key" "$1.copy" && PAXFS_KEY_FILE=$WORK/$1-key/key paxfs access key >/dev/null; then cp "$1-key/key" "$1.copy"; fi
	[ ! -e "$1.offer" ] || cmp -s "$1.offer" "$1-key/key" || paxfs access revoke "$(<"$1.name")"
	rm -f "$1.offer"
}

publish() {
	fetch admin-key
	report_disk used
	publish_key admin
	[ -e settled ]
	fetch mount-key
	publish_key mount
}

# ---- the updater (FIRST_START.md) ----

# Kubernetes itself replaces no anchor, and no server before the previous one is ready.
replace_stuck() { # replace_stuck statefulsets|daemonsets NAME CONDITION [JQ_OPTION...]
	local name version
	request apis/apps/v1 "$1?fieldSelector=metadata.name=$2" >"$2.json"
	jq -e 'any(.items[].status; (.replicas // .desiredNumberScheduled) >
		([.readyReplicas // .numberReady // 0, .updatedReplicas // .updatedNumberScheduled // 0] | max))' "$2.json" >/dev/null || return 0
	request apis/apps/v1 "controllerrevisions?labelSelector=app=$2" >revisions.json
	request api/v1 "pods?labelSelector=app=$2" | jq -r --slurpfile revisions revisions.json "${@:4}" '
		def is_new: .metadata.labels["controller-revision-hash"] as $hash |
			$revisions[0].items | max_by(.revision).metadata.name | endswith($hash);
		def age: .status.containerStatuses[0].state.running.startedAt | if . then now - fromdate else null end;
		select('"$3"').items[] |
		select(is_new or age or .metadata.deletionTimestamp | not).metadata | "\(.name) \(.resourceVersion)"' |
		while read -r name version; do
			request api/v1 "pods/$name" --request DELETE --json "{\"preconditions\": {\"resourceVersion\": \"$version\"}}" >/dev/null
			say "replaced $name, which could not start with its former values"
		done
}

# No servers at all is a deliberate stop.
keep_servers() {
	jq --slurpfile used used.json '($used | map(ltrimstr("store-") | tonumber + 1) | max) as $needed |
		.items[] | select(.spec.replicas | . > 0 and . < $needed) |
		{metadata: {resourceVersion: .metadata.resourceVersion}, spec: {replicas: $needed}}' store.json >scale.json
	[ -s scale.json ] || return 0
	patch apis/apps/v1 'statefulsets/store/scale?fieldManager=paxfs-updater' <scale.json >/dev/null
	say "restored $(jq .spec.replicas scale.json) servers, because their disks have data: see kubernetes.md, \"Remove a server\""
}

update_anchors() { replace_stuck daemonsets anchor true; }
update_all() {
	update_anchors
	request api/v1 persistentvolumeclaims | jq '.items[].metadata | select(.deletionTimestamp | not) |
		{mark: .annotations["'$MARK'"], server: .name | capture("^data-(?<name>store-[0-9]+)$").name}' >claims.json
	jq 'select(.mark == "used").server' claims.json >used.json
	# shellcheck disable=SC2016 # a variable of jq
	replace_stuck statefulsets store 'def has_data: {mark: "empty", server: .metadata.name} | IN($claims[]) | not;
		any(.items[]; is_new and .status.containerStatuses[0].ready) or
		any(.items[]; is_new and age >= 10) and all(.items[]; is_new or (age and has_data | not))' --slurpfile claims claims.json
	keep_servers
}

# ---- the commands ----

# Each try is a process of its own, because `set -e` does not work inside a condition.
repeat() { until "$0" step "$1"; do sleep 2; done; }
always() { while repeat "$1"; do sleep 10; done; }
foreground() {
	trap 'exit 143' TERM INT # the first process of a container has no default handlers
	"$@" &
	wait $!
}

run() {
	local address files machine=${PAXFS_MACHINE:-$HOSTNAME}
	: "${PAXFS_SERVERS:?name all servers}" "${PAXFS_ENDPOINTS:?name the addresses of the servers}"
	address=${PAXFS_ADDRESS:-$(hostname -i | cut -d' ' -f1)}
	[ ${#machine} -le 63 ] || machine=${machine:0:54}-$(sha256sum <<<"$machine" | cut -c-8)
	rm -rf "$WORK"
	mkdir -p "$WORK" "$DISK/node"
	files=$(ls -A "$DISK/node")
	[[ -z ${PAXFS_CLAIM:-} || $(findmnt -no FSTYPE -T "$DISK") != fuse.paxfs* ]] ||
		later "this server's disk is a volume of its own store: name another class in store.storageClass, and replace the disk"
	[ "$files" ] || foreground repeat enter
	repeat settle &
	always publish &
	# --token-file also keeps the node from ever serving an open store.
	exec paxfs node --data "$DISK/node" --listen "$(as_host "$address"):7400" --join "$PAXFS_ENDPOINTS" \
		--token-file "$DISK/token" --label "$LABEL" --machine "$machine" "$@"
}

ready() {
	[ -e "$WORK/settled" ] || later "the server has yet to join the store, or to get its copies: see its log"
	exec paxfs nodes ready --data "$DISK/node"
}

usage() { sed -n '2,16s/^# \?//p' "$0"; }
case ${1:-} in
run | ready) "$@" ;;
update)
	[[ ${2:-} =~ ^(anchors|all)$ ]] || { usage >&2 && exit 2; }
	mkdir -p "$WORK"
	foreground always "update_$2"
	;;
step) cd "$WORK" && "$2" ;;
-h | --help) usage ;;
*) usage >&2 && exit 2 ;;
esac
