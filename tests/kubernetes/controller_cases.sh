#!/bin/bash
# The controller, with the rights that the manifest gives it. It runs outside its pod, so that a test can
# hold it before or after a command, and then kill it or let a second one overtake it.
# shellcheck source=tests/kubernetes/kube_lib.sh
. "$(dirname "$0")/kube_lib.sh"

field() { kubectl get "$1" -o "jsonpath={$2}"; }
field_is() { [ "$(field "$1" "$2")" = "$3" ]; }
stored() { paxfs volume ls -o json | jq -e "[.volumes[] | select(.path == \"$DIR\") | .quota_bytes] == [$1]"; }
warned() { kubectl get events --field-selector "type=Warning,involvedObject.name=$1" | grep -- "$2"; }
merge() { kubectl patch "$1" --type merge -p "spec: $2"; }
ask_for() { merge "$CLAIM" "{resources: {requests: {storage: $1}}}"; }
set_policy() { merge "pv/$PV" "{persistentVolumeReclaimPolicy: $1}"; }
is_created() { field "pv/$PV" .metadata.annotations | grep paxfs.csi/created && field_is "$CLAIM" .status.phase Bound; }
release() { kubectl delete "$CLAIM" && soon field_is "pv/$PV" .status.phase Released; }
await_removal() { awaits delete "pv/$PV"; }
leaves_nothing() { kubectl delete --ignore-not-found "$CLAIM" && await_removal && stored ''; }

new_claim() { # new_claim NAME [SPEC [METADATA]]: sets CLAIM, PV and DIR
	CLAIM=pvc/$1
	PV=pvc-$(
		kubectl create -o 'jsonpath={.metadata.uid}' -f - <<-END
			apiVersion: v1
			kind: PersistentVolumeClaim
			metadata: {name: $1, ${3:-}}
			spec: {storageClassName: paxfs, accessModes: [ReadWriteMany], resources: {requests: {storage: 1M}}, ${2:-}}
		END
	)
	DIR=/kubernetes/$PV
}

end_controllers() {
	[ $? -eq 0 ] || echo "FAILED at: $BASH_COMMAND"
	# shellcheck disable=SC2046 # one word each
	kill $(jobs -p) 2>/dev/null || true
}
controller() { # controller [OPTION...]: sets PID
	trap end_controllers EXIT
	paxfs-csi controller --api-server https://10.88.0.1 --account-dir "$T/account" --interval 500ms "$@" &
	PID=$!
}
crash() { kill -KILL "$1" && ! wait "$1"; }
hold_at() { # hold_at before|after VERB: sets HELD to a new controller that waits there each time
	rm -f "$T/held"
	HOLD="$* $DIR" controller --paxfs "$T/gate"
	HELD=$PID
	soon test -s "$T/held"
}
go_on() { rm "$T/held"; }
crash_at() { hold_at "$@" && crash "$HELD" && soon has_ended "$(<"$T/held")"; }
has_ended() { ! grep -q '^State:.[^Z]' "/proc/$1/status"; }
filled_claim() { # filled_claim NAME: leaves no controller running
	new_claim "$1"
	controller
	soon is_created
	crash "$PID"
	paxfs put "$DIR/file" text
}
is_intact() { [ "$(paxfs get "$DIR/file")" = text ]; }

test_start() {
	kubectl -n paxfs scale deployment/controller --replicas 0
	kubectl -n paxfs get pods -o name | sed -n '/^pod.controller-/p' | xargs -r kubectl -n paxfs wait --timeout 90s --for delete
	install -D /etc/kube/cert "$T/account/ca.crt"
	kubectl -n paxfs create token controller >"$T/account/token"
	install /dev/stdin "$T/gate" <<-'END'
		#!/bin/bash
		gate() {
			[ "$*" != "$HOLD" ] || { echo $$ >"${0%/*}/held" && while [ -e "${0%/*}/held" ]; do sleep 0.1; done; }
		}
		gate before "$2" "${*: -1}"
		paxfs "$@"
		status=$?
		echo "$2 ${*: -1} $status" >>"${0%/*}/commands"
		gate after "$2" "${*: -1}"
		exit $status
	END
}

test_a_kill_at_each_step() {
	new_claim killed
	crash_at before create
	kubectl get "pv/$PV"
	stored ''
	crash_at after create
	paxfs put "$DIR/file" text
	soon ask_for 2Mi
	crash_at after set # it has found the directory
	controller
	soon field_is "$CLAIM" .status.capacity.storage 2Mi
	crash "$PID"
	stored 2097152

	ask_for 3M
	crash_at before set
	crash_at after set
	field_is "pv/$PV" .spec.capacity.storage 2Mi
	hold_at after set
	kubectl label "$CLAIM" changed=yes # so the last step fails
	go_on
	soon test -s "$T/held"
	crash "$HELD"
	field_is "pv/$PV" .spec.capacity.storage 3M
	field_is "$CLAIM" .status.capacity.storage 2Mi
	controller
	soon field_is "$CLAIM" .status.capacity.storage 3M
	crash "$PID"
	stored 3000000

	release
	crash_at before rm
	is_intact
	crash_at after rm
	kubectl get "pv/$PV"
	controller
	leaves_nothing
}

