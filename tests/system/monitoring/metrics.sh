#!/bin/bash
# Prometheus scrapes a local store: values follow what the test does; names, alerts and dashboards agree.
# shellcheck source=tests/system/lib/access_lib.sh
. "$(dirname "$0")/../lib/access_lib.sh"

PROMETHEUS=127.0.0.1:9090
ALERTS=$SOURCES/packaging/monitoring/alerts.yml
LIST=$SOURCES/tests/system/monitoring/metrics.list

get() { curl -sS --noproxy '*' --max-time 20 "$@"; }
address() { # address INSTANCE
	jq -r --arg i "$1" '.[] | select(.labels.instance == $i).targets[0]' "$T/data/targets.json"
}
scrape() { get -f "$(address "$1")/metrics" "${@:2}"; }
query() { get "$PROMETHEUS/api/v1/query" --data-urlencode "query=$1"; }
value() { query "$1" | jq -er '.data.result[0].value[1]'; }
finds() { [[ $(query "$1") == *'"value":'* ]] || die "no result: $1: $(query "${1% [=<>]*}")"; }
becomes() { soon finds "$1"; }
fresh() { becomes "min(timestamp(up)) > $(date +%s.%N)"; }
busiest() { query 'topk(1, sum by (instance) (paxfs_group_leader))' | jq -r '.data.result[0].metric.instance[1:]'; }
whole() {
	fresh
	becomes 'count(paxfs_group_members_up == 3) == 3 and sum(up) == 4'
}

test_each_alert_fires_and_rests() {
	local name
	promtool check rules --lint-fatal "$ALERTS"
	promtool test rules "$SOURCES/tests/system/monitoring/alerts_test.yml"
	sed -n 's/.*- alert: //p' "$ALERTS" | while read -r name; do
		grep -q "alertname=\"$name\"" "$SOURCES/tests/system/monitoring/alerts_test.yml" || die "$name has no test"
		grep -q "\`$name\`" "$SOURCES/docs/reference/metrics.md" || die "$name is not in the manual"
	done
}

test_each_alert_links_to_the_manual() { # tests/lint/links.sh follows the links
	[ "$(grep 'See docs/.*\.md' "$ALERTS" | grep -vc 'troubleshooting.md$')" = "$(grep -c -- '- alert:' "$ALERTS")" ]
}

test_start() {
	store_up 3 2 >"$T/up"
	grep -F "console    http://$(address n1)/" "$T/up"
	px local status --data "$T/data" | grep "^node .*/data/n1\$" # scripts take the rest of the line
	[ "$(px local status --data "$T/data" -o json | jq -r '.[1].metrics')" = "$(address n2)" ]
	cat >"$T/prometheus.yml" <<-END
		global: {scrape_interval: 500ms, evaluation_interval: 1s}
		rule_files: [$ALERTS]
		scrape_configs: [{job_name: paxfs, file_sd_configs: [{files: [$T/data/targets.json]}]}]
	END
	prometheus --config.file "$T/prometheus.yml" --storage.tsdb.path "$T/tsdb" \
		--web.listen-address $PROMETHEUS >"$T/data/prometheus.log" 2>&1 3>&- &
	remember prometheus $!
	mkdir "$MNT2"
	px mount "$EP" "$MNT2" -o metrics=localhost:7500
	(
		exec 4<>/dev/tcp/127.0.0.1/7500
		while printf G >&4; do pass_seconds 1; done
	) >/dev/null 2>&1 3>&- &
	remember dawdler $!
	whole
	becomes 'count(abs(paxfs_clock_offset_seconds) < 0.3) == 6'
}

test_volumes() {
	px volume create "$MNT/volume" --quota 1M --inodes 10
	becomes 'paxfs_volume_used_inodes{volume="2048"} / paxfs_volume_quota_inodes == 0.1'
	finds 'paxfs_volume_quota_bytes - paxfs_volume_used_bytes == 1048576 - 139'
}

test_calls_and_bytes() {
	local writes entries
	writes=$(value 'sum(paxfs_group_requests_total{kind="write"})')
	entries=$(value 'sum(paxfs_group_log_entries_total)')
	mkdir "$MNT"/d{1..23}
	rmdir "$MNT"/d{1..7}
	dd if=/dev/urandom of="$MNT/f" bs=64k count=5 status=none
	dd if="$MNT/f" of=/dev/null bs=64k count=3 iflag=direct status=none
	becomes 'paxfs_fs_bytes_total{way="read"} == 3 * 65536'
	finds 'paxfs_fs_bytes_total{way="written"} == 5 * 65536'
	finds 'paxfs_fs_calls_total{call="mkdir"} == 23'
	finds 'paxfs_fs_call_seconds_count{call="rmdir"} == 7'
	becomes 'paxfs_cached_inodes >= 17 <= 18'
	becomes "sum(paxfs_group_requests_total{kind=\"write\"}) >= $writes + 36"
	becomes "sum(paxfs_group_log_entries_total) >= $entries + 3 * 36"
	becomes 'min(paxfs_log_written_bytes_total) > 5 * 65536'
	becomes 'min(paxfs_network_bytes_total{way="received"}) > 3 * 65536'
	finds 'min(paxfs_log_sync_seconds_sum * paxfs_apply_seconds_sum) > 0'
	finds "min(paxfs_disk_size_bytes) == $(df -B1 --output=size "$T" | tail -n 1)"
}

