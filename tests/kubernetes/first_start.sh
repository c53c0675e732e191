#!/bin/bash
# No order of failures creates a second store. Process groups stand for the containers, so that a kill can follow each step.
# They use the real API server, with the chart's Secrets and rights.
# shellcheck source=tests/kubernetes/kube_lib.sh
. "$(dirname "$0")/kube_lib.sh"

ACCOUNT=/var/run/secrets/kubernetes.io/serviceaccount
export PAXFS_SERVERS='s1 s2 s3' PAXFS_ENDPOINTS=10.88.0.11:7400,10.88.0.12:7400,10.88.0.13:7400
own() { kubectl -n first-start "$@"; }

# Bash reads this before paxfs-store. With CRASH, each call that changes something kills the container, once.
# With HOLD, the server waits between its decision to create the store and the publication.
cat >"$T/faults" <<-'END'
	crash() { [[ ${CRASH:-} ]] && mkdir "$TMPDIR/crashed ${BASH_LINENO[*]}" 2>/dev/null && kill -KILL 0 || true; }
	curl() { command curl "$@" && { [[ $* != *PATCH* ]] || crash; }; }
	paxfs() { command paxfs "$@" && { [[ $* = *json ]] || crash; }; }
	mv() {
		command mv "$@" && crash
		while [[ $2 = */disk/draft.key && -e ${HOLD:-} ]]; do sleep 0.2; done
	}
END