test_claim_and_volume_are_deleted_after_a_kill() {
	local when
	for when in before after; do
		new_claim "abandoned-$when"
		crash_at $when create
		kubectl delete --wait=false "pv/$PV"
		release
		controller
		leaves_nothing
		crash "$PID"
	done
}

test_a_late_controller_leaks_nothing() {
	new_claim late
	hold_at before create
	controller
	soon is_created
	leaves_nothing
	go_on
	soon grep "create $DIR 0" "$T/commands"
	soon stored ''
}

test_a_late_controller_shrinks_nothing() {
	filled_claim overtaken
	ask_for 2M
	hold_at before set
	ask_for 3M
	controller
	soon field_is "$CLAIM" .status.capacity.storage 3M
	crash "$PID"
	go_on
	soon grep "set $DIR 0" "$T/commands"
	stored 3000000
	field_is "pv/$PV" .spec.capacity.storage 3M
	controller
	leaves_nothing
}

# The first round takes the volumes in the order of their names.
test_an_old_list_deletes_nothing() {
	local first second
	filled_claim listed-1
	first=$PV
	filled_claim listed-2
	second=$PV
	[[ $first < $second ]] || second=$first first=$PV
	PV=$second DIR=/kubernetes/$second CLAIM=pvc/$(field "pv/$second" .spec.claimRef.name)
	release
	kubectl annotate "pv/$first" paxfs.csi/created-
	DIR=/kubernetes/$first hold_at before create
	set_policy Retain
	go_on
	kubectl delete --ignore-not-found pvc listed-1 listed-2
	PV=$first await_removal
	is_intact
	set_policy Delete
	leaves_nothing
}

test_a_new_policy_ends_a_deletion() {
	filled_claim regretted
	release
	hold_at before rm
	set_policy Retain
	await_removal
	soon has_ended "$(<"$T/held")"
	is_intact
	paxfs volume rm --recursive "$DIR"
}

test_retained_and_static_volumes_survive() {
	filled_claim retained
	controller
	set_policy Retain
	release
	kubectl create -f - <<-END
		apiVersion: v1
		kind: PersistentVolume
		metadata: {name: borrower, annotations: {pv.kubernetes.io/provisioned-by: paxfs.csi}}
		spec:
		  accessModes: [ReadWriteMany]
		  capacity: {storage: 1M}
		  persistentVolumeReclaimPolicy: Delete
		  claimRef: {namespace: default, name: retained, uid: ${PV#pvc-}}
		  csi: {driver: paxfs.csi, volumeHandle: $DIR}
	END
	soon warned borrower 'has not provisioned'
	set_policy Delete
	soon warned "$PV" 'borrower names them'
	set_policy Retain
	kubectl delete --timeout 90s pv borrower "$PV"
	is_intact
	paxfs volume rm --recursive "$DIR"
}

test_refusals() {
	local spec word
	controller
	while read -r word spec; do
		new_claim "refused-$word" "$spec"
		soon warned "refused-$word" "paxfs .* $word"
		[ -z "$(kubectl get --ignore-not-found "pv/$PV")" ]
		kubectl delete "$CLAIM"
	done <<-END
		block volumeMode: Block
		selector selector: {matchLabels: {a: b}}
		copy dataSource: {kind: PersistentVolumeClaim, name: original}
	END
}

test_an_error_of_the_store_becomes_an_event() {
	new_claim blocked
	paxfs put "$DIR" 'in the way'
	controller
	soon warned blocked 'already exists'
	paxfs del "$DIR"
	soon is_created
	leaves_nothing
}

test_text_of_a_claim_is_inert() {
	controller
	new_claim odd--quota.0 '' 'annotations: {path: "../.. --quota=0; exit %s%n \0 \\u0000"}'
	soon is_created
	stored 1000000
	leaves_nothing
}

test_it_verifies_the_server_and_rereads_the_token() {
	mkdir "$T/stale"
	echo expired >"$T/stale/token"
	openssl req -config /etc/kube/openssl.conf -x509 -newkey ed25519 -nodes -subj /CN=other \
		-keyout "$T/stale/key" -out "$T/stale/ca.crt"
	new_claim patient
	controller --account-dir "$T/stale" 2>"$T/stale/log"
	soon grep 'peer certificate' "$T/stale/log"
	cp "$T/account/ca.crt" "$T/stale"
	soon grep 'status 401' "$T/stale/log"
	cp "$T/account/token" "$T/stale"
	soon is_created
	leaves_nothing
}

test_end() {
	kubectl -n paxfs scale deployment/controller --replicas 2
	kubectl -n paxfs rollout status --timeout 120s deployment/controller
}
run_tests