test_snapshots() {
	endpoints
	finds 'count(paxfs_store_snapshots == 0) == 2 unless on () paxfs_store_snapshot_age_seconds'
	px snapshot create first
	px put f short
	px snapshot create second # the figure of bytes is renewed now, or within a minute
	becomes 'sum(paxfs_store_snapshots{state="ready"}) == 2'
	becomes 'paxfs_store_snapshot_bytes >= 5 * 65536 < 10 * 65536'
	finds 'paxfs_store_snapshot_age_seconds > 0 < 300'
	finds 'paxfs_store_snapshots_failing == 0'
	finds 'absent(paxfs_store_backup_age_seconds)'
	px backup --snapshot first "$T/first.tar"
	becomes 'paxfs_store_backup_age_seconds > paxfs_store_snapshot_age_seconds < 300'
}

test_a_dead_mirror_shows_at_both_sites() {
	local standby
	endpoints
	finds 'absent(paxfs_mirror_lag_seconds)'
	standby=$(at 20)
	"$PAXFS" node --id 1 --listen "$standby" --data "$T/standby" --bootstrap 1 --standby --metrics 127.0.0.1:7501 \
		>"$T/data/standby.log" 2>&1 3>&- &
	remember standby $!
	soon px mirror follow --once --endpoints "$standby" --from "$EP"
	becomes 'paxfs_mirror_lag_seconds > 0 and paxfs_mirror_interval_seconds == 0'
	"$PAXFS" mirror follow --foreground --every 1s --endpoints "$standby" --from "$EP" >"$T/steps" 3>&- &
	remember follower $!
	soon grep step- "$T/steps"
	end follower
	becomes 'ALERTS{alertname="PaxfsMirrorLagging"}'
	soon exits 1 'standby [0-9a-f]{8} is .* behind' px health --all
	soon exits 1 'this standby is .* behind' px health --all --endpoints "$standby"
	get -f 127.0.0.1:7501/metrics | awk '/^paxfs_mirror_lag_seconds/ && $2 >= 5' | grep .
	get -f 127.0.0.1:7501/state.json | jq -e '.view.site | .state == "standby" and .standbys[0].lag_seconds >= 5'
	end standby
}

quarrel() { # quarrel EXPRESSION: both mounts change the same names
	local mount i
	for mount in "$MNT" "$MNT2"; do
		for i in $(seq 15); do ! mkdir "$mount/q$i" || rmdir "$mount/q$i"; done &
	done
	wait
	finds "$1"
}
test_recalls_and_conflicts() {
	local conflicts
	conflicts=$(value 'sum(paxfs_transaction_conflicts_total)')
	soon quarrel 'paxfs_transaction_restarts_total * paxfs_client_lease_recalls_total > 0'
	becomes "sum(paxfs_transaction_conflicts_total) > $conflicts"
	becomes 'sum(paxfs_lease_recalls_total * paxfs_lease_wait_seconds_count) > 0'
}

test_a_refusal_and_damaged_frames() {
	local node
	finds 'sum(paxfs_refusals_total) + sum(paxfs_checksum_failures_total) == 0'
	chmod 755 "$T"
	install "$PAXFS" "$T/paxfs"
	endpoints
	node=${EP%%,*}
	install -d -o 4002 "$T/stranger"
	exits 1 'cannot join' timeout 60 setpriv --reuid 4002 --regid 4002 --clear-groups \
		"$T/paxfs" node --join "$node" --data "$T/stranger/n"
	becomes 'sum(paxfs_refusals_total{reason="role"}) > 0'
	becomes "sum(paxfs_refusals_total) == $(px status -o json | jq '[.nodes[].refused[]] | add')"
	"$PROG/badframes" "${node%:*}" "${node#*:}" 1 10 # each fifth has a wrong checksum
	becomes 'paxfs_checksum_failures_total{instance="n1",part="network"} == 2'
	finds 'count(paxfs_checksum_failures_total > 0) == 1'
}