start() { # start NUMBER [HOST]: it restarts until `stop`
	mkdir -p "$T/s/$1/"{tmp,disk}
	touch "$T/s/$1/runs"
	while [ -e "$T/s/$1/runs" ]; do
		HOSTNAME=${2:-s$1} PAXFS_ADDRESS=10.88.0.1$1 PAXFS_DISK=$T/s/$1/disk TMPDIR=$T/s/$1/tmp BASH_ENV=$T/faults \
			KUBERNETES_SERVICE_HOST=10.96.0.1 KUBERNETES_SERVICE_PORT=443 setsid paxfs-store run &
		echo $! >"$T/s/$1/pid"
		wait $! || true
		kill -KILL -- -$! 2>/dev/null || true
		pass_seconds 0.2
	done >"/share/log/first-start$1" 2>&1 3>&- &
	echo $! >"$T/s/$1/loop"
}
has_stopped() { ! kill -KILL -- "-$(<"$T/s/$1/pid")" && gone "$(<"$T/s/$1/loop")"; }
stop() {
	local n
	for n; do
		rm "$T/s/$n/runs" 2>/dev/null || continue
		until_true 30 has_stopped "$n"
		rm -rf "$T/s/$n/tmp"
	done
}
wipe() { local n && stop "$@" && for n; do rm -rf "$T/s/$n/disk"; done; }
lose() { # lose SECRET...
	local name
	for name; do own patch secret "$name" -p '{"data": null}'; done
}
begin_anew() { wipe 1 2 3 4 && lose admin-key mount-key; }
key_of() {
	if [ "${PAXFS_SECRETS:-}" ]; then cat "$PAXFS_SECRETS/$1/key"; else own get secret "$1" -o 'jsonpath={.data.key}' | base64 -d; fi | grep .
}
with() { key_of "$1" | install -m 600 /dev/stdin "$T/key" && PAXFS_KEY_FILE=$T/key paxfs "${@:2}"; }
is_ready() { PAXFS_DISK=$T/s/$1/disk TMPDIR=$T/s/$1/tmp paxfs-store ready; }
has_said() { [ "$(grep -c -- "$2" "/share/log/first-start$1")" -ge "${3:-1}" ]; }
refuses() { soon has_said "$1" "$2" 2 && prints '' find "$T/s/$1/disk" -type f; }
are_one_store() {
	local n
	for n; do soon is_ready "$n"; done
	soon key_of mount-key
	prints 1 wc -l < <({ key_of admin-key && key_of mount-key && cat "$T"/s/*/disk/node/key; } | grep '^cluster ' | sort -u)
	soon with admin-key nodes
	prints $# jq '.nodes | length' < <(with admin-key nodes -o json)
}
explain() { tail -n 6 /share/log/first-start?; }

test_start() {
	local n
	for n in 1 2 3 4; do ip address replace "10.88.0.1$n/32" dev lo; done
	kubectl create namespace first-start
	helm template packaging/helm/paxfs --set image=i,namespace=first-start -s templates/store.yaml |
		kubectl create --dry-run=client -o json -f - | jq 'select(.kind != "StatefulSet")' | kubectl create -f -
	install -D /etc/kube/cert $ACCOUNT/ca.crt
	own create token store >$ACCOUNT/token
	echo first-start >$ACCOUNT/namespace
}

test_a_missing_server_may_have_data() {
	start 1
	start 2
	refuses 1 'waiting until s3 starts'
}

test_a_kill_after_each_step() {
	local n
	begin_anew
	for n in 1 2 3; do CRASH=1 start $n; done
	soon key_of admin-key
	key_of admin-key >"$T/first"
	soon key_of mount-key
	with admin-key groups -o json | jq -e 'all(.groups[]; .members | length == 3)'
	soon is_ready 1
	note "$(find "$T"/s/*/tmp -name 'crashed *' | wc -l) kills"
	[ "$(find "$T/s/1/tmp" -name 'crashed *' | wc -l)" -ge 8 ]
	are_one_store 1 2 3
	key_of admin-key | cmp - "$T/first"
	with admin-key access ls -o json | jq -e 'all(.passes[]; .state != "offered")'
	with mount-key put /file text
}

test_servers_with_data_need_no_api_server() {
	stop 1 2 3
	mv $ACCOUNT/token "$T/token"
	start 1
	start 2
	soon is_ready 1
	start 3
	are_one_store 1 2 3
	stop 1 2 3
	mv "$T/token" $ACCOUNT/token
}

test_all_disks_look_empty() {
	local n
	for n in 1 2 3; do
		mv "$T/s/$n/disk" "$T/disk$n"
		start $n
	done
	refuses 1 'existing store'
	lose admin-key
	refuses 1 'earlier store'
}

# The Secret still has the reports of three empty disks.
test_only_one_disk_remembers_the_store() {
	wipe 3
	mv "$T/disk3" "$T/s/3/disk"
	start 3
	soon prints "$(base64 <<<used)" own get secret admin-key -o 'jsonpath={.data.disk\.s3}'
	stop 1
	lose mount-key
	start 1
	refuses 1 'a server has data'
}

test_a_majority_makes_the_secrets_again() {
	wipe 1 2
	mv "$T/disk2" "$T/s/2/disk"
	CRASH=1 start 1
	start 2
	are_one_store 1 2 3
	prints text with mount-key get /file
	prints '[2,3,4]' jq -c '[.nodes[].id]' < <(with admin-key nodes -o json)
}

test_a_revoked_key_is_not_restored() {
	local key name
	key_of mount-key >"$T/former"
	lose mount-key
	soon prints "$(<"$T/former")" key_of mount-key
	key=$(with mount-key access key)
	name=$(with admin-key access ls -o json | jq -er --arg key "${key%% *}" '.passes[] | select(.key == $key).name')
	with admin-key access revoke "$name"
	lose mount-key
	soon key_of mount-key
	prints text with mount-key get /file
}

test_two_empty_disks_wait_for_a_rescue() {
	local dead
	dead=$(with admin-key nodes -o json | jq -r '[.nodes[] | select(.label != "server=s3").id] | join(",")')
	wipe 1 2
	start 1
	start 2
	refuses 1 'paxfs-store: .*waiting'
	fails '' is_ready 3
	PAXFS_KEY_FILE=$T/s/3/disk/node/key paxfs rescue --dead "$dead" --yes
	are_one_store 1 2 3
	prints text with mount-key get /file
}

# A pod that was deleted by force may still run beside its successor.
race() {
	begin_anew
	touch "$T/hold"
	HOLD=$T/hold start 4 s1
	start 2
	start 3
	soon test -e "$T/s/4/disk/draft.key"
	start 1
	soon has_said 1 'created the store'
	rm "$T/hold"
	soon test ! -e "$T/s/4/disk/draft"
	fails '' has_said 4 'created the store'
	are_one_store 1 2 3 4
}
test_two_first_servers_race() { race; }
test_they_race_for_a_shared_directory() { PAXFS_SECRETS=$T/secrets race; }

test_end() {
	wipe 1 2 3 4
	rm -r $ACCOUNT
	kubectl delete namespace first-start --wait=false
	kubectl delete clusterrole,clusterrolebinding paxfs-store
}
run_tests