test_names_stay_and_promtool_finds_nothing() {
	local name type
	for name in n1 n2 n3 mount; do
		scrape $name | tee -a "$T/all" | promtool check metrics
	done
	awk '$2 == "TYPE" { family = $3 " " $4 }
	!/^#/ {
		labels = sub(/^[^{]*{/, " ", $1) ? $1 : ""
		gsub(/="[^"]*"|}/, "", labels); gsub(/,/, " ", labels); sub(/ le$/, "", labels)
		print family labels
	}' "$T/all" | sort -u | diff <(grep -v '^#' "$LIST" | sort) -
	grep -v '^#' "$LIST" | while read -r name type _; do
		grep -q "^| \`$name\` | $type |" "$SOURCES/docs/reference/metrics.md" || die "$name is not in the manual"
	done
	never grep -F "$T" "$T/all"
	scrape n1 -i -H 'Accept: application/openmetrics-text' | grep '^Content-Type: application/openmetrics-text'
}

test_rules_and_dashboards_name_what_exists() {
	local name expr board
	grep -ohE 'paxfs_[a-z_]+' "$ALERTS" "$SOURCES"/packaging/monitoring/*.json | sort -u | while read -r name; do
		grep -q "^${name}[ {]" "$T/all" || die "nobody serves $name"
	done
	get "$PROMETHEUS/api/v1/rules" | jq -e '[.data.groups[].rules[].health] | unique == ["ok"]'
	for board in "$SOURCES"/packaging/monitoring/{overview,node}.json; do
		# A row of Grafana's grid has 38 pixels.
		jq -e 'all(.panels[].gridPos; .x + .w <= 24 and .y + .h <= 19)' "$board"
		jq -r '.panels[].targets[].expr' "$board" |
			sed 's/[$]job/paxfs/g; s/[$]instance/n1/g; s/[$]__rate_interval/5m/g' |
			while read -r expr; do finds "$expr"; done
	done
}

depose() { # depose SIGNAL REASON: sets VICTIM
	local changes before pid
	VICTIM=$(busiest)
	pid=$(node_pid "$VICTIM")
	changes="sum(paxfs_leader_changes_total{reason=\"$2\",instance!=\"n$VICTIM\"})"
	before=$(value "$changes")
	kill_node "$VICTIM" "$1"
	becomes "$changes > $before"
	[ "$1" = STOP ] || until_true 30 gone "$pid" # a node hands its groups over before it ends
}
test_leaders_change_for_a_reason() {
	cp "$T/data/targets.json" "$T/targets"
	depose KILL disconnected
	touch "$MNT/meanwhile"
	becomes "count(paxfs_peer_up{peer=\"$VICTIM\"} == 0) == 2"
	becomes "paxfs_group_member_lag_entries{peer=\"$VICTIM\"} > 0"
	becomes 'ALERTS{alertname="PaxfsCopiesMissing"}'
	restart_nodes
	whole
	depose STOP silent
	kill_node "$VICTIM" CONT
	whole
	depose TERM handed_over
	restart_nodes
	whole
	cmp "$T/data/targets.json" "$T/targets"
}

test_no_majority() {
	becomes 'absent(ALERTS{alertname=~"PaxfsNoMajority|PaxfsCopiesMissing|PaxfsClockOff|PaxfsVersionMix"})'
	kill_node 2 STOP
	kill_node 3
	becomes 'sum(paxfs_group_leader_known) == 0'
	becomes 'ALERTS{alertname="PaxfsNoMajority"}'
	kill_node 2 CONT
}

test_a_taken_port_and_a_wrong_clock() {
	local taken
	taken=$(address n3)
	forward "$taken" 127.0.0.1:7500
	exits 1 "cannot serve metrics: $taken: Address already in use" \
		px node --id 1 --listen "$(at 9)" --data "$T/n9" --metrics "$taken"
	exits 0 'node 3: .*trying another port' env LD_PRELOAD="$(echo /usr/lib/*/faketime/libfaketimeMT.so.1)" \
		FAKETIME=+30 DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1 "$PAXFS" local up --data "$T/data"
	end forward
	[ "$(address n3)" != "$taken" ]
	becomes 'abs(paxfs_clock_offset_seconds{instance="n1",peer="3"} - 30) < 0.3'
	becomes 'abs(paxfs_clock_offset_seconds{instance="n3",peer="1"} + 30) < 0.3'
	becomes 'ALERTS{alertname="PaxfsClockOff"}'
}

test_a_request_that_never_ends_is_cut_off() {
	soon gone "$(pid_of dawdler)"
	rm "$T/pid.dawdler"
	get -f 127.0.0.1:7500/metrics | grep '^paxfs_cached_inodes '
	umount "$MNT2"
}

test_a_node_with_a_mount_grows() {
	end prometheus
	px local down --force --data "$T/data"
	rm -r "$T/data"
	store_up 1 1
	mkdir "$MNT"/{a,b}
	scrape n1 | tee "$T/one" | promtool check metrics
	grep -x 'paxfs_fs_calls_total{call="mkdir"} 2' "$T/one"
	grep -x 'paxfs_group_leader{group="1"} 1' "$T/one"
	px local grow --data "$T/data"
	scrape n3 | grep '^paxfs_snapshots_total [2-9]'
	scrape n3 | grep '^paxfs_snapshot_bytes_total{way="received"} [1-9]'
	scrape n1 | grep '^paxfs_snapshot_bytes_total{way="sent"} [1-9]'
}

run_tests
